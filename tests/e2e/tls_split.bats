# The main paths with TLS, through a relay that delivers each record in parts, as a network does.
# shellcheck disable=SC2030,SC2031,SC2154
load helper
load tls

# Sets url to the node's relay, which it advertises, so that neither members nor clients can bypass it.
start_split() { # NAME FLAG…
    prepare_node "$1"
    split_records "$(port_of "$1")"
    url=https://127.0.0.1:$relay
    start_tls "$@" --advertise "$url"
}

split_ctl() { "$RAFTKV_BIN/raftkv-ctl" --endpoints "$url" --tls-ca ca.crt "$@"; }
no_connection_failed() { ! grep -E 'tls.(connection.closed|handshake.failed)' nodes/*/log; }

# Prints a value that fills several records.
large_value() { seq -s - 15000; }

@test "values and watches of HTTP, gRPC, etcd's gRPC and its gateway arrive in parts" {
    local grpc etcd value identity=(--cacert ca.crt --cert alice.crt --key alice.key)
    value=$(large_value)
    free_port grpc
    free_port etcd
    cat ca.crt other.crt >clients.crt
    start_split node1 "${member[@]}" --tls-client-ca clients.crt --grpc-port "$grpc" --etcd-port "$etcd"
    split_records "$grpc"
    grpc=$relay
    split_records "$etcd"
    etcd=$relay

    curl -fsS "${identity[@]}" -X PUT -d "$value" "$url/kv/a"
    [ "$(etcdctl "${identity[@]}" --endpoints "https://127.0.0.1:$etcd" get --print-value-only a)" = "$value" ]
    etcdctl "${identity[@]}" --endpoints "https://127.0.0.1:$etcd" put b "$value"
    curl -fsS "${identity[@]}" -d '{"key":"Yg=="}' "https://127.0.0.1:$etcd/v3/kv/range" |
        jq '{key: "c" | @base64, value: .kvs[0].value}' >put.json
    curl -fsS "${identity[@]}" -d @put.json "https://127.0.0.1:$etcd/v3/kv/put"
    [ "$(curl -fsS "${identity[@]}" "$url/kv/c" | field .value)" = "$value" ]
    no_connection_failed
    /usr/bin/python3 -B "$REPO/tests/e2e/tls_lasting.py" "${url##*:}" "$grpc" "$etcd"
}

@test "raftkv-ctl and libraftkv read replies and watches that arrive in parts" {
    start_split node1 "${member[@]}"
    split_ctl put large "$(large_value)"
    [ "$(split_ctl get large)" = "$(large_value)" ]
    split_ctl backup backup.db
    TOKEN=$(split_ctl auth enable) ENDPOINTS=$url CA=ca.crt "$RAFTKV_TEST_CLIENTS/library" coordination
}

@test "a new member receives a snapshot and entries in parts" {
    start_split node1 "${member[@]}" --trailing-entries 1
    curl -fsS --cacert ca.crt -X PUT -d "$(large_value)" "$url/kv/k[1-5]"
    as - node1 '/kv/small[1-100]' -X PUT -d v >/dev/null # the log is not compacted for a few entries
    log_compacted node1 5
    start_split node2 "${member[@]}" --join "$url"
    logs node2 'snapshot.installed'
    split_ctl put later "$(large_value)"
    soon '15000".*200$' - node2 '/kv/later?consistency=stale'
    [ "$(split_ctl --consistency stale get k1)" = "$(large_value)" ]
    no_connection_failed
}

@test "records that arrive in parts survive failed handshakes with another member" {
    local name cluster=''
    local -A urls
    for name in node1 node2 node3; do
        prepare_node $name
        split_records "$(port_of $name)"
        urls[$name]=https://127.0.0.1:$relay
        cluster+=${cluster:+,}$name=${urls[$name]}
    done
    for name in node1 node2 node3; do
        start_node $name "${member[@]}" --advertise "${urls[$name]}" --cluster "$cluster" --election-timeout 3s
    done
    for name in node1 node2 node3; do
        ready $name
    done
    lead node1
    stop_node node3
    restart_node node3 --tls-cert stranger.crt --tls-key stranger.key --tls-ca other.crt
    run -0 curl -sS --cacert ca.crt -X PUT -d "$(printf '%030000d' 0)" -o /dev/null -w '%{http_code}\n' "${urls[node2]}/kv/k[1-100]"
    assert_equal "$(sort -u <<<"$output")" 200
    run ! grep 'tls.connection.closed' "$(log_of node1)" "$(log_of node2)"
}
