#!/usr/bin/env bash
# Refuses the extensions, macros and casts for which C23 has a spelling of its own: spelling.sh FILE…
# raftkv.h and the examples belong to users' programs, and must compile as C99.
set -u

# Comments and literals are skipped. A number may have apostrophes between its digits.
text='(?s:/\*.*?\*/)|//.*|"(?:\\.|[^"\\\n])*"'"|\\b\\d[\\w']*|'(?:\\\\.|[^'\\\\\\n])*'"
words='\b(?:NULL|_Bool|_Static_assert|_Noreturn|_Align(?:as|of)|_Thread_local|__thread|__(?:typeof|attribute|alignof)(?:__)?)\b'
others='__builtin_(?:\w+_overflow|unreachable)|gnu::(?:unused|noreturn)|<std(?:bool|align|noreturn)\.h>|(?<!\[\] = |\[\]\))\{0,?\}'
failed=0
for file; do
    case $file in lib/public/raftkv.h | examples/*) continue ;; esac
    [ -r "$file" ] || { echo "$file: cannot read it" && failed=1; }
    found=$(LC_ALL=C grep -zoP "(?:$text)(*SKIP)(*FAIL)|$words|$others" "$file" | sort -zu | xargs -0)
    [ -z "$found" ] || { echo "$file: write C23 in place of $found; see \"Language\" in DESIGN.md" && failed=1; }
done
exit $failed
