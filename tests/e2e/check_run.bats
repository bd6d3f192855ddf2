# raftkv-check run: short runs on real nodes, what is found and what is refused.
# shellcheck disable=SC2030,SC2031,SC2154
load helper

setup() {
    export TMPDIR=$BATS_TEST_TMPDIR/tmp
    mkdir -p "$TMPDIR"
    cd "$BATS_TEST_TMPDIR" || return
}

check() {
    "$RAFTKV_BIN/raftkv-check" "$@"
}

# For runs that must find nothing. Those that must find a violation keep the default rate.
paced_run() {
    check run --rate "$run_rate" "$@"
}

# Nodes of this test's runs that are alive: their data lies in $TMPDIR or in the report.
nodes_left() {
    pgrep -fc "raftkv-node .*$BATS_TEST_TMPDIR" || true
}

nodes_run() {
    [ "$(nodes_left)" -ge 3 ]
}

no_node_runs() {
    [ "$(nodes_left)" -eq 0 ]
}

nothing_left() {
    [ "$(nodes_left)" -eq 0 ] || fail_with "nodes are left: $(pgrep -fa "raftkv-node .*$BATS_TEST_TMPDIR")"
    local left
    left=$(find "$TMPDIR" -name 'raftkv-run-*')
    [ -z "$left" ] || fail_with "left: $left"
}

@test "run: kill and pause, a register; the report is kept" {
    run paced_run --time 6s --seed 11 --faults kill,pause --report "$PWD/report" --json figures.json
    assert_success
    assert_line --regexp '^seed 11: workload register, 3 nodes, 10 clients, 10 keys, faults: kill pause'
    assert_line --regexp '^operations +[0-9]+ succeeded, '
    assert_line --regexp '^availability +[0-9.]+ %'
    assert_line --regexp '^history +linearizable: [0-9]+ operations; [0-9]+ keys? checked '
    assert_line --regexp '^replicas +3 have identical data at index [0-9]+'
    assert_line --regexp '^result +ok$'
    jq -e '.result == "ok" and .seed == 11 and .done > 0 and (.faults | length > 0) and (.seconds | length >= 6)' \
        figures.json
    cmp figures.json report/report.json
    jq -es 'length > 0 and (map(.time) | . == sort) and all(.type | IN("invoke", "ok", "fail", "info"))' \
        report/history.jsonl >/dev/null
    check history report/history.jsonl
    [ -s report/node1.log ]
    [ -s report/node3.log ]
    [ -d report/node2.raftkv ]
    grep -q '</html>' report/report.html
    grep -q 'The client history is linearizable' report/report.html
    run ! grep -qE 'src=|href=|<script|https?:' report/report.html
    HOME=$BATS_TEST_TMPDIR run /usr/bin/python3 -B "$REPO/tests/e2e/run_page.py" "$PWD/report/report.html"
    assert_success
    assert_line 'result: ok'
    assert_line 'Answers, leaders and faults: in the chart'
    assert_line 'a leader for each term: True'
    assert_line 'bands as faults: True'
    assert_line 'in order of time: True'
    assert_line 'named: True'
    assert_line 'complaints: 0'
    nothing_left
}

# bats test_tags=long
@test "run: a leader with a slow disk is named and replaced, and the reports say so" {
    run check run --faults slow-disk-leader --rate 200 --report report
    assert_success
    assert_line --regexp '^  slow-disk-leader .* named after [0-9.]+ s \(member_disk_slow\)$'
    jq -e '.faults[0] | .culprit.named and .new_leader_ms > 0 and .writes.p99_ms >= 400 and
        .writes_before.median_ms < 400 and .writes_at_end.median_ms < 400' report/report.json
    grep -q 'culprit: named after' report/report.html
    nothing_left
}

@test "run: the nodes start in the data format that is asked for" {
    for format in 6 7; do
        paced_run --nodes 1 --time 1s --data-format "$format" --report "$format"
        run check data "$format/node1.raftkv"
        assert_output --partial "; format $format,"
    done
}

# bats test_tags=long
@test "run: a cluster of the last release in format 5 or 6 is upgraded under kills" {
    local format
    build_release "$LAST_RELEASE"
    for format in 5 6; do
        run -0 check run --upgrade-from "$old_node" --data-format "$format" --time 4s --faults kill --workload txn --rate 100
        assert_line --regexp "^restarts +3 nodes began with .* in data format $format,"
        assert_line --regexp '^upgrade +the cluster was in data format 7 from '
    done
}

@test "run: locks and watches across the upgrade and a killed node; a history that was tampered with is found" {
    run check run --time 6s --seed 21 --faults kill --workload lock --upgrade --rate 300 --report "$PWD/report"
    assert_success
    assert_line --regexp '^upgrade +the cluster was in data format 7 from '
    assert_line --regexp '^history +consistent: [0-9]+ records; transactions [1-9][0-9]*, locks [1-9].* events [1-9]'
    run check history --json - report/history.jsonl
    assert_success
    jq -e '.format == "versioned" and .result == "consistent" and .complete' <<<"$output"
    jq -c 'if .record == "events" and .reply.initial != true then .reply.events = [] else . end' \
        report/history.jsonl >deaf.jsonl
    run check history deaf.jsonl
    assert_failure 9
    assert_line --regexp '^an event was missed: watcher "[0-9.]+" was told to continue at '
    assert_line --regexp '^    line [0-9]+ +watch of "'
    run check history --html page.html deaf.jsonl
    assert_failure 2
    assert_output --partial '--html does not apply to versioned records'
    nothing_left
}

# bats test_tags=long
@test "run: transactions and watches under partitions and pauses" {
    local workload
    for workload in txn watch; do
        run check run --time 8s --seed 22 --faults partition,pause,kill --workload "$workload"
        assert_success
        assert_line --regexp '^history +consistent: .* events [1-9]'
    done
    nothing_left
}

@test "run: partitions and a lossy network, appends" {
    run paced_run --time 6s --seed 12 --faults partition+lossy,transfer --workload append
    assert_success
    assert_line --regexp '^end check +[0-9]+ acknowledged, 0 lost or duplicated'
    assert_line --regexp '^links +[0-9]+ connections'
    assert_line --regexp '^result +ok$'
    nothing_left
}

@test "run: a way to cut the links can be asked for by name; on a terminal a line tells how it goes" {
    run script -qec "$RAFTKV_BIN/raftkv-check run --rate $run_rate --time 7s --seed 16 --faults partition-leader,partition-ring --workload set" /dev/null
    assert_success
    output=$(tr -s '\r' '\n' <<<"$output")
    mapfile -t lines <<<"$output"
    assert_line --regexp '^[0-9.]+ of 7 s, [0-9]+ operations, [0-9]+/s, [0-9]+ unknown, node[1-3] leads term [0-9]+, partition-(leader|ring)'
    assert_line --regexp '^ .* partition-leader .*isolated: node[1-3] \(leader\)$'
    assert_line --regexp '^ .* partition-ring .*ring: node[1-3] node[1-3] node[1-3]$'
    assert_line --regexp '^result +ok$'
    nothing_left
}

@test "run: members change and all nodes are killed, a set" {
    run paced_run --time 8s --seed 13 --faults membership,kill-all --workload set --clients 5
    assert_success
    assert_line --regexp '^ .* membership .*(add|remove) node'
    assert_line --regexp '^end check +[0-9]+ acknowledged, 0 lost or duplicated'
    nothing_left
}

@test "run: leaders are killed and handed over, batches" {
    run paced_run --time 6s --seed 15 --faults kill,partition,transfer --workload batch --report "$PWD/report"
    assert_success
    assert_line --regexp '^history +linearizable: [0-9]+ operations; [0-9]+ key groups? checked against the log order'
    assert_line --regexp '^result +ok$'
    jq -es '(map(select(.op == "batch" and .type == "ok")) | length > 20) and
        (map(select(.op == "batch" and .type == "invoke")) | all(.ops | length == 5)) and
        (map(select(.op == "scan" and .type == "ok")) | all(.items | length == 0 or length == 5))' \
        report/history.jsonl >/dev/null
    nothing_left
}

@test "run: disks and clocks fail where nodes make it so, banks" {
    run paced_run --time 6s --seed 14 --faults disk-stall,disk-error,clock-jump --workload bank
    assert_success
    assert_line --regexp '"kind":"'
    refute_line --partial 'enable-faults'
    nothing_left
}

@test "run: stale reads are no linearizable ones, and are found" {
    local seed
    for seed in 1 2 3; do
        run check run --time 6s --seed $seed --faults pause,partition --consistency stale --report "$PWD/stale-$seed"
        [ "$status" -ne 9 ] || break
    done
    assert_failure 9
    # The words that follow depend on which read is met first.
    assert_line --regexp '^result +VIOLATED: the client history is not linearizable: '
    assert_line --regexp '^history +not linearizable: '
    assert_line "To repeat this schedule of faults, use --seed $seed"
    grep -q 'history --html history.html history.jsonl' "stale-$seed/report.html"
    run check history "stale-$seed/history.jsonl"
    assert_failure 9
    jq -e '.result == "violated" and (.why | contains("linearizable"))' "stale-$seed/report.json"
    [ "$(nodes_left)" -eq 0 ]
}

@test "run: a node that loses what it acknowledged is found" {
    # A program that starts the node on an emptied data directory each time but the first.
    cat >forgetful <<END
#!/usr/bin/env bash
[ "\$1" = --help ] && exec "$NODE_PROGRAM" --help
dir=\$(sed 's/.*--data-dir \([^ ]*\).*/\1/' <<<"\$*")
rm -rf "\$dir"
exec "$NODE_PROGRAM" "\$@"
END
    chmod +x forgetful
    # On a machine that does other things all the writes may come after the kill.
    local seed
    for seed in 2 3 4; do
        run check run --time 5s --seed $seed --faults kill-all --node-program ./forgetful --report "$PWD/lost-$seed"
        [ "$status" -ne 9 ] || break
    done
    assert_failure 9
    assert_line --regexp '^result +VIOLATED: '
    [ "$(nodes_left)" -eq 0 ]
}

@test "run: a cluster that runs already" {
    start_cluster 3
    run paced_run --endpoints "$(endpoints)" --time 5s --seed 3 --workload scan --faults transfer
    assert_success
    assert_line --regexp '^seed 3: workload scan, nodes at http://127.0.0.1:'
    assert_line --regexp '^ .* transfer .*to any member'
    assert_line --regexp '^replicas +3 have identical data'
    # Again, in the same cluster: other keys.
    run paced_run --endpoints "$(endpoints)" --time 2s --workload bank
    assert_success
    run check run --endpoints "$(endpoints)" --faults kill
    assert_failure 2
    assert_output --partial 'kill needs nodes that this command starts'
    run check run --endpoints "$(endpoints)" --faults slow+transfer
    assert_failure 2
    assert_output --partial 'needs a proxy'
}

# As when a run goes on while another one's new node has taken the port of a node that is gone.
@test "run: what a node of another cluster at an endpoint says is not part of the history" {
    start_node node1
    start_node node2
    wait_ready node1 node2
    run check run --endpoints "$(endpoints)" --time 2s --seed 3 --report report
    assert_failure 9
    assert_line --regexp '^result +VIOLATED: the replicas differ: .* belong to different clusters'
    run ! grep -q 'history --html' report/report.html
    run check history report/history.jsonl
    assert_success
}

# Before node1, as tests/e2e/between.py says; sets between_url. It ends with the test.
between() {
    local port
    free_port port
    rm -f between.log
    /usr/bin/python3 -B "$REPO/tests/e2e/between.py" "$1" "$port" "$(port_of node1)" >between.log 2>&1 3>&- 4>&- &
    echo $! >>scripted.pids
    wait_until "$E2E_WAIT_SECONDS" grep -qs ready between.log
    between_url=http://127.0.0.1:$port
}

@test "run: a condition that held, and was refused, is found" {
    start_cluster 1
    between refuse-conditions
    local workload
    for workload in register append; do
        run check run --endpoints "$between_url" --time 1s --workload $workload
        assert_failure 9
        assert_line --regexp '^result +VIOLATED: check-.*: a write that expected version [0-9]+ was refused'
    done
}

@test "run: a scan out of order and a wrong timestamp are found" {
    start_cluster 1
    between 'replace:\[(\{"key"[^}]*\}),(\{"key"[^}]*\}):[\2,\1'
    run check run --endpoints "$between_url" --time 1s --workload set
    assert_failure 9
    assert_line --regexp '^result +VIOLATED: a scan at index [0-9]+ has its keys out of order'
    between 'replace:("value"[^}]*"timestamp".)\d:\g<1>9'
    run check run --endpoints "$between_url" --time 1s --workload append
    assert_failure 9
    assert_line --regexp '^result +VIOLATED: version [0-9]+ was returned with two different timestamps'
}

@test "run: the read that an append is based on is in the history, and one key is one part" {
    start_cluster 1
    run check run --endpoints "$(url_of node1)" --time 1s --workload append --clients 1 --report kept
    assert_success
    jq -es 'map(select(.type == "invoke").op) | join(" ") | test("get append") and (test("append append") | not)' kept/history.jsonl
    assert_line --regexp "^history .*; $(jq -s 'map(.key) | unique | length' kept/history.jsonl) keys checked"
}

@test "run: an outage of writes is a gap though reads are answered" {
    start_cluster 1
    between refuse-writes:0.5:2.5
    run paced_run --endpoints "$between_url" --time 4s --json figures.json
    assert_success
    jq -e '.longest_gap_ms >= 1900' figures.json
}

@test "run: endpoints that do not answer are no verdict" {
    local port
    free_port port
    run check run --endpoints "http://127.0.0.1:$port" --time 2s
    assert_failure 10
    assert_line --regexp '^result +inconclusive: no endpoint is serving requests'
    nothing_left
}

@test "run: by gRPC, judged like HTTP" {
    local workload
    for workload in append scan; do
        run paced_run --protocol grpc --workload $workload --time 5s --seed 6 --faults kill,pause
        assert_success
        assert_line --regexp "^seed 6: workload $workload, 3 nodes by gRPC, "
        assert_line --regexp '^history +linearizable: [0-9]{3,} operations'
        assert_line --regexp '^result +ok$'
    done
    nothing_left
}

run_went_wrong() { # WHAT: fails with the run's output, and with the logs that it has kept
    cat out
    find "$TMPDIR" -name 'node*.log' -exec tail -v -n 15 {} +
    fail_with "$1"
}

@test "run: an interrupted run leaves nothing behind" {
    local signal pid status
    for signal in INT TERM; do
        "$RAFTKV_BIN/raftkv-check" run --rate "$run_rate" --time 60s --seed 4 --faults kill,partition >out 2>&1 3>&- 4>&- &
        pid=$!
        wait_until "$E2E_WAIT_SECONDS" nodes_run || run_went_wrong "the nodes did not start"
        sleep 2
        kill -"$signal" $pid || run_went_wrong "it ended before SIG$signal"
        status=0
        wait $pid || status=$?
        [ "$status" -eq 10 ] || run_went_wrong "status $status after SIG$signal"
        grep -q 'interrupted; all nodes were stopped and the directory removed' out ||
            run_went_wrong "the message about SIG$signal is missing"
        nothing_left
    done
}

# Half a minute would be waited otherwise.
@test "run: an interruption is heard while the final state is read, and while replicas are compared" {
    local asked pid status
    start_cluster 2
    for asked in '/kv?' '/node?digest_at'; do
        between "silent:$asked"
        "$RAFTKV_BIN/raftkv-check" run --endpoints "$between_url,$(url_of node2)" --workload set --time 1s \
            --clients 1 >out 2>&1 3>&- 4>&- &
        pid=$!
        wait_until "$E2E_WAIT_SECONDS" grep -q asked between.log
        SECONDS=0
        kill -INT $pid
        status=0
        wait $pid || status=$?
        [ "$status" -eq 10 ] || fail_with "status $status: $(<out)"
        [ "$SECONDS" -lt 10 ] || fail_with "it went on for $SECONDS s"
        grep -q '^result  *inconclusive: interrupted$' out
        [ -z "$(find "$TMPDIR" -name "raftkv-run-*")" ]
    done
}

@test "run: nodes do not outlive a run that is killed" {
    "$RAFTKV_BIN/raftkv-check" run --time 60s --faults none >out 2>&1 3>&- 4>&- &
    local pid=$!
    wait_until "$E2E_WAIT_SECONDS" nodes_run
    kill -KILL $pid
    wait $pid || true
    wait_until "$E2E_WAIT_SECONDS" no_node_runs
}

@test "run: what is wrong is refused by name" {
    local args want
    mkdir full
    touch full/something
    while IFS='|' read -r args want; do
        # shellcheck disable=SC2086
        run check run $args
        assert_failure 2
        assert_output --partial "$want"
    done <<'END'
--seed 0|--seed: '0'
--seed x|--seed: 'x'
--faults frob|'frob' is not a fault
--faults kill+kill|twice
--faults kill,|empty item
--workload frob|workload
--nodes 0|nodes
--nodes 8|nodes
--time 5|time
--time 0s|time
--clients 0|clients
--rate -1|rate
--consistency frob|consistency
--report full|full is not empty
--report no/such/dir|no/such/dir
--node-program /no/such|/no/such
--endpoints http://a --node-program /bin/true|either --endpoints
--faults disk-full --node-program /bin/true|/bin/true does not
--protocol grpc --workload batch|batch workload cannot be used
--protocol grpc --endpoints http://a|cannot be used with --endpoints
--protocol grpc --node-program /bin/true|/bin/true does not
--protocol grpc --workload lock|lock workload cannot be used
--data-format 5|does not serve data format 5
--upgrade --node-program /bin/true|/bin/true does not
--upgrade-from /bin/true|/bin/true is not a raftkv-node
--upgrade --endpoints http://a|cannot be used with --endpoints
--upgrade --data-format 7|--upgrade cannot be used
--data-format 8|data-format
--promote|--promote needs --mirror
--faults partition-sites|partition-sites needs --mirror
--mirror --endpoints http://a|cannot be used with --endpoints
--mirror --protocol etcd|cannot be used with --protocol etcd
--mirror --node-program /bin/true|/bin/true does not
--faults narrow+far-leader|two gray faults cannot be combined
--faults narrow --nodes 2|narrow needs at least 3 nodes
--faults narrow --mirror|narrow cannot be used with --mirror
--faults narrow,far-leader --time 30s|need at least 59s
--faults slow-disk-leader --endpoints http://127.0.0.1:1|cannot be used with --endpoints
--faults wipe+kill|cannot be combined
--faults wipe --nodes 2|wipe needs at least 3 nodes
--faults wipe --mirror|wipe cannot be used with --mirror
--faults bit-flip --endpoints http://a|bit-flip needs nodes that this command starts
--faults wipe --node-program /bin/true|/bin/true does not
--shards 1|shards
--shards 2 --mirror|either --mirror or --shards
--shards 4 --nodes 5|at most 16 nodes
--shards 2 --protocol etcd|--shards cannot be used with --protocol etcd
--faults crash-shard|crash-shard needs --shards
--moves 0|moves
--moves 1 --time 5s|cannot be used with --time
--switches 1 --faults kill|cannot be used with --faults
--moves 1 --mirror|use --switches instead of --mirror
--switches 1 --shards 2|--shards needs --moves
--moves 1 --promote|--promote needs --mirror or --switches
--moves 1 --nodes 2|--moves needs at least 3 nodes
--moves 1 --nodes 7|at most 16 nodes
--switches 1 --endpoints http://a|--switches needs nodes that this command starts
--moves 1 --upgrade|--upgrade cannot be used with --moves
1|unexpected argument "1"
END
    nothing_left
}
