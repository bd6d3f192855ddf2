#!/usr/bin/env bats
# Members, shards and standbys of the last release serve together with ours.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154

load helper
load ctl_jobs
load mirror
load shard

# Site a has two members of the last release and one of ours. Site b uses the latest format.
mixed_sites() {
    build_release "$LAST_RELEASE"
    NODE_PROGRAM=$old_node start_site a 3
    start_site b 1
    wait_ready a1 a2 a3 b1
    upgrade_node a1
    lease=$(at a lease grant 10m pear)
    version=$(at a put --lease "$lease" pear 0)
}

# Leaves sessions of several kinds, and writes pear at a higher version.
work() { # [SITES], if the two are not related yet
    local next
    run -3 at ab put --if-version 1 plum 1
    at "${1:-ab}" delete --prefix m
    at ab lease renew "$lease"
    next=$(at ab put --if-version "$version" --lease "$lease" pear 1)
    ((next > version))
    version=$next
}

members_agree() { "$RAFTKV_BIN/raftkv-check" replicas --endpoints "$(site_urls a)"; }

ranges_move() {
    for name in a1 a2; do
        await at a leader transfer $name
        work a
        move b --start mm
        work
        at b shard move --start mm --to "$(site_urls a)" --wait "${E2E_WAIT_SECONDS}s"
    done
    work
    members_agree
}

mirror_switches() {
    at a mirror start --to "$(site_urls b)" --wait "${E2E_WAIT_SECONDS}s"
    for name in a1 a1 a2 a2; do
        await at a leader transfer $name
        work
        at ab mirror switch
    done
    work
    members_agree
}

@test "an empty cluster with a member of 0.5.0 becomes neither a standby nor a shard" {
    local join
    build_release "$LAST_RELEASE"
    start_site a 1
    NODE_PROGRAM=$old_node start_site b 2
    wait_ready a1 b1 b2
    upgrade_node b1
    await at b leader transfer b1
    for join in 'mirror start' 'shard move --start m'; do
        # shellcheck disable=SC2086 # several words
        run -4 at a $join --to "$(url_of b1)"
        assert_output --partial 'its member b2 runs an earlier release'
        assert_equal "$(ask a1 /shards | field .revision) $(ask b2 /mirror | field .role)" '0 none'
    done
}

@test "ranges move to and from a shard with members of 0.5.0, whichever release leads it" {
    mixed_sites
    ranges_move
}

@test "a mirror switches to and from a site with members of 0.5.0, whichever release leads it" {
    mixed_sites
    mirror_switches
}
