#!/usr/bin/env bats
# Additions that keep a lease, as a rate limit needs them, and the input that put refuses.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154 # jq's variables; bats' subshells; shared with api.bash

load helper
load ctl_jobs
load mirror
load shard
load api

lease_of() { ctl -o json get "$1" | jq -r '.lease // "none"'; }
is_absent() { [ "$(ctl get --default absent "$1")" = absent ]; }

# Prints the lease and the sum of each of COUNT additions.
add_by_http() { # NODE KEY COUNT
    curl -fsS -X POST "$(url_of "$1")/kv/$2?add=1&keep_lease=true&ttl=1s&timeout=2[0001-$(printf %04d "$3")]ms" |
        jq -r '"\(.lease) \(.value)"'
}

add_by_ctl() { # KEY COUNT TTL
    local i
    for ((i = 0; i < $2; i++)); do
        ctl --timeout 1m -o json add --ttl "$3" "$1" 1 || return
    done | jq -r '"\(.lease) \(.value)"'
}

# The sums under each lease must be 1, 2, 3 and so on, so no addition was lost, repeated, or left without a lease.
counted_exactly() { # FILE COUNT
    sort -k1,1 -k2,2n "$1" | awk -v count="$2" '$1 == "null" || $2 != ++seen[$1] { print; bad = 1 } END { exit bad || NR != count }'
}

@test "add --ttl gives a new key a lease and keeps any other, and plain add removes one" {
    start_cluster 1
    run -0 ctl add --ttl 1h calls 2
    assert_output 2
    local lease
    lease=$(lease_of calls)
    [ "$lease" != none ]
    run -0 ctl add --ttl 1s calls 3
    assert_output 5
    assert_equal "$(lease_of calls)" "$lease"
    RAFTKV_IF=absent=9 run -3 ctl add --ttl 1h calls 1
    run -0 ctl add calls 1
    assert_output 6
    assert_equal "$(lease_of calls)" none
    run -0 ctl add calls 1
    assert_output 7
    run -0 ctl add --ttl 1h calls 1
    assert_output --regexp '^8.*will not expire'
    assert_equal "$(lease_of calls)" none
    lease=$(ctl lease grant 1h)
    ctl put --lease "$lease" shared 0
    ctl add --ttl 1s shared 1
    assert_equal "$(lease_of shared)" "$lease"
    ctl put text x
    run -3 ctl add --ttl 1h text 1
}

@test "put refuses input that is missing, and a dash that may mean its input" {
    start_cluster 1
    cd "$BATS_TEST_TMPDIR"
    ctl put key good
    printf better >value
    run -2 ctl put key - < <(false)
    assert_output --partial 'standard input is empty'
    run -2 ctl put key - </dev/null
    run -2 ctl put key --file <(false)
    {
        cat >/dev/null
        run -2 ctl put key -
    } <value
    run -2 ctl put -- key - <value
    assert_output --partial 'give --file -'
    run -2 ctl put -- key - < <(cat value)
    assert_equal "$(ctl get key)" good
    ctl put --file - -- key <value
    assert_equal "$(ctl get key)" better
    ctl put -- key - </dev/null
    assert_equal "$(ctl get key)" -
    : >empty
    ctl put a --file empty
    ctl put b - <empty
    ctl put key ''
    assert_equal "$(ctl scan | xargs)" 'a b key'
}

@test "txn can keep a lease, also behind a fence" {
    local lease body='{"then":[{"op":"add","key":"calls","by":1,"ttl":"1h","keep_lease":true}]}'
    start_cluster 1
    ctl txn - <<<"$body"
    lease=$(lease_of calls)
    [ "$lease" != none ]
    RAFTKV_IF=absent=9 run -3 ctl txn - <<<"$body"
    RAFTKV_IF=absent=0 ctl txn - <<<"$body"
    assert_equal "$(ctl get calls) $(lease_of calls)" "2 $lease"
}
