/* The clients of the layout `load`. They never repeat a write, and their own links are fast. */
#include <string.h>
#include <sys/param.h>

#include "lib/base/json_writer.h"
#include "lib/check/nodes/fault/load_internal.h"

/* The timeout of each request. It is longer than any wait that a scene justifies, so that every
 * refusal is a violation. */
#define TIMEOUT "timeout=30s"

enum {
    BATCH_VALUE_BYTES = 1000,
    CACHE_VALUE_BYTES = 50,
    QUIET_PAUSE_US = 150000,
    RETRY_US = 50000,
    STATUS_OK = 200,
    STATUS_UNAVAILABLE = 503,
};

static struct {
    struct noise noise;
    struct os_host *noisy_host;
    const struct node *quiet_node;
    uint64_t quiet_us, slowest_us, served;
    unsigned started, running;
    bool stop;
} clients;

/* Sends a request that must succeed, and returns the time that it has taken. Unlike a write, a read
 * need not wait for the next leader, so a read that gets 503 is repeated. */
static uint64_t require_success(struct stream *s, const char *who, const struct node *n,
                                const char *method, const char *path, struct slice body)
{
    const uint64_t began = os_now();
    int status;
    while ((status = narrow_request(s, n, method, path, body)) == STATUS_UNAVAILABLE &&
           strcmp(method, "GET") == 0 && os_now() < began + clients.quiet_us)
        os_sleep(RETRY_US);
    if (status != STATUS_OK)
        violated(PROMISE_PROGRESS, ALL_KEYS,
                 "the %s client's %s %s at %s gets the status %d after %" PRIu64 " ms: %.200s", who,
                 method, path, n->host->name, status, (os_now() - began) / OS_MS,
                 s->body.len > 0 ? (char *)s->body.data : "");
    return os_now() - began;
}

static void client_ends(struct stream *s)
{
    stream_close(s);
    clients.running--;
    os_notify(&clients);
}

/* ---- bodies ---- */

/* Appends random letters, on which compression gains at most a quarter. */
static void add_letters(struct buf *body, struct prng *p, uint64_t bytes)
{
    static const char letters[] =
        "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    char word[sizeof(uint64_t)];
    for (; bytes > 0; bytes -= MIN(bytes, sizeof(word))) {
        uint64_t bits = prng_next(p);
        for (size_t i = 0; i < sizeof(word); i++, bits >>= 8)
            word[i] = letters[bits % (sizeof(letters) - 1)];
        buf_append(body, word, MIN(bytes, sizeof(word)));
    }
}

struct puts {
    const char *prefix;
    uint64_t first, count, value_bytes;
    uint64_t ttl_ms; /* 0: none */
};

static void add_transaction(struct buf *body, struct prng *p, struct puts puts)
{
    struct json_writer *w = JSON_TO(body);
    struct buf value;
    buf_init(&value, puts.value_bytes);
    json_begin(w, "then", JSON_OPEN_ARRAY);
    for (uint64_t i = 0; i < puts.count; i++) {
        buf_clear(&value);
        add_letters(&value, p, puts.value_bytes);
        json_write_object(w, "op", "put", "key",
                          JSON_FORMAT("%s%" PRIu64, puts.prefix, puts.first + i), "ttl",
                          JSON_IF(puts.ttl_ms, JSON_FORMAT("%" PRIu64 "ms", puts.ttl_ms)), "value",
                          json_contents(&value));
    }
    json_finish(w);
    buf_release(&value);
}

/* ---- the noisy client ---- */

static void make_noise(struct stream *s, struct prng *p, struct buf *body, const char *prefix)
{
    const struct noise *noise = &clients.noise;
    const char *method = "POST", *path = "/txn?" TIMEOUT;
    struct puts puts = {prefix, .value_bytes = BATCH_VALUE_BYTES};
    buf_clear(body);
    switch (noise->kind) {
    case NOISE_PUTS:
        method = "PUT";
        path = text("/kv/%svalue?" TIMEOUT, prefix);
        add_letters(body, p, noise->bytes);
        break;
    case NOISE_PREFIX_DELETES:
        method = "DELETE";
        path = text("/kv?prefix=%s&" TIMEOUT, prefix);
        break;
    case NOISE_CACHE:
        puts.value_bytes = CACHE_VALUE_BYTES;
        puts.ttl_ms = 1000;
        [[fallthrough]];
    case NOISE_BATCHES:
        puts.count = noise->bytes / puts.value_bytes;
        puts.first = clients.served * puts.count;
        add_transaction(body, p, puts);
    }
    require_success(s, "noisy", noise->node, method, path, slice_of(body->data, body->len));
}

static void run_noisy(void *)
{
    const unsigned number = clients.started++;
    const char *prefix = text("noise/%u/", number);
    struct prng p = random_stream("noise", number);
    struct stream s = {.from = clients.noisy_host};
    struct buf body = {.max = BUFFER_BYTES};
    for (; !clients.stop; os_sleep(clients.noise.pause_us)) {
        make_noise(&s, &p, &body, prefix);
        clients.served++;
    }
    client_ends(&s);
}

uint64_t load_served(void)
{
    return clients.served;
}

/* ---- the quiet client ---- */

static void run_quiet(void *)
{
    static const struct {
        const char *method, *path, *body;
    } steps[] = {
        {"PUT", "/kv/quiet/value?" TIMEOUT, "small"},
        {"GET", "/kv/quiet/value?" TIMEOUT, ""},
        {"PUT", "/kv/quiet/lock?ttl=60s&" TIMEOUT, "holder"},
        {"DELETE", "/kv/quiet/lock?" TIMEOUT, ""},
    };
    struct stream s = {};
    for (size_t i = 0; !clients.stop; i = (i + 1) % COUNT(steps), os_sleep(QUIET_PAUSE_US)) {
        const uint64_t took_us = require_success(&s, "quiet", clients.quiet_node, steps[i].method,
                                                 steps[i].path, slice_str(steps[i].body));
        if (took_us > clients.quiet_us)
            violated(PROMISE_PROGRESS, ALL_KEYS,
                     "the quiet client's %s %s at %s takes %" PRIu64 " ms, although %" PRIu64
                     " ms should suffice",
                     steps[i].method, steps[i].path, clients.quiet_node->host->name,
                     took_us / OS_MS, clients.quiet_us / OS_MS);
        clients.slowest_us = MAX(clients.slowest_us, took_us);
    }
    client_ends(&s);
}

/* ---- both ---- */

void load_clients_begin(const struct noise *noise, const struct node *quiet_node, uint64_t quiet_us)
{
    clients.noise = *noise;
    clients.noisy_host = os_host_new("noisy");
    clients.quiet_node = quiet_node;
    clients.quiet_us = quiet_us;
    clients.running = noise->connections + 1;
    os_thread(run_quiet, nullptr);
    for (unsigned i = 0; i < noise->connections; i++)
        os_thread(run_noisy, nullptr);
}

void load_clients_end(void)
{
    for (clients.stop = true; clients.running > 0;)
        os_await(&clients, OS_NEVER);
    tell("run", "the quiet client's slowest call took %" PRIu64 " of %" PRIu64 " ms",
         clients.slowest_us / OS_MS, clients.quiet_us / OS_MS);
}

/* ---- keys that expire ---- */

static struct stream stream;

void load_write_expiring(const struct node *n, const char *prefix, unsigned first, unsigned count,
                         uint64_t due)
{
    struct prng p = random_stream(prefix, first);
    struct buf body = {.max = BUFFER_BYTES};
    if (due < os_now() + OS_S)
        violated(PROMISE_PROGRESS, ALL_KEYS, "the keys that should expire are written too slowly");
    add_transaction(&body, &p, (struct puts){prefix, first, count, 1, (due - os_now()) / OS_MS});
    require_success(&stream, "caching", n, "POST", "/txn?" TIMEOUT, slice_of(body.data, body.len));
    buf_release(&body);
}

bool load_has_keys(const struct node *n, const char *prefix)
{
    require_success(&stream, "caching", n, "GET", text("/kv?prefix=%s&limit=1&" TIMEOUT, prefix),
                    slice_str(""));
    return strstr((const char *)stream.body.data, text("\"%s", prefix)) != nullptr;
}
