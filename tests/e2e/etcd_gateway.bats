# The HTTP side of etcd's JSON gateway. The meaning of its calls is compared with etcd elsewhere.
# shellcheck disable=SC2030,SC2031,SC2154
# bats file_tags=quick
load helper
load etcd

setup_file() {
    export E2E_DIR=$BATS_FILE_TMPDIR
    start_etcd_cluster 1 --allowed-hosts db.example
}

setup() {
    cd "$BATS_TEST_TMPDIR" || return
    url=$(etcd_url_of node1)
    clients=()
}

teardown() {
    [ "${#clients[@]}" -eq 0 ] || kill "${clients[@]}" 2>/dev/null || true
    end_test
}

call() { post "$url" "/v3/$1" "$2"; }

expect() { # STATUS BODY_REGEX
    assert_equal "$http_status" "$1"
    assert_regex "$http_body" "$2"
}

# Makes a call in the background, and writes its body to a file as it arrives.
follow() { # FILE PATH JSON [CURL_ARGUMENT…]
    : >"$1"
    curl -sN --max-time 60 "$url/v3/$2" -d "$3" "${@:4}" >"$1" 3>&- &
    clients+=("$!")
}

shows() { grep -q "$2" "$1"; }

has_keys() { # KEY RANGE_END COUNT
    call kv/range "{\"key\":\"$1\",\"range_end\":\"$2\",\"count_only\":true}"
    [ "$(jq -r '.count // 0' <<<"$http_body")" = "$3" ]
}

@test "every prefix reaches the methods, and other paths and verbs are refused in JSON" {
    local prefix
    for prefix in v3 v3beta v3alpha; do
        post "$url" "/$prefix/kv/put" '{"key":"cA==","value":"dg=="}'
        expect 200 '^[{]"header":[{]"cluster_id":"[0-9]+",'
    done
    http GET node1 /kv/p
    expect 200 '"value":"v".*"writes":3'
    http POST "$url" /v3/cluster/member/list
    expect 200 "\"clientURLs\":\\[\"$url\"\\]"
    post "$url" '/v2/"keys' '{}'
    expect 404 '^[{]"error":"no such path: /v2/\\"keys.*","code":5,"message":"no such path'
    http GET "$url" /v3/kv/range
    expect 501 '"code":12'
    assert_equal "$(http_header Allow)" POST
    call auth/user/get '{"name":"none"}'
    expect 400 '"code":9'
    post "$url" /health '{}'
    expect 405 'only GET, HEAD'
    call maintenance/downgrade 'not even JSON'
    expect 501 '"code":12.*raftkv-ctl dump'
}

@test "a foreign page cannot call it, and curl needs no Content-Type" {
    local put=(POST "$url" /v3/kv/put -d '{"key":"Zg=="}') json=(-H 'Content-Type: application/json')
    http "${put[@]}" "${json[@]}" -H 'Origin: http://other.example'
    expect 403 'Origin http://other.example is not this node.*"code":7'
    http "${put[@]}" -H Content-Type: -H 'Sec-Fetch-Site: cross-site'
    expect 403 cross-site
    http "${put[@]}" "${json[@]}" -H 'Host: other.example'
    expect 403 allowed-hosts
    http "${put[@]}" -H "Origin: $url"
    expect 415 application/json
    http "${put[@]}" -H 'Sec-Fetch-Site: same-site'
    expect 415 application/json
    http "${put[@]}" -H 'Content-Type: text/plain'
    expect 415 application/json
    has_keys Zg== '' 0
    http "${put[@]}"
    expect 200 revision
    http "${put[@]}" -H Content-Type:
    expect 200 revision
    http "${put[@]}" -H 'Content-Type: Application/JSON; charset=utf-8' -H 'Host: db.example:1'
    expect 200 revision
}

@test "a bad or large body is refused with its cause, and has no effect" {
    call kv/put '{"key":"Yg==","lease":"x"}'
    expect 400 'invalid JSON in field lease.*"code":3'
    call kv/put '{"key":"Yg=="} {}'
    expect 400 'text after the object'
    call watch '{"create_request":{"key":"Yg=="}} {'
    expect 400 'invalid JSON'
    call watch "$(printf '{}%.0s' {0..1024})"
    expect 400 'more than 1024 requests'
    jq -nc '{key: "Yg==", unknown: [range(100000)]}' >"$BATS_TEST_TMPDIR/values"
    call kv/put "@$BATS_TEST_TMPDIR/values"
    expect 400 'more than 100000 JSON values'
    local size
    local -A answer=([1200000]='200' [1700000]='400 .*request is too large' [2200000]='429 .*larger than max'
        [3200000]='413 .*"code":8')
    for size in 1700000 2200000 3200000 1200000; do
        has_keys Yg== '' 0
        printf '{"key":"Yg==","value":"%s"}' "$(head -c "$size" /dev/zero | base64 -w0)" >body
        call kv/put @body
        assert_regex "$http_status $http_body" "^${answer[$size]}"
    done
}

@test "a range of several megabytes arrives whole" {
    local key value
    value=$(head -c 900000 /dev/urandom | base64 -w0)
    for key in cjE= cjI= cjM= cjQ=; do
        printf '{"key":"%s","value":"%s"}' "$key" "$value" >body
        call kv/put @body
    done
    curl -sS --max-time 60 "$url/v3/kv/range" -d '{"key":"cg==","range_end":"cw==","limit":3}' >reply
    assert_equal "$(jq -c '[.kvs[].key, .more, .count, .header.revision > "0"]' reply)" \
        '["cjE=","cjI=","cjM=",true,"4",true]'
    cmp <(jq -r '.kvs[].value' reply) <(printf '%s\n' "$value" "$value" "$value")
}

@test "a body may create several watches, and each response is one line in one chunk" {
    follow raw watch '{"create_request":{"key":"dw=="}}
        {"createRequest":{"key":"dw==","watchId":9,"filters":["NOPUT"]}}' --raw
    wait_until "$E2E_WAIT_SECONDS" shows raw '"watch_id":"9","created":true'
    printf '{"key":"dw==","value":"%s"}' "$(head -c 300000 /dev/zero | base64 -w0)" >body
    call kv/put @body
    call kv/put @body
    call kv/deleterange '{"key":"dw=="}'
    wait_until "$E2E_WAIT_SECONDS" shows raw '"watch_id":"9","events":\[{"type":"DELETE"'
    local size line count=0
    while read -r size && read -r line && read -r _; do
        assert_equal "$((16#${size%$'\r'}))" "$((${#line} + 1))"
        assert_equal "${line:0:10}${line: -2}" '{"result":}}'
        count=$((count + 1))
    done <raw
    [ "$count" -ge 4 ]
}

@test "a watch that is not read for a while still gets every event in order" {
    local fd request='{"create_request":{"key":"cw=="}}'
    exec {fd}<>"/dev/tcp/127.0.0.1/$(etcd_port_of node1)"
    printf 'POST /v3/watch HTTP/1.0\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s' "${#request}" "$request" >&"$fd"
    timeout 10 grep -qm1 created <&"$fd"
    printf '{"key":"cw==","value":"%s"}' "$(head -c 900000 /dev/zero | base64 -w0)" >body
    for _ in {1..16}; do call kv/put @body; done
    call kv/deleterange '{"key":"cw=="}'
    timeout 30 sed /DELETE/q <&"$fd" >lines
    exec {fd}<&-
    assert_equal "$(grep -o '"version":"[0-9]*' lines | cut -d'"' -f4 | xargs)" "$(echo {1..16})"
}

@test "a single keep-alive keeps its connection, and several are answered in order" {
    call lease/grant '{"ID":5,"TTL":600}'
    run -0 curl -s -w '%{num_connects}\n' -d '{"ID":5}' "$url/v3/lease/keepalive" "$url/v3/lease/keepalive"
    assert_line -n 2 --regexp '^[{]"result":.*"ID":"5","TTL":"600"[}][}]$'
    assert_line -n 3 0
    call lease/keepalive '{"ID":5}{"ID":6}{"ID":"5"}'
    assert_equal "$(jq -r '.result | "\(.ID):\(.TTL)"' <<<"$http_body" | xargs)" '5:600 6:null 5:600'
    call lease/keepalive ''
    assert_equal "$http_status:$http_body" 200:
}

@test "a client that goes away gives up its place in the queue of a lock" {
    call lease/grant '{"ID":11,"TTL":600}'
    call lease/grant '{"ID":12,"TTL":600}'
    call lock/lock '{"name":"bA==","lease":11}'
    expect 200 '"key":"bC9i"'
    follow waiter lock/lock '{"name":"bA==","lease":12}'
    wait_until "$E2E_WAIT_SECONDS" has_keys bC8= bDA= 2
    kill "${clients[0]}"
    wait_until "$E2E_WAIT_SECONDS" has_keys bC8= bDA= 1
}

@test "the probes answer, and a stopping node tells its streams and waiters why they end" {
    http GET "$url" /version -H 'Content-Type: application/json' -d '{}' # as Patroni does
    expect 200 '^[{]"etcdserver":"3[.]7[.][0-9]+","etcdcluster":"3[.]7[.]0","storage":"3[.]7[.]0"[}]$'
    http GET "$url" /health
    expect 200 '^[{]"health":"true","reason":""[}]$'
    http GET "$url" /readyz
    expect 200 '^ok$'
    call lease/grant '{"ID":13,"TTL":600}'
    call lease/grant '{"ID":14,"TTL":600}'
    call lock/lock '{"name":"bQ==","lease":13}'
    follow waiter lock/lock '{"name":"bQ==","lease":14}' -w '%{http_code}'
    follow stream watch '{"create_request":{"key":"eg=="}}' -w 'exit %{exitcode}'
    wait_until "$E2E_WAIT_SECONDS" has_keys bS8= bTA= 2
    wait_until "$E2E_WAIT_SECONDS" shows stream created
    stop_node node1
    wait_until "$E2E_WAIT_SECONDS" shows stream 'exit 0'
    shows stream '^{"error":{"grpc_code":14,"http_code":503,.*"code":14,"message":".*\(stopped\|shutting down\)"}}$'
    wait_until "$E2E_WAIT_SECONDS" shows waiter '"code":14.*}503'
    restart_node node1
    wait_ready node1
}

@test "a node without a leader is alive but not healthy, and refuses calls that require one" {
    prepare_node absent
    prepare_node alone
    start_etcd_node alone --cluster "alone=$(url_of alone),absent=$(url_of absent)"
    url=$(etcd_url_of alone)
    wait_until "$E2E_WAIT_SECONDS" http GET "$url" /livez 2>/dev/null
    expect 200 '^ok$'
    http GET "$url" /health
    expect 503 '^[{]"health":"false","reason":".+"[}]$'
    http GET "$url" '/health?exclude=NOSPACE&serializable=true'
    expect 200 '"health":"true"'
    http GET "$url" /readyz
    expect 503 '\[-\]'
    http POST "$url" /v3/watch -d '{"create_request":{"key":"YQ=="}}' -H 'Grpc-Metadata-Hasleader: true'
    expect 503 '^[{]"error":[{]"grpc_code":14,.*"etcdserver: no leader"'
    stop_node alone
}

@test "with client certificates only the probes of --open-health are open" {
    "$RAFTKV_BIN/raftkv-ctl" certs --dir . --node secure --client alice
    prepare_node secure
    start_etcd_node secure --tls-cert secure.crt --tls-key secure.key --tls-ca ca.crt --tls-client-ca ca.crt \
        --open-health
    url=$(etcd_url_of secure)
    wait_until "$E2E_WAIT_SECONDS" http POST "$url" /v3/kv/range -d '{"key":"YQ=="}' 2>/dev/null
    expect 400 'use https://'
    # curl offers HTTP/2 as well.
    local get=(curl -sS --max-time 60 --cacert ca.crt -w ' %{http_code}') base=${url/http/https}
    run -0 "${get[@]}" "$base/livez"
    assert_output $'ok\n 200'
    run -0 "${get[@]}" "$base/version"
    assert_output --regexp 'no certificate.* 401$'
    run -0 "${get[@]}" "$base/v3/kv/range" -d '{"key":"YQ=="}'
    assert_output --regexp 'no certificate.*"code":16.* 401$'
    run -0 "${get[@]}" "$base/v3/kv/range" -d '{"key":"YQ=="}' --cert alice.crt --key alice.key
    assert_output --regexp '"header".* 200$'
    stop_node secure
}

# On a busy machine, a step of the call may time out first, with another message.
exceeds_deadline() { # PATH BODY
    http POST "$url" "/v3/$1" -d "$2" -H 'Grpc-Timeout: 300m' && [[ $http_body == *'context deadline exceeded'* ]]
}

@test "Grpc-Timeout ends a stream, and a wait for a lock" {
    wait_until "$E2E_WAIT_SECONDS" exceeds_deadline watch '{"create_request":{"key":"dA=="}}'
    call lease/grant '{"ID":6101,"TTL":3600}'
    call lock/lock '{"name":"dGltZWQ=","lease":6101}'
    expect 200 key
    wait_until "$E2E_WAIT_SECONDS" exceeds_deadline lock/lock '{"name":"dGltZWQ="}'
    expect 504 'context deadline exceeded'
    wait_until "$E2E_WAIT_SECONDS" has_keys dGltZWQv dGltZWQw 1
    http POST "$url" /v3/kv/range -d '{"key":"dA=="}' -H 'Grpc-Timeout: soon'
    expect 400 Grpc-Timeout
}

@test "a watch that is refused does not end the others of its stream" {
    follow events watch '{"create_request":{"key":"Yg==","range_end":"YQ=="}} {"create_request":{"key":"b3Ro","watch_id":61}}'
    wait_until "$E2E_WAIT_SECONDS" shows events '"watch_id":"61"'
    call kv/put '{"key":"b3Ro"}'
    wait_until "$E2E_WAIT_SECONDS" shows events b3Ro
}
