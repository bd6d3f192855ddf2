#!/usr/bin/env bats
# Running clients follow changes of their certificates, tokens and passwords.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154

load helper
load etcd
load auth
load ctl_jobs
load lasting

@test "locks, waiters, watches and their commands outlive their token, certificate and authority" {
    start_store 1
    start_programs
    rotate_token
    await_progress
    rotate_certificates
    await_progress
    end_programs
}

@test "a watch gives its password file time to follow, and ends if its new token lacks the right" {
    start_store 1
    echo first >password
    admin user password app --password-file password
    in_background events raftkv-ctl --user app --password-file password watch k --from "$(admin put k 1)" --limit 2
    await test -s events
    admin user password app --password-file - <<<second
    admin put k 2
    echo second >password
    ends_with 0

    in_background ended raftkv-ctl --token-file live/token watch k --from 0
    await test -s ended
    is_revoked "$(<live/token)"
    admin user add other
    admin token create other >live/token
    ends_with 6
}

@test "a client keeps its files while the new ones are unusable" {
    start_store 1
    cp live/{app.crt,app.key,token} .
    in_background out raftkv-ctl --tls-cert app.crt --tls-key app.key --token-file token lock job --ttl 1h -- \
        sh -c ': >token; cp live/node.key app.key; sleep 1.1' # the files are due after a second
    ends_with 0
    is_free job
}

@test "a client keeps its secret while the new one is refused" {
    start_store 1
    cp live/token .
    in_background out raftkv-ctl --token-file token lock job --ttl 1h -- sh -c 'truncate -s 20 token; sleep 1.1'
    ends_with 0
    is_free job
}

# The import has read the target's password when it opens that of the source.
@test "import-etcd logs in with a renewed password, and reads a pipe only once" {
    start_store 1
    echo first >password
    admin user grant app admin
    mkfifo source
    in_background out raftkv-ctl --tls-ca <(cat live/ca.crt) --user app --password-file password import-etcd \
        --source-ca live/ca.crt --source-cert live/app.crt --source-key live/app.key --source-user app \
        --source-password-file source --to "$(etcd_address_of node1)" "$(etcd_address_of node1)"
    {
        echo second | tee password
        admin user password app --password-file password >&2
    } >source
    ends_with 2
    grep 'the same cluster' out
}

@test "a command gets a file that was given as a descriptor" {
    start_store 1
    run -0 raftkv-ctl --token-file /dev/stdin lock job --ttl 1h -- sh -c 'raftkv-ctl put k 1 </dev/null' <live/token
}
