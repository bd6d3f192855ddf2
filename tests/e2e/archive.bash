# Archivers, on top of helper.bash and ctl_jobs.bash (load all three). Call use_archive first.
#
#   use_archive [LOCATION]      exports RAFTKV_ARCHIVE, by default the directory "archive", and a new RAFTKV_ARCHIVE_KEY
#   launch_archiver [OPTION…]   at $archived_endpoints, or all nodes; sets $archiver, its pid, and $archiver_log
#   start_archiver [OPTION…]    that, and waits for the first base in the archive
#   stop_archiver [STATUS]      SIGTERM, after which the archive has all writes; requires that exit status, or 0
#   archive_is JQ_CONDITION     whether that holds for `archive status`
#   await_archive JQ_CONDITION
#   await_version VERSION       until some window reaches it
#   await_event TEXT            until the archiver has logged it
#   await_verified              until the last line has a verified base that is later than this call
#   moment                      prints a time after all earlier writes and before all later ones
#   same_as_archived BACKUP [OPTION…]   requires that `archive get` with these options gives the backup's keys
#   state_of BACKUP             prints its keys, versions and values
#   put_back NODE DIRECTORY     stops the node, and replaces its data directory with that earlier copy
# shellcheck disable=SC2154 # set by ctl_jobs.bash

# shellcheck disable=SC2120 # the argument is optional
use_archive() {
    raftkv-ctl archive key >archive.key
    export RAFTKV_ARCHIVE=${1:-archive} RAFTKV_ARCHIVE_KEY=archive.key
}

launch_archiver() {
    archiver_log=archiver.${#started[@]}.log
    TMPDIR=$PWD in_background "$archiver_log" raftkv-ctl --endpoints "${archived_endpoints:-$(endpoints)}" \
        archive run --interval 50ms --base-interval 366d "$@"
    archiver=$job
}

start_archiver() {
    launch_archiver "$@"
    await_event 'line \(begun\|continued\)'
    await_archive 'any(.lines[]; .windows != [])'
}

# shellcheck disable=SC2120 # the argument is optional
stop_archiver() {
    kill "$archiver"
    ends_with "${1:-0}" "$archiver" || fail_with "$(<"$archiver_log")"
}

archive_is() { raftkv-ctl -o json archive status 2>/dev/null | jq -es "length == 1 and (.[0] | $1)" >/dev/null; }

await_archive() { await archive_is "$1" || fail_with "$(raftkv-ctl archive status 2>&1; cat "$archiver_log")"; }

await_version() { await_archive "any(.lines[].windows[]; .first_version <= $1 and $1 <= .last_version)"; }

await_event() { await grep -qs "$1" "$archiver_log" || fail_with "$(<"$archiver_log")"; }

await_verified() { await_archive ".lines[-1].verified_ms > $(date +%s%3N)"; }

# Times have whole milliseconds, so the next write must fall into a later one.
moment() {
    date -u +%FT%T.%3NZ
    sleep 0.002
}

put_back() {
    stop_node "$1"
    rm -r "$(data_dir_of "$1")"
    mv "$2" "$(data_dir_of "$1")"
}

state_of() { kv_select "$1" 'SELECT hex(key), version, hex(value), lease FROM kv ORDER BY key'; }

same_as_archived() {
    local expected
    expected=$(state_of "$1")
    [ -n "$expected" ] || fail_with "$1 has no keys"
    rm -f archived.db
    raftkv-ctl archive get "${@:2}" archived.db
    assert_equal "$(state_of archived.db)" "$expected"
}

# A copy of node1 refuses to serve if it can reach node1 when it starts.
start_unnoticed_copy() {
    pause_node node1
    start_node copy --node-id node1
    wait_ready copy
    resume_node node1
}
