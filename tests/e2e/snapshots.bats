# Snapshots on their way while disks, processes and leaders fail: nodes with the VFS for tests.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154,SC2317
load helper
load api
load cluster
load disk

setup() {
    load_setup
    export NODE_PROGRAM=$RAFTKV_TEST_BIN/raftkv-node
}

# So many megabytes, and the beginning of the log is gone.
fill() { # NODE MEGABYTES
    head -c 1000000 /dev/urandom >"$BATS_TEST_TMPDIR/large"
    curl -sSf --retry 5 --fail-early -X PUT --data-binary "@$BATS_TEST_TMPDIR/large" \
        "$(url_of "$1")/kv/large/[1-$2]" >/dev/null
    put_many "$1" a/ 1 100
    log_compacted "$1" 50
}

add_node() { # NODE [RULE…] of its disk
    prepare_node "$1"
    disk "$@"
    on_disk start_standby "$1"
    json_post node1 /members "{\"name\":\"$1\",\"url\":\"$(url_of "$1")\"}"
    replied 200
}

has_file() { # NODE PATTERN: one that is not empty; sets $file
    file=$(compgen -G "$(data_dir_of "$1")/$2") && [ -s "$file" ]
}

lacks_file() { # NODE PATTERN
    ! compgen -G "$(data_dir_of "$1")/$2" >/dev/null
}

has_whole_copy() { # NODE: of node1's
    local copy
    has_file node1 'snapshot.[0-9]*.db' && copy=$file && has_file "$1" 'incoming.*' && cmp -s "$copy" "$file"
}

tries() { # NODE WHAT: lines of its log
    grep -c "snapshot not sent.*$2" "$(log_of "$1")" || true
}

tried() { # NODE WHAT COUNT
    [ "$(tries "$1" "$2")" -ge "$3" ]
}

tries_ms() { # NODE WHAT COUNT: from the first of them to the last
    grep -m "$3" "snapshot not sent.*$2" "$(log_of "$1")" | cut -d' ' -f1 | date -f - +%s%3N |
        awk 'NR == 1 { first = $1 } END { print $1 - first }'
}

@test "a snapshot that cannot be taken or received is tried again, but not without a pause" {
    local lead victim
    three_disks --trailing-entries 10
    lead=$(leader)
    victim=$(followers | head -n 1)
    kill_node "$victim"
    put_many "$lead" a/ 1 300
    log_compacted "$lead" 100
    disk "$lead" 'snapshot write error'
    on_disk restart_node "$victim"
    wait_until "$E2E_WAIT_SECONDS" tried "$lead" 'I/O error' 4
    [ "$(tries_ms "$lead" 'I/O error' 4)" -gt 2500 ]
    disk "$victim" 'incoming write full'
    disk "$lead"
    wait_until "$E2E_WAIT_SECONDS" tried "$lead" 'the receiver lacks the disk space' 2
    [ "$(tries_ms "$lead" 'the receiver lacks the disk space' 2)" -gt 1500 ]
    disk "$victim"
    wait_ready "$victim"
    http GET "$victim" '/kv?prefix=a/'
    holds '.items | length == 300'
    same_everywhere
}

@test "no copy is begun that might fill the disk: kv.db itself is sent, and then released" {
    one_disk --trailing-entries 10
    fill node1 3
    disk node1 'snapshot write full'
    add_node node2 'incoming read stall'
    wait_until "$E2E_WAIT_SECONDS" has_received node2 "$(stat -c %s "$(data_dir_of node1)/kv.1.db")"
    lacks_file node1 'snapshot.*'
    disk node1
    wait_until "$E2E_WAIT_SECONDS" put_answers node1 200
    flushed node1 # while the receiver still verifies
    disk node2
    wait_ready node2
    same_everywhere
}

@test "a backup waits, and says why, while the only source sends its kv.db" {
    local pid backup=("$RAFTKV_BIN/raftkv-ctl" backup "$BATS_TEST_TMPDIR/backup.db" --endpoints)
    one_disk --trailing-entries 10
    fill node1 3
    disk node1 'snapshot write full'
    add_node node2 'incoming write stall after=1'
    wait_until "$E2E_WAIT_SECONDS" has_file node2 'incoming.*'
    disk node1
    run -4 "${backup[@]}" "$(url_of node1)" --wait 1s
    assert_output --regexp 'within the time of --wait.*busy with a snapshot'
    "${backup[@]}" "$(url_of node1)" 2>"$BATS_TEST_TMPDIR/notes" 3>&- &
    pid=$!
    wait_until "$E2E_WAIT_SECONDS" grep -q 'waiting until .*busy with a snapshot' "$BATS_TEST_TMPDIR/notes"
    disk node2
    wait "$pid"
    "$RAFTKV_BIN/raftkv-check" backup "$BATS_TEST_TMPDIR/backup.db"
}

@test "a held kv.db is released when writes need its space, and /health says why" {
    one_disk --trailing-entries 10
    fill node1 8
    disk node1 'snapshot write full'
    add_node node2 'incoming write stall after=1'
    wait_until "$E2E_WAIT_SECONDS" has_file node2 'incoming.*'
    disk node1
    wait_until "$E2E_WAIT_SECONDS" put_answers node1 200
    curl -sf -X PUT --data-binary "@$BATS_TEST_TMPDIR/large" "$(url_of node1)/kv/more/[1-10]" >/dev/null
    disk node1 'snapshot write full'
    flushed node1
    disk node2 'incoming write delay ms=1000'
    wait_until "$E2E_WAIT_SECONDS" problem_named node1 'lacks the disk space for the writes'
    run -4 ctl doctor
    assert_output --regexp 'Free [0-9]+ MiB on node1'
    refute_output --partial 'is catching up; wait'
    disk node2
    wait_ready node2
    disk node1
    same_everywhere
}

@test "a kv.db with a damaged page is not sent" {
    one_disk --trailing-entries 10
    fill node1 3
    printf 'rot' | dd of="$(data_dir_of node1)/kv.1.db" bs=1 seek=2000000 conv=notrunc status=none
    disk node1 'snapshot write full'
    add_node node2
    wait_until "$E2E_WAIT_SECONDS" grep -q 'snapshot not sent.*page 489 is damaged' "$(log_of node1)"
    # Its repair waits for disk space. damage_discarded.bats tests both ways in which that ends.
    [ "$(metric_of node1 raftkv_kv_damaged)" = 1 ]
    lacks_file node2 'kv.2.db'
}

@test "a copy for which the disk gets too small is cancelled" {
    one_disk --trailing-entries 10
    fill node1 8
    disk node1 'snapshot write delay ms=20' # 2,000 pages
    add_node node2
    wait_until "$E2E_WAIT_SECONDS" test -s "$(data_dir_of node1)/snapshot.tmp"
    disk node1 'snapshot write delay ms=20' 'none write full'
    wait_until "$E2E_WAIT_SECONDS" tried node1 cancelled 1
    disk node1
    wait_ready node2
    same_everywhere
}

@test "a copy that has rotted is made anew" {
    local file
    one_disk --trailing-entries 10
    fill node1 8
    add_node node2 'incoming write stall'
    wait_until "$E2E_WAIT_SECONDS" has_file node1 'snapshot.[0-9]*.db'
    printf 'rot' | dd of="$file" bs=1 seek=$(($(stat -c %s "$file") - 5000)) conv=notrunc status=none
    disk node2
    wait_until "$E2E_WAIT_SECONDS" tried node1 damaged 1
    wait_ready node2
    [ "$(tries node1 damaged)" -eq 1 ]
    same_everywhere
}

@test "so is one that cannot be read" {
    one_disk --trailing-entries 10
    fill node1 3
    add_node node2 'incoming write stall'
    wait_until "$E2E_WAIT_SECONDS" has_file node1 'snapshot.[0-9]*.db'
    rm "$file"
    disk node2
    wait_ready node2
    [ "$(tries node1 'no such file')" -eq 1 ]
    same_everywhere
}

# bats test_tags=timed
@test "a receiver that is stopped as it verifies ends at once, and its sender waits for it" {
    one_disk --trailing-entries 10
    fill node1 8
    add_node node2 'incoming read delay ms=20' # 2,000 pages
    wait_until "$E2E_WAIT_SECONDS" has_whole_copy node2
    signal_node node2 TERM
    ends_within_ms node2 5000
    disk node2
    on_disk restart_node node2
    wait_ready node2
    [ "$(grep -c 'snapshot to be sent' "$(log_of node1)")" -eq 1 ]
    same_everywhere
}

@test "the log after a snapshot stays while it is verified, and until its receiver has caught up" {
    local first
    one_disk --trailing-entries 10
    fill node1 1
    first=$(($(last_index node1) + 10))
    add_node node2 'incoming read stall'
    wait_until "$E2E_WAIT_SECONDS" has_whole_copy node2
    put_many node1 b/ 1 100
    flushed node1
    run ! log_begins_behind node1 "$first"
    disk node2 'kv.2.db open stall'
    wait_until "$E2E_WAIT_SECONDS" lacks_file node2 kv.1.db # past the commit point
    disk node2 'raft.db sync stall'
    wait_until "$E2E_WAIT_SECONDS" grep -q 'snapshot sent' "$(log_of node1)"
    put_many node1 c/ 1 100
    flushed node1
    run ! log_begins_behind node1 "$first"
    disk node2
    log_compacted node1 "$first"
    same_everywhere
    [ "$(metric_of node2 raftkv_snapshots_installed_total)" -eq 1 ]
}

# bats test_tags=long
@test "also if verifying takes over a minute, and over a GiB is written meanwhile" {
    local first
    NODE_PROGRAM=$RAFTKV_BIN/raftkv-node one_disk --trailing-entries 10
    fill node1 1
    first=$(($(last_index node1) + 10))
    add_node node2 'incoming read stall'
    wait_until "$E2E_WAIT_SECONDS" has_whole_copy node2
    write_mib node1 1200
    flushed node1
    run ! wait_until 65 tried node1 '' 1
    run ! log_begins_behind node1 "$first"
    disk node2
    wait_until 300 log_begins_behind node1 $((first + 1100))
    E2E_WAIT_SECONDS=300 same_everywhere # it has yet to apply that GiB
    [ "$(metric_of node2 raftkv_snapshots_installed_total)" -eq 1 ]
}

@test "but it never fills a small disk" {
    small_disk 250
    NODE_PROGRAM=$RAFTKV_BIN/raftkv-node one_disk --data-dir "$small/data" --trailing-entries 10
    fill node1 1
    add_node node2 'incoming read stall'
    wait_until "$E2E_WAIT_SECONDS" has_file node2 'incoming.*'
    "$RAFTKV_BIN/raftkv-bench" --endpoints "$(url_of node1)" -w put --keys 1 --value-size 1048576 -c 1 -n 250 >/dev/null
    log_compacted node1 120
    wait_until "$E2E_WAIT_SECONDS" put_answers node1 200
    run ! grep -E 'error disk full|flush failed' "$(log_of node1)"
}

@test "the old state makes room for the new one" {
    one_disk --trailing-entries 10
    fill node1 1
    add_node node2 'incoming read stall'
    wait_until "$E2E_WAIT_SECONDS" has_whole_copy node2
    disk node2 'kv.2.db open full'
    wait_until "$E2E_WAIT_SECONDS" grep -q 'disk full.*tried again' "$(log_of node2)"
    wait_until "$E2E_WAIT_SECONDS" lacks_file node2 'kv.1.db*'
    disk node2
    wait_ready node2
    same_everywhere
}

# Of three members, $victim is sent so many megabytes by $lead; the log of $other is cut too.
send_to_victim() { # MEGABYTES RULE: of its disk
    three_disks --trailing-entries 10
    lead=$(leader) other=$(followers | head -n 1) victim=$(followers | tail -n 1)
    kill_node "$victim"
    wait_until "$E2E_WAIT_SECONDS" ctl leader transfer "$lead"
    fill "$lead" "$1"
    log_compacted "$other" 50
    # With two members left, a pause of either disk can have caused an election.
    wait_until "$E2E_WAIT_SECONDS" ctl leader transfer "$lead"
    first=$(($(last_index "$lead") + 10))
    disk "$victim" "$2"
    on_disk restart_node "$victim"
}

has_received() { # NODE BYTES
    has_file "$1" 'incoming.*' && [ "$(stat -c %s "$file")" -ge "$2" ]
}

is_told_of() { # NODE MEMBER WORD: what it has heard of that one last
    grep "member [a-z ]*node=$1 who=$2" "$(log_of "$1")" | tail -n 1 | grep -q "member $3 "
}

@test "a snapshot outlasts its sender's leadership: the rest is sent, and the next leader has the log after it" {
    local lead other victim first
    needs_speed 'the 4 MiB a second with which a sender keeps its turn'
    send_to_victim 22 'incoming write stall after=19' # the first pieces are smaller than 1 MiB
    wait_until "$E2E_WAIT_SECONDS" has_received "$victim" $((16 << 20))
    put_many "$lead" b/ 1 100
    flushed "$other"
    run ! log_begins_behind "$other" "$first"
    wait_until "$E2E_WAIT_SECONDS" ctl leader transfer "$other"
    wait_until "$E2E_WAIT_SECONDS" grep -q 'snapshot deferred' "$(log_of "$other")"
    disk "$lead" 'snapshot read delay ms=250' # offers arrive between its pieces
    disk "$victim" 'incoming read stall'
    wait_until "$E2E_WAIT_SECONDS" grep -q 'snapshot sent' "$(log_of "$lead")"
    put_many "$other" c/ 1 100
    flushed "$other"
    disk "$victim" 'kv.2.db open stall'
    wait_until "$E2E_WAIT_SECONDS" lacks_file "$victim" kv.1.db
    disk "$victim" 'raft.db sync stall'
    wait_until "$E2E_WAIT_SECONDS" grep -q 'snapshot not needed' "$(log_of "$other")"
    put_many "$other" d/ 1 100
    flushed "$other"
    flushed "$lead"
    run ! log_begins_behind "$other" "$first"
    run ! log_begins_behind "$lead" "$first"
    disk "$victim"
    same_everywhere
    [ "$(metric_of "$victim" raftkv_snapshots_installed_total)" -eq 1 ]
    [ "$(metric_of "$other" raftkv_snapshots_sent_total)" -eq 0 ]
    log_compacted "$other" "$first"
    log_compacted "$lead" "$first"
}

@test "so does the log after one that is being installed, by a receiver that is silent meanwhile" {
    local lead other victim first
    send_to_victim 1 'kv.2.db open stall'
    wait_until "$E2E_WAIT_SECONDS" lacks_file "$victim" kv.1.db
    put_many "$lead" b/ 1 100
    wait_until "$E2E_WAIT_SECONDS" is_told_of "$other" "$victim" silent
    wait_until "$E2E_WAIT_SECONDS" ctl leader transfer "$other"
    put_many "$other" c/ 1 100
    flushed "$other"
    run ! wait_until 3 log_begins_behind "$other" "$first"
    disk "$victim"
    same_everywhere
    [ "$(metric_of "$victim" raftkv_snapshots_installed_total)" -eq 1 ]
}

@test "and a leader that steps down keeps it while nobody leads" {
    local first
    one_disk --trailing-entries 10 --election-timeout 2s
    start_standby node2 --election-timeout 20s
    json_post node1 /members "{\"name\":\"node2\",\"url\":\"$(url_of node2)\"}"
    has_two_voters() { ask node1 /status 2 | jq -e '[.members[] | select(.role == "voter")] | length == 2' >/dev/null; }
    wait_until "$E2E_WAIT_SECONDS" has_two_voters
    fill node1 2
    first=$(($(last_index node1) + 10))
    # In its first second a leader takes whatever is kept for a predecessor's hold.
    is_settled() { ask node1 /node 2 | jq -e '.uptime_ms > 2000' >/dev/null; }
    wait_until "$E2E_WAIT_SECONDS" is_settled
    add_node node3 'incoming read stall'
    wait_until "$E2E_WAIT_SECONDS" has_whole_copy node3
    put_many node1 b/ 1 100
    flushed node1
    kill_node node2
    wait_until "$E2E_WAIT_SECONDS" grep -q 'snapshot sent.*to=node3' "$(log_of node1)"
    run ! wait_until 2 log_begins_behind node1 "$first"
}

@test "but leaders that take turns do not hold it for ever for a receiver that is gone" {
    local lead other victim first next
    send_to_victim 1 'incoming read stall'
    wait_until "$E2E_WAIT_SECONDS" has_file "$victim" 'incoming.*'
    wait_until "$E2E_WAIT_SECONDS" is_told_of "$other" "$victim" behind
    kill_node "$victim"
    put_many "$lead" b/ 1 100
    flushed "$other"
    next=$other
    is_cut_after_a_turn() {
        ctl leader transfer "$next" >/dev/null || return 1
        [ "$next" = "$lead" ] && next=$other || next=$lead
        wait_until 2 log_begins_behind "$other" "$first" 2>/dev/null
    }
    wait_until "$E2E_WAIT_SECONDS" is_cut_after_a_turn
}

@test "a former leader whose disk hangs is not waited for" {
    local lead other victim first
    send_to_victim 5 'incoming write stall after=1'
    wait_until "$E2E_WAIT_SECONDS" has_file "$victim" 'incoming.*'
    disk "$lead" 'snapshot read stall'
    wait_until "$E2E_WAIT_SECONDS" ctl leader transfer "$other"
    disk "$victim"
    wait_until "$E2E_WAIT_SECONDS" grep -q 'snapshot sent' "$(log_of "$other")"
    disk "$lead"
    wait_until "$E2E_WAIT_SECONDS" tried "$lead" refused 1
    same_everywhere
}

@test "half a snapshot goes when another leader's log has made it needless" {
    local lead other victim
    three_disks --trailing-entries 10
    lead=$(leader) other=$(followers | head -n 1) victim=$(followers | tail -n 1)
    kill_node "$other"
    on_disk restart_node "$other" --trailing-entries 100000
    wait_ready "$other"
    kill_node "$victim"
    wait_until "$E2E_WAIT_SECONDS" ctl leader transfer "$lead"
    fill "$lead" 8
    disk "$victim" 'incoming write stall after=1'
    on_disk restart_node "$victim"
    wait_until "$E2E_WAIT_SECONDS" has_file "$victim" 'incoming.*'
    kill_node "$lead"
    disk "$victim"
    wait_until "$E2E_WAIT_SECONDS" other_leads "$lead"
    same_everywhere
    wait_until "$E2E_WAIT_SECONDS" lacks_file "$victim" 'incoming.*'
    [ "$(metric_of "$victim" raftkv_snapshots_installed_total)" -eq 0 ]
}

# Whatever takes longer with a larger state is one of these calls. Without -f, strace sees the loop alone.
@test "from the copy to the clean-up, the loop of neither member works on a file" {
    local name calls=pread64,pwrite64,fsync,fdatasync,sync_file_range,ftruncate,fallocate,/^unlink,/^rename
    NODE_PROGRAM=$RAFTKV_BIN/raftkv-node
    one_disk --trailing-entries 10
    fill node1 40
    start_standby node2
    for name in node1 node2; do
        strace -y -s 600 -o "$BATS_TEST_TMPDIR/$name.calls" -e "trace=$calls,sendmsg,sendto" -p "$(pid_of $name)" 2>/dev/null 3>&- 4>&- &
        wait_until "$E2E_WAIT_SECONDS" grep -q '^TracerPid:.[1-9]' "/proc/$(pid_of $name)/status"
    done
    json_post node1 /members "{\"name\":\"node2\",\"url\":\"$(url_of node2)\"}"
    replied 200
    wait_ready node2
    wait_until "$E2E_WAIT_SECONDS" lacks_file node2 'kv.1.db*'
    wait_until "$E2E_WAIT_SECONDS" lacks_file node1 'snapshot.*'
    # Nor does one request have to last for as long as verifying does.
    grep -q 'RaftKV-Snapshot: verifying' "$BATS_TEST_TMPDIR/node2.calls"
    grep -q 'POST /raft/snapshot' "$BATS_TEST_TMPDIR/node1.calls"
    run -1 grep -v -e '^send' -e '</proc/[0-9]*/statm>' "$BATS_TEST_TMPDIR"/node?.calls
}
