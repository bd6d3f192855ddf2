# Looks into a node's files with sqlite3, and copies made with it: afterwards the node starts, and has all.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154,SC2317
load helper
load api
load cluster

# A node with rows in kv.db, in its WAL, and in the log only. Sets dir.
node_with_rows() {
    dir=$(data_dir_of node1)
    start_node node1
    wait_ready
    put_many node1 k 1 3000
    flushed --to-wal node1
    put_many node1 k 2001 3500
}

has_all_rows() {
    http GET node1 '/kv?prefix=k&limit=10000'
    replied 200
    holds '(.items | length) == 3500 and .next == null'
}

starts_whole() {
    restart_node node1
    wait_ready
    has_all_rows
    put node1 after x
    stop_node node1
    run "$RAFTKV_BIN/raftkv-check" data "$dir"
    assert_success
}

look() { # a SELECT that goes through all, on each database
    sqlite3 "$dir/kv.1.db" "SELECT value, (SELECT sum(length(rows)) FROM blocks) FROM meta WHERE name = 'keys'"
    sqlite3 "$dir/raft.db" 'SELECT count(*), sum(length(data)) FROM log'
}

@test "a node that was stopped leaves no WAL, and a look changes no byte" {
    local dir before
    node_with_rows
    stop_node node1
    run printf '%s\n' "$dir"/*-*
    assert_output "$dir/kv.1.db-sums"$'\n'"$dir/raft.db-end"
    before=$(cd "$dir" && sha256sum ./*)
    run look
    assert_success
    assert_line --regexp '^3500\|'
    [ "$(cd "$dir" && sha256sum ./*)" = "$before" ]
    starts_whole
}

@test "a look into what a killed node has left harms nothing" {
    local dir
    node_with_rows
    kill_node node1
    [ -s "$dir/kv.1.db-wal" ]
    run look
    assert_success
    [ ! -e "$dir/kv.1.db-wal" ]
    run "$RAFTKV_BIN/raftkv-check" data "$dir"
    assert_success
    assert_output --partial 'written by another program'
    starts_whole
    grep -q 'kv.db was written by another program.*pages=[1-9]' "$(log_of node1)"
}

@test "a second look, which leaves an empty WAL, harms nothing either" {
    local dir
    dir=$(data_dir_of node1)
    start_node node1
    wait_ready
    put node1 k v # the file does not grow, so its first page stays as it is
    flushed --to-wal node1
    run sqlite3 "$dir/kv.1.db" 'SELECT count(*) FROM kv'
    assert_output --partial 'locked'
    kill_node node1
    look
    sqlite3 -readonly "$dir/kv.1.db" 'SELECT count(*) FROM blocks'
    [ "$(stat -c %s "$dir/kv.1.db-wal")" = 0 ]
    run "$RAFTKV_BIN/raftkv-check" data "$dir"
    assert_success
    restart_node node1
    wait_ready
    http GET node1 /kv/k
    replied 200
}

@test "databases copied with .backup, from a stopped and from a killed node, are a data directory" {
    local dir how file
    node_with_rows
    for how in stop_node kill_node; do
        "$how" node1
        mkdir "$BATS_TEST_TMPDIR/copy"
        for file in raft.db kv.1.db; do
            sqlite3 "$dir/$file" ".backup '$BATS_TEST_TMPDIR/copy/$file'"
        done
        rm -r "$dir"
        mv "$BATS_TEST_TMPDIR/copy" "$dir"
        starts_whole
        restart_node node1
        wait_ready
    done
}

@test "a plain copy of a killed node's files, looked into, is a data directory" {
    local dir
    node_with_rows
    kill_node node1
    cp -r "$dir" "$BATS_TEST_TMPDIR/copy"
    rm -r "$dir"
    mv "$BATS_TEST_TMPDIR/copy" "$dir"
    run look
    assert_success
    starts_whole
}

@test "a row that another program has changed is found, and the message says what to do" {
    local dir
    node_with_rows
    stop_node node1
    sqlite3 "$dir/kv.1.db" "UPDATE blocks SET rows = $CHANGED_BLOCK WHERE id = 1"
    restart_node node1
    run wait_exit node1
    assert_failure 70
    run tail -n 1 "$(log_of node1)"
    assert_output --partial "$dir/kv.1.db: page 1 is damaged"
    assert_output --partial 'its rows do not match its stored digest'
    assert_output --partial 'replace this member'
}

# ---- a database on another disk, by a symbolic link

# Sets dir and disk, where raft.db is, with all beside it.
linked_node() {
    dir=$(data_dir_of node1)
    disk=$BATS_TEST_TMPDIR/disk
    start_node node1
    wait_ready
    stop_node node1
    mkdir "$disk"
    mv "$dir"/raft.db* "$disk"
    ln -s "$disk/raft.db" "$dir/raft.db"
    restart_node node1
    wait_ready
    put_many node1 k 1 50
}

refuses_to_start() { # TEXT
    restart_node node1
    run wait_exit node1
    assert_failure 70
    run tail -n 1 "$(log_of node1)"
    assert_output --partial "$1"
}

@test "raft.db is a link: its WAL is looked through where it is" {
    local dir disk
    linked_node
    kill_node node1
    run "$RAFTKV_BIN/raftkv-check" data "$dir"
    assert_success
    assert_output --regexp 'log from 1 to 5[0-9]'
    cp "$disk/raft.db-wal" "$BATS_TEST_TMPDIR/whole"
    perl -e 'open my $f, "+<", shift or die; seek $f, 4500, 0; print $f "\xff\x00\xff"' "$disk/raft.db-wal"
    refuses_to_start 'committed frames follow it'
    cp "$BATS_TEST_TMPDIR/whole" "$disk/raft.db-wal"
    restart_node node1
    wait_ready
    http GET node1 '/kv?prefix=k'
    holds '.items | length == 50'
}

@test "a link that cannot be read is not taken for a file" {
    local dir disk n=0 calls=$BATS_TEST_TMPDIR/calls
    linked_node
    kill_node node1
    while [ $n = 0 ] || grep -q INJECTED "$calls"; do
        n=$((n + 1))
        ASAN_OPTIONS=${ASAN_OPTIONS:-}:detect_leaks=0 run strace -f -o "$calls" -P "$dir/raft.db" -e trace=/^readlink \
            -e "inject=/^readlink:error=EIO:when=$n" "$RAFTKV_BIN/raftkv-check" data "$dir"
        assert_output --regexp 'log from 1 to 5[0-9]|Input/output error'
    done
    [ $n -gt 2 ]
}

@test "raft.db was moved and linked without its WAL: refused, and the message says where that belongs" {
    local dir disk
    linked_node
    kill_node node1
    mv "$disk/raft.db-wal" "$dir"
    refuses_to_start "move $dir/raft.db-wal to $disk/raft.db-wal"
    mv "$dir/raft.db-wal" "$disk"
    restart_node node1
    wait_ready
    http GET node1 '/kv?prefix=k'
    holds '.items | length == 50'
}

# ---- whose files they are

@test "files of users in the data directory stay, and are in nobody's way" {
    local dir name mine=(snapshot.2026-12-18.tar.gz snapshot.old incoming.txt incoming.1.db kv.newest-copy.db kv.new.db
        kv.backup.db kv.1.db.bak)
    dir=$(data_dir_of node1)
    start_node node1
    wait_ready
    stop_node node1
    for name in "${mine[@]}"; do
        echo mine >"$dir/$name"
    done
    mkdir "$dir/snapshot.7.db" "$dir/kv.2.db"
    echo left-over | tee "$dir/snapshot.8.db" "$dir/incoming.5.1.100.0a1b2c3d.db" "$dir/kv.new" >"$dir/snapshot.tmp"
    restart_node node1
    wait_ready
    stop_node node1
    run ls "$dir"
    assert_output "$(printf '%s\n' kv.1.db kv.1.db-sums kv.2.db lock raft.copies raft.db raft.db-end raft.terms raftkv.ballast \
        snapshot.7.db "${mine[@]}" | sort)"
}

modes_of() { # DIRECTORY: what there is of modes in it
    stat -c %a "$1"/* | sort -u
}

@test "data is for its owner alone, whatever the umask is; a directory for his group is one" {
    local dir name
    dir=$BATS_TEST_TMPDIR/data
    umask 000
    mkdir -m 755 "$dir-old"
    mkdir -m 750 "$dir-group"
    for name in new old group; do
        start_node "$name" --data-dir "$dir-$name"
        wait_ready "$name"
        put "$name" k v
        wait_until "$E2E_WAIT_SECONDS" test -s "$dir-$name/raftkv.ballast"
        [ "$(modes_of "$dir-$name")" = "$([ "$name" = group ] && echo 640 || echo 600)" ]
        stop_node "$name"
    done
    [ "$(stat -c %a "$dir-new" "$dir-old" "$dir-group" | xargs)" = '700 755 750' ]
    # What is there keeps the mode that somebody gave it.
    chmod 644 "$dir-old"/*.db
    restart_node old
    wait_ready old
    put old k v
    [ "$(stat -c %a "$dir-old/raft.db" "$dir-old/raft.db-wal" | xargs)" = '644 644' ]
}
