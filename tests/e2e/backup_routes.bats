# Backups through tunnels and load balancers: every member is reached, and each counts once.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154,SC2317
load helper
load api
load cluster
load backup

# Puts a proxy in front of PORT that replaces the members' URLs with one where nothing listens.
tunnel_to() { # PORT
    local closed
    free_port closed
    start_proxy between.py "replace:(\"url\".\"http.//127.0.0.1.)[0-9]+:\\g<1>$closed" "$1"
}

balancer() { start_proxy balancer.py "$1" "$(port_of node1)" "$(port_of node2)" "$(port_of node3)"; } # HOW

@test "backup: a majority confirms it through one tunnelled port, or through a balancer alone" {
    start_cluster 3
    three_pieces
    tunnel_to "$(port_of node2)"
    run -0 backup_from "$via" tunnel.db
    assert_output --regexp '3 keys .* from node2, the same on [23] of 3'
    balancer in-turn
    tunnel_to "${via##*:}"
    run -0 backup_from "$via" balanced.db
    assert_equal "$(rows balanced.db)" "$(rows tunnel.db)"
    kill_node "$(followers | head -n 1)"
    run -0 backup_from "$via" balanced.db
    assert_output --partial 'the same on 2 of 3'
    tunnel_to "$(port_of "$(leader)")"
    kill_node "$(followers | head -n 1)"
    run -4 backup_from "$via" none.db
    assert_output --regexp '1 of 3 voting members answers.*cannot reach the member'
}

@test "backup: a balancer may have standby nodes in its pool" {
    local standby
    start_cluster 3
    three_pieces
    start_node spare --waiting
    standby=$(port_of spare)
    start_proxy balancer.py in-turn "$(port_of node1)" "$standby" "$(port_of node2)" "$standby" "$(port_of node3)" "$standby"
    tunnel_to "${via##*:}"
    for _ in 1 2 3; do
        run -0 backup_from "$via" b.db
        assert_output --regexp '^b.db: 3 keys .* the same on [23] of 3 members$'
    done
}

@test "backup: a learner without a state is neither asked first nor blamed" {
    one_node
    start_node node2 --waiting
    between "hold:/raft/message:$BATS_TEST_TMPDIR/never" node2
    ctl member add --learner --wait 0s node2 "$via"
    is_listed() { ctl member list | grep -q node2; }
    wait_until "$E2E_WAIT_SECONDS" is_listed
    run -0 backup_from "$(url_of node2),$(url_of node1)" b.db
    assert_output --regexp '^b.db: 20 keys .* from node1'
    between 'replace:("bytes".)[0-9]+:\g<1>5' node1
    run ! backup_from "$via,$(url_of node2)" none.db
    assert_output --partial "$via"
    refute_output --partial node2
}

# bats test_tags=full
@test "backup: through a tunnel to a damaged member, it comes from another, which may run the last release" {
    build_release "$LAST_RELEASE"
    NODE_PROGRAM=$old_node start_cluster 3 --data-format 2
    three_pieces
    tunnel_to "$(port_of node1)"
    ctl backup direct.db
    stop_node node1
    "$RAFTKV_TEST_TOOLS/kv-sql" "$(data_dir_of node1)/kv.1.db" "UPDATE kv SET value=x'58'"
    sed -zi -e "1s|.*|$RAFTKV_BIN/raftkv-node|" -e '/^--data-format$/,+1d' "$(node_dir node1)/command"
    restart_node node1
    wait_ready
    run -0 backup_from "$via" b.db
    assert_output --regexp 'sent by node1 .* is invalid: .*from node[23]'
    assert_equal "$(rows b.db | cut -d"|" -f1-4)" "$(rows direct.db)" # the cluster has switched to format 6
}

@test "backup and check replicas: a member that takes another's place behind a balancer counts once" {
    local held
    start_cluster 3
    put_many node1 k 1 20
    balancer after:digest_at
    run -10 check replicas --timeout 1s --endpoints "$via,$(url_of node2)"
    assert_output --partial 'it led to node1 first, but now another node answers there (node2)'

    balancer after:digest_at
    start_proxy between.py "hold:digest_at:$BATS_TEST_TMPDIR/go" "${via##*:}"
    backup_from "$via" --timeout 30s b.db >../said 2>&1 3>&- &
    held=$!
    wait_until "$E2E_WAIT_SECONDS" grep -q asked "$heard"
    kill_node node1
    touch "$BATS_TEST_TMPDIR/go"
    wait "$held" || fail_with "$(<../said)"
    grep -E 'from node[23], the same on 2 of 3' ../said
}

@test "relay: /members/{id}/node and /backup are answered by that member" {
    local name
    start_cluster 3
    for name in node1 node2; do
        http GET node1 "/members/$name/node"
        replied 200
        assert_equal "$(jq -c '[.name, .id]' <<<"$http_body")" "$(ask "$name" /node | jq -c '[.name, .id]')"
        http GET node1 "/members/$name/backup?index=0"
        refused 400 bad_request
        http GET node1 "/members/$name/backup?index=1000"
        holds '.state == "waiting"'
        http GET "$name" '/backup?index=1001'
        refused 429 overloaded
        http DELETE node1 "/members/$name/backup?index=1000"
        http GET "$name" '/backup?index=1001'
        replied 200
    done
    http GET node1 /members/nobody/node
    refused 404 not_found
    pause_node node3
    http GET node1 /members/node3/node
    refused 504 timeout
    kill_node node3
    http GET node1 /members/node3/node
    refused 503 no_leader
}

@test "doctor: through a balancer, it names the dead member and no other" {
    local dead
    start_cluster 3
    dead=$(followers | head -n 1)
    balancer in-turn
    kill_node "$dead"
    for _ in 1 2 3; do
        run -4 ctl --endpoints "$via" doctor
        assert_line --index 0 --regexp "^$dead: Failed to connect"
        refute_output --regexp 'not a member|status 502'
        curl -s "$via/livez" # the next run begins at another node
    done
}

@test "doctor: through one tunnelled port, it reaches every member" {
    local lead
    start_cluster 3
    lead=$(leader)
    tunnel_to "$(port_of "$lead")"
    wait_until "$E2E_WAIT_SECONDS" ctl --endpoints "$via" doctor
    tunnel_to "$(port_of "$(followers | head -n 1)")"
    run -4 ctl --endpoints "$via" doctor
    assert_line --index 0 --partial "$lead: is the leader, but can be reached only through another member"
    assert_equal "${#lines[@]}" 2
}
