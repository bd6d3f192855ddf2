# Disks that stall, are full, fail, or forget what was not synced: nodes with the VFS for tests.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154,SC2317
load helper
load api
load cluster
load disk

setup() {
    load_setup
    export NODE_PROGRAM=$RAFTKV_TEST_BIN/raftkv-node
    [ -x "$NODE_PROGRAM" ]
}

# ---- stalled

# bats test_tags=timed
@test "the leader's disk stalls: another one leads within three election timeouts" {
    local old began
    three_disks
    begin_load -c 4
    await_acks 50
    old=$(leader)
    disk "$old" 'raft.db sync stall'
    began=$(now_ms)
    wait_until "$E2E_WAIT_SECONDS" other_leads "$old"
    timed $(($(now_ms) - began)) 3500
    await_acks 50
    http GET "$old" '/readyz?verbose'
    replied 503
    [[ $http_body == *'[-]disk'* ]]
    [ "$(metric_of "$old" raftkv_raft_stalled)" = 1 ]
    # It leads no more, and stands for nothing while it cannot write.
    ask "$old" /node | jq -es '.[0].state | . != null and . != "leader"'
    wait_until "$E2E_WAIT_SECONDS" grep -q 'stalled.* durable=' "$(log_of "$old")"
    disk "$old"
    wait_ready "$old"
    wait_until "$E2E_WAIT_SECONDS" grep -q 'stall over' "$(log_of "$old")"
    await_acks 50
    end_load
    verify_load
    same_everywhere
}

# bats test_tags=timed
@test "a follower's disk stalls: the others go on" {
    local victim
    three_disks
    begin_load -c 4
    await_acks 50
    victim=$(followers | head -n 1)
    disk "$victim" '* sync stall'
    await_acks 200
    disk "$victim"
    await_acks 50
    end_load
    timed "$gap_ms" 3000
    wait_ready
    verify_load "$victim"
    same_everywhere
}

@test "one node with a stalled disk answers 503, and recovers" {
    one_disk
    put node1 before x
    disk node1 'raft.db sync stall'
    http PUT node1 '/kv/during?timeout=1s' --data-binary x
    [[ $http_status =~ ^50[34]$ ]]
    holds '.error.outcome == "unknown"'
    wait_until "$E2E_WAIT_SECONDS" put_answers node1 503
    refused 503 no_leader not_applied
    http GET node1 /readyz
    replied 503
    http GET node1 '/kv/before?raw&consistency=stale'
    [ "$http_body" = x ]
    http GET node1 /livez
    replied 200
    disk node1
    wait_until "$E2E_WAIT_SECONDS" put_answers node1 200
    wait_ready
    kill_node node1
    on_disk restart_node node1
    wait_ready
    http GET node1 /kv/probe
    replied 200
}

# bats test_tags=timed
@test "reads that the disk does not answer end at their time-outs" {
    local began
    one_disk --read-cache 0
    head -c 200000 /dev/zero | tr '\0' x >"$BATS_TEST_TMPDIR/value"
    http PUT node1 /kv/large --data-binary @"$BATS_TEST_TMPDIR/value"
    replied 200
    signal_node node1 TERM
    wait_exit node1
    on_disk restart_node node1 --read-cache 0 # nothing of it is in memory
    wait_ready
    disk node1 'kv read stall'
    began=$(now_ms)
    http GET node1 '/kv/large?timeout=1s'
    refused 504 timeout
    timed $(($(now_ms) - began)) 4500
    http GET node1 '/kv?prefix=large&timeout=500ms&consistency=stale'
    refused 504 timeout
    http GET node1 '/readyz?verbose'
    replied 503
    [[ $http_body == *'[-]disk a read from the disk hangs'* ]]
    [ "$(metric_of node1 raftkv_timeouts_total)" = 2 ]
    disk node1
    wait_ready
    [ "$(metric_of node1 raftkv_pending_reads)" = 0 ]
    http GET node1 '/kv/large?raw'
    [ "$http_body" = "$(<"$BATS_TEST_TMPDIR/value")" ]

    # A stop answers whoever still waits.
    signal_node node1 TERM
    wait_exit node1
    on_disk restart_node node1 --read-cache 0
    wait_ready
    disk node1 'kv read stall'
    curl -s --max-time 60 -o "$BATS_TEST_TMPDIR/answer" "$(url_of node1)/kv/large?timeout=50s" 3>&- &
    local client=$!
    is_pending() { [ "$(metric_of node1 raftkv_pending_reads)" = 1 ]; }
    wait_until "$E2E_WAIT_SECONDS" is_pending
    signal_node node1 TERM
    wait "$client"
    [ "$(field .error.code "$BATS_TEST_TMPDIR/answer")" = shutting_down ]
    disk node1
    wait_exit node1 "$E2E_WAIT_SECONDS"
}

@test "a stop answers whoever waits, also while a copy for a follower hangs" {
    local lead victim client
    three_disks --read-cache 0 --trailing-entries 100
    victim=$(followers | head -n 1)
    kill_node "$victim"
    put_many "$(leader)" k/ 1 400
    lead=$(leader)
    log_compacted "$lead" 300
    disk "$lead" 'snapshot write stall'
    on_disk restart_node "$victim" --trailing-entries 100
    copies() { [ -e "$(data_dir_of "$lead")/snapshot.tmp" ]; }
    wait_until "$E2E_WAIT_SECONDS" copies
    lacks_state() { http GET "$victim" /readyz && [[ $http_body == *"waits for a copy of the state"* ]]; }
    wait_until "$E2E_WAIT_SECONDS" lacks_state
    wait_until "$E2E_WAIT_SECONDS" grep -q "member behind .*who=$victim" "$(log_of "$lead")"
    disk "$lead" 'kv read stall' 'snapshot write stall'
    curl -s --max-time 60 -o "$BATS_TEST_TMPDIR/answer" "$(url_of "$lead")/kv/k/1?timeout=50s&consistency=stale" 3>&- &
    client=$!
    is_pending() { [ "$(metric_of "$lead" raftkv_pending_reads)" -ge 1 ]; }
    wait_until "$E2E_WAIT_SECONDS" is_pending
    signal_node "$lead" TERM
    wait "$client"
    [ "$(field .error.code "$BATS_TEST_TMPDIR/answer")" = shutting_down ]
    disk "$lead"
    wait_exit "$lead" "$E2E_WAIT_SECONDS"
}

stop_with_waiting_memtables() { # RULE
    one_disk --write-buffer 24MiB
    disk node1 "$1"
    head -c 1000000 /dev/urandom >"$BATS_TEST_TMPDIR/large"
    curl -sf -X PUT --data-binary "@$BATS_TEST_TMPDIR/large" "$(url_of node1)/kv/large/[1-20]" >/dev/null
    signal_node node1 TERM
}

starts_with_all() {
    disk node1
    on_disk restart_node node1
    wait_ready
    http GET node1 '/kv/large/20?raw&timeout=50s' # behind the replay of the log
    replied 200
}

@test "SIGTERM leaves waiting memtables to the log, not to a WAL that the next start must read" {
    stop_with_waiting_memtables 'kv sync delay ms=1000'
    wait_exit node1
    [ "$(du -cm "$(data_dir_of node1)"/kv.1.db* | awk 'END { print $1 }')" -lt 18 ]
    starts_with_all
}

# bats test_tags=timed
@test "SIGTERM does not wait for a disk that stands still" {
    unset RAFTKV_STOP_TIMEOUT
    stop_with_waiting_memtables 'kv write stall'
    ends_within_ms node1 5000
    grep -q 'stop cut short' "$(log_of node1)"
    starts_with_all
}

@test "unless it is told to" {
    stop_with_waiting_memtables 'kv write stall'
    run -99 wait_exit node1 5
    disk node1
    wait_exit node1
    run ! grep 'stop cut short' "$(log_of node1)"
}

# bats test_tags=long,timed
@test "and then for as long as it is told" {
    RAFTKV_STOP_TIMEOUT=7s stop_with_waiting_memtables 'kv write stall'
    ends_within_ms node1 7000
    [ "$stop_ms" -gt 6000 ]
}

# bats test_tags=long,timed
@test "SIGTERM does not wait for a reader of the log when the time is nearly over" {
    local pipe
    unset RAFTKV_STOP_TIMEOUT
    prepare_node node1
    pipe=$BATS_TEST_TMPDIR/pipe
    mkfifo "$pipe"
    exec 9<>"$pipe"
    printf '#!/bin/sh\nexec "%s" "$@" 2>"%s"\n' "$NODE_PROGRAM" "$pipe" >"$BATS_TEST_TMPDIR/node"
    chmod +x "$BATS_TEST_TMPDIR/node"
    NODE_PROGRAM=$BATS_TEST_TMPDIR/node one_disk
    run ! dd if=/dev/zero of="$pipe" bs=1 oflag=nonblock
    disk node1 'kv write stall'
    put node1 a 1
    signal_node node1 TERM
    sleep 4.2 # the disk's time
    disk node1
    ends_within_ms node1 5000
}

@test "the last flush waits until the one before has left the WAL, so a start never reads two" {
    local wal
    one_disk
    wal=$(data_dir_of node1)/kv.1.db-wal
    head -c 1000000 /dev/urandom >"$BATS_TEST_TMPDIR/large"
    puts() { curl -sf -X PUT --data-binary "@$BATS_TEST_TMPDIR/large" "$(url_of node1)/kv/large/$1" >/dev/null; }
    flushes() { [ "$(stat -c %s "$wal")" -gt 500000 ]; }
    disk node1 'kv.1.db-wal write stall after=6' # of about 120 KiB each
    puts 1
    wait_until "$E2E_WAIT_SECONDS" flushes
    puts '[18-20]'
    signal_node node1 TERM
    closes() { grep -qsx raftkv-stop /proc/"$(pid_of node1)"/task/*/comm; }
    wait_until "$E2E_WAIT_SECONDS" closes
    disk node1 'kv.1.db-wal truncate crash' # so it stays as long as it ever was
    wait_exit node1 || true
    [ "$(stat -c %s "$wal")" -lt 3500000 ] # not both
    starts_with_all
}

@test "a node goes on stopping when its cluster is written meanwhile" {
    local cluster written
    prepare_node node1
    prepare_node node2
    cluster=node1=$(url_of node1),node2=$(url_of node2)
    disk node1
    on_disk start_node node1 --cluster "$cluster"
    wait_until "$E2E_WAIT_SECONDS" says_ok node1 /livez
    exec 8<>"/dev/tcp/127.0.0.1/$(port_of node1)" # large replies that nobody reads keep it for three seconds
    printf 'GET / HTTP/1.1\r\nHost: localhost\r\n\r\n%.0s' {1..300} >&8
    disk node1 'raft.db sync stall'
    wal() { cksum <"$(data_dir_of node1)/raft.db-wal"; }
    writes() { [ "$(wal)" != "$written" ]; }
    written=$(wal)
    start_node node2 --cluster "$cluster" 8>&-
    wait_until "$E2E_WAIT_SECONDS" writes
    signal_node node1 TERM
    wait_until "$E2E_WAIT_SECONDS" grep -q ' stopping ' "$(log_of node1)"
    disk node1
    formed_or_ended() { grep -qE 'cluster (formed|entered)' "$(log_of node1)" || ! node_runs node1; }
    wait_until "$E2E_WAIT_SECONDS" formed_or_ended
    if ! http GET node1 '/readyz?verbose'; then
        wait_exit node1
        skip "this machine took over three seconds"
    fi
    [[ $http_body == *'[-]running'* ]]
    exec 8>&-
    wait_exit node1
}

@test "a stalled kv.db reaches no client" {
    one_disk
    disk node1 'kv sync stall' 'kv write stall'
    for i in {1..50}; do
        http PUT node1 "/kv/k$i" --data-binary "$i"
        replied 200
    done
    http GET node1 '/kv?prefix=k'
    holds '.items | length == 50'
    kill_node node1
    disk node1
    on_disk restart_node node1
    wait_ready
    http GET node1 '/kv?prefix=k'
    holds '.items | length == 50'
}

@test "a kv.db that is slow to flush slows writes down, and refuses none" {
    start_cluster 1 --enable-faults --write-buffer 8MiB
    post node1 /faults '{"kind":"fsync-delay","file":"kv.db","delay_ms":500}'
    replied 200
    # More than the buffer holds, however slow the machine is.
    run -0 "$RAFTKV_TEST_TOOLS/load" write -c 8 -n 1000 -v 10000 /dev/null "$(url_of node1)"
    assert_output --partial 'acknowledged=1000 unknown=0 failed=0 '
}

# ---- between commit and reply

in_flight() { # NAME NODE PATH CURL_ARGUMENT…: a PUT that is left to itself
    local name=$1 url
    url=$(url_of "$2")$3
    shift 3
    curl -s -X PUT --max-time 60 -H Expect: -o "$BATS_TEST_TMPDIR/$name.body" -w '%{http_code}' "$@" \
        "$url" >"$BATS_TEST_TMPDIR/$name.status" 3>&- 4>&- &
    flights[$name]=$!
}

came_down_without_a_word() { # NAME
    local status=0
    wait "${flights[$1]}" || status=$?
    [ "$status" -ne 0 ] && [ "$(<"$BATS_TEST_TMPDIR/$1.status")" = 000 ] &&
        [ ! -s "$BATS_TEST_TMPDIR/$1.body" ]
}

@test "kill -9 of the leader between commit and reply: a retry on another node gives the first answer" {
    declare -A flights
    local old other before first node
    three_disks --election-timeout 5s
    old=$(leader)
    put "$old" taken before
    before=$version
    same_everywhere
    # The others write them and so commit them; the leader, which waits for its own disk, can
    # neither apply nor answer them.
    disk "$old" 'raft.db sync stall'
    in_flight put "$old" '/kv/between?timeout=60s' --data-binary one -H 'RaftKV-Client: c' \
        -H 'RaftKV-Seq: 1'
    in_flight condition "$old" '/kv/taken?timeout=60s' --data-binary one -H 'If-None-Match: *' \
        -H 'RaftKV-Client: d' -H 'RaftKV-Seq: 1'
    for other in $(running_nodes | grep -vx "$old"); do
        wait_until 5 applied_on "$other" $((before + 2))
    done
    http GET "$other" '/kv/between?consistency=stale'
    replied 200
    first=$(the .version)
    [ "$first" -gt "$before" ]
    http GET "$old" /node
    holds '.state == "leader" and .index.applied == ($i | tonumber)' --arg i "$before"
    http GET "$old" '/kv/between?consistency=stale'
    refused 404 not_found
    kill_node "$old"
    came_down_without_a_word put
    came_down_without_a_word condition
    wait_leader >/dev/null
    put "$other" between later
    for node in $(running_nodes) "$old"; do
        if [ "$node" = "$old" ]; then
            disk "$old"
            on_disk restart_node "$old"
            wait_ready "$old"
        fi
        http PUT "$node" '/kv/between?timeout=10s' --data-binary one -H 'RaftKV-Client: c' \
            -H 'RaftKV-Seq: 1'
        replied 200
        holds '.version == ($i | tonumber)' --arg i "$first"
        [ "$(http_header RaftKV-Replayed)" = 1 ]
        http PUT "$node" '/kv/taken?timeout=10s' --data-binary one -H 'If-None-Match: *' \
            -H 'RaftKV-Client: d' -H 'RaftKV-Seq: 1'
        refused 412 precondition_failed not_applied
        holds '.error.version == ($i | tonumber)' --arg i "$before"
        [ "$(http_header RaftKV-Replayed)" = 1 ]
    done
    http GET "$other" '/kv/between?raw'
    [ "$http_body" = later ]
    same_everywhere
}

# ---- full

@test "one node with a full disk answers 507, and recovers when there is room" {
    one_disk
    put node1 before x
    disk node1 '* write full'
    wait_until "$E2E_WAIT_SECONDS" put_answers node1 507
    refused 507 disk_full not_applied
    http GET node1 '/kv/before?raw'
    [ "$http_body" = x ]
    http GET node1 '/readyz?verbose'
    replied 503
    disk node1
    wait_until "$E2E_WAIT_SECONDS" put_answers node1 200
    wait_ready
    kill_node node1
    on_disk restart_node node1
    wait_ready
    http GET node1 '/kv/before?raw'
    [ "$http_body" = x ]
}

@test "the ballast is given up when raft.db finds no room, and made again" {
    local ballast
    one_disk
    ballast=$(data_dir_of node1)/raftkv.ballast
    wait_until "$E2E_WAIT_SECONDS" test -s "$ballast"
    disk node1 'raft.db write stall'
    http PUT node1 '/kv/k?timeout=100ms' --data-binary v # admitted while there is room
    disk node1 'raft.db write full'
    wait_until "$E2E_WAIT_SECONDS" test ! -e "$ballast"
    disk node1
    wait_until "$E2E_WAIT_SECONDS" test -s "$ballast"
}

# Until the test ends, or $tracer does.
disturb_ballast() { # NODE HOW: as strace injects it
    strace -f -o "$BATS_TEST_TMPDIR/calls" -P "$(data_dir_of "$1")/raftkv.ballast" -e trace=fallocate \
        -e "inject=fallocate:$2" -p "$(pid_of "$1")" 2>/dev/null 3>&- 4>&- &
    tracer=$!
    echo $tracer >>"$BATS_TEST_TMPDIR/scripted.pids"
    all_traced() { ! grep -q '^TracerPid:.0' "/proc/$(pid_of "$1")"/task/*/status; }
    wait_until "$E2E_WAIT_SECONDS" all_traced "$1"
}

@test "writes are refused for as long as a quota leaves no room for the ballast" {
    one_disk
    wait_until "$E2E_WAIT_SECONDS" test -s "$(data_dir_of node1)/raftkv.ballast"
    disturb_ballast node1 error=EDQUOT
    disk node1 'raft.db write full'
    http PUT node1 '/kv/k?timeout=100ms' --data-binary v
    wait_until "$E2E_WAIT_SECONDS" test ! -e "$(data_dir_of node1)/raftkv.ballast"
    disk node1
    tried_twice() { [ "$(grep -c EDQUOT "$BATS_TEST_TMPDIR/calls")" -ge 2 ]; }
    wait_until "$E2E_WAIT_SECONDS" tried_twice
    put_answers node1 507
    kill "$tracer"
    wait_until "$E2E_WAIT_SECONDS" put_answers node1 200
}

@test "a disk that takes long for the ballast keeps nobody waiting" {
    start_standby node1
    disturb_ballast node1 delay_enter=60s
    start_node node2
    wait_ready node2
    json_post node2 /members "{\"name\":\"node1\",\"url\":\"$(url_of node1)\"}"
    replied 200
    wait_until "$E2E_WAIT_SECONDS" grep -q fallocate "$BATS_TEST_TMPDIR/calls"
    put node2 k v
    http GET node1 "/kv/k?raw&consistency=stale&min_index=$version" --max-time 20
    [ "$http_body" = v ]
    [ ! -s "$(data_dir_of node1)/raftkv.ballast" ]
}

@test "a new node that has no room for its first write waits for it" {
    prepare_node node1
    disk node1 'kv.1.db-wal write full'
    on_disk start_node node1
    said() { # TIMES
        [ "$(grep -c 'disk full.*kv.1.db' "$(log_of node1)")" -ge "$1" ]
    }
    wait_until "$E2E_WAIT_SECONDS" said 1
    kill_node node1
    on_disk restart_node node1
    wait_until "$E2E_WAIT_SECONDS" said 2
    disk node1
    wait_until "$E2E_WAIT_SECONDS" put_answers node1 200
    kill_node node1
    on_disk restart_node node1
    wait_ready
}

@test "the leader's disk is full: leadership moves, and nothing is lost" {
    local old
    three_disks
    begin_load -c 4
    await_acks 50
    old=$(leader)
    disk "$old" '* write full'
    wait_until "$E2E_WAIT_SECONDS" other_leads "$old"
    await_acks 100
    disk "$old"
    wait_ready "$old"
    await_acks 50
    end_load
    verify_load "$old"
    same_everywhere
}

@test "a follower's disk is full: it takes no entry, votes, and has all again when there is room" {
    local old victim
    three_disks
    old=$(leader)
    victim=$(followers | head -n 1)
    disk "$victim" 'none write full' # no file is asked to grow, and none could
    wait_until "$E2E_WAIT_SECONDS" grep -q "member full.*who=$victim" "$(log_of "$old")"
    put_many "$old" a/ 1 300
    log_compacted "$old" 100 # kept for nobody else
    [ "$(last_index "$victim")" -lt 100 ]
    kill_node "$old"
    wait_until "$E2E_WAIT_SECONDS" other_leads "$old"
    disk "$victim"
    wait_until "$E2E_WAIT_SECONDS" put_answers "$victim" 200
    on_disk restart_node "$old"
    wait_ready
    same_everywhere
}

# ---- errors

@test "a failed fsync of raft.db stops the node at once with exit 70; the cluster serves on" {
    local old
    three_disks
    begin_load -c 4
    await_acks 50
    old=$(leader)
    disk "$old" 'raft.db sync error'
    run wait_exit "$old"
    [ "$status" -eq 70 ]
    await_acks 50
    disk "$old"
    on_disk restart_node "$old"
    wait_ready "$old"
    await_acks 50
    end_load
    verify_load "$old"
    same_everywhere
}

@test "one node: a failed fsync or write is never acknowledged" {
    local what
    one_disk
    begin_load -c 8
    for what in sync write; do
        await_acks 100
        disk node1 "raft.db $what error after=20 count=1"
        run wait_exit node1
        [ "$status" -eq 70 ]
        disk node1
        on_disk restart_node node1
        wait_ready
    done
    await_acks 50
    end_load
    verify_load
}

@test "a flush of kv.db that finds no room is done again; nothing is lost" {
    one_disk
    begin_load -c 4
    await_acks 50
    disk node1 'kv write full count=7'
    failures() {
        [ "$(metric_of node1 raftkv_flush_failures_total)" -ge "$1" ]
    }
    wait_until "$E2E_WAIT_SECONDS" failures 5
    [ "$(grep -c 'flush failed' "$(log_of node1)")" -eq 1 ]
    await_acks 100
    disk node1
    recovers() {
        [ "$(metric_of node1 raftkv_flush_failing)" = 0 ]
    }
    wait_until "$E2E_WAIT_SECONDS" recovers
    end_load
    verify_load
    kill_node node1
    on_disk restart_node node1
    wait_ready
    verify_load
    same_everywhere
}

@test "kv.db cannot be written: the node ends, and the next start has all from the log" {
    local what
    one_disk
    begin_load -c 4 -r 15 # a higher rate would put the flush off for a minute
    for what in write sync; do
        await_acks 15
        disk node1 "kv $what error count=1"
        run wait_exit node1
        [ "$status" -eq 70 ]
        disk node1
        on_disk restart_node node1
        wait_ready
    done
    await_acks 15
    end_load
    verify_load
    same_everywhere
}

# ---- power loss

@test "power loss of one node at a sync: nothing acknowledged is lost" {
    local rule rules
    mapfile -t rules < <(sample 2 'raft.db sync powerloss after=30' 'raft.db sync powerloss after=5 seed=1' \
        'kv sync powerloss after=3 seed=2' 'raft.db write powerloss after=40 seed=3' \
        'raft.db truncate powerloss seed=4' 'kv write powerloss after=10 seed=5')
    one_disk --trailing-entries 10 --write-buffer 8MiB # flushes come soon
    begin_load -r 0 -c 8
    for rule in "${rules[@]}"; do
        await_acks 50
        disk node1 "$rule"
        wait_until "$E2E_WAIT_SECONDS" test -e "$(node_dir node1)/status"
        echo end >"$(node_dir node1)/expected"
        disk node1
        on_disk restart_node node1
        wait_ready
    done
    await_acks 50
    end_load
    verify_load
    same_everywhere
}

@test "power loss of the leader, then of a follower: nothing acknowledged is lost" {
    local victim
    three_disks
    begin_load -c 4
    await_acks 50
    for victim in "$(leader)" "$(followers | head -n 1)"; do
        disk "$victim" 'raft.db sync powerloss after=10 seed=7'
        wait_until "$E2E_WAIT_SECONDS" test -e "$(node_dir "$victim")/status"
        echo end >"$(node_dir "$victim")/expected"
        disk "$victim"
        await_acks 50
        on_disk restart_node "$victim"
        wait_ready "$victim"
    done
    await_acks 50
    end_load
    verify_load
    same_everywhere
}
