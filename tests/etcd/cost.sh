#!/usr/bin/env bash
# Runs kubernetes.sh on etcd and then on RaftKV, and reports what each store has used since its start: the CPU time
# of all members together, and the peak resident memory of the largest member. Fails if kubernetes.sh does.
#
#     cost.sh [MEMBERS]
set -u -o pipefail
here=$(cd "$(dirname "$0")" && pwd)
# shellcheck source=tests/etcd/store.bash
. "$here/store.bash"
confine "$@"
count=${1:-1}
[[ $# -le 1 && $count == [1-9] ]] || { echo "usage: $0 [MEMBERS]" >&2 && exit 64; }

# Prints the CPU time in clock ticks and the peak memory in KiB.
usage() {
    local member pid
    for member in $(members); do
        pid=$(<"$STORE/$member/pid")
        cat "/proc/$pid/stat" "/proc/$pid/status"
    done | awk '/^[0-9]+ \(/ { ticks += $14 + $15 } $1 == "VmHWM:" && $2 > peak { peak = $2 } END { print ticks, peak }'
}

unset STORE
trap stop_store EXIT
trap 'exit 1' INT TERM
rows=()
for kind in etcd raftkv; do
    echo "=== $kind" >&2
    start_store $kind "$count" && "$here/kubernetes.sh" --grpc "$(addresses)" --http "$(client_url 1)" >&2 || exit
    rows+=("$kind $(usage)")
    stop_store || exit
done
printf '%s\n' "${rows[@]}" | awk -v hertz="$(getconf CLK_TCK)" '
    BEGIN { printf "%-8s %10s %14s\n", "store", "CPU time", "peak memory" }
    { printf "%-8s %8.2f s %10.1f MiB\n", $1, $2 / hertz, $3 / 1024; ticks[NR] = $2; peak[NR] = $3 }
    END { printf "%-8s %10.2f %14.2f\n", "ratio", ticks[2] / ticks[1], peak[2] / peak[1] }'
