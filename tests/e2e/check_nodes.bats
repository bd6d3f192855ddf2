# raftkv-check nodes: what it prints, how it ends, and what it refuses. The museum shows that it finds bugs.
# shellcheck disable=SC2030,SC2031,SC2154
load helper

setup() {
    ! grep -q __tsan_init "$RAFTKV_BIN/raftkv-sim" || skip "ThreadSanitizer cannot follow simulated threads"
}

teardown() {
    [ -z "${simulator:-}" ] || { kill -KILL "$simulator" && wait "$simulator"; } 2>/dev/null || true
    end_test
}

nodes() {
    "$RAFTKV_BIN/raftkv-check" nodes "$@"
}

refused() { # TEXT OPTION…
    run -2 nodes "${@:2}"
    assert_output --partial -- "$1"
    refute_output --partial raftkv-sim
}

use_empty_tmpdir() {
    export TMPDIR=$BATS_TEST_TMPDIR/room
    mkdir "$TMPDIR"
}

has_run_directory() {
    compgen -G "$TMPDIR/raftkv-sim.*/000"
}

@test "nodes: seeds run, with the same totals for any number of jobs, and leave no file" {
    local seeds
    seeds=$(by_tier 2 4)
    use_empty_tmpdir
    run -0 --separate-stderr nodes --seeds "1..$seeds" --jobs 1
    assert_line --regexp "^$seeds"' seeds, [1-9][0-9]* calls, [1-9][0-9]* entries, [0-9]+ events, [0-9]+ faults, [0-9]+ acts$'
    assert_line --regexp '^[0-9]+ virtual seconds in [0-9.]+ CPU seconds'
    assert_line 'no violation'
    local totals=${lines[0]}
    run -0 nodes --seeds "1..$seeds" --jobs 3
    assert_line "$totals"
    assert_equal "$(ls -A "$TMPDIR")" ''
}

@test "nodes: a cluster switches from each old data format under faults" {
    run -0 nodes --layout formats --seeds 1..4
    assert_line 'no violation'
}

@test "nodes: --time ends a long range of seeds" {
    run -0 nodes --seeds 1..1000000 --time 1ms --jobs 1
    assert_line --regexp '^1 seeds, '
}

@test "nodes: a seed always gives the same trace, wherever its files are" {
    local seed other="$BATS_TEST_TMPDIR/a directory with a much longer name"
    cd "$BATS_TEST_TMPDIR"
    mkdir "$other"
    for seed in $(seq "$(by_tier 2 4)"); do
        nodes --seed "$seed" --trace >"trace.$seed"
        grep -qE '^[0-9]+ calls, [0-9]+ entries, trace [0-9a-f]{16}$' "trace.$seed"
        TMPDIR=$other nodes --seed "$seed" --trace | diff "trace.$seed" -
    done
    run -1 cmp -s trace.1 trace.2
    nodes --layout archive --seed 1 --trace >trace.archive
    TMPDIR=$other nodes --layout archive --seed 1 --trace | diff trace.archive -
}

@test "nodes: a run does not depend on addresses, which differ under a sanitizer" {
    run -0 --separate-stderr "$RAFTKV_TEST_BIN/raftkv-check" nodes --seed 2
    assert_line --regexp 'trace [0-9a-f]{16}$'
    assert_output "$(nodes --seed 2)"
}

@test "nodes: printing the trace does not change the run" {
    assert_equal "$(nodes --seed 5 | tail -n 2)" "$(nodes --seed 5 --trace | tail -n 2)"
}

@test "nodes: --only leaves out the other items" {
    local all none
    all=$(nodes --seed 1 | grep ' calls, ')
    none=$(nodes --seed 1 --only none | grep ' calls, ')
    [ "${none%% *}" -lt "${all%% *}" ]
    assert_equal "$(nodes --seed 1 --only 0,1-99,100-4095 | grep ' calls, ')" "$all"
}

@test "nodes: --coverage is inconclusive if a situation was not reached" {
    run -10 nodes --seeds 1..1 --coverage
    assert_line --regexp '^ +1  operation '
    assert_line --regexp '^ +0  operation '
    assert_line --regexp '^[0-9]+ situations were never reached$'
}

@test "nodes: invalid and contradictory options are refused" {
    local option items
    for option in --seeds=1..2 --time=1s --coverage --keep-going; do
        refused '--seed cannot be combined' --seed 1 "$option"
    done
    refused 'need --seed' --trace
    refused 'need --seed' --only 1
    refused "'5..1' is not a range" --seeds 5..1
    for items in x '1,' 5-3 1-x 4096 3,none; do
        refused "'$items' is not a list of items" --seed 1 --only "$items"
    done
    refused --seed --seed 0
    refused --jobs --jobs 0
    refused --layout --layout ring
    refused --reduce --reduce soon
    refused --nonsense --nonsense
    refused operand operand
}

@test "nodes: SIGTERM ends it, and no file is left" {
    local status=0
    use_empty_tmpdir
    "$RAFTKV_BIN/raftkv-check" nodes --time 10m --jobs 2 >"$BATS_TEST_TMPDIR/output" 2>&1 3>&- &
    simulator=$!
    wait_until "$E2E_WAIT_SECONDS" has_run_directory
    kill -TERM "$simulator"
    wait "$simulator" || status=$?
    simulator=
    assert_equal "$status" 143
    assert_equal "$(ls -A "$TMPDIR")" ''
    run -1 grep VIOLATED "$BATS_TEST_TMPDIR/output"
}

@test "nodes: it names what it lacks: a directory for its files, or raftkv-sim" {
    run -70 env TMPDIR="$BATS_TEST_TMPDIR/missing" "$RAFTKV_BIN/raftkv-check" nodes
    assert_output --partial "cannot create a temporary directory in $BATS_TEST_TMPDIR/missing"
    run -70 prlimit --nofile=20 "$RAFTKV_BIN/raftkv-check" nodes
    assert_output --partial 'raise ulimit -n'
    run -70 prlimit --fsize=65536 "$RAFTKV_BIN/raftkv-check" nodes
    assert_output --partial 'there is not enough space'
    cp "$RAFTKV_BIN/raftkv-check" "$BATS_TEST_TMPDIR"
    run -70 "$BATS_TEST_TMPDIR/raftkv-check" nodes
    assert_output --partial 'raftkv-sim, which must be in the same directory as this program'
}

@test "nodes: it needs only the two programs, also when it is started through a link" {
    cd "$BATS_TEST_TMPDIR"
    install -D -t opt/bin "$RAFTKV_BIN"/raftkv-{check,sim}
    ln -s opt/bin/raftkv-check link
    run -0 --separate-stderr env -i ./link nodes --seed 1
    assert_output "$(nodes --seed 1)"
}
