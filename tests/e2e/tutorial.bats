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

# Removes what differs from run to run: ids, times, the benchmark's counts, the numbers that one more election would
# change (terms, versions and log indexes), and the shell's job reports.
normalized() {
    sed -E -e '/Killed|Terminated/d; s/\b[0-9a-f]{32}\b/CLUSTER/g; s/\b[0-9a-f]{16}\b/ID/g' \
        -e 's/"timestamp":[0-9]{13}\b/"timestamp":TIME/; s/^[1-9][0-9]?($|\s+(then|put|delete|add))/N\1/; /^history.jsonl/s/[1-9][0-9]*/N/g' \
        -e 's/(^term|^commit|^applied|"version":|version is|, expected|at index|voter +(leader|follower)) *[0-9]+/\1 N/g' "$1" |
        tr -s ' \t\n' ' ' | sed 's/^ //; s/ $//'
}

expected_status() { # FILE with the command
    case $(<"$1") in
    'raftkv-ctl doctor') echo 4 ;;
    'raftkv-check history bad.jsonl') echo 9 ;;
    *) echo 0 ;;
    esac
}

@test "every command of the tutorial prints what the tutorial shows, and exits as it should" {
    local port free ports=() count i pattern
    cd "$BATS_TEST_TMPDIR"
    for port in 5001 5002 5003 5004 5005 5006; do
        free_port free
        ports+=(-e "s/\b$port\b/$free/g")
    done
    count=$(split_tutorial "${ports[@]}")
    [ "$count" -gt 30 ]
    # timeout signals its whole process group, which includes the nodes.
    # shellcheck disable=SC2016 # the inner shell expands them
    PATH=$RAFTKV_BIN:$PATH RAFTKV_ELECTION_TIMEOUT=1s timeout -k 10 $((6 * E2E_WAIT_SECONDS)) bash -c '
        trap "kill \$(jobs -pr) 2>/dev/null; wait" EXIT
        for i in $(seq "$2"); do
            . "$1/$i.command" >"$1/$i.output" 2>&1
            echo $? >"$1/$i.status"
        done' - "$PWD" "$count" 3>&- </dev/null || echo "the tutorial's shell ended with status $?" >stopped
    for ((i = 1; i <= count; i++)); do
        [ -e "$i.status" ] || fail_with "this command did not end: $(tail -n 99 "$i".{command,output} stopped)"
        pattern=$(normalized "$i.expected" | sed -E 's/[][*?\\]/\\&/g; s/ ?\.\.\. ?/*/g')
        # shellcheck disable=SC2053 # three dots in the page match anything
        [[ $(normalized "$i.output") == $pattern && $(<"$i.status") == "$(expected_status "$i.command")" ]] ||
            fail_with "$(tail -n 99 "$i".{command,expected,output,status})"
    done
    [ ! -e stopped ] || fail_with "$(<stopped)"
    [ ! -e tutorial ]
}
