#!/usr/bin/env bats
# The checks of the source that depend on where a file lies, in a small tree.
load helper

setup() {
    mkdir -p "$BATS_TEST_TMPDIR"/tree/{cmd,tests/lint}
    cd "$BATS_TEST_TMPDIR/tree" || return
    cp "$REPO"/tests/lint/layers.sh tests/lint
    for layer in api_http api_grpc api_etcd server; do
        source_file "lib/$layer/empty.c"
    done
}

source_file() { # PATH [HEADER…]: it includes those, and they exist
    local file
    for file in "$@"; do
        mkdir -p "${file%/*}"
        touch "$file"
    done
    for file in "${@:2}"; do
        echo "#include \"$file\""
    done >"$1"
}

refused() { # TEXT PATH HEADER…
    source_file "${@:2}"
    run -1 tests/lint/layers.sh
    assert_output --partial "$1"
    rm "$2"
}

@test "a subfolder belongs to its layer, and shares its private headers" {
    source_file lib/kv/lease/lease.c lib/kv/state_internal.h lib/kv/txn/txn_internal.h lib/base/buf.h
    source_file lib/check/sim/oracle/model.c lib/check/sim/sim_internal.h lib/check/history/history.h
    source_file cmd/raftkv-ctl/doctor/doctor.c cmd/raftkv-ctl/ctl_internal.h
    tests/lint/layers.sh
}

@test "a forbidden include fails in any subfolder" {
    refused 'server lies above kv' lib/kv/lease/lease.c lib/server/lease/lock.h
    refused 'check/sim lies above server' lib/server/shard/shard.c lib/check/sim/sim.h
    refused 'check/sim lies above check/history' lib/check/history/parse/edn.c lib/check/sim/oracle/model.h
    refused 'private to lib/kv/' lib/server/txn/txn_call.c lib/kv/txn/txn_internal.h
    refused 'private to lib/check/sim/' lib/check/mirror_search/search.c lib/check/sim/sim_internal.h
    refused 'lib/server reaches' lib/server/shard/shard.c lib/net/http/http_client.h
    refused 'lib/api_etcd reaches' lib/api_etcd/range.c lib/store/state/kv_reader.h
    refused 'lib/check/new is no layer' lib/check/new/new.c
}
