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
# shellcheck source=tests/etcd/ledger.bash
. "$(dirname "$0")/ledger.bash"

victim() { within 30 leading_member >&2 && leading_member; }

# Events must flow during the partition, so a watch on the member that is cut off has to move to another.
endures() { within 90 has_seen acknowledged $(($(seen acknowledged) + 100)) && carries_on; }

check_round() { # NAME [OPTION_OF_LEDGER]
    check 'clients write and watch' begin_ledger "$@" || exit
    check_faults
    check_verdict
}

check 'the API server gets ready' serve --etcd-compaction-interval=0 || exit
check_round cached --may-expire
check 'restart without the watch cache: every watch goes to the store' serve --etcd-compaction-interval=0 --watch-cache=false || exit
check_round direct
# etcd itself answers some calls with Unknown during faults.
is_etcd || check 'the API server has logged no fault of the store' no_complaints
finished
