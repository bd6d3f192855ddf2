#!/usr/bin/env bats
# Runs the commands of raftkv-tutorial(7) in one shell, on free ports, and compares the output of each with the page.

load helper

# Writes the files N.command and N.expected for each command, and prints the number of commands.
split_tutorial() {
    sed -n '/^\.EX$/,/^\.EE$/{ /^\.E[XE]$/!p }' "$REPO/man/raftkv-tutorial.7" |
        sed -e 's/\\-/-/g; s/\\&//g; s/\\(aq/'\''/g; s/\\e/\\/g' "$@" |
        awk '/^\$ / { n++; continued = 1; sub(/^\$ /, ""); printf "" >(n ".expected") }
            { print >(n (continued ? ".command" : ".expected")); continued = continued && /[\\|]$/ }
            END { print n }'
}

# Removes what differs from run to run: ids, numbers other than exit statuses, who leads, and the shell's job reports.
normalized() {
    sed -E '/Killed|Terminated/d; s/\b[0-9a-f]{16,32}\b/0/g; /^exit status/!s/[0-9]+/0/g; s/follower/leader/' "$1" |
        tr -s ' \t\n' ' ' | sed 's/^ //; s/ $//'
}

@test "every command of the tutorial prints what the tutorial shows" {
    local port free ports=() count i pattern
    cd "$BATS_TEST_TMPDIR"
    for port in 5001 5002 5003 5004 5005 5006; do
        free_port free
        ports+=(-e "s/\b$port\b/$free/g")
    done
    count=$(split_tutorial "${ports[@]}")
    [ "$count" -gt 30 ]
    # shellcheck disable=SC2016 # the inner shell expands them
    PATH=$RAFTKV_BIN:$PATH RAFTKV_ELECTION_TIMEOUT=1s bash -c '
        trap "kill \$(jobs -pr) 2>/dev/null; wait" EXIT
        for i in $(seq "$2"); do . "$1/$i.command" >"$1/$i.output" 2>&1; done; true' - "$PWD" "$count" 3>&-
    for ((i = 1; i <= count; i++)); do
        pattern=$(normalized "$i.expected" | sed -E 's/[][*?\\]/\\&/g; s/ ?\.\.\. ?/*/g')
        # shellcheck disable=SC2053 # three dots in the page match anything
        [[ $(normalized "$i.output") == $pattern ]] || fail_with "$(tail -n 99 "$i".{command,expected,output})"
    done
    [ ! -e tutorial ]
}
