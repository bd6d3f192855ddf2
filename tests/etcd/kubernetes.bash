# shellcheck shell=bash
# A kube-apiserver on the store, and requests to it.
# shellcheck source=tests/etcd/common.bash
. "$(dirname "${BASH_SOURCE[0]}")/common.bash"
need kube-apiserver openssl
port=$(free_port) token=$(openssl rand -hex 16)
# shellcheck disable=SC2034 # for the scripts that source this file
server=https://127.0.0.1:$port maps=/api/v1/namespaces/many/configmaps
openssl genrsa -out "$room/accounts.key" 2048 2>/dev/null
echo "$token,admin,1,system:masters" >"$room/tokens"
options=(-sS --fail-with-body --max-time 120 --cacert "$room/apiserver.crt" -H "Authorization: Bearer $token"
    -H 'Content-Type: application/json')

api() { curl "${options[@]}" "$server$1" "${@:2}"; }
field() { api "$2" "${@:3}" | jq -r "$1"; }

write_kubeconfig() { # NAMESPACE
    export KUBECONFIG=$room/kubeconfig KUBECACHEDIR=$room/cache KUBERC=off
    cat >"$KUBECONFIG" <<END
{apiVersion: v1, kind: Config, current-context: c, contexts: [{name: c, context: {cluster: c, user: u, namespace: $1}}],
 clusters: [{name: c, cluster: {server: "$server", certificate-authority: "$room/apiserver.crt"}}],
 users: [{name: u, user: {token: "$token"}}]}
END
}

# serve [OPTION...]: starts or restarts it. It advertises loopback, which works only without the reconciler of endpoints.
serve() {
    local scheme=${http%%:*} tls=()
    ! has_tls || tls=(--etcd-cafile="$STORE/tls/ca.crt" --etcd-certfile="$STORE/tls/client.crt"
        --etcd-keyfile="$STORE/tls/client.key")
    [ -z "${apiserver:-}" ] || stop "$apiserver" KILL
    start apiserver kube-apiserver --etcd-servers="$scheme://${grpc//,/,$scheme://}" "${tls[@]}" \
        --cert-dir="$room" --secure-port="$port" \
        --bind-address=127.0.0.1 --advertise-address=127.0.0.1 --external-hostname=127.0.0.1 --endpoint-reconciler-type=none \
        --token-auth-file="$room/tokens" --authorization-mode=RBAC --service-cluster-ip-range=10.0.0.0/24 \
        --service-account-issuer="$server" --service-account-{,signing-}key-file="$room/accounts.key" \
        --event-ttl=5s --lease-reuse-duration-seconds=1 --etcd-count-metric-poll-period=5s "$@"
    apiserver=$pid
    within 120 is ok api /readyz || { grep -v '^I' "$room/apiserver.log" | tail -n 8 && false; }
}

no_complaints() { ! grep -E 'PrevKv=nil|compact failed|Unimplemented|Failed to parse etcd|too_many_pings|code = (Internal|Unknown)' "$room/apiserver.log"; }
