#!/usr/bin/env bash
# Runs Patroni with a password, and with a role that has only the prefix of its cluster.
#
#     run.sh [--members COUNT] --tls auth_patroni.sh
# shellcheck disable=SC2317 # functions are called through `check`
# shellcheck source=tests/etcd/patroni.bash
. "$(dirname "$0")/patroni.bash"
has_tls || { echo "FAILED $0 needs a store that run.sh --tls has started" && exit 64; }
export PATRONI_ETCD3_USERNAME=patroni PATRONI_ETCD3_PASSWORD=elephant

# No user has the name of the certificate, so Patroni has no right without its password.
secure() {
    ctl user add root:secret && ctl user add patroni:elephant && ctl role add patroni &&
        ctl role grant-permission patroni readwrite --prefix /service/test/ && ctl user grant-role patroni patroni &&
        ctl auth enable && refused 'permission denied' ctl get /service/test/leader &&
        etcdctl_tls+=(--user root:secret)
}

# Setting a password ends the user's logins, even if it is the same one.
logs_in_again() {
    ctl user passwd patroni --interactive=false <<<elephant &&
        within 30 grep -q 'Invalid auth token' "$room/one.log" && since=$SECONDS && stays && configured
}

failover() {
    stop "${process[one]}" KILL
    end_postgres one
    becomes two primary && is 1 sql two 'select n from t'
}

check 'authentication is enabled' secure || exit
check 'the first node takes the lead' first || exit
check 'the second becomes its replica' second || exit
check 'a row is copied' copied one two 1
check 'patronictl lists both' within 30 is 'one Leader, two Replica' roles
check 'the leader outlasts the end of its token' logs_in_again
check 'the leader is killed: failover, with the row' failover
finished
