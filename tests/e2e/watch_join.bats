#!/usr/bin/env bats
# Watches that began at an empty cluster, and resume after it has joined another.
# shellcheck disable=SC2154 # set by the helpers

load helper
load ctl_jobs
load mirror
load shard

# Leaves in `position` where a watch of the empty cluster b continues. The first writes of a will have lower versions.
watch_empty_cluster() { # [FLAG…]
    start_site a 1 "$@"
    start_site b 1 "$@"
    wait_ready a1 b1
    curl -s -X DELETE "$(url_of b1)/kv/absent[1-20]" >/dev/null
    position=$(curl -sf "$(url_of b1)/watch?from=0" | field .next)
    at a put pear 1
}

is_void() {
    http GET b1 "/watch?start=p&from=$position&wait=0s"
    assert_equal "$http_status $(field .error.code <<<"$http_body")" '410 compacted'
    run --separate-stderr at b watch p --from "$position"
    [[ $status != 0 && $stderr == *'before this cluster joined another'* ]]
}

serves_new_watches() {
    position=$(curl -sf "$(url_of b1)/watch?start=p&from=0" | field .next)
    at b put plum 3
    assert_equal "$(curl -sf "$(url_of b1)/watch?start=p&from=$position" | field '.events[].key')" plum
}

@test "a position of an empty cluster is void once that is a standby, and after a switch" {
    watch_empty_cluster
    at a mirror start --to "$(site_urls b)"
    at a put peach 2
    is_void
    at ab mirror switch
    is_void
    serves_new_watches
}

@test "a position of an empty cluster is void once that is a shard" {
    watch_empty_cluster
    move b --start m
    is_void
    serves_new_watches
}

@test "format 6 cannot record a join, so only an upgraded cluster joins another" {
    local join
    watch_empty_cluster --data-format 6
    for join in 'mirror start' 'shard move --start m'; do
        # shellcheck disable=SC2086 # several words
        run -4 at a $join --to "$(url_of b1)"
        assert_output --partial "run 'raftkv-ctl upgrade' with its endpoints"
        assert_equal "$(ask a1 /shards | field .revision) $(ask a1 /mirror | field .role)" '0 none'
    done
    at b upgrade
    move b --start m
    is_void
    serves_new_watches
}
