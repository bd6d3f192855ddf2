# Requests that would take much time or memory to decode.
# shellcheck disable=SC2030,SC2031,SC2154
load helper
load api

setup() {
    cd "$BATS_TEST_TMPDIR" || return
    free_port etcd_port
    start_node node1 --etcd-port "$etcd_port"
    wait_ready node1
}

costly() { # CHECK
    protoc --python_out=. -I "$REPO/lib/api_grpc" raftkv.proto
    PYTHONPATH=. /usr/bin/python3 -B "$REPO/tests/e2e/costly.py" "$1" "127.0.0.1:$etcd_port" "$(pid_of node1)"
}

@test "no route builds a tree from a large document" {
    local route
    perl -e 'print q({"a":[), "{}," x 40000, "{}]}"' >body
    for route in POST:/leases/1/renew POST:/kv/a?add=1 PUT:/users/a/roles/b; do
        http "${route%%:*}" node1 "${route#*:}" --json @body
        refused 413 too_large not_applied
    done
    http POST node1 /shards/adopt --json @body
    holds '.error.message | contains("at most 32768 values")'
}

@test "large gRPC messages are decoded in turns" {
    costly turns
}

@test "a stream keeps no memory for a message that it has delivered" {
    ! is_sanitized || skip "a sanitizer keeps freed memory"
    costly rest
}
