# shellcheck shell=bash
# Two PostgreSQL nodes under Patroni, on the store's JSON gateway. Under root they run as the user postgres.
# shellcheck source=tests/etcd/common.bash
. "$(dirname "${BASH_SOURCE[0]}")/common.bash"
need patroni patronictl psql pg_config
need_modules etcd:python3-etcd dns:python3-dnspython
unset "${!PATRONI_@}" "${!PG@}"
ttl=15 as=() tls=''
declare -A sql_port rest_port process
if has_tls; then
    cp "$STORE"/tls/{ca.crt,client.crt,client.key} "$room"
    tls=", protocol: https, cacert: $room/ca.crt, cert: $room/client.crt, key: $room/client.key"
fi
if [ "$(id -u)" = 0 ]; then
    chown -R postgres "$room"
    as=(setpriv --reuid=postgres --regid=postgres --clear-groups)
fi
for node in one two; do
    sql_port[$node]=$(free_port) rest_port[$node]=$(free_port)
    cat >"$room/$node.yml" <<END
scope: test
name: $node
etcd3: {hosts: "${http#*://}"$tls}
restapi: {listen: "127.0.0.1:${rest_port[$node]}", connect_address: "127.0.0.1:${rest_port[$node]}"}
watchdog: {mode: "off"}
bootstrap:
  dcs: {ttl: $ttl, loop_wait: 2, retry_timeout: 5, postgresql: {use_pg_rewind: true}}
  initdb: [data-checksums, no-sync, {auth: trust}, {locale: C}]
postgresql:
  listen: 127.0.0.1:${sql_port[$node]}
  connect_address: 127.0.0.1:${sql_port[$node]}
  data_dir: $room/$node
  bin_dir: $(pg_config --bindir)
  pgpass: $room/$node.pgpass
  basebackup: {checkpoint: fast}
  authentication: {superuser: {username: postgres, password: test}, replication: {username: copier, password: test}}
  parameters: {unix_socket_directories: "", shared_buffers: 16MB, fsync: "off"}
END
done

run() {
    start "$1" env -C "$room" HOME="$room" "${as[@]}" patroni "$room/$1.yml"
    # shellcheck disable=SC2034 # for the scripts that source this file
    process[$1]=$pid
}
sql() { PGCONNECT_TIMEOUT=10 psql -XqAt -h 127.0.0.1 -p "${sql_port[$1]}" -U postgres -c "$2"; }
role() { curl -fsS --max-time 10 "http://127.0.0.1:${rest_port[$1]}/$2"; }
becomes() { within 90 role "$@" || { tail -n 8 "$room/$1.log" && false; }; }
pctl() { patronictl -c "$room/one.yml" "$@"; }
leader() { ctl get /service/test/leader -w json | jq -r '.kvs[0] | (.value | @base64d) + " since " + (.create_revision | tostring)'; }
end_postgres() { [ ! -f "$room/$1/postmaster.pid" ] || kill -QUIT "$(head -n 1 "$room/$1/postmaster.pid")"; }
before_leaving() { end_postgres one; end_postgres two; } 2>/dev/null

first() { run one && becomes one primary && since=$SECONDS && lock=$(leader); }
second() { run two && becomes two replica; }
copied() { within 30 sql "$1" "create table if not exists t (n int primary key); insert into t values ($3)" && within 60 is "$3" sql "$2" 'select max(n) from t'; }
roles() { pctl list -f json | jq -r 'map(.Member + " " + .Role) | join(", ")'; }
configured() { pctl edit-config --force -p work_mem=7MB && within 30 is 7MB sql one 'show work_mem' && within 30 is 7MB sql two 'show work_mem'; }
stays() { sleep $((since + ttl + 5 > SECONDS ? since + ttl + 5 - SECONDS : 0)) && is "$lock" leader; }
