# Leases and locks, as raftkv-txn(7) describes them. The tests share a cluster.
# shellcheck disable=SC2016,SC2030,SC2031,SC2034,SC2154 # jq's variables; bats' subshells; shared with api.bash
# bats file_tags=quick
load helper
load api
load cluster

setup_file() {
    export E2E_DIR=$BATS_FILE_TMPDIR
    three_nodes
}

teardown() {
    local file
    for file in "$BATS_TEST_TMPDIR"/*.pid; do
        [ ! -e "$file" ] || kill "$(<"$file")" 2>/dev/null || true
    done
    end_test
}

lock() { # NODE KEY QUERY [CURL_ARGUMENT…]
    http PUT "$1" "/kv/$2?$3" -H 'If-None-Match: *' -d holder "${@:4}"
}

take() { # NODE KEY: sets $version and $lease
    lock "$1" "$2" 'ttl=1m&wait=0s'
    replied 200
    version=$(the .version) lease=$(the .lease)
}

queue_is() { # LENGTH: of the lock that has $lease
    [ "$(ask "$LEADER" "/leases/$lease" | field '.keys[0].waiters')" = "$1" ]
}

waiter() { # NAME NODE KEY PLACE [CURL_ARGUMENT…]: in the background; returns when it has that place
    curl -sS -X PUT -H 'If-None-Match: *' -d holder "${@:5}" "$(url_of "$2")/kv/$3?ttl=1m&wait=1m" \
        >"$BATS_TEST_TMPDIR/$1" 3>&- 4>&- &
    echo $! >"$BATS_TEST_TMPDIR/$1.pid"
    wait_until "$E2E_WAIT_SECONDS" queue_is "$4"
}

answer_of() { # NAME: sets $http_body
    wait "$(<"$BATS_TEST_TMPDIR/$1.pid")"
    rm "$BATS_TEST_TMPDIR/$1.pid"
    http_body=$(<"$BATS_TEST_TMPDIR/$1")
}

hand_over() { # KEY NAME: releases the lock that has $version, and expects that waiter to get it
    http DELETE "$LEADER" "/kv/$1" -H "If-Match: \"$version\""
    replied 200
    answer_of "$2"
    holds '.version > $before' --argjson before "$version"
    version=$(the .version) lease=$(the .lease)
}

is_absent() { # NODE KEY
    ! says_ok "$1" "/kv/$2"
}

@test "a key with a TTL ends no sooner than that, also for the read cache, and its lease ends with it" {
    local began
    began=$(now_ms)
    put "$FOLLOWER" 'brief?ttl=1s' x
    lease=$(the .lease)
    http GET "$FOLLOWER" '/kv/brief?raw'
    [[ $http_status = 404 || $(http_header RaftKV-Lease) = "$lease" ]]
    wait_until "$E2E_WAIT_SECONDS" is_absent "$FOLLOWER" brief
    [ $(($(now_ms) - began)) -ge 1000 ]
    http POST "$FOLLOWER" "/leases/$lease/renew"
    refused 404 lease_unknown not_applied
    http GET "$FOLLOWER" "/leases/$lease"
    refused 404 lease_unknown none
    http PUT "$FOLLOWER" "/kv/brief?lease=$lease" -d x
    refused 404 lease_unknown not_applied
}

@test "a lease is granted, listed in pages with its keys, renewed and revoked" {
    json_post "$FOLLOWER" /leases '{"ttl":"1h"}'
    replied 201
    holds '.ttl_ms == 3600000 and (.lease | type) == "string"'
    lease=$(the .lease)
    for key in a b c detached; do
        put "$FOLLOWER" "l/$key?lease=$lease" x
    done
    put "$LEADER" l/detached y
    put "$LEADER" 'l/own?ttl=1h' x
    http GET "$FOLLOWER" "/leases/$lease?limit=2"
    holds '.keys == [{key: "l/a", waiters: 0}, {key: "l/b", waiters: 0}]'
    http GET "$FOLLOWER" "/leases/$lease?cursor=$(the .next)"
    holds '(.keys | map(.key)) == ["l/c"] and .next == null'
    http GET "$FOLLOWER" '/leases?limit=1'
    holds '.leases | map(.lease) == [$lease]' --arg lease "$lease"
    http GET "$FOLLOWER" "/leases?cursor=$(the .next)"
    holds '(.leases | length) == 1 and .leases[0].lease != $lease and .next == null' --arg lease "$lease"
    [ "$(metric_of "$FOLLOWER" raftkv_leases)" = 2 ]

    # No entry is written meanwhile, so the follower can only know the time from the leader.
    has_aged() { http GET "$FOLLOWER" "/leases/$lease" && [ "$(the .remaining_ms)" -lt 3599000 ]; }
    wait_until "$E2E_WAIT_SECONDS" has_aged
    http GET "$LEADER" /kv/l/a
    holds '.lease == $lease' --arg lease "$lease"
    local item=$http_body
    http POST "$FOLLOWER" "/leases/$lease/renew"
    holds '. == {lease: $lease, ttl_ms: 3600000}' --arg lease "$lease"
    http GET "$LEADER" /kv/l/a
    [ "$http_body" = "$item" ]

    http DELETE "$FOLLOWER" "/leases/$lease"
    holds '.lease == $lease and .deleted == 3 and .more == false' --arg lease "$lease"
    http GET "$LEADER" '/kv?prefix=l/'
    holds '.items | map(.key) == ["l/detached", "l/own"]'
}

# Prints the answers to renewals that arrive together, each on its own connection, in the order of the arguments.
renew_at_once() { # LEASE…
    local lease calls=()
    for lease; do
        calls+=(-o "$BATS_TEST_TMPDIR/renewed-$lease" "$(url_of "$FOLLOWER")/leases/$lease/renew?timeout=60s")
    done
    curl -sS --parallel --parallel-immediate --parallel-max $# -X POST "${calls[@]}"
    jq -r '.ttl_ms // .error.code' "${@/#/$BATS_TEST_TMPDIR/renewed-}"
}

@test "concurrent renewals share entries, and each has its own TTL and outcome" {
    local leases=() minutes before
    for minutes in {100..199}; do
        leases+=("$(curl -sf --json "{\"ttl\":\"${minutes}m\"}" "$(url_of "$LEADER")/leases" | field .lease)")
    done
    before=$(ask "$LEADER" /status | field .index.commit)
    assert_equal "$(renew_at_once "${leases[@]}")" "$(seq 6000000 60000 11940000)"
    (($(ask "$LEADER" /status | field .index.commit) - before < 100))

    http DELETE "$LEADER" "/leases/${leases[49]}"
    replied 200
    assert_equal "$(renew_at_once "${leases[@]}")" "$(seq 6000000 60000 11940000 | sed '50s/.*/lease_unknown/')"
}

@test "waiters get a lock in the order of their arrival at any node, and one that hangs up leaves" {
    take "$FOLLOWER" fair
    waiter first "$FOLLOWER" fair 1
    waiter quitter "$FOLLOWER" fair 2
    waiter second "$LEADER" fair 3
    waiter third "$FOLLOWER" fair 4
    [ "$(metric_of "$FOLLOWER" raftkv_lock_requests)" = 3 ]
    kill "$(<"$BATS_TEST_TMPDIR/quitter.pid")"
    wait_until "$E2E_WAIT_SECONDS" queue_is 3
    local former=$version
    hand_over fair first
    hand_over fair second
    hand_over fair third
    http PUT "$FOLLOWER" /kv/guarded -d x -H "RaftKV-If: fair=$former"
    refused 412 precondition_failed not_applied
    put "$FOLLOWER" guarded x -H "RaftKV-If: fair=$version"
}

@test "a wait comes on top of the timeout, and ends with 412 and without a place in the queue" {
    take "$LEADER" busy
    lock "$FOLLOWER" busy 'ttl=1m&wait=0s'
    refused 412 precondition_failed not_applied
    lock "$FOLLOWER" busy 'ttl=1m&wait=1200ms&timeout=1s'
    refused 412 precondition_failed not_applied
    holds '.error.version == $v' --argjson v "$version"
    [ "$http_ms" -ge 1200 ]
    queue_is 0
}

@test "a waiter is refused when its lease does not exist or ends" {
    take "$LEADER" unleased
    lock "$FOLLOWER" unleased 'lease=99999999&wait=8s'
    refused 404 lease_unknown not_applied
    http PUT "$LEADER" '/kv/brief?ttl=1s' -d x
    lock "$FOLLOWER" unleased "lease=$(the .lease)&wait=8s"
    refused 404 lease_unknown not_applied
    queue_is 0
}

@test "the value of a request that may wait is at most 64 KiB" {
    http PUT "$FOLLOWER" '/kv/large?ttl=1m&wait=1m' -H 'If-None-Match: *' -d "$(printf '%65537s' x)"
    refused 413 too_large not_applied
    holds '.error | .limit == 65536 and .actual == 65537'
    http PUT "$FOLLOWER" '/kv/large?ttl=1m&wait=1m' -H 'If-None-Match: *' -d "$(printf '%65536s' x)"
    replied 200
}

@test "a lock passes on when its holder's lease ends" {
    lock "$LEADER" orphan 'ttl=1s&wait=0s'
    version=$(the .version)
    lock "$FOLLOWER" orphan 'ttl=1m&wait=1m'
    holds '.version > $v' --argjson v "$version"
}

@test "a retry gets the lock that its first attempt took, unless it has been lost since" {
    local session=(-H 'RaftKV-Client: again' -H 'RaftKV-Seq: 1') first
    lock "$LEADER" retried 'ttl=1m&wait=1m' "${session[@]}"
    first=$http_body
    lock "$FOLLOWER" retried 'ttl=1m&wait=1m' "${session[@]}"
    [ "$http_body" = "$first" ]
    [ "$(http_header RaftKV-Replayed)" = 1 ]
    http DELETE "$LEADER" "/leases/$(the .lease)"
    lock "$FOLLOWER" retried 'ttl=1m&wait=1m' "${session[@]}"
    refused 404 lease_unknown unknown

    # The lease outlives a key that is taken away.
    json_post "$LEADER" /leases '{"ttl":"1h"}'
    local query
    query="lease=$(the .lease)&wait=1m" session=(-H 'RaftKV-Client: robbed' -H 'RaftKV-Seq: 1')
    lock "$LEADER" retried "$query" "${session[@]}"
    replied 200
    http DELETE "$LEADER" /kv/retried
    lock "$FOLLOWER" retried "$query" "${session[@]}"
    refused 404 lease_unknown unknown
}

@test "a write that frees several locks passes each on" {
    take "$LEADER" both/a
    waiter a1 "$FOLLOWER" both/a 1
    waiter a2 "$FOLLOWER" both/a 2
    take "$LEADER" both/b
    waiter b1 "$FOLLOWER" both/b 1
    http DELETE "$LEADER" '/kv?prefix=both/'
    answer_of b1
    holds '.key == "both/b"'
    answer_of a1
    holds '.key == "both/a"'
    version=$(the .version)
    hand_over both/a a2
}

@test "waiters keep their places when the leader stops, also its own client if that comes back elsewhere" {
    local session=(-H 'RaftKV-Client: moves' -H 'RaftKV-Seq: 1') old=$LEADER
    take "$LEADER" lasting
    waiter first "$LEADER" lasting 1 "${session[@]}"
    waiter second "$FOLLOWER" lasting 2
    signal_node "$old" TERM
    answer_of first
    holds '.error | .code == "shutting_down" and .outcome == "not_applied" and .retryable'
    LEADER=$FOLLOWER # any node serves the helpers
    waiter first "$FOLLOWER" lasting 2 "${session[@]}"
    wait_exit "$old"
    hand_over lasting first
    hand_over lasting second
    restart_node "$old"
    wait_ready
}

# Otherwise the follower would find the lock free only when it next keeps its place, after 1.7 s.
# bats test_tags=long,timed
@test "a follower learns of its waiter's turn without a heartbeat" {
    unset E2E_DIR
    three_nodes --election-timeout 30s --heartbeat-interval 10s
    take "$LEADER" quick
    passes_at_once() {
        local began
        waiter next "$FOLLOWER" quick 1
        began=$(now_ms)
        hand_over quick next
        timed $(($(now_ms) - began)) 500
    }
    passes_at_once || passes_at_once || passes_at_once
}

# bats test_tags=long
@test "the leader's next waiter takes a lock in the commit that releases it" {
    unset E2E_DIR
    three_nodes --election-timeout 2s
    local name
    take "$LEADER" shared
    waiter next "$LEADER" shared 1
    for name in $(followers); do pause_node "$name"; done
    run -28 curl -sS -m 0.2 -X DELETE -H "If-Match: \"$version\"" "$(url_of "$LEADER")/kv/shared"
    both_are_proposed() {
        ask "$LEADER" /debug/raft | jq -e '[.entries[].op | select(. != "tick")][-2:] == ["delete", "lock"]'
    }
    wait_until "$E2E_WAIT_SECONDS" both_are_proposed
    for name in $(running_nodes); do resume_node "$name"; done
    answer_of next
    holds '.version > $v' --argjson v "$version"
}

ops_since() { # INDEX OP: counts the leader's entries of that kind after the index
    ask "$LEADER" /debug/raft | jq --argjson i "$1" --arg op "$2" '[.entries[] | select(.index > $i and .op == $op)] | length'
}

has_ops_since() { # INDEX OP COUNT
    (($(ops_since "$1" "$2") >= $3))
}

idle_waiters() { # OP COUNT OTHER_OP: the places of three waiters outlast five seconds by COUNT entries of OP, and none of OTHER_OP
    local before place
    take "$LEADER" idle
    for place in 1 2 3; do waiter "w$place" "$FOLLOWER" idle $place; done
    before=$(metric_of "$LEADER" raftkv_raft_last_index)
    wait_until 20 has_ops_since "$before" "$1" "$2"
    assert_equal "$(ops_since "$before" "$3")" 0
    queue_is 3
    for place in 1 2 3; do hand_over idle "w$place"; done
}

# bats test_tags=long
@test "one entry keeps the places of all waiters of a node" {
    idle_waiters keep_places 4 lock
}

# bats test_tags=long
@test "in format 6, each waiter keeps its own place" {
    unset E2E_DIR
    three_nodes --data-format 6
    idle_waiters lock 9 keep_places
}

@test "a lock that is granted after its client has gone is released" {
    unset E2E_DIR
    three_nodes --election-timeout 2s
    local name
    for name in $(followers); do pause_node "$name"; done
    run -28 curl -sS -m 0.3 -X PUT -H 'If-None-Match: *' -d ghost "$(url_of "$LEADER")/kv/left?ttl=1h&wait=1m"
    for name in $(running_nodes); do resume_node "$name"; done
    lock "$LEADER" left 'ttl=1m&wait=5s'
    replied 200
}

@test "waiters cannot take all connections of a node" {
    unset E2E_DIR
    start_cluster 1 --max-connections 16
    LEADER=node1
    take node1 crowded
    for place in $(seq 8); do
        waiter "w$place" node1 crowded "$place"
    done
    lock node1 crowded 'ttl=1m&wait=1m'
    refused 429 overloaded not_applied
    http POST node1 "/leases/$lease/renew"
    replied 200

    local session=(-H 'RaftKV-Client: extra' -H 'RaftKV-Seq: 1')
    lock node1 vacant 'ttl=1m&wait=1m'
    replied 200
    lock node1 vacant 'ttl=1m&wait=0s'
    refused 412 precondition_failed not_applied
    lock node1 vacant 'ttl=1m&wait=1m' "${session[@]}"
    refused 429 overloaded not_applied
    http DELETE node1 /kv/vacant
    lock node1 vacant 'ttl=1m&wait=1m' "${session[@]}"
    replied 200
    run ctl lock vacant --wait 1s --timeout 1s -- true
    [ "$(grep -c 'too many waiters; trying again' <<<"$output")" = 1 ]
}
