# What a client of a follower is told while the leader hangs, changes or has no room.
# shellcheck disable=SC2154 # http_… come from http
load helper
load api
load cluster

# Each a key of its own, all at once: "STATUS SECONDS", a line for each.
put_at_once() { # NODE COUNT TIMEOUT
    curl -sS --parallel --parallel-immediate --parallel-max "$2" -X PUT -H Expect: -d x \
        -o /dev/null -w '%{http_code} %{time_total}\n' "$(url_of "$1")/kv/k[1-$2]?timeout=$3"
}

@test "the leader hangs: a write with a number is done by the next one, one without ends in time" {
    local lead other
    start_cluster 3 --election-timeout 1s
    lead=$(leader)
    other=$(followers | head -n 1)
    put "$other" before x
    pause_node "$lead"
    curl -sS -X PUT -d x -H 'RaftKV-Client: c' -H 'RaftKV-Seq: 1' -o /dev/null -w '%{http_code}' \
        "$(url_of "$other")/kv/numbered?timeout=20s" >"$BATS_TEST_TMPDIR/numbered" &
    http PUT "$other" '/kv/plain?timeout=20s' -d x
    # It is either sent to the one that hangs, or to the next.
    [[ $http_status = 200 || $(the .error.outcome) = unknown ]]
    [ "$http_ms" -lt 15000 ]
    wait $!
    [ "$(<"$BATS_TEST_TMPDIR/numbered")" = 200 ]
    http GET "$other" '/kv/numbered?raw'
    replied 200
    resume_node "$lead"
    wait_ready
    same_everywhere
}

@test "the leader hangs: a resent write whose condition fails is told so" {
    local lead other
    start_cluster 3 --election-timeout 1s
    lead=$(leader)
    other=$(followers | head -n 1)
    put "$other" taken x
    pause_node "$lead"
    http PUT "$other" '/kv/taken?timeout=20s' -d y -H 'If-None-Match: *' -H 'RaftKV-Client: c' -H 'RaftKV-Seq: 1'
    replied 412
    holds '.error.code == "precondition_failed"'
    resume_node "$lead"
}

@test "the leader hangs: what never left the follower is done by the next one" {
    local lead other
    start_cluster 3 --election-timeout 1s
    lead=$(leader)
    other=$(followers | head -n 1)
    pause_node "$lead"
    put_at_once "$other" 250 20s >"$BATS_TEST_TMPDIR/told"
    [ "$(grep -c '^200 ' "$BATS_TEST_TMPDIR/told")" -ge 180 ]
    [ "$(grep -vc '^200 \|^504 ' "$BATS_TEST_TMPDIR/told")" -eq 0 ]
    resume_node "$lead"
    wait_ready
    same_everywhere
}

# bats test_tags=timed
@test "a follower's answer comes before the client's time is over, however many wait" {
    local lead other
    start_cluster 3 --election-timeout 30s
    lead=$(leader)
    other=$(followers | head -n 1)
    pause_node "$lead"
    put_at_once "$other" 200 4s >"$BATS_TEST_TMPDIR/told"
    [ "$(grep -cE '^(429|503|504) ' "$BATS_TEST_TMPDIR/told")" -eq 200 ]
    timed "$(awk '$2 > most { most = $2 } END { print int(most * 1000) }' "$BATS_TEST_TMPDIR/told")" 4200
    resume_node "$lead"
}

@test "the leader has no connection left: refused, not applied, never unknown" {
    local lead other i
    start_cluster 3 --max-connections 40 --election-timeout 5s
    lead=$(leader)
    other=$(followers | head -n 1)
    "$RAFTKV_TEST_TOOLS/flood" -n 150 -s 127.0.0.1 "$(port_of "$lead")" >"$BATS_TEST_TMPDIR/flood" 3>&- 4>&- &
    flood_pid=$!
    wait_until "$E2E_WAIT_SECONDS" grep -q open= "$BATS_TEST_TMPDIR/flood"
    for i in {1..20}; do
        http PUT "$other" "/kv/full$i?timeout=2s" -d x
        [ "$http_status" = 200 ] || holds '.error.outcome == "not_applied"'
    done
    kill "$flood_pid"
}

@test "HEAD at a follower has the length of GET" {
    local path length
    start_cluster 3
    for path in /status /members; do
        http GET "$(followers | head -n 1)" "$path"
        length=${#http_body}
        http HEAD "$(followers | head -n 1)" "$path"
        replied 200
        [ "$(http_header Content-Length)" -ge $((length - 20)) ]
    done
}

# Creates 200 keys through NODE, of which the first 100 exist: "KEY STATUS", a line for each.
create_at_once() { # NODE
    put_at_once "$1" 100 60s >/dev/null
    curl -sS --parallel --parallel-immediate --parallel-max 200 -X PUT -H Expect: -H 'If-None-Match: *' -d y \
        -o /dev/null -w '%{url} %{http_code}\n' "$(url_of "$1")/kv/k[1-200]?timeout=60s" |
        sed -E 's|.*/k([0-9]+)[^ ]*|\1|' | sort -n
}

@test "concurrent writes share requests to the leader, and each has its own outcome" {
    local other
    start_cluster 3 --election-timeout 3s
    other=$(followers | head -n 1)
    assert_equal "$(create_at_once "$other")" "$(seq -f '%g 412' 100 && seq -f '%g 200' 101 200)"
    bundles=$(metric_of "$other" raftkv_forward_bundles_total)
    ((bundles > 0 && bundles < 300))
    same_everywhere
}

@test "large results reach their clients, and do not fail the writes beside them" {
    local other body calls=()
    start_cluster 3 --election-timeout 3s --memory-limit 256MiB
    other=$(followers | head -n 1)
    head -c 1000000 /dev/zero | tr '\0' v >"$BATS_TEST_TMPDIR/large"
    put "$other" large "@$BATS_TEST_TMPDIR/large"
    local get='{"op":"get","key":"large"}' put='{"op":"put","key":"small","value":"x"}'
    for _ in {1..8}; do
        for body in "{\"then\":[$put]}" "{\"then\":[$put,$get]}" \
            "{\"if\":[{\"key\":\"large\",\"version\":0}],\"then\":[$put],\"else\":[$get]}"; do
            calls+=(--next --json "$body" -o "$BATS_TEST_TMPDIR/answer-${#calls[@]}" "$(url_of "$other")/txn?timeout=60s")
        done
    done
    curl -sS --parallel --parallel-immediate "${calls[@]:1}"
    run jq -cs 'map([.succeeded, (.results | map(.value | length) | add)]) | group_by(.) | map([length] + .[0])' \
        "$BATS_TEST_TMPDIR"/answer-*
    assert_output '[[8,false,1000000],[8,true,0],[8,true,1000000]]'
    http POST "$other" /txn --json "$body" -H 'RaftKV-Client: c' -H 'RaftKV-Seq: 1'
    replied 200
    assert_equal "$(http_header RaftKV-Replayed)" ''
}
