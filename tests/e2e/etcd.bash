# Nodes with an etcd port, on top of helper.bash.
#
#   start_etcd_node NAME [FLAG…]      start_node with an etcd port; does not wait
#   start_etcd_cluster N [FLAG…]      node1 … nodeN with etcd ports; waits until all are ready
#   etcd_port_of NAME
#   etcd_address_of NAME              127.0.0.1:PORT, for gRPC
#   etcd_url_of NAME                  http://127.0.0.1:PORT, for the gateway
#   etcd_endpoints                    ADDRESS,ADDRESS,… of all nodes that have the port
#   etcd_ctl ARGUMENT…                etcdctl with these endpoints
#   etcd_ctl_at NAME ARGUMENT…        etcdctl with that node alone
#   etcd_field NAME COMMAND…          that field of what a command of etcdctl prints; fails if it has none
#
# restart_node keeps the port.

etcd_port_of() { node_file "$1" etcd_port; }
etcd_address_of() { node_file "$1" etcd_port 127.0.0.1:; }
etcd_url_of() { node_file "$1" etcd_port http://127.0.0.1:; }

start_etcd_node() {
    local dir port
    prepare_node "$1"
    find_dir "$1"
    if [ ! -e "$dir/etcd_port" ]; then
        free_port port
        echo "$port" >"$dir/etcd_port"
    fi
    start_node "$1" --etcd-port "$(<"$dir/etcd_port")" "${@:2}"
}

start_etcd_cluster() {
    local count=$1 i members='' names=()
    shift
    for ((i = 1; i <= count; i++)); do
        names+=("node$i")
        prepare_node "node$i"
        members=$members,node$i=$(url_of "node$i")
    done
    for ((i = 1; i <= count; i++)); do
        start_etcd_node "node$i" --cluster "${members#,}" "$@"
    done
    wait_ready "${names[@]}"
}

etcd_endpoints() {
    local name addresses=
    for name in $(all_nodes); do
        [ ! -e "$(node_dir "$name" etcd_port)" ] || addresses=$addresses,$(etcd_address_of "$name")
    done
    echo "${addresses#,}"
}

# Without endpoints, etcdctl would try its default address.
etcd_ctl_with() { # ENDPOINTS ARGUMENT…
    [ -n "$1" ] || fail_with "no node has an etcd port" || return
    ETCDCTL_API=3 etcdctl --endpoints "$1" --dial-timeout "${E2E_WAIT_SECONDS}s" \
        --command-timeout "${E2E_WAIT_SECONDS}s" "${@:2}"
}

etcd_ctl() { etcd_ctl_with "$(etcd_endpoints)" "$@"; }
etcd_ctl_at() { etcd_ctl_with "$(etcd_address_of "$1")" "${@:2}"; }

etcd_field() { "${@:2}" -w fields | sed -n "s/^\"$1\" : //p" | grep .; }
