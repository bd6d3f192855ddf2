# Compressed requests on the gRPC port and on etcd's. The tests share one node, whose memory is capped.
# shellcheck disable=SC2030,SC2031,SC2154
load helper
load etcd

setup_file() {
    local size_kib
    export E2E_DIR=$BATS_FILE_TMPDIR GRPC_PORT
    free_port GRPC_PORT
    start_etcd_node node1 --grpc-port "$GRPC_PORT"
    protoc --python_out="$BATS_FILE_TMPDIR" -I "$REPO/lib/api_grpc" raftkv.proto
    wait_ready node1
    size_kib=$(awk '/^VmSize:/ { print $2 }' "/proc/$(pid_of node1)/status")
    prlimit --pid "$(pid_of node1)" --as=$(((size_kib + 900 * 1024) * 1024)) # less than one bomb stands for
}

clients() { # CHECK
    PYTHONPATH=$BATS_FILE_TMPDIR /usr/bin/python3 -B "$REPO/tests/e2e/grpc_gzip.py" "$1" "127.0.0.1:$GRPC_PORT" \
        "$(etcd_address_of node1)"
}

# Sends standard input as the one message of a call, and checks the status and a part of the response's headers.
answered() { # STATUS TEXT FLAG [ENCODING]
    local target body=$BATS_TEST_TMPDIR/body
    perl -0777 -e '$m = <STDIN>; print pack("CN", $ARGV[0], length $m), $m' "$3" >"$body"
    for target in "127.0.0.1:$GRPC_PORT/"{raftkv.v1.RaftKVService/Get,grpc.reflection.v1.ServerReflection/ServerReflectionInfo} \
        "$(etcd_address_of node1)/etcdserverpb.KV/Range"; do
        run nghttp -nv -t "$E2E_WAIT_SECONDS" -d "$body" -H 'content-type: application/grpc' ${4:+-H "grpc-encoding: $4"} \
            "http://$target"
        assert_line --regexp "grpc-status: $1\$"
        assert_output --partial "$2"
    done
}

message() { printf '\n\1k'; }

@test "unary calls are inflated" {
    clients calls
}

@test "streams are inflated, and keep their order" {
    clients streams
}

@test "the limits apply after inflation, and another compression is refused" {
    clients refusals
}

@test "encodings and flags are answered as the specification says" {
    answered 0 'grpc-accept-encoding: identity,gzip' 1 gzip < <(message | gzip)
    answered 0 'grpc-accept-encoding: identity,gzip' 0 snappy < <(message)
    answered 12 'grpc-accept-encoding: identity,gzip' 1 snappy < <(message)
    answered 13 'names no compression' 1 < <(message | gzip)
    answered 13 'names no compression' 1 identity < <(message | gzip)
    answered 13 'must be 0 or 1' 2 gzip < <(message | gzip)
}

@test "a message may have several members, but nothing else" {
    answered 0 'status: 200' 1 gzip < <(printf '\n' | gzip && printf '\1k' | gzip)
    answered 0 'status: 200' 1 gzip < <(gzip </dev/null && message | gzip && gzip </dev/null)
    answered 13 'is truncated' 1 gzip </dev/null
    answered 13 'is truncated' 1 gzip < <(message | gzip | head -c -1)
    answered 13 'incorrect data check' 1 gzip < <(message | gzip | head -c -8 && printf '1234\3\0\0\0')
    answered 13 'incorrect header check' 1 gzip < <(message | gzip && printf more)
}

@test "bounds: a bomb is refused" {
    clients bombs
    wait_ready node1
}

@test "bounds: many bombs do not hold up other calls" {
    clients flood
}

@test "bounds: streams take turns with their compressed messages" {
    clients turns
}

# This test is the last, because its reads hold their memory until the node notices that their client has gone.
# bats test_tags=long
@test "bounds: requests count with their inflated size" {
    clients accounting
}
