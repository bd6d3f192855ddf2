# Secondary indexes over HTTP. Most tests share a cluster, and each of them has a prefix and an index of its own.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154
load helper
load api
load cluster
load etcd
load auth

setup_file() {
    export E2E_DIR=$BATS_FILE_TMPDIR
    start_etcd_cluster 3 --enable-faults
    find_roles
}

teardown() {
    rm -f "$BATS_TEST_TMPDIR/churn"
    [ -z "${churn_pid:-}" ] || kill "$churn_pid" 2>/dev/null || true
    end_test
}

JSON='Content-Type: application/json'

create() { # NAME JSON [CURL_ARGUMENT…]
    http PUT "$FOLLOWER" "/indexes/$1" -H "$JSON" --data-binary "${@:2}"
}

index_on() { # NAME PATH [TYPE]: the prefix is NAME/
    create "$1" "{\"prefix\":\"$1/\",\"path\":\"$2\",\"type\":\"${3:-string}\"}"
    replied 201
}

put_all() { # KEY VALUE…
    printf 'PUT\t/kv/%s\t%s\n' "$@" | requests "$LEADER"
    assert_equal "$(jq -s 'map(.status) | unique' -c "$answers")" '[200]'
}

# Takes lines QUERY|KEYS from stdin. The keys are given without the prefix.
finds() { # NAME
    local lines
    lines=$(cat)
    sed "s/|.*//; s,^,GET\t/kv?index=$1\&," <<<"$lines" | sed 's/&$//' | requests "$FOLLOWER"
    assert_equal "$(jq -r --arg prefix "$1/" '(.request | sub("^[^&]*&?"; "")) + "|"
        + (.body | .error.message // (.items | map(.key | ltrimstr($prefix)) | join(" ")))' "$answers")" "$lines"
}

has_state() { [[ $(ask "$1" "/indexes/$2") == *"\"state\":\"$3\""* ]]; } # NODE NAME STATE
is_gone() { [[ $(ask "$1" "/indexes/$2") == *not_found* ]]; }
says() { holds '.error.message | contains($text)' --arg text "$1"; }
index_load() { /usr/bin/python3 "$BATS_TEST_DIRNAME/index_load.py" "$@"; }

# Each step of building or dropping needs a round trip to a follower.
slow_steps() {
    post "$LEADER" /faults '{"kind":"delay","peer":"*","delay_ms":150}'
    replied 200
}

begin_churn() { # PREFIX KEYS
    : >"$BATS_TEST_TMPDIR/churn"
    # shellcheck disable=SC2046 # URLs have no blanks
    /usr/bin/python3 "$BATS_TEST_DIRNAME/index_load.py" churn "$BATS_TEST_TMPDIR/churn" "$1" "$2" $(node_urls) 3>&- &
    churn_pid=$!
}

churned() { [ "$(wc -l <"$BATS_TEST_TMPDIR/churn")" -ge "$1" ]; }
await_churn() { wait_until "$E2E_WAIT_SECONDS" churned $(($(wc -l <"$BATS_TEST_TMPDIR/churn") + $1)); }

end_churn() {
    rm "$BATS_TEST_TMPDIR/churn"
    wait "$churn_pid"
    churn_pid=
}

# ---- creating and dropping ----

@test "an index is created, shown, listed and dropped through a follower" {
    put_all life/1 '{"a":{"b":"x"}}' life/2 'not JSON' lifeboat '{"a":{"b":"x"}}'
    create life '{"prefix":"life/","path":"/a/b"}'
    replied 201
    holds 'keys == ["created", "version"] and .created'
    local id
    id=$(the .version)
    http GET "$FOLLOWER" /indexes/life
    holds '. == {name: "life", id: $id, prefix: "life/", path: "/a/b", type: "string", state: "ready", done: 2,
        truncated: 0}' --arg id "$id"
    http GET "$LEADER" "/indexes?consistency=stale&min_index=$id"
    holds '.index >= ($id | tonumber) and (.indexes | map(select(.name == "life") | .id)) == [$id]' --arg id "$id"
    finds life <<<'eq=x|1'

    create life '{"prefix":"life/","path":"/a/b","type":"string"}'
    replied 200
    holds '.created == false'
    create life '{"prefix":"life/","path":"/a/b","type":"number"}'
    refused 409 index_exists not_applied
    says 'drop it first'
    http DELETE "$FOLLOWER" '/indexes/life?redirect'
    replied 307
    http DELETE "$FOLLOWER" /indexes/life
    holds 'keys == ["version"]'
    http DELETE "$FOLLOWER" /indexes/life
    refused 404 not_found not_applied
    says 'no such index'
    printf '%s\n' /indexes/life '/kv?index=life' '/kv?index=life&count' | all_refused 404 not_found "$FOLLOWER" GET
    assert_equal "$(field .body.error.message "$answers" | uniq)" 'no such index'
}

@test "a session makes creating and dropping happen once" {
    local first session=(-H 'RaftKV-Client: once')
    create once '{"prefix":"once/","path":""}' "${session[@]}" -H 'RaftKV-Seq: 1'
    first=$http_body
    http DELETE "$LEADER" /indexes/once
    create once '{"prefix":"once/","path":""}' "${session[@]}" -H 'RaftKV-Seq: 1'
    replied 201
    assert_equal "$http_body $(http_header RaftKV-Replayed)" "$first 1"
    is_gone "$FOLLOWER" once

    index_on once /a
    http DELETE "$FOLLOWER" /indexes/once "${session[@]}" -H 'RaftKV-Seq: 2'
    first=$http_body
    index_on once /b
    http DELETE "$FOLLOWER" /indexes/once "${session[@]}" -H 'RaftKV-Seq: 2'
    assert_equal "$http_status $http_body" "200 $first"
    has_state "$FOLLOWER" once ready
    create once '{"prefix":"once/","path":"/b"}' "${session[@]}" -H 'RaftKV-Seq: 2'
    refused 409 seq_reused
}

@test "a cluster has at most 32 indexes" {
    local i
    for ((i = 0; i < 33; i++)); do
        printf 'PUT\t/indexes/many%s\t{"prefix":"many/","path":"/a"}\t%s\n' $i "$JSON"
    done | requests "$FOLLOWER"
    http_body=$(tail -n 1 "$answers" | field .body)
    holds '.error | .code == "too_large" and .outcome == "not_applied" and (.message | contains("32 secondary indexes"))'
    http GET "$FOLLOWER" /indexes
    holds '.indexes | length == 32'
    assert_equal "$(metric_of "$FOLLOWER" 'raftkv_indexes{state="ready"}')" 32
    the '.indexes[].name | select(startswith("many")) | "DELETE\t/indexes/" + .' | requests "$FOLLOWER"
}

# ---- lookups ----

@test "bounds select strings and numbers, in the order of the field and then of the key" {
    index_on s /v
    index_on n /v number
    put_all s/1 '{"v":"b"}' s/2 '{"v":"a"}' s/3 '{"v":"b"}' s/4 '{"v":""}' s/5 '{"v":"é &\u0000"}' s/6 '{"v":1}' \
        s/7 '{"v":["c","a"]}' n/1 '{"v":10}' n/2 '{"v":9}' n/3 '{"v":-1.5}' n/4 '{"v":1e1}' n/5 '{"v":"9"}'
    finds s <<'END'
|4 2 7 1 3 5
reverse|5 3 1 7 2 4
eq=b|1 3
eq=|4
eq=1|
eq=%C3%A9%20%26%00|5
gt=a|1 3 7 5
gte=a&lt=b|2 7
gt=&lte=b&reverse|3 1 7 2
gt=c&lt=a|
END
    finds n <<'END'
|3 2 1 4
eq=1.0e%2B1|1 4
lt=0|3
gte=9&lt=10|2
eq=9&consistency=lease|2
END
    http GET "$FOLLOWER" '/kv?prefix=n/2'
    local scanned=$http_body
    http GET "$FOLLOWER" '/kv?index=n&eq=9'
    holds 'del(.index) == ($scan | del(.index)) and .index >= $scan.index' --argjson scan "$scanned"
    http GET "$FOLLOWER" '/kv?index=s&gte=a&count'
    holds 'keys == ["count", "index"] and .count == 5'
}

@test "every kind of write changes the index" {
    local lease
    index_on w /v
    create sum '{"prefix":"sum/","path":"","type":"number"}'
    put_all w/put '{"v":"x"}' w/moved '{"v":"x"}' w/moved '{"v":"y"}' w/r1 '{"v":"x"}' w/r2 '{"v":"x"}' w/gone '{"v":"x"}'
    post "$FOLLOWER" /batch '{"ops":[{"op":"put","key":"w/batch","value":"{\"v\":\"x\"}"},{"op":"delete","key":"w/gone"}]}'
    post "$FOLLOWER" /txn '{"then":[{"op":"put","key":"w/txn","value":"{\"v\":\"x\"}"},{"op":"delete","key":"w/put"}]}'
    post "$FOLLOWER" /leases '{"ttl":"1h"}'
    lease=$(the .lease)
    put "$FOLLOWER" "w/leased?lease=$lease" '{"v":"x"}'
    etcd_ctl_at "$FOLLOWER" put w/etcd '{"v":"x"}'
    finds w <<<$'eq=x|batch etcd leased r1 r2 txn\neq=y|moved'

    http DELETE "$FOLLOWER" '/kv?prefix=w/r'
    http DELETE "$FOLLOWER" "/leases/$lease"
    http DELETE "$FOLLOWER" /kv/w/moved
    etcd_ctl_at "$FOLLOWER" del --prefix w/e
    finds w <<<'|batch txn'

    http POST "$FOLLOWER" '/kv/sum/a?add=5'
    http POST "$FOLLOWER" '/kv/sum/a?add=-7'
    finds sum <<<$'eq=5|\neq=-2|a'

    put "$FOLLOWER" 'w/txn?ttl=1s' '{"v":"x"}'
    expired() { [[ $(ask "$FOLLOWER" /kv/w/txn) == *not_found* ]]; }
    wait_until "$E2E_WAIT_SECONDS" expired
    finds w <<<'|batch'
}

@test "pages and counts cover more entries than one step of a read" {
    index_on wide /n number
    index_load fill "$(url_of "$LEADER")" wide/ 4500
    index_load compare "$(url_of "$FOLLOWER")" wide/ wide
}

@test "a cursor continues by itself, on any node, until its index is dropped" {
    local next scan
    index_on c /v
    put_all c/1 '{"v":["a","x","y","z"]}' c/2 '{"v":"b"}' c/3 '{"v":"c"}' c/4 '{"v":"d"}' c/5 '{"v":"0"}'
    http GET "$FOLLOWER" '/kv?index=c&gte=a&reverse&keys_only&limit=2'
    holds '(.items | map(.key)) == ["c/4", "c/3"] and (.next | test("^[A-Za-z0-9_-]+$"))'
    next=$(the .next)
    http GET "$LEADER" "/kv?cursor=$next"
    holds '(.items | map(.key)) == ["c/2", "c/1"] and (.items | all(has("value") | not)) and .next == null'
    finds c <<<"gte=a&reverse&keys_only&limit=1&cursor=$next|2"
    finds c <<<'max_bytes=1|5'

    http GET "$FOLLOWER" '/kv?prefix=c/&limit=1'
    scan=$(the .next)
    printf "/kv?cursor=$next&%s\n" index=other gte=b lt=z reverse=false keys_only=false prefix=c/ at=now count |
        all_refused 400 bad_request "$FOLLOWER" GET
    printf '/kv?cursor=%s\n' "$scan&index=c" "$scan&eq=a" "${next}AA" "${next:0:20}" i |
        all_refused 400 bad_request "$FOLLOWER" GET

    http DELETE "$FOLLOWER" /indexes/c
    index_on c /v
    http GET "$FOLLOWER" "/kv?index=c&cursor=$next"
    refused 404 not_found
    says 'has been dropped'
}

@test "a prefix and keys may be binary, and as long as any key" {
    local long field
    create binary '{"prefix_base64":"/wA=","path":"/a~1b"}'
    put_all %ff%00%fe '{"a/b":"x"}' %ff%00 '{"a/b":"x"}' %ff%01 '{"a/b":"x"}'
    http GET "$FOLLOWER" /indexes/binary
    holds '.prefix_base64 == "/wA=" and (has("prefix") | not) and .path == "/a~1b"'
    http GET "$FOLLOWER" '/kv?index=binary&limit=1'
    holds '.items[0].key_base64 == "/wA="'
    http GET "$FOLLOWER" "/kv?cursor=$(the .next)"
    holds '(.items | map(.key_base64)) == ["/wD+"]'

    printf -v long '%04095d' 0
    printf -v field '%03000d' 0
    create long "{\"prefix\":\"$long\",\"path\":\"\"}"
    put_all "${long}a" "\"$field\"" "${long}b" "\"$field\"" "${long}c" "\"${field}0\""
    http GET "$FOLLOWER" "/kv?index=long&eq=$field&limit=1"
    http GET "$FOLLOWER" "/kv?index=long&eq=$field&cursor=$(the .next)"
    holds '(.items | map(.key[-1:])) == ["b"] and .next == null'
}

@test "bad input is refused with its cause" {
    local long method path body text
    printf -v long '%0257d' 0
    index_on bad /v number
    index_on text /v
    cat >"$BATS_TEST_TMPDIR/cases" <<END
PUT|/indexes/x||the body is empty
PUT|/indexes/x|[]|must be an object
PUT|/indexes/x|{"path":""}|'prefix' is missing
PUT|/indexes/x|{"prefix":""}|'path' is missing
PUT|/indexes/x|{"prefix":"","prefix_base64":"","path":""}|cannot be combined
PUT|/indexes/x|{"prefix_base64":"?","path":""}|base64
PUT|/indexes/x|{"prefix":"$(printf '%04097d' 0)","path":""}|longer than 4096
PUT|/indexes/x|{"prefix":"","path":"email"}|JSON Pointer
PUT|/indexes/x|{"prefix":"","path":"/~2"}|JSON Pointer
PUT|/indexes/x|{"prefix":"","path":"/$long"}|at most 256 bytes
PUT|/indexes/x|{"prefix":"","path":"","type":"int"}|'type' must be
PUT|/indexes/x|{"prefix":"","path":"","unique":true}|unique
PUT|/indexes/a%2Fb|{"prefix":"","path":""}|the name of an index
PUT|/indexes/%2e%2e|{"prefix":"","path":""}|the name of an index
PUT|/indexes/${long:0:65}|{"prefix":"","path":""}|the name of an index
DELETE|/indexes/a%00||the name of an index
DELETE|/indexes/bad?consistency=stale||consistency
GET|/indexes/%zz||%
GET|/indexes?limit=1||limit
GET|/kv?eq=1||need 'index'
GET|/kv?lt=1&count||need 'index'
GET|/kv?index=||the name of an index
GET|/kv?index=bad&eq=one||'eq' must be a number
GET|/kv?index=bad&gt=||'gt' must be a number
GET|/kv?index=bad&eq=1&lt=2||either 'eq'
GET|/kv?index=bad&gt=1&gte=2||either 'eq'
GET|/kv?index=bad&eq=1&eq=2||eq
GET|/kv?index=text&eq=%ff||UTF-8
GET|/kv?index=text&lt=$long||at most 256 bytes
GET|/kv?index=bad&prefix=||'prefix' does not apply
GET|/kv?index=bad&start=a||'start' does not apply
GET|/kv?index=bad&end=a||'end' does not apply
GET|/kv?index=bad&digest||'digest' does not apply
GET|/kv?index=bad&at=now||no history
GET|/kv?index=bad&limit=10001||limit
GET|/kv?index=bad&count&limit=1||count cannot be combined
GET|/kv?index=bad&cursor=||'cursor' is not valid
DELETE|/kv?index=bad&eq=1||index
END
    while IFS='|' read -r method path body text; do
        printf '%s\t%s\t%s\t%s\tExpected: %s\n' "$method" "$path" "$body" "$JSON" "$text"
    done <"$BATS_TEST_TMPDIR/cases" | requests "$FOLLOWER"
    assert_equal "$(wc -l <"$answers")" "$(wc -l <"$BATS_TEST_TMPDIR/cases")"
    assert_equal "$(jq -c '(.request | sub(".*Expected: "; "")) as $text
        | select(.status != 400 or (.body.error.message | contains($text) | not))' "$answers")" ''
    http PUT "$FOLLOWER" /indexes/x -d '{"prefix":"","path":""}'
    says 'a PUT needs Content-Type: application/json'
    create x '{"prefix":"","path":""}' -H 'RaftKV-If: a=1'
    refused 400 bad_request not_applied
    is_gone "$LEADER" x
}

@test "lookups and changes have metrics of their own" {
    counts() { ask "$FOLLOWER" /metrics | awk '/^raftkv_(client_wait_seconds_count|request_errors_total).op="(lookup|scan|index_)/ {
        print $2 }' | xargs; }
    local before after i grown=()
    read -ra before < <(counts)
    index_on m /v
    printf '%s\t%s\n' GET '/kv?index=m' GET '/kv?index=m&count' GET '/kv?index=m&at=1' DELETE /indexes/m | requests "$FOLLOWER"
    read -ra after < <(counts)
    for i in "${!after[@]}"; do grown+=($((after[i] - before[i]))); done
    # The requests and then the errors of scan, index_create, index_drop and lookup.
    assert_equal "${grown[*]}" '0 1 1 3 0 0 0 1'
}

# ---- failures ----

# bats test_tags=long
@test "building survives writes, a new leader and kill -9, and a count is exact while keys move" {
    local keys=16000 i
    index_load fill "$(url_of "$LEADER")" big/ $keys
    slow_steps
    begin_churn big/ $keys
    printf '%s\t%s\t%s\t%s\n' PUT /indexes/big '{"prefix":"big/","path":"/n","type":"number"}' "$JSON" \
        GET '/kv?index=big&consistency=stale' '' "$JSON" GET '/indexes/big?consistency=stale' '' "$JSON" | requests "$LEADER"
    kill_node "$LEADER"
    http_body=$(jq -s . "$answers")
    holds '.[0].status == 201 and .[1].status == 409 and .[1].body.error.code == "index_building"
        and (.[2].body | .state == "building" and .done > 0 and .done < $keys)' --argjson keys $keys
    restart_node "$LEADER"
    wait_until "$E2E_WAIT_SECONDS" has_state "$FOLLOWER" big ready
    wait_ready
    find_roles

    await_churn 5
    for ((i = 0; i < 15; i++)); do printf 'GET\t/kv?index=big&count&timeout=30s\n'; done | requests "$FOLLOWER"
    assert_equal "$(jq -cs 'map(.body.count) | unique' "$answers")" "[$keys]"
    end_churn
    index_load compare "$(url_of "$FOLLOWER")" big/ big
    same_everywhere

    # The name is free while the entries are still being removed.
    slow_steps
    printf "%s\t%s\t%s\t$JSON\n" DELETE /indexes/big '' GET '/kv?index=big&consistency=stale' '' \
        GET '/indexes/big?consistency=stale' '' PUT /indexes/big '{"prefix":"small/","path":""}' \
        GET '/indexes/big?consistency=stale' '' GET '/indexes?consistency=stale' '' | requests "$LEADER"
    http DELETE "$LEADER" /faults
    http_body=$(jq -s . "$answers")
    holds 'map(.status) == [200, 404, 200, 201, 200, 200] and .[2].body.state == "dropping" and .[4].body.state == "ready"
        and (.[5].body.indexes | map(select(.name == "big") | .state)) == ["dropping", "ready"]'
    http DELETE "$LEADER" /indexes/big
    wait_until "$E2E_WAIT_SECONDS" is_gone "$FOLLOWER" big
}

# ---- clusters of their own ----

@test "a restore keeps indexes but not their cursors" {
    local next
    unset E2E_DIR
    LEADER=old FOLLOWER=old
    start_node old
    wait_ready old
    put_all r/1 '"a"' r/2 '"b"'
    index_on r ''
    http GET old '/kv?index=r&limit=1'
    next=$(the .next)
    stop_node old

    prepare_node new
    "$RAFTKV_BIN/raftkv-node" restore --data-dir "$(data_dir_of new)" "$(data_dir_of old)"/kv.*.db
    start_node new
    wait_ready new
    http GET new "/kv?cursor=$next"
    refused 400 bad_request
    says restored
    http GET new '/kv?index=r&limit=1'
    http GET new "/kv?cursor=$(the .next)"
    holds '(.items | map(.key)) == ["r/2"]'
}

@test "a lookup needs the right to read the whole prefix, and changes need admin and are audited" {
    local ann part wendy next members audit
    unset E2E_DIR
    prepare_node node1
    prepare_node node2
    members=node1=$(secure_url_of node1),node2=$(secure_url_of node2)
    start_secure_node node1 --cluster "$members" --audit-log "$BATS_TEST_TMPDIR/node1.audit"
    start_secure_node node2 --cluster "$members" --audit-log "$BATS_TEST_TMPDIR/node2.audit"
    secure_ready node1 node2
    find_secure_roles
    audit=$BATS_TEST_TMPDIR/$FOLLOWER.audit
    enable_auth
    ann=$(make_user ann readwrite:a/)
    part=$(make_user part read:a/1)
    wendy=$(make_user wendy write:a/)
    manage PUT /kv/a/1 -d '"classified"'
    manage PUT /kv/a/2 -d '"classified"'
    as "$ADMIN_TOKEN" PUT "$FOLLOWER" /indexes/a '{"prefix":"a/","path":""}'
    manage PUT /indexes/all '{"prefix":"","path":""}'

    as "$ann" GET "$FOLLOWER" '/kv?index=a&limit=1'
    holds '.items[0].key == "a/1"'
    next=$(the .next)
    as "$ann" GET "$FOLLOWER" /indexes
    holds '(.indexes | map(.name)) == ["a"]'
    as "$wendy" GET "$FOLLOWER" /indexes
    holds '.indexes == []'
    get_all() { # STATUS CODE TOKEN PATH…
        printf "%s\tAuthorization: Bearer $3\n" "${@:4}" |
            CURL_CA_BUNDLE=$CERTS/ca.crt all_refused "$1" "$2" "$(secure_url_of "$FOLLOWER")" GET
    }
    get_all 403 forbidden "$ann" '/kv?index=all&eq=classified'
    get_all 403 forbidden "$part" '/kv?index=a' '/kv?index=a&count' "/kv?cursor=$next&consistency=stale"
    get_all 403 forbidden "$wendy" '/kv?index=a'
    get_all 404 not_found "$part" /indexes/a
    get_all 401 unauthenticated wrong /indexes '/kv?index=a'
    as "$ann" PUT "$FOLLOWER" /indexes/mine '{"prefix":"a/","path":""}'
    refused 403 forbidden not_applied
    says 'needs the role admin'
    as "$ann" DELETE "$LEADER" /indexes/a
    refused 403 forbidden not_applied

    # A new right works at once, even for a stale read, and a revoked one ends a lookup that has begun.
    manage POST /roles/part/grant '{"access":"read","prefix":"a/"}'
    as "$part" GET "$FOLLOWER" "/kv?cursor=$next&consistency=stale"
    holds '.items[0].key == "a/2"'
    manage DELETE /users/part/roles/part
    get_all 403 forbidden "$part" "/kv?cursor=$next"

    as "$ADMIN_TOKEN" DELETE "$FOLLOWER" /indexes/a
    wait_until "$E2E_WAIT_SECONDS" grep -q index_drop "$audit"
    assert_equal "$(jq -c 'select(.user == "admin" and .index_name or .user == "ann")
        | [.event, .op, .index_name, .prefix, .pointer, .type, .version > 0]' "$audit" | sort)" \
        '["change","index_create","a","a/","","string",true]
["change","index_drop","a",null,null,null,true]
["refusal","index_create","mine","a/","","string",false]
["refusal","lookup","all",null,null,null,false]'
    run ! grep classified "$audit"
}
