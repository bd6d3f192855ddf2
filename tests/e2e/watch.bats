# GET /watch, as raftkv-watch(7) describes it. The tests share a cluster, unless they call own_nodes.
# shellcheck disable=SC2016,SC2030,SC2031,SC2034,SC2154 # jq's variables; bats' subshells; shared with api.bash
# bats file_tags=quick
load helper
load api
load cluster

setup_file() {
    export E2E_DIR=$BATS_FILE_TMPDIR
    # A leader that needs longer than the election timeout for a large value steps down, which ends its watches.
    # With a much longer timeout, stalled readers are disconnected before an isolated leader ends their streams.
    three_nodes --enable-faults --max-value-size 2MiB --election-timeout 2s
}

teardown() {
    local pids=$BATS_TEST_TMPDIR/clients
    # shellcheck disable=SC2046
    [ ! -s "$pids" ] || kill $(<"$pids") 2>/dev/null || true
    end_test
}

own_nodes() {
    unset E2E_DIR
}

clients() { # SCENE ARGUMENT…
    python3 -B "$REPO/tests/e2e/watch_clients.py" "$@"
}

in_file() { # NAME NODE QUERY [CURL_ARGUMENT…]: a watch in the background, which writes to a file
    : >"$BATS_TEST_TMPDIR/$1"
    curl -sN "${@:4}" "$(url_of "$2")/watch?$3" >"$BATS_TEST_TMPDIR/$1" 3>&- 4>&- &
    echo $! >>"$BATS_TEST_TMPDIR/clients"
}

stream() { # NAME NODE QUERY: returns when its first line has arrived
    in_file "$@" -H 'Accept: application/x-ndjson'
    await "$1" 'length > 0'
}

lines_are() { # NAME FILTER [JQ_ARGUMENT…]: true of the list of its lines
    jq -es "${@:3}" "$2" "$BATS_TEST_TMPDIR/$1" >/dev/null 2>&1
}

await() { # NAME FILTER [JQ_ARGUMENT…]
    wait_until "$E2E_WAIT_SECONDS" lines_are "$@" || fail_with "$(head -c 2000 "$BATS_TEST_TMPDIR/$1")"
}

await_error() { # NAME CODE
    await "$1" 'last | .error.code == $code and .next > 0' --arg code "$2"
}

poll() { # NODE QUERY [CURL_ARGUMENT…]
    http GET "$1" "/watch?$2" "${@:3}"
}

has_watches() { # NODE COUNT
    [ "$(metric_of "$1" raftkv_watches)" = "$2" ]
}

poll_answers() { # NODE QUERY STATUS
    poll "$1" "$2" && [ "$http_status" = "$3" ]
}

stalled_readers() { # MIB: the size of the large values
    own_nodes
    start_node node1 --max-value-size 16MiB --election-timeout 5s
    wait_ready
    clients stalled "$(url_of node1)" "$1"
}

@test "a long poll answers at the first event, or when the wait is over" {
    local first
    put "$LEADER" poll/a 1
    first=$version
    put "$LEADER" other 1
    poll "$FOLLOWER" "prefix=poll/&from=$first"
    replied 200
    holds '.events == [{version: $v, op: "put", key: "poll/a", value: "1", created: $v, writes: 1}]
        and .next == .index + 1 and .index > $v' --argjson v "$first"
    [ "$(http_header RaftKV-Index)" = "$(the .index)" ]

    poll "$FOLLOWER" "prefix=poll/&from=$((first + 1))&wait=300ms"
    holds '.events == [] and .next > $v' --argjson v "$version"
    [ "$http_ms" -ge 300 ]

    in_file waiting "$FOLLOWER" "prefix=poll/&from=$(the .next)&wait=1m"
    wait_until "$E2E_WAIT_SECONDS" has_watches "$FOLLOWER" 1
    put "$LEADER" poll/a 2
    await waiting '.[0].events | map([.version, .value, .writes]) == [[$v, "2", 2]]' --argjson v "$version"
}

@test "the parameters select keys and parts of events" {
    local from query
    poll "$LEADER" wait=0s
    from="from=$(the .next)&wait=0s"
    json_post "$LEADER" /batch '{"ops":[{"op":"put","key":"s/b","value":"1"},{"op":"put","key":"s/a","value":"1"},
        {"op":"put","key":"s/a\u0000","value":"1"},{"op":"put","key":"s0","value":"1"},{"op":"delete","key":"s/none"}]}'
    replied 200
    for query in 'key=s/a ["s/a"]' 'prefix=s/ ["s/a","s/a\u0000","s/b"]' 'start=s/a%00&end=s0 ["s/a\u0000","s/b"]' \
        'prefix=s/&start=s/b ["s/b"]' 'prefix= ["s/a","s/a\u0000","s/b","s0"]' 'key=s []'; do
        poll "$FOLLOWER" "${query% *}&$from"
        holds '[.events[].key] == $keys' --argjson keys "${query#* }"
    done

    http DELETE "$LEADER" /kv/s/b
    poll "$FOLLOWER" "key=s/b&before=1&$from"
    holds '(.events[0] | has("before") | not) and (.events[1] | keys == ["before", "key", "op", "version"])
        and .events[1].op == "delete" and (.events[1].before | [.key, .value, .writes]) == ["s/b", "1", 1]'
    poll "$FOLLOWER" "key=s/b&before=1&values=0&$from"
    holds '.events | length == 2 and ([.. | objects | has("value")] | any | not)'
    put "$LEADER" %FF%FF $'\xfe'
    poll "$FOLLOWER" "prefix=%FF&$from"
    holds '.events | map([.key_base64, .value_base64]) == [["//8=", "/g=="]]'
}

@test "a bad request names the parameter" {
    local case long
    long=$(printf 'a%.0s' {1..4097})
    for case in from:from=x from:from=-1 from:from from:from=9007199254740992 from:from=1%002 wait:wait=11m wait:wait=5 \
        values:values=2 before:before=x timeout:timeout=0s key:key= 'prefix:key=a&prefix=a' 'end:key=a&end=b' \
        'start:start=b&end=a' 'prefix:prefix=a&start=b' "key:key=$long" "end:end=$long" limit:limit=1 'from:from=1&from=2'; do
        poll "$FOLLOWER" "${case#*:}"
        refused 400 bad_request
        holds '.error.message | contains($name)' --arg name "${case%%:*}"
    done
    poll "$FOLLOWER" '' -H 'Accept: text/event-stream' -H 'Last-Event-ID: x'
    refused 400 bad_request
    holds '.error.message | contains("Last-Event-ID")'
    put "$LEADER" "${long:1}" longest
    poll "$FOLLOWER" "key=${long:1}&from=0"
    holds '[.events[].value] == ["longest"]'
}

@test "a stream has one line for each version, from now or from the future" {
    local future
    put "$LEADER" line/old 1
    stream now "$FOLLOWER" prefix=line/
    future=$(($(field .next "$BATS_TEST_TMPDIR/now") + 20))
    stream future "$FOLLOWER" "prefix=line/&from=$future"
    json_post "$LEADER" /txn '{"then":[{"op":"put","key":"line/z","value":"1"},{"op":"delete","key":"line/old"}]}'
    await now '(.[0] | keys == ["index", "next"]) and (.[1] | .version == $v and .next == $v + 1 and .timestamp > 0
        and (.events | map([.op, .key])) == [["delete", "line/old"], ["put", "line/z"]])' --argjson v "$(the .version)"
    put_many "$LEADER" line/k 1 30
    put "$LEADER" 'line/brief?ttl=1s' 1
    await now '[.[].events[]?] | length == 34 and .[-2].lease == $lease
        and (last | [.op, .key, .expired]) == ["delete", "line/brief", true]' --arg lease "$(the .lease)"
    await future '.[0].next == $from and map(select(.events)) == ($all | map(select(.version >= $from)))' \
        --argjson from "$future" --slurpfile all "$BATS_TEST_TMPDIR/now"
}

@test "from=0 gives the state in pages, and then the changes" {
    stream empty "$FOLLOWER" 'prefix=none/&from=0'
    await empty '.[0].next == 0 and .[1] == {initial: true, events: [], index: .[0].index, next: (.[0].index + 1)}'
    put_many "$LEADER" state/ 1 1200
    stream state "$FOLLOWER" 'prefix=state/&from=0'
    put "$LEADER" state/000001 new
    await state '.[0].index as $at | map(select(.initial)) as $pages | [$pages[].events[]] as $rows
        | ($pages | length > 1 and (.[:-1] | all(.next == 0)) and last.next == $at + 1 and all(.index == $at))
        and ($rows | length == 1200 and map(.key) == (map(.key) | unique) and .[0].value == "value-1")
        and (map(select(.version) | .events[].value) == ["new"])'
    poll "$FOLLOWER" 'prefix=none/&from=0'
    holds '. == {initial: true, events: [], index: .index, next: (.index + 1)}'
}

@test "server-sent events continue from Last-Event-ID" {
    local id
    put "$LEADER" sse 1
    id=$((version + 1))
    put "$LEADER" sse 2
    poll "$FOLLOWER" 'key=sse&from=0&wait=0s' -H 'Accept: text/event-stream' -H "Last-Event-ID: $id"
    replied 200
    [ "$(http_header Content-Type)" = text/event-stream ]
    http_body=$(jq -Rs 'split("\n\n") | map(select(. != "") | capture("^data: (?<data>[^\n]*)\nid: (?<id>[0-9]+)$"))
        | map({data: (.data | fromjson), id: (.id | tonumber)})' "$(body_file)")
    holds 'length == 3 and all(.id == .data.next) and .[0].id == $id and .[1].data.events[0].value == "2"
        and .[2].data.error.code == "timeout"' --argjson id "$id"
}

@test "readers that stall delay nobody and miss nothing, however large a version is" {
    stalled_readers 2
}

# bats test_tags=long
@test "readers that stall miss nothing if their events exceed the memory of all watches" {
    stalled_readers 16
}

@test "an isolated leader ends its streams, even within a line, and the others' outlast the election" {
    find_roles
    stream other "$FOLLOWER" key=elected
    clients cut "$(url_of "$LEADER")"
    poll "$LEADER" ''
    refused 503 no_leader
    wait_until "$E2E_WAIT_SECONDS" other_leads "$LEADER"
    wait_until "$E2E_WAIT_SECONDS" put_answers "$FOLLOWER" 200
    http DELETE "$LEADER" /faults
    wait_ready
    put "$FOLLOWER" elsewhere 1
    await other 'last | keys == ["index", "next"] and .next > $v' --argjson v "$version" # a progress line
}

@test "every node gives the same events, across a leader's death, a transfer and restarts" {
    local input pid name
    mkfifo "$BATS_TEST_TMPDIR/input"
    # shellcheck disable=SC2046
    clients churn $(node_urls) <"$BATS_TEST_TMPDIR/input" 3>&- 4>&- &
    pid=$!
    # The nodes that are restarted must not inherit the pipe, so a process of its own holds it open.
    sleep 600 >"$BATS_TEST_TMPDIR/input" 3>&- 4>&- &
    input=$!
    echo "$pid $input" >>"$BATS_TEST_TMPDIR/clients"
    some_writes() {
        echo >"$BATS_TEST_TMPDIR/input"
        find_roles
        wait_until "$E2E_WAIT_SECONDS" applied_on "$LEADER" $(($(ask "$LEADER" /node 2 | field .index.applied) + 40))
    }
    some_writes
    for name in "$LEADER:KILL" "$FOLLOWER:TERM"; do
        kill_node "${name%:*}" "${name#*:}"
        restart_node "${name%:*}"
        wait_ready
        some_writes
    done
    wait_until "$E2E_WAIT_SECONDS" handed_over "$LEADER" '{}'
    some_writes
    kill "$input"
    wait "$pid"
}

@test "a stream continues across a snapshot, and ends when its member is removed" {
    local lead behind
    own_nodes
    start_cluster 3 --enable-faults --trailing-entries 5 --election-timeout 3s
    lead=$(leader)
    behind=$(followers | head -n 1)
    stream here "$behind" 'prefix=k&before=1'
    stream there "$lead" 'prefix=k&before=1'
    post "$behind" /faults '{"kind":"isolate"}'
    put_many "$lead" k 1 100
    put_many "$lead" k 1 100
    log_compacted "$lead" 150
    http DELETE "$behind" /faults
    put "$lead" k last
    await there 'map(select(.events)) | length == 201'
    await here 'map(select(.events)) == ($there | map(select(.events)))' --slurpfile there "$BATS_TEST_TMPDIR/there"
    [ "$(metric_of "$behind" raftkv_snapshots_installed_total)" -ge 1 ]

    http DELETE "$lead" "/members/$behind"
    replied 200
    await_error here removed
}

@test "a position outside the history or before a restore fails" {
    local old
    own_nodes
    start_node node1 --history-time 1s
    wait_ready
    put node1 a 1
    old=$version
    wait_until "$E2E_WAIT_SECONDS" poll_answers node1 "from=$old" 410
    refused 410 compacted
    holds '.error.oldest == $v + 1' --argjson v "$old"
    poll node1 "from=$((old + 1))&wait=0s"
    replied 200

    stream open node1 ''
    in_file waiting node1 key=never
    wait_until "$E2E_WAIT_SECONDS" has_watches node1 2
    stop_node node1
    await_error open shutting_down
    await waiting '.[0].error.code == "shutting_down"'

    prepare_node node2
    "$RAFTKV_BIN/raftkv-node" restore --data-dir "$(data_dir_of node2)" "$(data_dir_of node1)"/kv.*.db
    start_node node2
    wait_ready node2
    poll node2 "from=$((old + 100))" -H 'Accept: application/x-ndjson'
    refused 410 compacted
    holds '.error.message | contains("restored")'
    poll node2 from=0
    holds '[.events[].key] == ["a"]'
}

@test "watches leave connections for other requests, and clients that have gone free theirs" {
    local i
    own_nodes
    start_node node1 --max-connections 16
    wait_ready
    for i in {1..7}; do
        in_file "poll$i" node1 'key=never&wait=10m'
        in_file "stream$i" node1 key=never -H 'Accept: application/x-ndjson'
    done
    wait_until "$E2E_WAIT_SECONDS" has_watches node1 14
    poll node1 ''
    refused 429 overloaded
    put node1 a 1
    # shellcheck disable=SC2046
    kill $(<"$BATS_TEST_TMPDIR/clients")
    : >"$BATS_TEST_TMPDIR/clients"
    wait_until 5 has_watches node1 0
}

# bats test_tags=long
@test "a node that cannot apply entries ends its streams" {
    local stuck
    own_nodes
    start_cluster 3 --enable-faults --write-buffer 16MiB
    stuck=$(followers | head -n 1)
    stream open "$stuck" 'values=0'
    post "$stuck" /faults '{"kind":"disk-stall","file":"kv.db"}'
    head -c 1000000 /dev/zero >"$BATS_TEST_TMPDIR/value"
    curl -sS -o /dev/null -X PUT --data-binary "@$BATS_TEST_TMPDIR/value" "$(url_of "$(leader)")/kv/k[1-60]" >/dev/null
    await_error open no_leader
    http DELETE "$stuck" /faults
}

# bats test_tags=long
@test "a node whose state has diverged ends its streams" {
    local name
    own_nodes
    start_cluster 3
    name=$(followers | head -n 1)
    put "$(leader)" k 1
    wait_until "$E2E_WAIT_SECONDS" applied_on "$name" "$version"
    stop_node "$name"
    "$RAFTKV_TEST_TOOLS/kv-sql" "$(data_dir_of "$name")/kv.1.db" "UPDATE kv SET value=x'58'"
    restart_node "$name" --heal off
    wait_ready
    put "$(leader)" k 2
    stream open "$name" key=k
    # Nodes compare themselves where the log's index is a multiple of 65,536.
    "$RAFTKV_BIN/raftkv-bench" --endpoints "$(endpoints)" -w get --preload 66000 --time 1s >/dev/null
    await open 'last.error | .code == "no_leader" and (.message | contains("differs"))'
    poll "$name" ''
    refused 503 no_leader
}
