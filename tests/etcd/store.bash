# shellcheck shell=bash
# Starts, stops and disturbs the store under test: a cluster of RaftKV, or of etcd for comparison. Its members are
# numbered from 1. All that is known of them is in the directory $STORE, so that one script can start the store and
# another can restart its members. RAFTKV_BIN names the directory of RaftKV's programs.

top=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
bin=${RAFTKV_BIN:-$top/build/bin}
PATH=$PATH:$top/build/etcd/usr/bin:$top/build/etcd-clients/bin # where tests/deps.sh puts programs
unset http_proxy https_proxy all_proxy HTTP_PROXY HTTPS_PROXY ALL_PROXY "${!ETCDCTL_@}"
export ETCDCTL_API=3

# need PROGRAM...
need() {
    local program missing=
    for program; do
        command -v "$program" >/dev/null && continue
        echo "FAILED $program is not on PATH; see tests/etcd/README.md"
        missing=1
    done
    [ -z "$missing" ] || exit 69
}

# within SECONDS COMMAND...: the command comes to succeed.
within() {
    local until=$((SECONDS + $1))
    while [ $SECONDS -lt $until ]; do
        "${@:2}" >/dev/null 2>&1 && return 0 # In a trap, a bare return would give the status from before it.
        sleep 0.3
    done
    "${@:2}" || { echo "not within $1 s: ${*:2}" && false; }
}

# confine ARGUMENT...: starts this script again in a network namespace that has only loopback, if the system allows it.
# The programs are also configured to contact nothing else, so the tests do not depend on it.
confine() {
    local how=(--net)
    [ -z "${CONFINED:-}" ] || return 0
    [ "$(id -u)" = 0 ] || how+=(--map-current-user --keep-caps)
    unshare "${how[@]}" ip link set lo up 2>/dev/null || return 0
    # shellcheck disable=SC2016 # the inner shell expands it
    CONFINED=1 exec unshare "${how[@]}" sh -c 'ip link set lo up && exec "$@"' sh "$0" "$@"
}

# The port is not an ephemeral one, so no outgoing connection takes it while its server restarts.
free_port() {
    local port
    while port=$((18000 + SRANDOM % 2000)); do
        [ -z "$(ss -Htan sport = ":$port")" ] && mkdir "$STORE/port.$port" 2>/dev/null && break
    done
    echo "$port"
}

members() { seq "$(<"$STORE/count")"; }
client_url() { cat "$STORE/$1/client"; }
peer_url() { cat "$STORE/$1/peer"; }
is_etcd() { [ "$(<"$STORE/kind")" = etcd ]; }
has_tls() { [ -d "$STORE/tls" ]; }
has_ended() { ! grep -qs '^State:.[^Z]' "/proc/$(<"$STORE/$1/pid")/status"; }

# The addresses of all members, as HOST:PORT[,...].
addresses() { sed 's|.*//||' "$STORE"/*/client | paste -sd,; }

# ask CURL_ARGUMENT...
ask() {
    local files=()
    ! has_tls || files=(--cacert "$STORE/tls/ca.crt" --cert "$STORE/tls/client.crt" --key "$STORE/tls/client.key")
    curl -fsS --max-time 5 "${files[@]}" "$@"
}

serves() { ask "$(client_url "$1")/v3/kv/range" -H 'Content-Type: application/json' -d '{"key":"AA=="}' >/dev/null; }
serves_or_has_ended() { has_ended "$1" || serves "$1"; }
await_member() {
    within 60 serves_or_has_ended "$1" && ! has_ended "$1" && return
    tail -n 8 "$STORE/$1/log"
    return 1
}

# The member runs below a shell that records its exit status. ETCD_PROGRAM names a program to run in place of etcd.
launch() { # MEMBER
    local dir=$STORE/$1 client peer member cluster='' command program=${ETCD_PROGRAM:-etcd}
    client=$(client_url "$1") peer=$(peer_url "$1")
    for member in $(members); do cluster+=${cluster:+,}n$member=$(peer_url "$member"); done
    is_etcd || program=$bin/raftkv-etcd
    if [ "$(<"$STORE/kind")" != raftkv ]; then
        command=("$program" --name "n$1" --data-dir "$dir/data" --initial-cluster "$cluster"
            --{listen,advertise}-client-urls="$client" --{listen,initial-advertise}-peer-urls="$peer")
    else
        command=("$bin/raftkv-node" --node-id "n$1" --data-dir "$dir/data" --cluster "$cluster"
            --port "${peer##*:}" --etcd-port "${client##*:}" --enable-faults)
        ! has_tls || command+=(--tls-cert "$STORE/tls/n$1.crt" --tls-key "$STORE/tls/n$1.key"
            --tls-ca "$STORE/tls/ca.crt" --tls-client-ca "$STORE/tls/ca.crt")
    fi
    rm -f "$dir/pid" "$dir/status"
    ( (
        "${command[@]}" &
        echo $! >"$dir/pid"
        wait $!
        echo $? >"$dir/status"
    ) & ) >>"$dir/log" 2>&1 </dev/null
    until [ -s "$dir/pid" ]; do sleep 0.02; done
}

# end_member MEMBER SIGNAL: fails if the member had already ended, or if RaftKV does not stop cleanly on SIGTERM.
end_member() {
    local dir=$STORE/$1
    if has_ended "$1"; then
        echo "member $1 has ended by itself"
    elif kill "-$2" "$(<"$dir/pid")" && ! within 30 test -s "$dir/status"; then
        kill -KILL "$(<"$dir/pid")"
    elif [ "$2" = KILL ] || is_etcd || [ "$(<"$dir/status")" = 0 ]; then
        return 0
    else
        echo "member $1 has ended with status $(<"$dir/status")"
    fi
    tail -n 30 "$dir/log"
    return 1
}

# start_store raftkv|etcd|dropin COUNT [tls]: sets and exports STORE.
start_store() {
    local member scheme=http
    if [ "$1" = etcd ]; then need etcd; else need "$bin/raftkv-node"; fi
    need curl ss
    STORE=$(mktemp -d) && export STORE || return
    echo "$1" >"$STORE/kind"
    echo "$2" >"$STORE/count"
    if [ -n "${3:-}" ]; then
        scheme=https
        # shellcheck disable=SC2046 # one word for each member
        "$bin/raftkv-ctl" certs --dir "$STORE/tls" $(seq -f --node=n%g "$2") --client client >/dev/null || return
    fi
    for member in $(members); do
        mkdir "$STORE/$member"
        echo "$scheme://127.0.0.1:$(free_port)" >"$STORE/$member/client"
        echo "$scheme://127.0.0.1:$(free_port)" >"$STORE/$member/peer"
    done
    for member in $(members); do launch "$member"; done
    for member in $(members); do await_member "$member" || return; done
}

# KEEP=1 keeps the data and the logs.
stop_store() {
    local member status=0
    [ -n "${STORE:-}" ] || return 0
    for member in $(members); do
        [ -e "$STORE/$member/pid" ] || continue
        kill -CONT "$(<"$STORE/$member/pid")" 2>/dev/null
        end_member "$member" TERM || status=1
    done
    if [ -n "${KEEP:-}" ]; then echo "the store's files are in $STORE"; else rm -rf "$STORE"; fi
    unset STORE
    return $status
}

# etcd cannot cut itself off from its peers, so its process is stopped instead.
isolate() {
    if is_etcd; then
        kill -STOP "$(<"$STORE/$1/pid")"
    else
        ask "$(peer_url "$1")/faults" -H 'Content-Type: application/json' -d '{"kind":"isolate"}'
    fi
}

heal() { if is_etcd; then kill -CONT "$(<"$STORE/$1/pid")"; else ask -X DELETE "$(peer_url "$1")/faults"; fi; }

status_of_member() { ask "$(client_url "$1")/v3/maintenance/status" -H 'Content-Type: application/json' -d '{}'; }
leads() { status_of_member "$1" | jq -e '.leader == .header.member_id' >/dev/null; }

leading_member() {
    local member
    for member in $(members); do
        serves "$member" && leads "$member" && echo "$member" && return
    done
    return 1
}
