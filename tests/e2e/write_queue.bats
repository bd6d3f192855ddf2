# A write waits while its timeout allows, and one client's load costs no other its writes.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154,SC2317
load helper
load api
load cluster

# Sends the requests at once in the background, and collects their statuses for `statuses`.
at_once() { # METHOD URL_PATTERN [CURL_ARGUMENT…]
    curl -s --no-progress-meter --parallel --parallel-immediate --parallel-max 200 -X "$1" -H Expect: "${@:3}" \
        -o "$BATS_TEST_TMPDIR/reply.#1" -w '%{http_code}\n' "$2" >"$BATS_TEST_TMPDIR/statuses" 3>&- &
    load_pid=$!
}

await_statuses() { # STATUSES: the different ones, in order
    wait "$load_pid"
    load_pid=
    assert_equal "$(sort -u "$BATS_TEST_TMPDIR/statuses" | xargs)" "$1"
}

has_queued() { # NODE COUNT
    [ "$(metric_of "$1" raftkv_queued_writes)" -ge "$2" ]
}

@test "transfers of leadership fail no write and no renewal, at any member" {
    local name round lease pids=()
    start_cluster 3 --election-timeout 5s
    post node1 /leases '{"ttl":"1h"}'
    lease=$(the .lease)
    touch "$BATS_TEST_TMPDIR/go"
    keep_sending() { # NODE
        while [ -e "$BATS_TEST_TMPDIR/go" ]; do
            curl -s --no-progress-meter --parallel --parallel-max 8 -w '%{stderr}%{http_code}\n' \
                -X PUT -d x "$(url_of "$1")/kv/$1/[1-40]?timeout=30s" --next -s -w '%{stderr}%{http_code}\n' \
                -X POST "$(url_of "$1")/leases/$lease/renew?timeout=[30001-30040]ms" >/dev/null || return
        done
    }
    for name in node1 node2 node3; do
        keep_sending "$name" 2>"$BATS_TEST_TMPDIR/$name.statuses" 3>&- &
        pids+=($!)
        wait_until "$E2E_WAIT_SECONDS" test -s "$BATS_TEST_TMPDIR/$name.statuses"
    done
    for round in 1 2 3 4; do
        wait_until "$E2E_WAIT_SECONDS" handed_over "$(wait_leader)" "{\"to\":\"node$((round % 3 + 1))\"}"
    done
    rm "$BATS_TEST_TMPDIR/go"
    wait "${pids[@]}"
    assert_equal "$(sort -u "$BATS_TEST_TMPDIR"/*.statuses | xargs)" 200
}

@test "a write waits through the election that follows the leader's death" {
    local other
    start_cluster 3 --election-timeout 1s
    other=$(followers | head -n 1)
    kill_node "$(leader)"
    http PUT "$other" '/kv/a?timeout=30s' -d x
    replied 200
}

@test "a waiting write is dropped when its client gives up" {
    local other pid
    start_cluster 3 --election-timeout 1s
    other=$(followers | head -n 1)
    kill_node "$(leader)"
    curl -s -X PUT -d x "$(url_of "$other")/kv/abandoned?timeout=30s" 3>&- &
    pid=$!
    wait_until "$E2E_WAIT_SECONDS" has_queued "$other" 1
    kill "$pid"
    wait "$pid" || true
    http PUT "$other" '/kv/next?timeout=30s' -d x
    replied 200
    http GET "$other" /kv/abandoned
    replied 404
}

@test "a node that is cut off holds no write" {
    local left name
    start_cluster 3 --election-timeout 1s
    left=$(followers | head -n 1)
    for name in $(running_nodes | grep -vx "$left"); do
        kill_node "$name"
    done
    # It would wait for 45 seconds if the node still expected a leader.
    http PUT "$left" '/kv/a?timeout=60s' -d x --max-time 30
    refused 503 no_leader not_applied
    holds '.error.message | contains("1 of 3 voters answers")'
    assert_equal "$(metric_of "$left" raftkv_queued_writes)" 0
}

# bats test_tags=full,timed
@test "a node whose messages are lost holds no write for longer than an election timeout" {
    local left began
    start_cluster 3 --enable-faults --election-timeout 2s
    left=$(followers | head -n 1)
    post "$left" /faults '{"kind":"isolate"}'
    has_no_leader() { [ "$(metric_of "$left" raftkv_raft_has_leader)" = 0 ]; }
    wait_until "$E2E_WAIT_SECONDS" has_no_leader
    began=$(now_ms)
    http PUT "$left" '/kv/a?timeout=60s' -d x --max-time 30
    refused 503 no_leader not_applied
    timed $(($(now_ms) - began)) 2000
}

@test "a write waits for a paused disk, and is not applied if it has waited in vain" {
    start_cluster 1 --enable-faults
    post node1 /faults '{"kind":"disk-stall","file":"raft.db"}'
    wait_until "$E2E_WAIT_SECONDS" put_answers node1 503
    http PUT node1 '/kv/hasty?timeout=100ms' -d x
    refused 503 no_leader not_applied
    at_once PUT "$(url_of node1)/kv/patient[1-3]?timeout=60s" -d x
    wait_until "$E2E_WAIT_SECONDS" has_queued node1 3
    http DELETE node1 /faults
    await_statuses 200
    http GET node1 /kv/hasty
    refused 404 not_found
}

@test "a bulk load waits for the flush, while another client writes and uses a lock" {
    start_cluster 1 --enable-faults --write-buffer 32MiB
    post node1 /faults '{"kind":"disk-stall","file":"kv.db"}'
    head -c 1000000 /dev/urandom >"$BATS_TEST_TMPDIR/large"
    at_once PUT "$(url_of node1)/kv/large[1-36]?timeout=60s" --data-binary "@$BATS_TEST_TMPDIR/large"
    is_refused() {
        http PUT node1 '/kv/hasty?timeout=100ms' --data-binary "@$BATS_TEST_TMPDIR/large" &&
            [[ $http_body == *'the write buffer is full'* ]]
    }
    wait_until "$E2E_WAIT_SECONDS" is_refused
    refused 429 overloaded not_applied
    http PUT node1 '/kv/lock?ttl=60s&wait=0s' -H 'If-None-Match: *' -d me
    replied 200
    http DELETE node1 "/leases/$(the .lease)"
    replied 200
    has_queued node1 1
    http DELETE node1 /faults
    await_statuses 200
}

@test "a burst of range deletes that would overfill the write buffer is served" {
    start_cluster 1 --enable-faults --write-buffer 8MiB
    post node1 /faults '{"kind":"fsync-delay","file":"raft.db","delay_ms":5}'
    at_once DELETE "$(url_of node1)/kv?prefix=job[1-30]/&timeout=60s"
    await_statuses 200
}

@test "a full queue refuses the writes of its heaviest client, also those that wait already" {
    local before
    start_cluster 1 --enable-faults --memory-limit 256MiB
    post node1 /faults '{"kind":"disk-stall","file":"raft.db"}'
    wait_until "$E2E_WAIT_SECONDS" put_answers node1 503
    head -c 1000000 /dev/zero >"$BATS_TEST_TMPDIR/large"
    at_once PUT "$(url_of node1)/kv/large[1-30]?timeout=60s" --data-binary "@$BATS_TEST_TMPDIR/large"
    has_all() { (($(metric_of node1 raftkv_queued_writes) + $(metric_of node1 raftkv_queue_refusals_total) == 30)); }
    wait_until "$E2E_WAIT_SECONDS" has_all
    before=$(metric_of node1 raftkv_queue_refusals_total)
    ((before > 0))
    curl -fsS --interface 127.0.0.9 -X PUT -H Expect: --data-binary "@$BATS_TEST_TMPDIR/large" \
        "$(url_of node1)/kv/quiet?timeout=60s" >/dev/null 3>&- &
    local quiet=$!
    has_made_room() { (($(metric_of node1 raftkv_queue_refusals_total) > before)); }
    wait_until "$E2E_WAIT_SECONDS" has_made_room
    http DELETE node1 /faults
    wait "$quiet"
    await_statuses '200 429'
}
