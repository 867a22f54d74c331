# `make dev` and `make test` need cargo and a C compiler, and install nothing.
# The other targets are those of `cargo xtask`.

# The directories of cargo from rustup and of Go from go.dev, which are not in `PATH` directly after the installation.
export PATH := $(PATH):$(HOME)/.cargo/bin:/usr/local/go/bin

.PHONY: dev program test test-full test-scheduled test-haproxy check lints advisories fix docs fuzz fuzzer budgets growth bench soak dist package release release-amd64 release-arm64 image ci scheduled cargo xtask tools

TARGET = $(shell PATH="$(PATH)" cargo metadata --format-version=1 --no-deps | sed 's/.*"target_directory":"\([^"]*\)".*/\1/')
XTASK = "$(TARGET)/debug/xtask"

dev: program
	@exec "$(TARGET)/debug/rutter" dev

# Only builds what `make dev` runs and `make test` tests.
program: cargo
	@cargo build-as-tested --no-default-features $(if $(SHARE_FULL_BUILD),--config=.config/full-tier.toml)

# `make test CRATE=blackbox TEST=drain` runs the tests of one crate that have this text in their names, and builds incrementally.
test: xtask
	@$(XTASK) test $(CRATE) $(TEST)

# The tests that `make test` leaves out. Lists what it will install, and prompts unless `CI` is set.
test-full: xtask
	@$(XTASK) test --full $(CRATE) $(TEST)

# Both tiers and the tests of xtask/scheduled.txt, at full size and with new seeds. `SEED=N` repeats the run that printed this seed.
test-scheduled: xtask
	@$(XTASK) test --scheduled $(if $(SEED),--seed $(SEED)) $(CRATE)

# The tests of the HAProxy sink with the newest HAProxy in Debian, which it unpacks into `target`, and an upgrade to it under load.
test-haproxy: xtask
	@$(XTASK) haproxy $(if $(SEED),--seed $(SEED))

# `check` and `fix` install their linters: shellcheck as a Debian package, the others into `target`.
# `make check PART=sources` runs only one of the parts `sources`, `clippy`, `installed` and `rustdoc`.
check: xtask
	@$(XTASK) check $(PART)

fix advisories bench soak dist: xtask
	@$(XTASK) $@

# Fails if the build of the full tier had warnings, which cargo remembers. In `.ci/run` clippy is the compiler of that build.
lints: cargo
	@CARGO_BUILD_WARNINGS=deny cargo build --workspace --all-targets --keep-going --config=.config/full-tier.toml

# Builds the manual as a book and checks its links; installs mdBook and lychee into `target`.
docs: xtask
	@$(XTASK) docs

# `make fuzz SEED=1` uses the same random numbers each time; `DURATION=5` runs each target for 5 seconds instead of 20.
# With `UNOPTIMISED=1` the build is shorter, and fewer inputs are tried.
fuzz: xtask
	@.ci/need c++=g++
	@$(XTASK) fuzz $(if $(UNOPTIMISED),--unoptimised) $(if $(SEED),--seed $(SEED)) $(if $(DURATION),--seconds $(DURATION))

# Only builds what `make fuzz` runs.
fuzzer: xtask
	@.ci/need c++=g++
	@$(XTASK) fuzz $(if $(UNOPTIMISED),--unoptimised) --build

budgets: xtask
	@.ci/need valgrind=valgrind
	@$(XTASK) budgets

# Measures every route and kind of DNS name in two catalogs, and fails if a cost grows faster than its response.
# It shares the build of `test-scheduled`.
growth: cargo
	@.ci/need valgrind=valgrind
	@cargo test --config=.config/full-tier.toml --package=rutter-bundle --package=rutter --test=it growth:: -- --ignored

# `make package BINARY=FILE` packages a program that is built already.
package: xtask
	@.ci/need dh=debhelper dpkg-buildpackage=dpkg-dev
	@$(XTASK) package $(if $(BINARY),--binary "$(BINARY)")

# `make release BINARY=FILE` only packs a program that is built already into an archive, and needs no root.
# `PROFILE=dev` tries all steps without optimising; `OUTPUT=DIRECTORY` writes there instead of target/release-files.
release: xtask
	@$(if $(BINARY),,.ci/need dh=debhelper dpkg-buildpackage=dpkg-dev)
	@$(XTASK) release $(if $(BINARY),--binary "$(BINARY)") $(RELEASE_FLAGS)

# The same for one architecture. The files of the other one stay.
release-amd64 release-arm64: release-%: xtask
	@.ci/need dh=debhelper dpkg-buildpackage=dpkg-dev
	@$(XTASK) release --architecture $* $(RELEASE_FLAGS)

RELEASE_FLAGS = $(if $(PROFILE),--profile "$(PROFILE)") $(if $(OUTPUT),--output "$(OUTPUT)")

# The last stage of the Dockerfile, with the program of `make dist` instead of that of its first stage.
# `make image IMAGE=NAME` names the container image; `BINARY=FILE` takes a program that is built already.
image: $(if $(BINARY),,xtask)
	@$(if $(BINARY),,$(XTASK) dist)
	@packaging/image/root "$(or $(BINARY),$(TARGET)/dist/rutter)"
	sed -n '/^FROM scratch/,$$ { s/--from=build [^ ]*/./; p; }' Dockerfile | \
	  docker build --tag "$(or $(IMAGE),rutter)" --file - target/image

ci:
	@.ci/run

# The checks that need builds of their own or take minutes, and that a workflow therefore runs once a day. Run them yourself after a change
# to a hot path, a parser or the replication.
scheduled: budgets growth fuzz test-scheduled test-haproxy advisories
	@$(XTASK) check installed
	@$(XTASK) check rustdoc

# Selecting the workspace lets this program share its libraries with `make dev`. `cargo xtask` selects only its own package,
# and therefore builds these libraries again with fewer features.
xtask: cargo
	@cargo build --quiet --workspace --no-default-features --bin=xtask

# Without cargo and a C compiler nothing can be built: print how to install them, and stop.
cargo:
	@command -v cargo >/dev/null 2>&1 || { \
	  echo "cargo is missing; this installs it:"; \
	  echo "  curl --proto '=https' --tlsv1.2 -sSf https://sh.rustup.rs | sh -s -- -y"; \
	  exit 1; }
	@command -v cc >/dev/null 2>&1 || { \
	  echo "a C compiler is missing; on Debian this installs it:"; \
	  echo "  sudo apt-get install build-essential"; \
	  exit 1; }

# What `.ci/run` needs before it runs steps side by side: two installations cannot run at the same time.
tools: xtask
	@$(XTASK) install
	@.ci/need shellcheck=shellcheck
