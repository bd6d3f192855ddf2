# A store whose shards have one node each, on top of helper.bash, ctl_jobs.bash and mirror.bash (load all four).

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

shard_is() { curl -sf "$(url_of "${1}1")/shards" | jq -e "$2" >/dev/null; }

# Leaves b with a whole copy of the keys from "m" up to "x", in a move that waits for --force.
hold_move() {
    local said code=0
    await shard_is a '.move.state != "given" and .move.state != "purging"'
    curl -sf "$(url_of b1)/shards" |
        jq --arg url "$(url_of b1)" '{role: "source", partner: .cluster, urls: [$url], start: "m", "end": "x"}' |
        curl -sf "$(url_of a1)/moves" --json @-
    curl -sf "$(url_of a1)/batch" --json '{"ops":[{"op":"delete","key":"fig"},{"op":"delete","key":"plum"}]}'
    said=$(move b --start m 2>&1) || code=$?
    echo "$said"
    [[ $code == 4 && $said == *"the copy is ready"* ]]
}

# Moves the range that begins at "m" to b, which crashes before it opens the range.
crash_target() {
    await shard_is b '.move.state != "given" and .move.state != "purging"'
    at b fault add crash point=before-persist step=shard-open
    run -5 move b --start m --wait 0s
    run -137 wait_exit b1
}
