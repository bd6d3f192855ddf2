#!/usr/bin/env bats
# raftkv-check with: a command against a temporary cluster.
# shellcheck disable=SC2016,SC2154 # the commands expand their own variables, and run sets others

load helper
load ctl_jobs

setup() {
    started=()
    cd "$BATS_TEST_TMPDIR" || return
    mkdir tmp
    export PATH=$RAFTKV_BIN:$PATH TMPDIR=$PWD/tmp
}

# The nodes have their directory among their arguments.
nothing_is_left() { [ -z "$(ls -A tmp)" ] && ! pgrep -f -- "--data-dir $TMPDIR/"; }

# Starts a command that has a child in another session, and runs SCRIPT first. `job` is the pid of raftkv-check.
start() { # SCRIPT [OPTION…]
    rm -f ./*.pid
    env --default-signal raftkv-check with "${@:2}" -- sh -c "$1"'
        echo $$ >command.pid; setsid -f sh -c "echo \$\$ >orphan.pid; exec sleep 120"; sleep 120 & wait' >out 2>err 3>&- &
    job=$!
    started+=("$job")
    await test -s orphan.pid
}

all_gone() { is_gone "$(<command.pid)" && is_gone "$(<orphan.pid)" && nothing_is_left; }

# bats test_tags=quick
@test "the command gets a cluster and the standard streams, and its status is passed on" {
    run -7 --separate-stderr raftkv-check with -- sh -c 'raftkv-ctl put k - >/dev/null; raftkv-ctl get k; exit 7' <<<blue
    assert_output blue
    assert_equal "$stderr" ''
    run -127 raftkv-check with -- ./missing
    assert_output --partial 'cannot run "./missing"'
    run -0 raftkv-check with -- sh -c 'echo $$ >command.pid; sleep 120 & echo $! >orphan.pid'
    all_gone
}

@test "clusters that run at the same time are separate, and --etcd serves etcd's API on each node" {
    local i
    for i in 1 2 3 4; do
        raftkv-check with -- raftkv-ctl add count "$i" >"$i.out" 3>&- &
        started+=($!)
    done
    run -0 raftkv-check with --nodes 3 --etcd -- sh -c 'raftkv-ctl put k v >/dev/null
        for url in $(echo "$ETCDCTL_ENDPOINTS" | tr , " "); do curl -s "$url/v3/kv/range" -d "{\"key\":\"aw==\"}"; done'
    assert_equal "$(field '.kvs[0].value' <<<"$output" | xargs)" 'dg== dg== dg=='
    for i in "${started[@]}"; do wait "$i"; done
    assert_equal "$(cat ./?.out | xargs)" '1 2 3 4'
    nothing_is_left
}

@test "neither the command nor the nodes reach the cluster of the caller's variables or context" {
    start_node real
    wait_ready real
    export XDG_CONFIG_HOME=$PWD/config
    raftkv-ctl context add real --endpoints "$(url_of real)"
    env -u RAFTKV_CONTEXT raftkv-ctl context use real
    run -0 env RAFTKV_CONTEXT=real RAFTKV_ENDPOINTS="$(url_of real)" RAFTKV_JOIN="$(url_of real)" RAFTKV_TOKEN=secret \
        RAFTKV_TLS_CA=missing ETCD_ENDPOINTS="$(url_of real)" ETCDCTL_ENDPOINTS="$(url_of real)" ETCDCTL_USER=root OTHER=kept \
        raftkv-check with -- sh -c 'env >variables; raftkv-ctl put k v && { curl -s "$ETCDCTL_ENDPOINTS"; [ $? = 7 ]; }'
    assert_equal "$(grep -oE '^(RAFTKV_|ETCD|OTHER)\w*' variables | LC_ALL=C sort | xargs)" \
        'ETCDCTL_ENDPOINTS OTHER RAFTKV_CONTEXT RAFTKV_ENDPOINTS RAFTKV_TEMPORARY'
    run -1 raftkv-ctl --context real get k
}

@test "a signal reaches the command, which can still use the cluster, and even SIGKILL leaves nothing" {
    local signal
    for signal in INT TERM; do
        start "trap 'raftkv-ctl add n 5; exit 3' $signal"
        kill -"$signal" "$job"
        ends_with 3
        assert_equal "$(<out)" 5
        all_gone
    done
    start ''
    kill -HUP "$job"
    ends_with 129
    all_gone
    start '' --nodes 3
    kill -KILL "$job"
    await all_gone
}

@test "the command reads the terminal, and gets Ctrl-C once" {
    cat >command.py <<'END'
import os, signal, sys
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGINT, signal.SIGUSR1])
print("read", open("/dev/tty").readline().upper(), flush=True)
signal.sigwait([signal.SIGINT])
os.kill(os.getppid(), signal.SIGUSR1)  # it returns behind any signal that is passed on
signal.sigwait([signal.SIGUSR1])
sys.exit(signal.SIGINT in signal.sigpending())
END
    timeout "$E2E_WAIT_SECONDS" env --default-signal /usr/bin/python3 - <<'END'
import os, pty
pid, terminal = pty.fork()
if pid == 0:
    os.execvp("raftkv-check", ["raftkv-check", "with", "--", "/usr/bin/python3", "command.py"])
os.write(terminal, b"word\n")
shown = b""
while b"read WORD" not in shown:
    shown += os.read(terminal, 100)
os.write(terminal, b"\3")
assert os.waitpid(pid, 0)[1] == 0
END
    nothing_is_left
}

@test "a node that exits by itself fails a command that has succeeded, and its log is shown" {
    start 'trap "exit 0" TERM'
    kill -KILL "$(pgrep -f -- "--data-dir $TMPDIR/")"
    await grep -q 'the cluster has failed: node1 exited unexpectedly with signal 9' err
    kill "$job"
    ends_with 125
    grep -q 'node1: .* cluster formed' err
    all_gone
}

@test "a fault strikes while the command runs, and the timeline has the seed" {
    start 'trap "exit 0" TERM' --faults kill-all
    await grep -q 's  kill-all: node1.* node2.* node3' err
    run -1 pgrep -f -- "--data-dir $TMPDIR/"
    kill "$job"
    ends_with 0
    assert_regex "$(tail -n 1 err)" "faults: 1 kill-all; --seed $(sed -n '1s/.*: seed //p' err) repeats them"
    all_gone
}

# bats test_tags=full
@test "writes outlast the faults, and a seed repeats them" {
    local round
    for round in 1 2; do
        # shellcheck disable=SC2094 # the command follows the timeline
        raftkv-check with --faults kill,partition,pause+slow --seed 11 -- env RAFTKV_TIMEOUT=30s sh -ec '
            n=0
            until [ "$(grep -c " ends" "$0")" -ge 3 ]; do n=$((n + 1)); [ "$(raftkv-ctl add n 1)" = $n ]; sleep 0.1; done' \
            "$round.err" 2>"$round.err"
        grep -oP 's  \K\S+(?= ends)' "$round.err" | head -n 3 >"$round.order"
    done
    assert_equal "$(sort 1.order | xargs)" 'kill partition pause+slow'
    cmp 1.order 2.order
    nothing_is_left
}

@test "what cannot work is refused with its cause, and the command is not run" {
    refused() { # STATUS TEXT OPTION…
        run "-$1" raftkv-check with "${@:3}" -- touch ran
        assert_output --partial "$2"
    }
    refused 2 'is not a fault' --faults frob
    refused 2 'membership replaces nodes' --faults kill,membership
    refused 2 'crash-shard needs several clusters' --faults crash-shard
    refused 2 'partition needs at least 2 nodes' --nodes 1 --faults kill+partition
    refused 2 'wipe needs at least 3 nodes' --nodes 2 --faults wipe
    refused 2 '--seed needs --faults' --seed 1
    TMPDIR=$PWD/missing refused 125 missing
    mkdir bin
    cp "$RAFTKV_BIN/raftkv-check" bin
    PATH=$PWD/bin:$PATH refused 125 'cannot find raftkv-node'
    printf '#!/bin/sh\necho no space; exit 70\n' >bin/raftkv-node
    chmod +x bin/raftkv-node
    PATH=$PWD/bin:$PATH refused 125 $'node1: no space\nraftkv-check: with: the cluster has failed: node1 exited'
    [ ! -e ran ]
    nothing_is_left
}
