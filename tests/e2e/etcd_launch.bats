# raftkv-etcd as a program: its refusals, its ports and their TLS, authentication, and monitoring.
# shellcheck disable=SC2030,SC2031,SC2154,SC2034
load helper
load etcd
load dropin
load tls

setup_file() {
    mkdir "$BATS_FILE_TMPDIR/certificates"
    cd "$BATS_FILE_TMPDIR/certificates" || return
    authority clients
    authority peers
    issue server clients "$server,clientAuth" "$here"
    issue root clients "$client"
    issue alice clients "$client"
    issue peer peers "$server,clientAuth" "$here"
    issue far peers "$server,clientAuth" subjectAltName=IP:192.0.2.7
    issue apiserver peers "$client"
}

setup() {
    cd "$BATS_TEST_TMPDIR" || return
    cp "$BATS_FILE_TMPDIR"/certificates/* .
    for_clients=(--cert-file=server.crt --key-file=server.key --trusted-ca-file=clients.crt)
    for_peers=(--peer-cert-file=peer.crt --peer-key-file=peer.key --peer-trusted-ca-file=peers.crt)
}

secure() { # AUTHORITY CERTIFICATE: later members have https URLs, and are asked with these
    CLIENT_SCHEME=https PEER_SCHEME=https
    MEMBER_CURL=(--cacert "$1.crt" --cert "$2.crt" --key "$2.key")
}

# WHO names a certificate, or is "-" for none.
status_is() { # STATUS WHO URL [CURL_ARGUMENT…]
    local identity=()
    [ "$2" = - ] || identity=(--cert "$2.crt" --key "$2.key")
    cat clients.crt peers.crt >both.crt
    assert_equal "$(curl -s -o body -w '%{http_code}' --max-time "$E2E_WAIT_SECONDS" --cacert both.crt "${identity[@]}" "${@:3}")" "$1"
}

key=(-d '{"key":"YQ=="}')

@test "a member starts at --log-level error, which hides its warnings about ignored flags" {
    start_members 1 --log-level=error --snapshot-count=10000 --backend-batch-limit=1 --max-wals=3 --enable-pprof
    run -1 grep setting "$(log_of m1)"
}

@test "--version names both programs, and the manual names every flag" {
    local flag
    run -0 "$MEMBER_PROGRAM" --version
    assert_line --index 0 --regexp '^etcd Version: 3\.7\.[0-9]+$'
    assert_line --index 1 --partial RaftKV
    while read -r flag; do
        grep -qE -- "\`--${flag}[\` ]" "$REPO/man/raftkv-etcd.1.md" || fail "raftkv-etcd(1) lacks --$flag"
    done < <(grep -oP '(\] = \{|IGNORED\(|REFUSED\(|DISCOVERY\()"\K[a-z0-9-]+' "$REPO/lib/node/etcd/flag_table.c")
}

refused() { # MESSAGE FLAG…
    start_member m1 "${@:2}"
    run -2 wait_exit m1
    grep -qF -- "$1" "$(log_of m1)" || fail "the log lacks '$1'"
}

@test "what would be less secure than asked for is refused by name, and the rest is logged" {
    refused 'not defined: --nonsense' --nonsense
    ETCD_PROXY=on refused '--proxy is not supported'
    RAFTKV_OPEN_STATUS=maybe refused 'neither on nor off'
    ETCD_NAME=other refused 'ETCD_NAME conflicts'
    CLIENT_SCHEME=https refused '--key-file peer.key: the key does not belong' "${for_clients[@]}" --key-file=peer.key
    echo "client-transport-security: {allowed-cn: ['']}" >etcd.yaml
    refused 'must not be empty or contain a comma' --config-file=etcd.yaml
    start_member m1 --unsafe-no-fsync --log-outputs=stderr,own.log --enable-grpc-gateway=false
    wait_healthy m1
    etcd_ctl put a b
    status_is 404 - "$(url_of m1)/v3/kv/range" "${key[@]}"
    status_is 404 - "$(url_of m1)/kv/a" -A raftkv/1
    wait_until "$E2E_WAIT_SECONDS" grep -q -- '--unsafe-no-fsync is ignored' own.log
    jq -se 'any(.what == "this is RaftKV in place of etcd")' own.log
    grep -q -- '--unsafe-no-fsync is ignored' "$(log_of m1)"
    stop_node m1
}

@test "each port serves only its own callers" {
    local metrics json
    free_port metrics
    free_port json
    start_member m1 --listen-metrics-urls="http://localhost:$metrics" --host-whitelist=127.0.0.1
    wait_healthy m1
    status_is 200 - "$(peer_url_of m1)/raft/hello"
    status_is 403 - "$(peer_url_of m1)/status"
    status_is 403 - "$(url_of m1)/raft/hello"
    status_is 403 - "$(url_of m1)/status" -H 'RaftKV-Forwarded: 0000000000000001'
    status_is 403 - "$(url_of m1)/version" -H 'Host: a.example'
    status_is 200 - "http://127.0.0.1:$metrics/metrics" -H 'Host: a.example'
    status_is 404 - "http://127.0.0.1:$metrics/status" -A raftkv/0
    status_is 404 - "http://127.0.0.1:$metrics/v3/kv/range" "${key[@]}"
    stop_node m1
    restart_node m1 --host-whitelist='*' --listen-client-http-urls="http://127.0.0.1:$json"
    etcd_ctl put a b
    status_is 404 - "$(url_of m1)/health"
    status_is 200 - "http://127.0.0.1:$json/health" -H 'Host: a.example'
    status_is 200 - "http://127.0.0.1:$json/v3/kv/range" "${key[@]}"
    status_is 404 - "$(url_of m1)/v3/kv/range" "${key[@]}"
    assert_equal "$(ctl get a)" b
}

@test "clients and peers have separate authorities" {
    secure clients alice
    start_members 2 "${for_clients[@]}" "${for_peers[@]}" --tls-max-version=TLS1.2 \
        --cipher-suites=TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384
    status_is 200 alice "$(client_url_of m1)/v3/kv/range" "${key[@]}"
    "$RAFTKV_BIN/raftkv-ctl" --endpoints "$(client_url_of m1)" --tls-ca clients.crt --tls-cert alice.crt --tls-key alice.key backup copy
    status_is 401 - "$(client_url_of m1)/health"
    status_is 401 peer "$(client_url_of m1)/v3/kv/range" "${key[@]}"
    status_is 401 peer "$(client_url_of m1)/status"
    status_is 400 - "$(url_of m1)/status"
    status_is 000 alice "$(client_url_of m1)/health" --tlsv1.3
    status_is 000 alice "$(client_url_of m1)/health" --ciphers ECDHE-ECDSA-AES128-GCM-SHA256
    status_is 200 peer "$(peer_url_of m1)/raft/hello"
    status_is 403 peer "$(peer_url_of m1)/status"
    status_is 401 server "$(peer_url_of m1)/raft/hello"
    status_is 401 - "$(peer_url_of m1)/raft/hello"
    status_is 403 far "$(peer_url_of m1)/raft/hello"
    stop_node m1
    restart_node m1 --peer-skip-client-san-verification
    wait_healthy m1
    status_is 200 far "$(peer_url_of m1)/raft/hello"
    stop_node m1
    restart_node m1 --peer-cert-allowed-cn=other,peer --client-cert-allowed-hostname=localhost
    secure clients server
    wait_healthy m1
    status_is 403 far "$(peer_url_of m1)/raft/hello"
    status_is 403 alice "$(client_url_of m1)/health"
}

@test "with one authority, a client is no member, and a member is only the user of its common name" {
    secure peers apiserver
    start_member m1 --cert-file=peer.crt --key-file=peer.key --trusted-ca-file=peers.crt --client-cert-auth "${for_peers[@]}"
    wait_healthy m1
    status_is 403 apiserver "$(peer_url_of m1)/raft/hello"
    local ask=(etcd_ctl_with "$(client_url_of m1)" --cacert peers.crt --cert apiserver.crt --key apiserver.key)
    "${ask[@]}" user add root:secret
    "${ask[@]}" user add apiserver:secret
    "${ask[@]}" user grant-role apiserver root
    "${ask[@]}" auth enable
    "${ask[@]}" put a b
    status_is 200 apiserver "$(client_url_of m1)/kv/a"
    status_is 400 apiserver "$(client_url_of m1)/v3/kv/range" "${key[@]}"
    status_is 401 peer "$(client_url_of m1)/kv/a"
    etcd_ctl_with "$(client_url_of m1)" --cacert peers.crt --cert peer.crt --key peer.key endpoint health
    status_is 400 peer "$(client_url_of m1)/v3/maintenance/status" -d '{}'
    status_is 401 peer "$(client_url_of m1)/node"
    status_is 403 peer "$(client_url_of m1)/kv/a" -H 'RaftKV-Forwarded: 0000000000000001' -H 'RaftKV-User: 1:0'
    stop_node m1
    restart_node m1 --client-cert-auth=false
    wait_healthy m1
    status_is 401 apiserver "$(client_url_of m1)/kv/a"
}

login() { member_get "$1" /v3/auth/authenticate -d "{\"name\": \"$2\", \"password\": \"$3\"}" | field .token; }

@test "with --auth-token=jwt a login is valid on all members, and use does not extend it" {
    local token
    echo secret >"$BATS_TEST_TMPDIR/key"
    start_members 2 --bcrypt-cost=4 --auth-token="jwt,priv-key=$BATS_TEST_TMPDIR/key,sign-method=HS256,ttl=3s"
    etcd_ctl user add root:secret
    etcd_ctl auth enable
    token=$(login m1 root secret)
    status_is 200 - "$(url_of m2)/v3/kv/range" "${key[@]}" -H "Authorization: $token"
    wait_until "$E2E_WAIT_SECONDS" status_is 401 - "$(url_of m2)/v3/kv/range" "${key[@]}" -H "Authorization: $token"
    status_is 401 - "$(url_of m1)/v3/kv/range" "${key[@]}" -H "Authorization: $token"
}

@test "authentication works without TLS, with bcrypt and with logins that last while they are used" {
    local token idle until
    start_members 2 --bcrypt-cost=4 --auth-token-ttl=2
    etcd_ctl user add root:secret
    etcd_ctl auth enable
    etcd_ctl_at m1 --user root:secret put a b
    etcd_ctl_at m2 --user root:secret put a c
    wait_until "$E2E_WAIT_SECONDS" grep -q 'not secured' "$(log_of m1)"
    grep -rqaF "\$2a\$04\$" "$(data_dir_of m1)"
    member_get m1 /metrics >/dev/null
    run -1 etcd_ctl --user root:secret user add "long:$(printf '%073d' 0)"
    assert_output --partial 'at most 72 bytes'
    /usr/bin/python3 -B - "$(etcd_address_of m1)" "$(login m1 root secret)" <<'END'
import base64, grpc, sys
hashed = base64.b64encode(b"$2a$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW")
change = grpc.insecure_channel(sys.argv[1]).unary_unary("/etcdserverpb.Auth/UserChangePassword")
change(b"\x0a\x04root\x1a" + bytes([len(hashed)]) + hashed, metadata=[("token", sys.argv[2])], timeout=30)
END
    idle=$(login m1 root 'U*U') token=$(login m1 root 'U*U') until=$((SECONDS + 4))
    while [ $SECONDS -lt $until ]; do
        status_is 200 - "$(url_of m1)/v3/kv/range" "${key[@]}" -H "Authorization: $token"
    done
    status_is 401 - "$(url_of m1)/v3/kv/range" "${key[@]}" -H "Authorization: $idle"
}

@test "raftkv-ctl and the console work through the client URLs" {
    start_members 3
    etcd_ctl put a b
    etcd_ctl member list # this waits until the members know each other's client URLs
    run -0 "$RAFTKV_BIN/raftkv-ctl" --endpoints "$(url_of m1)" doctor
    assert_equal "$(member_get m2 /status | jq -r '[.members[].url] | sort | join(",")')" "$(endpoints | tr , '\n' | sort | paste -sd,)"
    etcd_ctl user add root:secret
    etcd_ctl auth enable
    RAFTKV_PASSWORD=secret "$RAFTKV_BIN/raftkv-ctl" --endpoints "$(url_of m2)" --user root backup copy
    member_get m1 / | grep -i '<!doctype html'
    sees_all() { [ "$(member_get m1 /debug/cluster -u root:secret | jq '[.members[] | select(.view)] | length')" = 3 ]; }
    wait_until "$E2E_WAIT_SECONDS" sees_all
    status_is 401 - "$(url_of m1)/debug/cluster"
    RAFTKV_PASSWORD=secret run -4 "$RAFTKV_BIN/raftkv-ctl" --endpoints "$(url_of m1)" --user root -o json doctor
    assert_equal "$(member_get m1 /debug/doctor -u root:secret)" "$output"
    status_is 401 - "$(url_of m1)/debug/doctor"
}

@test "clients wait for the first leader, and the health checks say what is missing" {
    local cluster writer
    cluster=$(initial_cluster m1 m2)
    start_member m1 --initial-cluster="$cluster"
    wait_until "$E2E_WAIT_SECONDS" member_get m1 /livez
    etcd_ctl_at m1 put a b 3>&- &
    writer=$!
    status_is 503 - "$(url_of m1)/health"
    assert_equal "$(field .reason body)" 'RAFT NO LEADER'
    status_is 200 - "$(url_of m1)/health?serializable=true"
    status_is 503 - "$(url_of m1)/readyz/linearizable_read"
    status_is 200 - "$(url_of m1)/readyz?exclude=non_learner&exclude=linearizable_read&verbose"
    assert_equal "$(<body)" $'[+]data_corruption ok\n[+]serializable_read ok\nok'
    start_member m2 --initial-cluster="$cluster"
    wait "$writer"
    assert_equal "$(member_metric m1 grpc_server_handled_total 'grpc_method="Put"' 'grpc_code="OK"')" 1
    assert_equal "$(member_metric m1 etcd_server_proposals_pending)" 0
    assert_equal "$(member_metric m1 etcd_server_has_leader)" 1
    member_get m1 /metrics | awk -f "$REPO/tests/e2e/metrics.awk"
}

is_unhealthy() { ! is_healthy "$1"; }

@test "an alarm fails /health unless it is excluded, but not /readyz" {
    start_member m1 --quota-backend-bytes=1
    wait_until "$E2E_WAIT_SECONDS" member_get m1 /readyz
    member_get m1 /v3/kv/put -d '{"key": "YQ=="}'
    wait_until "$E2E_WAIT_SECONDS" is_unhealthy m1
    status_is 503 - "$(url_of m1)/health"
    assert_equal "$(field .reason body)" 'ALARM NOSPACE'
    status_is 200 - "$(url_of m1)/health?exclude=NOSPACE"
    status_is 200 - "$(url_of m1)/readyz"
    assert_equal "$(member_metric m1 etcd_server_quota_backend_bytes)" 1
}

@test "the limits and the interval of progress notifications follow their flags" {
    start_members 2 --max-request-bytes=10000000 --max-txn-ops=2 --watch-progress-notify-interval=100ms \
        --election-timeout=$((E2E_WAIT_SECONDS * 1000 / 3))
    printf '{"key":"YQ==","value":"%s"}' "$(head -c 9999000 /dev/zero | base64 -w0)" >large
    status_is 200 - "$(url_of m1)/v3/kv/put" -d @large -H "Grpc-Timeout: ${E2E_WAIT_SECONDS}S"
    status_is 200 - "$(url_of m2)/v3/kv/put" -d @large -H "Grpc-Timeout: ${E2E_WAIT_SECONDS}S"
    assert_equal "$(member_get m1 /v3/kv/range "${key[@]}" | jq '.kvs[0].value | length')" 13332000
    run -1 etcd_ctl txn <<<$'\nget a\nget b\nget c\n\n\n'
    assert_output --partial 'too many operations'
    assert_equal "$(member_get m1 /v3/watch -N -m 8 -d '{"create_request":{"key":"Yg==","progress_notify":true}}' 2>/dev/null | head -n 4 | wc -l)" 4
}
