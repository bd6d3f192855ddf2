# Watches that resume from before the history, in the native API and in etcd's.
# tests/unit/store_bridge.c compares the decision with a model.
# shellcheck disable=SC2030,SC2031,SC2154
load helper
load ctl_jobs
load mirror
load etcd

# With this timeout, a pause neither deposes a single voter nor ends its watches.
PATIENT=(--election-timeout 10s)
SHORT=(--history-time 1s "${PATIENT[@]}")

has_trimmed() { # NODE VERSION
    http GET "$1" "/kv?at=$(($2 - 1))&prefix=quiet/&consistency=stale" && [ "$http_status" = 410 ]
}

# Deletes keys on both sides of quiet/, and waits until that has left the history. Sets $last.
churn() { # SITE
    at "$1" txn - <<<'{"then":[{"op":"put","key":"passing/1","value":""},{"op":"put","key":"r","value":""}]}'
    at "$1" txn - <<<'{"then":[{"op":"delete","key":"passing/1"},{"op":"delete","key":"r"}]}'
    last=$(at "$1" put other 1)
    await has_trimmed "${1}1" "$last"
}

has_verdict() { http GET "$1" "/watch?prefix=$2/&from=$3&wait=0s" && ((http_status < 500)); }

etcd_outcome() { /usr/bin/python3 -B "$REPO/tests/e2e/etcd_watch.py" show_outcome "$(etcd_address_of "$1")" "${@:2}"; }

resumes() { # NODE PREFIX FROM
    await has_verdict "$@"
    assert_equal "$http_status $(jq -ce .events <<<"$http_body") $(etcd_outcome "$@")" '200 [] []'
}

is_refused() { # NODE PREFIX FROM
    await has_verdict "$@"
    assert_equal "$http_status $(etcd_outcome "$@")" '410 compacted'
}

two_sites() {
    start_etcd_node a1 "${SHORT[@]}"
    start_etcd_node b1 "${SHORT[@]}"
    wait_ready a1 b1
    from=$(($(at a put quiet/a 1) + 1))
}

@test "a new store can be watched and read from version 1, unless it had keys in format 2" {
    start_etcd_node a1 "${PATIENT[@]}"
    build_release "$LAST_RELEASE"
    NODE_PROGRAM=$old_node start_etcd_node b1 --data-format 2 "${PATIENT[@]}"
    wait_ready a1 b1
    version=$(at a put k/1 v)
    assert_equal "$(at a -o json watch --from 1 --limit 1 | field .version)" "$version"
    assert_equal "$(etcd_outcome a1 k 1)" "[$version]"
    assert_equal "$(at a scan --count --at 1)" 0
    run -0 etcd_ctl_at a1 get k/1 --rev 1
    assert_output ''

    at b put k/1 v
    at b delete k/1
    upgrade_node b1
    at b put other 1
    is_refused b1 k 1
}

@test "a quiet watch resumes among the deletes of other keys, also after a restart" {
    start_etcd_node a1 "${SHORT[@]}"
    wait_ready a1
    put_many a1 quiet/ 1 600 # more than one step scans
    from=$(($(at a put quiet/z 1) + 1))
    churn a
    resumes a1 quiet "$from"
    resumes a1 never 1
    is_refused a1 passing "$from"
    assert_equal "$(etcd_outcome a1 quiet $((from - 1)))" "[$((from - 1))]"

    stop_node a1
    restart_node a1
    wait_ready a1
    resumes a1 quiet "$from"
    is_refused a1 passing "$from"
}

# bats test_tags=long
@test "a quiet watch resumes on a member with a snapshot, but not after a restore" {
    start_etcd_node a1 "${SHORT[@]}" --trailing-entries 0
    wait_ready a1
    from=$(($(at a put quiet/a 1) + 1))
    churn a
    put_many a1 filler 1 600
    log_compacted a1 "$last"
    start_etcd_node b1 --waiting "${PATIENT[@]}"
    await ask b1 /livez
    at a member add --learner b1 "$(url_of b1)"
    resumes b1 quiet "$from"
    is_refused b1 passing "$from"

    at a backup backup.db
    prepare_node c1
    raftkv-node restore --data-dir "$(data_dir_of c1)" backup.db
    start_etcd_node c1 "${PATIENT[@]}"
    wait_ready c1
    is_refused c1 quiet "$from"
}

# bats test_tags=long
@test "a quiet watch resumes at a former standby, unless its position precedes the copy" {
    two_sites
    churn a
    at a mirror start --to "$(site_urls b)" --wait "${E2E_WAIT_SECONDS}s"
    await_copy a b
    copied=$(at a put other 1)
    at a put vanished/1 1
    at a delete vanished/1
    await_copy a b
    at ab mirror switch
    last=$(at b put other 1)
    await has_trimmed b1 "$last"
    resumes b1 quiet "$copied"
    is_refused b1 vanished "$copied"
    is_refused b1 passing "$from"
}

# bats test_tags=long
@test "a quiet watch resumes at the new owner of its keys, unless its position precedes the move" {
    two_sites
    churn a
    at a shard move --to "$(site_urls b)" --wait "${E2E_WAIT_SECONDS}s" --start m
    moved=$(at b put other 1)
    churn b
    resumes b1 quiet "$moved"
    is_refused b1 passing "$moved"
    assert_equal "$(etcd_outcome b1 quiet "$from")" compacted
    await has_verdict a1 passing "$from"
    assert_equal "$http_status" 410
}
