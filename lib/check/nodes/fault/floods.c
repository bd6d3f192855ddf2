/*
 * Floods for the runs with a memory limit: many connections send large requests to one node at once, and most of those
 * wait. They are ordinary calls, so the judge also finds one that was refused for lack of memory but had an effect.
 */
#include <string.h>

#include "lib/base/mem.h"
#include "lib/check/nodes/client/client_internal.h"

enum {
    FLOODS = 2,
    CONNECTIONS = 160,
    REQUEST_PART = 80, /* of the limit; a node with the lowest real one accepts 2 MiB of 256 */
    LOCK_BYTES = 60000,
    DEAF_WATCHERS = 12,
};

static const char *large_value(struct prng *p, uint64_t most)
{
    static unsigned count;
    return text("%*u", (int)between(p, most / 2, most), ++count);
}

/* ---- the requests ---- */

static uint64_t largest(void)
{
    return world.plan.memory_limit / REQUEST_PART;
}

/* No run reaches the version that it waits for. */
static void wait_for_version(struct client *c, struct call *call, const char *key)
{
    const struct commit *latest = cluster_latest(call->node->cluster);
    call->request = json_pack("{s:[{s:s,s:s}],s:[{s:s,s:s}],s:s}", "if_all", "key", key, "value",
                              large_value(&c->prng, largest()), "then_ops", "op", "GET", "key", key,
                              "consistency", "STALE");
    set_number(call->request, "min_index", (latest ? latest->version : 0) + 100000);
    call->stale = true;
}

static void wait_for_lock(struct client *c, struct call *call, const char *key)
{
    call->request = json_pack("{s:s,s:s,s:b,s:i}", "key", key, "value",
                              large_value(&c->prng, LOCK_BYTES), "if_absent", true, "ttl_ms", 1000);
    set_number(call->request, "wait_ms", call->wait_ms = 1500);
    call->writes = true;
}

static void put_large(struct client *c, struct call *call, const char *key)
{
    call->request = json_pack("{s:s,s:s}", "key", key, "value", large_value(&c->prng, largest()));
    call->writes = true;
}

static void get_large(struct client *, struct call *call, const char *key)
{
    call->request = json_pack("{s:s}", "key", key);
}

static const struct wave {
    const char *name, *kind;
    void (*fill)(struct client *c, struct call *call, const char *key);
    int key; /* within its group */
    unsigned connections;
} waves[] = {
    {"flood: reads that wait for a version", "txn", wait_for_version, 0, CONNECTIONS},
    {"flood: requests that wait for a lock", "lock", wait_for_lock, LOCK_KEY, CONNECTIONS / 2},
    {"flood: large writes", "put", put_large, 0, CONNECTIONS / 4},
    {"flood: large responses", "get", get_large, 0, CONNECTIONS / 2},
};

/* ---- the threads ---- */

struct sender {
    struct client client;
    const struct wave *wave;
    struct node *node;
    int key;
};

static void send_one(void *sender)
{
    struct sender *s = sender;
    struct call *call = call_new(&s->client, kind_named(s->wave->kind));
    call->node = s->node;
    call->protocol = s->client.protocol;
    call->keys = KEY(s->key);
    call->timeout_ms = 2000;
    s->wave->fill(&s->client, call, key_name(s->key));
    call_attempt(&s->client, call);
    if (call->message && strstr(call->message, "memory limit"))
        reach("flood: a request is refused for lack of memory");
    stream_close(&s->client.stream);
    thread_ends();
}

/* It asks for all changes with their former values, and never reads one. */
static void watch_deafly(struct client *c, struct node *n)
{
    struct stream_request r = {n, PORT_HTTP, "GET", "/watch?from=0&before=1",
                               .headers = json_pack("{s:s}", "Accept", "application/x-ndjson")};
    stream_begin(&c->stream, &r);
    stream_advance(&c->stream, os_now() + 50 * OS_MS);
}

static void flood(void *item)
{
    unsigned number = *(const unsigned *)item;
    struct prng chance = random_stream("flood", number), *p = &chance;
    struct client *deaf = mem_calloc(DEAF_WATCHERS, sizeof(*deaf));
    os_sleep(between(p, 0, world.plan.duration / 2));
    const struct wave *wave = &waves[one_in(p, 3) ? 0 : prng_below(p, COUNT(waves))];
    struct node *n = node_among(p, nullptr);
    int key = draw_key(p) / GROUP_KEYS * GROUP_KEYS + wave->key;
    uint64_t pause_us = ONE_OF(p, 1, 2000, 8000);
    tell("clients", "%s, at %s (item %u)", wave->name, n->host->name, number);
    reach(wave->name);
    for (uint64_t i = ONE_OF(p, 0, DEAF_WATCHERS); i > 0; i--)
        watch_deafly(&deaf[i - 1], n);
    for (unsigned i = 0; i < wave->connections; i++, os_sleep(pause_us)) {
        struct sender *s = mem_alloc(sizeof(*s));
        /* The first request of the last wave writes the value that the others read. */
        *s = (struct sender){
            .wave = i == 0 && wave->fill == get_large ? wave - 1 : wave, .node = n, .key = key};
        client_init(&s->client, text("flood%u.%u", number, i));
        s->client.protocol = one_in(p, 2) ? API_BY_HTTP : API_BY_GRPC;
        world.busy++;
        os_thread(send_one, s);
        os_sleep(i == 0 ? 200 * OS_MS : 0);
    }
    os_sleep(2 * OS_S);
    for (int i = 0; i < DEAF_WATCHERS; i++)
        stream_close(&deaf[i].stream);
    thread_ends();
}

void floods_register(void)
{
    for (size_t i = 0; i < COUNT(waves); i++)
        coverage_add(waves[i].name, true);
    coverage_add("flood: a request is refused for lack of memory", true);
}

void floods_start(void)
{
    static unsigned items[FLOODS];
    for (unsigned i = 0; i < FLOODS && world.plan.memory_limit > 0; i++) {
        if (!item_runs(items[i] = ITEM_FLOODS + i))
            continue;
        world.busy++;
        os_thread(flood, &items[i]);
    }
}
