# What operators and supervisors do to member/ after raftkv-etcd has taken over a directory.
# shellcheck disable=SC2030,SC2031,SC2154,SC2317
load helper
load etcd
load dropin

at() { etcd_ctl_at "$@"; }
value() { at "$1" get --print-value-only "${@:2}"; }
eventually() { wait_until "$E2E_WAIT_SECONDS" "$@"; }
starts() { start_member "$@" && wait_healthy "$1"; }

refuses() { # TEXT NAME [FLAG…]
    local status=0
    start_member "${@:2}"
    wait_exit "$2" || status=$?
    ((status != 0 && status != 99)) && tail -n 1 "$(log_of "$2")" | grep -q "$1" && return
    fail_with "status $status: $(tail -n 5 "$(log_of "$2")")"
}

# Leaves a stopped m1 whose key has the value `old` in etcd's files and in $copy, and `new` in RaftKV's.
convert() { # [FLAG…]
    local etcd
    etcd=$(command -v etcd) || skip 'needs etcd'
    flags=(--initial-cluster="$(initial_cluster m1)" "$@")
    MEMBER_PROGRAM=$etcd starts m1 "${flags[@]}"
    data=$(data_dir_of m1) copy=$BATS_TEST_TMPDIR/copy
    at m1 put key old
    kill_node m1
    cp -a "$data/member" "$copy"
    starts m1 "${flags[@]}"
    at m1 put key new
    stop_node m1
}

serves() { starts m1 "${flags[@]}" && assert_equal "$(value m1 key)" "$1" && stop_node m1; }
put_back() { rm -r "$data/member" && cp -a "$1" "$data/member"; }
live_files() { find "$@" -name db -exec grep -l consistent_index {} + -o \( -name '*.snap' -o -name '0*.wal' \) -print; }

# Release 0.3.0 left etcd's files under their names, and wrote no seal.
unseal() {
    local file
    rm "$data/proxy/raftkv-seal" "$data/member/wal/raftkv-seal.wal"
    for file in "$data"/member/*/*.converted; do mv "$file" "${file%.converted}"; done
}

@test "etcd's files lose their names, also in --wal-dir, and may then be deleted" {
    convert --wal-dir="$BATS_TEST_TMPDIR/wal"
    assert_equal "$(live_files "$data/member" "$BATS_TEST_TMPDIR/wal")" ''
    cmp "$copy/snap/db" "$data/member/snap/db.converted"
    rm -r "$data"/member/snap/*.converted "$BATS_TEST_TMPDIR/wal"
    serves new
}

@test "the converted files are refused if they are put back, and both remedies work" {
    convert
    cp -a "$copy"/. "$data/member"
    refuses 'has data of both etcd and RaftKV' m1
    put_back "$copy"
    refuses "To keep RaftKV's data, move member/ and proxy/ away. To discard" m1
    rm -r "$data/member" "$data/proxy"
    serves new
    put_back "$copy"
    rm -r "$data/raftkv" "$data/proxy"
    serves old
}

@test "a later copy of member/ is refused by both programs, and a copy of the whole directory is served" {
    convert
    cp -r "$data" "$data.whole"
    starts m1
    at m1 put key newer
    stop_node m1
    put_back "$data.whole/member"
    refuses 'is older than .* has been replaced by a copy' m1
    rm -r "$data/raftkv" "$data/proxy"
    run -4 "$MEMBER_PROGRAM" export "$data" "$data.db"
    assert_output --partial 'has lost the data'
    refuses 'has lost the data' m1
    MEMBER_PROGRAM=$(command -v etcd) start_member m1 "${flags[@]}"
    run ! wait_exit m1
    run ! node_runs m1
    rm -r "$data"
    mv "$data.whole" "$data"
    serves new
}

@test "an offline defragmentation changes nothing, with or without a seal" {
    convert
    [ ! -e "$data/member/snap/db" ]
    ETCDCTL_API=3 etcdctl defrag --data-dir "$data"
    MEMBER_PROGRAM=$(command -v etcd) start_member m1 "${flags[@]}"
    run -1 wait_exit m1
    grep -qi 'both member and proxy' "$(log_of m1)" # etcd 3.4 has a capital letter
    serves new
    [ ! -e "$data/member/snap/db" ]
    assert_equal "$(live_files "$data/member")" ''
    unseal
    ETCDCTL_API=3 etcdctl defrag --data-dir "$data"
    serves new
    assert_equal "$(live_files "$data/member")" ''
}

@test "the empty database of release 0.5.0 is deleted, and a copy passes neither for a backup nor for a new directory" {
    starts m1
    at m1 put key kept
    stop_node m1
    data=$(data_dir_of m1)
    [ ! -e "$data/member/snap/db" ]
    xz -dc "$REPO/tests/e2e/etcd_placeholder.db.xz" | tee "$data.blank" >"$data/member/snap/db"
    serves kept
    [ ! -e "$data/member/snap/db" ]
    mv "$data" "$data.former"
    install -D "$data.blank" "$data/member/snap/db"
    run -9 "$RAFTKV_BIN/raftkv-check" backup "$data/member/snap/db"
    assert_output --partial 'empty placeholder'
    refuses 'empty placeholder' m1
    refuses 'empty placeholder' m1
    rm "$data/member/snap/db"
    ETCDCTL_API=3 etcdctl defrag --data-dir "$data" # this leaves a blank database of its own
    [ -s "$data/member/snap/db" ]
    starts m1
}

@test "a directory without a seal gets one, unless its files were put back" {
    convert
    unseal
    serves new
    assert_equal "$(live_files "$data/member")" ''
    unseal
    rm -r "$data"/member/*
    serves new
    [ -d "$data/member/snap" ]
    rm "$data/proxy/raftkv-seal"
    rm -r "$data/member"
    cp -r "$copy" "$data/member"
    refuses 'has data of both etcd and RaftKV' m1
}

@test "a start finishes the sealing wherever a crash has ended it" {
    local pattern file
    convert
    for pattern in 'no file' 'wal/*' '*/*'; do
        rm "$data/proxy/raftkv-seal"
        for file in "$data"/member/$pattern.converted; do [ ! -e "$file" ] || mv "$file" "${file%.converted}"; done
        serves new
        assert_equal "$(live_files "$data/member")" ''
    done
    cp "$data/proxy/raftkv-seal" "$data.half"
    printf %020d $((10#$(head -n 1 "$data.half") + 1)) 1<>"$data/member/wal/raftkv-seal.wal"
    serves new
}

# No process has memory at address 0, so a read of that file fails with EIO.
make_unreadable() { ln -sf /proc/self/mem "$1"; }

@test "an unreadable record or half of the seal is written again, and hides no emptied member" {
    local files file
    flags=(--initial-cluster="$(initial_cluster m1)")
    starts m1 "${flags[@]}"
    data=$(data_dir_of m1)
    at m1 put key new
    stop_node m1
    for files in proxy/raftkv-origin proxy/raftkv-seal member/wal/raftkv-seal.wal 'proxy/* member/wal/raftkv-*'; do
        # shellcheck disable=SC2086 # patterns
        (cd "$data" && for file in $files; do make_unreadable "$file"; done)
        serves new
        assert_equal "$(find "$data" -type l)" ''
    done
    make_unreadable "$data/proxy/raftkv-seal"
    rm -r "$data"/member/*
    refuses 'member/ has been emptied' m1
}

@test "an emptied member keeps its data until it has been removed and added, and then joins" {
    local id join
    start_members 3
    data=$(data_dir_of m3) join=(--initial-cluster="$(initial_cluster m1 m2 m3)" --initial-cluster-state=existing)
    [ -d "$data/member/snap" ]
    [ -d "$data/member/wal" ]
    at m3 put key kept
    all_claimed() { [ "$(at m1 member list | grep -c ', started,')" = 3 ]; }
    eventually all_claimed
    id=$(at m1 member list | grep -F ', m3,' | cut -d, -f1)
    stop_node m3
    mv "$data/member" "$data.member"
    refuses 'member/ has been emptied' m3
    refuses 'member/ has been emptied' m3 "${join[@]}"
    mv "$data.member" "$data/member"
    starts m3
    eventually at m1 member remove "$id"
    wait_exit m3
    grep -q 'the member has been permanently removed from the cluster' "$(log_of m3)"
    refuses "permanently removed.*move everything in $data away" m3
    rm -r "$data/member"
    eventually at m1 member add m3 --peer-urls="$(peer_url_of m3)"
    starts m3 "${join[@]}"
    assert_equal "$(value m3 key)" kept
    assert_equal "$(kv_select "$data"/raftkv/former.*/kv.1.db 'SELECT value FROM kv')" kept
    mkdir "$data.former"
    cp -a "$data"/raftkv/former.* "$data.former/raftkv"
    run -3 "$MEMBER_PROGRAM" export "$data.former" "$data.db"
    assert_output --partial 'it ends where this member was removed'
    grep -q kept "$data.db"
}

@test "a member whose files are refused after the others have converted joins without them, as the refusal says" {
    local etcd name flags
    etcd=$(command -v etcd) || skip 'needs etcd'
    flags=(--initial-cluster="$(initial_cluster m1 m2 m3)")
    for name in m1 m2; do MEMBER_PROGRAM=$etcd start_member $name "${flags[@]}"; done
    wait_healthy m1 m2
    MEMBER_PROGRAM=$etcd starts m3 "${flags[@]}" --backend-batch-interval=1h
    run ! member_get m3 /v3/kv/txn \
        -d '{"success": [{"request_put": {"key": "YQ=="}}, {"request_range": {"key": "YQ==", "revision": 99}}]}'
    assert_output --partial 'future revision'
    kill_node m3
    eventually at m1 put key kept
    assert_equal "$(value m2 key)" kept
    for name in m1 m2; do stop_node $name || true; done # etcd ends by raising the signal again
    for name in m1 m2; do start_member $name "${flags[@]}"; done
    wait_healthy m1 m2
    refuses "move this member's files away instead, and start it with --initial-cluster-state existing. See .*(7)$" m3 "${flags[@]}"
    rm -r "$(data_dir_of m3)"
    starts m3 "${flags[@]}" --initial-cluster-state=existing
    assert_equal "$(value m3 key)" kept
}

@test "a sole member without data refuses to wait for a cluster that it could join" {
    local join
    join=(--initial-cluster="$(initial_cluster m1)" --initial-cluster-state=existing)
    refuses 'no other member that this one could join' m1 "${join[@]}"
    convert
    starts m1 "${join[@]}"
    stop_node m1
    rm -r "$data/member"
    refuses 'member/ has been emptied' m1 "${join[@]}"
    mv "$data/raftkv" "$data.raftkv"
    refuses 'has lost the data' m1 "${join[@]}"
    rm -r "$data/raftkv" "$data/proxy"
    mv "$data.raftkv" "$data/raftkv"
    serves new
}

@test "a copy whose parts are from different moments is named as such, and the remedy works" {
    convert
    cp "$data/proxy/raftkv-seal" "$data.early"
    serves new
    cp "$data.early" "$data/proxy/raftkv-seal"
    refuses 'is newer than the rest of the directory: that was copied while its member ran' m1
    rm -r "$data/member" "$data/proxy"
    serves new
}

@test "raftkv-check data derives the id of a converted and of a founded cluster" {
    convert
    run -0 "$RAFTKV_BIN/raftkv-check" data "$data/raftkv"
    for name in f1 f2 f3 f4; do # the id of every other one differs from the hash of its founders
        starts "$name" --initial-cluster="$(initial_cluster "$name")"
        stop_node "$name"
        run -0 "$RAFTKV_BIN/raftkv-check" data "$(data_dir_of "$name")/raftkv"
    done
}
