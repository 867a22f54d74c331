#!/bin/sh
# Stands in for systemd: it runs the commands of rutter's unit, and asks `resolver.sh` for restarts.
set -euf

execute() {
    sed -n "s/^$1=//p" /etc/systemd/system/rutter-dns.service | while read -r command; do
        case $command in
        -*) ${command#-} || true ;;
        *) $command ;;
        esac
    done
}

case $1 in
is-active) [ "$2" = "$(cat /run/resolver)" ] ;;
start) execute ExecStart ;;
stop) execute ExecStopPost ;;
restart | reload) echo > /run/restart && cat /run/restarted ;;
enable) touch /etc/systemd/enabled ;;
disable) rm -f /etc/systemd/enabled ;;
is-enabled) [ -e /etc/systemd/enabled ] ;;
daemon-reload | reset-failed) ;;
*) exit 1 ;;
esac
