#!/usr/bin/env bash
# Compares three members of RaftKV and of etcd on slow disks and long links. In each cell of the matrix, 64 clients put values
# at the leader, each one after the other. The table has the writes a second and the failed writes of both stores.
# Usage: tests/measure/bench_matrix.sh [SECONDS [DIRECTORY]]: the length of a measurement (4), which follows a second of
# warming up, and where the stores keep data.
#   SYNCS    the milliseconds that are added to each sync of each member ("2 20 200")
#   DELAYS   the milliseconds that are added to each round trip between members; even numbers ("0 80")
#   VALUES   the sizes of the values in bytes ("100 10000 100000")
#   RAFTKV_BIN, RAFTKV_PORT: as in nodes.bash. The servers take ports up to RAFTKV_PORT+73.
#   RAFTKV_TEST_TOOLS: where slow-disk is (RAFTKV_BIN/../tests/tools)
# The status is 1 if a cell misses the target: RaftKV may fail no more writes than etcd, and without a delay it must commit 1.5
# times as many.
set -euo pipefail
export LC_ALL=C

seconds=${1:-4}
read -ra syncs <<<"${SYNCS:-2 20 200}"
read -ra delays <<<"${DELAYS:-0 80}"
read -ra values <<<"${VALUES:-100 10000 100000}"
here=$(dirname "$0")
# shellcheck source=tests/measure/nodes.bash
. "$here/nodes.bash"
# shellcheck source=tests/measure/bench_peers.bash
. "$here/bench_peers.bash"
benchmark=bench-matrix slow_disk=${RAFTKV_TEST_TOOLS:-$bin/../tests/tools}/slow-disk

check_setup() {
    local number
    for number in "$seconds" "${values[@]}"; do
        [[ $number =~ ^[1-9][0-9]*$ ]] || fail "SECONDS and VALUES must be positive integers, not '$number'"
    done
    for number in "${syncs[@]}" "${delays[@]}"; do
        [[ $number =~ ^(0|[1-9][0-9]*)$ ]] || fail "SYNCS and DELAYS must be numbers, not '$number'"
    done
    for number in "${delays[@]}"; do
        ((number % 2 == 0)) || fail "DELAYS must be even, not '$number'"
    done
    command -v etcd >/dev/null || fail 'etcd is not installed (see make deps bench-matrix)'
    [ -x "$slow_disk" ] || fail 'tests/tools is not built: make tools'
}

# The members then reach each other through delay.py. The clients do not.
start_links() { # MILLISECONDS
    local i link ports=()
    peer_shift=$(($1 > 0 ? 40 : 0))
    (($1 > 0)) || return 0
    for i in 1 2 3 31 32 33; do
        require_port $((peer_shift + i))
        ports+=("$((base + peer_shift + i)):$((base + i))")
    done
    exec {link}< <(exec python3 "$here/delay.py" $(($1 / 2)) "${ports[@]}" 2>>"$dir/links.log")
    pids[0]=$!
    read -r -u "$link" _ || fail 'delay.py did not start' "$dir/links.log"
    exec {link}<&-
}

start_store() { # STORE: sets url and protocol
    if [ "$1" = etcd ]; then
        start_etcd 3
        await find_etcd_leader 3
        protocol=etcd
    else
        start_nodes 3
        await curl -sf -X PUT -d 1 "$url/kv/first"
        protocol=http
    fi
}

# Writes the report of each size to $dir/STORE-SIZE.json. Status 4 means that all writes have failed, which the report shows.
measure_store() { # STORE SYNC DELAY
    local value launcher=("$slow_disk" "$2")
    start_links "$3"
    start_store "$1"
    for value in "${values[@]}"; do
        "$bin/raftkv-bench" --endpoints "$url" --protocol "$protocol" -w put -c 64 --keys 1000 --value-size "$value" \
            --warmup 1s -d "${seconds}s" -o json >"$dir/$1-$value.json" 2>"$dir/output" ||
            [[ $? = 4 && -s $dir/$1-$value.json ]] || fail "the load on $1 failed:" "$dir/output"
    done
    stop_nodes
    rm -rf "$dir"/3-n? "$dir"/etcd-?
}

# Returns 1 if the cell misses the target.
print_cell() { # SYNC DELAY VALUE
    jq -rs 'map(.operations.all | .rate, .total - .answered) | @tsv' "$dir/raftkv-$3.json" "$dir/etcd-$3.json" |
        awk -v sync="$1" -v delay="$2" -v value="$3" '{
            missed = $2 > $4 || $1 == 0 || (delay == 0 && $1 < 1.5 * $3)
            printf "%7d %8d %7d %9.0f %7d %9.0f %7d %6s%s\n", sync, delay, value, $1, $2, $3, $4,
                ($3 > 0 ? sprintf("%.2f", $1 / $3) : "-"), (missed ? "  MISSED" : "")
            exit missed
        }'
}

check_setup
"$bin/raftkv-node" --version | sed -n 1p
etcd --version | sed -n '1s/ Version://p'
echo 'sync ms delay ms   bytes  RaftKV/s  failed    etcd/s  failed  ratio'
status=0
for sync in "${syncs[@]}"; do
    for delay in "${delays[@]}"; do
        measure_store raftkv "$sync" "$delay"
        measure_store etcd "$sync" "$delay"
        for value in "${values[@]}"; do
            print_cell "$sync" "$delay" "$value" || status=1
        done
    done
done
exit $status
