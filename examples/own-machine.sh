# shellcheck shell=sh
# Sourced by each script `play`. It checks what is installed, and starts the script again on a machine of its own, which
# consists of new namespaces. The machine has no route to your network, and vanishes with all its processes and files
# when the script ends.
#
# Before sourcing it, a script lists what it needs in $NEEDS, as PROGRAM=PACKAGE or python:MODULE=PACKAGE. Afterwards it
# may write to the directory $dir, and `rutter` is in its PATH.

# Prints the path of rutter: the program that came with these examples, or the installed program, or a developer's build.
find_rutter() {
    for candidate in ../../rutter "$(command -v rutter)" "${CARGO_TARGET_DIR:-../../target}/debug/rutter"; do
        if [ -f "$candidate" ]; then
            realpath "$candidate"
            return
        fi
    done
}

is_installed() {
    case $1 in
    python:*) python3 -c "import ${1#python:}" 2>/dev/null ;;
    *) command -v "$1" >/dev/null ;;
    esac
}

# Succeeds if this example runs python3, and the installed python3 is older than 3.11.
needs_newer_python() {
    case ${NEEDS-} in
    *python3=python3*) is_installed python3 && ! python3 -c 'import sys; sys.exit(sys.version_info < (3, 11))' ;;
    *) return 1 ;;
    esac
}

# Prints how to install a Python module if python3 is from pyenv, conda or a virtual environment, because such a
# program does not see Debian's packages.
advise_on_module() {
    python=$(command -v python3) || return 0
    case $python in
    /usr/bin/python3 | /bin/python3) ;;
    *) echo "Debian's package may not reach your $python. Install the module with: python3 -m pip install $1" ;;
    esac
}

# Reports everything that is missing at once, and fails if anything is.
check_needs() {
    missing='' packages=''
    for need in unshare=util-linux nsenter=util-linux setpriv=util-linux mount=mount hostname=hostname ip=iproute2 \
        curl=curl ${NEEDS-}; do
        is_installed "${need%=*}" && continue
        missing="$missing ${need%=*}"
        packages="${packages% "${need#*=}"} ${need#*=}"
    done

    if [ -n "$missing" ]; then
        echo "This example needs programs that are not installed:$missing"
        echo "On Debian, install them with: sudo apt-get install$packages"
    fi
    for name in $missing; do
        case $name in python:*) advise_on_module "${name#python:}" ;; esac
    done
    if needs_newer_python; then
        missing="$missing python3"
        echo "This example needs Python 3.11 or newer, but $(command -v python3) is $(python3 --version 2>&1)."
        echo "On Debian 12 or later, install it with: sudo apt-get install python3"
        echo "If you have several versions, put the directory of a newer python3 first in your PATH."
    fi
    if [ ! -x "$RUTTER_BIN" ]; then
        echo "rutter was not found. Install its package, put it into your PATH, or set RUTTER_BIN to its absolute path."
        return 1
    fi
    [ -z "$missing" ]
}

if [ "${1-}" != inside ]; then
    if [ "${1-sh}" != sh ]; then
        echo "Usage: play [sh]   Runs the example. With sh, it opens a shell in which you can type the commands." >&2
        exit 2
    fi

    RUTTER_BIN=${RUTTER_BIN:-$(find_rutter)}
    export RUTTER_BIN PATH="$PATH:/usr/sbin:/sbin"
    check_needs >&2 || exit 1

    private="unshare --net --mount --pid --fork --kill-child --mount-proc"
    [ "$(id -u)" = 0 ] || private="$private --map-root-user"
    if ! $private true; then
        echo "This example may not create its namespaces here. Run it with sudo; a container must be privileged." >&2
        exit 1
    fi

    EXAMPLE_DIR=$(mktemp -d)
    export EXAMPLE_DIR
    trap 'rmdir "$EXAMPLE_DIR"' EXIT
    if [ "${1-}" = sh ]; then
        $private sh ./play inside sh
        exit
    fi
    # shellcheck disable=SC2086  # $private is a command with its arguments.
    setpriv --pdeathsig KILL $private sh ./play inside &
    trap 'kill -KILL $!; wait $! || exit 130' INT TERM HUP
    wait $!
    exit
fi

# until_it COMMAND...   Waits until a command succeeds, for at most $TIMEOUT seconds, or 60.
until_it() {
    deadline=$(($(date +%s) + ${TIMEOUT:-60}))
    until "$@" >"$dir/attempt" 2>&1; do
        if [ "$(date +%s)" -gt $deadline ]; then
            cat "$dir/log" "$dir/attempt" >&2
            echo "This did not succeed within ${TIMEOUT:-60} s: $*" >&2
            exit 1
        fi
        sleep 0.1
    done
}

# say TEXT   Explains the commands that follow.
say() { printf '\n# %s\n' "$1"; }

# run LINE   Prints a command and runs it, as a reader would.
run() {
    printf '\n$ %s\n' "$1"
    eval "$1"
}

# start LINE   Prints a command and starts it in the background, with its output in the log. $! is then its process.
start() {
    printf '\n$ %s &\n' "$1"
    eval "$1 &" >>"$dir/log" 2>&1
}

# add_network ADDRESS   Creates a network in which this machine has the address, and the command `on HOST COMMAND...`.
add_network() {
    ip link add switch type bridge
    ip address add "$1/24" dev switch
    ip link set switch up

    cat >"$dir/bin/on" <<'END'
#!/bin/sh
namespaces=$EXAMPLE_DIR/$1
shift
export XDG_CONFIG_HOME="$namespaces.config"
exec nsenter --net="$namespaces.net" --uts="$namespaces.uts" "$@"
END
    chmod +x "$dir/bin/on"
}

# add_host NAME ADDRESS   Adds a host to that network. It has its own name, ports and saved credentials, but shares
# the other files of this machine.
add_host() {
    touch "$dir/$1.net" "$dir/$1.uts"
    unshare --net="$dir/$1.net" --uts="$dir/$1.uts" hostname "$1"
    ip link add "$1" type veth peer name eth0 netns "$dir/$1.net"
    ip link set "$1" master switch up
    on "$1" sh -ec "ip link set lo up; ip address add $2/24 dev eth0; ip link set eth0 up"
}

# work_in_copy   Continues in a copy of the example, because its commands write files and the original may be read-only.
work_in_copy() {
    mkdir "$dir/work"
    cp -r ./* "$dir/work"
    cd "$dir/work" || exit
}

# until_ready [on HOST]   Waits until the node there has become a full member, and its user's token is saved.
until_ready() { until_it "$@" rutter status -ready -wait; }

# use_resolver ADDRESS   Makes all programs of the example send their DNS queries there.
use_resolver() {
    echo "nameserver $1" >"$dir/resolv.conf"
    resolv_conf=$(readlink -m /etc/resolv.conf)
    case $resolv_conf in
    /run/*) install -D -m 644 "$dir/resolv.conf" "$resolv_conf" ;;
    *) mount --bind "$dir/resolv.conf" "$resolv_conf" ;;
    esac
}

# An empty /run hides the sockets of the real machine's services, such as systemd and the cache of host names.
mount -t tmpfs tmpfs /run
dir=$EXAMPLE_DIR
mkdir -p "$dir"
mount -t tmpfs tmpfs "$dir"
ip link set lo up

# Your settings for real clusters and accounts must not apply here.
for name in $(env | sed -En 's/^((AWS|CONSUL)_[A-Z0-9_]*)=.*/\1/p'); do unset "$name"; done
unset http_proxy HTTP_PROXY https_proxy HTTPS_PROXY all_proxy ALL_PROXY

# `init` and `join` save credentials, and under sudo also for the caller. The example's must not end up among yours.
unset SUDO_USER SUDO_UID SUDO_GID
export XDG_CONFIG_HOME="$dir/config"

mkdir "$dir/bin"
ln -s "$RUTTER_BIN" "$dir/bin/rutter"
touch "$dir/log"
echo no-progress-meter >"$dir/.curlrc"
export PATH="$dir/bin:$PATH" TMPDIR="$dir" CURL_HOME="$dir"
