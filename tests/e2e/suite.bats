#!/usr/bin/env bats
# The scripts that run and select the tests, and the Makefile's handling of a builder's flags, in a small tree.
# shellcheck disable=SC2016
load helper

setup() {
    unset SKIPPED COSTS REPEATS TITLES PARTS BUDGET MAKEFLAGS MAKELEVEL VARIANT WERROR SUBJECT SINCE SELECTED
    mkdir -p "$BATS_TEST_TMPDIR"/tree/{build,man,tests/{e2e,lint,unit},lib/{base,raft,net}}
    cd "$BATS_TEST_TMPDIR/tree" || return
    cp -r "$REPO"/tests/{files.sh,runner} tests
    cp "$REPO"/tests/lint/{words.sh,tiers.py} tests/lint
    printf '%b\n' 'man\t\tthree' '*.md' 'lib/raft\traft_*\tone two' 'lib/base\t\to*' 'lib/net\t\ttwo' \
        'tests .gitignore' >tests/runner/subjects.tsv
    touch lib/base/buf.h lib/net/loop.c lib/raft/README.md man/page.md tests/unit/raft_vote.c
    echo build >.gitignore
    printf '%s\n' '#embed "a.css"' "char *b = \"$(seq -s '' 200)\";" >lib/raft/step.c
}

three_parts() {
    RECORD=build/record tests/runner/parts.py build 'echo build >build/ran' one 'echo one >>build/ran' \
        two 'echo two >>build/ran; test -e build/fixed' three 'echo three >>build/ran'
}
ran() { assert_equal "$(xargs <build/ran)" "$1"; }

after_editing() { # FILE PARTS_THAT_RUN
    : >build/ran
    echo >>"$1"
    run -0 three_parts
    ran "$2"
}

took() { # PART SECONDS: in the record
    sed -Ei "s/\"seconds\": [^,]*/\"seconds\": $2/" "build/record/$1.json"
}

commit_all() {
    git init -q
    git add .
    git -c user.name=test -c user.email=test@example.invalid commit -qm all
}

@test "a pass stays valid until a file changes whose subject has the part, or that has no subject" {
    run -1 three_parts
    touch build/fixed
    after_editing build/other 'build two'
    after_editing lib/raft/README.md ''
    after_editing man/page.md 'build three'
    after_editing lib/net/loop.c 'build two'
    after_editing lib/base/buf.h 'build one'
    after_editing lib/raft/step.c 'build two one'
    after_editing lib/unknown.c 'build three two one'
}

@test "the summary names the commit at which each part that did not run has passed" {
    local first
    touch build/fixed
    commit_all
    first=$(git rev-parse --short=12 HEAD)
    run -0 three_parts
    echo >>lib/net/loop.c
    commit_all
    after_editing man/page.md 'build two three'
    assert_line --regexp "^one +ok .* passed at commit $first\$"
    assert_line --regexp '^two +ok +[0-9]+ s$'
    after_editing build/other ''
    assert_line --regexp "^two +ok .* passed at commit $(git rev-parse --short=12 HEAD) with local changes\$"
}

@test "a budget runs failed parts first, then the outdated ones that fit, and says that parts remain" {
    run -1 three_parts
    touch build/fixed
    echo >>lib/raft/step.c
    echo >>man/page.md
    took one 4000
    took two 4000
    BUDGET=1h run -3 three_parts
    ran 'build two three'
    assert_line --regexp '^one +to run'
    BUDGET=1h run -0 three_parts
    ran 'build one'
    BUDGET=60 run -2 three_parts
    assert_output --partial 'BUDGET=60 is no duration'
}

@test "PARTS chooses the parts, also those that have passed, and refuses a name that is none" {
    run -1 three_parts
    PARTS='o*' run -0 three_parts
    ran 'build one'
    PARTS=six run -2 three_parts
    assert_output --partial 'the parts are: build one two three'
}

@test "a dry run of make records no pass, and a pass whose inputs change during the run does not count" {
    MAKEFLAGS=n run -2 three_parts
    [ ! -e build/record ]
    RECORD=build/record run -3 tests/runner/parts.py one true three 'echo >>lib/base/buf.h'
    assert_line --regexp '^one +to run .*changed during this run'
}

@test "no part runs after a build that has failed" {
    run -1 tests/runner/parts.py build false one 'touch build/ran'
    [ ! -e build/ran ]
}

@test "the end of a run names each skipped test with its reason, and a program's exit status counts" {
    printf '1..2\nok 1 runs\nok 2 needs a proxy # skip there is none\n' >a.tap
    run -0 tests/runner/parts.py outer 'tests/runner/parts.py inner "prove -e \"tests/runner/tap.py cat\" a.tap" >/dev/null'
    assert_line '=== skipped tests: 1'
    assert_line 'a.tap: needs a proxy (there is none)'
    run -1 prove -e 'tests/runner/tap.py cat missing' a.tap
}

@test "the end of a run names each failed test and its file" {
    printf '1..2\nok 1 holds\nnot ok 2 breaks\n' >a.tap
    REPORT=build/report run -1 tests/runner/parts.py one 'prove --failures -e "tests/runner/tap.py cat" a.tap'
    run -0 cat build/report
    assert_line 'not ok 2 breaks'
    assert_line --regexp '^a\.tap .*Failed: 1'
    refute_output --partial holds
}

@test "a test that fails is repeated five times if the time allows, and the run still fails" {
    printf '%s\n' '@test "holds" { echo >>held; }' \
        '@test "a \"race\" (rare)" { echo >>runs; (($(wc -l <runs) > 3)); }' >a.bats
    run -1 tests/runner/parts.py one 'prove -e "tests/runner/tap.py bats --tap" a.bats'
    assert_line 'failed 2 of 5 repetitions: a.bats: a "race" (rare)'
    assert_equal "$(wc -l <held)" 1
    run -1 tests/runner/parts.py one 'tests/runner/tap.py false'
    assert_line 'failed 5 of 5 repetitions: false'
    REPEAT_SECONDS=0 run -1 tests/runner/parts.py one 'tests/runner/tap.py false'
    assert_line 'no time for a repetition: false'
}

@test "a change touches the tests whose code, functions or scripts it alters, and only those run" {
    printf '%s\n' 'load shared' '@test "a" {' '    true' '}' '@test "b: (b)" {' '    outer' '}' >tests/e2e/a.bats
    printf '%s\n' 'outer() { inner; }' 'inner() {' '    true calls.py' '}' 'unused() { true; }' >tests/e2e/shared.bash
    echo pass >tests/e2e/calls.py
    commit_all
    sed -i '1i # a comment' tests/e2e/a.bats
    sed -i '/unused/s/true/false/' tests/e2e/shared.bash
    run -0 tests/runner/touched.py
    assert_output ''
    for file in shared.bash calls.py; do
        sed -i 's/true calls/: calls/; s/pass/print()/' tests/e2e/$file
        tests/runner/touched.py >build/titles
        assert_equal "$(<build/titles)" $'tests/e2e/a.bats\tb: (b)'
        git checkout .
    done
    TITLES=build/titles run -0 tests/runner/tap.py bats --tap tests/e2e/a.bats
    assert_output $'1..1\nok 1 b: (b)'
    echo 'setup() { true; }' >>tests/e2e/a.bats
    run -0 tests/runner/touched.py
    assert_equal "${#lines[@]}" 2
}

@test "lint refuses each form of a check that cannot fail" {
    cp "$REPO/tests/lint/assertions.py" tests/lint
    cat >tests/e2e/shared.bash <<'END'
sound() { ! a || return; a && return; [ -e a ] || return; a && ! b; }
mute() { a && b; c; } # refused
negated() { ! a; b; } # refused
looped() { for a in b c; do a && b; done; } # refused
grouped() { { a && b; } >c; d; } # refused
discarded() { [ -e a ] || true; } # refused
polled() { [ -e a ]; b; } # refused
read_field() { a=$(jq -r .index.commit); } # refused
END
    printf '%s\n' '@test "a" {' 'wait_until 1 sound && wait_until 1 polled' 'a && b' '}' >tests/e2e/a.bats
    run -1 tests/lint/assertions.py
    assert_equal "$(cut -d: -f1,2 <<<"$output" | xargs)" \
        "tests/e2e/a.bats:2 $(grep -nH refused tests/e2e/shared.bash | cut -d: -f1,2 | xargs)"
}

@test "a run ends with the ten tests that took the most CPU time" {
    cat >a.bats <<'END'
echo 1..12
for n in $(seq 12); do
    [ "$n" != 12 ] || perl -e '1 until (times)[0] + (times)[1] > 0.5'
    echo "ok $n test $n"
    until [ "$(wc -l <"$COSTS")" = "$n" ]; do sleep 0.01; done
done
END
    run -0 tests/runner/parts.py one 'prove -e "tests/runner/tap.py bash" a.bats'
    assert_line --index $((${#lines[@]} - 11)) --partial '=== the costliest tests'
    assert_line --index $((${#lines[@]} - 10)) --regexp '^ +0\.[5-9] s  a.bats: test 12 \(one\)$'
}

@test "a change selects the subjects of its files and the tests that it touches, and each file needs a subject" {
    printf '%s\n' '@test "a" { true; }' '@test "b" { python3 calls.py; }' | tee tests/e2e/{other,raft_whole}.bats
    touch tests/e2e/calls.py
    commit_all
    echo >>lib/raft/README.md
    run -0 tests/runner/subjects.py
    assert_output ''
    echo pass | tee -a lib/raft/step.c tests/e2e/calls.py tests/unit/new.c
    rm man/page.md
    run -0 tests/runner/subjects.py
    assert_output "$(printf '%b\n' one tests/e2e/raft_whole.bats tests/unit/{new,raft_vote}.c three two 'tests/e2e/other.bats\tb')"
    echo '#include "tests/rig.h"' >tests/unit/new.c
    touch tests/rig.{c,h}
    commit_all
    echo >>tests/rig.c
    run -0 tests/runner/subjects.py
    assert_output tests/unit/new.c
    touch lib/unknown.c
    run -2 tests/runner/subjects.py
    assert_output 'tests/runner/subjects.tsv has no row for lib/unknown.c'
    run -2 tests/runner/subjects.py no-such-commit
}

@test "make test-changed runs only the selection, and builds with sanitizers only for a test that needs them" {
    cp "$REPO"/tests/{suite.mk,tiers.mk,scratch.sh} tests
    PATH=${PATH//"$BATS_LIBEXEC:"/} # the bats in that folder needs a function that make's shell does not pass on
    printf '%s\n' 'BUILD = build' 'JOBS = 1' 'submake = echo >>build/made' 'include tests/suite.mk tests/tiers.mk' \
        'checker = echo >>build/ran' >Makefile
    printf '%b\n' 'lib/raft\twhole\tfew-s* sim-long' 'lib/net\tvfs' '*' >tests/runner/subjects.tsv
    printf '@test "%s" { echo $BATS_TEST_DESCRIPTION >>build/ran; }\n' a b | tee tests/e2e/{whole,other}.bats
    echo '@test "vfs" { echo "${RAFTKV_TEST_BIN#"$(pwd -P)"/}" >build/ran; }' >tests/e2e/vfs.bats
    commit_all
    run -0 make test-changed
    assert_line 'test-changed: no quick test concerns the changed files'
    echo >>lib/raft/step.c
    sed -i '/"b"/s/echo/echo touched/' tests/e2e/other.bats
    run -0 make test-changed E2E_JOBS=1
    assert_equal "$(cut -d' ' -f1 build/ran | xargs)" 'sim shards touched a b'
    assert_line "test-changed: these longer tests have not run: make test-all PARTS='sim-long'"
    assert_equal "$(<build/made)" 'all tools'
    commit_all
    echo >>lib/net/loop.c
    run -0 make test-changed
    ran build/san/bin
    grep -q VARIANT=san build/made
}

@test "lint requires a subject for each file, and a table that names what exists" {
    printf 'list-parts:\n\t@echo all one build/tests/unit/raft_vote; echo all two true; echo all three true\n' >Makefile
    printf '%b\n' 'lib/raft\traft_* gone\tone four' 'lib/raft/step.c lib/base\t\tt*o' 'man tests .gitignore Makefile\t\t*' \
        >tests/runner/subjects.tsv
    run -1 tests/lint/tiers.py
    assert_output "$(printf 'tiers: tests/runner/subjects.tsv: %s\n' 'no row matches lib/net/loop.c' \
        'no file has its row through lib/raft/step.c' 'no test matches gone' 'no part matches four' 'no row names the part three')"
}

@test "a C file depends on the files that it includes or embeds" {
    printf '%s\n' '#include "lib/base/buf.h"' '#embed "../base/page.css"' '#embed <codemirror/a.js>' >>lib/raft/step.c
    PYTHONPATH=tests/runner run -0 python3 -B -c 'import tree; print(*sorted(tree.included_by("lib/raft/step.c")))'
    assert_output 'lib/base/buf.h lib/base/page.css lib/raft/a.css'
}

@test "lint names a test, a script and a part that belong to no tier" {
    printf 'list-parts:\n\t@cat build/parts\n' >Makefile
    printf '%s\n' 'test one build/tests/unit/raft_vote' 'ci three bats tests/e2e/a.bats' >build/parts
    printf '%s\n' '# bats test_tags=full' '@test "a" {' 'python3 used.py # comment' '# unused.py' '}' >tests/e2e/a.bats
    touch tests/e2e/used.py
    echo '*' >tests/runner/subjects.tsv
    tests/lint/tiers.py
    echo 'none two tests/two.sh' >>build/parts
    sed -i s/=full/=slow/ tests/e2e/a.bats
    mkdir tests/e2e/deeper
    touch tests/two.sh tests/e2e/{unused.py,deeper/b.bats}
    run -1 tests/lint/tiers.py
    assert_output "tiers: the part two belongs to no tier
tiers: tests/e2e/deeper/b.bats belongs to no tier
tiers: tests/e2e/unused.py belongs to no tier
tiers: tests/two.sh belongs to no tier
tiers: tests/e2e/a.bats: no tier knows the test tag 'slow'"
}

@test "sample gives the same cases each time, others for another seed, and all in the third tier" {
    local first
    unset RAFTKV_FULL RAFTKV_SEED
    first=$(sample 3 {1..99})
    assert_equal "$(sort -un <<<"$first" | wc -l)" 3
    assert_equal "$(sample 3 {1..99})" "$first"
    [ "$(RAFTKV_SEED=2 sample 3 {1..99})" != "$first" ]
    assert_equal "$(RAFTKV_FULL=1 sample 3 {1..99})" "$(seq 99)"
}

@test "WERROR compiles again only an object that had a warning" {
    local object=$PWD/build/obj/lib/base/buf.o
    make -C "$REPO" BUILD="$PWD/build" "$object"
    run -0 make -C "$REPO" WERROR=1 BUILD="$PWD/build" "$object"
    refute_output --partial ' CC '
    run -0 make -C "$REPO" EXTRA_CFLAGS='-DA=1 -DA=2' BUILD="$PWD/build" "$object"
    assert_output --partial redefined
    for _ in 1 2; do
        run -2 make -C "$REPO" WERROR=1 EXTRA_CFLAGS='-DA=1 -DA=2' BUILD="$PWD/build" "$object"
    done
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
