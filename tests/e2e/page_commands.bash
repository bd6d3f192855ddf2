# Runs the commands of a man page in one shell, on free ports, and compares the output of each with the page. The test
# file defines `normalized FILE`, which prints an output in a form that can be compared, and `expected_status FILE`.

# Writes the files N.command and N.expected for each command, and prints the number of commands.
split_page() { # PAGE SED_ARGUMENT…
    # shellcheck disable=SC2016 # the backticks are those of Markdown
    sed -n '/^```console$/,/^```$/{ /^```/!p }' "$REPO/man/$1.md" | sed -e '' "${@:2}" |
        awk '/^\$ / { n++; continued = 1; sub(/^\$ /, ""); printf "" >(n ".expected") }
            { print >(n (continued ? ".command" : ".expected")); continued = continued && /[\\|]$/ }
            END { print n }'
}

run_page() { # PAGE NUMBER [SED_ARGUMENT…]: it has more commands than that
    local port free ports=() count i pattern
    cd "$BATS_TEST_TMPDIR" || return
    for port in 5001 5002 5003 5004 5005 5006 5007; do
        free_port free
        ports+=(-e "s/\b$port\b/$free/g")
    done
    count=$(split_page "$1" "${@:3}" "${ports[@]}")
    [ "$count" -gt "$2" ]
    # timeout signals its whole process group, which includes the nodes.
    # shellcheck disable=SC2016 # the inner shell expands them
    PATH=$RAFTKV_BIN:$PATH RAFTKV_ELECTION_TIMEOUT=1s timeout -k 10 $((6 * E2E_WAIT_SECONDS)) bash -c '
        trap "kill \$(jobs -pr) 2>/dev/null; wait" EXIT
        for i in $(seq "$2"); do
            . "$1/$i.command" >"$1/$i.output" 2>&1
            echo $? >"$1/$i.status"
        done' - "$PWD" "$count" 3>&- </dev/null || echo "the page's shell ended with status $?" >stopped
    for ((i = 1; i <= count; i++)); do
        [ -e "$i.status" ] || fail_with "this command did not end: $(tail -n 99 "$i".{command,output} stopped)"
        pattern=$(normalized "$i.expected" | sed -E 's/[][*?\\]/\\&/g; s/ ?\.\.\. ?/*/g')
        # shellcheck disable=SC2053 # three dots in the page match anything
        [[ $(normalized "$i.output") == $pattern && $(<"$i.status") == "$(expected_status "$i.command")" ]] ||
            fail_with "$(tail -n 99 "$i".{command,expected,output,status})"
    done
    [ ! -e stopped ] || fail_with "$(<stopped)"
}
