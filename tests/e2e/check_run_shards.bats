# raftkv-check run --shards: real clusters between which ranges move under load.
# shellcheck disable=SC2154
load helper

shards_run() {
    TMPDIR=$BATS_TEST_TMPDIR "$RAFTKV_BIN/raftkv-check" run --rate "$run_rate" "$@"
}

@test "run --shards: moves lose nothing, and leave sound data directories" {
    local report=$BATS_TEST_TMPDIR/report
    run shards_run --shards 2 --nodes 1 --faults none --workload scan --time 2s --seed 1 --report "$report"
    assert_success
    assert_line --regexp '^history +linearizable'
    assert_line --regexp '^shards +[1-9][0-9]* moves, .* 0 failed; .*; each key has one owner$'
    for node in node1 node2; do
        run "$RAFTKV_BIN/raftkv-check" data "$report/$node.raftkv"
        assert_success
        assert_output --partial 'a shard with revision'
    done
}

# bats test_tags=long
@test "run --shards: leaders crash at the steps of moves" {
    run shards_run --shards 3 --faults crash-shard --workload append --time 40s --seed 2
    assert_success
    assert_line --regexp '^crashed at +[a-z]+ [a-z]+'
}

# bats test_tags=long
@test "run --shards: locks and fences hold through moves and faults" {
    run shards_run --shards 3 --workload lock --time 20s --seed 3
    assert_success
}
