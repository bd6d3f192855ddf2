#!/usr/bin/env bash
# Objects are deleted through kube-apiserver, and then all members are destroyed. The second before the deletion is recovered
# from a bucket by the commands of raftkv-archive(7), into raftkv-etcd and into etcd. It needs etcd 3.5 and etcdutl.
#
#     run.sh --dropin --members 3 drill.sh
# shellcheck disable=SC2317,SC2119 # functions are called through `check`, and need no options
# shellcheck source=tests/etcd/kubernetes.bash
. "$(dirname "$0")/kubernetes.bash"
# shellcheck source=tests/etcd/bucket.bash
. "$(dirname "$0")/bucket.bash"
need weed etcd etcdutl "$bin/raftkv-etcd"
secrets=/api/v1/namespaces/many/secrets

create() { api "$1" -d "{\"metadata\":{\"name\":\"$2\"},\"data\":{\"v\":\"$(openssl rand -base64 30)\"}}"; }
objects() { { api "$maps" && api "$secrets"; } | jq -cS '.items[]'; }
has_passed() { [ "$(now_ms)" -gt "$1" ]; }

create_some() { # PREFIX
    local i
    for i in {1..40}; do create "$maps" "$1-$i" || return; done
    create "$secrets" "$1"
}

begin() { api /api/v1/namespaces -d '{"metadata":{"name":"many"}}' && create_some in-base && start_archiver; }

work() {
    local leader
    create_some in-log && leader=$(leading_member) && end_member "$leader" KILL && launch "$leader" &&
        await_member "$leader" && within 60 is ok api /readyz && create_some after-failover &&
        api "$maps/in-base-1" -X DELETE &&
        api "$maps/in-base-2" -X PUT -d '{"metadata":{"name":"in-base-2"},"data":{"v":"changed"}}' &&
        objects >"$room/expected" && is 122 wc -l <"$room/expected"
}

delete_objects() {
    within 10 has_passed $(($(now_ms) + 1000)) && api "$secrets" -X DELETE && api "$maps" -X DELETE && is '' objects &&
        last_revision=$(create "$maps" too-late | jq -er .metadata.resourceVersion) && has_caught_up
}

destroy() {
    local member
    for member in $(members); do end_member "$member" KILL && rm -r "$STORE/$member/data" || return; done
    stop "$archiver" KILL
    stop "$apiserver" KILL
    apiserver=
}

# The time of the accident is taken from the archive, as an operator would do it.
fetch_snapshot() {
    local deleted
    deleted=$(archive log --prefix /registry/secrets/ | awk '$4 == "delete" && !seen++ { print $2 }') &&
        [ -n "$deleted" ] && archive get --at "$(date -ud "$deleted 1 second ago" +%FT%T.%3NZ)" "$room/state.db" &&
        "$bin/raftkv-etcd" export "$room/state.db" "$room/snapshot.db"
}

recover() { # dropin|etcd
    local member cluster=''
    echo "$1" >"$STORE/kind"
    for member in $(members); do cluster+=${cluster:+,}n$member=$(peer_url "$member"); done
    for member in $(members); do
        etcdutl snapshot restore "$room/snapshot.db" --data-dir "$STORE/$member/data" --name "n$member" \
            --initial-advertise-peer-urls "$(peer_url "$member")" --initial-cluster "$cluster" \
            --initial-cluster-token "recovery-$1" --bump-revision 1000000000 --mark-compacted && launch "$member" || return
    done
    for member in $(members); do await_member "$member" || return; done
    ask "$http/metrics" >"$room/metrics" || return
    if is_etcd; then ! grep -q ^raftkv_ "$room/metrics"; else grep -q ^raftkv_ "$room/metrics"; fi && serve
}

# The comparison includes each object's uid and resourceVersion. A client of the lost cluster must be made to list again.
is_recovered() {
    local watch="$maps?watch=1&timeoutSeconds=2&resourceVersion" revision
    objects | diff "$room/expected" - && is 410 field .object.code "$watch=$last_revision" &&
        revision=$(field .metadata.resourceVersion "$maps") && create "$maps" new &&
        within 30 is 'ADDED new' field '"\(.type) \(.object.metadata.name)"' "$watch=$revision"
}

archives_again() { start_archiver && archive_is '.lines | length == 2' && archive verify; }

check 'SeaweedFS serves a bucket' start_bucket seaweedfs || exit
check 'the API server gets ready on raftkv-etcd' serve || exit
check 'an archiver takes a base' begin || exit
check 'objects are created, changed and deleted, across a failover' work || exit
check 'all of them are deleted by mistake' delete_objects || exit
check 'the members and the archiver are destroyed' destroy || exit
check 'the bucket yields the second before the deletion' fetch_snapshot || exit
check 'raftkv-etcd starts from it' recover dropin || exit
check 'the API server has the same objects, and serves writes and watches' is_recovered
check 'the new cluster is archived beside the lost one' archives_again
check 'it is destroyed too' destroy || exit
check 'etcd starts from the same snapshot' recover etcd || exit
check 'the API server has the same objects, and serves writes and watches' is_recovered
finished
