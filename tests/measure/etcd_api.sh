#!/usr/bin/env bash
# Put, Txn and Range through the etcd port and on etcd, in turn and with the same clients, on one node and on three. Prints
# the rate and the CPU time of all members for each request. Ratios are medians of the ratios of the rounds. Exits with 1
# if the rate misses a target: 3, 3 and 5 times etcd's.
# The 64 clients are spread over the members, each with a connection and one call at a time. There are 10,000 keys with
# values of 100 bytes. A Txn compares a key's revision and puts two keys. A Range is a linearizable read of one key.
# With CLIENT=h2load, the load comes from h2load, which costs less CPU time than raftkv-bench but always sends one key.
# Usage: tests/measure/etcd_api.sh [SECONDS [DIRECTORY]]; ROUNDS (3); NODES ("1 3").
# RAFTKV_BIN, RAFTKV_PORT: as with tests/measure/figures.sh; etcd's API takes the ports from RAFTKV_PORT+20 on.
set -eu
export LC_ALL=C

seconds=${1:-3} client=${CLIENT:-bench}
# shellcheck source=tests/measure/nodes.bash
. "$(dirname "$0")/nodes.bash"
etcd_base=$((base + 20))
command -v etcd >/dev/null || { echo "etcd_api: etcd is not installed (package etcd-server)" >&2 && exit 1; }

value=$(printf 'x%.0s' {1..100})
printf '\0\0\0\0\x06\x0a\x04key1' >"$dir/Range"
printf '\0\0\0\0\x6c\x0a\x04key1\x12\x64%s' "$value" >"$dir/Put"
{ # if key1's mod_revision is above 0, two puts
    printf '\0\0\0\0\xee\x0a\x0c\x08\x01\x10\x02\x1a\x04key1\x30\0'
    printf '\x12\x6e\x12\x6c\x0a\x04%s\x12\x64%s' key1 "$value" key2 "$value"
} >"$dir/Txn"

# These two take CALL and NODES, and print the number of answers and their rate.
by_bench() {
    local -A workloads=([Range]=get [Put]=put [Txn]=txn)
    bench "$2" -w "${workloads[$1]}" -d "${seconds}s" |
        jq -ec '.operations.all | if .answered < .total then error("failures: \(.)") else {answered, rate} end'
}

by_h2load() {
    local i loads=()
    for ((i = 1; i <= $2; i++)); do
        h2load_call "$1" "$i" -n1 >"$dir/h2load-$i"
    done
    for ((i = 1; i <= $2; i++)); do
        h2load_call "$1" "$i" -c $(((64 + i - 1) / $2)) -D "$seconds" >>"$dir/h2load-$i" &
        loads+=($!)
    done
    wait "${loads[@]}"
    # A call that fails also has status 200, but no message. No answer is shorter than the member's first one.
    seq -f "$dir/h2load-%g" "$2" | xargs cat | awk -v seconds="$seconds" '
        $1 == "requests:" { count = $8 }
        $1 == "traffic:" { gsub(/[()]/, ""); bytes = $(NF - 1) + 0 }
        $1 == "traffic:" && ++runs % 2 == 1 { first = bytes; next }
        $1 == "traffic:" { answered += count; failed += first == 0 || bytes < count * first }
        END { if (failed || !answered) { print "etcd_api: calls failed" >"/dev/stderr"; exit 1 }
            printf "{\"answered\":%d,\"rate\":%f}\n", answered, answered / seconds }'
}

h2load_call() { # CALL NODE OPTION...
    h2load -d "$dir/$1" -H 'content-type: application/grpc' -H 'te: trailers' "${@:3}" \
        "http://127.0.0.1:$((etcd_base + $2))/etcdserverpb.KV/$1"
}

bench() { # NODES OPTION...
    "$bin/raftkv-bench" --protocol etcd -c 64 -o json --keys 10000 "${@:2}" \
        --endpoints "$(seq -s, -f 127.0.0.1:%g $((etcd_base + 1)) $((etcd_base + $1)))"
}

measure() { # STORE NODES
    local call before
    bench "$2" -w get --preload 10000 -d 1s >"$dir/answer"
    [ "$client" = bench ] || h2load_call Put 1 -n1 >"$dir/answer"
    for call in Range Put Txn; do # reads come first, so that they do not run beside what writes leave to be done
        before=$(cpu_us)
        "by_$client" $call "$2" >"$dir/answer"
        jq -c --arg store "$1" --argjson nodes "$2" --arg call $call --argjson us $(($(cpu_us) - before)) \
            '{$store, $nodes, $call, rate, us: ($us / .answered)}' "$dir/answer" >>"$dir/results"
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
    (group_by([.nodes, .call])[] | map(select(.store == "raftkv")) as $ours | map(select(.store == "etcd")) as $etcd |
        {Range: 5, Put: 3, Txn: 3}[.[0].call] as $target |
        ratio($ours | map(.rate); $etcd | map(.rate)) as $ratio |
        [.[0].call, .[0].nodes, ($ours, $etcd | map(.rate) | median | round), $ratio,
            ($ours, $etcd | map(.us) | median | round), ratio($etcd | map(.us); $ours | map(.us)),
            "\($target) \(if $ratio >= $target then "met" else "MISSED" end)"]) | @tsv' "$dir/results" >"$dir/rows"
column -t -s $'\t' "$dir/rows"
! grep -q MISSED "$dir/rows"
