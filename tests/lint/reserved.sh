#!/usr/bin/env bash
# Refuses the forms of C code that are reserved for the files which own a decision. reserved.tsv lists them.
set -u
cd "$(dirname "$0")/../.." || exit 70

failed=0
while IFS=$'\t' read -r form owners advice; do
    [[ $form != '#'* ]] || continue
    if grep -rnP --include='*.[ch]' -e "$form" lib cmd | grep -vP "^($owners)" >&2; then
        echo "reserved: the lines above $advice" >&2
        failed=1
    fi
done <tests/lint/reserved.tsv
exit $failed
