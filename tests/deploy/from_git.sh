#!/usr/bin/env bash
# Clones the last commit by its URL into a temporary folder, installs it there, and runs the demo with the installed programs.
# A file that is not committed, or a program that needs its build tree, makes it fail. CC and CFLAGS apply to the build.
#
#     from_git.sh
set -euo pipefail
top=$(cd "$(dirname "$0")/../.." && pwd)
room=$(mktemp -d "${TMPDIR:-/tmp}/raftkv-from-git.XXXXXX")
trap 'rm -rf "$room"' EXIT
unset MAKEFLAGS MAKELEVEL MFLAGS BUILD VARIANT WERROR "${!RAFTKV_@}"
cd "$room"

git -c advice.detachedHead=false clone --quiet --depth 1 "file://$top" source
echo "from_git: building $(git -C source log -1 --format='%h %s')"
make -s -C source -j"$(nproc)" install PREFIX="$room/usr"
changes=$(git -C source status --porcelain)
if [ -n "$changes" ]; then
    printf 'from_git: the build has changed the source tree:\n%s\n' "$changes" >&2
    exit 1
fi
rm -rf source/{build,.git}

# The demo is not installed, because its data is the source tree. It starts its nodes with the script that is.
ln -sf "$room/usr/share/doc/raftkv/examples/cluster.sh" source/examples
RAFTKV_BIN=$room/usr/bin RAFTKV_CONTEXT=none source/examples/demo.sh
