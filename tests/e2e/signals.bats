#!/usr/bin/env bats
# Readiness, the fault tolerance and doctor tell the truth about slow and partial faults, and a slow leader hands over.
# shellcheck disable=SC2016,SC2030,SC2031,SC2034,SC2153,SC2154
load helper
load api
load cluster
load etcd
load ctl_jobs
load mirror
load narrow

health_says() { # NODE CONDITION [JQ_ARGUMENT…]
    http GET "$1" /health && jq -e "${@:3}" "$2" <<<"$http_body" >/dev/null
}

inject() { # NODE FAULT
    post "$1" /faults "$2"
    replied 200
}

status_revision() { # PORT
    curl -s --max-time 10 -d '{}' "http://127.0.0.1:$1/v3/maintenance/status" | field '.header.revision // "none"'
}

@test "a restarted member is neither ready nor counted until it has caught up" {
    local leader late port version
    start_narrow_site a 3 --election-timeout 2s
    leader=$(wait_leader) late=$(followers | head -n 1)
    stop_node "$late"
    put_random "$leader" large 900000
    version=$(the .version)
    limit_rate 30000
    free_port port
    restart_node "$late" --etcd-port "$port"
    await health_says "$late" '.causes[0].cause == "catching_up" and (.ready | not)'
    await health_says "$leader" '.fault_tolerance == 0 and any(.causes[]; . == {cause: "member_lags", member: $m})' --arg m "$late"
    run -4 ctl doctor --wait 0s
    assert_line --partial "$late: this node has not caught up"
    assert_line --partial 'it is not safe to stop a member'

    in_background revision status_revision "$port"
    rm rate
    ends_with 0
    assert [ "$(cat revision)" -ge "$version" ]
    ctl doctor --wait 30s
    stop_node "$leader"
    await put_answers "$late" 200
}

@test "a broken link between the followers is named, and costs the fault tolerance" {
    local first second name
    three_nodes --enable-faults
    first=$(followers | head -n 1) second=$(followers | tail -n 1)
    await health_says "$LEADER" '[.timings.members[].slow, (.timings.links[] | .state, .round_trip_us > 0)] == [[], [], [], "ok", true, "ok", true, "ok", true]'
    inject "$first" "{\"kind\":\"drop\",\"peer\":\"$second\"}"
    for name in node1 node2 node3; do
        await health_says "$name" '.status == "degraded" and .ready and .fault_tolerance == 0 and .causes == [{cause: "link_down"}]'
    done
    assert_equal "$(metric_of "$second" "raftkv_link_up{peer=\"$first\"}")" 0
    run -4 ctl doctor --wait 0s
    assert_line --regexp "^cluster: the link between ($first and $second|$second and $first) is down"
    http DELETE "$first" /faults
    run -0 ctl doctor --wait 30s
}

# bats test_tags=full
@test "doctor --wait counts a link only when it has been measured, and only if votes would cross it in time" {
    local first second
    three_nodes --enable-faults --election-timeout 1s
    first=$(followers | head -n 1) second=$(followers | tail -n 1)
    inject "$first" "{\"kind\":\"delay\",\"peer\":\"$second\",\"delay_ms\":1200}"
    stop_node "$second"
    await health_says "$first" 'any(.timings.links[]; .state == "down")'
    restart_node "$second"
    wait_ready
    inject "$second" "{\"kind\":\"delay\",\"peer\":\"$first\",\"delay_ms\":1200}"
    run -4 ctl doctor --wait 0s
    await health_says "$LEADER" '.fault_tolerance == 0 and .causes == [{cause: "link_slow"}]'
}

@test "--timeout covers a starting cluster in the commands that ask each node" {
    local command jobs=()
    prepare_node node1
    for command in health node doctor 'backup file.db' 'shard list'; do
        # shellcheck disable=SC2086 # a command has several words
        in_background "report.${#jobs[@]}" ctl --endpoints "$(url_of node1)" --timeout 60s $command
        jobs+=("$job")
    done
    start_node node1
    for job in "${jobs[@]}"; do ends_with 0 "$job"; done
}

@test "doctor --wait waits for a node that is starting, and overlooks what a restart is to cure" {
    prepare_node node1
    in_background report ctl --endpoints "$(url_of node1)" doctor --wait 30s
    start_node node1
    ends_with 0
    stop_node node1
    rm -r "$(data_dir_of node1)"
    three_nodes
    stop_node "$FOLLOWER"
    run -4 ctl doctor --wait 0s
    restart_node "$FOLLOWER" --election-timeout 3s
    run -0 ctl doctor --wait 30s
    assert_output --partial 'the election timeouts differ'
}

slow_down_links() { # NODE
    local name
    inject "$1" '{"kind":"delay","peer":"*","delay_ms":100}'
    for name in $(all_nodes); do
        [ "$name" = "$1" ] || inject "$name" "{\"kind\":\"delay\",\"peer\":\"$1\",\"delay_ms\":100}"
    done
}

# bats test_tags=full
@test "a leader with slow links is named, and hands over once" {
    three_nodes --enable-faults --election-timeout 1s
    local term
    term=$(term_of "$LEADER")
    slow_down_links "$LEADER"
    await health_says "$FOLLOWER" '.warning_causes == [{cause: "member_links_slow", member: $m}]' --arg m "$LEADER"
    # Each member judges from the measurements that have reached it, so the leader may do so later.
    knows_its_links_are_slow() { [ "$(metric_of "$1" 'raftkv_slow{resource="links"}')" = 1 ]; }
    await knows_its_links_are_slow "$LEADER"
    await other_leads "$LEADER"
    run -0 ctl doctor --wait 30s
    assert_line --regexp "^note: the network of $LEADER is slow: .* takes 1.. ms, against "
    run -0 ctl -o json doctor --wait 30s
    jq -e --arg m "$LEADER" 'any(.note_causes[]; . == {cause: "member_links_slow", member: $m})' <<<"$output"
    assert_equal "$(term_of "$FOLLOWER")" $((term + 1))
    assert_equal "$(metric_of "$LEADER" raftkv_slow_hand_overs_total)" 1
    grep 'leadership handed over.*a commit takes 1.. ms' "$(log_of "$LEADER")"
}

# bats test_tags=full
@test "with --hand-over off, a slow leader stays" {
    three_nodes --enable-faults --election-timeout 1s --hand-over off
    slow_down_links "$LEADER"
    await health_says "$LEADER" '.warning_causes[0].cause == "member_links_slow"'
    run ! wait_until 14 other_leads "$LEADER"
}

# bats test_tags=full
@test "members of the last release answer probes, and count while they keep up" {
    build_release "$LAST_RELEASE"
    NODE_PROGRAM=$old_node three_nodes --enable-faults
    upgrade_node "$FOLLOWER"
    run -0 ctl doctor --wait 30s
    inject "$FOLLOWER" "{\"kind\":\"drop\",\"peer\":\"$(followers | grep -vx "$FOLLOWER")\"}"
    await health_says "$FOLLOWER" '.fault_tolerance == 0'
    run -4 ctl doctor --wait 0s
    assert_line --regexp '^cluster: the link between .* is down'
    http DELETE "$FOLLOWER" /faults
    run -0 ctl doctor --wait 30s
    await ctl leader transfer "$FOLLOWER"
    await health_says "$FOLLOWER" '.status == "ok" and .fault_tolerance == 1 and (.timings.members | length) == 3 and
        [.timings.links[] | .round_trip_us > 0] == [true, true, true]'
}
