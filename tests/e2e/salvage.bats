# raftkv-check recover --salvage and raftkv-etcd export --salvage.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154,SC2317
load helper
load etcd
load auth
load dropin

setup() { cd "$BATS_TEST_TMPDIR" || return; }
check() { run "$RAFTKV_BIN/raftkv-check" "$@"; }
export_data() { run "$RAFTKV_BIN/raftkv-etcd" export "$@"; }

# Overwrites each page of a file that has the text with zeros.
zero_pages() { # FILE TEXT
    local page found
    mapfile -t found < <(grep -obUaF "$2" "$1" | awk -F: '{ print int($1 / 4096) }' | uniq)
    for page in "${found[@]}"; do
        dd if=/dev/zero of="$1" bs=4096 seek="$page" count=1 conv=notrunc status=none
    done
    [ ${#found[@]} -gt 0 ]
}

each_page() { # FORMAT CASES
    local port
    free_port port
    (($1 >= 6)) || build_release "$LAST_RELEASE"
    MAKER=${old_node:-$RAFTKV_BIN/raftkv-node} KV_SQL=$RAFTKV_TEST_TOOLS/kv-sql \
        python3 "$BATS_TEST_DIRNAME/salvage.py" "$RAFTKV_BIN" "$port" "$1" "${RAFTKV_SEED:-1}" "$(by_tier "$2" 0)"
}

@test "salvage: what is saved and what is listed are the original, in format 2" { each_page 2 4; }
@test "salvage: what is saved and what is listed are the original, in format 4" { each_page 4 6; }
@test "salvage: what is saved and what is listed are the original, in format 5" { each_page 5 6; }
@test "salvage: what is saved and what is listed are the original, in format 7" { each_page 7 8; }

@test "salvage: each refusal of a damaged backup names the option, which lists an escaped key" {
    start_node node1
    wait_ready
    put_many node1 k 1 20
    for _ in {1..8}; do printf LOSTLOST && head -c 492 /dev/urandom; done | ctl put $'odd\'"\\\n\xff' -
    ctl backup backup.db
    stop_node node1
    zero_pages backup.db LOSTLOST
    check backup backup.db
    assert_failure 9
    assert_output --partial 'recover --salvage --write NEWDIR FILE'
    run "$RAFTKV_BIN/raftkv-node" restore --data-dir new backup.db
    assert_failure 70
    assert_output --partial 'recover --salvage --write NEWDIR FILE'
    export_data backup.db etcd.db
    assert_failure 70
    assert_output --partial -- --salvage

    export_data --salvage backup.db etcd.db
    assert_failure 3
    assert_line "raftkv-etcd export: dropped: key 'odd\\x27\\x22\\x5c\\x0a\\xff'"
    assert_line --partial 'dropped: the history up to version'
    assert [ -s etcd.db ]
    check recover --salvage --json list.json --write new backup.db
    assert_failure 3
    assert_line --partial 'with 20 keys'
    assert_equal "$(field '.dropped[0].key' list.json)" 'odd\x27\x22\x5c\x0a\xff'
    check data new
    assert_success

    gzip -k backup.db
    check recover --salvage backup.db.gz
    assert_failure 2
    assert_output --partial 'unpack it first'
    check recover --salvage --json backup.db backup.db
    assert_failure 2
    echo nothing >text
    check recover --salvage --write other text
    assert_failure 9
    assert [ ! -e other ]
}

@test "salvage: the only member of raftkv-etcd comes back, and a complete log replaces its damaged state" {
    local dir
    start_members 1
    etcd_ctl_at m1 put config "$(printf 'LOST%.0s' {1..1000})"
    stop_node m1
    dir=$(data_dir_of m1)/raftkv
    zero_pages "$dir/kv.1.db" 'CREATE TABLE'
    restart_node m1
    run wait_exit m1
    assert_failure 70
    assert grep -q -- 'recover --salvage' "$(log_of m1)"
    check recover "$dir"
    assert_failure 9
    assert_output --partial -- '--salvage saves all that is readable'
    export_data --salvage "$(data_dir_of m1)" etcd.db
    assert_success
    refute_output --partial dropped
    mv "$dir" damaged
    check recover --salvage --write "$dir" damaged
    assert_success
    restart_node m1
    wait_healthy m1
    run etcd_ctl_at m1 get config
    assert_output --partial LOSTLOST
}

@test "salvage: lost users and roles leave the store closed, and a member's certificate opens it" {
    local token
    start_secure_cluster 1
    enable_auth
    token=$(make_user reader-of-secrets read:secret)
    secure_ctl "$ADMIN_TOKEN" backup backup.db
    stop_node node1
    zero_pages backup.db reader-of-secrets
    rm -r "$(data_dir_of node1)"
    check recover --salvage --write "$(data_dir_of node1)" backup.db
    assert_failure 3
    assert_line --partial 'dropped: whether authentication was enabled, so it is enabled now'
    sed -zi '/^--cluster$/,+1d' "$(node_dir node1 command)"
    restart_node node1
    secure_ready node1
    for who in - "$token" "$ADMIN_TOKEN"; do
        as "$who" GET node1 /kv/secret
        assert_equal "$http_status" 401
    done
    token=$(make_user admin admin)
    secure_ctl "$token" put secret value
}

@test "recover: a log that is known to have lost its end gives status 3" {
    start_node node1
    wait_ready
    stop_node node1
    restart_node node1
    wait_ready
    ctl put a 1
    kill_node node1
    rm "$(data_dir_of node1)"/{raft.db,kv.1.db}-wal
    check recover --write new "$(data_dir_of node1)"
    assert_failure 3
    assert_regex "${lines[-1]}" '^result: acknowledged writes are missing'
    check recover --salvage "$(data_dir_of node1)"
    assert_failure 3
    assert_line --regexp '^dropped: log entries [0-9]+ to [0-9]+$'
}

@test "a member that is killed before its first write after a start has lost nothing" {
    start_cluster 2
    ctl put a 1
    stop_node node1
    stop_node node2
    restart_node node1
    wait_until "$E2E_WAIT_SECONDS" curl -sf "$(url_of node1)/node"
    kill_node node1
    export_data "$(data_dir_of node1)" etcd.db
    assert_success
    check recover --salvage "$(data_dir_of node1)"
    assert_success
}

@test "salvage: one directory of three voters is not called complete" {
    start_cluster 3
    stop_node node1
    check recover --salvage "$(data_dir_of node1)"
    assert_failure 3
    assert_line 'dropped: any later writes that only the other voters have'
}

@test "salvage: a state that has lost its applied index follows its last change of members" {
    start_cluster 3
    ctl put k v
    ctl member remove "$(followers | head -n 1)"
    ctl backup backup.db
    "$RAFTKV_TEST_TOOLS/kv-sql" --blocks backup.db "DELETE FROM meta WHERE name = 'applied_index'"
    check recover --salvage --write new backup.db
    assert_line --partial 'with 1 keys'
    check data new
    assert_success
}
