/* The methods of etcd's services, and what to use instead of those that are not served. */
#include <stdio.h>
#include <string.h>

#include "lib/api_etcd/handlers_internal.h"
#include "lib/net/grpc/etcd_proto.h"

#define KV          "/etcdserverpb.KV/"
#define LEASE       "/etcdserverpb.Lease/"
#define CLUSTER     "/etcdserverpb.Cluster/"
#define MAINTENANCE "/etcdserverpb.Maintenance/"
#define AUTH        "/etcdserverpb.Auth/"
#define LOCK        "/v3lockpb.Lock/"
#define ELECTION    "/v3electionpb.Election/"
#define HEALTH      "/grpc.health.v1.Health/"

#define SERVED(messages, how, handler, flags)                                                      \
    .request = &etcd_##messages##_request_message,                                                 \
    .response = &etcd_##messages##_response_message, .shape = ETCD_##how, .serve = etcd_##handler, \
    .access = API_##flags

#define AUTH_CALL(in, out, handler, flags, what)                                                   \
    .request = &etcd_##in##_request_message, .response = &etcd_##out##_response_message,           \
    .serve = etcd_##handler, .access = API_##flags, .variant = (what)
#define CHANGES(in, action)     AUTH_CALL(in, auth_empty, auth_change, WRITES, AUTH_##action)
#define SHOWS(in, out, subject) AUTH_CALL(in, out, auth_read, READS, API_AUTH_##subject)

#define MEMBER_CALL(in, handler) AUTH_CALL(in, member_list, handler, WRITES, 0)

/* The table is searched from its beginning, so the most frequent methods come first. */
const struct etcd_method etcd_methods[] = {
    {KV "Range", {"kv/range"}, SERVED(range, UNARY, range, READS)},
    {KV "Txn", {"kv/txn"}, SERVED(txn, UNARY, txn, WRITES)},
    {KV "Put", {"kv/put"}, SERVED(put, UNARY, put, WRITES)},
    {KV "DeleteRange", {"kv/deleterange"}, SERVED(delete_range, UNARY, delete_range, WRITES)},
    {KV "Compact", {"kv/compaction"}, SERVED(compaction, UNARY, compact, WRITES)},
    {KV "RangeStream", .request = &etcd_range_request_message,
     .response = &etcd_range_stream_response_message, .shape = ETCD_STREAMS,
     .serve = etcd_range_stream, .access = API_READS},
    {"/etcdserverpb.Watch/Watch", {"watch"}, SERVED(watch, DUPLEX, watch, READS)},
    {LEASE "LeaseGrant", {"lease/grant"}, SERVED(lease_grant, UNARY, lease_grant, WRITES)},
    {LEASE "LeaseRevoke",
     {"lease/revoke", "kv/lease/revoke"},
     SERVED(lease_revoke, UNARY, lease_revoke, WRITES)},
    {LEASE "LeaseKeepAlive",
     {"lease/keepalive"},
     SERVED(lease_keep_alive, DUPLEX, lease_keep_alive, WRITES)},
    {LEASE "LeaseTimeToLive",
     {"lease/timetolive", "kv/lease/timetolive"},
     SERVED(lease_time_to_live, UNARY, lease_time_to_live, READS)},
    {LEASE "LeaseLeases",
     {"lease/leases", "kv/lease/leases"},
     SERVED(lease_leases, UNARY, lease_leases, READS)},
    {CLUSTER "MemberList", {"cluster/member/list"}, SERVED(member_list, UNARY, member_list, READS)},
    {CLUSTER "MemberAdd",
     {"cluster/member/add"},
     SERVED(member_add, UNARY, member_add, WRITES),
     .instead = "use raftkv-ctl member add"},
    {CLUSTER "MemberRemove",
     {"cluster/member/remove"},
     MEMBER_CALL(member, member_remove),
     .instead = "use raftkv-ctl member remove"},
    {CLUSTER "MemberPromote",
     {"cluster/member/promote"},
     MEMBER_CALL(member, member_promote),
     .instead = "use raftkv-ctl member promote"},
    {CLUSTER "MemberUpdate",
     {"cluster/member/update"},
     MEMBER_CALL(member_update, member_update),
     .instead = "restart the member with raftkv-node --advertise and its new URL"},
    {MAINTENANCE "Status", {"maintenance/status"}, SERVED(status, UNARY, status, READS)},
    {MAINTENANCE "Alarm", {"maintenance/alarm"}, SERVED(alarm, UNARY, alarm, READS)},
    {MAINTENANCE "MoveLeader",
     {"maintenance/transfer-leadership"},
     SERVED(move_leader, UNARY, move_leader, WRITES)},
    {MAINTENANCE "Snapshot", {"maintenance/snapshot"}, SERVED(snapshot, STREAMS, snapshot, READS)},
    {MAINTENANCE "Defragment",
     {"maintenance/defragment"},
     SERVED(defragment, WAITS, defragment, WRITES)},
    {MAINTENANCE "Hash", {"maintenance/hash"}, SERVED(hash, UNARY, hash, READS)},
    {MAINTENANCE "HashKV", {"maintenance/hashkv"}, SERVED(hash_kv, UNARY, hash, READS)},
    {LOCK "Lock", {"lock/lock"}, SERVED(lock, WAITS, lock, WRITES)},
    {LOCK "Unlock", {"lock/unlock"}, SERVED(unlock, UNARY, unlock, WRITES)},
    {ELECTION "Campaign", {"election/campaign"}, SERVED(campaign, WAITS, campaign, WRITES)},
    {ELECTION "Proclaim", {"election/proclaim"}, SERVED(proclaim, UNARY, proclaim, WRITES)},
    {ELECTION "Leader", {"election/leader"}, SERVED(leader, UNARY, leader, READS)},
    {ELECTION "Observe", {"election/observe"}, SERVED(leader, STREAMS, observe, READS)},
    {ELECTION "Resign", {"election/resign"}, SERVED(resign, UNARY, resign, WRITES)},
    {AUTH "Authenticate",
     {"auth/authenticate"},
     AUTH_CALL(password, token, authenticate, WRITES, 0)},
    {AUTH "AuthEnable", {"auth/enable"}, CHANGES(auth_empty, ENABLE)},
    {AUTH "AuthDisable", {"auth/disable"}, CHANGES(auth_empty, DISABLE)},
    {AUTH "AuthStatus", {"auth/status"}, SHOWS(auth_empty, auth_status, STATUS)},
    {AUTH "UserAdd", {"auth/user/add"}, CHANGES(user_add, USER_ADD)},
    {AUTH "UserGet", {"auth/user/get"}, SHOWS(user, roles, USER)},
    {AUTH "UserList", {"auth/user/list"}, SHOWS(auth_empty, users, USERS)},
    {AUTH "UserDelete", {"auth/user/delete"}, CHANGES(user, USER_REMOVE)},
    {AUTH "UserChangePassword", {"auth/user/changepw"}, CHANGES(password, USER_PASSWORD)},
    {AUTH "UserGrantRole", {"auth/user/grant"}, CHANGES(user_grant, USER_GRANT)},
    {AUTH "UserRevokeRole", {"auth/user/revoke"}, CHANGES(user_revoke, USER_REVOKE)},
    {AUTH "RoleAdd", {"auth/role/add"}, CHANGES(role_add, ROLE_ADD)},
    {AUTH "RoleGet", {"auth/role/get"}, SHOWS(role, permissions, ROLE)},
    {AUTH "RoleList", {"auth/role/list"}, SHOWS(auth_empty, roles, ROLES)},
    {AUTH "RoleDelete", {"auth/role/delete"}, CHANGES(role, ROLE_REMOVE)},
    {AUTH "RoleGrantPermission", {"auth/role/grant"}, CHANGES(role_grant, ROLE_SET)},
    {AUTH "RoleRevokePermission", {"auth/role/revoke"}, CHANGES(role_revoke, ROLE_REVOKE)},
    {HEALTH "Check", .serve = etcd_health_check, .access = API_OPEN_HEALTH},
    {HEALTH "Watch", .shape = ETCD_STREAMS, .serve = etcd_health_watch, .access = API_OPEN_HEALTH},

    {MAINTENANCE "Downgrade",
     {"maintenance/downgrade"},
     .instead = "the data format cannot be lowered; use raftkv-ctl dump and raftkv-ctl load"},
};

const size_t etcd_method_count = sizeof(etcd_methods) / sizeof(etcd_methods[0]);
static_assert(sizeof(etcd_methods) / sizeof(etcd_methods[0]) < ETCD_METHODS_MAX,
              "each method has a row of counts, and unknown ones share another");

const struct etcd_method *etcd_method_named(const char *name)
{
    for (const struct etcd_method *m = etcd_methods; m < etcd_methods + etcd_method_count; m++)
        if (strcmp(m->name, name) == 0)
            return m;
    return nullptr;
}

const struct etcd_method *etcd_method_at(struct slice path)
{
    for (const struct etcd_method *m = etcd_methods; m < etcd_methods + etcd_method_count; m++)
        for (size_t i = 0; i < 2 && m->paths[i]; i++)
            if (slice_compare(slice_str(m->paths[i]), path) == 0)
                return m;
    return nullptr;
}

bool etcd_method_vital(const struct etcd_method *m)
{
    return m && ((m->access & API_OPEN_HEALTH) || m->serve == etcd_lease_keep_alive);
}

enum occupant etcd_method_occupant(const struct etcd_method *m)
{
    if (m->serve == etcd_watch || m->serve == etcd_observe || m->serve == etcd_health_watch)
        return OCCUPANT_WATCH;
    return m->serve == etcd_lease_keep_alive ? OCCUPANT_RENEWALS : OCCUPANT_WAIT;
}

void etcd_unimplemented(const struct etcd_method *method, char out[ETCD_UNIMPLEMENTED_BYTES])
{
    if (method) {
        snprintf(out, ETCD_UNIMPLEMENTED_BYTES, "%s is not supported: %s",
                 strrchr(method->name, '/') + 1, method->instead);
    } else {
        snprintf(
            out, ETCD_UNIMPLEMENTED_BYTES,
            "there is no such method on the etcd port; raftkv-etcd-api(7) lists the methods, and "
            "raftkv-ctl --help the commands that manage a cluster");
    }
}
