# raftkv-check run with the faults that a cluster must heal by itself.
# shellcheck disable=SC2154
load helper

setup() {
    cd "$BATS_TEST_TMPDIR" || return
}

# With this seed and time, there is one fault. If it damages a file, that is the state of a node that has been stopped.
one_fault() { # FAULT [OPTION…]
    run "$RAFTKV_BIN/raftkv-check" run --rate 100 --clients 3 --workload append --time 3s --seed 30 \
        --report "$1" --faults "$@"
}

healed_by() { # TEXT JSON_FIELD DIRECTORY
    assert_success
    assert_line --regexp "^repairs +healed after 1 of 1 faults, within [0-9.]+ s: $1 1$"
    assert_line --regexp '^end check +[1-9][0-9]* acknowledged, 0 lost or duplicated'
    assert_line --regexp '^replicas +3 have identical data'
    jq -e ".repairs | .faults == 1 and .healed == 1 and .$2 == 1" "$3/report.json"
}

make_unhealing_node() {
    cat >unhealing <<END
#!/usr/bin/env bash
exec "$NODE_PROGRAM" "\${@/#--heal=all/--heal=off}"
END
    chmod +x unhealing
}

@test "run: a member fetches a truncated state, and the report counts the repair" {
    one_fault truncated-file
    healed_by 'state fetched' fetched truncated-file
    assert_line --regexp ' truncated-file .*: kv.1.db cut from [0-9]+ to [0-9]+ bytes; state fetched$'
    grep -q 'state repaired' truncated-file/node?.log
}

@test "run: a wiped member has itself replaced, and a spare replaces a lost machine" {
    one_fault wipe
    healed_by 'member replaced' replaced wipe
    one_fault lost-machine
    healed_by 'spare promoted' spare lost-machine
    grep -q 'replacement accepted' lost-machine/node4.log
}

# bats test_tags=long
@test "run: a member that has diverged gets the state of the others" {
    one_fault divergence
    assert_success
    assert_line --regexp '^repairs +healed after 1 of 1 faults'
    assert_line --regexp '^replicas +3 have identical data at index 6[5-9][0-9]{3} '
}

@test "run: a node that exits instead of healing is a violation" {
    make_unhealing_node
    one_fault truncated-file --node-program ./unhealing
    assert_failure 9
    assert_line --regexp '^result +VIOLATED: node[1-3] exited unexpectedly with exit status 70$'
}

# bats test_tags=long
@test "run: a member that does not heal in time is a violation" {
    make_unhealing_node
    one_fault wipe --node-program ./unhealing
    assert_failure 9
    assert_line 'repairs        healed after 0 of 1 faults'
    assert_line --regexp '^result +VIOLATED: the cluster has not healed 30 s after the fault wipe: node[1-3] '
}
