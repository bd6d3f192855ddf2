#!/usr/bin/env bash
# Secondary indexes against their targets. Exits with 1 if one is missed. Each ratio compares loads in one cluster, and is
# the median of the ratios of the rounds. CPU time is that of all members, for each request.
#   lookup  one client finds one random key by a unique field, or GETs one; the nodes have no read cache
#   put     64 clients overwrite random keys without an index, under an indexed prefix, and beside that prefix. The three
#           loads are alike, and every PUT gives the field a new, random value.
#   build   64 clients overwrite keys beside the prefix, before and while its index is built
# There are KEYS keys under each of the two prefixes, with JSON values of about 100 bytes. Each round builds and drops the index.
# Usage: tests/measure/indexes.sh [SECONDS [DIRECTORY]]; KEYS (1000000); ROUNDS (3); NODES (3).
# A load should last for several flushes, so SECONDS is 10 by default. RAFTKV_BIN, RAFTKV_PORT: as with tests/measure/figures.sh.
set -eu -o pipefail
export LC_ALL=C KEYS=${KEYS:-1000000}

seconds=${1:-10} peak=0
# shellcheck source=tests/measure/nodes.bash
. "$(dirname "$0")/nodes.bash"
unset RAFTKV_TOKEN RAFTKV_TOKEN_FILE RAFTKV_USER RAFTKV_TLS_CA RAFTKV_TLS_CERT RAFTKV_TLS_KEY

# The field of key N is at first a permutation of N, so that the orders of keys and of fields are unrelated.
cat >"$dir/keys.lua" <<'LUA'
local keys, call, prefix = tonumber(os.getenv("KEYS")), os.getenv("CALL"), os.getenv("PREFIX")
local padding = string.rep("x", 60)
function init()
    math.randomseed(tonumber(os.getenv("SEED")))
end
function request()
    local n = math.random(0, keys - 1)
    if call == "lookup" then
        return wrk.format("GET", string.format("/kv?index=email&eq=%010d@example.com", n * 48271 % 2147483647))
    end
    local path = string.format("/kv/%s/%09d", prefix, n)
    if call == "get" then
        return wrk.format("GET", path)
    end
    return wrk.format("PUT", path, nil,
        string.format('{"email":"%010d@example.com","note":"%s"}', math.random(0, 2147483646), padding))
end
function done(summary, latency)
    local e = summary.errors
    io.write(string.format('{"requests":%d,"us":%d,"p50":%d,"bytes":%d,"errors":%d}\n', summary.requests, summary.duration,
        latency:percentile(50), summary.bytes, e.connect + e.read + e.write + e.status + e.timeout))
end
LUA

ctl() { "$bin/raftkv-ctl" --endpoints "$url" --timeout 60s "$@"; }

fill() { # PREFIX
    awk -v prefix="$1" -v keys="$KEYS" 'BEGIN {
        padding = sprintf("%060d", 0)
        for (n = 0; n < keys; n++)
            printf "{\"key\":\"%s/%09d\",\"value\":\"{\\\"email\\\":\\\"%010d@example.com\\\",\\\"note\\\":\\\"%s\\\"}\"}\n",
                prefix, n, n * 48271 % 2147483647, padding
    }' | ctl load - >"$dir/answer"
}

await() { # COMMAND...: until it succeeds, for ten minutes at most
    local end=$((SECONDS + 600))
    until "$@" >"$dir/answer"; do
        ((SECONDS < end)) || { echo "indexes: no success: $*" >&2 && exit 1; }
        sleep 0.2
    done
}

no_index() { ctl -o json index list | jq -e '.indexes == []'; }

commit_index() { curl -sf "$url/status" | jq .index.commit; }
commits_beyond() { (($(commit_index) > $1)); }

# Otherwise a load would pay for the flush of the one before it.
flushed() {
    local i commit
    commit=$(commit_index)
    for i in "${!pids[@]}"; do
        (($(metric_of "$i" flushed_index) >= commit)) || return
    done
}

begin_load() { # CALL PREFIX CLIENTS SECONDS
    await flushed
    cpu_before=$(cpu_us)
    CALL=$1 PREFIX=$2 SEED=$RANDOM wrk -t1 -c"$3" -d"$4s" --timeout 30s -s "$dir/keys.lua" "$url" >"$dir/wrk" &
    wrk=$!
}

end_load() { # NAME
    wait "$wrk"
    wrk=
    tail -n 1 "$dir/wrk" | jq -c --arg name "$1" --argjson cpu $(($(cpu_us) - cpu_before)) '
        if .errors > 0 then error("\($name): \(.errors) requests failed") else . end |
        {$name, rate: (.requests / .us * 1e6), cpu: ($cpu / .requests), p50, seconds: (.us / 1e6), bytes: (.bytes / .requests)}' \
        >>"$dir/results"
}

measure() { # NAME CALL PREFIX CLIENTS
    begin_load "${@:2}" "$seconds"
    end_load "$1"
}

run_round() {
    measure 'PUT, no index' put users 64
    fill users # restores the fields that the lookups ask for
    measure 'PUT elsewhere, no index' put other 64
    begin_load put other 64 86400
    await commits_beyond $(($(commit_index) + 10)) # without writes, building would not pause
    ctl index create email --prefix users/ --path /email >"$dir/answer"
    kill -INT "$wrk"
    end_load 'PUT elsewhere, building'
    ctl -o json find email 0000048271@example.com | jq -e '[.items[].key] == ["users/000000001"]' >"$dir/answer"
    measure GET get users 1
    measure lookup lookup users 1
    measure 'PUT elsewhere' put other 64
    measure PUT put users 64
    ctl index drop email >"$dir/answer"
    await no_index
}

trap '[ -z "${wrk:-}" ] || kill "$wrk"; cleanup' EXIT
node_options=(--read-cache 0)
start_nodes "${NODES:-3}"
fill users
fill other
for ((round = 1; round <= ${ROUNDS:-3}; round++)); do
    echo "measuring: round $round" >&2
    run_round
done
for i in "${!pids[@]}"; do
    mib=$(peak_mib "$i")
    peak=$((mib > peak ? mib : peak))
done
stop_nodes

jq -rs 'def median: sort | (.[(length - 1) / 2 | floor] + .[length / 2 | floor]) / 2;
    def rounded: . * 100 | round / 100;
    def of($name; f): map(select(.name == $name) | f);
    def ratio($a; $b; f): [[of($a; f), of($b; f)] | transpose[] | .[0] / .[1]] | median | rounded;
    def row($a; $b; $unit; f; $target; met):
        [$a, $b, $unit, (of($a, $b; f) | median | round), ratio($a; $b; f), (of($a, $b; .cpu) | median | rounded),
            ratio($a; $b; .cpu), "\($target) \(if ratio($a; $b; f) | met then "met" else "MISSED" end)"];
    if ratio("lookup"; "GET"; .bytes) < 0.9 then error("the lookups found nothing") else . end |
    ["load", "base", "unit", "load", "base", "ratio", "CPU us", "base", "ratio", "target"],
    row("lookup"; "GET"; "P50 us"; .p50; "<= 2"; . <= 2),
    row("PUT"; "PUT, no index"; "1/s"; .rate; ">= 0.6"; . >= 0.6),
    row("PUT elsewhere"; "PUT elsewhere, no index"; "1/s"; .rate; ">= 0.95"; . >= 0.95),
    row("PUT elsewhere, building"; "PUT elsewhere, no index"; "1/s"; .rate; ">= 0.7"; . >= 0.7) | @tsv' "$dir/results" >"$dir/rows"
column -t -s $'\t' "$dir/rows"
jq -rs 'map(select(.name | endswith("building")) | .seconds * 10 | round / 10) |
    "building an index on \(env.KEYS) keys took \(map(tostring) | join(", ")) seconds"' "$dir/results"
echo "the most memory of a node was $peak MiB"
! grep -q MISSED "$dir/rows"
