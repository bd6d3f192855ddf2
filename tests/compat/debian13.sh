#!/usr/bin/env bash
# Runs what this build made with the libraries of Debian 13: unit tests of all that touches them, and a cluster with
# faults. Needs Debian's package mirror, from which it fetches 15 MB once.
#
#     debian13.sh [BUILD]    BUILD: build, where `make all` and `make VARIANT=san units` have put programs and tests
set -eu
top=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
build=$(cd "${1:-$top/build}" && pwd)
room=$build/debian13 root=$build/debian13/root
libraries=(libsqlite3-0 libssl3t64 libcurl4t64 libuv1t64 libjansson4 libbsd0 libxxhash0 libnettle8t64 libisal2
    libjemalloc2 libsystemd0 libargon2-1)

# apt-get with lists, cache and packages of its own: this machine's stay as they are.
fetch() {
    mkdir -p "$room"/{lists,cache/archives}/partial
    local mirror # the one that this machine uses
    # shellcheck disable=SC2016 # apt-get fills it in
    mirror=$(apt-get indextargets --format '$(SITE)' 'Created-By: Packages' 'Label: Debian' | sed -n 1p)
    echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror trixie main" >"$room/sources.list"
    cat >"$room/apt.conf" <<CONF
Dir::Etc::sourcelist "$room/sources.list";
Dir::Etc::sourceparts "-";
Dir::State::lists "$room/lists";
Dir::State::status "/dev/null";
Dir::Cache "$room/cache";
Debug::NoLocking "true";
APT::Sandbox::User "$(id -un)";
CONF
    APT_CONFIG=$room/apt.conf apt-get -qq update
    APT_CONFIG=$room/apt.conf apt-get -qq install --download-only -y --no-install-recommends "${libraries[@]}" >/dev/null
    local package
    for package in "$room"/cache/archives/*.deb; do
        dpkg-deb -x "$package" "$root"
    done
    touch "$room/done"
}

[ -e "$room/done" ] || fetch
loader=$(find "$root" -name 'ld-linux-*.so.*' | head -n 1)
path=$(find "$root" -name '*.so*' -printf '%h\n' | sort -u | paste -sd:)

failed=0
for test in "$build"/san/tests/unit/{store_*,node_*,net_*,client_*,server_passwords,verify_*}; do
    case $test in *.*) continue ;; esac
    if out=$(timeout 600 "$loader" --library-path "$path" "$test" 2>&1); then
        echo "ok      ${test##*/}"
    else
        printf 'FAILED  %s\n%s\n' "${test##*/}" "$(grep -A 4 '^not ok' <<<"$out" || tail -n 5 <<<"$out")"
        failed=1
    fi
done

cat >"$room/raftkv-node" <<NODE
#!/bin/sh
exec '$loader' --library-path '$path' '$build/bin/raftkv-node' "\$@"
NODE
chmod +x "$room/raftkv-node"
"$build/bin/raftkv-check" run --node-program "$room/raftkv-node" --time 10s --faults kill,pause,partition,transfer || failed=1
exit $failed
