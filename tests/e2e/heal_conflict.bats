# A member that has committed entries which the cluster has lost keeps them, whatever the others send.
# shellcheck disable=SC2030,SC2031,SC2154
load helper
load api
load cluster
load heal

# node1 and node2 are put back from copies of the stopped cluster, and so usually repeat its next term. node3 is down, and
# alone has the keys paid000001 to paid000050.
roll_back_majority() { # [FLAG…]
    local name term
    start_cluster 3 "$@"
    for name in node1 node2 node3; do kill_node $name; done
    for name in node1 node2; do cp -a "$(data_dir_of $name)" "$BATS_TEST_TMPDIR/$name.copy"; done
    for name in node1 node2 node3; do restart_node $name; done
    wait_ready
    put_many node3 paid 1 50
    flushed node3
    term=$(term_of node3)
    wait_until "$E2E_WAIT_SECONDS" grep -Eqs ":$(printf %x "$term"):[0-9a-f]{2,}:[0-9a-f]+:[0-9a-f]+$" "$(data_dir_of node3)/raft.terms"
    for name in node3 node1 node2; do kill_node $name; done
    for name in node1 node2; do
        rm -r "$(data_dir_of $name)"
        mv "$BATS_TEST_TMPDIR/$name.copy" "$(data_dir_of $name)"
    done
    restart_majority
    while (($(term_of node1) < term)); do restart_majority; done # or node3 would become their leader
}

restart_majority() {
    local name
    for name in node1 node2; do
        if node_runs $name; then stop_node $name; fi
        restart_node $name
    done
    wait_ready node1 node2
}

keeps_writes() {
    wait_until "$E2E_WAIT_SECONDS" metric_is node3 raftkv_commit_conflict 1
    assert_equal "$(ask node3 '/kv?prefix=paid&consistency=stale&fenced' | jq '.items | length')" 50
    run ! logged node3 'repairing|snapshot installed|state diverged'
}

@test "a member keeps the writes that a rolled-back majority has lost, and doctor's commands save them and go on" {
    roll_back_majority --heal all
    restart_node node3
    keeps_writes
    logged node3 'commit conflict .*the leader lacks entries'
    wait_until "$E2E_WAIT_SECONDS" problem_named "$(leader)" 'the cluster has lost acknowledged writes'

    # It needs no leader to remember that, and no damage makes it take another state.
    kill_node node3
    cp -a "$(data_dir_of node3)" "$BATS_TEST_TMPDIR/intact"
    shred -n 1 "$(data_dir_of node3)/kv.1.db"
    restart_node node3
    run -70 wait_exit node3
    logged node3 'so it is not repaired; keep its data directory'
    rm -r "$(data_dir_of node3)"
    mv "$BATS_TEST_TMPDIR/intact" "$(data_dir_of node3)"
    restart_node node3
    keeps_writes

    run -4 ctl doctor
    assert_line --regexp '^node3: .*the cluster has lost acknowledged writes'
    assert_output --partial 'raftkv-check recover --write NEWDIR DIR'
    assert_output --partial 'raftkv-ctl member replace node3 node3'
    refute_output --regexp 'nothing is lost|fetches theirs|repairs itself'
    stop_node node3
    mv "$(data_dir_of node3)" "$BATS_TEST_TMPDIR/kept"
    restart_node node3 --heal off
    wait_until "$E2E_WAIT_SECONDS" ask node3 /livez
    ctl member replace node3 node3 "$(url_of node3)" --yes
    wait_ready
    mkdir -p "$(dirname "$(data_dir_of saved)")"
    run -3 "$RAFTKV_BIN/raftkv-check" recover --write "$(data_dir_of saved)" "$BATS_TEST_TMPDIR/kept"
    start_node saved
    wait_ready saved
    assert_equal "$("$RAFTKV_BIN/raftkv-ctl" --endpoints "$(url_of saved)" dump | grep -c paid)" 50
}

@test "such a member takes neither a snapshot nor a repair, after the majority has compacted its log and restarted" {
    roll_back_majority --trailing-entries 10
    put_many node1 other 1 300
    log_compacted node1 200
    log_compacted node2 200
    restart_majority
    restart_node node3
    keeps_writes
    wait_until "$E2E_WAIT_SECONDS" problem_named "$(leader)" 'the cluster has lost acknowledged writes'
    run -4 ctl doctor
    refute_output --partial 'it is catching up'

    # Without its record and its state, the log is what is left of those writes.
    kill_node node3
    rm "$(data_dir_of node3)"/{raftkv.repairs,kv.1.db-sums}
    shred -n 1 "$(data_dir_of node3)/kv.1.db"
    restart_node node3
    run -70 wait_exit node3
    logged node3 'commit conflict .*node[12] lacks entries'
    run ! logged node3 'state fetched'
    grep -q paid000050 "$(data_dir_of node3)"/raft.db*
}

# bats test_tags=full
@test "a member with a commit conflict drops no damaged entry, although its state has it" {
    roll_back_majority
    restart_node node3
    keeps_writes
    stop_node --now node3
    overwrite paid000001 "$(data_dir_of node3)"/raft.db*
    restart_node node3
    run -70 wait_exit node3
    run ! logged node3 'log repaired'
    grep -q paid000050 "$(data_dir_of node3)"/raft.db*
}
