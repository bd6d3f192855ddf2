# What becomes of leases, locks and history in a backup, a restore and a recovery, and in a replica that differs.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154,SC2317
load helper
load api
load cluster
load backup

# Sets $lease, which holds the key "leased", and $past, a version at which "large" had its first value.
coordinate() { # NODE
    put "$1" large "$(printf 'first%.0s' {1..100})"
    past=$version
    put "$1" large "$(printf 'again%.0s' {1..100})"
    post "$1" /leases '{"ttl":"1h"}'
    lease=$(the .lease)
    put "$1" "leased?lease=$lease" 1
    put "$1" 'lock?ttl=1h' holder -H 'If-None-Match: *'
    http POST "$1" '/kv/count?add=5'
    replied 200
}

# The node is the first of a new cluster with the data of `coordinate`.
continues() { # NODE
    local oldest
    start_node "$1"
    wait_ready "$1"
    http GET "$1" "/leases/$lease"
    holds '.ttl_ms == 3600000 and .remaining_ms > 3000000 and [.keys[].key] == ["leased"]'
    http GET "$1" /kv/large
    holds ".value == \"again\" * 100 and .created == $past and .writes == 2"
    http PUT "$1" '/kv/lock?ttl=1h' -d other -H 'If-None-Match: *'
    refused 412 precondition_failed
    http GET "$1" "/kv/large?at=$past"
    refused 410 compacted
    http GET "$1" "/watch?from=$((version + 1))&wait=0s"
    refused 410 compacted
    oldest=$(the .error.oldest)
    http DELETE "$1" "/leases/$lease"
    holds '.deleted == 1'
    http GET "$1" "/watch?from=$oldest&wait=0s"
    holds '[.events[] | [.op, .key]] == [["delete", "leased"]]'
    http PUT "$1" '/kv/brief?ttl=1s' -d 1
    http GET "$1" "/watch?key=brief&from=$(($(the .version) + 1))&wait=${E2E_WAIT_SECONDS}s"
    holds '.events[0].expired'
    stop_node "$1"
    run -0 check data "$(data_dir_of "$1")"
    assert_output --partial "; format 7, 1 leases, 0 lock waiters, history from version $((oldest - 1))"
}

@test "a restored or recovered cluster keeps its leases and locks, and refuses positions from before" {
    local lease past sql
    start_node node1
    wait_ready
    coordinate node1
    backup_from "$(url_of node1)" b.db
    kill_node node1
    run -0 check backup b.db
    assert_output --partial '; format 7, 2 leases, 0 lock waiters, history from version '
    /usr/bin/python3 "$REPO/tests/e2e/flipped.py" "$RAFTKV_BIN/raftkv-check" b.db 61
    for sql in 'UPDATE kv SET writes = 7' 'UPDATE kv SET lease = 0' 'UPDATE system SET version = version + 1' \
        'UPDATE large SET value = zeroblob(500) WHERE id = (SELECT min(id) FROM large)' \
        'UPDATE large SET value = zeroblob(500) WHERE id = (SELECT max(id) FROM large)' \
        "UPDATE history SET events = CAST(replace(events, 'holder', 'hoader') AS BLOB)" 'DELETE FROM history'; do
        cp b.db lie.db
        "$RAFTKV_TEST_TOOLS/kv-sql" lie.db "$sql"
        run -9 check backup lie.db
        run -70 "$RAFTKV_BIN/raftkv-node" restore --data-dir never lie.db
    done
    prepare_node node2
    "$RAFTKV_BIN/raftkv-node" restore --data-dir "$(data_dir_of node2)" b.db
    continues node2
    prepare_node node3
    run -0 check recover --write "$(data_dir_of node3)" "$(data_dir_of node1)"
    assert_output --partial ': format 7, 2 leases, '
    continues node3
}

@test "replicas names a key whose lease or counters differ, and blames no key for a lease alone" {
    local lease past
    alter() { # SQL
        stop_node node2
        "$RAFTKV_TEST_TOOLS/kv-sql" "$(data_dir_of node2)/kv.1.db" "$1"
        restart_node node2
        wait_ready
    }
    start_cluster 2
    coordinate node1
    run -0 check replicas --endpoints "$(endpoints)" --rows # This also makes both nodes flush.
    # The renewal takes the altered rows out of the digest, which then differs.
    alter 'UPDATE system SET version = version - 1'
    post node1 "/leases/$lease/renew" ''
    replied 200
    run -9 check replicas --endpoints "$(endpoints)"
    assert_line --regexp ': 4 keys compared, 0 differ, '
    assert_line --regexp '^note: .*its rows equal those of .* its leases, lock queues or history differ'
    alter "UPDATE kv SET lease = 0 WHERE key = CAST('lock' AS BLOB);
        UPDATE kv SET writes = 3 WHERE key = CAST('large' AS BLOB);
        UPDATE kv SET created = 2, writes = 2 WHERE key = CAST('count' AS BLOB)"
    run -9 check replicas --endpoints "$(endpoints)"
    assert_line --regexp "^WRONG: key 'lock': .*: the leases differ$"
    assert_line --regexp "^WRONG: key 'large': .*: the numbers of writes differ$"
    assert_line --regexp "^WRONG: key 'count': .*: the versions that created it differ$"
    refute_output --partial 'its rows equal'
}
