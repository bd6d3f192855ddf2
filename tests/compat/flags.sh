#!/usr/bin/env bash
# Builds without a warning under the flags that distributions use: flags.sh DIRECTORY JOBS
# These are Debian's, with the link-time optimisation and the higher level of _FORTIFY_SOURCE that Ubuntu and others choose.
set -eu
cd "$(dirname "$0")/../.."
unset MAKEFLAGS MAKELEVEL MFLAGS

export DEB_BUILD_MAINT_OPTIONS='hardening=+all optimize=+lto' DEB_CPPFLAGS_MAINT_SET='-Wdate-time -D_FORTIFY_SOURCE=3'
eval "$(dpkg-buildflags --export=sh)"
make -s -j"$2" BUILD="$1" WERROR=1 all
"$1/bin/raftkv-check" sim --seeds 1..20
"$1/bin/raftkv-check" nodes --seeds 1..20
"$1/bin/raftkv-check" run --time 3s
