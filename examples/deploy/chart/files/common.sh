# shellcheck shell=sh
# The chart puts these functions before pre-stop.sh and restore.sh. URL is that of this pod's node.
account=/var/run/secrets/kubernetes.io/serviceaccount
host=$KUBERNETES_SERVICE_HOST
case $host in *:*) host=[$host] ;; esac
statefulset=apis/apps/v1/namespaces/$NAMESPACE/statefulsets/${POD%-*}
scale=$statefulset/scale

# Prints the object without white space, and then the HTTP status.
ask_kubernetes() { # PATH
    echo "Authorization: Bearer $(cat $account/token)" |
        curl -sg --noproxy '*' --max-time 10 --cacert $account/ca.crt -H @- -w '%{http_code}' \
            "https://$host:$KUBERNETES_SERVICE_PORT/$1" | tr -d ' \n'
}

# Prints the StatefulSet's number of replicas, or else "status" and the HTTP status.
read_replicas() {
    ask_kubernetes "$scale" |
        sed 's/.*"spec":{"replicas":\([0-9]*\).*}200$/\1/; t; s/.*"spec":{}.*}200$/0/; t; s/.*\(...\)$/status \1/'
}

ask_node() { # CURL_ARGUMENT...
    [ -z "${RAFTKV_TLS_CA:-}" ] || set -- --cacert "$RAFTKV_TLS_CA" --cert "$RAFTKV_TLS_CERT" --key "$RAFTKV_TLS_KEY" "$@"
    curl -s --noproxy '*' --max-time 5 "$@"
}
