#!/usr/bin/env bats
# The commands of raftkv-ctl for shards, with clusters of one node.

load helper
load ctl_jobs
load mirror

two_clusters() {
    start_site a 1
    start_site b 1
    wait_ready a1 b1
    at a put apple 1
    at a put pear 2
}

move() { at a shard move --to "$(site_urls "$1")" --wait "${E2E_WAIT_SECONDS}s" "${@:2}"; }

# restore SITE FILE
restore() {
    prepare_node "${1}1"
    "$RAFTKV_BIN/raftkv-node" restore --data-dir "$(data_dir_of "${1}1")" "$2"
    start_node "${1}1" --cluster "${1}1=$(site_urls "$1")"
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
    restore c all/shard1.db
    restore d all/shard2.db
    run -4 at d shard adopt
    [[ $output == *"still answers"* ]]
    at cd shard adopt
    at c put pear 3
    [ "$(at d get apple)$(at d get pear)$(at a get pear)" = 132 ]
    cursor=$(curl -sf "$(site_urls c)/kv" | jq -r .next)
    curl -s "$(site_urls c)/kv?cursor=$cursor" | jq -e '[.items[].key] == ["pear"]'
}
