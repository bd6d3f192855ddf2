/* The two requests that concern a cluster's history as a whole: raising its version, and listing what it has lost. */
#include <string.h>

#include "lib/check/nodes/client/client_internal.h"
#include "lib/check/nodes/operator/operator_internal.h"
#include "lib/kv/mirror/mirror.h"

enum { PAGE_ITEMS = 1000 };

/* The manual does not say which conflicts count as retryable. */
static json_t *refuse_conflict(struct sketch *d)
{
    json_t *refusal = sketch_refuse(d, "conflict");
    set_flag(refusal, "retryable", flag_of(d->reply, "retryable"));
    return refusal;
}

/* ---- POST /advance ---- */

static void advance_for_http(json_t *fields)
{
    json_object_set_new(fields, "body",
                        json_pack("{s:O}", "version", json_object_get(fields, "version")));
    json_object_del(fields, "version");
}

static json_t *model_advance(struct sketch *d)
{
    uint64_t wanted = number_of(d->request, "version"), version = d->commit->version;
    d->needed = ALL_KEYS;
    EACH_KEY(k, ALL_KEYS)
        if (d->state->rows[k])
            return refuse_conflict(d);
    d->unfit |= version != (wanted > d->commit->index ? wanted : d->commit->index) ||
                d->commit->floor + 1 < version;
    return json_pack("{s:I}", "version", (json_int_t)version);
}

/* It is too late once a key has been written. */
static bool draw_advance(struct client *c, struct call *call)
{
    set_number(call->request, "version", between(&c->prng, 1, 1 << 20));
    call->writes = true;
    return world.plan.layout == LAYOUT_CLUSTER && world.losses == 0 && c->last_write;
}

/* An attempt of unknown outcome could be applied later, beside the first writes of the clients, which is allowed. */
void versions_advance(struct client *c)
{
    struct prng p = random_stream("advance", 0);
    if (one_in(&p, 4) && !world.plan.etcd)
        call_simply(
            c, "advance",
            json_pack("{s:I}", "version", (json_int_t)ONE_OF(&p, 1, 1000, UINT64_C(1) << 33)),
            true);
}

/* ---- GET /mirror/lost ---- */

/* The keys of etcd's locks are not part of the model, so their events are only counted. */
static json_t *lost_from_http(const struct stream *, json_t *body)
{
    json_t *events = json_object_get(body, "events");
    for (size_t i = json_array_size(events); i-- > 0;) {
        if (string_of(json_array_get(events, i), "key")[0] == 'z') {
            json_array_remove(events, i);
            set_number(body, "others", number_of(body, "others") + 1);
        }
    }
    return body;
}

static json_t *lost_event(const struct change *c)
{
    json_t *event = event_of_change(c, true, true);
    if (present(c->former))
        json_object_set_new(event, "before", item_of(c->former, false));
    return event;
}

static json_t *model_lost(struct sketch *d)
{
    const struct cluster *c = d->commit->cluster;
    const struct state_header *h = &d->state->facts->header;
    uint64_t limit = has(d->request, "limit") ? number_of(d->request, "limit") : PAGE_ITEMS,
             after = h->floor > h->gap_after ? h->floor : h->gap_after, skipped = 0, count = 0;
    json_t *reply = h->mirror_role == MIRROR_DEPOSED ? json_object() : refuse_conflict(d);
    d->unfit |= c != d->call->node->cluster;
    if (has(reply, "error"))
        return reply;
    set_number(reply, "others", number_of(d->reply, "others"));
    limit -= number_of(d->reply, "others");
    for (const struct call *page = d->call->previous; page; page = page->previous)
        skipped += json_array_size(json_object_get(page->reply, "events"));
    for (size_t i = 0; i < c->commit_count; i++)
        EACH_KEY(k, c->commits[i]->version > after ? c->commits[i]->changed : 0)
            if (count++ >= skipped && count <= skipped + limit)
                append_to(reply, "events", lost_event(c->commits[i]->after->rows[k]));
    EACH_CLUSTER(promoted)
        if (promoted->source == c && promoted->role == MIRROR_PROMOTED)
            set_number(reply, "parted", cluster_latest(promoted)->after->facts->header.gap_after);
    if (!has(reply, "parted"))
        set_number(reply, "parted", h->gap_after);
    set_flag(reply, "complete", h->floor <= h->gap_after);
    /* The model has no versions for changes of users. */
    set_flag(reply, "users_lost",
             world.plan.auth && json_is_true(json_object_get(d->reply, "users_lost")));
    if (count > skipped + limit ||
        (count == skipped + limit && has(d->reply, "next") && !world.plan.unbounded))
        set_string(reply, "next", has(d->reply, "next") ? string_of(d->reply, "next") : "a cursor");
    return reply;
}

static bool draw_lost(struct client *c, struct call *call)
{
    EACH_CLUSTER(deposed)
        if (deposed->role == MIRROR_DEPOSED && !deposed->stopped)
            call->node = node_among(&c->prng, deposed);
    if (!one_in(&c->prng, 3))
        set_number(call->request, "limit", between(&c->prng, 1, 9));
    return world.plan.layout == LAYOUT_MIRROR;
}

void versions_read_lost(void)
{
    static struct client c;
    client_init(&c, "operator");
    c.patient = true;
    struct call *call = call_new(&c, kind_named("lost writes"));
    draw_lost(&c, call);
    call_attempt(&c, call);
    follow_pages(&c, call);
    stream_close(&c.stream);
}

const struct kind version_kinds[] = {
    {"advance", 1, BY_HTTP, nullptr, "POST /advance", draw_advance, model_advance,
     .for_http = advance_for_http},
    {"lost writes", 1, BY_HTTP, nullptr, "GET /mirror/lost", draw_lost, model_lost, follow_pages,
     .local = true, .from_http = lost_from_http},
    {.name = nullptr},
};
