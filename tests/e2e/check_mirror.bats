# raftkv-check mirror and shards: what they print, how they end, and what they refuse.
load helper

check() {
    "$RAFTKV_BIN/raftkv-check" mirror "$@"
}

@test "mirror and shards: a seed is that of whole nodes in the layout" {
    local layout
    ! grep -q __tsan_init "$RAFTKV_BIN/raftkv-sim" || skip "ThreadSanitizer cannot follow simulated threads"
    for layout in mirror shards; do
        run -0 --separate-stderr "$RAFTKV_BIN/raftkv-check" "$layout" --seed 3
        assert_output --partial ' applies entry '
        assert_output "$("$RAFTKV_BIN/raftkv-check" nodes --layout "$layout" --seed 3 --trace)"
        run -0 "$RAFTKV_BIN/raftkv-check" "$layout" --seeds 2..3
        assert_line --regexp '^2 seeds, '
        run "$RAFTKV_BIN/raftkv-check" "$layout" --seed 3 --coverage
        assert_line --regexp '^ +[01]  act: '
        assert_equal "$status" "$(grep -q '^ *0  ' <<<"$output" && echo 10 || echo 0)"
    done
}

@test "mirror: a search is complete, or says that it is not" {
    run check --search --switches 1 --stops 0
    assert_success
    assert_line --regexp '^result +no violation in any state within the bounds$'
    run check --search --states 100
    assert_failure 10
    assert_line --regexp '^result +inconclusive: the --states limit was reached'
}

@test "mirror: contradictory options are refused" {
    run check --search --seed 1
    assert_failure 2
    assert_output --partial 'use only one of --seed, --seeds and --search'
    run check --seeds 5..1
    assert_failure 2
    assert_output --partial "'5..1' is not a range"
}
