# etcd's services other than KV and Watch, as raftkv-etcd-api(7) describes them. Most tests share a cluster.
# shellcheck disable=SC2016,SC2030,SC2031,SC2034,SC2154 # jq's variables; bats' subshells; shared with api.bash
load helper
load api
load cluster
load etcd

setup_file() {
    export E2E_DIR=$BATS_FILE_TMPDIR
    start_etcd_cluster 3 --enable-faults
}

own_nodes() {
    unset E2E_DIR
}

# Sets $lead, $first and $second.
roles() {
    lead=$(leader)
    read -r first second <<<"$(running_nodes | grep -vx "$lead" | tr '\n' ' ')"
}

play() { # SCENE [ARGUMENT]
    /usr/bin/python3 -B "$REPO/tests/e2e/etcd_services.py" "$1" "$(etcd_address_of "$lead")" \
        "$(etcd_address_of "$first")" "$(etcd_address_of "$second")" "${@:2}"
}

v3() { # NODE PATH [JSON]
    post "$(etcd_url_of "$1")" "/v3/$2" "${3:-"{}"}"
}

says() { # NODE PATH CONDITION
    v3 "$1" "$2" && jq -e "$3" <<<"$http_body" >/dev/null
}

etcd_id_of() { # NODE
    printf %u "0x$(ask "$1" /node | field .id)"
}

lists() { # NODE NAME URL: the only client URL of that member, or "" for none
    says "$1" cluster/member/list \
        "[.members[] | select(.name == \"$2\") | .clientURLs // [\"\"]] == [[\"$3\"]]" || fail_with "$http_body"
}

lists_all() { # NODE
    local name
    for name in node1 node2 node3; do
        lists "$1" "$name" "$(etcd_url_of "$name")" || return
    done
}

@test "every member lists all members with their ids and URLs" {
    local name expected=
    for name in node1 node2 node3; do
        expected+="$name $(etcd_id_of "$name") $(url_of "$name") $(etcd_url_of "$name")"$'\n'
    done
    for name in node1 node2 node3; do
        v3 "$name" cluster/member/list '{"linearizable":true}'
        assert_equal "$(jq -r '.members | sort_by(.name)[] | [.name, .ID] + .peerURLs + .clientURLs | join(" ")' \
            <<<"$http_body")"$'\n' "$expected"
    done
}

@test "one stream renews many leases in order, and the keys of a lease span pages" {
    roles
    play many_leases 200
}

@test "odd TTLs, ids and names get etcd's answers, and a lock without a lease gets one" {
    roles
    play odd_leases
    play odd_locks
}

@test "a lock goes to its waiters in order, past those that leave or lose their leases" {
    roles
    play lock_order
    play lock_retry
}

@test "holders of a lock exclude each other, and the users of clientv3's recipe" {
    roles
    play lock_exclusion
    play lock_recipe
}

@test "an election is won, proclaimed, observed and resigned" {
    roles
    play election
}

@test "a full disk is an alarm on every member until it has space again" {
    local id
    roles
    id=$(etcd_id_of "$first")
    post "$first" /faults '{"kind":"disk-full"}'
    wait_until "$E2E_WAIT_SECONDS" says "$second" maintenance/alarm \
        ".alarms == [{memberID: \"$id\", alarm: \"NOSPACE\"}]"
    says "$first" maintenance/status ".errors == [\"memberID:$id alarm:NOSPACE \"]"
    v3 "$first" maintenance/alarm '{"alarm":"CORRUPT"}'
    holds 'keys == ["header"]'
    v3 "$first" maintenance/alarm '{"action":"DEACTIVATE"}'
    holds '.code == 12 and (.message | contains("raftkv-ctl"))'
    http DELETE "$first" /faults
    wait_until "$E2E_WAIT_SECONDS" says "$second" maintenance/alarm 'keys == ["header"]'
}

@test "the leader moves its leadership, and only to a voter" {
    local id
    roles
    id=$(etcd_id_of "$first")
    v3 "$second" maintenance/transfer-leadership "{\"targetID\":\"$id\"}"
    holds '.code == 9 and .message == "etcdserver: not leader"'
    v3 "$lead" maintenance/transfer-leadership '{"targetID":"5"}'
    holds '.code == 9 and .message == "etcdserver: bad leader transferee"'
    etcd_ctl_at "$lead" move-leader "$(printf %x "$id")"
    says "$first" maintenance/status ".leader == \"$id\" and .header.member_id == .leader and .errors == null"
    holds '[.dbSizeQuota, .dbSize, .dbSizeInUse, 1 | tonumber] | . == (sort | reverse)'
}

@test "renewals, waiters and observers outlast the leader, whose URL stays in the list" {
    roles
    touch "$(node_dir "$lead" expected)"
    play leader_dies "$(pid_of "$lead")"
    wait_exit "$lead" || true
    lists_all "$first"
    restart_node "$lead"
    wait_ready
}

@test "a waiter keeps its place when its node stops, and a node that starts learns the URL of one that is down" {
    roles
    play node_stops "$(pid_of "$first")"
    wait_exit "$first"
    stop_node "$second"
    wait_until "$E2E_WAIT_SECONDS" says "$lead" maintenance/status \
        '.leader == null and .errors == ["etcdserver: no leader"]'
    restart_node "$second" --insecure --etcd-advertise http://etcd.invalid:1
    wait_ready
    lists "$second" "$first" "$(etcd_url_of "$first")"
    lists "$lead" "$second" http://etcd.invalid:1
    sed -zi '/^--etcd-port$/,+1d' "$(node_dir "$first" command)"
    restart_node "$first"
    wait_ready
    lists "$lead" "$first" ''
}

no_transferee() { # NODE ID
    v3 node1 maintenance/transfer-leadership "{\"targetID\":\"$2\"}"
    holds '.code == 9 and .message == "etcdserver: bad leader transferee"'
    post node1 /leader "{\"to\":\"$1\"}"
    refused 400 bad_request not_applied
    holds '.error.message | contains("is a learner, or is being removed")'
}

@test "a learner is listed as one, and neither it nor a member that is leaving can be made the leader" {
    local id
    own_nodes
    start_etcd_node node1 --election-timeout 1m # it leads on without a majority
    start_etcd_node learner --waiting
    wait_ready node1
    wait_until "$E2E_WAIT_SECONDS" says learner maintenance/status '.errors == ["etcdserver: no leader"]'
    post node1 /members "{\"name\":\"learner\",\"url\":\"$(url_of learner)\",\"auto_promote\":false}"
    wait_ready learner
    lists node1 learner "$(etcd_url_of learner)"
    holds '[.members[] | select(.isLearner).name] == ["learner"]'
    says learner maintenance/status .isLearner
    id=$(etcd_id_of learner)
    no_transferee learner "$id"
    ctl member promote learner
    pause_node learner
    curl -s -X DELETE "$(url_of node1)/members/learner?force" >/dev/null 3>&- 4>&- & # it ends with the node
    wait_until "$E2E_WAIT_SECONDS" role_is learner outgoing
    no_transferee learner "$id"
}

# bats test_tags=long
@test "a member whose state has diverged is a CORRUPT alarm" {
    own_nodes
    start_etcd_cluster 3
    roles
    put "$lead" k 1
    wait_until "$E2E_WAIT_SECONDS" applied_on "$first" "$version"
    stop_node "$first"
    "$RAFTKV_TEST_TOOLS/kv-sql" "$(data_dir_of "$first")/kv.1.db" "UPDATE kv SET value=x'58'"
    restart_node "$first" --heal off
    wait_ready
    put "$(leader)" k 2
    # Nodes compare themselves where the log's index is a multiple of 65,536.
    "$RAFTKV_BIN/raftkv-bench" --endpoints "$(endpoints)" -w get --preload 66000 --time 1s >/dev/null
    wait_until "$E2E_WAIT_SECONDS" says "$second" maintenance/alarm \
        ".alarms == [{memberID: \"$(etcd_id_of "$first")\", alarm: \"CORRUPT\"}]"
}

# bats test_tags=long
@test "the list of leases spans pages" {
    own_nodes
    start_etcd_cluster 3
    roles
    play many_leases 1100
}
