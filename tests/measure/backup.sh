#!/usr/bin/env bash
# A backup under load and its restore, each against a synced copy of the same file; what writers notice
# of the backup; and whether every wrong byte of a small one is refused.
# Usage: tests/measure/backup.sh [NODES [DIRECTORY]], one node by default; KEYS (1350000), with values of 700 bytes: a GiB;
# RATES: writes a second ("5000 0"; 0: all that 64 connections can); RUNS (1): ratios are the median of so many;
# SETTLE (10): seconds before each command; RAFTKV_BIN, RAFTKV_PORT: as with tests/measure/figures.sh.
# DIRECTORY needs room for NODES + 3 times the state.
set -eu -o pipefail

count=${1:-1} keys=${KEYS:-1350000} runs=${RUNS:-1}
# shellcheck source=tests/measure/nodes.bash
. "$(dirname "$0")/nodes.bash" 0 "${2:-}"

# Prints the seconds that it took, and the MiB that it had at most, or Python's own if those are more.
timed() { # COMMAND…
    python3 -c 'import resource, subprocess, sys, time
began = time.monotonic()
subprocess.run(sys.argv[1:], stdout=subprocess.DEVNULL, check=True)
print(time.monotonic() - began, resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss // 1024)' "$@"
}

copy() { timed dd if="$dir/backup.db" of="$dir/copy.db" bs=1M conv=fsync status=none; }
backup() { timed "$bin/raftkv-ctl" --endpoints "$url" backup "$dir/${1:-copy.db}"; }
restore() { timed "$bin/raftkv-node" restore --data-dir "$dir/restored" "$dir/backup.db"; }
nothing() { timed sleep 5; }

# Each command finds the same disk and cache. Nothing tells when a disk has discarded what was deleted, or
# when the host of a virtual machine has taken back the memory; both hold up syncs.
settle() {
    rm -rf "$dir/copy.db" "$dir/restored"
    sync -f "$dir"
    sleep "${SETTLE:-10}"
}

# The commands take turns, since a disk's speed changes by the minute. Prints an object for each run,
# with the numbers of each command under its name.
in_turns() { # COMMAND…
    local run command numbers
    for ((run = 0; run < runs; run++)); do
        for command in "$@"; do
            settle
            numbers=$($command)
            echo "$SECONDS s: $command: $numbers" >&2
            echo "{\"${command// /_}\": [${numbers// /,}]}"
        done | jq -cs add
    done
}

report() { # FILTER: of jq, over all runs
    jq -rs 'def shown: . * 100 | round / 100;
        def median(f): map(f) | sort | .[(length - 1) / 2 | floor] | shown;
        def each(f): map(f | round) | join(" ");'"$1"
}

applied() { curl -sf "$url/node" -w " ${EPOCHREALTIME/,/.}"; }

# Under load. Adds the writes a second while it ran; and from a second before it until a second after,
# the ms of the slowest and how many were refused.
beside() { # COMMAND…
    local writer took before after limit=()
    [ "$rate" -eq 0 ] || limit=(--rate "$rate")
    "$bin/raftkv-bench" --endpoints "$url" --target leader -w put -c 64 --keys 100000 --value-size 100 "${limit[@]}" \
        --time 5m --timeout 60s -o json >"$dir/load.json" 2>"$dir/load.log" &
    writer=$!
    sleep 1
    { before=$(applied) && took=$("$@") && after=$(applied); } || took=
    sleep 1
    curl -sf -X PUT -o /dev/null "$url/kv/last" -d x || took= # what is under way at the end has not waited long
    kill -TERM "$writer"
    wait "$writer" || true
    [ -n "$took" ] && echo "$before $after $(<"$dir/load.json")" | jq -rs --arg took "$took" '
        "\($took) \((.[2].index.applied - .[0].index.applied) / (.[3] - .[1])) " +
        (.[4].operations.put | "\(.max_us / 1000) \(.errors)")'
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
echo "$keys keys, $(($(stat -c %s "$dir/backup.db") >> 20)) MiB"
in_turns restore copy backup | report '
    "a copy:            \(median(.copy[0])) s",
    "restore:           \(median(.restore[0] / .copy[0])) copies (wanted: under 3); at most \(map(.restore[1]) | max) MiB (under 200)",
    "backup at rest:    \(median(.copy[0] / .backup[0])) of the speed of a copy"'
for rate in ${RATES:-5000 0}; do
    in_turns 'beside nothing' copy 'beside backup' 'beside copy' | report '
        "under \(median(.beside_nothing[2]) | round) writes a second:",
        "  backup:          \(median(.copy[0] / .beside_backup[0])) of the speed of a copy (wanted: 0.5), " +
            "\(median(.beside_copy[0] / .beside_backup[0])) of one under that load",
        "  writes keep:     \(median(.beside_backup[2] / .beside_nothing[2])) of their rate (wanted: 0.8), " +
            "beside a copy \(median(.beside_copy[2] / .beside_nothing[2]))",
        "  refused writes:  \(each(.beside_backup[4])); without a backup \(each(.beside_nothing[4]))",
        "  slowest write:   \(each(.beside_backup[3])) ms (wanted: 100); " +
            "without a backup \(each(.beside_nothing[3])); beside a copy \(each(.beside_copy[3]))"'
done
stop_nodes
python3 "$(dirname "$0")/../e2e/flipped.py" "$bin/raftkv-check" "$dir/small.db"
