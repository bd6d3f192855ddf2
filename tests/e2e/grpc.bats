# gRPC as clients speak it that nobody here wrote: python3-grpcio, nghttp, h2load.
# shellcheck disable=SC2030,SC2031,SC2154
load helper

setup() {
    options=()
    protoc --python_out="$BATS_TEST_TMPDIR" -I "$REPO/lib/api_grpc" raftkv.proto
}

start_speaking() { # NAME…: a cluster of them with $options, and $between between them; sets grpc, the addresses
    local name port list=
    local -A url
    grpc=()
    for name; do
        prepare_node "$name"
        port=$(port_of "$name")
        if [ -n "${between:-}" ]; then
            free_port port
            /usr/bin/python3 -B "$REPO/tests/e2e/between.py" "$between" "$port" "$(port_of "$name")" 3>&- 4>&- &
            echo $! >>"$BATS_TEST_TMPDIR/scripted.pids"
        fi
        url[$name]=http://127.0.0.1:$port
        list=$list,$name=${url[$name]}
    done
    for name; do
        free_port port
        start_node "$name" --grpc-port "$port" --advertise "${url[$name]}" --cluster "${list#,}" "${options[@]}"
        grpc+=("127.0.0.1:$port")
    done
    wait_ready "$@"
}

grpc_calls() { # WHAT ADDRESS…
    PYTHONPATH=$BATS_TEST_TMPDIR /usr/bin/python3 -B "$REPO/tests/e2e/grpc_calls.py" "$@"
}

# bats test_tags=quick
@test "all calls, their conditions, sessions, pages and errors" {
    start_speaking node1
    grpc_calls calls "${grpc[0]}"
}

@test "a refused or malformed call fails alone" {
    start_speaking node1
    grpc_calls alone "${grpc[0]}"
}

grpc_coordination() { # WHAT ARGUMENT…
    PYTHONPATH=$BATS_TEST_TMPDIR /usr/bin/python3 -B "$REPO/tests/e2e/grpc_coordination.py" "$@"
}

# bats test_tags=quick
@test "transactions, past versions, leases, locks, fences, watches and indexes, through every member" {
    start_speaking node1 node2
    grpc_coordination coordination "${grpc[@]}"
    grpc_coordination indexes "${grpc[1]}"
}

@test "bounds: a watch splits large versions, waits for its reader, and ends when it is cancelled" {
    start_speaking node1
    grpc_coordination flow "${grpc[0]}" "$(url_of node1)" "$(pid_of node1)"
    wait_exit node1
}

@test "bounds: a transaction whose response finds no room is applied once" {
    start_speaking node1
    grpc_coordination no_room "${grpc[0]}"
}

@test "the example of raftkv-grpc(7)" {
    start_speaking node1
    cd "$BATS_TEST_TMPDIR"
    protoc --grpc_python_out=. --plugin=protoc-gen-grpc_python="$(command -v grpc_python_plugin)" -I "$REPO/lib/api_grpc" \
        raftkv.proto
    # shellcheck disable=SC2016 # the backticks are those of Markdown
    sed -n '/^```python$/,/^```$/p' "$REPO/man/raftkv-grpc.7.md" | sed "/^\`\`\`/d; s/localhost:5051/${grpc[0]}/" >example.py
    run /usr/bin/python3 -B example.py
    assert_output $'PUT lock\nPUT runs\nDELETE lock'
}

@test "the status has zones" {
    RAFTKV_ZONE=east start_speaking node1
    ctl leader prefer east
    grpc_calls zones "${grpc[0]}"
}

@test "values up to the limit, and what is larger is refused" {
    start_speaking node1
    grpc_calls large "${grpc[0]}"
}

@test "500 calls at once on one connection" {
    start_speaking node1
    grpc_calls together "${grpc[0]}"
}

@test "deadlines and metadata" {
    start_speaking node1
    grpc_calls deadlines "${grpc[0]}"
}

@test "a write that is sent to every member is applied once" {
    start_speaking node1 node2 node3
    grpc_calls repeated "${grpc[@]}"
}

@test "a forwarded write whose reply cannot be read has an unknown outcome" {
    between='replace:(garbled|precondition_failed)":x' start_speaking node1 node2
    grpc_calls garbled alone "${grpc[@]}"
}

@test "so has a write whose result is not in the reply to its bundle" {
    between='replace:(octet-stream[\s\S]*?\r\n\r\n)\x00:\g<1>x' start_speaking node1 node2
    grpc_calls garbled bundled "${grpc[@]}"
}

@test "bounds: an iteration copies 16 MiB from the read cache, however many reads are due" {
    start_speaking node1
    grpc_calls burst "${grpc[0]}"
    run curl -s "$(url_of node1)/metrics"
    assert_line 'raftkv_read_cache_hits_total 168'
}

@test "bounds: resets of calls that have ended do not count" {
    start_speaking node1
    grpc_calls resets "${grpc[0]}"
}

@test "bounds: a client whose calls are cut short by the thousand is sent away" {
    start_speaking node1
    grpc_calls cut_short "${grpc[0]}"
}

@test "bounds: large requests that stand still leave room for small ones" {
    start_speaking node1
    grpc_calls stalled "${grpc[0]}"
}

@test "bounds: a read finds no room beside untaken answers, and is told why" {
    needs_speed "filling the room for answers before the first ones time out"
    start_speaking node1
    grpc_calls untaken "${grpc[0]}"
}

@test "bounds: watches leave places for other clients" {
    start_speaking node1
    grpc_calls watchers "${grpc[0]}"
}

@test "bounds: watches keep no room for requests" {
    start_speaking node1
    grpc_calls large_watches "${grpc[0]}"
}

@test "an unknown method is refused before its request ends" {
    start_speaking node1
    grpc_calls unknown_stream "${grpc[0]}"
}

@test "an idle client makes room for a new one" {
    options=(--max-connections 20)
    start_speaking node1
    grpc_calls crowd "${grpc[0]}" 20
}

@test "health is watched, and a node that stops says so" {
    start_speaking node1
    grpc_calls health "${grpc[0]}" >"$BATS_TEST_TMPDIR/told" 3>&- 4>&- &
    wait_until "$E2E_WAIT_SECONDS" grep -q watching "$BATS_TEST_TMPDIR/told"
    stop_node node1
    wait $!
    grep -qx StatusCode.UNAVAILABLE "$BATS_TEST_TMPDIR/told"
}

@test "a late watch does not hold up a stop" {
    start_speaking node1
    grpc_calls late_watch "${grpc[0]}" "$(pid_of node1)"
    wait_exit node1
}

@test "a leader killed and stopped under calls: nothing acknowledged is lost, nothing refused is done" {
    start_speaking node1 node2 node3
    grpc_calls writes "${grpc[@]}" 3>&- 4>&- &
    local writes=$! first
    wait_until "$E2E_WAIT_SECONDS" key_there c/
    first=$(leader)
    kill_node "$first"
    restart_node "$first"
    wait_ready "$first"
    first=$(leader)
    stop_node "$first"
    restart_node "$first"
    wait "$writes"
}

@test "a leader killed under writes that are sent again: none is applied twice" {
    start_speaking node1 node2 node3
    grpc_calls once "$BATS_TEST_TMPDIR/killed" "${grpc[@]}" 3>&- 4>&- &
    local writes=$!
    wait_until "$E2E_WAIT_SECONDS" key_there c/15
    kill_node "$(leader)"
    touch "$BATS_TEST_TMPDIR/killed"
    wait "$writes"
}

key_there() {
    [ "$(curl -s "$(url_of node1)/kv?prefix=$1&limit=1" | jq '.items | length')" = 1 ]
}

@test "what is no gRPC gets an answer or an end, and the node serves on" {
    local host
    start_speaking node1
    host=http://${grpc[0]}
    run nghttp -nv "$host/"
    assert_output --partial ':status: 415'
    assert_output --partial 'grpc-status: 12'
    run nghttp -nv -d /dev/null -H 'content-type: application/grpc' "$host/raftkv.v1.RaftKVService/Get"
    assert_output --partial 'grpc-status: 3'
    run curl -s --max-time 10 "$host/kv/a"
    assert_failure
    head -c 100000 /dev/urandom | timeout 10 curl -s --max-time 5 telnet://"${grpc[0]}" >/dev/null || true
    printf '\0\0\0\0\0' >"$BATS_TEST_TMPDIR/empty"
    run h2load -n 2000 -c 10 -m 50 -d "$BATS_TEST_TMPDIR/empty" -H 'content-type: application/grpc' "$host/raftkv.v1.RaftKVService/GetNodeInfo"
    assert_output --partial '2000 succeeded'
    grpc_calls calls "${grpc[0]}"
}

@test "--grpc-port: its own, and free" {
    start_speaking node1
    run --separate-stderr "$NODE_PROGRAM" --port 7001 --grpc-port 7001 --data-dir "$BATS_TEST_TMPDIR/x"
    assert_equal "$status" 2
    free_port port
    run --separate-stderr "$NODE_PROGRAM" --port "$port" --grpc-port "${grpc[0]#*:}" --data-dir "$BATS_TEST_TMPDIR/x"
    assert_equal "$status" 70
    [[ $stderr == *"${grpc[0]#*:}"* ]]
}
