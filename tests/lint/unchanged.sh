#!/usr/bin/env bash
# Lists the C files that are the same as in a commit: unchanged.sh COMMIT
# It lists none if this is no clone with that commit, or if clang-tidy's settings have changed since.
git diff --quiet "$1" -- .clang-tidy 2>/dev/null || exit 0
comm -23 <(git ls-tree -r --name-only "$1" | grep '\.c$' | sort) \
    <(git diff --name-only --no-renames "$1" | sort)
