# What raftkv-ctl does with a cluster of the last release that has an old data format.
# shellcheck disable=SC2154
load helper
load mirror
load shard

@test "the commands that an upgrade needs work in an old format, and the others get the cluster's error" {
    build_release "$LAST_RELEASE"
    NODE_PROGRAM=$old_node start_node node1 --data-format 2
    wait_ready
    ctl put k v
    run -0 ctl status
    assert_line --regexp '^format +2$'
    run -0 ctl doctor
    ctl backup "$BATS_TEST_TMPDIR/backup.db"
    run -4 ctl --if k=1 put k fenced
    assert_output --partial 'this needs data format 3'
    run -4 ctl upgrade
    assert_output --partial 'does not know data format 7'
    run -2 ctl upgrade --data-format 5
    run -0 ctl upgrade --data-format 6
    assert_line 'the cluster uses data format 6'
    assert_equal "$(ctl get k)" v
}

@test "an adoption is refused in format 3, which would ignore its stages" {
    build_release "$LAST_RELEASE"
    NODE_PROGRAM=$old_node start_site a 1 --data-format 3
    NODE_PROGRAM=$old_node start_site b 1 --data-format 3
    wait_ready a1 b1
    RAFTKV_BIN=${old_node%/*} move b --start m
    stop_node b1
    run -4 at a shard adopt --start m
    assert_output --partial 'needs a later data format'
}
