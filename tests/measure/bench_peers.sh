#!/usr/bin/env bash
# Runs the same work on RaftKV, on etcd, on Redis (appendfsync always) and on the limit (tests/tools/limit.c), in turn and for
# several rounds. The results are JSON lines, from which bench_peers_page.py prints a summary and writes a page. The page
# describes the method.
# Then three members of RaftKV and of etcd are filled with 2,000,000 keys, and take turns for as many rounds. Finally each takes
# the load of Kubernetes (kubeload/main.go), again in each round.
# Usage: tests/measure/bench_peers.sh [SECONDS [DIRECTORY]]: the length of a measurement of writes (20, so that it includes
# the flushes), and where the stores keep data. Reads are measured for a quarter of that time.
#   ROUNDS      the number of rounds (3)
#   LARGE=no    omits the store of 2,000,000 keys, for which it needs 6 GB of memory and 6 GB of disk
#   PODS        the pods in the load of Kubernetes (150000, for which it needs 10 GB of memory and 8 GB of disk); 0 omits it
#   RESULTS     the file for the results (build/bench/peers.jsonl). The page has the same name with .html.
#   WORK=grpc   compares RaftKV's gRPC with its HTTP and with etcd, all loaded by h2load with one key. It records no
#               latencies, because their log slows h2load down.
#   STREAMS     with WORK=grpc, the concurrent calls on a connection (1), which HTTP/1.1 sends as a pipeline
#   RAFTKV_BIN, RAFTKV_PORT: as in nodes.bash. The servers take ports up to RAFTKV_PORT+33.
# The status is 1 if a request failed, and 3 if the hypervisor or other programs took so much CPU time that no round counts.
set -euo pipefail
export LC_ALL=C

seconds=${1:-20} rounds=${ROUNDS:-3} work=${WORK:-all} streams=1 keys=100000 pods=${PODS:-150000}
results=${RESULTS:-build/bench/peers.jsonl}
large=${LARGE:-yes} large_keys=2000000
offered_rate=2000 # a second, which etcd sustains too
[ "$work" != grpc ] || streams=${STREAMS:-1} pods=0 large=no
here=$(dirname "$0")
# shellcheck source=tests/measure/nodes.bash
. "$here/nodes.bash"
# shellcheck source=tests/measure/bench_peers.bash
. "$here/bench_peers.bash"
redis_port=$((base + 25)) limit_port=$((base + 26)) tools=$bin/../tests/tools
value=$(printf 'x%.0s' {1..100})
load_options=() idle_pids=() # the servers that run but are not being measured
trap 'pids+=("${idle_pids[@]}"); cleanup' EXIT

check_setup() {
    local number program programs=(etcd python3) missing=''
    for number in "$seconds" "$rounds" "$streams"; do
        [[ $number =~ ^[1-9][0-9]*$ ]] || fail "SECONDS, ROUNDS and STREAMS must be positive integers, not '$number'"
    done
    [[ $work =~ ^(all|grpc)$ ]] || fail "WORK must be all or grpc, not '$work'"
    [[ $large =~ ^(yes|no)$ ]] || fail "LARGE must be yes or no, not '$large'"
    [[ $pods =~ ^(0|[1-9][0-9]*)$ ]] || fail "PODS must be a number, not '$pods'"
    if [ "$work" = grpc ]; then programs+=(h2load); else programs+=(redis-server); fi
    ((pods == 0)) || programs+=(go ss)
    for program in "${programs[@]}"; do
        command -v "$program" >/dev/null || missing+=" $program"
    done
    if [ -n "$missing" ]; then
        echo "bench-peers: skipped, not installed:$missing (see make deps bench-peers)"
        exit 0
    fi
    [ "$work" = grpc ] || [[ -x $tools/limit && -x $tools/bench-load ]] || fail 'tests/tools is not built: make tools'
    ((pods == 0)) || "$here/kubeload/go.sh" build -o "$dir/kubeload" || fail 'kubeload cannot be built'
}

# Writes the bodies for h2load. RaftKV's PutRequest and GetRequest are the same bytes as etcd's PutRequest and RangeRequest.
write_inputs() {
    printf %s "$value" >"$dir/value"
    printf '\0\0\0\0\x78\x0a\x10%s\x12\x64%s' key:000000000100 "$value" >"$dir/put"
    printf '\0\0\0\0\x12\x0a\x10%s' key:000000000100 >"$dir/range"
}

discard_servers() { # with their data, so that each round starts from the same state
    { kill -KILL "${pids[@]}" && wait; } 2>/dev/null
    pids=()
    rm -rf "$dir"/[13]-n? "$dir"/etcd-? "$dir/appendonlydir"
}

# ---- RaftKV

keys_flushed() {
    [ "$(curl -sf "$url/node" | jq .storage.keys)" = "$keys" ]
}

# A node that has lost the leadership would forward the load.
measure_raftkv() { # WORK SYSTEM OPERATION CONNECTIONS SECONDS [RATE]
    local before
    before=$(curl -sf "$url/status" | jq -ce '{leader, term}')
    measure "$1" "$2" bench_load raftkv "${@:3}"
    [ "$(curl -sf "$url/status" | jq -c '{leader, term}')" = "$before" ] || fail "$1: RaftKV held an election"
}

start_filled() { # NODES
    start_nodes "$1"
    bench_load raftkv batch 4 0 >"$dir/answer"
    stop_nodes # which flushes the keys
    start_nodes "$1"
    await keys_flushed
    bench_load raftkv get 64 0 >"$dir/answer" # fills the read cache
}

run_raftkv() { # NODES
    start_filled "$1"
    curl -sfi "$url/kv/key:000000000100" >"$dir/get-reply"
    curl -sfi -X PUT -d "$value" "$url/kv/key:000000000100" >"$dir/put-reply"
    measure_raftkv "get $1x64" raftkv get 64 "$read_seconds"
    [ "$1" -eq 1 ] || measure_raftkv "lease get $1x64" raftkv lease-get 64 "$read_seconds"
    measure_raftkv "put $1x1" raftkv put 1 "$seconds"
    [ "$1" -eq 1 ] || measure_raftkv "paced put $1x64" raftkv put 64 "$seconds" $offered_rate
    measure_raftkv "put $1x64" raftkv put 64 "$seconds"
    if [ "$1" -eq 1 ]; then
        measure_raftkv "batches of 100 $1x64" raftkv batch 64 "$seconds"
    else
        measure_raftkv "put $1x256" raftkv put 256 "$seconds"
    fi
    discard_servers
}

# Only the CPU times of these runs are used, for the calculation for more cores.
run_raftkv_threads() { # NODES
    local node_options=(--io-threads 1)
    start_filled "$1"
    measure_raftkv "get $1x64" 'raftkv I/O thread' get 64 "$read_seconds"
    measure_raftkv "put $1x64" 'raftkv I/O thread' put 64 $((2 * read_seconds))
    discard_servers
}

run_raftkv_grpc() { # NODES
    local grpc_base=$((base + 10)) i
    for ((i = 1; i <= $1; i++)); do
        require_port $((10 + i))
    done
    start_nodes "$1"
    local service=http://127.0.0.1:$((grpc_base + ${url##*:} - base))/raftkv.v1.RaftKVService key=$url/kv/key:000000000100
    await curl -sf -X PUT -d "$value" "$key"
    measure "get $1x64" raftkv grpc_load 64 "$service/Get" "$dir/range"
    measure "get $1x64" 'raftkv HTTP' h2load_load -c64 --h1 "$key"
    measure "put $1x64" raftkv grpc_load 64 "$service/Put" "$dir/put"
    measure "put $1x64" 'raftkv HTTP' h2load_load -c64 --h1 -H ':method: PUT' -d "$dir/value" "$key"
    discard_servers
}

# ---- the limit, which answers with the replies that run_raftkv has saved

start_limit() { # ARGUMENT...
    url=http://127.0.0.1:$limit_port
    require_port $((limit_port - base))
    "$tools/limit" "$limit_port" "$@" &
    pids=($!)
    await curl -sf "$url"
}

run_limit() { # MEMBERS
    start_limit "$dir/get-reply"
    measure "get $1x64" limit bench_load raftkv get 64 "$read_seconds"
    discard_servers
    start_limit "$dir/put-reply" "$1" "$dir"
    measure "put $1x1" limit bench_load raftkv put 1 "$read_seconds" # it defers no work
    measure "put $1x64" limit bench_load raftkv put 64 "$seconds"
    discard_servers
}

# ---- etcd

# h2load abandons the calls that are in flight when its time is up. etcd may count those as failed, but no others.
measure_etcd_grpc() { # WORK CONNECTIONS METHOD FILE
    local failed
    measure "$1" etcd grpc_load "$2" "$url/etcdserverpb.KV/$3" "$4"
    abandoned=$((abandoned + $(awk '$1 == "requests:" { print $4 - $6 }' "$dir/output")))
    failed=$(curl -sf "$url/metrics" | awk '/^grpc_server_handled_total/ && !/"OK"/ { n += $NF } END { print n + 0 }')
    ((failed <= abandoned)) || fail "$1: $failed calls of etcd failed, and h2load abandoned only $abandoned"
}

run_etcd_grpc() { # MEMBERS
    local abandoned=0
    start_etcd "$1"
    await find_etcd_leader "$1"
    curl -sf -d "{\"key\":\"$(printf key:000000000100 | base64)\",\"value\":\"$(base64 -w0 "$dir/value")\"}" \
        "$url/v3/kv/put" >"$dir/answer"
    measure_etcd_grpc "get $1x64" 64 Range "$dir/range"
    measure_etcd_grpc "put $1x64" 64 Put "$dir/put"
    discard_servers
}

# Single puts fill the store, because large transactions leave etcd's reads slower than they otherwise are.
measure_store() { # STORE MEMBERS
    bench_load "$1" put 256 0 >"$dir/answer"
    bench_load "$1" get 64 2 >"$dir/answer"
    measure "get $2x64" "$1" bench_load "$1" get 64 "$read_seconds"
    measure "put $2x1" "$1" bench_load "$1" put 1 "$seconds"
    [ "$2" -eq 1 ] || measure "paced put $2x64" "$1" bench_load "$1" put 64 "$seconds" $offered_rate
    measure "put $2x64" "$1" bench_load "$1" put 64 "$seconds"
    discard_servers
}

run_etcd() { # MEMBERS
    start_etcd "$1"
    await find_etcd_leader "$1"
    measure_store etcd "$1"
}

# ---- Redis

run_redis() {
    url=redis://127.0.0.1:$redis_port
    require_port $((redis_port - base))
    redis-server --port "$redis_port" --bind 127.0.0.1 --dir "$dir" --appendonly yes --appendfsync always \
        --save '' --daemonize no >"$dir/redis.log" 2>&1 &
    pids=($!)
    await grep -q 'Ready to accept connections' "$dir/redis.log"
    measure_store redis 1
    rm "$dir/redis.log"
}

# ---- the large store

all_flushed() {
    local i
    for i in 1 2 3; do
        (($(metric_of $i overlay_rows) < 100)) || return
    done
}

# Both clusters are filled once, and each is idle while the other is measured. RaftKV is measured for three times as long as
# usual, because it flushes a large store less often. Such a flush is paced, and rewrites most pages of the store.
run_large() {
    local load_options=(--large) keys=$large_keys await_seconds=300 raftkv_url raftkv_pids
    start_nodes 3
    bench_load raftkv batch 2 0 >"$dir/answer"
    await keys_flushed
    raftkv_url=$url raftkv_pids=("${pids[@]}") idle_pids=("${pids[@]}")
    start_etcd 3
    await find_etcd_leader 3
    bench_load etcd batch 8 0 >"$dir/answer"
    for ((round = 1; round <= rounds; round++)); do
        echo "round $round of $rounds with $large_keys keys"
        measure 'large put 3x64' etcd bench_load etcd put 64 "$seconds"
        idle_pids=("${pids[@]}") pids=("${raftkv_pids[@]}")
        url=$raftkv_url measure_raftkv 'large put 3x64' raftkv put 64 $((3 * seconds))
        await all_flushed
        pids=("${idle_pids[@]}") idle_pids=("${raftkv_pids[@]}")
    done
    pids+=("${idle_pids[@]}") idle_pids=()
    discard_servers
}

# ---- the load of Kubernetes

# Records the median of each figure of each store.
run_kubernetes() {
    local round
    for ((round = 1; round <= rounds; round++)); do
        "$dir/kubeload" "$bin/raftkv-node" etcd "$pods" "$dir" || fail 'the load of Kubernetes failed'
    done >"$dir/answer"
    jq -Rnc --argjson pods "$pods" --argjson rounds "$rounds" '
        def median: map(tonumber) | sort | (.[(length - 1) / 2 | floor] + .[length / 2 | floor]) / 2;
        [inputs | capture("(?<name>.+) raftkv=(?<raftkv>.+) etcd=(?<etcd>[^ ]+)")] | . as $all |
        .[:length / $rounds][].name as $name | $all | map(select(.name == $name)) |
        {kind: "kubernetes", $pods, $name, raftkv: map(.raftkv) | median, etcd: map(.etcd) | median}' \
        "$dir/answer" >>"$results"
}

check_setup
read_seconds=$(((seconds + 3) / 4))
page=${results%.jsonl}.html
mkdir -p "$(dirname "$results")"
rm -f "$page" # a failed run must not leave the page of an earlier one
record_machine
write_inputs
for ((round = 1; round <= rounds; round++)); do
    echo "round $round of $rounds"
    if [ "$work" = grpc ]; then
        run_raftkv_grpc 1
        run_etcd_grpc 1
        run_raftkv_grpc 3
        run_etcd_grpc 3
    else
        run_raftkv 1
        run_limit 1
        run_redis
        run_etcd 1
        run_raftkv 3
        run_limit 3
        run_etcd 3
        run_raftkv_threads 1
        run_raftkv_threads 3
    fi
done
[ "$large" = no ] || run_large
((pods == 0)) || run_kubernetes
echo '{"kind":"end"}' >>"$results"
"$here/bench_peers_page.py" "$results" "$page"
