# What a node tells systemd through its notification socket.
# shellcheck disable=SC2030,SC2031,SC2154,SC2016
load helper
load cluster
load heal

teardown() {
    [ -z "${helper_pid:-}" ] || { kill -KILL "$helper_pid" && wait "$helper_pid"; } 2>/dev/null || true
    end_test
}

told() { # LINE, as often as TIMES
    [ "$(grep -cxE "$1" told)" -ge "${2:-1}" ]
}

unix='from socket import *; s = socket(AF_UNIX, SOCK_DGRAM)'

listen_like_systemd() {
    cd "$BATS_TEST_TMPDIR" || return
    /usr/bin/python3 -uc "$unix; s.bind('notify')
while True: print(s.recv(4096).decode())" >told 3>&- &
    helper_pid=$!
    wait_until "$E2E_WAIT_SECONDS" test -S notify
}

@test "systemd's watchdog hears of a node as often as WATCHDOG_USEC demands" {
    listen_like_systemd
    WATCHDOG_USEC=60000 NOTIFY_SOCKET=$PWD/notify start_node node1
    wait_until 10 told WATCHDOG=1 25 # 25 seconds at the usual interval
}

@test "systemd's watchdog hears of a node that a fault has paused" {
    listen_like_systemd
    NOTIFY_SOCKET=$PWD/notify start_node node1 --enable-faults
    wait_ready node1
    ctl fault add pause
    wait_until "$E2E_WAIT_SECONDS" told WATCHDOG=1 $(($(grep -c WATCHDOG told) + 2))
    wait_until "$E2E_WAIT_SECONDS" told 'STATUS=not ready: this node is stopped by a fault'
    ask node1 /metrics | grep -x 'raftkv_ready 0'
}

@test "systemd is told: ready without a cluster, then what the node does; if it does not listen, the node serves on" {
    local all
    listen_like_systemd
    prepare_node node1
    prepare_node node2
    all=node1=$(url_of node1),node2=$(url_of node2)
    NOTIFY_SOCKET=$PWD/notify start_node node1 --cluster "$all"
    wait_until "$E2E_WAIT_SECONDS" told READY=1
    curl -fsS "$(url_of node1)/livez"
    wait_until "$E2E_WAIT_SECONDS" told 'STATUS=not ready: .*node2.*'
    wait_until "$E2E_WAIT_SECONDS" told WATCHDOG=1 2
    NOTIFY_SOCKET=$PWD/notify run -70 "$NODE_PROGRAM" --port "$(port_of node1)" # taken: never ready
    start_node node2 --cluster "$all"
    wait_until "$E2E_WAIT_SECONDS" told 'STATUS=(leader|follower)'
    assert_equal "$(grep -c READY told)" 1

    kill -STOP "$helper_pid"
    wait_until "$E2E_WAIT_SECONDS" process_stopped "$helper_pid"
    run /usr/bin/python3 -c "while True: $unix; s.sendto(b'', MSG_DONTWAIT, 'notify')"
    assert_output --partial BlockingIOError
    local end=$((SECONDS + 2)) # over a second: it has had something to tell
    while [ $SECONDS -le $end ]; do
        ctl --timeout 30s put k v
    done
    stop_node node1
}

@test "systemd is told that a restarted member is ready only when it can serve" {
    start_cluster 2
    listen_like_systemd
    stop_node node1
    stop_node node2
    NOTIFY_SOCKET=$PWD/notify restart_node node1
    wait_until "$E2E_WAIT_SECONDS" told 'STATUS=not ready: no leader.*' 3
    refute told READY=1
    restart_node node2
    wait_until "$E2E_WAIT_SECONDS" told READY=1
    answers_ready node1
}

OPENING='STATUS=not ready: this node is opening its files'

# Delays each such system call in the node's next runs.
delay_calls() { # NAME CALL DURATION
    printf '#!/bin/sh\nexec strace -D -I1 -f -o /dev/null -e trace=%s -e inject=%s:delay_enter=%s "%s" "$@"\n' \
        "$2" "$2" "$3" "$NODE_PROGRAM" >delayed
    chmod +x delayed
    sed -zi "1s|.*|$PWD/delayed|" "$(node_dir "$1")/command"
}

@test "systemd hears of a node that opens its files slowly, at its start and when it starts again for a repair" {
    [ "$RAFTKV_BIN" = "$REPO/build/bin" ] || skip "sanitizers do not run under strace"
    start_cluster 3 --heal all
    listen_like_systemd
    stop_node node1
    lose_log node1
    delay_calls node1 pread64 10ms
    WATCHDOG_USEC=30000 NOTIFY_SOCKET=$PWD/notify restart_node node1
    wait_until "$E2E_WAIT_SECONDS" told READY=1
    assert_equal "$(grep -m3 . told | xargs)" "WATCHDOG=1 $OPENING EXTEND_TIMEOUT_USEC=90000000"
    # Each of the two openings is a series of messages, and the event loop has spoken between them.
    assert_equal "$(grep ^STATUS told | uniq -c | awk -v text="$OPENING" '$1 >= 3 && index($0, text)' | wc -l)" 2
}

@test "systemd hears nothing more of a node that hangs while it opens its files" {
    [ "$RAFTKV_BIN" = "$REPO/build/bin" ] || skip "sanitizers do not run under strace"
    start_node node1
    wait_ready node1
    stop_node node1
    listen_like_systemd
    delay_calls node1 flock 600s # the lock of the data directory precedes every read
    WATCHDOG_USEC=30000 NOTIFY_SOCKET=$PWD/notify restart_node node1
    wait_until "$E2E_WAIT_SECONDS" told "$OPENING"
    sleep 0.5 # fifty intervals
    assert_equal "$(grep -c WATCHDOG told)" 1
    kill "$(awk '$1 == "TracerPid:" { print $2 }' "/proc/$(pid_of node1)/status")" # the call returns
    wait_until "$E2E_WAIT_SECONDS" told READY=1
}
