# The only member halts at an entry that needs its damaged data, and names the way out.
# shellcheck disable=SC2016,SC2154
load helper
load api
load cluster
load etcd
load dropin
load heal

# The log is compacted, so that only the state has the value.
damage_only_member() { # VALUE
    flushed node1
    log_compacted node1 100
    stop_node node1
    overwrite "$1" "$(data_dir_of node1)"/kv.*.db
    restart_node node1
}

has_halted() { ask node1 /health | jq -e '.status == "unavailable" and any(.problems[]; test("recover --salvage"))'; }

stays_halted() {
    wait_until "$E2E_WAIT_SECONDS" has_halted
    http PUT node1 /kv/other --data-binary x
    holds '.error | .outcome == "not_applied" and .retryable == false and (.message | test("salvage.*page [0-9]+ is damaged"))'
    assert_equal "$http_status" 500
    run -70 ctl get k000001
    run -4 ctl doctor
    assert_output --regexp 'node1: .*only member.*raftkv-check recover --salvage DIR'
    refute_output --regexp 'repairing|--heal off'
}

salvaged() {
    local dir
    dir=$(data_dir_of node1)
    stop_node node1
    mv "$dir" "$dir.damaged"
    run -3 "$RAFTKV_BIN/raftkv-check" recover --salvage --write "$dir" "$dir.damaged"
    assert_line --regexp '^dropped:.*cold'
    restart_node node1
    wait_ready
    assert_equal "$(ctl get k000200)" value-200
    ctl put cold again
}

@test "a write that is the first to meet the damage has an unknown outcome, and the member halts at every start" {
    start_node node1 --scrub-interval 0 --trailing-entries 0
    wait_ready
    fill node1
    damage_only_member COLD-VALUE
    wait_ready
    http POST node1 /txn -H 'Content-Type: application/json' \
        --data-binary '{"then":[{"op":"put","key":"a","value":"1"},{"op":"get","key":"cold"}]}'
    holds '.error | .outcome == "unknown" and (.message | test("page [0-9]+ is damaged"))'
    stays_halted
    wait_until "$E2E_WAIT_SECONDS" metric_is node1 raftkv_state_damaged 1
    stop_node node1
    restart_node node1
    stays_halted
    salvaged
}

@test "the end of a lease with a damaged key halts the member, and a backup brings it back" {
    local lease dir
    start_node node1 --scrub-interval 0 --trailing-entries 0
    wait_ready
    fill node1
    put_many node1 k 201 3000 # a start reads the first and the last page
    lease=$(ctl lease grant 10m)
    ctl put --lease "$lease" k001500-leased LEASED-VALUE
    ctl backup "$BATS_TEST_TMPDIR/backup.db"
    damage_only_member LEASED-VALUE
    wait_ready
    run ! ctl lease revoke "$lease"
    assert_output --partial 'is damaged'
    stays_halted
    stop_node node1
    dir=$(data_dir_of node1)
    mv "$dir" "$dir.damaged"
    "$RAFTKV_BIN/raftkv-node" restore --data-dir "$dir" "$BATS_TEST_TMPDIR/backup.db"
    restart_node node1
    wait_ready
    assert_equal "$(ctl get k001500-leased)" LEASED-VALUE
}

@test "doctor names the salvage too if the only voter halts after its learner has been lost" {
    start_node node1 --scrub-interval 0 --trailing-entries 0
    wait_ready
    start_node learner --join "$(url_of node1)" --learner
    wait_ready learner
    stop_node learner
    fill node1
    flushed node1
    stop_node node1
    overwrite COLD-VALUE "$(data_dir_of node1)"/kv.*.db
    restart_node node1
    wait_ready node1
    http POST node1 /txn -H 'Content-Type: application/json' \
        --data-binary '{"then":[{"op":"put","key":"a","value":"1"},{"op":"get","key":"cold"}]}'
    awaited node1 'applying halted'
    run -4 ctl doctor
    assert_output --partial 'raftkv-check recover --salvage DIR'
}

@test "the only member of raftkv-etcd halts too, and its clients learn the cause" {
    start_members 1
    make_cold
    etcd_ctl_at m1 put cold <"$COLD"
    stop_node m1
    overwrite COLD-VALUE "$(data_dir_of m1)"/raftkv/kv.*.db
    restart_node m1
    wait_healthy m1
    run ! etcd_ctl_at m1 put --prev-kv cold new
    run ! etcd_ctl_at m1 get other
    assert_output --regexp 'recover --salvage.*page [0-9]+ is damaged'
    run ! etcd_ctl_at m1 endpoint health
    stop_node m1
}
