# Which subjects identify a member, and which certificates are revoked.
# shellcheck disable=SC2030,SC2031,SC2034,SC2154
load helper
load mirror
load tls

site_scheme=https
by_unit=(--tls-member-subjects OU=raftkv-member)

certs() { "$RAFTKV_BIN/raftkv-ctl" certs --replace "$@" </dev/null >/dev/null; }
admin() { at "$1" --tls-ca ca.crt --tls-cert node.crt --tls-key node.key "${@:2}"; }
await() { wait_until "$E2E_WAIT_SECONDS" "$@"; }

# Replaces ca and node with those of raftkv-ctl certs.
use_own_authority() {
    rm ca.crt ca.key
    certs --dir . --node node
}

# Certificates of the user shop, with the usages that these tools commonly give to clients.
issue_clients() {
    subject=shop/O=system:masters issue kubeadm ca "$client"
    subject=shop issue cert-manager ca keyUsage=digitalSignature,keyEncipherment "$here"
    subject=shop/OU=etcd issue cfssl ca "$server,clientAuth" "$here"
}

# Site a has --tls-client-ca, and site b does not.
clients_have_no_powers() { # FLAG…
    local site who
    issue_clients
    start_tls a1 "${mutual[@]}" "$@"
    start_tls b1 "${member[@]}" "$@"
    for site in a b; do
        admin $site auth enable
        admin $site role add shop
        admin $site role grant shop readwrite shop/
        expect '201$' node ${site}1 /users --json '{"name":"shop"}'
        admin $site user grant shop shop
        for who in kubeadm cert-manager cfssl; do
            expect '40[13]$' $who ${site}1 /kv/payroll
            expect '40[13]$' $who ${site}1 /users
            expect 'wrong (usage|subject).*403$' $who ${site}1 /raft/hello
            expect 'wrong (usage|subject).*403$' $who ${site}1 /kv/payroll -H 'RaftKV-Forwarded: 1'
            expect '200$' $who a1 /kv/shop/k -X PUT -d v
        done
        admin $site doctor
    done
    expect '200$' node a1 /users/shop -X DELETE
    expect '40[13]$' cfssl a1 /users
}

@test "with any authority, clients' certificates from other tools have no member's powers" {
    clients_have_no_powers
}

@test "with --tls-member-subjects, the same holds" {
    clients_have_no_powers --tls-member-subjects CN=node
}

@test "subjects are compared exactly, the option replaces the default, and the name still counts" {
    use_own_authority
    start_tls node1 "${member[@]}"
    start_tls node2 "${member[@]}" --tls-member-subjects CN=node --tls-member-subjects 'CN=node two'
    judged() { # STATUS_AT_NODE1 STATUS_AT_NODE2 SUBJECT [NAMES]
        subject=$3 issue peer ca "$server" "${4:-$here}"
        expect "$1\$" peer node1 /raft/hello
        expect "$2\$" peer node2 /raft/hello
    }
    judged 200 'wrong subject.*CN=node,CN=node two.*403' x/OU=db/OU=raftkv-member
    judged 'wrong subject.*OU=raftkv-member.*403' 200 'node two'
    judged 403 403 node2/OU=raftkv-members
    judged 403 403 Node/OU=raftkv
    judged 403 403 raftkv-member/O=raftkv-member/OU=node
    judged 403 403 shop/CN=node/OU=raftkv-authority
    judged 'wrong name.*403' 'wrong name.*403' node/OU=raftkv-member subjectAltName=DNS:a.db.example
}

@test "a node without state has the rule, and a server with a client's certificate is not added" {
    use_own_authority
    issue_clients
    start_tls node1 "${member[@]}"
    start_node node2 "${member[@]}" --waiting
    start_node node3 --tls-cert cfssl.crt --tls-key cfssl.key --tls-ca ca.crt --waiting \
        --tls-member-subjects CN=shop,CN=node
    soon 'wrong subject.*403$' cfssl node2 /raft/hello
    soon '200$' - node3 /livez
    expect "lacks a member's subject.*4..$" - node1 /members --json "{\"name\":\"node3\",\"url\":\"$(https_of node3)\"}"
    expect '200$' - node1 /members --json "{\"name\":\"node2\",\"url\":\"$(https_of node2)\"}"
}

@test "a node neither starts with nor reloads a certificate that would lock it out, and checks the option" {
    local port list
    free_port port
    subject=node issue node ca "$server" "$here"
    refused 'wrong subject' "${member[@]}"
    refused '--tls-member-subjects needs --tls-ca' "${own[@]}" "${by_unit[@]}"
    refused 'must name the same attribute' "${member[@]}" --tls-member-subjects CN=node,O=db
    for list in node CN= L=x CN=node,,CN=x; do
        refused 'must be CN=, OU= or O=' "${member[@]}" --tls-member-subjects $list
    done
    subject=node/O=db issue node ca "$server" "$here"
    RAFTKV_TLS_MEMBER_SUBJECTS=O=db start_tls node1 "${member[@]}"
    issue node ca "$server" "$here"
    kill -HUP "$(pid_of node1)"
    logs node1 'tls.reload.failed.*wrong subject.*O=db'
}

# ---- with the last release

restart_as_ours() { # NAME FLAG…
    stop_node "$1"
    sed -zi "1s|.*|$RAFTKV_BIN/raftkv-node|" "$(node_dir "$1")/command"
    restart_node "$@"
    ready "$1"
}

# Lets the member lead, and writes through every member of site a.
serves() { # NAME
    local name
    lead "$1"
    for name in a1 a2 a3; do
        soon '200$' node $name /kv/k -X PUT -d "$1"
    done
    await admin a doctor
}

# bats test_tags=full
@test "a cluster of the last release whose members lack the usual subject upgrades one member at a time" {
    local name cluster=''
    build_release "$LAST_RELEASE"
    issue_clients
    for name in a1 a2 a3; do
        subject=$name issue $name ca "$server,clientAuth" "$here"
        prepare_node $name
        cluster+=${cluster:+,}$name=$(https_of $name)
    done
    for name in a1 a2 a3; do
        NODE_PROGRAM=$old_node start_node $name "${mutual[@]}" --tls-cert $name.crt --tls-key $name.key --cluster "$cluster"
    done
    await admin a doctor
    admin a auth enable
    for name in a1 a2 a3; do
        expect '200$' cfssl $name /raft/hello
        restart_as_ours $name --tls-member-subjects CN=a1,CN=a2,CN=a3,CN=node
        expect 'wrong subject' cfssl $name /raft/hello
        serves $name
    done
}

# Site a runs the last release, and site b requires the subjects of both.
mixed_sites() {
    build_release "$LAST_RELEASE"
    certs --dir . --node b
    NODE_PROGRAM=$old_node start_tls a1 "${mutual[@]}"
    start_tls b1 "${mutual[@]}" --tls-cert b.crt --tls-key b.key --tls-member-subjects CN=node,CN=b
    admin a put pear ripe
}

# bats test_tags=full
@test "a shard that requires subjects serves with one of the last release" {
    mixed_sites
    admin a shard move --start m --to "$(site_urls b)" --wait "${E2E_WAIT_SECONDS}s"
    soon 'ripe.*200$' alice a1 /kv/pear
    soon '200$' alice b1 /kv/apple -X PUT -d v
}

# bats test_tags=full
@test "a standby that requires subjects mirrors a cluster of the last release" {
    mixed_sites
    admin a mirror start --to "$(site_urls b)" --wait "${E2E_WAIT_SECONDS}s"
    soon 'ripe.*200$' alice b1 '/kv/pear?consistency=stale'
}

# bats test_tags=full
@test "a member of the last release serves with the authority of this release" {
    build_release "$LAST_RELEASE"
    use_own_authority
    NODE_PROGRAM=$old_node start_tls node1 "${mutual[@]}"
    start_tls node2 "${mutual[@]}" --join "$(https_of node1)"
    lead node2
    soon '200$' node node1 /kv/k -X PUT -d v
}

@test "a node's own variables replace all of a client's, which are otherwise its fallback" {
    local port
    free_port port
    RAFTKV_NODE_TLS_CERT=node.crt RAFTKV_TLS_KEY=node.key refused 'tls-cert needs --tls-key'
    RAFTKV_TLS_CERT=alice.crt RAFTKV_TLS_KEY=alice.key RAFTKV_TLS_CA=other.crt RAFTKV_NODE_TLS_CERT=node.crt \
        RAFTKV_NODE_TLS_KEY=node.key RAFTKV_NODE_TLS_CLIENT_CA=ca.crt start_node node1
    soon '200$' alice node1 /readyz
    expect '401$' - node1 /readyz
    RAFTKV_TLS_CERT=node.crt RAFTKV_TLS_KEY=node.key RAFTKV_NODE_TLS_CERT='' start_tls node2
}

@test "a revoked client is refused, and a revoked member is neither heard nor sent anything" {
    local port
    free_port port
    refused 'tls-crl needs --tls-ca or' "${own[@]}" --tls-crl revoked.crl
    refused 'tls-crl: cannot read revoked.crl' "${mutual[@]}" --tls-crl revoked.crl
    issue second ca "$server" "$here"
    revoke revoked.crl PEM
    plan_cluster https
    start_node node1 "${mutual[@]}" --cluster "$cluster" --tls-crl revoked.crl
    start_node node2 "${mutual[@]}" --cluster "$cluster" --tls-crl revoked.crl
    start_tls node3 "${member[@]}" --cluster "$cluster" --tls-cert second.crt --tls-key second.key
    expect '200$' second node1 /raft/hello
    expect '200$' alice node1 /livez

    revoke revoked.crl DER alice second
    soon 'revoked.*401$' alice node1 /livez
    expect 'revoked.*401$' second node1 /livez
    expect 'revoked.*401$' second node1 /raft/hello
    soon '"leader":null' node node3 /node
    soon '200$' node node1 /kv/a -X PUT -d 1
    expect '404$' node node3 '/kv/a?consistency=stale'

    truncate -s 10 revoked.crl
    soon 'cannot read its revocation list.*401$' node node1 /raft/hello
    revoke revoked.crl PEM
    soon '200$' node node3 '/kv/a?consistency=stale'
}

@test "a revocation concerns one issuer's number, and an authority that the client does not send" {
    numbered() { # NAME AUTHORITY NUMBER SUBJECT EXTENSION
        new_key "$1.key"
        openssl req -x509 -key "$1.key" -subj "$4" -CA "$2.crt" -CAkey "$2.key" -set_serial "$3" -addext "$5" -out "$1.crt"
    }
    openssl req -x509 -key ca.key -subj /CN=ca -set_serial 1 -out ca.crt
    numbered middle ca 1 /CN=middle basicConstraints=critical,CA:TRUE
    numbered former middle 1 /CN=former "$client"
    numbered present middle 2 /CN=present "$client"
    cat ca.crt middle.crt >clients.crt
    issuer=middle revoke revoked.crl PEM former
    start_tls node1 "${member[@]}" --tls-client-ca clients.crt --tls-crl revoked.crl
    expect 'revoked.*401$' former node1 /livez
    expect '200$' present node1 /livez

    revoke revoked.crl PEM middle
    soon 'revoked.*401$' present node1 /livez
    expect '200$' alice node1 /livez
    run ! grep 'tls.revoked' "$(log_of node1)"
    revoke revoked.crl PEM node
    logs node1 "tls.revoked.*this node's certificate"
}
