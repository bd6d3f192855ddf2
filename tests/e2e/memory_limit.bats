# --memory-limit: no load takes a node beyond it, and health checks and renewals are served meanwhile.
# shellcheck disable=SC2030,SC2031,SC2154
load helper
load api

stays_within() { # LOAD [FLAG…]
    local url peak
    cd "$BATS_TEST_TMPDIR" || return
    free_port grpc_port
    free_port etcd_port
    start_node node1 --grpc-port "$grpc_port" --etcd-port "$etcd_port" --memory-limit 256MiB --log-level debug "${@:2}"
    wait_ready node1
    url=$(url_of node1)
    SANITIZED=$(! is_sanitized || echo yes) \
        /usr/bin/python3 -B "$REPO/tests/e2e/memory_limit.py" "$1" "${url##*:}" "$grpc_port" "$etcd_port" "$(log_of node1)"
    peak=$(awk '/^VmHWM/ { print int($2 / 1024) }' "/proc/$(pid_of node1)/status")
    echo "the peak is $peak MiB"
    is_sanitized || ((peak <= 256 * 115 / 100))
}

@test "every route and method" {
    stays_within every_route
}

@test "requests that wait" {
    stays_within waiting
}

@test "small messages that arrive long after their headers" {
    stays_within late_bodies
}

@test "responses that nobody reads" {
    stays_within unread
}

@test "responses that a follower passes on" {
    start_node node0 --election-timeout 5s
    wait_ready node0
    stays_within forwarded --join "$(url_of node0)" --election-timeout 5s
}

@test "watches and streams of renewals" {
    stays_within streams
}

@test "new connections for health checks, when all others are busy" {
    needs_speed "filling the memory before unfinished requests time out"
    stays_within busy_ports
}

@test "a burst of renewals, when other requests have taken all the room" {
    stays_within full_share
}

@test "a burst of renewals, when the stalled renewals of others have taken all the room" {
    stays_within stalled_renewals
}

@test "connections with unfinished headers" {
    stays_within connections
}

@test "a large range is served, and one that can never fit is told so" {
    ! is_sanitized || skip "a sanitizer also counts the pages that a buffer does not use"
    stays_within large_reads
}

@test "buffers follow the limit, and one that is too large for it is refused" {
    start_node node1 --memory-limit 640MiB --read-cache 1MiB
    wait_ready node1
    http GET node1 /metrics
    grep -x "raftkv_memory_bytes_limit $((640 << 20))" "$(body_file)"
    grep -x "raftkv_overlay_bytes_limit $((96 << 20))" "$(body_file)"
    grep -x "raftkv_read_cache_bytes_limit $((1 << 20))" "$(body_file)"
    run "$RAFTKV_BIN/raftkv-node" --data-dir "$BATS_TEST_TMPDIR/none" --memory-limit 256MiB --write-buffer 100MiB
    ((status == 2))
    [[ $output == *"--memory-limit must be at least 300MiB"* ]]
}
