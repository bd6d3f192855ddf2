# The routes under /mirror, and what each protocol answers on the clusters of a mirror.
# The cluster "near" has one member. The other has node1 and node2, so that it has a follower.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154 # jq's variables; bats' subshells; set by http
load helper
load api
load cluster
load etcd
load auth

teardown() {
    [ -z "${client:-}" ] || kill "$client" 2>/dev/null || true
    end_test
}

start_member() { # NAME [FLAG…]
    local port
    prepare_node "$1"
    free_port port
    echo "$port" >"$(node_dir "$1" grpc_port)"
    start_etcd_node "$1" --grpc-port "$port" --audit-log "$(node_dir "$1" audit)" "${@:2}"
}

mirror_is() { # NODE FILTER
    http GET "$1" /mirror && jq -e "$2" <<<"$http_body" >/dev/null
}

await_mirror() { wait_until "$E2E_WAIT_SECONDS" mirror_is "$@"; }

# A follower reads its record of the mirror at intervals, so its metric may lag behind its responses.
role_metric_is() { [ "$(metric_of "$1" "raftkv_mirror_role{role=\"$2\"}")" = 1 ]; }

cluster_of() { ask "$1" /status | field .cluster; }

history_begins_after() { # NODE VERSION
    put "$1" a 1 && [ "$(metric_of "$1" raftkv_history_oldest_version)" -ge "$2" ]
}

# Makes near, which has the key a and gets the flags, the source.
# shellcheck disable=SC2120 # the flags are optional
start_mirror() {
    local name
    prepare_node node1
    prepare_node node2
    for name in node1 node2; do
        start_member "$name" --cluster "node1=$(url_of node1),node2=$(url_of node2)"
    done
    start_member near "$@"
    wait_ready
    LEADER=$(wait_leader node1 node2)
    FOLLOWER=node1
    [ "$LEADER" = node2 ] || FOLLOWER=node2
    curl -s -X DELETE "$(url_of near)/kv/absent[1-20]" >/dev/null # passes the versions that the standby has had
    put near a 1
    post "$FOLLOWER" /mirror/follow "{\"cluster\":\"$(cluster_of near)\",\"urls\":[\"127.0.0.1:$(port_of near)/\"]}"
    holds '.role == "copying" and .urls == [$url]' --arg url "$(url_of near)"
    post near /mirror/offer "{\"cluster\":\"$(cluster_of node1)\",\"urls\":[\"$(url_of node1)\",\"$(url_of node2)\"]}"
    holds '.role == "source"'
    await_mirror "$FOLLOWER" '.role == "standby" and .lag_known'
    wait_until "$E2E_WAIT_SECONDS" says_ok "$FOLLOWER" '/kv/a?consistency=stale'
}

@test "a cluster without a mirror says so, and refuses bad requests and impossible changes" {
    local id=5f0c1d7e9a3b48c2a6e1f4b7d8092c3e urls path
    start_node node1
    wait_ready
    http GET node1 /mirror
    holds '.role == "none" and .cluster == $id and .partner == null and .urls == [] and .problem == null' \
        --arg id "$(http_header RaftKV-Cluster)"
    assert_equal "$(http_header RaftKV-Partner)" ''
    says_ok node1 '/readyz?primary'
    for urls in '[]' '"http://127.0.0.1:1"' '["ftp://127.0.0.1:1"]' '["http://127.0.0.1:1/kv"]' \
        '["http://ann:secret@127.0.0.1:1"]' '["127.0.0.1:70000"]'; do
        post node1 /mirror/offer "{\"cluster\":\"$id\",\"urls\":$urls}"
        refused 400 bad_request not_applied
    done
    post node1 /mirror/switch '{"force":true}'
    refused 400 bad_request not_applied
    for path in switch promote; do
        post node1 "/mirror/$path" '{}'
        refused 409 conflict not_applied
    done
    http GET node1 /mirror/lost
    refused 409 conflict none
    printf '/mirror/lost?%s\n' limit=0 limit=1000000 cursor= consistency=stale | all_refused 400 bad_request node1 GET
    mirror_is node1 '.role == "none"'
}

@test "a standby names the primary, is ready but not writable, and its follower relays a switch" {
    start_mirror
    http PUT "$FOLLOWER" /kv/a --data-binary 2
    refused 421 standby not_applied
    holds '.error | .retryable and .primary == [$url]' --arg url "$(url_of near)"
    assert_equal "$(http_header RaftKV-Partner)" "$(cluster_of near)"
    printf '%s\n' /kv/a /kv /watch /leases '/readyz?primary' | all_refused 421 standby "$FOLLOWER" GET
    says_ok "$FOLLOWER" /readyz
    says_ok near '/readyz?primary'
    http GET "$FOLLOWER" /health
    replied 200
    holds '.ready and (.writable | not) and .problems == []'
    http GET near /health
    holds .writable
    wait_until "$E2E_WAIT_SECONDS" role_metric_is "$FOLLOWER" standby
    assert_equal "$(metric_of "$FOLLOWER" raftkv_mirror_broken),$(metric_of "$LEADER" raftkv_mirror_broken)" ,0

    post near /mirror/switch '{}'
    holds '.role == "standby" and .epoch == 1'
    put "$FOLLOWER" a 2
    post "$FOLLOWER" '/mirror/switch?redirect' '{}'
    replied 307
    post "$FOLLOWER" /mirror/switch '{}'
    holds '.role == "standby" and .epoch == 2 and .partner_role == "source"'
    http GET near /kv/a
    holds '.value == "2"'

    kill_node near
    wait_until "$E2E_WAIT_SECONDS" problem_named "$FOLLOWER" 'the mirror does not advance'
    holds '.status == "degraded"'
    jq -es --arg id "$(ask "$LEADER" /mirror | field .partner)" \
        'map(select(.op == "mirror_change") | [.action, .partner, .outcome]) == [["follow", $id, "ok"], ["switch", $id, "ok"]]' \
        "$(node_dir "$FOLLOWER" audit)"
}

@test "a deposed cluster lists its lost writes in pages" {
    local parted cursor='' pages=$BATS_TEST_TMPDIR/pages
    start_mirror
    stop_node node1
    stop_node node2
    post near /batch '{"ops":[{"op":"put","key":"c","value":"3"},{"op":"delete","key":"a"},
        {"op":"put","key_base64":"/w==","value_base64":"/w=="}]}'
    head -c 700000 /dev/zero >"$BATS_TEST_TMPDIR/large"
    put near large1 "@$BATS_TEST_TMPDIR/large"
    put near large2 "@$BATS_TEST_TMPDIR/large"
    stop_node near
    restart_node node1
    restart_node node2
    wait_ready node1 node2
    post node1 /mirror/promote '{}'
    holds '.role == "promoted"'
    parted=$(the .parted)
    restart_node near
    wait_ready near
    await_mirror near '.role == "deposed"'

    http GET near /mirror/lost
    holds '.parted == $parted and .complete and (.events | length) == 4 and .next != null' --argjson parted "$parted"
    until [ "$cursor" = end ]; do
        http GET near "/mirror/lost?limit=1${cursor:+&cursor=$cursor}"
        holds '.events | length == 1'
        the '.events[0] | [.op, .key // .key_base64, (.value // .value_base64 | length)] | join(" ")' >>"$pages"
        cursor=$(the '.next // "end"')
    done
    assert_equal "$(paste -sd, "$pages")" 'delete a 0,put c 1,put /w== 4,put large1 700000,put large2 700000'
    http GET near '/mirror/lost?cursor=AAAAAAAAAAAAAAAAAAAAAAAA'
    refused 400 bad_request
    http GET near '/kv/c?consistency=stale'
    refused 421 standby
    problem_named near 'has been promoted'
    holds '.status == "degraded" and (.writable | not)'
    assert_equal "$(metric_of near 'raftkv_mirror_role{role="deposed"}')" 1
}

# bats test_tags=long
@test "the list of lost writes is incomplete if the history no longer reaches the promotion" {
    start_mirror --history-time 1s
    http DELETE near /mirror
    put near trimmed 1
    wait_until "$E2E_WAIT_SECONDS" history_begins_after near "$version"
    post near /mirror/offer "{\"cluster\":\"$(cluster_of node1)\",\"urls\":[\"$(url_of node1)\",\"$(url_of node2)\"]}"
    stop_node near
    post node1 /mirror/promote '{}'
    holds '.role == "promoted"'
    restart_node near
    wait_ready near
    await_mirror near '.role == "deposed"'
    http GET near /mirror/lost
    holds '.complete == false and all(.events[]; .key == "a")'
}

@test "gRPC sends clients and load balancers to the cluster that owns the keys" {
    protoc --python_out="$BATS_TEST_TMPDIR" -I "$REPO/lib/api_grpc" raftkv.proto
    start_mirror
    PYTHONPATH=$BATS_TEST_TMPDIR /usr/bin/python3 -B "$REPO/tests/e2e/grpc_mirror.py" \
        "$(grpc_address_of near)" "$(grpc_address_of "$FOLLOWER")" "$(url_of near)"
}

@test "a client of etcd with the endpoints of both clusters keeps its writes, lease and watch across a switch" {
    local standby lease request i seen=$BATS_TEST_TMPDIR/seen
    start_mirror
    standby=$(etcd_url_of "$FOLLOWER")
    lease=$(etcd_ctl lease grant 600 -w json | field .ID)
    for request in 'kv/put {"key":"YQ=="}' 'kv/range {"key":"YQ=="}' "lease/timetolive {\"ID\":\"$lease\"}" \
        "lease/keepalive {\"ID\":\"$lease\"}" 'lease/keepalive {"ID":"999999"}' \
        'watch {"create_request":{"key":"YQ==","start_revision":1}}' 'lock/lock {"name":"YQ=="}'; do
        post "$standby" "/v3/${request% *}" "${request#* }"
        holds '(.code // .error.code) == 14 and ((.message // .error.message) | contains("standby"))'
    done
    assert_equal "$(etcd_ctl_at "$FOLLOWER" get a --consistency s --print-value-only)" 1
    post "$standby" /v3/cluster/member/list '{"linearizable":true}'
    holds '.members | length == 2'
    http GET "$standby" /health
    replied 503
    http GET "$standby" /readyz
    replied 200

    ETCDCTL_API=3 etcdctl --endpoints "$(etcd_endpoints)" watch w --rev "$version" >"$seen" 3>&- &
    client=$!
    for i in 1 2 3; do
        etcd_ctl put w "before$i"
    done
    wait_until "$E2E_WAIT_SECONDS" grep -q before3 "$seen"
    post near /mirror/switch '{}'
    replied 200
    for i in 1 2 3; do
        etcd_ctl put w "after$i"
    done
    wait_until "$E2E_WAIT_SECONDS" grep -q after3 "$seen"
    assert_equal "$(grep '[0-9]' "$seen" | paste -sd' ')" 'before1 before2 before3 after1 after2 after3'
    post "$standby" /v3/lease/keepalive "{\"ID\":\"$lease\"}"
    holds '.result.TTL == "600"'
}

# Sets $output to what etcdctl prints up to the value "later", or up to its refusal.
watch_far() { # KEY VERSION
    local seen=$BATS_TEST_TMPDIR/seen.$1
    etcd_ctl_at far put "$1" later
    ETCDCTL_API=3 etcdctl --endpoints "$(etcd_address_of far)" watch "$1" --rev "$2" >"$seen" 2>&1 3>&- &
    client=$!
    wait_until "$E2E_WAIT_SECONDS" grep -qsE 'compacted|later' "$seen"
    kill "$client" 2>/dev/null || true
    run cat "$seen"
}

# The source is offered first, so that the batch is its last entry when the copy is taken.
@test "an etcd watch from the version of a former standby's copy gets the events of that version, or is refused" {
    start_member near
    start_member far
    wait_ready
    put near gone 1
    post near /mirror/offer "{\"cluster\":\"$(cluster_of far)\",\"urls\":[\"$(url_of far)\"]}"
    holds '.role == "source"'
    post near /batch '{"ops":[{"op":"delete","key":"gone"},{"op":"put","key":"kept","value":"copied"}]}'
    version=$(the .version)
    post far /mirror/follow "{\"cluster\":\"$(cluster_of near)\",\"urls\":[\"$(url_of near)\"]}"
    await_mirror far '.role == "standby" and .lag_known'
    post near /mirror/switch '{}'
    replied 200
    watch_far kept "$version"
    assert_output --regexp 'copied|has been compacted'
    watch_far gone "$version" # the copy has no trace of the deletion
    assert_output --partial 'has been compacted'
}

# bats test_tags=long,browser
@test "the console shows a standby's role, lag and keys, and follows a switch" {
    start_mirror
    visit standby "$FOLLOWER" "$(url_of near)"
}

# Its client would otherwise resume at the source from a revision of the empty cluster, and miss the source's first writes.
@test "an etcd watch counts as compacted when its empty cluster begins to copy" {
    local seen=$BATS_TEST_TMPDIR/seen
    start_member near
    start_member far
    wait_ready
    curl -sN --max-time "$E2E_WAIT_SECONDS" "$(etcd_url_of far)/v3/watch" \
        -d '{"create_request":{"key":"YQ==","start_revision":1}}' >"$seen" 3>&- &
    client=$!
    wait_until "$E2E_WAIT_SECONDS" grep -qs '"created":true' "$seen"
    post far /mirror/follow "{\"cluster\":\"$(cluster_of near)\",\"urls\":[\"$(url_of near)\"]}"
    replied 200
    wait "$client"
    jq -es 'length == 2 and (.[1].result | .canceled and has("compact_revision"))' "$seen"
}
