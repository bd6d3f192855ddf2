#!/usr/bin/env bash
# The repair of a follower's state against a backup of it, and what clients notice of a scrub and of the repair.
# Usage: tests/measure/repair.sh [SECONDS [DIRECTORY]]; BYTES (1000000000) of values of VALUE (4000) bytes;
# RATE (2000): requests a second, half of them writes; SCRUB (60s): the interval of the measured scrub;
# ROUNDS (5): the number of repairs, each of which follows an undisturbed window;
# RAFTKV_BIN, RAFTKV_PORT: as with tests/measure/figures.sh. DIRECTORY needs room for ROUNDS + 5 times the state.
set -eu -o pipefail

seconds=${1:-15}
# shellcheck source=tests/measure/nodes.bash
. "$(dirname "$0")/nodes.bash" "$seconds" "${2:-}"

now() { date +%s.%3N; }
since() { awk -v from="$1" -v to="$(now)" 'BEGIN { printf "%.1f", to - from }'; }
is_ready() { curl -sf -o /dev/null "http://127.0.0.1:$((base + $1))/readyz"; }

# The load runs for exactly as long as the command. The few requests that are then in flight count as errors.
p99() { # LABEL COMMAND…
    local began load took
    began=$(now)
    "$bin/raftkv-bench" --endpoints "$url" --target leader --rate "${RATE:-2000}" -w mixed --key-prefix load/ \
        --warmup 0s --time 1h -o json >"$dir/load.json" 2>/dev/null &
    load=$! pids[4]=$!
    "${@:2}"
    took=$(since "$began")
    kill -TERM $load
    wait $load || true
    unset 'pids[4]'
    jq -r --arg what "$1, $took s" '.operations |
        "\($what): P99 of puts \(.put.p99_us) us, of gets \(.get.p99_us) us; \(.put.errors + .get.errors) errors"' \
        "$dir/load.json"
}

await_repair() {
    until grep -q 'state repaired' "$log" && is_ready "$bad"; do sleep 0.2; done
}

restart() { # I FLAG…
    kill -TERM "${pids[$1]}"
    wait "${pids[$1]}"
    node_options=("${@:2}")
    start_node "$1"
    until is_ready "$1"; do sleep 0.05; done
}

node_options=(--scrub-interval 0)
start_nodes 3
VALUE=${VALUE:-4000} fill_bytes "${BYTES:-1000000000}"
for i in 1 2 3; do restart "$i" --scrub-interval 0; done
await_leader $((base + 1))
sync -f "$dir"
bad=$((${url##*:} - base == 1 ? 2 : 1))
log=$dir/3-n$bad.log

# Nothing is deleted before the end, because a disk can be slow for many seconds afterwards.
for ((round = 0; round < ${ROUNDS:-5}; round++)); do
    sync -f "$dir"
    p99 undisturbed sleep "$seconds"
    : >"$log"
    restart "$bad" --scrub-interval 4s --heal-limit $((round + 1))
    state=$(echo "$dir/3-n$bad"/kv.*.db)
    for part in 1 2 3; do
        dd if=/dev/urandom of="$state" bs=4096 seek=$(($(stat -c %s "$state") * part / 4 / 4096)) count=1 conv=notrunc status=none
    done
    until grep -q 'scrub found damage' "$log"; do sleep 0.02; done
    p99 "from the finding until the member is ready" await_repair
    grep -E 'scrub found|restarting|repairing|state fetched|state repaired' "$log" | cut -c 12-60
    restart "$bad" --scrub-interval 0
    mv "$dir/3-n$bad/damaged" "$dir/damaged-$round"
done

p99 "during a backup" "$bin/raftkv-ctl" --endpoints "http://127.0.0.1:$((base + bad))" backup "$dir/backup.db"
echo "the backup has $(stat -c %s "$dir/backup.db") bytes"

# The scrub begins after half of its interval.
for i in 1 2 3; do restart "$i" --scrub-interval "${SCRUB:-60s}"; done
await_leader $((base + 1))
until (($(metric_of 3 scrubbed_bytes_total) > 0)); do sleep 0.2; done
p99 "with a scrub of each node every ${SCRUB:-60s}" sleep "$seconds"
