#!/usr/bin/env bash
# Measures ls and revert on one node that has a million keys, in 100 folders.
#
#     undo.sh [ROUNDS [DIRECTORY]]
#
# The listing of those folders is compared with a scan of 100 keys, over one connection. The revert of 100,000 deleted
# keys is compared with a load of the same keys, and its memory with that of a revert of all keys.
set -eu -o pipefail
# shellcheck source=tests/measure/nodes.bash
. "$(dirname "$0")/nodes.bash"

ctl() { /usr/bin/time -f '%e s, %M KiB' -o "$dir/time" "$bin/raftkv-ctl" --endpoints "$url" --timeout 60s "$@" >"$dir/answer" 2>&1; }
keys() { awk -v n="$1" 'BEGIN { for (i = 0; i < n; i++) printf "{\"key\":\"d%02d/%07d\",\"value\":\"%0100d\"}\n", i / 10000, i, i }'; }
latency() { wrk -t 1 -c 1 -d 2s --latency "$url/kv?$1" | awk '$1 == "50%" { print $2 }'; }

delete_and_revert() { # PREFIX
    local version
    version=$(curl -sf "$url/kv?limit=1" | jq .index)
    ctl delete --prefix "$1"
    ctl revert --prefix "$1" --to "$version"
    echo "$(<"$dir/time") for $(tail -n 1 "$dir/answer" | cut -d , -f 1)"
}

node_options=(--history-size 2GiB)
start_nodes 1
keys 100000 >"$dir/tenth"
keys 1000000 | ctl load -
for ((round = 0; round < ${1:-3}; round++)); do
    echo "ls: $(latency 'keys_only&delimiter=/'); scan: $(latency 'keys_only&limit=100') (target: at most 5 times)"
    ctl delete --prefix d0
    ctl load "$dir/tenth"
    echo "load: $(<"$dir/time")"
    echo "revert: $(delete_and_revert d0) (target: at most 2 times)"
done
echo "revert: $(delete_and_revert d)"
