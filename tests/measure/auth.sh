#!/usr/bin/env bash
# GET and PUT over TLS, without authentication and with the token of a user who has one prefix. Each round switches
# authentication off and on in the same cluster, and the rounds take turns in which comes first. Prints the rate, and the
# CPU time of all members for each request. Ratios are medians of the ratios of the rounds. Exits with 1 if the rate with
# a token is below 0.95 of that without.
# The clients of raftkv-bench are spread over the members. There are 10,000 keys with values of 100 bytes.
# Usage: tests/measure/auth.sh [SECONDS [DIRECTORY]]; ROUNDS (6); NODES ("1 3"); CLIENTS (64).
# RAFTKV_BIN, RAFTKV_PORT: as with tests/measure/figures.sh.
set -eu -o pipefail
export LC_ALL=C

seconds=${1:-3} scheme=https
# shellcheck source=tests/measure/nodes.bash
. "$(dirname "$0")/nodes.bash"
use_certificates

ctl() { "$bin/raftkv-ctl" --endpoints "$endpoints" "${node_options[@]}" "$@"; } # A member's certificate counts as admin.

bench() {
    "$bin/raftkv-bench" --endpoints "$endpoints" --tls-ca "$dir/tls/ca.crt" -c "${CLIENTS:-64}" -o json --keys 10000 --key-prefix app/ "$@"
}

make_user() {
    ctl user add app
    ctl role add app
    ctl role grant app readwrite app/
    ctl user grant app app
    (umask 077 && ctl token create app >"$dir/token")
}

measure() { # none|token
    local call before credentials=() switch=disable
    [ "$1" = none ] || credentials=(--token-file "$dir/token") switch=enable
    if [ $switch != "$switched" ]; then
        ctl auth $switch >"$dir/answer" 2>&1 || { cat "$dir/answer" >&2 && exit 1; }
        switched=$switch
    fi
    for call in get put; do
        before=$(cpu_us)
        bench "${credentials[@]}" -w $call -d "${seconds}s" >"$dir/answer"
        jq -c --arg with "$1" --argjson nodes "$nodes" --arg call $call --argjson us $(($(cpu_us) - before)) \
            '.operations.all | if .answered < .total then error("failures: \(.)") else . end |
            {$with, $nodes, $call, rate, us: ($us / .answered)}' "$dir/answer" >>"$dir/results"
    done
}

for count in ${NODES:-1 3}; do
    start_nodes "$count"
    endpoints=$(seq -s, -f https://127.0.0.1:%g $((base + 1)) $((base + count))) switched=disable
    make_user >"$dir/answer"
    bench -w put --preload 10000 -d 1s >"$dir/answer"
    for ((round = 0; round < ${ROUNDS:-6}; round++)); do
        echo "measuring: round $((round + 1)), $count nodes" >&2
        order=(none token none)
        measure "${order[round % 2]}"
        measure "${order[round % 2 + 1]}"
    done
    stop_nodes
done

jq -rs 'def median: sort | (.[(length - 1) / 2 | floor] + .[length / 2 | floor]) / 2;
    def ratio(a; b): [[a, b] | transpose[] | .[0] / .[1]] | median * 1000 | round / 1000;
    ["call", "nodes", "token/s", "none/s", "ratio", "token us", "none us", "ratio", "target"],
    (group_by([.nodes, .call])[] | map(select(.with == "token")) as $token | map(select(.with == "none")) as $none |
        ratio($token | map(.rate); $none | map(.rate)) as $ratio |
        [.[0].call, .[0].nodes, ($token, $none | map(.rate) | median | round), $ratio,
            ($token, $none | map(.us) | median * 10 | round / 10), ratio($none | map(.us); $token | map(.us)),
            "0.95 \(if $ratio >= 0.95 then "met" else "MISSED" end)"]) | @tsv' "$dir/results" >"$dir/rows"
column -t -s $'\t' "$dir/rows"
! grep -q MISSED "$dir/rows"
