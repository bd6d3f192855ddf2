#!/usr/bin/env bats
# Additions that keep a lease, as a rate limit needs them, and the warnings of commands that lose a lease or a value.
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
        ctl --timeout "${E2E_WAIT_SECONDS}s" -o json add --ttl "$3" "$1" 1 || return
    done | jq -r '"\(.lease) \(.value)"'
}

# The sums under each lease must be 1, 2, 3 and so on, so no addition was lost, repeated, or left without a lease.
counted_exactly() { # FILE COUNT
    sort -k1,1 -k2,2n "$1" | awk -v count="$2" '$1 == "null" || $2 != ++seen[$1] { print; bad = 1 } END { exit bad || NR != count }'
}

@test "add --ttl gives a new key a lease and keeps any other, and plain add warns when it removes one" {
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
    assert_output --regexp '^6.*has lost its lease'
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

@test "put warns of empty standard input, and of no other empty value" {
    start_cluster 1
    run -0 ctl put key - </dev/null
    assert_output --partial 'standard input is empty'
    assert_equal "$(ctl get key)" ''
    run -0 ctl put key ''
    assert_output --regexp '^[0-9]+$'
}

@test "on a terminal, put warns when it removes a lease" {
    start_cluster 1
    ctl put --ttl 1h key 1
    local command
    command="$RAFTKV_BIN/raftkv-ctl --endpoints $(endpoints) put key 2"
    run -0 script -qec "$command" /dev/null </dev/null
    assert_output --partial 'put "key": the key has lost its lease'
    run -0 script -qec "$command" /dev/null </dev/null
    refute_output --partial lease
}

@test "keep_lease keeps a lease in an addition and a transaction, and refusals name only the client's own steps" {
    three_nodes
    local lease add='{"op":"add","by":1,"keep_lease":true,"ttl":"1h","key":'
    http POST "$FOLLOWER" '/kv/a?add=1&keep_lease=true&ttl=1h'
    lease=$(the .lease)
    holds '.value == "1" and .lease'
    http POST "$FOLLOWER" '/kv/a?add=1&keep_lease=true'
    holds '.value == "2" and .lease == $lease' --arg lease "$lease"
    put "$LEADER" permanent 5
    json_post "$FOLLOWER" /txn "{\"then\":[$add\"permanent\"},$add\"a\"},$add\"new\"}]}"
    holds '[.results[].value] == ["6", "3", "1"] and (.results | .[0].lease == null and .[1].lease == $lease and .[2].lease)' \
        --arg lease "$lease"
    json_post "$FOLLOWER" /txn "{\"if\":[{\"key\":\"a\",\"absent\":true}],\"then\":[$add\"permanent\"}]}"
    refused 412 precondition_failed not_applied
    holds '.error | (.message | startswith("if[0]")) and [.found[].key] == ["a"]'
    http POST "$FOLLOWER" '/kv/a?add=1&keep_lease=true' -H 'RaftKV-If: permanent=1'
    holds '.error.message | contains("fence[0]")'
    json_post "$LEADER" /txn "{\"then\":[$add\"a\"},{\"op\":\"put\",\"key\":\"b\",\"value\":\"\",\"lease\":\"999\"}]}"
    refused 404 lease_unknown not_applied
    json_post "$LEADER" /txn "{\"then\":[$(printf "$add\"k%d\"}," {1..8})$add\"a\"}]}"
    refused 400 bad_request not_applied
    all_refused 400 bad_request "$FOLLOWER" POST <<END
/kv/a?add=1&keep_lease=true&lease=$lease
/kv/a?add=1&keep_lease=true&ttl=1ms
/kv/a?add=1&keep_lease=true&ttl=721h
/kv/a?add=1&keep_lease=perhaps
END
    http POST "$FOLLOWER" '/kv/a?add=1&keep_lease=true' -H 'RaftKV-Client: c' -H 'RaftKV-Seq: 1'
    refused 400 bad_request not_applied
    http PUT "$FOLLOWER" '/kv/a?keep_lease=true' -d 0
    refused 400 bad_request
    http POST "$FOLLOWER" '/kv/a?add=1&ttl=1h'
    holds '.value == "4" and .lease != $lease' --arg lease "$lease"
}

# bats test_tags=full
@test "keep_lease and add --ttl reach the key's shard" {
    two_clusters
    move b --start m
    local lease
    lease=$(at a -o json add --ttl 1h quince 1 | field .lease)
    http POST a1 '/kv/quince?add=1&keep_lease=true&ttl=1m'
    holds '.value == "2" and .lease == $lease' --arg lease "$lease"
    json_post a1 /txn '{"then":[{"op":"add","key":"quince","by":1,"keep_lease":true},
        {"op":"add","key":"raisin","by":1,"keep_lease":true,"ttl":"1m"}]}'
    holds '.results | .[0].value == "3" and .[0].lease == $lease and .[1].lease' --arg lease "$lease"
}

# bats test_tags=full
@test "concurrent additions count exactly while the counter expires and is created again" {
    three_nodes
    local pids pid name count=0 sums=$BATS_TEST_TMPDIR/sums
    : >"$sums"
    until [ "$(cut -d ' ' -f 1 "$sums" | sort -u | wc -l)" -gt 3 ]; do
        pids=()
        for name in node1 node2 node3 node1 node2 node3; do
            add_by_http "$name" calls 500 >"$sums.${#pids[@]}" 3>&- &
            pids+=($!)
        done
        add_by_ctl calls 3 1s >"$sums.ctl"
        for pid in "${pids[@]}"; do wait "$pid"; done
        cat "$sums".* >>"$sums"
        count=$((count + 3003))
        counted_exactly "$sums" "$count"
    done
    wait_until "$E2E_WAIT_SECONDS" is_absent calls
}

# bats test_tags=full
@test "concurrent runs of add --ttl count exactly although the leader is killed" {
    three_nodes
    local pids=() pid i sums=$BATS_TEST_TMPDIR/sums
    for i in 1 2 3 4 5 6; do
        add_by_ctl calls 40 1h >"$sums.$i" 3>&- &
        pids+=($!)
    done
    wait_until "$E2E_WAIT_SECONDS" ctl get calls
    kill_node "$LEADER"
    for pid in "${pids[@]}"; do wait "$pid"; done
    cat "$sums".* >"$sums"
    counted_exactly "$sums" 240
    assert_equal "$(ctl get calls)" 240
}
