#!/usr/bin/env bash
# The scripts of pages: types by tsc, mistakes by eslint. The files of a directory are one program.
set -eu -o pipefail
cd "$(dirname "$0")/../.."

# Debian's modules, whatever Node.js is installed.
export NODE_PATH=/usr/share/nodejs
find lib -name '*.js' -printf '%h\n' | sort -u | while read -r directory; do
    tsc --allowJs --checkJs --noEmit --strict --target es2019 --skipLibCheck --typeRoots "$directory" "$directory"/*.js
    cat "$directory"/*.js | eslint --no-eslintrc -c tests/lint/eslint.json -f unix --stdin --stdin-filename "$directory/all.js"
done
