# raftkv-check recover and data: the last line says whether acknowledged writes may be missing.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154,SC2317
load helper

check() { run "$RAFTKV_BIN/raftkv-check" "$@"; }

@test "recover: one member of three is no majority, however often it is given" {
    local one name
    start_cluster 3
    ctl put a 1
    for name in node1 node2 node3; do
        kill_node "$name"
    done
    one=$(data_dir_of node1)
    cp -a "$one" "$BATS_TEST_TMPDIR/copy"
    check recover --write "$BATS_TEST_TMPDIR/new" "$one" "$one" "$BATS_TEST_TMPDIR/copy"
    assert_failure 3
    "$RAFTKV_BIN/raftkv-check" data "$BATS_TEST_TMPDIR/new"
    assert_regex "${lines[-1]}" '^result: acknowledged writes may be missing after entry .* for 1 of 3 voters'
    check recover "$one" "$(data_dir_of node2)"
    assert_success
    assert_equal "${lines[-1]}" 'result: nothing is wrong'
}

@test "recover and data: a raft.db that was copied without its WAL" {
    local dir
    cd "$BATS_TEST_TMPDIR"
    start_node node1
    wait_ready
    stop_node node1
    dir=$(data_dir_of node1)
    check data "$dir"
    assert_equal "${lines[-1]}" 'result: nothing is wrong'
    mv "$dir/raft.db" .
    ln -s "$PWD/raft.db" "$dir/raft.db"
    restart_node node1
    wait_ready
    put_many node1 key 1 20
    kill_node node1
    check recover "$dir"
    assert_equal "${lines[-1]}" 'result: nothing is wrong'
    cp -rL "$dir" brought
    for command in data recover; do
        check "$command" brought
        assert_line --partial 'note: brought/raft.db-wal: missing'
        refute_output --partial 'nothing that was acknowledged is lost'
        assert_regex "${lines[-1]}" '^result: (acknowledged writes (are|may be) missing|something is wrong)'
    done
    check recover brought
    assert_output --partial 'missing: node1 (only its raft.db-wal), the only voter.'
    : >brought/raft.db-wal # as sqlite3 -readonly leaves it
    check recover brought
    assert_line --partial 'note: brought/raft.db-wal: empty'
    refute_output --partial 'nothing that was acknowledged is lost'
    assert_regex "${lines[-1]}" '^result: (acknowledged writes (are|may be) missing|something is wrong)'
}
