/* The list of leases, and one lease with its keys. */
#include <stdlib.h>
#include <string.h>

#include "lib/check/nodes/auth/rights_internal.h"

enum { PAGE_ITEMS = 1000, DRIFT_PERCENT = 1, ROUNDING_MS = 2 };

static uint64_t limit_of(const struct call *call)
{
    return has(call->request, "limit") ? number_of(call->request, "limit") : PAGE_ITEMS;
}

static bool draw_list(struct client *c, struct call *call)
{
    if (one_in(&c->prng, 2))
        set_number(call->request, "limit", between(&c->prng, 1, 3));
    draw_consistency(c, call);
    return true;
}

/* ---- the time that remains ---- */

/* A lease lasts for its TTL from the sending of each call that has granted or renewed it. A follower
 * counts the whole round trip of its question to the leader, so the time of this call may count twice. */
static uint64_t least_remaining(const struct sketch *d, const struct lease *l)
{
    uint64_t least = 0;
    for (size_t i = 0; i < call_count; i++) {
        const struct call *c = calls[i];
        if (!c->commit || c->commit->cluster != d->commit->cluster ||
            c->commit->number > d->commit->number || number_of(c->reply, "lease") != l->id ||
            !(has(c->reply, "ttl_ms") || has(c->request, "ttl_ms")))
            continue;
        if (addition_keeps_lease(c->request) &&
            number_of(c->reply, "writes") > 1) /* its TTL was not used */
            continue;
        uint64_t passed_us = 2 * d->call->ended_at - d->call->sent_at - c->first->sent_at,
                 passed_ms = passed_us * (100 + DRIFT_PERCENT) / 100 / OS_MS + ROUNDING_MS;
        if (passed_ms + least < l->ttl_ms)
            least = l->ttl_ms - passed_ms;
    }
    return least;
}

/* A node that cannot ask the leader uses the time of its last entry. That is excluded only while nothing goes wrong. */
static uint64_t most_remaining(const struct sketch *d, const struct lease *l)
{
    const struct call *call = d->call;
    const struct commit *x = d->commit;
    uint64_t now_ms = x->after->facts->cluster_ms;
    if (call->stale && world.plan.layout == LAYOUT_MIRROR) /* a standby has its own time */
        return l->ttl_ms;
    if (!call->stale && world.plan.faults == 0 && world.plan.acts == 0 &&
        call->ended_at < call->sent_at + OS_S / 10 && call->sent_at > x->applied_at + OS_S / 10 &&
        x->op == COMMAND_TXN && x->term == cluster_latest(x->cluster)->term)
        now_ms +=
            (call->sent_at - x->applied_at) * (100 - DRIFT_PERCENT) / 100 / OS_MS - ROUNDING_MS;
    uint64_t left_ms = l->deadline_ms > now_ms ? l->deadline_ms - now_ms : 0;
    return left_ms < l->ttl_ms ? left_ms : l->ttl_ms;
}

static json_t *lease_of(const struct sketch *d, const struct lease *l, const json_t *told)
{
    uint64_t remaining = number_of(told, "remaining_ms"), least = least_remaining(d, l),
             most = most_remaining(d, l);
    remaining = remaining < least ? least : remaining;
    return without_defaults(json_pack("{s:I,s:I,s:I}", "lease", (json_int_t)l->id, "ttl_ms",
                                      (json_int_t)l->ttl_ms, "remaining_ms",
                                      (json_int_t)(remaining > most ? most : remaining)));
}

/* ---- the list ---- */

/* A user's page also passes the leases that it leaves out, so only its cursor tells where it ends. */
static uint64_t page_end(const struct call *page)
{
    uint64_t last = page->pass ? strtoull(string_of(page->reply, "next"), nullptr, 10) : 0;
    EACH_IN(lease, page->reply, page->pass ? "" : "leases")
        last = number_of(lease, "lease");
    return last;
}

static const json_t *listed_in(const json_t *reply, uint64_t id)
{
    EACH_IN(lease, reply, "leases")
        if (number_of(lease, "lease") == id)
            return lease;
    return nullptr;
}

struct search {
    struct sketch sketch;
    const json_t *told;
};

static bool shows_lease(struct commit *x, void *search)
{
    struct search *s = search;
    const struct lease *l = snapshot_lease(x->after, number_of(s->told, "lease"));
    s->sketch.commit = x;
    json_t *lease = l ? lease_of(&s->sketch, l, s->told) : nullptr;
    bool equal =
        l && json_equal(lease, s->told) && rights_list_lease(s->sketch.call, x, l->id, true);
    json_decref(lease);
    return equal;
}

/* Each lease must be right at some moment, and none may be missing that has stayed in one shard throughout. */
static bool merged_list_fits(const struct sketch *d, uint64_t after)
{
    const json_t *told = json_object_get(d->reply, "leases");
    uint64_t last = after;
    EACH_IN(lease, d->reply, "leases") {
        if (number_of(lease, "lease") <= last ||
            !judge_each_moment(d->call, shows_lease, &(struct search){*d, lease}))
            return false;
        last = number_of(lease, "lease");
    }
    EACH_CLUSTER(c) {
        const struct commit *x = cluster_at(c, d->call->sent_at);
        for (size_t i = 0; x && i < x->after->lease_count; i++) {
            uint64_t id = x->after->leases[i].id;
            bool beyond = id <= after || (has(d->reply, "next") && id > page_end(d->call));
            if (!beyond && !listed_in(d->reply, id) && judge_lease_lasts(d->call, id) &&
                rights_list_lease(d->call, nullptr, id, false))
                return false;
        }
    }
    return json_array_size(told) <= limit_of(d->call);
}

static json_t *model_list(struct sketch *d)
{
    const json_t *told = json_object_get(d->reply, "leases");
    json_t *reply = json_pack("{s:I}", "index", (json_int_t)sketch_index(d));
    uint64_t after = d->call->previous ? page_end(d->call->previous) : 0, count = 0, last = 0;
    if (sketch_merges(d) && !has(d->reply, "error") && merged_list_fits(d, after)) {
        json_object_set_new(reply, "leases", json_deep_copy(told));
        set_string(reply, "next", string_of(d->reply, "next"));
        return reply;
    }
    d->needed |= sketch_on_standby(d) ? 0 : ALL_KEYS;
    for (size_t i = 0; i < d->state->lease_count; i++) {
        const struct lease *l = &d->state->leases[i];
        if (l->id <= after || count++ >= limit_of(d->call))
            continue;
        last = l->id;
        if (rights_list_lease(d->call, d->commit, l->id, listed_in(d->reply, l->id)))
            append_to(reply, "leases", lease_of(d, l, listed_in(d->reply, l->id)));
    }
    d->unfit |= has(d->reply, "next") && page_end(d->call) != last;
    if (count > limit_of(d->call) || (count == limit_of(d->call) && has(d->reply, "next")))
        set_string(reply, "next", has(d->reply, "next") ? string_of(d->reply, "next") : "a cursor");
    return reply;
}

/* ---- one lease ---- */

static bool draw_show(struct client *c, struct call *call)
{
    uint64_t lease = c->lock_lease && one_in(&c->prng, 3) ? c->lock_lease : draw_lease(&c->prng);
    set_number(call->request, "lease", lease);
    return lease != 0 && draw_list(c, call);
}

static json_t *show_from_http(const struct stream *, json_t *body)
{
    static const char *const names[] = {"lease", "ttl_ms", "remaining_ms"};
    json_t *lease = json_object();
    for (size_t i = 0; i < COUNT(names); i++) {
        json_object_set(lease, names[i], json_object_get(body, names[i]));
        json_object_del(body, names[i]);
    }
    json_object_set_new(body, "lease", lease);
    return body;
}

static uint32_t keys_in(const json_t *reply)
{
    uint32_t keys = 0;
    EACH_IN(key, reply, "keys")
        keys |= key_number(string_of(key, "key")) >= 0 ? KEY(key_number(string_of(key, "key"))) : 0;
    return keys;
}

/* A page also passes the keys that have left the lease, so it may be short, and its cursor may lie beyond its last key. */
static json_t *model_show(struct sketch *d)
{
    const struct lease *l = model_lease(d, number_of(d->request, "lease"));
    if (!l)
        return refuse_lease(d);
    uint32_t told = keys_in(d->reply), earlier = 0;
    for (const struct call *page = d->call->previous; page; page = page->previous)
        earlier |= keys_in(page->reply);
    json_t *reply =
        json_pack("{s:o,s:I}", "lease", lease_of(d, l, json_object_get(d->reply, "lease")), "index",
                  (json_int_t)d->commit->version);
    uint64_t count = 0;
    bool may_end = has(d->reply, "next") && has(d->request, "limit");
    EACH_KEY(k, d->state->owned) {
        const struct change *row = present(d->state->rows[k]);
        if (!row || row->lease != l->id || KEY(k) <= earlier || (may_end && KEY(k) > told) ||
            (d->call->previous && !(told & KEY(k)) && row->version > first_page(d->call)->version))
            continue;
        if (count++ < limit_of(d->call))
            append_to(reply, "keys",
                      json_pack("{s:s,s:i}", "key", key_name(k), "waiters", d->state->waiters[k]));
    }
    if (may_end || count > limit_of(d->call))
        set_string(reply, "next", may_end ? string_of(d->reply, "next") : "a cursor");
    return reply;
}

const struct kind lease_read_kinds[] = {
    {"lease list", 1, BY_NATIVE, NATIVE("LeaseList"), "GET /leases", draw_list, model_list,
     follow_pages, .merges = true, .has_mode = true},
    {"lease", 2, BY_NATIVE, NATIVE("LeaseShow"), "GET /leases/{lease}", draw_show, model_show,
     follow_pages, .has_mode = true, .from_http = show_from_http},
    {.name = nullptr},
};
