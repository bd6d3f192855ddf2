# The revisions of raftkv-etcd across elections, restarts and snapshots. etcd_accept.bats compares those of
# single calls with etcd's.
# shellcheck disable=SC2030,SC2031,SC2154,SC2317
load helper
load etcd
load dropin

setup() { cd "$BATS_TEST_TMPDIR" || return; }

at() { etcd_ctl_at "$@"; }
revision_at() { at "$1" get any -w json "${@:2}" | field .header.revision; }
put_revision() { at "$1" put -w json "${@:2}" | field .header.revision; }
eventually() { wait_until "$E2E_WAIT_SECONDS" "$@"; }
all_keys() { at "$1" get --prefix '' -w json | jq -c '[.header.revision, .kvs]'; }
lease_of() { at "$1" lease grant "$2" | cut -d' ' -f2; }
is_gone() { [ -z "$(at "$1" get "$2")" ]; }

@test "a new cluster is at revision 1 on all members, until a key changes" {
    local name root=(--user root:secret)
    start_members 3
    at m1 lease keep-alive --once "$(lease_of m2 60)"
    at m1 del nothing
    at m1 user add root:secret
    at m1 auth enable
    for name in m1 m2 m3; do
        kill_node "$name"
        restart_node "$name"
        wait_healthy m1 m2 m3
    done
    for name in m1 m2 m3; do
        assert_equal "$(revision_at "$name" "${root[@]}")" 1
    done
    assert_equal "$(put_revision m2 a 1 "${root[@]}")" 2
    at m3 compact 2 --physical "${root[@]}"
    assert_equal "$(put_revision m1 a 2 "${root[@]}")" 3
}

restore() { # SNAPSHOT PROGRAM: starts a member with the name of that program
    prepare_member "$2"
    rm -rf "$(data_dir_of "$2")"
    ETCDCTL_API=3 etcdctl snapshot restore "$1" --name "$2" --data-dir "$(data_dir_of "$2")" \
        --initial-cluster "$(initial_cluster "$2")" --initial-advertise-peer-urls "$(peer_url_of "$2")"
    MEMBER_PROGRAM=$(PATH=$RAFTKV_BIN:$PATH command -v "$2") start_member "$2"
    wait_healthy "$2"
}

# Prints one transaction for each revision of the events that a watch has printed.
transactions() {
    jq -cs '[.[].result.events[]?] | group_by(.kv.mod_revision | tonumber)[] | {success: map(
        if .type == "DELETE" then {request_delete_range: {key: .kv.key}} else {request_put: (.kv | {key, value})} end)}'
}

@test "replaying a watch's events on a restored snapshot ends at the same revision, in etcd and in raftkv-etcd" {
    local from last name txn
    command -v etcd >/dev/null || skip "etcd is not installed"
    start_members 1
    at m1 put a 1
    at m1 put b 1
    at m1 lease grant 600
    at m1 snapshot save full.db
    from=$(revision_at m1)
    at m1 put a 2 --lease "$(lease_of m1 2)"
    at m1 del nothing
    kill_node m1
    restart_node m1
    wait_healthy m1
    printf '\nput c 1\ndel b\n\n\n' | at m1 txn
    printf 'value("c") = "other"\n\nput c 2\n\n\n' | at m1 txn
    eventually is_gone m1 a
    last=$(put_revision m1 end 1)
    assert_equal "$last" $((from + 4))
    member_get m1 /v3/watch -N -d "{\"create_request\":{\"key\":\"AA==\",\"range_end\":\"AA==\",\"start_revision\":$((from + 1))}}" \
        >events 3>&- 4>&- &
    eventually grep -q "\"mod_revision\":\"$last\"" events

    for name in etcd raftkv-etcd; do
        restore full.db "$name"
        assert_equal "$(revision_at "$name")" "$from"
        while read -r txn; do
            member_get "$name" /v3/kv/txn -d "$txn"
        done < <(transactions <events)
        assert_equal "$(all_keys "$name")" "$(all_keys m1)"
    done
    kill_node etcd
    stop_node m1
}

@test "a compaction can be watched from, and a restored snapshot repeats no id of a lease" {
    local ids
    start_members 1
    ids=$(lease_of m1 600)
    at m1 lease revoke "$ids"
    at m1 put a 1
    at m1 del a
    at m1 compact 3 --physical
    member_get m1 /v3/watch -N -d '{"create_request":{"key":"YQ==","start_revision":3}}' >events 3>&- 4>&- &
    eventually grep -q '"type":"DELETE"' events
    at m1 snapshot save full.db
    restore full.db raftkv-etcd
    ids+=$'\n'$(lease_of raftkv-etcd 600)
    sort -cu <<<"$ids"
}

@test "a secondary index is awaited at a follower that reads its own state" {
    local name
    start_members 2
    for name in m1 m2; do
        "$RAFTKV_BIN/raftkv-ctl" --endpoints "$(url_of "$name")" --consistency stale index create "by-$name" --all --path /a
    done
}
