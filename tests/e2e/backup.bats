# raftkv-ctl backup and raftkv-check backup; and all three of backup, restore and recover, killed at every step.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154,SC2317
load helper
load api
load cluster
load backup

# Into b.db, in the background; go_on waits for it.
backup_via() {
    backup_from "$via" --timeout 60s b.db >../said 2>&1 3>&- &
    held=$!
}

# A backup into b.db that stands before its request with TEXT, until go_on.
held_backup() { # TEXT NODE
    between "hold:$1:$BATS_TEST_TMPDIR/go" "$2"
    backup_via
    wait_until "$E2E_WAIT_SECONDS" grep -q asked "$heard"
}

# One that is not held. $heard has its requests that were answered.
heard_backup() { # NODE
    between break:nothing "$1"
    backup_via
}

go_on() { # sets status and output
    touch "$BATS_TEST_TMPDIR/go"
    status=0
    wait "$held" || status=$?
    output=$(<../said)
}

@test "backup: from any member under load, with all that was acknowledged, as an SQLite database" {
    local name
    start_cluster 3
    begin_load -c 4
    for name in node1 node2 node3; do
        await_acks 50
        ctl put last "$name"
        backup_from "$(url_of "$name")" -o json "/$PWD/a 100%?.db" >../said
        jq -e --arg name "$name" '.from == $name and .same >= 2 and .voters == 3' ../said
        assert_equal "$(sqlite3 -readonly ./*.db "SELECT value FROM kv WHERE key = CAST('last' AS BLOB)")" "$name"
        run -0 check backup ./*.db
        assert_output --partial "$(jq -r '"at log index \(.index), \(.keys) keys, digest \(.digest)"' ../said)"
    done
    end_load
    assert_equal "$(stat -c '%a %n' -- *)" '600 a 100%?.db'
}

@test "backup: a query fails where it cannot see the keys, also after a restore and after the switch from format 5" {
    local file
    build_release "$LAST_RELEASE"
    NODE_PROGRAM=$old_node start_cluster 1 --data-format 5
    upgrade_node node1
    ctl backup empty.db
    assert_equal "$(sqlite3 -readonly empty.db 'SELECT count(*) FROM kv')" 0
    ctl put key value
    ctl backup --compact compact.db
    stop_node node1
    "$RAFTKV_BIN/raftkv-node" restore --data-dir restored empty.db
    for file in compact.db "$(data_dir_of node1)"/kv.*.db restored/kv.*.db; do
        run -1 sqlite3 -readonly "$file" 'SELECT count(*) FROM kv'
        assert_output --partial query_a_file_from_raftkv_ctl_backup
        run -1 sqlite3 -readonly "$file" 'SELECT key, value FROM kv'
    done
}

@test "backup: SQL gives small and large values, also from a stream, and --compact has the same state" {
    local file query='SELECT key, ifnull(large.value, kv.value) FROM kv LEFT JOIN large ON large.id = value_id'
    start_cluster 1
    ctl put large "$(seq -s, 10000)"
    ctl put small 1
    ctl backup file.db
    ctl backup - >stream.db
    for file in file.db stream.db; do
        assert_equal "$(sqlite3 -readonly $file "$query")" "large|$(seq -s, 10000)"$'\nsmall|1'
        assert_equal "$(sqlite3 -readonly $file 'PRAGMA freelist_count')" 0
    done
    ctl backup --compact compact.db
    [ "$(stat -c %s compact.db)" -lt "$(stat -c %s file.db)" ]
    ctl diff --all --from-backup compact.db
    ctl diff --all --from-backup stream.db
}

@test "backup: members that say they have applied less than was acknowledged are not believed" {
    local old
    one_node
    old=$(ctl put last old)
    flushed node1
    between "replace:(\"applied\".)[0-9]+:\\g<1>$old" node1
    ctl put last new
    backup_from "$via" b.db
    assert_equal "$(kv_select b.db "SELECT value FROM kv WHERE key = CAST('last' AS BLOB)")" new
}

@test "backup: waits for a slow flush at its index, though later writes are applied" {
    local index
    one_node --enable-faults
    post node1 /faults '{"kind":"disk-stall","file":"kv.db"}'
    index=$(ctl put last old)
    heard_backup node1
    wait_until "$E2E_WAIT_SECONDS" grep -q digest_at "$heard"
    ctl put last new
    sleep 11 # how slow the disk is
    ctl fault clear
    go_on
    assert_success
    assert_output --regexp "index ${index}[^0-9]"
}

refused_often() { # INDEX, which is kept held
    http GET node1 "/backup?index=$1"
    [ "$(grep -c '^/backup' "$heard")" -ge 10 ]
}

@test "backup: one that waits for its turn asks for no more flushes meanwhile" {
    local index
    one_node
    index=$(ctl put last old)
    http GET node1 "/backup?index=$index"
    ctl put last new
    heard_backup node1
    wait_until "$E2E_WAIT_SECONDS" refused_often "$index"
    assert_equal "$(grep -c digest_at "$heard")" 1
    http DELETE node1 "/backup?index=$index"
    go_on
    assert_success
}

@test "backup: one that has waited for its turn begins again when another has given their copy back" {
    local old new
    one_node
    old=$(ctl put last old)
    http GET node1 "/backup?index=$old"
    new=$(ctl put last new)
    between "hold:offset=0:$BATS_TEST_TMPDIR/go" node1
    backup_via
    wait_until "$E2E_WAIT_SECONDS" refused_often "$old"
    http DELETE node1 "/backup?index=$old"
    wait_until "$E2E_WAIT_SECONDS" grep -q asked "$heard"
    run -0 ctl backup other.db
    assert_output --regexp "index ${new}[^0-9]"
    go_on
    assert_success
    cmp other.db b.db
}

@test "backup: the first endpoint has lost its disk, and stands by" {
    start_cluster 3
    put_many node1 k 1 20
    kill_node node1
    rm -r "$(data_dir_of node1)"
    restart_node node1
    wait_leader node2 node3
    wait_until "$E2E_WAIT_SECONDS" curl -sf "$(url_of node1)/livez"
    run -0 ctl backup b.db
    assert_output --regexp '20 keys .* the same on 2 of 3'
    "$RAFTKV_BIN/raftkv-bench" --endpoints "$(endpoints)" --target leader -w put -n 1 -c 1 # looks for its leader alike
}

node4_for_node1() { # which does not hear of it
    start_cluster 3
    kill_node node1
    ctl --timeout 30s put k v
    ctl member remove node1
    start_node node4 --join "$(url_of node2)"
    wait_until "$E2E_WAIT_SECONDS" role_is node4 voter
}

@test "backup: without a leader, the first endpoint says who the members are" {
    node4_for_node1
    ctl put k w
    flushed node4
    kill_node node2
    kill_node node3
    restart_node node1
    wait_until "$E2E_WAIT_SECONDS" leaderless node1
    wait_until "$E2E_WAIT_SECONDS" leaderless node4
    run -0 backup_from "$(url_of node4),$(url_of node1)" --without-majority b.db
    assert_output --partial 'from node4'
}

@test "backup: the first endpoint has missed that all members it knows are gone" {
    local name
    node4_for_node1
    for name in node2 node3; do
        "$RAFTKV_BIN/raftkv-ctl" --endpoints "$(url_of node4)" --timeout 30s member remove "$name"
        kill_node "$name"
    done
    wait_until "$E2E_WAIT_SECONDS" ctl put k w
    restart_node node1
    wait_until "$E2E_WAIT_SECONDS" curl -sf "$(url_of node1)/livez"
    run -0 ctl backup b.db
    assert_output --partial 'from node4, the same on 1 of 1'
}

@test "backup: of the last member, beside one that has begun a cluster of its own and some that hang" {
    local hanging
    start_cluster 3
    ctl put k v
    flushed node1
    pause_node node2
    pause_node node3
    start_node stray
    wait_ready stray
    wait_until "$E2E_WAIT_SECONDS" leaderless node1
    run -2 backup_from "$(url_of node1),$(url_of stray)" --without-majority --timeout 3s b.db
    assert_output --partial "different clusters: $(url_of stray) is in"
    run -2 backup_from "$(url_of stray),$(url_of node1)" b.db
    assert_equal "$(ls)" ''
    run -0 backup_from "$(url_of node1)" --without-majority --timeout 3s b.db
    assert_output --regexp '1 key.* from node1'
    hanging=$(url_of node2),$(url_of node3) # twice: they take all the time that there is
    run "$RAFTKV_BIN/raftkv-ctl" --endpoints "$(url_of node1),$hanging,$hanging" --timeout 3s -o json status
    jq -e '.leader == null and (.members | length) == 3' <<<"${lines[0]}"
}

@test "backup: no copy is asked for before it is known that the index lies ahead" {
    local passed
    one_node
    passed=$(ctl put last old)
    held_backup digest_at node1
    http GET node1 "/backup?index=$((passed + 100))" # refused, if one were due
    replied 200
    http DELETE node1 "/backup?index=$((passed + 100))"
    ctl put last new
    go_on
    assert_success
}

@test "backup: progress on a terminal, and nowhere else" {
    one_node
    three_pieces
    run -0 /usr/bin/python3 -c 'import pty, sys; sys.exit(pty.spawn(sys.argv[1:]) != 0)' \
        "$RAFTKV_BIN/raftkv-ctl" --endpoints "$(endpoints)" backup b.db </dev/null
    assert_output --regexp $'fetching: 0 of 3 MiB.*verifying and converting: 3 of 3 MiB\r\e\\[Kb.db: 23 keys'
    run -0 --separate-stderr ctl backup b.db
    assert_equal "$stderr" ''
}

@test "backup: goes on where it was after a broken connection" {
    one_node
    three_pieces
    between break:offset=32768 node1
    backup_from "$via" b.db
    # The sizes of all pieces but the first follow the speed of the link. Only the broken one is requested twice.
    sed -n 's/.*offset=//p' "$heard" >../offsets
    sort --check --numeric-sort ../offsets
    assert_equal "$(head -n 1 ../offsets) $(uniq --all-repeated ../offsets | xargs)" '0 32768 32768'
}

@test "backup: what is written meanwhile is not in it, and reaches the node's file afterwards" {
    local key
    one_node
    three_pieces
    ctl backup before.db
    held_backup offset=32768 node1
    run -4 ctl backup b.db
    assert_output --partial 'another backup is being written there'
    for key in a b c; do
        head -c 800000 /dev/urandom | ctl put "large-$key" -
        flushed --to-wal node1
    done
    [ ! -e b.db ]
    go_on
    assert_success
    cmp before.db b.db
    wal_is_moved() { [ "$(rows "$(data_dir_of node1)/kv.1.db")" != "$(rows b.db)" ]; }
    wait_until "$E2E_WAIT_SECONDS" wal_is_moved
}

@test "backup: its member is stopped, or killed, in the middle" {
    local signal
    one_node
    three_pieces
    for signal in TERM KILL; do
        rm -f ../go
        held_backup offset=32768 node1
        ctl put last "$signal"
        flushed --to-wal node1
        kill_node node1 "$signal"
        [ "$signal" = KILL ] || check backup "$(data_dir_of node1)/kv.1.db"
        restart_node node1
        wait_ready
        go_on
        assert_success
        assert_output --partial '24 keys'
    done
}

@test "backup: a member may go while the index is chosen, but a majority is needed" {
    local first second third
    start_cluster 3
    first=$(leader)
    read -r second third < <(followers | xargs)
    put_many "$first" k 1 20
    held_backup 'GET /kv' "$first"
    kill_node "$second"
    go_on
    assert_success
    assert_output --partial 'the same on 2 of 3 members'
    assert_equal "$(ctl -o json backup --without-majority b.db | field .confirmed)" true
    kill_node "$third"
    run -4 ctl backup none.db
    assert_output --partial '1 of 3 voting members answers'
    assert_equal "$(ls)" b.db
    run -0 ctl backup --without-majority alone.db
    assert_output --partial 'the same on 1 of 3 members'
    assert_regex "${lines[-1]}" '^acknowledged writes may be missing'
    assert_equal "$(ctl -o json backup --without-majority alone.db | field .confirmed)" false
    assert_equal "$(rows alone.db)" "$(rows b.db)"
}

@test "backup: a member whose rows were altered, or that has diverged, is named and passed over" {
    start_cluster 3
    ctl put k right
    flushed node1
    stop_node node1
    "$RAFTKV_TEST_TOOLS/kv-sql" "$(data_dir_of node1)/kv.1.db" "UPDATE kv SET value=x'58'"
    restart_node node1
    wait_ready
    run -0 ctl backup b.db
    assert_output --regexp 'sent by node1 .* is invalid: .*rows do not match its stored digest.*from node2'
    ctl put k again # now its digest differs, too
    run -0 ctl backup b.db
    assert_output --partial 'from node2, the same on 2 of 3'
    stop_node node3
    run -70 ctl --timeout 30s backup none.db
    assert_output --partial 'no majority agrees'
    assert_equal "$(ls)" b.db
}

@test "backup: a file that is whole, but not the state that members tell, is none" {
    one_node
    between 'replace:("value".")[0-9a-f]{8}:\g<1>01234567' node1
    ctl backup b.db
    run backup_from "$via" none.db
    assert_output --partial 'differs from that of the majority'
    assert_failure 70
    assert_equal "$(ls)" b.db
}

@test "backup: a disk that is full, or fails, leaves the older file as it was" {
    local call error exit
    one_node --max-value-size 16MiB
    head -c 9000000 /dev/zero | ctl --timeout 60s put large -
    echo older >b.db
    while read -r call error exit; do
        run injected "$call" "error=$error" "$RAFTKV_BIN/raftkv-ctl" --endpoints "$(endpoints)" backup b.db
        assert_output --partial 'b.db.raftkv-part: cannot'
        assert_failure "$exit"
        assert_equal "$(ls) $(<b.db)" 'b.db older'
    done <<'CASES'
fallocate ENOSPC 7
pwrite64 EDQUOT 7
sync_file_range EIO 70
fsync EIO 70
CASES
}

@test "backup: a conversion that fills the disk leaves no file, and the next backup removes a killed one's" {
    one_node
    ctl put key value
    run -7 injected pwrite64 error=ENOSPC -P "$PWD/b.db.raftkv-par~" "$RAFTKV_BIN/raftkv-ctl" --endpoints "$(endpoints)" backup b.db
    assert_output --partial 'cannot convert the backup'
    assert_equal "$(ls)" ''
    echo half >'b.db.raftkv-par~'
    ctl backup b.db
    assert_equal "$(ls)" b.db
}

@test "backup: a large one is synced on its way, and such a sync's error is heard" {
    one_node
    "$RAFTKV_BIN/raftkv-bench" --endpoints "$(endpoints)" -w put --key-order sequential --value-size 1000000 \
        --keys 34 -n 34 -c 1 --timeout 30s >/dev/null # 20 MB when compressed
    ASAN_OPTIONS=${ASAN_OPTIONS:-}:detect_leaks=0 run strace -f -o ../calls -e trace=pwrite64,fsync -e inject=fsync:error=EIO:when=1 \
        "$RAFTKV_BIN/raftkv-ctl" --endpoints "$(endpoints)" backup b.db
    assert_output --partial 'b.db.raftkv-part: cannot write'
    assert_failure
    assert_equal "$(awk '/pwrite64/ { sum += $NF } END { print int(sum / 2^20) }' ../calls) MiB; $(ls)" '16 MiB; '
}

@test "backup: a node with a full disk gives it up if it keeps room from writes" {
    one_node --enable-faults --history-time 1s
    three_pieces
    held_backup offset=32768 node1
    three_pieces
    three_pieces
    three_pieces
    # The fault also fails the writes that the ballast would admit, so no tick may be due to trim the history.
    has_no_history() { [ "$(metric_of node1 raftkv_history_bytes)" = 0 ]; }
    wait_until "$E2E_WAIT_SECONDS" has_no_history
    flushed --to-wal node1
    ctl fault add disk-full
    wait_until "$E2E_WAIT_SECONDS" grep -q 'backup given up' "$(log_of node1)"
    go_on
    assert_failure 7
    assert_equal "$(ls)" ''
    ctl fault clear
    ctl backup b.db
}

# No history expires here. Its removal in the background would need a checkpoint, which the fault fails although the ballast would
# admit it.
@test "backup: a node with a full disk sends one" {
    one_node --enable-faults
    three_pieces
    ctl backup b.db
    ctl fault add disk-full
    wait_until "$E2E_WAIT_SECONDS" grep -q 'disk nearly full' "$(log_of node1)"
    ctl backup full.db
    check backup full.db
    assert_equal "$(rows full.db)" "$(rows b.db)"
}

@test "backup --keep: the newest whole ones stay, and what is not ours" {
    local made=() i foreign
    start_node other
    wait_ready
    foreign=$(ctl -o json backup --keep 1 . | field .file)
    stop_node other
    one_node
    touch notes.db
    for i in 0 1 2 3; do
        ctl put k "$i"
        [ "$i" -ne 3 ] || printf x | dd of="${made[2]}" bs=1 seek=5000 conv=notrunc status=none
        made+=("$(ctl -o json backup --keep 2 . 2>../said | field .file)")
    done
    grep -F "neither counted nor deleted: ${made[2]}" ../said
    assert_equal "$(ls ./*)" "$(printf '%s\n' ./notes.db "$foreign" "${made[@]:1}" | sort)"
    # The clock was wrong once: the one that was just made stays all the same.
    mv "${made[3]}" "${made[3]/raftkv-2/raftkv-3}"
    check backup "$(ctl -o json backup --keep 1 . | field .file)"
}

@test "backup --keep: one from a member that is behind does not push out a newer state" {
    local newer older
    start_cluster 3
    ctl put k old
    flushed node3
    stop_node node3
    ctl --timeout 60s put k new
    newer=$(ctl -o json backup --keep 1 . | field .file)
    kill_node node1
    kill_node node2
    restart_node node3
    wait_until "$E2E_WAIT_SECONDS" ctl backup --without-majority --keep 1 .
    older=$(ctl -o json backup --without-majority --keep 1 . | field .file)
    assert_equal "$(ls ./*)" "$(printf '%s\n' "$newer" "$older" | sort)"
}

@test "backup: does not take the place of a node's own file" {
    local name before
    one_node
    ln -s "$(data_dir_of node1)" data
    touch linked.db linked.db-wal
    for name in data/{raft.db,raft.db-wal,kv.1.db,kv.1.db-shm,kv.7.db,snapshot.5.db,raftkv.ballast,lock} linked.db; do
        run -2 ctl backup "$name"
        assert_output --partial 'choose another name'
    done
    ctl backup data/b.db
    ctl backup kv.1.db
    ctl backup kv.1.db
    stop_node node1
    start_node other
    wait_ready
    cd data
    before=$(sha256sum ./*)
    run -2 "$RAFTKV_BIN/raftkv-ctl" --endpoints "$(url_of other)" backup kv.1.db
    assert_equal "$(sha256sum ./*)" "$before"
}

@test "backup: what is no place for one, and requests that are none" {
    local query
    one_node
    run -2 ctl backup .
    run -2 ctl backup ''
    run -2 ctl backup /dev/zero
    run -2 ctl backup --keep 2 /dev/zero
    assert_equal "$(ls -A)" ''
    for query in '' index=0 index=x 'index=1&offset=-1'; do
        http GET node1 "/backup?$query"
        refused 400 bad_request
    done
    ctl backup b.db
    http GET node1 '/backup?index=1'
    refused 409 conflict
    http GET node1 '/backup?index=1&offset=0'
    refused 404 not_found
    http GET node1 '/backup?index=1000'
    holds '.state == "waiting"'
    http GET node1 '/backup?index=1001'
    refused 429 overloaded
    http DELETE node1 '/backup?index=1000'
    http GET node1 '/backup?index=1001'
    replied 200
}

@test "check backup: every flipped byte is refused, and what restore refuses" {
    local file
    build_release "$LAST_RELEASE"
    NODE_PROGRAM=$old_node one_node --data-format 2 # The work grows with the square of the size; backup_leases.bats samples the latest format.
    ctl backup b.db
    /usr/bin/python3 "$REPO/tests/e2e/flipped.py" "$RAFTKV_BIN/raftkv-check" b.db "$(by_tier 23 1)"
    head -c -4096 b.db >short
    cat b.db b.db >long
    cp "$(data_dir_of node1)/kv.1.db" running
    touch empty
    mkfifo pipe
    for file in short long running empty pipe; do
        run -9 check backup b.db "$file"
        run -70 "$RAFTKV_BIN/raftkv-node" restore --data-dir new "$file"
    done
    run -10 check backup missing
    assert_output --partial 'result: inconclusive, nothing could be checked'
    run -10 check backup b.db missing
    assert_output --partial 'nothing is wrong in the parts that could be checked'
}

@test "restore: a file that the next backup replaces after its proof is not taken" {
    local restore status=0
    one_node
    ctl backup b.db
    ctl put k later
    ctl backup next.db
    injected '?mkdir,?mkdirat' signal=STOP:when=1 "$RAFTKV_BIN/raftkv-node" restore --data-dir new b.db >../said 2>&1 3>&- &
    restore=$!
    wait_until "$E2E_WAIT_SECONDS" grep -qs 'stopped by SIGSTOP' ../calls
    mv next.db b.db
    kill -CONT "$(awk 'NR == 1 { print $1 }' ../calls)"
    wait "$restore" || status=$?
    assert_equal "$status $(<../said)" \
        '70 raftkv-node: restore: b.db: the file changed while it was being read; try again'
}

@test "restore: a directory that is refused keeps its WAL, also beside an empty raft.db" {
    local before
    one_node
    ctl backup b.db
    kill_node node1
    mv "$(data_dir_of node1)" left
    : >left/raft.db
    before=$(sha256sum left/*.db*)
    run ! "$RAFTKV_BIN/raftkv-node" restore --data-dir left b.db
    assert_equal "$(sha256sum left/*.db*)" "$before"
}

@test "recover: neither a node that runs nor another cluster is called damaged" {
    one_node
    stop_node node1
    start_node other
    wait_ready
    run ! check recover "$(data_dir_of other)"
    assert_output --partial 'is the newest: a directory could not be read'
    run ! check recover "$(data_dir_of node1)" "$(data_dir_of other)"
    assert_output --partial 'is the newest: a directory could not be read'
    stop_node other
    run ! check recover "$(data_dir_of node1)" "$(data_dir_of other)"
    assert_output --partial 'is the newest: the directories belong to different clusters'
}

@test "check run: backups are taken under faults, and restore to what was committed" {
    run -0 check run --time 6s --seed 3 --rate 300 --faults transfer --workload batch --report report
    assert_line --regexp '^backups +[1-9][0-9]* taken in [0-9]+ attempts; [1-9][0-9]* were restored and matched the committed writes$'
    check backup report/backup*.db
}

# ---- kill -9

# Before each call that changes a file, one run each; JUDGE looks at what is left, and clears it away.
# Unless RAFTKV_POINTS is set, only the first, second, fourth, eighth … of each kind.
killed_at_every_step() { # LEAST JUDGE COMMAND…
    local call nth kills=0
    for call in mkdir mkdirat pwrite64 ftruncate fallocate fsync fdatasync rename renameat renameat2 unlink unlinkat; do
        for ((nth = 1; ; nth += ${RAFTKV_POINTS:-0} ? 1 : nth)); do
            injected "?$call" "signal=KILL:when=$nth" "${@:3}" >../said 2>&1 || grep -q 'killed by SIGKILL' ../calls
            echo "before $call number $nth"
            "$2"
            grep -q 'killed by SIGKILL' ../calls || break
            kills=$((kills + 1))
        done
    done
    [ "$kills" -ge "$1" ]
}

@test "kill -9 at every step of a backup: the older file or the whole new one" {
    one_node
    ctl backup ../older.db
    three_pieces
    ctl backup ../newer.db
    old_or_new() {
        cmp -s b.db ../older.db || cmp -s b.db ../newer.db || fail_with 'half a file'
        cp ../older.db b.db
    }
    cp ../older.db b.db
    killed_at_every_step 6 old_or_new "$RAFTKV_BIN/raftkv-ctl" --endpoints "$(endpoints)" backup b.db
    assert_equal "$(ls)" b.db
}

# There is a whole member, or none, and then the command makes one.
member_or_none() {
    "${command[@]}" >../said 2>&1 || grep -q 'already holds the data of a restored node' ../said ||
        fail_with "$(<../said)"
    check data new >../said || fail_with "$(<../said)"
    assert_equal "$(rows new/kv.2.db)" "$wanted"
    rm -r new
}

@test "kill -9 at every step of a restore: no member or a whole one" {
    one_node
    ctl backup b.db
    wanted=$(rows b.db) command=("$RAFTKV_BIN/raftkv-node" restore --data-dir new b.db)
    killed_at_every_step 10 member_or_none "${command[@]}"
}

@test "kill -9 at every step of recover: no member or a whole one, and the survivor is untouched" {
    local before
    one_node
    kill_node node1
    cp -r "$(data_dir_of node1)" survivor
    restart_node node1
    wait_ready
    ctl backup b.db
    before=$(sha256sum survivor/*)
    wanted=$(rows b.db) command=("$RAFTKV_BIN/raftkv-check" recover --temp-dir . --write new survivor)
    killed_at_every_step 15 member_or_none "${command[@]}"
    assert_equal "$(sha256sum survivor/*)" "$before"
}
