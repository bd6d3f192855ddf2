#!/usr/bin/env bash
# Every fault, and pairs of them, on three and on five nodes, with the workloads in turn; every fault with each of the
# workloads txn, watch and lock; a few runs in data format 6 and across the upgrade; and every fault on a mirror
# and on three shards; the faults that the cluster must heal, alone and among others:
# faults.sh CHECK TIME FIRST_SEED [RESULTS [OPTION]...], CHECK being raftkv-check, TIME as in --time, further options of
# raftkv-check run. A line each, and in RESULTS (a file) a JSON object each. What is violated is kept; exit status 9,
# or 10 if something else than that went wrong. SHARE=2/3 makes only the second of every three runs.
set -u
check=${1:?usage: faults.sh CHECK TIME FIRST_SEED [RESULTS]} time=${2:?} seed=${3:?} results=${4:-}
shift "$(($# < 4 ? $# : 4))"

faults=(none kill kill-all pause partition-halves partition-leader partition-one-way partition-ring partition-flapping
    slow lossy membership transfer rolling-restart connections)
if "${check%raftkv-check}raftkv-node" --help | grep -q -- --enable-faults; then
    faults+=(disk-stall disk-error disk-full clock-jump clock-drift crash pause+clock-drift kill+disk-stall names+kill)
else
    echo "faults: nodes do not know --enable-faults: disks, clocks and crash are left out" >&2
fi
faults+=(kill+partition pause+partition lossy+membership transfer+partition slow+kill-all)
workloads=(register append set bank scan batch)
versioned=(txn watch lock)

result=$(mktemp)
trap 'rm -f "$result"' EXIT
violated=0 inconclusive=0 number=0
extra=("$@") share=${SHARE:-1/1}
seed=$((seed - 1))

# one NODES FAULT WORKLOAD [OPTION]...
one() {
    local nodes=$1 fault=$2 workload=$3 status=0 out
    shift 3
    (((++seed - ${share%/*}) % ${share#*/} == 0)) || return 0
    : >"$result"
    out=$("$check" run --nodes "$nodes" --faults "$fault" --workload "$workload" --time "$time" \
        --seed "$seed" --json "$result" "$@" "${extra[@]}" 2>&1) || status=$?
    printf '%-18s %s nodes, %-8s seed %s%s: %s\n' "$fault" "$nodes" "$workload" "$seed" "${*:+ $*}" \
        "$(jq -r '"\(.operations) operations, available \(.availability) %, \(.result)"' "$result")"
    [ "$status" -eq 0 ] || echo "$out"
    [ "$status" -ne 9 ] || violated=1
    [ "$status" -eq 0 ] || [ "$status" -eq 9 ] || inconclusive=1
    [ -z "$results" ] || cat "$result" >>"$results"
}

for nodes in 3 5; do
    for fault in "${faults[@]}"; do
        one "$nodes" "$fault" "${workloads[number++ % ${#workloads[@]}]}"
    done
done
for fault in "${faults[@]}"; do
    for workload in "${versioned[@]}"; do
        one $((number++ % 2 ? 5 : 3)) "$fault" "$workload"
    done
done
for workload in "${workloads[@]}"; do
    one 3 kill,partition "$workload" --data-format 6
done
for workload in "${workloads[@]}" "${versioned[@]}"; do
    one 3 "${faults[number++ * 7 % ${#faults[@]}]}" "$workload" --upgrade
done
# The last release is built from the history of the repository, which a source archive lacks.
root=$(dirname "$0")/../..
upgrade=(--upgrade)
former=$("$root/tests/compat/release.sh" "$(<"$root/tests/compat/last-release")" "$root/build/releases") &&
    upgrade=(--upgrade-from "$former/raftkv-node")
for workload in "${workloads[@]}" "${versioned[@]}"; do
    one 3 "${faults[number++ * 7 % ${#faults[@]}]}" "$workload" "${upgrade[@]}"
done
for workload in "${versioned[@]}"; do
    [ -z "$former" ] || one 3 kill,partition "$workload" "${upgrade[@]}" --data-format 5
done
one 3 kill,partition txn --mirror "${upgrade[@]}"
one 3 kill,partition txn --shards 2 "${upgrade[@]}"
workloads+=("${versioned[@]}")
for fault in "${faults[@]}" partition-sites partition-sites+kill crash-mirror+lossy; do
    one 3 "$fault" "${workloads[number++ % ${#workloads[@]}]}" --mirror --promote
done
for workload in "${workloads[@]}"; do
    one $((number++ % 3 ? 3 : 1)) crash-mirror "$workload" --mirror --promote
done
for fault in "${faults[@]}" partition-sites partition-sites+kill crash-shard+lossy; do
    one 3 "$fault" "${workloads[number++ % ${#workloads[@]}]}" --shards 3
done
for workload in "${workloads[@]}"; do
    one $((number++ % 3 ? 3 : 1)) crash-shard "$workload" --shards 3
done
damages=(bit-flip lost-sector truncated-file deleted-file wipe divergence lost-machine)
for nodes in 3 5; do
    for fault in "${damages[@]}"; do
        one "$nodes" "$fault" "${workloads[number++ % ${#workloads[@]}]}"
    done
done
# Each fault lasts until the cluster has healed, so only a longer run has them all.
time=90s one 3 "$(IFS=, && echo "${damages[*]}"),kill,pause,partition,membership" append
[ $violated -eq 0 ] || exit 9
[ $inconclusive -eq 0 ] || exit 10
