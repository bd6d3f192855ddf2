#!/usr/bin/env bats
# The archive of one cluster, in a directory.
# shellcheck disable=SC2154,SC2119 # set by archive.bash; arguments are optional

load helper
load ctl_jobs
load archive

# bats test_tags=quick
@test "get gives the cluster's digest at a version, a time and the end, after all members are gone" {
    local version time digest lease
    start_cluster 3
    use_archive
    start_archiver
    lease=$(ctl lease grant 1h)
    ctl put --lease "$lease" leased secret-value
    head -c 300000 /dev/zero | ctl put large -
    put_many node1 many/ 1 200
    ctl -o json backup before.db >before.json
    version=$(field .index before.json) digest=$(field .digest before.json) time=$(moment)
    kill_node "$(leader)"
    await ctl delete --all --yes
    await_version "$(ctl put last 1)"
    stop_nodes

    run -0 raftkv-ctl -o json archive get --at "$version" version.db
    assert_equal "$(field .digest <<<"$output")" "$digest"
    run -0 raftkv-ctl archive get --at "$time" time.db
    assert_output --partial 'time.db: 202 keys at version'
    run -0 raftkv-ctl archive get latest.db
    assert_output --partial 'latest.db: 1 keys at version'
    assert_equal "$(sqlite3 -readonly time.db 'SELECT count(*), (SELECT max(length(value)) FROM large) FROM kv')" '202|300000'
    run -1 grep -r secret-value archive
    assert_equal "$(stat -c %a archive.key time.db | xargs)" '600 600'
    assert_equal "$(echo .raftkv-archive.*)" '.raftkv-archive.*'

    prepare_node new
    raftkv-node restore --data-dir "$(data_dir_of new)" time.db
    start_node new
    wait_ready new
    assert_equal "$(raftkv-ctl --endpoints "$(url_of new)" -o json get leased | field .lease)" "$lease"
}

@test "a moment outside the archive is refused, and leaves the destination alone" {
    local early version
    start_cluster 1
    use_archive
    early=$(moment)
    ctl put a 1
    start_archiver
    version=$(ctl put a 2)
    stop_archiver
    echo mine >state.db
    run -9 raftkv-ctl archive get --at "$early" state.db
    assert_output --partial 'is older than the archive'
    run -9 raftkv-ctl archive get --at now state.db
    assert_output --partial "is later than the archive, which ends with version $version"
    run -9 raftkv-ctl archive get --at $((version + 1)) state.db
    run -2 raftkv-ctl archive get --at now --or-earlier state.db
    assert_equal "$(<state.db)" mine
    rm state.db
    run -0 raftkv-ctl archive get --at now --or-earlier state.db
    assert_output --partial "at version $version,"
    raftkv-ctl archive get --at $((version - 1)) state.db
    ctl put a 3
    ctl backup state.db
    run -2 raftkv-ctl archive get state.db
    assert_output --partial 'but the source of the new backup ends at'
}

@test "log fails if it leaves out a line that has no base" {
    local line
    start_cluster 1
    use_archive
    start_archiver
    ctl put a 1
    stop_archiver
    line=$(echo archive/*/1)
    rm "$line"/base-*
    run -9 raftkv-ctl archive log
    assert_output --partial 'has no base, so its log is left out'
}

@test "in a directory that may be written but not listed, a command succeeds only after it has synced the file system" {
    local as=() command
    [ "$(id -u)" -ne 0 ] || as=(setpriv '--bounding-set=-dac_override,-dac_read_search' --inh-caps=-all)
    mkdir -m 300 drop
    "${as[@]}" test ! -r drop -a -x "$RAFTKV_BIN/raftkv-ctl" || skip "root cannot give up its rights here"
    start_cluster 1
    use_archive
    ctl put a 1
    start_archiver
    stop_archiver
    ctl backup b.db
    export ASAN_OPTIONS=${ASAN_OPTIONS:-}:detect_leaks=0 RAFTKV_ENDPOINTS
    RAFTKV_ENDPOINTS=$(endpoints)
    for command in 'raftkv-ctl backup' 'raftkv-ctl archive get' 'raftkv-etcd export b.db'; do
        # shellcheck disable=SC2086
        run -0 strace -f -o calls -e trace=syncfs -e inject=syncfs:retval=0 "${as[@]}" $command drop/file
        grep -q 'syncfs(.*INJECTED' calls
        rm drop/file
        # shellcheck disable=SC2086
        run -70 strace -f -o calls -e trace=syncfs -e inject=syncfs:error=EIO "${as[@]}" $command drop/file
        assert_output --partial 'Input/output error'
        rm drop/file
    done
    chmod 700 drop
    assert_equal "$(ls -A drop)" ''
}

@test "log lists only what has changed, and diff and revert take their earlier state from the archive" {
    local first time
    start_cluster 1
    use_archive
    start_archiver
    first=$(ctl put cfg/a 1)
    ctl put $'cfg/new\nline' 1
    ctl put other 1
    run -3 ctl put --if-version 1 cfg/a refused
    time=$(moment)
    ctl delete --prefix cfg/ --yes
    stop_archiver
    run -0 --separate-stderr raftkv-ctl archive log --prefix cfg/
    assert_equal "$(cut -f 4,5 <<<"$output" | paste -s | tr '\t' ' ')" \
        'put cfg/a put cfg/new\nline delete cfg/a delete cfg/new\nline'
    assert_equal "$(raftkv-ctl -o json archive log --from "$first" --to "$first" | field .key)" cfg/a
    assert_equal "$(raftkv-ctl -o json archive log --from "$time" | field .op | xargs)" 'delete delete'
    run -9 raftkv-ctl archive log --from 1h
    assert_line --partial 'cfg/a'
    assert_line --partial -- '--from is older than the archive'
    run -9 raftkv-ctl archive log --to $((first + 1000))
    assert_line --partial -- '--to is later than the archive'

    run -1 --separate-stderr ctl diff cfg/a --from-archive "$time"
    assert_output $'-cfg/a\t1'
    run -0 --separate-stderr ctl revert --prefix cfg/ --from-archive "$time"
    assert_output --partial '2 put and 0 deleted'
    run -0 ctl diff --all --from-archive "$time"
    run -9 ctl revert --all --from-archive 1h
    run -1 ctl diff --all --from-archive now --or-earlier
}

@test "archivers that are killed, and run two at a time, keep one line that verifies" {
    local round former
    start_cluster 1
    use_archive
    start_archiver --base-interval 200ms
    for ((round = 0; round < $(by_tier 6 100); round++)); do
        former=$archiver
        launch_archiver --base-interval 200ms
        put_many node1 "round$round/" 1 20
        await_version "$(ctl put round $round)"
        kill -KILL "$former"
    done
    ctl backup expected.db
    await_verified
    stop_archiver
    archive_is '[.lines[].windows[]] | length == 1'
    same_as_archived expected.db
    raftkv-ctl archive verify
}

@test "the retention keeps the first base of the day, and the files of others" {
    local first expired
    start_cluster 1
    use_archive
    first=$(ctl put a 1)
    start_archiver --base-interval 200ms --keep 0
    mkdir -p archive/00000000000000000000000000000001/1
    touch archive/notes.txt archive/00000000000000000000000000000001/1/log-0000000000000001-2-2-5-5.00000000
    expired=$(ctl put a 2)
    await_archive "[.lines[].windows[]] | length > 1 and (.[0].log | not) and .[-1].first_version >= $(ctl put a 3)"
    stop_archiver
    ls archive/notes.txt archive/*001/1/log-*
    run -9 raftkv-ctl archive get --at "$expired" state.db
    assert_output --partial 'lies in a gap'
    run -0 raftkv-ctl archive get --at "$expired" --or-earlier state.db
    assert_output --partial "at version $first,"
}

@test "a shorter retention takes effect without a new base, if the last one is intact" {
    start_cluster 1
    use_archive
    start_archiver --base-interval 200ms
    await_verified
    stop_archiver
    cp -r archive intact
    truncate -s -1 archive/*/1/part-*
    start_archiver --keep 0 --keep-daily 0
    await_event 'retention failed.*altered'
    stop_archiver
    diff <(cd intact && ls -- */1/base-*) <(cd archive && ls -- */1/base-*)
    rm -r archive
    mv intact archive
    start_archiver --keep 0 --keep-daily 0
    await_archive '[.lines[].windows[].bases] == [1]'
    run -1 grep 'base archived' "$archiver_log"
}

@test "an altered, renamed or missing object is named with the last version before it" {
    local good bad object damage
    start_cluster 1
    use_archive
    start_archiver
    good=$(ctl put a 1)
    await_version "$good"
    bad=$(ctl put a 2)
    await_version "$bad"
    ctl put a 3
    stop_archiver
    mv archive intact
    for damage in altered huge renamed missing; do
        rm -rf archive
        cp -r intact archive
        object=$(echo archive/*/1/log-*"$good-$bad"-*)
        case $damage in
        altered) printf XXXX | dd of="$object" bs=1 seek=50 conv=notrunc status=none ;;
        huge) truncate -s 100G "$object" ;;
        renamed) mv "$object" "${object%.*}0.${object##*.}" ;;
        missing) rm "$object" ;;
        esac
        run -70 raftkv-ctl archive get state.db
        assert_output --regexp "object .*/1/log-0+$good-.*can be reached is version $good at"
        run -0 raftkv-ctl archive get --or-earlier state.db
        assert_output --partial "at version $good,"
        run -70 raftkv-ctl archive verify
        run -70 raftkv-ctl archive log
    done
}

@test "a failed verification deletes nothing, later bases verify, and get passes a damaged base" {
    local bases part
    start_cluster 1
    use_archive
    start_archiver --base-interval 200ms
    ctl put a 1
    await_verified
    await_verified
    stop_archiver
    ctl backup expected.db
    bases=(archive/*/1/base-*)
    part=$(echo archive/*/1/part-"$(cut -d- -f2,3 <<<"${bases[-1]}")"-*)
    truncate -s -1 "$part"
    run -0 same_as_archived expected.db
    assert_output --partial "the archive is damaged: object ${part#archive/}"

    start_archiver --base-interval 200ms
    await_event 'verification failed.*part-.*altered'
    await_verified
    stop_archiver 70
    ls "${bases[@]}"
}

@test "a running archiver replaces a base that somebody has deleted" {
    start_cluster 1
    use_archive
    start_archiver --interval 10ms
    await_version "$(ctl put a 1)"
    rm archive/*/1/base-*
    await_version "$(ctl put a 2)"
    await_event 'archive incomplete'
    await_archive "any(.lines[].windows[]; .until_ms > $(date +%s%3N))"
    await eval 'ask node1 /metrics | grep -x "raftkv_archives_unverified 1"'
}

@test "an archiver whose objects were deleted since its last listing does not exit with 0" {
    start_cluster 1
    use_archive
    start_archiver
    stop_archiver
    start_archiver --interval 5m
    rm -r archive/*/1
    ctl put a 1
    stop_archiver 4
    await_event 'may lack the last writes.*missing'
    await eval 'ask node1 /metrics | grep -x "raftkv_archives_unverified 1"'
}

@test "after a rotation both keys are needed, and a wrong key stops the archiver" {
    local id
    start_cluster 1
    use_archive
    start_archiver
    stop_archiver
    id=$(cut -d_ -f2 archive.key)
    raftkv-ctl archive key >new.key
    run -6 ctl archive run --archive-key new.key
    assert_output --partial "it needs key $id"
    { printf '\xef\xbb\xbf# keys\n' && cat new.key archive.key; } | tr a-f A-F | sed 's/$/\r/' >both.key
    start_archiver --archive-key both.key
    ctl put a 1
    stop_archiver
    archive_is '.lines | length == 1 and (.[0].keys | length == 2)'
    run -6 raftkv-ctl archive get --archive-key new.key state.db
    assert_output --partial "it needs key $id"
    run -6 env -u RAFTKV_ARCHIVE_KEY raftkv-ctl archive get state.db
    run -0 raftkv-ctl archive get --archive-key both.key state.db
    assert_output --partial '1 keys'
}

jump_clock() { # OFFSET_MS
    ctl fault add clock-offset offset_ms="$1"
    ctl put a ahead
    ctl fault clear
}

@test "a jump of the clock is passed over, and a time that it leaves open lists the candidate versions" {
    local after time
    start_cluster 1 --enable-faults
    use_archive
    start_archiver
    jump_clock 3600000
    after=$(ctl put a back)
    time=$(moment)
    stop_archiver
    run -0 raftkv-ctl archive get --at "$time" state.db
    assert_output --partial "at version $after,"

    start_archiver
    for _ in {1..8}; do
        jump_clock 7200000
        ctl put a back
    done
    time=$(date -u -d '30 minutes' +%FT%TZ)
    stop_archiver
    run -2 raftkv-ctl archive get --at "$time" state.db
    assert_output --regexp 'versions: ([0-9]+, ){8}or [0-9] more$'
}

@test "wrong options are refused before anything is written" {
    start_cluster 1
    run -2 ctl archive run
    assert_output --partial RAFTKV_ARCHIVE
    AWS_ENDPOINT_URL=$(url_of node1) run -2 ctl archive run --archive s3://bucket/prefix
    assert_output --partial --no-encryption
    use_archive
    run -2 ctl archive run --archive-key ''
    run -2 ctl archive run --archive-key "$(<archive.key)"
    refute_output --partial "$(<archive.key)"
    run -2 ctl archive run --at 5
    run -2 ctl archive run --archive missing/archive
    run -2 ctl archive status
    run -2 ctl archive get -
    run -2 ctl archive get archive.key
    assert_output --partial 'is the key file'
    run -2 ctl diff --all --from 1m --archive archive
    mkdir archive
    run -1 ctl archive verify
    run -1 ctl archive get state.db
}

# bats test_tags=quick
@test "the archives of earlier releases give their recorded results" {
    run -0 /usr/bin/python3 "$REPO/tests/compat/archive.py" "$RAFTKV_BIN"
    assert_line 'ok archive-1: archive verify'
    assert_line 'ok archive-2: archive verify'
    assert_line 'ok archive-3: archive verify'
}
