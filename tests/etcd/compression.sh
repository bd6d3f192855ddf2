#!/usr/bin/env bash
# Reports how much RaftKV compresses the objects that Kubernetes' API server writes. The controller manager makes the pods
# of a deployment, and this script writes what their kubelets would. Each row counts the large values of one step.
#
#     run.sh compression.sh
# shellcheck disable=SC2317 # functions are called through `check`
# shellcheck source=tests/etcd/kubernetes.bash
. "$(dirname "$0")/kubernetes.bash"
need kube-controller-manager sqlite3
cat >"$room/kubeconfig" <<END
{apiVersion: v1, kind: Config, current-context: c, contexts: [{name: c, context: {cluster: c, user: u}}],
 clusters: [{name: c, cluster: {server: "$server", certificate-authority: "$room/apiserver.crt"}}],
 users: [{name: u, user: {token: "$token"}}]}
END
count=50 pods=/api/v1/namespaces/default/pods counted=0 rows=()

# step NAME COMMAND...: runs the command, and counts the values that a backup has gained.
step() {
    local plain stored values
    check "$@" && "$bin/raftkv-ctl" backup --endpoints "$(peer_url 1)" "$room/$counted.db" >/dev/null || exit
    read -r counted values plain stored < <(sqlite3 -separator ' ' "$room/$counted.db" "SELECT max(id), count(*),
        sum(iif(frame IS NULL, length(value), value)), sum(length(coalesce(frame, value))) FROM large WHERE id > $counted")
    rows+=("$(printf '%-22s %7d %7d %7d' "$1" "$values" $((plain / values)) $((stored / values)))")
}

deploy() {
    start controllers kube-controller-manager --kubeconfig="$room/kubeconfig" --secure-port=0 --bind-address=127.0.0.1 \
        --controllers=deployment,replicaset,serviceaccount
    jq -n --argjson count "$count" '{app: "web", tier: "frontend"} as $labels | {httpGet: {path: "/healthz", port: 8080}} as $probe |
        {metadata: {name: "web"}, spec: {replicas: $count, selector: {matchLabels: $labels}, template: {metadata: {$labels},
         spec: {volumes: [{name: "config", configMap: {name: "web"}}], containers: [{name: "web", image: "images.example/web:1.4.2",
            ports: [{containerPort: 8080}], env: [{name: "LOG_LEVEL", value: "info"}, {name: "REGION", value: "north"}],
            resources: {requests: {cpu: "100m", memory: "128Mi"}, limits: {memory: "256Mi"}}, livenessProbe: $probe,
            readinessProbe: $probe, volumeMounts: [{name: "config", mountPath: "/etc/web"}]}]}}}}' >"$room/deployment"
    api /apis/apps/v1/namespaces/default/deployments -d "@$room/deployment" && within 120 is "$count" field '.items | length' $pods
}

report_status() {
    local name
    for name in $(field '.items[].metadata.name' $pods); do
        api "$pods/$name" | jq --arg id "$(openssl rand -hex 32)" --arg digest "$(openssl rand -hex 32)" '(now | todate) as $now |
            .status += {phase: "Running", hostIP: "10.1.0.7", podIP: "10.2.3.4", startTime: $now,
              conditions: [{type: ("PodReadyToStartContainers", "Initialized", "Ready", "ContainersReady", "PodScheduled"),
                status: "True", lastTransitionTime: $now}],
              containerStatuses: [{name: "web", ready: true, started: true, restartCount: 0, state: {running: {startedAt: $now}},
                image: "images.example/web:1.4.2", imageID: "images.example/web@sha256:\($digest)", containerID: "containerd://\($id)"}]} |
            del(.metadata.managedFields)' | api "$pods/$name/status?fieldManager=kubelet" -X PUT -d @- || return
    done
}

create_leases() {
    local i
    for ((i = 0; i < count; i++)); do
        jq -n --arg name "worker-$i.north.example" --arg uid "$(</proc/sys/kernel/random/uuid)" '
            {metadata: {$name, ownerReferences: [{apiVersion: "v1", kind: "Node", $name, $uid}]},
             spec: {holderIdentity: $name, leaseDurationSeconds: 40, renewTime: (now | strftime("%Y-%m-%dT%H:%M:%S.123456Z"))}}' |
            api '/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases?fieldManager=kubelet' -d @- || return
    done
}

step 'the built-in objects' serve
step 'new pods' deploy
stop "$pid" # the controllers would write the status of the deployment
step 'running pods' report_status
step 'leases of nodes' create_leases
printf '%-22s %7s %7s %7s\n' 'mean size in bytes' values plain stored
printf '%s\n' "${rows[@]}"
finished
