#!/bin/sh
# Runs a system bus and the resolver in the arguments, and restarts the resolver when `systemctl.sh` asks for it.
set -eu

echo "${SERVICE:-$1}" > /run/resolver
mkfifo /run/restart /run/restarted
mkdir /run/dbus
cat > /run/dbus/config <<END
<busconfig>
  <listen>unix:path=/run/dbus/system_bus_socket</listen>
  <policy context="default">
    <allow user="*"/> <allow own="*"/> <allow send_destination="*"/> <allow receive_sender="*"/>
  </policy>
</busconfig>
END
dbus-daemon --config-file=/run/dbus/config --fork

"$@" &
while read -r _ < /run/restart; do
    kill $!
    wait $! || true
    "$@" &
    until dig +tries=1 known.example; do sleep 0.1; done
    echo > /run/restarted
done
