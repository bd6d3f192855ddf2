#!/usr/bin/env bats
# raftkv-etcd check predicts the replacement of a real etcd: what it refuses leaves etcd able to start, and what it
# approves converts and serves.
# shellcheck disable=SC2030,SC2031,SC2154
load helper
load disk
load etcd
load dropin

setup() {
    command -v etcd >/dev/null || skip "etcd is not installed"
    cd "$BATS_TEST_TMPDIR" || return
    prepare_member m1
    data=$(data_dir_of m1)
}

check() { "$RAFTKV_BIN/raftkv-etcd" check --temp-dir . "$@"; }

# etcd gets COUNT keys, each of which is written WRITES times, and is stopped.
fill() { # COUNT KEY_BYTES VALUE_BYTES [WRITES]
    MEMBER_PROGRAM=$(command -v etcd) start_member m1 --initial-cluster="$(initial_cluster m1)"
    wait_healthy m1
    python3 -B - "$(client_url_of m1)" "$@" <<'END'
import base64, json, sys, urllib.request
count, key_bytes, value_bytes, writes = [*map(int, sys.argv[2:]), 1][:4]
for first in list(range(0, count, 100)) * writes:
    puts = [{"request_put": {"key": base64.b64encode((b"%d" % (i * 7919 % count)).ljust(key_bytes, b"k")).decode(),
                             "value": base64.b64encode(b"v" * value_bytes).decode()}}
            for i in range(first, min(first + 100, count))]
    urllib.request.urlopen(sys.argv[1] + "/v3/kv/txn", json.dumps({"success": puts}).encode())
urllib.request.urlopen(sys.argv[1] + "/v3/maintenance/hash", b"{}")  # etcd commits its file before it hashes it
END
    kill_node m1
}

refuses_to_convert() { # STATUS TEXT [FLAG…]
    run "-$1" check "$data" "${@:3}"
    assert_line --regexp "^problem .*$2"
    start_member m1 "${@:3}"
    run "-$1" wait_exit m1
    grep -e "$2" "$(log_of m1)"
    [ ! -e "$data/proxy" ]
}

@test "check reads flags, variables and the file, and fails for each setting that is refused or narrowed" {
    fill 1 5 5
    run -0 check "$data"
    assert_line --partial 'settings are not checked'
    run -0 check --name m1 --data-dir "$data" --snapshot-count 5
    assert_line --regexp '^warning +--snapshot-count is ignored'
    ETCD_ENABLE_V2=true run -0 check "$data"
    assert_line --regexp '^warning +--enable-v2 is ignored'
    ETCD_PROXY=on run -2 check "$data"
    assert_output --partial '--proxy is not supported'
    run -2 check "$data" --log-outputs=absent/log
    run -2 check "$data" --listen-client-urls=https://127.0.0.1:1 --cert-file=absent --key-file=absent
    run -0 check "$data" --listen-peer-urls=https://127.0.0.1:1 --peer-auto-tls
    [ ! -e "$data/fixtures" ]
    printf 'data-dir: %s\nmax-txn-ops: 1e6\nauth-token-ttl: 100000\n' "$data" >etcd.yml
    run -2 check --config-file etcd.yml
    assert_line --regexp '^problem .*set --max-txn-ops=131072'
    refute_output --partial auth-token-ttl
    refuses_to_convert 2 'set --max-txn-ops=131072' --max-txn-ops=500000
    run -0 check "$data" --max-txn-ops=131072 --max-request-bytes=104857600
}

@test "on a converted directory check reports RaftKV's data" {
    fill 3 5 5
    start_member m1
    wait_healthy m1
    etcd_ctl_at m1 put later 1
    run -4 check "$data"
    assert_output --partial "has RaftKV's data"
    stop_node m1
    run -0 check "$data" --max-txn-ops=500000
    assert_line --regexp '^keys +4$'
    assert_line --regexp '^warning +--max-txn-ops'
    assert_line --partial 'needs no conversion'
    rm -r "$data/raftkv"
    run -4 check "$data"
    assert_output --partial 'has lost the data'
}

@test "data that would exceed the quota is not converted, and the lowest quota that check approves suffices" {
    local size
    fill 600 700 350 2
    size=$(check "$data" | awk '$1 == "size" { print $4 }')
    assert_equal "$size" $((600 * 2 * (700 + 350 + 32)))
    [ "$size" -lt "$(stat -c %s "$data/member/snap/db")" ]
    refuses_to_convert 7 'set --quota-backend-bytes=' --quota-backend-bytes=$((size - 1))
    check "$data" --quota-backend-bytes="$size"
    start_member m1 --quota-backend-bytes="$size"
    wait_healthy m1
    counts() { [ "$(member_metric m1 etcd_mvcc_db_total_size_in_use_in_bytes)" = "$size" ]; }
    wait_until "$E2E_WAIT_SECONDS" counts
    stop_node m1
    restart_node m1
    wait_until "$E2E_WAIT_SECONDS" counts
    etcd_ctl_at m1 put a b
}

@test "the member and check need the same free space" {
    local needed
    small_disk 1024
    rm -rf "$data"
    ln -s "$small" "$data"
    fill 4000 620 390 # the index of these keys takes some megabytes, but stays in the cache
    leave_free() { rm -f "$data/filler" && fallocate -l "$(($(free_mib) - $1))M" "$data/filler"; }
    needed=$(check "$data" | awk '$1 == "space" { print $3 }')
    leave_free $((needed - 4))
    refuses_to_convert 7 'MiB of free space'
    leave_free $((needed + 1))
    check "$data"
    start_member m1
    wait_healthy m1
    etcd_ctl_at m1 get --rev 2 --prefix ''
}

@test "a conversion whose disk fills up warns, and continues once there is space" {
    local name
    small_disk 768
    for name in m1 m2; do
        prepare_member $name
        mkdir "$small/$name"
        rm -rf "$(data_dir_of $name)"
        ln -s "$small/$name" "$(data_dir_of $name)"
    done
    MEMBER_PROGRAM=$(command -v etcd) start_members 2
    for name in {1..12}; do # a member measures its space after every few megabytes
        head -c 1000000 /dev/zero | tr '\0' x | etcd_ctl_at m1 put a
    done
    etcd_ctl_at m1 put a b
    kill_node m1
    kill_node m2
    start_member m1
    wait_until "$E2E_WAIT_SECONDS" grep -q 'files verified' "$(log_of m1)"
    pause_node m1
    start_member m2
    wait_until "$E2E_WAIT_SECONDS" grep -q 'files verified' "$(log_of m2)"
    fallocate -l "$(($(free_mib) - 20))M" "$data/filler"
    resume_node m1
    wait_until "$E2E_WAIT_SECONDS" grep -q 'conversion lacks space.*free about' "$(log_of m1)" "$(log_of m2)"
    rm "$data/filler"
    wait_healthy m1 m2
    [ "$(etcd_ctl_at m1 get a --print-value-only)" = b ]
}
