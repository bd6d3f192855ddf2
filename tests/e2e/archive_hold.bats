#!/usr/bin/env bats
# What the cluster does for an archiver that has stopped.
# shellcheck disable=SC2154,SC2119 # shared with archive.bash; arguments are optional

load helper
load cluster
load ctl_jobs
load archive
load disk

all_know() { # NUMBER_OF_ARCHIVES
    local name
    for name in $(running_nodes); do [ "$(metric_of "$name" raftkv_archives)" = "$1" ] || return; done
}

# Writes far more than the trailing entries, and waits until every member has compacted its log beyond the index.
compact_beyond() { # INDEX
    local name
    put_many "$(leader)" key 1 200
    for name in $(running_nodes); do log_compacted "$name" "$1"; done
}

@test "a stopped archiver continues its line after a compaction and the loss of the leader" {
    local time lead
    start_cluster 3 --trailing-entries 10
    use_archive
    start_archiver
    put_many node1 early 1 100
    await_version "$(ctl put key archived)"
    stop_archiver
    await all_know 1
    ctl put key missed
    time=$(moment)
    ctl backup expected.db
    compact_beyond 50
    lead=$(leader)
    kill_node "$lead"
    await other_leads "$lead"

    start_archiver
    await_version "$(ctl put key later)"
    stop_archiver
    archive_is '[.lines[].windows[]] | length == 1'
    same_as_archived expected.db --at "$time"
}

@test "after a withdrawal no member holds the log, so a new line begins after a gap" {
    local id before within
    start_cluster 3 --trailing-entries 10
    use_archive
    start_archiver
    ctl put key archived
    before=$(moment)
    ctl backup expected.db
    stop_archiver
    await all_know 1
    id=$(ask node1 /archives | field '.archives[0].id')
    curl -fsS -o /dev/null "$(url_of node1)/log?archive=$id&trouble=3"
    await all_know 0
    ctl put key missed
    within=$(moment)
    compact_beyond "$(last_index "$(leader)")"

    start_archiver
    await_event 'line begun.*no longer has entry'
    await_archive '[.lines[].windows | length] == [1, 1]'
    await all_know 1
    stop_archiver 9
    run -9 raftkv-ctl archive status
    assert_line --regexp '^  gap +from '
    run -9 raftkv-ctl archive get --at "$within" state.db
    assert_output --partial 'lies in a gap'
    run -9 raftkv-ctl archive log --from "$within"
    assert_output --partial 'the archive has a gap between the versions'
    same_as_archived expected.db --at "$before"
}

# bats test_tags=long
@test "a member holds up to 1 GiB of log for a stopped archiver" {
    local held
    start_cluster 1 --trailing-entries 10
    use_archive
    start_archiver
    stop_archiver
    held=$(last_index node1)
    write_mib node1 950
    flushed node1
    run ! log_begins_behind node1 $((held + 1))
    write_mib node1 150
    log_compacted node1 $((held + 1000))
    await grep -q 'archive hold ended' "$(log_of node1)"
    start_archiver
    await_event 'line begun.*no longer has entry'
}

@test "under --expect-archive doctor names a stopped archiver until it runs again" {
    start_cluster 1 --expect-archive 1s
    use_archive
    start_archiver
    await_version "$(ctl put key 1)"
    stop_archiver
    await problem_named node1 'is behind by'
    run -4 ctl doctor
    assert_line --regexp '^cluster: the archive [0-9a-f]{16} is behind by .* its archiver was last heard'
    start_archiver
    await ctl doctor
}

# bats test_tags=full
@test "revert tells the log of a former directory from the cluster's after a compaction" {
    local version
    start_cluster 1 --trailing-entries 10
    use_archive
    cp -a "$(data_dir_of node1)" earlier
    start_archiver
    version=$(ctl put lost 1)
    stop_archiver
    put_back node1 earlier
    restart_node node1
    wait_ready
    compact_beyond 50
    run -2 ctl revert lost --yes --from-archive "$version"
    assert_output --partial 'which the cluster has not continued'
}
