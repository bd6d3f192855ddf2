#!/usr/bin/env bats
# The client programs and the example scripts with TLS, and the certificates of raftkv-ctl certs.
# shellcheck disable=SC2030,SC2031,SC2154
load helper

# All tests share one cluster that demands client certificates, and have its client's variables.
setup_file() {
    export CLUSTER=$BATS_FILE_TMPDIR/a\ cluster TLS=$BATS_FILE_TMPDIR/a\ cluster/tls PATH=$RAFTKV_BIN:$PATH
    "$REPO/examples/cluster.sh" start --tls "$CLUSTER" >"$BATS_FILE_TMPDIR/exports" 3>&- 4>&-
}

teardown_file() {
    "$REPO/examples/cluster.sh" stop "$CLUSTER"
}

setup() {
    # shellcheck disable=SC1091
    . "$BATS_FILE_TMPDIR/exports"
    FIRST=${RAFTKV_ENDPOINTS:?}
    FIRST=${FIRST%%,*}
    cd "$BATS_TEST_TMPDIR" || return
}

teardown() {
    [ ! -e plain/node3.port ] || "$REPO/examples/cluster.sh" stop plain
    [ -z "${proxy_pid:-}" ] || kill "$proxy_pid" 2>/dev/null || true
    end_test
}

without_tls() { # COMMAND…
    env -u RAFTKV_TLS_CA -u RAFTKV_TLS_CERT -u RAFTKV_TLS_KEY "$@"
}

listens() { # NAME
    [ -n "$(ss -Hltn sport = ":$(port_of "$1")")" ]
}

# Starts a node of its own cluster, and sets `url`.
start_alone() { # NAME CERTIFICATE [FLAG…]
    start_node "$1" --tls-ca "$TLS/ca.crt" --tls-cert "$2.crt" --tls-key "$2.key" "${@:3}"
    wait_until "$E2E_WAIT_SECONDS" listens "$1"
    url=https://127.0.0.1:$(port_of "$1")
}

# Starts tls_proxy.py with the files of the current directory, and sets `port`.
start_proxy() {
    free_port port
    python3 "$REPO/tests/e2e/tls_proxy.py" "$port" . >proxy.out 3>&- 4>&- &
    proxy_pid=$!
    wait_until "$E2E_WAIT_SECONDS" grep -qs listening proxy.out
}

# Has the cluster's authority issue NAME.crt for 127.0.0.1, which is valid between two days.
issue_for_dates() { # NAME YYYYMMDD YYYYMMDD
    printf '%s\n' '[ca]' 'default_ca=own' '[own]' "database=$1.index" 'policy=any' 'rand_serial=yes' \
        'copy_extensions=copy' '[any]' 'commonName=supplied' 'organizationalUnitName=supplied' >"$1.cnf"
    : >"$1.index"
    openssl req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout "$1.key" -subj "/OU=raftkv-member/CN=$1" \
        -addext subjectAltName=IP:127.0.0.1 -out "$1.csr" 2>/dev/null
    openssl ca -batch -config "$1.cnf" -cert "$TLS/ca.crt" -keyfile "$TLS/ca.key" -md sha256 -outdir . -notext \
        -startdate "${2}000000Z" -enddate "${3}000000Z" -in "$1.csr" -out "$1.crt" 2>/dev/null
}

# A write must fail with this status and message, and so be known not to have been applied.
assert_put_fails() { # STATUS MESSAGE [OPTION…]
    run "-$1" raftkv-ctl --timeout 60s "${@:3}" put k v
    assert_output --partial "$2"
}

extension() { # FILE NAME
    openssl x509 -in "$1" -noout -ext "$2" 2>/dev/null | sed '1d; s/^ *//'
}

# ---- raftkv-ctl certs

@test "certs writes certificates that pass a strict verification for their purposes only" {
    run -0 raftkv-ctl certs --dir "it's" --node n1 --node 'n2=a.example,*.b.example,[::1],10.0.0.2' --client alice
    assert_line "  raftkv-ctl --tls-ca 'it'\\''s'/ca.crt --tls-cert 'it'\\''s'/alice.crt --tls-key 'it'\\''s'/alice.key"
    assert_line --regexp '^  raftkv-node .*/n2.key --tls-client-ca .*/ca.crt$'
    cd "it's"
    assert_equal "$(find . -type f -printf '%f\n' | sort | xargs)" "$(echo {alice,ca}.{crt,key} issued.pem {n1,n2}.{crt,key})"
    assert_equal "$(stat -c %a ./*.key | sort -u)" 600
    openssl verify -x509_strict -check_ss_sig -CAfile ca.crt ca.crt
    openssl verify -x509_strict -CAfile ca.crt -purpose sslclient n1.crt n2.crt alice.crt
    openssl verify -x509_strict -CAfile ca.crt -purpose sslserver -attime $((EPOCHSECONDS - 600)) n1.crt n2.crt
    run ! openssl verify -CAfile ca.crt -purpose sslserver alice.crt
    assert_equal "$(extension n1.crt subjectAltName)" 'DNS:localhost, IP Address:127.0.0.1, IP Address:0:0:0:0:0:0:0:1'
    assert_equal "$(extension n2.crt subjectAltName)" \
        'DNS:a.example, DNS:*.b.example, IP Address:0:0:0:0:0:0:0:1, IP Address:10.0.0.2'
    assert_equal "$(extension alice.crt subjectAltName)" ''
    assert_equal "$(extension n1.crt authorityKeyIdentifier)" "$(extension ca.crt subjectKeyIdentifier)"
    openssl pkey -in n1.key -noout -text | grep -q 'NIST CURVE: P-256'
    [ "$(openssl x509 -in n1.crt -noout -serial)" != "$(openssl x509 -in n2.crt -noout -serial)" ]
}

@test "certs reuses the authority, and replaces files only on request" {
    run -0 raftkv-ctl -o json certs --dir d --node n1
    assert_equal "$(jq -c '[.new_authority, .certificates]' <<<"$output")" '[true,[{"name":"n1","role":"node"}]]'
    cp -r d before
    run -2 raftkv-ctl certs --dir d --client alice --node n1
    assert_output --partial 'd/n1.key already exists; use --replace'
    diff -r before d
    run -0 raftkv-ctl certs --dir d --node n1 --replace --days 2
    refute_output --partial 'Created an authority'
    run -1 cmp -s {before,d}/n1.key
    cmp {before,d}/ca.key
    openssl verify -CAfile before/ca.crt d/n1.crt
    openssl x509 -in d/n1.crt -noout -checkend $((47 * 3600))
    run -1 openssl x509 -in d/n1.crt -noout -checkend $((49 * 3600))
}

@test "certs uses an authority from openssl, and its certificates end with that authority" {
    openssl req -x509 -newkey ed25519 -nodes -keyout ca.key -subj /CN=ours -days 3 -out ca.crt 2>/dev/null
    raftkv-ctl certs --dir . --client alice
    openssl verify -CAfile ca.crt alice.crt
    assert_equal "$(openssl x509 -in alice.crt -noout -enddate)" "$(openssl x509 -in ca.crt -noout -enddate)"
}

@test "certs refuses an authority that it cannot use" {
    raftkv-ctl certs --dir d --node n1
    mv d/ca.key good.key
    run -2 raftkv-ctl certs --dir d --node n2
    assert_output --partial 'd/ca.key is missing'
    openssl pkey -in good.key -aes128 -passout pass:secret -out d/ca.key
    run -2 raftkv-ctl certs --dir d --node n2
    assert_output --partial 'ca.key is not an unencrypted private key'
    cp d/n1.key d/ca.key
    run -2 raftkv-ctl certs --dir d --node n2
    assert_output --partial 'ca.crt has no certificate in PEM format that belongs to ca.key'
    cp d/n1.crt d/ca.crt
    run -2 raftkv-ctl certs --dir d --node n2
    assert_output --partial 'ca.crt is not the certificate of an authority'
    [ ! -e d/n2.key ]
}

@test "certs refuses bad names and hosts before it writes anything" {
    local arguments message
    while IFS='|' read -r arguments message; do
        # shellcheck disable=SC2086
        run -2 raftkv-ctl certs --dir d $arguments
        assert_output --partial "$message"
        [ ! -e d ]
    done <<EOT
|name at least one --node or --client
--node a --node ../b|'../b' is not a valid name
--client .a|'.a' is not a valid name
--client a=b|'a=b' is not a valid name
--node =a|'' is not a valid name
--client $(printf 'x%.0s' {1..65})|is not a valid name
--node CA --replace|belongs to the authority
--node a --client a|'a' is given twice
--node a=|'' is not a host name
--node a=b,,c|'' is not a host name
--node a=b:5001|without a scheme or a port
--node a=10.0.0.256|is not a host name
$(echo --client=c{0..256})|beyond the limit of 256 values
--node a --days 0|from 1 to 3650
--node a --tls-ca x|--tls-ca has no effect
--node a --dir d/e|cannot create the directory d/e
EOT
}

# ---- the programs against a cluster

# A backup does not wait for a member that lags.
backup_is_unanimous() { [[ $(raftkv-ctl --endpoints "$FIRST" backup - 2>&1 >/dev/null) == *'the same on 3 of 3 members' ]]; }

@test "raftkv-ctl works with variables or options, and an address without a scheme means https" {
    raftkv-ctl put color blue
    run -0 without_tls raftkv-ctl --endpoints "localhost:${FIRST##*:}" --tls-ca "$TLS/ca.crt" get color \
        --tls-cert "$TLS/client.crt" --tls-key "$TLS/client.key"
    assert_output blue
    head -c 1000000 /dev/urandom >large
    raftkv-ctl --timeout 30s put large --file large
    raftkv-ctl --timeout 30s get large | cmp - large
    raftkv-ctl health
    raftkv-ctl --endpoints "$FIRST" backup backup.db
    wait_until "$E2E_WAIT_SECONDS" backup_is_unanimous
    raftkv-check backup backup.db
}

@test "raftkv-bench and raftkv-check work against the cluster" {
    run -0 raftkv-bench --clients 4 --count 200 --slo 'errors<0.1%' --target leader
    run -0 raftkv-check run --endpoints "$RAFTKV_ENDPOINTS" --time 1s --clients 3 --rate 200
    run -0 raftkv-check replicas --rows
}

@test "the client library speaks gRPC over TLS" {
    local port calls=$RAFTKV_TEST_CLIENTS/client-calls
    free_port port
    start_alone grpc "$TLS/node1" --grpc-port "$port" --tls-client-ca "$TLS/ca.crt"
    run -0 "$calls" grpc "127.0.0.1:$port" <<<$'put a 1\nput b 2\nget a'
    assert_output $'ok 1\nok 2\nok 1'
    RAFTKV_TLS_CERT='' RAFTKV_TLS_KEY='' run -0 "$calls" grpc "127.0.0.1:$port" <<<'put a 2'
    assert_output --regexp '^unauthenticated .*certificate'
    run -0 without_tls "$calls" grpc "https://127.0.0.1:$port" <<<'put a 2'
    assert_output --regexp '^unreachable .*not from a trusted authority'
    assert_put_fails 4 'the port serves another protocol' --endpoints "127.0.0.1:$port"
}

@test "nodes that the programs start do not inherit the client's variables" {
    run -0 raftkv-bench --local 1 --clients 2 --count 10
    run -0 raftkv-check run --nodes 1 --faults none --time 1s --clients 2 --rate 100
    run -0 "$REPO/examples/cluster.sh" start plain 3>&- 4>&-
    assert_line --regexp '^export RAFTKV_ENDPOINTS=http://'
    "$REPO/examples/cluster.sh" stop plain
    run -1 "$REPO/examples/cluster.sh" start --tls plain
    assert_output --partial 'was created without --tls'
}

@test "options that have no effect, and unusable files, are usage errors" {
    run -2 raftkv-bench --local 1 --tls-ca x
    assert_output --partial '--tls-ca has no effect, because the nodes of --local use plain HTTP'
    run -2 raftkv-check run --tls-key x
    assert_output --partial '--tls-key has no effect, because without --endpoints'
    run -2 raftkv-ctl --endpoints "${FIRST/https/http}" --tls-ca x status
    assert_output --partial 'all endpoints begin with http://'
    run -2 raftkv-check replicas --tls-key ''
    assert_output --partial '--tls-cert and --tls-key must be given together'
    run -2 raftkv-bench --tls-ca missing.crt
    assert_output --partial '--tls-ca: cannot open missing.crt'
}

@test "cluster.sh restarts a node with TLS, and the command of a lock uses TLS too" {
    local cluster=$REPO/examples/cluster.sh
    "$cluster" kill node3 "$CLUSTER"
    without_tls "$cluster" restart node3 "$CLUSTER" 3>&- 4>&-
    run -0 without_tls "$cluster" status "$CLUSTER"
    assert_line --regexp '^node3 runs: pid [0-9]+, https://'
    run -0 "$RAFTKV_BIN/raftkv-ctl" lock job -- "$RAFTKV_BIN/raftkv-ctl" add visits 1
    assert_line 1
    run -2 "$cluster" status --tls "$CLUSTER"
}

# ---- failures

@test "a wrong authority is named by each program, after one attempt at each endpoint" {
    local message='not from a trusted authority; name the authority that issued it with --tls-ca'
    raftkv-ctl certs --dir other --client alice
    export RAFTKV_TLS_CA=other/ca.crt
    # The system's authorities do not count beside ours.
    SSL_CERT_FILE=$TLS/ca.crt assert_put_fails 4 "$message"
    # On a busy machine, loading them outlasts the time that a client gives to one of several endpoints.
    run -4 without_tls raftkv-ctl --endpoints "$FIRST" --timeout 60s status
    assert_output --partial "$message"
    run -4 raftkv-ctl backup backup.db
    assert_output --partial "$message"
    run -4 raftkv-bench --count 1
    assert_output --partial "$message"
    run -10 timeout "$E2E_WAIT_SECONDS" raftkv-check replicas --timeout 1h
    assert_output --partial "$message"
    run -10 raftkv-check run --endpoints "$FIRST" --time 1s
    assert_output --partial "$message"
}

@test "a certificate with a wrong name or date is named, and the next endpoint is used" {
    cp "$TLS"/ca.* .
    raftkv-ctl certs --dir . --node elsewhere=a.example
    issue_for_dates old 20200101 20210101
    issue_for_dates early 20900101 20910101
    start_alone elsewhere elsewhere --advertise https://a.example
    assert_put_fails 4 'certificate is not valid for the name 127.0.0.1' --endpoints "$url"
    assert_put_fails 4 'certificate is not valid for the name localhost' --endpoints "${url/127.0.0.1/localhost}"
    start_alone early early
    assert_put_fails 4 'certificate is not valid yet; check the clocks' --endpoints "$url"
    start_alone old old
    assert_put_fails 4 'has expired; renew it' --endpoints "$url"
    raftkv-ctl --endpoints "$url,$FIRST" put k v
    run -0 raftkv-bench --endpoints "$url,$FIRST" --clients 2 --count 20
    assert_output --partial "has expired; renew it, or correct this machine's clock ($url)"
}

@test "https to a plain port, and plain HTTP to a TLS port, are named" {
    RAFTKV_TLS_CA='' RAFTKV_TLS_CERT='' RAFTKV_TLS_KEY='' start_node plain
    wait_ready plain
    assert_put_fails 4 'does not use TLS on this port; start that node with --tls-cert' --endpoints "127.0.0.1:$(port_of plain)"
    assert_put_fails 2 'this port requires TLS' --endpoints "${FIRST/https/http}"
    run -2 raftkv-ctl --endpoints "${FIRST/https/http}" health
    assert_output --partial 'this port requires TLS'
}

@test "a node's refusal of the client's certificate is passed on, with exit status 6" {
    local command
    raftkv-ctl certs --dir other --client alice
    assert_put_fails 6 'authority' --tls-cert other/alice.crt --tls-key other/alice.key
    unset RAFTKV_TLS_CERT RAFTKV_TLS_KEY
    for command in 'put k v' status node health 'backup backup.db' 'member remove node3' 'leader transfer'; do
        # shellcheck disable=SC2086
        run -6 raftkv-ctl $command
        assert_output --partial 'certificate'
    done
    run -6 raftkv-bench --count 1
    assert_output --partial 'certificate'
    run -10 timeout "$E2E_WAIT_SECONDS" raftkv-check replicas --timeout 1h
    assert_output --partial 'certificate'
}

@test "the common name of a certificate does not identify a server" {
    cp "$TLS"/ca.* .
    openssl req -x509 -CA ca.crt -CAkey ca.key -newkey ed25519 -nodes -subj /CN=localhost -keyout node.key \
        -out node.crt 2>/dev/null
    start_proxy
    assert_put_fails 4 'not valid for the name localhost' --endpoints "localhost:$port"
}

@test "a write is not applied if a proxy refuses the handshake, or has closed the idle connection" {
    cp "$TLS"/ca.* .
    raftkv-ctl certs --dir . --node node
    start_proxy
    assert_put_fails 4 'requires a client certificate' --endpoints "127.0.0.1:$port" --tls-cert '' --tls-key ''
    run -0 "$RAFTKV_TEST_CLIENTS/client-calls" http "127.0.0.1:$port" < <(
        echo 'put k 1'
        wait_until "$E2E_WAIT_SECONDS" grep -q closed proxy.out
        echo 'put k 2'
    )
    assert_line --index 0 'ok 1'
    assert_line --index 1 --regexp '^unreachable '
}
