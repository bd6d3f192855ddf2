#!/usr/bin/env bash
# Takes a running kube-apiserver from etcd to raftkv-etcd and back, by the procedures of raftkv-dropin(7), while the
# clients of ledger.py write and watch. They check that no object and no event is lost. It needs etcd 3.5 and etcdutl.
#
#     run.sh --etcd --members 3 swap.sh
# shellcheck disable=SC2317 # functions are called through `check`
# shellcheck source=tests/etcd/kubernetes.bash
. "$(dirname "$0")/kubernetes.bash"
need etcdutl "$bin/raftkv-etcd"

seen() { grep -c "^$1 " "$room/ledger.log"; }
has_seen() { [ "$(seen "$1")" -ge "$2" ]; }
carries_on() {
    within 120 has_seen acknowledged $(($(seen acknowledged) + 200)) && within 120 has_seen event $(($(seen event) + 200)) &&
        return
    grep -vE '^(acknowledged|event) ' "$room/ledger.log" | tail -n 8
    return 1
}

begin() {
    api /api/v1/namespaces -d '{"metadata":{"name":"swap"}}' || return
    start ledger "$python" -B "$(dirname "$0")/ledger.py" --server "$server" --ca "$room/apiserver.crt" \
        --token "$token" --namespace swap --store "$http" --may-expire
    ledger=$pid
    carries_on
}

await_members() {
    local member
    for member in $(members); do await_member "$member" || return; done
}

replace() { end_member "$1" TERM && ETCD_PROGRAM=$bin/raftkv-etcd launch "$1"; }
replace_first() { replace 1 && carries_on && ! has_ended 1; }
replace_second() { replace 2 && await_member 1 && await_member 2 && carries_on; }
replace_third() { replace 3 && await_members && carries_on && grep -q 'cluster \(formed\|entered\)' "$STORE/3/log"; }

restore() { # MEMBER
    local dir=$STORE/$1 member cluster=''
    for member in $(members); do cluster+=${cluster:+,}n$member=$(peer_url "$member"); done
    mv "$dir/data" "$dir/data.raftkv" && etcdutl snapshot restore "$room/snapshot.db" --name "n$1" --data-dir "$dir/data" \
        --initial-cluster "$cluster" --initial-advertise-peer-urls "$(peer_url "$1")"
}

# The API server is the only writer, so it stands still from before the snapshot until RaftKV has stopped.
go_back() {
    local member
    kill -STOP "$apiserver" && within 30 is_quiet && etcdctl --endpoints="$http" snapshot save "$room/snapshot.db" || return
    for member in $(members); do end_member "$member" TERM || return; done
    for member in $(members); do restore "$member" && launch "$member" || return; done
    await_members && kill -CONT "$apiserver" && carries_on && ! ask "$http/metrics" | grep -q '^raftkv_'
}

is_quiet() {
    local member
    for member in $(members); do
        grep -qx 'etcd_server_proposals_pending 0' <(ask "$(client_url "$member")/metrics") || return
    done
}

verdict() {
    kill -TERM "$ledger" && within 90 has_seen verdict 1 && stop "$ledger" && grep '^verdict ok' "$room/ledger.log" && return
    grep -E '^(wrong|verdict) ' "$room/ledger.log" | head -n 10
    return 1
}

check 'the API server gets ready on etcd' serve --etcd-compaction-interval=0 || exit
check 'clients write and watch' begin || exit
check 'they go on while one member waits as raftkv-etcd' replace_first || exit
check 'the second member ends the conversion' replace_second || exit
check 'the third follows' replace_third || exit
check 'etcd takes over again from a snapshot' go_back || exit
check 'no object and no event is lost or repeated' verdict
sed -n 's/^verdict [a-z]* \(.*\)/                 (\1)/p' "$room/ledger.log"
finished
