#!/usr/bin/env bash
# Kills, cuts off and restarts members of the store while Patroni holds its leader key. PostgreSQL must not fail over,
# restart, or refuse a write.
#
#     run.sh [--members COUNT] patroni_faults.sh
# shellcheck disable=SC2317 # functions are called through `check`
# shellcheck source=tests/etcd/patroni.bash
. "$(dirname "$0")/patroni.bash"
# shellcheck source=tests/etcd/faults.bash
. "$(dirname "$0")/faults.bash"

# The member to which the primary's Patroni sends its requests. Its log names each member that it changes to.
chosen_member() {
    local url member
    url=$(sed -n 's/.*Selected new etcd server //p' "$room/one.log" | tail -n 1)
    for member in $(members); do
        [ "$(client_url "$member")" != "$url" ] || { echo "$member" && return; }
    done
    echo "Patroni uses '$url', which is no member" >&2
    return 1
}

# That member is made the leader, so that Patroni loses its connection and the store its leader at once.
victim() {
    local member id
    member=$(chosen_member) && id=$(status_of_member "$member" | jq -r .header.member_id) || return
    { leads "$member" || ctl move-leader "$(printf %x "$id")"; } >&2 && within 10 leads "$member" >&2 && echo "$member"
}

turns() { grep -c 'no action. I am (one), the leader with the lock' "$room/one.log"; }
turns_reach() { [ "$(turns)" -ge "$1" ]; }
carries_on() { within 40 turns_reach $(($(turns) + 2)) || { tail -n 8 "$room/one.log" && false; }; }

# The partition lasts longer than the lease, which only the other members can then renew.
endures() { since=$SECONDS && stays && carries_on; }

# One session inserts five rows a second. It ends if PostgreSQL restarts or becomes read-only.
begin_inserts() {
    printf '%s\n' 'insert into t select max(n) + 1 from t \watch 0.2' >"$room/inserts.sql"
    start inserts psql -X -v ON_ERROR_STOP=1 -h 127.0.0.1 -p "${sql_port[one]}" -U postgres -f "$room/inserts.sql"
    inserts=$pid
    within 30 is t sql two 'select max(n) > 1 from t'
}

no_failover() {
    local last
    kill -0 "$inserts" || { tail -n 3 "$room/inserts.log" && return 1; }
    ! grep -iE 'demot|promot|fatal' "$room/inserts.log" && ! grep -iE 'demot|promot' "$room"/{one,two}.log &&
        is 1 sql one 'select timeline_id from pg_control_checkpoint()' && is t sql two 'select pg_is_in_recovery()' &&
        last=$(sql one 'select max(n) from t') && within 30 is t sql two "select max(n) > $last from t"
}

check 'the first node takes the lead' first || exit
check 'the second becomes its replica' second || exit
check 'a row is copied' copied one two 1 || exit
check 'rows are inserted all the time' begin_inserts || exit
check_faults
check 'the leader key is the same after another TTL' endures
check 'PostgreSQL has not failed over' no_failover
check 'patronictl lists both' within 30 is 'one Leader, two Replica' roles
check 'a change of configuration still reaches both' configured
finished
