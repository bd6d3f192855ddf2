#!/usr/bin/env bats
# The scripts that run the tests, and the Makefile's handling of a builder's flags, in a small tree without git.
# shellcheck disable=SC2016
load helper

setup() {
    unset SKIPPED PARTS MAKEFLAGS MAKELEVEL VARIANT WERROR
    mkdir -p "$BATS_TEST_TMPDIR"/tree/{build,tests/lint}
    cd "$BATS_TEST_TMPDIR/tree" || return
    cp "$REPO"/tests/{parts,files,tap}.sh tests
    cp "$REPO"/tests/lint/words.sh tests/lint
}

three_parts() { PASSED=build/passed tests/parts.sh build 'echo build >build/ran' \
    one 'echo one >>build/ran' two 'echo two >>build/ran; test -e build/fixed'; }
ran() { assert_equal "$(xargs <build/ran)" "$1"; }

@test "a run continues with the parts that have not passed, until a source changes" {
    run -1 three_parts
    touch build/fixed
    run -0 three_parts
    ran 'build two'
    touch new.c
    run -0 three_parts
    ran 'build one two'
}

@test "PARTS chooses the parts, and refuses a name that is none" {
    PARTS='o*' run -0 three_parts
    ran 'build one'
    PARTS=six run -2 three_parts
    assert_output --partial 'the parts are: build one two'
}

@test "no part runs after a build that has failed" {
    run -1 tests/parts.sh build false one 'touch build/ran'
    [ ! -e build/ran ]
}

@test "the end of a run names each skipped test with its reason, and a program's exit status counts" {
    printf '1..2\nok 1 runs\nok 2 needs a proxy # skip there is none\n' >a.tap
    run -0 tests/parts.sh outer 'tests/parts.sh inner "prove -e \"tests/tap.sh cat\" a.tap" >/dev/null'
    assert_line '=== skipped tests: 1'
    assert_line 'a.tap: needs a proxy (there is none)'
    run -1 prove -e 'tests/tap.sh cat missing' a.tap
}

@test "the end of a run names each failed test and its file" {
    printf '1..2\nok 1 holds\nnot ok 2 breaks\n' >a.tap
    REPORT=build/report run -1 tests/parts.sh one 'prove --failures -e "tests/tap.sh cat" a.tap'
    run -0 cat build/report
    assert_line 'not ok 2 breaks'
    assert_line --regexp '^a\.tap .*Failed: 1'
    refute_output --partial holds
}

@test "the check of words works without git" {
    tests/lint/words.sh
    echo 'FIX''ME' >note
    run -1 tests/lint/words.sh
}

@test "a builder's own level of _FORTIFY_SOURCE takes precedence" {
    for flags in 'CFLAGS=-O2 ' CPPFLAGS= EXTRA_CFLAGS=; do
        run -0 make -C "$REPO" V=1 WERROR=1 BUILD="$PWD/build" "$flags-D_FORTIFY_SOURCE=3" -B "$PWD/build/obj/lib/base/buf.o"
        assert_output --partial _FORTIFY_SOURCE=3
        refute_output --partial _FORTIFY_SOURCE=2
    done
}
