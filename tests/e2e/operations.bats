#!/usr/bin/env bats
# Runs the procedures of raftkv-operations(7), in an open and in a secured cluster, and that of raftkv-upgrade(7).

# bats file_tags=quick
load helper
load page_commands

normalized() { tr -s ' \t\n' ' ' <"$1" | sed 's/^ //; s/ $//'; }

expected_status() { echo 0; }

# Prints the sections and subsections of a page whose headings match the pattern.
sections() { # PAGE PATTERN
    awk -v pattern="$2" '/^##/ { on = $0 ~ pattern } on' "$REPO/man/$1.md"
}

# Prints the restore of an open cluster as the page says to make it in a secured one, without the final clean-up.
secured_restore() {
    local options
    options=$(sections raftkv-operations.7 '^### Restoring a backup in a secured' | grep '^--' | sed 's/ \\$//' | paste -sd ' ')
    sections raftkv-operations.7 '^## (BACKUPS|RESTORING A BACKUP)$' |
        sed -E -e "/^\\$ raftkv-node --node-id/{ s|\$| $options|; :name s/(--node-id (n[0-9]) .*)NAME/\\1\\2/; t name" \
            -e 's/(--node-id n([0-9]) --port) 500.(.*)HOST/\1 5001\3127.0.0.\2/; s/ & (.*)/ \1 \&/ }' \
            -e 's/127.0.0.1:500([23])/127.0.0.\1:5001/' \
            -e 's|http://|https://|; s|get color|get payroll/alice|; s/^blue$/5200/; /^Restart each node later/,$d'
}

# Runs the sections on standard input as one page.
run_sections() { # NUMBER: they have more commands than that
    mkdir "$BATS_TEST_TMPDIR/man"
    cat >"$BATS_TEST_TMPDIR/man/sections.md"
    REPO=$BATS_TEST_TMPDIR run_page sections "$1"
}

@test "raftkv-operations(7): a member of an open cluster is replaced, and a backup is restored" {
    run_sections 24 < <(sections raftkv-operations.7 '^## ')
    [ ! -e practice ]
}

@test "raftkv-operations(7): the same in the secured cluster of raftkv-security(7)" {
    run_sections 28 < <(
        sections raftkv-security.7 '^### [1-3][.] '
        sections raftkv-operations.7 'Replacing a member in a secured cluster$'
        secured_restore
        sections raftkv-security.7 'Cleaning up$'
    )
    [ ! -e secure ]
}

@test "raftkv-upgrade(7): a cluster in an earlier data format is backed up and switched" {
    start_node node1 --data-format 6
    wait_ready node1
    RAFTKV_ENDPOINTS=$(url_of node1) run_page raftkv-upgrade.7 2
}
