# A restart with a shorter --election-timeout, while a leader's read lease rests on the longer one.
# shellcheck disable=SC2154
load helper
load api
load cluster

stored_is() { # NODE MILLISECONDS
    [ "$(<"$(data_dir_of "$1")/raft.timeout")" = "$2" ]
}

@test "members that restart with a shorter election timeout make no lease read stale" {
    local name others
    three_nodes --enable-faults --election-timeout 3s
    mapfile -t others < <(followers)
    put "$LEADER" color old
    post "$LEADER" /faults '{"kind":"isolate"}'
    replied 200
    # The first restart must not make the second forget the longer timeout.
    for name in "${others[@]}" "${others[@]}"; do
        kill_node "$name"
        restart_node "$name" --election-timeout 150ms
    done
    wait_until "$E2E_WAIT_SECONDS" put_color "${others[0]}"
    http GET "$LEADER" '/kv/color?consistency=lease&timeout=100ms'
    assert_not_equal "$http_status" 200
    for name in "${others[@]}"; do wait_until "$E2E_WAIT_SECONDS" stored_is "$name" 150; done
}

put_color() { # NODE
    http PUT "$1" '/kv/color?timeout=200ms' --data-binary new
    [ "$http_status" = 200 ]
}

@test "a longer election timeout is stored before the node serves, and a damaged file is replaced" {
    start_node node1
    wait_ready node1
    stop_node node1
    echo garbage >"$(data_dir_of node1)/raft.timeout"
    restart_node node1 --election-timeout 1m
    wait_ready node1
    stored_is node1 60000
    stop_node node1
    restart_node node1 --election-timeout 1s
    wait_ready node1 # the only voter has promised nothing to others
    stored_is node1 60000
}
