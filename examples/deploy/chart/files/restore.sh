# shellcheck shell=sh disable=SC2154 # see common.sh
# Gives the first pod the state of a backup or an archive, if neither it nor any other pod belongs to a cluster. The
# arguments are the node's options. The data directory is built in the folder "restoring", and gets its name last, so no
# client or member has ever seen what that folder holds.
set -eu
data=$POD.raftkv

say() { echo "restore: $*" >&2; }

# Prints the id of the node's cluster and the causes for which it is not ready, as "ID/,CAUSE,CAUSE,".
condition_of() { # URL [CURL_ARGUMENT...]
    url=$1 && shift
    ask_node -o /dev/null -w '%header{raftkv-cluster}/,%header{raftkv-cause},' "$@" "$url/readyz" || :
}

# Exits if another pod belongs to a cluster. Otherwise it sets `obstacle`, unless all others say that they are empty.
# Silence proves nothing, because the pods of a living cluster may be restarting. Surplus pods may still be members.
survey() {
    obstacle='' replicas=$(read_replicas) ordinal=0
    case $replicas in [0-9]*) ;; *) obstacle="cannot read $scale: $replicas" && return ;; esac
    while [ $((ordinal += 1)) -lt 15 ] || [ $ordinal -lt "$replicas" ]; do
        other=${POD%-*}-$ordinal
        case $(condition_of "${URL%%:*}://$other.${URL#*.}") in
        [0-9a-f]*) say "nothing is restored, because $other belongs to a cluster" && exit 0 ;;
        *,joining,*) ;;
        *) [ $ordinal -ge 3 ] && [ $ordinal -ge "$replicas" ] || obstacle="waiting until $other says that it has no data" ;;
        esac
    done
}

# Whether the data directory is that of a node that has only waited to join. The check copies it, so a large one is not tried.
is_unused() {
    for kept in "$data"/damaged "$data"/former.* "$data"/diverged.*; do
        [ ! -e "$kept" ] && [ ! -L "$kept" ] || return 1
    done
    [ "$(du -skL --exclude=raftkv.ballast "$data" | cut -f1)" -lt 1024 ] &&
        raftkv-check data --temp-dir restoring "$data" >restoring/report 2>&1 &&
        grep -q '/raft.db: .* of cluster 0\{32\}, term 0, log from 1 to 0$' restoring/report
}

# Sets `file` to the backup.
fetch() {
    file=restoring/backup
    case ${BACKUP:-} in
    '') raftkv-ctl archive get ${AT:+--at "$AT"} ${LINE:+--line "$LINE"} $file ;;
    http://* | https://*) curl -fsSL --speed-limit 1 --speed-time 60 -o $file "$BACKUP" ;;
    *) file=$BACKUP ;;
    esac
}

# A restored directory refuses --join until it has served. Only this pod can reach the node meanwhile, and its
# certificate need not name that address.
serve_once() { # OPTION...
    raftkv-node "$@" --data-dir restoring/data --host 127.0.0.1 &
    node=$!
    until ask_node -fk -o /dev/null "${URL%%:*}://127.0.0.1:${URL##*:}/readyz"; do
        kill -0 $node
        sleep 1
    done
    kill $node
    wait $node
}

restore() { # OPTION...
    said=''
    while survey; [ -n "$obstacle" ]; do
        [ "$obstacle" = "$said" ] || say "$obstacle"
        said=$obstacle
        sleep 1
    done
    mkdir restoring
    fetch
    raftkv-node restore --data-dir restoring/data ${ABOVE_VERSION:+--above-version "$ABOVE_VERSION"} "$file" >restoring/report
    sed 2q restoring/report >&2 # the rest is advice for a restore by hand
    serve_once "$@"
    if [ -e "$data" ]; then
        unused=unused.$(date +%s).$data
        mv -T "$data" "$unused"
        say "$data belonged to no cluster, and is now $unused"
    fi
    mv -T restoring/data "$data"
    sync .
    rm -r restoring
    say "$POD is the first member of the restored cluster"
}

[ "${POD##*-}" = 0 ] || exit 0
rm -rf restoring
if [ -e "$data" ]; then
    mkdir restoring
    is_unused && restores=true || restores=false
    rm -rf restoring
    if ! $restores; then
        say "nothing is restored, because $data exists and may hold data"
        say "if the cluster is lost, copy what is left, delete the volumes of all pods, and install the chart again"
        exit 0
    fi
fi
# The first process of a container ignores a signal for which it has no handler, and a shell runs one only while it waits.
trap 'exit 143' TERM
restore "$@" &
wait $!
