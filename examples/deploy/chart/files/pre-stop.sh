# shellcheck shell=sh disable=SC2154 # see common.sh
# Removes this pod's member if the StatefulSet has shrunk. The node keeps voting until this script ends, so the script
# never gives up on a removal: the pods of a large shrink may be a majority, and must leave one after the other.
set -u
ordinal=${POD##*-}

# Kubernetes discards the output of a hook, so this writes to the node's log.
say() { echo "preStop: $*" >>/proc/1/fd/2; }

# Returns whether this pod's node is outside all clusters. Only that node can tell, because the founders may belong to
# another cluster than it does. It calls itself removed only once its cluster has committed the removal.
has_left() {
    case $(ask_node "$URL/node") in
    *'"state":"removed"'*) touch removed ;; # for set-aside.sh
    *'"state":"forming"'*) ;;
    *) return 1 ;;
    esac
}

# The first three pods are the founders, through which all others join.
[ "$ordinal" -ge 3 ] || exit 0
has_left # an operator may have removed the member
while :; do
    replicas=$(read_replicas)
    case $replicas in
    0 | 1 | 2 | 'status 404') exit 0 ;; # founders stop too, so the cluster is being stopped with all its members
    [0-9]*)
        [ "$ordinal" -ge "$replicas" ] || { has_left; exit 0; }
        # A name is listed twice during a replacement, so the work is not done before the answer is "not found".
        answer=$(raftkv-ctl --endpoints "$URL,$RAFTKV_ENDPOINTS" member remove --yes --wait 30s "$POD" 2>&1)
        case $? in
        0) say "$POD has been removed" ;;
        1)
            has_left && exit 0
            say "$POD is not listed, but its node has not learned of a removal"
            ;;
        *) say "$POD is not removed yet: $answer" ;;
        esac
        ;;
    'status 401' | 'status 403')
        # Uninstalling takes this right away too, but it also stops the founders.
        say "this pod may not read $scale"
        raftkv-ctl member list >/dev/null || exit 1
        ;;
    *) say "cannot read $scale" ;;
    esac
    sleep 1
done
