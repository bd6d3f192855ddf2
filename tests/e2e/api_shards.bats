#!/usr/bin/env bats
# A sharded store as gRPC and the console show it.

# shellcheck disable=SC2154 # set by http
load helper
load cluster
load ctl_jobs
load mirror

start_two() { # [FLAG…]
    local site port
    for site in a b; do
        free_port port
        grpc+=("127.0.0.1:$port")
        start_site "$site" 1 --grpc-port "$port" "$@"
    done
    wait_ready
    at a put pear 1
}

@test "gRPC has the map, forwards calls, and names the owner of a watch's keys" {
    local grpc=()
    start_two
    protoc --python_out="$BATS_TEST_TMPDIR" -I "$REPO/lib/api_grpc" raftkv.proto
    at a shard move --start m --to "$(site_urls b)"
    PYTHONPATH=$BATS_TEST_TMPDIR /usr/bin/python3 -B "$REPO/tests/e2e/grpc_shards.py" \
        "${grpc[@]}" "$(url_of b1)"
}

@test "a node fetches the map and the views of another shard for its page" {
    local grpc=() other
    start_two
    other=$(curl -sf "$(url_of b1)/shards" | field .cluster)
    http GET a1 "/debug/shards/$other/shards"
    assert_equal "$http_status" 404
    at a shard move --start m --to "$(site_urls b)"
    http GET a1 "/debug/shards/$other/shards?position=5"
    assert_equal "$(field .cluster <<<"$http_body")" "$other"
    http GET a1 "/debug/shards/$other/debug/cluster"
    jq -e '.members[0] | .name == "b1" and .view.shard_revision > 0 and .view.proposals > 0' <<<"$http_body"
    http GET a1 "/debug/shards/$other/shards?position=first"
    assert_equal "$http_status" 400
    stop_node b1
    http GET a1 "/debug/shards/$other/shards"
    assert_equal "$http_status" 503
}

# bats test_tags=long,browser
@test "the console shows a move, the shards with their borders as text, and the keys of all of them" {
    local grpc=()
    start_two --enable-faults
    visit shards a1 "$(url_of b1)"
}
