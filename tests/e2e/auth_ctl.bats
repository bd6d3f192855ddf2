# raftkv-ctl and lib/client with authentication: credentials, the commands for users, and users with few rights.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154
load helper
load etcd
load auth

setup_file() {
    export E2E_DIR=$BATS_FILE_TMPDIR PATH=$RAFTKV_BIN:$PATH
    start_secure_cluster 3
    find_secure_roles
    ADMIN_TOKEN=$(secure_ctl - auth enable)
    SHOP=$(with_password=1 make_user shop readwrite:shop/)
    MONITOR=$(make_user watcher monitor)
    export ADMIN_TOKEN SHOP MONITOR
}

setup() {
    RAFTKV_ENDPOINTS=$(secure_endpoints)
    export RAFTKV_ENDPOINTS RAFTKV_TLS_CA=$CERTS/ca.crt
    cd "$BATS_TEST_TMPDIR" || return
}

admin() { RAFTKV_TOKEN=$ADMIN_TOKEN raftkv-ctl "$@"; }
shop() { RAFTKV_TOKEN=$SHOP raftkv-ctl "$@"; }
monitor() { RAFTKV_TOKEN=$MONITOR raftkv-ctl "$@"; }

prints() { # OUTPUT COMMAND…
    run --separate-stderr "${@:2}"
    assert_equal "$status: $stderr" '0: '
    assert_output "$1"
}

# The tests' secrets contain "hidden".
fails() { # STATUS TEXT COMMAND…
    run --separate-stderr "${@:3}" </dev/null
    [[ $status == "$1" && $stderr == *"$2"* && $stderr != *hidden* && -z $output ]] ||
        fail "${*:3}: status $status: $output$stderr"
}

who() { "$@" -o json auth status | field .user; }

@test "a secret comes from a file as editors save it, or from a variable" {
    [[ $ADMIN_TOKEN =~ ^rkv_[0-9]+_[-_A-Za-z0-9]{43}$ ]]
    printf '\xef\xbb\xbf%s\r\n' "$SHOP" >token
    printf 'shop-password\r\n' | iconv -t UTF-16 >password
    prints shop who raftkv-ctl --token-file token
    prints shop who env RAFTKV_TOKEN="$SHOP"$'\r' raftkv-ctl
    prints shop who env RAFTKV_USER=shop RAFTKV_PASSWORD=shop-password raftkv-ctl
    # An option overrides the variables of the other kind.
    prints shop who admin --user shop --password-file password
    prints shop who env RAFTKV_USER=nobody raftkv-ctl --token-file token
    prints $'user      shop\npassword  yes\nroles     shop' raftkv-ctl user show shop --user shop --password-file password
}

@test "credentials that cannot be right are refused without being shown" {
    : >empty
    printf 'hidden\nhidden\n' >two
    printf 'hidden token' >spaced
    printf 'hidden%0300d' 0 >long
    fails 2 'empty: the token is empty' raftkv-ctl --token-file empty status
    fails 2 'more than one line' raftkv-ctl --token-file two status
    fails 2 'byte 7 cannot be a part of a token' raftkv-ctl --token-file spaced status
    fails 2 'cannot open missing' raftkv-ctl --token-file missing status
    fails 2 'standard input' raftkv-ctl --token-file - put shop/k -
    fails 2 'looks like a token' raftkv-ctl --token-file rkv_1_hidden status
    fails 2 'cannot be an argument' raftkv-ctl --token=rkv_1_hidden status
    fails 2 'cannot be an argument' raftkv-ctl status --password=hidden
    fails 2 'without a colon' raftkv-ctl --user shop:hidden status
    fails 2 'use --user' raftkv-ctl --endpoints "https://shop:hidden@127.0.0.1:$(port_of node1)" status
    fails 2 'more than 255 bytes' raftkv-ctl --user shop --password-file long status
    fails 2 'needs a password' raftkv-ctl --user shop status
    fails 2 'needs --user' raftkv-ctl --password-file two status
    fails 2 'either' raftkv-ctl --user shop --token-file two status
    fails 2 'both RAFTKV_USER and RAFTKV_TOKEN' env RAFTKV_USER=shop RAFTKV_TOKEN=hidden raftkv-ctl status
    fails 2 'no effect' raftkv-ctl --user shop certs --dir d --client c
}

# bats test_tags=long
@test "a password is asked for on a terminal, which does not show it" {
    with_password=1 make_user carol admin >/dev/null
    /usr/bin/python3 "$BATS_TEST_DIRNAME/auth_ctl.py" prompts
}

@test "credentials follow no redirect" {
    /usr/bin/python3 "$BATS_TEST_DIRNAME/auth_ctl.py" redirect
}

@test "a refusal ends a command at once, and says what to do" {
    export RAFTKV_TIMEOUT=60s
    local command began=$SECONDS
    fails 6 'use --token-file, RAFTKV_TOKEN or --user' raftkv-ctl get shop/k
    fails 6 'token create' env RAFTKV_TOKEN=rkv_1_hidden raftkv-ctl put shop/k v
    fails 6 'check --user' env RAFTKV_PASSWORD=hidden raftkv-ctl --user shop get shop/k
    for command in 'put k v' scan dump watch 'lock k -- true' '--if k=0 put shop/k v' status 'user list' 'backup b.db'; do
        # shellcheck disable=SC2086
        fails 6 'auth status' shop $command
    done
    fails 6 'role admin' monitor backup b.db
    ((SECONDS - began < 30))
}

@test "a refusal does not settle an earlier attempt" {
    local refusal='{"error":{"code":"forbidden","message":"no role","outcome":"not_applied","retryable":false}}'
    local livez=(reply 200 '{}')
    scripted_server "${livez[@]}" close 0 '' reply 403 "$refusal" reply 200 '{"key":"k","version":7}'
    fails 5 'a further attempt was refused: no role' shop --endpoints "$scripted_url" put k v
    scripted_server "${livez[@]}" reply 403 "${refusal/not_applied/unknown}" reply 200 '{"key":"k","version":7}'
    fails 5 'outcome unknown' shop --endpoints "$scripted_url" put k v
    scripted_server stranger 401 'Log in at the proxy'
    fails 6 'HTTP status 401' shop --endpoints "$scripted_url" put k v
    scripted_server close 0 ''
    fails 5 "member's certificate" raftkv-ctl --endpoints "$scripted_url" auth enable
}

@test "every command for keys works with the rights to one prefix" {
    local version lease
    version=$(shop put shop/a 1)
    prints 1 shop get shop/a --at "$version"
    prints 3 shop --if "shop/a=$version" add shop/n 3
    shop txn - <<<'{"if":[{"key":"shop/b","absent":true}],"then":[{"op":"put","key":"shop/b","value":"2"}]}'
    shop batch - <<<'{"op":"delete","key":"shop/n"}'
    prints "$version"$'\tput\tshop/a\t1' shop watch shop/ --from "$version" --limit 1
    shop dump shop/ >dumped
    shop delete --prefix shop/
    shop load dumped
    prints $'shop/a\t1\nshop/b\t2' shop scan shop/
    prints 2 shop scan --count shop/
    lease=$(shop lease grant 60s)
    shop put --lease "$lease" shop/c 3
    shop lease renew "$lease"
    shop lease show "$lease" | grep shop/c
    shop lease list | grep "^$lease "
    shop lease revoke "$lease"
    fails 1 'lease' shop lease show "$lease"
}

@test "load and undo stay within the user's rights, and provoke no refusal" {
    local before
    refusals() {
        for name in $(all_nodes); do
            curl -fsS --cacert "$CERTS/ca.crt" -H "Authorization: Bearer $MONITOR" "$(secure_url_of "$name")/metrics"
        done | awk '/^raftkv_auth_refusals_total/ { sum += $2 } END { print sum + 0 }'
    }
    RAFTKV_TOKEN=$(make_user narrow readwrite:left/ readwrite:right/ write:blind/)
    export RAFTKV_TOKEN
    before=$(refusals)
    run -0 raftkv-ctl load - < <(printf '{"key":"%s/1","value":"y"}\n' left blind right)
    assert_output --partial 'you may not read all that it selects'
    raftkv-ctl put blind/1 z
    raftkv-ctl undo "$(raftkv-ctl put left/1 z)" --prefix left/
    assert_equal "$(refusals)" "$before"
    run -6 raftkv-ctl get blind/1
    assert [ "$(refusals)" -gt "$before" ]
}

@test "only an admin manages indexes, and a user sees those within their rights" {
    shop put shop/indexed '{"a":"x"}'
    fails 6 admin shop index create mine --prefix shop/indexed --path /a
    prints 'created, ready' admin index create mine --prefix shop/indexed --path /a
    admin index create wider --all --path /a
    prints shop/indexed shop find mine x --keys-only
    fails 6 'whole prefix' shop find wider x
    shop -o json index list | jq -e '[.indexes[].name] == ["mine"]'
    fails 6 admin shop index drop mine
    admin index drop mine
    admin index drop wider
    shop delete shop/indexed
}

@test "the command of a lock or watch inherits the credentials, however they were given" {
    local inner='cd / && raftkv-ctl put shop/held yes >/dev/null && printenv RAFTKV_TOKEN_FILE'
    echo "$SHOP" >token
    prints "$(realpath token)" monitor --token-file token lock shop/lock -- sh -c "! printenv RAFTKV_TOKEN && $inner"
    prints yes monitor --user shop --password-file <(echo shop-password) lock shop/lock -- raftkv-ctl get shop/held
    prints yes monitor --token-file <(echo "$SHOP") watch --key shop/held --from 0 --limit 1 -- raftkv-ctl get shop/held
}

# bats test_tags=long
@test "a user with a certificate and the right to one key can fence and watch it" {
    local version as_user=(raftkv-ctl --tls-cert "$CERTS/single.crt" --tls-key "$CERTS/single.key")
    local as_member=(raftkv-ctl --tls-cert "$CERTS/node.crt" --tls-key "$CERTS/node.key")
    unset E2E_DIR # this test has a cluster of its own
    start_secure_cluster 1 --tls-client-ca "$CERTS/ca.crt"
    RAFTKV_ENDPOINTS=$(secure_endpoints)
    client_certificate single
    LEADER=node1 make_user single read:unrelated/ >/dev/null
    "${as_member[@]}" auth enable
    "${as_member[@]}" role grant single readwrite --key one
    "${as_member[@]}" auth status | grep -F "member's certificate"
    version=$("${as_user[@]}" --if one=0 put one 1)
    prints "$version"$'\tput\tone\t1' "${as_user[@]}" watch --key one --from 0 --limit 1
}

# bats test_tags=long
@test "a revoked token ends a watch, and the command of a lock at its next renewal" {
    local token id watcher
    token=$(admin token create shop)
    id=$(cut -d _ -f 2 <<<"$token")
    RAFTKV_TOKEN=$token raftkv-ctl watch --key shop/last --from 0 >events 2>complaint 3>&- &
    watcher=$!
    export -f admin
    RAFTKV_TOKEN=$token fails 5 'may no longer renew' raftkv-ctl lock shop/last --ttl 4s -- \
        bash -c "until [ -s events ]; do sleep 0.02; done; admin token revoke $id >/dev/null; exec sleep 60"
    wait "$watcher" && status=0 || status=$?
    assert_equal "$status" 6
}

# bats test_tags=long
@test "a follower keeps the places of a user's waiters with its own right" {
    local waiter
    as "$SHOP" PUT "$LEADER" '/kv/shop/kept?ttl=1m' -d holder
    RAFTKV_ENDPOINTS=$(secure_url_of "$FOLLOWER") shop lock shop/kept -- true 3>&- &
    waiter=$!
    is_kept_twice() {
        as "$ADMIN_TOKEN" GET "$LEADER" /debug/raft
        jq -e '[.entries[].op | select(. != "tick")][-2:] == ["keep_places", "keep_places"]' <<<"$http_body"
    }
    wait_until "$E2E_WAIT_SECONDS" is_kept_twice
    shop delete shop/kept
    wait "$waiter"
}

@test "the role monitor is enough to look at the cluster, and doctor says what it could not check" {
    local command
    for command in status leader health node 'member list'; do
        # shellcheck disable=SC2086
        monitor $command >/dev/null
    done
    wait_until "$E2E_WAIT_SECONDS" admin doctor
    run admin doctor
    refute_output --partial note
    run monitor doctor
    assert_success
    assert_line --regexp '^note: not checked: whether a write commits'
    monitor -o json doctor | jq -e '.findings == [] and (.notes | length) == 1'
    fails 6 'nothing could be checked' shop doctor
    admin backup b.db
}

@test "doctor reports a member without TLS if authentication is enabled" {
    local node members caller='{"enabled":true,"user":"u","member":false,"roles":[],"rights":[]}'
    node=$(monitor -o json --endpoints "$(secure_url_of node1)" node)
    scripted_server close 0 ''
    members=$(monitor -o json status | jq -c --arg url "$scripted_url" '.members = [.members[0] | .url = $url | .name = "plain"]')
    # The last reply is repeated, and serves for all later requests.
    scripted_server reply 200 '{}' reply 200 "$node" reply 200 "$members" reply 200 "$caller"
    run monitor --endpoints "$scripted_url" --timeout 300ms doctor
    assert_failure 4
    assert_line --regexp '^plain: has no TLS at .* although authentication is enabled'
}

@test "users, roles and tokens are managed" {
    local name='ann/é ?%' token
    prints added admin user add "$name" --password-file - <<<'first one'
    prints added admin role add ...
    prints granted admin user grant "$name" ...
    prints granted admin role grant ... read $'a\xff\n'
    prints granted admin role grant ... write --key k
    prints granted admin role grant ... readwrite --start m --end p
    prints granted admin role grant ... read --start x
    prints granted admin role grant ... write --all
    run admin role show ...
    assert_line 'write      all'
    assert_line 'read       prefix "a\xff\n"'
    assert_line 'write      key "k"'
    assert_line 'readwrite  start "m", end "p"'
    assert_line 'read       start "x"'
    prints revoked admin role revoke ... write --all
    admin role list | grep -E '^\.\.\. +4$'
    admin user list | grep -F "$name" | grep -E ' yes +\.\.\.$'
    RAFTKV_PASSWORD='first one' raftkv-ctl --user "$name" auth status | grep -Fx 'write      key "k"'
    prints changed admin user password "$name" --no-password
    admin -o json user show "$name" | jq -e '.password == false and .roles == ["..."]'

    token=$(admin token create "$name" --ttl 1h)
    admin -o json token list "$name" | jq -e '.tokens | length == 1 and .[0].expires - .[0].created == 3600000'
    RAFTKV_TOKEN=$token raftkv-ctl token list "$name" | grep -E "^$(cut -d _ -f 2 <<<"$token") .*Z  20.*Z  no$"
    prints revoked admin user revoke "$name" ...
    RAFTKV_TOKEN=$token fails 6 role raftkv-ctl put k v
    run -0 --separate-stderr admin role remove ...
    assert_output removed
    run -0 --separate-stderr admin user remove "$name"
    assert_output removed
    RAFTKV_TOKEN=$token fails 6 token raftkv-ctl auth status
}

@test "user add gives rights and a token, and can be repeated" {
    local add=(admin user add till --read stock/ --write log/ --readwrite 'till,1/' --role monitor)
    prints added "${add[@]}"
    prints 'exists already' "${add[@]}"
    prints 'exists already' admin user add till
    prints 'exists already' admin role add till
    prints '{"created":false}' "${add[@]}" -o json
    "${add[@]}" --token --ttl 1h >token
    assert_equal "$(raftkv-ctl --token-file token -o json auth status | jq -c '[.roles, (.rights | map(.access + " " + .prefix) | sort)]')" \
        '[["monitor","till"],["read stock/","readwrite till,1/","write log/"]]'
    assert_equal "$(admin -o json token list till | jq '.tokens[] | .expires - .created')" 3600000
}

@test "user add completes what an interruption has left, and changes nothing that exists differently" {
    admin user add half
    admin role add half
    admin role grant half read a/
    prints added admin user add half --readwrite a/ --read b/
    prints 'exists already' admin user add half --read a/ --write a/ --read b/
    local before
    before=$(admin user list && admin role show half)
    fails 3 'other rights' admin user add half --readwrite a/ --token
    fails 3 'other rights' admin user add half --readwrite a/ --readwrite b/
    fails 3 "further role 'half'" admin user add half --role monitor
    fails 3 'built in' admin user add monitor --read a/
    fails 3 'built in' admin role add admin
    fails 1 "no role 'nothing'" admin user add other --role nothing
    assert_equal "$(admin user list && admin role show half)" "$before"
}

@test "user add compares the password of a user who exists" {
    echo hidden-1 >first
    echo hidden-2 >second
    prints added admin user add dave --password-file first
    prints 'exists already' admin user add dave --password-file first
    fails 3 'another password' admin user add dave --password-file second
    fails 3 'with a password' admin user add dave --no-password
    fails 3 'with a password' admin user add dave --role admin
    fails 3 'without a password' admin user add watcher --password-file first
}

@test "auth enable can be repeated, and each file that gets a token becomes private" {
    umask 022
    admin auth enable >enabled
    admin token create watcher >created
    admin -o json user add watcher --token >added
    prints $'600\n600\n600' stat -c %a enabled created added
    prints admin who raftkv-ctl --token-file enabled
    fails 6 'authentication is enabled' raftkv-ctl auth enable
}

@test "no secret is created for a file that cannot be made private" {
    local before command
    # Nobody may change the mode of a file in /proc/PID, and this one only names the process.
    into_shared() { (exec >/proc/self/comm && "$@"); }
    before=$(admin token list && admin user list)
    for command in 'auth enable' 'token create watcher' 'user add erin --token'; do
        # shellcheck disable=SC2086 # it is split into words
        fails 2 'cannot be made private' into_shared admin $command
    done
    fails 2 'cannot be made private' into_shared raftkv-ctl archive key
    assert_equal "$(admin token list && admin user list)" "$before"
}

@test "mistakes in those commands are explained" {
    fails 1 nobody admin user show nobody
    fails 1 'root is called admin' admin user grant shop root
    fails 2 '--ttl needs --token' admin user add bob --ttl 1h
    fails 2 '--role cannot be used with password' admin user password shop --role admin
    fails 2 'the prefix is empty' admin user add bob --read ''
    fails 2 'too many arguments' admin user add bob --token rkv_1_hidden
    fails 2 "did you mean 'user grant USER ROLE'" admin user grant-role shop shop
    fails 2 "did you mean 'role show ROLE'" admin role get shop
    fails 2 "did you mean 'token revoke ID'" admin token delete 1
    fails 2 'cannot be an argument' admin user add bob:hidden
    fails 2 'too many arguments' admin user password shop hidden
    fails 2 '--no-password' admin user password shop
    fails 2 'ID is the number' admin token revoke rkv_1_hidden
    fails 2 'use --all' admin role grant shop read ''
    fails 2 'exactly one of' admin role grant shop read a --key b
    fails 2 '--end needs --start' admin role grant shop read --end b
    fails 2 'not one of read, write, readwrite' admin role grant shop all a
    fails 2 '--ttl cannot be used with list' admin token list --ttl 1h
    fails 2 'no control characters' admin role add $'a\nb'
    unwritten() { admin "$@" >/dev/full; }
    fails 70 'its token could not be written' unwritten token create shop
}

# bats test_tags=long
@test "the shell completes users, roles, accesses and tokens" {
    export RAFTKV_TIMEOUT=20s
    prints $'words\nwatcher' admin __complete user grant wa
    prints $'words\nmonitor' admin __complete user grant shop mo
    prints $'words\nread\nreadwrite' admin __complete role grant shop r
    admin __complete token revoke '' | grep -x "$(cut -d _ -f 2 <<<"$SHOP")"
    prints words raftkv-ctl __complete --user shop user show ''
}

calls() { printf '%s\n' "${@:3}" | "$RAFTKV_TEST_CLIENTS/client-calls" "$1" "$2" | cut -d ' ' -f 1 | paste -sd ' '; }

@test "gRPC and etcd's API carry a token or a password" {
    local protocol address
    for protocol in grpc etcd; do
        address=$("${protocol}_address_of" node1)
        RAFTKV_TOKEN=$SHOP prints 'ok ok forbidden' calls $protocol "$address" 'put shop/p 1' 'get shop/p' 'put k 1'
        RAFTKV_USER=shop RAFTKV_PASSWORD=shop-password prints 'ok forbidden' calls $protocol "$address" 'put shop/p 1' 'get k'
        RAFTKV_USER=shop RAFTKV_PASSWORD=wrong prints unauthenticated calls $protocol "$address" 'put shop/p 1'
        prints unauthenticated calls $protocol "$address" 'get shop/p'
    done
}

start_real_etcd() { # sets `port`; the user root has the password "secret"
    command -v etcd >/dev/null || skip "etcd is not installed"
    local peer
    free_port port
    free_port peer
    etcd --data-dir e --initial-cluster "default=http://127.0.0.1:$peer" --bcrypt-cost 4 \
        --{listen,advertise}-client-urls="http://127.0.0.1:$port" \
        --{listen,initial-advertise}-peer-urls="http://127.0.0.1:$peer" 2>e.log 3>&- 4>&- &
    echo $! >>scripted.pids
    export ETCDCTL_ENDPOINTS=127.0.0.1:$port
    wait_until "$E2E_WAIT_SECONDS" etcdctl user add root:secret
}

# bats test_tags=long
@test "import-etcd has separate credentials for its source and its target" {
    local port lease import
    start_real_etcd
    lease=$(etcdctl lease grant 600 | cut -d ' ' -f 2)
    etcdctl put --lease "$lease" old value
    etcdctl auth enable
    unset E2E_DIR # this test has a cluster of its own
    start_secure_cluster 1
    RAFTKV_ENDPOINTS=$(secure_endpoints)
    ADMIN_TOKEN=$(raftkv-ctl auth enable)
    import=(import-etcd --to "$(etcd_address_of node1)" "127.0.0.1:$port")
    fails 6 'the target: authentication is enabled' raftkv-ctl "${import[@]}"
    # With the target's token, etcd would call that invalid.
    fails 6 'the source: etcdserver: user name is empty' admin "${import[@]}"
    RAFTKV_SOURCE_PASSWORD=hidden fails 6 'give --source-user' admin "${import[@]}" --source-user root
    RAFTKV_PASSWORD=secret fails 2 'RAFTKV_SOURCE_PASSWORD' admin "${import[@]}" --source-user root
    admin "${import[@]}" --source-user root --source-password-file <(echo secret)
    prints value admin get old
    admin user password admin --password-file - <<<another
    RAFTKV_PASSWORD=another RAFTKV_SOURCE_PASSWORD=secret raftkv-ctl --user admin "${import[@]}" --source-user root --repeat
}

# bats test_tags=long
@test "a client logs in at a real etcd, and again when its token has ended" {
    local port step answer
    start_real_etcd
    export RAFTKV_USER=root RAFTKV_PASSWORD=secret
    coproc CALLS { "$RAFTKV_TEST_CLIENTS/client-calls" etcd "http://127.0.0.1:$port" 3>&-; }
    for step in 'user list' 'auth enable' '--user root:secret user passwd root --interactive=false'; do
        # shellcheck disable=SC2086
        etcdctl $step <<<secret
        echo 'put k v' >&"${CALLS[1]}"
        read -r answer <&"${CALLS[0]}"
        assert_equal "$answer" 'ok v'
    done
}

@test "authentication can be disabled, and enabled again" {
    fails 6 'role admin' shop auth disable
    prints disabled admin auth disable
    raftkv-ctl put open 1
    raftkv-ctl auth status | grep -x 'authentication  disabled'
    prints admin who env RAFTKV_TOKEN="$(raftkv-ctl auth enable)" raftkv-ctl
}
