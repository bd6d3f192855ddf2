#!/usr/bin/env bats
# Runs the commands of raftkv-archive(7), and compares the output of each with the page.

# bats file_tags=quick
load helper
load page_commands

normalized() {
    sed -E 's/[0-9-]{10}T[0-9:.]+Z/TIME/' "$1" | tr -s ' \t\n' ' ' | sed 's/^ //; s/ $//'
}

expected_status() { echo 0; }

@test "the commands of raftkv-archive(7) start an archive, and undo a delete from it" {
    local last
    start_cluster 1
    last=$(ctl put cfg/host db0)
    TMPDIR=$BATS_TEST_TMPDIR RAFTKV_ENDPOINTS=$(endpoints) run_page raftkv-archive.7 10 \
        -e "s/\b56\b/$((last + 1))/" -e "s/\b57\b/$((last + 2))/"
    assert_equal "$(ctl get cfg/host)" db1
}
