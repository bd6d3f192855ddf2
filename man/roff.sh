#!/usr/bin/env bash
# Prints the roff form of a man page: roff.sh man/NAME.SECTION.md VERSION
#
# The pages are Markdown as GitHub shows it, with these conventions:
# - The first line is the title, ## begins a section, and ### a subsection.
# - A list item whose first line ends with a backslash defines the term on that line, such as an option.
# - Literal text is in backticks, and a reference to another page is a link to its file.
#
# lowdown 1.0 and 2.0 do the conversion. The filters around it make up for what they lack, and for their differences.
set -euo pipefail
page=$(basename "$1" .md)
name=${page%.*}

# Removes the title and the targets of links, and indents lists by the four spaces that lowdown expects.
prepare() {
    awk '
        NR == 1 { next }
        !fenced {
            sub(/^##/, "#")
            match($0, /^ */)
            indent = RLENGTH
        }
        /^ *```/ { fenced = !fenced }
        !fenced {
            while (match($0, /\[[^][]*\]\([^()]*\)/)) {
                before = substr($0, 1, RSTART - 1)
                after = substr($0, RSTART + RLENGTH)
                text = substr($0, RSTART + 1)
                sub(/\].*/, "", text)
                if (sub(/\([137]\)$/, "**&", text))
                    text = "**" text
                $0 = before text after
            }
        }
        { print substr("                ", 1, 4 * int(indent / 2)) substr($0, indent + 1) }' "$1"
}

polish() {
    awk '
        # Without the escapes, groff may print typographic hyphens and quotes, which a shell does not accept.
        function escaped(text) {
            gsub(/\\f(C|\(CR|\(CB)/, "\\fB", text)
            gsub(/\\?-/, "\\-", text)
            gsub(/\047/, "\\(aq", text)
            return text
        }
        { line[NR] = $0 }
        END {
            print "\047\\\" t"
            for (i = 1; i <= NR; i++) {
                $0 = line[i]
                if (/^\.TH/) {
                    $0 = $0 "\n.nr HY 0\n.nh\n.ad l\n.ss 12 0" # no hyphenation, no justification
                } else if (/^\.S[HS]/) {
                    $0 = $1 " " escaped(NF > 1 ? substr($0, 5) : line[++i])
                    listing = 0
                    i += line[i + 1] ~ /^\.[LP]P/
                } else if (/^\.IP "/) {
                    listing = 1
                    $0 = match($0, /[0-9]+\./) ? ".IP " substr($0, RSTART, RLENGTH) " 4" : ".IP \\(bu 2"
                    for (terms = 0; line[i + 2] == ".br"; i += 2)
                        $0 = (terms++ ? $0 "\n.TQ\n" : ".TP 7\n") escaped(line[i + 1])
                } else if (/^\.[LP]P/) {
                    example = line[i + 1] == ".EX" # it is indented, or stays in its list item
                    listing = listing && example
                    $0 = listing ? ".IP" : example ? ".IP \"\" 4" : ".PP"
                } else if (/^\.if [nt] \\$/) { # removes the space between items
                    i++
                    continue
                } else if (/^\.TS/) { # plain columns that share the width, instead of boxes
                    gsub(/[lrc]/, "lx", line[i + 3])
                    $0 = ".PP\n.TS\ntab(|) nokeep;\n" line[i + 2] "\n" line[i + 3]
                    i += 3
                } else if (!/^\./) {
                    $0 = escaped($0)
                }
                print
            }
        }'
}

prepare "$1" |
    lowdown -s -Tman --out-no-smarty --parse-no-super --parse-no-autolink --parse-no-intraemph --parse-no-metadata \
        -M title="${name^^}" -M section="${page##*.}" -M source="RaftKV $2" -M volume=RaftKV |
    polish
