# A restored directory that is started with the options of the former cluster.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154,SC2317
load helper
load api
load cluster

backed_up_cluster() {
    backup=$BATS_TEST_TMPDIR/backup.db
    start_cluster 3
    ctl put color blue
    ctl backup "$backup"
}

restore_in_place() { # NAME
    kill_node "$1"
    rm -r "$(data_dir_of "$1")"
    "$RAFTKV_BIN/raftkv-node" restore --data-dir "$(data_dir_of "$1")" "$backup"
}

refuses() { # NAME OPTION
    run -2 wait_exit "$1"
    tail -n 1 "$(log_of "$1")" | grep -F -- "raftkv-node: $2 contradicts the restored directory $(data_dir_of "$1")"
}

# A member counts as reachable for one election timeout after its last reply.
misses() { # NODE MEMBER
    ask "$1" /status | jq -e --arg name "$2" '.members[] | select(.name == $name) | .reachable == false' >/dev/null
}

well() { ctl doctor >/dev/null; }

@test "restored on every member: each refuses its old --cluster, and the steps give one cluster" {
    local name cluster
    backed_up_cluster
    cluster=node1=$(url_of node1),node2=$(url_of node2),node3=$(url_of node3)
    for name in node1 node2 node3; do
        restore_in_place "$name"
        restart_node "$name"
        refuses "$name" --cluster
    done
    grep -F -- "--join $(url_of node1)" "$(log_of node1)"
    start_node node1
    for name in node2 node3; do
        rm -r "$(data_dir_of "$name")"
        start_node "$name" --join "$(url_of node1)"
    done
    wait_until "$E2E_WAIT_SECONDS" well
    # Once it has served, the old options do no harm.
    kill_node node1
    start_node node1 --cluster "$cluster"
    wait_ready
    run -0 ctl get color
    assert_output blue
}

@test "restored on one member while the others serve: nobody is told to give up a healthy member" {
    local name
    backed_up_cluster
    run -0 restore_in_place node3
    assert_output --regexp 'If a majority .* still serves, leave .*member replace.*If the former cluster is lost.*away and keep them'
    refute_output --partial empty
    restart_node node3
    refuses node3 --cluster
    grep -F -- 'start this node with --join URL-OF-A-MEMBER' "$(log_of node3)"
    grep -F "member replace node3 node3 $(url_of node3)" "$(log_of node3)"
    ctl put color green

    # Without such an option it cannot know, until the others speak to it.
    start_node node3
    wait_until "$E2E_WAIT_SECONDS" problem_named node3 'another cluster'
    run -4 ctl --endpoints "$(url_of node3)" doctor
    assert_output --regexp 'another cluster.*this finding clears within a minute; otherwise'
    refute_output --partial 'run raftkv-ctl doctor'
    wait_until "$E2E_WAIT_SECONDS" misses node1 node3
    run -4 ctl --endpoints "$(url_of node3),$(url_of node1)" doctor
    assert_line --index 0 --regexp '^node3: the node node3 at .* belongs to a different cluster'
    assert_line --index 1 --partial 'member replace node3 node3 URL'
    assert_equal "${#lines[@]}" 2
    for name in node1 node2 node3; do
        run ! grep -i 'empty' "$(log_of "$name")"
    done

    kill_node node3
    rm -r "$(data_dir_of node3)"
    start_standby node3
    ctl member replace node3 node3 "$(url_of node3)"
    wait_until "$E2E_WAIT_SECONDS" well
    run -0 ctl --endpoints "$(url_of node3)" get color
    assert_output green
}

@test "a recovered directory refuses --join and --waiting too, also after a start that failed" {
    start_node node1
    wait_ready
    stop_node node1
    prepare_node node2
    "$RAFTKV_BIN/raftkv-check" recover --write "$(data_dir_of node2)" "$(data_dir_of node1)"
    restart_node node1
    wait_ready node1
    start_node node2 --node-id other --join "$(url_of node1)" # a refused start does not fix the name
    refuses node2 --join
    start_node node2 --port "$(port_of node1)"
    run -70 wait_exit node2
    start_node node2 --waiting
    refuses node2 --waiting
    start_node node2 --cluster "node2=$(url_of node2)"
    wait_ready node2
}

@test "copies of one restored directory are reported by doctor and by check replicas" {
    start_node node1
    wait_ready
    ctl backup "$BATS_TEST_TMPDIR/backup.db"
    backup=$BATS_TEST_TMPDIR/backup.db restore_in_place node1
    prepare_node node2
    cp -aT "$(data_dir_of node1)" "$(data_dir_of node2)"
    start_node node1
    start_node node2
    wait_ready node1 node2
    run -4 ctl doctor
    assert_line --index 0 --regexp 'node[12] and node[12] have the same member id'
    run "$RAFTKV_BIN/raftkv-check" replicas --endpoints "$(endpoints)"
    assert_output --partial 'have the same member id'
    assert_regex "${lines[-1]}" '^result: something is wrong'
}
