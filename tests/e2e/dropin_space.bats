# A physical compaction and Defragment of raftkv-etcd succeed only when their work is done.
# shellcheck disable=SC2030,SC2031,SC2154
load helper
load etcd
load dropin

one() { etcd_ctl_at m1 --command-timeout=60s "$@"; }
in_use() { member_metric m1 etcd_mvcc_db_total_size_in_use_in_bytes; }

# Prints the last revision.
overwrite() { # MEGABYTES
    local i
    head -c 1000000 /dev/urandom >"$BATS_TEST_TMPDIR/megabyte"
    for ((i = 0; i < $1; i++)); do one put key <"$BATS_TEST_TMPDIR/megabyte" >/dev/null; done
    etcd_field Revision one put key last
}

@test "a physical compaction returns when the history has left the file" {
    local last
    start_members 1
    overwrite 4
    last=$(etcd_field Revision one put other value)
    one defrag
    (($(in_use) > 4000000))
    one compact --physical "$last"
    (($(in_use) < 500000))
}

@test "Defragment fails if no leader can trim the compacted history" {
    local last
    start_members 2
    last=$(overwrite 1)
    one compact "$last"
    kill_node m2
    run one defrag
    ((status == 0)) && (($(etcd_field DBSize one endpoint status) < 500000)) && return # the trim came first
    assert_output --partial 'the cluster has no leader to trim the history'
}

# The keys are written in transactions of 100.
many_keys() { # OPERATION STRIDE
    local batch
    for ((batch = 0; batch < 30; batch++)); do
        jq -nc --argjson from $((batch * 100)) --argjson stride "$2" --arg operation "$1" '{success: [range($from; $from + 100; $stride) |
            {($operation): ({key: "k\(10000 + .)" | @base64} + if $operation == "request_put" then {value: ("v" * 300 | @base64)} else {} end)}]}' |
            member_get m1 /v3/kv/txn -d @- >/dev/null
    done
}

@test "Defragment repacks pages that are partly empty, and the member restarts from the copy" {
    local before
    start_members 1
    many_keys request_put 1
    one compact "$(etcd_field Revision one put key value)"
    one defrag
    before=$(etcd_field DBSize one endpoint status)
    many_keys request_delete_range 2
    one compact "$(etcd_field Revision one put key value)"
    one defrag
    (($(etcd_field DBSize one endpoint status) < before * 6 / 10))
    (($(member_metric m1 raftkv_shrinks_total) >= 2 && $(member_metric m1 raftkv_shrinks_abandoned_total) == 0))
    one put key later
    kill_node m1
    restart_node m1
    wait_healthy m1
    assert_equal "$(etcd_field Count one get --prefix k1 --limit 1) $(one get key --print-value-only)" '1500 later'
}
