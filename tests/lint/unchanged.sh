#!/usr/bin/env bash
# Lists the C files that have the same code as a file of a commit: unchanged.sh COMMIT
# A file's place, its include lines and the folders that it names do not count, so a move changes no file.
# It lists none if this is no clone with that commit, or if clang-tidy's settings have changed since.
set -u -o pipefail
git diff --quiet "$1" -- .clang-tidy 2>/dev/null || exit 0

# Prints a digest and the name of each C file of the tree in which it runs.
digests() {
    # shellcheck disable=SC2016 # Perl's variables
    find lib cmd tests -name '*.c' -exec perl -MDigest::SHA=sha1_hex -0777 -ne \
        's/^#include .*\n//mg; s,[\w-]+/(?=[\w/-]+\.[a-z]+\b),,g; print sha1_hex($_), " $ARGV\n"' {} + | sort
}

former=$(mktemp -d)
trap 'rm -rf "$former"' EXIT
git archive "$1" '*.c' | tar -x -C "$former" || exit 0
join -o 2.2 <(cd "$former" && digests) <(digests)
