#!/usr/bin/env bash
# Runs a script at 10.0.0.100, beside machines at other addresses of 10.0.0.0/24. Each machine has its own network, /etc, /root
# and /var. This file also stands in for the programs by which the manual reaches and manages them. It needs root, and
# all processes end with the script.
#
#     machines.sh SCRIPT    the current directory gets the machines' files, and its folder opt becomes their /opt
set -euo pipefail
self=$(realpath "$0")

boot() { # ADDRESS
    local n=${1##*.} room=$MACHINES/$1
    mkdir -p "$room"/{root,var/{lib,log,tmp},bin}
    chmod 1777 "$room/var/tmp"
    cp -a /etc "$room/etc"
    rm -rf "$room"/etc/{raftkv,prometheus}
    ln -s /opt/machines.sh "$room/bin/apt-get"
    ln -s /opt/machines.sh "$room/bin/systemctl"
    mkfifo "$room/up"
    # shellcheck disable=SC2016 # the inner shell expands them
    unshare --net --mount sh -ec 'mount --bind "$0/etc" /etc; mount --bind "$0/bin" /usr/local/bin; mount --bind "$0/root" /root
        exec 9>"$0/up"; mount --bind "$0/var" /var; echo $$ >&9; exec sleep infinity 9>&-' "$room" </dev/null >/dev/null 2>&1 &
    cat "$room/up" >"$room/pid"
    ip link add "port$n" up master switch type veth peer name eth0 netns "$(<"$room/pid")"
    stand_in_ssh "$1" "ip address add $1/24 dev eth0 && ip link set eth0 up && ip link set lo up"
}

stand_in_ssh() { # [USER@]ADDRESS COMMAND…
    local address=${1#*@} variables=()
    [ ! -e /opt/environment ] || mapfile -t variables </opt/environment
    [ -e "$MACHINES/$address" ] || boot "$address"
    nsenter --target "$(<"$MACHINES/$address/pid")" --net --mount env -i -C /root HOME=/root "${variables[@]}" \
        PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin bash -c "${*:2}"
}

stand_in_scp() { # [-r] FILE USER@ADDRESS:[NAME]
    local to=${*: -1}
    stand_in_ssh "${to%:*}" true
    to=${to#*@}
    cp "${@:1:$#-1}" "$MACHINES/${to%:*}/root/${to#*:}"
}

stand_in_apt-get() { # install -y PACKAGE
    local user users=(raftkv raftkv-archive) programs=(/opt/bin/raftkv-{node,ctl})
    if [ "$3" = prometheus ]; then
        users=(prometheus) programs=()
        mkdir -p /etc/prometheus
    else
        [ -e "$3" ]
        install -D -m 644 /opt/node.json /etc/raftkv/node.json
        ln -sf "${programs[@]}" /usr/local/bin
    fi
    for user in "${users[@]}"; do
        getent passwd "$user" >/dev/null || useradd --system --no-log-init "$user"
    done
}

stand_in_systemctl() { # VERB [OPTION…] [UNIT]
    local unit=${*: -1} pid user command file
    pid=$(cat "/var/$unit.pid" 2>/dev/null) && kill -0 "$pid" 2>/dev/null || pid=
    case $1 in
    enable | daemon-reload) return ;;
    start) [ -z "$pid" ] || return 0 ;;
    reload-or-restart) [ -z "$pid" ] || exec kill -HUP "$pid" ;;
    restart | stop) [ -z "$pid" ] || { kill "$pid" && tail --pid "$pid" -s 0.05 -f /dev/null; } ;;
    *) return 1 ;;
    esac
    [ "$1" != stop ] || return 0
    user=$(sed -n 's/^User=//p' "/opt/$unit.service")
    command=$(sed -n 's/^ExecStart=//p' "/opt/$unit.service")
    install -d -o "$user" -g "$user" -m 750 "/var/lib/$user"
    set -a
    file=$(sed -n 's/^EnvironmentFile=-//p' "/opt/$unit.service")
    # shellcheck source=/dev/null
    [ ! -e "$file" ] || . "$file"
    # shellcheck source=/dev/null
    . <(grep -hsoP '^Environment=\K.*' "/etc/systemd/system/$unit.service.d"/*.conf)
    env -C "/var/lib/$user" HOME="/var/lib/$user" TMPDIR=/var/tmp setpriv --reuid "$user" --regid "$user" --init-groups \
        sh -c "exec $command" </dev/null >>"/var/log/$unit" 2>&1 &
    echo $! >"/var/$unit.pid"
}

# The machines' users may be unable to enter the source tree, so what they need is bound below /opt.
install_programs() {
    local top=${self%/tests/*} program
    mkdir -p opt/{bin,tools,prometheus}
    cp "$self" "$top/cmd/raftkv-node/systemd/node.json" opt
    sed 's|@BINDIR@|/usr/local/bin|; s|@OPTIONS@|--config /etc/raftkv/node.json|' \
        "$top/cmd/raftkv-node/systemd/raftkv.service.in" >opt/raftkv.service
    sed 's|@BINDIR@|/usr/local/bin|' "$top/cmd/raftkv-ctl/archive/raftkv-archive.service.in" >opt/raftkv-archive.service
    printf 'User=prometheus\nExecStart=/opt/prometheus/prometheus --config.file /etc/prometheus/prometheus.yml\n' \
        >opt/prometheus.service
    for program in ssh scp; do
        ln -s /opt/machines.sh "opt/tools/$program"
    done
    chmod -R a+rX opt
    mount --bind "$RAFTKV_BIN" opt/bin
    [ ! -e "$top/build/prometheus/usr/bin" ] || mount --bind "$top/build/prometheus/usr/bin" opt/prometheus
    mount --rbind opt /opt
}

if [ "${0##*/}" != machines.sh ]; then
    "stand_in_${0##*/}" "$@"
elif [ $$ != 1 ]; then
    exec unshare --net --mount --pid --mount-proc --fork --kill-child "$self" "$@"
else
    export MACHINES=$PWD/machines HOME=$PWD/home PATH=/opt/tools:/opt/bin:/usr/sbin:/usr/bin:/sbin:/bin
    install_programs
    unset XDG_CONFIG_HOME "${!RAFTKV_@}"
    ip -batch - <<<$'link set lo up\nlink add switch up type bridge\naddress add 10.0.0.100/24 dev switch'
    bash "$@" # not with exec, because the first process has to reap the orphans
    exit
fi
