/* etcd's Lease service: what clients ask, and what must happen. */
#include "lib/check/nodes/auth/rights_internal.h"
#include "lib/check/nodes/etcd/etcd_internal.h"

enum { TTL_MIN_S = 2, MS_PER_S = 1000, RENEWALS_MAX = 4, RENEWAL_PATIENCE_S = 20 };

static bool draw_id(struct client *c, struct call *call)
{
    uint64_t lease = draw_lease(&c->prng);
    set_number(call->request, "ID", lease);
    return lease != 0;
}

/* ---- granting and revoking ---- */

static bool draw_grant(struct client *c, struct call *call)
{
    set_number(call->request, "TTL", between(&c->prng, 0, 4));
    if (one_in(&c->prng, 2))
        set_number(call->request, "ID", between(&c->prng, 1, INT64_MAX));
    return call->writes = true;
}

static json_t *model_grant(struct sketch *d)
{
    uint64_t id = number_of(d->request, "ID"), ttl = number_of(d->request, "TTL");
    if (id && snapshot_lease(d->state, id)) /* another shard may have the same id */
        return sketch_refuse(d, "lease_exists");
    ttl = ttl < TTL_MIN_S ? TTL_MIN_S : ttl;
    d->unfit |= d->state->owned == 0;
    id = sketch_grant(d, id, ttl * MS_PER_S);
    return json_pack("{s:I,s:I}", "ID", (json_int_t)id, "TTL", (json_int_t)ttl);
}

/* An id that may be granted twice is kept from other clients, whose promises would mix up the two leases. */
static void follow_grant(struct client *c, const struct call *call)
{
    if (has(call->request, "ID") && one_in(&c->prng, 4)) {
        c->node = nullptr;
        call_simply(c, "etcd grant", call->request, true);
    } else {
        hear_lease(number_of(call->reply, "ID"));
    }
}

static bool draw_revoke(struct client *c, struct call *call)
{
    call->writes = true;
    return draw_id(c, call);
}

static json_t *model_revoke(struct sketch *d)
{
    const struct lease *l = model_lease(d, number_of(d->request, "ID"));
    bool more;
    if (!l)
        return refuse_lease(d);
    model_revocation(d, l->id, &more);
    return json_object();
}

/* ---- renewals ---- */

/* Each renewal of the stream becomes a call of its own, so this one is not sent. */
static bool draw_renewals(struct client *c, struct call *call)
{
    json_t *requests = json_array();
    for (uint64_t count = ONE_OF(&c->prng, 1, 2, RENEWALS_MAX); count > 0; count--)
        json_array_append_new(requests, json_pack("{s:I}", "ID", (json_int_t)draw_lease(&c->prng)));
    json_t *first = call->request = json_incref(json_array_get(requests, 0));
    uint64_t began = os_now(), until = began + ONE_OF(&c->prng, 1, RENEWAL_PATIENCE_S) * OS_S;
    if (number_of(first, "ID") == 0)
        return false;
    world.renewals += json_array_size(requests);
    world.renewals_lately += json_array_size(requests);
    etcd_stream_open(c, call, json_incref(requests));
    for (size_t i = 0; i < json_array_size(requests); i++) {
        struct call *renewal = etcd_stream_call(c, call, until);
        if (!renewal && c->stream.silent && until > began + OS_S &&
            call->node->disturbed_until + OS_S < began)
            violated(PROMISE_PROGRESS, ALL_KEYS, "%s has no response after %d s", call_shown(call),
                     RENEWAL_PATIENCE_S);
        if (!renewal)
            break;
        renewal->request = json_array_get(requests, i);
        for (size_t j = i + 1; has(renewal->reply, "error") && j < json_array_size(requests); j++)
            append_to(renewal->request, "later", json_deep_copy(json_array_get(requests, j)));
        if (number_of(renewal->request, "ID") == 0 && !has(renewal->reply, "error"))
            renewal->pass = nullptr; /* no lease has that id, so the answer needs no right */
        renewal->writes = has(renewal->reply, "TTL");
        if (!renewal->writes && (truth_sharded() || number_of(renewal->request, "ID") == 0))
            renewal->version = 0; /* it is only the node's */
        etcd_require_recent(renewal);
        call_record(c, renewal);
    }
    stream_cancel(&c->stream);
    world.renewals -= json_array_size(requests);
    return false;
}

static json_t *model_renewal(struct sketch *d)
{
    uint64_t id = number_of(d->request, "ID");
    const struct lease *l = model_lease(d, id);
    if (l)
        sketch_promise(d, id, l->ttl_ms);
    return json_pack("{s:I,s:I}", "ID", (json_int_t)id, "TTL",
                     (json_int_t)(l ? l->ttl_ms / MS_PER_S : 0));
}

/* ---- reading ---- */

static bool draw_time_to_live(struct client *c, struct call *call)
{
    if (one_in(&c->prng, 2))
        set_flag(call->request, "keys", true);
    return draw_id(c, call);
}

/* The remaining time is in cluster time, which the model does not have. */
static json_t *model_time_to_live(struct sketch *d)
{
    uint64_t id = number_of(d->request, "ID"), left = number_of(d->reply, "TTL");
    const struct lease *l = model_lease(d, id);
    json_t *reply = json_pack("{s:I,s:i}", "ID", (json_int_t)id, "TTL", -1);
    if (!l)
        return reply;
    set_number(reply, "grantedTTL", l->ttl_ms / MS_PER_S);
    set_number(reply, "TTL", left < l->ttl_ms / MS_PER_S ? left : l->ttl_ms / MS_PER_S);
    EACH_KEY(k, has(d->request, "keys") ? d->state->owned : 0)
        if (present(d->state->rows[k]) && d->state->rows[k]->lease == id)
            append_to(reply, "keys", json_string(key_name(k)));
    return reply;
}

static bool draw_list(struct client *, struct call *)
{
    return true;
}

static bool is_listed(const json_t *reply, uint64_t id)
{
    EACH_IN(lease, reply, "leases")
        if (number_of(lease, "ID") == id)
            return true;
    return false;
}

static bool has_existed(uint64_t id)
{
    EACH_CLUSTER(c)
        for (size_t i = c->commit_count; i-- > 0;)
            if (snapshot_lease(c->commits[i]->after, id))
                return true;
    return false;
}

/* The parts of a list of several shards are from different moments. */
static json_t *model_list(struct sketch *d)
{
    json_t *reply = json_object();
    bool parts = truth_sharded() && !has(d->reply, "error");
    d->unfit |= !parts && d->state->owned == 0;
    for (size_t i = 0; !parts && i < d->state->lease_count; i++)
        if (rights_list_lease(d->call, d->commit, d->state->leases[i].id,
                              is_listed(d->reply, d->state->leases[i].id)))
            append_to(reply, "leases",
                      json_pack("{s:I}", "ID", (json_int_t)d->state->leases[i].id));
    EACH_IN(lease, d->reply, parts ? "leases" : "")
        if (has_existed(number_of(lease, "ID")) && !is_listed(reply, number_of(lease, "ID")) &&
            rights_list_lease(d->call, nullptr, number_of(lease, "ID"), true))
            append_to(reply, "leases", json_incref(lease));
    for (size_t i = 0; parts && i < d->state->lease_count; i++)
        d->unfit |= !is_listed(reply, d->state->leases[i].id) &&
                    judge_lease_lasts(d->call, d->state->leases[i].id) &&
                    rights_list_lease(d->call, nullptr, d->state->leases[i].id, false);
    return reply;
}

const struct kind etcd_lease_kinds[] = {
    {"etcd grant", 2, BY_ETCD, ETCD("Lease/LeaseGrant"), nullptr, draw_grant, model_grant,
     .follow = follow_grant},
    {"etcd revocation", 1, BY_ETCD, ETCD("Lease/LeaseRevoke"), nullptr, draw_revoke,
     .model = model_revoke},
    {"etcd renewal", 2, BY_ETCD, ETCD("Lease/LeaseKeepAlive"), nullptr, draw_renewals,
     .model = model_renewal},
    {"etcd time to live", 1, BY_ETCD, ETCD("Lease/LeaseTimeToLive"), nullptr, draw_time_to_live,
     .model = model_time_to_live, .merges = true},
    {"etcd list of leases", 1, BY_ETCD, ETCD("Lease/LeaseLeases"), nullptr, draw_list,
     .model = model_list, .merges = true},
    {},
};
