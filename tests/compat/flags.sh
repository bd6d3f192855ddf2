#!/usr/bin/env bash
# Builds without a warning under the flags that distributions use: flags.sh DIRECTORY JOBS
set -eu
cd "$(dirname "$0")/../.."
unset MAKEFLAGS MAKELEVEL MFLAGS

make -s -j"$2" BUILD="$1/fortify" WERROR=1 CFLAGS='-O2 -D_FORTIFY_SOURCE=3' all
eval "$(DEB_BUILD_MAINT_OPTIONS=hardening=+all dpkg-buildflags --export=sh)"
make -s -j"$2" BUILD="$1/debian" WERROR=1 all
for build in fortify debian; do
    "$1/$build/bin/raftkv-check" sim --seeds 1..20
    "$1/$build/bin/raftkv-check" nodes --seeds 1..20
    "$1/$build/bin/raftkv-check" run --time 3s
done
