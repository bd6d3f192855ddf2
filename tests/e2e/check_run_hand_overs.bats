# raftkv-check run --moves and --switches: leaders are killed and paused during each hand-over.
# shellcheck disable=SC2154
load helper

check_run() {
    TMPDIR=$BATS_TEST_TMPDIR "$RAFTKV_BIN/raftkv-check" run "$@"
}

@test "run --moves --switches: two runs complete their hand-overs, and have one verdict" {
    cd "$BATS_TEST_TMPDIR"
    run check_run --moves 5 --switches 3 --shards 2 --seed 5 --report report --json all.json
    assert_success
    assert_line --regexp '^shards .*; each key has one owner$'
    assert_line --regexp '^hand-overs +5 of 5 moves completed under faults'
    assert_line --regexp '^hand-overs +3 of 3 switches completed under faults'
    assert_line --regexp '^overall +ok after 5 of 5 moves and 3 of 3 switches$'
    jq -e '.result == "ok" and [.runs[].hand_overs.completed] == [5, 3]' all.json
    jq -e 'all(.runs[]; any(.faults[]; .new_leader_ms) and .crashed_at != [])' all.json
    jq -e '.shards == 2 and .moves >= 5' report/moves/report.json
    [ -s report/switches/report.html ]
}
