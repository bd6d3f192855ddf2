#!/usr/bin/env bash
# Keeps a file equal to the value of a key, and runs a command after each change.
#
# usage: reload.sh KEY FILE COMMAND [ARGUMENT]...
#
# The value is written to FILE.new, which then replaces FILE, so readers never see a partial file.
# FILE keeps its permissions, and stays as it is if the key is deleted. raftkv-ctl must be in PATH.
# With authentication, set RAFTKV_TOKEN_FILE to a file with the token of a user who may read KEY.
set -eu

if [ "${1:-}" = --help ]; then
    sed -n '2,/^[^#]/s/^# \?//p' "$0"
    exit 0
elif [ $# -lt 3 ]; then
    echo "usage: reload.sh KEY FILE COMMAND [ARGUMENT]..." >&2
    exit 2
fi

# With --from 0, the present value comes first. Each value arrives on standard input.
# shellcheck disable=SC2016 # the inner shell expands the variables
exec raftkv-ctl watch --key "$1" --from 0 -- bash -ec '
    [ "$RAFTKV_EVENT_OP" = put ] || exit 0
    file=$1
    shift
    rm -f -- "$file.new"
    [ ! -e "$file" ] || cp -p --attributes-only -- "$file" "$file.new"
    cat >"$file.new"
    mv -- "$file.new" "$file"
    "$@" || echo "reload.sh: the command failed with exit status $?" >&2
' reload.sh "${@:2}"
