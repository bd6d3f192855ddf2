#!/usr/bin/env bash
# Runs the parts of a test run one after the other, and ends with the skipped and failed tests and the time of each:
#
#     parts.sh NAME COMMAND [NAME COMMAND]...
#
# A part that fails does not stop the others, unless it is "build". That part also runs whatever these variables say:
#
#     PARTS="unit e2e-*"   runs only the parts that match
#     PASSED=DIRECTORY     records the parts that have passed; without PARTS, they do not run again until a source changes
#     REPORT=FILE          writes the summary there too, with the commit
#
# A test that is skipped appends a line to the file $SKIPPED.
set -u -o pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
trap 'exit 130' INT
read -ra wanted <<<"${PARTS:-}"
passed=${PASSED:-} report=${REPORT:-} outer_skipped=${SKIPPED:-/dev/null}
unset PARTS PASSED REPORT # a part may have parts of its own
names=() commands=() width=10 failed=0

matches() { # NAME PATTERN…
    local pattern
    for pattern in "${@:2}"; do
        # shellcheck disable=SC2053 # it is a pattern
        [[ $1 != $pattern ]] || return 0
    done
    return 1
}

require_part() { # PATTERN
    local name
    for name in "${names[@]}"; do
        ! matches "$name" "$1" || return 0
    done
    echo "there is no part $1; the parts are: ${names[*]}" >&2
    exit 2
}

sources_digest() (
    cd "$(dirname "$0")/.." && tests/files.sh | xargs -d '\n' sha256sum 2>&1 | sha256sum | cut -c1-16
)

row() { # NAME STATE SECONDS [REMARK]
    printf '%-*s %-7s %4d s  %s\n' "$width" "$1" "$2" "$3" "${4:-}" >>"$dir/rows"
}

run() { # NAME COMMAND RECORD: a part that passes leaves its skipped tests in that file
    local began=$SECONDS state=ok
    echo "=== $1"
    rm -f "$3"
    : >"$dir/new"
    SKIPPED=$dir/new bash -c "$2" 2>&1 | tee "$dir/output" || state=FAILED
    row "$1" $state $((SECONDS - began)) \
        "$(grep -aE '^(Files=|Result:)' "$dir/output" | sed 's/, *[0-9]* wallclock.*//' | paste -sd' ' -)"
    cat "$dir/new" >>"$dir/skipped"
    if [ $state != ok ]; then
        grep -a -m 20 '^not ok ' "$dir/output"
        grep -aF '(Wstat: ' "$dir/output" | tr -s ' '
    fi >>"$dir/failed"
    [ $state = ok ] && cp "$dir/new" "$3"
}

summary() {
    echo "=== skipped tests: $(wc -l <"$dir/skipped")"
    cat "$dir/skipped"
    if [ -s "$dir/failed" ]; then
        echo "=== failed tests (at most 20 of each part) and their files"
        cat "$dir/failed"
    fi
    echo "=== parts"
    cat "$dir/rows"
}

while [ $# -ge 2 ]; do
    names+=("$1") commands+=("$2")
    [ ${#1} -le "$width" ] || width=${#1}
    shift 2
done
for pattern in "${wanted[@]}"; do
    require_part "$pattern"
done
records=$dir/passed
[ -z "$passed" ] || records=$passed/$(sources_digest)
mkdir -p "$records"
touch "$dir/skipped"

for i in "${!names[@]}"; do
    name=${names[i]}
    record=$records/$name.$(cksum <<<"${commands[i]}" | cut -d' ' -f1)
    if [ "$name" != build ] && [ ${#wanted[@]} = 0 ] && [ -e "$record" ]; then
        row "$name" ok 0 'in an earlier run of the same sources'
        cat "$record" >>"$dir/skipped"
    elif matches "$name" build "${wanted[@]:-*}" && ! run "$name" "${commands[i]}" "$record"; then
        failed=1
        [ "$name" != build ] || break
    fi
done

row total "$([ $failed = 0 ] && echo ok || echo FAILED)" $SECONDS
sort -uo "$dir/skipped" "$dir/skipped"
cat "$dir/skipped" >>"$outer_skipped"
summary
if [ -n "$report" ]; then
    mkdir -p "$(dirname "$report")"
    {
        echo "commit $(git rev-parse HEAD 2>/dev/null || echo unknown)$(
            [ -z "$(git status --porcelain 2>/dev/null)" ] || echo ' with local changes')"
        echo "date   $(date -u +%Y-%m-%dT%H:%M:%SZ)"
        summary
    } >"$report"
fi
exit $failed
