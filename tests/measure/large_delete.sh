#!/usr/bin/env bash
# One DeleteRange of a million keys with values of 100 bytes, through the etcd port and on etcd. Prints the time until the
# answer, the CPU time of all members until their files have the change, and the first member's peak memory. Exits with 1 if
# RaftKV is slower than etcd, holds an election, or exceeds the lowest --memory-limit, which its nodes are given.
# Usage: tests/measure/large_delete.sh [KEYS [DIRECTORY]]; NODES (1).
# RAFTKV_BIN, RAFTKV_PORT: as with tests/measure/etcd_api.sh.
set -eu
export LC_ALL=C

keys=${1:-1000000} count=${NODES:-1} limit_mib=256
# shellcheck source=tests/measure/nodes.bash
. "$(dirname "$0")/nodes.bash"
etcd_base=$((base + 20))
node_options=(--memory-limit "${limit_mib}MiB")
command -v etcd >/dev/null || { echo "large_delete: etcd is not installed (package etcd-server)" >&2 && exit 1; }

fill() {
    /usr/bin/python3 -B - "127.0.0.1:$((etcd_base + 1))" "$keys" <<'PYTHON'
import sys
import grpc

txn = grpc.insecure_channel(sys.argv[1], [("grpc.enable_http_proxy", 0)]).unary_unary("/etcdserverpb.KV/Txn")
put = b"\x12\x7e\x12\x7c\x0a\x14dir/%016x\x12\x64" + b"v" * 100  # an element of TxnRequest.success
names = sorted(i * 0x9E3779B97F4A7C15 % 2**64 for i in range(int(sys.argv[2])))
for at in range(0, len(names), 128):
    txn(b"".join(put % name for name in names[at:at + 128]), timeout=60)
PYTHON
}

call() { # METHOD, for the prefix dir/
    curl -sf --max-time 120 "http://127.0.0.1:$((etcd_base + 1))/v3/kv/$1" \
        -d '{"key":"ZGlyLw==","range_end":"ZGlyMA==","count_only":true}'
}

settle() { # STORE
    local i
    for ((i = 1; i <= count; i++)); do
        while [ "$1" = RaftKV ] && (($(metric_of $i overlay_bytes) > 0)); do sleep 0.2; done
    done
    sleep 1
}

measure() { # STORE: sets ms, mib and elections
    local term cpu began
    fill
    settle "$1"
    term=$(call range | jq -r .header.raft_term) cpu=$(cpu_us) began=${EPOCHREALTIME/./}
    call deleterange >"$dir/deleted" || echo "large_delete: $1 gave up, so its time is a lower bound" >&2
    ms=$(((${EPOCHREALTIME/./} - began) / 1000))
    settle "$1"
    cpu=$((($(cpu_us) - cpu) / 1000)) mib=$(peak_mib 1)
    elections=$(($(call range | jq -r .header.raft_term) - term))
    echo "$1: $ms ms, $cpu ms of CPU time, $mib MiB, $elections elections"
    [ "$1" = etcd ] || [ "$(jq -r .deleted "$dir/deleted")" = "$keys" ]
    stop_nodes
}

start_nodes "$count"
measure RaftKV
our_ms=$ms held=$((mib <= limit_mib && elections == 0))
start_etcd "$count"
measure etcd
((held && our_ms <= ms))
