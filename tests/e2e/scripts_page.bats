#!/usr/bin/env bats
# Runs the recipes of raftkv-scripts(7), on a healthy cluster and with a leader that is killed before each.
# shellcheck disable=SC2016 # the backticks are those of Markdown, and the scripts expand their own variables

load helper

examples() { # HEADING
    sed -n "/^##* $1\$/,/^##/p" "$REPO/man/raftkv-scripts.7.md" | sed -n '/^```sh$/,/^```$/{ /^```/!p }' | grep .
}

setup() {
    cd "$BATS_TEST_TMPDIR" || return
    mkdir bin etc
    ln -s "$(command -v gojq)" bin/jq
    PATH=$RAFTKV_BIN:$PWD/bin:$PATH
    printf '#!/bin/sh\ncat >>handled\n' >handle
    printf '#!/bin/sh\necho made >>reports\n' >make-report
    chmod +x handle make-report
    printf 'a\0b\n\n' >etc/file
}

recipe() { # HEADING [SED_ARGUMENT…]
    local beginning body
    beginning=$(examples DESCRIPTION | sed "s|\(RAFTKV_ENDPOINTS=\).*|\1$(endpoints)|")
    body=$(examples "$1") || return
    timeout "$E2E_WAIT_SECONDS" bash -c "$beginning"$'\n'"$(sed -e '' "${@:2}" <<<"$body")" 3>&-
}

kill_leader() {
    if [ -n "${killed:-}" ]; then
        restart_node "$killed"
        wait_ready node1 node2 node3
    fi
    killed=$(leader)
    kill_node "$killed"
}

run_recipes() { # COMMAND: it runs before each recipe
    local waiter other
    recipe 'Waiting for a key' >appeared 3>&- &
    waiter=$!
    $1
    run -0 recipe 'Waiting for a cluster'
    assert_output --regexp '^node[1-3]$'
    [ ! -s appeared ]
    ctl put db/ready yes
    wait "$waiter"
    grep -q 'db/ready.yes' appeared

    $1
    recipe Compare-and-set 3>&- &
    other=$!
    recipe Compare-and-set
    wait "$other"
    assert_equal "$(ctl get hosts)" " $HOSTNAME $HOSTNAME"

    $1
    recipe 'A rate limit'
    ctl add --ttl 1m calls/ann 98
    recipe 'A rate limit'
    run -1 recipe 'A rate limit'
    assert_output 'too many calls'
    ctl -o json get calls/ann | jq -e .lease

    $1
    recipe 'Binary values'
    cmp etc.tar copy.tar

    $1
    recipe 'A job under a lock'
    ctl put locks/report taken
    recipe 'A job under a lock'
    assert_equal "$(<reports)" made

    ctl put orders/1 first
    $1
    recipe 'Handling every change' -e 's/ -- / --limit 1 -- /'
    ctl put orders/2 second
    recipe 'Handling every change' -e 's/ -- / --limit 1 -- /'
    assert_equal "$(<handled)" firstsecond
}

@test "the recipes of raftkv-scripts(7) do what the page says" {
    start_cluster 1
    run_recipes true
}

# bats test_tags=full
@test "the recipes of raftkv-scripts(7) outlast the death of the leader" {
    start_cluster 3
    run_recipes kill_leader
}

@test "the set-up for bats in raftkv-scripts(7) passes its test, and refuses any other cluster" {
    local clean=(env -i PATH="${PATH//$BATS_LIBEXEC:/}" TMPDIR="$PWD" timeout "$E2E_WAIT_SECONDS")
    examples 'A test with bats' >store.bats
    run -0 "${clean[@]}" raftkv-check with -- bats --tap store.bats 3>&-
    assert_line 'ok 1 a value is read back'
    run -1 "${clean[@]}" raftkv-check with -- env -u RAFTKV_TEMPORARY bats --tap store.bats 3>&-
    assert_output --partial 'run this file with raftkv-check with'
}
