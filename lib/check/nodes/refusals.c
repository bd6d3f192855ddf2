/*
 * Errors that say nothing about the state, so that no model judges them. Each needs a cause in the run, because
 * otherwise a feature that always fails would pass.
 */
#include <string.h>

#include "lib/check/nodes/client_internal.h"

bool is_one_of(const char *word, const char *list)
{
    return strstr(list, text(" %s ", word)) != NULL;
}

bool error_passes(const char *error)
{
    const struct plan *plan = &world.plan;
    return is_one_of(error,
                     " no_leader overloaded timeout shutting_down removed too_stale disk_full ") ||
           (plan->auth && is_one_of(error, " unauthenticated forbidden ")) ||
           (plan->layout == LAYOUT_MIRROR && is_one_of(error, " standby moving ")) ||
           (plan->layout == LAYOUT_SHARDS &&
            is_one_of(error, " wrong_shard cross_shard moving ")) ||
           (strcmp(error, "session_unknown") == 0 &&
            (plan->small || plan->layout == LAYOUT_SHARDS || world.losses > 0));
}

bool disk_was_full(void)
{
    EACH_NODE(n)
        if (n->host->full_until > 0)
            return true;
    return false;
}

bool crosses_border(uint32_t keys)
{
    return keys != 0 && keys >> __builtin_ctz(keys) / BORDER_KEYS * BORDER_KEYS >= KEY(BORDER_KEYS);
}

static bool is_native(const struct call *call)
{
    return call->protocol == API_BY_HTTP || call->protocol == API_BY_GRPC;
}

/* etcd's calls on locks and leases write no key of the model, but they write. */
static bool lacks_space(const struct call *call)
{
    return disk_was_full() &&
           (call->writes || (!is_native(call) && call->kind != kind_named("etcd range")));
}

static bool bounds_staleness(const struct call *call)
{
    return has(call->request, "max_stale_ms");
}

/* A lease belongs to one shard. A range without an end, and etcd's locks, have keys that the model does not know. */
static bool may_span_shards(const struct call *call)
{
    if (call->kind == kind_named("etcd leader move")) /* its refusals have the same status */
        return true;
    bool pages = call->kind == kind_named("scan") && !call->past;
    return truth_sharded() && !pages &&
           (call->keys == 0 || crosses_border(call->keys) || !is_native(call) ||
            !has(call->request, "key") || has(call->request, "lease") ||
            has(call->request, "wait_ms"));
}

static bool was_disturbed(const struct call *call)
{
    (void)call;
    return world.result->faults > 0 || world.plan.acts > 0;
}

static bool may_be_overloaded(const struct call *call)
{
    const struct plan *plan = &world.plan;
    return plan->small || plan->memory_limit > 0 || plan->auth || was_disturbed(call);
}

void refusal_needs_cause(const struct call *call)
{
    static const struct {
        const char *error;
        bool (*has_cause)(const struct call *call);
    } causes[] = {
        {"disk_full", lacks_space},       {"too_stale", bounds_staleness},
        {"cross_shard", may_span_shards}, {"shutting_down", was_disturbed},
        {"removed", was_disturbed},       {"overloaded", may_be_overloaded},
    };
    for (size_t i = 0; i < COUNT(causes); i++)
        if (strcmp(string_of(call->reply, "error"), causes[i].error) == 0 &&
            !causes[i].has_cause(call))
            violated(PROMISE_PROGRESS, call->keys, "%s; but nothing has caused this error",
                     call_shown(call));
}
