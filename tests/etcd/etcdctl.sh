#!/usr/bin/env bash
# Runs the commands of etcdctl on an empty store.
#
#     etcdctl.sh --grpc HOST:PORT[,...] --http URL
# shellcheck disable=SC2317 # functions are called through `check`
# shellcheck source=tests/etcd/common.bash
. "$(dirname "$0")/common.bash"

value() { ctl get --print-value-only "$@"; }
json() { ctl -w json "${@:2}" | jq -r "$1"; }
lines() { "$@" | xargs; }
background() { start "$1" etcdctl --endpoints="$grpc" "${@:2}"; }

keys() {
    is OK ctl put k/1 one && ctl put k/2 two && ctl put k/3 three && is 'OK k/1 one' lines ctl put k/1 uno --prev-kv &&
        is 'uno two three' lines value --prefix k/ && is 'k/3 k/2' lines ctl get --prefix k/ --keys-only --order=DESCEND --limit=2 &&
        is one value k/1 --rev="$(json '.kvs[0].create_revision' get k/1)" && is two value k/2 --consistency=s &&
        is 3 ctl del --prefix k/ && is 0 ctl del k/1
}

txn() {
    local text=$'value("t") = "old"\n\nput t new\n\nget t\n\n'
    ctl put t old && is 'SUCCESS OK' lines ctl txn <<<"$text" && is 'FAILURE t new' lines ctl txn <<<"$text"
}

watch() {
    background watch watch --prefix w/ --prev-kv --rev="$(json .header.revision put w/a 1)"
    within 20 grep w/a "$room/watch.log" && ctl put w/a 2 && ctl del w/a &&
        within 20 is 'PUT w/a 1 PUT w/a 1 w/a 2 DELETE w/a 2 w/a' lines cat "$room/watch.log" && stop "$pid"
}

lease() {
    local id
    id=$(ctl lease grant 60 | cut -d' ' -f2) && ctl put l v --lease="$id" && ctl lease list | grep "$id" &&
        ctl lease timetolive "$id" --keys | grep -F 'attached keys([l])' && ctl lease keep-alive --once "$id" | grep -F 'TTL(60)' &&
        ctl lease revoke "$id" && is '' value l && refused 'requested lease not found' ctl lease revoke "$id"
}

# turns lock|elect [PROPOSAL]: the second waits until the first gives way.
turns() {
    local first
    background "$1.1" "$1" "$1" "${@:2}" && first=$pid && within 20 grep "^$1/" "$room/$1.1.log" &&
        background "$1.2" "$1" "$1" "${@:2}" && within 20 is 2 json .count get --prefix "$1/" && sleep 1 &&
        is '' cat "$room/$1.2.log" && stop "$first" && within 8 grep "^$1/" "$room/$1.2.log" && stop "$pid"
}

# --cluster dials the clientURLs of the member list, so over gRPC these must be ports of gRPC.
cluster() {
    is true json '.members | length > 0 and all(.name and .clientURLs)' member list &&
        is true json '[.members[].clientURLs[]] | all(test("//(127.0.0.1|localhost):"))' member list &&
        is true json 'map(.Status) | (map(.leader) | unique | length == 1) and all(.leader > 0 and .dbSize > 0 and .raftTerm > 0)
            and any(.leader == .header.member_id)' endpoint status --cluster &&
        ctl endpoint health --cluster && is '' ctl alarm list
}

compaction() {
    local old new
    old=$(json .header.revision put c 1) && new=$(json .header.revision put c 2) && ctl compaction --physical "$new" &&
        refused 'has been compacted' ctl get c --rev="$old" && refused 'has been compacted' ctl compaction "$new" &&
        refused 'future revision' ctl compaction $((new + 1000000)) && is 2 value c --rev="$new" &&
        refused 'has been compacted' timeout 20 etcdctl --endpoints="$grpc" watch c --rev="$old"
}

check 'etcdctl put, get, del' keys
check 'etcdctl txn' txn
check 'etcdctl watch' watch
check 'etcdctl lease' lease
check 'etcdctl lock' turns lock
check 'etcdctl elect' turns elect me
check 'etcdctl member list, endpoint status and health, alarm list' cluster
check 'etcdctl compaction' compaction
finished
