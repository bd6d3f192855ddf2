#!/usr/bin/env bats
# Lint's record, with the real linters on a small repository.
load helper

setup() {
    unset MAKEFLAGS MAKELEVEL LINT_RECORD
    mkdir -p "$BATS_TEST_TMPDIR"/tree/{lib,tests/{lint,runner}}
    cd "$BATS_TEST_TMPDIR/tree" || return
    cp "$REPO"/.clang-{format,tidy} .
    cp "$REPO"/tests/files.sh tests
    cp "$REPO"/tests/runner/tree.py tests/runner
    cp "$REPO"/tests/lint/{lint.mk,linters.py,verdicts.py,spelling.sh} tests/lint
    # Git ignores the scripts, so that only the C files are linted. The gates of the whole tree are replaced by $(GATES).
    printf '%s\n' /build /tests/{files.sh,runner,conformance.tsv} '*.py' '*.sh' >.gitignore
    touch tests/conformance.tsv
    # shellcheck disable=SC2016
    printf '%s\n' 'BUILD = build' 'JOBS = 2' 'DEFINES = -I.' 'GATES = true' 'submake = $(GATES)' 'LINT_SAMPLE = 0' \
        'include tests/lint/lint.mk' >Makefile
    printf '%s\n' 'static inline int share(int n)' '{' '    return 6 / (n + 1);' '}' >lib/share.h
    printf '%s\n' '#include "lib/share.h"' '' 'int one(void)' '{' '    return share(0);' '}' >lib/one.c
    printf '%s\n' '#include "lib/share.h"' '' 'int two;' >lib/two.c
    git init -q
    commit
    git tag baseline
    export LINT_BASELINE=baseline
    make lint
    commit
}

commit() { git add -A && git -c user.name=test -c user.email=test@example.com commit -qm test "$@"; }

ci() { # [VARIABLE=VALUE…]
    rm -rf build
    make lint LINT_RECORD=keep "$@"
}

# Names the commit and the new contents in every way that a hand can, and gives each file the verdicts of the other.
move_record() {
    sed -i 's/one\.c/x/; s/two\.c/one.c/; s/^lib\/x/lib\/two.c/' tests/lint/passed
    { git rev-parse HEAD 'HEAD^{tree}'; git hash-object lib/*; sha256sum lib/*; cat build/lint/passed; } >>tests/lint/passed
    commit
}

@test "a misformatted commit and one with a finding of clang-tidy fail, however the record is edited" {
    echo 'int  three;' >>lib/two.c
    commit
    run -2 make lint
    assert_equal "$(git status --porcelain)" ''
    move_record
    run -2 ci
    assert_output --partial 'lib/two.c:4:4: error: code should be clang-formatted'
    assert_line 'lint: failed: format'

    git reset -q --hard HEAD~2
    printf '%s\n' 'int three(void)' '{' '    return 6 / share(6);' '}' >>lib/two.c
    commit
    run -2 make lint
    assert_equal "$(git status --porcelain)" ''
    run -1 env LINT_CFLAGS=-I. LINT_OUT=build/lint tests/lint/verdicts.py --record
    assert_output --partial 'tests/lint/passed is not written'
    move_record
    run -2 ci
    assert_output --regexp 'lib/two.c:6:.*clang-analyzer-core.DivideZero'
}

@test "the record outlives a squash and a move, and a pass writes it before the change is committed" {
    git reset -q --soft HEAD~
    echo '# A comment' | tee -a Makefile >>tests/lint/lint.mk
    commit --amend
    run -0 ci LINT_SAMPLE=1
    assert_output $'lint: format reads 3 of 3 files\nlint: spelling reads 3 of 3 files\nlint: thorough reads 1 of 2 files'

    git mv lib/share.h lib/moved.h
    git mv lib/two.c lib/moved.c
    sed -i s/share.h/moved.h/ lib/*.c
    run -0 make lint LINT_RECORD=keep
    assert_line 'lint: tidy reads 2 of 2 files'
    refute_output --partial thorough
    run -2 make lint GATES=false
    git diff --exit-code HEAD -- tests/lint/passed
    run -0 make lint
    assert_output --partial 'commit tests/lint/passed'
    commit
    run -0 ci
    refute_output --regexp 'tidy|thorough'
    run -0 ci WARNINGS=-Wshadow
    assert_line 'lint: thorough reads 2 of 2 files'
}

@test "an edited header is analysed through a file that calls it, and a file without a linter fails" {
    sed -i 's/(n + 1)/n/' lib/share.h
    run -2 ci
    assert_line 'lint: thorough reads 1 of 2 files'
    assert_output --regexp 'lib/share.h:3:.*clang-analyzer-core.DivideZero'
    touch lib/new.pl
    echo '#!/bin/sh' >lib/script.txt
    run -2 ci
    assert_line --partial 'no linter reads lib/new.pl'
    assert_line --partial 'no linter reads lib/script.txt'
}

@test "a check that is newer than the baseline applies to new files alone, and the spellings of C23 to all" {
    local function=('int sign(int n)' '{' '    switch (n) {' '    case 0: return 0;' '    }' '    return 1;' '}')
    printf '%s\n' "${function[@]}" >lib/two.c
    printf '%s\n' 'enum old { A = 1, B, C = 5, D };' >>lib/share.h
    printf '%s\n' '#include "lib/share.h"' '' 'int three;' >lib/three.c
    run -0 ci

    cp lib/two.c lib/three.c
    run -2 ci
    assert_output --regexp 'lib/three.c:3:.*bugprone-switch-missing-default-case'
    assert_line 'lint: failed: tidy-new'

    rm lib/three.c
    printf '%s\n' '#include <stddef.h>' '' 'const char *text = "NULL"; /* {0} */' >lib/two.c
    run -0 ci
    printf '%s\n' "int a = 1'000, *none = NULL, b = 2'000;" >>lib/two.c
    run -2 ci
    assert_line --partial 'lib/two.c: write C23 in place of NULL;'
}
