#!/usr/bin/env bash
# Increments a counter that many clients can update at the same time, and prints its new value.
#
# usage: counter.sh [--] KEY [ADD]
#
# ADD is an integer, which may be negative (default: 1). A key that does not exist counts as 0.
#
# The script reads the value and its version, and writes the sum only if the version is unchanged.
# If another client has written in between, it starts again. No increment is lost or counted twice,
# because a write that raftkv-ctl retries is applied only once.
#
# Exit status: 0 success; 1 the value is not an integer, or would exceed 18 digits; 2 usage error;
# 5 the cluster did not answer in time, so the increment may or may not have been applied.
# Any other status is that of raftkv-ctl.
set -eu

# The programs are in RAFTKV_BIN, in the build or installation that this script belongs to, or in PATH.
here=$(dirname "$(realpath "$0")")
bin=$here/../build/bin
[[ $here != */share/doc/raftkv/examples ]] || bin=${here%/share/doc/raftkv/examples}/bin
ctl=${RAFTKV_BIN:-$bin}/raftkv-ctl
[ -x "$ctl" ] || ctl=raftkv-ctl

help() { sed -n '2,/^[^#]/s/^# \?//p' "$0"; }

usage_error() {
    echo "counter.sh: $1" >&2
    help | sed -n '/^usage:/,/^$/{/./p}' >&2
    exit 2
}

operands=()
while [ $# -gt 0 ]; do
    case $1 in
    -h | --help)
        help
        exit 0
        ;;
    -[0-9]*)
        [ ${#operands[@]} -gt 0 ] || usage_error "unknown option $1; put -- before a key that begins with a dash"
        operands+=("$1") # a negative ADD
        ;;
    --)
        shift
        break
        ;;
    -?*) usage_error "unknown option $1; put -- before a key that begins with a dash" ;;
    *) operands+=("$1") ;;
    esac
    shift
done
set -- "${operands[@]}" "$@"
[ $# -ge 1 ] || usage_error "KEY is missing"
[ $# -le 2 ] || usage_error "unexpected argument '$3'"
key=$1
add=${2:-1}
number='^-?(0|[1-9][0-9]{0,17})$' # 18 digits, so that a sum cannot overflow in bash
[[ $add =~ $number ]] || usage_error "ADD must be an integer of at most 18 digits, not '$add'"

# fail STATUS MESSAGE. When raftkv-ctl fails, its only output is the error message.
fail() {
    echo "$2" >&2
    exit "$1"
}

while :; do
    status=0
    item=$("$ctl" -o json get -- "$key" 2>&1) || status=$?
    case $status in
    0)
        value=$(jq -r .value <<<"$item")
        condition=(--if-version "$(jq .version <<<"$item")")
        ;;
    1)
        value=0
        condition=(--if-absent)
        ;;
    *) fail "$status" "$item" ;;
    esac
    [[ $value =~ $number ]] || fail 1 "counter.sh: $key is not a counter: its value is not an integer: $value"
    sum=$((value + add))
    [[ $sum =~ $number ]] || fail 1 "counter.sh: $key would exceed 18 digits; it stays at $value"
    status=0
    output=$("$ctl" put "${condition[@]}" -- "$key" "$sum" 2>&1) || status=$?
    case $status in
    0)
        echo "$sum"
        exit 0
        ;;
    3) sleep "0.0$((RANDOM % 10))" ;; # another client wrote first: retry after a random delay
    *) fail "$status" "$output" ;;
    esac
done
