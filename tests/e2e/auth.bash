# Nodes with TLS and authentication, on top of helper.bash and etcd.bash (load all three).
#
#   start_secure_cluster N [FLAG…]    node1 … nodeN with TLS, and gRPC and etcd ports; waits until they are ready
#   start_secure_node NAME [FLAG…]    one such node; does not wait. restart_node keeps its flags.
#   secure_ready NAME…                waits until /readyz says 200 on each
#   secure_leader                     prints the name of the leader
#   find_secure_roles                 exports $LEADER and $FOLLOWER, names (the latter is empty on a single node)
#   enable_auth [NODE]                exports $ADMIN_TOKEN
#   make_user NAME [ACCESS:PREFIX|ROLE]…      a user with the password NAME-password if $with_password is set, a
#                                     role NAME with these rights, and these roles; prints a token
#   client_certificate NAME           writes $CERTS/NAME.crt and NAME.key
#   as WHO METHOD NODE PATH [JSON] [CURL_ARGUMENT…]   like `http`. WHO is a token, USER:PASSWORD, @NAME for a
#                                     certificate (@node is the members'), or - for nobody. JSON begins with {.
#   manage METHOD PATH [JSON]         `as` the members' certificate on a running node; fails unless the status is 2xx
#   secure_ctl TOKEN|- ARGUMENT…      raftkv-ctl with all nodes as endpoints
#   secure_url_of NAME, secure_endpoints, grpc_address_of NAME; etcd.bash has etcd_address_of NAME
#
# $CERTS is the directory with ca.crt, node.crt and node.key. A client certificate names a user only on
# a node with --tls-client-ca "$CERTS/ca.crt".
# shellcheck disable=SC2154 # set by helper.bash

CERTS=$BATS_FILE_TMPDIR/certs

secure_url_of() { node_file "$1" port https://127.0.0.1:; }
grpc_address_of() { node_file "$1" grpc_port 127.0.0.1:; }

secure_endpoints() {
    local list
    list=$(endpoints)
    echo "${list//http:/https:}"
}

client_certificate() {
    [ -e "$CERTS/$1.crt" ] || "$RAFTKV_BIN/raftkv-ctl" certs --dir "$CERTS" --client "$1" >/dev/null
}

start_secure_node() {
    local dir port
    [ -e "$CERTS/node.crt" ] || "$RAFTKV_BIN/raftkv-ctl" certs --dir "$CERTS" --node node >/dev/null
    prepare_node "$1"
    find_dir "$1"
    if [ ! -e "$dir/grpc_port" ]; then
        free_port port
        echo "$port" >"$dir/grpc_port"
    fi
    start_etcd_node "$1" --grpc-port "$(<"$dir/grpc_port")" \
        --tls-cert "$CERTS/node.crt" --tls-key "$CERTS/node.key" --tls-ca "$CERTS/ca.crt" "${@:2}"
}

start_secure_cluster() {
    local count=$1 i members='' names=()
    shift
    for ((i = 1; i <= count; i++)); do
        names+=("node$i")
        prepare_node "node$i"
        members=$members,node$i=$(secure_url_of "node$i")
    done
    for ((i = 1; i <= count; i++)); do
        start_secure_node "node$i" --cluster "${members#,}" "$@"
    done
    secure_ready "${names[@]}"
}

# Sets the array `identity` to the arguments of curl.
identity_of() { # WHO
    identity=(--cacert "$CERTS/ca.crt")
    case $1 in
    -) ;;
    @*) identity+=(--cert "$CERTS/${1#@}.crt" --key "$CERTS/${1#@}.key") ;;
    *:*) identity+=(--user "$1") ;;
    *) identity+=(--header "Authorization: Bearer $1") ;;
    esac
}

as() {
    local method=$2 url path=$4 identity
    identity_of "$1"
    url=$(secure_url_of "$3")
    shift 4
    [[ ${1:-} != '{'* ]] || set -- -H 'Content-Type: application/json' --data-binary "$@"
    http "$method" "$url" "$path" "${identity[@]}" "$@"
}

manage() {
    local names
    names=$(running_nodes)
    as @node "$1" "${LEADER:-${names%%$'\n'*}}" "${@:2}"
    [[ $http_status == 2* ]] || fail_with "$*: $http_status $http_body"
}

securely_ready() { as @node GET "$1" /readyz --max-time 2 2>/dev/null && [ "$http_status" = 200 ]; }

secure_ready() {
    local name
    for name in "$@"; do
        wait_until "$E2E_WAIT_SECONDS" securely_ready "$name" || { tail -n 5 "$(log_of "$name")" >&2 && return 1; }
    done
}

find_secure_leader() {
    local name
    for name in $(running_nodes); do
        if as @node GET "$name" /node --max-time 1 2>/dev/null && [[ $http_body == *'"state":"leader"'* ]]; then
            echo "$name"
            return
        fi
    done
    return 1
}

secure_leader() { wait_until "$E2E_WAIT_SECONDS" find_secure_leader; }

find_secure_roles() {
    LEADER=$(secure_leader)
    FOLLOWER=$(running_nodes | awk -v leader="$LEADER" '$0 != leader && !found++')
    export LEADER FOLLOWER
}

# shellcheck disable=SC2120 # the argument is optional
enable_auth() {
    LEADER=${1:-${LEADER:-}} manage POST /auth/enable '{}' || return
    ADMIN_TOKEN=$(field .token <<<"$http_body")
    export ADMIN_TOKEN
}

make_user() {
    local name=$1 grant
    manage POST /users "{\"name\":\"$name\"${with_password:+,\"password\":\"$name-password\"}}" || return
    if [[ ${*:2} == *:* ]]; then
        manage POST /roles "{\"name\":\"$name\"}" && manage PUT "/users/$name/roles/$name" || return
    fi
    for grant in "${@:2}"; do
        case $grant in
        *:*) manage POST "/roles/$name/grant" "{\"access\":\"${grant%%:*}\",\"prefix\":\"${grant#*:}\"}" ;;
        *) manage PUT "/users/$name/roles/$grant" ;;
        esac || return
    done
    manage POST /tokens "{\"user\":\"$name\"}" && field .token <<<"$http_body"
}

secure_ctl() {
    local token=()
    [ "$1" = - ] || token=("RAFTKV_TOKEN=$1")
    env "${token[@]}" RAFTKV_ENDPOINTS="$(secure_endpoints)" RAFTKV_TLS_CA="$CERTS/ca.crt" \
        "$RAFTKV_BIN/raftkv-ctl" "${@:2}"
}
