#!/usr/bin/env bats
# What an archive says about itself: its history, its settings and its health.
# shellcheck disable=SC2154,SC2119 # set by archive.bash; arguments are optional

load helper
load cluster
load ctl_jobs
load archive

alert_is() { [ "$(metric_of node1 raftkv_archives_unverified)" = "$1" ]; }
archives_are() { [ "$(metric_of node1 raftkv_archives)" = "$1" ]; }
alter() { printf XXXX | dd of="$1" bs=1 seek=50 conv=notrunc status=none; }
data_objects() { (cd archive && ls -- */*/{base,part,log}-*); }

# Sets $lost to the log object that ends with a new write.
archive_a_write() {
    local before after
    before=$(ctl put a 1)
    await_version "$before"
    after=$(ctl put a 2)
    await_version "$after"
    lost=$(echo archive/*/1/log-*0"$before-$after"-*)
}

# The copy has the cluster's id, as after a restore under raftkv-etcd.
start_copy() { # NAME DIRECTORY
    prepare_node "$1"
    rm -rf "$(data_dir_of "$1")"
    cp -a "$2" "$(data_dir_of "$1")"
    restart_node "$1"
    wait_ready "$1"
}

# bats test_tags=quick
@test "a second restore does not continue the line of the first, although both logs end with equal entries" {
    local value
    start_cluster 1
    use_archive
    stop_node node1
    cp -a "$(data_dir_of node1)" original
    for value in first second; do
        start_copy node1 original
        ctl put key $value
        stop_node node1
        restart_node node1
        wait_ready
        launch_archiver
        await_event 'base archived'
        rm -f expected.db
        ctl backup expected.db
        stop_archiver
        stop_node node1
    done
    archive_is '.lines | length == 2'
    same_as_archived expected.db --line "$(raftkv-ctl -o json archive status | field '.lines[-1].line')"
}

@test "a running cluster leaves its line to a copy that has continued it, before it writes there" {
    local original version
    start_cluster 1
    use_archive
    ctl put key 1
    archived_endpoints=$(url_of node1) start_archiver --interval 500ms
    original=$archiver
    cp -a "$(data_dir_of node1)" original
    prepare_node copy
    cp -a original "$(data_dir_of copy)"
    start_unnoticed_copy
    archived_endpoints=$(url_of copy) start_archiver
    await_version "$(raftkv-ctl --endpoints "$(url_of copy)" put key copy)"
    raftkv-ctl --endpoints "$(url_of node1)" put key original
    await_archive '[.lines[].windows[]] | length == 2'
    # The copy still continues its line, although the archive has a later one with its id.
    version=$(raftkv-ctl --endpoints "$(url_of copy)" put key last)
    await_version "$version"
    raftkv-ctl --endpoints "$(url_of copy)" revert --all --dry-run --from-archive "$version"
    # Only the original's line has the next version.
    put_many node1 key 1 10
    version=$(raftkv-ctl --endpoints "$(url_of node1)" put key last)
    await_version "$version"
    run -2 raftkv-ctl --endpoints "$(url_of copy)" revert --all --dry-run --from-archive "$version"
    assert_output --partial 'which the cluster has not continued'
    stop_archiver
    archiver=$original stop_archiver
    raftkv-ctl archive verify
}

@test "the line of a lost cluster is watched for as long as it is within the period" {
    local former
    start_cluster 1
    use_archive
    start_archiver --interval 10ms
    former=$(echo archive/*/1/part-*)
    kill_node node1
    rm -r "$(data_dir_of node1)"
    restart_node node1
    await_archive '[.lines[].windows[]] | length == 2'
    rm "$former"
    await_event 'archive incomplete.*former line'
    await alert_is 1
    stop_archiver 70
}

@test "what verify finds is shown by status, and no longer fails once it is accepted" {
    start_cluster 1
    use_archive
    start_archiver
    archive_a_write
    stop_archiver
    ctl archive base
    alter "$lost"
    run -70 raftkv-ctl archive verify
    run -70 raftkv-ctl archive status
    raftkv-ctl archive key >wrong.key
    run -6 raftkv-ctl archive accept-loss --archive-key wrong.key
    raftkv-ctl archive accept-loss
    run -0 raftkv-ctl archive verify
    assert_output --partial 'damaged before the promised period'
}

@test "an omitted retention is the stored one, and a shorter one says first what will go" {
    start_cluster 1
    use_archive
    start_archiver --base-interval 200ms --keep 9d --keep-daily 40
    await_verified
    await_verified
    stop_archiver
    data_objects >before
    start_archiver
    await_event 'archive settings.*9d.*40'
    stop_archiver
    alter archive/settings/*
    start_archiver
    await_event 'archive settings.*9d.*40'
    stop_archiver
    run -0 ctl archive run --dry-run --keep 0 --keep-daily 0
    assert_output --regexp '[1-9][0-9]* bases'
    assert_equal "$(data_objects | comm -13 - before)" ''

    start_archiver --keep 0 --keep-daily 0
    await_event 'expired objects deleted'
    assert_equal "$(grep -o 'retention shortened\|expired objects deleted' "$archiver_log" | head -1)" 'retention shortened'
    stop_archiver
    raftkv-ctl archive status
}

raises_alert() { # COMMAND…, which is given an object
    start_cluster 1
    use_archive
    start_archiver --interval 10ms --scrub-interval 500ms
    archive_a_write
    await alert_is 0
    cp "$lost" intact
    "$@" "$lost"
    await alert_is 1
    run -70 raftkv-ctl archive status
    run -70 raftkv-ctl archive verify
    mv intact "$lost"
    ctl archive base
    await alert_is 0
    stop_archiver
    raftkv-ctl archive status
}

@test "a missing object raises the alert until it is back" { raises_alert rm; }

@test "an empty object raises the alert until it is back" { raises_alert truncate -s 0; }

# bats test_tags=full
@test "an altered object raises the alert until it is back" { raises_alert alter; }

@test "a loss is reported until it is accepted, which needs a base after it" {
    start_cluster 1
    use_archive
    start_archiver
    archive_a_write
    ctl put a 3
    stop_archiver
    rm "$lost"
    run -70 raftkv-ctl archive accept-loss
    assert_output --partial 'take a base first'
    run ctl archive base
    assert_output --partial 'base archived'
    ctl backup expected.db
    same_as_archived expected.db
    run -70 raftkv-ctl archive status
    data_objects >before
    run -0 raftkv-ctl archive accept-loss
    assert_output --partial 'now promises every moment from'
    assert_equal "$(data_objects)" "$(<before)"
    raftkv-ctl archive status
    start_archiver
    await alert_is 0
    stop_archiver
}

@test "a lifecycle rule that deletes the oldest objects is not taken for the retention" {
    start_cluster 1
    use_archive
    start_archiver
    await_version "$(ctl put a 1)"
    stop_archiver # so that no base is listed in part
    find archive -type f >oldest
    start_archiver --base-interval 200ms
    ctl put a 2
    await_verified
    await_verified
    stop_archiver
    xargs rm -f <oldest
    run -70 raftkv-ctl archive status
    assert_output --partial 'objects are missing'
    launch_archiver
    await_event 'archive incomplete'
    await alert_is 1
    stop_archiver 70
}

@test "a dead archiver fails --max-age, a copy of its archive does not report for it, and it is withdrawn" {
    start_cluster 1
    use_archive
    run -2 ctl archive base
    start_archiver
    stop_archiver
    raftkv-ctl archive status --max-age 1h
    run -8 raftkv-ctl archive status --max-age 1ms
    cp -r archive copy
    RAFTKV_ARCHIVE=copy start_archiver
    await_event 'archive relocated'
    stop_archiver
    archives_are 2
    run -2 ctl archive withdraw 12
    run -0 ctl archive withdraw
    await archives_are 1
}

@test "an archive of the last release is continued under one id, and loses nothing to the default retention" {
    build_release "$LAST_RELEASE"
    NODE_PROGRAM=$old_node start_cluster 1
    use_archive
    PATH=${old_node%/*}:$PATH launch_archiver --base-interval 200ms --keep 30d
    await_event 'replayed=yes'
    ctl put old 1
    stop_archiver
    data_objects >before
    upgrade_node node1
    wait_ready

    start_archiver --base-interval 200ms
    ctl put new 1
    await_verified
    stop_archiver
    archives_are 1
    archive_is '[.lines[].windows[]] | length == 1'
    assert_equal "$(data_objects | comm -13 - before)" ''
    ctl backup expected.db
    same_as_archived expected.db
    PATH=${old_node%/*}:$PATH same_as_archived expected.db
}
