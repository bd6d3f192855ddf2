#!/usr/bin/env bash
# Transactions, watches, leases and locks against their targets, in about three minutes. Exits with 1 if one is missed.
#   peers     raftkv-bench's workloads txn, watch and lock on three nodes, and on etcd if it is installed, in turn. Clients
#             and watchers are spread over the members. etcd is spoken to in gRPC, and these nodes in HTTP.
#   watchers  resident memory for each idle watcher of one node; the time from a PUT until all of 1,000 watchers have it
#   leases    leases that end within a moment on three nodes, while 500 writes a second go on
#   large     the time for a GET of a small key, without the read cache, before and after a value of 1 MiB is put beside each
# The last row is the most memory that any node has had. Ratios are medians of the ratios of the rounds.
# Usage: tests/measure/coordination.sh [SECONDS [DIRECTORY]]; WORK: some of the above; ROUNDS (3); WATCHERS (10000);
# LEASES (100000, a multiple of 1,000); LARGE: the number of large values (400).
# RAFTKV_BIN, RAFTKV_PORT: as with tests/measure/figures.sh; etcd takes the ports from RAFTKV_PORT+20 on.
set -eu
export LC_ALL=C

seconds=${1:-3} rounds=${ROUNDS:-3} peak=0
# shellcheck source=tests/measure/nodes.bash
. "$(dirname "$0")/nodes.bash"
ulimit -n "$(ulimit -Hn)"

row() { # WHAT VALUE [RELATION TARGET]: VALUE is an expression of jq
    jq -nr --arg what "$1" --arg target "${3:-} ${4:-}" "($2) as \$v | [\$what, (\$v * 100 | round) / 100, \$target,
        ${3:+if \$v $3 $4 then \"met\" else \"MISSED\" end, }empty] | @tsv" >>"$dir/rows"
}

median() { # FILE: of numbers
    jq -s 'sort | .[(length - 1) / 2 | floor]' "$dir/$1"
}

ratio() { # FILE FILE
    paste "$dir/$1" "$dir/$2" | awk '{ print $1 / $2 }' >"$dir/ratios"
    median ratios
}

await() { # COMMAND...: until it succeeds, for two minutes at most
    local end=$((SECONDS + 120))
    until "$@" >"$dir/answer" 2>&1; do
        ((SECONDS < end)) || { echo "coordination: no success: $*" >&2 && exit 1; }
        sleep 0.02
    done
}

holds() { # URL FILTER
    curl -sf --max-time 5 "$1" >"$dir/reply" && jq -e "$2" "$dir/reply"
}

begin() { # NODES [OPTION...]
    node_options=("${@:2}")
    start_nodes "$1"
}

end() {
    local i mib
    for i in "${!pids[@]}"; do
        mib=$(peak_mib "$i")
        peak=$((mib > peak ? mib : peak))
    done
    stop_nodes
    rm -rf "${dir:?}/$nodes"-n?
}

three_urls() { # BASE
    seq -s, -f "http://127.0.0.1:%g" $(($1 + 1)) $(($1 + 3))
}

bench() { # FILTER ARGUMENT...: prints a figure of the operations, all of which must have been answered
    "$bin/raftkv-bench" -d "${seconds}s" -o json "${@:2}" >"$dir/bench"
    jq -e ".operations | if .all.answered == .all.total then $1 else error(\"failures: \(.all)\") end" "$dir/bench"
}

three_workloads() { # STORE BASE
    local target=(--protocol "${1/raftkv/http}" --endpoints "$(three_urls "$2")" --warmup 500ms)
    bench '.watch.p50_us / 1000' "${target[@]}" -w watch --watchers 3 -c 3 -r 200 >>"$dir/watch-$1"
    bench '.handover.p50_us / 1000' "${target[@]}" -w lock -c 6 >>"$dir/lock-$1"
    bench '.txn.rate' "${target[@]}" -w txn -c 64 --keys 100000 >>"$dir/txn-$1"
}

measure_peers() {
    local round one name what relation target
    command -v etcd >/dev/null || echo "coordination: no comparison, because etcd is not installed (etcd-server)" >&2
    for ((round = 0; round < rounds; round++)); do
        begin 3
        three_workloads raftkv "$base"
        end
        command -v etcd >/dev/null || continue
        start_etcd 3
        three_workloads etcd $((base + 20))
        stop_nodes
        rm -rf "$dir"/etcd-?
    done
    for one in 'txn;transactions a second;>=;3' 'watch;watch latency, P50 ms;<=;0.5' 'lock;lock hand-over, P50 ms;<=;0.5'; do
        IFS=';' read -r name what relation target <<<"$one"
        row "$what" "$(median "$name-raftkv")"
        [ -e "$dir/$name-etcd" ] || continue
        row "$what: etcd" "$(median "$name-etcd")"
        row "$what: as a multiple of etcd" "$(ratio "$name-raftkv" "$name-etcd")" "$relation" "$target"
    done
}

resident_kib() {
    awk '$1 == "VmRSS:" { print $2 }' "/proc/${pids[1]}/status"
}

watches_are() { # COUNT
    [ "$(metric_of 1 watches)" = "$1" ]
}

measure_watchers() {
    local count=${WATCHERS:-10000} before i fd slowest
    begin 1 --max-connections $((count * 8 / 7 + 1200))
    before=$(resident_kib)
    ( # the connections end with this shell
        for ((i = 0; i < count; i++)); do
            exec {fd}<>"/dev/tcp/127.0.0.1/$((base + 1))"
            printf 'GET /watch?prefix=idle/%d/ HTTP/1.1\r\nHost: 127.0.0.1\r\nAccept: application/x-ndjson\r\n\r\n' "$i" >&"$fd"
        done
        await watches_are "$count"
        row "each of $count idle watchers, KiB" "($(resident_kib) - $before) / $count" '<=' 8
        slowest=$(bench '.watch.max_us' --endpoints "$url" -w watch --watchers 1000 -c 1 -r 10 --warmup 500ms)
        row 'from a PUT to the last of 1,000 more watchers, most ms' "$slowest / 1000" '<=' 50
    )
    end
}

measure_leases() {
    local count=${LEASES:-100000} ttl=$((5 + seconds)) i first last first_ended last_ended
    begin 3
    for ((i = 0; i < count / 1000; i++)); do
        seq -s, -f "{\"op\":\"put\",\"key\":\"leased/$i/%g\",\"value\":\"v\",\"ttl\":\"${ttl}s\"}" 1000 |
            sed 's/.*/{"then":[&]}/' >"$dir/txn$i"
    done
    first=$EPOCHREALTIME
    for ((i = 0; i < count / 1000; i++)); do
        curl -sf -H 'Content-Type: application/json' -d "@$dir/txn$i" "$url/txn" >"$dir/answer"
    done
    last=$EPOCHREALTIME
    bench '.put.max_us' --endpoints "$url" -w put -r 500 -d $((ttl + 2))s >"$dir/slowest" &
    curl -sf "$url/watch?prefix=leased/&wait=1m&values=0" >"$dir/answer"
    first_ended=$EPOCHREALTIME
    await holds "$url/kv?prefix=leased/&limit=1" '.items == []'
    last_ended=$EPOCHREALTIME
    wait $!
    row "the first of $count leases ends late by ms" "($first_ended - $first - $ttl) * 1000" '>=' 0
    row 'the last ends late by ms' "($last_ended - $last - $ttl) * 1000" '<=' 1000
    row 'the slowest write meanwhile, ms' "$(<"$dir/slowest") / 1000" '<=' 100
    end
}

measure_large() {
    local count=${LARGE:-400} keys=0 kind
    begin 1 --read-cache 0
    seq -f 'key-%06g' "$count" >"$dir/keys-100"
    seq -f 'key-%06g-large' "$count" >"$dir/keys-1MiB"
    for kind in 100 1MiB; do
        "$bin/raftkv-bench" --endpoints "$url" -w put -n 1 -c 4 --timeout 30s --key-file "$dir/keys-$kind" \
            --preload "$count" --value-size $kind >"$dir/answer"
        keys=$((keys + count))
        await holds "$url/node" ".storage.keys == $keys" # they are in the file then
        bench '.get.p50_us' --endpoints "$url" -w get -c 1 --warmup 500ms --key-file "$dir/keys-100" >"$dir/get-$kind"
    done
    row 'GET of a small key, P50 us' "$(median get-100)"
    row "the same among $count values of 1 MiB, as a multiple" "$(ratio get-1MiB get-100)" '<=' 1.5
    end
}

for work in ${WORK:-peers watchers leases large}; do
    echo "measuring: $work" >&2
    "measure_$work"
done
row 'most memory of a node, MiB' "$peak" '<=' 450
column -t -s $'\t' "$dir/rows"
! grep -q MISSED "$dir/rows"
