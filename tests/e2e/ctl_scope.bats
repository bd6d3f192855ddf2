#!/usr/bin/env bats
# Which clusters the endpoints of a command may lead to, and where a fence applies.
# shellcheck disable=SC2086,SC2154 # commands are split into words; set by the helpers

load helper
load ctl_jobs
load former
load mirror
load shard

# bats test_tags=quick
@test "administrative and destructive commands refuse the endpoints of unrelated clusters" {
    local command site
    two_clusters
    start_site c 1
    wait_ready c1
    at b put apple 1
    mkdir "$BATS_TEST_TMPDIR/archive"
    for command in 'delete --all' 'delete --prefix a' 'load /dev/null' 'revert --all --to 1' 'undo 2' 'lease revoke 4' dump status top \
        'index create i --prefix a --path /x' 'leader prefer --force z' leader 'member list' 'member remove a1' upgrade \
        'user add u' 'role add r' 'auth enable' 'token list' "backup $BATS_TEST_TMPDIR/b.db" 'archive withdraw 0123456789abcdef' \
        'mirror stop' 'mirror promote' 'shard list' 'shard cancel' 'shard retire' 'shard disable' \
        "archive base --archive $BATS_TEST_TMPDIR/archive" "shard move --start m --to $(site_urls c)"; do
        run -2 at ab --yes $command
        assert_output --regexp "different clusters: $(url_of a1) is in [0-9a-f]{32}, and $(url_of b1) in"
    done
    for command in 'mirror start' 'shard move --start m'; do
        run -2 at a --yes $command --to "$(site_urls b c)"
        assert_output --partial 'different clusters'
    done
    for site in a b; do
        assert_equal "$(at $site get apple)" 1
    done
}

@test "a command for one key contacts only the first endpoint, and a silent one does not stop the others" {
    start_site a 1
    wait_ready a1
    scripted_server reply 200 ok
    raftkv-ctl --endpoints "$(site_urls a),$scripted_url" put k v
    raftkv-ctl --endpoints "$(site_urls a),$scripted_url" delete k
    run -0 curl -s "$scripted_url" # its only reply is still unused
    assert_output ok
    free_port port
    run -0 raftkv-ctl --endpoints "$(site_urls a),127.0.0.1:$port" leader prefer --force z
}

# bats test_tags=quick
@test "a destructive command does not go to a second cluster because the first one is down" {
    two_clusters
    at b put apple 1
    stop_node a1
    run -4 at ab --yes delete --all
    assert_output --regexp "a silent endpoint may belong to another cluster.*$(url_of a1)"
    run -4 at ab leader prefer --force z
    at ab status
    assert_equal "$(at ab get apple)" 1
}

@test "with two of three members as endpoints, a range delete fails over under an alias" {
    start_site a 3
    wait_ready a{1,2,3}
    free_port port
    at a doctor --wait "${E2E_WAIT_SECONDS}s"
    for name in a{1,2,3}; do # no member is down, so the address is none of theirs
        run -4 raftkv-ctl --endpoints "127.0.0.1:$port,$(url_of $name)" --yes delete --all
    done
    stop_node a1
    wait_until "$E2E_WAIT_SECONDS" raftkv-ctl --endpoints "localhost:$(port_of a1),$(url_of a2)" --yes delete --prefix p
}

@test "with both sites of a mirror, commands for keys find the primary, and those for one cluster are refused" {
    start_mirror
    at ba put k v
    at ba index create i --prefix k --path /x
    run -0 at ba --yes delete --all
    assert_line 1
    run -2 at ab --yes member remove a1
    assert_output --partial 'this concerns a single site or shard'
    run -2 at ab leader prefer --force z

    stop_node a1
    run -4 at ab leader prefer --force z
    assert_output --regexp "a silent endpoint may belong to the mirror's other site.*$(url_of a1)"
    run -0 at b leader prefer --force z
}

@test "the shards of one store are related, also after one has retired" {
    two_clusters
    move b --start m
    run -0 at ba --yes delete --prefix p
    assert_line 1
    run -2 at ba leader prefer --force z
    assert_output --partial 'this concerns a single site or shard'
    move a --start m
    at b shard retire --wait "${E2E_WAIT_SECONDS}s"
    at ba shard list
    run -0 at ba --yes delete --all
    assert_line 1
}

# Sets $via to a URL at which between.py stands before the node.
treat() { # NODE HOW
    local port
    free_port port
    disguise "$port" "$2" "$port" "$(port_of "$1")"
    via=http://127.0.0.1:$port
}

@test "shards are related although the first one does not give its map" {
    two_clusters
    move b --start m
    treat a1 silent:/shards
    raftkv-ctl --endpoints "$via,$(url_of b1)" user list
}

@test "shards are related if a third one's map names both" {
    local first
    two_clusters
    start_site c 1
    wait_ready c1
    move b --start m
    move c --start c --end m
    treat b1 replace:'"revision":"nothing!"'
    first=$via
    treat c1 replace:'"revision":"nothing!"'
    raftkv-ctl --endpoints "$first,$via,$(url_of a1)" user list
}

@test "a missing map is requested again before a refusal, which an unrelated cluster still gets" {
    local second command
    two_clusters
    start_site c 1
    wait_ready c1
    move b --start m
    treat b1 replace:'"revision":"nothing!"'
    second=$via
    treat a1 "hold:/shards:$BATS_TEST_TMPDIR/go"
    raftkv-ctl --endpoints "$via,$second" --timeout "${E2E_WAIT_SECONDS}s" user list 3>&- 4>&- &
    command=$!
    asked_twice() { (($(grep -c asked "$BATS_TEST_TMPDIR/disguise.${via##*:}") == 2)); }
    wait_until "$E2E_WAIT_SECONDS" asked_twice
    touch "$BATS_TEST_TMPDIR/go"
    wait $command
    treat a1 silent:/shards
    run -2 raftkv-ctl --endpoints "$via,$(url_of c1)" --timeout 1s user list
    assert_output --partial 'different clusters'
}

@test "doctor judges each site that the endpoints lead to" {
    start_site a 3
    start_site b 3
    wait_ready a{1,2,3} b{1,2,3}
    at a mirror start --to "$(site_urls b)" --wait "${E2E_WAIT_SECONDS}s"
    at ab doctor --wait "${E2E_WAIT_SECONDS}s"
    stop_node b3
    run -4 at ab doctor --wait 0s
    run -4 raftkv-ctl --endpoints "$(site_urls a),$(url_of b1)" doctor --wait 0s
    assert_line --regexp '^b3: '
    run -4 raftkv-ctl --endpoints "$(site_urls a),$(url_of b1)" doctor
    stop_node --now b1
    stop_node --now b2
    run -4 at ab doctor --wait 0s
    run -4 at ab leader prefer --force z
    at a doctor --wait "${E2E_WAIT_SECONDS}s"
    run -4 raftkv-ctl --endpoints "$(url_of b3),$(site_urls a)" leader prefer --force z
    free_port port
    raftkv-ctl --endpoints "127.0.0.1:$port,$(site_urls a)" leader prefer --force z # like a member that was removed
}

# bats test_tags=quick
@test "a change that cannot carry a fence refuses --if, and checks RAFTKV_IF first" {
    local command
    start_site a 1
    wait_ready a1
    at a index create i --prefix k --path /x
    for command in 'index drop i' 'member remove a1' 'leader transfer' upgrade 'user add u' 'auth enable' 'mirror stop' \
        'shard retire' 'fault clear' 'archive withdraw 0123456789abcdef'; do
        run -2 at a --yes --if lock=5 $command
        assert_output --partial '--if applies only to writes of keys and leases'
        RAFTKV_IF=lock=5 run -3 at a --yes $command
        assert_output --partial 'the fence on "lock" in RAFTKV_IF does not hold'
    done
    run -2 at a --if lock=5 backup "$BATS_TEST_TMPDIR/b.db"
    RAFTKV_IF=lock=5 at a --if lock=5 index show i
    at a lock lock -- raftkv-ctl --yes index drop i
    run -1 at a index show i
}
