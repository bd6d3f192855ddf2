#!/usr/bin/env bash
# Keeps a file equal to the value of a key, and runs a command after each change.
#
# usage: reload.sh [-i SECONDS] KEY FILE [--] COMMAND [ARGUMENT]...
#
# The script reads the key every SECONDS (default: 1) until it receives SIGTERM. It uses stale reads,
# which any node answers from its own state, so polling puts no extra load on the leader.
#
# When the key has a newer version, the script writes the value to FILE.new and renames that to FILE,
# so readers never see a partial file. FILE keeps its permissions. The command then runs with the
# version in RELOAD_VERSION; it also runs for the first version that the script sees. If the key is
# deleted, FILE stays as it is.
set -eu

# The programs are in RAFTKV_BIN, in the build or installation that this script belongs to, or in PATH.
here=$(dirname "$(realpath "$0")")
bin=$here/../build/bin
[[ $here != */share/doc/raftkv/examples ]] || bin=${here%/share/doc/raftkv/examples}/bin
ctl=${RAFTKV_BIN:-$bin}/raftkv-ctl
[ -x "$ctl" ] || ctl=raftkv-ctl

help() { sed -n '2,/^[^#]/s/^# \?//p' "$0"; }

usage_error() {
    echo "reload.sh: $1" >&2
    help | sed -n '/^usage:/,/^$/{/./p}' >&2
    exit 2
}

interval=1
operands=()
while [ $# -gt 0 ]; do
    case $1 in
    -h | --help)
        help
        exit 0
        ;;
    -i)
        [ $# -ge 2 ] || usage_error "-i needs a number of seconds"
        interval=$2
        shift
        ;;
    --)
        shift
        break
        ;;
    -?*) usage_error "unknown option $1; put -- before an argument that begins with a dash" ;;
    *)
        [ ${#operands[@]} -lt 2 ] || break # the rest is the command and its own options
        operands+=("$1")
        ;;
    esac
    shift
done
set -- "${operands[@]}" "$@"
[ "${3:-}" != -- ] || set -- "$1" "$2" "${@:4}"
[[ $interval =~ ^[0-9]+(\.[0-9]+)?$ ]] || usage_error "SECONDS must be a number such as 1 or 0.5, not '$interval'"
[ $# -ge 3 ] || usage_error "KEY, FILE and COMMAND are required"
key=$1 file=$2
shift 2
ending=
trap 'ending=1' TERM INT HUP

# The version and the value come from one response, because two reads could see different writes.
seen=0 failing=
while [ -z "$ending" ]; do
    status=0
    item=$("$ctl" --consistency stale -o json get -- "$key" 2>&1) || status=$?
    case $status in
    0)
        failing=
        version=$(jq .version <<<"$item")
        # A lagging node may return an older version than another node already has.
        if [ "$version" -gt "$seen" ]; then
            rm -f -- "$file.new"
            (
                [ ! -e "$file" ] || umask 077
                jq -j 'if has("value") then .value else empty end' <<<"$item" >"$file.new"
                jq -r '.value_base64 // empty' <<<"$item" | base64 -d >>"$file.new"
            )
            [ ! -e "$file" ] || chmod --reference="$file" -- "$file.new"
            mv -- "$file.new" "$file"
            seen=$version
            RELOAD_VERSION=$version "$@" || echo "reload.sh: the command failed with exit status $?" >&2
        fi
        ;;
    1) failing= ;; # there is no such key
    *)
        [ -n "$failing" ] || echo "$item" >&2 # report only the first error of an outage
        failing=1
        ;;
    esac
    sleep "$interval" &
    wait $! || kill $! 2>/dev/null || true
done
