#!/usr/bin/env bash
# The core and what stands around it decide and do nothing else: their objects may refer to nothing but each other and
# the names below. No clock, no I/O, no threads, no global state (no writable data). Marks are counted, and decide nothing.
# pure.sh ROOM OBJECT...
set -u

room=$1
shift
declare -A allowed=(
    [raft]='mark_reach|memcpy|memset|memmove|memcmp|check_failed|prng_[a-z]+'
    [replica]='mark_reach|tuning_default|memcpy|memset|memmove|strcmp|snprintf|check_failed|state_trim_due_ms|state_journal_needless|state_feeds|state_is_dense|shard_step_decode|zone_preferred|growth_of_command|auth_(check|check_command|change_of|command_changes_rights|any_user_may)|txn_(step_next|walk_next|pack|renews_several|is_long)|(buf|mem|slice|err|digest)_[a-z]+|(entry|command|membership|raft)_[a-z_]+'
    [policy]='mark_reach|memcpy|memset|memmove|memcmp|strcmp|strncmp|strncasecmp|strstr|strlen|(__)?snprintf(_chk)?|check_failed|hash64|hex64(_parse)?|strr?chr|strspn|peer_trouble_of|(buf|mem|slice|err)_[a-z]+|(entry|command|membership|raft|replica|timing)_[a-z_]+'
)
# What a compiler adds by itself.
compiler='__stack_chk_fail|__(memcpy|memset|memmove)_chk|_GLOBAL_OFFSET_TABLE_'

[ $# -gt 0 ] || exit 0
failed=0
# Without the plugin, which tells of objects made for link-time optimization what that knows: neither
# malloc nor static data.
defined=$(nm --plugin= -g --defined-only "$@" | awk 'NF == 3 { print $3 }' | sort -u)
undefined=$(nm --plugin= -u "$@" | awk 'NF == 2 { print $2 }' | sort -u)
foreign=$(comm -23 <(echo "$undefined") <(echo "$defined") | grep -vxE "${allowed[$room]}|$compiler" || true)
if [ -n "$foreign" ]; then
    echo "pure: lib/$room refers to: $(echo "$foreign" | paste -sd' ' -)" >&2
    failed=1
fi
# (A constant table of pointers is data too, until the loader has made it read-only.)
state=$(nm --plugin= -A -f sysv "$@" | awk -F"|" '{ gsub(/ /, "", $3); gsub(/[ \t]/, "", $7) }
    $3 ~ /^[bBdDC]$/ && $7 !~ /^\.data\.rel\.ro/ { print $1 }')
if [ -n "$state" ]; then
    echo "pure: lib/$room has global state:" >&2
    echo "$state" >&2
    failed=1
fi
exit $failed
