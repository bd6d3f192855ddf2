#!/usr/bin/env bash
# Starts an empty store, runs one of the tests of this directory on it, and stops it. The run also fails if a member
# ends by itself or does not stop cleanly. KEEP=1 keeps all logs.
#
#     run.sh [--members COUNT] [--tls | --etcd | --dropin] TEST [ARGUMENT...]
#
# The store is RaftKV with one member, unless --members names more. With --tls it demands client certificates.
# With --etcd it is etcd, which shows whether a failure is the test's own fault, and with --dropin it is raftkv-etcd.
set -u -o pipefail
here=$(cd "$(dirname "$0")" && pwd)
# shellcheck source=tests/etcd/store.bash
. "$here/store.bash"
confine "$@"

kind=raftkv count=1 tls=''
while [ $# -gt 1 ]; do
    case $1 in
    --members) count=$2 && shift ;;
    --tls) tls=1 ;;
    --etcd | --dropin) kind=${1#--} ;;
    *) break ;;
    esac
    shift
done
if [ ! -f "$here/${1:-}" ] || [[ $count != [1-9] || ($tls && $kind != raftkv) ]]; then
    echo "usage: $0 [--members COUNT] [--tls | --etcd | --dropin] TEST [ARGUMENT...]" >&2
    exit 64
fi

unset STORE
trap 'stop_store || exit 1' EXIT
trap 'exit 1' INT TERM
start_store "$kind" "$count" "$tls" || exit
"$here/$1" --grpc "$(addresses)" --http "$(client_url 1)" "${@:2}"
