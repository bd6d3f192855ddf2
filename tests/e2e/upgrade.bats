# What DESIGN.md promises to users of earlier releases: their data opens, their scripts go on, and an upgrade stops nobody.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154,SC2317
load helper
load cluster
load api
load disk

compat=$BATS_TEST_DIRNAME/../compat

@test "data directories of earlier releases open whole" {
    /usr/bin/python3 "$compat/check_data.py" "$RAFTKV_BIN"
}

@test "commands, options, routes, fields, metrics and exit codes of earlier releases are there" {
    /usr/bin/python3 "$compat/surface.py" "$RAFTKV_BIN"
}

# Replaced one by one under load: no write fails, and what clients saw was linearizable.
# Then the cluster is switched to the latest format, still under load.
@test "a rolling upgrade from 0.5.0, the last release, under load" {
    local name check
    build_release "$LAST_RELEASE"
    NODE_PROGRAM=$old_node start_cluster 3
    ctl put old 1
    begin_load -s
    "$RAFTKV_BIN/raftkv-check" run --endpoints "$(endpoints)" --faults none --rate 300 --clients 4 --time 12s \
        >"$BATS_TEST_TMPDIR/verdict" 2>&1 3>&- &
    check=$!
    for name in node1 node2 node3; do
        await_acks 300
        upgrade_node "$name"
        await_acks 300
    done
    http GET node1 /status
    holds '.format == 6'
    ctl upgrade | grep 'format 7'
    await_acks 300
    http POST node2 '/kv/old?add=1'
    holds '.value == "2" and .writes == 2 and .created < .version'
    wait "$check" || fail_with "$(<"$BATS_TEST_TMPDIR/verdict")"
    end_load
    [[ $load_line == *" unknown=0 failed=0 "* ]] || fail_with "$load_line"
    verify_load
    same_everywhere
}

@test "raftkv-check run rehearses the upgrade from the last release" {
    build_release "$LAST_RELEASE"
    run -0 "$RAFTKV_BIN/raftkv-check" run --upgrade-from "$old_node" --time 3s --faults kill --workload txn --rate 100 \
        --report "$BATS_TEST_TMPDIR/report"
    assert_line --regexp '^upgrade +the cluster was in data format 7 from '
    assert_line --regexp '^restarts +3 nodes began with .* in data format 6,'
    for log in "$BATS_TEST_TMPDIR"/report/node?.log; do
        assert_equal "$(grep -o ' started .* version=[0-9.]*' "$log" | sed 's/.*=//' | uniq | xargs)" '0.5.0 0.6.0'
    done
}

@test "raftkv-check run refuses an upgrade to a program that lacks the former one's format" {
    local program=$BATS_TEST_TMPDIR/node
    printf '%s\n' '#!/bin/bash' '[[ $* != *--data-format=7* ]] || exit 2' 'exec "$RAFTKV_BIN/raftkv-node" "$@"' >"$program"
    chmod +x "$program"
    run -2 "$RAFTKV_BIN/raftkv-check" run --upgrade-from "$RAFTKV_BIN/raftkv-node" --node-program "$program"
    assert_output --partial 'is of a later release'
}

@test "a node of the last release founds a cluster with ours, and joins one" {
    local list
    build_release "$LAST_RELEASE"
    prepare_node node1
    prepare_node node2
    list=node1=$(url_of node1),node2=$(url_of node2)
    start_node node1 --cluster "$list"
    NODE_PROGRAM=$old_node start_node node2 --cluster "$list"
    wait_ready node1 node2
    ctl put a 1
    applied node1
    [ "$(metric_of node1 raftkv_data_format)" = 6 ]
    http GET node1 '/kv/a?at=now'
    replied 200
    # The last release takes no duration with a fraction, with days or with two units.
    local former=("$RAFTKV_BIN/raftkv-ctl" --endpoints "$(url_of node2)" --timeout 0.5m)
    "${former[@]}" put --ttl 1h30m leased 1
    "${former[@]}" txn - <<<'{"then":[{"op":"put","key":"leased","value":"2","ttl":"2d"}]}'

    start_node alone --data-format 6
    wait_ready alone
    put alone b 2
    NODE_PROGRAM=$old_node start_standby late
    post alone /members "{\"name\":\"late\",\"url\":\"$(url_of late)\"}"
    replied 200
    same_everywhere alone late
}

@test "the members go back to the last release one by one, with their data" {
    local name
    build_release "$LAST_RELEASE"
    start_cluster 3 --data-format 6
    put_many node1 a/ 1 100
    flushed
    for name in node1 node2 node3; do
        ctl put "before/$name" 1
        stop_node "$name"
        sed -zi "1s|.*|$old_node|" "$(node_dir "$name")/command"
        restart_node "$name"
        wait_ready
        http GET "$name" "/kv/before/$name"
        holds '.value == "1"'
    done
    http GET node1 /kv/a/000100
    holds '.value == "value-100"'
    same_everywhere
}

@test "a cluster refuses a node that cannot read its format" {
    build_release "$LAST_RELEASE"
    start_cluster 1
    ctl put a 1
    NODE_PROGRAM=$old_node start_standby late
    post node1 /members "{\"name\":\"late\",\"url\":\"$(url_of late)\"}"
    refused 409 conflict not_applied
    holds '.error.message | contains("runs an earlier release")'
}

@test "the switch to format 7 needs every member, and a snapshot then carries leases and history" {
    local away lease version
    start_cluster 3 --data-format 6 --trailing-entries 0
    away=$(followers | head -n 1)
    stop_node "$away"
    post "$(leader)" '/upgrade?format=7' '{}'
    refused 409 conflict not_applied
    holds '.error.message | contains($name + " does not answer")' --arg name "$away"
    restart_node "$away"
    wait_ready "$away"
    ctl upgrade
    stop_node "$away"
    http PUT "$(leader)" '/kv/leased?ttl=1h' -d 1
    lease=$(the .lease) version=$(the .version)
    http PUT "$(leader)" "/kv/leased?lease=$lease" -d 2
    put_many "$(leader)" a/ 1 300
    log_compacted "$(leader)" 100
    restart_node "$away"
    same_everywhere
    grep -q 'snapshot installed' "$(log_of "$away")"
    http GET "$away" "/kv/leased?at=$version&consistency=stale"
    holds '.value == "1" and .lease == $lease' --arg lease "$lease"
    post "$away" /upgrade '{}'
    holds '.format == 7'
}
