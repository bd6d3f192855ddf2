# Transactions, counters, ranges, past versions and fences, as raftkv-txn(7) describes them.
# shellcheck disable=SC2016,SC2030,SC2031,SC2034,SC2154 # jq's variables; bats' subshells; shared with api.bash
# bats file_tags=quick
load helper
load api

setup_file() {
    export E2E_DIR=$BATS_FILE_TMPDIR
    three_nodes
}

txn() { # NODE JSON [CURL_ARGUMENT…]
    http POST "$1" /txn -H 'Content-Type: application/json' --data-binary "$2" "${@:3}"
}

fill() { # PREFIX COUNT: in batches of 1,024
    jq -nr --arg prefix "$1" --argjson count "$2" 'range(0; $count; 1024) as $from
        | {ops: [range($from; [$from + 1024, $count] | min) | {op: "put", key: "\($prefix)\(100000 + .)", value: ""}]}
        | "POST\t/batch\t\(tojson)\tContent-Type: application/json"' | requests "$LEADER"
    jq -es 'all(.status == 200)' "$answers" >/dev/null
}

@test "an item tells when its key was created, and how often it was written" {
    put "$LEADER" item 1
    local first=$version
    put "$FOLLOWER" item 2
    for _ in read cached; do
        http GET "$FOLLOWER" /kv/item
        holds '.created == $first and .writes == 2 and (has("lease") | not)' --argjson first "$first"
    done
    http DELETE "$LEADER" /kv/item
    put "$LEADER" item 3
    http GET "$LEADER" '/kv?prefix=item'
    holds '.items[0] | .created == .version and .writes == 1'
}

@test "a transaction runs one branch in order, with one version, on the leader and through a follower" {
    local node
    for node in "$LEADER" "$FOLLOWER"; do
        put "$node" "$node/a" old
        put "$node" "$node/b" x
        local request='{"then":[{"op":"get","key":"N/a"},{"op":"put","key":"N/a","value_base64":"/w=="},
            {"op":"get","key":"N/a"},{"op":"delete","key":"N/b"},{"op":"get","key":"N/b"},{"op":"add","key":"N/n","by":-3}],
            "if":[{"key":"N/b","version":'$version'},{"key":"N/c","absent":true},{"key":"N/a","present":true},
            {"key":"N/a","value":"ol\u0064"}]'
        request=${request//N/$node}
        txn "$node" "$request}"
        replied 200
        holds '.succeeded and (.version as $v | .results | .[0].value == "old" and .[1].version == $v
            and .[2].value_base64 == "/w==" and .[2].writes == 2 and .[3].deleted and .[4].found == false
            and .[5].value == "-3" and .[5].version == $v and map(.op) == ["get", "put", "get", "delete", "get", "add"])'
        [ "$(http_header RaftKV-Index)" = "$(the .version)" ]
        version=$(the .version)

        txn "$node" "$request}"
        refused 412 precondition_failed not_applied
        holds '.error | (.message | startswith("if[0]: ")) and (.found | map([.version, .held]))
            == [[0, false], [0, true], [$v, true], [$v, false]]' --argjson v "$version"
        txn "$node" "$request"',"else":[{"op":"get","key":"'"$node"'/n"}]}'
        holds '.succeeded == false and .results[0].value == "-3"'
        txn "$node" "$request"',"else":[]}'
        holds '.succeeded == false and .results == []'
    done
}

@test "a transaction that only reads takes no place in the log" {
    put "$LEADER" r/a 1
    txn "$FOLLOWER" '{"if":[{"key":"r/a","value":"1"}],"then":[{"op":"get","key":"r/a"},{"op":"get","key":"r/b"}]}'
    holds '.succeeded and (.results | map(.found) == [true, false])'
    txn "$FOLLOWER" '{"if":[{"key":"r/a","absent":true}]}'
    refused 412 precondition_failed not_applied
    local before
    before=$(ask "$LEADER" /metrics | grep '^raftkv_proposals_total')
    json_post "$LEADER" '/txn?consistency=stale' '{"then":[{"op":"get","key":"r/a"}]}'
    holds '.results[0].value == "1"'
    [ "$(ask "$LEADER" /metrics | grep '^raftkv_proposals_total')" = "$before" ]
    json_post "$LEADER" '/txn?consistency=stale' '{"then":[{"op":"delete","key":"r/a"}]}'
    refused 400 bad_request not_applied
}

@test "a retry gets the first attempt's results from any node, although the keys have changed" {
    local request='{"then":[{"op":"add","key":"once","by":1},{"op":"get","key":"seen"}]}' first node
    put "$LEADER" seen before
    txn "$FOLLOWER" "$request" -H 'RaftKV-Client: retry' -H 'RaftKV-Seq: 1' -H "RaftKV-Since: $version"
    first=$http_body
    put "$LEADER" seen after
    for node in "$LEADER" "$FOLLOWER"; do
        txn "$node" "$request" -H 'RaftKV-Client: retry' -H 'RaftKV-Seq: 1'
        [ "$http_body" = "$first" ]
        [ "$(http_header RaftKV-Replayed)" = 1 ]
    done
    holds '.results | map(.value) == ["1", "before"]'
    txn "$FOLLOWER" '{"then":[{"op":"delete","key":"once"}]}' -H 'RaftKV-Client: retry' -H 'RaftKV-Seq: 1'
    refused 409 seq_reused not_applied
    txn "$FOLLOWER" "$request" -H 'RaftKV-Client: stranger' -H 'RaftKV-Seq: 2'
    refused 409 session_unknown unknown
}

@test "once the history has moved on, a past read is refused, and a retry still learns its outcome" {
    unset E2E_DIR
    start_cluster 1 --history-time 1s
    local request='{"then":[{"op":"add","key":"n","by":1},{"op":"get","key":"n"}]}'
    txn node1 "$request" -H 'RaftKV-Client: late' -H 'RaftKV-Seq: 1'
    local applied
    applied=$(the .version)
    put node1 other x
    trimmed() { http GET node1 "/kv/n?at=$((applied - 1))" && [ "$http_status" = 410 ]; }
    wait_until "$E2E_WAIT_SECONDS" trimmed
    refused 410 compacted none
    http GET node1 "/kv/n?at=$(the .error.oldest)"
    replied 200
    txn node1 "$request" -H 'RaftKV-Client: late' -H 'RaftKV-Seq: 1'
    holds '. == {succeeded: true, version: $v, results_gone: true}' --argjson v "$applied"
}

# bats test_tags=long
@test "clients that do not read their results cannot fill a node's memory" {
    unset E2E_DIR
    start_cluster 1 --max-value-size 16MiB
    head -c 16777216 /dev/zero | tr '\0' x >"$BATS_TEST_TMPDIR/value"
    put node1 big "@$BATS_TEST_TMPDIR/value"
    local request='{"then":[{"op":"get","key":"big"}]}' fd status=200
    for _ in $(seq 30); do
        exec {fd}<>"/dev/tcp/127.0.0.1/$(port_of node1)"
        printf 'POST /txn HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s' \
            "${#request}" "$request" >&"$fd"
        read -r _ status _ <&"$fd"
        [ "$status" = 200 ] || break
    done
    [ "$status" = 429 ]
    txn node1 '{"then":[{"op":"get","key":"big"},{"op":"add","key":"n","by":1}]}'
    holds '.succeeded and .results_gone'
}

@test "a counter adds, and refuses what is not a number or does not fit" {
    put "$LEADER" text abc
    requests "$FOLLOWER" <<END
POST	/kv/count?add=9223372036854775807
POST	/kv/count?add=1
POST	/kv/count?add=-9223372036854775808	{}
POST	/kv/text?add=1
POST	/txn	{"then":[{"op":"put","key":"count","value":"0"},{"op":"add","key":"text","by":"1"}]}	Content-Type: application/json
POST	/kv/count?add=1		If-None-Match: *
GET	/kv/count
END
    http_body=$(jq -cs . "$answers")
    holds 'map([.status, .body.value // .body.error.code]) == [[200, "9223372036854775807"], [409, "overflow"],
        [200, "-1"], [409, "not_a_number"], [409, "not_a_number"], [412, "precondition_failed"], [200, "-1"]]'
    holds '.[4].body.error | .outcome == "not_applied" and (.message | startswith("then[1]: "))'
}

@test "a scan at a version shows one moment on all pages, and a count agrees with it" {
    fill past/ 5000
    local at next
    at=$(jq -s 'last.body.version' "$answers")
    http GET "$FOLLOWER" '/kv?prefix=past/&at=now&limit=4990&keys_only'
    holds '(.items | length) == 4990 and .index >= $at' --argjson at "$at"
    next=$(the .next)
    http DELETE "$FOLLOWER" '/kv?prefix=past/&start=past/104995'
    holds '.deleted == 5 and .more == false'
    fill past/104991/ 3000
    http GET "$LEADER" "/kv?cursor=$next&limit=9"
    holds '.items | map(.key) == [range(104990; 104999) | "past/\(.)"]'
    http GET "$LEADER" "/kv?cursor=$(the .next)"
    holds '(.items | map(.key)) == ["past/104999"] and .next == null'
    http GET "$LEADER" "/kv?cursor=$next&at=1"
    refused 400 bad_request

    http GET "$FOLLOWER" "/kv?prefix=past/&count&at=$at"
    holds '. == {count: 5000, index: $at}' --argjson at "$at"
    http GET "$FOLLOWER" '/kv?prefix=past/&count'
    holds '.count == 7995'
    http GET "$FOLLOWER" "/kv/past/104999?at=$at"
    replied 200
    [ "$(http_header RaftKV-Index)" = "$at" ]
    http GET "$FOLLOWER" /kv/past/104999
    refused 404 not_found
    http GET "$FOLLOWER" '/kv/past/104999?at=0'
    refused 410 compacted
    holds '.error.message | startswith("version 0 is older than the history")'
    http GET "$FOLLOWER" '/kv/past/104999?at=99999999&timeout=500ms&consistency=stale'
    refused 504 timeout
    holds '.error.message | capture("^version 99999999 does not exist yet .* at version (?<v>[0-9]+)$").v
        | tonumber > $at' --argjson at "$at"
}

@test "a range delete stops at 10,000 keys, and stays within its prefix and bounds" {
    fill range/ 10003
    put "$LEADER" range0 beyond
    requests "$FOLLOWER" <<END
DELETE	/kv?prefix=range/&start=s
DELETE	/kv?prefix=range/&end=range/100001
DELETE	/kv?prefix=range/&end=z
DELETE	/kv?prefix=range/
GET	/kv?prefix=range&count
END
    http_body=$(jq -cs 'map(.body | .count // [.deleted, .more])' "$answers")
    holds '. == [[0, false], [1, false], [10000, true], [2, false], 1]'
}

@test "every kind of write applies behind a fence that holds, and none behind one that does not" {
    put "$LEADER" 'the%3Dlock%2C' x
    local token=$version json='Content-Type: application/json'
    fenced() { # VERSION
        sed "s/\$/\tRaftKV-If: nothing=0, none=0\tRaftKV-If: the%3Dlock%2C=$1/" <<END | requests "$FOLLOWER"
PUT	/kv/f/a	1
POST	/kv/f/n?add=2	{}
POST	/batch	{"ops":[{"op":"put","key":"f/b","value":""},{"op":"delete","key":"f/c"},{"op":"delete","key":"f/a"}]}	$json
DELETE	/kv/f/b	-
POST	/txn	{"if":[{"key":"f/a","present":true}],"else":[{"op":"put","key":"f/d","value":""}]}	$json
DELETE	/kv?prefix=f/	-
POST	/leases	{"ttl":"1s"}	$json
END
        http_body=$(jq -cs . "$answers")
    }
    fenced $((token - 1))
    holds 'length == 7 and all(.status == 412 and (.body.error | .outcome == "not_applied" and (has("version") | not)
        and .found[2] == {key: "the=lock,", version: $v, held: false, fence: true}))' --argjson v "$token"
    fenced "$token"
    holds 'map(.status) == [200, 200, 200, 200, 200, 200, 201] and .[3].body.deleted and .[5].body.deleted == 2
        and .[2].body.deletes == [{key: "f/a", deleted: true}, {key: "f/c", deleted: false}]'
    http PUT "$FOLLOWER" '/kv/the%3Dlock%2C' -d y -H 'RaftKV-If: nothing=0' -H 'If-None-Match: *'
    refused 412 precondition_failed not_applied
    holds '.error.version == $v' --argjson v "$token"
}

@test "a version may be a string, and a failed condition or fence names its key as text" {
    put "$LEADER" named x
    txn "$FOLLOWER" '{"if":[{"key":"named","version":"'"$version"'"}]}'
    holds '.succeeded'
    txn "$FOLLOWER" '{"if":[{"key":"named","version":"1"}]}'
    holds '.error.message | endswith($text)' --arg text "the key 'named' has version $version"
    http PUT "$FOLLOWER" /kv/named -d y -H 'RaftKV-If: a%00%1B%FF%27=1'
    holds '.error.message | endswith($text)' --arg text "its key 'a\\x00\\x1b\\xff\\x27' is absent"
    http PUT "$FOLLOWER" /kv/named -d y -H "RaftKV-If: $(printf '%%0A%.0s' {1..500})=1"
    holds '.error.message | endswith($text)' --arg text "\\x0a'... is absent"
}

@test "a bad request is refused with a message that names the field" {
    local json='Content-Type: application/json' table=$BATS_TEST_TMPDIR/table
    cat >"$table" <<END
400 'when'	POST	/txn	{"when":[]}	$json
400 'if' or 'then'	POST	/txn	{}	$json
400 then[1]: field 'value'	POST	/txn	{"then":[{"op":"get","key":"a"},{"op":"put","key":"a"}]}	$json
400 then[1]	POST	/txn	{"then":[{"op":"delete","key":"a"},{"op":"add","key":"a","by":1}]}	$json
400 then[0]: 'ttl'	POST	/txn	{"then":[{"op":"put","key":"a","value":"","ttl":"1ms"}]}	$json
400 if[0]: the key is empty	POST	/txn	{"if":[{"key":"","absent":true}]}	$json
413 'then'	POST	/txn	$(jq -nc '{then: [range(1025) | {op: "get", key: "a"}]}')	$json
400 add=x	POST	/kv/a?add=x
400 add=9223372036854775808	POST	/kv/a?add=9223372036854775808
405 POST is not allowed	POST	/kv/a
405 POST with ?add=N	POST	/kv/a
400 takes no body	POST	/kv/a?add=1	5
400 field 'version'	POST	/txn	{"if":[{"key":"a","version":"9007199254740993"}]}	$json
400 field 'version'	POST	/txn	{"if":[{"key":"a","version":""}]}	$json
400 must be a duration	PUT	/kv/a?ttl=1h30
400 must be a duration	PUT	/kv/a?ttl=1s&wait=1,5s	x	If-None-Match: *
400 must be a duration	GET	/watch?key=a&wait=10m30s
400 'prefix'	DELETE	/kv
400 'prefix'	DELETE	/kv?start=
400 'prefix'	DELETE	/kv?prefix=
400 'prefix'	DELETE	/kv?prefix=&end=z
400 'prefix'	DELETE	/kv?start=a&end=
400 'prefix'	DELETE	/kv?prefix=a&start=
400 at=	GET	/kv/a?at=yesterday
400 limit	GET	/kv?count&limit=1
400 ttl=0	PUT	/kv/a?ttl=0
400 'ttl'	PUT	/kv/a?ttl=721h
400 'lease'	PUT	/kv/a?ttl=1s&lease=1
400 lease=x	PUT	/kv/a?lease=x
400 If-None-Match	PUT	/kv/a?ttl=1s&wait=1s
400 'ttl' or 'lease'	PUT	/kv/a?wait=1s	x	If-None-Match: *
400 'wait'	PUT	/kv/a?ttl=1s&wait=11m	x	If-None-Match: *
400 'ttl'	POST	/leases	{"ttl":15}	$json
400 /leases/x	GET	/leases/x
400 'cursor'	GET	/leases?cursor=x
400 RaftKV-If	PUT	/kv/a	x	RaftKV-If: a
400 RaftKV-If	PUT	/kv/a	x	RaftKV-If: a=1,
400 RaftKV-If	PUT	/kv/a	x	RaftKV-If: %=1
413 16 fences	PUT	/kv/a	x	RaftKV-If: $(seq -s, -f 'k%g=0' 17)
400 RaftKV-If	POST	/leader	{}	$json	RaftKV-If: a=0
400 RaftKV-Since	PUT	/kv/a	x	RaftKV-Client: c	RaftKV-Seq: 1	RaftKV-Since: now
403 members	POST	/forward/command	x
400 command	POST	/forward/command	x	RaftKV-Forwarded: 1
403 members	POST	/forward/bundle	x
400 bundle	POST	/forward/bundle	x	RaftKV-Forwarded: 1
END
    cut -f 2- "$table" | requests "$FOLLOWER"
    run jq -cs --rawfile table "$table" '[., ($table | rtrimstr("\n") | split("\n") | map(split("\t")[0]))]
        | transpose[] | . as [$got, $wanted]
        | select("\($got.status)" != $wanted[:3] or ($got.body.error.message | contains($wanted[4:]) | not))
        | [$wanted, $got.status, $got.body]' "$answers"
    assert_success
    assert_output ''
}
