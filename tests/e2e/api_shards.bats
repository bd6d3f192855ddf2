#!/usr/bin/env bats
# A sharded store as gRPC and the live page show it.

load helper
load cluster
load ctl_jobs
load mirror

start_two() {
    local site port
    for site in a b; do
        free_port port
        grpc+=("127.0.0.1:$port")
        start_site "$site" 1 --grpc-port "$port"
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
