#!/usr/bin/env bats
# Makes the mistakes that raftkv-undo(7) describes, runs its commands, and compares the output of each with the page.

# bats file_tags=quick
load helper
load page_commands

normalized() {
    sed -E 's/[0-9-]{10}T[0-9:.]+Z/TIME/' "$1" | tr -s ' \t\n' ' ' | sed 's/^ //; s/ $//'
}

expected_status() { # FILE with the command
    case $(<"$1") in
    'raftkv-ctl diff '*) echo 1 ;;
    *) echo 0 ;;
    esac
}

@test "the commands of raftkv-undo(7) undo a delete from the history, and a put from a backup" {
    local deleted
    start_cluster 1
    ctl put cfg/host db1
    ctl put cfg/port 5432
    ctl put app/mode right
    ctl backup "$BATS_TEST_TMPDIR/backup.db"
    ctl put app/mode wrong
    ctl delete --prefix cfg/ --yes
    deleted=$(ctl history cfg/host | tail -n 1 | cut -f 1)
    RAFTKV_ENDPOINTS=$(endpoints) run_page raftkv-undo.7 5 -e "s/\b57\b/$deleted/"
    assert_equal "$(ctl get app/mode)" right
}
