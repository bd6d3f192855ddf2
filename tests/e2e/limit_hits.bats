# A refusal because of a setting is logged and counted, and doctor names the setting as the member's program spells it.
# shellcheck disable=SC2154
load helper
load etcd
load dropin

reported() { # NODE LIMIT SETTING
    wait_until "$E2E_WAIT_SECONDS" grep -q "limit reached.*$2.*because of $3" "$(log_of "$1")"
    assert_equal "$(grep -c "limit reached.*$2" "$(log_of "$1")")" 1
    curl -sSf "$(url_of "$1")/metrics" | grep -q "^raftkv_limit_refusals_total{limit=\"$2\"} [1-9]"
    run ctl doctor
    assert_line --regexp "$1: has refused .* because of $3"
}

watches() { /usr/bin/python3 -B "$REPO/tests/e2e/etcd_watch.py" "$1" "$(etcd_address_of "$2")" "${@:3}"; }

@test "raftkv-node notes large values and foreign hosts, and has no setting for etcd's operations" {
    start_etcd_cluster 1 --max-value-size 1000
    run ! ctl put a "$(printf '%01001d' 0)"
    run ! ctl put a "$(printf '%01001d' 0)"
    reported node1 value_size --max-value-size
    assert_success
    assert_line --partial 'note: node1: has refused large values because of --max-value-size: 2 since its start'
    run ! curl -sSf -H 'Host: elsewhere.example' "$(url_of node1)/status"
    reported node1 host --allowed-hosts
    run ! etcd_ctl txn < <(echo && seq -f 'put %g v' 129 && echo && echo)
    assert_output --partial 'too many operations'
    run ! grep txn_ops "$(log_of node1)"
}

@test "raftkv-etcd names its own flags" {
    start_members 1 --max-request-bytes=2000 --max-txn-ops=2
    run ! etcd_ctl put a "$(printf '%03000d' 0)"
    reported m1 request_size --max-request-bytes
    run ! etcd_ctl txn < <(echo && seq -f 'put %g v' 3 && echo && echo)
    reported m1 txn_ops --max-txn-ops
    assert_success
}

@test "doctor fails while watches find no connection" {
    start_etcd_cluster 1 --max-connections 16
    watches crowded node1
    reported node1 lasting_calls --max-connections
    assert_failure
}

@test "raftkv-etcd blames the limit on open files for its connections" {
    printf '#!/bin/sh\nulimit -n 128\nexec "%s" "$@"\n' "$MEMBER_PROGRAM" >"$BATS_TEST_TMPDIR/few"
    chmod +x "$BATS_TEST_TMPDIR/few"
    MEMBER_PROGRAM=$BATS_TEST_TMPDIR/few start_members 1
    watches crowded m1
    reported m1 lasting_calls 'the limit on open files'
}

# bats test_tags=long
@test "memory bounds the watches of raftkv-etcd" {
    RAFTKV_MEMORY_LIMIT=256MiB start_members 1
    watches without_memory m1
    reported m1 watch_memory RAFTKV_MEMORY_LIMIT
    assert_failure
}
