#!/usr/bin/env bash
# Runs a command beside a load on the CPU and the disk, which brings out races in tests: loaded.sh DIRECTORY COMMAND…
set -eu

file=$(mktemp -p "$1" load.XXXXXX)
sha256sum /dev/zero &
cpu=$!
perl -MIO::Handle -e 'open my $f, ">", $ARGV[0] or die "$ARGV[0]: $!";
    my $block = "x" x (4 << 20);
    1 while sysseek $f, 0, 0 and syswrite $f, $block and $f->sync' "$file" &
trap 'kill $cpu $!; rm -f "$file"' EXIT
"${@:2}"
