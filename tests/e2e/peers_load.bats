# The load generator and the limit of `make bench-peers`.
load helper
load etcd

bench_load() { "$RAFTKV_TEST_TOOLS/bench-load" "$@"; }

teardown() {
    [ -z "${limit_pid:-}" ] || kill "$limit_pid"
    end_test
}

@test "bench-load writes the same keys through both APIs, keeps to a rate, and fails with a request" {
    start_etcd_cluster 1
    run -1 bench_load "$(port_of node1)" raftkv get 4 1 20
    assert_output --partial not_found
    run -1 bench_load "$(etcd_port_of node1)" etcd get 4 1 20
    run -0 bench_load "$(etcd_port_of node1)" etcd put 4 1 20
    jq -e '.requests <= 20 and .requests > 0 and .p99_ms >= .p50_ms and .p50_ms > 0' <<<"$output"
    bench_load "$(port_of node1)" raftkv get 1 1 1
    run -0 bench_load "$(port_of node1)" raftkv batch 2 0
    assert_equal "$(field .requests <<<"$output")" 1000
    assert_equal "$(curl -sf "$(url_of node1)/kv?count" | field .count)" 100000
}

@test "bench-load writes batches to etcd's API, and the large store's keys with values that vary" {
    start_etcd_cluster 1
    run -0 bench_load --large "$(etcd_port_of node1)" etcd batch 1 1 2
    run -0 curl -sf "$(url_of node1)/kv?limit=100"
    jq -e '.items | length == 100 and (map(.value) | unique | length > 90) and
        all(.key | test("^[0-9a-f]{16}$")) and all(.value | length == 100)' <<<"$output"
}

@test "the limit answers after it has synced a batch on two members" {
    local port
    free_port port
    cd "$BATS_TEST_TMPDIR"
    printf 'HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok' >reply
    strace -f -o calls -e trace=fdatasync,listen -D "$RAFTKV_TEST_TOOLS/limit" "$port" reply 3 . 3>&- 4>&- &
    limit_pid=$!
    wait_until "$E2E_WAIT_SECONDS" curl -sf --max-time 5 "http://127.0.0.1:$port/"
    run -0 bench_load "$port" raftkv put 1 1 20
    (($(grep -c 'fdatasync(' calls) >= 2 * $(field .requests <<<"$output")))
}
