# Where raftkv-ctl backup writes: links, shares, directories, standard output and pipes.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154,SC2317
load helper
load api
load cluster
load backup

@test "backup: goes where symbolic links lead, but not onto a node's file" {
    one_node
    mkdir disk links
    ln -s ../disk/real.db links/second
    ln -s links/second b.db
    ctl backup b.db # the link dangles
    ctl put later v
    run -0 ctl backup b.db
    assert_output --regexp '^b.db: 21 keys'
    assert_equal "$(find . -mindepth 1 ! -type d -printf '%y %p\n' | sort | xargs)" 'f ./disk/real.db l ./b.db l ./links/second'
    run -0 check backup disk/real.db
    assert_output --partial '21 keys'
    ln -s "$(data_dir_of node1)/raft.db" log
    ln -s loop loop
    ln -s unmounted/b.db away
    run -2 ctl backup log
    assert_output --partial 'choose another name'
    run -2 ctl backup loop
    run -2 ctl backup away
    assert_output --partial 'unmounted/b.db: its directory does not exist'
    run -2 ctl backup /dev/fd/7 7>opened
    assert_output --partial 'file descriptor'
}

@test "backup: a temporary file that it finds is never written into" {
    one_node
    echo mine >notes
    chmod 644 notes
    ln notes b.db.raftkv-part
    ctl backup b.db
    assert_equal "$(stat -c %a b.db) $(<notes)" '600 mine'
    ln -s notes b.db.raftkv-part
    run -2 ctl backup b.db
    assert_equal "$(<b.db.raftkv-part)" mine
}

@test "backup --keep: a directory that cannot be made is a usage error without a leader too" {
    start_cluster 2
    stop_node node2
    wait_until "$E2E_WAIT_SECONDS" leaderless node1
    run -2 backup_from "$(url_of node1)" --timeout 1s --keep 1 nowhere/share
    assert_output --partial nowhere
}

@test "backup --keep: makes its directory, and works where directories cannot be synced or files locked" {
    local command
    one_node
    command=("$RAFTKV_BIN/raftkv-ctl" --endpoints "$(endpoints)" backup --keep 1 "$PWD/share")
    run -2 ctl backup nowhere/b.db
    run -2 ctl backup --keep 1 nowhere/share
    "${command[@]}"
    assert_equal "$(stat -c %a share)" 700
    injected fsync error=EINVAL -P "$PWD/share" "${command[@]}"
    grep -q INJECTED ../calls
    injected fcntl error=ENOLCK -P "$PWD/share/backup.raftkv-part" "${command[@]}"
    grep -q INJECTED ../calls
    assert_equal "$(find share -type f | wc -l)" 1
    run -70 injected fsync error=EIO -P "$PWD/share" "${command[@]}"
    stop_node node1
    run -4 backup_from "$(url_of node1)" --timeout 200ms --keep 1 unused
    assert_equal "$(ls)" share
}

@test "backup: no other member is tried after the local file has failed" {
    start_cluster 3
    run -7 injected fallocate error=ENOSPC "$RAFTKV_BIN/raftkv-ctl" --endpoints "$(endpoints)" backup b.db
    assert_equal "$(grep -c INJECTED ../calls)" 1
}

@test "backup --keep: neither replaces a file that has the new name, nor deletes a link" {
    local index second link taken=()
    one_node
    index=$(ctl -o json backup b.db | field .index)
    link=raftkv-20000101T000000Z-$index.db
    ln -s b.db "$link"
    for second in {0..20}; do
        taken+=("$(date -u -d "$second seconds" "+raftkv-%Y%m%dT%H%M%SZ-$index.db")")
        echo mine >"${taken[-1]}"
    done
    ctl backup --keep 1 .
    assert_equal "$(cat "${taken[@]}" | uniq)" mine
    [ -L "$link" ]
}

@test "backup -: standard output and pipes get the verified backup, and nothing else" {
    one_node
    three_pieces
    mkdir ../temp
    export TMPDIR=$BATS_TEST_TMPDIR/temp
    ctl backup b.db
    ctl -o json backup - 2>../said | cmp - b.db
    jq -e '.file == "-" and .keys == 23' ../said
    ctl backup - 2>&1 | cmp - b.db
    ctl backup /dev/stdout >out.db
    cmp out.db b.db
    mkfifo pipe
    cmp pipe b.db 3>&- &
    ctl backup pipe
    wait $!
    between 'replace:("value".")[0-9a-f]{8}:\g<1>01234567' node1
    run -70 --separate-stderr backup_from "$via" -
    assert_output ''
    assert_equal "$(ls -A ../temp)" ''
}

@test "backup -: fails unless all of it was written, and leaves no temporary file" {
    local held status=0
    one_node
    three_pieces
    to_full_disk() { ctl backup --temp-dir . - >/dev/full; }
    to_early_end() { ctl backup --temp-dir . - | head -c 1 >/dev/null && return "${PIPESTATUS[0]}"; }
    run -7 to_full_disk
    run -70 to_early_end
    assert_output --partial 'not a usable backup'
    run -2 ctl backup --temp-dir nowhere -
    run -2 ctl backup --keep 1 -
    run /usr/bin/python3 -c 'import pty, sys; pty.spawn(sys.argv[1:])' "$RAFTKV_BIN/raftkv-ctl" --endpoints "$(endpoints)" backup - </dev/null
    assert_output --partial 'standard output is a terminal'
    between "hold:offset=32768:$BATS_TEST_TMPDIR/go" node1
    "$RAFTKV_BIN/raftkv-ctl" --endpoints "$via" backup --temp-dir . - >../out.db 3>&- &
    held=$!
    wait_until "$E2E_WAIT_SECONDS" grep -q asked "$heard"
    kill -TERM "$held"
    wait "$held" || status=$?
    assert_equal "$status $(wc -c <../out.db) $(ls -A)" '143 0 '
}

@test "backup: is never appended to a file that standard output is redirected to" {
    one_node
    ctl backup b.db
    ctl put later v
    # shellcheck disable=SC2094 # the mistake that is tested
    ctl backup b.db >>b.db 2>&1
    run -0 check backup b.db
    assert_output --partial '21 keys'
    appended() { ctl backup "$1" >>b.db; }
    run -2 appended -
    assert_output --partial 'already has contents'
    run -2 appended /dev/stdout
    check backup b.db
}

@test "backup: says that a file with the name of an archive is not compressed" {
    one_node
    run -0 ctl backup b.db.gz
    assert_line --partial 'b.db.gz will not be compressed'
}
