# Clients without an identity have a small share of a node, and cannot take that of its users.
# shellcheck disable=SC2030,SC2031,SC2154
load helper
load api
load etcd
load auth

strangers() { # CHECK [FLAG…]
    local addresses
    start_secure_cluster 1 "${@:2}"
    enable_auth node1
    addresses=("$(secure_url_of node1)" "$(grpc_address_of node1)" "$(etcd_address_of node1)")
    cd "$CERTS" || return
    /usr/bin/python3 -B "$REPO/tests/e2e/strangers.py" "$1" "${addresses[@]##*:}" "$ADMIN_TOKEN"
}

@test "their unfinished requests leave the users' memory alone" {
    strangers bodies --memory-limit 256MiB
}

@test "their busy connections give way to new ones" {
    strangers connections --max-connections 20
}

@test "their streams are limited, and end" {
    strangers streams
}

@test "a first password is verified before its large request ends, on every port" {
    strangers passwords
}
