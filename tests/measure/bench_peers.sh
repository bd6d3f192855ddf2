#!/usr/bin/env bash
# The same work on this node, on etcd and on Redis (appendfsync always), in turn on the same machine: medians of several
# rounds, and ratios with their spread. Loads from wrk, h2load (gRPC frames) and redis-benchmark, so that no client of
# ours favours us. Values of 100 bytes; of 100,000 keys, written before, one is drawn each time (etcd: always the same one, since h2load
# sends one body). Reads come first, so that none runs beside what writes leave to be done. etcd has no reads by lease, its others stand there.
# "constant" sends one reply to whatever comes (tests/tools/constant.c): what load and kernel leave to any node.
# Usage: tests/measure/bench_peers.sh [SECONDS [DIRECTORY]]; ROUNDS: how many (5); RESULTS: where the figures go as JSON lines;
# WORK=grpc: only this node's gRPC, beside its HTTP and etcd, all by h2load and with one key. Instead of latencies, whose log
# slows h2load down, it has the CPU time that a call takes of h2load and of all members.
# STREAMS, with that: calls at once on a connection (1), which HTTP/1.1 sends as a pipeline.
# RAFTKV_BIN, RAFTKV_PORT: as with tests/measure/figures.sh; peers take the ports from RAFTKV_PORT+20 on.
set -eu

seconds=${1:-5} rounds=${ROUNDS:-5} work=${WORK:-all} streams=1
[ "$work" != grpc ] || streams=${STREAMS:-1}
# shellcheck source=tests/measure/nodes.bash
. "$(dirname "$0")/nodes.bash"
results=${RESULTS:-$dir/results}
: >"$results"

missing=''
for program in etcd redis-server redis-benchmark h2load; do
    command -v "$program" >/dev/null || missing+=" $program"
done
if [ -n "$missing" ]; then
    echo "bench-peers: skipped, not installed:$missing (packages etcd-server, redis-server, redis-tools, nghttp2-client)"
    exit 0
fi
[ -x "$bin/../tests/tools/constant" ] || {
    echo "bench-peers: tests/tools/constant is not built: make tools" >&2
    exit 1
}

peer_pids=()
peer_base=$((base + 20))
grpc_base=$((base + 10))

await() { # COMMAND...: until it succeeds
    local i
    for ((i = 0; i < 300; i++)); do
        ! "$@" >"$dir/answer" 2>&1 || return 0
        sleep 0.05
    done
    echo "bench-peers: no success: $*" >&2
    cat "$dir/answer" >&2
    exit 1
}

result() { # WORK SYSTEM RATE P50_MS P99_MS
    jq -nc --arg work "$1" --arg system "$2" --argjson rate "$3" --argjson p50 "$4" --argjson p99 "$5" \
        '{work: $work, system: $system, rate: $rate, p50_ms: $p50, p99_ms: $p99}' >>"$results"
}

# ---- this node

wrk_run() { # WORK SYSTEM METHOD CONNECTIONS QUERY
    local out
    out=$(METHOD=$3 ORDER=random QUERY=$5 wrk -t1 -c"$4" -d"${seconds}s" --latency -s "$dir/load.lua" "$url")
    # shellcheck disable=SC2046 # three numbers
    result "$1" "$2" $(awk '
        function ms(t) { return t ~ /us$/ ? t / 1000 : t ~ /ms$/ ? t + 0 : t * 1000 }
        $1 == "50%" { p50 = ms($2) } $1 == "99%" { p99 = ms($2) } $1 == "Requests/sec:" { rate = $2 }
        /Non-2xx|Socket errors/ { print; exit 1 }
        END { print rate, p50, p99 }' <<<"$out")
}

ours() { # NODES
    local keys=0
    start_nodes "$1"
    while [ "$keys" -lt 100000 ]; do
        METHOD=POST ORDER=order wrk -t1 -c16 -d3s -s "$dir/load.lua" "$url" >"$dir/answer"
        sleep 5 # the state is flushed, and counted then
        keys=$(curl -sf "$url/node" | jq .storage.keys)
    done
    METHOD=GET ORDER=order wrk -t1 -c64 -d3s -s "$dir/load.lua" "$url" >"$dir/answer" # each key was read
    wrk_run "get $1x64" raftkv GET 64 ''
    if [ "$1" -eq 3 ]; then
        wrk_run "lease get $1x64" raftkv GET 64 '?consistency=lease'
        curl -sfi "$url/kv/key100?consistency=lease" >"$dir/reply"
    fi
    wrk_run "put $1x64" raftkv PUT 64 ''
    wrk_run "put $1x1" raftkv PUT 1 ''
    if [ "$1" -eq 1 ]; then
        wrk_run "batches of 100 1x64" raftkv POST 64 ''
    else
        wrk_run "put $1x256" raftkv PUT 256 ''
    fi
    stop_nodes
}

ours_grpc() { # NODES
    start_nodes "$1"
    local service=http://127.0.0.1:$((grpc_base + ${url##*:} - base))/raftkv.v1.RaftKVService
    await curl -sf -X PUT -d "$value" "$url/kv/key100"
    grpc_run "get $1x64" raftkv "$service/Get" "$dir/range" 64
    h2load_run "get $1x64" 'raftkv HTTP' -c64 --h1 "$url/kv/key100"
    grpc_run "put $1x64" raftkv "$service/Put" "$dir/put" 64
    h2load_run "put $1x64" 'raftkv HTTP' -c64 --h1 -H ':method: PUT' -d "$dir/value" "$url/kv/key100"
    stop_nodes
    rm -r "${dir:?}/$1"-n?
}

constant() { # behind ours 3
    local url=http://127.0.0.1:$((peer_base + 6))
    "$bin/../tests/tools/constant" $((peer_base + 6)) "$dir/reply" &
    peer_pids+=($!)
    await curl -sf "$url"
    wrk_run 'lease get 3x64' constant GET 64 ''
    stop_peers
}

# ---- gRPC: PutRequest and RangeRequest in a frame; PutRequest and GetRequest of this node are the same bytes

grpc() { # FILE FIELDS: a frame with that message
    local bytes=$2
    {
        printf '\0'
        # shellcheck disable=SC2059 # bytes in octal
        printf "$(printf '\\%03o' 0 0 0 ${#bytes})"
        printf %s "$bytes"
    } >"$1"
}

data_bytes() { # of all answers, from what h2load prints
    sed -n 's/^traffic:.*(\([0-9]*\)) data$/\1/p'
}

answers() { # of h2load's last run
    sed -n 's/^requests:.* \([0-9]*\) succeeded.*/\1/p' "$dir/summary"
}

# An error has HTTP status 200 too, but no message. No answer is shorter than the first: the numbers in them only grow.
grpc_run() { # WORK SYSTEM URL FILE CONNECTIONS
    local call=(-d "$4" -H 'content-type: application/grpc' -H 'te: trailers' "$3") first all count
    first=$(h2load -n1 "${call[@]}" | data_bytes)
    h2load_run "$1" "$2" -c"$5" "${call[@]}"
    all=$(data_bytes <"$dir/summary")
    count=$(answers)
    if ((first == 0 || count == 0 || all < count * first)); then
        echo "bench-peers: $1, $2: calls failed: $count answers have $all bytes, the first had $first" >&2
        exit 1
    fi
}

h2load_summary() { # ARGUMENT...
    local TIMEFORMAT='%U + %S' LC_ALL=C
    { time h2load -m"$streams" -t1 -D "$seconds" "$@" >"$dir/summary" 2>&1 || true; } 2>"$dir/cpu"
    grep -q ' 0 failed, 0 errored, 0 timeout' "$dir/summary" || { cat "$dir/summary" >&2; exit 1; }
}

members_cpu() { # seconds
    printf '/proc/%s/stat\n' "${pids[@]}" "${peer_pids[@]}" | xargs cat |
        awk -v ticks="$(getconf CLK_TCK)" '{ sum += $14 + $15 } END { print sum / ticks }'
}

h2load_costs() { # WORK SYSTEM ARGUMENT...
    local before
    before=$(members_cpu)
    h2load_summary "${@:3}"
    jq -nc --arg work "$1" --arg system "$2" "$(answers) as \$n | {\$work, \$system, rate: (\$n / $seconds),
        load_us: (($(<"$dir/cpu")) * 1e6 / \$n), members_us: (($(members_cpu) - $before) * 1e6 / \$n)}" >>"$results"
}

h2load_latencies() { # WORK SYSTEM ARGUMENT...
    h2load_summary --log-file="$dir/h2load" "${@:3}"
    # Start in us, status, time in us: only what ended within the time.
    # shellcheck disable=SC2046
    result "$1" "$2" $(cut -f3 "$dir/h2load" | sort -n | awk -v seconds="$seconds" '
        { t[NR] = $1 } END { print NR / seconds, t[int(NR * 0.5) + 1] / 1000, t[int(NR * 0.99) + 1] / 1000 }')
    rm "$dir/h2load"
}

h2load_run() { # WORK SYSTEM ARGUMENT...
    if [ "$work" = grpc ]; then h2load_costs "$@"; else h2load_latencies "$@"; fi
}

etcd_nodes() { # NODES
    local i list=''
    for ((i = 1; i <= $1; i++)); do
        list+=${list:+,}e$i=http://127.0.0.1:$((peer_base + 10 + i))
    done
    for ((i = 1; i <= $1; i++)); do
        etcd --name "e$i" --data-dir "$dir/etcd-$1-$i" --log-level error --logger zap \
            --listen-client-urls "http://127.0.0.1:$((peer_base + i))" \
            --advertise-client-urls "http://127.0.0.1:$((peer_base + i))" \
            --listen-peer-urls "http://127.0.0.1:$((peer_base + 10 + i))" \
            --initial-advertise-peer-urls "http://127.0.0.1:$((peer_base + 10 + i))" \
            --initial-cluster "$list" >"$dir/etcd.log" 2>&1 &
        peer_pids+=($!)
    done
    await curl -sf "http://127.0.0.1:$((peer_base + 1))/health"
}

stop_peers() {
    kill -TERM "${peer_pids[@]}"
    wait "${peer_pids[@]}" || true
    peer_pids=()
}

# Loads the leader: whom h2load asks first is a follower two times in three.
etcd_leads_first() {
    local id
    id=$(curl -sf -X POST "http://127.0.0.1:$((peer_base + 1))/v3/maintenance/status" -d '{}' | jq -r '.header.member_id')
    for ((i = 1; i <= 3; i++)); do
        curl -sf -X POST "http://127.0.0.1:$((peer_base + i))/v3/maintenance/transfer-leadership" \
            -d "{\"targetID\":\"$id\"}" >"$dir/answer" 2>&1 || true
    done
    [ "$(curl -sf -X POST "http://127.0.0.1:$((peer_base + 1))/v3/maintenance/status" -d '{}' | jq -r '.leader')" = "$id" ]
}

theirs_etcd() { # NODES
    local url=http://127.0.0.1:$((peer_base + 1))/etcdserverpb.KV
    etcd_nodes "$1"
    [ "$1" -eq 1 ] || await etcd_leads_first
    h2load -c1 -n1 -d "$dir/put" -H 'content-type: application/grpc' -H 'te: trailers' \
        "$url/Put" >"$dir/answer"
    grpc_run "get $1x64" etcd "$url/Range" "$dir/range" 64
    grpc_run "put $1x64" etcd "$url/Put" "$dir/put" 64
    [ "$work" = grpc ] || grpc_run "put $1x1" etcd "$url/Put" "$dir/put" 1
    stop_peers
    rm -rf "$dir"/etcd-*
}

# ---- Redis

redis_run() { # WORK TEST CONNECTIONS REQUESTS
    # shellcheck disable=SC2046
    result "$1" redis $(redis-benchmark -p $((peer_base + 5)) -t "$2" -r 100000 -d 100 -c "$3" -n "$4" --csv |
        awk -F'","' 'NR == 2 { print $2, $5, $7 }')
}

theirs_redis() {
    redis-server --port $((peer_base + 5)) --bind 127.0.0.1 --dir "$dir" --appendonly yes --appendfsync always \
        --save '' --daemonize no >"$dir/redis.log" 2>&1 &
    peer_pids+=($!)
    await redis-cli -p $((peer_base + 5)) ping
    redis-benchmark -p $((peer_base + 5)) -t set -r 100000 -d 100 -c 64 -n 200000 -q >"$dir/answer"
    redis_run 'get 1x64' get 64 $((seconds * 80000))
    redis_run 'put 1x64' set 64 $((seconds * 50000))
    redis_run 'put 1x1' set 1 $((seconds * 4000))
    stop_peers
    rm -rf "$dir/appendonlydir"
}

stop_all() {
    [ ${#peer_pids[@]} -eq 0 ] || kill -KILL "${peer_pids[@]}" 2>/dev/null || true
    cleanup
}
trap stop_all EXIT

value=$(printf 'x%.0s' {1..100})
printf %s "$value" >"$dir/value"
grpc "$dir/put" $'\x0a\x06key100\x12\x64'"$value"
grpc "$dir/range" $'\x0a\x06key100'
for ((round = 1; round <= rounds; round++)); do
    echo "round $round of $rounds" >&2
    if [ "$work" = grpc ]; then
        for count in 1 3; do
            ours_grpc $count
            theirs_etcd $count
        done
        continue
    fi
    ours 1
    theirs_redis
    theirs_etcd 1
    ours 3
    constant
    theirs_etcd 3
done

# Each round's ratio by itself: what drifts from round to round is in both.
jq -rs '
. + map(select(.system == "etcd" and .work == "get 3x64") | .work = "lease get 3x64") |
def median: sort | .[(length - 1) / 2 | floor];
def ratios($a; $b): [range([$a, $b | length] | min) as $i | $a[$i] / $b[$i]];
def shown: (. * 100 | round) / 100;
[ ["work", "system", "rate/s", if .[0].load_us then "h2load us", "members us" else "P50 ms", "P99 ms" end, "raftkv is x", "least", "most"] ] + [
    (group_by(.work)[] | select(any(.system == "raftkv")) | . as $rows | ($rows | map(select(.system == "raftkv") | .rate)) as $ours
        | group_by(.system)[] | (map(.rate)) as $theirs | ratios($ours; $theirs) as $r
        | [.[0].work, .[0].system, (map(.rate) | median | round), (map(.p50_ms // .load_us) | median | shown), (map(.p99_ms // .members_us) | median | shown)]
        + (if .[0].system == "raftkv" or ($r | length) == 0 then ["", "", ""] else
            [($r | median | shown), ($r | min | shown), ($r | max | shown)] end))
] | .[] | @tsv' "$results" | column -t -s $'\t'
