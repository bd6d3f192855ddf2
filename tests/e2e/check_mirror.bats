# raftkv-check mirror: what it prints, how it ends, and what it refuses.
load helper

check() {
    "$RAFTKV_BIN/raftkv-check" mirror "$@"
}

@test "mirror: a seed always gives the same run" {
    run check --seed 3
    assert_success
    assert_line --regexp 'west [0-9]+: import: ok; standby at version [0-9]+'
    assert_line 'no violation with the seeds 3 to 3'
    assert_output "$(check --seed 3)"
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
