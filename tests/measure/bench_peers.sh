#!/usr/bin/env bash
# Runs the same work on RaftKV, on etcd and on Redis (appendfsync always), in turn and for several rounds. The results are
# JSON lines, from which bench_peers_page.py prints a summary and writes a page. The page describes the method.
# After the rounds, three members of RaftKV and of etcd take the load of Kubernetes once (kubeload/main.go).
# Usage: tests/measure/bench_peers.sh [SECONDS [DIRECTORY]]: the length of a measurement (5, so that it includes a flush),
# and where the stores keep data.
#   ROUNDS      the number of rounds (3)
#   PODS        the pods in the load of Kubernetes (150000, for which it needs 10 GB of memory and 8 GB of disk); 0 omits it
#   RESULTS     the file for the results (build/bench/peers.jsonl). The page has the same name with .html.
#   WORK=grpc   compares RaftKV's gRPC with its HTTP and with etcd, all loaded by h2load with one key. It records no
#               latencies, because their log slows h2load down.
#   STREAMS     with WORK=grpc, the concurrent calls on a connection (1), which HTTP/1.1 sends as a pipeline
#   RAFTKV_BIN, RAFTKV_PORT: as in nodes.bash. The servers take ports up to RAFTKV_PORT+33.
# The status is 1 if a request failed, and 3 if the hypervisor or other programs took so much CPU time that no round counts.
set -euo pipefail
export LC_ALL=C

seconds=${1:-5} rounds=${ROUNDS:-3} work=${WORK:-all} streams=1 keys=100000 pods=${PODS:-150000}
results=${RESULTS:-build/bench/peers.jsonl}
[ "$work" != grpc ] || streams=${STREAMS:-1} pods=0
here=$(dirname "$0")
# shellcheck source=tests/measure/nodes.bash
. "$here/nodes.bash"
# shellcheck source=tests/measure/bench_peers.bash
. "$here/bench_peers.bash"
redis_port=$((base + 25)) constant_port=$((base + 26))
value=$(printf 'x%.0s' {1..100})

check_setup() {
    local number program programs=(etcd h2load python3) missing=''
    for number in "$seconds" "$rounds" "$streams"; do
        [[ $number =~ ^[1-9][0-9]*$ ]] || fail "SECONDS, ROUNDS and STREAMS must be positive integers, not '$number'"
    done
    [[ $work =~ ^(all|grpc)$ ]] || fail "WORK must be all or grpc, not '$work'"
    [[ $pods =~ ^(0|[1-9][0-9]*)$ ]] || fail "PODS must be a number, not '$pods'"
    [ "$work" = grpc ] || programs+=(wrk redis-server redis-benchmark redis-cli)
    ((pods == 0)) || programs+=(go ss)
    for program in "${programs[@]}"; do
        command -v "$program" >/dev/null || missing+=" $program"
    done
    if [ -n "$missing" ]; then
        echo "bench-peers: skipped, not installed:$missing (see make deps bench-peers)"
        exit 0
    fi
    [ "$work" = grpc ] || [ -x "$bin/../tests/tools/constant" ] || fail 'tests/tools/constant is not built: make tools'
    ((pods == 0)) || "$here/kubeload/go.sh" build -o "$dir/kubeload" || fail 'kubeload cannot be built'
}

# Writes the bodies for h2load, and the requests that fill RaftKV and Redis with the keys that redis-benchmark draws.
# RaftKV's PutRequest and GetRequest are the same bytes as etcd's PutRequest and RangeRequest.
write_inputs() {
    printf %s "$value" >"$dir/value"
    printf '\0\0\0\0\x78\x0a\x10%s\x12\x64%s' key:000000000100 "$value" >"$dir/put"
    printf '\0\0\0\0\x12\x0a\x10%s' key:000000000100 >"$dir/range"
    awk -v dir="$dir" -v keys="$keys" -v value="$value" 'BEGIN {
        for (i = 0; i < keys; i++) {
            printf "SET key:%012d %s\r\n", i, value >(dir "/fill-redis")
            printf "%s{\"op\":\"put\",\"key\":\"key:%012d\",\"value\":\"%s\"}%s", i % 1000 ? "," : "{\"ops\":[",
                i, value, i % 1000 == 999 ? "]}" : "" >(dir "/fill-raftkv-" int(i / 1000))
        }
    }'
}

discard_servers() { # with their data, so that each round starts from the same state
    { kill -KILL "${pids[@]}" && wait; } 2>/dev/null
    pids=()
    rm -rf "$dir"/[13]-n? "$dir"/etcd-? "$dir/appendonlydir"
}

# ---- RaftKV

fill_raftkv() {
    local file calls=()
    for file in "$dir"/fill-raftkv-*; do
        calls+=(--next -sS --fail-with-body -H 'Content-Type: application/json' --data-binary "@$file" "$url/batch")
    done
    curl --fail-early "${calls[@]:1}" >"$dir/answer" || fail "RaftKV did not take the keys: $(tail -c 300 "$dir/answer")"
}

keys_flushed() {
    [ "$(curl -sf "$url/node" | jq .storage.keys)" = "$keys" ]
}

# wrk takes a redirection for a success, so the node must have led throughout.
measure_raftkv() { # WORK SYSTEM ARGUMENT...: those of wrk_load
    local before
    before=$(curl -sf "$url/status" | jq -ce '{leader, term}')
    measure "$1" "$2" wrk_load "${@:3}"
    [ "$(curl -sf "$url/status" | jq -c '{leader, term}')" = "$before" ] || fail "$1: RaftKV held an election"
}

start_filled() { # NODES
    start_nodes "$1"
    fill_raftkv
    stop_nodes # which flushes the keys
    start_nodes "$1"
    await keys_flushed
    wrk_load 2 64 GET >"$dir/answer" # fills the read cache
}

run_raftkv() { # NODES
    start_filled "$1"
    curl -sfi "$url/kv/key:000000000100" >"$dir/reply"
    measure_raftkv "get $1x64" raftkv "$seconds" 64 GET
    [ "$1" -eq 1 ] || measure_raftkv "lease get $1x64" raftkv "$seconds" 64 GET '?consistency=lease'
    measure_raftkv "put $1x1" raftkv "$seconds" 1 PUT
    measure_raftkv "put $1x64" raftkv "$seconds" 64 PUT
    if [ "$1" -eq 1 ]; then
        measure_raftkv "batches of 100 $1x64" raftkv "$seconds" 64 POST
    else
        measure_raftkv "put $1x256" raftkv "$seconds" 256 PUT
    fi
    discard_servers
}

# Only the CPU times of these runs are used, for the calculation for more cores.
run_raftkv_threads() { # NODES
    local node_options=(--io-threads 1) half=$(((seconds + 1) / 2))
    start_filled "$1"
    measure_raftkv "get $1x64" 'raftkv I/O thread' "$half" 64 GET
    measure_raftkv "put $1x64" 'raftkv I/O thread' "$half" 64 PUT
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

run_constant() { # answers with the reply that run_raftkv saved
    url=http://127.0.0.1:$constant_port
    require_port $((constant_port - base))
    "$bin/../tests/tools/constant" "$constant_port" "$dir/reply" &
    pids=($!)
    await curl -sf "$url"
    measure 'get 1x64' constant wrk_load "$seconds" 64 GET
    discard_servers
}

# ---- etcd

find_etcd_leader() { # MEMBERS: sets url
    local i
    for ((i = 1; i <= $1; i++)); do
        url=http://127.0.0.1:$((base + 20 + i))
        ! curl -sf -d '{}' "$url/v3/maintenance/status" | jq -e '.leader == .header.member_id' || return 0
    done
    return 1
}

# h2load abandons the calls that are in flight when its time is up. etcd may count those as failed, but no others.
measure_etcd() { # WORK CONNECTIONS METHOD FILE
    local failed
    measure "$1" etcd grpc_load "$2" "$url/etcdserverpb.KV/$3" "$4"
    abandoned=$((abandoned + $(awk '$1 == "requests:" { print $4 - $6 }' "$dir/output")))
    failed=$(curl -sf "$url/metrics" | awk '/^grpc_server_handled_total/ && !/"OK"/ { n += $NF } END { print n + 0 }')
    ((failed <= abandoned)) || fail "$1: $failed calls of etcd failed, and h2load abandoned only $abandoned"
}

# etcd is not filled, since large transactions leave its reads slower than they otherwise are.
run_etcd() { # MEMBERS
    local abandoned=0
    start_etcd "$1"
    await find_etcd_leader "$1"
    curl -sf -d "{\"key\":\"$(printf key:000000000100 | base64)\",\"value\":\"$(base64 -w0 "$dir/value")\"}" \
        "$url/v3/kv/put" >"$dir/answer"
    measure_etcd "get $1x64" 64 Range "$dir/range"
    [ "$work" = grpc ] || measure_etcd "put $1x1" 1 Put "$dir/put"
    measure_etcd "put $1x64" 64 Put "$dir/put"
    discard_servers
}

# ---- Redis

redis() {
    redis-cli -h 127.0.0.1 -p "$redis_port" "$@"
}

# redis-benchmark takes no duration, so a short trial finds the number of requests that lasts as long.
measure_redis() { # WORK CONNECTIONS TEST
    redis_load $((500 + 200 * $2)) "$2" "$3" >"$dir/trial"
    measure "$1" redis redis_load "$(jq ".requests / .seconds * $seconds | ceil" "$dir/trial")" "$2" "$3"
}

run_redis() {
    require_port $((redis_port - base))
    redis-server --port "$redis_port" --bind 127.0.0.1 --dir "$dir" --appendonly yes --appendfsync always \
        --save '' --daemonize no >"$dir/redis.log" 2>&1 &
    pids=($!)
    await redis ping
    redis --pipe <"$dir/fill-redis" >"$dir/answer" || fail 'Redis did not take the keys:' "$dir/answer"
    measure_redis 'get 1x64' 64 get
    measure_redis 'put 1x1' 1 set
    measure_redis 'put 1x64' 64 set
    discard_servers
}

# ---- the load of Kubernetes

run_kubernetes() {
    "$dir/kubeload" "$bin/raftkv-node" etcd "$pods" "$dir" >"$dir/answer" || fail 'the load of Kubernetes failed'
    jq -Rc --argjson pods "$pods" 'capture("(?<name>.+) raftkv=(?<raftkv>.+) etcd=(?<etcd>[^ ]+)") |
        {kind: "kubernetes", $pods} + . | (.raftkv, .etcd) |= tonumber' "$dir/answer" >>"$results"
}

check_setup
page=${results%.jsonl}.html
mkdir -p "$(dirname "$results")"
rm -f "$page" # a failed run must not leave the page of an earlier one
record_machine
write_inputs
for ((round = 1; round <= rounds; round++)); do
    echo "round $round of $rounds"
    if [ "$work" = grpc ]; then
        run_raftkv_grpc 1
        run_etcd 1
        run_raftkv_grpc 3
        run_etcd 3
    else
        run_raftkv 1
        run_redis
        run_constant
        run_etcd 1
        run_raftkv 3
        run_etcd 3
        run_raftkv_threads 1
        run_raftkv_threads 3
    fi
done
((pods == 0)) || run_kubernetes
echo '{"kind":"end"}' >>"$results"
"$here/bench_peers_page.py" "$results" "$page"
