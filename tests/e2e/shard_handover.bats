#!/usr/bin/env bats
# Ranges, locks and leases survive elections and losses at the moment of a hand-over.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154

load helper
load ctl_jobs
load mirror
load shard

health_is() { [ "$(curl -s -o health.json -w '%{http_code}' "$(url_of "$1")/health")" = "$2" ]; }
has_metric() { curl -sf "$(url_of "$1")/metrics" | grep -x "$2" >/dev/null; }
commit_index() { curl -sf "$(url_of "$1")/node" | field .index.commit; }
add_fault() { curl -sf "$(url_of "$1")/faults" --json "$2" >/dev/null; }

# Leaves a1 stopped, with the entry in its log that gives the keys from "m" on to b.
crash_after_give() {
    at a put pear 2
    add_fault a1 '{"kind":"crash","point":"after-persist","step":"shard-give"}'
    in_background move.out raftkv-ctl --endpoints "$(site_urls a)" shard move --start m --to "$(site_urls b)"
    await eval '! node_runs a1'
    kill "$job" 2>/dev/null || true
}

drop_copy() { curl -sf -X DELETE "$(url_of b1)/moves/$(curl -sf "$(url_of b1)/shards" | field .move.id)?force"; }

# wait_for_lock KEY QUERY: the reply goes to waiter.out
wait_for_lock() {
    in_background waiter.out curl -s -X PUT -H 'If-None-Match: *' -d waiter "$(url_of a1)/kv/$1?wait=2m&$2"
    await has_metric a1 'raftkv_lock_waiters 1'
}

@test "a target that elects a leader just after the source has given the range opens it" {
    start_site a 1 --enable-faults
    start_site b 3 --enable-faults
    wait_ready a1 b1 b2 b3
    crash_after_give
    for name in b1 b2 b3; do kill_node $name; done
    restart_node a1
    for name in b1 b2 b3; do
        restart_node $name
        await add_fault $name '{"kind":"fsync-delay","delay_ms":100}'
    done
    await shard_is a '.move.state == "idle"'
    shard_is a '.move.outcome == "done"'
    run -0 at ab get pear
    assert_output 2
}

# bats test_tags=full
@test "a range without an owner fails /health, and returns to its source once the target says that it has dropped it" {
    start_site a 1 --enable-faults
    start_site b 1
    wait_ready a1 b1
    lease=$(at a lease grant 8s plum)
    at a put --lease "$lease" plum 1
    crash_after_give
    drop_copy
    stop_node b1
    restart_node a1
    await has_metric a1 'raftkv_shard_range_without_owner 1'
    health_is a1 503
    grep 'has no owner' health.json

    restart_node b1
    await shard_is a '.move.state == "idle"'
    at a lease renew "$lease"
    health_is a1 200
    await health_is b1 200
    run -0 at a get pear
    assert_output 2
    move b --start m
    run -0 at b get pear
    assert_output 2
}

@test "a source does not take back a range while a shard that has taken it over is silent" {
    start_site a 1 --enable-faults
    start_site b 1
    start_site c 1
    wait_ready a1 b1 c1
    move c --start c --end d
    await shard_is a '.move.state == "idle"'
    crash_after_give
    drop_copy
    stop_node b1
    await has_metric c1 'raftkv_shard_range_without_owner 1'
    ask c1 /health | jq -e '.status == "degraded" and (.problems[0] | contains("does not answer"))'
    at c shard adopt --start m --force --ignore-silent
    pause_node c1
    restart_node a1
    restart_node b1
    await has_metric a1 'raftkv_shard_range_without_owner 1'
    shard_is a '.move.state == "given"'
    resume_node c1
    await shard_is a '.move.state == "idle"'
    at a put apple 1
}

@test "a waiter gets its lock after a move has ended its session" {
    start_site a 1
    start_site b 1
    wait_ready a1 b1
    move b --start t
    at b backup --shard b.db
    kill_node b1
    restore c b.db
    at ac shard adopt
    at a put lock holder
    wait_for_lock lock ttl=1m
    at c shard move --start x --to "$(site_urls a)"
    before=$(commit_index a1)
    at a delete lock
    await grep -q '"lease"' waiter.out
    (($(commit_index a1) - before < 30))
}

@test "a waiter whose lock moves away from its lease is refused without retries" {
    two_clusters
    at a put pear-lock holder
    wait_for_lock pear-lock "lease=$(at a lease grant 5m)"
    move b --start m
    before=$(commit_index a1)
    ends_with 0
    jq -e '.error | .code == "cross_shard" and .outcome == "not_applied" and (.retryable | not)' waiter.out
    (($(commit_index a1) - before < 30))
}

@test "a lease does not run down while its restored shard is detached" {
    start_site a 1
    start_site b 1
    wait_ready a1 b1
    move b --start m
    lease=$(at a lease grant 10m pear)
    at b backup --shard b.db
    kill_node b1
    restore c b.db
    at a put --ttl 2s clock 1
    await eval '! at a get clock'
    began=$(date +%s%3N)
    at ac shard adopt
    left=$(at c -o json lease show "$lease" | field .remaining_ms)
    ((left + $(date +%s%3N) - began >= 600000))
}

@test "a lease moves with its only key although its first key was on the other side" {
    two_clusters
    lease=$(at a lease grant 5m)
    at a put --lease "$lease" fig 1
    at a put --lease "$lease" plum 1
    at a delete fig
    move b --start m
    at a lease revoke "$lease"
    run -1 at b get plum
}

@test "the retry of a revocation whose result is forgotten has an unknown outcome" {
    two_clusters
    move b --start m
    lease=$(at a lease grant 5m pear)
    session=(-H 'RaftKV-Client: revoker')
    for _ in first replayed; do
        http DELETE a1 "/leases/$lease" "${session[@]}" -H 'RaftKV-Seq: 1'
        assert_equal "$http_status" 200
    done
    http PUT a1 /kv/plum -d 1 "${session[@]}" -H 'RaftKV-Seq: 2'
    assert_equal "$http_status" 200
    http DELETE a1 "/leases/$lease" "${session[@]}" -H 'RaftKV-Seq: 1'
    jq -e '.error | .code == "lease_unknown" and .outcome == "unknown"' <<<"$http_body"
    http DELETE a1 "/leases/$lease"
    jq -e '.error | .code == "lease_unknown" and .outcome == "not_applied"' <<<"$http_body"
    run -1 at a lease revoke "$lease"
}

@test "additions whose keys lie in two shards are refused, and do not run in another form" {
    local before
    two_clusters
    move b --start m
    http GET a1 /livez
    before=$(commit_index a1)
    http POST a1 /txn -H 'RaftKV-Client: new' -H 'RaftKV-Seq: 1' -H "RaftKV-Since: $(http_header RaftKV-Index)" \
        --json '{"then":[{"op":"add","key":"apple","by":1},{"op":"add","key":"plum","by":1}]}'
    assert_equal "$http_status $(field .error.code <<<"$http_body")" '409 cross_shard'
    assert_equal "$(commit_index a1)" $((before + 1))
}

@test "after a move, a first write without RaftKV-Since is replayed or refused" {
    add() { http POST "$1" '/kv/plum?add=1' -H 'Content-Type: application/json' -H "RaftKV-Client: $2" -H 'RaftKV-Seq: 1' "${@:3}"; }
    two_clusters
    add a1 known
    move b --start m
    add b1 known
    assert_equal "$http_status $(http_header RaftKV-Replayed)" '200 1'
    add b1 unknown
    assert_equal "$http_status $(field .error.code <<<"$http_body")" '409 session_unknown'
    add b1 unknown -H "RaftKV-Since: $(http_header RaftKV-Index)"
    assert_equal "$http_status $(at b get plum)" '200 2'
}
