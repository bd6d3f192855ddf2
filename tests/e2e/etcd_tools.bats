# raftkv-check run and raftkv-bench with --protocol etcd: on RaftKV, on a real etcd, and behind a proxy that lies.
# shellcheck disable=SC2030,SC2031,SC2154
load helper
load etcd

setup() {
    export TMPDIR=$BATS_TEST_TMPDIR/tmp
    mkdir -p "$TMPDIR"
    cd "$BATS_TEST_TMPDIR" || return
}

check() { "$RAFTKV_BIN/raftkv-check" run --protocol etcd --rate 200 "$@"; }
bench() { "$RAFTKV_BIN/raftkv-bench" --protocol etcd -c 4 -o json "$@"; }

holds() { # ARGUMENT…
    run check "$@"
    assert_success
    assert_line --regexp '^history +(linearizable|consistent): [1-9]'
}

# Starts etcd's members e1 … eN, and sets `addresses` and `pids`. With `scheme`, pass the options for TLS.
start_real_etcd() { # N [FLAG…]
    command -v etcd >/dev/null || skip "etcd is not installed"
    local i port peer members='' ports=() peers=()
    addresses='' pids=()
    for ((i = 1; i <= $1; i++)); do
        free_port port
        free_port peer
        ports[i]=$port peers[i]=http://127.0.0.1:$peer
        members+=,e$i=${peers[i]} addresses+=${addresses:+,}127.0.0.1:$port
    done
    for ((i = 1; i <= $1; i++)); do
        etcd --name "e$i" --data-dir "e$i" --initial-cluster "${members#,}" "${@:2}" \
            --{listen,advertise}-client-urls="${scheme:-http}://127.0.0.1:${ports[i]}" \
            --{listen,initial-advertise}-peer-urls="${peers[i]}" 2>"e$i.log" 3>&- 4>&- &
        pids[i]=$!
        echo $! >>scripted.pids
    done
    for ((i = 1; i <= $1; i++)); do
        wait_until "$E2E_WAIT_SECONDS" grep -Eq 'serving .*client (requests|traffic)' "e$i.log"
    done
}

start_liar() { # LIE: in front of node1; sets `liar`
    /usr/bin/python3 -c 'import etcd3' || skip "python3-etcd3 is not installed"
    /usr/bin/python3 -B "$REPO/tests/e2e/etcd_liar.py" "$(etcd_address_of node1)" "$1" >"liar-$1" 3>&- 4>&- &
    echo $! >>scripted.pids
    wait_until "$E2E_WAIT_SECONDS" test -s "liar-$1"
    liar=$(head -1 "liar-$1")
}

writes_under() { # ADDRESSES PREFIX: the sum of the keys' versions
    etcd_ctl_with "$1" get --prefix "$2" -w json | jq '[.kvs[]?.version] | add // 0'
}

bench_agrees_with_store() { # ADDRESSES
    local target=(--endpoints "$1" -n 50 --keys 5)
    bench "${target[@]}" -w get | jq -e '.protocol == "etcd" and .operations.get.absent == 50'
    bench "${target[@]}" -w put | jq -e '.operations.put.answered == 50'
    bench "${target[@]}" -w get | jq -e '.operations.get | .answered == 50 and .absent == 0'
    bench "${target[@]}" -w scan | jq -e '.operations.scan.answered == 50'
    bench "${target[@]}" -w conditional >conditional.json
    assert_equal "$(writes_under "$1" bench/)" "$(jq '.operations.conditional | 50 + .answered - .unmet' conditional.json)"
    bench "${target[@]}" -w delete | jq -e '.operations.delete.answered == 50'
    assert_equal "$(writes_under "$1" bench/)" 0
    bench "${target[@]}" -w txn | jq -e '.operations.txn | .answered == 50 and .unmet == 0'
    bench "${target[@]}" -w txn | jq -e '.operations.txn | .answered == 50 and .unmet == 4'
    assert_equal "$(writes_under "$1" bench/txn-)" $((2 * (50 + 46)))
    bench "${target[@]}" -w watch --watchers 3 | jq -e '.operations | .put.answered == 50 and .watch.answered == 150'
    bench "${target[@]}" -w lock --keys 1 | jq -e '.operations | .lock.answered == 50 and .handover.answered > 25'
    bench "${target[@]}" -n 300 --ratio put=1,get=1,delete=1,conditional=1 --history bench.jsonl |
        jq -e '.operations.all.answered == 300'
    "$RAFTKV_BIN/raftkv-check" history --method index bench.jsonl
}

@test "etcd tools: the counts of raftkv-bench agree with a node" {
    start_etcd_cluster 1
    bench_agrees_with_store "$(etcd_endpoints)"
    bench --local 1 -w put -n 20 | jq -e '.operations.put.answered == 20'
}

@test "etcd tools: a real etcd is measured and checked" {
    start_real_etcd 1
    bench_agrees_with_store "$addresses"
    holds --endpoints "$addresses" --time 1s --report report
    jq -es 'map(select(.type == "ok")) | length >= 10 and all(.index > 0)' report/history.jsonl # with the final reads
    holds --endpoints "$addresses" --time 1s --workload watch
}

@test "etcd tools: a run starts its own nodes, and injects faults" {
    holds --time 4s --seed 6 --faults kill,pause --workload lock
    assert_line --regexp "^seed 6: workload lock, 3 nodes by etcd's API, "
    assert_line --regexp '^replicas +3 have identical data'
}

# bats test_tags=full
@test "etcd tools: a run starts a real etcd, and injects the faults that do not need RaftKV" {
    local etcd
    etcd=$(command -v etcd) || skip "etcd is not installed"
    run -2 check --node-program "$etcd" --faults transfer
    assert_output --partial 'transfer cannot be injected into etcd'
    ETCD_NAME=other run -0 check --node-program "$etcd" --time 8s --seed 6 --faults kill,partition-leader
    assert_line --regexp '^seed 6: workload register, 3 nodes of etcd '
    assert_line --regexp ' partition-leader .* isolated: node[1-3]'
    assert_line --regexp '^history +linearizable'
}

# bats test_tags=long
@test "etcd tools: raftkv-etcd of the last release is upgraded with users, under kills" {
    build_release "$LAST_RELEASE"
    holds --node-program "$RAFTKV_BIN/raftkv-etcd" --upgrade-from "${old_node%node}etcd" --time 8s --faults kill --workload txn
    assert_line --regexp '^restarts +3 nodes began with '
    assert_line --regexp '^upgrade +the cluster was in data format 7 from '
}

@test "etcd tools: an unknown outcome is not repeated, and lies are found" {
    start_etcd_cluster 1
    start_liar timeout
    holds --endpoints "$liar" --time 1s --workload set
    assert_line --regexp '^end check .* ([1-9][0-9]*) with an unknown outcome, of which \1 were applied'
    run ! grep repeated liar-timeout
    bench --endpoints "$liar" -w put -n 70 | jq -e '.operations.put | .unknown == 10 and .errors == 0'

    start_liar no-leader
    bench --endpoints "$liar" -w put -n 70 | jq -e '.operations.put | .unknown == 0 and .errors == 10'
    run -9 check --endpoints "$liar" --time 1s --workload txn
    assert_line --regexp '^result +VIOLATED: a (write was applied twice|write that was reported to have failed|change was invented)'

    start_liar lost
    run -9 check --endpoints "$liar" --time 1s --workload txn
    assert_line --regexp '^result +VIOLATED: an event was missed'
}

@test "etcd tools: TLS with client certificates, to a node and to a real etcd" {
    local tls=(--tls-ca ca.crt --tls-cert alice.crt --tls-key alice.key) address
    "$RAFTKV_BIN/raftkv-ctl" certs --dir . --node n1=127.0.0.1 --client alice
    scheme=https start_real_etcd 1 --cert-file n1.crt --key-file n1.key --trusted-ca-file ca.crt --client-cert-auth
    start_etcd_node n1 --tls-ca "$PWD/ca.crt" --tls-client-ca "$PWD/ca.crt" --tls-cert "$PWD/n1.crt" --tls-key "$PWD/n1.key"
    wait_until "$E2E_WAIT_SECONDS" "$RAFTKV_BIN/raftkv-ctl" "${tls[@]}" --endpoints "127.0.0.1:$(port_of n1)" put k v
    for address in "$addresses" "$(etcd_address_of n1)"; do
        bench "${tls[@]}" --endpoints "$address" -w watch -n 20 | jq -e '.operations.all.answered == 40'
        holds "${tls[@]}" --endpoints "$address" --time 1s --workload txn --clients 3
        run ! bench --tls-ca ca.crt --endpoints "$address" -n 1
        assert_output --partial certificate
    done
}

@test "etcd tools: what cannot work is refused with the reason" {
    local port program args want
    free_port port
    while IFS='|' read -r program args want; do
        # shellcheck disable=SC2086 # several arguments
        run -2 $program $args
        assert_output --partial -- "$want"
    done <<END
check|--endpoints 127.0.0.1:$port --faults transfer|transfer needs nodes that this command starts
check|--consistency lease|no lease reads
check|--node-program $RAFTKV_BIN/raftkv-etcd --upgrade|only if both programs are raftkv-etcd
check|--node-program /bin/true|--etcd-port, and /bin/true does not
bench|--local 1 -w counter|no additions
bench|--local 1 --consistency lease|no lease reads
bench|--local 1 --target leader|--target leader
bench|--local 1 --connections 2|--connections
END
    run -10 check --endpoints "127.0.0.1:$port"
    assert_line --regexp '^result +inconclusive: no endpoint is serving requests'
    run -4 bench --endpoints "127.0.0.1:$port"
}

# bats test_tags=long
@test "etcd tools: every workload holds on RaftKV under faults" {
    local workload
    for workload in register append set bank scan batch txn watch lock; do
        holds --workload $workload --time 10s --rate "$run_rate" --faults kill,pause,partition,transfer,membership
    done
}

# bats test_tags=long
@test "etcd tools: serializable reads under a partition are found" {
    local seed
    for seed in 1 2 3; do
        run check --time 6s --seed $seed --rate 2000 --faults pause,partition --consistency stale
        [ "$status" -ne 9 ] || break
    done
    assert_failure 9
    assert_line --regexp '^result +VIOLATED: the client history is not linearizable: '
}

# bats test_tags=long
@test "etcd tools: every workload holds on three members of a real etcd, whose leader dies" {
    local workload runs=()
    start_real_etcd 3
    for workload in append watch lock; do
        check --endpoints "$addresses" --workload $workload --time 10s --rate 100 >"$workload.out" 3>&- 4>&- &
        runs+=($!)
    done
    wait_until "$E2E_WAIT_SECONDS" runs_have_written 3
    kill -KILL "${pids[$(leading_member)]}"
    for workload in "${runs[@]}"; do
        wait "$workload" || fail_with "$(cat ./*.out)"
    done
    for workload in register set bank scan batch txn; do
        holds --endpoints "$addresses" --workload $workload --time 2s
    done
}

runs_have_written() { # COUNT
    [ "$(etcd_ctl_with "$addresses" get --prefix --keys-only check- | cut -s -d/ -f1 | sort -u | wc -l)" -eq "$1" ]
}

leading_member() {
    etcd_ctl_with "$addresses" endpoint status -w json | jq '1 + (map(.Status | .leader == .header.member_id) | index(true))'
}
