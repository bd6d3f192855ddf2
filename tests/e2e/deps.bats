#!/usr/bin/env bats
# tests/deps.sh in a tree of its own, with stand-ins for the programs that install.
# shellcheck disable=SC2016 # the stand-ins expand their variables
load helper

setup() {
    cd "$BATS_TEST_TMPDIR" || return
    mkdir -p bin tests/{lint,compat} build/{proxies/usr/sbin/varnishd,prometheus/usr/bin/prometheus}
    cp "$REPO/tests/deps.sh" tests
    cp "$REPO"/tests/lint/package{,-lock}.json tests/lint
    ln -s /bin/true tests/compat/etcd_release.sh
    PATH=$PWD/bin:$PATH
    stand_in sudo 'exec "$@"'
    stand_in dpkg-query 'echo installed'
    stand_in apt-get :
    stand_in apt-cache :
    stand_in micromamba 'mkdir -p "$5"'
    stand_in node 'echo v26.0.0'
    stand_in npm :
}

stand_in() { # PROGRAM COMMAND; its calls are added to the file "calls"
    printf '#!/bin/sh\necho "%s $*" >>calls\n%s\n' "$1" "$2" >"bin/$1"
    chmod +x "bin/$1"
}

@test "deps: without a goal it installs what make test needs, which is no linter and no compiler" {
    stand_in dpkg-query false
    tests/deps.sh
    mv calls default
    tests/deps.sh test
    cmp default calls
    run -0 grep '^apt-get install' calls
    assert_output --partial ' bats '
    refute_output --regexp 'clang|gcc|shellcheck'
    run ! grep -E '^(node|npm|micromamba) ' calls
}

@test "deps: the linters from npm are installed once for each lock file, and again after a failure" {
    stand_in npm false
    run ! tests/deps.sh lint
    stand_in npm :
    tests/deps.sh lint
    tests/deps.sh lint
    assert_equal "$(grep -c '^npm ci' calls)" 2
    echo >>tests/lint/package-lock.json
    tests/deps.sh lint
    assert_equal "$(grep -c '^npm ci' calls)" 3
}

@test "deps: lint gets mypy from Debian and ruff from conda-forge, and says so if ruff cannot be had" {
    stand_in dpkg-query false
    tests/deps.sh lint
    grep '^apt-get install .* mypy ' calls
    grep '^micromamba .* ruff=' calls
    ! command -v ruff || return 0
    rm -r build/ruff
    stand_in micromamba false
    run -1 tests/deps.sh lint
    assert_line --partial 'need micromamba or ruff on PATH'
}

@test "deps: an older Node.js gets one message" {
    stand_in node 'echo v24.1.0'
    run -1 tests/deps.sh lint
    assert_line --index 1 'deps: the linters need Node.js 26 or later, with npm, on PATH (found Node.js: v24.1.0)'
    assert_equal ${#lines[@]} 2
}

@test "deps: a folder from other pins is replaced, or removed if that fails" {
    tests/deps.sh test-ci
    tests/deps.sh test-ci
    assert_equal "$(grep -c '^micromamba .* grpcurl=' calls)" 1
    echo grpcurl=1.0.0 >build/grpcurl/pins
    tests/deps.sh test-ci
    assert_equal "$(grep -c '^micromamba .* grpcurl=' calls)" 2
    rm build/grpcurl/pins
    stand_in micromamba false
    tests/deps.sh test-ci
    [ ! -e build/grpcurl ]
}
