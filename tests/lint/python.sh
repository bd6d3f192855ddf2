#!/usr/bin/env bash
# Runs flake8 on the Python files that are its arguments, except for those that were written before this check. The list of
# exceptions may only shrink: remove a file from it once the file passes.
set -eu
cd "$(dirname "$0")/../.."

unchecked=(
    tests/compat/{check_data,make_data,nodes,surface}.py
    tests/e2e/{between,chromium,flipped,grpc_calls,shells}.py
    tests/e2e/{history,report,run,scenario}_page.py
)
excluded=$(printf './%s,' "${unchecked[@]}")
flake8 --isolated --max-line-length 120 --extend-exclude "${excluded%,}" "$@"
