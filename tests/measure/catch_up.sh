#!/usr/bin/env bash
# With the default sizes, no member needs more memory than the man page says: a follower falls behind
# a slow disk and catches up; then it falls behind again, is killed, and catches up after its start.
# Before that, all fill their read caches and tables of sessions.
# Usage: tests/measure/catch_up.sh [DIRECTORY]; SIZE: bytes written each time (1000000000), and
# DIRECTORY needs room for eight times that; RAFTKV_BIN, RAFTKV_PORT: as with tests/measure/figures.sh.
set -eu

size=${SIZE:-1000000000}
export VALUE=${VALUE:-66000} # just over a size class of the allocator, where most is wasted
limit=$(tr -s ' \n' ' ' <"$(dirname "$0")/../../man/raftkv-limits.7.md" | grep -oP 'needs at most \K\d+(?= MiB of memory)')
# shellcheck source=tests/measure/nodes.bash
. "$(dirname "$0")/nodes.bash" 0 "${1:-}"

fail() {
    tail -n 20 "$dir"/*.log >&2
    echo "catch_up: $1" >&2
    exit 1
}

judge() { # WHEN
    local i peak
    for i in 1 2 3; do
        peak=$(peak_mib $i)
        [ -n "$peak" ] || fail "n$i has ended"
        echo "n$slow $1: n$i has needed $peak of $limit MiB"
        [ "$peak" -lt "$limit" ] || fail "n$i needs too much memory"
    done
}

# 100,000 clients write a key each, and every member reads more of them than its caches hold.
fill_caches() {
    local i
    for ((i = 0; i < 100000; i += 1000)); do
        seq $i $((i + 999)) | awk -v url="$url" -v since="$(curl -fsS "$url/kv?count&prefix=none" | jq .index)" '
            NR > 1 { print "next" }
            { printf "header RaftKV-Since:%s\n", since }
            { printf "url %s/kv/small%d\nrequest PUT\ndata %0900d\n", url, $1, $1 }
            { printf "header RaftKV-Client:c%d\nheader RaftKV-Seq:1\nfail\nretry 9\n", $1 }' |
            curl --no-progress-meter -Z -K - >/dev/null
    done
    for i in 1 2 3; do
        curl --no-progress-meter -fZ --retry 9 "http://127.0.0.1:$((base + i))/kv/small[1-50000]" >/dev/null
    done
    echo "read caches have $(($(metric_of 1 read_cache_bytes) >> 20)) MiB"
}

# Each flush empties the page cache of the reader, so that is filled while the flush is slow.
fill_page_cache() {
    local query='prefix=small' cursor
    while :; do
        cursor=$(curl -sSf "$slow_url/kv?consistency=stale&$query" | jq -er '.next // "" | @uri') ||
            fail "n$slow cannot be scanned"
        [ -n "$cursor" ] || break
        query=cursor=$cursor
    done
}

fall_behind() {
    await_leader $((base + 1))
    slow=$(((${url##*:} - base) % 3 + 1))
    slow_url=http://127.0.0.1:$((base + slow))
    curl -sSf --json '{"kind":"fsync-delay","file":"kv.db","delay_ms":10000}' "$slow_url/faults" >"$dir/answer"
    fill_bytes "$size" || fail "writes failed: $(<"$dir/fill")"
    goal=$(metric_of $((${url##*:} - base)) raft_applied_index)
    fill_page_cache
    judge "is slow, at $(metric_of $slow raft_applied_index) of $goal"
}

catch_up() {
    local index deadline=$((SECONDS + 600))
    until index=$(metric_of "$slow" flushed_index) && [ "$index" -ge "$goal" ]; do
        kill -0 "${pids[slow]}" || fail "n$slow has ended"
        [ $SECONDS -lt $deadline ] || fail "n$slow has not caught up after 10 minutes"
        sleep 0.5
    done
}

node_options=(--enable-faults)
start_nodes 3
fill_caches
fall_behind
curl -sSf -X DELETE "$slow_url/faults" >"$dir/answer"
catch_up
judge "has caught up"

fall_behind
kill -KILL "${pids[slow]}"
wait "${pids[slow]}" 2>/dev/null || true
start_node "$slow"
catch_up
judge "has caught up after a start"
