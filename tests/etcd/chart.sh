#!/usr/bin/env bash
# Installs the Helm chart with the commands of raftkv-service(7), and lets Kubernetes' API server and controller manager
# run it, with kubelet.py in place of a node. Under load it scales the cluster, deletes volumes, rolls the pods and
# archives the writes. Then it damages the members of raftkv-etcd beneath that API server.
#
#     run.sh --dropin --members 3 chart.sh
# shellcheck disable=SC2317 # functions are called through `check`
# shellcheck source=tests/etcd/kubernetes.bash
. "$(dirname "$0")/kubernetes.bash"
# shellcheck source=tests/etcd/ledger.bash
. "$(dirname "$0")/ledger.bash"
# shellcheck source=tests/etcd/damage.bash
. "$(dirname "$0")/damage.bash"
bin=$(realpath "$bin")
PATH=$bin:$top/build/etcd-clients/bin:$top/build/buckets/bin:$PATH # the machine may have an older kubectl
unset "${!RCLONE_@}"
need kube-controller-manager kubectl helm rclone unshare nsenter setpriv pgrep
need_modules yaml:python3-yaml
export HELM_{CACHE,CONFIG,DATA}_HOME="$room/helm"
namespace=default chart=examples/deploy/chart manifest=examples/deploy/container/kubernetes.yaml
write_kubeconfig $namespace
ln -s "$top/examples" "$room"
cd "$room" || exit

helm() { command helm --kubeconfig "$KUBECONFIG" "$@"; }
kubectl() {
    if [[ $1 = exec && $2 = deployment/* ]]; then
        kubectl exec "$(kubectl get pods -l "app=${2#*/}" -o 'jsonpath={.items[0].metadata.name}')" "${@:3}"
    elif [ "$1" = exec ]; then
        "$room/node/$namespace/$2.exec" "${@:4}"
    else
        command kubectl --kubeconfig "$KUBECONFIG" --namespace "$namespace" "$@"
    fi
}

manual() { # HEADING [NUMBER]: runs that example
    local commands
    commands=$(awk -v heading="### $1" -v number="${2:-1}" '/^##/ { here = $0 == heading } /^```$/ { on = 0 } on
        here && /^```./ { on = ++count == number }' "$top/man/raftkv-service.7.md")
    export -f helm kubectl
    [ -n "$commands" ] && room=$room namespace=$namespace timeout 300 bash -ec "$commands"
}

# ---- what the cluster looks like

in_pod() { kubectl exec "raftkv-$1" -- raftkv-ctl "${@:2}"; }
objects() { field "[.items[] | $2] | sort | join(\" \")" "/api/v1/namespaces/$namespace/$1?labelSelector=app=raftkv"; }
roster() { in_pod 0 member list -o json | jq -r '[.members[] | .name + ":" + .role] | sort | join(" ")'; }
id_of() { in_pod 0 member list -o json | jq -er --arg name "raftkv-$1" '.members[] | select(.name == $name) | .id'; }
ids() { in_pod 0 member list -o json | jq -er '[.members[].id] | sort | join(" ")'; }
numbered() { seq -s ' ' -f "$1" 0 $(($2 - 1)); }
wrong() { grep '^wrong ' "$room"/{kubelet,load}.log; }

has_size() { # REPLICAS: of ready pods, volumes and voters
    is "$(numbered raftkv-%g:True "$1")" objects pods '"\(.metadata.name):\(.status.conditions[0].status)"' &&
        is "$(numbered data-raftkv-%g "$1")" objects persistentvolumeclaims .metadata.name &&
        is "$(numbered raftkv-%g:voter "$1")" roster
}

acknowledged() { grep -c '^acknowledged ' "$room/load.log"; }
has_acknowledged() { [ "$(acknowledged)" -ge "$1" ]; }

# The pod has every acknowledged write in its own state.
has_writes() { # POD
    in_pod "$1" --endpoints "https://raftkv-$1.raftkv-members.$namespace.svc:5001" --consistency stale dump load/ |
        jq -r 'select(.key == .value) | .key' | LC_ALL=C comm -13 - "$room/expected" >"$room/missing" &&
        is '' head -n 3 "$room/missing"
}

settles() { # REPLICAS
    local pod
    within 120 has_size "$1" && within 30 has_acknowledged $(($(acknowledged) + 100)) && ! wrong || return
    grep -x 'acknowledged load/.\{8\}' "$room/load.log" | cut -d' ' -f2 >"$room/expected"
    for pod in $(seq 0 $(($1 - 1))); do within 20 has_writes "$pod" || return; done
}

# ---- the steps

# The controller that publishes the authority would also put it among the objects of ledger.py.
prepare_namespace() {
    kubectl label namespace "$namespace" pod-security.kubernetes.io/enforce=restricted &&
        kubectl create configmap kube-root-ca.crt --from-file=ca.crt="$room/apiserver.crt"
}

# The definitions of the Prometheus Operator are replaced by ones that accept any fields.
begin_kubernetes() {
    local kind
    serve --etcd-compaction-interval=0 || return
    start controllers kube-controller-manager --kubeconfig="$KUBECONFIG" --secure-port=0 --bind-address=127.0.0.1 \
        --leader-elect=false --controllers=statefulset,deployment,replicaset,garbagecollector,pvc-protection,disruption,serviceaccount
    start kubelet "$python" -B "$top/tests/etcd/kubelet.py" --server "$server" --ca "$room/apiserver.crt" \
        --token "$token" --room "$room/node"
    touch "$room/load.log"
    for kind in PodMonitor PrometheusRule; do
        kubectl create -f - <<END || return
{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: ${kind,,}s.monitoring.coreos.com},
 spec: {group: monitoring.coreos.com, scope: Namespaced, names: {plural: ${kind,,}s, kind: $kind}, versions: [{name: v1,
 served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]}}
END
    done
    prepare_namespace
}

is_current() {
    examples/deploy/container/manifest.sh >kubernetes.yaml && diff $manifest kubernetes.yaml && helm lint --strict $chart &&
        grep -x "appVersion: $(raftkv-ctl --version | cut -d' ' -f2)" $chart/Chart.yaml
}

install() {
    manual 'Kubernetes with TLS and authentication' && within 60 has_size 3 || return
    start load "$python" -B "$top/tests/etcd/chart_load.py" --ready "$room/node/default/ready" --ca tls/ca.crt \
        --token admin.token
    load=$pid
    settles 3
}

# Sends a request to a pod as a client of the Service does.
via_service() { # HOST PATH [CURL_ARGUMENT...]
    curl -sS --fail-with-body --cacert tls/ca.crt --resolve "$1:5001:$(head -n 1 "node/$namespace/ready")" "${@:3}" \
        "https://$1:5001$2"
}

is_confined() {
    local account=--as=system:serviceaccount:default:raftkv
    refused unauthenticated via_service raftkv.default.svc /kv/load/00000000 &&
        refused '^no' kubectl auth can-i $account update statefulsets/raftkv --subresource=scale &&
        refused '^no' kubectl auth can-i $account get statefulsets/other --subresource=scale &&
        refused '^no' kubectl auth can-i $account get secrets/raftkv-tls
}

refuses_to_shrink() {
    within 30 refused 'at least three' kubectl scale statefulset raftkv --replicas 2 --dry-run=server &&
        refused 'at least three' kubectl scale statefulset raftkv --replicas 0 &&
        refused 'at least three' kubectl patch statefulset raftkv -p '{"spec":{"replicas":1}}'
}

upgrade() { helm upgrade raftkv $chart --reuse-values "$@"; }
scale() { kubectl scale statefulset raftkv --replicas "$1"; }
grow_with_helm() { refused 'from 3 to 15' upgrade --set replicas=2 && upgrade --set replicas=7 && settles 7; }
resize() { scale "$1" && settles "$1"; }

# Four of the seven voters leave, and the leader is among them. At first their hooks may not read the number of replicas.
shrink_by_majority() {
    local pod
    within 30 in_pod 0 leader transfer raftkv-5 && kubectl get role raftkv -o json | jq '{rules}' >rules.json &&
        kubectl patch role raftkv -p '{"rules":[]}' &&
        within 30 refused '^no' kubectl auth can-i --as=system:serviceaccount:default:raftkv get statefulsets/raftkv \
            --subresource=scale && scale 3 || return
    for pod in 3 4 5 6; do within 30 grep 'preStop: this pod may not read' "node/default/raftkv-$pod.log" || return; done
    within 60 has_acknowledged $(($(acknowledged) + 500)) && is "$(numbered raftkv-%g:voter 7)" roster &&
        kubectl patch role raftkv --patch-file rules.json && settles 3
}

is_replaced() { # POD FORMER_ID
    local now
    now=$(ids) && [[ $now != *$2* ]] && id_of "$1"
}

lose_volume() { # POD
    local id
    id=$(id_of "$1") && POD=raftkv-$1 manual 'Repairs in Kubernetes' && within 120 is_replaced "$1" "$id" && settles 5
}

# A finalizer keeps the pod, and so its volume, until the StatefulSet has grown again.
regrow() {
    local id claim=/api/v1/namespaces/default/persistentvolumeclaims/data-raftkv-4 volume
    id=$(id_of 4) && volume=$(field .metadata.uid $claim) &&
        kubectl patch pod raftkv-4 -p '{"metadata":{"finalizers":["test.example/hold"]}}' && scale 4 &&
        within 60 is "$(numbered raftkv-%g:voter 4)" roster && scale 5 &&
        within 60 is null field .metadata.ownerReferences $claim &&
        kubectl patch pod raftkv-4 -p '{"metadata":{"finalizers":null}}' &&
        within 120 is_replaced 4 "$id" && settles 5 && is "$volume" field .metadata.uid $claim
}

in_archiver() { kubectl exec deployment/raftkv-archiver -- "$@"; }

refuses_wrong_archives() {
    local render=(helm template raftkv "$chart" --set)
    refused 'either' "${render[@]}" archive.bucket=s3://backups,archive.claim=archive &&
        refused 'must have the form' "${render[@]}" archive.bucket=backups &&
        refused 'needs archive.keySecret' "${render[@]}" archive.claim=archive &&
        refused 'needs archive.bucketSecret' "${render[@]}" archive.bucket=s3://backups,archive.keySecret=key
}

# The nodes begin to roll for --expect-archive, and the next step waits for them.
archive_to_bucket() {
    local address secret=$SRANDOM$SRANDOM
    address=127.0.0.1:$(free_port)
    mkdir -p s3/backups && raftkv-ctl archive key >archive.key &&
        printf '[default]\naws_access_key_id = archiver\naws_secret_access_key = %s\n' "$secret" >credentials || return
    start s3 rclone serve s3 --config /dev/null --cache-dir rclone --addr "$address" --auth-key "archiver,$secret" s3
    upgrade --set "replicas=5,archive.env.AWS_ENDPOINT_URL=http://$address,archive.extraArgs={--interval=1s}" &&
        manual 'Archiving in Kubernetes' && within 60 manual 'Archiving in Kubernetes' 2
}

# DIRECTORY is where this machine sees the archive. Its one line must yield what the cluster had at a new write.
is_archived() { # DIRECTORY
    local version archive=(--archive "$1" --archive-key archive.key)
    within 60 raftkv-ctl archive status "${archive[@]}" && version=$(in_pod 0 put archived "$1") &&
        within 60 raftkv-ctl archive get "${archive[@]}" --at "$version" archived.db &&
        is 1 jq '.lines | length' <(raftkv-ctl -o json archive status "${archive[@]}") &&
        in_archiver raftkv-ctl diff --prefix load/ --from-archive "$version" --to "$version" && ! wrong
}

selects_only_nodes() { # OBJECT
    local labels
    labels=$(kubectl get "$1" -o json | jq -r '.spec.selector | .matchLabels // . | to_entries | map("\(.key)=\(.value)") | join(",")') &&
        is "$(numbered raftkv-%g 5)" kubectl get pods -l "$labels" -o 'jsonpath={.items[*].metadata.name}'
}

archiver_is_apart() {
    local object
    for object in service/raftkv{,-members} {poddisruptionbudget,podmonitor}/raftkv; do selects_only_nodes "$object" || return; done
    is '/run/raftkv-tls/ca.crt' in_archiver sh -c 'test ! -e /run/secrets && echo /run/raftkv-tls/*' &&
        is '10m 10m 10m 10m 10m' objects pods '.spec.containers[0].args[] | capture("^--expect-archive=(?<age>.*)").age' &&
        via_service raftkv /metrics --oauth2-bearer "$(<admin.token)" | grep -x 'raftkv_archives 1'
}

archive_to_volume() {
    local volume
    volume=$(kubectl create -o 'jsonpath={.metadata.uid}' -f - <<<'{apiVersion: v1, kind: PersistentVolumeClaim,
        metadata: {name: archive}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}') &&
        upgrade --set archive.bucket=,archive.claim=archive && is_archived "node/default/$volume/raftkv"
}

roll() {
    local before
    before=$(ids) && manual 'After the first start in Kubernetes' && settles 5 &&
        is "$before" ids && is '--join --join --join --join --join' \
        objects pods '.spec.containers[0].args[] | match("^--(join|cluster)").string'
}

evict() { # POD
    api "/api/v1/namespaces/default/pods/raftkv-$1/eviction" \
        -d '{"apiVersion":"policy/v1","kind":"Eviction","metadata":{"name":"raftkv-'"$1"'"}}'
}

drain() {
    local before
    before=$(ids) && within 30 evict 3 && refused 'disruption budget' evict 1 && settles 5 && is "$before" ids
}

# The request is the one that the PodMonitor describes. Prometheus sends an address as the Host.
monitor() {
    local to_json='import json, sys, yaml; json.dump(yaml.safe_load(sys.stdin), sys.stdout)' scheme name secret bearer
    manual 'Monitoring in Kubernetes' &&
        diff <("$python" -c "$to_json" <examples/deploy/chart/files/alerts.yml | jq -S .) \
            <(kubectl get prometheusrule raftkv -o json | jq -S .spec) || return
    read -r scheme name secret < <(kubectl get podmonitor raftkv -o json |
        jq -r '.spec.podMetricsEndpoints[] | "\(.scheme) \(.tlsConfig.serverName) \(.authorization.credentials.name)"')
    bearer=$(field '.data.token | @base64d' "/api/v1/namespaces/default/secrets/$secret") && [ "$scheme" = https ] &&
        via_service "$name" /metrics -H 'Host: 127.0.0.1' --oauth2-bearer "$bearer" | grep -x 'raftkv_voters 5'
}

reinstall() {
    local before
    before=$(ids) && stop "$load" && ! wrong && helm get values raftkv -o yaml >values.yaml && helm uninstall raftkv &&
        within 60 is '' objects pods .metadata.name && helm install raftkv $chart -f values.yaml &&
        within 120 has_size 5 && is "$before" ids && within 20 has_writes 4 && helm uninstall raftkv &&
        within 60 is '' objects pods .metadata.name
}

plain_manifest() {
    local namespace=shop
    kubectl create namespace $namespace && prepare_namespace && kubectl apply -f $manifest && within 60 has_size 3 &&
        in_pod 1 put color blue && refuses_to_shrink && scale 4 && within 60 has_size 4 && scale 3 && within 60 has_size 3 &&
        is blue curl -fsS -H 'Host: raftkv.shop.svc.cluster.local' "http://$(head -n 1 node/shop/ready):5001/kv/color?raw" &&
        ! wrong | grep shop/
}

check 'the API server, the controllers and the kubelet start' begin_kubernetes || exit
check 'kubernetes.yaml is what manifest.sh prints' is_current
check 'incomplete settings of an archive are refused' refuses_wrong_archives
check 'helm installs three voters with TLS and users' install || exit
check 'clients need a token, and the pods may only read their number' is_confined
check 'fewer than three replicas are refused' refuses_to_shrink || exit
check '3 to 7 replicas' grow_with_helm || exit
check '7 to 3 replicas: the pods stay until their members are removed' shrink_by_majority || exit
check '3 to 5 replicas' resize 5 || exit
check "a founder's volume is deleted" lose_volume 1 || exit
check 'a removed pod returns with its volume' regrow || exit
check 'the archiver starts, with a bucket' archive_to_bucket || exit
check 'all pods roll from --cluster to --join, and keep their ids' roll || exit
check "another founder's volume is deleted" lose_volume 2 || exit
check 'one pod may be evicted at a time' drain || exit
check 'the monitor can scrape, and the rule has the alerts' monitor
check 'the bucket has all writes since, without a gap' is_archived s3/backups/prod
check "the nodes expect the archiver, which has neither their labels nor their key" archiver_is_apart
check 'the archiver changes to a volume' archive_to_volume
check 'clients write and watch through the API server' begin_ledger damage --may-expire || exit
check_damage
check_verdict
check 'the pods have run on, and have lost no write' settles 5
echo "                 ($(acknowledged) writes acknowledged, $(grep -c '^failed ' "$room/load.log") failed)"
check 'uninstalling keeps the volumes and the members' reinstall
check 'kubernetes.yaml runs and scales without TLS, in another namespace' plain_manifest
finished
