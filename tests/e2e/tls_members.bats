# Adding, replacing and removing members that have TLS, users and hosts of their own.
# shellcheck disable=SC2030,SC2031,SC2154
load helper
load heal
load tls

setup_file() { :; }

setup() {
    local name
    cd "$BATS_TEST_TMPDIR" || return
    for name in n1 n2 n3 n4 n5; do
        prepare_node $name
        "$RAFTKV_BIN/raftkv-ctl" certs --dir . --node "$name=$(host_of $name)" >/dev/null
    done
    export RAFTKV_TLS_CA=ca.crt RAFTKV_TIMEOUT=${E2E_WAIT_SECONDS}s PATH=$RAFTKV_BIN:$PATH
}

host_of() { echo "127.0.0.1${1#n}"; }
https_of() { echo "https://$(host_of "$1"):$(port_of "$1")"; }
await() { wait_until "$E2E_WAIT_SECONDS" "$@"; }
ready() { soon '200$' "$1" "$1" /readyz; }
lead() { await raftkv-ctl --endpoints "$(https_of "$1")" leader transfer "$1"; }

urls_of() { # NODE…
    local name urls=
    for name; do urls+=,$(https_of "$name"); done
    echo "${urls#,}"
}

start_on_host() { # NODE [OPTION…]
    start_node "$1" --host "$(host_of "$1")" --advertise "$(https_of "$1")" --heal all --tls-ca ca.crt \
        --tls-cert "$1.crt" --tls-key "$1.key" "${@:2}"
}

found() { # OPTION…: n1 to n3, with authentication
    local name
    for name in n1 n2 n3; do
        start_on_host $name --cluster "n1=$(https_of n1),n2=$(https_of n2),n3=$(https_of n3)" "$@"
    done
    RAFTKV_ENDPOINTS=$(urls_of n1 n2 n3)
    export RAFTKV_ENDPOINTS
    for name in n1 n2 n3; do ready $name; done
    await raftkv-ctl auth enable >admin.token
    export RAFTKV_TOKEN_FILE=admin.token
}

replace() { # OLD NEW MEMBER: the new node's --join names the two others
    start_on_host "$2" --join "$(urls_of "$1" "$3")"
    raftkv-ctl --endpoints "$(https_of "$3")" member replace "$1" "$2" "$(https_of "$2")" --yes
}

wipe() { # NODE
    kill_node "$1"
    rm -r "$(data_dir_of "$1")"
    restart_node "$1"
    ready "$1"
}

has_no_rights() { # WHO NODE…
    local name
    for name in "${@:2}"; do
        soon 'wrong name.*403$' "$1" "$name" /raft/hello
        expect '40[13]$' "$1" "$name" /users
    done
}

# bats test_tags=quick
@test "a node with --join prints the command that adds it, under a leader that no option names" {
    local command
    found --tls-member-names "$(host_of n1),$(host_of n2),$(host_of n3)"
    start_on_host n4 --join "$(https_of n1)"
    awaited n4 'Run: raftkv-ctl member add'
    expect 'member replace OLD n4' - n4 /readyz
    command=$(grep -om1 'raftkv-ctl member add [^;]*' "$(log_of n4)")
    $command
    lead n4
    kill_node n3
    replace n3 n5 n1
    lead n5
    for name in n1 n2 n4; do soon '200$' n1 $name /kv/k -X PUT -d v; done
}

@test "a member that has lost its data, or was away, finds a cluster whose founders are gone" {
    found
    replace n1 n4 n2
    lead n4
    wipe n3
    kill_node n1
    stop_node n3
    replace n2 n5 n4
    kill_node n2
    lead n5
    restart_node n3
    ready n3
    wipe n4
    wipe n3
    has_no_rights n1 n3 n4 n5
}

@test "a member that knows none of the others any more finds the leader through --join" {
    found
    stop_node n3
    replace n1 n4 n2
    replace n2 n5 n4
    kill_node n1
    kill_node n2
    lead n5
    start_on_host n3 --join "$(https_of n4)"
    ready n3
}

@test "doctor names the certificate of a member that the leader refuses" {
    blames_certificate() {
        raftkv-ctl doctor >report || true
        grep -q 'TLS with n3 fails.*revo' report && ! grep -E 'firewall|check the network' report
    }
    revoke revoked.crl PEM
    found --tls-crl revoked.crl
    lead n1
    revoke revoked.crl PEM n3
    soon '"fault_tolerance":0' n1 n1 /health
    soon '"leader":null' n1 n3 /node
    await blames_certificate || fail_with "$(<report)"
}

@test "a removed machine has no rights whatever the options say, until it is added again" {
    found --tls-member-names "$(host_of n1),$(host_of n2),$(host_of n3)"
    expect '200$' n3 n1 /users
    stop_node n3
    replace n3 n4 n1
    has_no_rights n3 n1 n2 n4
    restart_node n3
    soon 'removed.*503$' n3 n3 /kv/k
    wipe n1
    has_no_rights n3 n1

    for name in n1 n2 n3 n4; do stop_node $name; done
    restart_node n1
    has_no_rights n3 n1
    for name in n2 n4; do restart_node $name; done
    rm -r "$(data_dir_of n3)"
    start_on_host n3 --join "$(https_of n2)"
    raftkv-ctl --endpoints "$(https_of n2)" member add n3 "$(https_of n3)"
    soon '200$' n3 n1 /users
}

@test "without users, a removed machine is no client either, and a removed learner finds out" {
    start_on_host n1 --tls-client-ca ca.crt
    start_on_host n2 --tls-client-ca ca.crt --join "$(https_of n1)" --learner
    ready n2
    stop_node n2
    expect '200$' n2 n1 /kv/k -X PUT -d v
    expect '200$' n1 n1 /members/n2 -X DELETE
    expect 'wrong name.*403$' n2 n1 /kv/k
    restart_node n2
    soon 'removed.*503$' n2 n2 /kv/k
}

@test "a member moves to another host with member add" {
    found
    stop_node n3
    "$RAFTKV_BIN/raftkv-ctl" certs --dir . --node moved=127.0.0.19 >/dev/null
    start_on_host n3 --join "$(https_of n1)" --host 127.0.0.19 --advertise "https://127.0.0.19:$(port_of n3)" \
        --tls-cert moved.crt --tls-key moved.key
    raftkv-ctl --endpoints "$(https_of n1)" member add n3 "https://127.0.0.19:$(port_of n3)"
    await raftkv-ctl --endpoints "https://127.0.0.19:$(port_of n3)" put k v

    # Its former machine is still in --cluster, but has no rights, even at a member that has not found a leader yet.
    await raftkv-ctl --endpoints "$(https_of n1)" put k w
    has_no_rights n3 n1
    for name in n1 n2 n3; do stop_node $name; done
    restart_node n1
    has_no_rights n3 n1
}

@test "the machine of a removed member can become a standby" {
    start_on_host n1
    start_on_host n2 --join "$(https_of n1)"
    ready n2
    export RAFTKV_ENDPOINTS
    RAFTKV_ENDPOINTS=$(https_of n1)
    raftkv-ctl put color blue
    raftkv-ctl member remove n2 --yes
    stop_node n2
    rm -r "$(data_dir_of n2)"
    start_on_host n2
    ready n2
    raftkv-ctl mirror start --to "$(https_of n2)" --wait "${E2E_WAIT_SECONDS}s"
    soon 'blue.*200$' - n2 '/kv/color?consistency=stale'
}

@test "no write fails at a member while it is removed" {
    local writer
    found
    lead n1
    (while [ ! -e enough ]; do
        raftkv-ctl --endpoints "$(urls_of n3 n1)" put k v >>written 2>>errors || touch failed
    done) 3>&- 4>&- &
    writer=$!
    echo $writer >>scripted.pids
    await test -s written
    raftkv-ctl member remove n3 --yes
    soon 'removed.*503$' n3 n3 /kv/k
    touch enough
    wait $writer
    [ ! -e failed ] || fail_with "$(<errors)"
}

@test "a refused certificate is reported as that, and not as a fault of the network" {
    names_certificate() {
        raftkv-ctl doctor >report || true
        grep -q 'TLS with n. fails.*revo' report
    }
    revoke n2.crl PEM
    found --tls-crl n2.crl
    cp n2.crl others.crl
    for name in n1 n3; do
        stop_node $name
        restart_node $name --tls-crl others.crl
        ready $name
    done
    lead n1
    revoke n2.crl PEM n3 n4
    await names_certificate || fail_with "$(<report)"
    run ! grep -E 'firewall|network' report
    start_on_host n4 --join "$(https_of n2)"
    awaited n4 "refuse this node's certificate: revoked"
}

@test "without TLS, the same commands work although the node adds itself, and a node with --waiting heals" {
    unset RAFTKV_TLS_CA
    start_cluster 3
    kill_node node3
    start_node n4 --join "$(url_of node1)"
    wait_ready n4
    raftkv-ctl --endpoints "$(url_of node1)" member replace node3 n4 "$(url_of n4)" --yes
    start_node n3 --join "$(url_of node1)"
    raftkv-ctl --endpoints "$(url_of node1)" member replace node2 n3 "$(url_of n3)" --yes
    start_node n5 --waiting --heal all
    raftkv-ctl --endpoints "$(url_of node1)" member replace n4 n5 "$(url_of n5)" --yes
    kill_node n5
    rm -r "$(data_dir_of n5)"
    restart_node n5
    wait_ready n5
    assert_equal "$(ask node1 /members | jq -c '[.members[].name] | sort')" '["n3","n5","node1"]'
}
