# Runs raftkv-ctl's watches and locks in the background. Each test runs in its own directory, with raftkv-ctl in PATH.
#
#   in_background FILE COMMAND…   writes its output to FILE, and sets $job; it ends with the test
#   hold NAME [OPTION…]           takes a lock; NAME.pid is the pid of a grandchild, whose end ends the command
#   ends_with STATUS [PID]        waits for the job, and checks its exit status

setup() {
    RAFTKV_ENDPOINTS=$(endpoints)
    export RAFTKV_ENDPOINTS PATH=$RAFTKV_BIN:$PATH
    started=()
    cd "$BATS_TEST_TMPDIR" || return
}

# end_test calls it, because a file that is loaded later may replace the teardown.
stop_jobs() {
    local name pid
    for pid in "${started[@]}"; do
        kill -KILL "$pid" 2>/dev/null || true
    done
    for name in $(running_nodes); do
        resume_node "$name"
    done
}

await() { wait_until "$E2E_WAIT_SECONDS" "$@"; }

in_background() {
    "${@:2}" >"$1" 2>&1 3>&- 4>&- &
    job=$!
    started+=("$job")
}

hold() {
    # shellcheck disable=SC2016 # the inner shell expands them
    in_background "$1.out" raftkv-ctl lock "$@" -- sh -c 'sleep 600 & echo $! >"$0.pid"; wait' "$1"
    await test -s "$1.pid"
}

is_gone() { # PID
    ! grep -qs '^State:.[^ZX]' "/proc/$1/status"
}

ends_with() {
    local status=0
    await is_gone "${2:-$job}"
    wait "${2:-$job}" || status=$?
    assert_equal "$status" "$1"
}
