#!/usr/bin/env bash
# The three targets of a sharded store. Exits with 1 if one is missed.
#   scale   Writes a second of 1, 2 and 4 shards (SHARDS), with the same clients and 100,000 keys. Each node is in a cgroup
#           with QUOTA microseconds of CPU time in every 10 ms (1000, a tenth of a core), so that a few cores can stand for
#           many machines. This needs the right to create cgroups. It also shows the nodes of the largest store as one
#           cluster (WIDE, 12), and all stores without a quota. QUOTA=0 runs only those.
#   pause   The longest time without an acknowledged write (write_gap.py) to a range that moves and to one that stays,
#           during each of MOVES moves (4), and without a move. The store takes RATE writes a second meanwhile (2000).
#   memory  The most memory of any node during a move of BYTES (10^9), against the bound MIB (450).
# Usage: tests/measure/shards.sh [SECONDS [DIRECTORY [BYTES]]]; WORK (scale pause memory); NODES (3 in each shard); CLIENTS (1024 for scale, or else 128).
# RAFTKV_BIN: as with tests/measure/figures.sh. The nodes take the twelve ports after RAFTKV_PORT.
set -eu -o pipefail
export LC_ALL=C

seconds=${1:-10} bytes=${3:-1000000000} count=${NODES:-3} keys=${KEYS:-100000}
# shellcheck source=tests/measure/nodes.bash
. "$(dirname "$0")/nodes.bash"
groups=()
trap 'cleanup; [ ${#groups[@]} -eq 0 ] || rmdir "${groups[@]}"' EXIT

port() { echo $((base + $1 * count + 1)); } # SHARD, from 0
urls() { seq "$(port "$1")" $(($(port "$1") + count - 1)) | sed 's|^|http://127.0.0.1:|' | paste -sd,; }
call() { curl -sS --fail-with-body --max-time 30 "${@:3}" "http://127.0.0.1:$(port "$1")$2"; } # SHARD PATH [OPTION]...
key() { printf 'key%012d' "$1"; }
row() { printf '%s\t%s\t%s\n' "$@" >>"$dir/rows"; } # NAME FIGURE TARGET
judge() { awk "BEGIN { print \"$1\", ($2) ? \"met\" : \"MISSED\" }"; } # TARGET CONDITION

start_shards() { # SHARDS
    local shard
    for ((shard = 0; shard < $1; shard++)); do
        start_nodes "$count" $((shard * count + 1))
    done
}

stop_shards() {
    stop_nodes
    rm -rf "$dir"/*-n*
}

offer() { # SHARD PARTNER JQ_FIELDS
    call "$2" /shards | jq --arg urls "$(urls "$2")" "{partner: .cluster, urls: \$urls | split(\",\"), $3}" |
        call "$1" /moves -H 'Content-Type: application/json' -d @- >"$dir/answer"
}

move() { # SOURCE TARGET START: all keys from there on
    local shard
    offer "$1" "$2" "role: \"source\", start: \"$3\""
    offer "$2" "$1" "role: \"target\", start: \"$3\", store, id: $(jq .move.id "$dir/answer")"
    for shard in "$1" "$2"; do
        until call "$shard" /shards >"$dir/answer" && jq -e '.move.state == "idle"' "$dir/answer" >/dev/null; do
            kill -0 "${pids[@]}"
            sleep 0.1
        done
        jq -e '.move.outcome == "done"' "$dir/answer" >/dev/null || { cat "$dir/answer" >&2 && exit 1; }
    done
}

limit_nodes() { # QUOTA
    local i group root
    root=$(findmnt -nro TARGET -t cgroup -O cpu || findmnt -nro TARGET -t cgroup2)
    for i in "${!pids[@]}"; do
        group=$root/raftkv-shards-$$-$i
        [ -d "$group" ] || { mkdir "$group" && groups+=("$group"); } || exit 1
        if [ -e "$group/cpu.max" ]; then
            echo "$1 10000" >"$group/cpu.max"
        else
            echo 10000 >"$group/cpu.cfs_period_us"
            echo "$1" >"$group/cpu.cfs_quota_us"
        fi
        echo "${pids[i]}" >"$group/cgroup.procs"
    done
}

load() { # OPTION...
    "$bin/raftkv-bench" --endpoints "$(urls 0)" --target leader -w put --key-prefix key --keys "$keys" --value-size 100 \
        -c "${CLIENTS:-128}" --timeout 30s -o json "$@"
}

measure_rate() { # SHARDS QUOTA: sets rate
    local shard
    echo "measuring: $1 shards of $count, quota $2" >&2
    start_shards "$1"
    for ((shard = 1; shard < $1; shard++)); do
        move $((shard - 1)) "$shard" "$(key $((keys * shard / $1)))"
    done
    [ "$2" -eq 0 ] || limit_nodes "$2"
    rate=$(CLIENTS=${CLIENTS:-1024} load --warmup 1s -d "${seconds}s" | jq '.operations.all | if .answered < .total then error("failures: \(.)") else .rate | round end')
    stop_shards
}

scale() {
    local quota shards one ratio target
    for quota in $(printf '%s\n' "${QUOTA:-1000}" 0 | uniq); do
        one=
        for shards in ${SHARDS:-1 2 4}; do
            measure_rate "$shards" "$quota"
            one=${one:-$rate} target=-
            ratio=$(awk "BEGIN { printf \"%.2f\", $rate / $one }")
            ((shards != 4 || quota == 0)) || target=$(judge 3.2 "$ratio >= 3.2")
            row "writes/s, $shards shards, quota $quota" "$rate ($ratio times)" "$target"
        done
        count=${WIDE:-12} measure_rate 1 "$quota"
        row "writes/s, one cluster of ${WIDE:-12}, quota $quota" "$rate" -
    done
}

gaps() { # NAME [SOURCE TARGET]
    local waiting=() pid
    load --rate "${RATE:-2000}" -d "${seconds}s" >"$dir/load" &
    waiting+=($!)
    KEY=z python3 "$(dirname "$0")/write_gap.py" "$seconds" "$(port "${2:-0}")" >>"$dir/$1-moved" &
    waiting+=($!)
    KEY=a python3 "$(dirname "$0")/write_gap.py" "$seconds" "$(port 0)" >>"$dir/$1-other" &
    waiting+=($!)
    sleep 0.5
    [ $# -eq 1 ] || move "$2" "$3" "$(key $((keys / 2)))"
    kill -0 "${waiting[1]}" || { echo "the move outlasted the load: give more SECONDS" >&2 && exit 1; }
    for pid in "${waiting[@]}"; do
        wait "$pid"
    done
}

longest() { sort -n "$dir/$1" | tail -1; }

pause() {
    local round
    start_shards 2
    load --preload "$keys" -n 1 >"$dir/load"
    for ((round = 0; round < ${MOVES:-4}; round++)); do
        echo "measuring: move $((round + 1))" >&2
        gaps quiet
        gaps move $((round % 2)) $((1 - round % 2))
    done
    stop_shards
    row "pause of the moved range, ms" "$(longest move-moved)" "$(judge 200 "$(longest move-moved) < 200")"
    row "pause of another range, ms" "$(longest move-other)" -
    row "the same without a move, ms" "$(longest quiet-other)" -
}

memory() {
    local i most
    echo "measuring: a move of $bytes bytes" >&2
    start_shards 2
    url=$(urls 0) fill_bytes "$bytes"
    for i in "${pids[@]}"; do
        echo 5 >"/proc/$i/clear_refs" # forgets the peak so far
    done
    move 0 1 ' '
    most=$(for i in "${!pids[@]}"; do peak_mib "$i"; done | sort -n | tail -1)
    stop_shards
    row "most memory during a move, MiB" "$most" "$(judge "${MIB:-450}" "$most <= ${MIB:-450}")"
}

row '' measured target
for work in ${WORK:-scale pause memory}; do
    case $work in
    scale) scale ;;
    pause) pause ;;
    memory) memory ;;
    *) echo "WORK has scale, pause or memory, not $work" >&2 && exit 2 ;;
    esac
done
column -t -s $'\t' "$dir/rows"
! grep -q MISSED "$dir/rows"
