# What still works on a full disk, and what one full member costs the others.
# shellcheck disable=SC2154
load helper
load api
load cluster
load etcd
load dropin
load disk
load mirror

own_disk() { # NAME MIB
    [ "$(id -u)" -eq 0 ] || skip "needs root, for a small file system"
    mkdir -p "$BATS_TEST_TMPDIR/disks/$1"
    mount -t tmpfs -o "size=$2m" raftkv "$BATS_TEST_TMPDIR/disks/$1" || skip "no file system can be mounted here"
}

teardown() {
    end_test
    [ ! -d "$BATS_TEST_TMPDIR/disks" ] || umount "$BATS_TEST_TMPDIR"/disks/*
}

members_on_own_disks() { # MIB NAME…
    local name list
    for name in "${@:2}"; do
        own_disk "$name" "$1"
    done
    list=$(initial_cluster "${@:2}")
    for name in "${@:2}"; do
        start_member "$name" --initial-cluster "$list" --data-dir "$BATS_TEST_TMPDIR/disks/$name/data" \
            --bcrypt-cost 4 --election-timeout 2000
    done
    wait_healthy "${@:2}"
}

has_small_wal() { [ -z "$(find "$BATS_TEST_TMPDIR/disks/$1" -name 'kv.*-wal' -size +1M)" ]; }

space_returned() { # NAME
    flushed --to-wal "$1"
    wait_until "$E2E_WAIT_SECONDS" has_small_wal "$1"
}

# Another program takes the rest of the disk.
leave_free() { # NAME MIB
    local small=$BATS_TEST_TMPDIR/disks/$1 excess
    excess=$(($(df -k --output=avail "$small" | tail -n 1) - $2 * 1024))
    ((excess <= 0)) || fallocate -l "${excess}K" "$(mktemp -p "$small" other.XXXX)"
}

is_full() { # NAME MIB
    leave_free "$@" && grep -q 'disk nearly full' "$(log_of "$1")"
}

# A member may have logged that it is full during a flush already, and may have freed space since.
refuses_puts() { # CLIENT NAME…
    local name
    for name in "${@:2}"; do
        leave_free "$name" 4 || return
    done
    ! "$1" put k v
}

# The values are random, so that they take their size on disk.
rows() { # PREFIX COUNT VALUE_BYTES
    seq -f "$1%06g" "$2" | jq -Rc --rawfile value <(head -c "$3" /dev/urandom | base64 -w0) '{key: ., value_base64: $value}'
}

load_keys() { rows "$@" | ctl load - >/dev/null; }

as_root() { etcd_ctl --user root:secret "$@"; }

enable_authentication() {
    etcd_ctl user add root:secret
    etcd_ctl user grant-role root root
    etcd_ctl auth enable
}

no_flush_failed() {
    local name
    for name; do
        run -1 grep 'flush failed' "$(log_of "$name")"
    done
}

@test "three members with 4 MiB free serve logins, backups, leases and deletes, and then writes again" {
    local name lease revision
    members_on_own_disks 200 m1 m2 m3
    load_keys large/ 300 100000
    load_keys small/ 2000 10
    lease=$(etcd_ctl lease grant 600 | cut -d' ' -f2)
    etcd_ctl put held v --lease "$lease"
    enable_authentication
    for name in m1 m2 m3; do
        BARRIER_USER=root:secret space_returned "$name"
    done
    for name in m1 m2 m3; do
        wait_until "$E2E_WAIT_SECONDS" is_full "$name" 4
    done
    wait_until "$E2E_WAIT_SECONDS" refuses_puts as_root m1 m2 m3
    run -1 as_root put k v
    assert_output --partial 'database space exceeded'
    as_root get small/000001
    etcd_ctl_at m1 --user root:secret snapshot save "$BATS_TEST_TMPDIR/saved.db"
    as_root lease keep-alive --once "$lease"
    as_root lease revoke "$lease"
    run -0 as_root del --prefix small/
    assert_output 2000
    revision=$(as_root del --prefix large/ -w json | field .header.revision)
    as_root compact "$revision"
    as_root alarm disarm
    wait_until "$E2E_WAIT_SECONDS" as_root put k v
    run -1 etcd_ctl_at m1 --user root:secret defrag
    assert_output --partial 'writes depend on the free pages'
    wait_until "$E2E_WAIT_SECONDS" is_healthy m1
    no_flush_failed m1 m2 m3
}

@test "after a restart with 4 MiB free and no ballast, many logins leave the space for deletes" {
    members_on_own_disks 120 m1
    load_keys large/ 100 100000
    load_keys small/ 1000 10
    load_keys wide/ 3000 400
    enable_authentication
    BARRIER_USER=root:secret space_returned m1
    as_root defrag
    kill_node m1
    rm "$BATS_TEST_TMPDIR/disks/m1/data/raftkv/raftkv.ballast"
    leave_free m1 4
    restart_node m1
    wait_until "$E2E_WAIT_SECONDS" as_root get small/000001
    leave_free m1 4
    curl -s -d '{"name":"root","password":"secret"}' "$(client_url_of m1)/v3/auth/authenticate?[1-600]" |
        jq -se 'map(select(.token)) | length == 600'
    leave_free m1 4
    run -0 as_root del --prefix small/
    assert_output 1000
    as_root auth disable
    leave_free m1 4
    run -0 --separate-stderr ctl delete --prefix wide/
    assert_output 3000
    grep 'delete refused' "$(log_of m1)"
    no_flush_failed m1
}

@test "a large range is charged by its rows, and one that does not fit can be deleted in parts" {
    members_on_own_disks 200 m1
    load_keys large/ 200 100000
    load_keys a/ 12000 10
    load_keys b/ 24000 400
    space_returned m1
    wait_until "$E2E_WAIT_SECONDS" is_full m1 4
    wait_until "$E2E_WAIT_SECONDS" refuses_puts etcd_ctl m1
    ctl backup "$BATS_TEST_TMPDIR/backup.db"
    run -0 etcd_ctl del --prefix a/
    assert_output 12000
    leave_free m1 12
    run -1 etcd_ctl del --prefix b/
    assert_output --partial 'code = ResourceExhausted desc = etcdserver: mvcc: database space exceeded'
    grep 'delete refused.*narrower ranges' "$(log_of m1)"
    for end in $(seq -f %06g 3001 3000 24001); do
        run -0 etcd_ctl del b/ "b/$end"
        assert_output 3000
    done
    no_flush_failed m1
}

# bats test_tags=full
@test "a full follower costs the others neither history nor a large delete, and comes back with space" {
    local name full revision
    members_on_own_disks 200 m1 m2 m3
    load_keys dir/ 11000 400
    for name in m1 m2 m3; do
        [ "$(member_metric "$name" etcd_server_is_leader)" = 1 ] || full=$name
    done
    revision=$(etcd_ctl put k old -w json | field .header.revision)
    etcd_ctl put k new
    space_returned "$full"
    wait_until "$E2E_WAIT_SECONDS" is_full "$full" 1
    is_known() { etcd_ctl alarm list | grep NOSPACE; }
    wait_until "$E2E_WAIT_SECONDS" is_known
    for name in m1 m2 m3; do
        [ "$name" = "$full" ] || break
    done
    is_healthy "$name"
    run -0 etcd_ctl_at "$name" del --prefix dir/
    assert_output 11000
    run -0 etcd_ctl_at "$name" get k --rev "$revision" --print-value-only
    assert_output old
    rm "$BATS_TEST_TMPDIR/disks/$full"/other.*
    is_emptied() { [ -z "$(etcd_ctl_at "$full" get --prefix dir/ --limit 1 --consistency s)" ]; }
    wait_until "$E2E_WAIT_SECONDS" is_emptied
    no_flush_failed m1 m2 m3
}

# bats test_tags=full
@test "a snapshot sorts more names than a full disk could hold" {
    members_on_own_disks 200 m1
    load_keys "$(printf %04000d 0)" 2300 1
    space_returned m1
    wait_until "$E2E_WAIT_SECONDS" is_full m1 1
    leave_free m1 1
    etcd_ctl snapshot save "$BATS_TEST_TMPDIR/saved.db"
}

# ---- shards and mirrors

site_on_own_disk() { # SITE
    own_disk "${1}1" 200
    start_site "$1" 1 --data-dir "$BATS_TEST_TMPDIR/disks/${1}1/data"
    wait_ready "${1}1"
}

load_at() { # SITE PREFIX COUNT VALUE_BYTES
    rows "${@:2}" | at "$1" load - >/dev/null
}

fill_node() { # NAME MIB
    flushed --to-wal "$1"
    wait_until "$E2E_WAIT_SECONDS" is_full "$@"
}

standby_has() { mirror_is b ".version >= $1"; }

@test "a full shard gets its space back by moving a range away" {
    site_on_own_disk a
    start_site b 1
    wait_ready b1
    load_at a m/large/ 300 100000
    load_at a m/small/ 3000 10
    at a put m/held v --ttl 1h
    fill_node a1 4
    at a shard move --start m --to "$(site_urls b)" --yes --wait "${E2E_WAIT_SECONDS}s"
    wait_until "$E2E_WAIT_SECONDS" at a put k v
    is_purged() { ask a1 /shards | jq -e '.move.state == "idle"'; }
    wait_until "$E2E_WAIT_SECONDS" is_purged
    no_flush_failed a1
}

@test "the deletes of a primary empty its full standby" {
    start_site a 1
    site_on_own_disk b
    wait_ready a1
    at a mirror start --to "$(site_urls b)" --wait "${E2E_WAIT_SECONDS}s"
    load_at a large/ 300 100000
    load_at a small/ 9000 10
    wait_until "$E2E_WAIT_SECONDS" standby_has "$(at a put k 1)"
    fill_node b1 8
    at a put k 2
    at a delete --prefix small/
    at a delete --prefix large/
    wait_until "$E2E_WAIT_SECONDS" standby_has "$(at a put k 3)"
    wait_until "$E2E_WAIT_SECONDS" standby_has "$(at a put k 4)"
    no_flush_failed b1
}

# bats test_tags=full
@test "a burst of inserts that each split a block is admitted only as far as it can be flushed" {
    members_on_own_disks 1000 m1
    load_keys k 540000 390
    etcd_ctl --command-timeout 120s compact --physical "$(etcd_ctl put k v -w json | field .header.revision)"
    etcd_ctl --command-timeout 120s defrag
    wait_until "$E2E_WAIT_SECONDS" is_full m1 10 # the log gives up its tail
    has_short_log() { (($(du -cm "$BATS_TEST_TMPDIR"/disks/m1/data/raftkv/raft.db* | tail -n 1 | cut -f 1) < 50)); }
    wait_until "$E2E_WAIT_SECONDS" has_short_log
    rm "$BATS_TEST_TMPDIR"/disks/m1/other.*
    leave_free m1 430
    wait_until "$E2E_WAIT_SECONDS" etcd_ctl put k v
    seq -f "{\"key\":\"k%06gx\",\"value\":\"$(printf %0390d 0)\"}" 1 18 540000 | shuf | ctl --timeout 60s load -
    space_returned m1
    etcd_ctl put k v
    no_flush_failed m1
}
