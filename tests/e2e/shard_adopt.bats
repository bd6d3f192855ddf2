#!/usr/bin/env bats
# Recovery from the loss of a shard with raftkv-ctl shard adopt.

load helper
load ctl_jobs
load mirror
load shard

@test "the source takes a range back from a target that is lost, and doctor blames only that" {
    two_clusters
    at b fault add crash point=before-persist step=shard-open
    run -5 move b --start m --wait 0s
    await shard_is a '.move.state == "given"'
    run -137 wait_exit b1
    run -4 at a doctor
    [[ $output == "shards: "* ]]
    run -4 at a shard cancel
    run -4 at a shard adopt --start m
    [[ $output == *"as it has them"* ]]
    at a shard adopt --start m --force
    [ "$(at a get pear)" = 2 ]
    at a doctor
}

@test "a restored shard takes a range that its backup lacks, and the latest catalog" {
    two_clusters
    move b --start m
    at a backup --shard a.db
    at a index create newer --all --path /n
    move a --start m --end n
    run -4 at b shard adopt --start '' --force
    kill_node a1
    restore d a.db
    curl -s "$(url_of d1)/health" | jq -e '.status == "degraded" and (.writable | not)'
    run -22 curl -sf "$(url_of d1)/readyz?primary"
    run -4 at d -o json doctor
    jq -e '.findings | length == 1' <<<"$output"
    run -4 at d shard adopt
    at d fault add isolate
    run -5 at d --timeout 3s shard adopt --force
    [[ $output == *"the adoption is recorded"* ]]
    run ! at d --timeout 500ms index create early --all --path /m
    at d fault clear
    at d shard adopt --start m --force
    at d index create newest --all --path /m
    [ "$(at b -o json index list | jq -r '.indexes[].name' | sort | xargs)" = "newer newest" ]
    [ "$(at b dump | field .key | xargs)" = "apple pear" ]
}

@test "a target keeps its copy if the source is lost after a third shard has heard of the move" {
    two_clusters
    start_site c 1
    wait_ready c1
    move c --start x
    at a backup --shard a.db
    at a put pear 3
    crash_target
    await shard_is c '[.ranges[].start] == ["", "m", "x"]'
    kill_node a1
    run ! at c shard adopt --start '' --force
    [[ $output == *"--ignore-silent"* ]]
    revive b
    run -4 at c shard adopt --start '' --force
    [[ $output == *"has a copy"* ]]
    restore d a.db
    run -4 at d shard adopt
    [[ $output == *"newer than the backup"* ]]
    at b shard adopt --start m --force
    at d shard adopt
    [ "$(at c get apple)$(at c get pear)" = 13 ]
    kill_node b1
    kill_node d1
    at c shard adopt --start m --force --ignore-silent
    at c put pear 4
}

@test "the old backup of a lost target does not replace the keys that its source still has" {
    two_clusters
    move b --start m
    at b backup --shard b.db
    move a --start m --end x
    at a put pear 3
    crash_target
    restore d b.db
    run -4 at d shard adopt
    at a shard adopt --start m --force
    at d shard adopt
    [ "$(at d get pear)" = 3 ]
}

@test "an adoption asks a source that has given away its last range" {
    two_clusters
    start_site c 1
    wait_ready c1
    move b --start m
    at b backup --shard b.db
    move c --start m --end x
    at a put pear 3
    crash_target
    await shard_is a '(.ranges | length) == 3 and .ranges[1].owner == .ranges[2].owner'
    run -4 at a shard adopt --start m --force
    [[ $output == *"$(site_urls c) has a copy"* ]]
    restore d b.db
    kill_node c1
    run ! at d shard adopt
    [[ $output == *"$(site_urls c) does not answer"* ]]
    revive c
    run -4 at d shard adopt
    [[ $output == *"newer than the backup;"* ]]
    at c shard adopt --start m --force
    at d shard adopt
    [ "$(at a get pear)" = 3 ]
}

@test "the copy of a cancelled move does not replace a later backup" {
    two_clusters
    move b --start x
    hold_move
    kill_node b1
    at a shard cancel
    at a put pear 3
    at a backup --shard a.db
    kill_node a1
    revive b
    restore d a.db
    at d shard adopt
    at b shard cancel
    [ "$(at b get pear)" = 3 ]
}

@test "a restored shard does not take the range of a cluster that its backup does not know" {
    two_clusters
    start_site c 1
    wait_ready c1
    move b --start m
    at a backup --shard a.db
    move c --start m
    move c --start f
    at c put fig 3
    kill_node a1
    kill_node b1
    restore d a.db
    run -4 at d shard adopt --ignore-silent
    [[ $output == *"no shard that serves has answered"* ]]
    at cd shard adopt
    [ "$(at c get apple)$(at d get fig)" = 13 ]
}

@test "a backup from the middle of a move forms a store beside its original" {
    two_clusters
    hold_move
    at a backup all/
    restore d all/shard1.db
    at d shard adopt
    at d put pear 3
    move b --start m --force
    [ "$(at a get pear)$(at d get pear)" = 23 ]
}

@test "--force does not prefer a backup that lacks the range to the only copy" {
    two_clusters
    crash_target
    at a backup --shard a.db
    kill_node a1
    revive b
    restore d a.db
    run -4 at bd shard adopt --force
    [[ $output == *"the only copy"* ]]
    at b shard adopt --start m --force
    at bd shard adopt
    [ "$(at b get apple)$(at d get pear)" = 12 ]
}

@test "doctor says how a detached shard recovers the ranges that were not taken over" {
    two_clusters
    move b --start m
    kill_node b1
    at a shard adopt --start x --force
    revive b
    await shard_is b .detached
    run -4 at a doctor
    [[ $output == *'no shard claims the keys from "m" and below "x"'*"backup --shard"* ]]
    run -8 at b backup --shard b.db
    at b backup --shard --without-majority b.db
    restore d b.db
    at ad shard adopt
    [ "$(at a get pear)" = 2 ]
}

@test "--force does not prefer a backup that has only the beginning of a moving range" {
    two_clusters
    move b --start m --end n
    at b backup --shard b.db
    move a --start m --end n
    crash_target
    restore d b.db
    run -4 at ad shard adopt --force
    [[ $output == *"the only copy"* ]]
    at a shard adopt --start m --force
    [ "$(at a get pear)" = 2 ]
}

@test "an adoption fails while an endpoint of an unknown cluster does not answer" {
    two_clusters
    start_site c 1
    wait_ready c1
    move b --start x
    at a backup --shard a.db
    await shard_is a '.move.state == "idle"'
    kill_node b1
    move c --start m
    at c put pear 3
    kill_node a1
    kill_node c1
    revive b
    restore d a.db
    run -4 at dbc shard adopt --force --ignore-silent
    [[ $output == *"the endpoint $(site_urls c) "* ]]
    run -4 at bc shard adopt --start '' --force
    revive c
    at abcd shard adopt
    [ "$(at d get pear)" = 3 ]
}

# Leaves d, which replaces a, waiting for a catalog that only the lost b had.
lose_catalog() {
    two_clusters
    move b --start m
    at a backup all/
    at a index create newer --all --path /n
    kill_node a1
    restore d all/shard1.db
    at d fault add isolate
    run -5 at d --timeout 3s shard adopt
    kill_node b1
    at d fault clear
    run -22 curl -sf "$(url_of d1)/kv/apple"
}

@test "a shard stops waiting for a lost catalog when it takes over the lost range" {
    lose_catalog
    run -4 at d doctor
    [[ $output == *"the latest users"* && $output != *"a majority"* ]]
    run -0 at d shard adopt --start m --force
    [[ $output == *"repeat the revocations"* ]]
    [ "$(at d get apple)" = 1 ]
}

@test "a shard that waits for a lost catalog can be backed up and restored" {
    lose_catalog
    restore e all/shard2.db
    at de shard adopt
    curl -s "$(url_of e1)/kv/apple?timeout=2s" | grep 'the latest users'
    run -5 at d shard adopt
    [[ $output == *"no shard that has them answers"* ]]
    at d backup --shard --without-majority d.db
    "$RAFTKV_BIN/raftkv-check" backup d.db
    kill_node d1
    restore c d.db
    at ce shard adopt
    [ "$(at e get apple)$(at c get pear)" = 12 ]
}
