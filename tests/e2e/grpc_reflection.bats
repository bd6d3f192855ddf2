# Server reflection on the gRPC port. The tests share one node.
# shellcheck disable=SC2030,SC2031,SC2154
load helper

setup_file() {
    local from=$REPO/lib/api_grpc
    export E2E_DIR=$BATS_FILE_TMPDIR GRPC_PORT
    free_port GRPC_PORT
    start_node node1 --grpc-port "$GRPC_PORT"
    cd "$BATS_FILE_TMPDIR" || return
    protoc --python_out=. -I "$from" raftkv.proto reflection.proto
    mkdir -p protos/grpc/{health/v1,reflection/v1,reflection/v1alpha}
    cp "$from/raftkv.proto" protos
    cp "$from/health.proto" protos/grpc/health/v1
    cp "$from/reflection.proto" protos/grpc/reflection/v1
    sed 's/^package .*v1/&alpha/' "$from/reflection.proto" >protos/grpc/reflection/v1alpha/reflection.proto
    protoc -o protoc.pb -I protos protos/raftkv.proto protos/grpc/*/*/*.proto
    wait_ready node1
}

clients() { # CHECK [ARGUMENT]
    PYTHONPATH=$BATS_FILE_TMPDIR /usr/bin/python3 -B "$REPO/tests/e2e/grpc_reflect.py" "$1" "127.0.0.1:$GRPC_PORT" "${@:2}"
}

@test "every file is what protoc makes of it, and every symbol is found" {
    clients descriptors
}

@test "a client makes calls with what it has learned" {
    clients calls
}

@test "unknown names get an error response, and a malformed request ends the call" {
    clients errors
}

@test "bounds: requests wait while their client does not read" {
    clients unread "$(pid_of node1)"
}

@test "bounds: requests that have piled up do not hold up the node" {
    clients backlog
}

# bats test_tags=long
@test "bounds: requests do not wait for ever for a client that does not read" {
    clients stalled
}

@test "grpcurl lists, describes and calls" {
    PATH=$REPO/build/grpcurl/bin:$PATH
    command -v grpcurl >/dev/null || skip "no grpcurl: make deps"
    local address=127.0.0.1:$GRPC_PORT options=(-plaintext -max-time "$E2E_WAIT_SECONDS")
    run -0 grpcurl "${options[@]}" "$address" list
    assert_line raftkv.v1.RaftKVService
    run -0 grpcurl "${options[@]}" "$address" describe raftkv.v1.PutRequest
    assert_line '  optional uint64 if_version = 3;'
    grpcurl "${options[@]}" -d '{"key": "Zw==", "value": "dg=="}' "$address" raftkv.v1.RaftKVService/Put
    run -0 curl -s "$(url_of node1)/kv/g"
    assert_output --partial '"value":"v"'
}

# This test is the last, because it stops the node.
@test "a node that stops ends the calls" {
    clients stop "$(pid_of node1)"
    wait_exit node1
}
