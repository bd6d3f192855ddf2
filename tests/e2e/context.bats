#!/usr/bin/env bats
# raftkv-ctl context, and which of options, variables and contexts wins.
# shellcheck disable=SC2154 # set by run

load helper
load ctl_jobs
load mirror
load etcd
load auth

setup() {
    cd "$BATS_TEST_TMPDIR" || return
    export XDG_CONFIG_HOME=$PWD/config PATH=$RAFTKV_BIN:$PATH
    unset RAFTKV_CONTEXT
}

@test "a context supplies endpoints and credentials, and the command line wins over the environment" {
    start_secure_cluster 1
    enable_auth node1
    secure_ctl "$ADMIN_TOKEN" put site a
    prod=$(secure_url_of node1) stranger=$(make_user stranger)
    start_site b 1
    wait_ready b1
    at b put site b
    (umask 077 && echo "$ADMIN_TOKEN" >token)
    raftkv-ctl context add prod --endpoints "$prod" --token-file token --tls-ca "$CERTS/ca.crt"
    raftkv-ctl context add test --endpoints "$(site_urls b)"
    raftkv-ctl context use prod
    run ! grep -rF "$(<token)" config
    cd /
    assert_equal "$(raftkv-ctl get site)" a
    assert_equal "$(raftkv-ctl get site --context test)" b
    assert_equal "$(RAFTKV_CONTEXT='test' raftkv-ctl get site)" b
    assert_equal "$(RAFTKV_ENDPOINTS=$(site_urls b) raftkv-ctl get site)" b
    assert_equal "$(raftkv-ctl --context test lock l -- raftkv-ctl get site)" b
    RAFTKV_TOKEN=$stranger run -6 raftkv-ctl get site
    run -6 raftkv-ctl --endpoints "$prod" --tls-ca "$CERTS/ca.crt" get site
    run -0 raftkv-ctl --endpoints "$prod" --context prod get site
    assert_equal "$(raftkv-ctl lock l -- raftkv-ctl get site)" a
    assert_equal "$(RAFTKV_ENDPOINTS=$(site_urls b) raftkv-ctl get site --context prod)" a
    assert_equal "$(RAFTKV_TOKEN=$stranger RAFTKV_TLS_CA=/missing raftkv-ctl --context prod get site)" a
    assert_equal "$(RAFTKV_ENDPOINTS=$prod RAFTKV_TOKEN_FILE=/missing raftkv-ctl --context test get site)" b
    assert_equal "$(RAFTKV_CONTEXT=prod RAFTKV_TOKEN_FILE=/missing raftkv-ctl --context test get site)" b
    raftkv-ctl context add bob --endpoints "$(site_urls b)" --user bob
    RAFTKV_USER=alice RAFTKV_PASSWORD=hers run -2 raftkv-ctl --context bob get site </dev/null
    RAFTKV_ENDPOINTS=$(site_urls b) RAFTKV_CONTEXT=prod run -2 raftkv-ctl delete site
    assert_output --partial 'unset one of them'
    run -2 raftkv-check replicas
    assert_output --partial "only one endpoint was given, $prod"
    raftkv-bench -w put -n 1 -c 1 --keys 1
    RAFTKV_ENDPOINTS=$prod raftkv-bench --context test -w put -n 1 -c 1 --keys 1 --key-prefix own/
    assert_equal "$(raftkv-ctl ls | xargs), $(raftkv-ctl --context test ls | xargs)" 'bench/ site, own/ site'
    RAFTKV_CONTEXT=prod run -6 raftkv-ctl --endpoints "$prod,$prod" --tls-ca "$CERTS/ca.crt" get site
    run -2 raftkv-ctl lock l -- raftkv-ctl --context test delete site
    assert_equal "$(raftkv-ctl get site)" a
    SHELL=$BASH run -2 script -qec 'set -m; raftkv-ctl delete --all; exit $?' /dev/null <<<no
    assert_output --partial "The cluster is prod, at $prod."
}

@test "contexts are listed and removed, and mistakes are refused by name" {
    run -0 raftkv-ctl context list
    assert_output ''
    raftkv-ctl context add one --endpoints 127.0.0.1:1 --user app
    raftkv-ctl context add two --endpoints 127.0.0.1:2
    raftkv-ctl context use two
    for arguments in RAFTKV_ENDPOINTS=127.0.0.1:3 RAFTKV_CONTEXT=two; do
        run -2 env "$arguments" raftkv-ctl context use one
        assert_output --partial "${arguments%=*} would override"
    done
    assert_equal "$(raftkv-ctl context list -o json | jq -c '[.name, .current, .user]' | xargs)" '[one,false,app] [two,true,null]'
    for arguments in 'one --endpoints a' '../x --endpoints a' 'none --endpoints a' x 'x --endpoints ftp://a' \
        'x --endpoints a --token-file missing' 'x --endpoints a --user a:secret'; do
        # shellcheck disable=SC2086
        run -2 raftkv-ctl context add $arguments
    done
    run -2 raftkv-ctl context use three
    run -2 raftkv-ctl --context three status
    assert_output --partial "no context 'three'"
    printf '\xef\xbb\xbf{"endpoints":"a",\r\n"colour":"red"}\r\n' >config/raftkv/contexts/two.json
    run -2 raftkv-ctl status
    assert_output --regexp "two.json.*no setting 'colour'"
    raftkv-ctl context remove two
    assert_equal "$(ls config/raftkv/contexts)" one.json
}
