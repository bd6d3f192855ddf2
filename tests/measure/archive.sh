#!/usr/bin/env bash
# What an archiver costs the writes of three members, the speed of its replay, and its memory for a large state.
# Usage: tests/measure/archive.sh [SECONDS [DIRECTORY]]; ROUNDS (5): pairs of runs without and with an archiver;
# BYTES (1000000000) of values of VALUE (60000) bytes for the memory, or 0 to leave that out;
# RAFTKV_BIN, RAFTKV_PORT: as with tests/measure/figures.sh. DIRECTORY needs room for five times the state.
set -eu -o pipefail

seconds=${1:-10}
# shellcheck source=tests/measure/nodes.bash
. "$(dirname "$0")/nodes.bash" "$seconds" "${2:-}"
export RAFTKV_ARCHIVE=$dir/archive RAFTKV_ARCHIVE_KEY=$dir/archive.key
"$bin/raftkv-ctl" archive key >"$RAFTKV_ARCHIVE_KEY"

start_archiver() { # OPTION…: waits for a base
    : >"$dir/archiver.log"
    "$bin/raftkv-ctl" --endpoints "$url" archive run --temp-dir "$dir" "$@" 2>>"$dir/archiver.log" &
    pids[0]=$!
    until grep -q 'base archived' "$dir/archiver.log"; do
        kill -0 "${pids[0]}"
        sleep 0.1
    done
}

stop_archiver() {
    kill -TERM "${pids[0]}"
    wait "${pids[0]}"
    unset 'pids[0]'
}

write_load() { # LABEL: sets puts
    local before
    before=$(cpu_us)
    puts=$("$bin/raftkv-bench" --endpoints "$url" --target leader -w put -c 64 --keys 100000 --time "${seconds}s" -o json |
        jq .operations.put.answered)
    awk -v label="$1" -v puts="$puts" -v seconds="$seconds" -v cpu=$(($(cpu_us) - before)) \
        'BEGIN { printf "%s: %.0f puts a second, %.2f us of CPU time each\n", label, puts / seconds, cpu / puts }'
}

# The time includes the download of the base, and the verification of the result.
replay() {
    local began=$EPOCHREALTIME
    "$bin/raftkv-ctl" archive get "$dir/state.db" >/dev/null
    awk -v puts="$puts" -v seconds="$seconds" -v from="$began" -v to="$EPOCHREALTIME" \
        'BEGIN { printf "replay: %.0f puts a second, %.1f times as fast\n", puts / (to - from), seconds / (to - from) }'
}

end_cluster() {
    stop_nodes
    mv "$dir/$nodes"-n? "$(mktemp -d "$dir/ended.XXXXXX")" # deleting them would slow the disk down
}

for ((round = 0; round < ${ROUNDS:-5}; round++)); do
    start_nodes 3
    write_load "without an archiver"
    end_cluster
    start_nodes 3
    RAFTKV_ARCHIVE=$dir/archive-$round
    start_archiver
    write_load "with an archiver"
    stop_archiver
    end_cluster
    replay
done

((${BYTES:=1000000000} > 0)) || exit 0
RAFTKV_ARCHIVE=$dir/archive-large
start_nodes 1
fill_bytes "$BYTES"
start_archiver
write_load "a large state"
echo "peak memory for the first base and the log: $(peak_mib 0) MiB"
stop_archiver
start_archiver --base-interval 1s
echo "peak memory for the next base with its verification: $(peak_mib 0) MiB"
cat "$dir/archiver.log"
