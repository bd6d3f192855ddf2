#!/usr/bin/env bash
# How cost grows: raftkv-bench beside nodes on the same machine, 64 clients, values of 100 bytes, a line for each size.
# scale.sh keys [N]...         one node with N keys: load, memory with 1,000 connections, restart (default: 10^4 to 10^7)
# scale.sh starts [N]...       one node with N keys, ended right after PUTs by SIGKILL or SIGTERM: restart (default: 10^6)
# scale.sh values [BYTES]...   one node, 100 values of so many bytes (default: 10 B to 1 MiB)
# scale.sh clients [N]...      one node, so many clients with a connection each (default: 1 to 10,000)
# scale.sh scans [N]...        one node, scans of up to N of 100,000 keys (default: 1 to 10,000)
# scale.sh nodes [N]...        so many nodes, PUT and GET at the leader (default: 1 3 5 7)
# scale.sh log [N]...          one node whose log has N entries: restart (default: 10^4 to 10^6)
# scale.sh behind [N]...       one of three nodes was down for N writes: until it has them (default: 10^3 to 10^6)
# scale.sh spread [N]...       GETs by N clients, at the leader and over all of three nodes (default: 64)
# scale.sh pauses [N]...       one node, writes and reads for N seconds: the longest waits (default: 300)
# scale.sh minutes [N]...      one node with 10^6 keys, a burst of 1,000 clients each minute: memory over so many (default: 60)
# TIME: seconds of each measurement (default: 5). RAFTKV_BIN: where the programs are; RAFTKV_PORT: the nodes take the ports
# after it.
set -eu

what=${1:?usage: scale.sh keys|starts|values|clients|scans|nodes|log|behind|spread|pauses|minutes [SIZE]...}
shift
sizes=("$@") time=${TIME:-5}
# shellcheck source=tests/measure/nodes.bash
. "$(dirname "$0")/nodes.bash" "$time"

bench() { # OPTION...: the result as JSON into $dir/result
    "$bin/raftkv-bench" --endpoints "$url" --target leader --key-prefix key --timeout 30s -o json "$@" \
        >"$dir/result" 2>"$dir/bench.log" || { cat "$dir/bench.log" >&2; return 1; }
}

measure() { # NAME OPTION...: rate and latencies of one kind of operation
    bench -d "${time}s" "${@:2}"
    jq -r --arg name "$1" '.operations.all
        | "  \($name) \(.rate | round)/s, P50 \(.p50_us / 1000) ms, P99 \(.p99_us / 1000) ms"
        + if .errors + .unknown > 0 then ", \(.errors) errors, \(.unknown) unknown" else "" end' "$dir/result"
}

preload() { # KEYS [OPTION]...
    bench -w put --preload "$1" --keys "$1" -n 1 -c 64 "${@:2}"
}

# As preload, by wrk with batches of 500: eight times as fast.
fill() { # KEYS
    local keys=0
    cat >"$dir/fill.lua" <<'LUA'
local keys, at = tonumber(os.getenv("KEYS")), tonumber(os.getenv("FROM"))
local value = string.rep("x", 100)
function request()
    local ops = {}
    for i = 1, 500 do
        ops[i] = string.format('{"op":"put","key":"key%012d","value":"%s"}', at % keys, value)
        at = at + 1
    end
    return wrk.format("POST", "/batch", {["Content-Type"] = "application/json"},
        '{"ops":[' .. table.concat(ops, ",") .. ']}')
end
LUA
    while [ "$keys" -lt "$1" ]; do # what was under way at the end of a run is written again
        KEYS=$1 FROM=$((keys > 20000 ? keys - 20000 : 0)) wrk -t1 -c8 -d5s -s "$dir/fill.lua" "$url" >"$dir/answer"
        sleep 9 # the state is flushed, and counted then
        keys=$(curl -sf "$url/node" | jq .storage.keys)
    done
}

memory_mib() {
    awk '$1 == "VmRSS:" { printf "%.0f MiB", $2 / 1024 }' "/proc/${pids[1]}/status"
}

restart() { # SIGNAL: of the one node, until it serves
    local began i
    kill "-$1" "${pids[1]}"
    { wait "${pids[1]}" || true; } 2>/dev/null
    began=${EPOCHREALTIME/./}
    start_node 1
    for ((i = 0; i < 6000; i++)); do
        if curl -sf -o /dev/null --max-time 1 "$url/readyz"; then
            echo "  serves $(((${EPOCHREALTIME/./} - began) / 1000)) ms after a start behind SIG$1"
            return
        fi
        sleep 0.01
    done
    echo "scale: does not serve after a start behind SIG$1" >&2
    exit 1
}

for_keys() {
    start_nodes 1
    fill "$1"
    measure 'GET ' -w get --keys "$1" --warmup "${time}s"
    measure 'scan' -w scan --scan-length 100 --keys "$1"
    measure 'PUT ' -w put --keys "$1" --warmup "$((2 * time))s" # until the flusher has its share of the work
    measure 'GET while the PUTs are flushed' -w get --keys "$1"
    measure '1,000 clients, mixed' -w mixed --keys "$1" -c 1000
    echo "  $(memory_mib) resident with them, $(du -sm "$dir/1-n1" | cut -f1) MiB of files"
    restart KILL
}

for_starts() {
    local signal
    start_nodes 1
    fill "$1"
    for signal in KILL TERM TERM KILL KILL TERM TERM KILL KILL TERM; do
        bench -d "${time}s" -w put --keys "$1"
        restart $signal
    done
}

for_values() {
    start_nodes 1
    preload 100 --value-size "$1"
    measure 'PUT' -w put --keys 100 --value-size "$1"
    measure 'GET' -w get --keys 100
}

for_clients() {
    start_nodes 1
    preload 10000
    measure 'PUT' -w put -c "$1" --warmup "$(($1 / 1000 + 1))s" # connections take their time
    measure 'GET' -w get -c "$1" --warmup "$(($1 / 1000 + 1))s"
    echo "  $(memory_mib) resident"
}

for_scans() {
    start_nodes 1
    preload 100000
    measure 'scan' -w scan --keys 100000 --scan-length "$1"
}

for_nodes() {
    start_nodes "$1"
    preload 10000
    measure 'PUT' -w put
    measure 'GET' -w get
    measure 'GET by lease' -w get --consistency lease
}

for_log() {
    node_options=(--trailing-entries "$1")
    start_nodes 1
    bench -w put --keys 10000 -n "$1" -c 256
    echo "  $(curl -sf "$url/metrics" | awk '$1 == "raftkv_log_entries" { print $2 }') entries, $(du -m "$dir/1-n1/raft.db" | cut -f1) MiB"
    restart KILL
    restart TERM
}

for_behind() {
    local leader down began index
    start_nodes 3
    preload 10000
    leader=$((${url##*:} - base)) down=$((leader % 3 + 1))
    kill -KILL "${pids[down]}"
    { wait "${pids[down]}" || true; } 2>/dev/null
    bench -w put --keys 10000 -n "$1" -c 256
    index=$(curl -sf "$url/node" | jq .index.commit)
    began=${EPOCHREALTIME/./}
    start_node $down
    until [ "$(curl -sf --max-time 1 "http://127.0.0.1:$((base + down))/node" | jq ".index.applied >= $index")" = true ]; do
        sleep 0.01
    done
    echo "  has them $(((${EPOCHREALTIME/./} - began) / 1000)) ms after its start"
}

for_spread() {
    local i round all=''
    start_nodes 3
    preload 10000
    for ((i = 1; i <= 3; i++)); do
        all+=${all:+,}http://127.0.0.1:$((base + i))
    done
    for ((round = 1; round <= 5; round++)); do
        measure 'at the leader' -w get -c "$1" --keys 10000
        measure 'over all     ' -w get -c "$1" --keys 10000 --endpoints "$all" --target all
    done
}

for_pauses() {
    start_nodes 1
    preload 100000
    bench -w mixed --keys 100000 -d "$1s"
    jq -r '.operations | to_entries[]
        | "  \(.key) \(.value.rate | round)/s, P99 \(.value.p99_us / 1000) ms, P99.9 \(.value.p999_us / 1000) ms, longest \(.value.max_us / 1000) ms"' "$dir/result"
}

for_minutes() { # a burst of 1,000 clients each minute, 3 s long
    local load minute
    start_nodes 1
    fill 1000000
    for ((minute = 1; minute <= $1; minute++)); do
        bench -w mixed --keys 1000000 -c 1000 -d 3s &
        load=$!
        sleep 2.5
        echo "  minute $minute: $(memory_mib) resident"
        wait "$load"
        sleep 56
    done
    echo "  $(curl -sf "$url/metrics" | awk '$1 == "raftkv_proposals_total" { print $2 }') writes"
}

case $what in
    keys) each=for_keys unit=keys default=(10000 100000 1000000 10000000) ;;
    starts) each=for_starts unit=keys default=(1000000) ;;
    values) each=for_values unit=bytes default=(10 100 1000 10000 100000 1048576) ;;
    clients) each=for_clients unit=clients default=(1 10 100 1000 10000) ;;
    scans) each=for_scans unit='keys at most' default=(1 10 100 1000 10000) ;;
    nodes) each=for_nodes unit=nodes default=(1 3 5 7) ;;
    log) each=for_log unit=entries default=(10000 100000 1000000) ;;
    behind) each=for_behind unit=writes default=(1000 10000 100000 1000000) ;;
    spread) each=for_spread unit=clients default=(64) ;;
    pauses) each=for_pauses unit=seconds default=(300) ;;
    minutes) each=for_minutes unit=minutes default=(60) ;;
    *) echo "scale: unknown: '$what'" >&2; exit 2 ;;
esac
[ ${#sizes[@]} -gt 0 ] || sizes=("${default[@]}")
for size in "${sizes[@]}"; do
    echo "$size $unit"
    "$each" "$size"
    stop_nodes
    rm -rf "${dir:?}"/[0-9]*-n*
done
