# What a cluster says when something is wrong, and that the commands of raftkv-operations(7) help.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154,SC2317
load helper
load api
load cluster

log_says() { # NODE PATTERN
    grep -Eq -- "$2" "$(log_of "$1")"
}

# The manual has the command, in which names stand for what one types.
manual_has() {
    tr -s ' \n' '  ' <"$REPO/man/raftkv-operations.7.md" | grep -Fq -- "$1" ||
        fail_with "raftkv-operations(7) does not say: $1"
}

# The commands of a block of the manual, the Nth under that heading or list entry: with words put in for those that stand for
# something, and run as one would paste them. Nodes are those of the test, and answer when this returns.
paste_manual() { # ENTRY N WORD=TEXT…
    local entry=$1 number=$2 word commands
    shift 2
    commands=$(awk -v entry="$entry" -v number="$number" '
        /^##+ / { on = substr($0, length($1) + 2) == entry; count = 0 }
        /^- / { on = $0 == "- `" entry "`\\"; count = 0 }
        on && /^ *```./ { count++; next }
        on && /^ *```$/ { if (count == number) exit; next }
        on && count == number' "$REPO/man/raftkv-operations.7.md" | sed 's/^  //; s/ &$//')
    [ -n "$commands" ] || fail_with "raftkv-operations(7): no commands under $entry"
    for word in "$@"; do
        commands=$(sed -E "s#\b${word%%=*}\b(\.\.\.)?#${word#*=}#g" <<<"$commands")
    done
    (
        set -e
        raftkv-node() {
            if [ "$1" = restore ]; then
                "$RAFTKV_BIN/raftkv-node" "$@"
                return
            fi
            start_node "$2" "${@:3}" --host 127.0.0.1
            wait_until "$E2E_WAIT_SECONDS" answers "$2"
        }
        raftkv-ctl() { "$RAFTKV_BIN/raftkv-ctl" "$@"; }
        raftkv-check() { "$RAFTKV_BIN/raftkv-check" "$@"; }
        answers() { curl -sf --max-time 2 -o /dev/null "$(url_of "$1")/livez"; }
        eval "$commands"
    )
}

@test "a member is killed: each of the others says so, and doctor how to replace it" {
    local dead name lead
    start_cluster 3
    run ctl doctor
    assert_success
    [[ $output == "nothing is wrong: leader "* ]]
    lead=$(leader)
    dead=$(followers | head -n 1)
    kill_node "$dead"
    for name in $(running_nodes); do
        wait_until "$E2E_WAIT_SECONDS" problem_named "$name" "$dead "
        holds '.status == "degraded" and .ready and .writable and .fault_tolerance == 0'
        wait_until "$E2E_WAIT_SECONDS" log_says "$name" "member silent .*who=$dead"
        http GET "$name" '/readyz?verbose'
        replied 200
        [[ $http_body == *"[!]$dead "* ]]
    done
    [ "$(grep -c 'member silent' "$(log_of "$lead")")" -eq 1 ]
    run ctl doctor
    assert_failure 4
    [[ $output == "$dead: "*"raftkv-ctl member replace $dead $dead URL"* ]]
    manual_has 'member replace n3 n3 http://127.0.0.1:5003'
    start_standby node4
    ctl member replace "$dead" node4 "$(url_of node4)"
    wait_ready node4
    well() { ctl --endpoints "$(url_of "$lead"),$(url_of node4)" doctor >/dev/null; }
    wait_until "$E2E_WAIT_SECONDS" well
}

@test "nodes that have formed no cluster yet: doctor says whom they wait for" {
    local port
    free_port port
    prepare_node node1
    start_node node1 --cluster "node1=$(url_of node1),node2=http://127.0.0.1:$port"
    waits() { http GET node1 /readyz && [ "$http_status" = 503 ]; }
    wait_until "$E2E_WAIT_SECONDS" waits
    run ctl doctor
    assert_failure 4
    assert_output --partial "waiting for node2 at http://127.0.0.1:$port"
}

@test "a member that lacks much of the log: doctor says to stop no other one" {
    local late
    start_cluster 3 --enable-faults --election-timeout 3s
    late=$(followers | head -n 1)
    begin_load -c 8 -r 200
    await_acks 50
    post "$late" /faults '{"kind":"fsync-delay","file":"raft.db","delay_ms":2500}'
    replied 200
    lacks() { ctl doctor | grep -Eq "^$late: lags behind the leader by [0-9.]+ s"; }
    wait_until "$E2E_WAIT_SECONDS" lacks
    end_load
    well() { ctl doctor >/dev/null; }
    http DELETE "$late" /faults
    wait_until "$E2E_WAIT_SECONDS" well
}

@test "the majority is lost: the log, clients and doctor hear why; with one back all is well" {
    local name left
    start_cluster 3
    left=$(leader)
    for name in $(followers); do
        kill_node "$name"
    done
    wait_until "$E2E_WAIT_SECONDS" log_says "$left" 'no leader .*1 of 3 voters answers, 2 are needed: .* refuse connections'
    http PUT "$left" '/kv/a?timeout=1s' -d 1
    refused 503 no_leader not_applied
    holds '.error.message | contains("1 of 3 voters answers, 2 are needed")'
    run ctl doctor
    assert_failure 4
    [[ $output == *"1 of 3 voters answers, 2 are needed"* ]]
    restart_node "$name"
    wait_until "$E2E_WAIT_SECONDS" log_says "$left" "state=.* leader=node"
    put_again() { http PUT "$left" /kv/a -d 1 && [ "$http_status" = 200 ]; }
    wait_until "$E2E_WAIT_SECONDS" put_again
}

@test "elections that nobody wins are no news" {
    start_cluster 3 --election-timeout 200ms
    local left name
    left=$(leader)
    for name in $(followers); do
        kill_node "$name"
    done
    wait_until "$E2E_WAIT_SECONDS" log_says "$left" 'no leader '
    : >"$BATS_TEST_TMPDIR/before"
    cp "$(log_of "$left")" "$BATS_TEST_TMPDIR/before"
    sleep 3 # some ten elections
    [ "$(diff "$BATS_TEST_TMPDIR/before" "$(log_of "$left")" | grep -c '^>')" -le 1 ]
}

@test "the majority is lost for good: recover, as the manual has it, and the old members are refused" {
    local left lost=() name
    start_cluster 3
    put_many "$(leader)" key 1 50
    same_everywhere
    left=$(leader)
    for name in $(followers); do
        kill_node "$name"
        lost+=("$name")
    done
    wait_until "$E2E_WAIT_SECONDS" log_says "$left" 'no leader .*1 of 3 voters answers, 2 are needed'
    run -4 ctl doctor
    assert_output --partial 'permanently lost, run: raftkv-check recover'
    kill_node "$left"
    rm -r "$(data_dir_of "${lost[0]}")"

    run -3 paste_manual 'RECOVERING FROM A LOST MAJORITY' 1 DIR="$(data_dir_of "$left")"
    assert_output --partial "the newest is $(data_dir_of "$left")"
    assert_output --partial 'a majority of the 3 voters. Any writes that they acknowledged after entry'
    prepare_node again
    paste_manual 'RECOVERING FROM A LOST MAJORITY' 2 DIR="$(data_dir_of "$left")" NEWDIR="$(data_dir_of again)" \
        NEW=again URL="$(url_of again)"
    wait_ready again
    http GET again '/kv?keys_only'
    holds '.items | length == 50'
    start_node fourth --join "$(url_of again)"
    wait_ready fourth

    # One that comes back at the address of a new member, or finds one there, is refused by name.
    kill_node again
    kill_node fourth
    name=${lost[1]}
    start_node "$left" --data-dir "$(data_dir_of again)" --node-id again
    restart_node "$name"
    wait_until "$E2E_WAIT_SECONDS" log_says "$left" "other cluster .*$name \\(member [0-9a-f]+\\) belongs to cluster"
    wait_until "$E2E_WAIT_SECONDS" log_says "$name" \
        "other cluster .*the node at the address of $left answers: .*stop it"
    run ! answers_ready "$name"
}

@test "a disk has changed what was written: the node names the file, and takes its own place as the manual has it" {
    local bad lead at
    start_cluster 3 --heal off
    put_many "$(leader)" key 1 50
    lead=$(leader)
    bad=$(followers | head -n 1)
    same_everywhere
    stop_node "$bad"
    at=$(grep -obUa 'value-7' "$(data_dir_of "$bad")/raft.db" | head -n 1 | cut -d: -f1)
    printf X | dd of="$(data_dir_of "$bad")/raft.db" bs=1 seek="$at" conv=notrunc status=none
    restart_node "$bad"
    run wait_exit "$bad"
    assert_failure 70
    log_says "$bad" "$(data_dir_of "$bad")/raft.db: entry [0-9]+: checksum"
    mv "$(data_dir_of "$bad")" "$BATS_TEST_TMPDIR/kept"
    paste_manual 'page N is damaged, entry N: checksum, applying halted, state diverged' 1 OLD="$bad" URL="$(url_of "$bad")" \
        MEMBER="$(url_of "$lead")"
    wait_ready "$bad"
    same_everywhere
}

@test "all is lost: a backup is restored as the manual has it" {
    start_node node1
    wait_ready
    put_many node1 key 1 50
    "$RAFTKV_BIN/raftkv-ctl" --endpoints "$(url_of node1)" backup "$BATS_TEST_TMPDIR/backup"
    stop_node node1
    rm -r "$(data_dir_of node1)"
    prepare_node node2
    paste_manual 'Restoring a backup on separate machines' 1 NEWDIR="$(data_dir_of node2)" NEW=node2 \
        URL="$(url_of node2)" FILE="$BATS_TEST_TMPDIR/backup"
    wait_ready node2
    http GET node2 '/kv?keys_only'
    holds '.items | length == 50'
}

@test "two voters: the rolling restart of raftkv-service(7) stops no member until the other is back" {
    local line
    line=$(grep '^raftkv-ctl doctor --wait 5m && systemctl' "$REPO/man/raftkv-service.7.md")
    upgraded() { # WAIT
        PATH=$RAFTKV_BIN:$PATH RAFTKV_ENDPOINTS=$(url_of node1) RAFTKV_TIMEOUT=1s \
            bash -ec "systemctl() { echo systemctl \"\$@\"; }; ${line/5m/$1}"
    }
    start_cluster 2
    kill_node node2
    run -4 upgraded 0s
    refute_line 'systemctl restart raftkv'
    restart_node node2
    run -0 upgraded "${E2E_WAIT_SECONDS}s"
    assert_line 'systemctl restart raftkv'
}

metric_is() { # NODE NAME VALUE
    [ "$(metric_of "$1" "$2")" = "$3" ]
}

@test "metrics: a request that fails counts once, at the node that the client asked" {
    local lead asked errors='raftkv_request_errors_total{op="put"}'
    start_cluster 2 --election-timeout 3s --max-value-size 1024
    lead=$(leader) asked=$(followers)
    curl -s "$(url_of "$asked")/kv/a" | grep 'no such key'
    curl -s -X PUT -H 'If-Match: "9"' -d x "$(url_of "$asked")/kv/a" | grep precondition
    curl -s -X PUT -d "$(seq 1000)" "$(url_of "$asked")/kv/a" | grep too_large
    pause_node "$lead"
    curl -s -X PUT -d x "$(url_of "$asked")/kv/a?timeout=200ms" | grep 'the leader did not answer'
    resume_node "$lead"
    assert_equal "$(metric_of "$asked" "$errors") $(metric_of "$asked" raftkv_timeouts_total)" '3 1'
    metric_is "$asked" "${errors/put/get}" 0
    metric_is "$lead" "$errors" 0
}

@test "metrics: connections to the gRPC port are counted" {
    local port socket
    free_port port
    start_cluster 1 --grpc-port "$port"
    metric_is node1 raftkv_grpc_connections 0
    exec {socket}<>"/dev/tcp/127.0.0.1/$port"
    wait_until "$E2E_WAIT_SECONDS" metric_is node1 raftkv_grpc_connections 1
    exec {socket}>&-
}
