# Transactions of raftkv-etcd with more than 1,024 operations or 16 MiB.
# shellcheck disable=SC2030,SC2031,SC2154
load helper
load ctl_jobs
load etcd
load dropin
load archive
load mirror

PATIENT=--election-timeout=$((E2E_WAIT_SECONDS * 1000 / 6)) # it outlasts the pauses of a busy machine
MOST=(--max-txn-ops=131072 --max-request-bytes=104857600 "$PATIENT")
export RAFTKV_MEMORY_LIMIT=3GiB

client() { # CHECK NODE [ARGUMENT]: with $size, the number of keys and the bytes of a value
    /usr/bin/python3 -B "$REPO/tests/e2e/long_txn.py" "$1" "$(etcd_address_of "$2")" "${size[@]}" "${@:3}"
}

has_sound_data() { # NODE
    stop_node "$1"
    "$RAFTKV_BIN/raftkv-check" data "$(data_dir_of "$1")/raftkv"
    "$RAFTKV_BIN/raftkv-check" replay "$(data_dir_of "$1")/raftkv"
}

start_pair() {
    start_members 2 "${MOST[@]}"
    await ctl leader transfer m1
}

start_guarded() {
    start_members 1 "${MOST[@]}" --bcrypt-cost=4
    etcd_ctl user add root:secret
    etcd_ctl user grant-role root root
    etcd_ctl auth enable
}

# The follower m2 gets the transaction.
passes_everywhere() {
    local revision term
    start_pair
    use_archive
    start_archiver --timeout 1m # under a sanitizer, the leader reads 100 MiB for longer than the default
    prepare_node b1
    start_etcd_node b1 --cluster "b1=$(site_urls b)" --memory-limit 3GiB --history-size 1GiB
    wait_ready b1
    raftkv-ctl --endpoints "$(client_url_of m1)" mirror start --to "$(site_urls b)" --wait "${E2E_WAIT_SECONDS}s"
    term=$(etcd_field RaftTerm etcd_ctl_at m1 get k)

    revision=$(client put m2)
    client watched m1 "$revision"
    assert_equal "$(etcd_field RaftTerm etcd_ctl_at m1 get k)" "$term"
    await mirror_is b ".version >= $revision"
    client stored b1 "$revision"
    await_version "$revision"
    stop_archiver
    raftkv-ctl archive get archived.db
    assert_equal "$(kv_select archived.db "SELECT count(*) FROM kv WHERE version = $revision")" "${size[0]}"

    etcd_ctl_at m1 snapshot save snapshot.db
    kill_node m2
    restart_node m2
    wait_healthy m2
    client stored m2 "$revision"
    has_sound_data m2
}

@test "a transaction of 3,000 comparisons and operations is atomic, and is one revision" {
    local revision size=(3001 4)
    start_members 1 --max-txn-ops=3000 "$PATIENT"
    client refused m1 'too many operations'
    size=(3000 4)
    revision=$(client put m1)
    client watched m1 "$revision"
    client delete m1 "$revision"
}

@test "the gateway takes as many operations as the flag allows" {
    start_members 1 --max-txn-ops=40000 "$PATIENT"
    jq -nc '{success: [range(40000) | {request_put: {key: (tostring | @base64), value: "dg=="}}]}' >body
    assert_equal "$(member_get m1 /v3/kv/txn -d @body -H "Grpc-Timeout: ${E2E_WAIT_SECONDS}S" | field '.responses | length')" 40000
}

# bats test_tags=full
@test "a transaction that the memory limit does not allow is refused, with the setting to raise" {
    local size=(100 1000000)
    RAFTKV_MEMORY_LIMIT=512MiB start_members 1 "${MOST[@]}"
    client refused m1 'INVALID_ARGUMENT: the transaction is too large for the memory limit of 512MiB; raise RAFTKV_MEMORY_LIMIT'
    run -0 client compressed m1
    assert_output --partial 'raise RAFTKV_MEMORY_LIMIT'
    size=(1 17000000)
    client refused m1 'the value is too large'
}

# bats test_tags=full
@test "a refusal names what another member lacks" {
    local cluster size=(2000 4)
    cluster=--initial-cluster=$(initial_cluster m1 m2)
    start_member m1 "$cluster" "${MOST[@]}"
    RAFTKV_MEMORY_LIMIT=512MiB start_member m2 "$cluster" "$PATIENT"
    wait_healthy m1 m2
    await ctl leader transfer m2
    await client refused m1 'give all members the same --max-txn-ops'
    size=(40 1000000)
    await client refused m1 'the memory limit of 512MiB at m2'
    client compared m1
}

# bats test_tags=full
@test "the memory limit that a refusal names is enough" {
    local size=(100000 400)
    RAFTKV_MEMORY_LIMIT=512MiB start_members 1 "${MOST[@]}"
    run -0 client compressed m1
    [[ $output =~ at\ least\ ([0-9]+MiB) ]]
    local limit=${BASH_REMATCH[1]}
    stop_node m1
    RAFTKV_MEMORY_LIMIT=$limit start_members 1 "${MOST[@]}"
    assert_equal "$(client compressed m1)" applied
}

@test "a client without a login is told to log in, however large its request is" {
    local size=(40 1000000)
    start_guarded
    http POST "$(client_url_of m1)" /v3/kv/txn -H 'Content-Length: 40000000' -H 'Authorization: stale.5' -d '{}'
    assert_equal "$http_status" 401
    assert_equal "$(client compressed m1 stale.5)" 'UNAUTHENTICATED: etcdserver: invalid auth token'
}

# bats test_tags=full
@test "the credentials of a long transaction are judged before its elements" {
    local size=(131073 1)
    start_guarded
    assert_equal "$(client compressed m1)" 'INVALID_ARGUMENT: etcdserver: user name is empty'
    size=(5000 20)
    assert_equal "$(client compressed m1 "Basic $(printf root:secret | base64)")" applied
}

# bats test_tags=full
@test "131,072 puts pass a follower, a watch, a mirror, an archive, a snapshot and a restart" {
    local size=(131072 4)
    passes_everywhere
}

# bats test_tags=full
@test "so do 100 MiB" {
    local size=(1000 104000)
    needs_speed "reading an entry of 100 MiB from the log within a minute"
    passes_everywhere
}

# bats test_tags=full
@test "a watch in JSON gets 100 MiB of one revision" {
    local size=(1000 104000)
    start_members 1 "${MOST[@]}"
    client watched_in_json m1 "$(client put m1)"
}

# bats test_tags=full
@test "131,072 comparisons, reads and deletes work" {
    local size=(131072 4)
    start_members 1 "${MOST[@]}"
    client delete m1 "$(client put m1)"
}

# bats test_tags=full
@test "a new member gets 100 MiB from the log, and a salvage finds them there" {
    local revision size=(1000 104000)
    start_members 1 "${MOST[@]}"
    revision=$(client put m1)
    await etcd_ctl_at m1 member add m2 --learner --peer-urls="$(peer_url_of m2)"
    start_member m2 --initial-cluster="$(initial_cluster m1 m2)" --initial-cluster-state=existing "$PATIENT"
    wait_healthy m2
    client stored m2 "$revision"
    kill_node m1
    rm "$(data_dir_of m1)"/raftkv/kv.*
    run -0 "$RAFTKV_BIN/raftkv-check" recover --salvage --write salvaged "$(data_dir_of m1)/raftkv"
    assert_output --partial 'with 1000 keys'
}

# bats test_tags=full
@test "a directory in which etcd has applied 100 MiB at once is converted" {
    local revision size=(1000 104000)
    command -v etcd >/dev/null || skip "etcd is not installed"
    MEMBER_PROGRAM=$(command -v etcd) start_members 1 "${MOST[@]}"
    revision=$(client put m1)
    kill_node m1
    "$RAFTKV_BIN/raftkv-etcd" check --temp-dir . "${MOST[@]}" "$(data_dir_of m1)"
    start_members 1 "${MOST[@]}"
    client stored m1 "$revision"
    client watched m1 "$revision"
}

# bats test_tags=full
@test "a standby of the last release copies a long transaction" {
    local revision size=(131072 200)
    build_release "$LAST_RELEASE"
    start_members 1 "${MOST[@]}"
    prepare_node b1
    NODE_PROGRAM=$old_node start_etcd_node b1 --cluster "b1=$(site_urls b)"
    wait_ready b1
    "${old_node%/*}/raftkv-ctl" --endpoints "$(client_url_of m1)" mirror start --to "$(site_urls b)" --wait "${E2E_WAIT_SECONDS}s"
    revision=$(client put m1)
    await mirror_is b ".version >= $revision"
    client stored b1 "$revision"
}
