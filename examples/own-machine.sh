# shellcheck shell=sh
# Sourced by the scripts `play`, which run their examples on a machine of their own: in new namespaces.
#
# The machine, with all its processes and files, is removed when the script ends, also after an interrupt. With the
# argument `sh`, the script opens a shell there. Its files are in the directory $dir. $FEATURES are those of cargo.

if [ "${1-}" != inside ]; then
    root=$(cd ../.. && pwd)
    if [ -z "${RUTTER_BIN-}" ] || [ -z "${FAKES_BIN-}" ]; then
        (cd "$root" && cargo build-as-tested --quiet --no-default-features --bin=fakes --features "${FEATURES-}")
    fi
    built=${CARGO_TARGET_DIR:-$root/target}/debug
    export RUTTER_BIN="${RUTTER_BIN:-$built/rutter}" FAKES_BIN="${FAKES_BIN:-$built/fakes}"
    private="unshare --net --mount --pid --fork --kill-child --mount-proc"
    [ "$(id -u)" = 0 ] || private="$private --map-root-user"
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

# until_it COMMAND...   Waits until a command succeeds, $PATIENCE seconds at most, or 20.
until_it() {
    tries=$((${PATIENCE:-20} * 10))
    until "$@" >/dev/null 2>&1; do
        tries=$((tries - 1))
        [ $tries -gt 0 ] || { echo "not within ${PATIENCE:-20} s: $*" >&2; cat "$dir/log" >&2; exit 1; }
        sleep 0.1
    done
}
# run LINE   Prints a command and runs it, as a reader would.
run() {
    printf '\n$ %s\n' "$1"
    eval "$1"
}

dir=$EXAMPLE_DIR
mount -t tmpfs tmpfs "$dir"
ip link set lo up
unset http_proxy HTTP_PROXY all_proxy ALL_PROXY
echo no-progress-meter > "$dir/.curlrc"
export TMPDIR="$dir" CURL_HOME="$dir"
