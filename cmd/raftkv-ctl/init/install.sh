#!/bin/sh
# Installs the files of this folder on this machine, and starts its service. `raftkv-ctl init` writes the folder; see
# raftkv-production(7). Run it as root. It can be repeated, and restarts no member of a cluster.
#
#     install [--restore FILE [--others-lost]]
#
# FILE is a backup, or - for standard input, from which this node begins a new cluster. With --others-lost, the operator vouches
# that no member runs on the machines that cannot be reached.
set -eu
role='' name='' cluster='' id='' endpoints='' founders='' directory='' authority_step='' revoked='' backup=''
others_lost=${3:-}
case $#:${1:-}:$others_lost in
0::) ;;
2:--restore: | 3:--restore:--others-lost) [ "$2" = - ] && backup=- || backup=$(realpath -e -- "$2") ;;
*) echo "usage: install [--restore FILE [--others-lost]]" >&2 && exit 2 ;;
esac
cd "$(dirname "$0")"
# shellcheck source=/dev/null
. ./settings

fail() {
    echo "install: $*" >&2
    exit 2
}

# A running service must never see a file that is missing or incomplete.
put() { # FILE PLACE MODE GROUP
    cmp -s "$1" "$2" && return
    install -m "$3" -g "$4" "$1" "$2.new"
    sync "$2.new"
    mv -fT "$2.new" "$2"
}

need_user() { # USER PACKAGE
    getent passwd "$1" >/dev/null || fail "the user $1 does not exist; install $2 first"
}

need_token() {
    [ -e token ] || fail "this folder has no token yet; run raftkv-ctl init with --finish, and copy it again"
}

# The file records which folder the machine has got, so that a mistyped address replaces no other member.
identity=/etc/raftkv/$role.identity
me="$name of $cluster ($id)"
is_installed() {
    [ -e "$identity" ] || return 1
    [ "$(cat "$identity")" = "$me" ] ||
        fail "this folder is for $me, but this machine is $(cat "$identity"). If that has been" \
            "given up, move $identity and $1 away"
}

# An older folder would restore the rights of a revoked node, or cut this machine off from the others.
progress=/etc/raftkv/$role-$id.progress
keep_progress() {
    if [ -e "$progress" ]; then
        read -r step names <"$progress"
        [ "$authority_step" -ge "$step" ] ||
            fail "this folder has an earlier authority than this machine; use the latest directory of raftkv-ctl init"
        for node in $names; do
            case " $revoked " in *" $node "*) continue ;; esac
            fail "this folder lacks a revocation of ${node%:*}; use the latest directory of raftkv-ctl init." \
                "If that is lost, delete $progress, and replace the authority at once"
        done
    fi
    echo "$authority_step $revoked" >"$progress"
}

options_in() { grep -sv '^ *"join"' "$1" || true; }

# Only a refusal shows that no node runs there. Silence may be a fault of the network.
refuses_connections() { # URL
    place=${1#https://}
    case $place in *] | "${place%:*}") place=$place:443 ;; esac
    # shellcheck disable=SC2016 # the inner shell expands them
    LC_ALL=C timeout 5 bash -c ': <"/dev/tcp/$0/$1"' "$(echo "${place%:*}" | tr -d '[]')" "${place##*:}" 2>&1 |
        grep -q 'Connection refused'
}

# A restored node would serve the same clients as a second cluster.
check_no_members() {
    for other in $(echo "${endpoints#*,}" | tr , ' '); do
        status=0
        answer=$(raftkv-ctl --context none --endpoints "$other" --tls-ca ca.crt --tls-cert node.crt --tls-key node.key \
            --output json member list 2>&1) || status=$?
        case $status:$answer in
        0:*'"role"'*)
            fail "$other is still a member of a cluster. To replace only this node's data, install without" \
                "--restore; otherwise stop all members first"
            ;;
        0:*) ;;
        4:*)
            [ -n "$others_lost" ] || refuses_connections "$other" ||
                fail "$other does not answer, so a member may still run there, and this node would begin a second" \
                    "cluster. If you are sure that none runs on such machines, add --others-lost"
            ;;
        *) fail "a node runs at $other, and may be a member; stop it first. It says: $answer" ;;
        esac
    done
}

allow_directory() { # UNIT USER
    [ -e "$directory" ] || install -d -o "$2" -g "$2" -m 700 "$directory"
    case $directory in /var/lib/"$2"/*) return ;; esac
    mkdir -p "/etc/systemd/system/$1.service.d"
    printf '[Service]\nReadWritePaths=%s\n' "$directory" >"/etc/systemd/system/$1.service.d/directory.conf"
    systemctl daemon-reload
}

install_node() {
    need_user raftkv RaftKV
    restart=false
    if ! is_installed /etc/raftkv/node.json; then
        restart=true
        ! grep -Eqs '"(cluster|join)"' /etc/raftkv/node.json ||
            fail "/etc/raftkv/node.json names another cluster; if this machine has left that, move the file away"
        [ ! -e "$directory/raft.db" ] ||
            fail "$directory has the data of an earlier node; stop that, and move the directory away"
    fi
    [ -z "$backup" ] || [ ! -e "$directory/raft.db" ] ||
        fail "$directory has data; stop all nodes of the cluster, and move their data directories away"
    [ -z "$backup" ] || check_no_members </dev/null
    keep_progress
    install -d -o raftkv -g raftkv -m 750 /var/lib/raftkv
    allow_directory raftkv raftkv
    config=node.json
    if [ -n "$backup" ]; then
        restored=$(raftkv-node restore --data-dir "$directory" "$backup")
        echo "$restored" | head -n 1
        restart=true founders='' config=restored.json
        # A restored member refuses to start with the addresses of others. The first endpoint is its own.
        sed "s|^\( *\"join\": \).*|\1\"${endpoints%%,*}\",|" node.json >$config
    fi
    if [ "$(options_in $config)" != "$(options_in /etc/raftkv/node.json)" ]; then
        [ -e "$directory/raft.copies" ] || restart=true # only a member has that file
        $restart || echo "install: the options of $name have changed, and take effect when you restart it" >&2
    fi
    # The node deletes the list once the cluster has formed. Until then it is no member, and may be restarted.
    if [ -n "$founders" ] && { [ ! -e "$identity" ] || [ -e "$directory/founders" ]; }; then
        restart=true
        echo "$founders" | install -o raftkv -g raftkv -m 600 /dev/stdin "$directory/founders"
    fi
    echo "$me" >"$identity"
    put ca.crt /etc/raftkv/ca.crt 644 root
    put crl.pem /etc/raftkv/crl.pem 644 root
    put node.key /etc/raftkv/node.key 640 raftkv
    put node.crt /etc/raftkv/node.crt 644 root
    put $config /etc/raftkv/node.json 644 root

    raftkv-ctl context remove "$cluster" 2>/dev/null || true
    raftkv-ctl context add "$cluster" --endpoints "$endpoints" --tls-ca /etc/raftkv/ca.crt \
        --tls-cert /etc/raftkv/node.crt --tls-key /etc/raftkv/node.key
    raftkv-ctl context use "$cluster"

    systemctl enable --quiet raftkv
    if $restart; then systemctl restart raftkv; else systemctl start --no-block raftkv; fi
}

install_archiver() {
    need_user raftkv-archive RaftKV
    need_token
    is_installed /etc/raftkv/archive.env || [ ! -e /etc/raftkv/archive.env ] ||
        fail "/etc/raftkv/archive.env configures another archiver; if that has been given up, move the file away"
    keep_progress
    [ -z "$directory" ] || allow_directory raftkv-archive raftkv-archive
    echo "$me" >"$identity"
    # The folder is named by the id, so that no other cluster's installer replaces the key of this archive.
    install -d -g raftkv-archive -m 750 "/etc/raftkv/archiver-$id"
    for file in ca.crt token archive.key credentials; do
        [ ! -e $file ] || put $file "/etc/raftkv/archiver-$id/$file" 640 raftkv-archive
    done
    put archive.env /etc/raftkv/archive.env 640 raftkv-archive
    systemctl enable --quiet raftkv-archive
    systemctl restart raftkv-archive
}

is_package_default() { # FILE
    dpkg-query -W -f '${Conffiles}\n' prometheus 2>/dev/null | grep -qF "$1 $(md5sum <"$1" | cut -d' ' -f1)"
}

install_prometheus() {
    need_user prometheus Prometheus
    need_token
    own=/etc/prometheus/raftkv-$cluster main=/etc/prometheus/prometheus.yml
    install -d -m 755 "$own"
    for file in ca.crt alerts.yml targets.json; do
        put $file "$own/$file" 644 root
    done
    put token "$own/token" 640 prometheus
    if ! grep -qsF "$own/" $main; then
        [ ! -e $main ] || is_package_default $main ||
            fail "$main has been edited; add the two sections of $PWD/prometheus.yml to it, and run this again"
        [ ! -e $main ] || cp -p $main $main.default
        put prometheus.yml $main 644 root
    fi
    systemctl enable --quiet prometheus
    systemctl reload-or-restart prometheus
}

unset RAFTKV_CONTEXT RAFTKV_ENDPOINTS RAFTKV_TOKEN RAFTKV_TOKEN_FILE RAFTKV_USER RAFTKV_PASSWORD_FILE
[ "$(id -u)" = 0 ] || fail "run this as root"
[ "$role" = node ] || [ -z "$backup" ] || fail "only the folder of a node can restore a backup"
[ "$role" = prometheus ] || install -d /etc/raftkv
"install_$role"
echo "installed $me"
