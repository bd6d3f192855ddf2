# What restore and raftkv-check backup read, and the files that restore, recover and a first start leave alone.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154,SC2317
load helper
load api
load cluster
load backup

restore() { "$RAFTKV_BIN/raftkv-node" restore --data-dir "$@"; }

with_backup() {
    one_node
    ctl backup b.db
}

restored_rightly() { # DIR
    check data "$1"
    assert_equal "$(rows "$1/kv.2.db")" "$(rows b.db)"
}

# Prints the first page of FILE as SQLite would have copied it, but with another number of pages.
header_claiming() { # PAGES FILE
    /usr/bin/python3 -c 'import sys
page = bytearray(open(sys.argv[2], "rb").read(4096))
page[28:32] = int(sys.argv[1]).to_bytes(4, "big")
page[24:28] = page[40:44] = page[92:96] = (77).to_bytes(4, "big")
sys.stdout.buffer.write(page)' "$@"
}

@test "restore, recover and a first start refuse a directory with a file that they would delete" {
    local name port
    with_backup
    stop_node node1
    mkdir volume
    for name in snapshot.20270131.db snapshot.tmp kv.new kv.7.db-wal lock; do
        cp b.db "volume/$name"
        run -2 restore volume "volume/$name"
        assert_output --partial "volume/$name: a node uses this name"
        run -2 restore volume b.db
        run -2 check recover --write volume "$(data_dir_of node1)"
        assert_equal "$(ls volume)" "$name"
        cmp b.db "volume/$name"
        rm "volume/$name"
    done
    cp b.db volume/snapshot.1.db
    free_port port
    run -70 timeout 20 "$RAFTKV_BIN/raftkv-node" --port "$port" --data-dir volume
    assert_output --partial 'snapshot.1.db: a node uses this name'
    mv volume/snapshot.1.db volume/monday.db
    restore volume volume/monday.db
    cmp b.db volume/monday.db
}

@test "restore: an unfinished one is repeated, but not at the cost of a user's file" {
    with_backup
    run -70 restore new - < <(head -c 9000 b.db)
    assert_output --partial 'standard input: the file has 9000 bytes, expected'
    cp b.db new/snapshot.5.db
    run -2 restore new b.db
    mv new/snapshot.5.db new/kv.1.db
    run -2 restore new new/kv.1.db
    mv new/kv.1.db new/kv.2.db
    run -2 restore new new/kv.2.db
    cmp b.db new/kv.2.db
    restore new b.db
    restored_rightly new
}

@test "restore: a state file gets the writes that are only in its log, also through a link and standard input" {
    local dir
    one_node
    flushed node1
    dir=$(data_dir_of node1)
    ctl put unflushed v
    run -4 restore running "$dir/kv.1.db"
    run -2 ctl revert --all --yes --from-backup "$dir/kv.1.db"
    assert_output --partial 'whose log may have later writes'
    kill_node node1
    ln -s "$dir/kv.1.db" link.db
    mkdir temp
    export TMPDIR=$PWD/temp
    run -0 restore by-name "$dir/kv.1.db"
    assert_line --partial ': 21 keys of cluster'
    run -0 restore by-link link.db
    assert_line --partial ': 21 keys of cluster'
    run -0 restore by-input - <link.db
    assert_line --partial ': 21 keys of cluster'
    cp "$dir/kv.1.db" .
    run -2 restore copied kv.1.db
    assert_output --partial "without that member's log"
    "$RAFTKV_BIN/raftkv-etcd" export "$dir/kv.1.db" etcd.db
    grep -q unflushed etcd.db
    rm "$dir/raft.db-wal"
    run -2 restore cut "$dir/kv.1.db"
    assert_output --partial 'its log may have lost its end'
    assert_equal "$(ls -A temp)" ''
    [ ! -e cut ]
}

@test "restore and revert refuse the state file of a stopped node away from its log, under any name" {
    one_node
    stop_node node1
    cp "$(data_dir_of node1)/kv.1.db" renamed.db
    gzip -k renamed.db
    restart_node node1
    wait_ready
    for file in renamed.db renamed.db.gz -; do
        run -2 restore new "$file" < <(cat renamed.db)
        assert_output --partial "without that member's log"
        run -2 ctl revert --all --yes --from-backup "$file" < <(cat renamed.db)
        assert_output --partial "without that member's log"
    done
    [ ! -e new ]
    run -3 check recover --salvage --write salvaged renamed.db
    assert_line 'dropped: any writes that were only in the log of this member'
    check data salvaged
    ctl backup --compact b.db # the pages of the file that had the mark
    restore new b.db
}

@test "restore: the state file of one member among several is refused" {
    start_cluster 2
    stop_node node2
    run -2 restore new "$(data_dir_of node2)/kv.1.db"
    assert_output --regexp "has other members; .* 'raftkv-check recover --write new'"
    [ ! -e new ]
}

@test "restore and check backup read gzipped files, pipes, standard input, and any file name" {
    one_node
    three_pieces
    ctl backup b.db
    mkdir temp
    gzip -k b.db
    { head -c 5000 b.db | gzip; tail -c +5001 b.db | gzip; } >two-members
    cp b.db :memory:
    run -0 check backup --temp-dir temp b.db.gz two-members :memory: <(gzip -dc b.db.gz) - <b.db
    assert_equal "$(grep -c ' 23 keys' <<<"$output") $(ls -A temp)" '5 '
    assert_line --partial 'standard input: the state of'
    TMPDIR=nowhere check backup b.db # needs no temporary file
    run -2 check backup - - <b.db
    restore gzipped b.db.gz
    gzip -dc b.db.gz | restore piped -
    restore file:named :memory:
    restored_rightly gzipped
    restored_rightly piped
    restored_rightly ./file:named
}

@test "restore and check backup refuse damaged, overlong and otherwise compressed input quickly" {
    local file checked restored said
    with_backup
    gzip -c b.db | head -c -4 >cut.gz
    { gzip -c b.db | head -c -8; printf 12345678; } >wrong-crc.gz
    head -c 20000000 /dev/zero | gzip >zeros.gz
    { gzip -c b.db; cat zeros.gz; } >padded.gz
    { head -c 4096 b.db && head -c 8192 /dev/zero; } | gzip >zeroed.gz
    { header_claiming 5000 b.db | gzip; cat zeros.gz; } >bomb.gz
    { header_claiming 4000000000 b.db | gzip; cat zeros.gz; } >huge.gz
    cp b.db padded
    truncate -s 1T padded
    printf '\x28\xb5\x2f\xfd frames' >b.zst
    ulimit -f 2000
    while read -r file checked restored said; do
        run "-$checked" timeout 20 "$RAFTKV_BIN/raftkv-check" backup "$file"
        assert_output --regexp "$file: .*$said"
        run "-$restored" timeout 20 "$RAFTKV_BIN/raftkv-node" restore --data-dir new "$file"
        assert_output --regexp "$file: .*$said"
        [ ! -e new/kv.2.db ]
    done <<'CASES'
cut.gz       9  70 gzip data is truncated
wrong-crc.gz 9  70 gzip data is damaged
zeros.gz     9  70 not a database
padded.gz    9  70 longer than
zeroed.gz    9  70 page 2 is damaged
bomb.gz      10 2  page 2 has no valid checksum
huge.gz      10 7  unpacking it takes 16384000000000 bytes
padded       9  70 bytes, expected
b.zst        10 2  zstd -dc
CASES
}

@test "restore and check backup take copies made by SQLite, unless they were changed" {
    local copy
    with_backup
    kill_node node1
    cp -r "$(data_dir_of node1)" killed
    sqlite3 killed/kv.1.db '.backup of-wal.db'
    sqlite3 -readonly b.db "VACUUM INTO 'vacuumed.db'"
    for _ in 1 2 3 4; do # each one over the last, as a nightly job does
        sqlite3 -readonly b.db '.backup copy.db'
        check backup copy.db
    done
    gzip -k copy.db
    for copy in copy.db copy.db.gz of-wal.db vacuumed.db; do
        run -0 check backup "$copy"
        assert_output --partial 'a copy made by SQLite'
        restore "from-$copy" "$copy"
        restored_rightly "from-$copy"
    done
    sqlite3 vacuumed.db "UPDATE kv SET value = CAST(value || '~' AS BLOB)" '.backup changed.db'
    run -9 check backup changed.db
    assert_output --partial 'rows do not match its stored digest'
    run -70 restore new changed.db
}

start_in() { # DIR
    local port
    free_port port
    timeout 20 "$RAFTKV_BIN/raftkv-node" --port "$port" --data-dir "$1"
}

@test "restore and a start leave a user's file alone that has the name of an auxiliary file" {
    local name
    with_backup
    mkdir volume
    echo 'my notes' >notes
    for name in lock raftkv.ballast raft.db-journal; do
        cp b.db "volume/$name"
        run -2 restore volume "volume/$name"
        run -70 start_in volume
        assert_output --partial "volume/$name: a node uses this name"
        cmp b.db "volume/$name"
        ln -sf ../notes "volume/$name"
        run -70 start_in volume
        rm "volume/$name"
        cp notes "volume/$name"
        run -70 start_in volume
        assert_equal "$(cat notes volume/*)" $'my notes\nmy notes'
        rm "volume/$name"
    done
}

@test "a start deletes nothing after a restore, and later logs what it deletes" {
    local name
    with_backup
    run -70 restore unfinished - < <(head -c 9000 b.db)
    restore finished b.db
    for name in kv.7.db snapshot.1.db; do
        cp b.db "unfinished/$name"
        run -70 start_in unfinished
        assert_output --partial 'was not finished'
        cmp b.db "unfinished/$name"
        cp b.db "finished/$name"
        run -2 start_in finished
        assert_output --partial "$name: a node uses this name"
        rm "finished/$name"
    done
    stop_node node1
    cp b.db "$(data_dir_of node1)/kv.7.db"
    restart_node node1
    wait_until "$E2E_WAIT_SECONDS" grep -q 'unused file deleted.* file=kv.7.db' "$(log_of node1)"
}

@test "restore and check backup say that a pipe has no writer" {
    mkfifo pipe
    check backup pipe >../said 2>&1 3>&- &
    run -70 restore new pipe
    assert_output --partial 'pipe: no process writes to this pipe'
    wait $! || true
    grep 'no process writes to this pipe' ../said
}
