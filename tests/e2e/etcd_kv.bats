# etcd's KV service, where a comparison with etcd cannot judge it. The checks are in etcd_kv.py.
# shellcheck disable=SC2030,SC2031,SC2154
# bats file_tags=quick
load helper
load etcd

setup_file() {
    export E2E_DIR=$BATS_FILE_TMPDIR
    start_etcd_cluster 3 --read-mode stale --enable-faults
}

check() { # CHECK
    local name nodes=()
    for name in $(wait_leader) $(followers); do
        nodes+=("$(etcd_address_of "$name")=$(url_of "$name")")
    done
    /usr/bin/python3 -B "$REPO/tests/e2e/etcd_kv.py" "$1" "${nodes[@]}"
}

@test "both APIs show the same keys and versions, and only etcd's heeds a compaction" {
    check both_apis
}

@test "etcd's limits hold on the leader and on a follower, and bad requests are named" {
    unset E2E_DIR
    start_etcd_cluster 3 --election-timeout 5s # under ThreadSanitizer, the largest write takes longer than the default
    check limits
}

@test "a long range is complete, sorted and counted on every page, and one call compares, reads or deletes it" {
    check many_keys
}

@test "a serializable read sees the write that the same member has acknowledged" {
    check own_writes
}

@test "a follower that is cut off serves only serializable reads of revisions that it has" {
    check cut_off
}

@test "without a quorum, a write that may yet be applied times out, and a later one finds no leader" {
    check no_quorum
}

@test "a burst of range deletes waits for room in the write buffer" {
    unset E2E_DIR
    start_etcd_cluster 1 --write-buffer 8MiB
    check burst
}

@test "a transaction is refused if the past that it reads takes too long to rebuild" {
    unset E2E_DIR
    start_etcd_cluster 1
    check deleted_since
}

# bats test_tags=long
@test "a range above 1 GiB is refused, and so are several large ones at once" {
    unset E2E_DIR
    start_etcd_cluster 1 --history-size 1MiB
    check huge
}

@test "by default only the disk limits the history of a node with an etcd port" {
    unset E2E_DIR
    start_etcd_cluster 1
    http GET node1 /metrics
    grep -qx "raftkv_history_bytes_limit $((1 << 40))" <<<"$http_body"
}
