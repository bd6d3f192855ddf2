# shellcheck shell=bash
# What the shell tests of this directory share: their arguments, counting checks, and cleaning up. A test takes a running
# store that is empty, prints its checks and last "N of M", and deletes every key and lease when it ends.
# This file sets $grpc, $http and $room, a directory for the run. KEEP=1 keeps that directory with its logs.
set -u -o pipefail
# shellcheck source=tests/etcd/store.bash
. "$(dirname "${BASH_SOURCE[0]}")/store.bash"
grpc='' http='' passed=0 checks=0 started=()
while [ $# -ge 2 ]; do
    case $1 in --grpc) grpc=$2 ;; --http) http=${2%/} ;; *) break ;; esac
    shift 2
done
if [ $# != 0 ] || [ -z "$grpc" ] || [ -z "$http" ]; then
    echo "usage: $0 --grpc HOST:PORT[,...] --http URL" >&2
    exit 64
fi
python=${PYTHON:-/usr/bin/python3} # the one that sees Debian's modules

etcdctl_tls=()
ctl() { etcdctl --endpoints="$grpc" --dial-timeout=10s --command-timeout=30s "${etcdctl_tls[@]}" "$@"; }

# start NAME PROGRAM...: in the background, with its output in $room/NAME.log and its process in $pid.
start() {
    "${@:2}" >>"$room/$1.log" 2>&1 </dev/null &
    pid=$!
    started+=("$pid")
}

# stop PID [SIGNAL]
stop() {
    local i
    kill "-${2:-TERM}" "$1"
    for ((i = 0; i < 200; i++)); do kill -0 "$1" && sleep 0.1 || i=200; done
    kill -KILL "$1"
    wait "$1"
    for i in "${!started[@]}"; do [ "${started[i]}" != "$1" ] || unset "started[i]"; done
} 2>/dev/null

# is EXPECTED COMMAND...: the command succeeds and prints just that.
is() {
    local got
    got=$("${@:2}") && [ "$got" = "$1" ] && return
    echo "expected '$1', got '${got:0:500}' from: ${*:2}"
    return 1
}

# refused PATTERN COMMAND...: the command fails and says that.
refused() {
    local got
    ! got=$("${@:2}" 2>&1) && grep -qE "$1" <<<"$got" && return
    echo "expected a failure with '$1', got '${got:0:500}' from: ${*:2}"
    return 1
}

# check NAME COMMAND...: counts, and prints the time or the end of the output.
check() {
    local began=${EPOCHREALTIME/[.,]/} status tenths
    checks=$((checks + 1))
    "${@:2}" >"$room/check.out" 2>&1
    status=$? tenths=$(((${EPOCHREALTIME/[.,]/} - began) / 100000))
    [ $status = 0 ] && passed=$((passed + 1))
    printf '%-6s %4d.%d s  %s\n' "$([ $status = 0 ] && echo ok || echo FAILED)" $((tenths / 10)) $((tenths % 10)) "$1"
    [ $status = 0 ] || tail -n 12 "$room/check.out" | cut -c1-700 | sed 's/^/    /'
    return $status
}

# need_modules MODULE:PACKAGE...
need_modules() {
    local module
    for module; do
        check "${module#*:} is installed" "$python" -c "import ${module%:*}" || exit
    done
}

before_leaving() { :; }

# A script ends with `finished`; one that gave up earlier has failed.
finished() { complete=1; }

leave() {
    local pid lease
    for pid in "${started[@]}"; do stop "$pid"; done
    before_leaving
    {
        ctl del '' --from-key
        for lease in $(ctl lease list | sed 1d); do ctl lease revoke "$lease"; done
    } >/dev/null 2>&1
    if [ -n "${KEEP:-}" ]; then echo "logs are in $room"; else rm -rf "$room"; fi
    [ -n "${complete:-}" ] || [ $passed != $checks ] || checks=$((checks + 1))
    echo "$passed of $checks"
    exit $((passed != checks))
}

need etcdctl jq curl ss "$python"
if [ -n "${STORE:-}" ] && has_tls; then
    etcdctl_tls=(--cacert "$STORE/tls/ca.crt" --cert "$STORE/tls/client.crt" --key "$STORE/tls/client.key")
fi
# Everything is deleted at the end, so nothing may be there at the start.
is '' ctl get '' --from-key --keys-only --limit=1 || { printf 'FAILED the store must answer and be empty\n0 of 1\n' && exit 1; }
room=$(mktemp -d)
STORE=${STORE:-$room} # if run.sh has not started the store
trap leave EXIT
trap 'exit 1' INT TERM
