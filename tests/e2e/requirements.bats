# The libraries that the build requires.
# shellcheck disable=SC2119,SC2120,SC2154
load helper

setup() {
    cd "$BATS_TEST_TMPDIR" || return
}

check_requirements() { # [VARIABLE=VALUE…]
    env -u MAKEFLAGS -u MAKELEVEL -u VARIANT -u SANITIZE make -s -C "$REPO" BUILD="$PWD/build" "$@" "$PWD/build/flags"
}

module() { # NAME VERSION
    printf 'Name: %s\nDescription: older\nVersion: %s\n' "$1" "$2" >"$1.pc"
}

@test "the build accepts the least version of each library in the manual, and names every older one" {
    local name version rows
    rows=$(sed -nE '/^### The libraries/,/^### The Debian/s/^\| \S+ \| (\S+) \| ([0-9.]+) \|$/\1 \2/p' "$REPO/man/raftkv-service.7.md")
    export PKG_CONFIG_PATH=$PWD
    while read -r name version; do module "$name" "$version"; done <<<"$rows"
    mkdir none
    PKG_CONFIG_LIBDIR=$PWD/none check_requirements # so the manual omits none
    while read -r name version; do module "$name" 0.0.1; done <<<"$rows"
    run -2 check_requirements
    while read -r name version; do
        assert_line --partial "RaftKV needs $name $version or later, but pkg-config finds 0.0.1."
    done <<<"$rows"
}

@test "the build refuses an old glibc, another C library, and an nghttp2 without the limit on resets" {
    mkdir old other nghttp2
    printf '#define __GLIBC__ 2\n#define __GLIBC_MINOR__ 34\n' >old/features.h
    touch other/features.h nghttp2/nghttp2.h
    run -2 check_requirements CPPFLAGS="-I$PWD/old"
    assert_line --partial 'RaftKV needs glibc 2.35 or later'
    run -2 check_requirements CPPFLAGS="-I$PWD/other"
    assert_line --partial 'RaftKV needs glibc 2.35 or later'
    run -2 check_requirements CPPFLAGS="-I$PWD"
    assert_line --partial 'RaftKV needs libnghttp2 1.57 or later'
    refute_output --partial glibc
}
