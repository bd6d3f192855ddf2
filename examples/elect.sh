#!/usr/bin/env bash
# Elects a leader among any number of candidates.
#
# usage: elect.sh campaign NAME CANDIDATE [SECONDS]   take part in the election NAME until SIGTERM
#        elect.sh leader NAME                         print its leader; exit status 1 if there is none
#
# The key election/NAME holds the leader's name, so each CANDIDATE needs a unique name. A candidate
# becomes leader with put --if-absent, and then rewrites the key with --if-version as a heartbeat.
# The other candidates watch the key's version. If it does not change for SECONDS (default: 5), they
# try to take over with --if-version, and exactly one of them succeeds.
#
# campaign prints a line for each change: "CANDIDATE leads, epoch VERSION", "CANDIDATE leads no more",
# "CANDIDATE follows LEADER", or "CANDIDATE resigns" when a leader is told to stop.
#
# A leader whose heartbeats fail prints "leads no more" after nine tenths of SECONDS, which is before
# another candidate can take over. A leader whose process is paused cannot do that. The epoch covers
# this case: it only increases, so a resource should reject work from an epoch older than the newest
# one it has seen. The leader command prints the most recent leader, even if that candidate has died
# and no other has taken over yet.
set -eu

# The programs are in RAFTKV_BIN, in the build or installation that this script belongs to, or in PATH.
here=$(dirname "$(realpath "$0")")
bin=$here/../build/bin
[[ $here != */share/doc/raftkv/examples ]] || bin=${here%/share/doc/raftkv/examples}/bin
ctl=${RAFTKV_BIN:-$bin}/raftkv-ctl
[ -x "$ctl" ] || ctl=raftkv-ctl

help() { sed -n '2,/^[^#]/s/^# \?//p' "$0"; }

usage_error() {
    echo "elect.sh: $1" >&2
    help | sed -n '/^usage:/,/^$/{/./p}' >&2
    exit 2
}

# Sets `now` to the uptime in milliseconds. This clock cannot be set, and it keeps running during a suspend.
clock() {
    local up
    read -r up _ </proc/uptime
    now=$((10#${up/./} * 10))
}

# Reports only the first error of an outage. `silent` is reset when the cluster answers again.
silent=
complain() {
    [ "$silent" = 1 ] || [ -z "$1" ] || echo "elect.sh: $1" >&2
    silent=1
}

# put TIMEOUT_MS CONDITION...: writes the key. Sets `status`, and on success `version`.
put() {
    local output timeout=$1
    shift
    status=0
    output=$("$ctl" --timeout "${timeout}ms" -o text put "$@" -- "$key" "$me" 2>&1) || status=$?
    case $status in
    0) version=$output silent= ;;
    3) silent= ;;
    *) complain "$output" ;;
    esac
}

# look TIMEOUT_MS: reads the key. Sets `status` (1: there is no leader), and on success `holder` and `version`.
look() {
    local item
    status=0
    item=$("$ctl" --timeout "$1ms" -o json get -- "$key" 2>&1) || status=$?
    case $status in
    0)
        holder=$(jq -r .value <<<"$item")
        version=$(jq .version <<<"$item")
        silent=
        ;;
    1) holder='' silent= ;;
    *) complain "$item" ;;
    esac
}

# pause MILLISECONDS: sleeps, but returns early when a signal arrives.
pause() {
    [ "$1" -gt 0 ] || return 0
    sleep "$(($1 / 1000)).$(printf %03d $(($1 % 1000)))" &
    wait $! || kill $! 2>/dev/null || true
}

# Sends heartbeats, and returns before another candidate can take over.
# `wrote` is a time before the current version was written.
lead() {
    local sent left rest unsure=
    echo "$me leads, epoch $version"
    while [ -z "$ending" ]; do
        clock
        left=$((wrote + ttl_ms * 9 / 10 - now))
        pause $((left < ttl_ms / 5 ? left : ttl_ms / 5))
        clock
        left=$((wrote + ttl_ms * 9 / 10 - now))
        if [ $left -le 0 ]; then
            echo "$me leads no more"
            return
        fi
        [ -z "$ending" ] || break
        sent=$now
        rest=$((left < ttl_ms / 3 ? left : ttl_ms / 3))
        put $rest --if-version "$version"
        if [ $status -eq 3 ] && [ -n "$unsure" ]; then
            # The version may have changed because our own heartbeat with an unknown outcome was applied.
            look $rest
            [ $status -ne 0 ] || [ "$holder" = "$me" ] || status=3
            if [ $status -eq 0 ]; then
                sent=$unsure
            elif [ $status -eq 1 ]; then
                status=3
            fi
        fi
        case $status in
        0)
            wrote=$sent
            unsure=
            ;;
        3)
            echo "$me leads no more"
            return
            ;;
        5) unsure=${unsure:-$sent} ;;
        esac
    done
    "$ctl" delete --if-version "$version" -- "$key" >/dev/null 2>&1 || true
    echo "$me resigns"
}

campaign() {
    local seen='' since=0 shown='' begun tried unsure=
    while [ -z "$ending" ]; do
        clock
        begun=$now
        tried=
        look 5000
        if [ $status -eq 0 ] && [ "$holder" = "$me" ] && [ -n "$unsure" ]; then
            tried=1 # our put with an unknown outcome was applied
        else
            wrote=$begun
            if [ $status -eq 1 ]; then
                tried=1
                put 5000 --if-absent
            elif [ $status -eq 0 ]; then
                unsure=
                if [ "$holder" != "$shown" ]; then
                    echo "$me follows $holder"
                    shown=$holder
                fi
                if [ "$version" != "$seen" ]; then
                    seen=$version
                    clock # count from now, because this version may have been written during the read
                    since=$now
                elif [ $((now - since)) -ge $ttl_ms ]; then
                    tried=1
                    put 5000 --if-version "$seen"
                fi
            fi
        fi
        if [ -n "$tried" ] && [ $status -eq 0 ]; then
            seen='' shown='' unsure=
            lead
            continue
        fi
        [ $status -ne 5 ] || unsure=1
        pause 200
    done
}

operands=()
while [ $# -gt 0 ]; do
    case $1 in
    -h | --help)
        help
        exit 0
        ;;
    --)
        shift
        break
        ;;
    -?*) usage_error "unknown option $1; put -- before an argument that begins with a dash" ;;
    *) operands+=("$1") ;;
    esac
    shift
done
set -- "${operands[@]}" "$@"
[ $# -ge 2 ] || usage_error "a command and NAME are required"
key=election/$2
ending=
case $1 in
leader)
    [ $# -le 2 ] || usage_error "unexpected argument '$3'"
    exec "$ctl" -o text get -- "$key"
    ;;
campaign)
    [ $# -ge 3 ] || usage_error "CANDIDATE is missing"
    [ $# -le 4 ] || usage_error "unexpected argument '$5'"
    me=$3
    [[ ${4:-5} =~ ^[1-9][0-9]{0,4}$ ]] || usage_error "SECONDS must be an integer from 1 to 99999, not '$4'"
    ttl_ms=$((${4:-5} * 1000))
    trap 'ending=1' TERM INT HUP
    campaign
    ;;
*) usage_error "unknown command '$1'" ;;
esac
