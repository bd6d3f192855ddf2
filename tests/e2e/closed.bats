#!/usr/bin/env bats
# What a node serves to other machines, and what a client sends to them. The programs run in a network namespace of
# their own, in which a connection to $FAR also comes from that address.
# shellcheck disable=SC2016,SC2030,SC2031,SC2034,SC2154
load helper
load etcd
load auth
load dropin

FAR=192.0.2.1

setup() {
    cd "$BATS_TEST_TMPDIR" || return
}

# Puts programs into PATH that run in the namespace.
isolate() {
    local program holder
    unshare -rn ip link set lo up || skip "there are no network namespaces"
    unshare -rn sh -ec "ip link set lo up; ip address add $FAR/32 dev lo; touch isolated; exec sleep 600" 3>&- 4>&- &
    holder=$!
    echo $holder >>scripted.pids
    wait_until "$E2E_WAIT_SECONDS" test -e isolated
    mkdir bin
    for program in "$RAFTKV_BIN"/raftkv-{node,etcd,ctl,bench,check} "$RAFTKV_TEST_TOOLS/client-calls" /usr/bin/{curl,python3}; do
        printf '#!/bin/sh\nexec nsenter -t %d -U -n --preserve-credentials "%s" "$@"\n' $holder "$program" >"bin/${program##*/}"
    done
    chmod +x bin/*
    PATH=$PWD/bin:$PATH NODE_PROGRAM=$PWD/bin/raftkv-node MEMBER_PROGRAM=$PWD/bin/raftkv-etcd CERTS=$PWD/certs
    raftkv-ctl certs --dir certs --node node=127.0.0.1,$FAR --client alice >/dev/null
    export RAFTKV_TLS_CA=$CERTS/ca.crt RAFTKV_TIMEOUT=30s
    member=(--tls-cert "$CERTS/node.crt" --tls-key "$CERTS/node.key")
}

far_url_of() { prepare_node "$1" && node_file "$1" port https://$FAR:; }
start_far() { start_secure_node "$1" --host 0.0.0.0 --advertise "$(far_url_of "$1")" "${@:2}"; }
far() { raftkv-ctl --endpoints "$(far_url_of "$1")" "${@:2}"; }
near() { raftkv-ctl --endpoints "$(secure_url_of "$1")" "${@:2}"; }
get_from() { curl -sS --max-time 20 --cacert "$CERTS/ca.crt" -w ' %{http_code}' "$@"; }
is_open() { get_from "$@" -w '' | field .open_to_network; }

answers() { # PATTERN URL [CURL_ARGUMENT…]
    run -0 get_from "${@:2}"
    assert_output --regexp "$1"
}

is_closed() { # NAME [CURL_ARGUMENT…]
    local path
    for path in /kv/k /kv /status /node /metrics '/backup?index=1' '/watch?prefix=' /debug/raft /debug/doctor /log; do
        answers 'closed to the network.* 403$' "$(far_url_of "$1")$path" "${@:2}" || return
    done
}

# bats test_tags=quick
@test "a node that would be open to the network does not start, and names the two ways on" {
    local options tls='--tls-cert c --tls-key k --tls-ca a'
    for options in '--host 0.0.0.0 --advertise 127.0.0.1' '--host :: --advertise localhost' "--host $FAR" \
        "--host $FAR --waiting" "--host $FAR $tls --tls-client-ca a --tls-transition" '--advertise kv.invalid' \
        "--etcd-port 2 --etcd-advertise $FAR"; do
        # shellcheck disable=SC2086
        run -2 "$RAFTKV_BIN/raftkv-node" --data-dir /dev/null/data $options
        assert_output --regexp "could read and change all data.*'raftkv-ctl init'.*--insecure"
    done
}

@test "without authentication, a node with TLS serves only loopback, members and probes on every port" {
    local name protocol etcd
    isolate
    for name in n1 n2; do
        start_far $name --cluster "n1=$(far_url_of n1),n2=$(far_url_of n2)"
    done
    secure_ready n1 n2
    etcd=https://$FAR:$(etcd_port_of n2)
    near n1 put k secret
    near n1 user add app
    near n1 token create app >app.token
    assert_equal "$(near n2 get k) $(far n2 "${member[@]}" get k)" 'secret secret'
    is_closed n1
    is_closed n2 -H "Authorization: Bearer $(<app.token)" --cert certs/alice.crt --key certs/alice.key
    answers 'closed to the network.* 403$' "$(secure_url_of n1)/kv/k" --interface 127.0.0.6 # as from a sidecar
    run -6 far n2 put k changed
    run -6 far n2 auth enable
    answers ' 40[13]$' "$(far_url_of n1)/kv/k" -H 'RaftKV-Forwarded: 0000000000000001'
    for protocol in grpc etcd; do
        run client-calls $protocol "https://$FAR:$(node_file n2 "${protocol}_port")" <<<$'get k\nput k changed'
        assert_output --regexp '^forbidden .*closed to the network.*forbidden .*closed to the network'
        run -0 client-calls $protocol "https://127.0.0.1:$(node_file n2 "${protocol}_port")" <<<'get k'
        assert_output --regexp '^ok'
    done
    answers 'closed to the network' "$etcd/v3/kv/range" --json '{"key":"aw=="}'
    answers 'closed to the network' "$etcd/v3/cluster/member/list" --json '{}'
    for name in "$(far_url_of n2)"/{livez,readyz} "$etcd"/{livez,readyz,health}; do
        answers ' 200$' "$name"
    done
    assert_equal "$(is_open "$(secure_url_of n1)/node")" false

    # Authentication opens the cluster to its users at once, and its end closes it to their watches too.
    near n1 auth enable >admin.token
    export RAFTKV_TOKEN_FILE=admin.token
    assert_equal "$(far n2 get k) $(far n1 get k)" 'secret secret'
    far n2 watch --from 1 k >events 2>watch.err 3>&- 4>&- &
    watcher=$!
    wait_until "$E2E_WAIT_SECONDS" grep -q secret events
    far n1 auth disable --yes
    near n1 put k later
    status=0
    wait $watcher || status=$?
    assert_equal "$status $(grep -c later events)" '6 0'
    is_closed n2 -H "Authorization: Bearer $(<admin.token)"
}

@test "a node that waits or joins shows strangers only its probes, and lets them try elsewhere" {
    local name path
    isolate
    prepare_node absent
    start_far waiting --waiting
    start_far joining --join "$(far_url_of absent)"
    for name in waiting joining; do
        wait_until "$E2E_WAIT_SECONDS" get_from -f "$(far_url_of $name)/livez"
        for path in /node /status /health /metrics /debug/raft; do
            answers 'cannot tell yet whether authentication is enabled.* 503$' "$(far_url_of $name)$path"
        done
        answers '"state":"forming".* 200$' "$(secure_url_of $name)/node"
    done
}

@test "a standby, a new shard and a restored node are closed like any other" {
    isolate
    start_far primary --tls-client-ca "$CERTS/ca.crt"
    start_far standby
    secure_ready primary standby
    far primary "${member[@]}" put k secret
    far primary "${member[@]}" mirror start --to "$(far_url_of standby)"
    wait_until "$E2E_WAIT_SECONDS" near standby --consistency stale get k
    is_closed standby

    far primary "${member[@]}" backup copy.db
    prepare_node restored
    raftkv-node restore --data-dir "$(data_dir_of restored)" copy.db
    start_far restored
    start_far shard
    secure_ready restored shard
    is_closed restored
    run -6 near restored shard move --yes --start j --to "$(far_url_of shard)"
    assert_output --partial 'closed to the network'
    far restored "${member[@]}" shard move --yes --start j --to "$(far_url_of shard)"
    assert_equal "$(near shard get k)" secret
    is_closed shard
}

@test "behind a proxy that it advertises, a node does not trust loopback" {
    isolate
    start_secure_node proxied --advertise "$(far_url_of proxied)"
    secure_ready proxied
    run -6 near proxied get k
    assert_output --partial "it serves only members' certificates;"
    near proxied "${member[@]}" auth enable >admin.token
    near proxied --token-file admin.token put k v
}

@test "with --insecure, a node serves everybody and says so until it has authentication" {
    local url
    isolate
    start_far tls --insecure
    url=$(far_url_of plain) url=${url/https/http}
    RAFTKV_TLS_CA='' RAFTKV_INSECURE=true start_node plain --host 0.0.0.0 --advertise "$url"
    far tls put k v
    raftkv-ctl --endpoints "$url" put k v
    assert_equal "$(is_open "$url/node") $(is_open "$(far_url_of tls)/node")" 'true true'
    answers $'\nraftkv_open_to_network 1\n' "$url/metrics"
    far tls auth enable >admin.token
    assert_equal "$(is_open "$(far_url_of tls)/node" -H "Authorization: Bearer $(<admin.token)")" false
}

# ---- clients

# Prints, for what COMMAND sends to $FAR:1, "tls", "nothing", or "token" or "clear" for plain text with or without it.
sends() { PATH=$RAFTKV_BIN:/usr/bin:$PATH "$PWD/bin/python3" -B "$BATS_TEST_DIRNAME/closed.py" listen $FAR "$@"; }

@test "credentials imply https for a network address without a scheme" {
    local command
    isolate
    unset RAFTKV_TLS_CA
    export RAFTKV_TOKEN=rkv_7_secret RAFTKV_TIMEOUT=2s
    for command in 'raftkv-ctl get k --endpoints' 'raftkv-ctl archive run --archive a --endpoints' \
        'raftkv-bench --endpoints' 'raftkv-bench --protocol etcd --endpoints' 'raftkv-check replicas --endpoints' \
        'raftkv-check run --endpoints' "python3 -B $BATS_TEST_DIRNAME/closed.py get $RAFTKV_BIN/../lib/libraftkv.so"; do
        # shellcheck disable=SC2086
        assert_equal "$command: $(sends $command $FAR:1,$FAR:2)" "$command: tls"
    done
    assert_equal "$(sends raftkv-ctl get k --endpoints http://$FAR:1)" token
    assert_equal "$(sends python3 -B "$BATS_TEST_DIRNAME/closed.py" get "$RAFTKV_BIN/../lib/libraftkv.so" http://$FAR:1)" token
    assert_equal "$(RAFTKV_TOKEN='' sends raftkv-ctl get k --endpoints $FAR:1)" clear
}

@test "credentials follow a member's plain address only if an endpoint with http:// leads to the network" {
    local command near
    isolate
    unset RAFTKV_TLS_CA
    start_node plain --advertise http://$FAR:1 --insecure
    near=$(url_of plain)
    export RAFTKV_TOKEN=rkv_7_secret
    raftkv-ctl --endpoints "$near" put k v
    for command in 'raftkv-ctl doctor' 'raftkv-bench --target leader --time 100ms'; do
        # shellcheck disable=SC2086
        assert_equal "$command: $(sends $command --endpoints "$near")" "$command: nothing"
    done
    assert_equal "$(sends raftkv-ctl doctor --endpoints "$near,http://$FAR:2")" token
    assert_equal "$(sends raftkv-bench --target leader --time 100ms --endpoints "$near,http://$FAR:2")" token
}

@test "a new password or token crosses the network in clear text only with http://" {
    local address
    isolate
    unset RAFTKV_TLS_CA
    prepare_node plain
    address=$FAR:$(port_of plain)
    start_node plain --host $FAR --insecure
    echo secret >password
    raftkv-ctl --endpoints "$address" user add app
    run -2 raftkv-ctl --endpoints "$address" user password --password-file password app
    assert_output --partial 'would cross the network without TLS'
    run -2 raftkv-ctl --endpoints "$address" token create app
    assert_output --partial 'would cross the network without TLS'
    raftkv-ctl --endpoints "http://$address" user password --password-file password app
    raftkv-ctl --endpoints "http://$address" token create app
}

# ---- web pages

@test "raftkv-etcd refuses a foreign Host to a web page, but not to etcd's clients and members" {
    local client peer page=(-H 'Host: page.example') range=(--json '{"key":"aw=="}')
    client=$(client_url_of m1) peer=$(peer_url_of m1)
    get_from() { curl -sS --max-time 20 -w ' %{http_code}' "$@"; }
    start_member m1 --host-whitelist='*,listed.example' --advertise-client-urls="http://advertised.example:1,$client"
    wait_healthy m1
    answers 'add it to --host-whitelist.* 403$' "$client/kv" "${page[@]}"
    answers ' 403$' "$client/v3/kv/range" "${range[@]}" "${page[@]}" -H 'Origin: http://page.example'
    answers ' 403$' "$peer/kv" "${page[@]}" --compressed -H 'RaftKV-Forwarded: 0000000000000001'
    answers ' 200$' "$client/v3/kv/range" "${range[@]}" "${page[@]}"
    answers ' 200$' "$peer/raft/hello" "${page[@]}"
    answers ' 200$' "$client/kv" -H 'Host: listed.example'
    answers ' 200$' "$client/kv" -H 'Host: advertised.example'
    assert_equal "$(is_open "$client/node")" false
}
