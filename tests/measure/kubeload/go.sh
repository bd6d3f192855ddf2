#!/usr/bin/env bash
# Runs a command of the Go tool on kubeload, with Debian's sources of etcd's client: go.sh build -o FILE, or go.sh vet.
set -euo pipefail
sources=${ETCD_GOPATH:-/usr/share/gocode}
room=$(mktemp -d)
trap 'rm -r "$room"' EXIT
cp "$(dirname "$0")"/*.go "$room"
# The package of the messages moved in etcd 3.5.
[ -d "$sources/src/go.etcd.io/etcd/etcdserver/etcdserverpb" ] || sed -i 's|/etcd/etcdserver/|/etcd/api/v3/|' "$room"/*.go
GO111MODULE=off GOPATH=$sources go "$@" "$room"/*.go
