/*
 * A client performs one operation at a time. It has its dialect turn the operation into requests
 * and interpret the responses, and records both in the history.
 *
 * A conditional operation consists of a get and a put, and its latency covers both. The history
 * shows it as a get followed by a compare-and-set that expects the value that was read.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/bench/bench_internal.h"

enum {
    PATH_BYTES_MAX = 6 * LIMIT_KEY_BYTES + 256,
    READ_BYTES_MAX = LIMIT_VALUE_BYTES_CEILING,
};

/* ---- life cycle ---- */

void bench_client_init(struct bench_client *c, struct worker *w, uint32_t number)
{
    const struct bench_options *o = w->phase->options;
    memset(c, 0, sizeof(*c));
    c->worker = w;
    c->number = number;
    c->target = targets_first(w->phase->targets, number);
    c->call = channel_call_new(w->channel, c);
    buf_init(&c->key, LIMIT_KEY_BYTES + 16);
    buf_init(&c->path, PATH_BYTES_MAX);
    buf_init(&c->read, READ_BYTES_MAX);
    buf_init(&c->own_key, 2 * LIMIT_KEY_BYTES);
    buf_init(&c->body, o->value_max * 2 + 8 * PATH_BYTES_MAX);
    buf_init(&c->value, o->value_max);
    ASSERT(buf_reserve(&c->value, o->value_max) == 0);
    prng_fill(&w->prng, c->value.data, o->value_max);
    for (uint32_t i = 0; i < o->value_max; i++)
        c->value.data[i] = (uint8_t)('a' + c->value.data[i] * 26 / 256);
    if (w->phase->recorder)
        c->process = recorder_process(w->phase->recorder);
}

void bench_client_release(struct bench_client *c)
{
    buf_release(&c->key);
    buf_release(&c->path);
    buf_release(&c->read);
    buf_release(&c->value);
    buf_release(&c->own_key);
    buf_release(&c->body);
}

/* ---- the history ---- */

static struct slice of_buf(const struct buf *b)
{
    return slice_of(b->data ? b->data : (const uint8_t *)"", b->len);
}

/* Describes the current request for the history. For a conditional operation, that is its get or
 * its put. */
static struct record_call call_of(const struct bench_client *c)
{
    static const enum record_op ops[] = {[STEP_GET] = RECORD_GET,
                                         [STEP_SCAN] = RECORD_SCAN,
                                         [STEP_PUT] = RECORD_PUT,
                                         [STEP_DELETE] = RECORD_DELETE,
                                         [STEP_SWAP] = RECORD_CAS};
    ASSERT(c->step <= STEP_SWAP);
    struct record_call call = {.op = ops[c->step], .key = of_buf(&c->key)};
    if (c->step == STEP_PUT || c->step == STEP_SWAP)
        call.value = of_buf(&c->value);
    if (c->step == STEP_SWAP && c->version > 0)
        call.expect = of_buf(&c->read);
    return call;
}

static void record_invoke(struct bench_client *c)
{
    if (!c->worker->phase->recorder || c->open)
        return;
    struct record_call call = call_of(c);
    recorder_invoke(c->worker->phase->recorder, c->process, &call);
    c->open = true;
}

static void record_return(struct bench_client *c, const struct bench_stats_end *end,
                          struct record_result *result)
{
    struct recorder *r = c->worker->phase->recorder;
    enum record_end how = end->code == 0 && !end->unmet ? RECORD_OK
                          : end->unknown                ? RECORD_INFO
                                                        : RECORD_FAIL;
    if (!r)
        return;
    struct record_call call = call_of(c);
    result->unmet = end->unmet;
    result->value = end->absent ? slice_of(nullptr, 0) : of_buf(&c->read);
    recorder_return(r, c->process, &call, how, result);
    c->open = false;
    if (how == RECORD_INFO)
        c->process = recorder_process(r);
}

/* ---- requests ---- */

/* Makes the value unique by overwriting its first bytes with the client's number and a counter. */
void bench_client_make_value(struct bench_client *c)
{
    const struct bench_options *o = c->worker->phase->options;
    char stamp[BENCH_STAMP_BYTES + 1];
    size_t len = o->value_min + prng_below(&c->worker->prng, o->value_max - o->value_min + 1);
    snprintf(stamp, sizeof(stamp), "%07" PRIx32 "-%015" PRIx64 "-", c->number & 0xfffffff,
             c->values++ & 0xfffffffffffffff);
    memcpy(c->value.data, stamp, len < BENCH_STAMP_BYTES ? len : BENCH_STAMP_BYTES);
    c->value.len = len;
}

void bench_client_send(struct bench_client *c, enum step step)
{
    const struct phase *p = c->worker->phase;
    struct channel_request request = {.condition = nullptr};
    if (p->targets->leader_only)
        c->target = atomic_load_explicit(&p->targets->leader, memory_order_relaxed);
    c->step = step;
    buf_clear(&c->path);
    buf_clear(&c->body);
    p->dialect->ask(c, &request);
    request.node = p->targets->list[c->target].url;
    request.cluster = targets_is_partner(p->targets, c->target) ? p->targets->partner : nullptr;
    bench_shards_aim(c, &request);
    record_invoke(c);
    channel_send(c->call, &request);
}

static void begin_request(struct bench_client *c)
{
    static const enum step first[BENCH_MIXED_OPS] = {[BENCH_PUT] = STEP_PUT,
                                                     [BENCH_GET] = STEP_GET,
                                                     [BENCH_DELETE] = STEP_DELETE,
                                                     [BENCH_SCAN] = STEP_SCAN,
                                                     [BENCH_CONDITIONAL] = STEP_GET};
    if (c->worker->phase->coordinates) {
        coordination_begin(c);
        return;
    }
    if (c->op == BENCH_PUT)
        bench_client_make_value(c);
    bench_client_send(c, first[c->op]);
}

void bench_client_begin(struct bench_client *c, uint64_t begun_us)
{
    struct worker *w = c->worker;
    bool insert;
    c->begun_us = begun_us;
    c->op = bench_workload_draw(w->phase->workload, &w->prng, &insert);
    c->key_number = insert ? keys_add(w->phase->keys) : keys_draw(&w->chooser, &w->prng);
    buf_clear(&c->key);
    keys_text(w->phase->keys, c->key_number, &c->key);
    begin_request(c);
}

void bench_client_repeat(struct bench_client *c)
{
    begin_request(c);
}

/* ---- replies ---- */

void bench_client_end(struct bench_client *c, struct bench_stats_end *end)
{
    bool failed = end->code != 0;
    end->latency_us = clock_now_us() - c->begun_us;
    if (failed && !c->owner)
        c->target = targets_next(c->worker->phase->targets, c->target);
    worker_ended(c->worker, c, end, failed);
}

/* Sends a request that a standby has refused to the other cluster, but only once. */
static bool cross(struct bench_client *c, const struct bench_stats_end *end)
{
    unsigned across = targets_across(c->worker->phase->targets, c->target, c->number);
    c->crossed = !c->crossed && end->code == ERR_STANDBY && !end->unknown && across != c->target;
    if (c->crossed) {
        c->target = across;
        bench_client_send(c, c->step);
    }
    return c->crossed;
}

void bench_client_reply(void *client, const struct channel_reply *reply)
{
    struct bench_client *c = client;
    const struct phase *p = c->worker->phase;
    struct bench_stats_end end = {.op = c->op, .begun = true};
    struct record_result result = {.has_version = false};
    if (reply->tls_failure && !c->owner)
        targets_note_tls(p->targets, c->target, reply->tls_failure);
    if (p->targets->leader_only && reply->leader[0] && !c->owner)
        targets_follow(p->targets, reply->leader);
    p->dialect->read(c, reply, &end, &result);
    if (bench_shards_follow(c, reply, &end) || cross(c, &end))
        return;
    if (p->coordinates) {
        coordination_go_on(c, &end);
        return;
    }
    if (p->recorder && c->step == STEP_GET) {
        buf_clear(&c->read);
        if (buf_append(&c->read, result.value.data, result.value.len) != 0)
            end.code = ERR_TOO_LARGE;
    }
    record_return(c, &end, &result);
    if (c->op == BENCH_CONDITIONAL && c->step == STEP_GET && end.code == 0) {
        c->version = end.absent ? 0 : result.version;
        bench_client_make_value(c);
        bench_client_send(c, STEP_SWAP);
        return;
    }
    bench_client_end(c, &end);
}

void bench_client_give_up(struct bench_client *c)
{
    struct bench_stats_end end = {
        .op = c->op, .begun = true, .code = ERR_UNKNOWN, .unknown = step_writes(c->step)};
    record_return(c, &end, &(struct record_result){.has_version = false});
    bench_client_end(c, &end);
}
