# A connected majority with working disks commits, and /health and doctor say when writes cannot.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154,SC2317
load helper
load api
load cluster
load disk

setup() {
    load_setup
}

stall() { # NODE [FILE]
    post "$1" /faults "{\"kind\":\"disk-stall\"${2:+,\"file\":\"$2\"}}"
    replied 200
}

health_says() { # NODE CONDITION
    http GET "$1" /health && jq -e "$2" <<<"$http_body" >/dev/null
}

resident_mib() { # NODE
    awk '/^VmRSS/ { print int($2 / 1024) }' "/proc/$(pid_of "$1")/status"
}

@test "a leader whose flush hangs hands over, and the others name it" {
    local lead
    needs_speed 'replicating a megabyte within an election timeout'
    start_cluster 3 --enable-faults --write-buffer 8MiB
    lead=$(leader)
    stall "$lead" kv.db
    head -c 1000000 /dev/urandom >"$BATS_TEST_TMPDIR/large"
    curl -s -X PUT --data-binary "@$BATS_TEST_TMPDIR/large" "$(url_of "$lead")/kv/large/[1-12]?timeout=200ms" >/dev/null
    wait_until "$E2E_WAIT_SECONDS" other_leads "$lead"
    wait_until "$E2E_WAIT_SECONDS" put_answers "$(leader)" 200
    wait_until "$E2E_WAIT_SECONDS" problem_named "$(leader)" "$lead cannot bring its kv.db up to date"
    holds '.status == "degraded" and .writable'
    http DELETE "$lead" /faults
    wait_until "$E2E_WAIT_SECONDS" health_says "$(leader)" '.status == "ok"'
}

@test "a renewal that waits for the leader's hung disk goes on to the successor" {
    local lead lease
    start_cluster 3 --enable-faults
    lead=$(leader)
    http PUT "$lead" '/kv/lock?ttl=60s' --data-binary me
    lease=$(field .lease <<<"$http_body")
    stall "$lead"
    http POST "$lead" "/leases/$lease/renew?timeout=10s"
    replied 200
    other_leads "$lead"
}

@test "so does one in a sharded store, also for a lease that the member has not stored" {
    local lead lease
    start_cluster 3 --enable-faults
    start_node shard
    wait_ready shard
    lead=$(wait_leader node1 node2 node3)
    ctl --endpoints "$(url_of "$lead")" shard move --yes --start x --to "$(url_of shard)" --wait "${E2E_WAIT_SECONDS}s"
    http PUT "$lead" '/kv/lock?ttl=60s' --data-binary me
    lease=$(field .lease <<<"$http_body")
    stall "$lead"
    http POST "$lead" "/leases/$lease/renew?timeout=10s"
    replied 200
    http PUT "$lead" '/kv/later?ttl=60s' --data-binary me
    http POST "$lead" "/leases/$(field .lease <<<"$http_body")/renew?timeout=10s"
    replied 200
}

@test "a single node with a full write buffer is not writable" {
    start_cluster 1 --enable-faults --write-buffer 8MiB --max-value-size 5MiB
    stall node1 kv.db
    head -c 5000000 /dev/urandom >"$BATS_TEST_TMPDIR/large" # smaller values would leave room for small writes
    curl -s -X PUT --data-binary "@$BATS_TEST_TMPDIR/large" "$(url_of node1)/kv/large/[1-2]" >/dev/null
    wait_until "$E2E_WAIT_SECONDS" put_answers node1 429 # a put is answered before it reaches the buffer
    problem_named node1 'write buffer is full'
    holds '.status == "degraded" and (.writable | not)'
    run -4 ctl doctor
    assert_output --partial 'write buffer is full'
    http DELETE node1 /faults
    wait_until "$E2E_WAIT_SECONDS" health_says node1 '.status == "ok" and .writable'
}

@test "the disks of both followers die in an idle cluster: nobody calls it writable" {
    local lead name
    start_cluster 3 --enable-faults --election-timeout 1s
    lead=$(leader)
    for name in $(followers); do
        stall "$name"
    done
    wait_until "$E2E_WAIT_SECONDS" health_says "$lead" '(.writable | not) and .fault_tolerance == 0'
    problem_named "$lead" 'does not answer, so that member cannot confirm writes'
    for name in $(running_nodes); do
        health_says "$name" '(.writable | not) and .status != "ok"'
    done
    run -4 ctl doctor
    for name in $(running_nodes); do
        http DELETE "$name" /faults
    done
    wait_until "$E2E_WAIT_SECONDS" put_answers "$lead" 200
}

@test "writes that time out do not pile up in memory, and commit after a restart of the leader" {
    local lead slow before
    needs_speed 'replicating a megabyte within an election timeout'
    start_cluster 3 --enable-faults --write-buffer 8MiB --election-timeout 2s
    lead=$(leader) slow=$(followers | head -n 1)
    kill_node "$(followers | tail -n 1)"
    stall "$slow" raft.db
    before=$(resident_mib "$lead")
    head -c 1000000 /dev/urandom >"$BATS_TEST_TMPDIR/large"
    curl -s -X PUT --data-binary "@$BATS_TEST_TMPDIR/large" -o /dev/null -w '%{http_code}\n' \
        "$(url_of "$lead")/kv/large/[1-150]?timeout=10ms" | grep -o '[0-9]*$' >"$BATS_TEST_TMPDIR/statuses"
    [ "$(grep -c 504 "$BATS_TEST_TMPDIR/statuses")" -lt 50 ]
    grep -q 429 "$BATS_TEST_TMPDIR/statuses"
    is_sanitized || [ "$(resident_mib "$lead")" -lt $((before + 120)) ]
    wait_until "$E2E_WAIT_SECONDS" health_says "$lead" '.writable | not'
    kill_node "$lead"
    http DELETE "$slow" /faults
    restart_node "$lead"
    wait_until "$E2E_WAIT_SECONDS" put_answers "$lead" 200
}

@test "a member lacks the space for a snapshot: doctor says so, and how to help" {
    local lead victim
    export NODE_PROGRAM=$RAFTKV_TEST_BIN/raftkv-node
    three_disks --trailing-entries 10
    lead=$(leader) victim=$(followers | head -n 1)
    kill_node "$victim"
    put_many "$lead" a/ 1 300
    log_compacted "$lead" 100
    disk "$victim" 'incoming write full'
    on_disk restart_node "$victim"
    wait_until "$E2E_WAIT_SECONDS" problem_named "$lead" "$victim needs a snapshot and lacks the disk space"
    run -4 ctl doctor
    assert_output --partial "raftkv-ctl member replace $victim $victim URL"
    assert_output --partial '113 MiB must be free' # with the reserve, the ballast and a margin
    refute_output --partial 'is catching up; wait'

    # Without it there is no majority, and so no change of members.
    kill_node "$(running_nodes | grep -vx -e "$lead" -e "$victim")"
    wait_until "$E2E_WAIT_SECONDS" health_says "$lead" '.writable | not'
    problem_named "$lead" 'with --data-dir NEWDIR'
    run ! problem_named "$lead" 'member replace'
    disk "$victim"
    wait_until "$E2E_WAIT_SECONDS" put_answers "$lead" 200
}
