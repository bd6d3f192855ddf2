# Only a revocation ends a watch or a lease of etcd's API. The clients are in etcd_logins.py.
load helper
load etcd
load auth
load dropin

add_users() {
    etcd_ctl put k v
    etcd_ctl user add root:secret
    etcd_ctl user add ann:secret
    etcd_ctl role add app
    etcd_ctl role grant-permission app readwrite k
    etcd_ctl user grant-role ann app
    etcd_ctl auth enable
}

clients() { # SCENE NODE ARGUMENT…
    NODE_URL=${NODE_URL:-$(url_of "$2")} /usr/bin/python3 -B "$REPO/tests/e2e/etcd_logins.py" "$1" "$(etcd_address_of "$2")" "${@:3}"
}

on_secure_node() { # SCENE ARGUMENT…
    ETCDCTL_CACERT=$CERTS/ca.crt add_users
    CA_FILE=$CERTS/ca.crt NODE_URL=$(secure_url_of node1) clients "$1" node1 "${@:2}"
}

start_with_jwt() {
    echo secret >"$BATS_TEST_TMPDIR/key"
    start_members 1 --bcrypt-cost=4 --auth-token="jwt,sign-method=HS256,priv-key=$BATS_TEST_TMPDIR/key,ttl=3s"
    add_users
}

@test "watches and renewals outlast the TTL of a JWT, but not a revocation" {
    start_with_jwt
    clients aged m1 0
}

# bats test_tags=long
@test "they also pass the periodic check of idle streams" {
    start_with_jwt
    clients aged m1 12
}

@test "a login lasts beyond 24 hours while it renews a lease, and a login that is too old only renews" {
    start_secure_cluster 1 --enable-faults
    on_secure_node days
}

@test "an evicted login serves where it is used, until it is revoked or its password changes" {
    start_members 1 --bcrypt-cost=4
    add_users
    clients evicted m1 password
}

# bats test_tags=long
@test "an evicted login also serves at a follower, and ends with its right or its user" {
    local follower
    start_members 3 --bcrypt-cost=4
    follower=$(followers | head -n 1)
    add_users
    clients evicted "$follower" right
    etcd_ctl --user root:secret user grant-role ann app
    etcd_ctl --user root:secret role delete other
    clients evicted "$follower" user
}

# bats test_tags=long
@test "in format 6, an evicted login serves until the next change of users or roles" {
    start_secure_cluster 1 --data-format 6
    on_secure_node evicted format-6
}

# bats test_tags=long
@test "a member that lags refuses an evicted login that has been revoked" {
    local follower first
    start_members 3 --bcrypt-cost=4
    first=$(leader) follower=$(followers | head -n 1)
    add_users
    NODE_URL=$(url_of "$first") clients lagging "$follower" "$(pid_of "$follower")" revoke
}

# bats test_tags=long
@test "in format 6, a member that lags refuses an evicted login that has ended" {
    start_secure_cluster 3 --data-format 6
    find_secure_roles
    ETCDCTL_CACERT=$CERTS/ca.crt add_users
    # shellcheck disable=SC2153 # find_secure_roles sets it
    CA_FILE=$CERTS/ca.crt NODE_URL=$(secure_url_of "$LEADER") clients lagging "$FOLLOWER" "$(pid_of "$FOLLOWER")" role
}
