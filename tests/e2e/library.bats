#!/usr/bin/env bats
# libraftkv as it is installed, and its API (tests/library) against one cluster with TLS and authentication.
# shellcheck disable=SC2030,SC2031,SC2154
load helper
load etcd
load auth

setup_file() {
    export E2E_DIR=$BATS_FILE_TMPDIR PREFIX=$BATS_FILE_TMPDIR/usr
    start_secure_cluster 3
    enable_auth "$(secure_leader)"
    with_password=1 make_user reader read:m/ >/dev/null
    manage PUT /indexes/by-n '{"prefix":"s/","path":"/n","type":"number"}'
    "$RAFTKV_BIN/raftkv-ctl" certs --dir "$BATS_FILE_TMPDIR/other" --node node >/dev/null
    ENDPOINTS=$(secure_endpoints)
    export ENDPOINTS=${ENDPOINTS//https:\/\//} TOKEN=$ADMIN_TOKEN CA=$CERTS/ca.crt OWN_CRT=$CERTS/node.crt OWN_KEY=$CERTS/node.key \
        OTHER_CA=$BATS_FILE_TMPDIR/other/ca.crt
}

setup() {
    cd "$BATS_TEST_TMPDIR" || return
}

teardown() {
    [ -z "${client_pid:-}" ] || { kill -KILL "$client_pid" && wait "$client_pid"; } 2>/dev/null || true
    end_test
}

install_library() {
    [ "$RAFTKV_BIN" = "$REPO/build/bin" ] || skip "another build is under test"
    [ -e "$PREFIX" ] || env -u MAKEFLAGS -u MAKELEVEL -u VARIANT \
        make -s -C "$REPO" install-files install-library PREFIX="$PREFIX" LIBDIR="$PREFIX/lib64"
    export PKG_CONFIG_PATH=$PREFIX/lib64/pkgconfig
    library=$PREFIX/lib64/libraftkv.so
}

installed() { # PROGRAM
    RAFTKV_TOKEN=$TOKEN LD_LIBRARY_PATH=$PREFIX/lib64 "$1" "$ENDPOINTS" "$CA"
}

# The library prints nothing, so all that a suite prints is TAP.
suite() {
    run "$RAFTKV_TEST_CLIENTS/library" "$1"
    assert_equal "$(grep -vE '^(ok |1\.\.[1-9])' <<<"$output")" ''
    assert_success
}

@test "library: its header compiles alone as strict C99 and C++11" {
    local flags=(-Wall -Wextra -Werror -pedantic-errors -fsyntax-only "-I$PREFIX/include")
    install_library
    cc -std=c99 "${flags[@]}" -x c - <<<'#include <raftkv.h>'
    c++ -std=c++11 "${flags[@]}" -x c++ - <<<'#include <raftkv.h>'
}

@test "library: the examples compile as C99 and as C++ through pkg-config, and run" {
    local flags
    install_library
    read -ra flags <<<"-Wall -Wextra -Werror -pedantic-errors $(pkg-config --cflags --libs raftkv)"
    assert_equal "$(pkg-config --modversion raftkv)" "$("$RAFTKV_BIN/raftkv-ctl" --version | cut -d' ' -f2)"
    cp "$PREFIX/share/doc/raftkv/examples/hello.c" .
    cc -std=c99 hello.c -o hello "${flags[@]}"
    c++ -std=c++11 -x c++ hello.c -o hello++ "${flags[@]}"
    assert_equal "$(installed ./hello)" 'hello/c = world'
    assert_equal "$(installed ./hello++)" 'hello/c = world'
    readelf -d hello | grep -F '[libraftkv.so.0]'

    # shellcheck disable=SC2016 # the backticks are those of Markdown
    sed -n '/^#include <inttypes.h>/,/^```$/{ /^```$/!p }' "$REPO/man/raftkv.3.md" >page.c
    cc -std=c99 page.c -o page "${flags[@]}"
    run installed ./page
    assert_success
    assert_output --regexp '^version [0-9]+: reports/count = 1$'
}

@test "library: it exports the functions of its header, which its page describes, and cannot print or exit" {
    local declared name
    install_library
    declared=$(cc -E -P "$PREFIX/include/raftkv.h" | grep -oP '\braftkv_\w+(?=\()' | sort -u)
    assert_equal "$(nm -D --defined-only "$library" | awk '$2 != "A" { sub(/@.*/, "", $3); print $3 }' | sort)" "$declared"
    sed 's/\\f[BIR]//g' "$PREFIX/share/man/man3/raftkv.3" >page.txt
    for name in $declared $(grep -oP '\bRAFTKV_\w+(?= = )' "$PREFIX/include/raftkv.h"); do
        grep -qw "$name" page.txt || fail "raftkv(3) lacks $name"
    done
    nm -D --undefined-only "$library" | awk '{ sub(/@.*/, "", $2); print $2 }' >imports
    grep -x SSL_connect imports
    run grep -xE '(__)?(v?[fd]?printf|f?puts|f?putc|putchar|f?write|writev|perror|v?syslog|v?(err|warn)x?)(_chk)?|std(out|err)' imports
    assert_output ''
    run grep -xE '_?exit|_Exit|quick_exit|abort|__assert_fail|raise|kill|signal|sigaction|(un)?setenv|putenv|setlocale' imports
    assert_output ''
    run grep -E 'json_set_alloc_funcs|CRYPTO_set_mem|curl_global_(init_mem|cleanup)' imports
    assert_output ''
    assert_equal "$(readelf -d "$library" | grep -oP 'NEEDED.*\[\Klib\w+' | sort | paste -sd' ')" \
        'libc libcrypto libjansson libnettle libnghttp2 libssl'
}

# bats test_tags=quick
@test "library: keys, leases, scans, lookups and transactions" {
    suite data
}

# bats test_tags=quick
@test "library: watches and locks" {
    suite coordination
}

@test "library: followers and registrations" {
    suite services
}

@test "library: wrong arguments, and TLS, credentials, signals and fork for each handle" {
    suite settings
}

@test "library: invalid replies are errors, and an unknown outcome is called unknown" {
    suite replies
}

@test "library: any allocation may fail" {
    ASAN_OPTIONS=${ASAN_OPTIONS:-}:detect_leaks=0 suite memory # the abandoned call loses its memory
}

@test "library: a program may exit with open locks and watches, and free them in a destructor" {
    suite exit
    ASAN_OPTIONS=${ASAN_OPTIONS:-}:detect_leaks=0 suite exit-after-openssl # connections cannot be freed then
}

# It leaves one node, so it must be the last.
@test "library: a killed leader repeats no write and no event, and a lock is lost without a majority" {
    local status=0
    find_secure_roles
    ENDPOINTS=$(secure_url_of "$LEADER"),$ENDPOINTS "$RAFTKV_TEST_CLIENTS/library" failover >out 2>&1 3>&- 4>&- &
    client_pid=$!
    wait_until "$E2E_WAIT_SECONDS" grep -qs 'kill the leader' out
    kill_node "$LEADER"
    touch killed
    wait_until "$E2E_WAIT_SECONDS" grep -q 'kill the majority' out || cat out
    kill_node "$FOLLOWER"
    wait "$client_pid" || status=$?
    client_pid=
    cat out
    assert_equal $status 0
}
