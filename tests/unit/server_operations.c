/*
 * Each operation has a complete and consistent row in the table of operations, and is known wherever else it must be:
 * to the builder of steps, to the link to the leader, and to the front ends. The lists below name the exceptions.
 */
#include <string.h>

#include "lib/api/steps.h"
#include "lib/api_grpc/methods.h"
#include "lib/api_http/http_internal.h"
#include "lib/server/server_internal.h"
#include "tests/unit/tap.h"

static const bool without_http_route[API_OPS] = {
    /* The decoder of another operation's route chooses these. */
    [API_COUNT] = true,
    [API_LOCK] = true,
    [API_LOOKUP] = true,
    /* These have responders of their own, in watch.c and admission.c. */
    [API_WATCH] = true,
    [API_ADMIT] = true,
    /* Only etcd's API or gRPC has these. */
    [API_RANGE] = true,
    [API_COMPACT] = true,
    [API_ETCD_URLS] = true,
    [API_READY_WATCH] = true,
    [API_EXPORT] = true,
    [API_HASH] = true,
    [API_DEFRAGMENT] = true,
    /* These arrive only within API_SHARD_CALL. */
    [API_SHARD_SYNC] = true,
    [API_LEASE_FIND] = true,
};

/* Besides these, gRPC lacks the operations that only administrators or only members may use. */
static const bool without_grpc_method[API_OPS] = {
    /* The decoder of another operation's method chooses these. */
    [API_COUNT] = true,
    [API_LOCK] = true,
    [API_LOOKUP] = true,
    /* Only HTTP or etcd's API has these. */
    [API_BATCH] = true,
    [API_RANGE] = true,
    [API_COMPACT] = true,
    [API_ADVANCE] = true,
    [API_ADMIT] = true,
    [API_MEMBERS] = true,
    [API_ETCD_URLS] = true,
    [API_LEADER] = true,
    [API_HEALTH] = true,
    [API_METRICS] = true,
    [API_ARCHIVES] = true,
};

/* The operations with ROUTE_LEADER or ROUTE_BEST. Add one only after lib/api_http/link.c has learned to encode its
 * request and to decode its reply. By default, it sends no body and expects the status of the cluster. */
static const bool known_to_link[API_OPS] = {
    [API_MIRROR_STATUS] = true,   [API_MIRROR_CHANGE] = true,    [API_UPGRADE] = true,
    [API_STATUS] = true,          [API_MEMBERS] = true,          [API_MEMBER_ADD] = true,
    [API_MEMBER_REMOVE] = true,   [API_MEMBER_PROMOTE] = true,   [API_MEMBER_REPLACE] = true,
    [API_LEADER_TRANSFER] = true, [API_LEADER_PREFER] = true,    [API_LOG_READ] = true,
    [API_WRITERS] = true,         [API_ARCHIVE_WITHDRAW] = true,
};

/* ---- the row ---- */

/* Returns the first column that is not set, or "". */
static const char *unset_column(const struct operation *row)
{
    const struct {
        const char *name;
        bool set;
    } columns[] = {
        {"name", row->name != nullptr},
        {"rule", row->rule != 0},
        {"route", row->route != 0},
        {"serve", row->serve || row->serve_member},
        {"shard.route", row->shard.route != 0},
        {"shard.walk", row->shard.walk != 0},
        {"shard.arguments", row->shard.arguments != 0},
        {"shard.result", row->shard.result != 0},
        {"audit.keys", row->audit.keys != 0},
        {"audit.fields", row->audit.fields != 0},
    };
    for (size_t i = 0; i < sizeof(columns) / sizeof(columns[0]); i++)
        if (!columns[i].set)
            return columns[i].name;
    return "";
}

/* Returns how the columns of a complete row contradict each other, or "". */
static const char *contradiction_of(enum api_op op)
{
    const struct operation *row = &operations[op];
    bool sent = row->shard.arguments != ARGUMENTS_UNSENT;
    bool leaves = row->shard.route != BY_NOTHING && row->shard.route != BY_RECEIVER;
    bool names_keys = (row->limits & LIMITS_KEY) || row->rule == RULE_GET ||
                      row->rule == RULE_SCAN || row->rule == RULE_RANGE;
    for (enum api_op other = 0; other < op; other++)
        if (operations[other].name && strcmp(operations[other].name, row->name) == 0)
            return "another operation has its name";
    if (row->serve && row->serve_member)
        return "it has two handlers";
    if (sent != (row->shard.result != RESULT_UNSENT))
        return "only one of its request and its response can be sent";
    if (leaves && !sent && op != API_LOOKUP) /* a lookup travels as a scan or a count */
        return "it goes to another shard, but has no shapes in which to travel";
    if ((row->shard.route >= BY_RANGE) != (row->shard.walk != WALK_NONE))
        return "it must have a walk exactly if its route may involve several shards";
    if (names_keys && !leaves)
        return "it names keys, but does not go to their shard";
    if (names_keys && row->audit.keys == KEYS_NONE)
        return "it names keys, but the audit log does not list them";
    if (row->rule == RULE_WRITE && !(row->access & API_WRITES))
        return "it has the rule of a write, but not API_WRITES";
    return "";
}

/* ---- other files ---- */

static void refusal_of_steps(enum api_op op, struct api_error *e)
{
    struct buf steps;
    *e = (struct api_error){};
    api_steps_build(&(struct api_request){.op = op}, LIMIT_VALUE_BYTES_CEILING, &steps, e);
    buf_release(&steps);
}

/* The request has no arguments, so it may be refused, but not for the reason for which a get is. */
static bool has_steps(enum api_op op)
{
    struct api_error own, unknown;
    refusal_of_steps(op, &own);
    refusal_of_steps(API_GET, &unknown);
    return strcmp(own.message, unknown.message) != 0;
}

static bool has_http_route(enum api_op op)
{
    bool found = false;
    for (size_t i = 0; i < operation_route_count; i++)
        found |= operation_routes[i].op == op;
    for (size_t i = 0; i < auth_route_count; i++)
        found |= auth_routes[i].route.op == op;
    for (size_t i = 0; i < mirror_route_count; i++)
        found |= mirror_routes[i].route.op == op;
    for (size_t i = 0; i < shard_route_count; i++)
        found |= shard_routes[i].op == op;
    return found;
}

static bool has_grpc_method(enum api_op op)
{
    bool found = false;
    for (size_t i = 0; i < grpc_method_count; i++)
        found |= grpc_methods[i].op == op;
    return found;
}

static void test_operation(enum api_op op)
{
    const struct operation *row = &operations[op];
    const char *name = row->name ? row->name : "an operation without a name";
    if (!is_str(unset_column(row), "", "%s (%u): its row sets every column", name, op))
        return;
    is_str(contradiction_of(op), "", "%s: its columns agree", name);

    /* API_COMMAND brings its steps along. */
    bool needs_steps = (row->rule == RULE_WRITE || row->serve == txn_serve) && op != API_COMMAND;
    ok(has_steps(op) == needs_steps, "%s: lib/api/steps.c knows it exactly if it is a transaction",
       name);

    bool forwarded = row->route != ROUTE_HERE;
    ok(forwarded == known_to_link[op] && (!forwarded || has_http_route(op)),
       "%s: if it is forwarded to the leader, it has an HTTP route and is in known_to_link", name);

    bool restricted = row->rule == RULE_ADMIN || (row->access & API_MEMBERS_ONLY);
    ok(has_http_route(op) != without_http_route[op],
       "%s: either it has an HTTP route, or it is in without_http_route", name);
    ok(restricted || has_grpc_method(op) != without_grpc_method[op],
       "%s: it is restricted, has a gRPC method, or is in without_grpc_method", name);
}

/* A function either takes its message type from the table for all its methods, or for none. */
static void test_method(const struct grpc_method *m)
{
    bool complete = m->decode && (m->encode || m->op == API_WATCH);
    for (const struct grpc_method *o = grpc_methods; o < grpc_methods + grpc_method_count; o++) {
        complete &= o->decode != m->decode || !o->request || m->request;
        complete &= o->encode != m->encode || !o->response || m->response;
    }
    ok(complete, "%s has its functions, and the message types that they need", m->name);
}

int main(void)
{
    for (enum api_op op = 0; op < API_OPS; op++)
        test_operation(op);
    for (size_t i = 0; i < grpc_method_count; i++)
        test_method(&grpc_methods[i]);
    return done();
}
