#!/usr/bin/env bats
# Reads that begin before their member knows of a move.
# shellcheck disable=SC2154 # set by http

load helper
load ctl_jobs
load mirror

# The request waits in the socket of the paused member, which routes it by its old map. Only the state that
# gives the value shows that the key has moved.
@test "a read that waits for the entries of a move is answered by the new owner" {
    local late leader epoch
    start_site a 3
    start_site b 1
    wait_ready
    at a put pear 1
    leader=$(at a -o json status | field .leader)
    late=$(site_nodes a | grep -vx "$leader" | head -n 1)
    raftkv-ctl --endpoints "$(url_of "$leader")" shard move --to "$(site_urls b)" --start t --wait "${E2E_WAIT_SECONDS}s"
    await eval "curl -sf $(url_of "$late")/shards | jq -e '.ranges | length == 2' >/dev/null"
    pause_node "$late"
    raftkv-ctl --endpoints "$(url_of "$leader")" shard move --to "$(site_urls b)" --start m --end t --wait "${E2E_WAIT_SECONDS}s"
    at b put pear 2
    epoch=$(curl -sf "$(site_urls b)/shards" | jq '.ranges[] | select(.start == "m") | .epoch')
    exec 5<>"/dev/tcp/127.0.0.1/$(port_of "$late")"
    printf 'GET /kv/pear?consistency=stale&min_index=%s HTTP/1.0\r\nHost: 127.0.0.1\r\n\r\n' "$epoch" >&5
    resume_node "$late"
    run -0 timeout "$E2E_WAIT_SECONDS" cat <&5
    assert_output --partial '"value":"2"'
}

# Both reads wait for a version that the cluster reaches only after the move.
@test "reads of leases that began before the first move find the leases of the new shard" {
    local lease query
    start_site a 1
    start_site b 1
    wait_ready
    http PUT a1 '/kv/pear?ttl=1h' -d 1
    lease=$(field .lease <<<"$http_body")
    query="consistency=stale&min_index=$(jq '.version + 100' <<<"$http_body")&timeout=60s"
    exec 6<>"/dev/tcp/127.0.0.1/$(port_of a1)" 7<>"/dev/tcp/127.0.0.1/$(port_of a1)"
    printf 'GET /leases/%s?%s HTTP/1.0\r\nHost: 127.0.0.1\r\n\r\n' "$lease" "$query" >&6
    printf 'GET /leases?%s HTTP/1.0\r\nHost: 127.0.0.1\r\n\r\n' "$query" >&7
    at a shard move --to "$(site_urls b)" --start m --wait "${E2E_WAIT_SECONDS}s"
    put_many b1 plum 1 100
    put_many a1 apple 1 100
    run -0 timeout "$E2E_WAIT_SECONDS" cat <&6
    assert_output --partial '"pear"'
    run -0 timeout "$E2E_WAIT_SECONDS" cat <&7
    assert_output --partial "\"$lease\""
}

@test "HashKV of a shard refuses a revision from before its keys came" {
    local port
    free_port port
    start_site a 1
    start_site b 1 --etcd-port "$port"
    wait_ready a1 b1
    for value in 1 2 3 4 5; do before=$(at a put pear "$value"); done
    at a shard move --to "$(site_urls b)" --start m --wait "${E2E_WAIT_SECONDS}s"
    stop_node b1 # it writes the keys to its file
    restart_node b1
    await at b get pear
    run -0 curl -s "127.0.0.1:$port/v3/maintenance/hashkv" -d "{\"revision\":$((before - 1))}"
    assert_output --partial compacted
    curl -sf "127.0.0.1:$port/v3/maintenance/hashkv" -d '{}' | jq -e .hash
}

@test "HashKV of a shard refuses a revision from before its last range came, although it had the first one then" {
    local port
    free_port port
    start_site a 1
    start_site b 1 --etcd-port "$port"
    wait_ready a1 b1
    at a shard move --to "$(site_urls b)" --start d --end f --wait "${E2E_WAIT_SECONDS}s"
    before=$(at b put date 1)
    at a shard move --to "$(site_urls b)" --start m --wait "${E2E_WAIT_SECONDS}s"
    run -0 curl -s -m 10 "127.0.0.1:$port/v3/maintenance/hashkv" -d "{\"revision\":$before}"
    assert_output --partial compacted
}
