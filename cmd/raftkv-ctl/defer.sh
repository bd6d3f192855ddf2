#!/usr/bin/env bash
# Usage: defer.sh PROGRAM INPUTS COMPILER [FLAG…] >FILE.c
#
# Writes a C function for each one that PROGRAM takes from a shared library, except those of the libraries that every
# command needs. It has the same prototype, and forwards to the library, which it loads first; see lib/base/deferred.h.
# INPUTS is the output of the linker's --trace for PROGRAM.
set -euo pipefail
export LC_ALL=C
program=$1 inputs=$2
shift 2
always='^(libc|libm|libpthread|libresolv|libgcc_s|libjansson|ld[-6][^.]*)\.so'
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# The headers of the libraries, as the product includes them.
grep -rhE --include='*.[ch]' --exclude-dir=check --exclude-dir=bench \
    '^#include <(curl/|expat|isa-l|nettle/|nghttp2/|openssl/|sqlite3|uv|wslay/|xxhash|yaml|zlib|zstd)' lib |
    cut -d' ' -f1,2 | sort -u >"$work/headers.c"
"$@" -w -fsyntax-only -aux-info "$work/prototypes" "$work/headers.c"

grep -E '\.so[.0-9]*$' "$inputs" | sort -u | while read -r file; do
    soname=$(readelf -d "$file" 2>/dev/null | sed -n 's/.*(SONAME).*\[\(.*\)\]/\1/p') || continue
    [[ $soname =~ $always ]] || nm -D --defined-only "$file" | sed "s/.* //; s/@.*//; s/\$/ $soname/"
done >"$work/homes"
nm -D --undefined-only "$program" | awk '$1 == "U" { sub(/@+/, " ", $2); print $2 }' >"$work/wanted"

cat "$work/headers.c"
echo '#include "lib/base/deferred.h"'
awk '
FILENAME ~ /homes$/ { home[$1] = $2; next }
FILENAME ~ /wanted$/ { if ($1 in home) version[$1] = $2; next }

# A prototype has the form: /* PLACE */ extern RESULT NAME (TYPE, TYPE);
sub(/^\/\*[^*]*\*\/ extern /, "") && match($0, /[A-Za-z_0-9]+ \(/) {
    name = substr($0, RSTART, RLENGTH - 2)
    if (!(name in version))
        next
    result = substr($0, 1, RSTART - 1)
    types = substr($0, RSTART + RLENGTH)
    sub(/\);.*/, ",", types)
    parameters = arguments = type = ""
    for (i = 1; i <= length(types); i++) {
        c = substr(types, i, 1)
        depth += (c == "(") - (c == ")")
        if (c != "," || depth > 0) {
            type = type c
            continue
        }
        is_named = type != "void" && type != " ..."
        parameters = parameters ", " (is_named ? "typeof(" type ") a" i : type)
        arguments = arguments (is_named ? ", a" i : "")
        type = ""
    }
    printf "\n#undef %s\n#define LIBRARY_OF_%s \"%s\"\n", name, name, home[name]
    printf "#define VERSION_OF_%s \"%s\"\n", name, version[name]
    if (parameters !~ /\.\.\.$/)
        printf "%s%s(%s)\n{\n    DEFERRED_TARGET(%s);\n    %starget(%s);\n}\n", result, name, substr(parameters, 3),
            name, result == "void " ? "" : "return ", substr(arguments, 3)
    delete version[name]
}

# Such a function still works, but its library is loaded at every start.
END { for (name in version) print "defer.sh: found no prototype of " name " in " home[name] >"/dev/stderr" }
' "$work"/{homes,wanted,prototypes}
echo '#include "cmd/raftkv-ctl/variadic.c.in"'
