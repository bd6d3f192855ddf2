#!/usr/bin/env bash
# Records the data directories, the backup, the archive and the interface of a release, and then checks them with the same programs.
#
#     record.sh BIN [FOLDER]    BIN has the programs of the release; the files are copied to FOLDER (this one) if all checks pass
#
# A release with a new format changes the next line, and adds that format's entries to the scripts.
format=7 archive=archive-4

set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
bin=${1:?usage: record.sh BIN [FOLDER]} folder=${2:-$here}
for name in "format-$format" "$archive"; do
    if [ -e "$folder/$name" ]; then
        echo "record.sh: $folder/$name exists, and released data must stay" >&2
        exit 1
    fi
done
mkdir -p "$folder"
COMPAT_DATA=$(mktemp -d "${TMPDIR:-/tmp}/compat-record.XXXXXX")
export COMPAT_DATA
trap 'rm -rf "$COMPAT_DATA"' EXIT

script() { /usr/bin/python3 -B "$here/$1.py" "$bin" "${@:2}"; }

# The new list replaces the last release's, so nothing of that may be missing.
COMPAT_DATA=$here script surface
script make_data
script make_killed "$format" mirror moving etcd-founded etcd-converted
script archive --make "$archive" --log switch
script surface --record
script check_data
script surface
cp -r "$COMPAT_DATA"/* "$folder"
echo "recorded format-$format, $archive and surface.json in $folder"
