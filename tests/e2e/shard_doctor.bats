#!/usr/bin/env bats
# What raftkv-ctl doctor says about ranges that no shard claims.

load helper
load ctl_jobs
load mirror
load shard

@test "doctor names a range that its target has not opened or has dropped, at any shard" {
    local site range='claims the keys from "m" and below "x"'
    two_clusters
    start_site c 1
    wait_ready c1
    move c --start x
    crash_target
    await shard_is c '.ranges | length == 3'
    run -4 at c doctor
    assert_output --regexp "no shard that answers $range: their source .*take the keys back"
    [[ $(ask c1 /debug/doctor | jq -r '.findings[].what') == *"no shard that answers $range"* ]]
    kill_node a1
    revive b
    run -4 at c doctor
    assert_output --regexp "no shard $range: .*has not opened them.*keep the copy"
    at b shard cancel --force
    for site in b c; do
        run -4 at $site doctor
        assert_output --regexp "no shard $range: .*has dropped its copy.*start their source"
    done
    revive a
    await at c doctor
    [ "$(at c get pear)" = 2 ]
}

move_to_and_fro() {
    for _ in 1 2 3 4 5; do
        move b --start m && move a --start m || return
    done
}

@test "doctor finds nothing while ranges move" {
    two_clusters
    move b --start a --end b
    in_background moves move_to_and_fro
    until is_gone "${job:?}"; do
        at a doctor
        at b doctor
    done
    ends_with 0
}
