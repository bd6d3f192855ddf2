# Members that are started as etcd is, on top of helper.bash and etcd.bash. Load both of those first.
#
#   start_member NAME [FLAG…]       $MEMBER_PROGRAM (raftkv-etcd by default) with a directory and two ports
#                                   of its own; does not wait. The last occurrence of a flag counts.
#   start_members N [FLAG…]         m1 … mN with --initial-cluster; waits until all are healthy
#   initial_cluster NAME…           NAME=URL,… for these members
#   peer_url_of NAME, client_url_of NAME      with $PEER_SCHEME and $CLIENT_SCHEME, which are http by default
#   wait_healthy NAME…              until /health says 200 on each; $MEMBER_CURL has further arguments of curl
#   member_get NAME PATH [CURL_ARGUMENT…]     the body of a GET on its client URL; fails unless the status is 2xx
#   member_metric NAME METRIC [LABEL…]        the sum of the series that have these labels
#
# A member's port in helper.bash is its client port, so url_of, ctl, http and etcd_ctl reach that.
# restart_node, stop_node, kill_node, wait_exit, data_dir_of and log_of work as for any node.

MEMBER_PROGRAM=${MEMBER_PROGRAM:-$RAFTKV_BIN/raftkv-etcd}
MEMBER_CURL=()
unset "${!ETCD_@}"

prepare_member() { # NAME
    local dir port
    prepare_node "$1"
    find_dir "$1"
    [ -e "$dir/peer_port" ] && return
    cp "$dir/port" "$dir/etcd_port"
    free_port port
    echo "$port" >"$dir/peer_port"
}

peer_url_of() { prepare_member "$1" && node_file "$1" peer_port "${PEER_SCHEME:-http}://127.0.0.1:"; }
client_url_of() { prepare_member "$1" && node_file "$1" port "${CLIENT_SCHEME:-http}://127.0.0.1:"; }

initial_cluster() {
    local name list=
    for name; do
        list=$list,$name=$(peer_url_of "$name")
    done
    echo "${list#,}"
}

start_member() {
    local dir peer client
    peer=$(peer_url_of "$1") client=$(client_url_of "$1")
    find_dir "$1"
    printf '%s\0' "$MEMBER_PROGRAM" --name="$1" --data-dir="$dir/data" --{listen,advertise}-client-urls="$client" \
        --{listen,initial-advertise}-peer-urls="$peer" --heartbeat-interval=50 --election-timeout=500 "${@:2}" >"$dir/command"
    launch "$dir"
}

member_get() {
    curl -sS --fail-with-body --max-time "$E2E_WAIT_SECONDS" "${MEMBER_CURL[@]}" "${@:3}" "$(client_url_of "$1")$2"
}

is_healthy() { member_get "$1" /health &>/dev/null; }
healthy_or_ended() { is_healthy "$1" || ! node_runs "$1"; }

wait_healthy() {
    local name
    for name; do
        wait_until "$E2E_WAIT_SECONDS" healthy_or_ended "$name" && node_runs "$name" ||
            fail_with "$name is not healthy: $(tail -n 5 "$(log_of "$name")")" || return
    done
}

start_members() {
    local name names cluster
    mapfile -t names < <(seq -f m%g "$1")
    cluster=$(initial_cluster "${names[@]}")
    for name in "${names[@]}"; do
        start_member "$name" --initial-cluster="$cluster" "${@:2}"
    done
    wait_healthy "${names[@]}"
}

member_metric() {
    member_get "$1" /metrics | awk -v name="$2" -v labels="${*:3}" '
        BEGIN { count = split(labels, label) }
        $1 == name || index($1, name "{") == 1 {
            for (i = 1; i <= count; i++) if (!index($0, label[i])) next
            sum += $NF; found = 1
        }
        END { if (found) printf "%.0f\n", sum; exit !found }'
}
