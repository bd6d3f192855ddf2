#!/usr/bin/env bash
# Runs a command while holding a lock.
#
# usage: lock.sh [-t SECONDS] NAME [--] COMMAND [ARGUMENT]...
#
# The lock is the key lock/NAME. The script acquires it with put --if-absent, renews it with
# put --if-version while the command runs, and releases it with delete --if-version. A waiting script
# watches the key's version. If the version does not change for SECONDS (default: 10), the waiter
# assumes that the holder is dead and takes the lock over with --if-version. Each script measures time
# on its own clock, so the machines' clocks need not agree.
#
# A holder that cannot renew the lock in time treats it as lost. Counting from the start of the last
# successful renewal, it sends the command SIGTERM after four fifths of SECONDS and SIGKILL after
# SECONDS, which is before a waiter can take over. The command's child processes get no signal.
#
# That protection works only while this script runs. If the script is paused for longer than SECONDS,
# the command keeps running without the lock. The command therefore receives FENCING_TOKEN in its
# environment: the version at which the lock was acquired. Versions only increase, so a resource that
# the command writes to should reject any token lower than the highest one it has seen.
#
# Exit status: that of the command; 2 usage error; 3 the lock was lost while the command ran;
# 4 or 5 the cluster was unavailable, and the command did not run. After 5 the lock may have been
# acquired; others can then take it over after SECONDS.
set -eu

# The programs are in RAFTKV_BIN, in the build or installation that this script belongs to, or in PATH.
here=$(dirname "$(realpath "$0")")
bin=$here/../build/bin
[[ $here != */share/doc/raftkv/examples ]] || bin=${here%/share/doc/raftkv/examples}/bin
ctl=${RAFTKV_BIN:-$bin}/raftkv-ctl
[ -x "$ctl" ] || ctl=raftkv-ctl

help() { sed -n '2,/^[^#]/s/^# \?//p' "$0"; }

usage_error() {
    echo "lock.sh: $1" >&2
    help | sed -n '/^usage:/,/^$/{/./p}' >&2
    exit 2
}

ttl=10
operands=()
while [ $# -gt 0 ]; do
    case $1 in
    -h | --help)
        help
        exit 0
        ;;
    -t)
        [ $# -ge 2 ] || usage_error "-t needs a number of seconds"
        ttl=$2
        shift
        ;;
    --)
        shift
        break
        ;;
    -?*) usage_error "unknown option $1; put -- before a name that begins with a dash" ;;
    *)
        [ ${#operands[@]} -lt 1 ] || break # the rest is the command and its own options
        operands+=("$1")
        ;;
    esac
    shift
done
set -- "${operands[@]}" "$@"
[ "${2:-}" != -- ] || set -- "$1" "${@:3}"
[[ $ttl =~ ^[1-9][0-9]{0,4}$ ]] || usage_error "SECONDS must be an integer from 1 to 99999, not '$ttl'"
[ $# -ge 2 ] || usage_error "NAME and COMMAND are required"
ttl_ms=$((ttl * 1000))
key=lock/$1
shift
me=$HOSTNAME:$$:$RANDOM$RANDOM
holder='' version='' status=0 wrote=0 child=

# Sets `now` to the uptime in milliseconds. This clock cannot be set, and it keeps running during a suspend.
clock() {
    local up
    read -r up _ </proc/uptime
    now=$((10#${up/./} * 10))
}

complain() { [ -z "$1" ] || echo "lock.sh: $1" >&2; }

# put TIMEOUT_MS CONDITION...: writes the key. Sets `status`, and on success `version`.
put() {
    local output timeout=$1
    shift
    status=0
    output=$("$ctl" --timeout "${timeout}ms" -o text put "$@" -- "$key" "$me" 2>&1) || status=$?
    case $status in
    0) version=$output ;;
    3) ;;
    *) complain "$output" ;;
    esac
}

# look TIMEOUT_MS: reads the key. Sets `status` (1: the lock is free), and on success `holder` and `version`.
look() {
    local item
    status=0
    item=$("$ctl" --timeout "$1ms" -o json get -- "$key" 2>&1) || status=$?
    case $status in
    0)
        holder=$(jq -r .value <<<"$item")
        version=$(jq .version <<<"$item")
        ;;
    1) holder='' ;;
    *) complain "$item" ;;
    esac
}

# Waits until the lock is ours. Sets `version`, and `wrote` to a time before that version was written.
acquire() {
    local seen='' since=0 begun tried unsure=
    while :; do
        clock
        begun=$now
        tried=
        look 5000
        # If the key names us, an earlier put with an unknown outcome was applied.
        [ $status -ne 0 ] || [ "$holder" != "$me" ] || return 0
        wrote=$begun
        if [ $status -eq 1 ]; then
            tried=1
            put 5000 --if-absent
        elif [ $status -eq 0 ] && [ "$version" != "$seen" ]; then
            seen=$version
            clock # count from now, because this version may have been written during the read
            since=$now
        elif [ $status -eq 0 ] && [ $((now - since)) -ge $ttl_ms ]; then
            tried=1
            put 5000 --if-version "$seen"
            seen=
        fi
        case $status in
        0) [ -z "$tried" ] || return 0 ;;
        3) ;;
        5) unsure=1 ;;
        *) exit "$([ -z "$unsure" ] && echo "$status" || echo 5)" ;;
        esac
        sleep 0.1
    done
}

# Releases the lock. Returns 3 if the lock turns out to have been lost.
release() {
    status=0
    "$ctl" delete --if-version "$version" -- "$key" >/dev/null 2>&1 || status=$?
    [ $status -eq 3 ] || return 0
    look 5000
    case $status in
    0) [ "$holder" = "$me" ] || return 3 ;;
    1) return 3 ;;
    *) return 0 ;;
    esac
    # The last renewal had an unknown outcome but was applied, so the version is newer than we knew.
    "$ctl" delete --if-version "$version" -- "$key" >/dev/null 2>&1 || true
}

# await MILLISECONDS: waits that long for the command. If it exits, returns 0 and sets `ended` to its status.
await() {
    local timer which=''
    [ "$1" -gt 0 ] || return 1
    sleep "$(($1 / 1000)).$(printf %03d $(($1 % 1000)))" &
    timer=$!
    ended=0
    # A signal interrupts the wait. The trap sends the command SIGTERM, and the caller waits again.
    wait -n -p which $child $timer || ended=$?
    kill $timer 2>/dev/null || true
    [ "${which:-}" = "$child" ] || return 1
    child=
}

# lost REASON DEADLINE_MS: sends the command SIGTERM now and SIGKILL at the deadline, then exits.
lost() {
    complain "the lock was lost: $1"
    kill -TERM "$child" 2>/dev/null || true
    clock
    while [ -n "$child" ] && [ $now -lt "$2" ]; do
        await $(($2 - now)) || true
        clock
    done
    if [ -n "$child" ]; then
        kill -KILL "$child" 2>/dev/null || true
        wait "$child" || true
        child=
    fi
    exit 3
}

# Tries once to renew the lock, and advances `wrote` on success. Calls `lost` if it is too late.
renew() {
    local sent left
    clock
    sent=$now
    left=$((wrote + ttl_ms * 4 / 5 - now))
    [ $left -gt 0 ] || lost "it could not be renewed in time" $((wrote + ttl_ms))
    put $((left < ttl_ms / 3 ? left : ttl_ms / 3)) --if-version "$version"
    case $status in
    0)
        wrote=$sent
        doubt=
        ;;
    3)
        look $((ttl_ms / 10))
        [ $status -ne 0 ] || [ "$holder" = "$me" ] || status=1
        [ $status -ne 1 ] || lost "another client took it over or deleted it" $((now + ttl_ms / 5))
        # If the key still names us, an earlier renewal with an unknown outcome was applied.
        [ $status -ne 0 ] || wrote=${doubt:-$wrote}
        doubt=
        ;;
    5) doubt=${doubt:-$sent} ;;
    esac
}

acquire
# A background command reads from /dev/null unless it is given <&0, which needs an open standard input.
{ : <&0; } 2>/dev/null || exec </dev/null
# shellcheck disable=SC2154 # set by await
trap '[ -z "$child" ] || kill -KILL "$child" 2>/dev/null || true' EXIT
FENCING_TOKEN=$version "$@" <&0 &
child=$!
trap 'kill -TERM "$child" 2>/dev/null || true' TERM INT HUP
doubt=
clock
pause=$((wrote + ttl_ms / 3 - now))
until await $pause; do
    renew
    # Renew three times per period, and sooner after a failure.
    pause=$((status == 0 ? ttl_ms / 3 : ttl_ms / 20))
done
release || {
    complain "the lock was lost: another client took it over or deleted it"
    exit 3
}
exit "$ended"
