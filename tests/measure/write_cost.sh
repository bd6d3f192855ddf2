#!/usr/bin/env bash
# Prints what one PUT costs three nodes together, at full load and at a steady rate, with the load of bench_peers.sh.
# Usage: tests/measure/write_cost.sh [SECONDS [DIRECTORY]]: the length of the full load (20), and where the nodes keep data.
#   RATE, STEADY_SECONDS   the steady load: 800 a second for 130 seconds, so that it includes two flushes. 0 omits a load.
#   NODES                  their number (3)
#   TOOLS                  the folder of bench-load, if RAFTKV_BIN is another release
#   RAFTKV_BIN, RAFTKV_PORT: as in nodes.bash
set -euo pipefail
export LC_ALL=C
# shellcheck source=tests/measure/nodes.bash
. "$(dirname "$0")/nodes.bash"
tools=${TOOLS:-$bin/../tests/tools}

bench_load() { "$tools/bench-load" "${url##*:}" raftkv "$@"; }

# Prints the CPU time in microseconds, the wake-ups, the bytes passed to write calls, and the bytes that go to the disk.
counters() {
    local pid
    for pid in "${pids[@]}"; do
        cat "/proc/$pid"/task/*/schedstat "/proc/$pid/io"
    done | awk 'NF == 3 { ns += $1; wakes += $3 } $1 == "wchar:" { written += $2 } $1 == "write_bytes:" { disk += $2 }
        END { printf "[%.0f,%.0f,%.0f,%.0f]\n", ns / 1000, wakes, written, disk }'
}

measure() { # NAME SECONDS [RATE]
    local before
    (($2 > 0)) || return 0
    before=$(counters)
    bench_load put 64 "${@:2}" >"$dir/figures"
    jq -r --arg name "$1" --argjson a "$before" --argjson b "$(counters)" '.requests as $n |
        [$name, $n / .seconds, .p50_ms, .p99_ms, (range(4) | ($b[.] - $a[.]) / $n)] | @tsv' "$dir/figures" |
        awk -F'\t' '{ printf "%-7s %6.0f %7.2f %7.2f %7.0f %9.2f %8.0f %8.0f\n", $1, $2, $3, $4, $5, $6, $7, $8 }'
}

start_nodes "${NODES:-3}"
bench_load batch 4 0 >"$dir/figures"
stop_nodes # which flushes the keys
start_nodes "${NODES:-3}"
echo 'load     PUTs/s  P50 ms  P99 ms  CPU us  wake-ups    bytes  to disk'
measure steady "${STEADY_SECONDS:-130}" "${RATE:-800}"
measure full "${1:-20}"
