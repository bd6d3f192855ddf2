/*
 * Clients that follow a fixed script, mostly during a move or a fault. Some situations need several
 * requests in a particular order, such as a wait for a lock or a session that spans a move and
 * crosses its border. Independent random requests would almost never produce them.
 */
#include "lib/base/mem.h"
#include "lib/check/nodes/client/client_internal.h"
#include "lib/check/nodes/operator/operator_internal.h"

enum { LEAD_MS = 300, HELD_MS = 3000, WAIT_MS = 6000, BURST_MAX = 30 };
enum { LOOK_MS = 50, LOSS_MS = 100, LOST_REPLIES = 12, COUNTS = 15, COUNTED_WRITES = 60 };
enum { LISTS = 12, PAGES = 3, LISTED_KEYS = 4, TRIM_MS = 1000 };

#define LATE_RETRY        "a retry after a long pause or a change of owner is recognized"
#define UNKNOWN_ELSEWHERE "a shard reports that the outcome in another one is unknown"

struct scripted_client {
    struct client client;
    int key;
    struct call *call;
};

static struct scripted_client *scripted_client_new(struct prng *p, int key)
{
    static unsigned count;
    struct scripted_client *e = mem_zalloc(sizeof(*e));
    client_init(&e->client, text("escort%u", ++count));
    e->client.prng = random_stream("escort", (unsigned)prng_next(p));
    e->client.patient = true;
    e->key = key;
    return e;
}

static json_t *put_request(struct client *c, int key)
{
    return json_pack("{s:s,s:s}", "key", key_name(key), "value", draw_value(&c->prng, key));
}

/* ---- a wait for a lock ---- */

/* The second request waits for the end of the first one's lease. */
static void wait_for_lock(void *scripted)
{
    struct scripted_client *e = scripted;
    for (int wait_ms = 0; wait_ms <= WAIT_MS; wait_ms += WAIT_MS) {
        json_t *request = put_request(&e->client, e->key);
        set_flag(request, "if_absent", true);
        set_number(request, "ttl_ms", HELD_MS);
        set_number(request, "wait_ms", (uint64_t)wait_ms);
        call_simply(&e->client, "lock", request, true);
    }
    stream_close(&e->client.stream);
    thread_ends();
}

void scripted_client_waits(struct prng *p, uint32_t keys)
{
    uint32_t locks = 0;
    EACH_KEY(k, keys)
        locks |= k % GROUP_KEYS == LOCK_KEY ? KEY(k) : 0;
    if (!locks)
        return;
    world.busy++;
    os_thread(wait_for_lock, scripted_client_new(p, key_among(p, locks)));
    os_sleep(LEAD_MS * OS_MS);
}

/* ---- a session ---- */

static struct call *put_in_session(struct client *c, int key)
{
    struct call *call = call_new(c, kind_named("put"));
    call->request = put_request(c, key);
    call->keys = KEY(key);
    call->writes = true;
    return call_in_session(c, call);
}

struct scripted_client *scripted_client_begins_session(struct prng *p, int border)
{
    struct scripted_client *e = scripted_client_new(p, border);
    put_in_session(&e->client, border);
    return e;
}

/* The burst lets the versions of one side run ahead of the other's. */
void scripted_client_continues_session(struct scripted_client *e)
{
    struct client *c = &e->client;
    const int sides[] = {e->key - BORDER_KEYS, e->key};
    int ahead = (int)prng_below(&c->prng, 2);
    call_simply(c, "put", put_request(c, sides[!ahead]), true);
    for (uint64_t i = between(&c->prng, 1, BURST_MAX); i > 0; i--)
        call_simply(c, "put", put_request(c, sides[ahead]), true);
    struct call *call = call_new(c, kind_named("range delete"));
    call->request =
        json_pack("{s:s,s:s}", "start", key_name(sides[0]), "end", key_name(sides[1] + 1));
    call->keys = range_of(call->request);
    call->writes = call->repeatable = true;
    call_in_session(c, call);
    put_in_session(c, sides[!ahead]);
    stream_close(&c->stream);
}

/* ---- sessions whose retries come late ---- */

static bool is_running(void)
{
    return os_now() < world.began + world.plan.duration;
}

static struct cluster *owner_of(int key)
{
    EACH_CLUSTER(c)
        if (!c->stopped && !c->superseded && c->commit_count > 0 &&
            (cluster_latest(c)->after->owned & KEY(key)))
            return c;
    return nullptr;
}

/* It changes whenever keys reach a cluster or leave one. */
static uint64_t ownership(void)
{
    uint64_t sum = 0;
    EACH_KEY(k, ALL_KEYS)
        sum = sum * 31 + (owner_of(k) ? owner_of(k)->number + 1 : 0);
    return sum;
}

static void retry_late(struct client *c, const struct call *before)
{
    c->node = nullptr;
    struct call *call = call_new(c, before->kind);
    call->request = before->request;
    call->keys = before->keys;
    call->writes = true;
    call->first = before->first;
    call->protocol = before->protocol;
    call_attempt(c, call);
    if (flag_of(call->reply, "replayed"))
        reach(LATE_RETRY);
    if (!call_succeeded(call))
        c->session = nullptr;
}

/* Each move copies all sessions, so from the second one on, both sides have this one, in different states. In a single
 * cluster, the pause leaves time for a flush and a restart, or for a snapshot. */
static void keep_session(void *scripted)
{
    struct scripted_client *e = scripted;
    struct client *c = &e->client;
    while (is_running()) {
        const struct call *write = put_in_session(c, e->key);
        uint64_t owners = ownership(), until = os_now() + between(&c->prng, 1, 4) * OS_S;
        while (is_running() && ownership() == owners && (os_now() < until || truth_sharded()))
            os_sleep(LOOK_MS * OS_MS);
        for (until = os_now() + OS_S;
             os_now() < until && (!owner_of(e->key) || owner_of(e->key)->moving);)
            os_sleep(LOOK_MS * OS_MS);
        if (call_succeeded(write) && has(write->request, "client"))
            retry_late(c, write);
    }
    stream_close(&c->stream);
    thread_ends();
}

/* ---- writes whose replies are lost on their way to another shard ---- */

static struct node *node_outside(struct prng *p, const struct cluster *owner)
{
    struct node *chosen = nullptr;
    unsigned count = 0;
    EACH_NODE(n)
        if (n->cluster != owner && n->cluster->in_store && n->member && !n->retired &&
            one_in(p, ++count))
            chosen = n;
    return chosen;
}

static void write_through_shards(void *scripted)
{
    static const char *const kinds[] = {"put",   "put",          "add",      "txn",
                                        "batch", "range delete", "etcd put", "index creation"};
    struct client *c = &((struct scripted_client *)scripted)->client;
    struct prng *p = &c->prng;
    for (; is_running(); os_sleep(between(p, 0, world.plan.duration / LOST_REPLIES * 2))) {
        struct call *call = call_new(c, kind_named(kinds[prng_below(p, COUNT(kinds))]));
        if (!truth_sharded() || !call->kind->draw(c, call) || !call->writes)
            continue;
        const struct cluster *owner = owner_of(__builtin_ctz(call->keys));
        if (!owner || !(call->node = node_outside(p, owner)))
            continue;
        EACH_NODE(n)
            if (n->cluster == owner && n->loses_replies_until < os_now() + LOSS_MS * OS_MS)
                n->loses_replies_until = os_now() + LOSS_MS * OS_MS;
        tell("fault", "cluster %c loses replies for %d ms", owner->name, LOSS_MS);
        world.result->faults++;
        if (call->kind->sessions && one_in(p, 3)) {
            call->timeout_ms = ONE_OF(p, 20, 100, 1000);
            call_in_session(c, call);
        } else {
            call_attempt(c, call);
        }
        if (call->reply && call->ending == CALL_UNKNOWN)
            reach(UNKNOWN_ELSEWHERE);
    }
    stream_close(&c->stream);
    thread_ends();
}

/* ---- counts of an index whose keys keep changing ---- */

static bool counting;

/* It prefers followers, because a leader whose state machine is busy trims nothing. */
static void count_index(void *scripted)
{
    struct client *c = &((struct scripted_client *)scripted)->client;
    for (int counts = 0; counts < COUNTS && is_running(); os_sleep(LOOK_MS * OS_MS)) {
        c->node = node_among(&c->prng, owner_of(0));
        if (!c->node->member || (c->node->led_until == OS_NEVER && !one_in(&c->prng, 8)))
            continue;
        json_t *request = json_pack("{s:s,s:b}", "index", "by-n", "count", true);
        counts += call_simply(c, "lookup", request, false)->ending == CALL_ANSWERED;
    }
    counting = false;
    stream_close(&c->stream);
    thread_ends();
}

/* The writes go on between the slices of the counts, and a short history soon drops them. */
static void write_during_counts(void *scripted)
{
    struct client *c = &((struct scripted_client *)scripted)->client;
    indexes_create_all(c);
    counting = true;
    world.busy++;
    os_thread(count_index, scripted_client_new(&c->prng, 0));
    for (int i = 0; i < COUNTED_WRITES && counting; i++, os_sleep(LOOK_MS * OS_MS)) {
        c->node = owner_of(0) ? owner_of(0)->first_to_apply : nullptr;
        struct call *call = call_new(c, kind_named("batch"));
        if (call->kind->draw(c, call))
            call_attempt(c, call);
    }
    stream_close(&c->stream);
    thread_ends();
}

/* ---- lists in pages, as Kubernetes reads them ---- */

/* Returns the key at which the next page begins, or -1. */
static int list_page(struct client *c, struct node *n, int key, uint64_t *revision)
{
    struct call *call = call_new(c, kind_named("etcd range"));
    call->request = json_pack("{s:s,s:s}", "key", key_name(key), "range_end", "e");
    set_number(call->request, "limit", between(&c->prng, 1, 4));
    if (*revision > 0)
        set_number(call->request, "revision", *revision);
    call->keys = ALL_KEYS << key;
    call->node = n;
    call_attempt(c, call);
    if (!call_succeeded(call) || !flag_of(call->reply, "more"))
        return -1;
    EACH_IN(kv, call->reply, "kvs")
        key = key_number(string_of(kv, "key")) + 1;
    if (*revision == 0 || one_in(&c->prng, 4))
        *revision =
            one_in(&c->prng, 3) ? draw_version(&c->prng, draw_key(&c->prng)) : call->version;
    return key < KEYS ? key : -1;
}

/* A member corrects the counts of an earlier list (kv/tally.h) only for a range with the same end. */
static void list_in_pages(void *scripted)
{
    struct client *c = &((struct scripted_client *)scripted)->client;
    struct node *n = nullptr;
    for (int lists = 0; lists < LISTS && is_running(); lists++) {
        int key = one_in(&c->prng, 2) ? 0 : draw_key(&c->prng);
        uint64_t revision = 0;
        os_sleep(between(&c->prng, 0, world.plan.duration / LISTS));
        n = n && !n->retired && !one_in(&c->prng, 8) ? n : node_among(&c->prng, nullptr);
        for (int pages = 0; pages < PAGES && key >= 0; pages++)
            key = list_page(c, n, key, &revision);
    }
    stream_close(&c->stream);
    thread_ends();
}

static void put_listed_keys(struct client *c)
{
    for (int key = 0; key < LISTED_KEYS; key++)
        call_simply(c, "put", put_request(c, key), true);
}

/* The second list finds the counts of the first, but not the events that would correct them. */
void scripted_client_lists_across_compaction(void)
{
    struct prng p = random_stream("compacted list", 0);
    const struct cluster *owner = owner_of(0);
    if (!limit_is_small("tally_stride") || world.plan.layout == LAYOUT_SHARDS || !owner ||
        !one_in(&p, 2))
        return;
    struct client *c = &scripted_client_new(&p, 0)->client;
    struct node *n = node_among(&p, owner);
    put_listed_keys(c);
    list_page(c, n, 0, &(uint64_t){});
    const uint64_t listed = cluster_latest(owner)->version;
    put_listed_keys(c);
    json_t *request = json_object();
    set_number(request, "revision", cluster_latest(owner)->version);
    call_simply(c, "etcd compaction", request, true);
    for (uint64_t until = os_now() + TRIM_MS * OS_MS;
         os_now() < until && cluster_latest(owner)->after->facts->header.floor <= listed;)
        os_sleep(LOOK_MS * OS_MS);
    list_page(c, n, 0, &(uint64_t){});
    stream_close(&c->stream);
}

/* ---- reads of a past that another shard has ---- */

/* Returns the version of a value that the key has had and lost before its owner got it, or 0. */
static uint64_t version_before_move(int key)
{
    const struct cluster *owner = owner_of(key);
    const struct change *moved =
        owner ? change_at(truth_head(key), truth_gained(cluster_latest(owner), key)) : nullptr;
    const struct change *earlier = moved ? moved->former : nullptr;
    while (earlier && !present(earlier))
        earlier = earlier->former;
    return earlier ? earlier->version : 0;
}

/* Reads each moved key at a version from before its move, in a transaction. The owner has never had
 * that value, so it must refuse the read. Transactions have a check of their own for this case. */
void scripted_client_reads_across_moves(void)
{
    struct prng p = random_stream("reads across moves", 0);
    if (!truth_sharded())
        return;
    struct client *c = &scripted_client_new(&p, 0)->client;
    EACH_KEY(k, ALL_KEYS) {
        const uint64_t version = version_before_move(k);
        if (version == 0)
            continue;
        json_t *range = json_pack("{s:s}", "key", key_name(k));
        set_number(range, "revision", version);
        struct call *call = call_new(c, kind_named("etcd txn"));
        call->request = json_pack("{s:[{s:o}]}", "success", "request_range", range);
        call->keys = KEY(k);
        call_attempt(c, call);
    }
    stream_close(&c->stream);
}

/* ---- leases that a border may separate from their keys ---- */

static void spread_leases(void *scripted)
{
    struct client *c = &((struct scripted_client *)scripted)->client;
    for (; is_running(); os_sleep(between(&c->prng, 1, 3) * OS_S)) {
        int home = (int)prng_below(&c->prng, KEYS);
        json_t *request = json_pack("{s:s,s:i}", "key", key_name(home), "ttl_ms", HELD_MS);
        uint64_t lease = number_of(call_simply(c, "grant", request, true)->reply, "lease");
        for (uint64_t keys = lease ? ONE_OF(&c->prng, 1, 1, 2) : 0; keys > 0; keys--) {
            request = put_request(c, (int)prng_below(&c->prng, KEYS));
            set_number(request, "lease", lease);
            call_simply(c, "put", request, true);
        }
    }
    stream_close(&c->stream);
    thread_ends();
}

/* ---- the scripts that last for the whole time with faults ---- */

void scripted_clients_register(void)
{
    coverage_add(LATE_RETRY, true);
    coverage_add(UNKNOWN_ELSEWHERE, true);
}

static void start_script(unsigned number, unsigned odds, void (*script)(void *), int key)
{
    struct prng p = random_stream("script", number);
    if (!one_in(&p, odds) || !item_runs(ITEM_SCRIPTS + number))
        return;
    struct scripted_client *e = scripted_client_new(&p, key);
    e->client.item = ITEM_SCRIPTS + number;
    world.busy++;
    os_thread(script, e);
}

void scripted_clients_start(void)
{
    const struct plan *plan = &world.plan;
    unsigned number = 0;
    if (plan->layout == LAYOUT_QUIET)
        return;
    for (int key = 0; key < KEYS; key += BORDER_KEYS)
        start_script(number++, plan->layout == LAYOUT_SHARDS && !plan->tls ? 2 : 8, keep_session,
                     key);
    if (plan->layout == LAYOUT_SHARDS && plan->faults > 0)
        start_script(number, 2, write_through_shards, 0);
    if (limit_is_small("index_visits_max") && limit_is_small("history-size") &&
        limit_is_small("history_min_ms"))
        start_script(number + 1, 1, write_during_counts, 0);
    if (limit_is_small("tally_stride") && plan->layout != LAYOUT_SHARDS)
        start_script(number + 2, 2, list_in_pages, 0);
    if (plan->layout == LAYOUT_SHARDS)
        start_script(number + 3, 3, spread_leases, 0);
}

/* ---- writes that are forwarded when their leader fails ---- */

static void write_once(void *scripted)
{
    struct scripted_client *e = scripted;
    if (e->call->kind->draw(&e->client, e->call))
        call_attempt(&e->client, e->call);
    stream_close(&e->client.stream);
    thread_ends();
}

static void send_to_followers(struct prng *p, const struct cluster *c, const struct kind *kind,
                              uint64_t timeout_ms)
{
    EACH_NODE(n) {
        if (n->cluster != c || !c->in_store || n->retired || !n->member || n == c->first_to_apply)
            continue;
        struct scripted_client *e = scripted_client_new(p, 0);
        e->call = call_new(&e->client, kind);
        e->call->node = n;
        e->call->timeout_ms = timeout_ms;
        world.busy++;
        os_thread(write_once, e);
    }
}

void scripted_clients_write(struct prng *p, const struct cluster *c, uint64_t timeout_ms)
{
    for (const struct kind *k = write_kinds; k->name; k++)
        send_to_followers(p, c, k, timeout_ms);
}

void scripted_clients_renew(struct prng *p, const struct cluster *c)
{
    send_to_followers(p, c, kind_named("etcd renewal"), 0);
}
