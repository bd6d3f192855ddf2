/* The client threads of a run, their operations, and the recording of those; see workload.h. */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/json_writer.h"
#include "lib/base/mem.h"
#include "lib/check/run/refusal.h"
#include "lib/check/run/versioned.h"
#include "lib/client/etcd.h"

enum {
    CALL_TIMEOUT_MS = 1000, /* short, so that unknown outcomes are frequent */
    FAILURES_MAX = 3,       /* consecutive failures after which another node is tried */
    PAUSE_MS = 20,          /* after a failure */
    SLICE_US = 100000,      /* interval for checking the stop flag during a wait */
    VALUE_BYTES_MAX = 1 << 20,
    ONE_NODE_OF = 3, /* one client in this many knows only one node */
};

/* ---- a client and its process ---- */

static void renew_client(struct worker *w)
{
    struct load *l = w->load;
    struct client_options options = {.timeout_ms = CALL_TIMEOUT_MS,
                                     .consistency = l->consistency,
                                     .cluster = l->fleet->clusters[0],
                                     .protocol = l->fleet->protocol,
                                     .etcd_cluster = l->fleet->etcd_cluster,
                                     .stop = fleet_interrupted,
                                     .argument = l->fleet};
    unsigned first = (unsigned)prng_below(&w->prng, FLEET_NODES_MAX);
    client_free(w->client);
    w->client = nullptr;
    bool alone = w->number % ONE_NODE_OF == 1;
    if (l->fleet->sharded)
        options.cluster = l->fleet->clusters[fleet_shard_urls(
            l->fleet, first, alone ? 1 : FLEET_NODES_MAX, &w->urls)];
    else if (alone)
        fleet_url(l->fleet, first, true, &w->urls);
    else
        fleet_urls(l->fleet, first, true, &w->urls);
    options.endpoints = (const char *)w->urls.data;
    ASSERT(client_new(&options, &w->client, nullptr) == 0);
    w->failures = 0;
}

void worker_rest(uint32_t ms)
{
    struct timespec pause = {ms / 1000, (long)(ms % 1000) * 1000000};
    nanosleep(&pause, nullptr);
}

static void worker_init(struct worker *w, struct load *l, uint32_t number)
{
    memset(w, 0, sizeof(*w));
    w->load = l;
    w->number = number;
    prng_seed(&w->prng, l->seed + number * UINT64_C(0x9e3779b97f4a7c15));
    client_reply_init(&w->reply);
    buf_init(&w->urls, (size_t)FLEET_NODES_MAX * (LIMIT_URL_BYTES + 1));
    buf_init(&w->value, VALUE_BYTES_MAX);
    w->process = recorder_process(l->recorder);
    renew_client(w);
}

static void worker_release(struct worker *w)
{
    client_free(w->client);
    client_reply_release(&w->reply);
    buf_release(&w->urls);
    buf_release(&w->value);
}

/* ---- checks that the history does not cover: timestamps and scan order ---- */

/* Two shards may use the same version, so there each key has its own. `key` is NULL for a batch. */
static void judge_stamp(struct worker *w, const struct buf *key, uint64_t version,
                        uint64_t timestamp_ms)
{
    bool sharded = w->load->fleet->sharded;
    if (sharded && !key)
        return;
    uint64_t first = timestamps_first(w->load->stamps, sharded ? hash64(key->data, key->len, 0) : 0,
                                      version, timestamp_ms);
    if (first != timestamp_ms)
        load_told_wrongly(w->load,
                          "version %" PRIu64 " was returned with two different timestamps, %" PRIu64
                          " and %" PRIu64,
                          version, first, timestamp_ms);
}

/* Checks the timestamp in the response to a successful put. */
static void judge_stored(struct worker *w)
{
    struct api_item item;
    if (api_item_decode(slice_of(w->reply.body.data, w->reply.body.len), &item, nullptr) != 0)
        return;
    judge_stamp(w, &item.key, item.version, item.timestamp_ms);
    api_item_release(&item);
}

/* Checks the order and timestamps of a page. `before` is the preceding page, or NULL. */
static void judge_page(struct worker *w, const struct api_page *before, const struct api_page *page)
{
    const struct buf *last =
        before && before->count > 0 ? &before->items[before->count - 1].key : nullptr;
    for (size_t i = 0; i < page->count; i++) {
        const struct buf *key = &page->items[i].key;
        if (last &&
            slice_compare(slice_of(last->data, last->len), slice_of(key->data, key->len)) >= 0)
            load_told_wrongly(w->load,
                              "a scan at index %" PRIu64
                              " has its keys out of order, at item %zu of a page",
                              w->reply.index, i + 1);
        judge_stamp(w, key, page->items[i].version, page->items[i].timestamp_ms);
        last = key;
    }
}

/* ---- operations ---- */

void worker_schedule(struct worker *w)
{
    const struct load *l = w->load;
    uint64_t every = l->rate ? UINT64_C(1000000) * l->clients / l->rate : 0;
    w->called_us = clock_now_us();
    w->due_us += every / 2 + prng_below(&w->prng, every + 1);
}

/* The nodes that a run starts have no users, so a refusal of theirs is no excuse. */
static void note_refusal(struct worker *w)
{
    if (!w->load->fleet->program && (w->reply.status == 401 || w->reply.status == 403))
        atomic_store(&w->load->shut_out, true);
}

void worker_wrote(struct worker *w, bool answered)
{
    struct load *l = w->load;
    uint64_t took_us = clock_now_us() - w->called_us;
    pthread_mutex_lock(&l->lock);
    if (answered)
        hist_record(&l->writes.answered, took_us);
    else
        l->writes.unanswered++;
    if (w->called_us >= l->calm_since_us && took_us > l->calm_write_us)
        l->calm_write_us = took_us;
    pthread_mutex_unlock(&l->lock);
}

void worker_go_on(struct worker *w, enum record_end end, bool unmet)
{
    note_refusal(w);
    if (end == RECORD_INFO) {
        w->process = recorder_process(w->load->recorder);
        renew_client(w);
    } else if (end == RECORD_FAIL && !unmet) {
        if (++w->failures >= FAILURES_MAX)
            renew_client(w);
        worker_rest(PAUSE_MS);
    } else {
        w->failures = 0;
        if (prng_chance(&w->prng, 1, 4))
            client_rotate_endpoint(w->client);
    }
}

static void invoke(struct worker *w, const struct record_call *call)
{
    worker_schedule(w);
    recorder_invoke(w->load->recorder, w->process, call);
}

static enum record_end end_call(struct worker *w, const struct record_call *call,
                                enum record_end end, struct record_result *result)
{
    result->has_index = w->reply.has_index;
    result->index = w->reply.index;
    recorder_return(w->load->recorder, w->process, call, end, result);
    if (record_op_writes(call->op))
        worker_wrote(w, end == RECORD_OK || result->unmet);
    worker_go_on(w, end, result->unmet);
    return end;
}

struct slice worker_key(const struct worker *w, uint32_t group, char out[WORKLOAD_KEY_BYTES])
{
    snprintf(out, WORKLOAD_KEY_BYTES, "%s%05" PRIu32, w->load->prefix, group);
    return slice_str(out);
}

static enum record_end read_key(struct worker *w, struct slice key)
{
    struct api_item item;
    int code = client_get(w->client, key, false, &w->reply, nullptr);
    enum record_end end = record_end_of(false, code, &w->reply);
    w->present = code == 0;
    w->version = 0;
    buf_clear(&w->value);
    if (code != 0)
        return end;
    if (api_item_decode(slice_of(w->reply.body.data, w->reply.body.len), &item, nullptr) != 0)
        return RECORD_FAIL;
    if (buf_append(&w->value, item.value.data, item.value.len) != 0)
        end = RECORD_FAIL;
    w->version = item.version;
    judge_stamp(w, &item.key, item.version, item.timestamp_ms);
    api_item_release(&item);
    return end;
}

static struct slice value_read(const struct worker *w)
{
    if (!w->present)
        return slice_of(nullptr, 0);
    return slice_of(w->value.data ? w->value.data : (const uint8_t *)"", w->value.len);
}

enum record_end worker_get(struct worker *w, struct slice key)
{
    struct record_call call = {.op = RECORD_GET, .key = key};
    invoke(w, &call);
    enum record_end end = read_key(w, key);
    struct record_result result = {.value = value_read(w)};
    if (w->present) {
        result.has_version = true;
        result.version = w->version;
    }
    return end_call(w, &call, end, &result);
}

static void take_version(const struct worker *w, struct record_result *result)
{
    result->has_version = w->reply.has_version;
    result->version = w->reply.version;
}

/* A leader answers a put without a session before it is applied, which must not happen behind the seal
 * of a mirror or a move. */
static int send_put(struct worker *w, struct slice key, struct slice value)
{
    if (w->load->fleet->sites > 1 && w->number % 2 == 0)
        return client_put_plain(w->client, key, value, &w->reply, nullptr);
    return client_put(w->client, key, value, CONDITION_NONE, 0, &w->reply, nullptr);
}

enum record_end worker_put(struct worker *w, struct slice key, struct slice value)
{
    struct record_call call = {.op = RECORD_PUT, .key = key, .value = value};
    struct record_result result = {};
    invoke(w, &call);
    int code = send_put(w, key, value);
    if (code == 0)
        judge_stored(w);
    take_version(w, &result);
    return end_call(w, &call, record_end_of(true, code, &w->reply), &result);
}

enum record_end worker_delete(struct worker *w, struct slice key)
{
    struct record_call call = {.op = RECORD_DELETE, .key = key};
    struct record_result result = {};
    invoke(w, &call);
    int code = client_delete(w->client, key, CONDITION_NONE, 0, &w->reply, nullptr);
    take_version(w, &result);
    result.has_deleted = code == 0;
    result.deleted = w->reply.deleted;
    return end_call(w, &call, record_end_of(true, code, &w->reply), &result);
}

/* Sends the body of POST /batch as a Txn. It must have a put, so that it gets a revision of its own. */
static int batch_as_txn(struct worker *w, struct slice body)
{
    struct buf writes, txn;
    struct command_write write;
    struct api_error e;
    uint32_t count;
    buf_init(&writes, VALUE_BYTES_MAX);
    buf_init(&txn, VALUE_BYTES_MAX);
    ASSERT(api_batch_decode(body, VALUE_BYTES_MAX, &writes, &count, &e) == 0);
    for (struct slice rest = slice_of(writes.data, writes.len); command_write_next(&rest, &write);)
        if (write.op == COMMAND_PUT)
            etcd_rpc_then_put(ETCD_TXN_SUCCESS, write.key, write.value, 0, &txn);
        else
            etcd_rpc_then_delete(ETCD_TXN_SUCCESS, write.key, &txn);
    int code = client_etcd_call(w->client, ETCD_RPC_TXN, true, slice_of(txn.data, txn.len),
                                &w->reply, nullptr);
    w->reply.has_version = code == 0;
    w->reply.version = w->reply.index;
    buf_release(&writes);
    buf_release(&txn);
    return code;
}

enum record_end worker_batch(struct worker *w, struct slice ops)
{
    struct record_call call = {.op = RECORD_BATCH, .key = ops};
    struct record_result result = {};
    struct buf body;
    buf_init(&body, ops.len + 16);
    ASSERT(json_write_object(JSON_TO(&body), "ops", json_raw(ops)) == 0);
    invoke(w, &call);
    int code = load_speaks_etcd(w->load)
                   ? batch_as_txn(w, slice_of(body.data, body.len))
                   : client_batch(w->client, slice_of(body.data, body.len), &w->reply, nullptr);
    buf_release(&body);
    struct api_batch_reply done;
    if (code == 0 && api_batch_reply_decode(slice_of(w->reply.body.data, w->reply.body.len), &done,
                                            nullptr) == 0)
        judge_stamp(w, nullptr, done.version, done.timestamp_ms);
    take_version(w, &result);
    return end_call(w, &call, record_end_of(true, code, &w->reply), &result);
}

/* Reads the key again to check that the refusal of a conditional write was justified. */
static void judge_refusal(struct worker *w, struct slice key, struct refusal *refusal)
{
    char why[REFUSAL_WHY_BYTES];
    refusal->has_after = worker_get(w, key) == RECORD_OK;
    refusal->after = w->version;
    if (!refusal_fits(refusal, why))
        load_told_wrongly(w->load, "%.*s: %s", (int)key.len, (const char *)key.data, why);
}

/* Writes on the condition that the key is unchanged since the last get. */
static enum record_end write_read(struct worker *w, const struct record_call *call,
                                  struct slice value)
{
    struct record_result result = {};
    struct refusal refusal = {.expected = w->version};
    invoke(w, call);
    int code =
        client_put(w->client, call->key, value, w->present ? CONDITION_VERSION : CONDITION_ABSENT,
                   w->version, &w->reply, nullptr);
    if (code == 0)
        judge_stored(w);
    take_version(w, &result);
    result.unmet = code == ERR_PRECONDITION_FAILED;
    refusal.has_named = result.has_version;
    refusal.named = result.version;
    enum record_end end = end_call(w, call, record_end_of(true, code, &w->reply), &result);
    if (end == RECORD_FAIL && result.unmet)
        judge_refusal(w, call->key, &refusal);
    return end;
}

enum record_end worker_cas(struct worker *w, struct slice key, struct slice value)
{
    struct record_call call = {
        .op = RECORD_CAS, .key = key, .value = value, .expect = value_read(w)};
    return write_read(w, &call, value);
}

enum record_end worker_append(struct worker *w, struct slice key, struct slice value)
{
    struct record_call call = {.op = RECORD_APPEND, .key = key, .value = value};
    if (worker_get(w, key) != RECORD_OK || buf_append(&w->value, value.data, value.len) != 0)
        return RECORD_FAIL;
    return write_read(w, &call, slice_of(w->value.data, w->value.len));
}

enum record_end worker_scan(struct worker *w, struct slice prefix, struct api_page *page)
{
    struct record_call call = {.op = RECORD_SCAN, .key = prefix};
    struct client_scan scan = {.prefix = prefix, .limit = LIMIT_PAGE_ITEMS};
    struct record_result result = {.page = page};
    memset(page, 0, sizeof(*page));
    invoke(w, &call);
    int code = client_scan(w->client, &scan, &w->reply, page, nullptr);
    if (code == 0)
        judge_page(w, nullptr, page);
    /* Each page is read at its own index, so a scan of several pages is not a snapshot. */
    enum record_end end =
        code == 0 && page->next ? RECORD_FAIL : record_end_of(false, code, &w->reply);
    end_call(w, &call, end, &result);
    return end;
}

bool worker_scan_all(struct worker *w, struct slice prefix,
                     void (*each)(struct worker *w, const struct api_item *item))
{
    struct client_scan scan = {.prefix = prefix, .limit = LIMIT_PAGE_ITEMS};
    struct api_page before = {};
    bool good;
    do {
        struct api_page page = {};
        scan.cursor = before.next;
        good = client_scan(w->client, &scan, &w->reply, &page, nullptr) == 0;
        if (good)
            judge_page(w, &before, &page);
        for (size_t i = 0; good && i < page.count; i++)
            each(w, &page.items[i]);
        api_page_release(&before);
        before = page;
    } while (good && before.next);
    api_page_release(&before);
    return good;
}

/* ---- the load ---- */

void load_init(struct load *l)
{
    pthread_mutex_init(&l->lock, nullptr);
    set_check_init(&l->tally);
    l->stamps = timestamps_new();
    l->workers = mem_calloc(l->clients + l->workload->watchers, sizeof(l->workers[0]));
}

void load_release(struct load *l)
{
    mem_free(l->workers);
    timestamps_free(l->stamps);
    set_check_release(&l->tally);
    pthread_mutex_destroy(&l->lock);
}

[[gnu::format(printf, 3, 0)]] static void keep_first(struct load *l, char why[LOAD_WHY_BYTES],
                                                     const char *fmt, va_list ap)
{
    pthread_mutex_lock(&l->lock);
    if (!why[0])
        vsnprintf(why, LOAD_WHY_BYTES, fmt, ap);
    pthread_mutex_unlock(&l->lock);
}

void load_set_calm(struct load *l, bool calm)
{
    atomic_store(&l->calm_since_us, calm ? clock_now_us() : UINT64_MAX);
}

void load_take_writes(struct load *l, struct load_writes *out)
{
    pthread_mutex_lock(&l->lock);
    if (out)
        *out = l->writes;
    memset(&l->writes, 0, sizeof(l->writes));
    pthread_mutex_unlock(&l->lock);
}

void load_violated(struct load *l, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    keep_first(l, l->why, fmt, ap);
    va_end(ap);
}

void load_told_wrongly(struct load *l, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    keep_first(l, l->told_wrongly, fmt, ap);
    va_end(ap);
}

static bool run_alone(struct load *l, bool (*what)(struct worker *), uint32_t ms)
{
    struct worker *w = mem_alloc(sizeof(*w));
    uint64_t until = clock_now_us() + (uint64_t)ms * 1000;
    bool done = what == nullptr;
    worker_init(w, l, l->clients * 3); /* a multiple of ONE_NODE_OF, so that it knows all nodes */
    while (!done && !l->shut_out && clock_now_us() < until && !fleet_interrupted(l->fleet)) {
        done = what(w);
        note_refusal(w);
        if (!done)
            renew_client(w);
    }
    worker_release(w);
    mem_free(w);
    return done;
}

bool load_prepare(struct load *l, uint32_t ms)
{
    return run_alone(l, l->workload->prepare, ms);
}

bool load_finish(struct load *l, uint32_t ms)
{
    return run_alone(l, l->workload->finish, ms);
}

/* Waits until the next operation is due. A worker that is over a second late does not catch up. */
static void await_turn(struct worker *w)
{
    const struct load *l = w->load;
    if (l->rate == 0)
        return;
    uint64_t now = clock_now_us();
    if (w->due_us + 1000000 < now)
        w->due_us = now;
    for (; w->due_us > now && !atomic_load(&l->stop); now = clock_now_us()) {
        uint64_t left = w->due_us - now < SLICE_US ? w->due_us - now : SLICE_US;
        struct timespec pause = {0, (long)left * 1000};
        nanosleep(&pause, nullptr);
    }
}

static void *run_worker(void *argument)
{
    struct worker *w = argument;
    while (!atomic_load(&w->load->stop)) {
        await_turn(w);
        if (!atomic_load(&w->load->stop))
            w->load->workload->step(w);
    }
    worker_release(w);
    return nullptr;
}

/* The first watcher's number is a multiple of ONE_NODE_OF, so that it knows all nodes. */
static uint32_t first_watcher(const struct load *l)
{
    return (l->clients + 1) * ONE_NODE_OF;
}

static void *run_watcher(void *argument)
{
    struct worker *w = argument;
    watcher_run(w, w->number - first_watcher(w->load));
    worker_release(w);
    return nullptr;
}

int load_start(struct load *l, struct err *err)
{
    for (uint32_t i = 0; i < l->clients + l->workload->watchers; i++) {
        struct worker *w = &l->workers[i];
        bool watches = i >= l->clients;
        worker_init(w, l, watches ? first_watcher(l) + i - l->clients : i);
        int code = pthread_create(&w->thread, nullptr, watches ? run_watcher : run_worker, w);
        if (code != 0) {
            worker_release(w);
            return err_errno(err, ERR_IO, code, "cannot start a client");
        }
        l->started++;
    }
    return 0;
}

void load_stop(struct load *l)
{
    atomic_store(&l->stop, true);
    for (uint32_t i = 0; i < l->started; i++)
        pthread_join(l->workers[i].thread, nullptr);
    l->started = 0;
}
