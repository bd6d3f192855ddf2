#!/usr/bin/env bats
# Runs the examples of raftkv-ctl(1) and raftkv-bench(1), and compares the output of each with the page.

# bats file_tags=quick
load helper
load page_commands

# Removes what differs from run to run: ids, times, the benchmark's figures, and versions, which an election would change.
normalized() {
    sed -E -e 's/\b[0-9a-f]{32}\b/CLUSTER/; s/\b[0-9a-f]{16}\b/ID/; s/[0-9-]{10}T[0-9:.]+Z/TIME/' \
        -e 's/^[0-9]+($|\s+(TIME|put|then|add|60s))/N\1/; s/\(version [0-9]+\)/(version N)/' \
        -e '/^(put|get|all|preload|measured) /s/\b[0-9][0-9.]*(us|ms|s)?\b/N/g' "$1" |
        tr -s ' \t\n' ' ' | sed 's/^ //; s/ $//'
}

expected_status() { echo 0; }

@test "the examples of raftkv-ctl(1) print what the page shows" {
    start_cluster 3
    ctl leader transfer node1
    RAFTKV_ENDPOINTS=$(endpoints) run_page raftkv-ctl.1 30
}

@test "each daily command of raftkv-ctl(1) has an example" {
    local command
    cd "$BATS_TEST_TMPDIR"
    split_page raftkv-ctl.1
    for command in put get delete scan ls du add txn batch dump load sync history diff undo revert watch lock lease \
        status doctor top health member leader node backup; do
        grep -qE "raftkv-ctl $command( |\$)" ./*.command || fail "$command has no example"
    done
}

@test "the example of raftkv-bench(1) prints the report that the page shows" {
    TMPDIR=$BATS_TEST_TMPDIR run_page raftkv-bench.1 0
}
