#!/usr/bin/env bats
# Reads at a member that has missed a move.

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
    leader=$(at a -o json status | jq -r .leader)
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
