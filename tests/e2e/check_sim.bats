# raftkv-check sim: what it prints, what it refuses.
# shellcheck disable=SC2030,SC2031,SC2154
load helper

check() {
    "$RAFTKV_BIN/raftkv-check" "$@"
}

@test "sim: seeds run, and the figures say what happened" {
    run check sim --seeds 1..20
    assert_success
    assert_line --regexp '^20 seeds, [0-9]+ Raft steps, [0-9]+ events, [0-9.]+ virtual hours in [0-9.]+ s'
    assert_line --regexp '^[0-9]+ elections, [0-9]+ snapshots installed'
    assert_line --regexp '^[0-9]+ writes \([0-9]+ retries answered from the session\), [0-9]+ reads'
    assert_line --regexp '^[1-9][0-9]* transactions, [1-9][0-9]* locks granted, [1-9][0-9]* events watched$'
    assert_line --regexp '^faults: kill [0-9]+, kill-all '
    assert_line 'no violation'
}

# A change of the simulator can give a seed another run, so the next seeds follow until one reaches the mark.
passes_situation() { # SEED SENTENCE_OF_THE_MARK
    local seed
    for ((seed = $1; seed < $1 + 1000; seed++)); do
        run check sim --seeds "$seed..$seed" --coverage
        assert_line 'no violation'
        [[ $output != *" 1  $2"* ]] || return 0
    done
    fail_with "no seed has reached this situation: $2"
}

@test "sim: no false alarm for a member that left before its leader's start" {
    passes_situation 38 "a leader appends to a member that left before this leader's start"
}

@test "sim: no false alarm where a client's values are too large for its leader" {
    passes_situation 5 "a write may fail, because the leader's limit on values is lower"
}

@test "sim: no false alarm for a stalled leader that also gives up its tail" {
    run check sim --seeds 5554..5554
    assert_line 'no violation'
}

@test "sim: a leader that is removing itself does not call itself writable" {
    passes_situation 2 'a leader that is removing itself cannot take writes'
}

@test "sim: a configuration counts once, and a fault only if it happens" {
    # The removal at the end: a joint configuration, and the one after it.
    run check sim --seed 3 --nodes 5 --faults none --without newcomers
    assert_line --partial ' 2 configurations'
    local seed wiped
    wiped=$(for seed in {1..30}; do check sim --seed "$seed" --trace -; done | grep -c ': is wiped$')
    run check sim --seeds 1..30
    assert_line --partial " wipe $wiped,"
}

@test "sim: a disk fails once, and its node comes back" {
    local seed
    for seed in {1..30}; do check sim --seed "$seed" --trace -; done >"$BATS_TEST_TMPDIR/traces"
    awk '/a write of raft.db fails/ { failed[$2] } /^seed/ { delete failed } $3 == "starts" && $2 in failed { found = 1 }
        END { exit !found }' "$BATS_TEST_TMPDIR/traces"
}

@test "sim: a seed says what it draws, and its trace is the same each time" {
    cd "$BATS_TEST_TMPDIR"
    run check sim --seed 7 --nodes 3
    assert_success
    assert_line --regexp '^seed 7: 3 voters, [0-9]+ clients'
    assert_line --regexp '^ +0  at [0-9.]+ s, for [0-9.]+ s: '
    check sim --seed 7 --trace first >/dev/null
    check sim --seed 7 --trace second >/dev/null
    cmp first second
    grep -q 'n1: term [0-9]*: ' first
    check sim --seed 7 --trace - | grep -q 'n1: starts'
    check sim --seed 8 --trace second >/dev/null
    run ! cmp -s first second
}

@test "sim: other builds run the same" {
    "$REPO/tests/sim/same.sh" 3 "$RAFTKV_BIN/raftkv-check" "$RAFTKV_TEST_BIN/raftkv-check"
}

@test "sim: parts of a run can be left out" {
    run check sim --seed 7 --faults none --without loss,drift,reads --clients 1 --until 2s
    assert_success
    refute_line --partial 'messages are lost'
    assert_line --partial ' 0 reads, 0 scans'
    assert_line --regexp '^faults: .*kill 0, kill-all 0'
    run check sim --seed 7 --faults 0,2
    assert_success
    assert_line --regexp '^ +0  at'
    refute_line --regexp '^ +1  at'
}

@test "sim: a story tells a run, and runs it again" {
    cd "$BATS_TEST_TMPDIR"
    check sim --seed 7 --nodes 3 --clients 2 --requests 3 --from 1s --until 4s --faults 0,1 \
        --without loss,ambushes --story story --trace first
    grep -q '^    .*: fault 0: ' story
    grep -q '^    .*: leads term ' story
    assert_equal "$(tail -n 1 story)" '    no promise is broken'
    cmp <(tail -n 26 story | head -n 25 | tr -s ' ') <(tail -n 25 first | tr -s ' ')
    run check scenario story
    assert_success
    sed -i 's/leads term/leads no term/' story
    run check scenario story
    assert_failure 9
    assert_line --regexp '^\+ .*: leads term '
    run grep -c ': client .*: done at ' first
    assert_output --regexp '^[1-3]$'
    run ! grep -q '^  0\..*: client ' first
    for file in no/such /dev/full; do
        run check sim --seed 7 --until 1s --story $file
        assert_failure 70
        assert_output --partial $file
    done
}

# The build for tests can make clients repeat writes that have no session.
@test "sim: a seed that fails ends in a scenario file that fails alike" {
    cd "$BATS_TEST_TMPDIR"
    local RAFTKV_BIN=$RAFTKV_TEST_BIN seed
    export RAFTKV_TEST_CARELESS_CLIENTS=1
    local options=(--nodes 3 --clients 2 --until 3s --without sessions)
    for seed in {1..50}; do
        run check sim --seed "$seed" "${options[@]}" --story story
        [ "$status" = 0 ] || break
    done
    assert_failure 9
    assert_equal "${output#*were tried):$'\n\n'}" "$(<story)"
    grep -q "^simulate --seed $seed .*--faults " story
    run check scenario story
    assert_failure 9
    assert_output --regexp '^story:[0-9]+: BREACH: .* is applied twice, at [0-9]+ and [0-9]+$'
    run check scenario --play --html page story </dev/null
    assert_failure 9
    assert_line --partial ': leads term '
    grep -q '^BREACH: .* is applied twice' page
}

@test "sim: a campaign by time writes its figures" {
    cd "$BATS_TEST_TMPDIR"
    run check sim --time 1s --seeds 5..1000000 --jobs 1 --json figures.json
    assert_success
    jq -e '.first_seed == 5 and .seeds > 0 and .steps > 1000 and .events > .steps and .result == "ok"' figures.json
}

@test "sim: a campaign runs one seed at least, and none outside its range" {
    run check sim --time 1ms --jobs 1
    assert_success
    assert_line --regexp '^[1-9][0-9]* seeds, '
    run check sim --seeds 18446744073709551614..18446744073709551614 --jobs 2 --time 10s
    assert_success
    assert_line --regexp '^1 seeds, '
}

# With a usable TMPDIR, ThreadSanitizer would map a file there that exceeds the limit.
@test "sim: it hears how its processes end, even if its parent ignores that" {
    run env --ignore-signal=CHLD bash -c 'ulimit -f 8; TMPDIR=/dev/null exec "$@"' - "$RAFTKV_BIN/raftkv-check" sim --seed 1 --trace "$BATS_TEST_TMPDIR/trace"
    assert_failure 70
    assert_output --partial 'File size limit'
}

@test "sim: a limit on its processes is no violation" {
    run bash -c 'ulimit -f 8; TMPDIR=/dev/null exec "$@"' - "$RAFTKV_BIN/raftkv-check" sim --seed 1 --trace "$BATS_TEST_TMPDIR/trace"
    assert_failure 70
    refute_output --partial VIOLATED
}

@test "sim: what is wrong is refused by name" {
    local args want
    while IFS='|' read -r args want; do
        # shellcheck disable=SC2086
        run check sim $args
        assert_failure 2
        assert_output --partial "$want"
    done <<'END'
--seed 0|--seed: '0'
--seed x|--seed: 'x'
--seeds 5|--seeds: '5'
--seeds 5..4|--seeds: '5..4'
--seeds 0..4|--seeds: '0..4'
--seeds 1..99999999999999999999|--seeds:
--seed 1 --seeds 1..2|either --seed or --seeds
--trace out|add --seed N
--seeds 1..2 --faults 1|add --seed N
--seed 1 --faults 64|--faults: '64'
--seed 1 --faults x|--faults: 'x'
--without nothing|--without: 'nothing'
--nodes 8|nodes
--nodes 0|nodes
--seed 1 --time 1s|cannot be used with --seed
--seed 1 --json out|cannot be used with --seed
--frob|--frob
1 2|unexpected argument
END
    run check sim --seed 1 --trace "$BATS_TEST_TMPDIR/no/such"
    assert_failure 70
    assert_output --partial 'no/such'
    run check sim --seed 1 --trace /dev/full
    assert_failure 70
    assert_output --partial 'cannot write the trace'
    run check sim --seeds 1..2 --json "$BATS_TEST_TMPDIR/no/such"
    assert_failure 70
    assert_output --partial 'no/such'
}

@test "sim: where no process can be made nothing is said to hold" {
    local as program
    be_nobody raftkv-check
    # The search for leaks would want a process, too.
    echo simulate --seed 1 >"$open_dir/story"
    for args in 'sim --seeds 1..2' 'sim --seed 1' "scenario $open_dir/story"; do
        # shellcheck disable=SC2086
        ASAN_OPTIONS=${ASAN_OPTIONS-}:detect_leaks=0 run "${as[@]}" bash -c 'ulimit -u 0; exec "$@"' - "$program" $args
        assert_failure 70
        refute_line 'no violation'
        assert_output --partial 'process'
    done
}

# A long campaign in the background: $campaign, and its two $workers.
start_campaign() {
    "$RAFTKV_BIN/raftkv-check" sim --time 10m --jobs 2 >"$BATS_TEST_TMPDIR/out" 2>&1 3>&- &
    campaign=$!
    wait_until "$E2E_WAIT_SECONDS" has_workers
}

has_workers() {
    mapfile -t workers < <(pgrep -P "$campaign")
    [ ${#workers[@]} = 2 ]
}

has_ended() {
    [[ $(ps -o state= "$@") != *[RSDT]* ]]
}

@test "sim: a worker that is killed ends the campaign, and is no violation" {
    local code=0
    start_campaign
    kill -KILL "${workers[0]}"
    wait_until "$E2E_WAIT_SECONDS" has_ended "$campaign" || kill "$campaign" "${workers[1]}"
    wait "$campaign" || code=$?
    assert_equal $code 70
    run ! grep -i violat "$BATS_TEST_TMPDIR/out"
}

@test "sim: workers end with their campaign" {
    start_campaign
    kill "$campaign"
    wait_until "$E2E_WAIT_SECONDS" has_ended "${workers[@]}" || {
        kill "${workers[@]}"
        false
    }
}

@test "commands: help, version, and what is none" {
    run check --help
    assert_success
    assert_line --regexp '^  sim +simulate whole clusters'
    run check sim --help
    assert_success
    assert_line --partial '--seeds'
    run check --version
    assert_success
    assert_output --regexp '^raftkv-check [0-9]'
    run check
    assert_failure 2
    run check frob
    assert_failure 2
    assert_output --partial "'frob'"
    run bash -c '"$RAFTKV_BIN/raftkv-check" sim --seeds 1..2 >/dev/full'
    assert_failure 70
    assert_output --partial 'cannot write'
}
