#!/usr/bin/env bats
# The files of raftkv-ctl init and certs, and a node's list of founders. production.bats installs them on machines.

# bats file_tags=quick
load helper

setup() {
    cd "$BATS_TEST_TMPDIR" || return
    export XDG_CONFIG_HOME=$PWD/config PATH=$RAFTKV_BIN:$PATH
}

verify() { openssl verify -CAfile "$1/ca.crt" -CRLfile "$1/crl.pem" -crl_check "$2"; }
hosts_of() { openssl x509 -noout -ext subjectAltName -in "$1" | tail -n 1 | xargs; }
init_three() { raftkv-ctl init prod n1=10.0.0.1 n2=db2.example:6000,db.example,10.0.0.2 n3=fd00::3 "$@"; }

@test "init writes private folders without the authority's key, and a repetition changes nothing" {
    umask 022
    init_three --archive s3://b/p --archive-env 'OPTIONS=--keep 30d'
    assert_equal "$(stat -c %a prod prod/n1 prod/n1/node.key prod/archive.key | xargs)" '700 700 600 600'
    run -1 grep -rF "$(sed -n 2p prod/authority/1/ca.key)" prod/{n?,archiver,prometheus}
    verify prod/n1 prod/n2/node.crt
    assert_equal "$(hosts_of prod/n2/node.crt)" 'DNS:db2.example, DNS:db.example, IP Address:10.0.0.2'
    assert_equal "$(jq -r '[.port, ."allowed-hosts", .cluster, ."expect-archive"] | @csv' prod/n2/node.json)" '"6000","db.example",,"10m"'
    assert_equal "$(field .host prod/n1/node.json) $(field .host prod/n2/node.json)" '0.0.0.0 ::'
    assert_equal "$(jq -r '.host + " " + .advertise' prod/n3/node.json)" ':: https://[fd00::3]:5001'
    grep -Fx 'OPTIONS="--keep 30d"' prod/archiver/archive.env
    cp -a prod before
    run -0 init_three --archive s3://b/p
    assert_line 'No folder has changed.'
    diff -r before prod
}

@test "init follows edits of cluster.json, and replaces no key that it has lost" {
    init_three --archive /srv/archive
    jq '.options.heal = "off" | .nodes[0].options.zone = "a" | .nodes[0].address = "10.0.0.7"' prod/cluster.json >edited
    sed 's/$/\r/; 1s/^/\xef\xbb\xbf/' edited >prod/cluster.json
    raftkv-ctl init prod --add n4=10.0.0.4
    assert_equal "$(jq -r '.heal + .zone' prod/n{1,4}/node.json | xargs)" 'offa off'
    assert_equal "$(hosts_of prod/n1/node.crt)" 'IP Address:10.0.0.7'
    grep -q ^founders= prod/n1/settings
    run -1 grep ^founders= prod/n4/settings
    for file in archive.key authority/1/{ca.key,crl.pem}; do
        mv "prod/$file" kept
        run -2 raftkv-ctl init prod
        assert_output --partial "$file"
        mv kept "prod/$file"
    done
}

@test "init refuses bad input before it writes anything" {
    local arguments
    # shellcheck disable=SC2016 # the text must not be expanded
    for arguments in '' n1 n1= 'n1=a n1=b' 'n1=a n2=A:6000' ../x=a archiver=a 'n1=$(id)' n1=http://a n1=0.0.0.0 "n1=a,b'c" \
        'n1=a --archive relative' 'n1=a --archive s3://b/$x' 'n1=a --archive-env A=b' 'n1=a --finish' \
        'n1=a --archive s3://b --archive-credentials missing' "$(echo n{1..17}=a)"; do
        # shellcheck disable=SC2086 # it is split into words
        run -2 raftkv-ctl init prod $arguments
        [ ! -e prod ]
    done
    run -2 raftkv-ctl init 'a b' n1=a
    mkdir used
    touch used/file
    run -2 raftkv-ctl init used n1=a
    raftkv-ctl init prod n1=a
    run -2 raftkv-ctl init prod n2=b
    run -2 raftkv-ctl init prod --add n1=b
    run -1 raftkv-ctl init prod --revoke n2
}

@test "a revocation covers the certificates that were renewed, and a name can be used again" {
    free_port port
    # shellcheck disable=SC2154 # set by free_port
    raftkv-ctl init prod "n1=127.0.0.1:$port" "n2=127.0.0.2:$port"
    cp prod/n2/node.crt first.crt
    raftkv-ctl init prod --renew
    cp prod/n2/node.crt second.crt
    run ! cmp first.crt second.crt
    run -4 raftkv-ctl --timeout 1ms init prod --revoke n2
    raftkv-ctl --timeout 1ms --yes init prod --revoke n2
    raftkv-ctl init prod --revoke n2
    [ ! -e prod/n2 ]
    raftkv-ctl init prod --add n2=127.0.0.2
    for file in first.crt second.crt; do
        run ! verify prod/n1 $file
        assert_output --partial 'certificate revoked'
    done
    verify prod/n1 prod/n2/node.crt
}

@test "a repetition completes an init that was interrupted, and lists its folders" {
    raftkv-ctl init prod n1=10.0.0.1 n2=10.0.0.2
    cp prod/authority/1/ca.key key
    mv prod/authority/1/{ca.crt,.ca.crt.new} # as after a crash between two renames
    mkdir prod/n2/.node.key.new
    run ! raftkv-ctl init prod --renew
    assert_output --partial 'n2/node.key'
    rmdir prod/n2/.node.key.new
    run -0 raftkv-ctl init prod
    assert_line '  prod/n1'
    verify prod/n1 prod/n2/node.crt
    cmp key prod/authority/1/ca.key
    # This is the state after --new-authority has only saved the plan.
    echo 0 >prod/.unfinished
    sed -i 's/"authority-step": 0/"authority-step": 1/' prod/cluster.json
    run -0 raftkv-ctl init prod --new-authority
    assert_output --partial 'Step 1 of 3'
    assert_equal "$(grep -c BEGIN prod/n2/ca.crt)" 2
    run -0 raftkv-ctl init prod
    assert_line 'No folder has changed.'
}

@test "certs keeps the hosts of a renewal, revokes a name, and replaces no list that it cannot read" {
    raftkv-ctl certs --dir tls --node n1=db1.example,10.0.0.1,::1 --node n2 --client alice
    cp tls/n1.crt first.crt
    printf -- '-----BEGIN CERTIFICATE-----\nMIIB' >>tls/issued.pem # as after a crash
    raftkv-ctl certs --dir tls --node n1 --replace
    assert_equal "$(hosts_of tls/n1.crt)" "$(hosts_of first.crt)"
    mv tls/n1.crt second.crt
    raftkv-ctl certs --dir tls --revoke n1
    raftkv-ctl certs --dir tls --revoke alice
    for file in first.crt second.crt tls/alice.crt; do
        run ! verify tls $file
        assert_output --partial 'certificate revoked'
    done
    verify tls tls/n2.crt
    run -1 raftkv-ctl certs --dir tls --revoke nobody
    echo damaged >tls/crl.pem
    run -2 raftkv-ctl certs --dir tls --revoke n2
}

@test "a node with --join founds a cluster only while its data directory has the list of founders" {
    local dir
    prepare_node n1
    dir=$(data_dir_of n1)
    mkdir -p "$dir"
    echo "n1=$(url_of n1)" >"$dir/founders"
    start_node n1 --join "$(url_of n1)"
    wait_ready n1
    [ ! -e "$dir/founders" ]
    stop_node n1
    rm -r "$dir"
    restart_node n1
    wait_until "$E2E_WAIT_SECONDS" says_ok n1 /livez
    http GET n1 /status
    # shellcheck disable=SC2154 # set by http
    jq -e 'has("cluster") and .cluster == null' <<<"$http_body"
}
