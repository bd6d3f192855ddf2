#!/usr/bin/env bash
# Fetches Debian's build of a release of etcd for the end-to-end tests, as build/etcd-RELEASE/bin/etcd.
#
#     etcd_release.sh 3.4|3.5
set -eu
cd "$(dirname "$0")/../.."
declare -A suites=([3.4]=bookworm [3.5]=trixie)
room=build/etcd-$1

DEBIAN_SUITE=${suites[$1]} tests/compat/debian13_unpack.sh "$room" etcd-server
# The package's dependencies bring programs that must not be on PATH.
mkdir -p "$room/bin"
ln -sf ../root/usr/bin/etcd "$room/bin"
