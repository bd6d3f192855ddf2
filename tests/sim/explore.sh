#!/usr/bin/env bash
# The exhaustive search under several bounds, each up to so many distinct states, in bounded memory.
# explore.sh STATES RAFTKV_CHECK [OPTIONS…]
# With SECONDS_ALL=N the spaces share so many seconds, and the first violation ends the search.
set -u

states=$1 program=$2
shift 2

# What each is to come across: name, then bounds. raftkv-check(1) says how large they are.
spaces='
move-leader    --timeouts 2 --proposals 0 --messages 2 --changes 1 --transfers 1
move-read      --timeouts 1 --proposals 1 --messages 2 --transfers 1 --reads 1 --heartbeats 1
leave-disk     --timeouts 2 --proposals 0 --messages 2 --changes 1 --nodes 2 --crashes 1 --disk slow --reads 1
join-snapshot  --timeouts 1 --proposals 0 --messages 2 --changes 1 --nodes 2 --spares 1 --compactions 1 --heartbeats 1 --reads 1
snapshot-disk  --timeouts 1 --proposals 0 --messages 2 --compactions 1 --heartbeats 1 --crashes 1 --disk slow
everything     --timeouts 1 --proposals 1 --messages 1 --changes 1 --nodes 2 --transfers 1 --reads 1 --compactions 1 --crashes 1
elections      --timeouts 3 --proposals 0 --messages 3
logs           --timeouts 4 --proposals 2 --messages 3
network        --timeouts 3 --proposals 1 --messages 3 --losses 1 --duplicates 1 --heartbeats 1
disks          --timeouts 3 --proposals 1 --messages 2 --crashes 2 --disk slow
reads          --timeouts 3 --proposals 0 --messages 3 --reads 2 --crashes 1
snapshots      --timeouts 3 --proposals 1 --messages 2 --compactions 2 --losses 1 --heartbeats 1
transfers      --timeouts 2 --proposals 1 --messages 3 --transfers 2 --heartbeats 1
members        --timeouts 2 --proposals 0 --messages 3 --changes 1 --spares 1 --heartbeats 1
members-read   --timeouts 2 --proposals 0 --messages 2 --changes 1 --spares 1 --reads 1
two-changes    --timeouts 3 --proposals 0 --messages 2 --changes 2 --nodes 4
'

failed=0 left=$(grep -c . <<<"$spaces") limit=()
while read -r name bounds; do
    [ -n "$name" ] || continue
    if [ -n "${SECONDS_ALL:-}" ]; then
        share=$(((SECONDS_ALL - SECONDS) * 1000 / left--))
        limit=(--time "$((share > 0 ? share : 1))ms")
    fi
    # shellcheck disable=SC2086
    report=$("$program" explore $bounds --states "$states" "${limit[@]}" "$@")
    status=$?
    # A space that no limit ends counts as searched to its end, so nothing of it may be missing.
    [[ $report != *'steps were left out'* ]] || status="$status (steps were left out)"
    printf '%-14s %s\n' "$name" "$(sed -nE 's/^(states|speed|memory) +//p' <<<"$report" | paste -sd';')"
    case $status in
    0 | 10) ;;
    *)
        echo "$report"
        echo "explore: $name: exit status $status: $program explore $bounds --states $states $*" >&2
        failed=1
        [ -z "${SECONDS_ALL:-}" ] || break
        ;;
    esac
done <<<"$spaces"
exit $failed
