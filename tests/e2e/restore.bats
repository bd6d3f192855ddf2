# raftkv-node restore, as those meet it who had a cluster: their data is there, and what their clients still hold from before
# fails with a word on why.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154,SC2317
# bats file_tags=quick
load helper
load api
load cluster

keep_backup() { # NAME
    backup=$BATS_TEST_TMPDIR/backup.db
    rm -f "$backup"
    "$RAFTKV_BIN/raftkv-ctl" --endpoints "$(url_of "$1")" backup "$backup"
    stop_node "$1"
}

restore_into() { # NAME
    prepare_node "$1"
    "$RAFTKV_BIN/raftkv-node" restore --data-dir "$(data_dir_of "$1")" "$backup"
}

write_in_session() { # NODE SEQ
    http PUT "$1" /kv/session -d "$2" -H 'RaftKV-Client: someone' -H "RaftKV-Seq: $2"
}

@test "a restored cluster has the data, and refuses what clients hold from before" {
    local lost index cluster cursor kept began
    start_node node1
    wait_ready
    put_many node1 key 1 20
    write_in_session node1 1
    write_in_session node1 2
    replied 200
    http GET node1 /kv/key000007
    kept=$(http_header ETag)
    keep_backup node1
    restart_node node1
    wait_ready
    http PUT node1 /kv/key000001 -d lost
    lost=$(http_header ETag)
    index=$(http_header RaftKV-Index)
    cluster=$(http_header RaftKV-Cluster)
    http GET node1 '/kv?limit=5'
    cursor=$(field .next <<<"$http_body")
    stop_node node1

    run restore_into node2
    assert_success
    assert_output --partial '21 keys of cluster '"$cluster"
    start_node node2
    wait_ready node2
    http GET node2 /kv/key000001
    replied 200
    holds '.value == "value-1"'

    http PUT node2 /kv/key000001 -d 1 -H "If-Match: $lost"
    refused 412 precondition_failed not_applied
    http GET node2 "/kv/key000001?min_index=$index"
    refused 412 wrong_cluster
    holds '.error.message | contains("restored")'
    http GET node2 "/kv?cursor=$cursor"
    refused 400 bad_request
    holds '.error.message | contains("restore")'
    http GET node2 /kv/key000001 -H "RaftKV-Cluster: $cluster"
    refused 412 wrong_cluster
    write_in_session node2 3
    refused 409 session_unknown unknown

    # What is as it was, and what the new cluster says, is good.
    http PUT node2 /kv/key000007 -d 1 -H "If-Match: $kept"
    replied 200
    began=$(field .version <<<"$http_body")
    [ "$began" -gt 1000000000000 ]
    http GET node2 "/kv/key000007?min_index=$began"
    replied 200
    http GET node2 "/kv/key000007?min_index=${kept//\"/}"
    replied 200
    http GET node2 '/kv?limit=5'
    http GET node2 "/kv?limit=5&cursor=$(field .next <<<"$http_body")"
    replied 200
}

@test "others join a restored cluster, and refuse the same" {
    local index next
    start_node node1
    wait_ready
    put_many node1 key 1 20
    keep_backup node1
    restart_node node1
    wait_ready
    http PUT node1 /kv/a -d lost
    index=$(http_header RaftKV-Index)
    stop_node node1
    restore_into node2
    start_node node2
    wait_ready node2
    start_node node3 --join "$(url_of node2)"
    wait_ready node3
    http GET node3 "/kv/key000001?min_index=$index"
    refused 412 wrong_cluster
    http GET node2 '/kv?limit=5'
    next=$(field .next <<<"$http_body")
    http GET node3 "/kv?limit=5&cursor=$next"
    replied 200
    holds '.items[0].key == "key000006"'
    # A backup of the restored cluster is one, too.
    keep_backup node3
    restore_into node4
}

@test "restore: what it does not take is named, and nothing is made or changed" {
    local dir=$BATS_TEST_TMPDIR/new before
    start_node node1
    wait_ready
    http PUT node1 /kv/a -d 1
    keep_backup node1
    restore() { run "$RAFTKV_BIN/raftkv-node" restore "$@"; }
    restore "$backup"
    assert_failure 2
    assert_output --partial -- '--data-dir is missing'
    RAFTKV_DATA_DIR=$dir restore "$backup" # a command, never a setting
    assert_failure 2
    restore --data-dir "$dir"
    assert_failure 2
    restore --data-dir "$dir" "$dir/none"
    assert_failure 1
    assert_output --partial "$dir/none: cannot open"
    echo 'no database' >"$BATS_TEST_TMPDIR/text"
    restore --data-dir "$dir" "$BATS_TEST_TMPDIR/text"
    assert_failure 70
    assert_output --partial "$BATS_TEST_TMPDIR/text: "
    restore --data-dir "$dir" "$(data_dir_of node1)/raft.db"
    assert_failure 70
    printf x | dd of="$backup" bs=1 seek=5000 conv=notrunc status=none
    restore --data-dir "$dir" "$backup"
    assert_failure 70
    assert_output --partial "$backup: page 2 is damaged"
    [ ! -e "$dir" ]
    before=$(cat "$(data_dir_of node1)"/* | sha256sum)
    restore --data-dir "$(data_dir_of node1)" "$backup"
    assert_failure 2
    assert_output --partial "already holds the data of node 'node1'"
    [ "$(cat "$(data_dir_of node1)"/* | sha256sum)" = "$before" ]
}
