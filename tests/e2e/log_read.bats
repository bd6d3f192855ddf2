# GET /log, the log that is held for archives, and the reports on them.
# shellcheck disable=SC2030,SC2031,SC2154,SC2317
load helper
load cluster
load etcd
load auth
load dropin
load ctl_jobs
load mirror
load shard
load heal
load disk # last, because its teardown unmounts the small disk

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
    page_is '.bytes == 0 and .crc != 0 and .serves'
    start=$(jq -ce .end <<<"$page")
    version=$(ctl put a the-value)
    last=$(last_index "$(leader)")
    for name in node1 node2 node3 node4; do
        before=$(now_ms)
        read_log "$name" "after=$(field '.[0]' <<<"$start")"
        page_is "[.after, .term, .crc] == $start and .end[0] == $last and .version == $version"
        page_is ".complete_ms >= $before - 2 and .complete_ms <= $(now_ms)"
        grep -aq the-value "$BATS_TEST_TMPDIR/page"
        log_refuses "$name" "after=$((last + 1))" future_version
        log_refuses "$name" archive=1 bad_request
        log_refuses "$name" "archive=$ID&trouble=4" bad_request
    done
}

@test "log: pages from the disk are bounded and continue each other" {
    local i end pages
    start_node node1 --max-value-size 2MiB
    wait_ready node1
    for i in 1 2 3 4; do put_random node1 "k$i" 300000; done
    put_random node1 large 2000000
    put_many node1 small 1 50
    stop_node node1
    restart_node node1
    wait_ready node1
    read_log node1 after=1
    for ((pages = 1; $(field .complete_ms <<<"$page") == 0; pages++)); do
        page_is '.version == 0 and (.bytes <= 1048576 or .end[0] == .after + 1)'
        end=$(jq -ce .end <<<"$page")
        read_log node1 "after=$(field '.[0]' <<<"$end")"
        page_is "[.after, .term, .crc] == $end"
    done
    assert_equal "$pages" 4
    page_is ".end[0] == $(last_index node1)"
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
    for name in node1 node2 node3; do resume_node "$name"; done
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
    page_is '.serves == false and .version > 0 and .bytes > 0'
}

@test "log: only administrators read it or withdraw an archive, and the audit log has each refusal but not each poll" {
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

    as "$watcher" GET "$FOLLOWER" /archives
    assert_equal "$http_status" 200
    as "$watcher" DELETE "$FOLLOWER" "/archives/$ID"
    assert_equal "$http_status" 403
    as "$ADMIN_TOKEN" DELETE "$FOLLOWER" "/archives/$ID"
    assert_equal "$http_status" 200
    await grep -q 'archive_withdraw.*"ok"' "$audit"
    run jq -r 'select(.op == "archive_withdraw") | "\(.event) \(.user) \(.archive)"' "$audit"
    assert_output "refusal watcher $ID
change admin $ID"
}

# ---- the hold ----

# Reports that the archive has the whole log, and sets $position to its last entry.
archive_all() { # NODE [AGE_MS] [TROUBLE]
    await read_log "$1" "archive=$ID&archived_ms=$(($(now_ms) - ${2:-0}))&trouble=${3:-0}"
    position=$(field .after <<<"$page")
}

has_stored() { grep -qs ',a1:' "$(data_dir_of "$1")/raftkv.archives"; }
log_begins_at() { [ "$(ask "$1" /node | field .index.first)" = "$2" ]; }

# Writes enough for a compaction, and lets every node compact as far as it may.
churn() {
    put_many "$(leader)" key 1 200
    flushed
}

@test "hold: all members keep an archive's log through restarts and elections, until it advances" {
    local name first
    start_cluster 3 --trailing-entries 10
    put_many node1 early 1 100
    archive_all node1
    first=$position
    for name in node1 node2 node3; do await has_stored "$name"; done
    churn
    for name in node1 node2 node3; do kill_node "$name"; done
    for name in node1 node2 node3; do restart_node "$name"; done
    wait_ready
    churn
    for name in node1 node2 node3; do
        ctl leader transfer "$name"
        await read_log node1 "after=$first"
        page_is '.crc != 0 and .end[0] > .after + 400'
    done
    position=$((first + 300)) # before the trailing entries, so that only the hold bounds the compaction
    await read_log node1 "archive=$ID&archived=$position"
    for name in node1 node2 node3; do await log_begins_at "$name" "$position"; done
    log_refuses node1 "after=$((position - 2))" compacted
    stop_node node3
    restart_node node3
    wait_ready
    ctl leader transfer node3
    await read_log node3 "after=$((position - 1))"
    page_is '.crc == 0 and .term > 0 and .bytes > 0'
}

@test "hold: on a small disk it ends before a write is refused, and a full disk still serves the log" {
    local i
    small_disk 160
    prepare_node node1
    mkdir "$small/data"
    ln -s "$small/data" "$(data_dir_of node1)"
    start_node node1 --trailing-entries 10 --history-size 1MiB
    wait_ready
    archive_all node1
    churn
    assert [ "$(metric_of node1 raftkv_archive_held_bytes)" -gt 0 ]
    for ((i = 0; i < 120; i++)); do put_random node1 key 1000000; done
    log_refuses node1 "after=$position" compacted
    awaited node1 "archive hold ended.*archive=$ID"
    metric_is node1 raftkv_archive_held_bytes 0
    fill_until_refused node1 8
    archive_all node1
}

@test "hold: a damaged segment is dropped although an archive lacks it" {
    local i
    start_node node1 --scrub-interval 0
    wait_ready
    archive_all node1
    ctl put cold COLD-VALUE
    for ((i = 0; i < 20; i++)); do put_random node1 key 1000000; done
    await has_stored node1
    stop_node node1
    restart_node node1
    wait_ready
    overwrite COLD-VALUE "$(data_dir_of node1)"/raft.*db*
    await log_refuses node1 "after=$position" compacted
    logged node1 'log damaged'
    ctl put key after
}

# ---- reports ----

health_is() { ask "$1" /health | jq -e "$2" >/dev/null; }
archives_are() { ask "$1" /archives | jq -e ".archives | $2" >/dev/null; }
withdraw() { curl -sSf -o /dev/null -X DELETE "$(url_of "$1")/archives/$ID"; }

@test "archives: any member lists an archive and withdraws it, also twice" {
    local name
    start_cluster 2
    archive_all node1 3600000 1
    for name in node1 node2; do
        await archives_are "$name" "map([.id, .age_ms >= 3600000, .silent_ms < 3600000, .trouble]) == [[\"$ID\", true, true, 1]]"
    done
    for name in node1 node2; do
        http DELETE "$name" /archives/00000000000000b2
        assert_equal "$http_status" 404
        http DELETE "$name" /archives/a1
        assert_equal "$http_status" 400
        withdraw "$name"
    done
    for name in node1 node2; do await archives_are "$name" '. == []'; done
}

@test "archives: a leader with an old table learns of a withdrawal and of another archive from its followers" {
    local old=$BATS_TEST_TMPDIR/old
    start_cluster 1
    start_standby node2
    ctl member add --learner node2 "$(url_of node2)" # so that node1 is elected again
    archive_all node1 3600000
    await has_stored node1
    cp "$(data_dir_of node1)/raftkv.archives" "$old"
    withdraw node1
    ID=00000000000000b2 archive_all node1
    await grep -q ',b2:' "$(data_dir_of node2)/raftkv.archives"
    kill_node node1
    cp "$old" "$(data_dir_of node1)/raftkv.archives"
    restart_node node1
    await archives_are node1 'map(.id) == ["00000000000000b2"]'
}

# bats test_tags=long
@test "archives: a last report under a clock that is a year ahead does not hide the age for long" {
    local year_ms=31536000000
    start_cluster 1 --enable-faults
    ctl fault add clock-offset "offset_ms=$year_ms"
    archive_all node1 "-$year_ms"
    ctl fault clear
    archives_are node1 'map([.age_ms, .silent_ms]) == [[0, 0]]'
    wait_until 150 archives_are node1 'map(.age_ms > 0 and .silent_ms > 0) == [true]'
}

@test "expect-archive: an old archive is a problem on all members, also after an election and a restart" {
    local name
    start_cluster 3 --expect-archive 10m
    archive_all node1
    for name in node1 node2 node3; do
        await metric_is "$name" raftkv_archives 1
        ctl leader transfer "$name"
        health_is "$name" 'tostring | contains("archive") | not'
    done
    archive_all node1 3600000
    for name in node1 node2 node3; do await problem_named "$name" "$ID is behind by 60 min"; done
    stop_node node3
    await other_leads node3
    run -4 ctl doctor
    assert_line --partial "note: the archive $ID is behind"
    restart_node node3
    wait_ready
    await metric_is node3 raftkv_archive_overdue 1
    says_ok node3 /health
    archive_all node1
    await ctl doctor
}

@test "expect-archive: the lack of any archiver is a problem, but fails no probe" {
    RAFTKV_EXPECT_ARCHIVE=100ms start_members 1
    await metric_is m1 raftkv_archive_overdue 1
    run -4 ctl doctor
    assert_line --index 0 'cluster: the archive that this node expects is missing'
    refute_output --partial 'is not ok'
    member_get m1 /health
    member_get m1 /readyz
    member_get m1 /livez
}

@test "expect-archive: a standby judges an archive only while it knows it, and doctor says how to withdraw it" {
    start_mirror --expect-archive 100ms
    await metric_is a1 raftkv_archive_overdue 1
    metric_is b1 raftkv_archive_overdue 0
    archive_all b1 3600000
    metric_is b1 raftkv_archive_overdue 1
    run -4 at b doctor
    assert_output --partial "the archive $ID is behind by 60 min"
    assert_output --partial "raftkv-ctl archive withdraw $ID"
    withdraw b1
    metric_is b1 raftkv_archives 0
    health_is b1 'tostring | contains("archive") | not'
}

@test "doctor: a stale archive and its troubles are findings without the option, also after a crash" {
    start_cluster 1
    archive_all node1 3600000 1
    await has_stored node1
    kill_node node1
    restart_node node1
    wait_ready
    await health_is node1 '.status == "ok" and (.warnings | length) == 2'
    run -4 ctl doctor
    assert_line --partial "cluster: the archive $ID is behind by 60 min"
    assert_line --partial 'run: raftkv-ctl archive status'
    metric_is node1 raftkv_archives_stale 1
    metric_is node1 raftkv_archives_unverified 1
    archive_all node1 0 2
    run -4 ctl doctor
    assert_line --partial "$ID gets no new base"
    metric_is node1 raftkv_archives_base_failing 1
    archive_all node1
    ctl doctor
}

@test "shards: each serves its own log, also without keys, and doctor names another shard's archive" {
    two_clusters
    move b --start m
    archive_all b1 0 1
    page_is '.shard_revision > 0 and .serves'
    metric_is a1 raftkv_archives 0
    run -4 at a doctor
    assert_output --partial "archive status; this concerns the shard at $(url_of b1)"
    assert_output --partial "the archive lacks the shard at $(url_of a1)"
    archive_all a1
    archive_all b1
    await at a doctor
    archive_all b1 0 3
    run -4 at a doctor
    assert_output --partial "the archive lacks the shard at $(url_of b1)"
    move a --start m
    await at a doctor
    read_log b1 "after=$position"
    page_is '.bytes > 0'
}
