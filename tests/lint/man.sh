#!/usr/bin/env bash
# Man pages against --help, which comes from the option tables: every option of a program (and of its
# subcommands) stands in its page with the same help words, and a page names no option that nobody
# has, but for curl's and those that it lists in a comment "Options of other programs:". README.md links
# to each page, whatis finds its summary, and man shows it without a warning. No page refers to a file of the source
# code, which is not installed. A guide stays within a limit on words; the reference pages, which README.md lists under
# "to look up", have none.
# man.sh DIRECTORY_OF_THE_ROFF_PAGES PROGRAM_FILE...
set -u
cd "$(dirname "$0")/../.." || exit 70

roff=$1
shift
guide_words_max=7000
reference=$(sed -n '/^| to look up /,/^$/p' README.md)
# A path that begins with a folder of the source code, a document for developers, or a link that leaves the manual. The
# changelog is installed.
source_file='(?<![\w/.$-])(lib|cmd|tests)/[\w*]|DESIGN\.md|\]\(\.\./(?!CHANGELOG\.md)'
failed=0
complain() {
    echo "man: $1" >&2
    failed=1
}

# A page as one line of plain text, without comments, backticks and double quotes.
plain() {
    sed '/^<!--/d' "$1" | tr -d '`"' | tr -s ' \n' ' '
}

# "--name<tab>help words" of each option; a long option has its help in the next line.
options_of() {
    awk '
        function emit() { if (name != "") print name "\t" help; name = "" }
        /^ +(-[A-Za-z0-9], +)?--[a-z]/ {
            emit()
            line = $0
            match(line, /--[a-z][a-z0-9-]*/)
            name = substr(line, RSTART, RLENGTH)
            help = ""
            if (match(line, /[^ ]  +[^ ]/))
                help = substr(line, RSTART + 1)
            sub(/^ +/, "", help)
            next
        }
        name != "" && help == "" && /^          +[^ -]/ { help = $0; sub(/^ +/, "", help); next }
        { emit() }
        END { emit() }'
}

known=$(mktemp)
trap 'rm -f "$known"' EXIT
echo --help >"$known"
for program in "$@"; do
    name=${program##*/} page=man/${program##*/}.1.md
    [ "$name" != raftkv-sim ] || page=man/raftkv-check.1.md # its options are those of raftkv-check nodes
    if [ ! -f "$page" ]; then
        complain "$page is missing"
        continue
    fi
    text=$(plain "$page")
    [ "$page" != man/raftkv-check.1.md ] || text+=$(plain <(cat man/raftkv-check-*.1.md))
    [ "$name" != raftkv-ctl ] || text+=$(for guide in man/*.7.md; do plain <(sed -n '/^## COMMANDS$/,/^## /p' "$guide"); done)
    help=$("$program" --help) || complain "$name --help fails"
    all=$help
    while read -r command; do
        [ -n "$command" ] || continue
        more=$("$program" "$command" --help) || complain "$name $command --help fails"
        all+=$'\n'$more
    done < <(awk '/^Commands.*:$/ { on = 1; next } /^[^ ]/ { on = 0 } on && /^  [a-z]/ { print $1 }' \
        <<<"$help" | sort -u)
    while IFS=$'\t' read -r option words; do
        echo "$option" >>"$known"
        [[ $text =~ (^|[^a-z0-9-])$option([^a-z0-9-]|$) ]] ||
            complain "$page does not have $option of $name --help"
        words=$(tr -s ' ' <<<"${words//\"/}")
        [[ $option == --help || (-n $words && $text == *"$words"*) ]] ||
            complain "$page has other words for $option than $name --help: \"$words\""
    done < <(options_of <<<"$all")
done
for page in man/*.[137].md; do
    name=$(basename "$page" .md)
    words=$(wc -w <"$page")
    [[ $reference == *"($page)"* ]] || ((words <= guide_words_max)) ||
        complain "$page has $words words, and a guide may have $guide_words_max"
    while IFS=: read -r number line; do
        [[ $line == '<!--'* ]] || complain "$page:$number refers to the source code, which is not installed: $line"
    done < <(grep -nP "$source_file" "$page")
    foreign=$(sed -n 's/^<!-- Options of other programs:\(.*\)-->$/\1/p' "$page" | tr '\n' ' ')
    while read -r option; do
        [[ $foreign != *" $option "* ]] || continue
        grep -qxF -e "$option" "$known" || complain "$page names $option, which no program has"
    done < <(plain <(sed 's/curl .*//' "$page") | grep -oE -- '(^| |,|\()--[a-z][a-z0-9-]*' | grep -oE -- '--.*' | sort -u)
    grep -qF "($page)" README.md || complain "README.md does not link to $page"
    lexgrog "$roff/$name" | grep -qF "\"${name%.*} - " || complain "$page: whatis cannot parse the section NAME"
    for width in 80 120; do # the second is lintian's
        warnings=$(LC_ALL=C.UTF-8 MANWIDTH=$width man --warnings -l "$roff/$name" 2>&1 >/dev/null)
        [ -z "$warnings" ] || complain "$page: $warnings"
    done
done
exit $failed
