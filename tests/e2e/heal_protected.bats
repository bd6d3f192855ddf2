# Self-healing with TLS and users, and under raftkv-etcd.
# shellcheck disable=SC2030,SC2031,SC2154
load helper
load etcd
load auth
load dropin
load heal

@test "with TLS and users, a state is fetched and a lost log replaced, and nobody gets in meanwhile" {
    start_secure_cluster 3 --heal all
    enable_auth
    make_cold
    as "$ADMIN_TOKEN" PUT node1 /kv/cold --data-binary @"$COLD"
    local name path
    for name in node3 node2 node1; do stop_node "$name"; done
    shred -n1 "$(data_dir_of node3)/kv.1.db"
    restart_node node3
    awaited node3 'repair waits'
    for path in '/kv/cold?consistency=stale' '/backup?index=1' /users /raft/hello; do
        as - GET node3 "$path"
        [[ $http_status == @(401|403|503) ]] || fail_with "$path: $http_status"
    done
    restart_node node1
    restart_node node2
    awaited node3 'state repaired'
    secure_ready node1 node2 node3
    stop_node node2
    lose_log node2
    restart_node node2
    awaited node2 'replacement accepted'
    secure_ready node2
    for name in node2 node3; do
        as "$ADMIN_TOKEN" GET "$name" '/kv/cold?consistency=stale'
        assert_equal "$http_status" 200
    done
}

@test "raftkv-etcd repairs its state, unless RAFTKV_HEAL is off" {
    export RAFTKV_SCRUB_INTERVAL=2s
    start_members 3
    make_cold
    etcd_ctl put cold <"$COLD"
    etcd_ctl user add root:secret
    etcd_ctl auth enable
    local dir
    dir=$(data_dir_of m2)/raftkv
    wait_until "$E2E_WAIT_SECONDS" grep -q COLD-VALUE "$dir/kv.1.db"
    stop_node m2
    damage_cold m2 "$dir"
    restart_node m2
    awaited m2 'state repaired'
    wait_healthy m2
    etcd_ctl_at m2 --user root:secret get cold --consistency s --print-value-only | head -c -1 | cmp - "$COLD"
    stop_node m2
    rm "$dir"/kv.*.db
    RAFTKV_HEAL=off restart_node m2
    run -70 wait_exit m2
    RAFTKV_HEAL=all restart_node m2
    run -2 wait_exit m2
    restart_node m2
    wait_healthy m2
    assert_equal "$(grep -c 'state repaired' "$(log_of m2)")" 2
}
