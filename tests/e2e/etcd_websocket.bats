# The WebSockets of etcd's JSON gateway. The clients are in etcd_websocket.py.
# shellcheck disable=SC2030,SC2031,SC2034,SC2154
load helper
load etcd
load dropin
load tls

setup() { cd "$BATS_TEST_TMPDIR" || return; }

clients() { python3 -B "$REPO/tests/e2e/etcd_websocket.py" "$@"; } # SCENE URL ARGUMENT…

@test "fragments and pings are understood, bad frames close the socket, and bad handshakes are refused" {
    start_etcd_cluster 1
    clients frames "$(etcd_url_of node1)"
    clients handshakes "$(etcd_url_of node1)"
}

@test "a socket carries watches, renewals, an election and a snapshot, and a slow client loses nothing" {
    start_members 1
    clients watches "$(client_url_of m1)"
    clients methods "$(client_url_of m1)"
    clients slow "$(client_url_of m1)"
}

@test "watches of both APIs and streams of renewals leave connections for writes, renewals and health checks" {
    ulimit -n 400
    start_members 1
    clients crowd "$(client_url_of m1)"
}

@test "over TLS, a token comes as a header, a cookie or a subprotocol, and a stopping member says so" {
    authority ca
    issue server ca "$server" "$here"
    issue alice ca "$client"
    CLIENT_SCHEME=https MEMBER_CURL=(--cacert ca.crt --cert alice.crt --key alice.key)
    start_members 1 --cert-file=server.crt --key-file=server.key --trusted-ca-file=ca.crt --bcrypt-cost=4
    clients watches "$(client_url_of m1)"
    clients tokens "$(client_url_of m1)" "$(pid_of m1)"
    wait_exit m1
}
