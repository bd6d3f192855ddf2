#!/usr/bin/env bats
# The audit log, as raftkv-security(7) describes it. Most tests share a cluster with authentication.
# shellcheck disable=SC2154 # set by helper.bash

load helper
load etcd
load auth

setup_file() {
    local i members=''
    export E2E_DIR=$BATS_FILE_TMPDIR
    for i in 1 2 3; do
        prepare_node "node$i"
        members=$members,node$i=$(secure_url_of "node$i")
    done
    for i in 1 2 3; do
        start_secure_node "node$i" --cluster "${members#,}" --enable-faults --audit-log "$E2E_DIR/node$i.audit"
    done
    secure_ready node1 node2 node3
    find_secure_roles
    enable_auth
    ANN=$(with_password=1 make_user ann readwrite:ann/)
    export ANN
}

# ---- helpers ----

lines() { cat "${AUDIT_FILES[@]}"; }
setup() { AUDIT_FILES=("$BATS_FILE_TMPDIR"/node?.audit); }

select_lines() { lines | jq -c "select($1) | ${2:-.}"; }
has_line() { [ -n "$(select_lines "$1" 2>/dev/null)" ]; }

# Asserts that exactly one line meets the condition, and what the projection makes of it.
assert_recorded() { # CONDITION PROJECTION EXPECTED
    wait_until "$E2E_WAIT_SECONDS" has_line "$1" || fail_with "$(lines | tail -n 8 | cut -c -600)"
    assert_equal "$(select_lines "$1" "$2")" "$3"
}

metric() { ask solo /metrics | awk -v name="$1" '$1 == name { print $2 }'; }
metric_is() { [ "$(metric "$1")" = "$2" ]; }

start_solo() { # FILE: a node of this test alone, without TLS
    unset E2E_DIR
    AUDIT_FILES=("$1")
    start_node solo --audit-log "$1"
    wait_ready solo
}

# Sends one request many times over one connection, and prints how often each status came.
repeat() { # TIMES PATH CURL_ARGUMENT…
    local i urls=() url
    url=$(url_of solo)$2
    for ((i = 0; i < $1; i++)); do urls+=("$url"); done
    curl -sS -w '%{stderr}%{http_code}\n' "${@:3}" "${urls[@]}" 2>&1 >/dev/null | uniq -c | xargs
}

# A batch whose keys do not fit into one line.
long_batch() {
    jq -nc '{ops: [range(120) | {op: "delete", key: ("\(.)" + "k" * 500)}]}' >"$BATS_TEST_TMPDIR/batch"
    batch=(-H 'Content-Type: application/json' --data-binary "@$BATS_TEST_TMPDIR/batch")
}

# ---- what is recorded ----

@test "a forwarded write is recorded once, by the node that has the client" {
    as "$ANN" PUT "$FOLLOWER" /kv/ann/one --data-binary secret-value
    local version id=${ANN#rkv_}
    version=$(field .version <<<"$http_body")
    as "$ANN" PUT "$LEADER" /kv/ann/after --data-binary secret-value
    assert_recorded '.keys[0].key == "ann/after"' .node "\"$LEADER\""
    assert_recorded '.keys[0].key == "ann/one"' '[.node, .event, .user, .auth, .token, .address, .protocol, .op, .version, .outcome]' \
        "[\"$FOLLOWER\",\"change\",\"ann\",\"token\",\"${id%%_*}\",\"127.0.0.1\",\"http\",\"put\",$version,\"ok\"]"
    assert_recorded '.keys[0].key == "ann/one"' '.time | .[:19] + "Z" | now - fromdate | fabs < 600' true
    assert_equal "$(stat -c %a "$E2E_DIR/node1.audit")" 600
}

@test "transactions, ranges and leases name their keys, and reads and renewals are left out" {
    as "$ANN" POST "$FOLLOWER" /txn '{"if":[{"key":"ann/none","value":"secret-value"}],
        "then":[{"op":"put","key":"ann/then","value":"secret-value"}],
        "else":[{"op":"get","key":"ann/read"},{"op":"delete","key":"ann/else"}]}'
    as "$ANN" POST "$FOLLOWER" /txn '{"then":[{"op":"get","key":"ann/read"}]}'
    as "$ANN" GET "$FOLLOWER" /kv/ann/read
    as "$ANN" POST "$FOLLOWER" /leases '{"ttl":"60s"}'
    local lease
    lease=$(field .lease <<<"$http_body")
    as "$ANN" POST "$FOLLOWER" "/leases/$lease/renew" '{}'
    assert_equal "$http_status" 200
    as "$ANN" PUT "$FOLLOWER" "/kv/ann/r/1?lease=$lease" --data-binary secret-value
    as "$ANN" PUT "$FOLLOWER" /kv/ann/r/2 --data-binary secret-value -H 'If-Match: "1"'
    as "$ANN" DELETE "$FOLLOWER" '/kv?prefix=ann/r/'
    assert_recorded '.op == "delete_range"' '[.keys, .deleted]' '[[{"op":"delete","prefix":"ann/r/"}],1]'
    assert_recorded '.op == "txn" and .protocol == "http"' .keys '[{"key":"ann/else","op":"delete","part":"else"}]'
    assert_recorded ".lease == \"$lease\"" .op $'"lease_grant"\n"put"'
    assert_recorded '.keys[0].key == "ann/r/2"' '[.event, .outcome, .error]' '["change","not_applied","precondition_failed"]'
    refute grep -q ann/read "${AUDIT_FILES[@]}"
}

@test "etcd's API is recorded, with nested transactions" {
    local key put
    key=$(printf ann/nested | base64)
    put="{\"request_put\":{\"key\":\"$key\",\"value\":\"$(printf secret-value | base64)\"}}"
    http POST "https://$(etcd_address_of "$FOLLOWER")" /v3/kv/txn --cacert "$CERTS/ca.crt" -H "Authorization: $ANN" \
        --json "{\"success\":[{\"request_txn\":{\"success\":[$put]}}],\"failure\":[$put]}"
    assert_recorded '.protocol == "etcd_json"' '[.user, .keys]' '["ann",[{"key":"ann/nested","nested":true,"op":"put"}]]'
    run etcd_ctl_at "$FOLLOWER" --cacert "$CERTS/ca.crt" --user ann:ann-password del --prefix other/
    assert_failure
    assert_recorded '.protocol == "etcd" and .event == "refusal"' '[.user, .error, .keys]' \
        '["ann","forbidden",[{"end":"other0","op":"delete","part":"then","start":"other/"}]]'
}

@test "changes of users, backups, faults and members are recorded" {
    local token
    token=$(make_user bob admin)
    assert_recorded '.action == "role_grant"' '[.auth, .role, .keys]' \
        '["member_certificate","ann",[{"end":"ann0","op":"readwrite","start":"ann/"}]]'
    assert_recorded '.action == "token_create" and .target_user == "bob"' .target_token "\"$(cut -d_ -f2 <<<"$token")\""
    secure_ctl "$token" backup "$BATS_TEST_TMPDIR/backup.db"
    assert_recorded '.event == "backup" and .offset == 0' .user '"bob"'
    as "$token" POST "$FOLLOWER" /faults '{"kind":"delay","peer":"*","delay_ms":1}'
    as "$token" DELETE "$FOLLOWER" /faults
    assert_recorded '.op == "fault_add"' '.fault' '"delay peer=* delay_ms=1"'
    as "$token" DELETE "$FOLLOWER" /members/node9
    assert_recorded '.op == "member_remove"' '[.node, .member, .error]' "[\"$FOLLOWER\",\"node9\",\"not_found\"]"
    as "$token" DELETE "$FOLLOWER" /users/bob
    assert_recorded '.action == "user_remove"' '[.user, .target_user, .outcome]' '["bob","bob","ok"]'
}

@test "a refusal of a write with too many fences lists only those within the limit" {
    local fences
    fences=$(printf 'f=1,%.0s' {1..40})
    as unknown:secret-guess PUT "$FOLLOWER" /kv/fenced -d x -H "RaftKV-If: ${fences%,}"
    assert_recorded '.keys[0].key == "fenced"' '[.error, (.keys | length) + (.keys_omitted // 0)]' '["unauthenticated",17]'
}

@test "every kind of refusal is recorded and counted" {
    local i
    as - GET "$FOLLOWER" /kv/anonymous
    assert_recorded '.keys[0].key == "anonymous"' '[.event, .user, .auth, .error]' '["refusal",null,"none","unauthenticated"]'
    as "$ANN" GET "$FOLLOWER" '/watch?prefix=watched/'
    assert_recorded '.op == "watch"' '[.user, .error, .keys]' '["ann","forbidden",[{"op":"read","prefix":"watched/"}]]'
    as "$ANN" GET "$FOLLOWER" /debug/log
    assert_recorded '.path == "/debug/log"' '[.user, .op, .error]' '["ann","admit","forbidden"]'
    as "$ANN" GET "$FOLLOWER" /kv/ann/origin -H 'Origin: https://elsewhere.example'
    assert_recorded '.path == "/kv/ann/origin"' .error '"forbidden"'
    http GET "$FOLLOWER" /kv/plain
    assert_recorded '.path == "/kv/plain"' '[.address, (.reason | test("requires TLS"))]' '["127.0.0.1",true]'
    as secret-name:secret-guess GET "$FOLLOWER" /kv/nameless
    assert_recorded '.keys[0].key == "nameless"' '[.auth, .claimed_user]' '["password",null]'
    make_user eve >/dev/null
    for i in {1..20}; do
        as "eve:secret-guess$i" POST "$FOLLOWER" /auth/login '{}'
        [ "$http_status" = 401 ] || break
    done
    assert_recorded '.error == "overloaded"' '[.event, .action, .user, .claimed_user]' '["refusal","login",null,"eve"]'
    assert_equal "$(select_lines '.claimed_user == "eve"' | wc -l)" "$i"
    as @node GET "$FOLLOWER" /metrics
    assert_regex "$http_body" $'\nraftkv_auth_enabled 1\n.*\nraftkv_auth_refusals_total\\{reason="limited"\\} 1\n'
}

@test "any key stays text in a line of bounded size" {
    as "$ANN" PUT "$LEADER" '/kv/ann/%22%5C%0A%1B%C2%9B%C3%A9%00' --data-binary x
    assert_recorded '.keys[0].key == "ann/\"\\\n\u001b\u009bé\u0000"' .outcome '"ok"'
    as "$ANN" PUT "$LEADER" /kv/ann/%FF --data-binary x
    assert_recorded '.keys[0].key_base64' .keys '[{"key_base64":"YW5uL/8=","op":"put"}]'
    as "$ANN" PUT "$LEADER" "/kv/ann/x$(printf '%%C3%%A9%.0s' {1..300})" --data-binary x
    assert_recorded '.keys[0].key_bytes == 605' '.keys[0].key | utf8bytelength' 511
    long_batch
    as @node POST "$LEADER" /batch "${batch[@]}"
    assert_recorded '.op == "batch"' '[.keys_omitted > 0, (.keys | length) + .keys_omitted]' '[true,120]'
    [ "$(lines | wc -L)" -lt 65536 ]
    refute grep -qP '[\x00-\x1f]' "${AUDIT_FILES[@]}"
}

@test "a write that times out has the outcome unknown" {
    find_secure_roles
    manage POST /faults '{"kind":"delay","peer":"*","delay_ms":300}'
    as "$ANN" PUT "$LEADER" '/kv/ann/unsure?timeout=50ms' --data-binary secret-value
    manage DELETE /faults
    assert_recorded '.keys[0].key == "ann/unsure"' '[.event, .outcome, .version]' '["change","unknown",null]'
}

@test "a secret in the place of a name, a key or an address is neither quoted nor recorded" {
    local command
    for command in 'token create' 'token list' 'user add' 'user show' 'user grant ann' 'get a --user'; do
        # shellcheck disable=SC2086 # several words
        run secure_ctl "$ADMIN_TOKEN" $command "$ANN"
        assert_failure 2
        refute_output --partial "${ANN: -20}"
    done
    run secure_ctl "$ANN" put "misplaced/$ANN" x
    assert_recorded '.keys[0].key // "" | startswith("misplaced/")' '.keys[0].key' "\"misplaced/${ANN:0:-43}\""
    run secure_ctl "$ADMIN_TOKEN" member add misplaced "https://ann:ann-password@127.0.0.1:$(node_file node1 port '')"
    assert_recorded '.new_member == "misplaced"' '[.url, .outcome]' '[null,"not_applied"]'
}

@test "no line of the tests above has a value, a password, a token or a hash" {
    lines | jq -e . >/dev/null
    refute grep -E 'rkv_([^0-9]|[0-9]+_[^"])' "${AUDIT_FILES[@]}"
    refute grep -F -e secret- -e c2VjcmV0 -e ann-password -e argon2 -e "${ANN: -20}" "${AUDIT_FILES[@]}"
}

# ---- the file ----

@test "a file that cannot be opened keeps the node from starting" {
    local file port
    cd "$BATS_TEST_TMPDIR"
    free_port port
    mkfifo fifo
    for file in missing/audit . fifo ''; do
        run timeout "$E2E_WAIT_SECONDS" "$RAFTKV_BIN/raftkv-node" --port "$port" --data-dir data --audit-log "$file"
        assert_failure
        assert_output --partial "--audit-log: cannot open '$file'"
    done
    [ ! -e data ]
}

@test "the file is appended to, reopened on SIGHUP, kept if that fails, and flushed at a stop" {
    cd "$BATS_TEST_TMPDIR"
    mkdir logs
    printf '{"event":"earlier"}' >logs/audit # a full disk has cut off the end of the line
    start_solo "$PWD/logs/audit"
    http PUT solo /kv/1 --data-binary x
    assert_recorded '.op == "put"' '[.user, .auth]' '[null,"none"]'
    mv logs old
    kill -HUP "$(pid_of solo)"
    wait_until "$E2E_WAIT_SECONDS" metric_is raftkv_audit_failing 1
    http PUT solo /kv/2 --data-binary x
    wait_until "$E2E_WAIT_SECONDS" metric_is 'raftkv_audit_lines_total{event="change"}' 2
    mkdir logs
    kill -HUP "$(pid_of solo)"
    wait_until "$E2E_WAIT_SECONDS" metric_is raftkv_audit_failing 0
    http PUT solo /kv/3 --data-binary x
    stop_node solo
    assert_equal "$(jq -Rr 'fromjson | .keys[0].key // .event' old/audit | xargs)" 'earlier start 1 2'
    assert_equal "$(jq -r '.keys[0].key // .event' logs/audit | xargs)" '3 stop'
}

@test "a full disk stops no write, and the gap is recorded afterwards" {
    cd "$BATS_TEST_TMPDIR"
    ln -s /dev/full audit
    start_solo "$PWD/audit"
    assert_equal "$(repeat 20 /kv/a -X PUT --data-binary x)" '20 200'
    wait_until "$E2E_WAIT_SECONDS" metric_is 'raftkv_audit_lines_dropped_total{event="change"}' 20
    metric_is raftkv_audit_failing 1
    assert_equal "$(grep -c 'audit write failed.*No space' "$(log_of solo)")" 1
    rm audit
    kill -HUP "$(pid_of solo)"
    assert_recorded '.event == "gap"' '[.changes, .refusals, .from <= .until]' '[20,0,true]'
    wait_until "$E2E_WAIT_SECONDS" metric_is raftkv_audit_failing 0
}

# bats test_tags=long
@test "a line that is cut off by a full disk spoils no other" {
    cd "$BATS_TEST_TMPDIR"
    truncate -s 1G audit # beyond the size of every other file of the node
    echo >>audit
    start_solo "$PWD/audit"
    http PUT solo /kv/1 --data-binary x
    wait_until "$E2E_WAIT_SECONDS" metric_is 'raftkv_audit_lines_total{event="change"}' 1
    prlimit --pid "$(pid_of solo)" --fsize=$(($(stat -c %s audit) + 20)):
    http PUT solo /kv/2 --data-binary x
    wait_until "$E2E_WAIT_SECONDS" metric_is raftkv_audit_failing 1
    prlimit --pid "$(pid_of solo)" --fsize=unlimited:
    stop_node solo
    assert_equal "$(tail -c +$((2 ** 30 + 2)) audit | jq -Rr '(fromjson | .changes // .event)? // length' | xargs)" \
        'start change 20 1 stop'
}

copy_has() { # CHANGES DROPPED
    [ "$(grep -c '"event":"change"' copy)" = "$1" ] && grep -q "\"gap\",\"changes\":$2," copy
}

# bats test_tags=long
@test "a pipe that nobody reads delays no write, and every line is delivered or counted" {
    local pipe reader dropped
    cd "$BATS_TEST_TMPDIR"
    mkfifo fifo
    exec {pipe}<>fifo
    start_solo "$PWD/fifo"
    long_batch
    assert_equal "$(repeat 360 /batch "${batch[@]}")" '360 200'
    dropped=$(metric 'raftkv_audit_lines_dropped_total{event="change"}')
    [ "$dropped" -gt 0 ]
    stdbuf -oL cut -c -150 <fifo >copy 3>&- {pipe}<&- &
    reader=$!
    wait_until "$E2E_WAIT_SECONDS" copy_has $((360 - dropped)) "$dropped" || { kill "$reader"; false; }
    kill "$reader"
    wait "$reader" || true

    assert_equal "$(repeat 3 /batch "${batch[@]}")" '3 200'
    stop_node solo
    grep -q 'audit incomplete' "$(log_of solo)"
}

# bats test_tags=long
@test "a flood of refusals is limited, and displaces no change" {
    local path
    start_solo "$BATS_TEST_TMPDIR/audit"
    path=/kv/$(printf '%%01%.0s' {1..150})
    assert_equal "$(repeat 1800 "$path" -H 'Origin: http://elsewhere.example')" '1800 403'
    assert_equal "$(repeat 50 /kv/a -X PUT --data-binary x)" '50 200'
    stop_node solo
    assert_equal "$(lines | jq -sc '[(map(select(.op == "put")) | length), (map(.changes // 0) | add),
        (map(.refusals // 0) | add > 0), (map(.refusals // if .event == "refusal" then 1 else 0 end) | add)]')" \
        '[50,0,true,1800]'
}
