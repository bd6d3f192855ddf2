#!/usr/bin/env bats
# A cluster below data format 6 switches by itself, and a new one begins in the latest format that its founders allow.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154,SC2317
load helper
load api
load cluster
load disk
load etcd
load auth
load dropin
load mirror
load shard
load former

await() { wait_until "$E2E_WAIT_SECONDS" "$@"; }
has_format() { [ "$(metric_of "$1" raftkv_data_format)" = "$2" ]; }

all_have_format() {
    local name
    for name in $(running_nodes); do await has_format "$name" "$1"; done
}

old_cluster() { # SIZE FORMAT [FLAG…]
    build_release "$LAST_RELEASE"
    NODE_PROGRAM=$old_node start_cluster "$1" --data-format "${@:2}"
}

# Starts a stopped node with another program, and without --data-format.
restart_with() { # PROGRAM NAME
    sed -zi -e "1s|.*|$1|" -e '/^--data-format$/,+1d' "$(node_dir "$2")/command"
    restart_node "$2"
}

renew() { restart_with "$RAFTKV_BIN/raftkv-node" "$1"; }
replace() { stop_node "$1" && renew "$1"; }

founders() { # NAME…: prints their --cluster list
    local name list=
    for name; do
        prepare_node "$name"
        list+=,$name=$(url_of "$name")
    done
    echo "${list#,}"
}

# ---- new clusters

@test "the first request to a new cluster waits for its switch" {
    local list name
    list=$(founders node1 node2 node3)
    for name in node1 node2 node3; do start_node $name --cluster "$list" --election-timeout 1s; done
    # The leader waits for the hello of a founder that has fallen silent.
    for name in node1 node2 node3; do await grep -qsE 'cluster (formed|entered)' "$(log_of $name)"; done
    pause_node node3
    # node3 may have been elected before its pause, and a write that is forwarded to it has an unknown outcome.
    is_led() { ask node1 /node | jq -e '.leader | IN("node1", "node2")' >/dev/null; }
    await is_led
    http PUT node1 '/kv/a?ttl=1h' -d 1
    replied 200
    resume_node node3
    all_have_format 7
}

@test "founders that restart before their first election begin in the latest format" {
    local list name
    list=$(founders node1 node2 node3)
    for name in node1 node2 node3; do start_node $name --cluster "$list" --election-timeout 2s; done
    for name in node1 node2 node3; do await grep -qsE 'cluster (formed|entered)' "$(log_of $name)"; done
    for name in node1 node2 node3; do kill_node $name; done
    for name in node1 node2 node3; do restart_node $name; done
    wait_ready
    all_have_format 7
    http PUT node1 '/kv/a?ttl=1h' -d 1
    replied 200
}

# bats test_tags=quick
@test "one founder's --data-format 6 holds the cluster there until an upgrade names format 7" {
    local list
    run -2 "$NODE_PROGRAM" --data-dir "$BATS_TEST_TMPDIR/unused" --data-format 5
    list=$(founders node1 node2)
    start_node node1 --cluster "$list" --election-timeout 300ms
    start_node node2 --cluster "$list" --election-timeout 300ms --data-format 6
    wait_ready
    ctl put a 1
    replace node2
    wait_ready
    post node1 /upgrade '{}'
    holds '.format == 6'
    ctl upgrade
    all_have_format 7
}

@test "founders of both releases begin in format 6, whichever of them leads first" {
    local timeouts list round=0
    build_release "$LAST_RELEASE"
    for timeouts in '300ms 1m' '1m 300ms'; do
        round=$((round + 1))
        list=$(founders new$round old$round)
        start_node new$round --cluster "$list" --election-timeout "${timeouts% *}"
        NODE_PROGRAM=$old_node start_node old$round --cluster "$list" --election-timeout "${timeouts#* }" --data-format 3
        await answers_ready new$round
        all_have_format 6
    done
}

# ---- clusters with data

rolls_from() { # FORMAT
    local name
    old_cluster 3 "$1"
    begin_load -s
    for name in $(followers) $(leader); do
        await_acks 50
        upgrade_node "$name"
        all_have_format 6
    done
    await_acks 50
    stop_node node1
    restart_with "$old_node" node1
    wait_ready
    await_acks 50
    end_load
    [[ $load_line == *" unknown=0 failed=0 "* ]] || fail_with "$load_line"
    verify_load
    flushed
    same_everywhere
    all_have_format 6
}

@test "the first upgraded member has format 5 switched under writes, and a member can return to 0.5.0" {
    rolls_from 5
}

# bats test_tags=long
@test "a rolling upgrade switches format 2" { rolls_from 2; }

# bats test_tags=long
@test "a rolling upgrade switches format 3" { rolls_from 3; }

# bats test_tags=long
@test "a rolling upgrade switches format 4" { rolls_from 4; }

@test "while a leader of 0.5.0 cannot switch, an upgraded member says why, and serves only reports and backups" {
    local lead new away index
    old_cluster 3 5
    index=$(ctl put a 1)
    lead=$(leader) new=$(followers | head -n 1) away=$(followers | tail -n 1)
    stop_node "$away"
    replace "$new"
    await grep -q "not serving yet.*$away does not answer" "$(log_of "$new")"
    for path in /kv/a '/kv/a?consistency=stale' '/watch?key=a'; do
        http GET "$new" "$path"
        refused 503 no_leader
        assert_equal "$(http_header RaftKV-Cause)" old_format
        holds '.error.message | contains($name + " does not answer")' --arg name "$away"
    done
    http GET "$new" '/readyz?verbose'
    replied 503
    [[ $http_body == *"[-]state "*"$away does not answer"* ]] || fail_with "$http_body"
    run ! ctl doctor
    assert_output --partial 'needs data format 6'
    is_held() { http GET "$new" "/backup?index=$index" && holds '.state == "ready"'; }
    await is_held

    # An upgraded leader does not need the silent member.
    await handed_over "$new" "{\"to\":\"$new\"}"
    wait_ready "$new"
    await has_format "$lead" 6
    http GET "$new" /kv/a
    holds '.value == "1"'
}

@test "a leader that cannot switch exits, and names the member of the earlier release" {
    local list port
    build_release "$LAST_RELEASE"
    prepare_node node1
    free_port port
    list=node1=$(url_of node1),node2=http://127.0.0.1:$port
    NODE_PROGRAM=$old_node start_node node2 --cluster "$list" --advertise "http://127.0.0.1:$port" --election-timeout 1m
    disguise node2 format:5 "$port" "$(port_of node2)"
    start_node node1 --cluster "$list" --election-timeout 1s
    run ! wait_exit node1
    grep 'the member node2 .* lacks data format 6' "$(log_of node1)"
}

tails_differ() { # FORMAT
    local lead first second
    old_cluster 3 "$1"
    lead=$(leader) first=$(followers | head -n 1) second=$(followers | tail -n 1)
    put_many "$lead" a/ 1 20
    kill_node "$first"
    put_many "$lead" b/ 1 20
    kill_node "$second"
    http PUT "$lead" '/kv/uncommitted?timeout=200ms' -d 1
    [ "$http_status" != 200 ]
    kill_node "$lead"
    renew "$first"
    renew "$second"
    wait_ready
    ctl put --ttl 1h c 1
    renew "$lead"
    wait_ready
    all_have_format 6
    flushed
    same_everywhere
    http GET "$lead" /kv
    holds '(.items | length) == 41 and all(.items[]; .key != "uncommitted")'
}

@test "members that were killed in format 2 with different tails switch at one index" { tails_differ 2; }

# bats test_tags=long
@test "members that were killed in format 3 with different tails switch at one index" { tails_differ 3; }

# bats test_tags=long
@test "members that were killed in format 5 with different tails switch at one index" { tails_differ 5; }

disk_is_full() { # FORMAT
    small_disk 200
    build_release "$LAST_RELEASE"
    NODE_PROGRAM=$old_node start_node node1 --data-dir "$small/data" --data-format "$1"
    wait_ready
    put_many node1 a/ 1 100
    fill_until_refused node1 20
    post node1 '/upgrade?format=6' '{}'
    replied 507
    replace node1
    all_have_format 6
    http GET node1 /kv/a/000100
    holds '.value == "value-100"'
    await ctl delete a/000001
    refused_for_room node1
}

@test "a full disk does not prevent the switch from format 5" { disk_is_full 5; }

# bats test_tags=long
@test "a full disk does not prevent the switch from format 2" { disk_is_full 2; }

@test "a follower has a cluster with TLS and users switched" {
    local token
    build_release "$LAST_RELEASE"
    NODE_PROGRAM=$old_node start_secure_cluster 2 --data-format 4
    find_secure_roles
    enable_auth
    token=$(make_user alice readwrite:a/)
    stop_node --now "$FOLLOWER"
    renew "$FOLLOWER"
    secure_ready "$FOLLOWER"
    as "$token" PUT "$FOLLOWER" /kv/a/1 -d x
    replied 200
    as "$token" PUT "$FOLLOWER" /kv/b/1 -d x
    replied 403
    manage GET /status
    holds '.format == 6'
}

# bats test_tags=long
@test "a follower has a cluster of raftkv-etcd with users switched" {
    build_release "$LAST_RELEASE"
    export MEMBER_PROGRAM=${old_node%/*}/raftkv-etcd
    found_in_format 5
    start_member m1
    start_member m2 --election-timeout=5000
    wait_healthy m1 m2
    etcd_ctl_at m1 user add root:secret
    etcd_ctl_at m1 user grant-role root root
    etcd_ctl_at m1 auth enable
    stop_node --now m2
    restart_with "$RAFTKV_BIN/raftkv-etcd" m2
    wait_healthy m2
    assert_equal "$(member_metric m1 raftkv_data_format)" 6
    etcd_ctl_at m2 --user root:secret put a 1
}

# ---- several clusters

old_sites() { # FORMAT
    build_release "$LAST_RELEASE"
    NODE_PROGRAM=$old_node start_site a 1 --data-format "$1"
    NODE_PROGRAM=$old_node start_site b 1 --data-format "$1"
    wait_ready a1 b1
    at a put apple 1
    at a put pear 2
}

@test "each site of a mirror in format 3 switches when it is upgraded" {
    local name
    old_sites 3
    RAFTKV_BIN=${old_node%/*} at a mirror start --to "$(site_urls b)" --wait "${E2E_WAIT_SECONDS}s"
    for name in a1 b1; do
        upgrade_node $name
        has_format $name 6
        at a put "after/$name" 1
        same_keys a b
    done
    at ab mirror switch
    at b put plum 3
    same_keys b a
}

@test "each shard in format 3 switches when it is upgraded" {
    local name
    old_sites 3
    RAFTKV_BIN=${old_node%/*} move b --start m
    for name in b1 a1; do
        upgrade_node $name
        has_format $name 6
        at a put "plum/$name" 1
        at b put "fig/$name" 1
    done
    at b shard move --start m --to "$(site_urls a)" --wait "${E2E_WAIT_SECONDS}s"
    http GET a1 /kv
    holds '[.items[].key] == ["apple", "fig/a1", "fig/b1", "pear", "plum/a1", "plum/b1"]'
}
