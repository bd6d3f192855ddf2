# raftkv-etcd's checks of addresses, its revocation lists, and its self-signed certificates.
# shellcheck disable=SC2030,SC2031,SC2154,SC2034
load helper
load etcd
load dropin
load tls

# No name here needs a name server: the resolver takes a host name of digits for an address.
setup_file() {
    mkdir "$BATS_FILE_TMPDIR/certificates"
    cd "$BATS_FILE_TMPDIR/certificates" || return
    authority ca
    issue peer ca "$server,clientAuth" "$here"
    issue second ca "$server,clientAuth" "$here"
    issue named ca "$server,clientAuth" subjectAltName=DNS:localhost
    issue elsewhere ca "$server,clientAuth" subjectAltName=DNS:127.0.0.9
    issue wild ca "$server,clientAuth" 'subjectAltName=IP:127.0.0.1,DNS:*.db.example'
    issue tame ca "$server,clientAuth" subjectAltName=IP:127.0.0.1,DNS:a.db.example
    issue alice ca "$client"
    issue bob ca "$client"
}

setup() {
    cd "$BATS_TEST_TMPDIR" || return
    cp "$BATS_FILE_TMPDIR"/certificates/* .
    files=(--{,peer-}cert-file=peer.crt --{,peer-}key-file=peer.key --{,peer-}trusted-ca-file=ca.crt)
    CLIENT_SCHEME=https PEER_SCHEME=https
    MEMBER_CURL=(--cacert ca.crt --cert alice.crt --key alice.key)
}

gets() { # STATUS CERTIFICATE URL
    [ "$(curl -s -o body -w '%{http_code}' --max-time "$E2E_WAIT_SECONDS" --cacert ca.crt --cert "$2.crt" --key "$2.key" "$3")" = "$1" ]
}

soon() { wait_until "$E2E_WAIT_SECONDS" "$@"; }

refused() { # MESSAGE FLAG…
    start_member m1 "${@:2}"
    run -2 wait_exit m1
    grep -qF -- "$1" "$(log_of m1)" || fail "the log lacks '$1'"
}

@test "a certificate with host names is accepted only from their addresses, on peer and metrics ports" {
    local metrics
    free_port metrics
    start_member m1 "${files[@]}" --listen-metrics-urls="https://127.0.0.1:$metrics"
    wait_healthy m1
    gets 200 named "$(peer_url_of m1)/raft/hello"
    gets 403 elsewhere "$(peer_url_of m1)/raft/hello"
    grep -q 'resolves none of its host names' body
    gets 200 named "https://127.0.0.1:$metrics/metrics"
    gets 200 alice "https://127.0.0.1:$metrics/metrics"
    gets 403 elsewhere "https://127.0.0.1:$metrics/metrics"
    gets 200 elsewhere "$(client_url_of m1)/health"
    stop_node m1
    restart_node m1 --{peer-,}skip-client-san-verification
    wait_healthy m1
    gets 200 elsewhere "$(peer_url_of m1)/raft/hello"
    gets 200 elsewhere "https://127.0.0.1:$metrics/metrics"
}

@test "members whose certificates have only host names form a cluster" {
    start_members 2 "${files[@]}" --peer-client-cert-file=named.crt --peer-client-key-file=named.key
}

@test "an allowed host with a wildcard admits only that wildcard" {
    start_member m1 "${files[@]}" --peer-cert-allowed-hostname='*.db.example'
    wait_healthy m1
    gets 200 wild "$(peer_url_of m1)/raft/hello"
    gets 403 tame "$(peer_url_of m1)/raft/hello"
}

@test "a revoked client is refused and its watch ends, even while other files are invalid" {
    local health watch
    refused '--client-crl-file: cannot read clients.crl' "${files[@]}" --client-crl-file=clients.crl
    revoke clients.crl DER named
    start_member m1 "${files[@]}" --client-crl-file=clients.crl
    wait_healthy m1
    health=$(client_url_of m1)/health
    gets 401 named "$health"
    curl -sN --max-time 300 --cacert ca.crt --cert bob.crt --key bob.key "$(client_url_of m1)/v3/watch" \
        -d '{"create_request":{"key":"YQ=="}}' >events 3>&- 4>&- &
    watch=$!
    soon grep -q created events

    echo damaged >peer.crt
    revoke clients.crl PEM bob
    soon gets 401 bob "$health"
    grep -q 'revoked: ' body
    soon test ! -e "/proc/$watch/fd/1"
    gets 200 named "$health"

    truncate -s 100 clients.crl
    soon gets 401 alice "$health"
    grep -q 'cannot read its revocation list' body
    revoke clients.crl PEM
    soon gets 200 bob "$health"
}

@test "a revoked intermediate is refused, even if it has its root's subject and no key identifiers" {
    local plain=({authority,subject}KeyIdentifier=none)
    subject=ca issue twin ca basicConstraints=CA:TRUE "${plain[@]}"
    issue carol twin "$client" "${plain[@]}"
    cat twin.crt >>carol.crt
    revoke clients.crl PEM
    start_member m1 "${files[@]}" --client-crl-file=clients.crl
    wait_healthy m1
    gets 200 carol "$(client_url_of m1)/health"
    revoke clients.crl PEM twin
    soon gets 401 carol "$(client_url_of m1)/health"
    grep -q 'revoked: ' body
}

@test "a revoked member is neither heard nor sent anything" {
    local cluster name
    cluster=$(initial_cluster m1 m2 m3)
    revoke peers.crl PEM
    for name in m1 m2; do
        start_member $name "${files[@]}" --initial-cluster="$cluster" --peer-crl-file=peers.crl
    done
    wait_healthy m1 m2
    start_member m3 "${files[@]}" --initial-cluster="$cluster" --peer-cert-file=second.crt --peer-key-file=second.key
    wait_healthy m3
    revoke peers.crl PEM second
    soon gets 401 second "$(peer_url_of m1)/raft/hello"
    soon grep -q 'in the revocation list; issue' "$(log_of m1)" "$(log_of m2)"
    has_no_leader() { [ "$(member_metric m3 etcd_server_has_leader)" = 0 ]; }
    soon has_no_leader
    wait_healthy m1 m2
}

@test "self-signed certificates are created once, and never stand in for required ones" {
    local own
    refused '--peer-client-cert-auth would have no effect' --auto-tls --peer-auto-tls --peer-client-cert-auth
    MEMBER_CURL=(--insecure)
    start_members 2 --auto-tls --peer-auto-tls --self-signed-cert-validity=3
    own=$(data_dir_of m1)/fixtures/client
    cp "$own/cert.pem" first.pem
    openssl x509 -in first.pem -noout -checkend $((2 * 366 * 86400))
    assert_equal "$(stat -c %a "$own/key.pem" "$(data_dir_of m1)" | xargs)" '600 700'
    stop_node m1
    restart_node m1
    MEMBER_CURL=(--cacert first.pem)
    wait_healthy m1
    etcd_ctl_at m1 --cacert first.pem put a b
}

@test "certificate files take precedence over self-signed ones" {
    start_member m1 "${files[@]}" --auto-tls --peer-auto-tls
    wait_healthy m1
    gets 403 elsewhere "$(peer_url_of m1)/raft/hello"
    [ ! -e "$(data_dir_of m1)/fixtures" ]
}

@test "a cluster of etcd with self-signed certificates is swapped one member at a time, and keeps them" {
    local name cluster
    command -v etcd >/dev/null || skip "etcd is not installed"
    cluster=$(initial_cluster m1 m2 m3)
    MEMBER_CURL=(--insecure)
    MEMBER_PROGRAM=$(command -v etcd) start_members 3 --auto-tls --peer-auto-tls
    cp "$(data_dir_of m1)/fixtures/client/cert.pem" old.pem
    for name in m1 m2 m3; do
        [ $name = m3 ] || etcd_ctl_at m3 --insecure-transport=false --insecure-skip-tls-verify put "before-$name" kept
        kill_node $name
        [ $name != m2 ] || rm -r "$(data_dir_of m2)/fixtures/peer"
        "$MEMBER_PROGRAM" check --temp-dir . "$(data_dir_of $name)" --name=$name --peer-auto-tls \
            --{listen,initial-advertise}-peer-urls="$(peer_url_of $name)" --initial-cluster="$cluster"
        start_member $name --initial-cluster="$cluster" --auto-tls --peer-auto-tls
        soon grep -q started "$(log_of $name)"
        [ $name != m1 ] || wait_healthy m2 m3
    done
    wait_healthy m1 m2 m3
    assert_equal "$(etcd_ctl_at m1 --cacert old.pem get --prefix before --print-value-only | xargs)" 'kept kept'
}
