#!/usr/bin/env bash
# Builds the programs of an earlier release from the repository's history.
#
#     release.sh COMMIT DIR [LEVEL]    below DIR, once; prints where they are
#
# LEVEL: of optimisation (0, the quickest to build).
# Exit status 3: this clone does not have that commit.
set -eu
top=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
commit=$1 level=-O${3:-0}
room=$2/$commit$level
git -C "$top" cat-file -e "$commit^{commit}" 2>/dev/null || exit 3
mkdir -p "$2"
exec 9>"$2/lock"
flock 9
if [ ! "$room/done" -nt "${BASH_SOURCE[0]}" ]; then
    rm -rf "$room"
    mkdir "$room"
    git -C "$top" archive "$commit" | tar -x -C "$room"
    programs=(build/bin/raftkv-{node,ctl})
    [ ! -d "$room/cmd/raftkv-etcd" ] || programs+=(build/bin/raftkv-etcd)
    env -u MAKEFLAGS -u MAKELEVEL -u MFLAGS make -C "$room" -s -j2 BUILD=build CFLAGS="$level -w" LTO= \
        "${programs[@]}" >"$room.log" 2>&1 || {
        tail -n 20 "$room.log" >&2
        exit 1
    }
    touch "$room/done"
fi
echo "$room/build/bin"
