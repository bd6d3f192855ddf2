#!/bin/sh
# Removes this pod's member if the StatefulSet has shrunk. The node keeps voting until this script ends, so the script
# never gives up on a removal: the pods of a large shrink may be a majority, and must leave one after the other.
set -u
ordinal=${POD##*-}
account=/var/run/secrets/kubernetes.io/serviceaccount
host=$KUBERNETES_SERVICE_HOST
case $host in *:*) host=[$host] ;; esac
scale=https://$host:$KUBERNETES_SERVICE_PORT/apis/apps/v1/namespaces/$NAMESPACE/statefulsets/${POD%-*}/scale

# Kubernetes discards the output of a hook, so this writes to the node's log.
say() { echo "preStop: $*" >>/proc/1/fd/2; }

# Prints the object without white space, followed by the HTTP status.
read_scale() {
    echo "Authorization: Bearer $(cat $account/token)" |
        curl -sg --noproxy '*' --max-time 10 --cacert $account/ca.crt -H @- -w '%{http_code}' "$scale" | tr -d ' \n'
}

# The first three pods are the founders, through which all others join.
[ "$ordinal" -ge 3 ] || exit 0
while :; do
    reply=$(read_scale)
    case $reply in
    *'}200')
        replicas=$(echo "$reply" | sed -n 's/.*"spec":{"replicas":\([0-9]*\).*/\1/p')
        [ "$ordinal" -ge "${replicas:-0}" ] || exit 0
        # A name is listed twice during a replacement, so only "not found" shows that the work is done.
        answer=$(raftkv-ctl member remove --yes --wait 30s "$POD" 2>&1)
        case $? in
        0) say "$POD has been removed" && touch removed ;;
        1) touch removed && exit 0 ;;
        *) say "$POD is not removed yet: $answer" ;;
        esac
        ;;
    *404) exit 0 ;;
    *401 | *403)
        # Uninstalling takes this right away too, but it also stops the founders.
        say "this pod may not read $scale"
        raftkv-ctl member list >/dev/null || exit 1
        ;;
    *) say "cannot read $scale" ;;
    esac
    sleep 1
done
