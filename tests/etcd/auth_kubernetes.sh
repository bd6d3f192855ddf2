#!/usr/bin/env bash
# Runs kube-apiserver as the user that its client certificate names.
#
#     run.sh [--members COUNT] --tls auth_kubernetes.sh
# shellcheck disable=SC2317 # functions are called through `check`
# shellcheck source=tests/etcd/kubernetes.bash
. "$(dirname "$0")/kubernetes.bash"
has_tls || { echo "FAILED $0 needs a store that run.sh --tls has started" && exit 64; }

root() { ctl --user root:secret "$@"; }

secure() {
    ctl user add root:secret && ctl auth enable && refused 'permission denied' ctl get k &&
        root user add client --no-password && refused 'permission denied' ctl get k &&
        root user grant-role client root && is '' ctl get k
}

objects() {
    local version
    version=$(field .metadata.resourceVersion /api/v1/namespaces -d '{"metadata":{"name":"many"}}') &&
        start events curl "${options[@]}" -N "$server$maps?watch=1&resourceVersion=$version" &&
        api $maps -d '{"metadata":{"name":"one"}}' && is one field '.items[].metadata.name' $maps &&
        api $maps/one -X DELETE && within 20 is 'ADDED DELETED' jq -sr 'map(.type) | join(" ")' "$room/events.log"
}

compacts() { within 30 refused 'has been compacted' ctl get k --rev="$1"; }
never_refused() { no_complaints && ! grep -E 'permission denied|user name is empty' "$room/apiserver.log"; }

revoked() {
    root user revoke-role client root && refused 'permission denied' api $maps -d '{"metadata":{"name":"two"}}' &&
        root user grant-role client root && within 30 api $maps -d '{"metadata":{"name":"two"}}' &&
        within 60 is two field '.items[].metadata.name' "$maps?resourceVersion=0"
}

check 'the certificate has the rights of its user' secure || exit
check 'the API server gets ready' serve --etcd-compaction-interval=5s || exit
check 'it creates, lists, deletes and watches' objects
check 'it compacts' compacts "$(ctl -w json put k v | jq -r .header.revision)"
check 'it has logged no refusal' never_refused
check 'it fails without its role, and recovers with it' revoked
finished
