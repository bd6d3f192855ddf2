# What DESIGN.md promises to users of earlier releases: their data opens, their scripts go on, and an upgrade stops nobody.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154,SC2317
load helper
load cluster

compat=$BATS_TEST_DIRNAME/../compat

@test "data directories of earlier releases open whole" {
    /usr/bin/python3 "$compat/check_data.py" "$RAFTKV_BIN"
}

@test "commands, options, routes, fields, metrics and exit codes of earlier releases are there" {
    /usr/bin/python3 "$compat/surface.py" "$RAFTKV_BIN"
}

start_release() { # COMMIT
    local old status=0
    old=$("$compat/release.sh" "$1" "$BATS_TEST_DIRNAME/../../build/releases") || status=$?
    [ "$status" -ne 3 ] || skip "this clone does not have $1"
    [ "$status" -eq 0 ]
    NODE_PROGRAM=$old/raftkv-node start_cluster 3
}

upgrade_node() { # NAME
    stop_node "$1"
    sed -zi "1s|.*|$RAFTKV_BIN/raftkv-node|" "$(node_dir "$1")/command"
    restart_node "$1"
    wait_ready "$1"
}

# Replaced one by one under load: no write fails, and what clients saw was linearizable.
upgrade_from() { # COMMIT
    local name check
    start_release "$1"
    begin_load -s
    "$RAFTKV_BIN/raftkv-check" run --endpoints "$(endpoints)" --faults none --rate 300 --clients 4 --time 12s \
        >"$BATS_TEST_TMPDIR/verdict" 2>&1 3>&- &
    check=$!
    for name in node1 node2 node3; do
        await_acks 300
        upgrade_node "$name"
        await_acks 300
    done
    wait "$check" || fail_with "$(<"$BATS_TEST_TMPDIR/verdict")"
    end_load
    [[ $load_line == *" unknown=0 failed=0 "* ]] || fail_with "$load_line"
    verify_load
    same_everywhere
}

@test "a rolling upgrade from 727ee6e, the last release, under load" {
    upgrade_from 727ee6e
}

# bats test_tags=long
@test "a rolling upgrade from c87eca1 under load" {
    upgrade_from c87eca1
}

@test "the live page shows members of c87eca1" {
    start_release c87eca1
    upgrade_node node1
    visit upgrade node1
}
