#!/usr/bin/env bats
# The requests that a node forwards to another shard: their arguments, and the choice of a member there.
# shellcheck disable=SC2016

load helper
load ctl_jobs
load mirror
load shard

@test "a wait above the limit is refused by every shard, also one that would overflow a deadline" {
    two_clusters
    move b --start m
    for wait in 600001ms 18446744073709552ms; do
        for name in a1 b1; do
            run -0 curl -s -X PUT -H 'If-None-Match: *' -d holder "$(url_of $name)/kv/quince?ttl=1m&wait=$wait"
            assert_output --regexp 'bad_request.*10m'
        done
    done
    run -1 at ab get quince
}

@test "a node stops forwarding to a member that has left the other shard before a move" {
    start_site a 2 --election-timeout 3s
    start_site b 3
    wait_ready a1 a2 b1 b2 b3
    move b --start m
    # Unlike the leader, a follower learns the other shard's leader only from the requests that it forwards.
    follower=$(at a leader | tr 12 21)
    former=$(at b leader)
    curl -sf -X PUT -d 1 "$(url_of "$follower")/kv/pear"
    at b member remove "$former"
    await eval 'curl -sf "$(url_of "$former")/node" | jq -e ".leader == null"'
    move b --start f --end g
    await eval 'curl -sf "$(url_of "$follower")/shards" | jq -e "any(.ranges[]; .start == \"f\")"'
    curl -sS --fail-with-body -X PUT -d 2 "$(url_of "$follower")/kv/fig"
}

@test "a node keeps forwarding stale reads to the last member of a shard that answers" {
    start_site a 2 --election-timeout 3s
    start_site b 3
    wait_ready a1 a2 b1 b2 b3
    move b --start m
    follower=$(at a leader | tr 12 21)
    survivor=$(at b leader)
    curl -sf -X PUT -d 1 "$(url_of "$follower")/kv/pear"
    for name in b1 b2 b3; do [ $name = "$survivor" ] || pause_node $name; done
    await eval 'curl -sf "$(url_of "$survivor")/node" | jq -e ".leader == null"'
    url="$(url_of "$follower")/kv/pear?consistency=stale"
    await curl -sf "$url"
    for _ in 1 2 3; do
        curl -sS --fail-with-body "$url"
    done
}

@test "a shard records its new member although no other shard answers" {
    two_clusters
    move b --start m
    kill_node b1
    start_node a2 --join "$(url_of a1)"
    await eval 'curl -sf "$(url_of a1)/shards" | grep -qF "$(url_of a2)"'
}
