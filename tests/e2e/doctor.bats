# raftkv-ctl doctor: endpoints that are not what they should be, and leaders whose word is not enough.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154,SC2317
# bats file_tags=quick
load helper
load api
load cluster
load etcd
load auth

@test "doctor names endpoints that are dead, are not members, or belong to another cluster" {
    start_node node1
    start_node node2
    start_standby node3
    prepare_node node4
    wait_ready node1 node2
    run -0 ctl --endpoints "$(url_of node1),localhost:$(port_of node1)" doctor
    run -4 ctl doctor
    assert_line --regexp "^$(url_of node2): .*belongs to a different cluster"
    assert_line --regexp "^$(url_of node3): node3 is not a member: this node waits until member add"
    assert_line --regexp "^$(url_of node4): Failed to connect"
    run -4 ctl -o json doctor
    assert_equal "$(jq -c '[.findings[].cause]' <<<"$output")" '["other_cluster","not_a_member","node_silent"]'
    http GET node3 /readyz
    assert_equal "$(http_header RaftKV-Cause) $(jq -ce .causes <<<"$http_body")" 'awaits_addition [{"cause":"awaits_addition"}]'
    run -4 ctl --endpoints "$(url_of node4)" doctor
    assert_line --regexp "^$(url_of node4): Failed to connect"
}

@test "doctor names unequal election timeouts, and a removed node" {
    start_node node1 --election-timeout 500ms
    start_node node2 --election-timeout 2s --join "$(url_of node1)"
    wait_until "$E2E_WAIT_SECONDS" role_is node2 voter
    differ() { ctl doctor | grep 'election timeouts differ' | grep 'node1 has 500ms' | grep 'node2 has 2000ms'; }
    wait_until "$E2E_WAIT_SECONDS" differ
    ctl member remove node2
    wait_until "$E2E_WAIT_SECONDS" grep -q ' removed ' "$(log_of node2)"
    run -4 ctl doctor
    assert_line --index 0 "$(url_of node2): node2 is not a member: this node was removed"
}

@test "a node reports what doctor finds, writes nothing for it, and does not wait for it when it stops" {
    local name lost left before
    start_cluster 3
    wait_until "$E2E_WAIT_SECONDS" ctl doctor
    before=$(ask "$(leader)" /status | field .index.commit)
    for name in $(all_nodes); do
        assert_equal "$(ask "$name" /debug/doctor)" '{"findings":[]}'
    done
    assert_equal "$(ask "$(leader)" /status | field .index.commit)" "$before"

    lost=$(followers | head -n 1) left=$(followers | tail -n 1)
    kill_node "$lost"
    names_lost() { ask "$left" /debug/doctor | jq -e --arg lost "$lost" '[.findings[] | [.about, .do[:14]]] == [[$lost, "start it again"]]'; }
    wait_until "$E2E_WAIT_SECONDS" names_lost

    restart_node "$lost"
    wait_ready
    pause_node "$left"
    ask "$lost" /debug/doctor >"$BATS_TEST_TMPDIR/answer" &
    examines() { grep -qs raftkv-doctor "/proc/$(pid_of "$lost")"/task/*/comm; }
    wait_until "$E2E_WAIT_SECONDS" examines
    stop_node "$lost"
    wait $!
    assert_equal "$(field .error.code "$BATS_TEST_TMPDIR/answer")" shutting_down
}

@test "a node with users examines itself even without TLS, but not with TLS and no authority" {
    start_secure_cluster 1
    enable_auth node1
    stop_node node1
    start_node node1 --tls-cert "$CERTS/node.crt" --tls-key "$CERTS/node.key"
    secure_ready node1
    as "$ADMIN_TOKEN" GET node1 /debug/doctor
    assert_equal "$http_status" 409
    stop_node node1
    start_node node1
    wait_ready node1
    agrees() {
        http GET node1 /debug/doctor -H "Authorization: Bearer $ADMIN_TOKEN"
        [[ $http_body == *'has no TLS'* && $http_body == "$(RAFTKV_TOKEN=$ADMIN_TOKEN ctl -o json doctor)" ]]
    }
    wait_until "$E2E_WAIT_SECONDS" agrees
}

@test "without a majority the cause is said once, and first" {
    local left name
    start_cluster 3
    left=$(followers | head -n 1)
    for name in $(all_nodes); do
        [ "$name" = "$left" ] || kill_node "$name"
    done
    wait_until "$E2E_WAIT_SECONDS" problem_named "$left" '1 of 3 voters'
    http GET "$left" /readyz
    assert_equal "$(grep -o 'are needed' <<<"$http_body" | wc -l)" 1
    assert_equal "$(jq -ce .causes <<<"$http_body")" '[{"cause":"no_leader"}]'
    http GET "$left" /health
    assert_equal "$(jq -ce .causes <<<"$http_body")" '[{"cause":"no_majority"}]'
    run -4 ctl -o json doctor
    assert_equal "$(jq -c '[.findings[].cause] | sort' <<<"$output")" '["no_leader","node_silent","node_silent"]'
    run -4 ctl doctor
    assert_equal "$(grep -o 'are needed' <<<"$output" | wc -l)" 1
    run -4 ctl --endpoints "$(url_of "$left"),$(endpoints)" --timeout 500ms get a
    assert_output --regexp '^raftkv-ctl: get "a": no leader is known'
}

@test "a client's error begins with the cause: a newcomer that is down, the gRPC port" {
    local grpc
    free_port grpc
    start_node node1 --grpc-port "$grpc"
    prepare_node node2
    wait_ready node1
    run -4 ctl --timeout 500ms member add node2 "$(url_of node2)"
    assert_output --regexp "^raftkv-ctl: member add: $(url_of node2) does not answer"
    run -4 ctl --endpoints "127.0.0.1:$grpc" status
    assert_output --partial "if this is a node's gRPC port, use its HTTP port"
}

# A cluster of one leader and one learner, played from the files in $play.
play_cluster() {
    local port id=1 name members=
    play=$BATS_TEST_TMPDIR/play
    for name in node1 node2; do
        mkdir -p "$play/$name"
        free_port port
        echo "$port" >"$play/$name/port"
        members+=$(printf ',{"name":"%s","id":"%016x","url":"http://127.0.0.1:%s","role":"%s","state":"follower","match":9,"last_contact_ms":0,"reachable":true}' \
            "$name" "$id" "$port" "$([ "$id" = 1 ] && echo voter || echo learner)")
        play_node "$name" $((id++))
        echo '[+]cluster ok' >"$play/$name/readyz"
    done
    printf '{"cluster":"%032x","leader":"node1","term":1,"index":{"commit":9,"applied":9},"fault_tolerance":0,"format":7,"members":[%s],"change":null}' \
        1 "${members#,}" >"$play/node1/status"
    echo '{"status":"degraded","writable":true,"problems":[]}' >"$play/node1/health"
    echo '{"items":[]}' >"$play/node1/kv"
    printf '{"store":"%032x","cluster":"%032x","ranges":[{"start":"","owner":"%032x","epoch":0}],
        "clusters":[{"id":"%032x","urls":["http://127.0.0.1:%s"]}]}' 1 1 1 1 "$(<"$play/node1/port")" >"$play/node1/shards"
    /usr/bin/python3 -B "$REPO/tests/e2e/played_nodes.py" "$play"/node? >"$play/out" 3>&- 4>&- &
    echo $! >>"$BATS_TEST_TMPDIR/scripted.pids"
    wait_until "$E2E_WAIT_SECONDS" test -s "$play/out"
}

play_node() { # NAME ID
    printf '{"name":"%s","id":"%016x","state":"leader","leader":"node1","term":1,"ready":true,"uptime_ms":1,
        "index":{"last":9,"commit":9,"applied":9,"snapshot":0,"first":1},"digest":{"index":0,"value":"%032x","sessions":"%032x"},
        "storage":{"log_bytes":0,"kv_bytes":0,"wal_bytes":0,"disk_free":0,"log_entries":0,"keys":0}}' "$@" 0 0 >"$play/$1/node"
}

played_doctor() {
    "$RAFTKV_BIN/raftkv-ctl" --endpoints "127.0.0.1:$(<"$play/node1/port")" --timeout 1s doctor
}

@test "doctor notices at once that the followers' disks hang, and changes no key" {
    local name
    start_cluster 3 --enable-faults --election-timeout 3s
    put node1 raftkv-probe kept
    well() { ctl doctor; }
    wait_until "$E2E_WAIT_SECONDS" well
    assert_equal "$(ctl get raftkv-probe)" kept
    for name in $(followers); do
        post "$name" /faults '{"kind":"disk-stall"}'
    done
    run -4 ctl --timeout 1s doctor
    assert_output --partial 'writes cannot commit'
}

@test "doctor does not take a leader's word that it is writable" {
    play_cluster
    run -0 played_doctor
    rm "$play/node1/kv"
    run -4 played_doctor
    assert_line --index 0 --partial 'writes cannot commit: a trial write at the leader node1 failed'
    echo '{"status":"degraded","writable":false,"problems":[]}' >"$play/node1/health"
    run -4 played_doctor
    assert_line --index 0 --partial 'writes cannot commit: the leader node1 reports that it is not writable'
}

@test "doctor shows the leader's problems once, and does not advise waiting where that will not help" {
    play_cluster
    printf '[-]state nothing applied yet\n[-]snapshot this node waits for a copy of the state\n' >"$play/node2/readyz"
    echo nothing_applied,awaits_snapshot >"$play/node2/readyz.causes"
    echo '{"status":"degraded","writable":true,"problems":["one","something else"],"causes":[
        {"cause":"member_awaits_snapshot","member":"node2"},{"cause":"unknown"}]}' >"$play/node1/health"
    run -4 played_doctor
    assert_line --index 0 'node2: this node waits for a copy of the state'
    assert_line --index 2 'cluster: something else'
    assert_equal "${#lines[@]}" 4
    echo '{"status":"degraded","writable":true,"problems":["one","two"],"causes":[
        {"cause":"member_awaits_snapshot","member":"node2"},{"cause":"member_no_space_for_snapshot","member":"node2"}]}' >"$play/node1/health"
    run -4 played_doctor
    assert_output 'cluster: two'
}

@test "doctor makes no claim about membership without a status" {
    start_node node1
    wait_ready
    local port
    free_port port
    /usr/bin/python3 -B "$REPO/tests/e2e/between.py" silent:/status "$port" "$(port_of node1)" >"$BATS_TEST_TMPDIR/out" 3>&- 4>&- &
    echo $! >>"$BATS_TEST_TMPDIR/scripted.pids"
    wait_until "$E2E_WAIT_SECONDS" grep -q ready "$BATS_TEST_TMPDIR/out"
    run -4 ctl --endpoints "127.0.0.1:$port" --timeout 1s doctor
    assert_line --index 0 --partial 'node1 answers, but the list of members could not be read'
}

@test "doctor does not say that a member which was added still waits for member add" {
    play_cluster
    echo '[-]cluster this node waits until member add is run for it' >"$play/node2/readyz"
    echo awaits_addition >"$play/node2/readyz.causes"
    run -4 played_doctor
    assert_line --index 0 'node2: was added, but has not entered the cluster yet'
    assert_line --index 1 --partial 'its disk is hanging'
}

@test "the manual explains every cause that a node or doctor can report" {
    local documented
    documented=$(sed -n '/^## CAUSES/,/^## ADMINISTRATION/p' "$REPO/man/raftkv-http.7.md" | grep '^- ' | grep -o '[a-z_]\+')
    assert_equal "$(printf '%s\n' "$documented" unknown_option | sort)" \
        "$(sed -n 's/^ *X([A-Z_]*, "\([a-z_]*\)").*/\1/p' "$REPO/lib/base/cause.h" | sort)"
}
