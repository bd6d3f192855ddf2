# The report on who writes most, and doctor's note on a history that they have cut short.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154
load helper
load api
load cluster
load etcd
load dropin
load auth
load ctl_jobs
load mirror
load shard

has_row() { # KIND NAME WRITES [BYTES]
    holds 'any(.by_writes[]; .kind == $kind and .name == $name and .writes == $writes and (.bytes == $bytes or $bytes == 0))' \
        --arg kind "$1" --arg name "$2" --argjson writes "$3" --argjson bytes "${4:-0}"
}

history_is() { ask "$1" /writers | jq -e ".history | $2" >/dev/null; } # NODE FILTER

is_noted() { [[ $(secure_ctl "$1" doctor) == *"$2"* ]]; } # TOKEN TEXT

# The history may exceed its size by 24 MiB while it is young.
flood() { # NODE KEY [CURL_ARGUMENT…]
    head -c 1000000 /dev/zero >"$BATS_TEST_TMPDIR/value"
    curl -sf "${@:3}" -T "$BATS_TEST_TMPDIR/value" "$(base_of "$1")/kv/$2?timeout=[10001-10030]ms" >/dev/null
}

# bats test_tags=quick
@test "every member reports the writes of all APIs that the leader has committed" {
    local node
    start_etcd_cluster 3
    find_roles
    put "$LEADER" plain 12345
    put "$FOLLOWER" plain 12345 --interface 127.0.0.2
    put "$LEADER" once v -H 'RaftKV-Client: c' -H 'RaftKV-Seq: 1'
    put "$LEADER" once v -H 'RaftKV-Client: c' -H 'RaftKV-Seq: 1'
    http PUT "$LEADER" /kv/plain -H 'If-None-Match: *' -d refused
    http DELETE "$FOLLOWER" '/kv/deleted?timings' --interface 127.0.0.3 # is forwarded alone
    http DELETE "$LEADER" '/kv?prefix=range/'
    post "$FOLLOWER" /batch '{"ops":[{"op":"put","key":"batch/a","value":"1"},{"op":"delete","key":"batch/b"}]}'
    post "$LEADER" /txn '{"if":[{"key":"plain","absent":true}],"then":[{"op":"delete","key":"then"}],
        "else":[{"op":"put","key":"else","value":"1"}]}'
    etcd_ctl_at "$FOLLOWER" put /registry/pods/shop/web 1
    etcd_ctl_at "$FOLLOWER" del /registry/pods/shop/web
    for node in node1 node2 node3; do
        http GET "$node" /writers
        holds '.leader == $leader and .cluster == $id and .writes == 13 and (.restricted | not)' \
            --arg leader "$LEADER" --arg id "$(http_header RaftKV-Cluster)"
        has_row key plain 3 32
        has_row key once 2
        has_row key deleted 1
        has_row prefix range/ 1
        has_row prefix batch/ 2 15
        has_row key 'then' 1
        has_row key /registry/pods/shop/web 2
        has_row client 127.0.0.1 11
        has_row client 127.0.0.2 1
        has_row client 127.0.0.3 1
    done

    wait_until "$E2E_WAIT_SECONDS" handed_over "$LEADER" "{\"to\":\"$FOLLOWER\"}"
    put "$LEADER" '%1B%5B2J%FF' 1
    run -0 ctl top --by writes
    assert_line --index 0 --regexp "^cluster [0-9a-f]{32}, leader $FOLLOWER$"
    assert_line --index 1 --regexp '^writes in the last [0-9]+ s: 1, with 6 B$'
    assert_line --regexp '^key +100% +6 B +1 +"\\x1b\[2J\\xff"$'
    [ "$(ctl -o json top | field '.by_bytes[0].name_base64')" = G1sySv8= ]
}

@test "a caller sees only the keys that it may read, and only an administrator sees other users" {
    local shop clerk monitor
    start_secure_cluster 2
    find_secure_roles
    enable_auth
    shop=$(make_user shop readwrite:shop/)
    clerk=$(make_user clerk monitor readwrite:shop/open/)
    monitor=$(make_user watcher monitor)
    secure_ctl "$shop" put shop/secret 1
    secure_ctl "$clerk" put shop/open/a 1
    as "$ADMIN_TOKEN" GET "$FOLLOWER" /writers
    has_row prefix shop/ 2
    has_row user shop 1
    has_row user clerk 1
    as "$clerk" GET "$FOLLOWER" /writers
    holds '.restricted and ([.by_bytes, .by_writes | map(select(.kind | IN("client", "forwarder") | not) | .name)] | unique)
        == [["shop/open/a", "clerk"]]'
    as "$monitor" GET "$FOLLOWER" /writers
    holds '.writes == 2 and all(.by_bytes[], .by_writes[]; .name == "127.0.0.1")'
    run -0 secure_ctl "$monitor" top
    assert_output --partial 'keys that you may not read, are left out'
    run -6 secure_ctl "$shop" top
}

@test "the report of a node's doctor, which its viewers share, names no key if there are users" {
    local monitor
    start_secure_cluster 1 --history-size 1MiB
    find_secure_roles
    flood "$(secure_url_of node1)" secret --cacert "$CERTS/ca.crt"
    enable_auth
    monitor=$(make_user watcher monitor)
    await is_noted "$ADMIN_TOKEN" 'key "secret"'
    as "$ADMIN_TOKEN" GET node1 /debug/doctor
    holds 'any(.note_causes[]; .cause == "history_short") and (tostring | contains("secret") | not)'
    run secure_ctl "$monitor" doctor
    assert_output --partial 'the history reaches back only'
    refute_output --partial secret
}

@test "doctor notes a history that its size has cut short, also after a change of leader" {
    three_nodes --history-size 1MiB
    put "$LEADER" config good
    run -0 ctl doctor
    refute_output --partial history
    flood "$FOLLOWER" chatter
    await history_is "$LEADER" .short
    run -0 ctl doctor
    assert_line --regexp '^note: the history reaches back only .* instead of 15 min, .* 1.0 MiB, .*: key "chatter" \(100%\), client "127.0.0.1" \(100%\); .*--history-size$'
    applied
    [ "$(metric_of "$FOLLOWER" raftkv_history_short)" = 1 ]
    [ "$(metric_of "$FOLLOWER" raftkv_history_age_seconds_limit)" = 900 ]
    wait_until "$E2E_WAIT_SECONDS" handed_over "$LEADER" "{\"to\":\"$FOLLOWER\"}"
    history_is "$FOLLOWER" '.short and .age_ms < 225000 and .bytes_limit == 1048576'
    put "$FOLLOWER" innocent 1
    run -0 ctl doctor
    assert_output --partial "older than the leader's count"
    refute_output --partial innocent
}

@test "a history that is young, compacted or restored is not short" {
    start_etcd_node node1 --history-size 40MiB
    wait_ready
    flood node1 chatter
    put node1 last 1
    etcd_ctl compact "$version"
    history_is node1 '.bytes > 30000000 and (.short | not)'
    ctl backup "$BATS_TEST_TMPDIR/backup"
    prepare_node copy
    "$RAFTKV_BIN/raftkv-node" restore --data-dir "$(data_dir_of copy)" "$BATS_TEST_TMPDIR/backup"
    start_node copy --history-size 1MiB --cluster "copy=$(url_of copy)"
    wait_ready copy
    put copy new 1
    history_is copy '.short | not'
}

@test "each shard reports its own writes, and doctor notes the short history of any" {
    start_site a 1
    start_site b 1 --history-size 1MiB
    wait_ready a1 b1
    move b --start m
    flood a1 noise --interface 127.0.0.2
    post a1 /txn '{"then":[{"op":"put","key":"other","value":"1"}]}'
    await history_is b1 .short
    http GET a1 /writers
    holds '.writes == 0'
    http GET b1 /writers
    has_row client 127.0.0.2 30
    has_row client 127.0.0.1 1
    run -0 at a doctor
    assert_line --regexp "^note: the history of the shard at $(url_of b1) reaches back only .*key \"noise\""
}

@test "raftkv-etcd has the report at its client URLs" {
    start_members 1
    curl -sf "$(client_url_of m1)/v3/kv/put" -d '{"key":"YS9i","value":"eA=="}'
    run -0 "$RAFTKV_BIN/raftkv-ctl" --endpoints "$(client_url_of m1)" top
    assert_line --regexp '^key +100% +4 B +1 +"a/b"$'
    assert_line --regexp '^client +100% .*"127.0.0.1"$'
}
