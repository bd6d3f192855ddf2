# Little memory, little room on the disk: nodes as a user runs them.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154,SC2317
load helper
load api
load cluster
load disk

setup() {
    load_setup
}

# ---- memory

peak_mib() { # NODE: what its process had in memory at most
    awk '/^VmHWM/ { print int($2 / 1024) }' "/proc/$(pid_of "$1")/status"
}

caught_up() { # NODE
    ask "$1" /node 2 | jq -e '.index | .applied == .last' >/dev/null
}

# The follower lags by 250 MiB. An idle node (19), the caches of the log (32) and of kv.db's writer (64), the write buffer (8),
# and two batches of entries to apply (32) add up to 155 MiB. The rest of the bound is for the allocator.
behind_a_slow_disk() { # FILE DELAY_MS
    local victim peak count=4000 most=176
    ! is_sanitized || count=600 # the memory is not judged then, and this still fills the write buffer four times
    start_cluster 3 --enable-faults --write-buffer 8MiB --read-cache 0
    victim=$(followers | head -n 1)
    post "$victim" /faults "{\"kind\":\"fsync-delay\",\"file\":\"$1\",\"delay_ms\":$2}"
    replied 200
    "$RAFTKV_BIN/raftkv-bench" --endpoints "$(leader_url)" --target leader -w put --keys 1000000 \
        --key-order sequential --value-size 65536 -c 8 -n $count >/dev/null
    peak=$(peak_mib "$victim")
    echo "peak: $peak MiB"
    is_sanitized || [ "$peak" -lt $most ]
    kill_node "$victim"
    restart_node "$victim"
    wait_ready "$victim"
    wait_until "$E2E_WAIT_SECONDS" caught_up "$victim"
    peak=$(peak_mib "$victim")
    echo "peak: $peak MiB"
    is_sanitized || [ "$peak" -lt $most ]
    same_everywhere
}

@test "a follower whose disk is slow needs no more memory than others, nor does its next start" {
    behind_a_slow_disk kv.db 3000
}

# bats test_tags=long
@test "nor does one whose log is slow" {
    behind_a_slow_disk raft.db 3000
}

# ---- full disks

full_disk() { # NODE
    post "$1" /faults '{"kind":"disk-full"}'
    replied 200
}

put_done() { # NODE
    http PUT "$1" /kv/probe --data-binary x && [ "$http_status" = 200 ]
}

# bats test_tags=timed
@test "the disks of two of three are full: writes get 507 at once, and /health says so" {
    local lead node
    start_cluster 3 --enable-faults
    lead=$(leader)
    put "$lead" a 1
    for node in $(followers); do
        full_disk "$node"
    done
    wait_until "$E2E_WAIT_SECONDS" refused_for_room "$lead"
    timed "$http_ms" 1000
    refused 507 disk_full not_applied
    [ "$(leader)" = "$lead" ]
    http GET "$lead" /health
    replied 200
    holds '.status == "degraded" and .ready and (.writable | not)'
    holds '.problems | length == 2 and all(test("the disk of node. is nearly full"))'
    http GET "$lead" '/kv/a?raw'
    [ "$http_body" = 1 ]
    for node in $(followers); do
        http DELETE "$node" /faults
    done
    all_well() {
        http GET "$lead" /health && jq -e '.status == "ok" and .writable' <<<"$http_body" >/dev/null
    }
    wait_until "$E2E_WAIT_SECONDS" put_done "$lead"
    wait_until "$E2E_WAIT_SECONDS" all_well # a majority with room is enough for a write
}

@test "all disks are full: one goes on leading, and data can be read" {
    local lead node
    start_cluster 3 --enable-faults
    lead=$(leader)
    put "$lead" a 1
    for node in $(followers); do # first: else one of them may be handed leadership as it fills up
        http GET "$node" /kv/a # the put has needed only one of them
        replied 200
        full_disk "$node"
    done
    wait_until "$E2E_WAIT_SECONDS" refused_for_room "$lead"
    full_disk "$lead"
    sleep 3
    http GET "$lead" /node
    holds '.state == "leader"'
    for node in $(running_nodes); do
        http GET "$node" '/kv/a?raw'
        replied 200
        [ "$http_body" = 1 ]
    done
    [ "$(grep -c 'flush failed' "$(log_of "$lead")")" -le 1 ]
    for node in $(running_nodes); do
        http DELETE "$node" /faults
    done
    wait_until "$E2E_WAIT_SECONDS" put_done "$lead"
    same_everywhere
}

# ---- small disks

never_fills() { # MIB WRITES ERRORS_ALLOWED [FLAG…]
    small_disk "$1"
    start_node node1 --data-dir "$small/data" "${@:4}"
    wait_ready
    "$RAFTKV_BIN/raftkv-bench" --endpoints "$(url_of node1)" -w put --keys 1 --value-size 1048576 \
        -c 1 -n "$2" -o json >"$BATS_TEST_TMPDIR/result"
    jq -e --arg allowed "$3" '.operations.all | .errors == (.error_kinds[$allowed] // 0) and .unknown == 0' "$BATS_TEST_TMPDIR/result" ||
        fail_with "$(jq -ce .operations.all "$BATS_TEST_TMPDIR/result")"
    [ "$(free_mib)" -gt 100 ]
}

@test "one large key written over and over never fills a small disk" {
    never_fills 300 500 none --history-size 1MiB
}

# Every value now passes through the write buffer, for which the disk must have space twice. A small
# buffer may be full now and then.
@test "nor does its history" {
    never_fills 500 550 overloaded --write-buffer 32MiB --history-size 10GiB
}

@test "a backup that nobody fetches leaves room for what was written meanwhile" {
    local index
    small_disk 300
    start_node node1 --data-dir "$small/data"
    wait_ready
    index=$(ctl put k v)
    is_held() { http GET node1 "/backup?index=$index" && holds '.state == "ready"'; }
    wait_until "$E2E_WAIT_SECONDS" is_held
    fill_until_given_up() {
        index=$((index + 1))
        head -c 1000000 /dev/urandom | curl -s -X PUT --data-binary @- "$(url_of node1)/kv/$index-[1-8]" >/dev/null
        grep -q 'backup given up' "$(log_of node1)"
    }
    wait_until 50 fill_until_given_up
    flushed node1
    wait_until "$E2E_WAIT_SECONDS" put_done node1
    run -1 grep 'flush failed' "$(log_of node1)"
}

@test "a node that clients fill keeps its reserve, and can be read, emptied and started again" {
    local keys tries=0 answers=$BATS_TEST_TMPDIR/answers
    small_disk 300
    start_node node1 --data-dir "$small/data"
    wait_ready
    "$RAFTKV_BIN/raftkv-bench" --endpoints "$(url_of node1)" -w put --keys 100000 \
        --key-order sequential --value-size 100000 -c 16 -n 4000 >/dev/null || true
    # A flush leaves room for a little more, and a byte may fit for ever: each try takes a megabyte.
    head -c 1000000 /dev/urandom >"$BATS_TEST_TMPDIR/large"
    large_put_answers() {
        http PUT node1 "/kv/large$((++tries))" --data-binary "@$BATS_TEST_TMPDIR/large" && [ "$http_status" = "$1" ]
    }
    wait_until "$E2E_WAIT_SECONDS" large_put_answers 507
    [ "$(free_mib)" -gt 30 ]
    kill_node node1
    restart_node node1
    http_until_served() { http GET node1 '/kv?keys_only&limit=10000' && [ "$http_status" = 200 ]; }
    wait_until "$E2E_WAIT_SECONDS" http_until_served
    mapfile -t keys < <(jq -r '.items[].key' <<<"$http_body")
    [ "${#keys[@]}" -gt 500 ]
    printf 'DELETE\t/kv/%s\n' "${keys[@]:0:400}" | requests node1
    assert_equal "$(jq -c 'select(.status != 200)' "$answers")" ''
    assert_equal "$(wc -l <"$answers")" 400
    wait_until "$E2E_WAIT_SECONDS" large_put_answers 200
    wait_ready node1
}

# Writes values of 100 KB, and deletes them after their puts have left a history of 1 MiB. The history is
# then small, but it holds all of the values.
deleted_values() { # NODE COUNT
    "$RAFTKV_BIN/raftkv-bench" --endpoints "$(url_of "$1")" -w put --keys "$2" --key-order sequential \
        --value-size 100000 -c 4 -n "$2" >/dev/null
    history_is_small() { [ "$(metric_of "$1" raftkv_history_bytes)" -le 1048576 ]; }
    wait_until "$E2E_WAIT_SECONDS" history_is_small "$1"
    http GET "$1" '/kv?keys_only&limit=1000'
    json_post "$1" /batch "$(jq -c '{ops: [.items[] | {op: "delete", key}]}' <<<"$http_body")"
    replied 200
    flushed "$1"
}

@test "deleted values give way to a large write while small ones still fit" {
    small_disk 400
    start_node node1 --data-dir "$small/data" --history-size 1MiB --max-value-size 8MiB
    wait_ready
    deleted_values node1 240
    wal_is_small() { [ "$(stat -c %s "$small/data/kv.1.db-wal")" -lt 1000000 ]; }
    wait_until "$E2E_WAIT_SECONDS" wal_is_small
    measured() { # the log gives way meanwhile
        (($(free_mib) <= 72)) || fallocate -l "$(($(free_mib) - 72))M" "$(mktemp -p "$small")"
        [ "$(metric_of node1 raftkv_disk_free_bytes)" -le $((72 << 20)) ] &&
            [ "$(du -cm "$small"/data/raft.db* | awk 'END { print $1 }')" -le 10 ]
    }
    wait_until "$E2E_WAIT_SECONDS" measured
    put node1 small x
    head -c 7000000 /dev/zero >"$BATS_TEST_TMPDIR/large"
    large_put_answers() {
        http PUT node1 /kv/large --data-binary "@$BATS_TEST_TMPDIR/large" && [ "$http_status" = "$1" ]
    }
    large_put_answers 507
    wait_until "$E2E_WAIT_SECONDS" large_put_answers 200
}

# Leaves a raft.db of version 1 with 120 MB, of which the last 24 MB are not in kv.db.
large_old_log() {
    small_disk 1000
    build_release "$LAST_RELEASE"
    NODE_PROGRAM=$old_node start_node node1 --data-dir "$small/data" --data-format 3
    wait_ready
    head -c 1000000 /dev/urandom >"$BATS_TEST_TMPDIR/value"
    put_values() { curl -sSf -X PUT -H Expect: --data-binary "@$BATS_TEST_TMPDIR/value" "$(url_of node1)/kv/$1" >/dev/null; }
    put_values 'a[1-96]'
    flushed node1
    put_values 'b[1-24]'
    kill_node node1
    (($(stat -c %s "$small/data/raft.db") > 110000000))
}

log_is_small() {
    rm -f "$small"/data/.lost-* # a test build keeps deleted files until the directory is synced
    [ "$(du -cm "$small"/data/raft.db* | awk 'END { print $1 }')" -le 10 ]
}

# bats test_tags=full
@test "the log that an old format has left in one segment gives way when others fill the disk" {
    large_old_log
    start_node node1 --data-dir "$small/data"
    wait_until "$E2E_WAIT_SECONDS" test -e "$small/data/raft.db-segment-1"
    wait_ready
    flushed --to-wal node1
    filled() { fallocate -l "$(($(free_mib) - 20))M" "$small/others"; } # a checkpoint may take space meanwhile
    wait_until "$E2E_WAIT_SECONDS" filled
    wait_until "$E2E_WAIT_SECONDS" log_is_small
    wait_until "$E2E_WAIT_SECONDS" put_done node1
}

# The flush needs more than the ballast, so it depends on the space of the log's older part.
@test "and also if the disk is full before the node starts" {
    large_old_log
    dd if=/dev/zero of="$small/others" bs=1M 2>/dev/null || true
    start_node node1 --data-dir "$small/data"
    deletes() { http DELETE node1 '/kv?prefix=a' && [ "$http_status" = 200 ]; }
    wait_until "$E2E_WAIT_SECONDS" deletes
    wait_until "$E2E_WAIT_SECONDS" put_done node1
    curl -sSf "$(url_of node1)/kv/b24?raw" | cmp - "$BATS_TEST_TMPDIR/value"
}

@test "a node goes on writing when no further file can be created" {
    small_disk 400
    start_node node1 --data-dir "$small/data"
    wait_ready
    wait_until "$E2E_WAIT_SECONDS" test -s "$small/data/raftkv.ballast"
    local spare used
    for spare in 0 1 2; do
        used=$(df --output=iused "$small" | tail -n 1)
        mount -o "remount,nr_inodes=$((used + spare))" "$small"
        run -0 --separate-stderr "$RAFTKV_BIN/raftkv-bench" --endpoints "$(url_of node1)" -w put --keys 1 \
            --value-size 1000000 -c 1 -n 12 --warmup 0s --timeout 30s -o json
        assert_equal "$(field .operations.all.answered <<<"$output")" 12
    done
    compgen -G "$small/data/raft.db-segment-*"
}

@test "overwrites of one large value wait for the space that the node frees, and it says that the history is short" {
    small_disk 200
    start_node node1 --data-dir "$small/data"
    wait_ready
    run -0 --separate-stderr "$RAFTKV_BIN/raftkv-bench" --endpoints "$(url_of node1)" -w put --keys 1 --value-size 1000000 \
        -c 1 -n 150 --timeout 30s -o json
    assert_equal "$(field .operations.all.answered <<<"$output")" 150
    (($(metric_of node1 raftkv_history_cuts_total) > 0))
    wait_until "$E2E_WAIT_SECONDS" grep -q 'history shortened' "$(log_of node1)"
}

# bats test_tags=timed,long
@test "a leader that can free its space does not hand over, which would fail the writes that wait" {
    local name list='' term
    small_disk 400
    for name in node1 node2 node3; do
        prepare_node "$name"
        list=$list,$name=$(url_of "$name")
    done
    start_node node1 --cluster "${list#,}" --election-timeout 3s --data-dir "$small/data" --history-size 32MiB
    start_node node2 --cluster "${list#,}" --election-timeout 3s
    start_node node3 --cluster "${list#,}" --election-timeout 3s
    wait_ready
    [ "$(leader)" = node1 ] || wait_until "$E2E_WAIT_SECONDS" handed_over node2 '{"to":"node1"}'
    term=$(ask node1 /status | field .term)
    run -0 --separate-stderr "$RAFTKV_BIN/raftkv-bench" --endpoints "$(url_of node1)" -w put --keys 1 --value-size 1000000 \
        -c 8 -n 400 --warmup 0s --timeout 30s -o json
    assert_equal "$(field .operations.all.answered <<<"$output")" 400
    assert_equal "$(ask node1 /status | field .term)" "$term"
}

# bats test_tags=long
@test "a follower without space for a snapshot gets one when deleted values have left the history" {
    local name list=''
    small_disk 120
    for name in node1 node2 node3; do
        prepare_node "$name"
        list=$list,$name=$(url_of "$name")
    done
    for name in node1 node2; do
        start_node "$name" --cluster "${list#,}" --election-timeout 2s --history-size 1MiB --trailing-entries 1 \
            --history-time 20s
    done
    start_node node3 --cluster "${list#,}" --election-timeout 2s --data-dir "$small/data"
    wait_ready
    stop_node node3
    wait_ready node1
    deleted_values "$(leader)" 1000
    log_compacted "$(leader)" 100
    restart_node node3
    same_everywhere
}

# 25,000 rows, each on a page of its own, in a second: the disk is looked at less often.
@test "a burst of small writes finds room for its flush, and so do deletes" {
    local at
    small_disk 700
    start_node node1 --data-dir "$small/data"
    wait_ready
    batches() { # BYTES of each value
        for ((at = 0; at < 50000; at += 500)); do
            jq -nc --argjson at "$at" --argjson bytes "$1" \
                '{ops: [range(500) | {op: "put", key: "k\($at + .)", value: ("x" * $bytes)}]}' >"$BATS_TEST_TMPDIR/batch.$at"
        done
        (cd "$BATS_TEST_TMPDIR" && printf '%s\n' batch.* | xargs -P 8 -I{} curl -s -o /dev/null -w '%{http_code}\n' \
            -H 'Content-Type: application/json' --data-binary @{} "$(url_of node1)/batch") | sort | uniq -c
    }
    batches 2500
    flushed --to-wal node1
    fallocate -l "$(($(free_mib) - 90))M" "$small/others"
    batches 10
    deletes() { http DELETE node1 /kv/k1 && [ "$http_status" = 200 ]; }
    wait_until "$E2E_WAIT_SECONDS" deletes
    flushed --to-wal node1
    [ "$(metric_of node1 raftkv_flush_failing)" = 0 ]
    http DELETE node1 /kv/k2
    replied 200
}

long_keys() { # FIRST: sends a batch of 500 keys of 1 KiB, each of which takes a page of its own
    jq -nc --argjson at "$1" '{ops: [range(500) | {op: "put", key: ("k\($at + .)" + "x" * 1018), value: "v"}]}' \
        >"$BATS_TEST_TMPDIR/batch"
    http POST node1 /batch -H 'Content-Type: application/json' --data-binary "@$BATS_TEST_TMPDIR/batch"
}

@test "long keys are refused while their flush still fits, and the node starts again" {
    local at=10000
    small_disk 160
    start_node node1 --data-dir "$small/data"
    wait_ready
    while long_keys "$at" && [ "$http_status" = 200 ]; do
        at=$((at + 500))
    done
    refused 507 disk_full not_applied
    [ "$at" -ge 12000 ]
    flushed --to-wal node1
    [ "$(free_mib)" -ge 64 ]
    run -1 grep 'flush failed' "$(log_of node1)"
    kill_node node1
    restart_node node1
    deletes() { http DELETE node1 '/kv?prefix=k100' && [ "$http_status" = 200 ]; }
    wait_until "$E2E_WAIT_SECONDS" deletes
    holds '.deleted == 100'
}

@test "range deletes of long keys, many at once, empty a full disk" {
    local at lease
    small_disk 500
    start_node node1 --data-dir "$small/data"
    wait_ready
    http PUT node1 '/kv/held?ttl=1h' -d 1
    lease=$(the .lease)
    for ((at = 10000; at < 15000; at += 500)); do
        long_keys "$at"
        replied 200
    done
    flushed node1
    wal_is_small() { [ "$(stat -c %s "$small/data/kv.1.db-wal")" -lt 1000000 ]; }
    wait_until "$E2E_WAIT_SECONDS" wal_is_small
    fill_until_refused node1 45
    emptied() {
        curl -s -Z --parallel-immediate -X DELETE "$(url_of node1)/kv?prefix=k1[0-7]" >/dev/null 2>&1
        http GET node1 '/kv?prefix=k&keys_only&limit=1' && jq -e '.items == []' <<<"$http_body" >/dev/null
    }
    wait_until $((4 * E2E_WAIT_SECONDS)) emptied # each of many rounds waits for a trim
    wait_until "$E2E_WAIT_SECONDS" put_done node1
    http POST node1 "/leases/$lease/renew"
    replied 200
    run -1 grep 'flush failed' "$(log_of node1)"
}

@test "a follower with a smaller disk than the others comes back when clients have deleted enough" {
    local name list='' lead keys
    small_disk 200
    for name in node1 node2 node3; do
        prepare_node "$name"
        list=$list,$name=$(url_of "$name")
    done
    start_node node1 --cluster "${list#,}" --election-timeout 2s --history-time 5s
    start_node node2 --cluster "${list#,}" --election-timeout 2s --history-time 5s
    start_node node3 --cluster "${list#,}" --election-timeout 2s --data-dir "$small/data"
    wait_ready
    # As a leader it would refuse writes before it hands over.
    [ "$(leader)" != node3 ] || wait_until "$E2E_WAIT_SECONDS" handed_over node3 '{"to":"node1"}'
    "$RAFTKV_BIN/raftkv-bench" --endpoints "$(url_of node1),$(url_of node2)" -w put --keys 2000 \
        --key-order sequential --value-size 100000 -c 4 -n 2000 >/dev/null
    [ "$(free_mib)" -gt 20 ]
    lead=$(leader)
    http GET "$lead" '/kv?keys_only&limit=10000'
    keys=$(jq -c '[.items[] | {op: "delete", key}]' <<<"$http_body")
    [ "$(jq length <<<"$keys")" -eq 2000 ]
    json_post "$lead" /batch "$(jq -c '{ops: .[:1000]}' <<<"$keys")"
    replied 200
    json_post "$lead" /batch "$(jq -c '{ops: .[1000:]}' <<<"$keys")"
    replied 200
    # The leader gives up its log ten election timeouts after the last entry for which the follower has found space.
    E2E_WAIT_SECONDS=$((E2E_WAIT_SECONDS + 40)) same_everywhere
    kill_node "$lead"
    wait_until "$E2E_WAIT_SECONDS" put_done node3
}

@test "a node starts on a disk that others have filled, and serves what it has" {
    small_disk 200
    start_node node1 --data-dir "$small/data"
    wait_ready
    put_many node1 a/ 1 100
    same_everywhere node1 # they are flushed
    wait_until "$E2E_WAIT_SECONDS" test -s "$small/data/raftkv.ballast"
    kill_node node1 # first, because it might free some space
    dd if=/dev/zero of="$small/others" bs=64K 2>/dev/null || true
    [ "$(free_mib)" -eq 0 ]
    restart_node node1
    served() { http GET node1 '/kv?prefix=a/' && [ "$http_status" = 200 ]; }
    wait_until "$E2E_WAIT_SECONDS" served
    holds '.items | length == 100'
    refused_for_room node1
    rm "$small/others"
    wait_until "$E2E_WAIT_SECONDS" put_done node1
}

@test "so does one whose raft.db is linked to such a disk" {
    small_disk 200
    start_node node1
    wait_ready
    stop_node node1
    mv "$(data_dir_of node1)/raft.db" "$small"
    ln -s "$small/raft.db" "$(data_dir_of node1)"
    restart_node node1
    wait_ready
    put node1 a x
    wait_until "$E2E_WAIT_SECONDS" test -s "$small/raft.db-ballast"
    stop_node node1
    dd if=/dev/zero of="$small/others" bs=64K 2>/dev/null || true
    restart_node node1
    wait_until "$E2E_WAIT_SECONDS" curl -sf "$(url_of node1)/kv/a"
    refused_for_room node1
    [ "$(metric_of node1 raftkv_disk_free_bytes)" -lt 20000000 ]
    rm "$small/others"
    wait_until "$E2E_WAIT_SECONDS" put_done node1
}

# bats test_tags=timed
@test "SIGTERM ends a node within five seconds, while clients send all they can" {
    local load
    small_disk 2000 # what a busy disk adds is not the node's
    start_node node1 --data-dir "$small/data"
    wait_ready
    "$RAFTKV_BIN/raftkv-bench" --endpoints "$(url_of node1)" -w put --keys 10000000 --value-size 3000 -c 256 \
        -d 5m >/dev/null 2>&1 3>&- 4>&- &
    load=$!
    echo "$load" >>"$BATS_TEST_TMPDIR/scripted.pids"
    for index in 10000 20000 30000; do
        wait_until "$E2E_WAIT_SECONDS" applied_on node1 "$index"
    done
    signal_node node1 TERM
    ends_within_ms node1 5000
}

@test "a disk on which no write can be done is named at the start" {
    small_disk 60
    start_node node1 --data-dir "$small/data"
    wait_until "$E2E_WAIT_SECONDS" grep -q 'disk too small' "$(log_of node1)"
    refused_for_room node1
}
