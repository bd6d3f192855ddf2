# Members of the last release of raftkv-etcd beside ours, and the switch of their cluster to the latest data format.
# shellcheck disable=SC2030,SC2031,SC2154,SC2317
load helper
load etcd
load dropin

at() { etcd_ctl_at "$@"; }
value() { at "$1" get --print-value-only "${@:2}"; }
eventually() { wait_until "$E2E_WAIT_SECONDS" "$@"; }
has_format() { [ "$(member_metric "$1" raftkv_data_format)" = "$2" ]; }
upgrade() { "$RAFTKV_BIN/raftkv-ctl" --endpoints "$(url_of m1)" upgrade --yes; }
start_old() { MEMBER_PROGRAM=${old_node%/*}/raftkv-etcd start_member "$@"; }

@test "a member of the last release founds a cluster with ours, leads it, and is upgraded" {
    local cluster revision
    build_release "$LAST_RELEASE"
    cluster=--initial-cluster=$(initial_cluster m1 m2)
    start_old m2 "$cluster"
    start_member m1 "$cluster"
    wait_healthy m1 m2
    eventually ctl leader transfer m2
    revision=$(at m1 put -w json key first | field .header.revision)
    has_format m1 6
    eventually ctl leader transfer m1
    at m2 put key second
    run -4 upgrade
    assert_output --partial 'm2 runs an earlier release'

    stop_node m2
    start_member m2 "$cluster"
    wait_healthy m1 m2
    eventually upgrade
    eventually has_format m2 7
    assert_equal "$(at m2 put -w json key third | field .header.revision)" $((revision + 2))
    assert_equal "$(value m2 key --rev "$revision")" first
}

# bats test_tags=full
@test "a node that cannot read the cluster's format gets no vote, and joins once it is upgraded" {
    local flags
    build_release "$LAST_RELEASE"
    start_members 1
    at m1 put key 1
    has_format m1 7
    eventually at m1 member add m2 --peer-urls="$(peer_url_of m2)"
    flags=(--initial-cluster="$(initial_cluster m1 m2)" --initial-cluster-state=existing)
    start_old m2 "${flags[@]}"
    eventually grep -q '"earlier release"' "$(log_of m1)"
    at m1 put key 2
    at m1 member list | grep ', unstarted, '

    stop_node m2
    start_member m2 "${flags[@]}"
    wait_healthy m2
    assert_equal "$(value m2 key)" 2
}
