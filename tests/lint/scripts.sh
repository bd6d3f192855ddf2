#!/usr/bin/env bash
# The scripts of pages: types by tsc, mistakes by eslint. The files of a directory are one program.
# scripts.sh DIRECTORY…
#
# `make deps lint` installs both from package-lock.json. To update them, run this here, and then delete the fields "funding":
#     npm install --package-lock-only --omit-lockfile-registry-resolved --save-exact --save-dev NAME@latest
set -eu -o pipefail
cd "$(dirname "$0")/../.."
baseline=${LINT_BASELINE:?run make lint-scripts}
export NODE_PATH=$PWD/build/npm/node_modules
PATH=$NODE_PATH/.bin:$PATH

if grep -n '://' tests/lint/package-lock.json; then
    echo "scripts: tests/lint/package-lock.json must name no host" >&2
    exit 1
fi

# These rules apply only to the files that were added after the commit LINT_BASELINE. A tree without history has none.
new_rules='no-constant-binary-expression, no-dupe-else-if, no-loss-of-precision, no-nonoctal-decimal-escape, no-setter-return,
    no-unassigned-vars, no-useless-assignment, no-useless-backreference, preserve-caught-error'
is_new() { git cat-file -e "$baseline^{commit}" && ! git cat-file -e "$baseline:$1"; } 2>/dev/null

for directory in "${@%/}"; do
    tsc --allowJs --checkJs --noEmit --strict --target es2020 --skipLibCheck "$directory"/*.js
    for file in "$directory"/*.js; do
        if is_new "$file"; then switch=enable; else switch=disable; fi
        printf '/* eslint-%s %s */' "$switch" "${new_rules//$'\n'/}"
        cat "$file"
    done | eslint -c tests/lint/eslint.config.cjs --stdin --stdin-filename "$directory/all.js"
done
