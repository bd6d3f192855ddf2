#!/usr/bin/env bash
# Measures import-etcd of KEYS keys (10000) that each have a lease of 10 s, against the same keys without leases. The
# target's etcd port is behind a round trip of 10 ms (delay.py). The leases may take 3 times as long, and none may expire.
#
#     import.sh [ROUNDS [DIRECTORY]]
#
# NODES (1) is the size of the target. With TO=follower, the import talks to a member that does not lead.
# The machine must be idle, or etcd itself loses leases, and the import reports that its source has changed.
set -eu -o pipefail
here=$(cd "$(dirname "$0")" && pwd)
# shellcheck source=tests/measure/nodes.bash
. "$here/nodes.bash"
PATH=$PATH:$here/../../build/etcd/usr/bin
keys=${KEYS:-10000} etcd_base=$((base + 10)) old=127.0.0.1:$((base + 21)) far=$((base + 40))

start_helper() { # SCRIPT ARGUMENT...: waits for its first line
    local output
    exec {output}< <(exec /usr/bin/python3 -B "$@")
    pids+=($!)
    read -r -u "$output"
    exec {output}<&-
}

# The import fails if a lease expires on either side.
measure() { # TTL: sets ms
    local began member
    start_etcd 1
    start_nodes "${NODES:-1}" 2
    member=$((${url##*:} - base))
    [ "${TO:-}" != follower ] || member=$((member == 2 ? 3 : 2))
    start_helper "$here/delay.py" 5 "$far:$((etcd_base + member))"
    start_helper "$here/../etcd/registry.py" "$old" "$keys:$1"
    began=$(date +%s%3N)
    "$bin/raftkv-ctl" --endpoints "$url" --timeout 30s -o json import-etcd --to "127.0.0.1:$far" "$old" >"$dir/answer"
    ms=$(($(date +%s%3N) - began))
    jq -e ".keys == $keys and .leases == $(($1 ? keys : 0))" "$dir/answer" >/dev/null
    stop_nodes
    rm -r "${dir:?}"/*/
}

for ((round = 0; round < ${1:-3}; round++)); do
    measure 0
    plain_ms=$ms
    measure 10
    printf '%d keys: %d ms without leases, %d ms with them, none expired; ratio %s (target: at most 3)\n' \
        "$keys" "$plain_ms" "$ms" "$(jq -n "100 * $ms / $plain_ms | round / 100")"
done
