#!/usr/bin/env bats
# The commands of raftkv-ctl for shards, with clusters of one node.

load helper
load ctl_jobs
load mirror

two_clusters() {
    start_site a 1
    start_site b 1 --enable-faults
    wait_ready a1 b1
    at a put apple 1
    at a put pear 2
}

move() { at a shard move --to "$(site_urls "$1")" --wait "${E2E_WAIT_SECONDS}s" "${@:2}"; }

# restore SITE FILE
restore() {
    prepare_node "${1}1"
    "$RAFTKV_BIN/raftkv-node" restore --data-dir "$(data_dir_of "${1}1")" "$2" | grep 'shard adopt'
    revive "$1"
}

revive() {
    start_node "${1}1" --enable-faults --cluster "${1}1=$(site_urls "$1")"
    await at "$1" leader
}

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
    [ "$(at b dump | jq -r .key | xargs)" = "apple fig pear quince" ]
    run -1 at a shard cancel
    run -4 at b shard retire
    move a --start m
    at b shard retire --wait "${E2E_WAIT_SECONDS}s"
    [ "$(at a get pear)" = 2 ]
    run -4 move b --start m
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
    cursor=$(curl -sf "$(site_urls c)/kv" | jq -r .next)
    curl -s "$(site_urls c)/kv?cursor=$cursor" | jq -e '[.items[].key] == ["pear"]'
}

shard_is() { curl -sf "$(url_of "${1}1")/shards" | jq -e "$2" >/dev/null; }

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
    at d shard adopt --force
    run ! at d --timeout 500ms index create early --all --path /m
    at d fault clear
    at d shard adopt --start m --force
    at d index create newest --all --path /m
    [ "$(at b -o json index list | jq -r '.indexes[].name' | sort | xargs)" = "newer newest" ]
    [ "$(at b dump | jq -r .key | xargs)" = "apple pear" ]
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

@test "a target keeps its copy if the source is lost after a third shard has heard of the move" {
    two_clusters
    start_site c 1
    wait_ready c1
    move c --start x
    at a backup --shard a.db
    at a put pear 3
    at b fault add crash point=before-persist step=shard-open
    run -5 move b --start m --wait 0s
    run -137 wait_exit b1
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
    at b fault add crash point=before-persist step=shard-open
    run -5 move b --start m --wait 0s
    run -137 wait_exit b1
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
    await shard_is b '.move.state == "idle"'
    at b fault add crash point=before-persist step=shard-open
    run -5 move b --start m --wait 0s
    run -137 wait_exit b1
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

# Leaves b with a whole copy of the keys from "m" up to "x", in a move that waits for --force.
hold_move() {
    await shard_is a '.move.state != "given" and .move.state != "purging"'
    curl -sf "$(url_of b1)/shards" |
        jq --arg url "$(url_of b1)" '{role: "source", partner: .cluster, urls: [$url], start: "m", "end": "x"}' |
        curl -sf "$(url_of a1)/moves" --json @-
    curl -sf "$(url_of a1)/batch" --json '{"ops":[{"op":"delete","key":"fig"},{"op":"delete","key":"plum"}]}'
    run -4 move b --start m
    [[ $output == *"the copy is ready"* ]]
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
    at b fault add crash point=before-persist step=shard-open
    run -5 move b --start m --wait 0s
    run -137 wait_exit b1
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
    [[ $output == *"backup --shard"* ]]
    at b backup --shard b.db
    restore d b.db
    at ad shard adopt
    [ "$(at a get pear)" = 2 ]
}
