# Users and roles while nodes fail.
# shellcheck disable=SC2030,SC2031,SC2154
load helper
load api
load etcd
load auth

# bats test_tags=long
@test "the refusal of a write that was forwarded again leaves its outcome unknown" {
    local alice bob lease
    start_secure_cluster 3 --election-timeout 2s
    find_secure_roles
    enable_auth
    alice=$(make_user alice readwrite:a/)
    bob=$(make_user bob readwrite:b/)
    as "$bob" POST "$FOLLOWER" /leases '{"ttl":"1h"}'
    lease=$(the .lease)
    as "$alice" PUT "$FOLLOWER" "/kv/a/1?lease=$lease" -d x
    refused 403 forbidden not_applied

    pause_node "$LEADER"
    as "$alice" PUT "$FOLLOWER" "/kv/a/1?lease=$lease&timeout=20s" -d x --max-time 30 \
        -H 'RaftKV-Client: c' -H 'RaftKV-Seq: 1'
    resume_node "$LEADER"
    refused 504 timeout unknown
}
