# The etcd port itself: its options, its two protocols, TLS, limits, and the ends of streams.
# shellcheck disable=SC2030,SC2031,SC2154
load helper
load etcd

setup_file() {
    export E2E_DIR=$BATS_FILE_TMPDIR
    start_etcd_cluster 1
}

own_nodes() { E2E_DIR=; }

check() { # CHECK [ARGUMENT…]
    /usr/bin/python3 -B "$REPO/tests/e2e/etcd_port.py" "$1" "$(etcd_port_of node1)" "${@:2}"
}

has_metric() { ask node1 /metrics | grep -xF "$1" >/dev/null; }

refused() { # MESSAGE FLAG…
    run -2 timeout 20 "$NODE_PROGRAM" --data-dir "$BATS_TEST_TMPDIR/data" --port "$(port_of node1)" "${@:2}"
    assert_output --partial -- "$1"
}

@test "wrong options are refused" {
    local port
    port=$(etcd_port_of node1)
    refused '--etcd-port must differ' --etcd-port "$(port_of node1)"
    refused '--etcd-port must differ' --etcd-port "$port" --grpc-port "$port"
    RAFTKV_ETCD_ADVERTISE=a.example refused '--etcd-advertise requires --etcd-port'
    refused '--etcd-advertise: ' --etcd-port "$port" --etcd-advertise http://a.example/path
    refused 'main port' --etcd-port "$port" --etcd-advertise "$(url_of node1)"
    refused 'wildcard address' --etcd-port "$port" --etcd-advertise 0.0.0.0
    refused 'https needs --tls-cert' --etcd-port "$port" --etcd-advertise https://a.example
    free_port other
    run -70 timeout 20 "$NODE_PROGRAM" --data-dir "$BATS_TEST_TMPDIR/data" --port "$other" --etcd-port "$port"
    assert_output --partial "cannot listen on 127.0.0.1:$port"
}

@test "one port serves gRPC and JSON, and counts both" {
    etcd_ctl del none
    etcd_ctl_with "$(etcd_url_of node1)" endpoint status # sends that URL as :authority
    post "$(etcd_url_of node1)" /v3/kv/deleterange '{"key":"bm9uZQ=="}'
    assert_equal "$http_status" 200
    post "$(etcd_url_of node1)" /v3/kv/deleterange '{}'
    has_metric 'raftkv_etcd_calls_total{method="KV/DeleteRange",code="OK"} 2'
    has_metric 'raftkv_etcd_calls_total{method="KV/DeleteRange",code="InvalidArgument"} 1'
    wait_until "$E2E_WAIT_SECONDS" has_metric 'raftkv_etcd_connections 0'
    exec {socket}<>"/dev/tcp/127.0.0.1/$(etcd_port_of node1)"
    wait_until "$E2E_WAIT_SECONDS" has_metric 'raftkv_etcd_connections 1'
    exec {socket}>&-
    check identity "$(url_of node1)"
}

@test "a method that is not served names what to use instead, and health checks work" {
    check unserved
    has_metric 'raftkv_etcd_calls_total{method="unknown",code="Unimplemented"} 3'
    check health
    wait_until "$E2E_WAIT_SECONDS" has_metric 'raftkv_etcd_calls_total{method="Health/Watch",code="Canceled"} 2'
}

@test "requests that are too large get etcd's errors" {
    own_nodes
    NODE_PROGRAM=$RAFTKV_TEST_BIN/raftkv-node start_etcd_cluster 1
    check sizes
}

@test "streamed requests: large ones, a half-closed stream, and a client that does not read" {
    check streams
    check unread
}

@test "garbage, single bytes and pings do no harm" {
    check garbage
    check trickle
    wait_until "$E2E_WAIT_SECONDS" has_metric 'raftkv_etcd_connections 0'
}

@test "at the limit, a new connection replaces a silent or idle one of either protocol, but no stream" {
    own_nodes
    start_etcd_cluster 1 --max-connections 16
    check limit
}

@test "watches leave an eighth of the connections to other calls" {
    own_nodes
    start_etcd_cluster 1 --max-connections 16
    check watches_leave_room
}

@test "without a leader, calls wait for one, unless they have the metadata hasleader" {
    own_nodes
    start_etcd_cluster 2 --election-timeout 300ms
    check leaderless "$(pid_of node2)" 0.3
}

@test "a stop ends streams and waits at once" {
    own_nodes
    start_etcd_cluster 1
    check stop "$(pid_of node1)"
    wait_exit node1
}

https() { # PATH [CURL_ARGUMENT…]
    curl -sS --max-time 20 --http2 --cacert tls/ca.crt -w ' %{http_version} %{http_code}' "${@:2}" \
        "https://$(etcd_address_of node1)$1"
}

healthy() { [[ $(https /health 2>&1) == *' 1.1 200' ]]; }

presents() { # CERTIFICATE
    https /health -o /dev/null -w '%{certs}' | grep -qF -e "$(sed -n 2p "$1")"
}

@test "TLS: both protocols, client certificates, and a reload" {
    local alice=(--cert tls/alice.crt --key tls/alice.key)
    own_nodes
    cd "$BATS_TEST_TMPDIR"
    "$RAFTKV_BIN/raftkv-ctl" certs --dir tls --node node1 --node renewed --client alice
    start_etcd_node node1 --tls-cert tls/node1.crt --tls-key tls/node1.key --tls-client-ca tls/ca.crt --open-health
    wait_until "$E2E_WAIT_SECONDS" healthy
    etcd_ctl --cacert tls/ca.crt "${alice[@]}" put k v
    run -0 etcd_ctl --cacert tls/ca.crt "${alice[@]}" member list
    assert_output --partial "https://$(etcd_address_of node1)"
    run -0 https /v3/kv/range "${alice[@]}" -d '{"key":"aw=="}'
    assert_output --regexp '"value":"dg==".* 1.1 200$'

    run -0 https /v3/kv/range -d '{"key":"aw=="}'
    assert_output --regexp 'no certificate was presented.* 401$'
    run ! etcd_ctl --cacert tls/ca.crt put k w
    assert_output --partial 'no certificate was presented'
    run ! etcd_ctl put k w
    assert_output --partial 'requires TLS'
    run ! etcd_ctl --cacert tls/ca.crt lease keep-alive --once 1
    # Go's gRPC reports only EOF if the refusal arrives before it has sent its request.
    assert_output --regexp 'no certificate was presented|^Error: EOF$'

    presents tls/node1.crt
    mv tls/renewed.key tls/node1.key
    cp tls/renewed.crt tls/node1.crt
    kill -HUP "$(pid_of node1)"
    wait_until "$E2E_WAIT_SECONDS" presents tls/renewed.crt
}

# bats test_tags=long
@test "5,000 streams on one connection, and 120 MiB in one response" {
    check many_streams
    check large_range
}

# bats test_tags=long
@test "stalled connections and messages time out, and idle connections and watches stay" {
    check deadlines
}

@test "a tool that is given the wrong port says which one it needs" {
    run -70 "$RAFTKV_BIN/raftkv-ctl" --endpoints "$(etcd_url_of node1)" status
    assert_output --partial 'is this the main port'
    run -4 "$RAFTKV_BIN/raftkv-ctl" --endpoints "$(url_of node1)" --timeout 1s import-etcd \
        --to "$(url_of node1)" "$(etcd_address_of node1)"
    assert_output --partial "use the node's --etcd-port"
}

etcd_port_closed() { ! port_taken "$(etcd_port_of "$1")"; }

@test "a removed member closes its etcd port, so that no client's writes fail there" {
    local i gone
    own_nodes
    start_etcd_cluster 3
    gone=$(leader)
    ctl member remove "$gone"
    wait_until "$E2E_WAIT_SECONDS" etcd_port_closed "$gone"
    for ((i = 0; i < 10; i++)); do etcd_ctl put key "$i"; done
    stop_node "$gone"
    restart_node "$gone"
    wait_until "$E2E_WAIT_SECONDS" http GET "$(url_of "$gone")" /status
    wait_until "$E2E_WAIT_SECONDS" etcd_port_closed "$gone"
}
