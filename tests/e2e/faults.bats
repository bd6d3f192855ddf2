# Faults of running nodes (--enable-faults), each shown by what it does to clients and to others.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154,SC2317
load helper
load api
load cluster

fault() { # NODE JSON; sets $fault_id
    post "$1" /faults "$2"
    replied 200 || return
    # shellcheck disable=SC2034
    fault_id=$(the .id)
}

# A point that the node comes to all the time may end it before it has answered; `crashes` sees that
# it ran into it.
crash_at() { # NODE POINT [AFTER]
    local json="{\"kind\":\"crash\",\"point\":\"$2\",\"after\":${3:-1}}"
    curl -s --max-time "$E2E_WAIT_SECONDS" -H 'Content-Type: application/json' -d "$json" \
        "$(url_of "$1")/faults" >"$BATS_TEST_TMPDIR/answer" || case $? in
        52 | 56) ;; # no reply, a reset
        *) return 1 ;;
    esac
}

clear_faults() { # NODE
    http DELETE "$1" /faults
    replied 200 && holds '.faults == []'
}

one_node() {
    start_node node1 --enable-faults "$@"
    wait_ready
}

three_nodes() {
    start_cluster 3 --enable-faults "$@"
}

# Under load: another leads while the fault lasts; when it is over, nothing is lost.
is_replaced_under() { # LEADER FAULT
    begin_load -c 4
    await_acks 50
    fault "$1" "$2"
    wait_until "$E2E_WAIT_SECONDS" other_leads "$1"
    await_acks 100
    clear_faults "$1"
    wait_ready "$1"
    await_acks 50
    end_load
    verify_load "$1"
    same_everywhere
}

log_has() { # NODE TEXT
    grep -qF -e "$2" "$(log_of "$1")"
}

# ---- the endpoints

@test "without --enable-faults: 403, which says how to have them" {
    start_node node1
    wait_ready
    http GET node1 /faults
    refused 403 forbidden
    holds '.error.message | contains("--enable-faults")'
    http DELETE node1 /faults
    refused 403 forbidden not_applied
    http DELETE node1 /faults/1
    refused 403 forbidden not_applied
    post node1 /faults '{"kind":"crash","point":"before-persist"}'
    refused 403 forbidden not_applied
    put node1 alive x
    [ "$(metric_of node1 raftkv_faults_active)" = 0 ]
    run ! log_has node1 'faults enabled'
    run ctl fault list
    assert_equal "$status" 6
    assert_output --partial --enable-faults
    run ctl fault add disk-full
    assert_equal "$status" 6
    run ctl fault clear
    assert_equal "$status" 6
}

@test "a fault that is none is refused, with what is allowed" {
    one_node
    # One bad fault a line; none of them is there afterwards.
    sed 's|.*|POST\t/faults\t&\tContent-Type: application/json|' <<'END' | requests node1
{}

[]
{"kind":"drop"
{"kind":"drop","kind":"drop","peer":"*"}
{"kind":7}
{"kind":"dorp","peer":"*"}
{"kind":"drop"}
{"kind":"drop","peer":""}
{"kind":"drop","peer":"a b"}
{"kind":"drop","peer":5}
{"kind":"drop","peer":"node2"}
{"kind":"drop","peer":"node1"}
{"kind":"drop","peer":"*","per_mille":0}
{"kind":"drop","peer":"*","per_mille":1001}
{"kind":"drop","peer":"*","per_mille":"5"}
{"kind":"drop","peer":"*","per_mille":5.5}
{"kind":"drop","peer":"*","per_mille":null}
{"kind":"drop","peer":"*","delay_ms":5}
{"kind":"drop","peer":"*","id":5}
{"kind":"delay","peer":"*"}
{"kind":"delay","peer":"*","delay_ms":0}
{"kind":"delay","peer":"*","delay_ms":-1}
{"kind":"delay","peer":"*","delay_ms":3600001}
{"kind":"fsync-delay"}
{"kind":"fsync-delay","delay_ms":1,"file":"kv"}
{"kind":"fsync-error","file":"/etc/passwd"}
{"kind":"disk-full","file":3}
{"kind":"disk-stall","delay_ms":1}
{"kind":"clock-offset"}
{"kind":"clock-offset","offset_ms":315576000001}
{"kind":"clock-offset","offset_ms":99999999999999999999}
{"kind":"clock-rate","ppm":500001}
{"kind":"clock-rate","ppm":-500001}
{"kind":"crash"}
{"kind":"crash","point":"persist"}
{"kind":"crash","point":"after-apply","after":0}
END
    [ "$(jq -s length "$answers")" -eq 37 ]
    run jq -c "select((.status == 400 and (.body | $is_error)) | not)" --arg code bad_request \
        --arg outcome not_applied "$answers"
    assert_output ''
    http GET node1 /faults
    holds '.faults == []'
    post node1 '/faults?timeout=1s' '{"kind":"disk-full"}'
    refused 400 bad_request not_applied
    http POST node1 /faults --data-binary '{"kind":"disk-full"}' -H 'Content-Type: text/plain'
    refused 400 bad_request not_applied
    post node1 /faults '{"kind":"dorp"}'
    holds '.error.message | contains("dorp") and contains("drop, delay, fsync-delay")'
    post node1 /faults '{"kind":"drop","peer":"*","delay_ms":5}'
    holds '.error.message | contains("delay_ms") and contains("peer, per_mille")'
    post node1 /faults '{"kind":"crash","point":"persist"}'
    holds '.error.message | contains("persist") and contains("before-persist, after-persist")'
    post node1 /faults '{"kind":"clock-rate","ppm":500001}'
    holds '.error.message | contains("500001") and contains("-500000 to 500000")'
    post node1 /faults '{"kind":"drop","peer":"node7"}'
    holds '.error.message | contains("node7") and contains("peers: ")'
    http DELETE node1 /faults/x
    refused 400 bad_request not_applied
    http DELETE node1 /faults/-1
    refused 400 bad_request not_applied
    http DELETE node1 '/faults?all'
    refused 400 bad_request not_applied
    http GET node1 '/faults?x'
    refused 400 bad_request
    http DELETE node1 /faults/1
    refused 404 not_found not_applied
    http PUT node1 /faults --data-binary '{"kind":"disk-full"}'
    refused 405 method_not_allowed not_applied
    [ "$(http_header Allow)" = 'GET, HEAD, POST, DELETE' ]
    http GET node1 /faults/1
    refused 405 method_not_allowed
    http GET node1 /faults -H 'Host: evil.example'
    refused 403 forbidden
    post node1 /faults '{"kind":"disk-full"}'
    replied 200
    clear_faults node1
    # It may have looked in between, and looks again within a second.
    wait_until "$E2E_WAIT_SECONDS" put_answers node1 200
}

@test "faults are listed, counted, logged, and cleared one by one or all" {
    local i
    one_node
    http GET node1 /faults
    replied 200
    [ "$http_body" = '{"faults":[]}' ]
    [ "$(http_header RaftKV-Node)" = node1 ]
    log_has node1 'warn faults enabled'
    post node1 /faults '{"delay_ms":100,"peer":"*","kind":"delay"}'
    replied 200
    [ "$http_body" = '{"id":1,"kind":"delay","peer":"*","delay_ms":100}' ]
    fault node1 '{"kind":"fsync-delay","delay_ms":1,"file":"kv.db"}'
    fault node1 '{"kind":"clock-offset","offset_ms":-5}'
    fault node1 '{"kind":"crash","point":"after-install","after":12}'
    fault node1 '{"kind":"drop","peer":"*","per_mille":3}'
    http GET node1 /faults
    [ "$http_body" = '{"faults":[{"id":1,"kind":"delay","peer":"*","delay_ms":100},{"id":2,"kind":"fsync-delay","delay_ms":1,"file":"kv.db"},{"id":3,"kind":"clock-offset","offset_ms":-5},{"id":4,"kind":"crash","point":"after-install","after":12},{"id":5,"kind":"drop","peer":"*","per_mille":3}]}' ]
    [ "$(metric_of node1 raftkv_faults_active)" = 5 ]
    http DELETE node1 /faults/2
    replied 200
    holds '[.faults[].id] == [1, 3, 4, 5]'
    http DELETE node1 /faults/2
    refused 404 not_found not_applied
    clear_faults node1
    [ "$(metric_of node1 raftkv_faults_active)" = 0 ]
    log_has node1 'fault added node=node1 id=2 kind=fsync-delay delay_ms=1 file=kv.db'
    log_has node1 'fault cleared node=node1 id=2 kind=fsync-delay'
    log_has node1 'fault cleared node=node1 id=5 kind=drop'
    for i in {1..64}; do
        fault node1 '{"kind":"clock-offset","offset_ms":1}'
    done
    [ "$fault_id" = 69 ]
    post node1 /faults '{"kind":"clock-offset","offset_ms":1}'
    refused 429 overloaded not_applied
    clear_faults node1
    # They are the process's, and end with it.
    fault node1 '{"kind":"disk-stall"}'
    kill_node node1
    restart_node node1
    wait_ready
    http GET node1 /faults
    holds '.faults == []'
}

@test "a node without a cluster takes faults, too" {
    start_standby node1 --enable-faults
    fault node1 '{"kind":"delay","peer":"*","delay_ms":1}'
    http GET node1 /faults
    holds '.faults | length == 1'
    clear_faults node1
}

@test "raftkv-ctl fault: one node, the first endpoint" {
    local url
    three_nodes
    url=$(url_of node2),$(url_of node1)
    on_node2() {
        "$RAFTKV_BIN/raftkv-ctl" --endpoints "$url" fault "$@"
    }
    run on_node2 list
    assert_success
    assert_output ''
    run on_node2 add drop peer=node3 per_mille=5
    assert_success
    assert_output '1  drop peer=node3 per_mille=5'
    run on_node2 -o json add crash point=after-apply after=1000000000
    assert_success
    assert_output '{"id":2,"kind":"crash","point":"after-apply","after":1000000000}'
    run on_node2 add clock-offset offset_ms=+20
    assert_output '3  clock-offset offset_ms=20'
    run on_node2 list
    assert_output $'1  drop peer=node3 per_mille=5\n2  crash point=after-apply after=1000000000\n3  clock-offset offset_ms=20'
    run on_node2 -o json list
    assert_output '{"faults":[{"id":1,"kind":"drop","peer":"node3","per_mille":5},{"id":2,"kind":"crash","point":"after-apply","after":1000000000},{"id":3,"kind":"clock-offset","offset_ms":20}]}'
    http GET node1 /faults
    holds '.faults == []'
    run on_node2 clear 2
    assert_success
    assert_output ''
    run on_node2 clear 2
    assert_equal "$status" 1
    run on_node2 -o json clear 1
    assert_output '{"faults":[{"id":3,"kind":"clock-offset","offset_ms":20}]}'
    run on_node2 clear
    assert_success
    http GET node2 /faults
    holds '.faults == []'
    for words in 'add' 'add dorp' 'add drop' 'add drop peer' 'add drop =node1' 'add drop peer=' \
        'add drop peer=node1 peer=node1' 'add drop peer=node1 delay_ms=3' \
        'add drop peer=node9' 'add delay peer=node1' 'add delay peer=node1 delay_ms=1s' \
        'add fsync-delay delay_ms=5 file=log' 'add crash point=before' 'add crash point=before-apply after=-1' \
        'add clock-rate ppm=--5' 'list all' 'clear all' 'clear 1 2' 'remove 1' ''; do
        # shellcheck disable=SC2086
        run on_node2 $words
        assert_equal "$words: $status" "$words: 2"
        [ "${#lines[@]}" -eq 1 ]
    done
    http GET node2 /faults
    holds '.faults == []'
    kill_node node2
    run on_node2 add disk-full
    assert_equal "$status" 4
    http GET node1 /faults
    holds '.faults == []'
}

# ---- the network

@test "drop: the leader does not reach a follower, which lags; the others go on; cleared, it catches up" {
    local lead victim other before
    three_nodes --election-timeout 1s
    lead=$(leader)
    victim=$(followers | head -n 1)
    other=$(followers | tail -n 1)
    put "$lead" first x
    before=$version
    wait_until "$E2E_WAIT_SECONDS" applied_on "$victim" "$before"
    fault "$lead" "{\"kind\":\"drop\",\"peer\":\"$victim\"}"
    put_many "$other" a/ 1 200
    put "$lead" last x
    wait_until "$E2E_WAIT_SECONDS" applied_on "$other" "$version"
    unreached() {
        ask "$lead" /status |
            jq -e --arg n "$victim" '.members[] | select(.name == $n) | .reachable == false' >/dev/null
    }
    wait_until "$E2E_WAIT_SECONDS" unreached
    run ! applied_on "$victim" $((before + 100))
    http GET "$victim" '/kv/last?consistency=stale'
    refused 404 not_found
    # It asks for votes in vain: the others hear their leader.
    [ "$(leader)" = "$lead" ]
    clear_faults "$lead"
    wait_until "$E2E_WAIT_SECONDS" applied_on "$victim" "$version"
    http GET "$victim" '/kv/last?raw'
    [ "$http_body" = x ]
    same_everywhere
}

# bats test_tags=quick
@test "drop to all: the leader alone loses leadership, and what it took is settled" {
    three_nodes
    is_replaced_under "$(leader)" '{"kind":"drop","peer":"*"}'
}

@test "drop of some: slower, and nothing is lost" {
    local name
    three_nodes --election-timeout 2s
    begin_load -c 4
    await_acks 50
    for name in node1 node2 node3; do
        fault "$name" '{"kind":"drop","peer":"*","per_mille":100}'
    done
    await_acks 100
    for name in node1 node2 node3; do
        clear_faults "$name"
    done
    await_acks 50
    end_load
    verify_load
    same_everywhere
}

@test "drop of what a follower sends: a forwarded write is unknown, a read there has no index" {
    local lead follower
    three_nodes --election-timeout 2s
    lead=$(leader)
    follower=$(followers | head -n 1)
    put "$follower" before x
    fault "$follower" "{\"kind\":\"drop\",\"peer\":\"$lead\"}"
    http PUT "$follower" '/kv/lost?timeout=500ms' --data-binary x
    replied 504
    holds '.error.outcome == "unknown"'
    http GET "$follower" '/kv/before?timeout=500ms'
    [[ $http_status =~ ^50[34]$ ]]
    http GET "$lead" /kv/lost
    refused 404 not_found
    # It hears the leader all the same.
    put "$lead" through y
    wait_until "$E2E_WAIT_SECONDS" applied_on "$follower" "$version"
    clear_faults "$follower"
    put "$follower" lost z
    http GET "$follower" '/kv/before?raw'
    [ "$http_body" = x ]
}

@test "delay: visible in the latency of a write, and gone when cleared" {
    local lead
    three_nodes --election-timeout 3s
    lead=$(leader)
    put "$lead" warm x
    fault "$lead" '{"kind":"delay","peer":"*","delay_ms":300}'
    put "$lead" slow x
    [ "$http_ms" -ge 300 ]
    # One of two followers is enough: this one would take an hour.
    clear_faults "$lead"
    fault "$lead" "{\"kind\":\"delay\",\"peer\":\"$(followers | head -n 1)\",\"delay_ms\":3600000}"
    put "$lead" 'quick?timeout=50s' x
    # The way to the leader: it is the follower's that is slow.
    clear_faults "$lead"
    fault "$(followers | head -n 1)" "{\"kind\":\"delay\",\"peer\":\"$lead\",\"delay_ms\":400}"
    put "$(followers | head -n 1)" forwarded x
    [ "$http_ms" -ge 400 ]
    clear_faults "$(followers | head -n 1)"
    same_everywhere
}

@test "a follower far behind on a slow line gets its snapshot" {
    local lead victim
    three_nodes --election-timeout 1s --trailing-entries 10
    lead=$(leader)
    victim=$(followers | head -n 1)
    fault "$lead" "{\"kind\":\"drop\",\"peer\":\"$victim\"}"
    put_many "$lead" a/ 1 300
    log_compacted "$lead" 100
    clear_faults "$lead"
    # Not one that loses: a call is lost for its whole time, a minute for a piece of a snapshot.
    fault "$lead" "{\"kind\":\"delay\",\"peer\":\"$victim\",\"delay_ms\":200}"
    wait_until 60 log_has "$victim" 'snapshot installed'
    clear_faults "$lead"
    same_everywhere
    http GET "$victim" '/kv?prefix=a/'
    holds '.items | length == 300'
}

# ---- disks

# bats test_tags=timed
@test "fsync-delay of the leader: a plain put takes the disks of the others, a conditional one its own" {
    local lead i
    three_nodes
    lead=$(leader)
    put "$lead" before x
    fault "$lead" '{"kind":"fsync-delay","delay_ms":150,"file":"raft.db"}'
    # One is enough: the machine may be slow, but none can be quicker than a disk that it waits for.
    for i in {1..10}; do
        put "$lead" plain x
        [ "$http_ms" -ge 150 ] || break
    done
    timed "$http_ms" 150
    http PUT "$lead" /kv/new --data-binary x -H 'If-None-Match: *'
    replied 200
    [ "$http_ms" -ge 150 ]
    http GET "$lead" '/kv/plain?raw'
    [ "$http_body" = x ]
}

@test "disk-stall of the leader: what the others' disks acknowledged outlives it" {
    local old i acked=()
    three_nodes
    old=$(leader)
    fault "$old" '{"kind":"disk-stall","file":"raft.db"}'
    for i in {1..20}; do
        http PUT "$old" "/kv/late$i?timeout=300ms" --data-binary "$i"
        [ "$http_status" != 200 ] || acked+=("$i")
    done
    [ ${#acked[@]} -gt 0 ]
    kill_node "$old"
    wait_until "$E2E_WAIT_SECONDS" other_leads "$old"
    for i in "${acked[@]}"; do
        http GET "$(leader)" "/kv/late$i?raw"
        [ "$http_body" = "$i" ]
    done
}

@test "fsync-delay: visible in the latency; over an election timeout the leader is replaced" {
    local old
    three_nodes
    old=$(leader)
    fault "$old" '{"kind":"fsync-delay","delay_ms":250,"file":"kv.db"}'
    put "$old" unharmed x
    clear_faults "$old"
    is_replaced_under "$old" '{"kind":"fsync-delay","delay_ms":3000,"file":"raft.db"}'
    # A single one has nobody to hand over to: it waits.
    for name in $(running_nodes); do
        fault "$name" '{"kind":"fsync-delay","delay_ms":150,"file":"raft.db"}'
    done
    put "$(leader)" slow x
    [ "$http_ms" -ge 150 ]
}

@test "fsync-error: the node stops at once, acknowledges nothing more, and comes back clean" {
    local old
    three_nodes
    begin_load -c 4
    await_acks 50
    old=$(leader)
    # The next sync can fail before the reply is sent; the exit status shows that the fault was set.
    run fault "$old" '{"kind":"fsync-error","file":"raft.db"}'
    run wait_exit "$old"
    [ "$status" -eq 70 ]
    log_has "$old" 'error fatal'
    await_acks 50
    restart_node "$old"
    wait_ready "$old"
    await_acks 50
    end_load
    verify_load "$old"
    same_everywhere
}

@test "an error of kv.db's disk, told once or always: the node ends, and has everything again" {
    local kind
    one_node
    begin_load -c 4 -r 15 # a higher rate would put the flush off for a minute
    for kind in fsync-error disk-error; do
        await_acks 15
        fault node1 "{\"kind\":\"$kind\",\"file\":\"kv.db\"}"
        run wait_exit node1
        [ "$status" -eq 70 ]
        [[ $(grep 'error fatal' "$(log_of node1)") == *kv.1.db:*'from the log'* ]]
        restart_node node1
        wait_ready
    done
    await_acks 15
    end_load
    verify_load
    same_everywhere
}

@test "disk-full: 507, reads go on, and it recovers when cleared" {
    one_node
    put node1 before x
    fault node1 '{"kind":"disk-full"}'
    wait_until "$E2E_WAIT_SECONDS" put_answers node1 507
    refused 507 disk_full not_applied
    http GET node1 '/kv/before?raw'
    [ "$http_body" = x ]
    http GET node1 /readyz
    replied 503
    clear_faults node1
    wait_until "$E2E_WAIT_SECONDS" put_answers node1 200
    wait_ready
    kill_node node1
    restart_node node1
    wait_ready
    http GET node1 '/kv/before?raw'
    [ "$http_body" = x ]
}

@test "disk-full of the leader: leadership moves, nothing is lost" {
    three_nodes
    is_replaced_under "$(leader)" '{"kind":"disk-full"}'
}

@test "disk-stall: another one leads; cleared, it follows; SIGTERM ends a node whose disk stands still" {
    local old
    three_nodes
    begin_load -c 4
    await_acks 50
    old=$(leader)
    fault "$old" '{"kind":"disk-stall"}'
    wait_until "$E2E_WAIT_SECONDS" other_leads "$old"
    await_acks 100
    http GET "$old" '/readyz?verbose'
    replied 503
    clear_faults "$old"
    wait_ready "$old"
    await_acks 50
    fault "$old" '{"kind":"disk-stall"}'
    await_acks 50
    stop_node --now "$old"
    await_acks 50
    restart_node "$old"
    wait_ready "$old"
    end_load
    verify_load "$old"
    same_everywhere
}

# ---- clocks

@test "clock-offset: timestamps jump with the leader's wall clock, and nothing else does" {
    local lead version_before stamp now name
    three_nodes
    lead=$(leader)
    put "$lead" now x
    version_before=$version
    fault "$lead" '{"kind":"clock-offset","offset_ms":86400000}'
    put "$lead" tomorrow x
    [ "$version" -gt "$version_before" ]
    http GET "$lead" /kv/tomorrow
    stamp=$(the .timestamp)
    now=$(now_ms)
    [ $((stamp - now)) -gt 86300000 ]
    [ $((stamp - now)) -lt 86500000 ]
    clear_faults "$lead"
    fault "$lead" '{"kind":"clock-offset","offset_ms":-86400000}'
    put "$lead" yesterday x
    http GET "$lead" /kv/yesterday
    stamp=$(the .timestamp)
    [ $((now - stamp)) -gt 86300000 ]
    clear_faults "$lead"
    put "$lead" today x
    http GET "$lead" /kv/today
    [ $(($(the .timestamp) - now)) -lt 3600000 ]
    [ "$(leader)" = "$lead" ]
    # Leases are counted by another clock: no read is stale while wall clocks jump about.
    begin_register -c 4 -m lease
    await_acks 50
    for name in node1 node2 node3; do
        fault "$name" '{"kind":"clock-offset","offset_ms":3600000}'
        await_acks 30
        clear_faults "$name"
        fault "$name" '{"kind":"clock-offset","offset_ms":-3600000}'
        await_acks 30
    done
    stop_node "$lead"
    await_acks 30
    end_load
}

uptime_of() {
    ask "$1" /node | field .uptime_ms
}

# The node's own clock goes at so many per cent of the right one. When it was read is known within
# bounds only, so it goes on until these are narrow beside the time that has passed.
goes_at() { # NODE PERCENT
    local start before after now_before now_after moved
    before=$(now_ms)
    start=$(uptime_of "$1")
    after=$(now_ms)
    long_enough() {
        now_before=$(now_ms)
        moved=$(($(uptime_of "$1") - start))
        now_after=$(now_ms)
        [ $((now_before - after)) -ge $((500 + 8 * (after - before + now_after - now_before))) ]
    }
    wait_until "$E2E_WAIT_SECONDS" long_enough "$1"
    if [ $((100 * moved + 200)) -lt $(($2 * (now_before - after))) ] ||
        [ $((100 * moved - 200)) -gt $(($2 * (now_after - before))) ]; then
        fail_with "$moved ms in $((now_before - after)) to $((now_after - before)), not $2 %"
    fi
}

@test "clock-rate: a node's own time goes faster or slower, never back, and reads stay right" {
    local before
    three_nodes --election-timeout 2s
    begin_register -c 4 -m linearizable
    await_acks 30
    fault node1 '{"kind":"clock-rate","ppm":500000}'
    goes_at node1 150
    before=$(uptime_of node1)
    clear_faults node1
    [ "$(uptime_of node1)" -ge "$before" ]
    before=$(uptime_of node1)
    fault node1 '{"kind":"clock-rate","ppm":-500000}'
    [ "$(uptime_of node1)" -ge "$before" ]
    goes_at node1 50
    fault node2 '{"kind":"clock-rate","ppm":500000}'
    await_acks 100
    stop_node "$(leader)"
    await_acks 50
    end_load
}

# ---- crashes

# The node that runs into it dies of SIGKILL, comes back, and nothing that was acknowledged is lost.
crashes() { # NODE
    run wait_exit "$1" 60
    [ "$status" -eq 137 ] || fail_with "$1 ended with $status"
    log_has "$1" "fault hit node=$1"
    restart_node "$1"
    wait_ready "$1"
}

@test "crash before and after persisting and applying, of the leader and of a follower" {
    local point victim
    three_nodes
    begin_load -c 4 -s
    for point in $(sample 2 before-persist after-persist before-apply after-apply); do
        for victim in "$(leader)" "$(followers | head -n 1)"; do
            await_acks 30
            crash_at "$victim" "$point" 5
            crashes "$victim"
        done
    done
    await_acks 50
    end_load
    verify_load
    same_everywhere
}

@test "crash of the only node: what it acknowledged is there" {
    local point
    one_node
    begin_load -c 8
    for point in $(sample 2 before-persist after-persist before-apply after-apply); do
        await_acks 30
        crash_at node1 "$point"
        crashes node1
    done
    await_acks 50
    end_load
    verify_load
    same_everywhere
}

# A compaction follows a flush, which a steady load may put off for a minute.
flushes_and_ends() { # NODE
    request_flush "$1" || true
    [ -e "$(node_dir "$1")/status" ]
}

@test "crash before and after compaction" {
    local point
    one_node --trailing-entries 10
    begin_load -c 4
    for point in before-compaction after-compaction; do
        await_acks 50
        crash_at node1 "$point"
        wait_until "$E2E_WAIT_SECONDS" flushes_and_ends node1
        crashes node1
    done
    await_acks 50
    end_load
    verify_load
    same_everywhere
}

@test "crash before and after the installation of a snapshot" {
    local point lead victim first
    three_nodes --trailing-entries 10
    lead=$(leader)
    victim=$(followers | head -n 1)
    for point in before-install after-install; do
        lead=$(leader)
        fault "$victim" "{\"kind\":\"crash\",\"point\":\"$point\"}"
        fault "$lead" "{\"kind\":\"drop\",\"peer\":\"$victim\"}"
        first=$(ask "$victim" /node | field .index.last)
        put_many "$lead" "$point/" 1 300
        # For who has just got a snapshot the log is kept for half a minute.
        E2E_WAIT_SECONDS=$((30 + E2E_WAIT_SECONDS)) log_compacted "$lead" $((first + 1))
        clear_faults "$lead"
        crashes "$victim"
        http GET "$victim" "/kv?prefix=$point/"
        holds '.items | length == 300'
    done
    same_everywhere
}

@test "crash the N-th time, not before" {
    local i
    one_node
    put node1 first x
    fault node1 '{"kind":"crash","point":"after-persist","after":3}'
    put node1 one x
    put node1 two x
    http GET node1 /faults
    holds '.faults | length == 1'
    run curl -s -X PUT --data-binary x -o /dev/null "$(url_of node1)/kv/three?timeout=5s"
    [ "$status" -ne 0 ]
    crashes node1
    # It was on the disk before it could be acknowledged: so it is there.
    for i in first one two three; do
        http GET node1 "/kv/$i?raw"
        [ "$http_body" = x ]
    done
}
