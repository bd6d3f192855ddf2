#!/usr/bin/env bash
# The repair of a follower's state against a backup of it, and what clients notice of a scrub and of the repair.
# Usage: tests/measure/repair.sh [SECONDS [DIRECTORY]]; BYTES (1000000000) of values of VALUE (4000) bytes;
# RATE (2000): requests a second, half of them writes; SCRUB (60s): the interval of the measured scrub;
# RAFTKV_BIN, RAFTKV_PORT: as with tests/measure/figures.sh. DIRECTORY needs room for six times the state.
set -eu -o pipefail

seconds=${1:-15}
# shellcheck source=tests/measure/nodes.bash
. "$(dirname "$0")/nodes.bash" "$seconds" "${2:-}"

now() { date +%s.%3N; }
since() { awk -v from="$1" -v to="$(now)" 'BEGIN { printf "%.1f", to - from }'; }
is_ready() { curl -sf -o /dev/null "http://127.0.0.1:$((base + $1))/readyz"; }

p99() { # LABEL
    "$bin/raftkv-bench" --endpoints "$url" --target leader --rate "${RATE:-2000}" --key-prefix load/ \
        --time "${seconds}s" -o json | jq -r --arg what "$1" '.operations |
            "\($what): P99 of puts \(.put.p99_us) us, of gets \(.get.p99_us) us; \(.put.errors + .get.errors) errors"'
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
p99 "without a scrub"

# The scrub begins after half of its interval.
for i in 1 2 3; do restart "$i" --scrub-interval "${SCRUB:-60s}"; done
await_leader $((base + 1))
until (($(metric_of 3 scrubbed_bytes_total) > 0)); do sleep 0.2; done
p99 "with a scrub of each node every ${SCRUB:-60s}"

for i in 1 2 3; do restart "$i" --scrub-interval 0; done
await_leader $((base + 1))
bad=$((${url##*:} - base == 1 ? 2 : 1))
p99 "during a backup" &
began=$(now)
"$bin/raftkv-ctl" --endpoints "http://127.0.0.1:$((base + bad))" backup "$dir/backup.db" >/dev/null
echo "backup of $(stat -c %s "$dir/backup.db") bytes: $(since "$began") s"
wait $!
rm "$dir/backup.db"
sync -f "$dir"

restart "$bad" --scrub-interval 4s
state=$dir/3-n$bad/kv.1.db
for part in 1 2 3; do
    dd if=/dev/urandom of="$state" bs=4096 seek=$(($(stat -c %s "$state") * part / 4 / 4096)) count=1 conv=notrunc status=none
done
until grep -q 'scrub found damage' "$dir/3-n$bad.log"; do sleep 0.02; done
began=$(now)
p99 "during a repair" &
until grep -q 'state repaired' "$dir/3-n$bad.log" && is_ready "$bad"; do sleep 0.05; done
echo "repair, from the finding until the member is ready: $(since "$began") s"
wait $!
grep -E 'scrub found|restarting|repairing|state fetched|state repaired' "$dir/3-n$bad.log" | cut -c 12-60
