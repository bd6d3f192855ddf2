# Users and roles on the gRPC port and on etcd's. The clients are etcdctl, curl, and those in auth_rpc.py.
# The tests share a cluster and call its follower, unless they call own_node.
# shellcheck disable=SC2030,SC2031,SC2034,SC2154 # bats' subshells; shared with auth.bash
load helper
load etcd
load auth

setup_file() {
    export E2E_DIR=$BATS_FILE_TMPDIR
    protoc --python_out="$BATS_FILE_TMPDIR" -I "$REPO/lib/api_grpc" raftkv.proto
    # A follower judges a refused call again later, so the sanitizers show whether the request outlives its handler.
    NODE_PROGRAM=$RAFTKV_TEST_BIN/raftkv-node start_secure_cluster 2
    find_secure_roles
    enable_auth
}

teardown() {
    [ -z "${client:-}" ] || kill "$client" 2>/dev/null || true
    end_test
}

own_node() { # FLAG…
    unset E2E_DIR
    start_secure_cluster 1 "$@"
    LEADER=node1 FOLLOWER=node1
}

clients() { # SCENE
    PYTHONPATH=$BATS_FILE_TMPDIR /usr/bin/python3 -B "$REPO/tests/e2e/auth_rpc.py" "$1" "$CERTS" \
        "$(grpc_address_of "$FOLLOWER")" "$(etcd_address_of "$FOLLOWER")" "$ADMIN_TOKEN"
}

nobody() { etcd_ctl_at "$FOLLOWER" --cacert "$CERTS/ca.crt" "$@"; }
root() { nobody --user root:secret "$@"; }
eve() { nobody --user eve:eve-password "$@"; }

refused() { # TEXT COMMAND…
    run "${@:2}"
    assert_failure
    assert_output --partial "$1"
}

@test "gRPC takes tokens and passwords, and a watch ends with its right" {
    clients credentials
}

@test "reflection needs no credentials" {
    clients reflection
}

@test "AuthService reads and changes users, roles and tokens" {
    clients management
}

@test "an etcd watch is refused or cancelled alone, and the end of a token ends its stream" {
    clients watches
}

@test "etcd's leases, locks, elections and reports need rights" {
    clients services
}

# bats test_tags=long
@test "etcd's Auth service answers as a real etcd does" {
    own_node
    /usr/bin/python3 -B "$REPO/tests/etcd/auth_calls.py" \
        "$(etcd_address_of node1)" "$CERTS/ca.crt" 3>&- 4>&-
}

@test "etcdctl enables authentication, manages users and roles, and disables it" {
    own_node
    refused 'root user does not exist' nobody auth enable
    nobody user add root:secret
    root put k v # a password does no harm before it is needed
    nobody auth enable
    refused 'user name is empty' nobody get k
    refused 'authentication failed' nobody --user root:wrong get k
    root user add eve:first
    root user passwd eve --interactive=false <<<eve-password
    root user add keyless --no-password
    root role add admin
    root role grant-permission admin read --prefix ''
    root user grant-role eve admin
    run eve user get eve --detail
    assert_line --partial '<open ended>'
    run eve get k
    assert_output $'k\nv'
    refused 'permission denied' eve put k w
    refused 'permission denied' eve user list

    # The other protocols know the same users, and exchange the names of the two roles.
    as root:secret GET node1 /users
    assert_equal "$(jq -c '[.users[] | [.name, .roles, .password]]' <<<"$http_body")" \
        '[["eve",["root"],true],["keyless",[],false],["root",["admin"],true]]'
    run root role list
    assert_output $'admin\nmonitor\nroot'

    root role revoke-permission admin --prefix ''
    refused 'permission denied' eve get k
    root user revoke-role eve admin
    root role delete admin
    root user delete keyless
    run root user list
    assert_output $'eve\nroot'
    root auth disable
    nobody put k w
}

@test "etcdctl locks and watches as a user with a prefix, and its watch outlasts its token" {
    local events=$BATS_TEST_TMPDIR/events revision
    with_password=1 make_user eve readwrite:eve/
    run eve lock eve/lock echo held
    assert_output held
    refused 'permission denied' eve lock other echo held
    refused 'permission denied' eve watch --prefix ev
    revision=$(eve -w json put eve/a 1 | field .header.revision)
    ETCDCTL_API=3 etcdctl --endpoints "$(etcd_address_of "$FOLLOWER")" --cacert "$CERTS/ca.crt" \
        --user eve:eve-password watch --prefix eve/ --rev "$revision" >"$events" 3>&- 4>&- &
    client=$!
    wait_until "$E2E_WAIT_SECONDS" grep -q eve/a "$events"
    manage POST /users/eve/password '{"password":"eve-password"}'
    eve put eve/b 2
    wait_until "$E2E_WAIT_SECONDS" grep -qx 2 "$events"
    assert_equal "$(xargs <"$events")" 'PUT eve/a 1 PUT eve/b 2'
}

gateway_status() { # CURL_ARGUMENT…
    curl -sS --cacert "$CERTS/ca.crt" "https://$(etcd_address_of "$FOLLOWER")/v3/kv/range" -d '{"key":"Zw=="}' \
        -o /dev/null -w '%{http_code}' "$@"
}

@test "the gateway takes Basic, refuses repeated credentials, and leaves the probes open" {
    local token
    token=$(with_password=1 make_user gil read:g)
    assert_equal "$(gateway_status)" 400
    assert_equal "$(gateway_status --user gil:gil-password)" 200
    assert_equal "$(gateway_status -H "Grpc-Metadata-Token: $token")" 200
    assert_equal "$(gateway_status -H "Authorization: $token" -H "Authorization: $token")" 401
    curl -fsS --fail-early --cacert "$CERTS/ca.crt" "https://$(etcd_address_of "$FOLLOWER")"/{version,health,livez,readyz}
}

@test "a certificate names its user on both ports and in the gateway" {
    local files=(--cert "$CERTS/gil.crt" --key "$CERTS/gil.key")
    own_node --tls-client-ca "$CERTS/ca.crt"
    client_certificate gil
    enable_auth
    refused 'permission denied' nobody "${files[@]}" get g
    make_user gil read:g
    nobody "${files[@]}" get g
    refused 'permission denied' nobody "${files[@]}" put g v
    assert_equal "$(gateway_status "${files[@]}")" 200
    clients common_name
}
