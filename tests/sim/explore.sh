#!/usr/bin/env bash
# Runs the exhaustive search on several state spaces, each up to STATES distinct states and in bounded memory.
# Usage: explore.sh STATES RAFTKV_CHECK [OPTIONS…]
# With SECONDS_ALL=N, the spaces share a budget of N seconds, and the first violation ends the search.
set -u

states=$1 program=$2
shift 2

# Each line has the name of a space and its bounds. `make test-all` searches twelve of the twenty-one spaces up to ten
# million states each, and these nine completely:
#
#   space          events combined                                 nodes     states  depth
#   elections      three elections                                     3    456,756     40
#   move-leader    two elections, a change, a transfer                 3    247,530     52
#   move-read      a write, a read, a transfer                         3    903,850     41
#   leave-disk     two elections, a change, a read, a crash            2    435,127     51
#   join-snapshot  a change, a snapshot, a read                      2+1  2,163,610     49
#   snapshot-disk  a snapshot, slow disks, a crash                     3    131,292     28
#   everything     write, read, change, transfer, snapshot, crash      2    110,178     33
#   relays         three elections, a relay, a crash                   3  1,916,948     40
#   hubs           two elections, a write; progress                    4      5,888     39
spaces='
move-leader    --timeouts 2 --proposals 0 --messages 2 --changes 1 --transfers 1
move-read      --timeouts 1 --proposals 1 --messages 2 --transfers 1 --reads 1 --heartbeats 1
leave-disk     --timeouts 2 --proposals 0 --messages 2 --changes 1 --nodes 2 --crashes 1 --disk slow --reads 1
join-snapshot  --timeouts 1 --proposals 0 --messages 2 --changes 1 --nodes 2 --spares 1 --compactions 1 --heartbeats 1 --reads 1
snapshot-disk  --timeouts 1 --proposals 0 --messages 2 --compactions 1 --heartbeats 1 --crashes 1 --disk slow
everything     --timeouts 1 --proposals 1 --messages 1 --changes 1 --nodes 2 --transfers 1 --reads 1 --compactions 1 --crashes 1
elections      --timeouts 3 --proposals 0 --messages 3
logs           --timeouts 4 --proposals 2 --messages 3
lazy           --timeouts 2 --proposals 2 --messages 2 --followers lazy --heartbeats 1 --losses 1
lazy-changes   --timeouts 1 --proposals 1 --messages 2 --followers lazy --heartbeats 1 --transfers 1 --changes 1 --reads 1
network        --timeouts 3 --proposals 1 --messages 3 --losses 1 --duplicates 1 --heartbeats 1
disks          --timeouts 3 --proposals 1 --messages 2 --crashes 2 --disk slow
reads          --timeouts 3 --proposals 0 --messages 3 --reads 2 --crashes 1
snapshots      --timeouts 3 --proposals 1 --messages 2 --compactions 2 --losses 1 --heartbeats 1
transfers      --timeouts 2 --proposals 1 --messages 3 --transfers 2 --heartbeats 1
members        --timeouts 2 --proposals 0 --messages 3 --changes 1 --spares 1 --heartbeats 1
members-read   --timeouts 2 --proposals 0 --messages 2 --changes 1 --spares 1 --reads 1
relays         --timeouts 3 --proposals 0 --messages 2 --relays 1 --crashes 1
relays-changes --timeouts 2 --proposals 0 --messages 2 --relays 1 --crashes 1 --changes 1 --compactions 1 --disk slow
hubs           --timeouts 2 --proposals 1 --messages 2 --nodes 4 --progress on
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
    # A space that reaches no limit counts as completely searched, so skipped steps are a failure.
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
