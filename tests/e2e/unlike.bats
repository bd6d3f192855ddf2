# Members whose options differ, and members that do not take what their leader sends: what a leader has accepted reaches
# everybody who can have it, and who does not take it is named.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154,SC2317
load helper
load api
load cluster

# node1 takes larger values than the others, and leads. Large writes take a busy disk long: no reason to elect another.
generous_leader() {
    local name list=
    for name in node1 node2 node3; do
        prepare_node "$name"
        list=$list,$name=$(url_of "$name")
    done
    start_node node1 --cluster "${list#,}" --election-timeout 5s --max-value-size 16MiB
    start_node node2 --cluster "${list#,}" --election-timeout 5s
    start_node node3 --cluster "${list#,}" --election-timeout 5s
    wait_ready
    wait_until "$E2E_WAIT_SECONDS" handed_over "$(leader)" '{"to":"node1"}'
}

@test "a value that the leader takes reaches members that would not take it from a client" {
    local value=$BATS_TEST_TMPDIR/value
    generous_leader
    head -c $((6 << 20)) /dev/urandom >"$value"
    http PUT node2 /kv/large --data-binary "@$value"
    refused 413 too_large not_applied
    http PUT node1 '/kv/large?timeout=30s' --data-binary "@$value"
    replied 200
    http PUT node2 /kv/small --data-binary x
    replied 200
    same_everywhere
    http GET node3 '/kv/large?raw&timeout=30s'
    replied 200
    cmp "$value" "$(body_file)"
    # One that comes now, too.
    start_node node4 --join "$(url_of node2)" --election-timeout 5s
    wait_until "$E2E_WAIT_SECONDS" role_is node4 voter
    same_everywhere
}

no_problem() { # NODE
    http GET "$1" /health
    holds '.problems == [] and .status == "ok"' 2>/dev/null
}

silent_for() { # NAME MILLISECONDS
    http GET "$LEADER" /members
    holds '.members[] | select(.name == $name) | .last_contact_ms >= $ms' --arg name "$1" --argjson ms "$2" 2>/dev/null
}

lines_of() { # NODE TEXT
    grep -c "$2" "$(log_of "$1")" || true
}

@test "a member that does not take what its leader sends is named in the leader's log and in /health" {
    local gone
    start_cluster 3
    find_roles
    gone=$FOLLOWER
    wait_until "$E2E_WAIT_SECONDS" no_problem "$LEADER"
    kill_node "$gone"
    # Somebody else answers at its address.
    mkdir "$(node_dir stranger)"
    cp "$(node_dir "$gone")/port" "$(node_dir stranger)/port"
    start_node stranger
    wait_until "$E2E_WAIT_SECONDS" problem_named "$LEADER" "$gone rejects the leader's log entries"
    problem_named "$LEADER" "(stranger), not "
    holds '.status == "degraded" and .ready and .fault_tolerance == 0'
    put "$LEADER" a x
    wait_until "$E2E_WAIT_SECONDS" silent_for "$gone" 1000 # with 20 heartbeats a second
    [ "$(lines_of "$LEADER" 'append refused')" -eq 1 ]
    kill_node stranger
    restart_node "$gone"
    wait_until "$E2E_WAIT_SECONDS" no_problem "$LEADER"
    [ "$(lines_of "$LEADER" 'append taken')" -eq 1 ]
}

@test "a message of a peer that is too large or malformed is named where it was refused" {
    start_node node1
    wait_ready
    no_problem node1
    json_post node1 /raft/message '{"v":1}'
    refused 400 bad_request
    problem_named node1 "this node refused a message from a peer: "
    holds '.status == "ok"' # whoever reaches the port can send one
    # Its --max-value-size does not bound them, but what a message may be at most.
    head -c $((16 << 20)) /dev/zero >"$BATS_TEST_TMPDIR/large"
    http POST node1 /raft/message -H 'Content-Type: application/json' --data-binary "@$BATS_TEST_TMPDIR/large"
    refused 400 bad_request
    head -c $((33 << 20)) /dev/zero >"$BATS_TEST_TMPDIR/large"
    http POST node1 /raft/message -H 'Content-Type: application/json' --data-binary "@$BATS_TEST_TMPDIR/large"
    refused 413 too_large
    problem_named node1 "from a peer: the body is too large"
    for _ in {1..20}; do
        json_post node1 /raft/message '{"v":1}'
    done
    [ "$(lines_of node1 'peer refused')" -le 3 ]
}

@test "a member is reached by the name that the cluster knows it by, whatever it is started with later" {
    local name list=
    for name in node1 node2 node3; do
        prepare_node "$name"
        list=$list,$name=http://$name.localhost:$(port_of "$name")
    done
    for name in node1 node2 node3; do
        start_node "$name" --cluster "${list#,}" --advertise "http://$name.localhost:$(port_of "$name")"
    done
    wait_ready
    find_roles
    kill_node "$FOLLOWER"
    start_node "$FOLLOWER" # with neither --cluster nor --advertise
    put "$LEADER" a x
    wait_ready "$FOLLOWER"
    same_everywhere
    # A page that calls itself otherwise is still refused.
    http GET "$FOLLOWER" /status -H 'Host: elsewhere.localhost'
    refused 403 forbidden
}
