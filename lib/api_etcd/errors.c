/* etcd's errors, and the translation of the server's errors into them. */
#include "lib/api_etcd/errors_internal.h"
#include "lib/base/cause.h"
#include "lib/base/limit_hit.h"

const struct etcd_error_form etcd_errors[ETCD_ERRORS] = {
    [ETCD_EMPTY_KEY] = {GRPC_INVALID_ARGUMENT, "etcdserver: key is not provided"},
    [ETCD_KEY_NOT_FOUND] = {GRPC_INVALID_ARGUMENT, "etcdserver: key not found"},
    [ETCD_VALUE_PROVIDED] = {GRPC_INVALID_ARGUMENT, "etcdserver: value is provided"},
    [ETCD_LEASE_PROVIDED] = {GRPC_INVALID_ARGUMENT, "etcdserver: lease is provided"},
    [ETCD_TOO_MANY_OPS] = {GRPC_INVALID_ARGUMENT, "etcdserver: too many operations in txn request"},
    [ETCD_DUPLICATE_KEY] = {GRPC_INVALID_ARGUMENT,
                            "etcdserver: duplicate key given in txn request"},
    [ETCD_INVALID_SORT] = {GRPC_INVALID_ARGUMENT, "etcdserver: invalid sort option"},
    [ETCD_REQUEST_TOO_LARGE] = {GRPC_INVALID_ARGUMENT, "etcdserver: request is too large"},
    [ETCD_COMPACTED] = {GRPC_OUT_OF_RANGE,
                        "etcdserver: mvcc: required revision has been compacted"},
    [ETCD_FUTURE_REVISION] = {GRPC_OUT_OF_RANGE,
                              "etcdserver: mvcc: required revision is a future revision"},
    [ETCD_NO_SPACE] = {GRPC_RESOURCE_EXHAUSTED, "etcdserver: mvcc: database space exceeded"},
    [ETCD_LEASE_NOT_FOUND] = {GRPC_NOT_FOUND, "etcdserver: requested lease not found"},
    [ETCD_LEASE_EXISTS] = {GRPC_FAILED_PRECONDITION, "etcdserver: lease already exists"},
    [ETCD_TTL_TOO_LARGE] = {GRPC_OUT_OF_RANGE, "etcdserver: too large lease TTL"},
    [ETCD_MEMBER_NOT_FOUND] = {GRPC_NOT_FOUND, "etcdserver: member not found"},
    [ETCD_PEER_URL_EXISTS] = {GRPC_FAILED_PRECONDITION, "etcdserver: Peer URLs already exists"},
    [ETCD_BAD_PEER_URLS] = {GRPC_INVALID_ARGUMENT, "etcdserver: given member URLs are invalid"},
    [ETCD_NOT_LEARNER] = {GRPC_FAILED_PRECONDITION,
                          "etcdserver: can only promote a learner member"},
    [ETCD_LEARNER_NOT_READY] =
        {GRPC_FAILED_PRECONDITION,
         "etcdserver: can only promote a learner member which is in sync with leader"},
    [ETCD_UNHEALTHY] = {GRPC_UNAVAILABLE, "etcdserver: unhealthy cluster"},
    [ETCD_BAD_TRANSFEREE] = {GRPC_FAILED_PRECONDITION, "etcdserver: bad leader transferee"},
    [ETCD_TOO_MANY_REQUESTS] = {GRPC_RESOURCE_EXHAUSTED, "etcdserver: too many requests"},
    [ETCD_NO_LEADER] = {GRPC_UNAVAILABLE, "etcdserver: no leader"},
    [ETCD_NOT_LEADER] = {GRPC_FAILED_PRECONDITION, "etcdserver: not leader"},
    [ETCD_STOPPED] = {GRPC_UNAVAILABLE, "etcdserver: server stopped"},
    [ETCD_TIMED_OUT] = {GRPC_UNAVAILABLE, "etcdserver: request timed out"},
    [ETCD_USER_EMPTY] = {GRPC_INVALID_ARGUMENT, "etcdserver: user name is empty"},
    [ETCD_INVALID_TOKEN] = {GRPC_UNAUTHENTICATED, "etcdserver: invalid auth token"},
    [ETCD_AUTH_FAILED] = {GRPC_INVALID_ARGUMENT,
                          "etcdserver: authentication failed, invalid user ID or password"},
    [ETCD_PERMISSION_DENIED] = {GRPC_PERMISSION_DENIED, "etcdserver: permission denied"},
    [ETCD_AUTH_NOT_ENABLED] = {GRPC_FAILED_PRECONDITION,
                               "etcdserver: authentication is not enabled"},
    [ETCD_NO_ROOT_USER] = {GRPC_FAILED_PRECONDITION, "etcdserver: root user does not exist"},
    [ETCD_NO_ROOT_ROLE] = {GRPC_FAILED_PRECONDITION,
                           "etcdserver: root user does not have root role"},
    [ETCD_USER_EXISTS] = {GRPC_FAILED_PRECONDITION, "etcdserver: user name already exists"},
    [ETCD_USER_NOT_FOUND] = {GRPC_FAILED_PRECONDITION, "etcdserver: user name not found"},
    [ETCD_ROLE_EXISTS] = {GRPC_FAILED_PRECONDITION, "etcdserver: role name already exists"},
    [ETCD_ROLE_NOT_FOUND] = {GRPC_FAILED_PRECONDITION, "etcdserver: role name not found"},
    [ETCD_ROLE_EMPTY] = {GRPC_INVALID_ARGUMENT, "etcdserver: role name is empty"},
    [ETCD_ROLE_NOT_GRANTED] = {GRPC_FAILED_PRECONDITION,
                               "etcdserver: role is not granted to the user"},
    [ETCD_PERMISSION_NOT_GIVEN] = {GRPC_INVALID_ARGUMENT, "etcdserver: permission not given"},
    [ETCD_PERMISSION_NOT_GRANTED] = {GRPC_FAILED_PRECONDITION,
                                     "etcdserver: permission is not granted to the role"},
    [ETCD_INVALID_AUTH_CHANGE] = {GRPC_INVALID_ARGUMENT, "etcdserver: invalid auth management"},
    [ETCD_NOT_SENT] = {GRPC_UNAVAILABLE, "there is no connection available"},
    [ETCD_LAST_VOTER] = {GRPC_UNKNOWN,
                         "etcdserver: re-configuration failed due to not enough started members"},
};

/* The server's errors that etcd has too. */
static const struct {
    int code;
    enum etcd_error error;
} shared[] = {
    {ERR_NOT_FOUND, ETCD_KEY_NOT_FOUND},
    {ERR_COMPACTED, ETCD_COMPACTED},
    {ERR_FUTURE_VERSION, ETCD_FUTURE_REVISION},
    {ERR_DISK_FULL, ETCD_NO_SPACE},
    {ERR_LEASE_UNKNOWN, ETCD_LEASE_NOT_FOUND},
    {ERR_LEASE_EXISTS, ETCD_LEASE_EXISTS},
    {ERR_OVERLOADED, ETCD_TOO_MANY_REQUESTS},
    {ERR_NO_LEADER, ETCD_NO_LEADER},
    {ERR_SHUTTING_DOWN, ETCD_STOPPED},
    {ERR_TIMEOUT, ETCD_TIMED_OUT},
    {ERR_UNKNOWN, ETCD_TIMED_OUT},
};

/* The others keep their own message. With Unavailable, a client tries another member. */
static const struct {
    int code;
    enum grpc_status status;
} own[] = {
    {ERR_BAD_REQUEST, GRPC_INVALID_ARGUMENT},
    {ERR_TOO_LARGE, GRPC_INVALID_ARGUMENT},
    {ERR_UNAUTHENTICATED, GRPC_UNAUTHENTICATED},
    {ERR_FORBIDDEN, GRPC_PERMISSION_DENIED},
    {ERR_CONFLICT, GRPC_FAILED_PRECONDITION},
    {ERR_PRECONDITION_FAILED, GRPC_FAILED_PRECONDITION},
    {ERR_WRONG_CLUSTER, GRPC_FAILED_PRECONDITION},
    {ERR_UPGRADE_PENDING, GRPC_FAILED_PRECONDITION},
    {ERR_CROSS_SHARD, GRPC_FAILED_PRECONDITION},
    {ERR_WRONG_SHARD, GRPC_FAILED_PRECONDITION},
    {ERR_TOO_STALE, GRPC_UNAVAILABLE},
    {ERR_REMOVED, GRPC_UNAVAILABLE},
    {ERR_UNREACHABLE, GRPC_UNAVAILABLE},
    {ERR_AGAIN, GRPC_UNAVAILABLE},
    {ERR_STANDBY, GRPC_UNAVAILABLE},
    {ERR_MOVING, GRPC_UNAVAILABLE},
};

enum grpc_status etcd_status_of(const struct api_error *e, const char **text)
{
    /* Any other text could make a client believe that its write was not applied. */
    int code = e->outcome == OUTCOME_UNKNOWN     ? ERR_UNKNOWN
               : e->cause == CAUSE_STATE_DAMAGED ? ERR_AGAIN
                                                 : e->code;
    for (size_t i = 0; i < sizeof(shared) / sizeof(shared[0]); i++) {
        if (shared[i].code == code) {
            *text = etcd_errors[shared[i].error].text;
            return etcd_errors[shared[i].error].status;
        }
    }
    *text = e->message;
    for (size_t i = 0; i < sizeof(own) / sizeof(own[0]); i++)
        if (own[i].code == code)
            return own[i].status;
    return GRPC_INTERNAL;
}

static const struct {
    enum auth_refusal refusal;
    enum etcd_error error;
} refusals[] = {
    {AUTH_NO_USER, ETCD_USER_NOT_FOUND},
    {AUTH_NO_ROLE, ETCD_ROLE_NOT_FOUND},
    {AUTH_USER_EXISTS, ETCD_USER_EXISTS},
    {AUTH_ROLE_EXISTS, ETCD_ROLE_EXISTS},
    {AUTH_ROLE_NOT_GRANTED, ETCD_ROLE_NOT_GRANTED},
    {AUTH_RIGHT_NOT_GRANTED, ETCD_PERMISSION_NOT_GRANTED},
    {AUTH_BUILT_IN, ETCD_INVALID_AUTH_CHANGE},
    {AUTH_NO_ADMIN, ETCD_NO_ROOT_ROLE},
    {AUTH_PASSWORD_STALE, ETCD_AUTH_FAILED},
};

/* Clients log in again after the first and the last of these errors. */
static enum etcd_error unproven(enum api_proof proof)
{
    switch (proof) {
    case API_NO_PROOF: return ETCD_USER_EMPTY;
    case API_PASSWORD: return ETCD_AUTH_FAILED;
    case API_CERTIFICATE: return ETCD_PERMISSION_DENIED;
    default: return ETCD_INVALID_TOKEN;
    }
}

/* Returns ETCD_ERRORS unless the error concerns users and roles, and etcd has it too. */
static enum etcd_error auth_error_of(const struct etcd_exchange *x, const struct api_error *e)
{
    if (e->outcome == OUTCOME_UNKNOWN || server_shuts_out(x->api->server, &x->caller))
        return ETCD_ERRORS;
    if (e->auth_refusal == AUTH_NO_ADMIN && x->method->variant != AUTH_ENABLE)
        return ETCD_INVALID_AUTH_CHANGE; /* etcd's answer to the removal of root */
    for (size_t i = 0; i < sizeof(refusals) / sizeof(refusals[0]); i++)
        if (refusals[i].refusal == e->auth_refusal)
            return refusals[i].error;
    if (e->code == ERR_UNAUTHENTICATED)
        return unproven(x->caller.credentials.proof);
    return e->code == ERR_FORBIDDEN ? ETCD_PERMISSION_DENIED : ETCD_ERRORS;
}

/* Returns whether a write of clientv3 has been refused because it belongs at another cluster. */
static bool belongs_elsewhere(const struct etcd_exchange *x, const struct api_error *e)
{
    return (e->code == ERR_STANDBY || e->code == ERR_MOVING || e->code == ERR_WRONG_SHARD) &&
           e->outcome != OUTCOME_UNKNOWN && x->method->shape == ETCD_UNARY &&
           (x->method->access & API_WRITES) && !x->transport->json;
}

enum grpc_status etcd_status_for(const struct etcd_exchange *x, const struct api_error *e,
                                 const char **text)
{
    enum etcd_error error = belongs_elsewhere(x, e) ? ETCD_NOT_SENT : auth_error_of(x, e);
    if (error == ETCD_ERRORS)
        return etcd_status_of(e, text);
    *text = etcd_errors[error].text;
    return etcd_errors[error].status;
}

void etcd_fail_error(struct etcd_exchange *x, const struct api_error *e)
{
    const char *text;
    enum grpc_status status = etcd_status_for(x, e, &text);
    if (!etcd_postpone(x, e))
        etcd_fail(x, status, text);
}

void etcd_refuse(struct etcd_exchange *x, enum etcd_error error)
{
    if (error == ETCD_REQUEST_TOO_LARGE)
        limit_hit(HIT_REQUEST_SIZE);
    etcd_fail(x, etcd_errors[error].status, etcd_errors[error].text);
}
