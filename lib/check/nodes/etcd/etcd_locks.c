/*
 * etcd's locks and elections. Their keys lie above all others, so they belong to the shard of the last key. Each
 * snapshot has them as `contenders`. Two rules give mutual exclusion and ascending tokens: a call succeeds only while
 * its key is the oldest of its name, and the key of a holder goes only with its lease or at its client's request.
 */
#include <stdlib.h>
#include <string.h>

#include "lib/check/nodes/etcd/etcd_internal.h"
#include "lib/check/os/interpose.h"
#include "lib/kv/state.h"

#define LAST_KEY         KEY(KEYS - 1)
#define ELECTION(method) "/v3electionpb.Election/" method

enum { PROOF_WAIT_MS = 10000, PROOF_TTL_S = 600, POLL_US = 200000 };
/* The TTL for a request without a lease, which no other has, and the most grants that such a request is taken to make. */
enum { OWN_TTL_S = 5, GRANTS_MAX = 8 };

WRAP_VARIABLE(uint32_t, etcd_queue_ttl_ms);

static const char lock_name[] = "z/lock", election_name[] = "z/election";
/* The keys whose clients believe that they hold them; NULL before the first contender. */
static json_t *held;

void etcd_locks_register(void)
{
    wrap_etcd_queue_ttl_ms = OWN_TTL_S * 1000;
    coverage_add("etcd lock: it gets a lease of its own", true);
}

/* ---- the truth ---- */

static int note_contender(void *all, const struct row *row)
{
    json_t *kv = json_pack("{s:s%,s:s%}", "key", row->key.data, row->key.len, "value",
                           row->value.len ? (const char *)row->value.data : "", row->value.len);
    set_number(kv, "create_revision", row->created);
    set_number(kv, "mod_revision", row->version);
    set_number(kv, "version", row->writes);
    set_number(kv, "lease", row->lease);
    return json_object_set_new(all, string_of(kv, "key"), without_defaults(kv));
}

void etcd_read_contenders(const struct commit *x, struct state *s, struct snapshot *now)
{
    const struct state_scan scan = {
        .prefix = slice_str("z/"), .limit = UINT32_MAX, .bytes_max = UINT64_MAX};
    const char *key;
    json_t *former, *all = held && (now->owned & LAST_KEY) ? json_object() : nullptr;
    struct err err;
    bool more;
    now->contenders = all;
    if (!all)
        return;
    if (state_scan(s, &scan, note_contender, all, &more, &err) != 0)
        violated(PROMISE_CRASH, LAST_KEY, "the keys of etcd's locks cannot be read: %s", err.text);
    json_object_foreach(x->before->contenders, key, former)
    {
        if (number_of(held, key) == number_of(former, "create_revision") && !has(all, key) &&
            snapshot_lease(now, number_of(former, "lease")))
            violated(PROMISE_FENCES, LAST_KEY,
                     "version %" PRIu64 " of cluster %c has deleted %s, which a client holds",
                     x->version, x->cluster->name, json_shown(former));
    }
    if (json_equal(all, x->before->contenders)) {
        now->contenders = x->before->contenders;
        json_decref(all);
    }
}

static json_t *oldest(const struct snapshot *s, const char *name)
{
    const char *key;
    json_t *kv, *first = nullptr;
    json_object_foreach(s->contenders, key, kv)
    {
        if (strncmp(key, name, strlen(name)) == 0 &&
            (!first || number_of(kv, "create_revision") < number_of(first, "create_revision")))
            first = kv;
    }
    return first;
}

static const char *key_of(const json_t *request)
{
    return text("%s/%" PRIx64, string_of(request, "name"), number_of(request, "lease"));
}

/* ---- the model ---- */

static json_t *refuse_if(struct sketch *d, bool justified, const char *error)
{
    json_t *refusal = sketch_refuse(d, error);
    d->unfit = !justified;
    return refusal;
}

/* The header of a campaign has the revision at which it wrote its key. An earlier attempt that was given up may
 * withdraw that key, or write it again. */
static json_t *model_contention(struct sketch *d)
{
    const char *name = string_of(d->request, "name"), *key = key_of(d->request),
               *error = string_of(d->reply, "error");
    const json_t *own = json_object_get(d->state->contenders, key);
    bool lives = snapshot_lease(d->state, number_of(d->request, "lease")),
         campaigns = has(d->request, "value");
    d->needed |= LAST_KEY;
    if (!has(d->request,
             "lease")) /* it has failed, and only time or a recovery can have ended its lease */
        lives = d->call->ended_at - d->call->sent_at < (OWN_TTL_S - 1) * OS_S && world.losses == 0;
    if (strcmp(error, "lease_unknown") == 0)
        return refuse_if(d, !lives, error);
    if (*error)
        return refuse_if(d, !etcd_is_outdated(d) && (!lives || (!own && d->call->repeatable)),
                         campaigns ? "election: session is expired" : "mutex: session is expired");
    d->unfit |= !own || own != oldest(d->state, name) || !lives || etcd_is_outdated(d) ||
                strcmp(string_of(own, "value"), string_of(d->request, "value")) != 0;
    if (!campaigns)
        return json_pack("{s:s}", "key", key);
    d->at = d->call->repeatable ? d->call->version : number_of(own, "mod_revision");
    return json_pack("{s:{s:s,s:s,s:I,s:O}}", "leader", "name", name, "key", key, "rev",
                     (json_int_t)number_of(own, "create_revision"), "lease",
                     json_object_get(d->request, "lease"));
}

static json_t *model_unlock(struct sketch *d)
{
    d->needed |= LAST_KEY;
    d->unfit |= has(d->commit->after->contenders, string_of(d->request, "key"));
    return json_object();
}

/* Proclaim and Resign act only on the key that the campaign has created. */
static json_t *model_as_leader(struct sketch *d)
{
    const json_t *leader = json_object_get(d->request, "leader");
    const char *key = string_of(leader, "key");
    const json_t *before = json_object_get(d->state->contenders, key),
                 *after = json_object_get(d->commit->after->contenders, key);
    bool same = number_of(before, "create_revision") == number_of(leader, "rev");
    d->needed |= LAST_KEY;
    if (!has(d->request, "value")) {
        d->unfit |= same ? after != nullptr : !after != !before;
        return json_object();
    }
    if (!same || !snapshot_lease(d->state, number_of(leader, "lease")))
        return sketch_refuse(d, same ? "lease_unknown" : "election: not leader");
    d->unfit |= number_of(after, "mod_revision") != d->commit->version ||
                number_of(after, "create_revision") != number_of(leader, "rev") ||
                number_of(after, "lease") != number_of(leader, "lease") ||
                strcmp(string_of(after, "value"), string_of(d->request, "value")) != 0;
    return json_object();
}

static json_t *model_leader(struct sketch *d)
{
    const json_t *kv = oldest(d->state, election_name);
    d->needed |= LAST_KEY;
    return kv ? json_pack("{s:o}", "kv", json_deep_copy(kv))
              : sketch_refuse(d, "election: no leader");
}

/* ---- the clients ---- */

static struct call *ask(struct client *c, const char *kind, json_t *request, bool writes)
{
    struct call *call = call_new(c, kind_named(kind));
    call->request = request;
    call->keys = LAST_KEY;
    call->writes = writes;
    call_attempt(c, call);
    return call;
}

/* A lease begins in the shard of the node that grants it. Returns 0 if that fails. */
static uint64_t open_session(struct client *c, uint64_t ttl_s)
{
    struct call *call = call_new(c, kind_named("etcd grant"));
    EACH_CLUSTER(owner)
        if (owner->commit_count > 0 && !owner->stopped && !owner->superseded &&
            (cluster_latest(owner)->after->owned & LAST_KEY) && call->node->cluster != owner)
            call->node = c->node = node_among(&c->prng, owner);
    set_number(call->request, "TTL", ttl_s);
    call->writes = true;
    call_attempt(c, call);
    held = held ? held : json_object();
    return number_of(call->reply, "ID");
}

static void prepare(struct call *call, const char *name, uint64_t lease)
{
    set_string(call->request, "name", name);
    if (lease)
        set_number(call->request, "lease", lease);
    call->keys = LAST_KEY;
    call->past = has(call->request, "value");
}

static void note_holder(const struct call *call)
{
    const struct commit *latest = cluster_latest(call->node->cluster);
    const char *key = key_of(call->request);
    set_number(held, key,
               number_of(json_object_get(latest->after->contenders, key), "create_revision"));
}

/* A third of the holders keep their key until its lease ends. */
static void hold(struct client *c, const struct call *call)
{
    struct prng *p = &c->prng;
    json_t *leader = json_object_get(call->reply, "leader");
    note_holder(call);
    os_sleep(ONE_OF(p, 0, 50000, 500000));
    if (leader && one_in(p, 2))
        ask(c, "etcd proclamation",
            json_pack("{s:O,s:s}", "leader", leader, "value", text("item %u", c->item)), true);
    if (one_in(p, 3))
        return;
    json_object_del(held, key_of(call->request));
    if (leader)
        ask(c, "etcd resignation", json_pack("{s:O}", "leader", leader), true);
    else
        ask(c, "etcd unlock", json_deep_copy(call->reply), true);
    if (leader && one_in(p, 4))
        ask(c, "etcd proclamation", json_pack("{s:O,s:s}", "leader", leader, "value", "late"),
            true);
}

/* The node grants the lease, and does so again after an unknown outcome. The judge gets these grants as calls, and the
 * request gets the lease that the reply names. */
static void contend_without_lease(struct client *c, struct call *call, const char *name)
{
    held = held ? held : json_object();
    prepare(call, name, 0);
    call_attempt(c, call);
    bool calm = call->ending == CALL_ANSWERED && world.result->faults == 0 && world.plan.acts == 0;
    for (int i = 0; i < (calm ? 1 : GRANTS_MAX); i++) {
        struct call *grant = call_new(c, kind_named("etcd grant"));
        grant->request = json_pack("{s:i}", "TTL", OWN_TTL_S);
        grant->reply = json_pack("{s:s,s:s}", "error", "timeout", "outcome", "unknown");
        grant->node = call->node;
        grant->pass = call->pass;
        grant->writes = true;
        grant->sent_at = call->sent_at;
        grant->ended_at = call->ended_at;
        call_record(c, grant);
    }
    if (!call_succeeded(call))
        return;
    const json_t *won =
        has(call->reply, "leader") ? json_object_get(call->reply, "leader") : call->reply;
    const char *id = strrchr(string_of(won, "key"), '/');
    set_number(call->request, "lease", id ? strtoull(id + 1, nullptr, 16) : 0);
    reach("etcd lock: it gets a lease of its own");
    hold(c, call);
}

/* It makes its calls itself, because one that gets no answer is repeated at another node. */
static bool contend(struct client *c, struct call *call, const char *name)
{
    if (one_in(&c->prng, 5)) {
        contend_without_lease(c, call, name);
        return false;
    }
    uint64_t lease = open_session(c, between(&c->prng, 2, 3));
    if (lease == 0)
        return false;
    prepare(call, name, lease);
    call_attempt(c, call);
    if (call->ending != CALL_ANSWERED) {
        const struct call *first = call;
        c->node = nullptr;
        call = call_new(c, first->kind);
        call->request = first->request;
        call->repeatable = true;
        prepare(call, name, lease);
        call_attempt(c, call);
    }
    if (call_succeeded(call))
        hold(c, call);
    return false;
}

static bool draw_lock(struct client *c, struct call *call)
{
    return !world.plan.unbounded && contend(c, call, lock_name);
}

static bool draw_campaign(struct client *c, struct call *call)
{
    set_string(call->request, "value", c->name);
    return !world.plan.unbounded && contend(c, call, election_name);
}

static bool draw_leader(struct client *, struct call *call)
{
    set_string(call->request, "name", election_name);
    call->keys = LAST_KEY;
    return true;
}

/* Each response of the stream becomes a call of its own, so this one is not sent. */
static bool draw_observation(struct client *c, struct call *call)
{
    uint64_t until = os_now() + ONE_OF(&c->prng, 50, 50, 1000) * OS_MS, last = 0;
    draw_leader(c, call);
    etcd_stream_open(c, call, json_pack("[O]", call->request));
    for (struct call *seen; (seen = etcd_stream_call(c, call, until)) != nullptr;) {
        if (seen->version < last && seen->version > 0)
            violated(PROMISE_WATCHES, LAST_KEY, "%s, after revision %" PRIu64, call_shown(seen),
                     last);
        last = seen->version;
        call_record(c, seen);
    }
    stream_cancel(&c->stream);
    return false;
}

static struct call *await_lock(struct client *c, uint64_t lease)
{
    struct call *call = call_new(c, kind_named("etcd lock"));
    prepare(call, lock_name, lease);
    call->wait_ms = PROOF_WAIT_MS;
    call_attempt(c, call);
    return call;
}

/* No lease ends this wait, so call_outlasts_client sees a node that keeps it. */
static void abandon_wait(struct client *c)
{
    uint64_t lease = open_session(c, PROOF_TTL_S);
    struct call *call = call_new(c, kind_named("etcd lock"));
    if (lease == 0)
        return;
    prepare(call, lock_name, lease);
    call->protocol = API_BY_ETCD_GRPC;
    call->timeout_ms = 0;
    etcd_begin(c, call);
    for (uint64_t until = os_now() + OS_S; stream_advance(&c->stream, until);)
        continue;
    stream_close(&c->stream);
}

/* The second request waits for the end of the first one's lease. A repeated one would hide a lost wake-up. */
void etcd_prove_progress(struct client *c)
{
    for (uint64_t began = os_now(); held; os_sleep(POLL_US)) {
        if (os_now() > patience_from(began))
            violated(PROMISE_PROGRESS, LAST_KEY,
                     "long after the last fault, etcd's lock cannot be had");
        c->node = nullptr; /* not every node is a member */
        uint64_t first = open_session(c, 0);
        uint64_t second =
            first && call_succeeded(await_lock(c, first)) ? open_session(c, PROOF_TTL_S) : 0;
        if (second == 0)
            continue;
        const struct call *call = await_lock(c, second);
        if (call_succeeded(call)) {
            abandon_wait(c);
            return;
        }
        if (call->ended_at - call->sent_at >= PROOF_WAIT_MS * OS_MS &&
            call->sent_at > world.healed_at && call->node->member &&
            call->node->disturbed_until < call->sent_at)
            violated(PROMISE_PROGRESS, LAST_KEY, "%s, although the holder's lease has ended",
                     call_shown(call));
        ask(c, "etcd unlock", json_pack("{s:s}", "key", key_of(call->request)), true);
    }
}

const struct kind etcd_lock_kinds[] = {
    {"etcd lock", 1, BY_ETCD, "/v3lockpb.Lock/Lock", nullptr, draw_lock, model_contention,
     .endless = true},
    {"etcd unlock", 0, BY_ETCD, "/v3lockpb.Lock/Unlock", .model = model_unlock},
    {"etcd campaign", 1, BY_ETCD, ELECTION("Campaign"), nullptr, draw_campaign, model_contention,
     .endless = true},
    {"etcd proclamation", 0, BY_ETCD, ELECTION("Proclaim"), .model = model_as_leader},
    {"etcd resignation", 0, BY_ETCD, ELECTION("Resign"), .model = model_as_leader},
    {"etcd leader", 1, BY_ETCD, ELECTION("Leader"), nullptr, draw_leader, .model = model_leader},
    {"etcd observation", 1, BY_ETCD, ELECTION("Observe"), nullptr, draw_observation,
     .model = model_leader},
    {},
};
