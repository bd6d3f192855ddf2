#!/usr/bin/env bats
# raftkv-ctl's watches and locks while nodes fail, and its command for the upgrade.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154

load helper
load ctl_jobs

first() { # NODE: endpoints that begin with this node
    echo "$(url_of "$1"),$(endpoints | tr , '\n' | grep -vxF "$(url_of "$1")" | paste -sd,)"
}

waiters_are() { # LOCK COUNT
    [ "$(ctl -o json lease show "$(ctl -o json get "$1" | field .lease)" | field '.keys[0].waiters')" = "$2" ]
}

has_events() { # COUNT
    [ "$(grep -c put events)" -ge "$1" ]
}

queue_up() { # NAME NODE
    in_background "$1.out" raftkv-ctl --endpoints "$(first "$2")" lock job -- sh -c 'echo "$0" >>order' "$1"
}

@test "a watch, a holder and a waiter survive the death of their node, the leader" {
    local lead other holder early from i
    start_cluster 3
    lead=$(leader) other=$(followers | head -n 1)
    export RAFTKV_ENDPOINTS RAFTKV_TIMEOUT=30s
    RAFTKV_ENDPOINTS=$(first "$lead")
    from=$(raftkv-ctl put n 0)
    in_background events raftkv-ctl watch n --from "$from"
    hold job
    holder=$job
    queue_up early "$lead"
    early=$job
    await waiters_are job 1
    queue_up late "$other"
    await waiters_are job 2
    await has_events 1
    for i in {1..10}; do
        [ "$i" != 5 ] || kill_node "$lead"
        raftkv-ctl add n 1
    done
    await has_events 11
    assert_equal "$(grep put events | cut -f 4)" "$(seq 0 10)"
    [ ! -e order ]
    kill "$(<job.pid)"
    ends_with 0 "$holder"
    ends_with 0 "$early"
    ends_with 0
    assert_equal "$(<order)" $'early\nlate'
}

# bats test_tags=long
@test "a watch, a holder and a waiter leave a node that hangs, and a watch outlasts an outage" {
    local hung holder name
    start_cluster 3
    hung=$(followers | head -n 1)
    RAFTKV_ENDPOINTS=$(first "$hung")
    in_background events raftkv-ctl watch n --from "$(raftkv-ctl put n 0)"
    hold job --ttl 6s
    holder=$job
    queue_up waiter "$hung"
    await waiters_are job 1
    pause_node "$hung"
    raftkv-ctl add n 1
    await has_events 2
    [ ! -e order ]
    kill "$(<job.pid)"
    ends_with 0 "$holder"
    ends_with 0
    for name in node1 node2 node3; do
        kill_node "$name"
    done
    await grep -q 'interrupted' events
    restart_node node1
    restart_node node2
    wait_ready node1 node2
    raftkv-ctl add n 1
    await has_events 3
    assert_equal "$(grep put events | cut -f 4)" "$(seq 0 2)"
}

@test "status and doctor show the former data format until the upgrade" {
    start_node node1 --data-format 6
    wait_ready node1
    run -0 ctl status
    assert_line --regexp '^format +6$'
    run -0 ctl doctor
    assert_line --regexp '^note: .*raftkv-ctl upgrade$'
    run -0 --separate-stderr ctl upgrade
    assert_output 'the cluster uses data format 7'
    run -0 ctl upgrade
    run -0 ctl doctor
    refute_output --partial note
}
