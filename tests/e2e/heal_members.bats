# Members that are replaced without an operator: after a lost log (--heal all), and by a spare.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154
load helper
load api
load cluster
load heal

THREE='node1:voter node2:voter node3:voter'

is_replaced() { # NODE FORMER_ID
    [ "$(id_of "$1")" != "$2" ] && roster_is "$1" "$THREE" && ! ask "$1" /members | grep -q "$2"
}

replaced() {
    wait_until "$E2E_WAIT_SECONDS" is_replaced "$@"
    wait_ready "$1"
    has_cold "$1"
}

# bats test_tags=quick
@test "a wiped member has itself replaced, under load" {
    start_cluster 3 --heal all
    fill node1
    local id
    id=$(id_of node2)
    begin_load
    kill_node node2
    rm -r "$(data_dir_of node2)"
    restart_node node2
    replaced node2 "$id"
    await_acks 20
    end_load
    verify_load node2
    logged node2 "replacement accepted .*member $id"
}

@test "a member with a damaged log moves its files aside, also if no option names the others" {
    start_node node1 --heal all
    wait_ready
    start_node node2 --join "$(url_of node1)"
    wait_ready
    start_node node3 --join "$(url_of node1)"
    wait_ready
    roster_is node1 "$THREE"
    fill node1
    flushed node1
    local id dir
    id=$(id_of node1) dir=$(data_dir_of node1)
    stop_node node1
    lose_log node1
    restart_node node1
    replaced node1 "$id"
    logged node1 'log given up .*cause=.*raft.db'
    metric_is node1 raftkv_repairs_total 1
    [ -e "$dir/damaged/raft.db" ]
    [ -e "$dir/damaged/kv.1.db" ]
    same_everywhere
}

@test "two members whose old log entries are damaged start again with their ids, and without the third" {
    start_cluster 3
    fill node1
    flushed
    local name ids
    ids="$(id_of node1) $(id_of node2)"
    for name in node3 node2 node1; do stop_node "$name"; done
    for name in node1 node2; do
        damage_log "$name"
        restart_node "$name"
    done
    for name in node1 node2; do
        wait_ready "$name"
        logged "$name" 'log repaired .*are dropped.*cause=.*checksum'
        has_cold "$name"
    done
    assert_equal "$(id_of node1) $(id_of node2)" "$ids"
    put node1 later value
    restart_node node3
    wait_ready node3
    same_everywhere
}

@test "a repair leaves a state that is a symbolic link on its disk" {
    start_cluster 3
    fill node1
    flushed node2
    stop_node node2
    local dir disk=$BATS_TEST_TMPDIR/disk
    dir=$(data_dir_of node2)
    mkdir "$disk"
    mv "$dir"/kv.1.db* "$disk"
    ln -s "$disk/kv.1.db" "$dir"
    truncate -s 8192 "$disk/kv.1.db"
    restart_node node2
    repaired node2
    has_cold node2
    [[ $(readlink "$dir/kv.2.db") == "$(realpath "$disk")"/kv.1.db-state-* ]]
    [ "$dir/damaged/kv.1.db" -ef "$disk/kv.1.db" ]
}

@test "a log whose header names another program counts as damaged" {
    start_cluster 3 --heal all
    fill node1
    local id
    id=$(id_of node2)
    stop_node node2
    printf X | dd of="$(data_dir_of node2)/raft.db" bs=1 seek=68 conv=notrunc status=none
    restart_node node2
    replaced node2 "$id"
    logged node2 'log given up .*cause=.*another program'
}

@test "a damaged log stays in place until a leader confirms a majority without it" {
    start_cluster 3 --heal all
    fill node1
    local id
    id=$(id_of node2)
    stop_node node3
    ctl put only 'on node1 and node2'
    stop_node node2
    lose_log node2
    restart_node node2
    wait_until "$E2E_WAIT_SECONDS" metric_is node2 raftkv_log_damaged 1
    awaited node1 'no leader .*node2 is repairing its files'
    [ ! -e "$(data_dir_of node2)/damaged" ]
    restart_node node3
    replaced node2 "$id"
    assert_equal "$(ctl get only)" 'on node1 and node2'
}

@test "a member that still answers the leader is not replaced on condition of its silence" {
    start_cluster 3
    start_standby other
    post node1 /members/node3/replace "{\"name\":\"other\",\"url\":\"$(url_of other)\",\"if_silent\":true}"
    refused 409 conflict not_applied
    roster_is node1 "$THREE"
}

@test "a node that --cluster does not name joins, and is ready only as a voter" {
    start_cluster 3 --heal all
    fill node1
    start_node node4 --heal all --cluster "node1=$(url_of node1),node2=$(url_of node2),node3=$(url_of node3)"
    wait_ready node4
    [[ $(roster node4) == *node4:@(voter|incoming) ]]
    has_cold node4
}

@test "one of two spares replaces a silent voter, and the other remains a learner" {
    start_cluster 3
    fill node1
    start_node spare1 --join "$(url_of node1)" --spare 3s
    wait_ready
    start_node spare2 --join "$(url_of node1)" --spare 3s
    wait_ready
    roster_is node1 "$THREE spare1:learner spare2:learner"
    kill_node node3
    wait_until "$E2E_WAIT_SECONDS" eval \
        '[[ $(roster node1) == "node1:voter node2:voter "@(spare1:voter spare2:learner|spare1:learner spare2:voter) ]]'
    restart_node node3
    awaited node3 ' removed '
}

@test "a spare declines if the cluster would survive the loss of fewer zones" {
    local name list=
    for name in node1 node2 node3; do
        prepare_node "$name"
        list=$list,$name=$(url_of "$name")
    done
    for name in node1 node2 node3; do start_node "$name" --cluster "${list#,}" --zone "zone-$name"; done
    wait_ready
    start_node spare --join "$(url_of node1)" --spare 2s --zone zone-node1
    wait_ready
    kill_node node3
    awaited spare 'replacement declined .*member=node3'
    roster_is node1 "$THREE spare:learner"
    restart_node node3
    wait_ready
    kill_node node1
    wait_until "$E2E_WAIT_SECONDS" roster_is node2 'node2:voter node3:voter spare:voter'
}

@test "--spare needs --join, and --heal takes three words" {
    run -2 "$NODE_PROGRAM" --spare 1m
    assert_output --partial '--spare requires --join'
    run -2 "$NODE_PROGRAM" --heal yes
    assert_output --regexp 'off.*state.*all'
}
