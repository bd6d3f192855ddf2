/*
 * Errors that say nothing about the state, so that no model judges them. Each needs a cause in the run, because
 * otherwise a feature that always fails would pass.
 */
#include <string.h>

#include "lib/check/nodes/client/client_internal.h"
#include "lib/check/nodes/operator/operator_internal.h"
#include "lib/kv/mirror/mirror.h"

enum { REPEATS_MAX = 12, REPEAT_US = 200000 };

bool is_one_of(const char *word, const char *list)
{
    return strstr(list, text(" %s ", word)) != nullptr;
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
            (limit_is_small("sessions_max") || limit_is_small("session_ttl_ms") ||
             plan->layout == LAYOUT_SHARDS || world.losses > 0));
}

bool disk_was_full(void)
{
    EACH_NODE(n)
        if (n->host->full_until > 0)
            return true;
    return false;
}

/* With `m` NULL, all nodes of the cluster vote. */
static bool lacks_majority(const struct cluster *c, const struct membership *m)
{
    unsigned voters = 0, full = 0, lost = 0;
    EACH_NODE(n) {
        const struct member_address *a = m ? truth_place_of(n, m) : nullptr;
        if (n->cluster != c ||
            (m && (!a || !(m->configuration.members[a - m->addresses].flags & RAFT_VOTER))))
            continue;
        voters++;
        full += n->host->full_until > 0;
        lost += n->host->full_until == 0 && n->retired;
    }
    return full > 0 && (faults_have_lasted() || voters - full - lost <= voters / 2);
}

bool majority_lacked_space(void)
{
    bool lacked = false;
    EACH_CLUSTER(c) {
        lacked |= c->commit_count == 0 && lacks_majority(c, nullptr);
        for (size_t i = 0; i < c->commit_count; i++) {
            const struct membership *m = c->commits[i]->after->members;
            if (i == 0 || m != c->commits[i - 1]->after->members)
                lacked |= lacks_majority(c, m);
        }
    }
    return lacked;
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
           (call->writes || (!is_native(call) && !strstr(call->kind->name, "etcd range")));
}

static bool bounds_staleness(const struct call *call)
{
    return has(call->request, "max_stale_ms");
}

static bool was_disturbed(const struct call *)
{
    return world.result->faults > 0 || world.plan.acts > 0;
}

/* A lease belongs to one shard. A range without an end, and etcd's locks, have keys that the model does not know. */
static bool may_span_shards(const struct call *call)
{
    /* These refusals have the same status. */
    if (call->kind == kind_named("etcd leader move") || etcd_maintenance_meets_damage(call) ||
        (strstr(call->message, "no leader to trim the history") && was_disturbed(call)))
        return true;
    bool pages = call->kind == kind_named("scan") && !call->past;
    return truth_sharded() && !pages &&
           (call->keys == 0 || crosses_border(call->keys) || !is_native(call) ||
            !has(call->request, "key") || has(call->request, "lease") ||
            has(call->request, "wait_ms"));
}

static bool may_be_overloaded(const struct call *call)
{
    const struct plan *plan = &world.plan;
    return limit_is_small("pending_writes_max") || limit_is_small("pending_reads_max") ||
           limit_is_small("raft.uncommitted_max") || limit_is_small("write_buffer_bytes") ||
           plan->memory_limit > 0 || plan->auth || was_disturbed(call);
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

/* ---- errors that may occur at any time, but must not last ---- */

static bool is_held_up(const struct call *call)
{
    return is_one_of(string_of(call->reply, "error"), " timeout no_leader moving overloaded ");
}

static bool targets_lost_member(const struct call *call)
{
    EACH_NODE(n)
        if (n->retired && has(call->request, "targetID") &&
            raft_states_id(n) == number_of(call->request, "targetID"))
            return true;
    return false;
}

/* The others wait for something that need not happen, depend on an earlier call, or change users. */
static bool can_be_repeated(const struct call *call)
{
    const struct node *n = call->node;
    return n->member && !n->retired && n->cluster->in_store && !n->cluster->superseded &&
           mirror_owns(n->cluster->role) && call->kind->weight > 0 && !call->streamed &&
           !call->previous && !call->kind->endless && call->wait_ms == 0 &&
           !targets_lost_member(call) && (call->own_write || !has(call->request, "min_index")) &&
           !has(call->request, "max_stale_ms") && !has(call->request, "client");
}

static struct call *repeat(struct client *c, const struct call *before)
{
    struct call *call = call_new(c, before->kind);
    call->request = before->request;
    call->keys = before->keys;
    call->writes = before->writes;
    call->stale = before->stale;
    call->past = before->past;
    call->repeatable = before->repeatable;
    call->own_write = before->own_write;
    call->protocol = before->protocol;
    call->node = before->node;
    call->timeout_ms =
        before->timeout_ms > call->timeout_ms ? before->timeout_ms : call->timeout_ms;
    call_attempt(c, call);
    return call;
}

void refusals_must_end(struct client *c)
{
    size_t count = call_count, first = prng_below(&c->prng, count + 1), left = REPEATS_MAX;
    for (size_t i = 0; i < count && left > 0; i++) {
        const struct call *call = calls[(first + i) % count];
        left -= is_held_up(call) && can_be_repeated(call);
        for (uint64_t began = os_now(); is_held_up(call) && can_be_repeated(call);) {
            if (os_now() > patience_from(began))
                violated(PROMISE_PROGRESS, call->keys ? call->keys : ALL_KEYS,
                         "long after the last fault, %s", call_shown(call));
            if (os_now() > began)
                os_sleep(REPEAT_US);
            call = repeat(c, call);
        }
    }
}
