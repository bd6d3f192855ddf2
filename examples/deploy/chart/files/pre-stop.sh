# shellcheck shell=sh disable=SC2154 # see common.sh
# Removes this pod's member if the StatefulSet has shrunk, and otherwise waits while the majority needs it. The node
# keeps voting until this script ends.
set -u
ordinal=${POD##*-}
removal_seconds=3600 election_seconds=10 said=''

# Kubernetes discards the output of a hook, so this writes to the node's log.
say() {
    [ "$*" = "$said" ] || echo "preStop: $*" >>/proc/1/fd/2
    said=$*
}

is_deleted() { # PATH
    case $(ask_kubernetes "$1") in *'"deletionTimestamp":"'* | *'}404') ;; *) return 1 ;; esac
}

# Sets `replicas`, and returns whether the cluster is being stopped with all its members.
all_stop() {
    replicas=$(read_replicas)
    case $replicas in
    0 | 1 | 2 | 'status 404') ;;
    # Uninstalling takes this right away, but it also deletes the Service that gives the pod its name.
    'status 401' | 'status 403') ! ask_node -o /dev/null "$URL/livez" ;;
    *) is_deleted "$statefulset" || is_deleted "api/v1/namespaces/$NAMESPACE" ;;
    esac
}

# Returns whether this pod's node is outside all clusters. Only that node can tell, because the founders may belong to
# another cluster than it does. It calls itself removed only once its cluster has committed the removal.
has_left() {
    case $(ask_node "$URL/node") in
    *'"state":"removed"'*) touch removed ;; # for set-aside.sh
    *'"state":"forming"'*) ;;
    *) return 1 ;;
    esac
}

# Sets `answer` and `status`.
remove_through() { # ENDPOINTS
    answer=$(raftkv-ctl --endpoints "$1" member remove --yes --wait 30s "$POD" 2>&1)
    status=$?
}

# Returns whether the member is to stay, or has left. The pods of a large shrink may be a majority, and must leave one
# after the other.
is_settled() {
    case $replicas in
    [0-9]*) [ "$ordinal" -ge "$replicas" ] || return 0 ;;
    'status 401' | 'status 403') say "this pod may not read $scale"; return 1 ;;
    *) say "cannot read $scale"; return 1 ;;
    esac
    # A name is listed twice during a replacement, so the work is not done before the answer is "not found".
    remove_through "$URL,$RAFTKV_ENDPOINTS"
    if [ "$status" = 2 ]; then # the founders belong to another cluster
        has_left && return
        remove_through "$URL"
    fi
    case $status in
    0) say "$POD has been removed" ;;
    1)
        has_left && return
        say "$POD is not listed, but its node has not learned of a removal"
        ;;
    *) say "$POD is not removed yet: $answer" ;;
    esac
    return 1
}

# Of the pods that are deleted together, the one with the highest number goes first, and the others do not count on it.
goes_first() { # NAME
    [ "${1%-*}" = "${POD%-*}" ] && [ "${1##*-}" -gt "$ordinal" ] && is_deleted "api/v1/namespaces/$NAMESPACE/pods/$1"
}

# Returns whether this member is no voter, or a majority is ready without it. Sets `has_majority` if any voter is ready.
# While the voters change, those that come or go raise the majority, and are not counted on.
is_spare() {
    voters=0 staying=0 votes=false missing=''
    members=$(ask_node -f "$URL/members") || return
    for voter in $(echo "$members" | tr '{' '\n' |
        sed -n '/"role":"learner"/d; s/^"name":"\([^"]*\)".*"url":"\([^"]*\)".*"role":"\([^"]*\)".*/\1=\3=\2/p'); do
        name=${voter%%=*} voters=$((voters + 1))
        ask_node -gf -o /dev/null "${voter##*=}/readyz" && ready=true has_majority=true || ready=false
        if [ "$name" = "$POD" ]; then
            votes=true
        elif $ready && [ "${voter%=*}" = "$name=voter" ] && ! goes_first "$name"; then
            staying=$((staying + 1))
        else
            missing="$missing $name"
        fi
    done
    if ! $votes || [ $((2 * staying)) -gt $voters ]; then return 0; fi
    ! $has_majority || say "$POD keeps running, because the majority needs it until more of these are ready:$missing"
    return 1
}

# The first three pods are the founders, through which all others join. They are never removed.
if [ "$ordinal" -ge 3 ]; then
    has_left # an operator may have removed the member
    deadline=$(($(date +%s) + removal_seconds))
    until all_stop || is_settled || [ "$(date +%s)" -ge $deadline ]; do sleep 1; done
    has_left && exit 0
fi

# Kubernetes goes on with a rollout although other pods are down. No voter is ready during an election either, so only
# a longer time without one shows that there is no majority to keep.
deadline=''
while has_majority=false; ! all_stop && ! is_spare; do
    if $has_majority; then
        deadline=''
    elif [ "$(date +%s)" -ge "${deadline:=$(($(date +%s) + election_seconds))}" ]; then
        say "$POD stops, because no voter is ready"
        break
    fi
    sleep 1
done
