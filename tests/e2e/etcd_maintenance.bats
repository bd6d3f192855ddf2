# etcd's Snapshot, HashKV and Defragment, and files that shrink by themselves. A real etcd judges the snapshots.
# shellcheck disable=SC2030,SC2031,SC2154
load helper
load etcd
load dropin

teardown() {
    [ -z "${real_pid:-}" ] || { kill -KILL "$real_pid" && wait "$real_pid"; } 2>/dev/null || true
    end_test
}

real() { etcd_ctl_with "127.0.0.1:$real_port" "$@"; }
one() { etcd_ctl_at node1 "$@"; }
keys() { "$@" get '' --from-key -w fields | grep -aE '^"(Key|Value|CreateRevision|ModRevision|Version|Lease)"' | cksum; }
has_logged() { grep -qF -- "$2" "$(log_of "$1")"; }
kv_bytes() { etcd_field DBSize one endpoint status; }
kv_above() { (($(kv_bytes) > $1)); }
# A test build keeps deleted files as .lost-* until the directory is synced.
disk_below() { (($(du -sk --exclude raftkv.ballast --exclude '.lost-*' "$(data_dir_of node1)" | cut -f1) < $1 * 1024)); }

megabytes() { # COUNT
    local i
    head -c 1000000 /dev/urandom >"$BATS_TEST_TMPDIR/megabyte"
    for ((i = 0; i < $1; i++)); do one put "bulk/$i" <"$BATS_TEST_TMPDIR/megabyte" >/dev/null; done
}

# Restores the snapshot and starts etcd on it.
serve_by_etcd() { # FILE
    local peer
    command -v etcd >/dev/null || skip "etcd is not installed"
    free_port real_port
    free_port peer
    local member=(--name real --data-dir "$BATS_TEST_TMPDIR/real" --initial-cluster "real=http://127.0.0.1:$peer"
        --initial-advertise-peer-urls "http://127.0.0.1:$peer")
    ETCDCTL_API=3 etcdctl snapshot restore "$1" "${member[@]}"
    etcd "${member[@]}" --listen-peer-urls "http://127.0.0.1:$peer" --{listen,advertise}-client-urls="http://127.0.0.1:$real_port" \
        --heartbeat-interval 10 --election-timeout 50 >"$BATS_TEST_TMPDIR/real.log" 2>&1 3>&- &
    real_pid=$!
    wait_until "$E2E_WAIT_SECONDS" grep -q 'ready to serve client requests' "$BATS_TEST_TMPDIR/real.log"
}

@test "etcd serves a follower's snapshot with the same keys, history and leases" {
    local follower lease past last file=$BATS_TEST_TMPDIR/snapshot.db
    start_etcd_cluster 3
    follower=$(followers | head -n 1)
    megabytes 2
    { echo && seq -f 'put many/%g x' 120 && printf '\n\n'; } | one txn
    one put h/a 1
    one put h/gone 1
    floor=$(etcd_field Revision one put h/new 1)
    one compact "$floor"
    past=$(etcd_field Revision one put h/a 2)
    printf '\nput h/z 1\ndel h/gone\nput h/b 1\n\n\n' | one txn
    one del --prefix many/1
    lease=$(one lease grant 3000 | cut -d' ' -f2)
    one put h/last end --lease "$lease"
    last=$(etcd_field Revision one lease grant 4000)
    etcd_ctl_at "$follower" snapshot save "$file"
    serve_by_etcd "$file"
    assert_equal "$(keys real)" "$(keys one)"
    assert_equal "$(real get '' --from-key --rev "$past" | cksum)" "$(one get '' --from-key --rev "$past" | cksum)"
    assert_equal "$(real get '' --from-key --rev "$floor" | cksum)" "$(one get '' --from-key --rev "$floor" | cksum)"
    run ! real get h/a --rev $((floor - 1))
    assert_output --partial 'has been compacted'
    for port in "$real_port" "$(etcd_port_of node1)"; do
        ETCDCTL_API=3 timeout 1 etcdctl --endpoints "127.0.0.1:$port" watch --prefix h/ --rev "$floor" --prev-kv >"$file.$port" || true
    done
    grep -qx end "$file.$real_port"
    diff "$file.$real_port" "$file.$(etcd_port_of node1)"
    assert_equal "$(real lease list | sort)" "$(one lease list | sort)"
    (($(etcd_field Revision real put a b) > last))
    real lease revoke "$lease"
    assert_equal "$(real get h/last)" ''
    real del '' --from-key
    real compact --physical "$(etcd_field Revision real put a b)"
}

@test "the gateway streams the same file" {
    start_etcd_cluster 1
    megabytes 3
    curl -sSf -d '{}' "$(etcd_url_of node1)/v3/maintenance/snapshot" | field .result.blob | base64 -d >"$BATS_TEST_TMPDIR/json.db"
    serve_by_etcd "$BATS_TEST_TMPDIR/json.db"
    assert_equal "$(keys real)" "$(keys one)"
}

@test "a snapshot ends when its client leaves or the node stops, and only four run at once" {
    local i socket sockets=()
    start_etcd_cluster 1
    megabytes 12
    for i in 1 2 3 4; do
        exec {socket}<>"/dev/tcp/127.0.0.1/$(etcd_port_of node1)"
        printf 'POST /v3/maintenance/snapshot HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 0\r\n\r\n' >&"$socket"
        read -r -t "$E2E_WAIT_SECONDS" -u "$socket" line
        assert_equal "${line:0:12}" 'HTTP/1.1 200'
        sockets+=("$socket")
    done
    run ! one snapshot save "$BATS_TEST_TMPDIR/fifth.db"
    assert_output --partial 'too many requests'
    one put during yes
    socket=${sockets[0]}
    exec {socket}>&-
    wait_until "$E2E_WAIT_SECONDS" has_logged node1 'the client has gone'
    wait_until "$E2E_WAIT_SECONDS" one snapshot save "$BATS_TEST_TMPDIR/fifth.db"
    stop_node node1
    run ! has_logged node1 'last flush'
}

@test "only root gets a snapshot, and etcd has its users with their passwords and rights" {
    local file=$BATS_TEST_TMPDIR/snapshot.db
    start_member node1 --initial-cluster "$(initial_cluster node1)" --bcrypt-cost 4
    wait_healthy node1
    one user add root:first
    one user add app:second
    one role add admin
    one role grant-permission admin readwrite --prefix app/
    one user grant-role app admin
    one user grant-role root root
    one auth enable
    for command in "snapshot save $file" defrag 'endpoint hashkv'; do
        # shellcheck disable=SC2086
        run ! one --user app:second $command
        assert_output --partial 'permission denied'
    done
    one --user root:first snapshot save "$file"
    serve_by_etcd "$file"
    real --user app:second put app/a b
    run ! real --user app:second put other b
    assert_output --partial 'permission denied'
    run ! real --user app:wrong get app/a
    assert_equal "$(real --user root:first role list | xargs)" 'admin root'
}

export_to() { "$RAFTKV_BIN/raftkv-etcd" export "$@"; }

@test "export has the writes that a killed member has only in its log, and changes no file" {
    local dir before files file=$BATS_TEST_TMPDIR/snapshot.db
    start_etcd_cluster 1
    dir=$(data_dir_of node1)
    megabytes 2
    ctl backup "$BATS_TEST_TMPDIR/backup.db"
    run -4 export_to "$dir" "$file"
    one put last yes
    before=$(keys one)
    kill_node node1
    files=$(cksum "$dir"/*)
    run -0 export_to "$dir" "$file"
    assert_output --regexp '^raftkv-etcd export: Raft term [0-9]+, index [0-9]+, revision [0-9]+$'
    export_to "$dir" - | cmp - "$file"
    assert_equal "$(cksum "$dir"/*)" "$files"
    run -2 export_to "$dir" "$file"
    assert_output --partial 'exists; choose another name'
    export_to "$BATS_TEST_TMPDIR/backup.db" "$file.earlier"
    ETCDCTL_API=3 etcdctl snapshot status "$file.earlier"
    refute compgen -G "$BATS_TEST_TMPDIR/raftkv-export-*"
    serve_by_etcd "$file"
    assert_equal "$(keys real)" "$before"
}

@test "export saves what remains of a log that has lost its end, and fails with the lost entries" {
    local dir file=$BATS_TEST_TMPDIR/snapshot.db
    start_etcd_cluster 1
    dir=$(data_dir_of node1)
    stop_node node1
    run -0 export_to "$dir" "$file.whole"
    start_etcd_node node1
    wait_until "$E2E_WAIT_SECONDS" one put last yes
    kill_node node1
    rm "$dir/raft.db-wal"
    run -3 export_to "$dir" "$file"
    assert_output --regexp 'is incomplete: this member acknowledged entries up to [0-9]+, .* ends at entry [0-9]+'
    ETCDCTL_API=3 etcdctl snapshot status "$file"

    rm "$dir/raft.db-end" # a member of release 0.3.0 has this file only as the sole voter
    run -3 export_to "$dir" "$file.unmarked"
    assert_output --partial 'may be incomplete: raft.db-wal is missing'
}

@test "export has status 3 if it leaves out what etcd cannot store" {
    local file=$BATS_TEST_TMPDIR/backup.db
    start_etcd_cluster 1
    ctl index create by-name --prefix user/ --path /name
    ctl backup "$file"
    run -3 export_to "$file" "$file.etcd"
    assert_line --partial 'etcd has no secondary indexes'
    "$RAFTKV_BIN/raftkv-check" backup "$file.etcd"
}

@test "export refuses a directory that has only etcd's files, or no state" {
    mkdir -p "$BATS_TEST_TMPDIR/dir/member"
    run -4 export_to "$BATS_TEST_TMPDIR/dir" "$BATS_TEST_TMPDIR/file"
    assert_output --partial "has only etcd's own files"
    start_member m1 --initial-cluster "$(initial_cluster m1 m2 m3)"
    wait_until "$E2E_WAIT_SECONDS" member_get m1 /version
    stop_node m1
    run -4 export_to "$(data_dir_of m1)" "$BATS_TEST_TMPDIR/file"
    assert_output --partial 'has no state yet'
    refute compgen -G "$BATS_TEST_TMPDIR/file*"
}

hash_at() { etcd_ctl_at "$1" endpoint hashkv --rev "$2" -w json | jq -e '.[0].HashKV.hash'; }

@test "all members have the same hash for a revision, and it changes with the keys" {
    local first second hash
    start_etcd_cluster 3
    megabytes 2
    first=$(etcd_field Revision one put a 1)
    hash=$(hash_at node1 "$first")
    second=$(etcd_field Revision one put a 2)
    assert_equal "$(hash_at node2 "$first") $(hash_at node3 "$first")" "$hash $hash"
    assert_equal "$(hash_at node3 "$second")" "$(hash_at node1 0)"
    refute [ "$(hash_at node2 "$second")" = "$hash" ]
    post "$(etcd_url_of node1)" /v3/maintenance/hashkv "{\"revision\":$first}"
    assert_equal "$(jq -c '[.hash, .compact_revision, .hash_revision]' <<<"$http_body")" "[$hash,\"-1\",\"$first\"]"
    post "$(etcd_url_of node1)" /v3/maintenance/hash '{}'
    assert_equal "$(field .hash <<<"$http_body")" "$(hash_at node1 0)"
    one compact "$second"
    run ! one endpoint hashkv --rev "$first"
    assert_output --partial 'has been compacted'
    run ! one endpoint hashkv --rev $((second + 1000))
    assert_output --partial 'is a future revision'
}

@test "after a large delete the files shrink by themselves" {
    start_etcd_cluster 1 --history-time 1s
    megabytes 36
    one put kept yes
    one defrag
    kv_above 36000000
    one del --prefix bulk/
    wait_until "$E2E_WAIT_SECONDS" has_logged node1 'kv.db has shrunk'
    wait_until "$E2E_WAIT_SECONDS" disk_below 28
    curl -sf "$(url_of node1)/metrics" | grep -E '^raftkv_shrinks_total [1-9]'
    ctl backup "$BATS_TEST_TMPDIR/backup.db"
    kill_node node1
    restart_node node1
    wait_ready node1
    assert_equal "$(one get kept --print-value-only)" yes
}

is_compacted() { ! one get kept --rev "$1"; }

@test "Defragment returns even a little free space" {
    local deleted
    start_etcd_cluster 1 --history-time 1s
    megabytes 4
    one put kept yes
    one defrag
    kv_above 4000000
    deleted=$(etcd_field Revision one del --prefix bulk/)
    wait_until "$E2E_WAIT_SECONDS" is_compacted "$deleted"
    one defrag
    refute kv_above 200000
    assert_equal "$(one get kept --print-value-only)" yes
}

has_shrunk() { curl -sf "$(url_of node1)/metrics" | grep -x "raftkv_shrinks_total $1"; } # TIMES

@test "a large file of format 4 gets the blocks of format 5 by itself" {
    build_release "$LAST_RELEASE"
    NODE_PROGRAM=$old_node start_etcd_cluster 1 --data-format 4
    megabytes 2
    one put kept yes
    one defrag
    upgrade_node node1
    wait_until "$E2E_WAIT_SECONDS" has_shrunk 1
    assert_equal "$(one get kept --print-value-only)" yes
    stop_node node1
    assert_equal "$(sqlite3 -readonly "$(data_dir_of node1)/kv.1.db" 'SELECT count(*) > 0 FROM blocks')" 1
    "$RAFTKV_BIN/raftkv-check" data "$(data_dir_of node1)"
}
