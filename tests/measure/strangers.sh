#!/usr/bin/env bash
# The rate of a user's GETs on one node with TLS, alone and beside strangers who send as fast as the node lets them: 64
# connections with 16 requests in flight on each. Prints the ratio for each round and kind of load; the target is 0.7.
# Usage: tests/measure/strangers.sh [SECONDS [DIRECTORY]]; ROUNDS (3). RAFTKV_BIN, RAFTKV_PORT: as with figures.sh.
set -eu -o pipefail
export LC_ALL=C

seconds=${1:-3} scheme=https
# shellcheck source=tests/measure/nodes.bash
. "$(dirname "$0")/nodes.bash"
use_certificates
etcd_base=$((base + 10))
start_nodes 1
(umask 077 && "$bin/raftkv-ctl" --endpoints "$url" "${node_options[@]}" auth enable >"$dir/token" 2>"$dir/answer")
printf '\0\0\0\0\3\n\1k' >"$dir/range"

rate() {
    "$bin/raftkv-bench" --endpoints "$url" --tls-ca "$dir/tls/ca.crt" --token-file "$dir/token" -c 64 -o json \
        --keys 1000 --preload 1000 -w get -d "${seconds}s" | jq '.operations.all.rate | round'
}

beside() { # NAME H2LOAD_ARGUMENT…
    local alone
    alone=$(rate)
    h2load -c 64 -m 16 -n 1000000000 "${@:2}" >"$dir/strangers" &
    rate | jq -r --arg name "$1" --argjson alone "$alone" '"\($name): \(.)/s of \($alone)/s, \(. / $alone * 100 | round / 100)"'
    kill $! # fails if the load has ended early
    wait $! || true
}

for ((round = 0; round < ${ROUNDS:-3}; round++)); do
    beside "refused GETs" --h1 "$url/kv/k"
    beside "the API's description" --h1 "$url/openapi.json"
    beside "refused Ranges" --npn-list h2 -d "$dir/range" -H 'content-type: application/grpc' \
        "https://127.0.0.1:$((etcd_base + 1))/etcdserverpb.KV/Range"
    beside "a handshake for each request" --h1 -H 'connection: close' "$url/livez"
done
