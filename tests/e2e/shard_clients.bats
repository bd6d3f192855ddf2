#!/usr/bin/env bats
# How raftkv-ctl and raftkv-bench find the owners of keys in a sharded store.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154

load helper
load ctl_jobs
load mirror

shards_of() { curl -sf "$(url_of "${1}1")/shards"; }
has_moved() { shards_of "$1" | jq -e '.move.state == "idle" and .move.outcome == "done"' >/dev/null; }

offer() { # SITE PARTNER JQ_FIELDS
    shards_of "$2" | jq --arg url "$(site_urls "$2")" "{partner: .cluster, urls: [\$url], $3}" |
        curl -sS --fail-with-body -H 'Content-Type: application/json' -d @- "$(url_of "${1}1")/moves"
}

split_at() { # KEY: b gets the keys from there on
    local id
    id=$(offer a b "role: \"source\", start: \"$1\"" | field .move.id)
    offer b a "role: \"target\", start: \"$1\", store, id: $id" >/dev/null
    await has_moved b
    await has_moved a
}

two_clusters() {
    start_site a 1
    start_site b 1
    wait_ready a1 b1
    RAFTKV_ENDPOINTS=$(site_urls a)
    export RAFTKV_ENDPOINTS
}

expires_later_than() { # LEASE MS
    at b -o json lease show "$1" | jq -e ".remaining_ms > $2" >/dev/null
}

@test "a lock is renewed and released in its new shard" {
    two_clusters
    in_background lock.out raftkv-ctl lock --ttl 3s x -- sh -c 'echo $RAFTKV_LOCK_LEASE >lease; until [ -e over ]; do sleep 0.05; done'
    await test -s lease
    split_at m
    await eval '! expires_later_than "$(cat lease)" 2500'
    await expires_later_than "$(cat lease)" 2500
    touch over
    ends_with 0
    run -1 at b get x
}

@test "a lease or a lock is granted in the shard of its key" {
    two_clusters
    split_at m
    run -0 at a lock y -- true
    lease=$(at a lease grant 1m z)
    at a put --lease "$lease" z 1
    run -4 at a put --lease "$(at a lease grant 1m)" z 1
    at a lease revoke "$lease"
    run -1 at a get z
}

@test "raftkv-bench writes each key at its owner" {
    two_clusters
    split_at key000000000050
    run -0 --separate-stderr raftkv-bench --endpoints "$(site_urls a)" -w put --key-prefix key --keys 100 \
        --key-order sequential -n 100 --warmup 0s -c 4 -o json
    assert_equal "$(field .operations.all.answered <<<"$output")" 100
    assert_equal "$(keys_at a | wc -l)" 100
    assert_equal "$(keys_at b --start key000000000050 | wc -l)" 50
}

# bats test_tags=full
@test "an experiment of raftkv-bench deletes its keys in every shard" {
    two_clusters
    split_at key000000000050
    raftkv-bench -w delete --key-prefix key --keys 100 -n 70 -c 4 --repeat 2 -o json >result.json
    jq -e '[.runs[].operations.delete | .answered, .absent] == [70, 0, 70, 0]' result.json
    assert_equal "$(keys_at a)" ''
}
