# No API lets the last administrator lock everybody out, or create a name that a URL cannot address.
# shellcheck disable=SC2016,SC2030,SC2031,SC2154
load helper
load api
load etcd
load auth
load dropin

locks_out() { # WHO METHOD PATH [JSON]
    as "$1" "$2" "${FOLLOWER:-node1}" "${@:3}"
    refused 409 conflict not_applied || return
    holds '.error | (.message | contains("lock out the last administrator")) and (.retryable | not)'
}

allowed() { # WHO METHOD PATH [JSON]
    as "$1" "$2" "${FOLLOWER:-node1}" "${@:3}"
    [[ $http_status == 2* ]] || fail_with "$*: $http_status $http_body"
}

path_of() { echo "/tokens/$(cut -d _ -f 2 <<<"$1")"; } # TOKEN

stays_administered() {
    local brief
    find_secure_roles
    enable_auth
    locks_out "$ADMIN_TOKEN" DELETE /users/admin
    locks_out "$ADMIN_TOKEN" DELETE /users/admin/roles/admin
    locks_out "$ADMIN_TOKEN" DELETE "$(path_of "$ADMIN_TOKEN")"
    locks_out @node DELETE /users/admin
    run -4 secure_ctl "$ADMIN_TOKEN" user remove admin --yes
    assert_output --partial 'first give the role admin to another user'

    allowed "$ADMIN_TOKEN" POST /users '{"name":"heir"}'
    allowed "$ADMIN_TOKEN" PUT /users/heir/roles/admin
    locks_out "$ADMIN_TOKEN" DELETE /users/admin
    allowed "$ADMIN_TOKEN" POST /tokens '{"user":"heir","ttl":"1h"}'
    brief=$(the .token)
    locks_out "$brief" DELETE /users/admin
    allowed "$brief" POST /users/heir/password '{"password":"secret"}'
    allowed "$ADMIN_TOKEN" DELETE /users/admin
    allowed "$brief" DELETE "$(path_of "$brief")"
    locks_out heir:secret POST /users/heir/password '{"password":null}'
    allowed heir:secret POST /auth/login '{}'
    allowed "$(the .token)" DELETE "$(path_of "$(the .token)")"
}

@test "the last administrator keeps the role and a way to log in" {
    start_secure_cluster 1
    stays_administered
    allowed heir:secret POST /auth/disable '{}'
    allowed - DELETE /users/heir
}

@test "so it is in format 6, also through a follower" {
    start_secure_cluster 2 --data-format 6
    stays_administered
    run -1 etcd_ctl_at "$FOLLOWER" --cacert "$CERTS/ca.crt" --user heir:secret user delete heir
    assert_output --partial 'invalid auth management'
}

delete_as() { # WHO NODE PATH
    as "$1" DELETE "$2" "$3"
    echo "$http_status"
}

# Slow disks keep the first change uncommitted while the second arrives.
only_one_of_two_resigns() {
    local one two first second name
    find_secure_roles
    enable_auth
    one=$ADMIN_TOKEN
    two=$(make_user two admin)
    for name in "$LEADER" "$FOLLOWER"; do
        FOLLOWER=$name allowed @node POST /faults '{"kind":"fsync-delay","file":"raft.db","delay_ms":300}'
    done
    delete_as "$one" "$LEADER" /users/admin >"$BATS_TEST_TMPDIR/first" &
    first=$!
    delete_as "$two" "$FOLLOWER" "$(path_of "$two")" >"$BATS_TEST_TMPDIR/second" &
    second=$!
    wait "$first" "$second"
    assert_equal "$(sort "$BATS_TEST_TMPDIR"/{first,second} | xargs)" '200 409'
    as "$one" GET "$LEADER" /users
    [ "$http_status" = 200 ] || allowed "$two" GET /users
}

@test "in format 6, only one of two administrators can resign at the same moment" {
    start_secure_cluster 2 --data-format 6 --enable-faults --election-timeout 2s
    only_one_of_two_resigns
}

# bats test_tags=full
@test "a leader of this release also refuses the lockout that a member of the last release forwards" {
    build_release "$LAST_RELEASE"
    NODE_PROGRAM=$old_node start_secure_cluster 2 --enable-faults --election-timeout 2s
    stop_node node1
    start_secure_node node1 --enable-faults --election-timeout 2s
    secure_ready node1 node2
    secure_ctl - leader transfer node1 --tls-cert "$CERTS/node.crt" --tls-key "$CERTS/node.key"
    assert_equal "$(secure_leader)" node1
    only_one_of_two_resigns
}

@test "etcd's API refuses a lockout as etcd refuses the removal of root, and no API creates the name .." {
    local name route
    start_secure_cluster 1
    enable_auth node1
    manage POST /users/admin/password '{"password":"secret"}'
    run -1 etcd_ctl_at node1 --cacert "$CERTS/ca.crt" --user admin:secret user delete admin
    assert_output --partial 'invalid auth management'
    run -1 etcd_ctl_at node1 --cacert "$CERTS/ca.crt" --user admin:secret role add ..
    assert_output --partial 'could not address it'
    for name in . ..; do
        for route in /users /roles; do
            as "$ADMIN_TOKEN" POST node1 "$route" "{\"name\":\"$name\"}"
            refused 400 bad_request not_applied
        done
    done
    allowed "$ADMIN_TOKEN" POST /users '{"name":"..."}'
}

@test "raftkv-etcd does not enable authentication for a root that cannot log in" {
    start_members 1 --bcrypt-cost=4
    etcd_ctl user add root --no-password
    etcd_ctl role add root
    etcd_ctl user grant-role root root
    run -1 etcd_ctl auth enable
    assert_output --partial 'nobody could log in as root'
    etcd_ctl user passwd root --interactive=false <<<secret
    etcd_ctl auth enable
    etcd_ctl --user root:secret put k v
}
