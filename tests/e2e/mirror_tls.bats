#!/usr/bin/env bats
# Mirrors with TLS and users. The two sites have certificates for different hosts.
# shellcheck disable=SC2030,SC2031,SC2034,SC2154

load helper
load ctl_jobs
load mirror

site_scheme=https

start_secure_site() { # SITE DIRECTORY_OF_ITS_AUTHORITY [AUTHORITIES_IT_TRUSTS]
    raftkv-ctl certs --dir "$2" --node "$1" >/dev/null
    start_site "$1" 1 --tls-cert "$2/$1.crt" --tls-key "$2/$1.key" --tls-ca "${3:-$2/ca.crt}"
    await curl -fs -o /dev/null --cacert "$2/ca.crt" "$(site_urls "$1")/readyz"
}

@test "a cluster gives nothing to a standby whose certificate comes from a foreign authority" {
    start_secure_site a ours
    raftkv-ctl certs --dir theirs --client unused >/dev/null
    cat ours/ca.crt theirs/ca.crt >both.crt
    start_secure_site b theirs both.crt
    export RAFTKV_TLS_CA=both.crt
    at a put secret 1
    at a mirror start --to "$(site_urls b)" --wait 0s
    await_mirror b '.problem // "" | test("certificate|TLS")'
    run -5 at a mirror start --to "$(site_urls b)" --wait 200ms
    assert_output --regexp 'still waiting: .*(certificate|TLS)'
    mirror_is b '.role == "copying" and .copied == 0'
    run -4 at b --consistency stale get secret
    run -4 at b doctor
    assert_output --regexp 'mirror: .*(certificate|TLS)'

    cp both.crt ours/ca.crt
    kill -HUP "$(pid_of a1)"
    same_keys a b
}

@test "a mirror is refused if only one cluster has TLS, or if it would open a target that has users" {
    start_secure_site a tls
    start_secure_site b tls
    site_scheme=http start_site c 1
    wait_ready c1
    plain=$(site_scheme=http site_urls c)
    export RAFTKV_TLS_CA=tls/ca.crt
    run -4 at a mirror start --to "$plain" --wait 0s
    assert_output --partial 'both clusters must use TLS, or neither'
    run -4 raftkv-ctl --endpoints "$plain" mirror start --to "$(site_urls a)" --wait 0s
    assert_output --partial 'both clusters must use TLS, or neither'
    at b auth enable >b.token
    run -4 at a mirror start --to "$(site_urls b)" --to-token-file b.token --wait 0s
    assert_output --partial 'open to everyone'
    run -6 at b get anything
    at a put writable 1
    at b --token-file b.token put writable 1
    raftkv-ctl --endpoints "$plain" put writable 1
}

@test "a standby enforces the users of its source instead of its own, and changes need the role admin" {
    start_secure_site a tls
    start_secure_site b tls
    export RAFTKV_TLS_CA=tls/ca.crt
    at a auth enable >admin.token
    at b auth enable >former.token
    echo former-password >former.password
    at b --token-file former.token user add former --password-file former.password
    at b --token-file former.token user grant former admin
    export RAFTKV_TOKEN_FILE=admin.token
    at a put shop/open 1
    at a put payroll/closed 1
    at a role add shop
    at a role grant shop readwrite shop/
    at a user add shop
    at a user grant shop shop
    at a user grant shop monitor
    at a token create shop >shop.token

    run -6 at a mirror start --to "$(site_urls b)"
    assert_output --partial -- --to-token-file
    run -6 at a --token-file shop.token mirror start --to "$(site_urls b)" --to-user former --to-password-file former.password
    mirror_is a '.role == "none"'
    run -6 at a --token-file shop.token mirror start --to "$(site_urls b)" --to-token-file former.token
    assert_output --partial "'shop' lacks the role admin"
    RAFTKV_TOKEN_FILE=former.token mirror_is b '.role == "none"'
    for _ in first repeated; do
        at a mirror start --to "$(site_urls b)" --to-token-file former.token
    done
    same_keys a b

    run -0 at b --token-file shop.token --consistency stale get shop/open
    run -6 at b --token-file shop.token --consistency stale get payroll/closed
    run -6 at b --token-file former.token --consistency stale get shop/open
    RAFTKV_TOKEN_FILE='' run -6 at b --consistency stale get shop/open
    run -0 at ab --token-file shop.token mirror status
    RAFTKV_TOKEN_FILE='' run -6 at ab mirror status
    run -6 at ab --token-file shop.token mirror switch
    run -6 at ab --token-file shop.token mirror stop
    run -6 at b --token-file shop.token mirror promote --yes

    at b doctor
    at b --token-file shop.token doctor

    at ba role revoke shop readwrite shop/
    await_copy a b
    run -6 at b --token-file shop.token --consistency stale get shop/open
    at ab mirror switch
    run -6 at ab --token-file shop.token put shop/open 2
    at ab role grant shop readwrite shop/
    at ab --token-file shop.token put shop/open 2
    same_keys b a

    kill_node b1
    await at a mirror promote --yes
    restart_node b1
    await_mirror b '.role == "deposed"'
    run -6 at ab --token-file shop.token mirror lost
    run -0 at ab mirror lost

    at a user add later
    at a user grant later shop
    at a token create later >later.token
    at ba --token-file later.token put shop/open 3
    run -0 at ba --token-file later.token get shop/open
    assert_output 3
    head -c 20000 /dev/zero >large
    at ba --token-file later.token put shop/large --file large
    at ba --token-file later.token watch --from 0 --limit 1 shop/open
    at ba --token-file later.token index list
    run -6 at ba --token-file later.token get payroll/closed
    run -6 at ba --token-file former.token get shop/open
    run -4 at b --token-file former.token get shop/open
    refute_output --partial "$(site_urls a)"
    run -4 at b doctor
    [ "$(grep -c 'mirror lost' <<<"$output")" = 1 ]
}

start_plain_sites() {
    site_scheme=http
    raftkv-ctl certs --dir tls --node node >/dev/null
    start_site a 1
    start_site b 1
    wait_ready a1 b1
}

restart_with_tls() { # [FLAG…]
    local site
    stop_node a1
    stop_node b1
    site_scheme=https
    export RAFTKV_TLS_CA=tls/ca.crt
    for site in a b; do
        start_site "$site" 1 --tls-cert tls/node.crt --tls-key tls/node.key --tls-ca tls/ca.crt \
            --advertise "$(site_urls "$site")" "$@"
        await at "$site" leader
    done
}

@test "a mirror follows a move to TLS with an outage" {
    start_plain_sites
    at a mirror start --to "$(site_urls b)"
    restart_with_tls
    same_keys a b
    await_mirror b "tostring | contains(\"$(site_urls a)\")"
}

@test "a mirror's fixed addresses follow a move to TLS before its last round, and stay fixed" {
    start_plain_sites
    fixed=localhost:$(port_of a1)
    at a mirror start --to "$(site_urls b)" --source-urls "http://$fixed"
    restart_with_tls --tls-transition
    await_mirror b "tostring | contains(\"https://$fixed\")"
    restart_with_tls
    same_keys a b
    mirror_is b "tostring | contains(\"https://$fixed\")"
}
