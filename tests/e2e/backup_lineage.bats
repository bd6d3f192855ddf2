# Which files a backup may replace or delete.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154,SC2317
load helper
load api
load cluster
load etcd
load dropin
load backup

is_spared() { # FILE TEXT
    cp "$1" ../spared
    run -2 ctl backup "$1"
    assert_output --partial "$2"
    assert_output --partial 'move it away'
    cmp "$1" ../spared
    [ ! -e "$1.raftkv-part" ]
}

keep() { ctl -o json backup --keep "$1" kept | field .file; }

replace_data() { # NODE [COPY]
    stop_node "$1"
    rm -r "$(data_dir_of "$1")"
    [ -z "${2:-}" ] || cp -a "$2" "$(data_dir_of "$1")"
    restart_node "$1"
    wait_until "$E2E_WAIT_SECONDS" ctl get --default '' any
}

@test "backup: replaces its predecessor and an empty file, but no other file" {
    one_node
    echo notes >notes
    is_spared notes 'notes: '
    tar cf notes.tar notes
    is_spared notes.tar 'notes.tar: '
    : >b.db
    ctl backup b.db
    ctl backup --compact b.db
    ctl put k later
    ctl backup b.db
    gzip <b.db >b.db.gz
    is_spared b.db.gz 'is compressed'
    "$RAFTKV_BIN/raftkv-etcd" export b.db etcd.db
    is_spared etcd.db 'is a snapshot of etcd'
    head -c 9000 b.db >cut.db
    is_spared cut.db 'has 9000 bytes'
    replace_data node1
    is_spared b.db 'keys of another cluster'
}

@test "backup: spares the backups of a log that was put back, also after the new log has overtaken it" {
    local former
    one_node
    stop_node node1
    cp -a "$(data_dir_of node1)" ../copy
    restart_node node1
    wait_ready
    put_many node1 lost 1 5
    ctl backup b.db
    former=$(keep 1)
    replace_data node1 ../copy
    is_spared b.db 'but the source of the new backup ends at'
    put_many node1 other 1 20
    is_spared b.db 'from another log of this cluster'
    keep 1
    [ -e "$former" ]
    cp b.db without-attributes.db
    is_spared without-attributes.db 'from another log of this cluster'
}

@test "backup: tells a log that was put back by its terms, although no key shows the difference" {
    local i
    one_node
    python3 -c 'import os; os.setxattr(".", "user.test", b"")' || skip 'the file system has no extended attributes'
    stop_node node1
    cp -a "$(data_dir_of node1)" ../copy
    restart_node node1
    wait_ready
    ctl put lost 1
    ctl backup b.db
    stop_node node1
    restart_node node1
    wait_ready
    ctl backup - >b.db # the file keeps the attribute of its former contents
    ctl put lost 2
    ctl backup b.db
    replace_data node1 ../copy
    stop_node node1
    restart_node node1
    wait_ready
    for i in {1..10}; do
        ctl put heartbeat "$i"
    done
    is_spared b.db 'from another log of this cluster'
}

forget_terms() { cp "$1" ../plain && mv ../plain "$1"; }

# Lets all changes so far leave the history, as they do between two nightly backups.
next_day() {
    local version
    version=$(ctl -o json put heartbeat "$RANDOM" | field .version)
    wait_until "$E2E_WAIT_SECONDS" is_forgotten "$version"
}

is_forgotten() { # VERSION
    ctl put heartbeat "$RANDOM"
    ctl get --at "$1" heartbeat 2>&1 | grep -q 'history'
}

short_history() {
    start_node node1 --history-time 1s
    wait_ready
    mkdir "$BATS_TEST_TMPDIR/work"
    cd "$BATS_TEST_TMPDIR/work" || return
}

# bats test_tags=long
@test "backup: without recorded terms, follows writes and deletes, but spares keys that vanished without a delete" {
    local former
    short_history
    for key in constant changed deleted recreated; do ctl put "$key" 1; done
    next_day
    ctl backup b.db
    forget_terms b.db
    former=$(keep 1)
    forget_terms "$former"
    ctl put changed 2
    ctl delete deleted
    ctl delete recreated
    ctl put recreated 2
    next_day
    ctl backup b.db
    keep 1
    [ ! -e "$former" ]

    stop_node node1
    cp -a "$(data_dir_of node1)" ../copy
    restart_node node1
    wait_ready
    ctl put lost 1
    ctl backup b.db
    forget_terms b.db
    former=$(keep 1)
    forget_terms "$former"
    replace_data node1 ../copy
    for i in {1..10}; do ctl put heartbeat "$i"; done
    next_day
    is_spared b.db 'from another log of this cluster'
    keep 1
    [ -e "$former" ]
}

@test "backup: without recorded terms, spares a file that has no write in common with the new one" {
    local former
    short_history
    ctl put heartbeat 0
    ctl backup b.db
    forget_terms b.db
    former=$(keep 1)
    forget_terms "$former"
    next_day
    is_spared b.db 'nothing shows that the new backup comes from the same log'
    keep 1
    [ -e "$former" ]
}

@test "backup --keep: after a wipe, raftkv-etcd has the same id, but its backups are counted by themselves" {
    local i former=() later=()
    start_members 1
    for i in 1 2; do
        put_many m1 "old$i-" 1 4
        former+=("$(keep 2)")
    done
    replace_data m1
    for i in {1..12}; do # one key, so that only the history tells the logs apart in the end
        ctl put day "$i"
        ((i % 3 > 0)) || later+=("$(keep 2)")
    done
    assert_equal "$(ls kept/*)" "$(printf '%s\n' "${former[@]}" "${later[@]:2}" | sort)"
}

@test "backup --without-majority: spares a backup whose log no leader can confirm" {
    start_cluster 2
    cd "$BATS_TEST_TMPDIR"
    python3 -c 'import os; os.setxattr(".", "user.test", b"")' || skip 'the file system has no extended attributes'
    ctl backup b.db
    ctl put k v
    applied
    kill_node node2
    wait_until "$E2E_WAIT_SECONDS" leaderless node1
    run -2 ctl backup --without-majority b.db
    assert_output --partial 'no leader has shown'
    ctl backup --without-majority new.db
}
