#!/usr/bin/env bats
# The check of the links and paths in documents, in a small tree.
load helper

setup() {
    mkdir -p "$BATS_TEST_TMPDIR"/tree/{lib/kv/lease,tests/lint}
    cd "$BATS_TEST_TMPDIR/tree" || return
    cp "$REPO/tests/files.sh" tests
    cp "$REPO/tests/lint/links.py" tests/lint
    touch lib/kv/apply.c lib/kv/lease/{lease.c,README.md}
    echo "## A node's \`kv.db\`" >lib/kv/README.md
}

refused() { # MESSAGE TEXT: of the README of leases
    echo "$2" >lib/kv/lease/README.md
    run -1 tests/lint/links.py
    assert_output "links: lib/kv/lease/README.md: $1"
}

@test "links and paths that exist pass" {
    cat >lib/kv/lease/README.md <<'END'
# Leases
[here](#leases), [above](../README.md#a-nodes-kvdb), [a folder](../), [elsewhere](https://example.invalid/a.md)
`lease.c`, `apply.c`, `kv/apply.c`, `lib/kv/lease/*.c`, `kv/lease/`, `tests/unit/NAME.c`, `raft.db`
END
    tests/lint/links.py
}

@test "a missing target, heading or source file fails" {
    refused 'the link to ../gone.md leads nowhere' '[a](../gone.md)'
    refused 'the link to ../README.md#gone leads nowhere' '[a](../README.md#gone)'
    refused 'kv/lease.c does not exist' "\`kv/lease.c\`"
    refused 'gone*.c does not exist' "\`gone*.c\`"
}

@test "a layer or subject without a README fails" {
    mkdir -p lib/kv/txn lib/net/tls
    touch lib/kv/txn/txn.c lib/net/tls/tls.c
    run -1 tests/lint/links.py
    assert_output $'links: lib/kv/txn has no README.md\nlinks: lib/net has no README.md'
}
