#!/usr/bin/env bats
# Watches that began at an empty cluster, and resume after it has joined another.
# shellcheck disable=SC2154 # set by the helpers

load helper
load ctl_jobs
load mirror
load shard

# Leaves in `position` where a watch of the empty cluster b continues. The first writes of a will have lower versions.
watch_empty_cluster() {
    start_site a 1
    start_site b 1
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

@test "in format 6, which cannot record a join, a cluster serves watches from its first key on" {
    start_site b 1 --data-format 6
    wait_ready b1
    http GET b1 '/watch?from=0'
    assert_equal "$(field .error.code <<<"$http_body")" upgrade_pending
    [[ $http_body == *'raftkv-ctl upgrade'* ]]
    # The version of a read also serves for the first write of a session.
    http GET b1 /kv/pear
    http PUT b1 /kv/pear -d 1 -H 'RaftKV-Client: c' -H 'RaftKV-Seq: 1' -H "RaftKV-Since: $(http_header RaftKV-Index)"
    assert_equal "$http_status" 200
    serves_new_watches
}

@test "in format 6, a watch that continues a read of an empty cluster misses nothing after a join" {
    start_site a 1 --data-format 6
    start_site b 1 --data-format 6
    wait_ready a1 b1
    curl -s -X DELETE "$(url_of b1)/kv/absent[1-40]" >/dev/null
    position=$(curl -sf "$(url_of b1)/kv?start=p&at=now" | field '.index + 1')
    assert_equal "$(curl -sf "$(url_of b1)/kv?start=p&count" | field '.index + 1')" "$position"
    http GET b1 /kv/pear
    assert_equal "$http_status $(($(http_header RaftKV-Index) + 1))" "404 $position"
    http POST b1 /txn -H 'Content-Type: application/json' -d '{"then": [{"op": "get", "key": "pear"}]}'
    assert_equal "$(field '.version + 1' <<<"$http_body")" "$position"
    at a put pear 1
    move b --start m
    curl -s -X DELETE "$(url_of a1)/kv/absent[1-40]" >/dev/null
    at a put plum 2
    run -0 --separate-stderr at b watch p --from "$position" --limit 1
    assert_output --partial pear
}
