# Zones, the preferred zone of the leader, and read replicas.
# shellcheck disable=SC2016,SC2154 # jq's variables; shared with api.bash
load helper
load api
load cluster
load ctl_jobs
load mirror

QUICK=(--election-timeout 200ms --heartbeat-interval 20ms)

start_zoned() { # ZONE…: node1, node2 and so on
    local i list names=()
    for ((i = 1; i <= $#; i++)); do
        names+=("node$i")
        prepare_node "node$i"
        list=$list,node$i=$(url_of "node$i")
    done
    for ((i = 1; i <= $#; i++)); do
        start_node "node$i" --cluster "${list#,}" --zone "${!i}" "${QUICK[@]}"
    done
    wait_ready "${names[@]}"
}

status_holds() { # NODE FILTER
    ask "$1" /status | jq -e "$2" >/dev/null
}

leads() { [ "$(leader)" = "$1" ]; }

doctor_says() { # TEXT
    [[ $(ctl doctor) == *"$1"* ]]
}

@test "leadership moves to the preferred zone, and returns after a failure" {
    local first target zone
    start_zoned z1 z2 z3
    first=$(wait_leader)
    target=$(followers | head -n 1)
    zone=z${target#node}
    run -0 ctl leader prefer
    assert_output --partial 'no zone is preferred'
    post "$target" /leader/prefer "{\"zone\":\"$zone\"}"
    holds '.preferred_zone == $zone and ([.members[].zone] | sort) == ["z1", "z2", "z3"]' --arg zone "$zone"
    wait_until "$E2E_WAIT_SECONDS" leads "$target"
    grep -q "preferred zone.*zone=$zone to=$target" "$(log_of "$first")"
    (($(metric_of "$first" raftkv_zone_transfers_total) > 0))
    assert_equal "$(metric_of "$target" "raftkv_zone_info{zone=\"$zone\"}")" 1
    assert_equal "$(metric_of "$target" "raftkv_preferred_zone_info{zone=\"$zone\"}")" 1
    run -0 ctl leader prefer
    assert_output "$zone"
    run -0 ctl status
    assert_line --regexp "^preferred zone +$zone$"
    assert_line --regexp "^$target .* $zone$"
    wait_until "$E2E_WAIT_SECONDS" doctor_says 'nothing is wrong'
    run -0 ctl doctor
    assert_line --partial 'note: each commit waits for another zone'

    # The next leader has never had a reply from the member that is down.
    kill_node "$target"
    first=$(wait_leader)
    status_holds "$first" ".members[] | select(.name == \"$target\") | .zone == \"$zone\""
    assert_equal "$(metric_of "$first" raftkv_leader_outside_zone)" 1
    restart_node "$target"
    wait_until "$E2E_WAIT_SECONDS" leads "$target"
    run -0 ctl leader prefer --clear
    status_holds "$target" 'has("preferred_zone") | not'
}

@test "doctor reports a zone that holds the majority, and a preferred zone without a voter" {
    start_zoned east east west
    wait_until "$E2E_WAIT_SECONDS" doctor_says 'the zone east has 2 of the 3 voters, so losing that zone loses the majority'
    run -4 ctl leader prefer south
    assert_output --partial 'no voter is known to be in the zone south'
    run -0 ctl leader prefer south --force
    run -4 ctl doctor
    assert_line --partial 'the preferred zone south has no voter'
    refute_output --partial 'the zone west'
}

# bats test_tags=browser
@test "the console shows zones" {
    start_node node1 --zone east
    wait_ready node1
    ctl leader prefer east
    visit zones node1
}

@test "a read replica stays a learner through a restart and a replacement" {
    local is_learner='[.members[] | select(.name == "far") | [.role, .zone, .reachable]] == [["learner", "west", true]] and .change == null'
    start_node node1 --zone east
    wait_ready node1
    ctl put a 1
    start_node far --join "$(url_of node1)" --learner --zone west
    wait_ready far
    http PUT far /kv/b -d 2
    http GET far /kv/b
    holds '.value == "2"'
    status_holds node1 "$is_learner"
    run -4 ctl leader prefer west

    stop_node far
    ctl put c 3
    restart_node far
    wait_ready far
    wait_until "$E2E_WAIT_SECONDS" status_holds node1 "$is_learner"

    kill_node far
    rm -r "$(data_dir_of far)"
    restart_node far
    wait_until "$E2E_WAIT_SECONDS" grep -q 'member replace far far' "$(log_of far)"
    ctl member replace far far "$(url_of far)"
    wait_ready far
    wait_until "$E2E_WAIT_SECONDS" status_holds node1 "$is_learner"
    wait_until "$E2E_WAIT_SECONDS" doctor_says 'nothing is wrong'
    doctor_says 'note: all voters are in the zone east'

    http GET far /kv/c
    kill_node node1
    http GET far '/kv/c?consistency=stale'
    holds '.value == "3"'
}

@test "the preference needs a valid name, is audited, and survives a restart" {
    local body audit=$BATS_TEST_TMPDIR/audit
    run -2 "$RAFTKV_BIN/raftkv-node" --zone 'a b'
    assert_output --partial "--zone 'a b'"
    run -2 "$RAFTKV_BIN/raftkv-node" --learner
    assert_output --partial '--learner requires --join'
    start_node node1 --zone east --audit-log "$audit"
    wait_ready node1
    for body in '{}' '{"zone":""}' '{"zone":1}' '{"zone":"a b"}' '{"zone":"east","to":1}' "{\"zone\":\"$(printf %033d 0)\"}"; do
        post node1 /leader/prefer "$body"
        refused 400 bad_request
    done
    run -2 ctl leader prefer 'a"b'
    run -2 ctl leader prefer east --clear
    run -2 ctl leader --clear
    ctl leader prefer east
    stop_node node1
    assert_equal "$(jq -r 'select(.op == "prefer" and .outcome == "ok") | .zone' "$audit")" east
    restart_node node1
    wait_ready node1
    status_holds node1 '.preferred_zone == "east"'
}

@test "each cluster of a mirror has its own preference" {
    start_mirror --zone east
    at b leader prefer west --force
    at a leader prefer east
    at a put key 1
    await_copy a b
    status_holds b1 '.preferred_zone == "west"'
}
