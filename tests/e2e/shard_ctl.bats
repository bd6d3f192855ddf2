#!/usr/bin/env bats
# Moves and backups of a sharded store with raftkv-ctl.
# shellcheck disable=SC2154 # set by the helpers

load helper
load backup
load ctl_jobs
load mirror
load shard

@test "shard move splits a store and merges it again, and the empty cluster can retire" {
    two_clusters
    run -2 move b --start m --end a
    run -2 move a --start m
    run -0 move b --start m
    [[ $output == *'moved the keys from "m" on to'* ]]
    run -0 move b --start m
    [[ $output == *"already belong"* ]]
    at b -o json shard list | jq -e '[.shards[].ranges[]] == [{start: "m"}, {start: "", end: "m"}]'
    at a status | grep -F "$(site_urls b)"
    at a doctor
    printf '{"key":"%s","value":"3"}\n' fig quince | at a load -
    [ "$(at b dump | field .key | xargs)" = "apple fig pear quince" ]
    run -1 at a shard cancel
    run -4 at b shard retire
    move a --start m
    at b shard retire --wait "${E2E_WAIT_SECONDS}s"
    [ "$(at a get pear)" = 2 ]
    run -4 move b --start m
}

@test "the last shard becomes an ordinary cluster, gets a standby, and can be split again" {
    local before
    two_clusters
    start_site c 1
    start_site d 1
    at a index create n --all --path '' --type number
    move b --start m
    before=$(at a put --ttl 1h quince 3)
    run -4 at a shard disable
    assert_output --partial 'another shard owns the keys from "m" on'
    move b --start ''
    run -4 at b shard disable
    assert_output --partial 'first run raftkv-ctl shard retire'
    at a shard retire --wait "${E2E_WAIT_SECONDS}s"
    wait_ready c1 d1
    run -4 at b mirror start --to "$(site_urls c)"
    assert_output --partial 'raftkv-ctl shard disable'
    await at b shard disable
    at b shard disable
    shard_is b '.revision == 0'
    run -9 at b watch --from "$before" apple
    at b backup one.db
    "$RAFTKV_BIN/raftkv-check" backup one.db
    at b mirror start --to "$(site_urls c)" --wait "${E2E_WAIT_SECONDS}s"
    same_keys b c
    at bc mirror switch
    [ "$(at c find n | wc -l)" = 3 ]
    [ "$(at c lease list | grep -c '^[0-9]')" = 1 ]
    at bc mirror switch
    at bc mirror stop
    at b shard move --start m --to "$(site_urls d)" --wait "${E2E_WAIT_SECONDS}s"
    [ "$(at b get quince)" = 3 ]
    at b doctor
    stop_node b1
    "$RAFTKV_BIN/raftkv-check" data "$(data_dir_of b1)"
}

@test "a follower relays shard disable, and a replaced shard or an old backup does not become a second owner" {
    local follower
    start_site a 3
    start_site b 1
    wait_ready a1 a2 a3 b1
    at a put pear 2
    move b --start m
    at b backup --shard b.db
    await shard_is a '.move.state == "idle"'
    kill_node b1
    at a shard adopt --start m --force
    follower=$(at a -o json status | jq -r 'first(.members[] | select(.state == "follower")).url')
    await eval "curl -sf $follower/shards | jq -e '.cluster as \$own | all(.ranges[]; .owner == \$own)'"
    "$RAFTKV_BIN/raftkv-ctl" --endpoints "$follower" shard disable
    restart_node b1
    await shard_is b .detached
    stop_node b1
    restore c b.db
    run -4 at c shard adopt --force
    assert_output --partial 'would have two owners'
}

@test "the target of a cancelled move drops its copy after its source has ceased to be a shard" {
    two_clusters
    hold_move
    kill_node b1
    at a shard cancel
    at a shard disable
    restart_node b1
    await shard_is b '.move.state == "idle"'
    run -4 at b doctor
    assert_output --partial 'raftkv-ctl shard retire'
    at b shard retire --wait "${E2E_WAIT_SECONDS}s"
}

@test "upgrade takes one shard at a time" {
    start_site a 1 --data-format 6
    start_site b 1
    wait_ready a1 b1
    move b --start m
    run -2 at ba upgrade
    assert_output --partial 'lead to different clusters'
    move a --start m
    at b shard retire --wait "${E2E_WAIT_SECONDS}s"
    pause_node b1
    run -4 at ba --timeout 1s upgrade
    assert_output --regexp "may belong to another shard.*$(url_of b1)"
    at a upgrade
    at a shard disable
}

@test "the backup of a sharded store has a file for each shard, and their copies form a store" {
    two_clusters
    move b --start m
    run -2 at a backup one.db
    [[ $output == *"the store is sharded"* ]]
    at b backup --shard one.db
    at b backup all/
    jq -e '[.shards[].ranges[]] == [{start: "", end: "m"}, {start: "m"}]' all/manifest.json
    run -2 at b backup all/
    install -D all/shard1.db taken/shard2.db
    run -2 at b backup taken/
    cmp all/shard1.db taken/shard2.db
    "$RAFTKV_BIN/raftkv-check" backup all
    mkdir mixed
    run -9 "$RAFTKV_BIN/raftkv-check" backup mixed
    [[ $output == *"has no manifest.json"* ]]
    cp all/manifest.json mixed
    cp all/shard2.db mixed/shard1.db
    run -9 "$RAFTKV_BIN/raftkv-check" backup mixed
    [[ $output == *"shard1.db is not the backup that"*"WRONG: mixed/shard2.db"* ]]
    restore c all/shard1.db
    restore d all/shard2.db
    run -4 at d shard adopt
    [[ $output == *"still answers"* ]]
    at d fault add crash point=before-persist step=shard-adopt
    run -5 at cd --timeout 500ms shard adopt
    [[ $output == *"form a new store"* ]]
    run -137 wait_exit d1
    revive d
    at cd shard adopt
    run -4 at c shard move --start c --to "$(site_urls b)"
    [[ $output == *"another store"* ]]
    at c put pear 3
    [ "$(at d get apple)$(at d get pear)$(at a get pear)" = 132 ]
    cursor=$(curl -sf "$(site_urls c)/kv" | field .next)
    curl -s "$(site_urls c)/kv?cursor=$cursor" | jq -e '[.items[].key] == ["pear"]'
}

@test "a wrong target is refused before the source becomes a shard, and a shard gets no standby" {
    two_clusters
    start_site c 1
    wait_ready c1
    at b put fresh 1
    run -4 move b --start m
    shard_is a '.revision == 0'
    move c --start m
    start_site d 1
    wait_ready d1
    run -4 at a mirror start --to "$(site_urls d)"
    mirror_is d '.role == "none"'
}

@test "no command takes a store whose map it cannot fetch for an unsharded one" {
    two_clusters
    move b --start m
    at b backup --shard b.db
    start_site c 1
    wait_ready c1
    for fault in silent:/shards 'replace:"ranges":"rang'; do
        between "$fault" a1
        # shellcheck disable=SC2154 # set by between
        export RAFTKV_ENDPOINTS=$via
        run ! raftkv-ctl --timeout 2s status
        assert_output --partial 'cannot tell whether the store is sharded'
        run -4 raftkv-ctl --timeout 2s doctor
        assert_output --partial 'cannot tell whether the store is sharded'
        run ! raftkv-ctl --timeout 2s backup all/
        assert_output --partial 'cannot tell whether the store is sharded'
        run ! raftkv-ctl --timeout 2s mirror start --to "$(site_urls c)"
        assert_output --partial 'cannot tell whether the store is sharded'
        mirror_is c '.role == "none"'
        run ! raftkv-ctl --timeout 2s revert pear --from-backup b.db
        assert_output --partial 'cannot tell whether the backup is of this store'
    done
}

@test "backup --keep keeps the newest backups of a sharded store" {
    two_clusters
    move b --start m
    for _ in 1 2 3; do at a backup --keep 2 kept; done
    rm kept/*-3/shard2.db
    run -0 at b backup --keep 2 kept
    [[ $output == *"lacks the file of a shard"* ]]
    [ "$(printf '%s\n' kept/*/manifest.json | sed 's/.*Z-//' | xargs)" = "2/manifest.json 3/manifest.json 4/manifest.json" ]
    ln -sf "$PWD"/kept/*-2/shard2.db kept/*-4/shard2.db
    run -0 at b backup --keep 2 kept
    [[ $output == *"is a symbolic link"* ]]
    "$RAFTKV_BIN/raftkv-check" backup kept/*-2
}

@test "a move ends on a slow link although a large value is written after the copy" {
    local port
    prepare_node a1
    free_port port
    in_background link /usr/bin/python3 "$REPO/tests/e2e/balancer.py" slow:400000 "$port" "$(port_of a1)"
    await grep -qs ready link
    start_node a1 --advertise "http://127.0.0.1:$port" --cluster "a1=http://127.0.0.1:$port"
    start_site b 1
    wait_ready a1 b1
    move b --start x
    hold_move
    head -c 1000000 /dev/zero | curl -sf -X PUT "$(url_of a1)/kv/pear" --data-binary @-
    move b --start m --force
    [ "$(curl -sf "$(url_of b1)/kv/pear" | jq '.value // (.value_base64 | @base64d) | length')" = 1000000 ]
}

@test "disable does not take the word of a node without a leader that it is no shard" {
    start_cluster 2
    run -0 ctl shard disable --yes
    assert_output --partial 'is not a shard'
    stop_node node1
    stop_node node2
    restart_node node1
    await ask node1 /shards
    run -4 raftkv-ctl --endpoints "$(url_of node1)" --timeout 2s shard disable --yes
    assert_output --partial 'may still be a shard'
}

# bats test_tags=full
@test "disable can be repeated at a follower that has not applied it" {
    start_site a 3 --enable-faults
    start_site b 1
    wait_ready a1 a2 a3 b1
    at a leader transfer a1
    move b --start m
    move a --start m
    at b shard retire --wait "${E2E_WAIT_SECONDS}s"
    ask a3 '/shards?consistency=linearizable' | jq -e '.revision > 0'
    raftkv-ctl --endpoints "$(url_of a3)" fault add disk-stall
    raftkv-ctl --endpoints "$(url_of a1)" shard disable --yes
    ask a3 /shards | jq -e '.revision > 0'
    run -0 raftkv-ctl --endpoints "$(url_of a3)" shard disable --yes
    assert_output --partial 'is not a shard'
}

has_pending_read() { ask "$1" /metrics | grep '^raftkv_pending_reads [1-9]'; }

@test "commands do not take the word of a follower that has not applied the first move" {
    local code=0
    start_site a 3 --enable-faults
    start_site b 1
    wait_ready a1 a2 a3 b1
    at a leader transfer a1
    raftkv-ctl --endpoints "$(url_of a3)" fault add disk-stall
    raftkv-ctl --endpoints "$(url_of a1)" shard move --start m --to "$(url_of b1)" --wait "${E2E_WAIT_SECONDS}s"
    assert_equal "$(ask a3 /shards | field .revision)" 0
    # The other shard returns while the command waits, and must not answer in the follower's place.
    stop_node b1
    in_background disabled raftkv-ctl --endpoints "$(url_of a3),$(url_of b1)" --timeout 3s shard disable --yes
    await has_pending_read a3
    restart_node b1
    wait "$job" || code=$?
    assert_equal "$code" 4
    grep 'may still be a shard' disabled
    run -4 raftkv-ctl --endpoints "$(url_of a3)" --timeout 1s archive withdraw 0123456789abcdef
    assert_output --partial 'cannot tell whether the store is sharded'
    run -4 raftkv-ctl --endpoints "$(url_of a3)" --timeout 1s backup set/
    assert_output --partial 'cannot tell whether the store is sharded'
    start_site c 1
    wait_ready c1
    run -4 raftkv-ctl --endpoints "$(url_of a3)" --timeout 1s mirror start --to "$(url_of c1)" --yes
    assert_output --partial 'cannot tell whether the store is sharded'
    assert_equal "$(ask c1 /mirror | field .role)" none
    ask a2 '/shards?consistency=linearizable' | jq -e '.revision > 0'
}

# Its position means nothing at the source, where the client would miss the first writes.
@test "a watch counts as compacted when its empty cluster becomes a shard" {
    two_clusters
    in_background watched curl -sN -H 'Accept: application/x-ndjson' "$(url_of b1)/watch?from=0"
    await grep -qs '"next"' watched
    move b --start m
    wait "$job"
    jq -es '.[-1].error.code == "compacted"' watched
}

@test "backup --keep spares the sets with a shard that an older copy has replaced" {
    two_clusters
    move b --start m
    at b backup --shard old.db
    at a put plum 1
    at a backup --keep 1 kept
    ls kept >before
    kill_node b1
    restore c old.db
    at ac shard adopt --ignore-silent
    at a backup --keep 1 kept
    at a backup --keep 1 kept
    assert_equal "$(find kept -name manifest.json | wc -l)" 2
    [ -e "kept/$(<before)/shard2.db" ]
}
