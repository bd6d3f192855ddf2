# shellcheck shell=sh
# A removed member cannot return, so its pod starts empty when the StatefulSet grows again. The former data is kept,
# because the other members may have lost theirs since.
set -eu
[ -e removed ] || exit 0
kept=removed.$(date -u +%Y%m%dT%H%M%SZ)
for data in *.raftkv; do
    [ -e "$data" ] || continue
    mkdir -p "$kept"
    mv "$data" "$kept"
    echo "$data belongs to a removed member, and is now in $PWD/$kept. Delete it when the cluster is healthy."
done
sync .
rm removed
sync .
