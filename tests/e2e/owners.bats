#!/usr/bin/env bats
# Files that root creates for a service, which runs as another user.
# shellcheck disable=SC2154 # set by be_nobody

load helper
load ctl_jobs

enter_service_directory() {
    [ "$(id -u)" -eq 0 ] || skip "only root can create files for another user"
    be_nobody raftkv-node
    install -d -o 65534 -g 65534 -m 750 "$open_dir/service"
    cd "$open_dir/service" || return
}

start_fails() { # REMEDY FLAG…
    local port
    free_port port
    run ! timeout "$E2E_WAIT_SECONDS" "${as[@]}" "$program" --port "$port" "${@:2}"
    assert_output --regexp "belongs to root, but the node runs as .*$1"
}

@test "root's restore, recovery and certificates belong to the owner of their directory" {
    enter_service_directory
    start_cluster 1
    ctl put a 1
    ctl backup ../backup.db
    stop_node node1
    install -d -o 65534 -g 65534 existing
    touch existing/notes
    raftkv-node restore --data-dir new ../backup.db
    raftkv-node restore --data-dir existing ../backup.db
    raftkv-check recover --write recovered "$(data_dir_of node1)"
    raftkv-ctl certs --dir tls --node n1 --client admin
    assert_equal "$(find . ! -uid 65534 -o ! -gid 65534 | sort | xargs)" \
        './existing/notes ./tls/admin.crt ./tls/admin.key ./tls/ca.key ./tls/issued.pem'
    chown 0:1 tls/n1.key
    chmod 640 tls/n1.key
    raftkv-ctl certs --dir tls --node n1 --replace
    assert_equal "$(stat -c '%u:%g %a' tls/n1.key)" '0:1 640'
}

@test "a node that may not use a file names its owner and the remedy" {
    local file
    enter_service_directory
    start_cluster 1
    stop_node node1
    cp -a "$(data_dir_of node1)" data
    for file in data data/lock data/raft.db data/kv.1.db data/kv.1.db-sums; do
        chown -R 65534 data
        chown 0 "$file"
        start_fails 'chown -R [^ ]+ data' --data-dir data
    done
    start_fails 'create ../data with' --data-dir ../data
    install -m 600 /dev/null private
    start_fails 'chown [^ ]+ private' --config private
    start_fails 'chown [^ ]+ private' --audit-log private
    start_fails 'chown [^ ]+ private' --tls-cert private --tls-key private
}
