/* The clients of the layout `narrow`, which `signals` and `load` use too. Their own links are fast. */
#include <stdlib.h>
#include <string.h>

#include "lib/api/api.h"
#include "lib/base/json_writer.h"
#include "lib/base/mem.h"
#include "lib/check/nodes/fault/narrow_internal.h"

enum {
    CALL_S = 65,
    RETRY_US = 200000,
    QUIET_PAUSE_US = 400000,
    RIVAL_FACTOR = 2, /* the rival's values are this many times as large as the noisy client's */
    /* The rival has one write open, and must complete one for this many writes of the noisy
     * client. */
    RIVAL_SHARE = 32,
    LOCK_TTL_S = 10,
    LOCK_LEASE = 7,
    STATUS_OK = 200,
    STATUS_TIMEOUT = 504,
};

static struct stream stream;

int narrow_request(struct stream *s, const struct node *n, const char *method, const char *path,
                   struct slice body)
{
    const uint64_t began = os_now();
    json_t *headers = strcmp(method, "POST") == 0
                          ? json_pack("{s:s}", "Content-Type", "application/json")
                          : nullptr;
    stream_begin(s, &(struct stream_request){n, PORT_HTTP, method, path, headers, .body = body});
    while (stream_advance(s, began + CALL_S * OS_S))
        continue;
    world.result->calls++;
    if (tells_detail(ALL_KEYS) && body.len > 0)
        tell("client", "%s %s at %s: %d after %" PRIu64 " ms: %.150s", method, path, n->host->name,
             s->status, (os_now() - began) / OS_MS, s->body.len > 0 ? (char *)s->body.data : "");
    return s->complete ? s->status : 0;
}

static void retry(uint64_t began, const struct stream *s, const char *what)
{
    if (os_now() > patience_from(began))
        violated(PROMISE_PROGRESS, ALL_KEYS, "%s keeps failing at %s: %.200s", what,
                 s->node->host->name, s->body.len > 0 ? (char *)s->body.data : "no response");
    os_sleep(RETRY_US);
}

/* ---- large values ---- */

struct writers {
    const struct node *node;
    uint64_t bytes, until;
    unsigned started, running;
    uint64_t successes;
    bool patient;
};

static int put_value(struct stream *s, const struct writers *w, unsigned key, const char *timeout)
{
    static const char letters[] =
        "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    struct prng p = random_stream("value", world.result->calls * NODES_ITEMS + key);
    char *value = mem_alloc(w->bytes);
    for (uint64_t i = 0, bits = 0; i < w->bytes; i++, bits >>= 8) {
        bits = i % sizeof(bits) == 0 ? prng_next(&p) : bits;
        value[i] = letters[bits % (sizeof(letters) - 1)];
    }
    const int status = narrow_request(
        s, w->node, "PUT", text("/kv/data/%u?timeout=%s", key, timeout), slice_of(value, w->bytes));
    mem_free(value);
    return status;
}

/* A write that has timed out is in the log, so only a refused one is repeated. */
static void write_once(struct stream *s, const struct writers *w, unsigned key)
{
    const uint64_t began = os_now();
    for (int status;
         (status = put_value(s, w, key, "60s")) != STATUS_OK && status != STATUS_TIMEOUT;)
        retry(began, s, "a large write");
}

static void run_writer(void *writers)
{
    struct writers *w = writers;
    struct stream s = {};
    const unsigned key = w->started++;
    if (w->until == 0)
        write_once(&s, w, key);
    while (os_now() < w->until) {
        if (put_value(&s, w, key, w->patient ? "60s" : "5s") != STATUS_OK)
            os_sleep(RETRY_US);
        else if (os_now() <= w->until)
            w->successes++;
    }
    stream_close(&s);
    w->running--;
    os_notify(w);
}

static void run_writers(struct writers *w)
{
    for (unsigned i = w->running; i > 0; i--)
        os_thread(run_writer, w);
    while (w->running > 0)
        os_await(w, OS_NEVER);
}

void narrow_write_in_turn(const struct node *n, unsigned count, uint64_t bytes)
{
    for (unsigned key = 0; key < count; key++)
        write_once(&stream, &(struct writers){n, bytes, .until = 0}, key);
}

void narrow_write_at_once(const struct node *n, unsigned count, uint64_t bytes)
{
    run_writers(&(struct writers){n, bytes, .running = count});
}

/* Runs the noisy client beside a rival, and checks that the rival gets its share. The rival is in
 * the same class of the write queue, and has the larger values. It is therefore served only if the
 * noisy client is charged for its own writes. */
uint64_t narrow_write_noisily(const struct node *n, unsigned writers, uint64_t bytes,
                              uint64_t until)
{
    struct writers w = {n, bytes, until, .running = writers};
    struct writers rival = {
        n, RIVAL_FACTOR * bytes, until, .started = writers, .running = 1, .patient = true};
    os_thread(run_writer, &rival);
    run_writers(&w);
    while (rival.running > 0)
        os_await(&rival, OS_NEVER);
    tell("run", "%" PRIu64 " writes of the noisy client and %" PRIu64 " of its rival succeed",
         w.successes, rival.successes);
    if (rival.successes < w.successes / RIVAL_SHARE)
        violated(PROMISE_PROGRESS, ALL_KEYS,
                 "a second client gets too few turns: %" PRIu64
                 " of its writes succeed, and %" PRIu64 " of the noisy client's",
                 rival.successes, w.successes);
    return w.successes + RIVAL_FACTOR * rival.successes;
}

/* ---- what has arrived ---- */

static unsigned flags;

void narrow_write_flag(const struct node *n)
{
    const char *path = text("/kv/flag%u", ++flags);
    for (const uint64_t began = os_now();
         narrow_request(&stream, n, "PUT", path, slice_str("set")) != STATUS_OK;)
        retry(began, &stream, "a small write");
}

bool narrow_has_flag(const struct node *n)
{
    return narrow_request(&stream, n, "GET", text("/kv/flag%u?consistency=stale", flags),
                          slice_str("")) == STATUS_OK;
}

uint64_t narrow_metric(const struct node *n, const char *name)
{
    for (const uint64_t began = os_now();
         narrow_request(&stream, n, "GET", "/metrics", slice_str("")) != STATUS_OK;)
        retry(began, &stream, "a request for the metrics");
    const char *line = strstr((const char *)stream.body.data, text("\n%s ", name));
    if (!line)
        violated(PROMISE_PROTOCOL, ALL_KEYS, "%s lacks the metric %s", n->host->name, name);
    return line ? strtoull(strchr(line, ' '), nullptr, 10) : 0;
}

/* ---- the quiet client ---- */

static struct {
    const struct node *node;
    struct stream stream;
    uint64_t call_us, slowest_us;
    bool runs, stops;
} quiet;

static json_t *call_quietly(const char *path, const char *body)
{
    const uint64_t began = os_now();
    json_t *reply = gateway_post(&quiet.stream, quiet.node, text("/v3/%s", path), body);
    /* The slowest links need longer than a call of etcd's API may take. */
    if (quiet.stream.status != STATUS_OK && os_now() - began > API_TIMEOUT_DEFAULT_MS * OS_MS / 2 &&
        quiet.call_us > API_TIMEOUT_DEFAULT_MS * OS_MS)
        reply = gateway_post(&quiet.stream, quiet.node, text("/v3/%s", path), body);
    const uint64_t took_us = os_now() - began;
    if (tells_detail(ALL_KEYS))
        tell("quiet", "%s at %s: %" PRIu64 " ms", path, quiet.node->host->name, took_us / OS_MS);
    if (!reply || quiet.stream.status != STATUS_OK || has(reply, "error") ||
        took_us > quiet.call_us)
        violated(PROMISE_PROGRESS, ALL_KEYS,
                 "the quiet client's %s at %s should succeed within %" PRIu64
                 " ms, but after %" PRIu64 " ms it gets %s",
                 path, quiet.node->host->name, quiet.call_us / OS_MS, took_us / OS_MS,
                 json_shown(reply));
    quiet.slowest_us = took_us > quiet.slowest_us ? took_us : quiet.slowest_us;
    return reply;
}

static void renew_lock(void)
{
    const json_t *reply = call_quietly("lease/keepalive", JSON_SHORT("ID", (int64_t)LOCK_LEASE));
    if (gateway_integer(json_object_get(reply, "result"), "TTL") == 0)
        violated(PROMISE_FENCES, ALL_KEYS, "the quiet client has lost its lock: %s",
                 json_shown(reply));
}

static void run_quiet_client(void *)
{
    for (; !quiet.stops; os_sleep(QUIET_PAUSE_US)) {
        call_quietly("kv/put", JSON_SHORT("key", gateway_encoded("a/small")));
        os_sleep(QUIET_PAUSE_US);
        renew_lock();
    }
    quiet.runs = false;
    os_notify(&quiet);
}

void narrow_quiet_begin(const struct node *n, uint64_t call_us)
{
    quiet.node = n;
    quiet.call_us = call_us;
    quiet.runs = true;
    call_quietly("lease/grant", JSON_SHORT("ID", (int64_t)LOCK_LEASE, "TTL", (int64_t)LOCK_TTL_S));
    call_quietly("lock/lock",
                 JSON_SHORT("name", gateway_encoded("a/lock"), "lease", (int64_t)LOCK_LEASE));
    os_thread(run_quiet_client, nullptr);
}

void narrow_quiet_end(void)
{
    if (!quiet.runs)
        return;
    for (quiet.stops = true; quiet.runs;)
        os_await(&quiet, OS_NEVER);
    renew_lock();
    tell("run", "the quiet client's slowest call took %" PRIu64 " ms", quiet.slowest_us / OS_MS);
}
