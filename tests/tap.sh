#!/usr/bin/env bash
# Runs a test program for prove, and appends its skipped tests to the file $SKIPPED: tap.sh COMMAND… FILE
set -u -o pipefail

file=${*: -1}
"$@" | NAME=${file##*/} perl -pe 'BEGIN { $| = 1 }
    if (/^ok \d+ (?:- )?(.*?) # skip ?(.*)/i && $ENV{SKIPPED}) {
        open my $list, ">>", $ENV{SKIPPED} or die "$ENV{SKIPPED}: $!";
        print $list "$ENV{NAME}: $1 ($2)\n";
    }'
