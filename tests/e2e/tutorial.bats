#!/usr/bin/env bats
# Runs the commands of raftkv-tutorial(7) in one shell, on free ports, and compares the output of each with the page.

load helper
load page_commands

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
    run_page raftkv-tutorial.7 30
    [ ! -e tutorial ]
}

@test "a wait of the tutorial ends, and shows why a node has not started" {
    local free
    start_cluster 1
    free_port free
    cd "$BATS_TEST_TMPDIR"
    split_page raftkv-tutorial.7 -e 's/SECONDS + 30/SECONDS/'
    grep -lE '^(start|await|ready)\(\)' ./*.command | xargs cat >functions
    PATH=$RAFTKV_BIN:$PATH run -1 timeout "$E2E_WAIT_SECONDS" \
        bash -c ". ./functions; start n1 $(port_of node1); wait; ready 127.0.0.1:$free"
    assert_output --regexp 'in use.*timed out'
}
