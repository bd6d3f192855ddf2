#!/usr/bin/env bash
# These programs beside those of a release: wrk with 64 connections, as ratios of their rates. A machine's speed changes
# from second to second, so two clusters take turns of 50 ms, each stopped with its load in between. Two clusters of one
# program differ for as long as they live, so each round has new ones; the error printed is the standard error over rounds.
# Usage: tests/measure/release.sh [NODES [WORK]...]; WORK: GET, PUT, or POST for batches (all three); ROUNDS (5);
# RELEASE: a commit (the last release); RAFTKV_BIN, RAFTKV_PORT: as with tests/measure/figures.sh.
set -eu

count=${1:-3} works=("${@:2}")
[ ${#works[@]} -gt 0 ] || works=(GET PUT POST)
# shellcheck source=tests/measure/nodes.bash
. "$(dirname "$0")/nodes.bash" 0
released=$("$(dirname "$0")/../compat/release.sh" "${RELEASE:-$(<"$(dirname "$0")/../compat/last-release")}" "$bin/../releases" 2)
bins=("$released" "$bin") urls=() # a side is 0 or 1; its load has the number before its nodes

seq -f "key%g" 0 99999 | awk -v dir="$dir" -v value="$(printf %0100d 0)" '{
    printf "%s{\"op\":\"put\",\"key\":\"%s\",\"value\":\"%s\"}%s", NR % 1000 == 1 ? "{\"ops\":[" : ",", $1, value,
        NR % 1000 ? "" : "]}" >(dir "/batch" int((NR - 1) / 1000)) }'

start() { # SIDE: with 100,000 keys, in the leader's cache too
    bin=${bins[$1]}
    start_nodes "$count" $((10 * $1 + 1))
    urls[$1]=$url
    curl -sSf --retry 9 -X POST -H 'Content-Type: application/json' -T "$dir/batch[0-99]" "$url/batch" >/dev/null
    until [ "$(curl -sf "$url/node" | jq .storage.keys)" = 100000 ]; do # they are counted when they are flushed
        kill -0 "${pids[${url##*:} - base]}"
        sleep 0.2
    done
    seq -f "$url/kv/key%g" 0 99999 | split -n r/4 - "$dir/urls"
    printf '%s\n' "$dir"/urls* | xargs -P4 -n1 h2load --h1 -m16 -n25000 -i >"$dir/warmed"
    [ "$(grep -c 'status codes: 25000 2xx' "$dir/warmed")" = 4 ] || {
        echo "release: not all keys could be read" >&2
        exit 1
    }
}

signal() { # SIGNAL SIDE
    local i all=()
    for ((i = 0; i <= count; i++)); do
        all+=("${pids[10 * $2 + i]}")
    done
    kill "-$1" "${all[@]}" 2>/dev/null || true # its load may be over
}

# A side that has lost a node or its leader does other work.
require_whole() { # SIDE
    local i url=
    for ((i = 10 * $1 + 1; i <= 10 * $1 + count; i++)); do
        await_leader $((base + i))
        [ "$url" = "${urls[$1]}" ] && ! grep 'Socket errors' "$dir/wrk$1" >&2 && continue
        echo "release: connections have failed, or the leader has changed" >&2
        exit 1
    done
}

race() { # WORK: prints how many requests of each side succeeded
    local side
    for side in "${sides[@]}"; do
        METHOD=$1 ORDER=random wrk -t1 -c64 -d6s -s "$dir/load.lua" "${urls[side]}" >"$dir/wrk$side" &
        pids[10 * side]=$!
    done
    while [ -e "/proc/${pids[0]}" ] || [ -e "/proc/${pids[10]}" ]; do
        for side in "${sides[@]}"; do
            signal STOP $((!side))
            signal CONT "$side"
            sleep 0.05
        done
    done
    signal CONT "${sides[0]}"
    unset 'pids[0]' 'pids[10]'
    require_whole 0
    require_whole 1
    awk '/requests in/ { done[++side] = $1 } /Non-2xx/ { done[side] -= $NF } END { print done[1], done[2] }' "$dir"/wrk[01]
}

for ((round = 0; round < ${ROUNDS:-5}; round++)); do
    sides=($((round % 2)) $((1 - round % 2)))
    start "${sides[0]}"
    start "${sides[1]}"
    for work in "${works[@]}"; do
        echo -n "$work "
        race "$work"
    done >>"$dir/counts"
    { kill -KILL "${pids[@]}" && wait; } 2>/dev/null
    pids=()
    rm -r "${dir:?}/$count"-*
done
awk -v nodes="$count" -v n="$round" '{ x = log($3 / $2); mean[$1] += x / n; squares[$1] += x * x / n }
    END {
        for (work in mean)
            printf "%d nodes, %s: %.3f of the release%s\n", nodes, work, exp(mean[work]),
                (n > 1 ? sprintf(", +- %.3f", sqrt((squares[work] - mean[work] ^ 2) / (n - 1))) : "")
    }' "$dir/counts"
