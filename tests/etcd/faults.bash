# shellcheck shell=bash
# The faults that a store of run.sh goes through. The script that sources this file defines three functions:
#
#     victim        prints the number of the member that leads, after moving the leadership if it wants to
#     carries_on    waits until its programs have made progress
#     endures       the same during a partition
#
# A single member cannot be partitioned, and its clients make progress only after it has returned.

check_faults() {
    check 'the leader is killed, and returns' kill_leader || exit
    alone || check 'the leader is cut off, and returns' partition_leader || exit
    check 'the members restart in turn' restart_members || exit
}

alone() { [ "$(members)" = 1 ]; }

kill_leader() {
    local member
    member=$(victim) && end_member "$member" KILL && { alone || carries_on; } &&
        launch "$member" && await_member "$member" && carries_on
}

partition_leader() {
    local member
    member=$(victim) && isolate "$member" && endures && { ! serves "$member" || ! echo 'it still serves'; } &&
        heal "$member" && await_member "$member" && carries_on
}

restart_members() {
    local member
    for member in $(members); do
        end_member "$member" TERM && launch "$member" && await_member "$member" && carries_on || return
    done
}

[ -e "$STORE/count" ] || { echo "FAILED $0 needs a store that run.sh has started" && exit 64; }
