#!/usr/bin/env bash
# Runs etcdctl, curl and kube-apiserver on a store that demands client certificates.
#
#     run.sh [--members COUNT] --tls tls.sh
# shellcheck disable=SC2317 # functions are called through `check`
# shellcheck source=tests/etcd/kubernetes.bash
. "$(dirname "$0")/kubernetes.bash"
has_tls || { echo "FAILED $0 needs a store that run.sh --tls has started" && exit 64; }

keys() {
    local revision
    revision=$(ctl -w json put k v | jq -r .header.revision) && is v ctl get --print-value-only k &&
        start watch etcdctl --endpoints="$grpc" "${etcdctl_tls[@]}" watch k --rev="$revision" && ctl del k &&
        within 20 is 'PUT k v DELETE k' xargs -a "$room/watch.log" && stop "$pid"
}

cluster() {
    ctl -w json member list | jq -e '[.members[].clientURLs[]] | length > 0 and all(startswith("https://"))' &&
        ctl endpoint health --cluster
}

# kept_out PATTERN OPTION...: a write with these options of etcdctl fails for that reason, and changes nothing.
kept_out() { refused "$1" etcdctl --endpoints="$grpc" --command-timeout=30s "${@:2}" put x x && is '' ctl get x; }

foreign() {
    "$bin/raftkv-ctl" certs --dir "$room/foreign" --node n1 --client client &&
        kept_out 'wrong authority' --cacert "$STORE/tls/ca.crt" --cert "$room/foreign/client.crt" --key "$room/foreign/client.key"
}

gateway() {
    local put=("$http/v3/kv/put" -H 'Content-Type: application/json' -d '{"key":"Zw==","value":"dg=="}')
    refused 'no certificate' curl -sS --fail-with-body --max-time 30 --cacert "$STORE/tls/ca.crt" "${put[@]}" &&
        is '' ctl get g && ask "${put[@]}" && is v ctl get --print-value-only g && is 1 ctl del g &&
        ask --http1.1 "${put[@]}" && is v ctl get --print-value-only g
}

objects() {
    local version
    version=$(field .metadata.resourceVersion /api/v1/namespaces -d '{"metadata":{"name":"many"}}') &&
        start events curl "${options[@]}" -N "$server$maps?watch=1&resourceVersion=$version" &&
        api $maps -d '{"metadata":{"name":"one"}}' && is one field '.items[].metadata.name' $maps &&
        is /registry/configmaps/many/one ctl get --keys-only --prefix /registry/configmaps/many/ &&
        api $maps/one -X DELETE && within 20 is 'ADDED DELETED' jq -sr 'map(.type) | join(" ")' "$room/events.log"
}

check 'etcdctl put, get, watch' keys
check 'the members are listed with https, and healthy' cluster
check 'a client without TLS is refused' kept_out 'requires TLS'
check 'a client without a certificate is refused' kept_out 'no certificate' --cacert "$STORE/tls/ca.crt"
check 'a certificate of another authority is refused' foreign
check 'the JSON gateway demands a certificate too' gateway
check 'the API server gets ready' serve || exit
check 'it creates, lists, deletes and watches' objects
check 'the API server has logged no fault of the store' no_complaints
finished
