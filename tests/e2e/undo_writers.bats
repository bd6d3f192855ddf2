#!/usr/bin/env bats
# raftkv-ctl history names the user who made each change.
# shellcheck disable=SC2154 # set by run

load helper
load etcd
load auth

setup() {
    cd "$BATS_TEST_TMPDIR" || return
    export PATH=$RAFTKV_BIN:$PATH RAFTKV_TIMEOUT=30s
}

start() {
    start_secure_cluster 1 --trailing-entries 150
    RAFTKV_ENDPOINTS=$(secure_endpoints)
    export RAFTKV_ENDPOINTS RAFTKV_TLS_CA=$CERTS/ca.crt RAFTKV_TOKEN
    raftkv-ctl put cfg/a anonymous
    run -0 --separate-stderr raftkv-ctl history --writers cfg/a
    assert_regex "$stderr" 'authentication is off'
    enable_auth node1
    RAFTKV_TOKEN=$ADMIN_TOKEN
    ann=$(make_user ann readwrite:cfg/)
    bob=$(make_user bob readwrite:cfg/)
}

writers() { raftkv-ctl history --writers "$@" | cut -f 3,4 | xargs; }

@test "an administrator sees the writers on a terminal or with --writers, and other output keeps its columns" {
    start
    RAFTKV_TOKEN=$ann raftkv-ctl put cfg/a one
    RAFTKV_TOKEN=$bob raftkv-ctl add cfg/n 1
    RAFTKV_TOKEN=$bob raftkv-ctl delete --prefix cfg/
    raftkv-ctl put cfg/a two
    assert_equal "$(writers cfg/a)" '- put ann put bob delete admin put'
    assert_equal "$(writers --prefix cfg/)" '- put ann put bob put bob delete admin put'
    assert_equal "$(raftkv-ctl history -o json --writers cfg/a | jq -r '.user // "none"' | xargs)" 'none ann bob admin'
    assert_equal "$(raftkv-ctl history -o json --writers --all | tail -n 1 | field .user)" admin
    assert_equal "$(raftkv-ctl history cfg/a | cut -f 3- | xargs)" 'put anonymous put one delete put two'
    run -0 timeout "$E2E_WAIT_SECONDS" script -qec 'raftkv-ctl history cfg/a' /dev/null </dev/null
    assert_output --partial $'Z\tann\tput\tone'
    RAFTKV_TOKEN=$ann run -0 timeout "$E2E_WAIT_SECONDS" script -qec 'raftkv-ctl history cfg/a' /dev/null </dev/null
    assert_output --partial $'Z\tput\tone'
    RAFTKV_TOKEN=$ann run -6 raftkv-ctl history --writers cfg/a
    assert_output --partial 'lacks the role admin'
    raftkv-ctl --yes user remove ann
    raftkv-ctl user add ann --token
    assert_equal "$(writers cfg/a)" '- put - put bob delete admin put'
}

# bats test_tags=full
@test "no change gets the wrong writer among concurrent ones, over many pages, or before the log begins" {
    start
    local user last jobs=()
    head -c 600000 /dev/urandom >large
    for user in ann bob; do
        for _ in {1..20}; do RAFTKV_TOKEN=${!user} raftkv-ctl put cfg/a "$user"; done >/dev/null 3>&- &
        jobs+=($!)
    done
    for user in ann bob ann bob ann bob; do RAFTKV_TOKEN=${!user} raftkv-ctl put cfg/large --file large; done
    for user in "${jobs[@]}"; do wait "$user"; done
    assert_equal "$(writers cfg/large)" 'ann put bob put ann put bob put ann put bob put'
    raftkv-ctl history --writers cfg/a | cut -f 3,5 >pairs
    run -1 grep -vP '^(-\t.*|(\w+)\t\2)$' pairs
    [ "$(grep -cv '^-' pairs)" -gt 20 ]
    last=$(raftkv-ctl put cfg/last x)
    raftkv-bench -w put --clients 4 --count 500 --keys 10 >bench.out
    log_compacted node1 "$last"
    RAFTKV_TOKEN=$bob raftkv-ctl delete cfg/large
    assert_equal "$(writers cfg/large)" '- put - put - put - put - put - put bob delete'
}
