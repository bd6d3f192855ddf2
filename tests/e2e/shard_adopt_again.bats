#!/usr/bin/env bats
# Adoptions that follow others, or that meet a store which has changed. See also shard_recovery.bats.
# shellcheck disable=SC2154 # set by the helpers

load helper
load ctl_jobs
load mirror
load shard

version_of_put() { curl -sf -X PUT -d 1 "$(url_of "${1}1")/kv/$2" | field .version; }

# Makes b the owner of the keys from "m" on, and b.db its backup.
backed_up() {
    two_clusters
    move b --start m
    at b backup --shard b.db
}

@test "a backup replaces a later owner only if that is declared lost" {
    local version
    backed_up
    restore c b.db
    restore d b.db
    kill_node b1
    at ac shard adopt
    version=$(version_of_put a pear)
    run -4 at ad shard adopt --ignore-silent
    assert_output --partial 'other shards now own'
    kill_node c1
    run -4 at ad shard adopt --force
    assert_output --partial 'give --ignore-silent'
    at ad shard adopt --ignore-silent
    [ "$(at a get pear)" = 2 ]
    [ "$(version_of_put a pear)" -gt "$version" ]
}

@test "an old backup leaves the range of another lost shard to that shard's own backup" {
    backed_up
    start_site c 1
    wait_ready c1
    move c --start p
    at a put pear 3
    at c backup --shard c.db
    await shard_is a '.ranges | length == 3'
    kill_node b1
    kill_node c1
    restore d b.db
    run -0 at ad shard adopt --ignore-silent
    assert_output --partial 'the keys from "p" on stay with'
    kill_node d1
    restore e b.db
    run -4 at ae shard adopt --ignore-silent
    assert_output --partial 'would replace several shards'
    restore f c.db
    at aef shard adopt --ignore-silent
    [ "$(at a get pear)" = 3 ]
}

@test "a range is recovered from the backup of its former owner, which keeps serving" {
    backed_up
    start_site c 1
    wait_ready c1
    move c --start p
    await shard_is b '.move.state == "idle"'
    at a put melon 3
    kill_node c1
    restore d b.db
    run -4 at ad shard adopt --ignore-silent
    assert_output --partial 'only the ranges of lost shards'
    at ad shard adopt --ignore-silent --force
    [ "$(at a get melon)$(at a get pear)" = 32 ]
}

@test "a backup from another store needs --force, and must not have later users" {
    backed_up
    at a backup --shard a.db
    restore c a.db
    restore d b.db
    at cd shard adopt
    kill_node d1
    at a role add later
    at b backup --shard later.db
    restore e later.db
    run -2 at ce shard adopt --ignore-silent
    run -4 at ce shard adopt --ignore-silent --force
    assert_output --partial 'its later users'
}

@test "versions that are ahead of the clock need --above-version" {
    backed_up
    kill_node b1
    restore c b.db
    run -2 at a shard list --above-version 1
    at ac shard adopt --above-version 99000000000000
    [ "$(version_of_put a pear)" -gt 99000000000000 ]
    kill_node c1
    run -4 at a shard adopt --start m --force
    assert_output --partial 'set --above-version'
    run -4 at a shard adopt --start m --force --above-version 99000000000000
    at a shard adopt --start m --force --above-version 99000001000000
    [ "$(version_of_put a pear)" -gt 99000001000000 ]
    run -4 at a shard adopt --start m --force --above-version 99000002000000
    assert_output --partial 'not above --above-version'
}

@test "an unfinished adoption survives a restart, is shown, and keeps rivals out" {
    backed_up
    kill_node b1
    restore c b.db
    restore d b.db
    at c fault add crash point=before-persist step=shard-adopt
    run -5 at ac shard adopt
    run -137 wait_exit c1
    revive c
    run -4 at a doctor
    assert_output --partial "no shard claims the keys from \"m\" on: the shard at $(site_urls c) was restored"
    run -4 at ad shard adopt --ignore-silent --force
    run -4 at a shard adopt --start m --force
    at c fault add crash point=after-persist step=shard-adopt
    run -5 at ac shard adopt
    run -137 wait_exit c1
    revive c
    await shard_is c '.adoption == "begun"'
    stop_node c1
    revive c
    at a shard list | grep "note: the adoption at $(site_urls c) is unfinished"
    at a -o json shard list | jq -e '[.shards[].adopting] == [null, true]'
    run -4 at a doctor
    assert_output --partial 'is unfinished'
    at c shard adopt
    at a doctor
    run -4 at c shard adopt
}

@test "a shard whose catalog merely lags is not taken for an adopted one" {
    two_clusters
    move b --start m
    at b fault add isolate
    run ! at a --timeout 500ms role add later
    run -4 at b shard adopt
    assert_output --partial 'no endpoint leads to a restored shard'
}

@test "every member refuses a step that was decided from an outdated map" {
    local node revision
    start_site a 1
    start_site b 2
    wait_ready a1 b1 b2
    move b --start m
    move a --start m
    for node in b1 b2; do
        await sh -c "curl -sf $(url_of $node)/shards | jq -e '.move | .role == \"source\" and .state == \"idle\"'"
        revision=$(ask $node /shards | field .revision)
        post $node "/shards/retire?if_revision=$((revision - 1))" '{}'
        [[ $http_status == 409 && $(http_header RaftKV-Cause) == map_outdated ]]
    done
    post b1 '/shards/retire?if_revision=0' '{}'
    [ "$http_status" = 400 ]
    post b1 '/shards/adopt?stage=middle' "$(ask b1 /shards)"
    [ "$http_status" = 400 ]
    [ "$(wait_leader b1 b2)" = b1 ] || node=b1
    post "$node" "/shards/retire?if_revision=$revision" '{}'
    jq -e '.detached and has("adoption")' <<<"$http_body"
}
