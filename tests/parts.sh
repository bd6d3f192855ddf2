#!/usr/bin/env bash
# Runs the parts of a test run one after the other (each is parallel in itself), all of them even
# when one fails, and prints the time of each: parts.sh NAME COMMAND [NAME COMMAND]...
# A NAME that ends in & runs beside the parts after it, on the time that they leave; it prints last.
# With REPORT=FILE the table and the totals of prove go there too, with the commit.
set -u -o pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
names=() beside=() width=10

run() { # NAME COMMAND...: leaves its row of the table
    local began=$SECONDS state=ok totals
    echo "=== $1"
    "${@:2}" 2>&1 | tee "$dir/$1.output" || state=FAILED
    totals=$(grep -E '^(Files=|Result:)' "$dir/$1.output" | sed 's/, *[0-9]* wallclock.*//' | paste -sd' ' -)
    printf '%-7s %4d s  %s\n' $state $((SECONDS - began)) "$totals" >"$dir/$1.row"
}

while [ $# -ge 2 ]; do
    name=${1%&}
    names+=("$name")
    [ ${#name} -le "$width" ] || width=${#name}
    if [ "$name" = "$1" ]; then
        run "$name" bash -c "$2"
    else
        beside+=("$dir/$name.shown")
        run "$name" env --default-signal=INT,QUIT chrt --idle 0 bash -c "$2" >"$dir/$name.shown" &
    fi
    shift 2
done
wait
cat /dev/null "${beside[@]}"

failed=0
for name in "${names[@]}"; do
    grep -q '^ok ' "$dir/$name.row" || failed=1
done

table() {
    for name in "${names[@]}"; do
        printf '%-*s %s\n' "$width" "$name" "$(<"$dir/$name.row")"
    done
    printf '%-*s %-7s %4d s\n' "$width" total "$([ $failed = 0 ] && echo ok || echo FAILED)" $SECONDS
}

echo "=== parts"
table
if [ -n "${REPORT:-}" ]; then
    mkdir -p "$(dirname "$REPORT")"
    {
        echo "commit $(git rev-parse HEAD 2>/dev/null || echo unknown)$(
            [ -z "$(git status --porcelain 2>/dev/null)" ] || echo ' with local changes')"
        echo "date   $(date -u +%Y-%m-%dT%H:%M:%SZ)"
        table
    } >"$REPORT"
fi
exit $failed
