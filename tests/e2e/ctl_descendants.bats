#!/usr/bin/env bats
# Whenever raftkv-ctl stops a command, it stops all the command's descendants.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154

load helper
load ctl_jobs

setup_file() {
    export E2E_DIR=$BATS_FILE_TMPDIR RAFTKV_TIMEOUT=30s
    start_node node1
    wait_ready node1
}

# The command has one step in another process group, and an orphan in another session.
start() { # ARGUMENT…
    rm -f ./*.pid
    echo 'echo $$ >"$1.pid"; exec sleep 120' >step
    in_background out raftkv-ctl "$@" -- sh -c \
        'echo $$ >command.pid; echo $PPID >guard.pid; setsid -f sh step orphan; timeout 120 sh step limited; true'
    await test -s orphan.pid -a -s limited.pid
}

all_gone() { is_gone "$(<orphan.pid)" && is_gone "$(<limited.pid)" && is_gone "$(<guard.pid)"; }

@test "a lost lock stops them, also through an inner lock" {
    start lock lost --ttl 1h -- raftkv-ctl lock inner --ttl 1h
    raftkv-ctl delete lost
    ends_with 5
    all_gone
}

@test "a signal to the command's parent stops them" {
    start lock signalled --ttl 1h
    kill -TERM "$(<guard.pid)"
    ends_with 143
    all_gone
}

@test "a command that is asked to end may stop its workers in other groups itself" {
    echo 'echo $$ >worker.pid; until [ -e finish ]; do sleep 0.1; done' >worker
    in_background out raftkv-ctl lock orderly --ttl 1h -- sh -c \
        'trap "touch finish; wait \$!; exit \$?" TERM; setsid sh worker & touch begun; while :; do sleep 0.1; done'
    await test -s worker.pid -a -e begun
    kill -TERM "$job"
    ends_with 0
}

@test "a watch without a terminal survives the end of its command while it is stopped" {
    raftkv-ctl put paused 1
    in_background out setsid raftkv-ctl watch paused --from 0 --limit 1 -- sh -c \
        'echo $$ >command.pid; until [ -e finish ]; do sleep 0.1; done'
    await test -s command.pid
    await grep -q raftkv-guard "/proc/$(cut -d' ' -f4 "/proc/$(<command.pid)/stat")/comm"
    kill -STOP "$job"
    await grep -q '^State:.T' "/proc/$job/status"
    touch finish
    await is_gone "$(<command.pid)"
    kill -CONT "$job"
    ends_with 0
}

@test "they outlive neither raftkv-ctl nor its guard" {
    start lock killed --ttl 1h
    kill -KILL "$job"
    await all_gone
    start lock unguarded --ttl 1h
    kill -KILL "$(<guard.pid)"
    ends_with 137
    all_gone
}

# bats test_tags=long
@test "they end at the deadline of a stopped raftkv-ctl, and after a command that was killed" {
    start lock stopped
    kill -STOP "$job"
    await all_gone
    kill -CONT "$job"
    ends_with 5
    start lock crashed --ttl 1h
    kill -KILL "$(<command.pid)"
    ends_with 137
    all_gone
}

@test "a watch stops them when it or its command is killed" {
    raftkv-ctl put watched 1
    start watch watched --from 0
    kill -KILL "$job"
    await all_gone
    start watch watched --from 0
    kill -KILL "$(<command.pid)"
    ends_with 137
    await all_gone
}

@test "a command that exits by itself may leave a daemon behind" {
    local command
    raftkv-ctl put daemon 1
    for command in 'lock free --ttl 1h' 'watch daemon --from 0 --limit 1'; do
        # shellcheck disable=SC2086
        in_background out raftkv-ctl $command -- sh -c 'sleep 120 & echo $! >daemon.pid'
        ends_with 0
        started+=("$(<daemon.pid)")
        run ! is_gone "$(<daemon.pid)"
    done
}
