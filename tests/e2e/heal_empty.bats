# Nodes that start with an empty or a former data directory at the address of a member.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154
load helper
load api
load cluster
load heal
load etcd
load dropin
load former

THREE='node1:voter node2:voter node3:voter'

wipe() {
    kill_node "$1"
    rm -r "$(data_dir_of "$1")"
}

grow() { # COUNT [FLAG…]: node1 has no option that names another node
    local i
    start_node node1 "${@:2}"
    wait_ready node1
    for ((i = 2; i <= $1; i++)); do
        start_node "node$i" --join "$(url_of node1)" "${@:2}"
        wait_ready "node$i"
    done
    members_settled
    ctl put order paid
    applied
}

has_order() { [[ $(ask "$1" '/kv/order?raw') == paid ]]; }
says() { [[ $(ask "$1" '/readyz?verbose') == *"$2"* ]]; }
eventually() { wait_until "$E2E_WAIT_SECONDS" "$@"; }
founded() { [ "$(grep -c 'cluster formed' "$(log_of "$1")")" = "$2" ]; }

# bats test_tags=quick
@test "an emptied founder without options waits for its replacement, because the leader calls it" {
    grow 3
    ctl leader transfer node2
    wipe node1
    restart_node node1
    eventually says node1 "member replace node1 node1 $(url_of node1)"
    ctl member replace node1 node1 "$(url_of node1)" --yes
    eventually has_order node1
    metric_is node2 raftkv_replacements_last_day 0
}

@test "an emptied leader listens until a follower calls it, with or without a majority" {
    grow 3 --election-timeout 1s
    wipe node1
    RAFTKV_TEST_BRIEF_LISTENING='' restart_node node1
    eventually says node1 'member replace node1 node1'
    founded node1 1
    kill_node node3
    eventually says node2 '[-]leader'
    wipe node1
    RAFTKV_TEST_BRIEF_LISTENING='' restart_node node1
    eventually says node1 'member replace node1 node1'
    founded node1 1
}

@test "a cluster does not call the address of a founder that it has removed" {
    start_cluster 3
    ctl member remove node1 --yes
    members_settled node2 node3
    wipe node1
    kill_node node3
    eventually says node2 '[-]leader'
    start_node node1 --heal all --election-timeout 1s # it listens for two rounds of hellos
    wait_ready node1
    run ! logged node1 'warn called'
}

# bats test_tags=full
@test "a called node names the way out when its callers have stopped" {
    grow 2
    wipe node1
    RAFTKV_TEST_BRIEF_LISTENING='' restart_node node1
    eventually says node1 'member replace node1 node1'
    kill_node node2
    eventually says node1 'Otherwise restart this node'
    stop_node node1
    restart_node node1
    wait_ready node1
}

@test "nodes that ask each other to join do not quote each other" {
    prepare_node node2
    start_node node1 --join "$(url_of node2)"
    start_node node2 --join "$(url_of node1)"
    eventually says node2 'refused: no cluster yet'
    run ! says node2 'no cluster yet: this node is asking'
}

@test "doctor finds the present members through a node whose former volume has come back" {
    start_cluster 3
    local name dir
    dir=$(data_dir_of node3)
    for name in node3 node2 node1; do
        stop_node "$name"
        mv "$(data_dir_of "$name")" "$(data_dir_of "$name").volume"
        restart_node "$name"
        eventually says "$name" "member replace $name $name"
        ctl member replace "$name" "$name" "$(url_of "$name")" --yes
        wait_ready "$name"
        members_settled node1 node2 node3
    done
    stop_node node3
    mv "$dir" "$dir.hidden"
    mv "$dir.volume" "$dir"
    restart_node node3
    wait_leader node1 node2
    eventually says node3 '[+]cluster ok'
    run -4 "$RAFTKV_BIN/raftkv-ctl" --endpoints "$(url_of node3)" doctor
    assert_line --regexp '^node3: another node answers at '
    refute_line --regexp '^node[12]: '
    refute_output --partial 'raftkv-check recover'
}

@test "emptied founders are replaced through the members that have joined them" {
    start_cluster 2 --heal all
    local name
    for name in node3 node4 node5; do
        start_node "$name" --join "$(url_of node1)"
        wait_ready "$name"
    done
    ctl put order paid
    local -A foundings # a founder may also have entered the cluster that the other has formed
    for name in node1 node2; do
        foundings[$name]=$(grep -c 'cluster formed' "$(log_of "$name")" || true)
        wipe "$name"
    done
    restart_node node1
    restart_node node2
    for name in node1 node2; do
        eventually has_order "$name"
        founded "$name" "${foundings[$name]}"
    done
    eventually metric_is node1 raftkv_replacements_last_day 2
}

@test "an emptied node whose --join names only lost nodes is replaced through its caller" {
    grow 4
    ctl member remove node1 --yes
    kill_node node1
    wipe node2
    restart_node node2 --heal all
    eventually has_order node2
}

@test "a founder gives up its empty cluster for a late call, and doctor names the recovery" {
    grow 2
    kill_node node2
    wipe node1
    restart_node node1
    wait_ready node1
    restart_node node2
    eventually says node1 'member replace node1 node1'
    logged node1 'former member kept'
    run -4 ctl --output json doctor
    assert_equal "$(field '.findings[0].cause' <<<"$output")" majority_lost
    assert_output --partial 'raftkv-check recover --write NEWDIR DIR'
    refute_output --regexp 'wait|start the members'
}

@test "a founder keeps a cluster that has taken a write before the call" {
    grow 2
    kill_node node2
    wipe node1
    restart_node node1
    wait_ready node1
    http PUT node1 /kv/other -d 1
    restart_node node2
    awaited node1 'other cluster'
    assert_equal "$(ask node1 '/kv/other?raw')" 1
    run ! logged node1 'former member kept'
}

@test "a volume that comes back replaces its successor and keeps its files, until the limit" {
    start_cluster 3 --heal all --heal-limit 2
    ctl put order paid
    local dir id
    dir=$(data_dir_of node3) id=$(id_of node3)
    stop_node node3
    mv "$dir" "$dir.volume"
    restart_node node3
    wait_ready node3
    members_settled node1 node2 node3
    stop_node node3
    mv "$dir" "$dir.hidden"
    mv "$dir.volume" "$dir"
    restart_node node3
    eventually has_order node3
    members_settled node1 node2 node3
    run "$RAFTKV_BIN/raftkv-check" recover "$dir/former.$id".*
    assert_output --partial ', 1 keys, '
    eventually metric_is node3 raftkv_replacements_last_day 2
    wait_ready
    run -0 ctl doctor
    assert_line --regexp '^note: .*\(node3 2 times\)'

    wipe node3
    kill_node node1
    kill_node node2
    restart_node node1
    restart_node node2
    restart_node node3
    eventually metric_is node3 raftkv_repairs_stopped 1
    eventually says node3 'member replace node3 node3'
    ctl member replace node3 node3 "$(url_of node3)" --yes
    eventually has_order node3
}

@test "an emptied node whose place a spare has taken waits, and one that was removed joins" {
    start_cluster 3 --heal all
    start_node spare --join "$(url_of node1)" --spare 2s
    wait_ready spare
    wipe node3
    eventually roster_is node1 'node1:voter node2:voter spare:voter'
    restart_node node3
    eventually says node3 "member add node3 $(url_of node3)"
    roster_is node1 'node1:voter node2:voter spare:voter'

    # An operator's request is not refused for good because the node's own is in flight.
    local port
    free_port port
    disguise asking unattended "$port" "$(port_of node3)"
    post node1 /members "{\"name\": \"node3\", \"url\": \"http://127.0.0.1:$port\"}"
    replied 409
    holds '.error.retryable and (.error.message | test("has replaced the member node3"))'

    ctl member add node3 "$(url_of node3)"
    members_settled node1 node2 node3 spare
    ctl member remove node2 --yes
    wipe node2
    restart_node node2
    eventually roster_is node1 "$THREE spare:voter"
}

@test "an emptied founder of raftkv-etcd exits, because the leader calls it" {
    start_members 1
    local name listed=(m1)
    for name in m2 m3; do
        eventually etcd_ctl_at m1 member add "$name" --peer-urls="$(peer_url_of "$name")"
        listed+=("$name")
        start_member "$name" --initial-cluster="$(initial_cluster "${listed[@]}")" --initial-cluster-state=existing
        wait_healthy "$name"
    done
    members_settled m1 m2 m3
    wipe m1
    wait_leader m2 m3
    restart_node m1 --heartbeat-interval=500 --election-timeout=2500
    run ! wait_exit m1
    logged m1 'has already run with another data directory'
    founded m1 1
}

@test "members of the last release keep an emptied founder from bootstrapping, and replace it" {
    build_release "$LAST_RELEASE"
    NODE_PROGRAM=$old_node grow 3
    upgrade_node node1
    wipe node1
    restart_node node1 --heal all
    eventually has_order node1
    founded node1 1
}
