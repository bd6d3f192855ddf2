#!/usr/bin/env bash
# Put, Txn and Range through the etcd port and on etcd, in turn and with the same clients, on one node and on three. Prints
# the rate and the CPU time of all members for each request. Ratios are medians of the ratios of the rounds. Exits with 1
# if the rate misses a target: 3, 3 and 5 times etcd's.
# The 64 clients are spread over the members, each with a connection and one call at a time. There are 10,000 keys with
# values of 100 bytes. A Txn compares a key's revision and puts two keys. A Range is a linearizable read of one key.
# Usage: tests/measure/etcd_api.sh [SECONDS [DIRECTORY]]; ROUNDS (3); NODES ("1 3").
# RAFTKV_BIN, RAFTKV_PORT: as with tests/measure/figures.sh; etcd's API takes the ports from RAFTKV_PORT+20 on.
set -eu
export LC_ALL=C

seconds=${1:-3}
# shellcheck source=tests/measure/nodes.bash
. "$(dirname "$0")/nodes.bash"
etcd_base=$((base + 20))
command -v etcd >/dev/null || { echo "etcd_api: etcd is not installed (package etcd-server)" >&2 && exit 1; }

measure() { # STORE NODES
    local bench=("$bin/raftkv-bench" --protocol etcd -c 64 -o json --keys 10000) workload before
    bench+=(--endpoints "$(seq -s, -f 127.0.0.1:%g $((etcd_base + 1)) $((etcd_base + $2)))")
    "${bench[@]}" -w get --preload 10000 -d 1s >"$dir/answer"
    for workload in get put txn; do # reads come first, so that they do not run beside what writes leave to be done
        before=$(cpu_us)
        "${bench[@]}" -w $workload -d "${seconds}s" >"$dir/bench"
        jq -c --arg store "$1" --argjson nodes "$2" --argjson us $(($(cpu_us) - before)) '.workload as $workload |
            .operations.all | if .answered < .total then error("failures: \(.)") else . end |
            {$store, $nodes, $workload, rate, us: ($us / .answered)}' "$dir/bench" >>"$dir/results"
    done
    stop_nodes
    rm -rf "${dir:?}/$2"-n? "$dir"/etcd-?
}

for ((round = 0; round < ${ROUNDS:-3}; round++)); do
    for count in ${NODES:-1 3}; do
        echo "measuring: round $((round + 1)), $count of each" >&2
        start_nodes "$count"
        measure raftkv "$count"
        start_etcd "$count"
        measure etcd "$count"
    done
done

jq -rs 'def median: sort | .[(length - 1) / 2 | floor];
    def ratio(a; b): [[a, b] | transpose[] | .[0] / .[1]] | median * 100 | round / 100;
    ["call", "nodes", "RaftKV/s", "etcd/s", "ratio", "RaftKV us", "etcd us", "ratio", "target"],
    (group_by([.nodes, .workload])[] | map(select(.store == "raftkv")) as $ours | map(select(.store == "etcd")) as $etcd |
        {get: ["Range", 5], put: ["Put", 3], txn: ["Txn", 3]}[.[0].workload] as [$call, $target] |
        ratio($ours | map(.rate); $etcd | map(.rate)) as $ratio |
        [$call, .[0].nodes, ($ours, $etcd | map(.rate) | median | round), $ratio,
            ($ours, $etcd | map(.us) | median | round), ratio($etcd | map(.us); $ours | map(.us)),
            "\($target) \(if $ratio >= $target then "met" else "MISSED" end)"]) | @tsv' "$dir/results" >"$dir/rows"
column -t -s $'\t' "$dir/rows"
! grep -q MISSED "$dir/rows"
