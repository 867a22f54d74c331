# shellcheck shell=sh
# Sets up the two machines of a guide: the server s1, and the client agent n1, on which this shell runs.
#
# Each machine has its own shell, network, host name, home directory, /etc, /run and /var/lib. They share the working
# directory, which stands for a reader who copies a file. $scratch is the directory of the test.

: "${scratch:?}"

# Gives this shell the paths of the system service, although the agent runs with -dir.
become() {
    hostname "$1" || return
    ip link set lo up || return

    layers=$scratch/$1/layers
    mkdir -p "$layers" "$scratch/$1/config" "$scratch/$1/home" || return
    mount -t tmpfs tmpfs "$layers" || return
    for directory in /etc /var/lib; do
        mkdir -p "$layers/upper$directory" "$layers/work$directory" || return
        mount -t overlay overlay "$directory" \
            -o "lowerdir=$directory,upperdir=$layers/upper$directory,workdir=$layers/work$directory" || return
    done
    mount -t tmpfs tmpfs /run || return

    # A developer's own installation stays hidden. These removals change only the overlay.
    rm -rf /etc/rutter /var/lib/rutter /etc/hosts /etc/resolv.conf
    ln -s "$scratch/$1/config" /etc/rutter
    ln -s "$scratch/$1/data" /var/lib/rutter
    mkdir /run/rutter
    printf '127.0.0.1 localhost\n192.168.0.10 s1\n192.168.0.11 n1\n' > /etc/hosts
    echo 'nameserver 127.0.0.1' > /etc/resolv.conf

    cp "$scratch/.curlrc" "$scratch/$1/home"
    HOME=$scratch/$1/home
}

# Runs the commands on standard input in the shell of s1, and waits for them. Ends this shell if that shell has ended.
on_s1() {
    cat > "$scratch/order"
    echo >&8
    read -r _ <&9 || exit
}

# The loop of the shell of s1.
follow_orders() {
    while read -r _; do
        # shellcheck disable=SC1091
        . "$scratch/order" < /dev/null 9>&-
        echo >&9
    done
}

connect_machines() {
    mkfifo "$scratch/orders" "$scratch/answers"
    # shellcheck disable=SC2016
    scratch=$scratch unshare --net --uts --mount sh -c '. "$scratch/machines.sh"; follow_orders' \
        < "$scratch/orders" 9> "$scratch/answers" &
    shell_of_s1=$!
    exec 8> "$scratch/orders" 9< "$scratch/answers"

    # The first answer also shows that the namespaces of s1 exist.
    echo 'become s1 || exit' | on_s1 || return
    become n1 || return

    ip link add eth0 type veth peer name eth0 netns "$shell_of_s1" || return
    echo 'plug_in 192.168.0.10 || exit' | on_s1 || return
    plug_in 192.168.0.11
}

plug_in() {
    ip address add "$1/24" dev eth0 && ip link set eth0 up
}

# Runs `rutter init` or `rutter join` with these arguments, and waits until the machine's user can use the cluster.
set_up() {
    rutter "$@" -dir="$scratch/$(hostname)" > "$scratch/$(hostname).log" 2>&1 8>&- 9>&- &

    until rutter credentials -token > /dev/null 2>&1 && rutter status -ready > /dev/null 2>&1; do
        kill -0 $! || return
        sleep 0.1
    done

    ln -s ../backups /var/lib/rutter/backups
}
