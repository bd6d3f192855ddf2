#!/usr/bin/env bash
# Prints the directory in which the tests keep their files. A disk that is shared with other machines can pause
# for longer than an election timeout, which deposes leaders that a test relies on. The tests therefore use memory if
# enough is free, and inject the faults of disks themselves. TMPDIR overrides this choice.
set -eu

memory=/dev/shm needed_kib=$((6 << 20))

has_space() {
    [ "$(df -k --output=avail "$memory" | tail -n 1)" -ge "$needed_kib" ] &&
        [ "$(awk '$1 == "MemAvailable:" { print $2 }' /proc/meminfo)" -ge $((2 * needed_kib)) ]
}

if [ -z "${TMPDIR:-}" ] && [ -w "$memory" ] && [[ $(findmnt -no OPTIONS "$memory") != *noexec* ]] && has_space; then
    echo "$memory"
else
    echo "${TMPDIR:-/tmp}"
fi
