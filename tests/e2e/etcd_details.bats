# The metrics of raftkv-etcd, and small answers in which it follows etcd.
# shellcheck disable=SC2030,SC2031,SC2154,SC2317
load helper
load etcd
load dropin

one() { etcd_ctl_at m1 "$@"; }
call() { member_get m1 "/v3/$1" -d "$2"; }
metric_is() { [ "$(member_metric m1 "etcd_$1")" = "$2" ]; }
has_risen() { (($(member_metric "$1" "etcd_$2") > ${3:-0})); }

@test "etcd's counts of operations, revisions, leases and health checks have their values" {
    local revision
    start_members 1
    one lease grant 1
    revision=$(one put a 1 -w json | field .header.revision)
    printf 'value("a") = "1"\n\nput b 1\nget a\n\nput c 1\nput d 1\n\n' | one txn
    one del b
    one get a
    one compact "$revision"
    metric_is mvcc_put_total 2
    metric_is mvcc_range_total 2
    metric_is mvcc_delete_total 1
    metric_is mvcc_txn_total 1
    metric_is debugging_lease_granted_total 1
    metric_is debugging_mvcc_compact_revision "$revision"
    has_risen m1 debugging_mvcc_current_revision "$revision"
    has_risen m1 server_health_success
    member_metric m1 etcd_cluster_version 'cluster_version="3.7"'
    wait_until "$E2E_WAIT_SECONDS" metric_is debugging_server_lease_expired_total 1
}

@test "a member without a majority counts failed reads and health checks" {
    start_members 2
    kill_node m2
    run ! one get a --command-timeout 1s
    wait_until "$E2E_WAIT_SECONDS" has_risen m1 server_read_indexes_failed_total
    local before
    before=$(member_metric m1 etcd_server_health_failures)
    run ! is_healthy m1
    has_risen m1 server_health_failures "$before"
}

@test "alarms, status, the last member, roles and empty passwords are as in etcd" {
    start_members 1
    call maintenance/alarm '{}' | jq -e .header.member_id
    call maintenance/status '{}' | jq -e '.downgradeInfo == {}'
    run -1 one member remove "$(one member list | cut -d, -f1)"
    assert_output --partial 're-configuration failed due to not enough started members'
    call auth/user/add '{"name": "ann", "password": ""}'
    run ! call auth/user/add '{"name": "bob", "hashedPassword": "?"}'
    call maintenance/hashkv '{}' | jq -e '.hash > 0'
    assert_equal "$(one role list)" ''
    run -1 one role get root
    assert_output --partial 'role name not found'
    one role add root
    call auth/role/get '{"role": "root"}' | jq -e '.perm == [{permType: "READWRITE", range_end: "AA=="}]'
    one role delete root
    assert_equal "$(one role list)" ''
    one role add root
    run -1 one role add root
    assert_output --partial 'role name already exists'
    one user grant-role ann monitor
    assert_equal "$(one role list | xargs)" 'monitor root'
    one user add root:secret
    one user grant-role root root
    one auth enable
    call auth/status '{}' | jq -e .enabled
    run ! call auth/authenticate '{"name": "ann", "password": ""}'
    run ! call auth/user/list '{}'
}

@test "the gateway has the HTTP statuses of etcd 3.7" {
    start_members 1
    post "$(client_url_of m1)" /v3/auth/user/get '{"name":"none"}'
    assert_equal "$http_status $(field .code <<<"$http_body")" '400 9'
    http GET "$(client_url_of m1)" /v3/kv/range
    assert_equal "$http_status $(field .code <<<"$http_body")" '501 12'
}
