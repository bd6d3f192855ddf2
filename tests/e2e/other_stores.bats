#!/usr/bin/env bats
# A directory that holds the data of another store is never taken for a new data directory.
load helper

setup() {
    cd "$BATS_TEST_TMPDIR" || return
}

start_in() { # DIRECTORY [FLAG…]
    local port
    free_port port
    timeout "$E2E_WAIT_SECONDS" "$RAFTKV_BIN/raftkv-node" --port "$port" --data-dir "$@"
}

create() { # FILE…
    local file
    for file; do install -D /dev/null "$file"; done
}

@test "a start, a restore and a recovery refuse etcd's directory, and leave it as it is" {
    local client peer pid before place
    command -v etcd >/dev/null || skip "etcd is not installed"
    free_port client
    free_port peer
    etcd --data-dir old/default --initial-cluster "default=http://127.0.0.1:$peer" \
        --{listen,advertise}-client-urls="http://127.0.0.1:$client" \
        --{listen,initial-advertise}-peer-urls="http://127.0.0.1:$peer" 2>old.log 3>&- 4>&- &
    pid=$!
    echo "$pid" >>scripted.pids
    wait_until "$E2E_WAIT_SECONDS" grep -Eq 'serving .*client (requests|traffic)' old.log
    kill -KILL "$pid"
    wait "$pid" || true
    start_node node1
    wait_ready node1
    ctl backup b.db
    stop_node node1

    before=$(find old -printf '%p %s %T@\n')
    for place in old old/default old/default/member old/default/member/wal; do
        run -2 start_in "$place"
        assert_output --regexp 'looks like data of etcd.*raftkv-ctl import-etcd'
    done
    run -2 start_in old/default --waiting
    assert_output --partial 'data of etcd'
    run -2 start_in old/default --join "$(url_of node1)"
    assert_output --partial 'data of etcd'
    run -2 "$RAFTKV_BIN/raftkv-node" restore --data-dir old/default b.db
    assert_output --partial 'data of etcd'
    run -2 "$RAFTKV_BIN/raftkv-check" recover --write old/default "$(data_dir_of node1)"
    assert_output --partial 'data of etcd'
    assert_equal "$(find old -printf '%p %s %T@\n')" "$before"
}

@test "the directories of other stores are refused, whatever their own names are" {
    local sign volume='a[1]{b,c}\*'
    for sign in etcd:m1.etcd/member/snap/db Consul:raft/peers.info Vault:vault.db ZooKeeper:version-2/log.1 \
        Redis:dump.rdb LevelDB:MANIFEST-000004 PostgreSQL:PG_VERSION MySQL:ibdata1 MongoDB:WiredTiger; do
        create "$volume/${sign#*:}" "$volume/raft.db"
        run -2 start_in "$volume"
        assert_output --partial "looks like data of ${sign%%:*}"
        rm -r "$volume"
    done
}

@test "etcd's directory is refused although the node may not look into it" {
    local port as=()
    [ "$(id -u)" -ne 0 ] || as=(setpriv '--bounding-set=-dac_override,-dac_read_search' --inh-caps=-all)
    mkdir -p volume/member
    chmod 0 volume/member
    "${as[@]}" test ! -x volume/member -a -x "$RAFTKV_BIN/raftkv-node" || skip "root cannot give up its rights here"
    free_port port
    run -2 "${as[@]}" timeout "$E2E_WAIT_SECONDS" "$RAFTKV_BIN/raftkv-node" --port "$port" --data-dir volume
    assert_output --partial 'data of etcd'
    rmdir volume/member
}

@test "other files are no obstacle, and neither is another store beside a node's existing data" {
    local data
    prepare_node node1
    data=$(data_dir_of node1)
    create "$data"/{lost+found/1,ca.crt,member/node.crt,etcd/ca.crt,default,node.log,raft/raft.log,etcd-backup.db}
    start_node node1
    wait_ready node1
    ctl put k v
    stop_node node1
    create "$data/member/snap/db"
    restart_node node1
    wait_ready node1
    run -0 ctl get k
    assert_output v
}
