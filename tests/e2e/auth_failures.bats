# Users and roles while nodes fail.
# shellcheck disable=SC2030,SC2031,SC2154
load helper
load api
load etcd
load auth

# bats test_tags=long
@test "the refusal of a write that was forwarded again leaves its outcome unknown" {
    local alice bob lease
    start_secure_cluster 3 --election-timeout 2s
    find_secure_roles
    enable_auth
    alice=$(make_user alice readwrite:a/)
    bob=$(make_user bob readwrite:b/)
    as "$bob" POST "$FOLLOWER" /leases '{"ttl":"1h"}'
    lease=$(the .lease)
    as "$alice" PUT "$FOLLOWER" "/kv/a/1?lease=$lease" -d x
    refused 403 forbidden not_applied

    pause_node "$LEADER"
    as "$alice" PUT "$FOLLOWER" "/kv/a/1?lease=$lease&timeout=20s" -d x --max-time 30 \
        -H 'RaftKV-Client: c' -H 'RaftKV-Seq: 1'
    resume_node "$LEADER"
    refused 504 timeout unknown
}

flushes_by_itself() { # NODE INDEX
    as @node GET "$1" /metrics && [ "$(awk '$1 == "raftkv_flushed_index" { print $2 }' <<<"$http_body")" -ge "$2" ]
}

# Other entries are flushed every 4 s, which is too seldom for both of these changes.
# bats test_tags=long
@test "a node that crashes soon after a change of rights remembers it without a leader" {
    local token name
    start_secure_cluster 3
    find_secure_roles
    manage PUT /kv/a/1 -d classified
    token=$(make_user alice read:a/)
    enable_auth
    wait_until 2 flushes_by_itself "$FOLLOWER" "$(the .version)"
    manage DELETE /users/alice/roles/alice
    wait_until 2 flushes_by_itself "$FOLLOWER" "$(the .version)"
    for name in node1 node2 node3; do kill_node "$name"; done
    restart_node "$FOLLOWER"
    wait_until "$E2E_WAIT_SECONDS" as - GET "$FOLLOWER" /livez 2>/dev/null
    as - GET "$FOLLOWER" '/kv/a/1?consistency=stale'
    refused 401 unauthenticated
    as "$token" GET "$FOLLOWER" '/kv/a/1?consistency=stale'
    refused 403 forbidden
}

@test "a joining node that has no users yet sends no snapshot to a stranger" {
    local i reply=$BATS_TEST_TMPDIR/reply
    start_secure_cluster 1
    find_secure_roles
    # The joining node needs some time for these entries, which precede its users.
    head -c 500000 /dev/zero | tr '\0' x >"$BATS_TEST_TMPDIR/value"
    for ((i = 0; i < 40; i++)); do
        as @node PUT node1 "/kv/large/$i" --data-binary "@$BATS_TEST_TMPDIR/value"
        [ "$http_status" -lt 300 ]
    done
    enable_auth
    start_secure_node node2 --join "$(secure_url_of node1)"
    # Until it has entered the cluster, it may fail, or send a snapshot of its empty store.
    refused_or_sent_keys() {
        curl -s --cacert "$CERTS/ca.crt" -d '{}' -o "$reply" \
            "https://127.0.0.1:$(node_file node2 etcd_port)/v3/maintenance/snapshot" &&
            { grep -q 'user name is empty' "$reply" || (($(wc -c <"$reply") > 500000)); }
    }
    wait_until "$E2E_WAIT_SECONDS" refused_or_sent_keys
    head -c 300 "$reply"
    [ "$(grep -c blob "$reply")" = 0 ]
    grep -q 'user name is empty' "$reply"
}

@test "a joining node shows its status, but admits nothing else before it has the users" {
    local i path etcd checks calls=()
    start_secure_cluster 1 --enable-faults
    find_secure_roles
    # The joining node applies the key long before the entry that enables authentication.
    as @node PUT node1 /kv/payroll -d 5200
    head -c 500000 /dev/zero | tr '\0' x >"$BATS_TEST_TMPDIR/value"
    for ((i = 0; i < 20; i++)); do
        as @node PUT node1 "/kv/large/$i" --data-binary "@$BATS_TEST_TMPDIR/value"
        [ "$http_status" -lt 300 ]
    done
    enable_auth
    start_secure_node node2 --waiting --enable-faults
    etcd=https://127.0.0.1:$(node_file node2 etcd_port)
    shows_state() { as - GET node2 /node 2>/dev/null && [ "$http_status" = 200 ]; }
    wait_until "$E2E_WAIT_SECONDS" shows_state
    as - POST node2 /faults '{"kind":"fsync-delay","delay_ms":500}'
    refused 503 no_leader not_applied
    as @node POST node2 /faults '{"kind":"fsync-delay","delay_ms":500}'
    [ "$http_status" -lt 300 ]
    manage POST /members "{\"name\":\"node2\",\"url\":\"$(secure_url_of node2)\",\"auto_promote\":false}"

    # A slow test may find that the node has the users already. It must refuse in either case.
    wait_until "$E2E_WAIT_SECONDS" applied_on node2 3
    as - GET node2 '/readyz?verbose'
    checks=$http_body
    as - GET node2 /metrics
    [[ $http_status == 401 || ($http_status == 200 && $checks == *'[-]cluster this node is joining'*) ]]
    for path in '/kv/payroll?consistency=stale' '/kv?consistency=stale' '/watch?key=payroll&from=1' \
        /debug/log '/backup?index=100' /faults; do
        curl -s --cacert "$CERTS/ca.crt" -o "$BATS_TEST_TMPDIR/reply${#calls[@]}" "$(secure_url_of node2)$path" &
        calls+=($!)
    done
    for path in defragment hash; do
        curl -s --cacert "$CERTS/ca.crt" -o "$BATS_TEST_TMPDIR/reply${#calls[@]}" -d '{}' "$etcd/v3/maintenance/$path" &
        calls+=($!)
    done
    wait "${calls[@]}"
    tail "$BATS_TEST_TMPDIR"/reply*
    [ "$(grep -lE 'no.leader|unauthenticated|user name is empty' "$BATS_TEST_TMPDIR"/reply* | wc -l)" = 8 ]

    as @node DELETE node2 /faults
    secure_ready node2
    as - GET node2 '/kv/payroll?consistency=stale'
    refused 401 unauthenticated
    as "$ADMIN_TOKEN" GET node2 '/kv/payroll?consistency=stale'
    [ "$(the .value)" = 5200 ]
}
