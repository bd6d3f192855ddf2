#!/usr/bin/env bats
# One archiver across upgrades, restores, switches and moves, in a secured cluster, and under raftkv-etcd.
# shellcheck disable=SC2154,SC2119,SC2034 # shared with archive.bash; arguments are optional

load helper
load ctl_jobs
load etcd
load auth
load dropin
load mirror
load shard
load archive

await_bases() { await_archive "[.lines[] | select(.windows != [])] | length == $1"; }

@test "a line continues through an upgrade from format 2" {
    start_cluster 1 --data-format 2
    use_archive
    start_archiver
    ctl put old 1
    ctl upgrade --yes
    ctl put --ttl 1h new 2
    stop_archiver
    ctl backup expected.db
    same_as_archived expected.db
    assert_equal "$(raftkv-ctl archive log | cut -f 5 | xargs)" 'old new'
    start_archiver --base-interval 200ms
    await_verified
    archive_is '.lines | length == 1'
}

@test "a wiped cluster with the same id is not taken for the lost one, and its restore is archived" {
    local line time
    start_cluster 1
    use_archive
    put_many node1 key 1 20
    start_archiver
    line=$(raftkv-ctl -o json archive status | jq -r '.lines[0].line')
    kill_node node1
    time=$(moment)
    rm -r "$(data_dir_of node1)"
    restart_node node1
    await_bases 2
    run -2 raftkv-ctl archive get state.db
    assert_line --regexp "line $line .* has 20 keys"
    assert_line --regexp 'has 0 keys'
    run -9 raftkv-ctl archive get --at "$time" state.db
    assert_output --partial 'lies in a gap'

    raftkv-ctl archive get --line "${line:0:6}/1" state.db
    stop_node node1
    rm -r "$(data_dir_of node1)"
    raftkv-node restore --data-dir "$(data_dir_of node1)" state.db
    restart_node node1
    await_bases 3
    ctl put restored 1
    time=$(moment)
    stop_archiver
    run -0 raftkv-ctl archive get --at "$time" state.db
    assert_output --partial '21 keys'
}

@test "the archiver follows a switch to the standby" {
    local before after
    start_mirror
    use_archive
    archived_endpoints=$(site_urls b a)
    start_archiver
    at a put first 1
    before=$(moment)
    at ab mirror switch --yes
    await_bases 2
    await_event 'archiving ended'
    at b put second 2
    after=$(moment)
    stop_archiver
    run -0 raftkv-ctl archive get --at "$before" state.db
    assert_output --partial '1 keys'
    at b backup expected.db
    same_as_archived expected.db --at "$after"
}

@test "the shards of a store are archived, and a range without an owner is cut before its move" {
    local moved torn
    two_clusters
    use_archive
    archived_endpoints=$(site_urls a)
    start_archiver
    move b --start x
    await_bases 2
    at a put yam 3
    moved=$(moment)
    at a delete yam
    await_archive "all(.lines[]; .windows[0].until_ms > $(date +%s%3N))"
    run -2 raftkv-ctl archive get --at "$moved" state.db
    raftkv-ctl archive get --at "$moved" moved/
    assert_equal "$(jq -c '[.shards[].keys] | sort' moved/manifest.json)" '[1,2]'
    at a revert --all --from-archive "$moved"
    assert_equal "$(at a get yam)" 3
    at a diff --all --from-backup moved/

    crash_target
    torn=$(moment)
    revive b
    await at b put pear 2
    stop_archiver
    run -0 raftkv-ctl archive get --at "$torn" torn/
    assert_output --partial 'is cut earlier'
    at a diff --all --from-backup torn/
    raftkv-ctl archive get latest/
    at a diff --all --from-backup latest/
}

@test "in a secured cluster the archiver needs the role admin, and log names the user" {
    local token
    start_secure_cluster 1
    enable_auth
    token=$(make_user ann readwrite:cfg/ monitor)
    use_archive
    run -6 secure_ctl "$token" archive run
    archived_endpoints=$(secure_endpoints)
    RAFTKV_TOKEN=$ADMIN_TOKEN start_archiver --tls-ca "$CERTS/ca.crt"
    secure_ctl "$token" put cfg/a 1
    stop_archiver
    assert_equal "$(RAFTKV_TLS_CA=lost.crt raftkv-ctl archive log | cut -f 3-)" $'ann\tput\tcfg/a'
}

@test "under raftkv-etcd versions are revisions, and a fork by --force-new-cluster begins a line" {
    local revision key
    start_members 1
    stop_node m1
    cp -a "$(data_dir_of m1)" lagging
    restart_node m1
    use_archive
    start_archiver
    etcd_ctl lease grant 3600
    revision=$(etcd_ctl put a 1 -w json | jq .header.revision)
    etcd_ctl del a
    stop_archiver

    stop_node m1
    rm -r "$(data_dir_of m1)" && mv lagging "$(data_dir_of m1)"
    restart_node m1 --force-new-cluster
    wait_healthy m1
    for key in b c d e f g; do etcd_ctl put $key 1; done
    start_archiver
    await_event "line begun.*log differs"
    await_bases 2
    run -0 raftkv-ctl archive get --at "$revision" state.db
    assert_output --partial "1 keys at version $revision,"
    run -0 raftkv-ctl archive status
    assert_line --regexp '^  gap +from '
}
