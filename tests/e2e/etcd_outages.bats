# What the clients of raftkv-etcd can rely on after a compaction, and while members are down.
# shellcheck disable=SC2030,SC2031,SC2034,SC2154,SC2317
load helper
load etcd
load dropin

at() { etcd_ctl_at "$@"; }
eventually() { wait_until "$E2E_WAIT_SECONDS" "$@"; }
revision() { at "$1" -w json "${@:2}" | field .header.revision; }
floor_reaches() { (($(member_metric m1 raftkv_history_oldest_version) >= $1)); }
lists() { at "$1" member list | grep -F ", started, $2, $(peer_url_of "$2"), $(client_url_of "$2"),"; }

# Defragment removes the events of a compaction's own revision only if they have replaced this much.
put_large() { head -c 300000 /dev/urandom | at m1 put "$1"; }

# Prints the revision of the watch's first event, or "cancelled".
first_news() { # FIELDS
    jq -rn 'first(inputs.result | select(.canceled or .events) | .events[0].kv.mod_revision // "cancelled")' \
        < <(member_get m1 /v3/watch -N -d "{\"create_request\": {$1}}" 2>/dev/null 3>&-)
}

@test "a watch from the first compaction gets the put of that revision" {
    local compacted
    start_members 1
    put_large k
    compacted=$(revision m1 put k missed)
    at m1 put other x
    at m1 compact "$compacted"
    at m1 defrag
    floor_reaches "$compacted"
    at m1 put k later
    assert_equal "$(first_news "\"key\": \"aw==\", \"start_revision\": $compacted")" "$compacted"
    assert_equal "$(at m1 get k --rev "$compacted" --print-value-only)" missed
}

@test "a large delete at a compaction is watched until a follower's Defragment, and a snapshot then does not claim to have it" {
    local compacted follower=m1
    start_members 2
    put_large k
    compacted=$(revision m1 del k)
    at m1 put other x
    at m1 compact "$compacted" --physical
    assert_equal "$(first_news "\"key\": \"aw==\", \"start_revision\": $compacted, \"prev_kv\": true")" "$compacted"
    (($(member_metric m1 etcd_server_is_leader) == 0)) || follower=m2
    at "$follower" get k
    eventually at "$follower" defrag
    at m1 put k later
    assert_equal "$(first_news "\"key\": \"aw==\", \"start_revision\": $compacted")" cancelled
    at m1 snapshot save "$BATS_TEST_TMPDIR/db"
    run -0 python3 -c 'import sys
print(int.from_bytes(open(sys.argv[1], "rb").read().split(b"finishedCompactRev")[1][:8], "big"))' "$BATS_TEST_TMPDIR/db"
    assert_output $((compacted + 1))
}

@test "the snapshot of a lone follower has the write that it has just acknowledged" {
    local name survivor others=() pids=()
    start_members 3 --heartbeat-interval=250 --election-timeout=1250
    for name in m1 m2 m3; do
        if [ -z "${survivor:-}" ] && (($(member_metric "$name" etcd_server_is_leader) == 0)); then
            survivor=$name
        else
            others+=("$name") pids+=("$(pid_of "$name")")
        fi
    done
    # The other follower goes first, so that the write needs the survivor's log.
    if (($(member_metric "${others[0]}" etcd_server_is_leader) == 1)); then pids=("${pids[1]}" "${pids[0]}"); fi
    kill -STOP "${pids[0]}"
    member_get "$survivor" /v3/kv/put -d "{\"key\": \"aw==\", \"value\": \"$(printf last-write | base64)\"}"
    kill -STOP "${pids[1]}"
    for name in "${others[@]}"; do kill_node "$name"; done
    at "$survivor" snapshot save "$BATS_TEST_TMPDIR/db"
    grep -qa last-write "$BATS_TEST_TMPDIR/db"
}

@test "a restarted member without a majority refuses a snapshot that would lack its writes, and export has them" {
    start_members 2
    at m1 put k last-write
    kill_node m1
    kill_node m2
    restart_node m1
    eventually member_get m1 /version
    run member_get m1 /v3/maintenance/snapshot -d '{}'
    if [[ $output == *'"blob"'* ]]; then # a flush has preceded the kill
        field .result.blob <<<"$output" | base64 -d | grep -qa last-write
    else
        assert_output --partial 'run raftkv-etcd export'
    fi
    stop_node m1
    "$MEMBER_PROGRAM" export "$(data_dir_of m1)" "$BATS_TEST_TMPDIR/db"
    grep -qa last-write "$BATS_TEST_TMPDIR/db"
}

@test "after a restart of all members, a dead one keeps its client URL and fails the health check" {
    start_members 3
    eventually lists m1 m3
    kill_node m1
    kill_node m2
    kill_node m3
    restart_node m1
    restart_node m2
    wait_healthy m1 m2
    lists m1 m3
    lists m2 m3
    run -1 at m1 endpoint health --cluster --command-timeout 1s
    assert_output --partial "$(client_url_of m3) is unhealthy"
}

@test "a member that has only run as etcd keeps its name and client URL, also after a restart" {
    local name cluster
    command -v etcd >/dev/null || skip "etcd is not installed"
    MEMBER_PROGRAM=$(command -v etcd) start_members 3
    cluster=$(initial_cluster m1 m2 m3)
    eventually lists m1 m3
    for name in m1 m2 m3; do stop_node "$name" || true; done
    for name in m1 m2; do start_member "$name" --initial-cluster="$cluster"; done
    wait_healthy m1 m2
    lists m1 m3
    kill_node m1
    kill_node m2
    rm -f "$(data_dir_of m2)/raftkv/raft.members"
    restart_node m1
    restart_node m2
    wait_healthy m1 m2
    lists m2 m3
    start_member m3 --initial-cluster="$cluster"
    wait_healthy m3
}

@test "without a majority, a watch from an applied revision begins, and only with the right to its keys" {
    local written
    start_members 2 --bcrypt-cost=4
    at m1 user add root:secret
    at m1 user grant-role root root
    at m1 user add ann:secret
    at m1 role add app
    at m1 role grant-permission app read k
    at m1 user grant-role ann app
    written=$(revision m1 put k v)
    at m1 put a v
    at m1 auth enable
    MEMBER_CURL=(-H "Authorization: $(member_get m1 /v3/auth/authenticate -d '{"name": "ann", "password": "secret"}' | field .token)")
    member_get m1 /v3/kv/range -d '{"key": "aw=="}'
    kill_node m2
    has_no_leader() { (($(member_metric m1 etcd_server_has_leader) == 0)); }
    eventually has_no_leader
    assert_equal "$(first_news "\"key\": \"aw==\", \"start_revision\": $written")" "$written"
    assert_equal "$(first_news "\"key\": \"YQ==\", \"start_revision\": $written")" cancelled
    MEMBER_CURL=()
    assert_equal "$(first_news "\"key\": \"aw==\", \"start_revision\": $written")" cancelled
}
