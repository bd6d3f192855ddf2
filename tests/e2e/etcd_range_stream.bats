# etcd's RangeStream, at a follower of raftkv-etcd with 64 MB of values. The client is etcd_range_stream.py.
# shellcheck disable=SC2030,SC2031,SC2154
load helper
load etcd
load dropin

setup_file() {
    export E2E_DIR=$BATS_FILE_TMPDIR PYTHONPATH=$BATS_FILE_TMPDIR
    protoc --python_out="$BATS_FILE_TMPDIR" -I "$BATS_TEST_DIRNAME" range_stream.proto
    start_members 2
    FOLLOWER=m1
    [ "$(member_metric m1 etcd_server_is_leader)" = 0 ] || FOLLOWER=m2
    export FOLLOWER
    check fill
}

check() { /usr/bin/python3 -B "$BATS_TEST_DIRNAME/etcd_range_stream.py" "$1" "$(etcd_address_of "$FOLLOWER")" "${@:2}"; }

@test "the chunks make up the result of a paged Range" {
    check same_as_pages
}

@test "a future revision, a missing key, another order and a filter are refused as in etcd" {
    check refusals
}

@test "writes during a stream do not show in it" {
    check one_revision
}

@test "clients that do not read take little memory, and can go on or cancel" {
    check slow_clients "$(pid_of "$FOLLOWER")"
}

@test "a stream fails if its revision is compacted before its end" {
    check compacted_meanwhile
}

@test "a stream needs the right to read its whole range, and ends with that right" {
    local token line
    unset E2E_DIR
    FOLLOWER=m1
    start_members 1
    check fill
    etcd_ctl user add root:secret
    etcd_ctl user add ann:secret
    etcd_ctl role add reader
    etcd_ctl role grant-permission reader read --prefix k/
    etcd_ctl user grant-role ann reader
    etcd_ctl auth enable
    token=$(member_get m1 /v3/auth/authenticate -d '{"name":"ann","password":"secret"}' | field .token)
    coproc check rights "$token"
    local client=$COPROC_PID
    read -r line <&"${COPROC[0]}"
    assert_equal "$line" reading
    etcd_ctl --user root:secret user revoke-role ann reader
    echo revoked >&"${COPROC[1]}"
    wait "$client"
}
