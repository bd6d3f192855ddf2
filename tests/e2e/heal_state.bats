# A member whose state is damaged, missing or diverged fetches another's, and keeps its id and its log.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154
load helper
load api
load cluster
load heal

three_filled() { # [FLAG…]
    start_cluster 3 "$@"
    fill node1
    flushed node1 node2 node3
}

# A node mends a page that it still has in memory without the others.
cooled() { # NODE
    stop_node "$1"
    restart_node "$1"
    wait_ready
}

# node1 leads, and node3 is stopped and lacks entries that no log has.
snapshot_needed() { # [FLAG…]
    start_cluster 3 --trailing-entries 10 "$@"
    wait_until "$E2E_WAIT_SECONDS" handed_over node1 '{"to":"node1"}'
    stop_node node3
    awaited node1 'member silent .*who=node3'
    fill node1
    flushed node1 node2
    log_compacted node1 100
    log_compacted node2 100
}

never_restarted() { # NODE STARTS: it has started only as often as the test has started it
    assert_equal "$(grep -c ' info started ' "$(log_of "$1")")" "$2"
}

# The write is committed, and each member then needs the value of that key.
write_needing_cold() { # NODE
    ctl --endpoints "$(url_of "$1")" --timeout "${2:-30s}" txn - <<<'{"then":[{"op":"put","key":"a","value":"1"},{"op":"get","key":"cold"}]}' >/dev/null
}

# bats test_tags=quick
@test "the scrub finds a flipped bit in a cold page, and the member repairs itself under load" {
    three_filled --scrub-interval 2s
    local bad id pid
    bad=$(followers | head -n 1)
    cooled "$bad"
    wait_until "$E2E_WAIT_SECONDS" handed_over "$bad" "{\"to\":\"$bad\"}"
    id=$(id_of "$bad") pid=$(pid_of "$bad")
    begin_load
    damage_cold "$bad"
    repaired "$bad"
    await_acks 20
    end_load
    verify_load "$bad"
    logged "$bad" 'scrub found damage .*page [0-9]+ is damaged'
    logged "$bad" 'state fetched .*confirmed=yes'
    logged "$bad" 'state repaired .*cause=.*wrong checksum'
    assert_equal "$(id_of "$bad") $(pid_of "$bad")" "$id $pid"
    has_cold "$bad"
    same_everywhere
    grep -q XOLD-VALUE "$(data_dir_of "$bad")/damaged/kv.1.db"
    ctl doctor --wait "${E2E_WAIT_SECONDS}s"
    run -0 ctl doctor
    assert_line --regexp "^note: $bad: it has been repaired 1 time within a day"
    kill_node "$(followers | grep -vx "$bad" | head -n 1)"
    run -4 ctl doctor --wait 0s
    assert_line --regexp "^note: $bad: it has been repaired 1 time within a day"
}

@test "a damaged leader lets another member lead, which sends a snapshot to a follower and to it" {
    snapshot_needed --scrub-interval 2s
    rm "$(data_dir_of node1)/kv.1.db"
    awaited node1 'scrub found damage'
    restart_node node3
    awaited node2 'snapshot sent .*to=node3'
    repaired node1
    awaited node2 'snapshot sent .*to=node1'
    has_cold node1
    same_everywhere
}

@test "a leader whose state is deleted lets another member send a snapshot, without a scrub or a repair" {
    snapshot_needed --heal off --scrub-interval 0
    rm "$(data_dir_of node1)/kv.1.db"
    restart_node node3
    awaited node2 'snapshot sent .*to=node3'
    wait_until "$E2E_WAIT_SECONDS" has_cold node3
    ask node1 '/readyz?verbose' | grep 'kv.db is missing'
}

@test "a backup goes on at another member if the state of the first is deleted" {
    start_cluster 3 --heal off --scrub-interval 0
    ctl put a 1
    flushed node1 node2 node3
    rm "$(data_dir_of node1)/kv.1.db"
    ctl --endpoints "$(url_of node1),$(url_of node2),$(url_of node3)" backup "$BATS_TEST_TMPDIR/backup.db"
    "$RAFTKV_BIN/raftkv-check" backup "$BATS_TEST_TMPDIR/backup.db"
    ask node1 '/readyz?verbose' | grep 'kv.db is missing'
}

@test "a leader that knows of a flipped bit keeps serving when a member needs a snapshot" {
    snapshot_needed --heal off --scrub-interval 2s
    cooled node1
    wait_until "$E2E_WAIT_SECONDS" handed_over node1 '{"to":"node1"}'
    damage_cold node1
    awaited node1 'cannot be copied'
    restart_node node3
    awaited node2 'snapshot sent .*to=node3'
    node_runs node1
}

@test "a contradiction outlasts the silence of the sound member, until the other gives up its state" {
    local name
    start_cluster 4 # with two states lost, a repair does not wait for a silent member
    fill node1
    flushed node1 node2 node3 node4
    stop_node node3
    "$RAFTKV_TEST_TOOLS/kv-sql" "$(data_dir_of node3)/kv.1.db" "UPDATE kv SET value = x'58' WHERE key = CAST('k000001' AS BLOB)"
    restart_node node3
    wait_ready
    wait_until "$E2E_WAIT_SECONDS" handed_over node2 '{"to":"node2"}'
    ctl put k000001 other
    flushed node2 node3
    for name in node1 node4; do
        stop_node $name
        shred -n 1 "$(data_dir_of $name)/kv.1.db"
    done
    for name in node1 node4; do
        restart_node $name
        awaited $name 'the states of node[23] and node[23] differ'
    done
    run ctl doctor
    assert_output --partial 'raftkv-check replicas'
    run -9 "$RAFTKV_BIN/raftkv-check" replicas --endpoints "$(url_of node3),$(url_of node2)"
    assert_output --partial 'any of them may be the wrong one'
    kill_node node1
    stop_node node2
    restart_node node1
    awaited node1 'one of them is silent'
    run ! logged node1 'state fetched|could not be fetched'

    stop_node node3
    rm "$(data_dir_of node3)"/kv.*
    restart_node node3
    restart_node node2
    repaired node1
    repaired node4
    wait_ready
    same_everywhere
}

@test "a read that meets the damage fails, so that its client tries another member, and starts a repair" {
    three_filled --scrub-interval 0
    stop_node node2
    damage_cold node2
    restart_node node2
    wait_ready
    http GET node2 /kv/cold
    refused 503 no_leader
    [[ $http_body == *'is damaged'* ]]
    ctl --endpoints "$(url_of node2),$(url_of node1)" get cold | cmp -n 3010 - "$COLD"
    repaired node2
    has_cold node2
    never_restarted node2 2
}

@test "a state that is missing, cut short, overwritten or older than the log is fetched at the start" {
    three_filled --trailing-entries 0 --heal-limit 4
    local dir id harm count=0
    dir=$(data_dir_of node3) id=$(id_of node3)
    for harm in older 'rm' 'truncate -s 5000' 'shred -n1'; do
        stop_node node3
        if [ "$harm" = older ]; then
            cp "$dir/kv.1.db" "$BATS_TEST_TMPDIR/older"
            restart_node node3
            wait_ready
            put_many node1 later 1 2000
            flushed node3
            wait_until "$E2E_WAIT_SECONDS" eval '(($(metric_of node3 raftkv_raft_snapshot_index) > 300))'
            stop_node node3
            rm "$dir"/kv.1.db*
            cp "$BATS_TEST_TMPDIR/older" "$dir/kv.1.db"
        else
            $harm "$dir"/kv.*.db
        fi
        restart_node node3
        repaired node3 $((++count))
        has_cold node3
    done
    assert_equal "$(id_of node3)" "$id"
    same_everywhere
}

@test "two of three states are lost, and their members elect the third, which sends its own" {
    three_filled
    local name
    for name in node1 node2; do kill_node "$name"; done
    for name in node1 node2; do shred -n1 "$(data_dir_of "$name")/kv.1.db"; done
    for name in node1 node2; do restart_node "$name"; done
    repaired node1
    repaired node2
    grep -q 'state fetched .*from=node3 .*confirmed=no' "$(log_of node1)" "$(log_of node2)"
    has_cold node1
    assert_equal "$(ctl get k000200)" value-200
    same_everywhere
}

@test "a damaged member serves and votes while a third is down, and says what its repair waits for" {
    three_filled --scrub-interval 2s
    cooled node2
    stop_node node3
    wait_ready node1 node2
    damage_cold node2
    wait_until "$E2E_WAIT_SECONDS" eval 'ask node1 /health | grep -q "the files of node2 are damaged"'
    metric_is node2 raftkv_state_damaged 1
    wait_until "$E2E_WAIT_SECONDS" eval 'ask node2 "/readyz?verbose" | grep -q "no majority has confirmed"'
    run -4 ctl doctor
    assert_output --regexp 'node2: its state is damaged \(.*wrong checksum\); it is being repaired'
    run ! has_cold node2
    ctl --endpoints "$(url_of node2)" put still served
    restart_node node3
    repaired node2
    has_cold node2
    never_restarted node2 2
}

@test "a member that cannot apply an entry keeps the majority, and serves no client until it is repaired" {
    three_filled --scrub-interval 0
    cooled node2
    wait_until "$E2E_WAIT_SECONDS" handed_over node1 '{"to":"node1"}'
    stop_node node3
    damage_cold node2
    write_needing_cold node1
    awaited node2 'applying halted'
    put_many node1 later 1 50
    http GET node2 '/kv/k000001?consistency=stale'
    refused 503 no_leader
    restart_node node3
    repaired node2
    assert_equal "$(ask node2 '/kv/later000050?consistency=stale' | field .value)" value-50
    never_restarted node2 2
    same_everywhere
}

@test "with two damaged members and --heal off, no member may fail, and doctor names the option" {
    three_filled --scrub-interval 0 --heal off
    cooled node2
    cooled node3
    wait_until "$E2E_WAIT_SECONDS" handed_over node1 '{"to":"node1"}'
    damage_cold node2
    damage_cold node3
    write_needing_cold node1
    wait_until "$E2E_WAIT_SECONDS" eval 'ask node1 /health | jq -e ".fault_tolerance == 0 and .writable"'
    run -4 ctl doctor
    assert_output --regexp 'node2: .*runs with --heal off'
    refute_output --partial repairing
}

@test "a member without a state hands on the entries that only it has, when the leader fails" {
    three_filled
    wait_until "$E2E_WAIT_SECONDS" handed_over node1 '{"to":"node1"}'
    stop_node node2
    stop_node node3
    shred -n1 "$(data_dir_of node2)/kv.1.db"
    restart_node node2
    ctl --endpoints "$(url_of node1)" --timeout 30s put acknowledged 'without node3'
    kill_node node1
    restart_node node3
    wait_until "$E2E_WAIT_SECONDS" ctl --endpoints "$(url_of node3)" put still served
    assert_equal "$(ctl --endpoints "$(url_of node3)" get acknowledged)" 'without node3'
}

@test "a member learns of a cluster whose other members have all been replaced" {
    three_filled
    stop_node node3
    local name
    for name in new1 new2; do
        start_node "$name" --join "$(url_of node1)"
        wait_ready "$name"
    done
    for name in node1 node2; do
        ctl member remove "$name"
        kill_node "$name"
    done
    shred -n1 "$(data_dir_of node3)/kv.1.db"
    restart_node node3
    repaired node3
}

@test "a leader that cannot read an old entry for a follower drops that part of its log" {
    start_cluster 3 --scrub-interval 0
    local lead late key
    lead=$(leader) late=$(followers | head -n 1)
    stop_node "$late"
    fill "$lead"
    head -c 1000000 /dev/urandom >"$BATS_TEST_TMPDIR/large"
    for key in {1..40}; do curl -fsS -o /dev/null -T "$BATS_TEST_TMPDIR/large" "$(url_of "$lead")/kv/large"; done
    damage_log "$lead"
    restart_node "$late"
    awaited "$lead" 'log repaired'
    wait_ready "$late"
    wait_until "$E2E_WAIT_SECONDS" has_cold "$late"
    stop_node "$lead"
    restart_node "$lead"
    wait_ready
}

@test "a repair waits for a source, answers /livez meanwhile, and may be killed" {
    three_filled
    local name
    for name in node1 node2 node3; do stop_node "$name"; done
    shred -n1 "$(data_dir_of node1)/kv.1.db"
    restart_node node1
    awaited node1 'repair waits .*no other member offers a state'
    http GET node1 /livez
    replied 200
    http GET node1 '/readyz?verbose'
    replied 503
    [[ $http_body == *'[-]repair this node is repairing its state'* ]]
    http GET node1 /kv/cold
    refused 503 no_leader
    metric_is node1 raftkv_repairing 1
    http GET node1 /health
    holds '.status == "unavailable"'
    stop_node node1
    restart_node node1
    kill_node node1
    for name in node1 node2 node3; do restart_node "$name"; done
    repaired node1
    has_cold node1
}

@test "a linked state whose disk is mounted during its repair stays on that disk" {
    three_filled --trailing-entries 0
    local name dir disk=$BATS_TEST_TMPDIR/disk target=kv-state-0123456789abcdef
    dir=$(data_dir_of node1)
    log_compacted node1 100
    for name in node1 node2 node3; do stop_node "$name"; done
    mkdir "$disk" "$disk.hidden"
    mv "$dir/kv.1.db" "$disk.hidden/$target"
    rm -f "$dir"/kv.1.db-*
    ln -s "$disk/$target" "$dir/kv.1.db"
    restart_node node1
    awaited node1 'repair waits'
    mv "$disk.hidden/$target" "$disk"
    for name in node2 node3; do restart_node "$name"; done
    repaired node1
    has_cold node1
    assert [ -s "$disk/$target" ]
    assert_equal "$(find "$dir" -lname "*/$target")" '' # it would be deleted with the folder damaged
    logged node1 "former state kept .*$target"
}

@test "a repair record that cannot be stored is reported once, and the repair goes on" {
    three_filled --scrub-interval 0
    cooled node2
    mkdir "$(data_dir_of node2)/raftkv.repairs.new"
    damage_cold node2
    run ! has_cold node2
    repaired node2
    assert_equal "$(grep -c 'repair record not stored .*raftkv.repairs' "$(log_of node2)")" 1
}

@test "a damaged state of another member is refused" {
    three_filled --scrub-interval 0
    local name
    for name in node1 node2 node3; do stop_node "$name"; done
    for name in node1 node2 node3; do
        damage_cold "$name"
        restart_node "$name"
    done
    wait_ready
    run ! has_cold node1
    wait_until "$E2E_WAIT_SECONDS" metric_is node2 raftkv_state_damaged 1
    wait_until "$E2E_WAIT_SECONDS" metric_is node3 raftkv_state_damaged 1
    ctl put still served
    metric_is node1 raftkv_repairs_total 0
}

has_tried() { (($(grep -c 'snapshot not sent' "$(log_of node1)") >= $1)); }

# node1 is the only voter and knows of its damage, and the learner is stopped.
only_voter_damaged() { # [LEARNER]
    start_node node1 --trailing-entries 10 --scrub-interval 2s
    wait_ready
    [ $# = 0 ] || start_node "$1" --join "$(url_of node1)" --learner
    wait_ready
    fill node1
    flushed node1 "$@"
    log_compacted node1 100
    [ $# = 0 ] || stop_node "$1"
    stop_node node1
    restart_node node1
    wait_ready node1
    damage_cold node1
    awaited node1 'scrub found damage'
}

@test "the only voter keeps serving if its damage prevents a new member's snapshot" {
    only_voter_damaged
    start_node new --join "$(url_of node1)"
    wait_until "$E2E_WAIT_SECONDS" has_tried 2
    ctl --endpoints "$(url_of node1)" put still served
    never_restarted node1 2
    run -4 ctl doctor
    assert_line --regexp '^node1: its state is damaged .*cannot be fetched'
}

@test "the only voter holds its log for a learner that is down, and takes that learner's state under load" {
    only_voter_damaged node2
    local base
    base=$(metric_of node1 raftkv_raft_snapshot_index)
    put_many node1 later 1 2000
    flushed node1
    start_node new --join "$(url_of node1)"
    awaited node1 'snapshot not sent'
    metric_is node1 raftkv_raft_snapshot_index "$base"
    begin_load
    restart_node node2
    repaired node1
    await_acks 20
    end_load
    verify_load node1
    wait_until "$E2E_WAIT_SECONDS" has_cold new
    never_restarted node1 2
}

@test "the only voter fails the requests that need its damaged data, and serves the others" {
    start_node node1 --trailing-entries 10 --scrub-interval 0
    wait_ready
    start_node node2 --join "$(url_of node1)" --learner
    wait_ready
    fill node1
    flushed node1 node2
    cooled node1
    damage_cold node1
    stop_node node2
    wait_until "$E2E_WAIT_SECONDS" eval 'http GET node1 /kv/cold && ((http_status == 500))'
    run ! ctl backup damaged.db
    run ! ctl watch cold --from 0 --limit 1
    assert_output --partial damaged
    run ! write_needing_cold node1 2s
    assert_output --partial damaged
    run ! ctl put --if-absent cold other
    ctl put still served
    assert_equal "$(ctl get k000001)" value-1
    restart_node node2
    repaired node1
    wait_until "$E2E_WAIT_SECONDS" has_cold node1
    run -1 ctl get a
    never_restarted node1 2
}

@test "the only voter takes a learner's state if a write is the first to meet its damage" {
    start_node node1 --scrub-interval 0
    wait_ready
    start_node node2 --join "$(url_of node1)" --learner
    wait_ready
    fill node1
    flushed node1 node2
    cooled node1
    damage_cold node1
    run write_needing_cold node1 # its outcome is unknown, unless the client's next attempt finds the repair done
    logged node1 'applying halted'
    repaired node1
    assert_equal "$(ctl get a)" 1
    never_restarted node1 2
}

@test "the only member fails a read of its damaged data, and keeps running" {
    start_node node1 --scrub-interval 0
    wait_ready
    fill node1
    flushed node1
    cooled node1
    damage_cold node1
    http GET node1 /kv/cold
    assert_equal "$http_status" 500
    ctl put still served
    wait_until "$E2E_WAIT_SECONDS" metric_is node1 raftkv_state_damaged 1
}

@test "a state that is moved away and back leaves no finding" {
    only_voter_damaged node2
    local dir away=$BATS_TEST_TMPDIR/away
    dir=$(data_dir_of node1)
    stop_node node1
    mkdir "$away"
    mv "$dir"/kv.* "$away"
    restart_node node1 --scrub-interval 0
    awaited node1 'repair waits'
    stop_node node1
    mv "$away"/* "$dir"
    restart_node node1
    wait_ready node1
    metric_is node1 raftkv_state_damaged 0
}

@test "repairs stop at the limit and name the disk, and --heal off makes none" {
    three_filled --heal-limit 1
    local dir
    dir=$(data_dir_of node3)
    stop_node node3
    shred -n1 "$dir"/kv.*.db
    restart_node node3 --heal off
    run -70 wait_exit node3
    run ! logged node3 repairing
    restart_node node3 --heal state
    repaired node3
    metric_is node3 raftkv_repairs_stopped 1
    stop_node node3
    shred -n1 "$dir"/kv.*.db
    restart_node node3
    run -70 wait_exit node3
    logged node3 "repairs stopped .*replace the disk of $dir \\(device [0-9]+:[0-9]+\\)"
}

@test "the state of another cluster is not taken for damage" {
    three_filled
    start_node other
    wait_ready other
    stop_node other
    stop_node node3
    rm "$(data_dir_of node3)"/kv.*
    cp "$(data_dir_of other)"/kv.* "$(data_dir_of node3)"
    restart_node node3
    run -70 wait_exit node3
    logged node3 'belongs to cluster'
    run ! logged node3 repairing
}

@test "a scrub that cannot open the state says so once, and resumes" {
    start_node node1 --scrub-interval 10s # the scrub opens the file after half of that
    wait_ready
    local dir
    dir=$(data_dir_of node1)
    mv "$dir/kv.1.db" "$dir/away"
    ln -s kv.1.db "$dir/kv.1.db" # a loop, which not even root can open
    awaited node1 'scrub cannot read .*kv.1.db: cannot open'
    sleep 2.5 # the further attempts leave no trace that could be awaited
    mv -T "$dir/away" "$dir/kv.1.db"
    awaited node1 'scrub resumed'
    assert_equal "$(grep -c 'scrub cannot read' "$(log_of node1)")" 1
    run ! logged node1 damage
}

@test "a removed member with a damaged state stays out" {
    three_filled
    stop_node node3
    ctl member remove node3
    shred -n1 "$(data_dir_of node3)/kv.1.db"
    restart_node node3 --heal all
    run -70 wait_exit node3
    logged node3 'has been removed from the cluster, and is not repaired'
    roster_is node1 'node1:voter node2:voter'
}

@test "a quarantine survives a restart, and ends with the state of the majority" {
    three_filled
    stop_node node3
    "$RAFTKV_TEST_TOOLS/kv-sql" "$(data_dir_of node3)/kv.1.db" "UPDATE kv SET value=x'58' WHERE key>x'6b' AND key<CAST('k000010' AS BLOB)"
    restart_node node3
    wait_ready
    ctl put k000001 'the replaced value leaves another digest'
    # Members compare their states where the log's index is a multiple of 65,536.
    "$RAFTKV_BIN/raftkv-bench" --endpoints "$(endpoints)" -w get --preload 66000 --time 1s >/dev/null &
    for index in {10000..60000..10000}; do
        wait_until "$E2E_WAIT_SECONDS" applied_on node3 "$index"
    done
    awaited node3 'state diverged'
    wait_until "$E2E_WAIT_SECONDS" test -e "$(data_dir_of node3)/raftkv.repairs"
    kill_node node3
    wait $!
    restart_node node3 --heal off
    wait_until "$E2E_WAIT_SECONDS" metric_is node3 raftkv_state_diverged 1
    stop_node node3
    restart_node node3 --heal state
    repaired node3
    logged node3 'state fetched .*confirmed=yes'
    assert_equal "$(ask node3 '/kv/k000009?consistency=stale' | field .value)" value-9
    logged node3 'former state kept .* as diverged\.[0-9a-f]+\.kv\.1\.db '
    grep -q 'the replaced value leaves another digest' "$(data_dir_of node3)"/diverged.*.kv.1.db*
    same_everywhere
}

@test "the scrub finds damage in the log, and the member drops that part" {
    three_filled --scrub-interval 2s
    head -c 1000000 /dev/urandom >"$BATS_TEST_TMPDIR/large"
    local key
    for key in 1 2 3; do curl -fsS -o /dev/null -T "$BATS_TEST_TMPDIR/large" "$(url_of node1)/kv/$key"; done
    # A log that is too large to be copied becomes a segment when a pass begins.
    wait_until "$E2E_WAIT_SECONDS" grep -qs COLD-VALUE "$(data_dir_of node2)"/raft.db-segment-{1..30}{,-wal}
    damage_log node2
    awaited node2 'log damaged'
    awaited node2 'log repaired'
    stop_node node2
    restart_node node2
    wait_ready
    has_cold node2
    metric_is node2 raftkv_repairs_total 0
}

@test "a state is fetched from members of the last release" {
    build_release "$LAST_RELEASE"
    NODE_PROGRAM=$old_node start_cluster 3
    fill node1
    upgrade_node node3
    flushed node3
    stop_node node3
    shred -n1 "$(data_dir_of node3)/kv.1.db"
    restart_node node3
    repaired node3
    has_cold node3
    same_everywhere
}

@test "a roll leaves a log with a damaged header behind" {
    three_filled --scrub-interval 2s
    local file id
    file=$(data_dir_of node2)/raft.db id=$(id_of node2)
    rolled() { [ -e "$file" ] && [ ! "$file" -ef "$BATS_TEST_TMPDIR/former" ]; }
    await_roll() {
        wait_until "$E2E_WAIT_SECONDS" ln -f "$file" "$BATS_TEST_TMPDIR/former"
        wait_until "$E2E_WAIT_SECONDS" rolled
    }
    await_roll
    wait_until "$E2E_WAIT_SECONDS" test -e "$file-wal"
    wait_ready node2
    printf X | dd of="$file" conv=notrunc status=none
    await_roll
    await_roll
    wait_until "$E2E_WAIT_SECONDS" metric_is node2 raftkv_log_damaged 0
    kill_node node2
    restart_node node2
    wait_ready
    assert_equal "$(id_of node2)" "$id"
    has_cold node2
}
