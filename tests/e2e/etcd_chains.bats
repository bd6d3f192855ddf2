# raftkv-etcd judges chains of certificates as etcd does, and foresees how its own will be judged. etcd_chains.py has the
# cases with etcd's verdicts, and the third tier confirms those against a real etcd.
# shellcheck disable=SC2030,SC2031,SC2154,SC2034
load helper
load etcd
load dropin

chains() { /usr/bin/python3 -B "$REPO/tests/e2e/etcd_chains.py" "$@"; }

setup_file() {
    local all chosen
    mkdir "$BATS_FILE_TMPDIR/chains"
    cd "$BATS_FILE_TMPDIR/chains" || return
    mapfile -t all < <(chains names)
    mapfile -t chosen < <({
        printf '%s\n' roots-subject no-digital-signature wrong-signature root-for-servers other-address \
            short-wildcard authority-as-leaf
        sample 16 "${all[@]}"
    } | sort -u)
    chains make "${chosen[@]}"
}

setup() {
    cd "$BATS_TEST_TMPDIR" || return
    cp "$BATS_FILE_TMPDIR"/chains/* .
    for_clients=(--cert-file=own.crt --key-file=own.key --trusted-ca-file=trusted.crt)
    for_peers=(--peer-cert-file=own.crt --peer-key-file=own.key --peer-trusted-ca-file=trusted.crt)
}

# etcd 3.4 was built with an older Go, whose verdicts differ.
need_etcd() {
    real_etcd=$REPO/build/etcd-3.5/bin/etcd
    [ -x "$real_etcd" ] || skip "etcd 3.5 is not installed"
}

check() { "$RAFTKV_BIN/raftkv-etcd" check --temp-dir . "$@"; }

judges_clients() { # etcd|raftkv
    CLIENT_SCHEME=https MEMBER_CURL=(--insecure --cert own.crt --key own.key)
    start_members 1 "${for_clients[@]}"
    chains client "$1" "$(port_of m1)"
}

# The script plays the other members, which m1 calls again and again.
judges_servers() { # etcd|raftkv
    local cluster name port ports=()
    PEER_SCHEME=https
    cluster=$(initial_cluster m1)
    for name in m{2..7}; do
        free_port port
        ports+=("$port")
        cluster+=,$name=https://127.0.0.1:$port
    done
    start_member m1 "${for_peers[@]}" --initial-cluster="$cluster"
    chains server "$1" "${ports[@]}"
}

# bats test_tags=quick
@test "a client's chain gets etcd's verdict, and a refusal names the extension" { judges_clients raftkv; }

@test "the chain of a member that is called gets etcd's verdict" { judges_servers raftkv; }

# bats test_tags=full
@test "a real etcd gives the recorded verdicts on clients" {
    need_etcd
    MEMBER_PROGRAM=$real_etcd judges_clients etcd
}

# bats test_tags=full
@test "a real etcd gives the recorded verdicts on the members that it calls" {
    need_etcd
    MEMBER_PROGRAM=$real_etcd judges_servers etcd
}

# bats test_tags=quick
@test "check gives the same verdicts on the clients' certificates that it is given" {
    local file given=() settings=(--{listen,advertise}-client-urls=https://127.0.0.1:1 "${for_clients[@]}")
    for file in *.crt; do
        [ "$file" = trusted.crt ] || given+=(--client "$file")
    done
    run -2 check absent "${settings[@]}" "${given[@]}"
    echo "$output" >verdicts
    chains check verdicts
    run -1 check absent "${settings[@]}" --client roots-subject.crt
    run -2 check absent "${settings[@]}" --client own.key
    assert_output --partial '--client own.key: the file has no certificate'
    run -2 check absent --client own.crt
    assert_output --partial "--client needs the member's settings"
}

@test "members whose certificates only etcd's rules accept form a cluster" {
    local cluster wild
    PEER_SCHEME=https
    wild=$(peer_url_of m3) wild=${wild/127.0.0.1/m3.localhost} # libcurl resolves this name by itself
    cluster=$(initial_cluster m1 m2),m3=$wild
    start_member m3 "${for_peers[@]}" --initial-cluster="$cluster" --initial-advertise-peer-urls="$wild" \
        --peer-{cert-file=short-wildcard.crt,key-file=short-wildcard.key}
    start_member m1 "${for_peers[@]}" --initial-cluster="$cluster" --peer-{cert-file=roots-subject.crt,key-file=roots-subject.key}
    start_member m2 "${for_peers[@]}" --initial-cluster="$cluster" \
        --peer-{cert-file=no-digital-signature.crt,key-file=no-digital-signature.key}
    wait_healthy m1 m2 m3
    stop_node m1
    run -0 check "$(data_dir_of m1)" "${for_peers[@]}" --listen-peer-urls="$(peer_url_of m1)" --peer-cert-allowed-cn=another
    assert_line --regexp '^warning .*the other members would refuse'
}

@test "check and the conversion refuse a member's certificate that the others would refuse" {
    local data settings unsigning
    need_etcd
    PEER_SCHEME=https
    MEMBER_PROGRAM=$real_etcd start_members 2 "${for_peers[@]}"
    data=$(data_dir_of m1)
    kill_node m2
    kill_node m1
    settings=("$data" "${for_peers[@]}" --{listen,initial-advertise}-peer-urls="$(peer_url_of m1)")
    with() { check "${settings[@]}" --peer-{cert-file="$1.crt",key-file="$1.key"} "${@:2}"; }
    run -0 with roots-subject
    run -2 with wrong-signature
    assert_line --regexp "^problem .*as a server's: no trusted authority.* --peer-trusted-ca-file"
    run -2 with other-address
    assert_line --regexp '^problem .*not valid for 127.0.0.1.*subjectAltName'
    run -2 with own --peer-cert-allowed-cn=another
    assert_line --regexp '^problem .*allowed names'
    run -2 with root-for-servers
    assert_line --regexp "^problem .*as a client's: .*extendedKeyUsage, at 'root-for-servers-root'"
    run -0 with root-for-servers --peer-client-{cert-file=own.crt,key-file=own.key}
    run -0 with root-for-servers --force-new-cluster
    assert_line --regexp '^warning .*extendedKeyUsage'
    unsigning=(--{listen,advertise}-client-urls=https://127.0.0.1:1 --cert-file=authority-as-leaf.crt --key-file=authority-as-leaf.key)
    run -2 with own "${unsigning[@]}"
    assert_line --regexp '^problem .*would need TLS 1.3.*keyUsage'
    run -0 with own "${unsigning[@]}" --tls-min-version=TLS1.3

    start_member m1 "${for_peers[@]}" --peer-{cert-file=root-for-servers.crt,key-file=root-for-servers.key}
    run -2 wait_exit m1
    grep -q extendedKeyUsage "$(log_of m1)"
    MEMBER_PROGRAM=$real_etcd start_members 2 "${for_peers[@]}"
}
