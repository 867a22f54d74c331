#!/bin/sh
# Stands for systemctl in `production_guide`: runs the unit's command as the unit's user. The real systemd is tested by
# `cargo xtask soak system`.
set -e

unit=/etc/systemd/system/rutter.service

is_active() {
    [ -e /run/rutter.pid ] && [ -e "/proc/$(cat /run/rutter.pid)" ]
}

start() {
    if is_active; then
        return
    fi

    user=$(sed -n 's/^User=//p' "$unit")
    install -d -m 700 -o "$user" -g "$user" /var/lib/rutter /run/rutter
    env --ignore-environment --chdir=/ PATH=/usr/sbin:/usr/bin \
        setpriv --reuid="$user" --regid="$user" --clear-groups \
        --inh-caps=+net_bind_service --ambient-caps=+net_bind_service \
        sh -c "exec $(sed -n 's/^ExecStart=//p' "$unit")" < /dev/null >> "$HOME/rutter.log" 2>&1 &
    echo $! > /run/rutter.pid
}

stop() {
    if is_active; then
        kill "$(cat /run/rutter.pid)"
    fi
    while is_active; do
        sleep 0.05
    done
}

case $1 in
    cat) cat "$unit" ;;
    daemon-reload | enable) ;;
    is-active) is_active ;;
    start) start ;;
    stop) stop ;;
    restart) stop && start ;;
    *) echo "systemctl $1 is not imitated" >&2 && exit 1 ;;
esac
