#!/usr/bin/env bash
# Installs the Helm chart with the commands of raftkv-service(7), and lets Kubernetes' API server and controller manager
# run it, with kubelet.py in place of a node. Under load it scales the cluster, deletes volumes, rolls the pods and
# archives the writes. Then it damages the members of raftkv-etcd beneath that API server, and restores lost clusters.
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
PATH=$bin:$top/build/etcd-clients/bin:$top/build/buckets/bin:$top/build/prometheus/usr/bin:$PATH # the machine may have an older kubectl
unset "${!RCLONE_@}"
need kube-controller-manager kubectl helm promtool rclone unshare nsenter setpriv pgrep pkill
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
        "$room/node/$namespace/$2.exec" "${@:4}" | cat # a container never gets the caller's file
        return "${PIPESTATUS[0]}"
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
wrong() { tail -n "+${excused:-1}" "$room/kubelet.log" | cat - "$room/load.log" | grep '^wrong '; }
# Uninstalling stops all pods at once, so the hooks and the archiver end with errors.
excuse() { excused=$(($(wc -l <"$room/kubelet.log") + 1)); }

has_size() { # REPLICAS: of ready pods and voters
    is "$(numbered raftkv-%g:True "$1")" objects pods '"\(.metadata.name):\(.status.conditions[0].status)"' &&
        is "$(numbered raftkv-%g:voter "$1")" roster
}

has_volumes() { is "$(numbered data-raftkv-%g "$1")" objects persistentvolumeclaims .metadata.name; }
has_no_pods() { is '' objects pods .metadata.name; }
uninstall() { helm uninstall raftkv --namespace $namespace && within 60 has_no_pods && excuse; }
volume_of() { echo "node/$namespace/$(field .metadata.uid "/api/v1/namespaces/$namespace/persistentvolumeclaims/$1")"; }

new_volume() { # CLAIM: prints its directory
    kubectl create -f - >&2 <<<"{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: $1},
        spec: {accessModes: [ReadWriteMany], resources: {requests: {storage: 1Gi}}}}" && volume_of "$1"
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
        --leader-elect=false --controllers=statefulset,deployment,replicaset,garbagecollector,pvc-protection,disruption,serviceaccount,namespace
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
    examples/deploy/container/manifest.sh >kubernetes.yaml && diff $manifest kubernetes.yaml &&
        helm lint --strict $chart --set tlsSecret=tls &&
        grep -x "appVersion: $(raftkv-ctl --version | cut -d' ' -f2)" $chart/Chart.yaml
}

render() { helm template raftkv $chart --set insecure=true "$@"; }
rendered() { # FILTER ARGUMENT...: the filter gets the list of objects
    render "${@:2}" | "$python" -c 'import json, sys, yaml; json.dump([*filter(None, yaml.safe_load_all(sys.stdin))], sys.stdout)' |
        jq -c "$1"
}

is_closed() {
    local archive=tlsSecret=tls,archive.claim=archive,archive.keySecret=key
    refused 'set tlsSecret.*insecure=true' helm install raftkv $chart &&
        refused 'set tlsSecret' render --set-string insecure=false && refused 'set tlsSecret' render --set insecure=null &&
        ! grep INSECURE $manifest && refused 'needs archive.tokenSecret' render --set "insecure=false,$archive" &&
        render --set "insecure=false,$archive,archive.tokenSecret=token" >/dev/null
}

# The pods of another release do not silence the alert.
misses_pods() { # SETTINGS
    rendered '.[] | select(.kind == "PrometheusRule").spec' --set "$1" >rules.yml && promtool test rules <(cat <<END
{rule_files: [$PWD/rules.yml], tests: [{interval: 1m,
  input_series: [{series: 'up{job="raftkv/default/raftkv"}', values: 1x9 stale}, {series: 'up{job="raftkv/shop/raftkv"}', values: 1x120}],
  promql_expr_test: [{expr: &firing 'count(ALERTS{alertname="RaftKVNoPods",alertstate="firing",severity="critical"})', eval_time: 11m},
    {expr: *firing, eval_time: 12m, exp_samples: [{value: 1}]}, {expr: *firing, eval_time: 2h, exp_samples: [{value: 1}]}]}]}
END
    )
}

names_namespace() {
    is '["ValidatingAdmissionPolicy","ValidatingAdmissionPolicyBinding"]' \
        rendered 'map(select(.metadata.namespace != "prod").kind)' --namespace prod \
        --set archive.claim=archive,archive.keySecret=key,monitoring.podMonitor=true,monitoring.alerts=true
}

refuses_wrong_values() {
    local setting
    for setting in tlssecret=tls archive.Claim=archive image.repository=raftkv bootstrap=no storage.class=fast replicas=many \
        resources.limit.cpu=1 monitoring.alert=true 'imagePullSecrets={registry}' 'tolerations[0].efect=NoSchedule' \
        serviceAccount.nome=db restore.file=backup.db; do
        refused 'specifications of the schema' render --set "$setting" || return
    done
    refused 'needs serviceAccount.name' render --set serviceAccount.create=false &&
        refused 'either restore.backup' render --set restore.backup=a,restore.archive=b,restore.claim=c &&
        refused 'need restore.archive' render --set restore.backup=a,restore.claim=c,restore.at=5 &&
        refused 'needs restore.backup' render --set restore.claim=c &&
        refused 'must begin with' render --set restore.backup=s3://backups/a &&
        refused 'either a URL' render --set restore.backup=a &&
        refused 'either a URL' render --set restore.archive=s3://backups,restore.claim=c &&
        refused 'needs archive.bucketSecret' render --set restore.archive=s3://backups &&
        refused 'data-dir' render --set 'restore.backup=a,restore.claim=c,extraArgs={--data-dir=d}'
}

# An upgrade with --reuse-values has only the values of the former chart.
takes_former_values() {
    local unset=imagePullSecrets=null,nodeSelector=null,tolerations=null,priorityClassName=null,serviceAccount=null
    diff <(render) <(render --set "$unset,extraContainers=null,extraVolumes=null,restore=null") &&
        diff <(render --set bootstrap=false,replicas=5) <(render --set-string bootstrap=false,replicas=5,monitoring.alerts=false) &&
        render --set 'global.team=a,tlsSecret=1,storage.size=1000000000,resources.limits.cpu=2,archive.resources=null' \
            --set 'archive.claim=a,archive.keySecret=k,archive.env.AWS_MAX_ATTEMPTS=3,extraArgs={--heal-limit,5}' >/dev/null
}

takes_usual_values() {
    local values=(-f usual.yaml --set 'archive.claim=archive,archive.keySecret=key')
    local fields='[.serviceAccountName, .imagePullSecrets[].name, .nodeSelector.disk, .tolerations[].key, .priorityClassName]'
    cat >usual.yaml <<END
{imagePullSecrets: [{name: registry}], nodeSelector: {disk: ssd}, tolerations: [{key: db, operator: Exists}],
 priorityClassName: high, serviceAccount: {name: db, annotations: {role: backup}}, extraVolumes: [{name: logs, emptyDir: {}}],
 extraContainers: [{name: shipper, image: shipper, volumeMounts: [{name: logs, mountPath: /logs}]}]}
END
    is '[["db","registry","ssd","db","high"]]' rendered "map(.spec.template.spec | values | $fields) | unique" "${values[@]}" &&
        is '["archiver","raftkv","shipper"]' rendered '[.[].spec.template.spec.containers[]?.name]' "${values[@]}" &&
        is '["backup","db"]' rendered '[.[] | .metadata.annotations.role // .subjects[]?.name]' "${values[@]}" &&
        is '["own"]' rendered '[.[] | (select(.kind == "ServiceAccount").kind), .subjects[]?.name]' \
            --set serviceAccount.create=false,serviceAccount.name=own &&
        render "${values[@]}" | kubectl create --dry-run=server --validate=strict -f -
}

install() {
    manual 'Installing in Kubernetes' && within 60 has_size 3 || return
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
        refused '^no' kubectl auth can-i $account get pods/other && refused '^no' kubectl auth can-i $account list pods &&
        refused Forbidden kubectl get $account namespace kube-system &&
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

# A finalizer keeps a deleted pod from returning.
hold() { kubectl patch pod "raftkv-$1" -p '{"metadata":{"finalizers":["test.example/hold"]}}'; }
release() { kubectl patch pod "raftkv-$1" -p '{"metadata":{"finalizers":null}}'; }
running() { objects pods 'select(.metadata.deletionGracePeriodSeconds != 0).metadata.name'; }
has_stopped() { [[ " $(running) " != *" raftkv-$1 "* ]]; }
take_down() { hold "$1" && kubectl delete pod --wait=false "raftkv-$1" && within 60 has_stopped "$1"; }
is_needed() { grep -E ' started |keeps running' "node/$namespace/raftkv-$1.log" | tail -n 1 | grep preStop; }
delete_needed() { kubectl delete pod --wait=false "raftkv-$1" && within 30 is_needed "$1"; }

# Both remaining pods are deleted, as by two rollouts. Once the first pod is back, they must go one after the other.
roll_without_one() {
    local from
    take_down 0 && upgrade --set 'extraArgs={--heal-limit=5}' && within 30 is_needed 2 && delete_needed 1 &&
        within 60 has_acknowledged $(($(acknowledged) + 1000)) && is 'raftkv-1 raftkv-2' running &&
        from=$(wc -l <kubelet.log) && release 0 && kubectl rollout status statefulset/raftkv --timeout 2m && settles 3 &&
        is 'starting 0 ended 2 starting 2 ended 1 starting 1' \
            xargs < <(tail -n "+$((from + 1))" kubelet.log | sed 's|default/raftkv-||; s/ at .*//')
}

# Four of the seven voters leave, and the leader is among them. At first their hooks may not read the number of replicas.
shrink_by_majority() {
    local pod
    within 30 in_pod 0 leader transfer raftkv-5 && kubectl get role raftkv -o json | jq '{rules}' >rules.json &&
        kubectl patch role raftkv -p '{"rules":[]}' &&
        within 30 refused '^no' kubectl auth can-i --as=system:serviceaccount:default:raftkv get statefulsets/raftkv \
            --subresource=scale && scale 3 || return
    for pod in 3 4 5 6; do within 30 grep 'preStop: this pod may not read' "node/default/raftkv-$pod.log" || return; done
    within 60 has_acknowledged $(($(acknowledged) + 500)) && is "$(numbered raftkv-%g:voter 7)" roster &&
        kubectl patch role raftkv --patch-file rules.json && settles 3 && has_volumes 7
}

is_replaced() { # POD FORMER_ID
    local now
    now=$(ids) && [[ $now != *$2* ]] && id_of "$1"
}

lose_volume() { # POD
    local id
    id=$(id_of "$1") && POD=raftkv-$1 manual 'Repairs in Kubernetes' && within 120 is_replaced "$1" "$id" && settles 5
}

regrow() {
    local volume
    volume=$(volume_of data-raftkv-4) && scale 5 && settles 5 && is "$volume" volume_of data-raftkv-4 &&
        raftkv-check data "$volume"/removed.*/raftkv-4.raftkv && [ ! -e "$volume/removed" ]
}

# The member is removed behind the chart's back, as after a pod that was deleted by force.
readmit() {
    local id
    id=$(id_of 4) && in_pod 0 member remove raftkv-4 &&
        within 30 is False field '.status.conditions[0].status' "/api/v1/namespaces/$namespace/pods/raftkv-4" &&
        kubectl delete pod raftkv-4 && within 120 is_replaced 4 "$id" && settles 5
}

in_archiver() { kubectl exec deployment/raftkv-archiver -- "$@"; }

refuses_wrong_archives() {
    local render=(render --set)
    refused 'either' "${render[@]}" archive.bucket=s3://backups,archive.claim=archive &&
        refused 'must have the form' "${render[@]}" archive.bucket=backups &&
        refused 'needs archive.keySecret' "${render[@]}" archive.claim=archive &&
        refused 'needs archive.bucketSecret' "${render[@]}" archive.bucket=s3://backups,archive.keySecret=key
}

renders_other_credentials() {
    local settings=archive.bucket=s3://backups,archive.keySecret=key,archive.serviceAccountName=writer
    settings+=',archive.initContainers[0].name=copy,archive.initContainers[0].image=tool,archive.extraVolumes[0].name=tool'
    settings+=',archive.extraVolumeMounts[0].name=tool,archive.extraVolumeMounts[0].mountPath=/tool'
    render --set "$settings" | python3 -c '
import sys, yaml
pods = {d["kind"]: d["spec"]["template"]["spec"] for d in yaml.safe_load_all(sys.stdin) if d and "template" in d.get("spec", {})}
pod = pods["Deployment"]
assert (pod["serviceAccountName"], pods["StatefulSet"]["serviceAccountName"]) == ("writer", "raftkv")
assert pod["initContainers"] == [{"name": "copy", "image": "tool"}]
for parts in pod["volumes"], pod["containers"][0]["volumeMounts"]:
    assert {part["name"] for part in parts} == {"temporary", "key", "tool"}
assert "AWS_SHARED_CREDENTIALS_FILE" not in str(pod)'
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
    rm -f archived.db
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
    volume=$(new_volume archive) && upgrade --set archive.bucket=,archive.claim=archive && is_archived "$volume/raftkv"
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
        diff <("$python" -c "$to_json" <examples/deploy/chart/files/alerts.yml | jq -S .groups) \
            <(kubectl get prometheusrule raftkv -o json | jq -S '.spec.groups[:-1]') || return
    read -r scheme name secret < <(kubectl get podmonitor raftkv -o json |
        jq -r '.spec.podMetricsEndpoints[] | "\(.scheme) \(.tlsConfig.serverName) \(.authorization.credentials.name)"')
    bearer=$(field '.data.token | @base64d' "/api/v1/namespaces/default/secrets/$secret") && [ "$scheme" = https ] &&
        via_service "$name" /metrics -H 'Host: 127.0.0.1' --oauth2-bearer "$bearer" | grep -x 'raftkv_voters 5'
}

reinstall() {
    local before
    before=$(ids) && stop "$load" && ! wrong && helm get values raftkv -o yaml >values.yaml && uninstall &&
        helm install raftkv $chart -f values.yaml &&
        within 120 has_size 5 && is "$before" ids && within 20 has_writes 4
}

has_said() { grep "restore: $1" "node/$namespace/raftkv-0.log"; }
restores() { grep -c 'restore: raftkv-0 is the first member' "node/$namespace/raftkv-0.log"; }

# The manual's commands take the values of the lost release, whose archiver last wrote to a volume.
restore_from_bucket() {
    manual 'Restoring in Kubernetes' && excuse && within 60 has_size 5 && is s3/backups/prod in_pod 4 get archived &&
        refused unauthenticated via_service raftkv.default.svc /kv/archived && is 1 restores && ! wrong
}

restart_restored() {
    local before
    before=$(ids) && in_pod 1 put archived later && kubectl delete pod raftkv-0 && within 60 has_said '.* raftkv-0.raftkv exists' &&
        within 60 has_size 5 && is "$before" ids && is later in_pod 0 get archived && is 1 restores
}

# The third pod to go must be forced, and the fourth has no majority to keep. The pod that waits can itself be deleted.
lose_restored_volume() {
    local id pod
    id=$(id_of 0) || return
    take_down 1 && take_down 2 && hold 3 && delete_needed 3 && POD=raftkv-3 manual 'Rollouts in Kubernetes' 2 &&
        within 60 has_stopped 3 && excuse && take_down 4 && grep 'no voter is ready' "node/$namespace/raftkv-4.log" &&
        POD=raftkv-0 manual 'Repairs in Kubernetes' && within 60 has_said 'waiting until raftkv-4' &&
        kubectl delete pod raftkv-0 || return
    for pod in 1 2 3 4; do release $pod || return; done
    within 60 has_said '.* belongs to a cluster' && within 120 is_replaced 0 "$id" && within 60 has_size 5 &&
        is later in_pod 0 get archived && is 1 restores && ! wrong && uninstall
}

new_secret() {
    rm -rf tls && raftkv-ctl certs --dir tls --node "tls=*.raftkv-members.$namespace.svc,raftkv" &&
        kubectl create secret generic raftkv-tls --from-file=tls/ca.crt,tls/tls.crt,tls/tls.key
}

# A node trusts a client that comes from a loopback address.
from_afar() { # PATH [CURL_ARGUMENT...]
    [ -n "${CONFINED:-}" ] && ip address replace 10.9.0.1 dev lo && via_service raftkv "$1" --interface 10.9.0.1 "${@:2}"
}

closed_manifest() {
    kubectl create namespace $namespace && prepare_namespace && new_secret &&
        kubectl apply -f $manifest && within 60 has_size 3 && in_pod 1 put color blue &&
        refused 'error: 40[13]' from_afar /kv/color && in_pod 0 auth enable >admin.token &&
        within 30 is blue from_afar '/kv/color?raw' --oauth2-bearer "$(<admin.token)"
}

# One pod is down, and another waits for it.
stops_all() { # COMMAND...
    within 60 has_size 3 && take_down 0 && delete_needed 2 && "$@" && within 20 is '' running && release 0 &&
        within 60 has_no_pods && ! wrong
}

stops_in_foreground() {
    stops_all kubectl delete statefulset raftkv --cascade=foreground --wait=false &&
        kubectl wait --for=delete statefulset/raftkv && kubectl apply -f $manifest
}

plain_manifest() {
    render --set scaleGuard=cluster | sed '/^  namespace: /d' >open.yaml &&
        kubectl create namespace $namespace && prepare_namespace && kubectl apply -f open.yaml && within 60 has_size 3 &&
        in_pod 1 put color blue && refuses_to_shrink &&
        is blue curl -fsS -H 'Host: raftkv.shop.svc.cluster.local' "http://$(head -n 1 node/shop/ready):5001/kv/color?raw"
}

# Only the fourth pod gets the changed variable, with which it takes a node of another cluster for the founders.
shrink_beside_stranger() {
    local port
    port=$(free_port)
    start stranger raftkv-node --port "$port" --data-dir stranger
    within 30 curl -fs "127.0.0.1:$port/readyz" &&
        kubectl patch statefulset raftkv -p '{"spec":{"updateStrategy":{"rollingUpdate":{"partition":3}}}}' &&
        kubectl set env statefulset/raftkv -c raftkv "RAFTKV_ENDPOINTS=http://127.0.0.1:$port" &&
        scale 4 && within 60 has_size 4 && scale 3 && within 60 has_size 3 && has_volumes 4 &&
        kubectl rollout undo statefulset/raftkv && ! wrong
}

scale_to_nothing() {
    local before
    scale 4 && within 60 has_size 4 && before=$(ids) && kubectl delete validatingadmissionpolicybinding raftkv &&
        within 30 scale 0 && within 60 has_no_pods && has_volumes 4 && scale 4 && within 60 has_size 4 && is "$before" ids &&
        is blue in_pod 3 get color && ! wrong
}

# Ends with the color blue in a backup and at $version of an archive, and with red later in that archive.
fill_claim() {
    local volume ctl=(raftkv-ctl --endpoints "$(head -n 1 "node/$namespace/ready")")
    volume=$(new_volume backups) && mkdir "$volume" && in_pod 0 backup - >"$volume/backup.db" || return
    start archiver "${ctl[@]}" archive run --archive "$volume/archive" --interval 1s
    rm -f archived.db
    within 60 raftkv-ctl archive get --archive "$volume/archive" archived.db && version=$(in_pod 0 put color blue) &&
        within 60 raftkv-ctl archive get --archive "$volume/archive" --at "$(in_pod 0 put color red)" archived.db &&
        stop "$pid" && chmod -R a+rX "$volume" && kubectl delete --ignore-not-found -f open.yaml &&
        within 60 has_no_pods && excuse
}

restore_with() { # SETTINGS
    kubectl delete pvc -l app=raftkv && helm install raftkv $chart --namespace $namespace --set "insecure=true,$1" &&
        within 60 has_size 3 && is blue in_pod 2 get color && [ ! -e "$(volume_of data-raftkv-0)/restoring" ] && ! wrong &&
        uninstall
}

restore_from_url() {
    local port
    port=$(free_port)
    start files "$python" -m http.server --bind 127.0.0.1 --directory "$(volume_of backups)" "$port"
    within 30 curl -fsI "127.0.0.1:$port/backup.db" && restore_with "restore.backup=http://127.0.0.1:$port/backup.db"
}

secure_release() {
    local before
    write_kubeconfig $namespace && helm install raftkv $chart --set insecure=true && within 60 has_size 3 && before=$(ids) &&
        new_secret && manual 'Upgrading a release of 0.5.0' 2 && excuse && within 60 has_size 3 && is "$before" ids &&
        refused unauthenticated from_afar /kv/color && is blue from_afar '/kv/color?raw' --oauth2-bearer "$(<admin.token)"
}

check 'the API server, the controllers and the kubelet start' begin_kubernetes || exit
check 'kubernetes.yaml is what manifest.sh prints' is_current
check 'the chart is not installed without TLS, unless insecure is set' is_closed
check 'an alert fires while a release has no pods' misses_pods monitoring.podMonitor=true
check 'it does so beside the other alerts too' misses_pods monitoring.podMonitor=true,monitoring.alerts=true
check 'incomplete settings of an archive are refused' refuses_wrong_archives
check 'the archiver can have an account and volumes of its own, and then needs no Secret' renders_other_credentials
check 'misspelt and contradictory values are refused' refuses_wrong_values
check 'the values of 0.4.0 are accepted' takes_former_values
check 'the usual values reach all pods' takes_usual_values
check 'every object names its namespace' names_namespace
check 'helm installs three voters with TLS and users' install || exit
check 'clients need a token, and the pods may only read their own objects' is_confined
check 'fewer than three replicas are refused' refuses_to_shrink || exit
check 'a rollout keeps the majority while a pod is down' roll_without_one || exit
check '3 to 7 replicas' grow_with_helm || exit
check '7 to 3 replicas: the pods stay until their members are removed' shrink_by_majority || exit
check '3 to 5 replicas: the data of the removed members is kept' regrow || exit
check "a founder's volume is deleted" lose_volume 1 || exit
check 'a member that was removed by hand returns with its next pod' readmit || exit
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
check 'a lost cluster is restored from the bucket' restore_from_bucket || exit
check 'a restart of the first pod restores nothing' restart_restored
check 'nor does the loss of its volume while all other pods are down' lose_restored_volume
namespace=bank
check 'kubernetes.yaml serves no client until authentication is enabled' closed_manifest || exit
check 'no pod waits when the StatefulSet is deleted in the foreground' stops_in_foreground || exit
check 'nor when the namespace is deleted' stops_all kubectl delete namespace $namespace --wait=false
namespace=shop
check 'the pods run without TLS if insecure is set' plain_manifest || exit
check 'a surplus pod leaves its own cluster, although the founders have another' shrink_beside_stranger
check 'without the guard, scaling to 0 keeps the volumes and the members' scale_to_nothing
check 'a claim gets a backup and an archive' fill_claim || exit
check 'a backup is restored from the claim' restore_with restore.claim=backups,restore.backup=backup.db
check 'a backup is restored from a URL' restore_from_url
check 'a version of the archive is restored' restore_with "restore.claim=backups,restore.archive=archive,restore.at=$version"
check 'an open release is secured, and keeps its members and keys' secure_release || exit
check 'no pod waits when the release is uninstalled' stops_all helm uninstall raftkv
finished
