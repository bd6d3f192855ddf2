#!/usr/bin/env bash
# Usage: gray.sh CHECK [ETCD]
#
# Runs each gray fault against RaftKV, and against the program ETCD if that is given, and prints a table. CHECK is
# raftkv-check. FAULTS, a list with spaces, selects some of the faults.
#
# The exit status is 1 if a run of RaftKV does not pass, or misses a target: the culprit is named within 15 s, writes
# never pause for more than 10 s, and their median at the end is at most twice the healthy one, plus the allowance
# below. etcd has no targets, but its runs must be complete.
set -u
check=${1:?usage: gray.sh CHECK [ETCD]} etcd=${2:-}
read -ra faults <<<"${FAULTS:-slow-disk-leader slow-disk-follower far-leader lossy-leader mtu-leader partial-leader \
partial-followers narrow noisy-client}"

# In milliseconds. A leader tolerates a difference of 50 ms, and lets 250 ms of large writes precede a small one.
allowance() {
    case $1 in
    noisy-client) echo 500 ;;
    *) echo 50 ;;
    esac
}

result=$(mktemp)
trap 'rm -f "$result"' EXIT
failed=0

row() {
    printf '%-18s  %-6s  %8s  %8s  %8s  %8s  %10s  %s\n' "$@"
}

# one FAULT STORE [OPTION]...
one() {
    local fault=$1 store=$2 out cells
    shift 2
    if ! out=$("$check" run --faults "$fault" --rate 200 --json "$result" "$@" 2>&1); then
        printf '%s on %s did not pass:\n%s\n' "$fault" "$store" "$out"
        failed=1
        return 1
    fi
    mapfile -t cells < <(jq -r '
        def ms: if . == null then "-" else "\(round) ms" end;
        .faults[0] | (.gap_ms, (.writes_before, .writes, .writes_at_end | .median_ms) | ms), .writes.unanswered,
        (.culprit | if . == null then "-" elif .named then "\(.after_ms / 100 | round / 10) s, \(.cause)" else "no" end)
    ' "$result")
    row "$fault" "$store" "${cells[@]}"
}

missed_targets() {
    jq -r --argjson allowance "$(allowance "$1")" '.seed as $seed | .faults[0] | (
        (select(.culprit != null and (.culprit.after_ms // infinite) > 15000) |
            "the culprit was not named within 15 s"),
        (select(.gap_ms > 10000) | "writes paused for more than 10 s"),
        (select((.writes_at_end.median_ms // infinite) > 2 * .writes_before.median_ms + $allowance) | "writes stayed slow")
    ) | "  MISSED with seed \($seed): \(.)"' "$result"
}

row fault store pause before during 'at end' unanswered named
for fault in "${faults[@]}"; do
    if one "$fault" RaftKV; then
        missed=$(missed_targets "$fault") || failed=1
        [ -z "$missed" ] || { echo "$missed" && failed=1; }
    fi
    [ -z "$etcd" ] || one "$fault" etcd --protocol etcd --node-program "$etcd"
done
exit "$failed"
