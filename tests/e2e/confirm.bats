#!/usr/bin/env bats
# The warning and the question before a change that cannot be undone.
# shellcheck disable=SC2154 # set by run

load helper
load ctl_jobs
load mirror
load shard

on_terminal() { SHELL=$BASH script -qec "$2" /dev/null <<<"$1"; } # ANSWER SHELL_COMMAND

typed() { on_terminal "$1" "set -m; raftkv-ctl --endpoints $(site_urls "$2") ${*:3}; exit \$?"; } # ANSWER SITE ARGUMENT…

declined() { # SITE ARGUMENT…
    run -2 typed no "$@"
    assert_output --regexp 'cannot be undone.*: .*Type yes.*nothing was changed'
    run -0 raftkv-ctl "$2" --help
    assert_output --partial 'you are asked first'
}

@test "irreversible commands ask on a terminal, and change nothing without a yes" {
    start_mirror
    lease=$(at a lease grant 1h)
    at a put --lease "$lease" key 1
    declined a delete --all
    declined a delete --prefix k
    declined a lease revoke "$lease"
    declined a member remove a1
    declined a member replace a1 b1 "$(url_of b1)"
    declined a upgrade
    declined a user remove alice
    declined a role remove shop
    declined a token revoke 1
    declined a certs --dir tls --node a1 --replace
    declined a mirror stop
    at a get key
    mirror_is a '.role == "source"'
    typed yes a mirror stop
    mirror_is a '.role == "none"'
}

@test "the irreversible commands for shards ask, and later moves do not" {
    two_clusters
    declined a shard move --start m --to "$(site_urls b)"
    shard_is a '.revision == 0'
    typed yes a shard move --start m --to "$(site_urls b)"
    typed no a shard move --start m --to "$(site_urls a)"
    declined b shard retire
    declined a shard adopt
    declined a shard adopt --start m --force
    hold_move
    kill_node a1
    declined b shard cancel --force
}

@test "a script is warned but not asked, even on a terminal, and --yes skips the question" {
    start_site a 1
    wait_ready a1
    at a put key 1
    run -0 --separate-stderr at a delete --all
    assert_output 1
    [[ $stderr == *'cannot be undone'* ]]
    run -0 on_terminal no "raftkv-ctl --endpoints $(site_urls a) delete --all && echo finished"
    assert_output --regexp 'cannot be undone.*finished'
    on_terminal no "exec raftkv-ctl --endpoints $(site_urls a) delete --all"
    typed no a lock job -- raftkv-ctl delete --prefix k
    typed no a delete --all --yes
}
