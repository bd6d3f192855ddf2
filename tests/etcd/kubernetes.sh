#!/usr/bin/env bash
# Runs Kubernetes' API server and controller manager on an empty store.
#
#     kubernetes.sh --grpc HOST:PORT[,...] --http URL
# shellcheck disable=SC2317 # functions are called through `check`
# shellcheck source=tests/etcd/kubernetes.bash
. "$(dirname "$0")/kubernetes.bash"
need kube-controller-manager kubectl
write_kubeconfig many

k() { kubectl --request-timeout=60s "$@"; }
count() { k get "$1" -o name | wc -l; }

life() {
    local first stale
    k create namespace many &&
        first=$(field .metadata.resourceVersion $maps -d '{"metadata":{"name":"one"},"data":{"v":"1"}}') &&
        is "$first" field .metadata.resourceVersion $maps/one &&
        refused AlreadyExists api $maps -d '{"metadata":{"name":"one"}}' &&
        stale='{"metadata":{"name":"one","resourceVersion":"'$first'"},"data":{"v":"2"}}' &&
        is true field "(.metadata.resourceVersion | tonumber) > $first" $maps/one -X PUT -d "$stale" &&
        refused Conflict api $maps/one -X PUT -d "$stale" &&
        refused Conflict api $maps/one -X DELETE -d '{"preconditions":{"resourceVersion":"'"$first"'"}}' &&
        is 2 field .data.v $maps/one && api $maps/one -X DELETE && refused NotFound api $maps/one
}

fill() {
    seq -w 2000 | jq -R -r --arg url "$server$maps" --arg token "$token" --arg ca "$room/apiserver.crt" '
        "next", "url = \($url)", "fail", "cacert = \($ca)", "oauth2-bearer = \($token)",
        "json = \({metadata: {name: "m\(.)"}, data: {v: (. * 250)}} | tojson | tojson)"' | sed 1d >"$room/fill"
    curl --no-progress-meter --parallel --parallel-max 16 -K "$room/fill" >/dev/null && is 2000 size
}
size() { field '.metadata.remainingItemCount + 1' "$maps?limit=1"; }

# Between two pages one object yet to come is deleted, one changed and one added. None of it may show.
pages() {
    local next='' page name
    api $maps | jq -r '.items[].metadata | .name + " " + .resourceVersion' >"$room/before" || return
    rm -f "$room"/page.*
    for page in $(seq -w 20); do
        api "$maps?limit=100&continue=$next" >"$room/page.$page" || { cat "$room/page.$page" && return 1; }
        next=$(jq -r '.metadata.continue // "" | @uri' "$room/page.$page") name=m19$((10#$page + $1))
        api "$maps/$name" -X DELETE && api $maps -d '{"metadata":{"name":"'"$name"'-new"}}' &&
            api $maps/m2000 -X PUT -d '{"metadata":{"name":"m2000"},"data":{"v":"'"$name"'"}}' || return
    done >/dev/null
    version=$(jq -r .metadata.resourceVersion "$room/page.01")
    is '' echo "$next" && is "$version" jq -sr 'map(.metadata.resourceVersion) | unique[]' "$room"/page.* &&
        is true jq -s 'map(.metadata.remainingItemCount // 0) == [range(1900; -1; -100)]' "$room"/page.* &&
        jq -r '.items[].metadata | .name + " " + .resourceVersion' "$room"/page.* | diff "$room/before" -
}

# The 60 writes of `pages`, in their order.
replay() {
    api "$maps?watch=1&resourceVersion=$version&timeoutSeconds=$1" >"$room/events" &&
        is true jq -s 'map(.type) == [range(20) | "DELETED", "ADDED", "MODIFIED"]
            and (map(.object.metadata.resourceVersion | tonumber) | . == unique)' "$room/events"
}

# Eight writers on one object: the API server repeats its compare-and-swap until each has won.
contention() {
    local writers=() who
    api $maps -d '{"metadata":{"name":"shared"}}' || return
    for who in {1..8}; do
        k patch configmap shared --type=merge -p '{"data":{"w'"$who"'":"x"}}' &
        writers+=($!)
    done
    wait "${writers[@]}"
    is 8 field '.data | length' $maps/shared && api $maps/shared -X DELETE
}

# After each lease a store's revision may have grown with no event. The cache must still get there, in 3 s.
fresh_lists() {
    local i
    for i in {1..10}; do
        api /api/v1/namespaces/many/secrets -d '{"metadata":{"name":"s'"$i"'"}}' >/dev/null && ctl lease grant 600 &&
            is "$i" field '.items | length' /api/v1/namespaces/many/secrets &&
            is 0 field '.items | length' /api/v1/namespaces/many/pods || return
    done
    api /metrics | grep '^apiserver_watch_cache_consistent_read_total' >"$room/reads"
    grep -q 'RequestWatchProgress feature is not supported' "$room/apiserver.log" && return
    grep 'resource="pods",success="true"' "$room/reads" && ! grep 'fallback="true".*resource="\(pods\|secrets\)"' "$room/reads"
}

custom() {
    k create -f - <<<'{"apiVersion":"apiextensions.k8s.io/v1","kind":"CustomResourceDefinition","metadata":{"name":"rafts.test.example"},
        "spec":{"group":"test.example","scope":"Namespaced","names":{"plural":"rafts","kind":"Raft"},"versions":[{"name":"v1",
        "served":true,"storage":true,"schema":{"openAPIV3Schema":{"type":"object","x-kubernetes-preserve-unknown-fields":true}}}]}}' &&
        within 60 api $rafts -d '{"apiVersion":"test.example/v1","kind":"Raft","metadata":{"name":"r"},"logs":7}' &&
        within 30 is 7 field '.items[].logs' $rafts
}
rafts=/apis/test.example/v1/namespaces/many/rafts events=/api/v1/namespaces/many/events

event_expires() {
    api $events -d '{"metadata":{"name":"e"},"involvedObject":{"namespace":"many"}}' && api $events/e &&
        within 30 refused NotFound api $events/e
}

survived() { is 2000 size && within 30 is 7 field '.items[].logs' $rafts; }

counted() {
    api /metrics >"$room/metrics" && grep '^apiserver_storage_objects{resource="secrets"} 10$' "$room/metrics" &&
        grep -E '^apiserver_storage_size_bytes\S* [1-9]' "$room/metrics"
}

compaction() {
    local now
    now=$(field .metadata.resourceVersion "$maps?limit=1") || return
    start watch curl "${options[@]}" -N "$server$maps?watch=1&resourceVersion=$now"
    within 60 refused 'required revision has been compacted' ctl get any --rev="$now" &&
        within 30 refused '"code": ?410' api "$maps?limit=1&resourceVersion=$version&resourceVersionMatch=Exact" &&
        is 410 field .object.code "$maps?watch=1&resourceVersion=$version&timeoutSeconds=10" &&
        api $maps/m0001 -X DELETE && within 20 is 'DELETED m0001' jq -r '.type + " " + .object.metadata.name' "$room/watch.log" &&
        stop "$pid"
}

controllers() {
    start controllers kube-controller-manager --kubeconfig="$KUBECONFIG" --secure-port=0 --bind-address=127.0.0.1 \
        --controllers=namespace,garbagecollector,deployment,replicaset,serviceaccount
    k create deployment web --image=none --replicas=5 && within 120 is 5 count pods &&
        k delete deployment web && within 120 is 0 count pods
}

namespace_goes() {
    k delete namespace many --wait=false && within 240 refused NotFound api /api/v1/namespaces/many &&
        is '' ctl get --prefix --keys-only /registry/configmaps/many/
}

version=0
check 'the API server gets ready' serve --etcd-compaction-interval=0 || exit
check 'create, update, conflict, delete' life || exit
check '2,000 ConfigMaps are created' fill
check 'pages of 100 at one resourceVersion, among writes' pages 10
check 'a watch from that resourceVersion' replay 3
check 'eight writers on one object' contention
check 'lists are fresh while the revision grows elsewhere' fresh_lists
echo "                 (lists served by the cache after progress requests: $(awk '/fallback="false"/ {n += $2} END {print n + 0}' "$room/reads"))"
check 'a custom resource' custom
check 'an event expires with its lease' event_expires
check 'restart without the watch cache: every read goes to the store' serve --etcd-compaction-interval=0 --watch-cache=false || exit
check 'the objects are still there' survived
check 'pages of 100 from the store, among writes' pages 40
check 'a watch from that resourceVersion, from the store' replay 3
check 'counts and size reach the metrics' within 30 counted
check 'restart with the cache and compaction every 5 s' serve --etcd-compaction-interval=5s || exit
check 'the objects are still there' survived
check 'compaction ends the past and spares a live watch' compaction
check 'controllers make pods of a deployment and collect them' controllers
check 'the namespace is deleted with all in it' namespace_goes
check 'the API server has logged no fault of the store' no_complaints
finished
