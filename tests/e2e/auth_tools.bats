# The console, raftkv-bench, raftkv-check and the examples, on a cluster with authentication.
# shellcheck disable=SC2030,SC2031,SC2154
load helper
load etcd
load auth

setup_file() {
    local key
    export E2E_DIR=$BATS_FILE_TMPDIR
    start_secure_cluster 3 --enable-faults
    find_secure_roles
    enable_auth
    ANN=$(with_password=1 make_user ann readwrite:app/ read:shared/a)
    MONITOR=$(make_user watcher monitor)
    CHECKER=$(with_password=1 make_user checker monitor read: write:check-)
    for key in app/a other shared/a shared/b; do
        secure_ctl "$ADMIN_TOKEN" put $key value
    done
    export ANN MONITOR CHECKER RAFTKV_TLS_CA=$CERTS/ca.crt PATH=$PATH:$REPO/build/prometheus/usr/bin
}

setup() {
    export TMPDIR=$BATS_TEST_TMPDIR
    cd "$BATS_TEST_TMPDIR" || return
}

teardown() {
    [ -z "${helper_pid:-}" ] || { kill "$helper_pid" && wait "$helper_pid"; } || true
    end_test
}

etcd_endpoints() { echo "https://$(etcd_address_of node1),https://$(etcd_address_of node2),https://$(etcd_address_of node3)"; }
bench() { "$RAFTKV_BIN/raftkv-bench" -c 2 -n 20 --keys 5 -o json "$@"; }
check() { "$RAFTKV_BIN/raftkv-check" "$@"; }

# bats test_tags=browser
@test "the page asks for a login, and shows each user what they may see" {
    local admin
    admin=$(make_user boss admin)
    secure_ctl "$ADMIN_TOKEN" put --ttl 1h app/leased value
    secure_ctl "$ADMIN_TOKEN" put --ttl 1h shared/a value
    HOME=$BATS_TEST_TMPDIR /usr/bin/python3 -B "$REPO/tests/e2e/live_page.py" logins "$(secure_url_of "$FOLLOWER")" \
        "$MONITOR" "$admin"
    manage GET '/tokens?user=ann'
    jq -e 'all(.tokens[]; .login | not)' <<<"$http_body"
    as "$MONITOR" GET node1 /status
    assert_equal "$http_status" 200
}

@test "a monitor gets doctor's findings from a node, and a user without that role does not" {
    finds_nothing() { as "$MONITOR" GET "$FOLLOWER" /debug/doctor && [ "$http_body" = '{"findings":[]}' ]; }
    wait_until "$E2E_WAIT_SECONDS" finds_nothing
    as "$ANN" GET "$FOLLOWER" /debug/doctor
    assert_equal "$http_status" 403
}

@test "the page's routes show no hash, and lend nobody a member's rights" {
    local path token demoted
    for path in raft log trace cluster cluster/trace "members/$LEADER/kv"; do
        as "$MONITOR" GET "$FOLLOWER" "/debug/$path"
        assert_equal "$http_status" 403
        as "$ADMIN_TOKEN" GET "$FOLLOWER" "/debug/$path"
        assert_equal "$http_status" 200
    done
    as "$ADMIN_TOKEN" GET "$LEADER" /debug/log
    [[ $http_body != *argon2* ]]
    as "$ADMIN_TOKEN" GET "$LEADER" /debug/raft
    jq -e '[.entries[] | select(.op == "auth") | keys] | unique == [["bytes", "index", "kind", "op", "term"]]' <<<"$http_body"

    # A member that has not heard of a revocation still relays the request, and the other member refuses it.
    token=$(make_user former admin)
    demoted=$(make_user demoted admin)
    as "$token" POST "$FOLLOWER" /faults '{"kind":"pause"}'
    manage DELETE /users/former
    manage DELETE /users/demoted/roles/admin
    as "$demoted" GET "$FOLLOWER" "/debug/members/$LEADER/kv"
    local relayed
    relayed="$http_status $(http_header RaftKV-Cause)"
    as "$token" GET "$FOLLOWER" "/debug/members/$LEADER/kv"
    relayed+=", $http_status"
    as "$ADMIN_TOKEN" DELETE "$LEADER" "/debug/members/$FOLLOWER/faults"
    secure_ready "$FOLLOWER"
    assert_equal "$relayed" '403 lacks_right, 401'
}

@test "raftkv-bench needs only the rights to its keys, with a token or a password" {
    local protocol where
    for protocol in http etcd; do
        where=(--protocol "$protocol" --endpoints "$(secure_endpoints)" --key-prefix app/bench-)
        [ $protocol = http ] || where[3]=$(etcd_endpoints)
        RAFTKV_TOKEN=$ANN bench "${where[@]}" -w watch --watchers 1 |
            jq -e '.operations | .put.answered == 20 and .watch.answered == 20'
        RAFTKV_PASSWORD=ann-password bench "${where[@]}" --user ann -w get | jq -e '.operations.get.answered == 20'
        run -6 bench "${where[@]}"
    done
    RAFTKV_TOKEN=$ADMIN_TOKEN bench --endpoints "$(secure_endpoints)" --target leader -w get |
        jq -e '.operations.get.answered == 20'
    RAFTKV_TOKEN=$ANN run -6 bench --endpoints "$(secure_endpoints)"
    assert_output --partial 'no right to the keys'
    run -2 bench --local 1 --user ann
    assert_output --partial '--user has no effect'
}

@test "raftkv-check compares replicas, and does not take a refusal for a violation" {
    RAFTKV_TOKEN=$CHECKER check replicas --rows --endpoints "$(secure_endpoints)"
    run -10 check replicas --endpoints "$(secure_endpoints)"
    assert_output --partial 'authentication is enabled'
    RAFTKV_TOKEN=$MONITOR run -10 check run --endpoints "$(secure_endpoints)" --time 1s --rate 50
    assert_output --partial 'the cluster refused requests'
}

# bats test_tags=long
@test "raftkv-check judges a history with credentials" {
    local run=(run --time 2s --clients 3 --rate 100)
    RAFTKV_TOKEN=$CHECKER check "${run[@]}" --endpoints "$(secure_endpoints)" --report http
    RAFTKV_PASSWORD=checker-password check "${run[@]}" --user checker --protocol etcd --endpoints "$(etcd_endpoints)" \
        --report etcd
    grep -qE '[0-9a-f] leads' http/report.html # the leader was observed
    grep -qE '[0-9a-f] leads' etcd/report.html
}

scraped() { curl -s "127.0.0.1:$port/api/v1/query" --data-urlencode 'query=sum(raftkv_voters_up) == 9' | grep -q '"result":\[{'; }

# bats test_tags=long
@test "Prometheus scrapes with the token of a monitor" {
    command -v prometheus || skip "no Prometheus: make deps"
    local port
    cp "$REPO"/examples/deploy/monitoring/*.yml "$CERTS/ca.crt" .
    echo "$MONITOR" >prometheus.token
    sed -Ei "s/:5001/:$(port_of node1)/; s/:5002/:$(port_of node2)/; s/:5003/:$(port_of node3)/; s/15s/1s/
        s/# (scheme|tls_config|authorization):/\1:/" prometheus.yml
    free_port port
    prometheus --config.file=prometheus.yml --storage.tsdb.path=tsdb --web.listen-address="127.0.0.1:$port" 3>&- &
    helper_pid=$!
    wait_until "$E2E_WAIT_SECONDS" scraped
}
