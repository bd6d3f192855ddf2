# What the tests of backups share. They run in an empty directory.
# shellcheck disable=SC2034,SC2154 # read by the tests; set by helper.bash

setup() {
    load_setup
    mkdir "$BATS_TEST_TMPDIR/out"
    cd "$BATS_TEST_TMPDIR/out" || return
}

check() { "$RAFTKV_BIN/raftkv-check" "$@"; }
backup_from() { "$RAFTKV_BIN/raftkv-ctl" --endpoints "$1" backup "${@:2}"; } # URL…
leaderless() { http GET "$1" /node && holds '.leader == null'; }

rows() { # FILE
    local rest='hex(sha3(value))'
    [ "$(kv_select "$1" 'PRAGMA user_version')" -eq 2 ] ||
        rest='hex(sha3(coalesce((SELECT value FROM large WHERE id = value_id), value))), created, writes, lease'
    kv_select "$1" "SELECT hex(key), version, timestamp, $rest FROM kv"
}

one_node() { # [FLAG…]
    start_node node1 "$@"
    wait_ready
    put_many node1 k 1 20
}

three_pieces() {
    local key
    for key in a b c; do
        head -c 800000 /dev/urandom | ctl --timeout 60s put "large-$key" -
    done
}

# Sets $via, the URL of the proxy, and $heard, the file of what it says.
start_proxy() { # between.py|balancer.py HOW PORT…
    local port
    free_port port
    via=http://127.0.0.1:$port heard=$BATS_TEST_TMPDIR/between.$port
    /usr/bin/python3 "$REPO/tests/e2e/$1" "$2" "$port" "${@:3}" >"$heard" 3>&- 4>&- &
    echo $! >>"$BATS_TEST_TMPDIR/scripted.pids"
    wait_until "$E2E_WAIT_SECONDS" grep -q ready "$heard"
}

between() { start_proxy between.py "$1" "$(port_of "$2")"; } # HOW NODE

injected() { # CALLS WHAT COMMAND…
    ASAN_OPTIONS=${ASAN_OPTIONS:-}:detect_leaks=0 strace -f -o ../calls -e "trace=$1" -e "inject=$1:$2" "${@:3}"
}
