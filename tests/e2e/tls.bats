# A node with TLS, as curl, openssl and python3-grpcio see it. All certificates are made by openssl.
# shellcheck disable=SC2030,SC2031,SC2034,SC2154
load helper
load tls

handshake() { # PORT OPTION…
    openssl s_client -connect "127.0.0.1:$1" -CAfile ca.crt -verify_return_error "${@:2}" </dev/null 2>&1
}

# One connection that stays open. `again` sends a request on it, and prints the body of the reply.
keep_connection() { # WHO NODE
    local requests
    mkfifo "$1.requests"
    touch "$1.replies"
    exec {requests}<>"$1.requests" # opened here, so that no request is written before it has a reader
    openssl s_client -quiet -connect "127.0.0.1:$(port_of "$2")" -CAfile ca.crt -cert "$1.crt" -key "$1.key" \
        <&"$requests" >>"$1.replies" 2>/dev/null 3>&- 4>&- &
    echo $! >>scripted.pids
}

has_replies() { [ "$(grep -c '^{' "$1.replies")" -ge "$2" ]; }

again() { # WHO
    local before
    before=$(grep -c '^{' "$1.replies") || true
    printf 'GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n' 1<>"$1.requests"
    wait_until "$E2E_WAIT_SECONDS" has_replies "$1" $((before + 1))
    tail -n 1 "$1.replies"
}

# ---- one node

@test "only TLS 1.2 and 1.3 with forward secrecy are served, and no session is resumed" {
    start_tls node1 "${own[@]}"
    local port
    port=$(port_of node1)
    expect '200$' - node1 /kv/color -X PUT -d blue
    expect 'blue.*200$' - node1 /kv/color --http1.0
    expect "\"url\":\"$(https_of node1)\"" - node1 /members
    expect '200$' - node1 /status -H "Origin: $(https_of node1)"
    run -0 handshake "$port" -alpn h2,http/1.1 -groups X25519
    assert_output --regexp 'X25519.*TLSv1\.3.*ALPN protocol: http/1\.1'
    refute_output --partial 'Requested Signature Algorithms' # no certificate is asked for
    run -0 handshake "$port" -tls1_2 -reconnect -groups P-384:P-256:X25519
    assert_output --regexp 'X25519.*Cipher is ECDHE-ECDSA-AES...-GCM'
    refute_output --regexp 'Reused|session ticket'
    run ! handshake "$port" -tls1_1 -cipher 'ALL:@SECLEVEL=0'
    logs node1 'tls.handshake.failed.*neither TLS 1.2 nor TLS 1.3'
    run ! handshake "$port" -tls1_2 -cipher ECDHE-ECDSA-AES128-SHA256
    logs node1 'offers no cipher'
    run ! handshake "$port" -alpn h2
    logs node1 'asks for another protocol'
    trusted=other.crt expect '000$' - node1 /livez
    logs node1 'wrong authority: the client does not trust'
}

@test "by default, handshakes stay off the event loop even on one core" {
    unset RAFTKV_IO_THREADS
    taskset -pc "$(awk -F '[\t,-]' '/^Cpus_allowed_list/ { print $2 }' /proc/self/status)" $BASHPID
    start_tls node1 "${own[@]}"
    [ "$(cat /proc/"$(pid_of node1)"/task/*/comm | grep -cx raftkv-io)" -eq 1 ]
}

@test "a request without TLS is told to use https, and is not applied" {
    start_tls node1 "${mutual[@]}" --open-health
    http PUT node1 /kv/color -d blue
    assert_equal "$http_status" 400
    assert_regex "$http_body" 'use https://.*not_applied'
    http GET node1 /livez
    assert_equal "$http_status" 400
    expect '404$' alice node1 /kv/color
    assert_equal "$(metric node1 raftkv_tls_refused_total)" 2
}

@test "with --tls-client-ca each refusal names its cause, and only --open-health exempts probes" {
    subject='<b>"x"' issue markup other "$client"
    issue far2 ca extendedKeyUsage=codeSigning
    start_tls node1 "${mutual[@]}" --open-health
    start_tls node2 "${mutual[@]}"
    local path put=(node1 /kv/k -X PUT -d v)
    expect 'unauthenticated.*no certificate was presented.*not_applied.*401$' - "${put[@]}"
    expect "wrong authority.*issued by 'other'.*--tls-client-ca.*401$" stranger "${put[@]}"
    expect 'expired.*401$' expired "${put[@]}"
    expect 'not yet valid.*401$' early "${put[@]}"
    expect 'wrong usage.*client authentication.*403$' far2 "${put[@]}"
    expect "certificate of '[?]b[?][?]x[?]'" markup "${put[@]}"
    expect '404$' alice node1 /kv/k
    expect '200$' alice "${put[@]}"
    for path in /livez /readyz /metrics; do
        expect '200$' - node1 $path
        expect '401$' - node2 $path
    done
    for path in / /health /status /node /debug/raft /backup /nowhere; do
        expect '401$' - node1 $path
    done
    expect '401$' - node1 /livez -X PATCH
    expect '401$' - node1 /metrics -X POST -d x
}

@test "a client's certificate never passes for a member's" {
    issue named ca "$client" "$here"
    subject=localhost/OU=raftkv-member issue common ca "$server,clientAuth"
    cat ca.crt other.crt >both.crt
    start_tls node1 "${member[@]}" --tls-client-ca both.crt --advertise localhost
    local who
    local -A refusal=(['-']='no certificate.*401$' [alice]='wrong usage.*403$' [named]='wrong usage.*403$'
        [common]='wrong name.*[(]none[)].*403$' [stranger]='wrong authority.*--tls-ca .*401$'
        [far]='wrong name.*a.db.example.*member add.*403$' [expired]='expired.*401$')
    for who in "${!refusal[@]}"; do
        expect "${refusal[$who]}" "$who" node1 /raft/hello
        expect "${refusal[$who]}" "$who" node1 /raft/message -d '{}'
        expect "${refusal[$who]}" "$who" node1 /kv/k -X PUT -d v -H 'RaftKV-Forwarded: 1'
    done
    # The refusal does not wait for the body.
    expect 'wrong usage.*403$' named node1 /raft/snapshot -H 'Content-Length: 1000000' -X POST --max-time 5
    for who in named common stranger; do
        expect '404$' $who node1 /kv/k
    done
    expect '200$' node node1 /raft/hello
    logs node1 'not.a.member'
}

@test "--tls-member-names without the node's host replaces the members' hosts, and its wildcard stands for one label" {
    issue deep ca "$server" subjectAltName=DNS:a.b.db.example
    issue shared ca "$server" 'subjectAltName=DNS:*.db.example'
    issue six ca "$server" subjectAltName=IP:::1
    start_tls node1 "${member[@]}" --tls-member-names '*.db.example' --tls-member-names ::1
    local who
    for who in far shared six; do
        expect '200$' $who node1 /raft/hello
    done
    for who in deep node; do
        expect 'wrong name.*matches --tls-member-names.*403$' $who node1 /raft/hello
    done
    start_node node2 "${member[@]}" --waiting
    soon '200$' - node2 /livez
    expect 'no name that matches --tls-member-names.*4[0-9][0-9]$' - node1 /members \
        --json "{\"name\":\"node2\",\"url\":\"$(https_of node2)\"}"
}

@test "the final dot of a host name makes no difference" {
    start_tls node1 "${member[@]}" --tls-member-names a.db.example. --allowed-hosts db.example
    expect '200$' far node1 /raft/hello -H 'Host: db.example.'
    "$RAFTKV_BIN/raftkv-ctl" certs --dir made --node n=db.example.
    openssl x509 -in made/n.crt -noout -ext subjectAltName | grep 'DNS:db.example$'
}

@test "without --tls-ca a node has no peers" {
    start_tls node1 "${own[@]}" --tls-client-ca other.crt --open-health
    expect 'no --tls-ca.*403$' stranger node1 /raft/hello
    expect 'no --tls-ca.*400$' stranger node1 /members --json "{\"name\":\"n\",\"url\":\"$(https_of node1)\"}"
}

@test "chains, RSA, traditional keys, CR LF and a byte-order mark work, from any source of options" {
    issue middle ca basicConstraints=critical,CA:TRUE keyUsage=keyCertSign
    openssl genrsa -traditional -out rsa.key 2048
    issue rsa middle "$server" "$here"
    cat middle.crt >>rsa.crt
    { printf '\xef\xbb\xbf'; cat rsa.crt rsa.key | sed 's/$/\r/'; } >all.pem
    echo '{"tls-cert": "all.pem", "tls-key": "all.pem"}' >node.json
    RAFTKV_TLS_CA=middle.crt start_tls node1 --config node.json
    expect '200$' rsa node1 /raft/hello
    expect 'wrong authority' node node1 /raft/hello
    openssl ec -in node.key -out traditional.key 2>/dev/null
    start_tls node2 --tls-cert node.crt --tls-key traditional.key --tls-ca ca.crt
    expect '200$' rsa node2 /raft/hello
}

@test "bad files and contradicting options stop the start, and say why" {
    local port
    free_port port
    openssl pkey -in node.key -aes128 -passout pass:secret -out locked.key
    openssl x509 -in node.crt -outform der -out node.der
    head -c 300 node.crt >cut.crt
    openssl req -x509 -newkey rsa:1024 -nodes -subj /CN=weak -keyout weak.key -out weak.crt 2>/dev/null
    refused 'No such file' --tls-cert none.crt --tls-key node.key
    refused 'the key is encrypted' --tls-cert node.crt --tls-key locked.key
    refused 'does not belong' --tls-cert node.crt --tls-key alice.key
    refused 'no complete private key' --tls-cert node.crt --tls-key node.crt
    refused 'if it is DER, convert it to PEM format' --tls-cert node.der --tls-key node.key
    refused '--tls-ca cut.crt: a certificate in the file is damaged' "${own[@]}" --tls-ca cut.crt
    refused 'at least 2048 bits' --tls-cert weak.crt --tls-key weak.key
    refused 'wrong usage' --tls-cert alice.crt --tls-key alice.key
    refused 'do not accept the certificate' "${own[@]}" --tls-ca other.crt
    refused '--tls-cert needs --tls-key' --tls-cert node.crt
    refused '--tls-client-ca needs --tls-cert' --tls-client-ca ca.crt
    refused '--open-health needs' "${member[@]}" --open-health
    refused 'needs --tls-ca' "${own[@]}" --waiting
    refused 'add --tls-transition' "${member[@]}" --advertise "http://127.0.0.1:$port"
    refused 'https needs --tls-cert' --advertise "https://127.0.0.1:$port"
    refused "'*' must be a host name" "${member[@]}" --tls-member-names '*'
}

@test "a node says at its start if its certificate lacks its name" {
    start_tls node1 "${member[@]}" --advertise 127.0.0.2
    logs node1 'tls.wrong.name.*127.0.0.2'
}

@test "gRPC has the same rules" {
    local port
    free_port port
    protoc --python_out=. -I "$REPO/lib/api_grpc" raftkv.proto
    start_tls node1 "${mutual[@]}" --open-health --grpc-port "$port"
    split_records "$port"
    for port in "$port" "$relay"; do
        PYTHONPATH=. /usr/bin/python3 -B "$REPO/tests/e2e/grpc_tls.py" "127.0.0.1:$port"
    done
    expect '"value":"alice".*200$' alice node1 /kv/who
}

# ---- reloading

presents() { handshake "$(port_of "$1")" | grep -qE "^subject=CN ?= ?$2,"; }

@test "exchanged links are noticed, a bad file keeps the old certificate, and no connection is dropped" {
    mkdir first second
    cp node.crt node.key first
    subject=renewed/OU=raftkv-member from='-80 days' until='10 days' issue second/node ca "$server" "$here"
    ln -s first live
    start_tls node1 --tls-cert live/node.crt --tls-key live/node.key --tls-ca ca.crt --tls-client-ca ca.crt
    keep_connection alice node1
    assert_regex "$(again alice)" alive
    run -0 doctor
    assert_equal "$(metric node1 raftkv_tls_expires_soon)" 0

    ln -s second next
    mv -T next live
    wait_until "$E2E_WAIT_SECONDS" presents node1 renewed
    assert_equal "$(metric node1 'raftkv_tls_expiry_timestamp_seconds{file="cert"}')" \
        "$(date +%s -d "$(openssl x509 -in live/node.crt -noout -enddate | cut -d= -f2)")"
    assert_equal "$(metric node1 raftkv_tls_expires_soon)" 1

    cp alice.key live/node.key
    logs node1 'tls.reload.failed.*does not belong'
    presents node1 renewed
    ready node1
    run ! doctor
    assert_output --regexp 'node1: a certificate in --tls-cert expires at .*renew.*node1: the last reload failed'
    assert_equal "$(metric node1 raftkv_tls_reload_failing) $(metric node1 raftkv_tls_reload_failures_total)" '1 1'

    cp expired.crt live/node.crt
    cp expired.key live/node.key
    kill -HUP "$(pid_of node1)"
    logs node1 'tls.reload.failed.*has expired'
    cp far.crt live/node.crt
    cp far.key live/node.key
    kill -HUP "$(pid_of node1)"
    logs node1 'tls.reload.failed.*advertised host 127.0.0.1 is not'
    { cat first/node.crt; printf -- '-----BEGIN CERT'; } >live/node.crt
    cp first/node.key live
    kill -HUP "$(pid_of node1)"
    logs node1 'tls.reload.failed.*damaged or incomplete'
    cp first/* live
    kill -HUP "$(pid_of node1)"
    wait_until "$E2E_WAIT_SECONDS" presents node1 node
    run -0 doctor
    assert_regex "$(again alice)" alive
    stop_node node1
}

has_expired() { ! openssl x509 -in "$1.crt" -noout -checkend 0 >/dev/null; }

@test "an open connection outlives neither its authority nor its certificate" {
    cat ca.crt other.crt >clients.crt
    start_tls node1 "${member[@]}" --tls-client-ca clients.crt
    until='3 seconds' issue brief ca "$client"
    keep_connection brief node1
    assert_regex "$(again brief)" alive
    keep_connection stranger node1
    assert_regex "$(again stranger)" alive
    cp ca.crt clients.crt
    kill -HUP "$(pid_of node1)"
    logs node1 'tls.reloaded'
    assert_regex "$(again stranger)" 'wrong authority'
    wait_until "$E2E_WAIT_SECONDS" has_expired brief
    assert_regex "$(again brief)" expired
}

@test "lasting calls of every API end with their certificate, and others go on" {
    local grpc etcd
    free_port grpc
    free_port etcd
    cat ca.crt other.crt >clients.crt
    start_tls node1 "${member[@]}" --tls-client-ca clients.crt --grpc-port "$grpc" --etcd-port "$etcd"
    /usr/bin/python3 -B "$REPO/tests/e2e/tls_lasting.py" "$(port_of node1)" "$grpc" "$etcd"
}

# ---- clusters

@test "a cluster forwards, redirects, relays and grows over TLS, and names a member's bad certificate" {
    local name cluster
    plan_cluster https
    for name in node1 node2 node3; do
        start_node $name "${mutual[@]}" --cluster "$cluster"
    done
    for name in node1 node2 node3; do
        ready $name
    done
    lead node1
    soon '200$' alice node2 /kv/color -X PUT -d blue
    expect "Location: $(https_of node1)/kv/k" alice node2 '/kv/k?redirect' -X PUT -d v -i
    expect '"name":"node3".*200$' alice node2 /members/node3/node
    sees_all() { [ "$(as alice node2 /debug/cluster | head -c -3 | jq '[.members[].view | select(.)] | length')" = 3 ]; }
    wait_until "$E2E_WAIT_SECONDS" sees_all
    expect 'must begin with https.*400$' alice node1 /members --json "{\"name\":\"n\",\"url\":\"$(url_of node1)\"}"
    start_tls node4 "${mutual[@]}" --join "$(https_of node2)"
    expect 'blue.*200$' alice node4 /kv/color

    stop_node node3
    restart_node node3 --tls-cert expired.crt --tls-key expired.key
    soon 'TLS with node3 fails: [^"]*expired' alice node1 /health
    logs node1 'tls.failed.*member=node3.*expired'
    logs node3 'tls.failed.*expired: by the clock of node'

    stop_node node2
    start_node node2 "${own[@]}"
    wait_exit node2 || [ $? -eq 2 ]
    grep -q 'tls-ca is required' "$(log_of node2)"
}

# Succeeds if the first node has an established connection to the port of the second.
is_connected() { # NAME NAME
    local inode
    while read -r inode; do
        [ -z "$(find /proc/"$(pid_of "$1")"/fd -lname "socket:\[$inode\]" 2>/dev/null)" ] || return 0
    done < <(awk -v to="$(printf '0100007F:%04X' "$(port_of "$2")")" '$3 == to && $4 == "01" { print $10 }' /proc/net/tcp)
    return 1
}

@test "a follower keeps a connection to another follower, ready for an election" {
    start_tls node1 "${member[@]}"
    start_tls node2 "${member[@]}" --join "$(https_of node1)"
    start_tls node3 "${member[@]}" --join "$(https_of node1)"
    wait_until "$E2E_WAIT_SECONDS" is_connected node2 node3
}

# bats test_tags=long
@test "thousands of handshakes cause no election, and do not delay a failover" {
    unset RAFTKV_IO_THREADS
    "$REPO/tests/measure/connections.py" flood failover
}

@test "the authority is replaced in three steps, and no forwarded write fails" {
    local name cluster step=0 trusted=both.crt
    everywhere_reloaded() {
        step=$((step + 1))
        for name in node1 node2 node3; do
            wait_until "$E2E_WAIT_SECONDS" reloaded $name $step
        done
    }
    reloaded() { [ "$(grep -c 'tls.reloaded' "$(log_of "$1")")" -ge "$2" ]; }
    writes() {
        for name in node1 node2 node3; do
            expect '200$' - $name /kv/k -X PUT -d v
        done
    }
    cat ca.crt other.crt >both.crt
    cp ca.crt members.crt
    cp node.key renewed.key
    issue renewed other "$server" "$here"
    plan_cluster https
    for name in node1 node2 node3; do
        start_node $name "${own[@]}" --tls-ca members.crt --cluster "$cluster"
    done
    for name in node1 node2 node3; do
        ready $name
    done
    writes
    cp both.crt next
    mv next members.crt
    everywhere_reloaded
    cp renewed.crt next
    mv next node.crt
    everywhere_reloaded
    # libcurl counts the age of a connection in whole seconds, so the old ones are reused for up to two more.
    for ((renewed_at = SECONDS; SECONDS < renewed_at + 3; )); do
        writes
    done
    cp other.crt next
    mv next members.crt
    everywhere_reloaded
    writes
}

@test "a member whose authority is withdrawn stops counting, although its connections were open" {
    local cluster
    cat ca.crt other.crt >both.crt
    cp both.crt members.crt
    plan_cluster https
    start_node node1 "${own[@]}" --tls-ca members.crt --cluster "$cluster"
    start_node node2 "${own[@]}" --tls-ca members.crt --cluster "$cluster"
    start_node node3 --tls-cert stranger.crt --tls-key stranger.key --tls-ca both.crt --cluster "$cluster"
    ready node1
    lead node1
    soon '"fault_tolerance":1' - node1 /health
    cp ca.crt next
    mv next members.crt
    soon 'TLS with node3 fails: [^"]*trusted authority' - node1 /health
    expect '"fault_tolerance":0' - node1 /health
}

@test "a member that was away accepts a leader that has joined from another host" {
    issue second ca "$server,clientAuth" subjectAltName=IP:127.0.0.2
    local name cluster
    plan_cluster https
    for name in node1 node2 node3; do
        start_node $name "${mutual[@]}" --cluster "$cluster"
    done
    ready node3
    stop_node node3
    start_node node4 "${mutual[@]}" --tls-cert second.crt --tls-key second.key --host 127.0.0.2 --join "$(https_of node1)"
    soon '200$' node node1 /leader --json '{"to":"node4"}'
    restart_node node3
    ready node3
    expect '"leader":"node4"' node node3 /status
}

# Writes until the file "enough" exists. Each key is offered to the members in turn, as a client would do while one of
# them restarts, and the file "gaps" gets the keys that none has taken within ten seconds.
write_on() {
    local i url deadline
    for ((i = 1; ; i++)); do
        [ ! -e enough ] || return 0
        deadline=$((SECONDS + 10))
        until url=$(shuf -n 1 urls) && curl -fs -o /dev/null --max-time 3 --cacert ca.crt --cert alice.crt --key alice.key \
            -X PUT -d v "$url/kv/w$i"; do
            [ $SECONDS -lt $deadline ] || { echo "w$i" >>gaps && break; }
        done
        echo "w$i" >>written
    done
}

wrote_more_than() { [ "$(wc -l <written)" -gt "$1" ]; }

roll() { # FLAG…, in which @ stands for the node's https URL
    local name
    for name in node1 node2 node3; do
        stop_node $name
        start_node $name "${@/#@/$(https_of $name)}"
        ready $name
        wait_until "$E2E_WAIT_SECONDS" wrote_more_than "$(wc -l <written)"
    done
}

all_https() { [ "$(as node node1 /members | grep -o '"url":"https:' | wc -l)" -eq 3 ]; }
moves_recorded() { [ "$(cat nodes/*/log | grep -o 'kind=move name=node. url=https' | sort -u | wc -l)" -eq 3 ]; }

@test "a cluster moves to TLS in three rounds of restarts, under writes" {
    local name writer
    start_cluster 3
    for name in node1 node2 node3; do url_of $name; done >urls
    touch written
    write_on 3>&- 4>&- &
    writer=$!
    echo $writer >>scripted.pids
    roll "${mutual[@]}" --tls-transition
    logs node1 'tls.transition'
    run ! ctl doctor
    assert_output --partial 'node2: --tls-transition admits'
    expect '401$' - node1 /raft/hello
    roll "${mutual[@]}" --tls-transition --advertise @
    wait_until "$E2E_WAIT_SECONDS" all_https
    wait_until "$E2E_WAIT_SECONDS" moves_recorded
    sed -i s/http:/https:/ urls
    roll "${mutual[@]}"
    touch enough
    wait $writer
    [ ! -e gaps ]
    assert_equal "$(as alice node3 '/kv?keys_only&limit=10000' | grep -oE '"w[0-9]+"' | tr -d '"' | sort)" "$(sort written)"
    http GET node1 /status
    assert_equal "$http_status" 400
    run -0 doctor
}

@test "no https address enters the log while a member lacks TLS, and stopped members can all switch at once" {
    local name
    start_cluster 3
    for name in node1 node2; do
        stop_node $name
        start_tls $name "${member[@]}" --tls-transition --advertise "$(https_of $name)"
    done
    lead node1
    logs node1 "member.moved.*to=$(https_of node2)"
    wait_until "$E2E_WAIT_SECONDS" curl -fs -X PUT -d blue "$(url_of node3)/kv/color"
    for name in node1 node2 node3; do
        stop_node $name
    done
    run ! grep 'kind=move' nodes/*/log
    for name in node1 node2 node3; do
        start_node $name "${member[@]}"
    done
    soon 'blue.*200$' - node3 /kv/color
    wait_until "$E2E_WAIT_SECONDS" moves_recorded
}
