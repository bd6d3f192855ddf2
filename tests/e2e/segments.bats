# The segments of the log, as an operator meets them.
load helper
load cluster

# Writes COUNT values of 1 MB to the keys large1 and so on.
put_large() { # NODE COUNT
    head -c 1000000 /dev/urandom >"$BATS_TEST_TMPDIR/value"
    curl -sSf -o /dev/null -X PUT -H Expect: --data-binary @"$BATS_TEST_TMPDIR/value" \
        "$(url_of "$1")/kv/large[1-$2]?timeout=60s" >/dev/null
}

has_file() { [ -e "$(data_dir_of "$1")/$2" ]; }

# Segments are larger while syncs are slow, as on a busy machine.
write_until() { # NODE FILE
    writes_on() { has_file "$@" || ! put_large "$1" 1; }
    wait_until $((4 * E2E_WAIT_SECONDS)) writes_on "$@"
    has_file "$@"
}

@test "a follower catches up from the segments of members that were killed" {
    local behind name others
    start_cluster 3 --election-timeout 2s
    behind=$(followers | head -n 1)
    mapfile -t others < <(all_nodes | grep -vx "$behind")
    stop_node "$behind"
    put_large "${others[0]}" 20
    for name in "${others[@]}"; do
        write_until "$name" raft.db-segment-2-wal
    done
    for name in "${others[@]}"; do kill_node "$name"; done
    run -0 "$RAFTKV_BIN/raftkv-check" data "$(data_dir_of "${others[0]}")" "$(data_dir_of "${others[1]}")"
    for name in "${others[@]}" "$behind"; do restart_node "$name"; done
    wait_ready
    same_everywhere
    assert_equal "$(metric_of "$behind" raftkv_snapshots_installed_total)" 0
}

@test "compaction deletes segments" {
    start_node node1 --trailing-entries 12
    wait_ready
    put_large node1 10
    write_until node1 raft.db-segment-1
    put_many node1 small 1 1500
    wait_until "$E2E_WAIT_SECONDS" eval '! has_file node1 raft.db-segment-1'
    run ! has_file node1 raft.db-segment-1-wal
}

@test "a segment that has lost its end is named by the node and by raftkv-check, and is dropped" {
    local dir
    start_node node1
    wait_ready
    put_large node1 10
    write_until node1 raft.db-segment-1
    stop_node node1
    dir=$(data_dir_of node1)
    truncate -s 5M "$dir/raft.db-segment-1-wal"
    run -9 "$RAFTKV_BIN/raftkv-check" data "$dir"
    assert_line --regexp "^WRONG: $dir/raft.db-segment-1: table log, row [0-9]+: missing"
    run ! timeout "$E2E_WAIT_SECONDS" "$RAFTKV_BIN/raftkv-node" --node-id node1 --data-dir "$dir" --port "$(port_of node1)" --heal off
    assert_output --regexp 'raft.db-segment-1: row [0-9]+ of the log is missing'
    restart_node node1
    wait_ready
    grep -Eq 'log repaired .*raft.db-segment-1: row [0-9]+ of the log is missing' "$(log_of node1)"
}

log_version() { sqlite3 "$(data_dir_of node1)/raft.db" 'PRAGMA user_version'; }

@test "a log of version 1 becomes a segment, which the last release reads too" {
    build_release "$LAST_RELEASE"
    # shellcheck disable=SC2154 # build_release sets it
    NODE_PROGRAM=$old_node start_node node1 --data-format 3
    wait_ready
    put_large node1 10
    stop_node node1
    assert_equal "$(log_version)" 1
    start_node node1
    wait_ready
    wait_until "$E2E_WAIT_SECONDS" has_file node1 raft.db-segment-1
    put_large node1 11
    kill_node node1
    run -0 "$RAFTKV_BIN/raftkv-check" data "$(data_dir_of node1)"
    NODE_PROGRAM=$old_node start_node node1
    wait_ready
    curl -sSf "$(url_of node1)/kv/large11?raw" | cmp - "$BATS_TEST_TMPDIR/value"
    stop_node node1
    assert_equal "$(log_version)" 3
}
