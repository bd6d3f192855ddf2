#!/usr/bin/env bash
# Runs a test program for prove: tap.sh COMMAND… FILE
# Its skipped tests are appended to the file $SKIPPED. Its standard error is shown only if it fails, because many tests
# provoke errors on purpose.
set -u -o pipefail

file=${*: -1}
errors=$(mktemp) || exit 70
trap 'rm -f "$errors"' EXIT
"$@" 2>"$errors" | NAME=${file##*/} perl -pe 'BEGIN { $| = 1 }
    if (/^ok \d+ (?:- )?(.*?) # skip ?(.*)/i && $ENV{SKIPPED}) {
        open my $list, ">>", $ENV{SKIPPED} or die "$ENV{SKIPPED}: $!";
        print $list "$ENV{NAME}: $1 ($2)\n";
    }'
status=$?
[ $status = 0 ] || cat "$errors" >&2
exit $status
