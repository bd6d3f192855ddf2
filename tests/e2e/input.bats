# Input is understood as it was meant, or refused with the reason: options, files, HTTP headers and gRPC metadata.
# shellcheck disable=SC2030,SC2031,SC2154
load helper
load api

setup_file() {
    export E2E_DIR=$BATS_FILE_TMPDIR GRPC_PORT
    free_port GRPC_PORT
    start_node node1 --grpc-port "$GRPC_PORT" --enable-faults --allowed-hosts a.example --allowed-hosts b.example
    wait_ready node1
    protoc --python_out="$BATS_FILE_TMPDIR" -I "$REPO/lib/api_grpc" raftkv.proto
}

setup() {
    cd "$BATS_TEST_TMPDIR" || return
}

grpc_input() { # CHECK
    PYTHONPATH=$BATS_FILE_TMPDIR /usr/bin/python3 -B "$REPO/tests/e2e/grpc_input.py" "$1" "127.0.0.1:$GRPC_PORT"
}

grpc_get() { # FILE HEADER…: sends the bytes of the file, and prints the headers of the reply
    local header headers=()
    for header in "${@:2}"; do
        headers+=(-H "$header")
    done
    nghttp -v -d "$1" "${headers[@]}" "http://127.0.0.1:$GRPC_PORT/raftkv.v1.RaftKVService/Get" | grep -a 'recv (stream'
}

@test "options: the items of a repeated list add up, also on both sides of a command" {
    local nobody name
    free_port nobody
    for name in a.example b.example; do
        http GET node1 /livez -H "Host: $name"
        replied 200
    done
    run -0 "$RAFTKV_BIN/raftkv-ctl" --endpoints "$(url_of node1)" --endpoints "127.0.0.1:$nobody" leader
    run -0 "$RAFTKV_BIN/raftkv-ctl" --endpoints "$(url_of node1)" leader --endpoints "127.0.0.1:$nobody"
    run -0 "$RAFTKV_BIN/raftkv-ctl" __complete --timeout 30s --endpoints "$(url_of node1)" \
        --endpoints "127.0.0.1:$nobody" member remove ''
    assert_output --partial node1
    run -2 "$RAFTKV_BIN/raftkv-check" sim --seed 1 --without nonsense --without loss
    assert_output --partial "'nonsense' is unknown"
    run "$RAFTKV_BIN/raftkv-bench" --endpoints "$(url_of node1)" -w put -c 1 -n 5 --slo 'p50>50s' --slo 'errors<100%'
    assert_output --partial 'p50>50s'
    assert_output --partial 'errors<100%'
}

@test "options: a list on the command line replaces that of the environment" {
    local nobody
    free_port nobody
    RAFTKV_ENDPOINTS=$(url_of node1) run -4 "$RAFTKV_BIN/raftkv-ctl" leader --endpoints "127.0.0.1:$nobody"
}

@test "configuration: errors name the line, an empty file, and a variable that overrides the file" {
    printf '{\n  "port": 5001\n  "host": "::1"\n}\n' >node.json
    run -2 "$RAFTKV_BIN/raftkv-node" --config node.json
    assert_output --partial 'node.json: bad JSON at line 3, column'
    for text in '' ' \n'; do
        printf %b "$text" >node.json
        run -2 "$RAFTKV_BIN/raftkv-node" --config node.json
        assert_output --partial 'node.json: the file is empty'
    done
    echo '{"advertise": "http://a.example:5001", "cluster": "node1=http://a.example:5001"}' >node.json
    RAFTKV_ADVERTISE=http://127.0.0.1:5001 run -2 "$RAFTKV_BIN/raftkv-node" --config node.json
    assert_output --partial 'advertises http://127.0.0.1:5001 (from RAFTKV_ADVERTISE'
}

@test "configuration: every source overrides the defaults of the container image" {
    local image
    read -ra image < <(sed -n 's/^ENV //p' "$REPO/examples/deploy/container/Containerfile")
    # The list contradicts every address, so the node names its own and does not start.
    refusal() { run -2 env "${image[@]}" "$@" --insecure --cluster node1=http://127.0.0.9:1; }
    refusal "$RAFTKV_BIN/raftkv-node"
    assert_output --partial 'advertises http://127.0.0.1:5001 (from RAFTKV_DEFAULT_ADVERTISE'
    refusal RAFTKV_ADVERTISE= "$RAFTKV_BIN/raftkv-node"
    assert_output --partial 'host :: is a wildcard'
    echo '{"advertise": "http://127.0.0.2:7"}' >node.json
    refusal "$RAFTKV_BIN/raftkv-node" --config node.json
    assert_output --regexp 'advertises http://127.0.0.2:7$'
    refusal "$RAFTKV_BIN/raftkv-node" --config node.json --advertise http://127.0.0.3:7
    assert_output --regexp 'advertises http://127.0.0.3:7$'
    echo '{"host": "127.0.0.4"}' >node.json
    refusal RAFTKV_ADVERTISE= "$RAFTKV_BIN/raftkv-node" --config node.json
    assert_output --regexp 'advertises http://127.0.0.4:5001$'
}

@test "configuration: the container image starts only with --insecure or TLS, and then serves both families" {
    local image
    unshare -rn sh -c 'ip link set lo up && ip address add fd00::5 dev lo' || skip "no network namespaces with IPv6"
    read -ra image < <(sed -n 's/^ENV //p' "$REPO/examples/deploy/container/Containerfile")
    run -2 unshare -rn timeout 10 env "${image[@]}" "$RAFTKV_BIN/raftkv-node"
    assert_output --partial --insecure
    # shellcheck disable=SC2016 # the inner shell expands it
    run -0 unshare -rn --pid --fork --kill-child sh -ec 'ip link set lo up; echo 1 >/proc/sys/net/ipv6/bindv6only
        ip address add fd00::5 dev lo nodad; ip address add 10.0.0.5 dev lo
        env "$@" --insecure 2>log &
        "$RAFTKV_BIN/raftkv-ctl" --endpoints "http://[fd00::5]:5001" --timeout 30s put color blue >/dev/null
        "$RAFTKV_BIN/raftkv-ctl" --endpoints http://10.0.0.5:5001 get color' sh "${image[@]}" "$RAFTKV_BIN/raftkv-node"
    assert_output blue
}

@test "scenario: a CR alone is refused, since a comment would swallow the commands after it" {
    printf '# title\rcluster a b c\r' >all.txt
    run -2 "$RAFTKV_BIN/raftkv-check" scenario all.txt
    assert_output --partial 'all.txt:1: a carriage return (CR) alone does not end a line'
    printf 'cluster a b c\r\n# comment\rtimeout a\n' >mixed.txt
    run -2 "$RAFTKV_BIN/raftkv-check" scenario mixed.txt
    assert_output --partial 'mixed.txt:2: a carriage return'
}

@test "HTTP: an encoded body is refused on every route that has a body" {
    local route header
    for route in /batch /members /members/node1/{promote,replace} /leader /faults /raft/{message,snapshot} \
        /debug/members/node1/{batch,faults}; do
        http POST node1 "$route" -H 'Content-Type: application/json' -H 'Content-Encoding: gzip' --data-binary '{}'
        refused 415 bad_request not_applied
        assert_equal "$(http_header Accept-Encoding)" identity
    done
    for header in 'content-encoding: br' 'Content-Encoding: identity, gzip' 'Content-Transfer-Encoding: base64'; do
        http PUT node1 /kv/encoded -H "$header" --data-binary x
        refused 415 bad_request not_applied
    done
    http PUT node1 /kv/encoded -H 'Content-Encoding: identity' -H 'Content-Encoding: gzip' --data-binary x
    refused 415 bad_request not_applied
    http PUT node1 /kv/encoded -H 'Transfer-Encoding: gzip, chunked' --data-binary x
    refused 400 bad_request not_applied
    http GET node1 /kv/encoded -H 'Content-Encoding: gzip' # which has no body
    replied 404
    put node1 encoded x -H 'Content-Encoding: Identity'
}

@test "HTTP: behind a proxy, an Origin needs an allowed name and a sign that the page is our own" {
    local status origin first second
    while IFS='|' read -r status origin first second; do
        http PUT node1 /kv/proxied --data-binary x -H "Origin: $origin" -H "$first" ${second:+-H "$second"}
        replied "$status"
    done <<'END'
200|https://a.example|Sec-Fetch-Site: same-origin
200|https://a.example:8443|Sec-Fetch-Site: same-origin|Host: a.example
200|http://b.example:8080|RaftKV-Page: 1
403|http://a.example:8080|Host: a.example
403|https://a.example:8443|Sec-Fetch-Site: same-site|RaftKV-Page: 1
403|null|Sec-Fetch-Site: same-origin
403|https://a.example.org|RaftKV-Page: 1
403|https://c.example|Sec-Fetch-Site: same-origin
END
    holds '.error.message | test("proxy.*--allowed-hosts")'
    http OPTIONS node1 /batch -H 'Origin: http://a.example:8080' -H 'Access-Control-Request-Headers: raftkv-page'
    replied 403
}

@test "HTTP: a cross-site write is refused without an Origin too" {
    http POST node1 '/kv/crossed?add=1' -H 'Sec-Fetch-Site: cross-site'
    refused 403 forbidden not_applied
    http GET node1 /kv/crossed -H 'Sec-Fetch-Site: cross-site'
    replied 404
    http POST node1 '/kv/crossed?add=1' -H 'Sec-Fetch-Site: same-origin'
    replied 200
}

@test "gRPC: raftkv-cluster pins the cluster, and a session in metadata is refused" {
    grpc_input metadata
}

@test "gRPC: messages that are not protobuf are refused" {
    printf '\0\0\0\0\3\n\1k' >plain
    run grpc_get plain 'content-type: application/grpc+proto'
    assert_output --partial 'grpc-status: 0'
    run grpc_get plain 'content-type: application/grpc+json'
    assert_output --partial ':status: 415'
}

@test "gRPC: a client that keeps reading gets all its large answers" {
    grpc_input many_large_reads
}
