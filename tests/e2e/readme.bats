#!/usr/bin/env bats
# Runs README's ```sh blocks in order, in one shell, with this test's own port, directory and programs. The requests of
# its ```console block are sent once the node is ready.

load helper

block_of_readme() { # LANGUAGE
    awk -v start='```'"$1" '$0 == start { block = 1; next } /^```$/ { block = 0 } block' "$REPO/README.md"
}

@test "README: every command of its sh and console blocks does what README says" {
    local port line replies
    free_port port
    block_of_readme console | sed -n 's/^\$ curl/curl -sS/p' >"$BATS_TEST_TMPDIR/requests"
    block_of_readme sh | sed "/get color/r $BATS_TEST_TMPDIR/requests" |
        sed -e "s/\b5001\b/$port/g; s|/tmp/raftkv-|$BATS_TEST_TMPDIR/|g; s|^build/bin/|$RAFTKV_BIN/|" \
            -e "s|&\$|--port $port 2>$BATS_TEST_TMPDIR/log \&|" >"$BATS_TEST_TMPDIR/readme.sh"

    cd "$REPO"
    # shellcheck disable=SC2016 # the inner shell expands them
    RAFTKV_ENDPOINTS=http://127.0.0.1:$port run bash -ec 'trap "kill \$(jobs -pr) 2>/dev/null || true" EXIT; . "$0"' \
        "$BATS_TEST_TMPDIR/readme.sh"
    assert_success
    assert_output --partial blue
    output=$(sed -E 's/:[0-9]+/:0/g' <<<"$output")
    mapfile -t replies < <(block_of_readme console | sed -E '/^\$ /d; /^$/d; s/:[0-9]+/:0/g')
    [ "${#replies[@]}" -gt 0 ] || fail_with "README has no console block with replies"
    assert_equal "${#replies[@]}" "$(wc -l <"$BATS_TEST_TMPDIR/requests")"
    for line in "${replies[@]}"; do
        assert_output --partial "$line"
    done
}

@test "README: make deps demo and make deps test stand at its top" {
    run head -n 12 "$REPO/README.md"
    assert_output --partial 'make deps demo'
    assert_output --partial 'make deps test'
}
