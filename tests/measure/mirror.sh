#!/usr/bin/env bash
# The three targets of a mirror, with a round trip of 80 ms between its sites (delay.py), and RATE writes a second of 100
# bytes to 100,000 keys. Exits with 1 if one is missed.
#   lag    The largest lag that the standby reports, asked ten times a second.
#   CPU    The CPU time of all members of a cluster for each write, without a mirror and as a source. A third cluster has
#          no mirror, and the rounds take turns in which comes first. The ratio is the median of those of the rounds.
#   pause  The longest time without an acknowledged write during each of SWITCHES switches under that load, for a
#          client that knows a node of each site (write_gap.py).
# Usage: tests/measure/mirror.sh [SECONDS [DIRECTORY]]; ROUNDS (5); RATE (5000); NODES (3, at most); SWITCHES (6).
# RAFTKV_BIN, RAFTKV_PORT: as with tests/measure/figures.sh.
set -eu -o pipefail
export LC_ALL=C

seconds=${1:-5} count=${NODES:-3}
# shellcheck source=tests/measure/nodes.bash
. "$(dirname "$0")/nodes.bash"
source=0 standby=1 alone=2 far=10 # The link forwards each port to the one that is `far` lower.

ports() { seq $((base + 3 * $1 + 1 + ${2:-0})) $((base + 3 * $1 + count + ${2:-0})); } # SITE [OFFSET]
urls() { ports "$@" | sed 's|^|http://127.0.0.1:|' | paste -sd,; }
call() { curl -sS --fail-with-body --max-time 30 "${@:3}" "$(urls "$1" | cut -d, -f1)$2"; } # SITE PATH [OPTION]...

site_cpu_us() {
    local all=("${pids[@]:3 * $1 + 1:count}")
    local pids=("${all[@]}")
    cpu_us
}

bind() { # SITE PATH PARTNER
    call "$3" /mirror | jq --arg urls "$(urls "$3" $far)" '{cluster, urls: $urls | split(","), fixed: true}' |
        call "$1" "$2" -H 'Content-Type: application/json' -d @- >"$dir/answer"
}

await_standby() {
    local tries
    for ((tries = 0; tries < 300; tries++)); do
        call $standby /mirror >"$dir/answer"
        ! jq -e '.role == "standby" and .lag_known and .lag_ms < 500' "$dir/answer" >/dev/null || return 0
        sleep 0.1
    done
    echo "the standby has not caught up: $(cat "$dir/answer")" >&2
    exit 1
}

load() { # SITE SECONDS
    "$bin/raftkv-bench" --endpoints "$(urls "$1")" --target leader -w put --keys 100000 --value-size 100 -c 64 \
        --rate "${RATE:-5000}" -d "$2s" -o json
}

# The standby is asked during both kinds of rounds, so that the machine has the same load in each.
measure() { # SITE
    local before
    before=$(site_cpu_us "$1")
    load "$1" "$seconds" >"$dir/load" &
    while kill -0 $! 2>/dev/null; do
        call $standby /mirror >>"$dir/lags-$1"
        sleep 0.1
    done
    wait $!
    jq -c --argjson us $(($(site_cpu_us "$1") - before)) '.operations.all |
        if .answered < .total then error("failures: \(.)") else {rate, us: ($us / .answered)} end' "$dir/load" >>"$dir/cpu-$1"
    await_standby
}

switch() {
    local loading probing
    load $source 3 >"$dir/load" 2>&1 &
    loading=$!
    python3 "$(dirname "$0")/write_gap.py" 3 "$(ports $source | sed -n 1p)" "$(ports $standby | sed -n 1p)" >>"$dir/pauses" &
    probing=$!
    sleep 1
    call $source /mirror/switch -H 'Content-Type: application/json' -d '{}' >"$dir/answer"
    wait $loading || true # Its later writes are refused, because it stays with one cluster.
    wait $probing
    source=$standby standby=$((1 - standby))
    await_standby
}

links=()
for site in $source $standby $alone; do
    start_nodes "$count" $((3 * site + 1))
done
for port in $(ports $source) $(ports $standby); do
    require_port $((port - base + far))
    links+=("$((port + far)):$port")
done
exec {link}< <(exec python3 "$(dirname "$0")/delay.py" 40 "${links[@]}")
pids[far]=$!
read -r -u "$link" _
bind $standby /mirror/follow $source
bind $source /mirror/offer $standby
await_standby

order=("$source" "$alone" "$source")
for ((round = 0; round < ${ROUNDS:-5}; round++)); do
    echo "measuring: round $((round + 1))" >&2
    measure "${order[round % 2]}"
    measure "${order[round % 2 + 1]}"
done
for ((round = 0; round < ${SWITCHES:-6}; round++)); do
    echo "measuring: switch $((round + 1))" >&2
    switch
done

jq -rn --slurpfile lags "$dir/lags-0" --slurpfile with "$dir/cpu-0" --slurpfile without "$dir/cpu-$alone" \
    --slurpfile pauses "$dir/pauses" --argjson rate "${RATE:-5000}" '
    def median: sort | (.[(length - 1) / 2 | floor] + .[length / 2 | floor]) / 2;
    def row(name; target; met): [name, (median, min, max | . * 100 | round / 100),
        if target == "" then "-" else "\(target) \(if met then "met" else "MISSED" end)" end];
    ["", "median", "least", "most", "target"],
    ($with | map(.rate | round) | row("writes/s of the source"; "\($rate)"; median >= 0.95 * $rate)),
    ($lags | map(.lag_ms) | row("lag, ms"; "500"; max < 500)),
    ($without | map(.us) | row("CPU us/write without a mirror"; ""; true)),
    ($with | map(.us) | row("CPU us/write of the source"; ""; true)),
    ([$without, $with] | transpose | map(.[0].us / .[1].us) | row("ratio"; "0.85"; median >= 0.85)),
    ($pauses | row("pause of a switch, ms"; "1000"; max < 1000)) | @tsv' >"$dir/rows"
column -t -s $'\t' "$dir/rows"
! grep -q MISSED "$dir/rows"
