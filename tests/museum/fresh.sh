#!/usr/bin/env bash
# What simulation and exploration find alone: puts each bug DIR/*.patch (-p1) into a copy of the
# source, runs the simulator, and if that finds nothing the explorer, and prints a table.
#
#     fresh.sh DIR
#     SECONDS_EACH=60  for the simulator, and for all spaces of the explorer together
#     JOBS=2           processes or threads of each
#     BUILD=build      below it: fresh/ for the copy, and what each run printed
#
# Exit status 0: all were found; 1: some were not; 2: some could not be tried.
set -u
top=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
seconds=${SECONDS_EACH:-60}
jobs=${JOBS:-$(nproc)}
room=$(realpath -m "${BUILD:-$top/build}")/fresh
check=build/bin/raftkv-check
unset MAKEFLAGS MAKELEVEL MFLAGS
ulimit -c 0

die() {
    echo "fresh: $*" >&2
    exit 2
}

compile() {
    make -s -j"$jobs" VARIANT=release BUILD=build CFLAGS=-O2 EXTRA_CFLAGS=-Wno-error $check
}

apply() { # PATCH [OPTION]
    patch -p1 --force --silent --no-backup-if-mismatch --input "$@"
}

# Prints who found it and how; fails if nobody did. A run that never ends is reported by the
# simulator after two minutes of processor time.
search() { # OUTPUT
    timeout $((seconds + 300)) $check sim --time "${seconds}s" --jobs "$jobs" >"$1" 2>&1
    sed -nE '/^VIOLATED, (seed [0-9]+:)/{s//sim | \1/; s/: +[0-9.]+ s:/:/; p; q}' "$1" | grep . && return
    SECONDS_ALL=$seconds tests/sim/explore.sh 0 $check --jobs "$jobs" >>"$1" 2>&1
    sed -nE 's/^explore: ([a-z-]+): exit status 9:.*/explore | space \1/p' "$1" | grep .
}

# The same seed, or the same space one step deeper, without the bug.
clean_holds() { # HOW OUTPUT
    if [[ $1 =~ ^sim\ \|\ seed\ ([0-9]+) ]]; then
        "$room/clean" sim --seed "${BASH_REMATCH[1]}"
    elif [[ $1 = explore* ]]; then
        # shellcheck disable=SC2046 # options without blanks
        "$room/clean" explore $(sed -nE -e 's/^explore: .* status 9: [^ ]+ explore //p' \
            -e 's/^states .* depth /--depth /p' "$2" | awk '/^--depth/ { $2++ } 1') || [ $? = 10 ]
    fi
}

[ $# = 1 ] || die "usage: fresh.sh DIR"
[[ $seconds =~ ^[1-9][0-9]*$ ]] || die "SECONDS_EACH: '$seconds' is not a number of seconds"
patches=("$(realpath -m "$1")"/*.patch)
[ -e "${patches[0]}" ] || die "no *.patch in $1"
rm -rf "$room"
mkdir -p "$room/source" || exit 2
cp -a "$top"/{Makefile,lib,cmd,tests} "$room/source" || exit 2
cd "$room/source" || exit 2
compile >"$room/clean.out" 2>&1 || die "the source does not compile: see $room/clean.out"
cp $check "$room/clean" || exit 2

found=0 untried=0
echo 'bug | seconds | found by | how'
for bug in "${patches[@]}"; do
    name=$(basename "$bug" .patch)
    output=$room/$name.out
    if ! apply "$bug" --dry-run >"$output" 2>&1; then
        echo "$name | - | NOT TRIED | does not apply"
        untried=$((untried + 1))
        continue
    fi
    if apply "$bug" && compile >"$output" 2>&1; then
        began=$SECONDS
        if how=$(search "$output"); then found=$((found + 1)); else how='NOBODY | -'; fi
        echo "$name | $((SECONDS - began)) | $how"
        clean_holds "$how" "$output" >"$room/clean.out" ||
            die "that fails without the bug too: see $room/clean.out"
    else
        echo "$name | - | NOT TRIED | does not compile"
        untried=$((untried + 1))
    fi
    apply "$bug" --reverse || die "$name cannot be taken out again"
done
echo "$found of ${#patches[@]} found"
[ $untried = 0 ] || die "$untried could not be tried"
[ $found = ${#patches[@]} ]
