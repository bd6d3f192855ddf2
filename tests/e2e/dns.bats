# Running clusters whose name server fails. The programs see a resolv.conf of their own, which names only the test's server.
# shellcheck disable=SC2030,SC2031,SC2154,SC2034
load helper
load etcd
load dropin
load tls

SERVFAIL=2 NXDOMAIN=3

setup_file() { :; }

dns_says() { echo "$1" >answer.new && mv answer.new answer; }

setup() {
    local program port
    unshare -m true 2>/dev/null || skip "needs mount namespaces"
    cd "$BATS_TEST_TMPDIR" || return
    free_port port # gives each test an address of its own
    local address=127.53.$((port / 256)).$((port % 256))
    echo "nameserver $address" >resolv.conf
    echo 'hosts: files dns' >nsswitch.conf
    dns_says 127.0.0.1
    python3 "$BATS_TEST_DIRNAME/name_server.py" "$address" answer >server.log 3>&- 4>&- &
    echo $! >>scripted.pids
    eventually test -s server.log
    for program in raftkv-{node,etcd,ctl}; do
        cat >"$program" <<END
#!/bin/sh
[ -n "\$named" ] || named=yes exec unshare -m "\$0" "\$@"
mount --bind "$PWD/resolv.conf" /etc/resolv.conf && mount --bind "$PWD/nsswitch.conf" /etc/nsswitch.conf &&
    exec "$RAFTKV_BIN/$program" "\$@"
END
        chmod +x "$program"
    done
    NODE_PROGRAM=$PWD/raftkv-node MEMBER_PROGRAM=$PWD/raftkv-etcd
}

eventually() { wait_until "$E2E_WAIT_SECONDS" "$@"; }
doctor_at() { ./raftkv-ctl --endpoints "$(endpoints)" doctor; }
warns() { doctor_at | grep -q "^$1: DNS fails for .*the last answer"; }
is_content() { [[ $(doctor_at) != *DNS* ]]; }

start_named_nodes() {
    local name list=
    for name in node{1,2,3}; do
        prepare_node "$name"
        list+=,$name=http://$name.test:$(port_of "$name")
    done
    for name in node{1,2,3}; do
        start_node "$name" --insecure --advertise "http://$name.test:$(port_of "$name")" --cluster "${list#,}"
    done
    wait_ready
}

start_fallback() { # ANSWER
    local address
    address=$(sed -n 's/^nameserver 127.53/127.54/p' resolv.conf)
    echo "nameserver $address" >>resolv.conf
    echo "$1" >fallback
    python3 "$BATS_TEST_DIRNAME/name_server.py" "$address" fallback >fallback.log 3>&- 4>&- &
    echo $! >>scripted.pids
    eventually test -s fallback.log
}

has_copy() { [ "$(ask standby '/kv/k?consistency=stale' | field .value)" = "$1" ]; }
stores() { curl -sf -o /dev/null --max-time 2 -X PUT -d "$1" "$(url_of "$1")/kv/k"; }

@test "without DNS, a new leader is reached by its follower, by relayed requests and by a standby" {
    local name id members leader
    start_named_nodes
    members=$(endpoints)
    leader=$(wait_leader)
    prepare_node standby
    start_node standby --insecure --advertise "http://standby.test:$(port_of standby)"
    wait_ready standby
    ./raftkv-ctl --endpoints "$members" mirror start --to "$(url_of standby)" --wait "${E2E_WAIT_SECONDS}s"
    dns_says "$SERVFAIL"
    kill_node "$leader"
    for name in $(running_nodes | grep node); do
        eventually stores "$name"
        eventually has_copy "$name"
    done
    id=$(ask "$(running_nodes | head -n 1)" /node | field .id)
    assert_equal "$(ask "$name" "/members/$id/node" | field .id)" "$id"
    run ./raftkv-ctl --endpoints "$(url_of "$name")" doctor
    assert_failure
    assert_output --partial 'DNS gives this machine no address for that host'
}

# bats test_tags=full
@test "doctor names DNS for as long as the members' resolver fails" {
    start_named_nodes
    dns_says "$SERVFAIL"
    eventually warns node1
    run ./raftkv-ctl --endpoints "$(endpoints)" -o json doctor
    assert_failure
    assert_equal "$(field '[.findings[].cause] | unique | join(",")' <<<"$output")" dns_fails
    assert_output --partial 'the node goes on with the last answer'
    dns_says 127.0.0.1
    eventually doctor_at
}

peer_gets() { # STATUS CERTIFICATE
    [ "$(curl -s -o /dev/null -w '%{http_code}' --max-time "$E2E_WAIT_SECONDS" --cacert ca.crt --cert "$2.crt" --key "$2.key" \
        "$(peer_url_of m1)/raft/hello")" = "$1" ]
}

# bats test_tags=full
@test "a certificate that has matched is accepted while DNS fails, until it gives a definite other answer" {
    local answer
    authority ca
    issue own ca "$server,clientAuth" "$here"
    issue known ca "$server,clientAuth" subjectAltName=DNS:m2.test
    issue renewed ca "$server,clientAuth" subjectAltName=DNS:m2.test
    issue unknown ca "$server,clientAuth" subjectAltName=DNS:m3.test
    PEER_SCHEME=https
    start_member m1 --peer-cert-file=own.crt --peer-key-file=own.key --peer-trusted-ca-file=ca.crt
    wait_healthy m1
    peer_gets 200 known
    dns_says "$SERVFAIL"
    eventually warns m1
    peer_gets 200 known
    peer_gets 200 renewed
    peer_gets 403 unknown
    for answer in 127.0.0.9 "$NXDOMAIN"; do
        dns_says "$answer"
        eventually peer_gets 403 known
        eventually is_content m1
        dns_says 127.0.0.1
        peer_gets 200 known
    done
}

# bats test_tags=full
@test "so it is while only the search domain of its name fails" {
    echo 'search zone' >>resolv.conf
    dns_says '127.0.0.1 zone'
    authority ca
    issue own ca "$server,clientAuth" "$here"
    issue known ca "$server,clientAuth" subjectAltName=DNS:m2.db
    PEER_SCHEME=https
    start_member m1 --peer-cert-file=own.crt --peer-key-file=own.key --peer-trusted-ca-file=ca.crt
    wait_healthy m1
    peer_gets 200 known
    dns_says "$SERVFAIL zone"
    eventually warns m1
    peer_gets 200 known
}

# bats test_tags=full
@test "and while only a fallback server answers, which does not know the name or has another address" {
    start_fallback "$NXDOMAIN"
    authority ca
    issue own ca "$server,clientAuth" "$here"
    issue known ca "$server,clientAuth" subjectAltName=DNS:m2.test
    PEER_SCHEME=https
    start_member m1 --peer-cert-file=own.crt --peer-key-file=own.key --peer-trusted-ca-file=ca.crt
    wait_healthy m1
    peer_gets 200 known
    dns_says "$SERVFAIL"
    eventually warns m1
    peer_gets 200 known
    dns_says 127.0.0.1
    eventually is_content m1
    echo 127.0.0.9 >fallback.new
    mv fallback.new fallback
    dns_says "$SERVFAIL"
    eventually warns m1
    peer_gets 200 known
}

# bats test_tags=full
@test "a client that connected while the resolver was late leaves the former address once it answers" {
    local answer
    start_node old --allowed-hosts db.test
    prepare_node new
    cp "$(node_dir old port)" "$(node_dir new port)"
    start_node new --host 127.0.0.2 --allowed-hosts db.test
    wait_ready old
    stores old
    eventually curl -sf -o /dev/null "http://127.0.0.2:$(port_of new)/readyz"
    sed "s|$RAFTKV_BIN/raftkv-ctl|$RAFTKV_TEST_CLIENTS/client-calls|" raftkv-ctl >client-calls
    chmod +x client-calls
    coproc CALLS { ./client-calls http "http://db.test:$(port_of old)" 3>&-; }
    gets() { echo 'get k' >&"${CALLS[1]}" && read -r answer <&"${CALLS[0]}" && [[ $answer == $1* ]]; }
    gets 'ok old'
    kill -STOP "$(<scripted.pids)"
    dns_says 127.0.0.2
    kill_node old
    gets unreachable
    restart_node old
    wait_ready old
    gets 'ok old'
    kill -CONT "$(<scripted.pids)"
    eventually gets wrong_cluster
}

# bats test_tags=full
@test "members elect a leader although a fallback server gives the address of a web server" {
    local name
    start_fallback 127.0.0.9
    start_named_nodes
    for name in node{1,2,3}; do
        python3 -m http.server -b 127.0.0.9 "$(port_of "$name")" &>/dev/null 3>&- 4>&- &
        echo $! >>scripted.pids
    done
    dns_says "$SERVFAIL"
    for name in node{1,2,3}; do eventually warns "$name"; done
    kill_node "$(wait_leader)"
    eventually stores "$(running_nodes | head -n 1)"
}

# bats test_tags=full
@test "members find one that has moved while only the fallback answers, although a web server has its former address" {
    local name
    start_fallback 127.0.0.9
    start_named_nodes
    dns_says "$SERVFAIL"
    for name in node{1,2,3}; do eventually warns "$name"; done
    kill_node node3
    python3 -m http.server -b 127.0.0.1 "$(port_of node3)" &>/dev/null 3>&- 4>&- &
    echo $! >>scripted.pids
    eventually curl -s -o /dev/null "$(url_of node3)"
    restart_node node3 --host 127.0.0.9
    is_called() { curl -sf "http://127.0.0.9:$(port_of node3)/node" | jq -e .leader; }
    eventually is_called
}
