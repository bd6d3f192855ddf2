#!/usr/bin/env bash
# Runs what this build made with the libraries of Debian 13: unit tests of all that touches them, a cluster with faults,
# and the tests of nghttp2's limits, of WebSockets, of S3 and of the Python package. Needs Debian's package mirror, from which
# it fetches 25 MB once.
#
#     debian13.sh [BUILD]    BUILD: build, where `make all` and `make VARIANT=san units` have put programs and tests
set -eu
top=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
build=$(cd "${1:-$top/build}" && pwd)
room=$build/debian13 root=$build/debian13/root
libraries=(libsqlite3-0 libssl3t64 libcurl4t64 libuv1t64 libjansson4 libbsd0 libxxhash0 libnettle8t64 libisal2
    libjemalloc2 libsystemd0 libargon2-1 libnghttp2-14 libzstd1 libexpat1 libwslay1 python3)

"$top/tests/compat/debian13_unpack.sh" "$room" "${libraries[@]}"
loader=$(find "$root" -name 'ld-linux-*.so.*' | head -n 1)
path=$(find "$root" -name '*.so*' -printf '%h\n' | sort -u | paste -sd:)

failed=0
for test in "$build"/san/tests/unit/{archive_*,store_*,node_*,net_*,client_*,server_passwords,verify_*}; do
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
NODE_PROGRAM=$room/raftkv-node RAFTKV_BIN=$build/bin \
    bats -f 'cut short by the thousand|malformed call fails alone' "$top/tests/e2e/grpc.bats" || failed=1
NODE_PROGRAM=$room/raftkv-node RAFTKV_BIN=$build/bin bats -f 'frames' "$top/tests/e2e/etcd_websocket.bats" || failed=1
sed 's|/bin/raftkv-node|/tests/tools/bucket-call|' "$room/raftkv-node" >"$room/bucket-call"
chmod +x "$room/bucket-call"
BUCKET_CALL=$room/bucket-call RAFTKV_BIN=$build/bin bats "$top"/tests/e2e/archive_{s3,credentials}.bats || failed=1
cat >"$room/python3" <<PYTHON
#!/bin/sh
PYTHONHOME='$root/usr' exec '$loader' --library-path '$path' '$root/usr/bin/python3' "\$@"
PYTHON
chmod +x "$room/python3"
PYTHON=$room/python3 RAFTKV_BIN=$build/bin bats "$top/tests/e2e/python.bats" || failed=1
exit $failed
