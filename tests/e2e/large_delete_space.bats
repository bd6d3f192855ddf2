# A large delete needs space on the disk of every member.
# shellcheck disable=SC2154
load helper
load disk
load etcd

# bats test_tags=long
@test "a large DeleteRange is refused while a follower's disk is nearly full" {
    small_disk 300
    start_etcd_cluster 1 --election-timeout 10s
    start_standby node2 --data-dir "$small/data" --election-timeout 10s
    post node1 /members "{\"name\":\"node2\",\"url\":\"$(url_of node2)\",\"auto_promote\":false}"
    assert_equal "$http_status" 200
    seq -f '{"key":"dir/%g","value":"v"}' 11000 | ctl load -
    fallocate -l "$(($(free_mib) - 50))M" "$small/other"
    is_known() { etcd_ctl alarm list | grep NOSPACE; }
    wait_until "$E2E_WAIT_SECONDS" is_known
    run -1 etcd_ctl del --prefix dir/
    assert_output --partial 'disk space is short'
    rm "$small/other"
    run -0 wait_until "$E2E_WAIT_SECONDS" etcd_ctl del --prefix dir/
    [ -z "$(etcd_ctl get --prefix dir/)" ]
}
