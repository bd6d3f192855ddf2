#!/usr/bin/env bats
# Runs the commands of raftkv-security(7), which start a secured cluster and secure an open one.

# bats file_tags=quick
load helper
load page_commands

normalized() { tr -s ' \t\n' ' ' <"$1" | sed 's/^ //; s/ $//'; }

expected_status() { echo 0; } # the page prints the status of a command that is to fail

@test "the commands of raftkv-security(7) secure a cluster, and print what the page shows" {
    run_page raftkv-security.7 30
    [ ! -e secure ]
    [ ! -e running ]
    [ ! -e mutual ]
}

@test "the commands of raftkv-security(7) put a certificate into a revocation list" {
    cd "$BATS_TEST_TMPDIR"
    "$RAFTKV_BIN/raftkv-ctl" certs --dir tls --node n2 --node n3
    # shellcheck disable=SC2016 # the backticks are those of Markdown
    sed -n '/^### Revoking certificates$/,/^##/p' "$REPO/man/raftkv-security.7.md" |
        sed -n '/^```sh$/,/^```$/{ /^```/!p }' | PATH=$RAFTKV_BIN:$PATH bash -e
    cd tls
    openssl verify -CAfile ca.crt -CRLfile crl.pem -crl_check n2.crt
    run ! openssl verify -CAfile ca.crt -CRLfile crl.pem -crl_check n3.crt
    assert_output --partial 'certificate revoked'
}
