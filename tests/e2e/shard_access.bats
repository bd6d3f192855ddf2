#!/usr/bin/env bats
# Shards with TLS and users. Each cluster has one node and a certificate of its own.
# shellcheck disable=SC2030,SC2031,SC2034,SC2154

load helper
load ctl_jobs
load mirror
load etcd
load auth

start_secure_site() { # SITE [FLAG…]
    site_scheme=https
    [ -e "$CERTS/$1.crt" ] || raftkv-ctl certs --dir "$CERTS" --node "$1=127.0.0.1,$1.example" >/dev/null
    unset RAFTKV_TLS_CA
    start_site "$1" 1 --tls-cert "$CERTS/$1.crt" --tls-key "$CERTS/$1.key" --tls-ca "$CERTS/ca.crt" "${@:2}"
    export RAFTKV_TLS_CA=$CERTS/ca.crt
    await curl -fs -o /dev/null --cacert "$CERTS/ca.crt" --cert "$CERTS/$1.crt" --key "$CERTS/$1.key" \
        "$(site_urls "$1")/readyz"
}

move() { at a shard move --to "$(site_urls "$1")" --wait "${E2E_WAIT_SECONDS}s" "${@:2}"; }

answers() { # STATUS WHO METHOD NODE PATH [ARGUMENT…]
    as "${@:2}"
    [ "$http_status" = "$1" ] || fail_with "${*:3}: $http_status $http_body"
}

@test "every shard enforces the users of the store, and only members may forward" {
    local site shop token lease route
    for site in a b; do
        start_secure_site $site --tls-member-names a.example,b.example --audit-log "$PWD/$site.audit"
    done
    raftkv-ctl certs --dir "$CERTS" --node stranger >/dev/null
    at a auth enable >admin.token
    export RAFTKV_TOKEN_FILE=admin.token
    move b --start shop/m
    echo secret >password
    at b role add shop
    at b role grant shop readwrite shop/
    at b user add shop --password-file password
    at b user grant shop shop
    shop=$(at b token create shop)
    answers 201 @a POST b1 /leases '{"ttl":"10m","key":"tax"}'
    lease=$(field .lease <<<"$http_body")
    answers 200 @a PUT b1 "/kv/tax?lease=$lease" -d 1

    answers 200 "$shop" PUT a1 /kv/shop/z -d 1
    answers 200 "$shop" PUT b1 /kv/shop/a -d 1
    answers 200 "$shop" GET b1 '/kv?prefix=shop/&count=true'
    jq -e '.count == 2' <<<"$http_body"
    answers 403 "$shop" GET b1 '/kv?count=true'
    answers 403 "$shop" DELETE a1 '/kv?start=shop/&end=u'
    answers 403 "$shop" GET a1 /kv/tax
    answers 403 "$shop" DELETE a1 "/leases/$lease"
    answers 403 "$shop" POST b1 /shards/retire '{}'
    answers 401 - GET a1 /kv/shop/z
    as "$shop" GET b1 /shards
    route="/debug/shards/$(field .cluster <<<"$http_body")/watch?from=0&wait=0s"
    answers 200 "$shop" GET a1 "$route&key=shop/z"
    jq -e '[.events[].key] == ["shop/z"]' <<<"$http_body"
    answers 403 "$shop" GET a1 "$route&key=tax"
    answers 401 - GET a1 "$route&key=shop/z"
    answers 200 "$(<admin.token)" GET b1 /debug/doctor
    jq -e '.findings == []' <<<"$http_body"
    for route in /forward/shard /raft/shard; do
        answers 401 "$shop" POST b1 $route -H 'RaftKV-Forwarded: 0000000000000001' -d x
        answers 403 @stranger POST b1 $route -H 'RaftKV-Forwarded: 0000000000000001' -d x
        answers 400 @a POST b1 $route -H 'RaftKV-Forwarded: 0000000000000001' -d x
    done
    echo "$shop" >shop.token
    run -6 at a --token-file shop.token backup all/
    assert_output --partial 'a backup needs the role admin'
    await grep -q '"user":"shop".*"shop/z".*"ok"' a.audit
    run -1 grep shop/z b.audit

    # The users follow the first range, and a revocation is in force everywhere when it is acknowledged.
    move b --start '' --end shop/a
    answers 200 shop:secret POST a1 '/auth/login?timeout=50s' '{}' # a password is verified at a low priority
    token=$(field .token <<<"$http_body")
    answers 200 "$token" GET b1 /kv/shop/a
    at a role revoke shop readwrite shop/
    answers 403 "$token" GET a1 '/kv/shop/a?consistency=stale'
    answers 403 "$token" GET b1 '/kv/shop/z?consistency=stale'

    # A login does not spend its time on a shard that hangs.
    pause_node a1
    answers 200 shop:secret POST b1 '/auth/login?timeout=60s' '{}' --max-time 30
    answers 504 @b DELETE b1 '/users/shop?timeout=300ms'
    resume_node a1
    await answers 401 "$token" GET a1 /auth
}

shows() { as @a GET "$1" /metrics && grep -qx "$2" <<<"$http_body"; } # NODE LINE

@test "a move by a user without the role admin changes neither cluster" {
    local site
    for site in a b; do
        start_secure_site $site --tls-member-names a.example,b.example
    done
    at a auth enable >admin.token
    export RAFTKV_TOKEN_FILE=admin.token
    at a user add watcher
    at a user grant watcher monitor
    at a token create watcher >watcher.token
    RAFTKV_TOKEN_FILE=watcher.token run -6 move b --start m
    assert_output --partial "'watcher' lacks the role admin"
    refute_output --partial 'cannot be undone'
    for site in a b; do
        answers 200 @$site GET ${site}1 /shards
        jq -e '.revision == 0' <<<"$http_body"
    done
    move b --start m
}

@test "a shard that has missed a token does not call it unknown" {
    local site token forged
    for site in a b; do
        start_secure_site $site --tls-member-names a.example,b.example
    done
    at a auth enable >admin.token
    export RAFTKV_TOKEN_FILE=admin.token
    move b --start m
    kill_node b1
    token=$(at a token create admin)
    forged=rkv_99999999_${token#rkv_*_}
    pause_node a1
    restart_node b1
    await answers 200 @b PUT b1 /kv/x -d 1
    answers 503 "$token" GET b1 /kv/x
    jq -e '.error | .code == "moving" and .retryable and (.message | test("newer than"))' <<<"$http_body"
    answers 503 "$forged" GET b1 /kv/x
    answers 401 "$forged" GET b1 /shards # by which an adoption knows that the shard is running
    shows b1 'raftkv_auth_refusals_total{reason="unauthenticated"} 3'
    echo "$token" >new.token
    run ! at b --token-file new.token --timeout 5s backup all/
    assert_output --partial 'newer than what this shard knows'
    refute_output --partial 'make a new token'
    resume_node a1
    at b --token-file new.token shard list
    await answers 200 "$token" GET b1 /kv/x
    await answers 401 "$forged" GET b1 /kv/x
    await answers 401 "$forged" GET a1 /kv/x
    at a token revoke "$(cut -d_ -f2 <<<"$token")"
    pause_node a1
    answers 401 "$token" GET b1 /kv/x
    resume_node a1
}

# bats test_tags=long
@test "the revocation of an evicted login is audited, and waits for every shard" {
    local site id
    for site in a b; do
        start_secure_site $site --tls-member-names a.example,b.example --audit-log "$PWD/$site.audit"
    done
    at a auth enable >admin.token
    export RAFTKV_TOKEN_FILE=admin.token
    echo secret >password
    at a user add shop --password-file password
    answers 200 shop:secret POST a1 '/auth/login?timeout=50s' '{}'
    id=$(field .token <<<"$http_body" | cut -d_ -f2)
    yes "url = $(site_urls a)/auth/login" | head -n 4096 |
        curl -fsS --parallel --parallel-max 16 --config - --cacert "$CERTS/ca.crt" --user shop:secret --json '{}' >/dev/null
    move b --start m
    answers 404 @a DELETE b1 "/tokens/$id"
    jq -e '.error | (.message | endswith("it has now ended")) and .version > 0 and .outcome == null' <<<"$http_body"
    await grep -q '"token_revoke".*"outcome":"ok","error":"not_found"' b.audit
    pause_node b1
    as @a DELETE a1 "/tokens/$id?timeout=1s"
    [[ $http_body == *'is not known to be in force at the shard'* ]]
    resume_node b1
}

@test "reads and lock requests stop waiting when their credentials end, here and in another shard" {
    local site user key id pids=() proofs=() identity
    for site in a b; do
        start_secure_site $site --tls-member-names a.example,b.example
    done
    at a auth enable >admin.token
    export RAFTKV_TOKEN_FILE=admin.token
    move b --start m
    echo secret >password
    for user in revoked changed removed; do
        at a user add $user --password-file password
        at a user grant $user admin
    done
    proofs=("$(at a token create revoked)" changed:secret "$(at a token create removed)")
    for key in apple pear; do
        answers 200 changed:secret PUT a1 /kv/$key -d 1
    done
    wait_as() { # WHO
        identity_of "$1"
        for key in apple pear; do
            curl -s -o /dev/null -w '%{http_code}\n' "${identity[@]}" \
                "$(site_urls a)/kv/$key?consistency=stale&min_index=$((1 << 52))&timeout=60s" >>statuses 3>&- &
            pids+=($!)
            curl -s -o /dev/null -w '%{http_code}\n' "${identity[@]}" -X PUT -H 'If-None-Match: *' -d 2 \
                "$(site_urls a)/kv/$key?ttl=1m&wait=5m" >>statuses 3>&- &
            pids+=($!)
        done
    }
    for user in "${proofs[@]}"; do
        wait_as "$user"
    done
    await shows a1 'raftkv_lock_requests 3'
    await shows b1 'raftkv_lock_requests 3'
    id=$(cut -d_ -f2 <<<"${proofs[0]}")
    answers 200 @a DELETE a1 "/tokens/$id"
    answers 200 @a POST a1 /users/changed/password '{"password":"another"}'
    answers 200 @a DELETE a1 /users/removed
    wait_as "$(at a token create admin --ttl 2s)"
    await sh -c "[ \$(wc -l <statuses) = ${#pids[@]} ]"
    assert_equal "$(sort -u statuses)" 401
}

@test "shards need TLS everywhere or nowhere, and find each other after a restart with TLS" {
    start_site a 1
    start_site b 1
    start_site c 1
    wait_ready
    move b --start m
    stop_node a1
    start_secure_site a
    run -4 at a auth enable
    assert_output --partial 'move that shard to TLS first'

    run -4 at a shard move --start c --end d --to "$(site_scheme=http site_urls c)"
    assert_output --partial 'must use TLS with --tls-ca, or none'

    stop_node b1
    start_secure_site b
    await answers 200 - PUT a1 /kv/pear -d 1
    await answers 200 - PUT b1 /kv/apple -d 1
    at b auth enable
    answers 401 - GET b1 /kv/pear
}

start_far() {
    RAFTKV_TLS_CA='' start_node d1 --host 127.0.0.2 --cluster "d1=$url" --enable-faults \
        --tls-cert "$CERTS/far.crt" --tls-key "$CERTS/far.key" --tls-ca "$CERTS/ca.crt"
    await raftkv-ctl --endpoints "$url" leader
}

# Restores b as d on a host that a does not know, and sets $url.
restore_far() {
    local token
    start_secure_site a
    start_secure_site b
    at a auth enable >admin.token
    export RAFTKV_TOKEN_FILE=admin.token
    at a put pear 1
    move b --start m
    at a token create admin >old.token
    at b backup --shard b.db
    token=$(<old.token)
    at a token revoke "$(cut -d_ -f2 <<<"$token")"
    kill_node b1
    raftkv-ctl certs --dir "$CERTS" --replace --node far=127.0.0.2 >/dev/null
    prepare_node d1
    url=https://127.0.0.2:$(port_of d1)
    "$RAFTKV_BIN/raftkv-node" restore --data-dir "$(data_dir_of d1)" b.db
    start_far
}

@test "a shard that is restored on another host is recognized, and takes the later revocations" {
    restore_far
    raftkv-ctl --endpoints "$url" shard adopt
    answers 200 @a GET a1 /kv/pear
    run -6 raftkv-ctl --endpoints "$url" --token-file old.token get pear
}

@test "an adoption can be repeated if it was interrupted on a host that was unknown" {
    restore_far
    raftkv-ctl --endpoints "$url" fault add crash point=after-persist step=shard-adopt
    run -5 raftkv-ctl --endpoints "$url" --timeout 2s shard adopt
    run -137 wait_exit d1
    start_far
    await sh -c "raftkv-ctl --endpoints $url doctor | grep 'is unfinished'"
    run -4 raftkv-ctl --endpoints "$url" doctor
    refute_output --partial 'a majority'
    raftkv-ctl --endpoints "$url" shard adopt
    answers 200 @a GET a1 /kv/pear
    run -4 raftkv-ctl --endpoints "$url" shard adopt
}

# Restores b as d, from a backup that has only a token that was revoked since. The shard a does not recognize d.
restore_with_old_token() {
    start_secure_site a --tls-member-names a.example,b.example
    start_secure_site b --tls-member-names a.example,b.example
    at a put pear 1
    move b --start m
    at a auth enable >old.token
    at b --token-file old.token backup --shard b.db
    at a --token-file old.token token create admin >admin.token
    at a --token-file admin.token token revoke "$(cut -d_ -f2 old.token)"
    prepare_node d1
    "$RAFTKV_BIN/raftkv-node" restore --data-dir "$(data_dir_of d1)" b.db
    start_secure_site d --tls-member-names b.example,d.example
}

@test "an adopted shard serves no keys by the users of its backup, even after a restart" {
    local old route token
    restore_with_old_token
    old=$(<old.token)
    kill_node b1
    at da --token-file admin.token put apple 1
    run -6 at ad --token-file admin.token shard adopt
    assert_output --partial 'see SECURITY'
    raftkv-ctl certs --dir "$CERTS" --node rescue=a.example,d.example >/dev/null
    run -5 at ad --tls-cert "$CERTS/rescue.crt" --tls-key "$CERTS/rescue.key" --timeout 3s shard adopt
    assert_output --partial 'the adoption is recorded'
    answers 503 "$old" PUT d1 /kv/pear -d 2
    grep 'shard lacks users.*--tls-member-names' "$(log_of d1)"
    stop_node d1
    start_secure_site d --tls-member-names a.example,d.example
    for route in /kv/pear '/kv/pear?consistency=stale' '/kv?prefix=p' '/watch?prefix=p' /leases /kv/apple '/readyz?primary'; do
        for token in "$old" "$(<admin.token)"; do
            answers 503 "$token" GET d1 "$route"
            [[ $http_body == *"the latest users"* ]]
        done
    done
    answers 200 @d GET d1 /metrics
    grep -x 'raftkv_shard_lacks_users 1' <<<"$http_body"
    stop_node a1
    start_secure_site a --tls-member-names a.example,d.example
    await answers 401 "$old" GET d1 /kv/pear
    [ "$(at d --token-file admin.token get pear)" = 1 ]
}

@test "an adoption does not take a shard that denies access for a lost one" {
    restore_with_old_token
    run -6 at d --token-file old.token shard adopt --ignore-silent --force
    kill_node a1
    run -4 at d --token-file old.token shard adopt --ignore-silent --force
    assert_output --partial 'still answers'
}
