# Users, roles and tokens over HTTP. The tests share one cluster, in which alice may use a/, bob may use b/ and
# read a/, wendy may only write a/, monty has the role monitor, and nobody has no role.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154
load helper
load api
load etcd
load auth

setup_file() {
    export E2E_DIR=$BATS_FILE_TMPDIR ALICE BOB WENDY MONTY NOBODY
    start_secure_cluster 3 --enable-faults --trailing-entries 10
    export CURL_CA_BUNDLE=$CERTS/ca.crt
    find_secure_roles
    enable_auth "$FOLLOWER"
    ALICE=$(with_password=1 make_user alice readwrite:a/)
    BOB=$(make_user bob readwrite:b/ read:a/)
    WENDY=$(make_user wendy write:a/)
    MONTY=$(make_user monty monitor)
    NOBODY=$(make_user nobody)
    manage PUT /kv/a/1 -d first
    manage PUT /kv/b/hidden -d classified
}

# Sends the lines STATUS|METHOD|PATH|BODY|HEADER… of stdin, over one connection to each node. STATUS is a pattern.
statuses() { # TOKEN|- NODE…
    local lines node wrong header=
    lines=$(cat)
    [ "$1" = - ] || header="Authorization: Bearer $1"
    for node in "${@:2}"; do
        awk -F'|' -v OFS='\t' -v header="$header" '{
            line = $2 OFS $3 OFS $4 ($2 == "POST" ? OFS "Content-Type: application/json" : "")
            for (i = 5; i <= NF; i++)
                line = line OFS $i
            print line (header ? OFS header : "")
        }' <<<"$lines" | requests "$(secure_url_of "$node")"
        wrong=$(jq -cs --arg lines "$lines" '($lines | split("\n") | map(split("|"))) as $lines
            | range($lines | length) as $i | .[$i]
            | select(((.status | tostring | test("^\($lines[$i][0])$")) | not)
                or ((.status == 401 or .status == 403) and (
                    .body.error.outcome != (if $lines[$i][1] == "GET" then null else "not_applied" end)
                    or (.body.error | keys - ["code", "message", "outcome", "retryable"]) != []
                    or (.body | tostring | test("hidden|classified")))))' "$answers")
        [ -z "$wrong" ] || fail_with "on $node: $wrong" || return
    done
}

on_both() { statuses "$1" "$LEADER" "$FOLLOWER"; }
all_get() { sed "s/^/$1|/" | statuses "${@:2}"; } # STATUS TOKEN|- NODE…

monitor_routes() {
    printf 'GET|%s\n' /status /members /node /mirror /health /metrics /members/node{1,2}/node /debug/doctor /writers /archives
}

admin_routes() {
    printf 'GET|%s\n' /debug/{raft,log,trace,cluster,cluster/trace,members/node1/kv} /faults /users /users/admin \
        /roles /roles/admin /tokens '/tokens?user=admin' {,/members/node1,/members/node2}'/backup?index=1'
    printf 'DELETE|%s\n' /members/node3 /faults /faults/1 /users/admin /users/admin/roles/admin /roles/bob \
        {,/members/node1,/members/node2}'/backup?index=1' /debug/members/node1/{faults,'debug/kv?key=a/1'}
    printf 'PUT|%s\n' /users/alice/roles/admin '/debug/members/node1/debug/kv?key=a/1'
    printf 'POST|%s|{}\n' /leader /upgrade /mirror/{switch,promote} /members/node3/promote /auth/{enable,disable} /debug/members/node1/{batch,faults}
    cat <<'END'
POST|/members|{"name":"node4","url":"https://127.0.0.1:1"}
POST|/members/node3/replace|{"name":"node4","url":"https://127.0.0.1:1"}
POST|/leader/prefer|{"zone":null}
POST|/mirror/follow|{"cluster":"5f0c1d7e9a3b48c2a6e1f4b7d8092c3e","urls":["https://127.0.0.1:1"]}
POST|/mirror/offer|{"cluster":"5f0c1d7e9a3b48c2a6e1f4b7d8092c3e","urls":["https://127.0.0.1:1"]}
DELETE|/mirror
POST|/moves|{"role":"source","partner":"5f0c1d7e9a3b48c2a6e1f4b7d8092c3e","urls":["https://127.0.0.1:1"],"start":"m"}
DELETE|/moves/1
POST|/shards/retire|{}
POST|/shards/disable|{}
GET|/debug/shards/5f0c1d7e9a3b48c2a6e1f4b7d8092c3e/shards
GET|/debug/shards/5f0c1d7e9a3b48c2a6e1f4b7d8092c3e/debug/cluster
GET|/mirror/lost
POST|/faults|{"kind":"isolate"}
POST|/users|{"name":"eve"}
POST|/users/admin/password|{"password":"mine"}
POST|/roles|{"name":"eve"}
POST|/roles/alice/grant|{"access":"read","prefix":""}
POST|/roles/bob/revoke|{"access":"read","prefix":"a/"}
POST|/tokens|{"user":"admin"}
END
}

key_routes() {
    cat <<'END'
GET|/kv/b/hidden
GET|/kv/b/absent
GET|/kv/b/hidden?raw&consistency=stale
GET|/kv/b/hidden?at=now
GET|/kv/b/hidden?at=1
GET|/kv/b/hidden||If-None-Match: *
GET|/kv/%62/hidden
PUT|/kv/b/hidden|x
PUT|/kv/b/hidden|x|If-Match: "1"
PUT|/kv/b/hidden?ttl=1m|x
PUT|/kv/b/hidden?ttl=1m&wait=1m|x|If-None-Match: *
PUT|/kv/a/1|x|RaftKV-If: b/hidden=1
PUT|/debug/kv?key=b/hidden|x
POST|/kv/b/hidden?add=1
DELETE|/kv/b/hidden
DELETE|/kv/a/1||RaftKV-If: b/hidden=1
DELETE|/debug/kv?key=b/hidden
DELETE|/kv?prefix=a
DELETE|/kv?start=a/&end=a1
GET|/kv
GET|/kv?prefix=a
GET|/kv?start=a/
GET|/kv?end=a0&reverse
GET|/kv?prefix=b/&keys_only
GET|/kv?prefix=b/&count
GET|/kv?prefix=b/&digest
GET|/kv?prefix=b/&at=now
GET|/watch?key=b/hidden&wait=0s
GET|/watch?prefix=a&from=0&wait=0s
GET|/watch?start=a/&from=1&before&wait=0s
GET|/watch?prefix=b/&values=false&wait=0s||Accept: application/x-ndjson
POST|/batch|{"ops":[{"op":"put","key":"a/1","value":"x"},{"op":"delete","key":"b/hidden"}]}
POST|/batch|{"ops":[{"op":"put","key":"a/1","value":"x"}]}|RaftKV-If: b/hidden=1
POST|/txn|{"then":[{"op":"get","key":"b/hidden"}]}
POST|/txn|{"if":[{"key":"b/hidden","absent":true}],"then":[{"op":"put","key":"a/1","value":"x"}]}
POST|/txn|{"if":[{"key":"a/0","absent":true}],"then":[{"op":"get","key":"a/1"}],"else":[{"op":"get","key":"b/hidden"}]}
POST|/txn|{"then":[{"op":"put","key":"a/1","value":"x"},{"op":"add","key":"b/n","by":1}]}
END
}

@test "without a valid identity, only the page and the probes are served" {
    { monitor_routes && admin_routes && key_routes && printf 'GET|%s\n' /auth /leader /leases /leases/1; } |
        all_get 401 - "$LEADER" "$FOLLOWER"
    printf 'GET|%s\n' / /livez /readyz | all_get 200 - "$FOLLOWER"
    on_both - <<END
401|GET|/kv/a/1||Authorization: Bearer ${ALICE%_*}_${BOB: -43}
401|GET|/kv/a/1||Authorization: $ALICE
401|GET|/kv/a/1||Authorization: Bearer $ALICE|Authorization: Bearer $ALICE
200|GET|/kv/a/1||authorization: bearer $ALICE
END
    as - GET "$FOLLOWER" /kv/a/1
    refused 401 unauthenticated none
    assert_equal "$(http_header WWW-Authenticate)" Bearer
}

@test "each route needs its role" {
    { monitor_routes && admin_routes; } | all_get 403 "$ALICE" "$LEADER" "$FOLLOWER"
    { admin_routes && key_routes; } | all_get 403 "$MONTY" "$FOLLOWER"
    monitor_routes | all_get 200 "$MONTY" "$LEADER" "$FOLLOWER"
    printf 'GET|%s\n' /auth /leader /users/nobody '/tokens?user=nobody' | all_get 200 "$NOBODY" "$FOLLOWER"
    on_both "$ADMIN_TOKEN" <<'END'
200|GET|/debug/cluster
200|GET|/faults
200|PUT|/debug/members/node1/debug/kv?key=relayed|x
409|GET|/members/node1/backup?index=1
409|GET|/members/node2/backup?index=1
END
}

@test "each field that reads or writes a key needs the right to it" {
    key_routes | all_get 403 "$ALICE" "$LEADER" "$FOLLOWER"
    manage GET '/kv?limit=1'
    on_both "$ALICE" <<END
403|GET|/kv?cursor=$(the .next)
200|GET|/kv?prefix=a/
200|GET|/kv?start=a/&end=a0&count
200|GET|/watch?prefix=a/&from=0&before
200|PUT|/kv/a/2|x|RaftKV-If: a/0=0
200|POST|/batch|{"ops":[{"op":"put","key":"a/2","value":"x"}]}
200|DELETE|/kv?prefix=a/2
END
    on_both "$BOB" <<<$'200|GET|/kv/a/1\n403|PUT|/kv/a/1|x\n403|DELETE|/kv/a/1'
    on_both "$WENDY" <<'END'
200|PUT|/kv/a/w|1
403|GET|/kv/a/w
403|PUT|/kv/a/w|1|If-Match: "1"
403|PUT|/kv/a/w|1|If-None-Match: *
403|PUT|/kv/a/w|1|RaftKV-If: a/1=1
403|POST|/kv/a/w?add=0
403|GET|/watch?prefix=a/&wait=0s
END
    manage GET '/kv?end=c'
    holds '[.items[] | select(.key != "a/w") | .value] == ["first", "classified"]'
}

# bats test_tags=long
@test "a lease belongs to those who may use its keys" {
    local held empty
    as "$BOB" PUT "$FOLLOWER" '/kv/b/hidden-lock?ttl=1h' -d x
    held=$(the .lease)
    as "$BOB" POST "$FOLLOWER" /leases '{"ttl":"1h"}'
    empty=$(the .lease)
    for lease in "$held" "$empty"; do
        all_get 403 "$ALICE" "$LEADER" "$FOLLOWER" <<END
GET|/leases/$lease
POST|/leases/$lease/renew
DELETE|/leases/$lease
PUT|/kv/a/3?lease=$lease|x
PUT|/kv/a/3?lease=$lease&wait=1s|x|If-None-Match: *
POST|/txn|{"then":[{"op":"put","key":"a/3","value":"x","lease":"$lease"}]}
END
    done
    as "$ALICE" GET "$FOLLOWER" /leases
    holds '.leases == []'
    printf '%s\n' {GET,DELETE}"|/leases/"{"$held","$empty"} | all_get 200 "$BOB" "$FOLLOWER"
}

@test "only a member can name the user of a request, and it lends none of its own rights" {
    local forwarded=(-H 'RaftKV-Forwarded: 0000000000000001') user
    client_certificate alice
    as @node GET "$FOLLOWER" /auth
    holds '.user == null and .member and .roles == ["admin"]'
    for who in - @alice @node "$ADMIN_TOKEN"; do
        as "$who" GET "$LEADER" /users -H 'RaftKV-User: 1:0'
        refused 403 forbidden
    done
    as - GET "$LEADER" /users "${forwarded[@]}" -H 'RaftKV-User: 1:0'
    refused 401 unauthenticated
    as @alice GET "$LEADER" /users "${forwarded[@]}" -H 'RaftKV-User: 1:0'
    refused 403 forbidden
    as @node GET "$LEADER" /users "${forwarded[@]}" -H "Authorization: Bearer $ADMIN_TOKEN"
    refused 401 unauthenticated
    for user in 0:5 1 1: :1 1:0:0 -1:0; do
        as @node GET "$LEADER" /users "${forwarded[@]}" -H "RaftKV-User: $user"
        refused 400 bad_request
    done
    on_both "$ADMIN_TOKEN" <<<$'403|GET|/forward/clock\n401|GET|/raft/hello'
}

# bats test_tags=long
@test "users, roles and tokens are managed through a follower" {
    local rights='[{"access":"read","prefix":""},{"access":"write","key_base64":"Yf8="},
        {"access":"readwrite","start":"c","end":"e"},{"access":"read","start":"x"},{"access":"read","prefix":"y/"}]'
    statuses "$ADMIN_TOKEN" "$FOLLOWER" <<END
201|POST|/users|{"name":"roles/é x"}
409|POST|/users|{"name":"roles/é x"}
201|POST|/roles|{"name":"r/1"}
$(jq -r '.[] | "200|POST|/roles/r%2F1/grant|\(tojson)"' <<<"$rights")
200|PUT|/users/roles%2F%C3%A9%20x/roles/r%2F1
404|PUT|/users/absent/roles/r%2F1
404|GET|/roles/absent
404|GET|/tokens?user=absent
409|DELETE|/roles/admin
409|POST|/auth/enable|{}
400|GET|/users/a%00b
400|GET|/tokens?user=
400|POST|/users|{"name":"x","password":""}
400|POST|/users/alice/password|{}
400|POST|/tokens|{"user":"alice","ttl":"0s"}
400|POST|/roles/r%2F1/grant|{"access":"all","key":"a"}
400|POST|/roles/r%2F1/grant|{"access":"read"}
400|POST|/roles/r%2F1/grant|{"access":"read","key":"a","prefix":"a"}
400|POST|/roles/r%2F1/grant|{"access":"read","prefix":"a","end":"z"}
400|POST|/roles/r%2F1/grant|{"access":"read","start":"a","end":""}
400|POST|/roles/r%2F1/grant|{"access":"read","start":"","end":"\\u0000"}
END
    as "$ADMIN_TOKEN" POST "$FOLLOWER" /tokens '{"user":"roles/é x","ttl":"1h"}'
    replied 201
    assert_equal "$(http_header Cache-Control)" no-store
    local token id
    token=$(the .token) id=$(the .id)
    as "$token" GET "$LEADER" /auth
    holds '(.rights |= sort) == {enabled: true, user: "roles/é x", member: false, roles: ["r/1"], rights: ($rights | sort)}' \
        --argjson rights "$rights"
    as "$token" GET "$FOLLOWER" '/tokens?user=roles/%C3%A9+x'
    holds '.tokens | length == 1 and (.[0] | .id == $id and .expires - .created == 3600000 and .login == false)' --arg id "$id"
    statuses "$BOB" "$FOLLOWER" <<<"403|DELETE|/tokens/$id"
    statuses "$token" "$FOLLOWER" <<<"200|DELETE|/tokens/$id"$'\n401|GET|/auth'
    statuses "$ADMIN_TOKEN" "$FOLLOWER" <<'END'
200|POST|/roles/r%2F1/revoke|{"access":"read","start":"x"}
404|POST|/roles/r%2F1/revoke|{"access":"read","start":"x"}
200|DELETE|/users/roles%2F%C3%A9%20x/roles/r%2F1
200|DELETE|/roles/r%2F1
200|DELETE|/users/roles%2F%C3%A9%20x
404|GET|/users/roles%2F%C3%A9%20x
END
}

@test "a password gives a login, and no reply or log has a secret" {
    as - POST "$FOLLOWER" /auth/login '{"user":"alice","password":"alice-password"}'
    holds '.ttl_ms == 86400000 and (.id as $id | .token | startswith("rkv_\($id)_"))'
    local login name
    login=$(the .token)
    as alice:alice-password POST "$LEADER" /auth/login '{}'
    replied 200
    as alice:alice-password GET "$FOLLOWER" '/watch?prefix=a/&from=0'
    holds '.events[0].key == "a/1"'
    statuses "$login" "$FOLLOWER" <<<$'200|GET|/kv/a/1\n400|POST|/auth/login|{}'
    statuses "$ADMIN_TOKEN" "$FOLLOWER" <<END
401|POST|/auth/login|{"user":"alice","password":"hunter2"}
400|POST|/auth/login|{"user":"alice","password":hunter2}
400|POST|/auth/login|{"user":"alice","password":"hunter2
400|POST|/users|{"name":"x","hunter2":"password"}
400|DELETE|/tokens/$ALICE
200|GET|/users
200|GET|/tokens
200|GET|/debug/raft
200|GET|/debug/log
200|POST|/users/alice/password|{"password":null}
END
    field .body "$answers" >"$BATS_TEST_TMPDIR/seen"
    for name in $(all_nodes); do
        run -1 grep -F -e hunter -e argon2 -e alice-password -e "${ALICE: -43}" "$BATS_TEST_TMPDIR/seen" "$(log_of "$name")"
    done
    on_both "$login" <<<'401|GET|/kv/a/1'
}

@test "a large body is decoded only for a user" {
    local large
    printf -v large '%020000d' 0
    on_both - <<<"401|POST|/batch|$large"
    on_both "$ALICE" <<<"400|POST|/batch|$large"$'\n'"200|PUT|/kv/a/large|$large"$'\n'"403|PUT|/kv/b/large|$large"
}

@test "two users with one client id have separate sessions" {
    local session=(-H 'RaftKV-Client: same' -H 'RaftKV-Seq: 1') first
    as "$BOB" POST "$LEADER" '/kv/b/n?add=7' "${session[@]}"
    first=$http_body
    as "$ALICE" POST "$FOLLOWER" '/kv/b/n?add=7' "${session[@]}"
    refused 403 forbidden not_applied
    as "$ALICE" POST "$FOLLOWER" '/kv/a/n?add=1' "${session[@]}"
    holds '.value == "1"'
    as "$ADMIN_TOKEN" POST "$FOLLOWER" '/kv/b/n?add=7' "${session[@]}"
    holds '.value == "14"'
    as "$BOB" POST "$FOLLOWER" '/kv/b/n?add=7' "${session[@]}"
    assert_equal "$http_body $(http_header RaftKV-Replayed)" "$first 1"
}

@test "a retry gets its stored reply although the first attempt has left a lease to its owner" {
    local lease txn session=(-H 'RaftKV-Client: retried' -H 'RaftKV-Seq: 1') owner
    owner=$(make_user owner readwrite:a/)
    as "$owner" POST "$LEADER" /leases '{"ttl":"1h"}'
    lease=$(the .lease)
    as "$owner" PUT "$LEADER" "/kv/a/shared?lease=$lease" -d x
    txn='{"if":[{"key":"a/shared","value":"x"}],"then":[{"op":"delete","key":"a/shared"}],
        "else":[{"op":"put","key":"a/shared","value":"x","lease":"'$lease'"}]}'
    as "$ALICE" POST "$FOLLOWER" /txn "$txn" "${session[@]}"
    holds .succeeded
    as "$ALICE" POST "$FOLLOWER" /txn "$txn" "${session[@]}"
    assert_equal "$http_status $(http_header RaftKV-Replayed)" '200 1'
    as "$ALICE" POST "$FOLLOWER" /txn "$txn"
    refused 403 forbidden not_applied
    manage DELETE "/leases/$lease"
}

@test "a revocation holds at once on a follower that lags, and ends its watches" {
    local token second watcher out=$BATS_TEST_TMPDIR/watch
    token=$(make_user carol readwrite:c/)
    manage POST /tokens '{"user":"carol"}'
    second=$(the .token)
    curl -sN --max-time 60 -H "Authorization: Bearer $token" -H 'Accept: application/x-ndjson' \
        "$(secure_url_of "$FOLLOWER")/watch?prefix=c/" >"$out" 3>&- &
    watcher=$!
    wait_until "$E2E_WAIT_SECONDS" test -s "$out"
    statuses "$second" "$FOLLOWER" <<<'200|PUT|/kv/c/1|old'$'\n200|GET|/kv/c/1'

    # The follower still hears from the leader, but late.
    manage POST /faults "{\"kind\":\"delay\",\"peer\":\"$FOLLOWER\",\"delay_ms\":200}"
    manage DELETE "/tokens/$(cut -d_ -f2 <<<"$second")"
    statuses "$second" "$FOLLOWER" <<<'401|PUT|/kv/c/1|revoked'
    manage POST /roles/carol/revoke '{"access":"write","prefix":"c/"}'
    statuses "$token" "$FOLLOWER" <<<'403|PUT|/kv/c/1|revoked'
    manage POST /roles/carol/revoke '{"access":"read","prefix":"c/"}'
    statuses "$token" "$FOLLOWER" <<<'403|GET|/kv/c/1'
    manage PUT /kv/c/2 -d classified
    manage POST /tokens '{"user":"bob"}'
    statuses "$(the .token)" "$FOLLOWER" <<<'200|GET|/watch?prefix=b/&from=0'
    manage DELETE /faults

    wait "$watcher"
    jq -es '.[-1].error.code == "forbidden" and [.[].events[]?.value] == ["old"]' "$out"
    manage GET /kv/c/1
    holds '.value == "old"'
}

rights_hold() { # NODE…
    statuses "$ALICE" "$@" <<<$'200|GET|/kv/a/1\n403|GET|/kv/b/hidden\n200|PUT|/kv/a/4|x\n403|PUT|/kv/b/4|x'
    statuses - "$@" <<<'401|GET|/kv/a/1?consistency=stale'
}

# bats test_tags=long
@test "users survive a restart, a snapshot, a backup and a restore" {
    local name
    for name in node1 node2 node3; do stop_node "$name"; done
    for name in node1 node2 node3; do restart_node "$name"; done
    secure_ready node1 node2 node3
    find_secure_roles
    rights_hold "$LEADER" "$FOLLOWER"

    start_secure_node node4 --waiting
    wait_until "$E2E_WAIT_SECONDS" as - GET node4 /livez 2>/dev/null
    manage POST /members "{\"name\":\"node4\",\"url\":\"$(secure_url_of node4)\",\"auto_promote\":false}"
    secure_ready node4
    grep -q "snapshot installed" "$(log_of node4)"
    rights_hold node4

    secure_ctl "$ADMIN_TOKEN" backup "$BATS_TEST_TMPDIR/backup"
    prepare_node restored
    "$RAFTKV_BIN/raftkv-node" restore --data-dir "$(data_dir_of restored)" "$BATS_TEST_TMPDIR/backup"
    start_secure_node restored
    secure_ready restored
    rights_hold restored

    stop_node restored
    restart_node restored --tls-client-ca "$CERTS/ca.crt"
    secure_ready restored
    client_certificate alice
    as @alice GET restored /auth
    holds '.user == "alice" and .member == false'
    as @alice GET restored /kv/b/hidden
    refused 403 forbidden
    LEADER=restored manage POST /auth/disable '{}'
    as @alice GET restored /kv/b/hidden
    replied 200
}
