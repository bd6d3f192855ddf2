# The limits on passwords, and the TLS that authentication requires. Clients choose among the loopback
# addresses in order to come from different hosts.
# shellcheck disable=SC2030,SC2031,SC2154
load helper
load etcd
load auth

answers() { # STATUS WHO METHOD NODE PATH [ARGUMENT…]
    as "${@:2}" && [ "$http_status" = "$1" ]
}

expect() { answers "$@" || fail_with "${*:2}: expected $1, got $http_status $http_body"; }
says() { [[ $http_body == *"$1"* ]] || fail_with "expected '$1' in: $http_body"; }
logs() { wait_until "$E2E_WAIT_SECONDS" grep -qF -e "$2" "$(log_of "$1")"; }

# Restarts a node without an option that takes no value.
restart_without() { # NAME OPTION
    stop_node "$1"
    find_dir "$1"
    sed -zi "/^$2\$/d" "$dir/command"
    restart_node "$1"
}

# Prints the options of curl for one request for each line "HOST USER:PASSWORD".
attempts() { # NODE
    awk -v url="$(secure_url_of "$1")/auth" -v ca="$CERTS/ca.crt" '
        NR > 1 { print "next" }
        { printf "url=%s\ncacert=\"%s\"\ninterface=%s\nuser=\"%s\"\n", url, ca, $1, $2
          print "output=/dev/null\nmax-time=60\nwrite-out=\"%{http_code}\\\\n\"" }'
}

# Makes these attempts in turn, and prints their statuses on one line.
try() { attempts node1 | curl -sS --config - | xargs; }

guesses() { seq "$3" | sed "s/.*/$1 $2:guess-$RANDOM-&/"; } # HOST USER COUNT

# Makes seven guesses at once, because on a busy machine the allowance recovers while a password is hashed.
exhausts_allowance() { # HOST USER SECONDS_TO_WAIT
    [[ $(guesses "$1" "$2" 7 | attempts node1 | sed "s/^max-time=.*/max-time=$3/" |
        curl -s --parallel --parallel-immediate --config - 2>/dev/null) == *429* ]]
}

blocks_the_right_password() { # HOST USER
    exhausts_allowance "$@" 2 && [ "$(echo "$1 $2:$2-password" | try)" = 429 ]
}

@test "guessing is limited alike for users and unknown names, and locks out nobody else" {
    local name token
    start_secure_cluster 1
    enable_auth
    token=$(with_password=1 make_user alice)
    with_password=1 make_user bob
    assert_equal "$(printf '127.0.0.%s\n' {2,3}' alice:alice-password' '2 bob:bob-password' | try)" '200 200 200'

    assert_regex "$(seq 12 | sed 's/.*/127.0.0.2 alice:outdated/' | try)" '^(401 ){11}401$'
    for name in alice nobody; do
        assert_equal "$(guesses 127.0.0.3 $name 5 | try)" '401 401 401 401 401'
        exhausts_allowance 127.0.0.3 $name 60
    done
    wait_until "$E2E_WAIT_SECONDS" blocks_the_right_password 127.0.0.3 alice
    expect 200 alice:alice-password GET node1 /auth --interface 127.0.0.2
    expect 200 bob:bob-password GET node1 /auth --interface 127.0.0.3
    expect 200 "$token" GET node1 /auth --interface 127.0.0.3
    wait_until "$E2E_WAIT_SECONDS" answers 200 alice:alice-password GET node1 /auth --interface 127.0.0.3
    run ! grep -E "guess-|-password|outdated|$token" "$(log_of node1)"
}

term_of() { as @node GET "$1" /node && field .term <<<"$http_body"; }

# bats test_tags=long
@test "a flood of logins causes no election, delays no token, and does not hold up a stop" {
    local term flood token task
    start_secure_cluster 3
    find_secure_roles
    enable_auth
    token=$(with_password=1 make_user alice readwrite:k)
    term=$(term_of "$LEADER")
    seq 0 299 | awk '{ printf "127.0.%d.%d user%d:x\n", 1 + $1 / 250, 1 + $1 % 250, $1 }' |
        attempts "$LEADER" >"$BATS_TEST_TMPDIR/flood"
    curl -s --parallel --parallel-immediate --parallel-max 100 --config "$BATS_TEST_TMPDIR/flood" \
        >"$BATS_TEST_TMPDIR/statuses" 3>&- &
    flood=$!
    while kill -0 $flood 2>/dev/null; do
        expect 200 "$token" GET "$LEADER" /auth
        as "$token" PUT "$FOLLOWER" /kv/k --data-binary v
        assert_regex "$http_status" '^20[01]$'
    done
    wait $flood
    assert_equal "$(sort -u "$BATS_TEST_TMPDIR/statuses" | xargs)" '401 429'
    assert_equal "$(term_of "$LEADER")" "$term"
    task=$(grep -lx passwords /proc/"$(pid_of "$LEADER")"/task/*/comm)
    [ "$(cut -d' ' -f19 "${task%comm}stat")" -gt "$(nice)" ]

    sed -i 's/:x"/:y"/' "$BATS_TEST_TMPDIR/flood"
    stdbuf -oL curl -s --parallel --parallel-immediate --parallel-max 100 --config "$BATS_TEST_TMPDIR/flood" \
        >"$BATS_TEST_TMPDIR/more" 3>&- &
    flood=$!
    wait_until "$E2E_WAIT_SECONDS" grep -q 429 "$BATS_TEST_TMPDIR/more"
    stop_node "$LEADER"
    wait $flood || true
}

refused_by_plain_node() { # NODE TEXT
    post "$1" /auth/enable '{}'
    assert_equal "$http_status" 409
    says "$2"
}

@test "enabling is refused without TLS, without an authority, and in transition" {
    start_node plain
    start_secure_node moving --tls-transition
    start_node alone --tls-cert "$CERTS/node.crt" --tls-key "$CERTS/node.key"
    wait_ready plain moving
    secure_ready alone
    refused_by_plain_node plain 'plain runs without TLS'
    refused_by_plain_node moving 'moving runs with --tls-transition'
    expect 409 - POST alone /auth/enable '{}'
    says 'alone runs without --tls-ca'
}

enabling_says() { answers 409 @node POST node1 /auth/enable '{}' && [[ $http_body == *"$1"* ]]; }

@test "enabling asks every member, and afterwards a node with too little TLS is not added" {
    start_secure_cluster 3
    stop_node node3
    wait_until "$E2E_WAIT_SECONDS" enabling_says 'node3 does not answer'
    restart_node node3 --tls-transition --advertise "$(secure_url_of node3)"
    wait_until "$E2E_WAIT_SECONDS" enabling_says 'node3 runs with --tls-transition'
    restart_without node3 --tls-transition
    secure_ready node1 node2 node3
    find_secure_roles
    enable_auth "$FOLLOWER"
    expect 409 "$ADMIN_TOKEN" POST "$FOLLOWER" /auth/enable '{}'
    says 'already enabled'

    prepare_node node4
    start_secure_node node4 --waiting --tls-transition --advertise "$(secure_url_of node4)"
    wait_until "$E2E_WAIT_SECONDS" answers 200 - GET node4 /livez
    expect 409 "$ADMIN_TOKEN" POST "$FOLLOWER" /members "{\"name\":\"node4\",\"url\":\"$(secure_url_of node4)\"}"
    says 'runs with --tls-transition; authentication is enabled'
}

# The node is reached without TLS.
serves_tokens_but_no_members() { # NODE FLAW
    wait_ready "$1"
    http GET "$1" /kv/k -H "Authorization: Bearer $ADMIN_TOKEN"
    says '"value":"v"'
    http GET "$1" /kv/k
    assert_equal "$http_status" 401
    http GET "$1" /raft/hello
    assert_equal "$http_status" 403
    http PUT "$1" /kv/k -H 'RaftKV-Forwarded: 0000000000000001' -H 'RaftKV-User: 1:0' --data-binary w
    assert_equal "$http_status" 403
    says "only over TLS and with a member's certificate"
    http GET "$1" '/readyz?verbose'
    says "[!]tls authentication is enabled, but this node $2"
    logs "$1" "authentication is enabled, but this node $2"
}

@test "with authentication but too little TLS, a node serves tokens, believes no member, and says so" {
    start_secure_cluster 1
    enable_auth
    manage PUT /kv/k --data-binary v
    secure_ctl - --tls-cert "$CERTS/node.crt" --tls-key "$CERTS/node.key" backup "$BATS_TEST_TMPDIR/backup.db"
    stop_node node1
    restart_node node1 --tls-transition --advertise "$(secure_url_of node1)"
    serves_tokens_but_no_members node1 'runs with --tls-transition'
    expect 200 @node GET node1 /raft/hello

    prepare_node copy
    "$RAFTKV_BIN/raftkv-node" restore --data-dir "$(data_dir_of copy)" "$BATS_TEST_TMPDIR/backup.db"
    start_node copy
    serves_tokens_but_no_members copy 'runs without TLS'
}

certificate_with_subject() { # FILE SUBJECT
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj "$2" -CA "$CERTS/ca.crt" \
        -CAkey "$CERTS/ca.key" -addext basicConstraints=CA:FALSE -addext extendedKeyUsage=clientAuth \
        -keyout "$CERTS/$1.key" -out "$CERTS/$1.crt" 2>/dev/null
}

@test "a client's certificate names one user and is never a member's, and a header takes precedence" {
    local name token
    start_secure_cluster 1 --tls-client-ca "$CERTS/ca.crt" --tls-member-names localhost --tls-member-names 127.0.0.1
    enable_auth
    token=$(make_user alice)
    for name in localhost 127.0.0.1; do
        client_certificate $name
        expect 401 @$name GET node1 /auth
        make_user $name
        expect 200 @$name GET node1 /auth
        assert_equal "$(jq -r '"\(.user) \(.member)"' <<<"$http_body")" "$name false"
        expect 403 @$name GET node1 /users
        expect 403 @$name GET node1 /raft/hello
    done
    certificate_with_subject one /O=example/CN=alice
    certificate_with_subject two /CN=alice/CN=admin
    certificate_with_subject none /O=admin
    expect 200 @one GET node1 /auth
    expect 401 @two GET node1 /auth
    expect 401 @none GET node1 /auth
    expect 403 @node GET node1 /users -H "Authorization: Bearer $token"
    expect 401 @node GET node1 /users -H 'Authorization: Bearer wrong'
}

@test "a watch that began before its node knew the user ends with an error that may be retried" {
    local watcher out=$BATS_TEST_TMPDIR/watch
    start_secure_node alone
    secure_ready alone
    curl -sN --max-time 60 --cacert "$CERTS/ca.crt" --user ann:secret -H 'Accept: application/x-ndjson' \
        "$(secure_url_of alone)/watch?prefix=a/" >"$out" 3>&- &
    watcher=$!
    wait_until "$E2E_WAIT_SECONDS" test -s "$out"
    expect 201 - POST alone /users '{"name":"ann","password":"secret"}'
    enable_auth alone
    wait "$watcher"
    jq -es '.[-1].error | .code == "no_leader" and .retryable' "$out"
}
