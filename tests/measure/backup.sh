#!/usr/bin/env bash
# A backup under load and its restore, each against a synced copy of the same file; what writers notice
# of the backup; and whether every wrong byte of a small one is refused.
# Usage: tests/measure/backup.sh [NODES [DIRECTORY]], one node by default; KEYS (1350000), with values of 700 bytes: a GiB;
# RATES: writes a second ("5000 0"; 0: all that 64 connections can); RUNS (1): the median of so many counts, but the slowest write of all;
# RAFTKV_BIN, RAFTKV_PORT: as with tests/measure/figures.sh.
# DIRECTORY needs room for NODES + 2 + 7 RUNS times the state.
set -eu

count=${1:-1} keys=${KEYS:-1350000} runs=${RUNS:-1}
# shellcheck source=tests/measure/nodes.bash
. "$(dirname "$0")/nodes.bash" 0 "${2:-}"

# Prints the seconds that it took, and the MiB that it had at most.
timed() { # COMMAND…
    python3 -c 'import resource, subprocess, sys, time
began = time.monotonic()
subprocess.run(sys.argv[1:], stdout=subprocess.DEVNULL, check=True)
print(time.monotonic() - began, resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss // 1024)' "$@"
}

copy() { timed dd if="$dir/backup.db" of="$dir/copy.db" bs=1M conv=fsync status=none; }
backup() { timed "$bin/raftkv-ctl" --endpoints "$url" backup "$dir/$1"; }
restore() { timed "$bin/raftkv-node" restore --data-dir "$dir/restored" "$dir/backup.db"; }
nothing() { timed sleep 5; }

median() { # COMMAND…; prints nothing if a run fails
    local run all=()
    for ((run = 0; run < runs; run++)); do
        all[run]=$("$@") || return
        echo "$SECONDS s: $*: ${all[run]}" >&2
        # Kept until the end: a disk that discards what was deleted would hold up the next run.
        find "$dir" -maxdepth 1 \( -name copy.db -o -name restored \) -exec mv -t "$(mktemp -dp "$dir")" {} +
    done
    printf '%s\n' "${all[@]}" | jq -rnR '[inputs | split(" ") | map(tonumber)] | transpose | map(sort) |
        (.[:3] | map(.[(length - 1) / 2 | floor])) + (.[3:] | map(last)) | join(" ")'
}

# Adds the writes a second and the ms of the slowest, from a second before it until a second after.
under_load() { # COMMAND…
    local writer took limit=()
    [ "$rate" -eq 0 ] || limit=(--rate "$rate")
    "$bin/raftkv-bench" --endpoints "$url" --target leader -w put -c 64 --keys 100000 --value-size 100 "${limit[@]}" \
        --time 5m -o json >"$dir/load.json" 2>"$dir/load.log" &
    writer=$!
    sleep 1
    took=$("$@") || took=
    sleep 1
    kill -TERM "$writer"
    wait "$writer" || true
    jq -r '.operations.put | "\(.errors) writes refused, \(.unknown) unknown or under way at the end"' "$dir/load.json" >&2
    [ -n "$took" ] && echo "$took $(jq -r '.operations.put | "\(.rate) \(.max_us / 1000)"' "$dir/load.json")"
}

fill() { # KEYS
    python3 -c 'import sys, time, urllib.error, urllib.request
op = b"{\"op\":\"put\",\"key\":\"fill%09d\",\"value\":\"" + b"x" * 700 + b"\"}"
first, keys = 0, int(sys.argv[2])
while first < keys:
    body = b"{\"ops\":[%s]}" % b",".join(op % key for key in range(first, min(first + 1000, keys)))
    try:
        urllib.request.urlopen(urllib.request.Request(sys.argv[1] + "/batch", body, {"Content-Type": "application/json"}))
        first += 1000
    except urllib.error.HTTPError as error:
        if error.code not in (429, 503, 504):
            raise
        time.sleep(0.1)' "$url" "$1"
}

export no_proxy=127.0.0.1
start_nodes "$count"
fill 1
backup small.db >/dev/null
fill "$keys"
echo "$SECONDS s: filled" >&2
await_leader $((base + 1))
backup backup.db >/dev/null
copied=$(median copy)
at_rest=$(median backup copy.db)
restored=$(median restore)
echo "$copied $at_rest $restored" | awk -v keys="$keys" -v bytes="$(stat -c %s "$dir/backup.db")" 'NF != 6 { exit 1 } {
    printf "%d keys, %d MiB; a copy takes %.2f s\n", keys, bytes / 2^20, $1
    printf "restore:           %.2f s, %.2f copies (wanted: under 3); memory %.2f of 200 MiB\n", $5, $5 / $1, $6 / 200
    printf "backup at rest:    %.2f s, %.2f of the speed of a copy\n", $3, $1 / $3
}'
for rate in ${RATES:-5000 0}; do
    echo "$copied $(median under_load nothing) $(median under_load backup copy.db) $(median under_load copy)" | awk 'NF != 14 { exit 1 } {
        printf "under %d writes a second:\n", $5
        printf "  backup:          %.2f s, %.2f of the speed of a copy, %.2f of one under that load (wanted: 0.5)\n", $7, $1 / $7, $11 / $7
        printf "  writes keep:     %.2f of their rate (wanted: 0.8), beside a copy %.2f\n", $9 / $5, $13 / $5
        printf "  slowest write:   %.2f of 100 ms, without a backup %.2f, beside a copy %.2f\n", $10 / 100, $6 / 100, $14 / 100
    }'
done
stop_nodes
python3 "$(dirname "$0")/../e2e/flipped.py" "$bin/raftkv-check" "$dir/small.db"
