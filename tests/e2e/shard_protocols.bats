#!/usr/bin/env bats
# etcd's API and gRPC in a sharded store, and the requests that shards forward to each other.
# shellcheck disable=SC2030,SC2031,SC2154

load helper
load ctl_jobs
load mirror
load etcd

move() { at a shard move --to "$(site_urls "$1")" --wait "${E2E_WAIT_SECONDS}s" "${@:2}"; }

# The node b1 owns the keys from "m" on.
two_shards() { # [FLAG_OF_A1…]
    start_etcd_node a1 "$@"
    start_etcd_node b1
    wait_ready a1 b1
    move b --start m
}

v3() { post "$(etcd_url_of "$1")" "/v3/$2" "$3"; }
revision_of() { etcd_ctl_at "$1" get "$2" -w json | field .header.revision; }

@test "etcd's API serves the keys of any one shard, and refuses what needs several" {
    local version
    two_shards
    version=$(etcd_ctl_at a1 put pear 1 -w json | field .header.revision)
    assert_equal "$(at b -o json get pear | field .version)" "$version"
    etcd_ctl_at a1 put pear 2
    assert_equal "$(etcd_ctl_at a1 get --prefix p --rev "$version" | xargs)" 'pear 1'
    run -1 etcd_ctl_at a1 get a z
    assert_output --partial 'more than one shard'
    run -1 etcd_ctl_at b1 del a z
    assert_output --partial 'more than one shard'
    run ! etcd_ctl_at a1 watch pear
    assert_output --partial 'another shard has the events'
    http POST "$(etcd_url_of a1)" /v3/election/observe -d '{"name":"cA=="}' --max-time 20
    [[ $http_body == *'another shard has the events'* ]]

    version=$(etcd_ctl_at b1 put apple 1 -w json | field .header.revision)
    etcd_ctl_at b1 compact "$(revision_of b1 pear)"
    run -1 etcd_ctl_at a1 get pear --rev $(($(revision_of b1 pear) - 2))
    assert_output --partial compacted
    etcd_ctl_at b1 get apple --rev "$version"
}

@test "a lease of etcd's API begins in the shard that grants it, and its id is unique in the store" {
    two_shards
    v3 b1 lease/grant '{"ID":77,"TTL":600}'
    etcd_ctl_at a1 put pear 1 --lease 4d
    run -1 etcd_ctl_at a1 put apple 1 --lease 4d
    assert_output --partial 'belongs to another shard'
    run -1 etcd_ctl_at b1 put apple 1 --lease 4e
    assert_output --partial 'lease not found'
    post a1 /txn '{"then":[{"op":"put","key":"a","value":""},{"op":"put","key":"b","value":"","lease":"77"}]}'
    jq -e '.error.code == "cross_shard"' <<<"$http_body"
    v3 a1 lease/grant '{"ID":77,"TTL":600}'
    [[ $http_body == *'lease already exists'* ]]
    etcd_ctl_at a1 lease keep-alive --once 4d
    etcd_ctl_at a1 lease revoke 4d
    run -1 at b get pear

    etcd_ctl_at b1 lock printer true
    v3 a1 lock/lock '{"name":"cA=="}'
    jq -e .key <<<"$http_body"
}

@test "gRPC reaches every shard, a malformed forwarded write is refused, and a retired cluster is not healthy" {
    local port
    free_port port
    two_shards --grpc-port "$port"
    protoc --python_out=. -I "$REPO/lib/api_grpc" raftkv.proto
    PYTHONPATH=. /usr/bin/python3 -B "$REPO/tests/e2e/shard_protocols.py" "127.0.0.1:$port" "$(site_urls b)"

    move a --start m
    at b shard retire --wait "${E2E_WAIT_SECONDS}s"
    ask b1 /health | jq -e '.status == "degraded" and (.writable | not)'
    http GET b1 '/readyz?primary'
    assert_equal "$http_status" 503
    http GET "$(etcd_url_of b1)" /health
    assert_equal "$http_status" 503
}

# The requests go through a follower, which knows the other shard only from them.
@test "requests that time out at a member that hangs do not lead later ones back to it" {
    local via hung others ms waiting=()
    start_site a 2
    start_site b 3
    wait_ready
    move b --start m
    via=$(site_nodes a | grep -vx "$(wait_leader a1 a2)")
    hung=$(wait_leader b1 b2 b3)
    mapfile -t others < <(site_nodes b | grep -vx "$hung")
    curl -fs -X PUT -d 1 "$(url_of "$via")/kv/pear"
    pause_node "$hung"
    for ms in 1500 1900 2300; do
        in_background "late.$ms" curl -s "$(url_of "$via")/kv/pear?timeout=${ms}ms"
        waiting+=("$job")
    done
    wait_leader "${others[@]}"
    for job in "${waiting[@]}"; do
        wait "$job"
        curl -fs "$(url_of "$via")/kv/pear?timeout=20s"
    done
}
