# GET /log, the log that is held for archives, and the reports on them.
# shellcheck disable=SC2030,SC2031,SC2154,SC2317
load helper
load cluster
load disk
load etcd
load auth
load dropin
load ctl_jobs
load mirror

ID=00000000000000a1

# Sets $page to the head as JSON, with the index, term and CRC of the last entry in "end".
read_log() { # NODE QUERY
    curl -sSf -o "$BATS_TEST_TMPDIR/page" "$(url_of "$1")/log?$2" &&
        page=$(python3 "$BATS_TEST_DIRNAME/log_page.py" "$BATS_TEST_TMPDIR/page")
}

page_is() { jq -e "$1" <<<"$page" >/dev/null || fail_with "not $1: $page"; }

log_refuses() { # NODE QUERY ERROR
    ask "$1" "/log?$2" | grep -aq "\"$3\""
}

put_random() { # NODE KEY BYTES
    head -c "$3" /dev/urandom | curl -sSf -o /dev/null -X PUT --data-binary @- "$(url_of "$1")/kv/$2"
}

@test "log: every member serves the committed entries with their time and version, and nothing is written" {
    local name start version before last
    start_cluster 3
    start_node node4 --join "$(url_of node1)" --learner
    wait_ready
    read_log node1 after=0
    page_is '.bytes == 0 and .crc != 0 and .flags == 1'
    start=$(jq -c .end <<<"$page")
    version=$(ctl put a the-value)
    last=$(last_index "$(leader)")
    for name in node1 node2 node3 node4; do
        before=$(now_ms)
        read_log "$name" "after=$(jq '.[0]' <<<"$start")"
        page_is "[.after, .term, .crc] == $start and .end[0] == $last and .version == $version"
        page_is ".complete_ms >= $before - 2 and .complete_ms <= $(now_ms)"
        grep -aq the-value "$BATS_TEST_TMPDIR/page"
        log_refuses "$name" "after=$((last + 1))" future_version
        log_refuses "$name" archive=1 bad_request
        log_refuses "$name" "archive=$ID&trouble=3" bad_request
    done
}

@test "log: in each format, pages from the disk are bounded and continue each other" {
    local format name i end pages
    for format in 2 3 4 5; do
        name=format$format
        start_node "$name" --data-format "$format" --max-value-size 2MiB
        wait_ready "$name"
        for i in 1 2 3 4; do put_random "$name" "k$i" 300000; done
        put_random "$name" large 2000000
        put_many "$name" small 1 50
        stop_node "$name"
        restart_node "$name"
        wait_ready "$name"
        read_log "$name" after=1
        for ((pages = 1; $(jq .complete_ms <<<"$page") == 0; pages++)); do
            page_is '.version == 0 and (.bytes <= 1048576 or .end[0] == .after + 1)'
            end=$(jq -c .end <<<"$page")
            read_log "$name" "after=$(jq '.[0]' <<<"$end")"
            page_is "[.after, .term, .crc] == $end"
        done
        assert_equal "$pages" 4
        page_is ".end[0] == $(last_index "$name")"
        stop_node "$name"
    done
}

@test "log: a leader without a majority gives neither a page nor a verdict" {
    local lead name query
    start_cluster 3 --election-timeout 1s
    lead=$(leader)
    for name in $(followers); do pause_node "$name"; done
    for query in after=1 after=1000; do
        http GET "$lead" "/log?$query&timeout=100ms"
        assert_regex "$http_body" '"(timeout|no_leader)".*"retryable":true'
    done
}

@test "log: raftkv-etcd serves it at its client URLs, with dense versions" {
    local version
    start_members 2
    version=$(ctl put a 1)
    ctl lease grant 60s
    read_log m1 after=0
    page_is ".version == $version and .after > $version"
    read_log m2 after=0
    page_is ".version == $version"
}

@test "log: a standby serves its own log, and says that it serves no keys" {
    start_mirror
    at a put key the-value
    await_copy a b
    read_log b1 after=1
    page_is '.flags == 0 and .version > 0 and .bytes > 0'
}

@test "log: only administrators read it, and the audit log has each refusal but not each poll" {
    local audit=$BATS_TEST_TMPDIR/audit watcher after
    start_secure_cluster 2 --audit-log "$audit"
    find_secure_roles
    enable_auth
    watcher=$(make_user watcher monitor readwrite:)
    for after in 2 2 3 1 2; do
        curl -sSf -o /dev/null --cacert "$CERTS/ca.crt" -H "Authorization: Bearer $ADMIN_TOKEN" \
            "$(secure_url_of "$FOLLOWER")/log?after=$after&archive=$ID"
    done
    as "$watcher" GET "$FOLLOWER" /log
    as "$watcher" GET "$FOLLOWER" /log
    assert_equal "$http_status" 403
    as - GET "$FOLLOWER" /log
    assert_equal "$http_status" 401
    await grep -q 'log_read.*unauthenticated' "$audit"
    run jq -r 'select(.op == "log_read") | "\(.event) \(.user) \(.after) \(.archive)"' "$audit"
    assert_output "backup admin 2 $ID
backup admin 1 $ID
refusal watcher 0 null
refusal watcher 0 null
refusal null 0 null"
}
