# On a fresh Debian machine with a Rust toolchain, `make dev` and `make test` install what they need.
# The other targets are those of `cargo xtask`.

# The programs that the tests call, each with its Debian package.
TOOLS = dig=bind9-dnsutils curl=curl python3=python3 pip3=python3-pip node=nodejs npm=npm go=golang-go cc=gcc c++=g++ ip=iproute2 nft=nftables
# Programs that find services through rutter. `uwsgi_python3` is the command that uWSGI's Python plugin installs.
TOOLS += haproxy=haproxy dnsmasq=dnsmasq-base named=bind9 unbound=unbound uwsgi=uwsgi-core uwsgi_python3=uwsgi-plugin-python3
TOOLS += nginx=nginx redis-server=redis-server wrk=wrk setcap=libcap2-bin sysctl=procps
TOOLS += javac=default-jdk-headless mvn=maven pg_ctlcluster=postgresql prometheus=prometheus dh=debhelper openssl=openssl
# The browser for the web page.
TOOLS += chromium=chromium
# For container images. Docker itself is only unpacked, into target/clients.
TOOLS += strip=binutils /usr/bin/python3=python3

# The directories of cargo from rustup and of Go from go.dev, which are not in `PATH` directly after the installation.
export PATH := $(PATH):$(HOME)/.cargo/bin:/usr/local/go/bin

.PHONY: dev test check fix fuzz fuzzer budgets bench soak dist package image ci cargo packages tools

dev: cargo
	@exec cargo run --bin rutter -- dev

test: cargo packages
	@cargo xtask test

# `check` and `fix` install their linters: shellcheck as a Debian package, the others into `target`.
check fix bench soak dist: cargo
	@cargo xtask $@

# `make fuzz SEED=1` uses the same random numbers each time; `DURATION=5` runs each target for 5 seconds instead of 20.
# With `UNOPTIMISED=1` the build is shorter, and fewer inputs are tried.
fuzz: cargo
	@.ci/need c++=g++
	@cargo xtask fuzz $(if $(UNOPTIMISED),--unoptimised) $(if $(SEED),--seed $(SEED)) $(if $(DURATION),--seconds $(DURATION))

# Only builds what `make fuzz` runs.
fuzzer: cargo
	@.ci/need c++=g++
	@cargo xtask fuzz $(if $(UNOPTIMISED),--unoptimised) --build

budgets: cargo
	@.ci/need valgrind=valgrind
	@cargo xtask budgets

# `make package BINARY=FILE` packages a program that is built already.
package: cargo
	@.ci/need dh=debhelper dpkg-buildpackage=dpkg-dev
	@cargo xtask package $(if $(BINARY),--binary "$(BINARY)")

# `make image IMAGE=NAME` names the container image; `BINARY=FILE` takes a program that is built already.
image: $(if $(BINARY),,cargo)
	@$(if $(BINARY),,cargo xtask dist)
	@packaging/image/root "$(or $(BINARY),$(or $(CARGO_TARGET_DIR),target)/dist/rutter)"
	docker build --tag "$(or $(IMAGE),rutter)" .

ci:
	@.ci/run

# Without cargo nothing can be built: print how to install it, and stop.
cargo:
	@command -v cargo >/dev/null 2>&1 || { \
	  echo "cargo is missing; this installs it:"; \
	  echo "  curl --proto '=https' --tlsv1.2 -sSf https://sh.rustup.rs | sh -s -- -y"; \
	  exit 1; }
	@command -v cc >/dev/null 2>&1 || .ci/need cc=gcc

# What `.ci/run` needs before it runs steps side by side: two installations cannot run at the same time.
tools: cargo packages
	@.ci/need valgrind=valgrind
	@cargo build --quiet --package xtask

packages:
	@.ci/need $(TOOLS)
