/* Leases and locks: what clients ask, and what must happen. */
#include <string.h>

#include "lib/check/nodes/client/client_internal.h"

/* ---- leases ---- */

static bool draw_grant(struct client *c, struct call *call)
{
    int key = draw_key(&c->prng);
    set_number(call->request, "ttl_ms", between(&c->prng, 1000, 4000));
    if (one_in(&c->prng, 2)) {
        set_string(call->request, "key", key_name(key));
        call->keys = KEY(key);
    }
    call->writes = true;
    if (world.plan.layout != LAYOUT_SHARDS)
        draw_fences(c, call);
    return true;
}

static void grant_for_http(json_t *fields)
{
    json_t *body =
        json_pack("{s:s,s:O*}", "ttl", text("%" PRIu64 "ms", number_of(fields, "ttl_ms")), "key",
                  json_object_get(fields, "key"));
    json_object_del(fields, "ttl_ms");
    json_object_del(fields, "key");
    json_object_set_new(fields, "body", body);
}

static json_t *lease_reply(const struct sketch *d, uint64_t id, uint64_t ttl_ms)
{
    return model_written(
        d, json_pack("{s:I,s:I}", "lease", (json_int_t)id, "ttl_ms", (json_int_t)ttl_ms));
}

static json_t *model_grant(struct sketch *d)
{
    bool held;
    uint64_t ttl_ms = number_of(d->request, "ttl_ms");
    json_t *refusal = model_conditions(d, &held);
    d->needed |= has(d->request, "key") ? KEY(key_number(string_of(d->request, "key"))) : KEY(0);
    return refusal ? refusal : lease_reply(d, sketch_grant(d, 0, ttl_ms), ttl_ms);
}

static void follow_grant(struct client *, const struct call *call)
{
    hear_lease(number_of(call->reply, "lease"));
}

static bool draw_lease_write(struct client *c, struct call *call)
{
    uint64_t lease = c->lock_lease && one_in(&c->prng, 2) ? c->lock_lease : draw_lease(&c->prng);
    set_number(call->request, "lease", lease);
    call->writes = true;
    if (world.plan.layout != LAYOUT_SHARDS)
        draw_fences(c, call);
    return lease != 0;
}

const struct lease *model_lease(struct sketch *d, uint64_t id)
{
    const struct lease *l = snapshot_lease(d->state, id);
    d->unfit |= !truth_sharded() && d->state->owned == 0;
    if (!l && truth_sharded())
        d->unfit |= judge_lease_lasts(d->call, id);
    return l;
}

json_t *refuse_lease(struct sketch *d)
{
    bool unfit = d->unfit;
    json_t *refusal = sketch_refuse(d, "lease_unknown");
    d->unfit = unfit;
    return refusal;
}

static json_t *model_renew(struct sketch *d)
{
    bool held;
    json_t *refusal = model_conditions(d, &held);
    const struct lease *l = refusal ? nullptr : model_lease(d, number_of(d->request, "lease"));
    if (!l)
        return refusal ? refusal : refuse_lease(d);
    sketch_promise(d, l->id, l->ttl_ms);
    return lease_reply(d, l->id, l->ttl_ms);
}

uint64_t model_revocation(struct sketch *d, uint64_t id, bool *more)
{
    uint64_t deleted = 0;
    d->revoked = id;
    EACH_KEY(k, d->state->owned) {
        const struct change *row = present(d->state->rows[k]);
        if (!row || row->lease != id)
            continue;
        /* The rest is left to the cluster only if one entry cannot take it. A small limit on indexes can end it at any key. */
        if (deleted < (world.plan.small ? 1 : limits_range_rows()) || (d->commit->changed & KEY(k)))
            deleted += sketch_delete(d, k);
        else
            *more = true;
    }
    return deleted;
}

static json_t *model_revoke(struct sketch *d)
{
    bool held, more = false;
    json_t *reply = model_conditions(d, &held);
    const struct lease *l = reply ? nullptr : model_lease(d, number_of(d->request, "lease"));
    if (!l)
        return reply ? reply : refuse_lease(d);
    reply = json_pack("{s:I,s:I}", "lease", (json_int_t)(d->http ? l->id : 0), "version",
                      (json_int_t)d->commit->version);
    set_number(reply, "deleted", model_revocation(d, l->id, &more));
    set_flag(reply, "more", more);
    return model_written(d, reply);
}

/* ---- locks ---- */

static bool draw_lock(struct client *c, struct call *call)
{
    struct prng *p = &c->prng;
    int key = draw_key(p) / GROUP_KEYS * GROUP_KEYS + LOCK_KEY;
    uint64_t lease = draw_lease(p);
    call->request = json_pack("{s:s,s:s,s:b}", "key", key_name(key), "value", draw_value(p, key),
                              "if_absent", true);
    if (lease && one_in(p, 4))
        set_number(call->request, "lease", lease);
    else
        set_number(call->request, "ttl_ms", between(p, 1000, 3000));
    set_number(call->request, "wait_ms", call->wait_ms = ONE_OF(p, 0, 300, 2000, 6000));
    call->keys = KEY(key);
    call->writes = true;
    return true;
}

/* A request may fail although the lock is free, while another waiter is ahead of it. */
static json_t *model_lock(struct sketch *d)
{
    int key = key_number(string_of(d->request, "key"));
    const char *error = string_of(d->reply, "error");
    uint64_t lease = number_of(d->request, "lease");
    if (strcmp(error, "lease_unknown") == 0 && lease && !snapshot_lease(d->state, lease))
        return refuse_lease(d);
    if (strcmp(error, "precondition_failed") == 0 && !sketch_get(d, key) &&
        d->state->waiters[key] > 0)
        return json_pack("{s:s,s:s,s:o*}", "error", error, "outcome", "not_applied", "found",
                         d->http ? json_pack("[{s:s}]", "key", key_name(key)) : nullptr);
    return model_single(d);
}

/* Half of the holders write behind their fence and release the lock at once. The others keep it. */
static void follow_lock(struct client *c, const struct call *call)
{
    follow_write(c, call);
    if (!call_succeeded(call))
        return;
    c->lock_key = c->last_key;
    c->lock_token = call->version;
    c->lock_lease = number_of(call->reply, "lease");
    if (one_in(&c->prng, 2))
        return;
    const char *lock = key_name(c->lock_key);
    json_int_t token = (json_int_t)c->lock_token;
    os_sleep(ONE_OF(&c->prng, 0, 50000, 500000));
    call_simply(c, "add",
                json_pack("{s:s,s:i,s:[{s:s,s:I}]}", "key", key_name(c->lock_key - 1), "by", 1,
                          "fences", "key", lock, "version", token),
                true);
    call_simply(c, "delete", json_pack("{s:s,s:I}", "key", lock, "if_version", token), true);
    c->lock_key = -1;
}

const struct kind lease_kinds[] = {
    {"grant", 2, BY_NATIVE, NATIVE("LeaseGrant"), "POST /leases", draw_grant, model_grant,
     follow_grant, .sessions = true, .for_http = grant_for_http},
    {"renewal", 4, BY_NATIVE, NATIVE("LeaseRenew"), "POST /leases/{lease}/renew", draw_lease_write,
     model_renew, .sessions = true},
    {"revocation", 1, BY_NATIVE, NATIVE("LeaseRevoke"), "DELETE /leases/{lease}", draw_lease_write,
     model_revoke, .sessions = true},
    {"lock", 3, BY_NATIVE, NATIVE("Put"), "PUT /kv/{key}", draw_lock, model_lock, follow_lock,
     .sessions = true},
    {.name = nullptr},
};
