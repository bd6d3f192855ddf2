# raftkv-ctl doctor --production, and what plain doctor says of an open cluster and of tokens that expire.
# shellcheck disable=SC2030,SC2031,SC2154,SC2317
load helper
load cluster
load etcd
load auth
load ctl_jobs
load mirror
load shard

missing() { "$@" -o json doctor --production | jq -r '[.checklist[] | select(.done | not).step] | join(" ")'; }

# bats test_tags=quick
@test "a node for development misses the steps for production, and each has a remedy" {
    start_node node1 --enable-faults
    wait_ready node1
    run -0 ctl doctor
    run -4 ctl doctor --production --wait 1ms
    assert_line 'todo  authentication is disabled'
    assert_line 'ok    the clocks agree'
    refute_output --partial 'nothing is wrong'
    run -4 ctl -o json doctor --production
    jq -e 'all(.checklist[]; .done == (.do == ""))' <<<"$output"
    local always='voters hosts bootstrap tls authentication endpoints archive expect_archive'

    ask node1 /metrics >/dev/null
    assert_equal "$(missing ctl)" "$always"
    ctl fault add clock-offset offset_ms=-60000
    assert_equal "$(missing ctl)" "$always clocks"
}

@test "only a monitoring system counts as a scrape, and a silent member passes no step of its own" {
    start_cluster 3
    http GET node1 /metrics
    http GET node2 /metrics --user-agent raftkv/1
    http GET node3 /metrics --header 'RaftKV-Page: 1'
    run -4 ctl doctor --production
    assert_line --regexp '^todo  the metrics .*: node[23], node[23]$'
    kill_node node3
    run -4 ctl doctor --production
    assert_line 'todo  these members could not be checked: node3'
    assert_line 'todo  doctor has found problems'
    refute_output --partial 'clocks'
}

@test "a shard that no endpoint leads to is a missing step" {
    two_clusters
    move b --start m
    [[ $(missing at a) == 'shards '* ]]
    [[ $(missing at ab) == 'voters '* ]]
}

@test "an open cluster on three hosts is named, and passes once the checklist is done" {
    local isolate=(unshare --map-root-user --net --pid --fork --kill-child)
    "${isolate[@]}" ip link set lo up || skip "needs a network namespace"
    cd "$BATS_TEST_TMPDIR"
    PATH=$RAFTKV_BIN:$PATH "${isolate[@]}" "$BATS_TEST_DIRNAME/doctor_production.sh" "${E2E_WAIT_SECONDS}s"
}

@test "a user whose last token is about to expire is reported until there is another" {
    start_secure_cluster 1 --enable-faults
    find_secure_roles
    enable_auth
    admin() { secure_ctl "$ADMIN_TOKEN" "$@"; }
    expiring() { as "$ADMIN_TOKEN" GET node1 /metrics && grep -x "raftkv_auth_tokens_expiring $1" <<<"$http_body"; }
    local monitor
    monitor=$(admin user add watcher --role monitor --token --ttl 1h)
    admin user add visitor --token --ttl 1ms
    run -0 admin doctor
    expiring 0

    # The token is made by a clock that is 50 minutes behind, so a sixth of its time is left.
    admin fault add clock-offset offset_ms=-3000000
    admin user add shop --token --ttl 1h
    admin fault clear
    run -4 admin doctor
    assert_line --regexp '^cluster: the token [0-9]+ expires at .*, and is the last one of the user shop$'
    run -4 secure_ctl "$monitor" -o json doctor
    assert_equal "$(jq -c '[.findings[].cause]' <<<"$output")" '["token_expiring"]'
    refute_output --partial shop
    as "$ADMIN_TOKEN" GET node1 /debug/doctor
    [[ $http_body == *token_expiring* && $http_body != *shop* ]]
    expiring 1
    admin doctor --wait "${E2E_WAIT_SECONDS}s"

    admin token create shop --ttl 1h
    run -0 admin doctor
    expiring 0
}
