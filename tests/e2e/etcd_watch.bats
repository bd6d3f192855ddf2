# etcd's Watch, as far as the differential test does not cover it. The clients are in etcd_watch.py.
# The tests share a cluster, unless they call own_node.
# shellcheck disable=SC2016,SC2030,SC2031,SC2034,SC2154 # jq's variables; bats' subshells; shared with api.bash
load helper
load api
load cluster
load etcd

setup_file() {
    export E2E_DIR=$BATS_FILE_TMPDIR
    start_etcd_cluster 3 --enable-faults --trailing-entries 5 --election-timeout 1s
}

teardown() {
    [ -z "${client:-}" ] || kill "$client" 2>/dev/null || true
    end_test
}

own_node() { # FLAG…
    unset E2E_DIR
    start_etcd_node node1 "$@"
    wait_ready
}

clients() { # SCENE NODE ARGUMENT…
    /usr/bin/python3 -B "$REPO/tests/e2e/etcd_watch.py" "$1" "$(etcd_address_of "$2")" "${@:3}"
}

@test "replies are in the order of the requests, and a malformed request ends the stream" {
    find_roles
    clients order "$FOLLOWER"
}

@test "a progress reply reaches another node's header, and is an exact cut through all watches" {
    find_roles
    clients progress "$LEADER" "$(etcd_address_of "$FOLLOWER")"
}

@test "a large revision is whole or in adjacent fragments, and batches stay below 4 MiB" {
    clients fragments node1
}

@test "each revision since the creation of a watch has a response of its own" {
    clients separate node1 "$(etcd_url_of node1)"
}

@test "a slow client loses nothing and delays nobody" {
    clients slow node1
}

@test "a stream carries a thousand watches" {
    clients crowd node1 "$(url_of node1)" 1000
}

@test "a JSON stream ends after its watch has been refused" {
    run -0 curl -sS --max-time "$E2E_WAIT_SECONDS" "$(etcd_url_of node1)/v3/watch" \
        -H 'Content-Type: application/json' -d '{"create_request": {"key": "Yg==", "range_end": "YQ=="}}'
    jq -e '.result | .created and .canceled and .cancel_reason == "mvcc: watcher range is empty"' <<<"$output"
}

@test "a watch outlasts the loss of the leader and a snapshot, and begins at an applied revision, unless it requires a leader" {
    local installed
    find_roles
    installed=$(metric_of "$FOLLOWER" raftkv_snapshots_installed_total)
    clients cut_off "$FOLLOWER" "$(url_of "$FOLLOWER")" "$(etcd_address_of "$LEADER")" "$(url_of "$LEADER")"
    [ "$(metric_of "$FOLLOWER" raftkv_snapshots_installed_total)" -gt "$installed" ]
}

@test "etcdctl gets each event once while its node is stopped and killed" {
    local events=$BATS_TEST_TMPDIR/events round=0 signal
    has_value() { grep -qx "$1" "$events"; }
    write() {
        put node1 restart $((++round))
        wait_until "$E2E_WAIT_SECONDS" has_value "$round"
    }
    own_node
    put node1 restart 0
    ETCDCTL_API=3 etcdctl --endpoints "$(etcd_address_of node1)" watch --rev "$version" restart >"$events" 3>&- 4>&- &
    client=$!
    write
    for signal in TERM KILL; do
        kill_node node1 "$signal"
        restart_node node1
        wait_ready
        write
    done
    [ "$(grep -x '[0-9]*' "$events" | xargs)" = "0 1 2 3" ]
}

@test "a quiet watch resumes after the history has been trimmed, where nothing can be lost" {
    local revision
    own_node --history-time 1s
    revision=$(clients trimmed node1 "$(pid_of node1)")
    wait_exit node1
    restart_node node1
    wait_ready
    clients resumed node1 "$revision"
}

@test "the limit on connections does not bound the watches of a stream" {
    own_node --max-connections 16
    clients many node1 200
}

# bats test_tags=long
@test "periodic progress goes only to idle watches that asked for it and have begun" {
    clients periodic node1
}

# bats test_tags=long
@test "a stream carries more than ten thousand watches" {
    clients crowd node1 "$(url_of node1)" 12000
}

# bats test_tags=long
@test "stalled clients take bounded memory, and can resume" {
    own_node --election-timeout 5s
    clients stalled_crowd node1 "$(pid_of node1)"
}

# bats test_tags=long
@test "a revision above an eighth of the memory limit cancels only the watch that it concerns" {
    own_node --election-timeout 5s --memory-limit 512MiB
    clients huge node1
}
