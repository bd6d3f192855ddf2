#!/usr/bin/env bash
# Kills, cuts off and restarts members of the store while clients write and watch through kube-apiserver, first with
# its watch cache and then without. ledger.py is those clients, and checks that nothing was lost or repeated.
#
#     run.sh [--members COUNT] kubernetes_faults.sh
# shellcheck disable=SC2317 # functions are called through `check`
# shellcheck source=tests/etcd/kubernetes.bash
. "$(dirname "$0")/kubernetes.bash"
# shellcheck source=tests/etcd/faults.bash
. "$(dirname "$0")/faults.bash"

victim() { within 30 leading_member >&2 && leading_member; }

seen() { grep -c "^$1 " "$room/$round.log"; }
has_seen() { [ "$(seen "$1")" -ge "$2" ]; }
carries_on() {
    within 90 has_seen acknowledged $(($(seen acknowledged) + 60)) && within 90 has_seen event $(($(seen event) + 60)) &&
        return
    grep -vE '^(acknowledged|event) ' "$room/$round.log" | tail -n 8
    return 1
}

# Events must flow during the partition, so a watch on the member that is cut off has to move to another.
endures() { within 90 has_seen acknowledged $(($(seen acknowledged) + 100)) && carries_on; }

begin() { # [OPTION_OF_LEDGER]
    api /api/v1/namespaces -d '{"metadata":{"name":"'"$round"'"}}' || return
    start "$round" "$python" -B "$(dirname "$0")/ledger.py" --server "$server" --ca "$room/apiserver.crt" \
        --token "$token" --namespace "$round" --store "$http" "$@"
    ledger=$pid
    carries_on
}

verdict() {
    kill -TERM "$ledger" && within 90 has_seen verdict 1 && stop "$ledger" && grep '^verdict ok' "$room/$round.log" && return
    grep -E '^(wrong|verdict) ' "$room/$round.log" | head -n 10
    return 1
}

check_round() { # NAME [OPTION_OF_LEDGER]
    round=$1
    check 'clients write and watch' begin "${@:2}" || exit
    check_faults
    check 'no object and no event is lost or repeated' verdict
    sed -n 's/^verdict [a-z]* \(.*\)/                 (\1)/p' "$room/$round.log"
}

check 'the API server gets ready' serve --etcd-compaction-interval=0 || exit
check_round cached --may-expire
check 'restart without the watch cache: every watch goes to the store' serve --etcd-compaction-interval=0 --watch-cache=false || exit
check_round direct
# etcd itself answers some calls with Unknown during faults.
is_etcd || check 'the API server has logged no fault of the store' no_complaints
finished
