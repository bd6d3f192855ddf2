#include "cmd/raftkv-ctl/load_queue.h"

#include <inttypes.h>
#include <pthread.h>
#include <string.h>
#include <sys/param.h>
#include <sys/queue.h>

#include "cmd/raftkv-ctl/undo/series.h"
#include "lib/base/check.h"
#include "lib/base/mem.h"

constexpr uint32_t WAITING_MAX = LIMIT_BATCH_WRITES + SERIES_KEYS_MIN;
constexpr size_t BUCKETS = 4096;

/* Where a put comes from. */
struct source {
    uint64_t line;
    uint64_t first_line, repeats; /* of the earlier puts of its key, which it replaces */
};

struct waiting_put {
    TAILQ_ENTRY(waiting_put) in_order;
    LIST_ENTRY(waiting_put) in_bucket;
    struct command_write write; /* it refers to `bytes` */
    struct source source;
    struct load_terms terms;
    uint8_t bytes[];
};

/* The batch in flight, which belongs to the thread. */
struct flight {
    struct load_outcome *outcome;
    struct buf writes;
    uint32_t count;
    struct source sources[WAITING_MAX];
    struct load_terms terms[WAITING_MAX];
    uint64_t line; /* the last one that no later batch writes */
    bool has_lines;
    int code;
    struct err err;
};

struct load_queue {
    TAILQ_HEAD(, waiting_put) waiting;
    LIST_HEAD(, waiting_put) buckets[BUCKETS]; /* by the hash of the key */
    uint32_t count;
    size_t bytes; /* of their encoding */
    bool has_thread;
    pthread_t thread;
    struct flight flight;
};

/* ---- the batch in flight ---- */

/* Records that `count` puts of the batch, from `first` on, have been written. A line whose put was
 * replaced counts as written only when the replacing put is. */
static void note_written(struct flight *f, uint32_t first, uint32_t count)
{
    struct load_outcome *o = f->outcome;
    size_t keys = 0;
    o->written = f->line;
    for (uint32_t i = first + count; i < f->count; i++)
        o->written = MIN(o->written, f->sources[i].first_line - 1);
    for (uint32_t i = first; i < first + count; i++)
        keys += 1 + f->sources[i].repeats;
    progress_add(&o->progress, keys);
    receipt_add_write(&o->receipt, o->target.c->reply.version);
}

static int name_lines(struct flight *f, uint32_t first, uint32_t count, int code)
{
    const uint32_t last = first + count - 1;
    ASSERT(first <= last && last < WAITING_MAX);
    if (code != 0 && f->has_lines)
        err_prefix(&f->err, "lines %" PRIu64 " to %" PRIu64, f->sources[first].line,
                   f->sources[last].line);
    return code;
}

/* Sends `count` puts of the batch, from `first` on. A write that is too large, whose keys have too
 * many indexed fields or span shards, or in which a condition or a lease fails, is refused, and is
 * then sent in two halves. */
static int send_writes(struct flight *f, struct slice writes, uint32_t first, uint32_t count)
{
    const uint32_t half = count > LIMIT_BATCH_WRITES ? LIMIT_BATCH_WRITES / 2 : count / 2;
    struct load_target *target = &f->outcome->target;
    struct slice rest = writes;
    struct command_write w;
    int code = load_writes_send(target, writes, f->terms + first, count, &f->err);
    const bool has_changed =
        code == ERR_PRECONDITION_FAILED && !reply_fence_failed(ctl_body(target->c));
    if (code == 0)
        note_written(f, first, count);
    if (count == 1 && has_changed) {
        f->outcome->occupied++;
        return 0;
    }
    if (count == 1 || (code != ERR_TOO_LARGE && code != ERR_CROSS_SHARD &&
                       code != ERR_LEASE_UNKNOWN && !has_changed))
        return name_lines(f, first, count, code);
    for (uint32_t i = 0; i < half; i++)
        command_write_next(&rest, &w);
    code = send_writes(f, slice_of(writes.data, writes.len - rest.len), first, half);
    return code != 0 ? code : send_writes(f, rest, first + half, count - half);
}

static void *fly(void *flight)
{
    struct flight *f = flight;
    f->code = send_writes(f, slice_of(f->writes.data, f->writes.len), 0, f->count);
    return nullptr;
}

/* ---- the waiting puts ---- */

struct load_queue *load_queue_new(struct load_outcome *outcome)
{
    struct load_queue *q = mem_zalloc(sizeof(*q));
    TAILQ_INIT(&q->waiting);
    q->flight.outcome = outcome;
    buf_init(&q->flight.writes, 3 * (size_t)LIMIT_ENTRY_BYTES);
    return q;
}

static void remove_put(struct load_queue *q, struct waiting_put *p)
{
    TAILQ_REMOVE(&q->waiting, p, in_order);
    LIST_REMOVE(p, in_bucket);
    q->count--;
    q->bytes -= command_write_bytes(&p->write);
    mem_free(p);
}

static void drop_waiting(struct load_queue *q)
{
    while (q->count > 0)
        remove_put(q, TAILQ_FIRST(&q->waiting));
}

void load_queue_free(struct load_queue *q)
{
    ASSERT(!q->has_thread);
    drop_waiting(q);
    buf_release(&q->flight.writes);
    mem_free(q);
}

void load_queue_add(struct load_queue *q, const struct reply_item *item, struct load_terms terms,
                    uint64_t first_line, uint64_t last_line)
{
    const struct buf *key = &item->key, *value = &item->value;
    const size_t bucket = hash64(key->data, key->len, 0) % BUCKETS;
    struct waiting_put *p = mem_alloc(sizeof(*p) + key->len + value->len), *earlier;
    p->write =
        (struct command_write){COMMAND_PUT,
                               {memcpy(p->bytes, key->data, key->len), key->len},
                               {memcpy(p->bytes + key->len, value->data, value->len), value->len}};
    p->source = (struct source){.line = last_line, .first_line = first_line};
    p->terms = terms;
    earlier = LIST_FIRST(&q->buckets[bucket]);
    while (earlier && slice_compare(earlier->write.key, p->write.key) != 0)
        earlier = LIST_NEXT(earlier, in_bucket);
    if (earlier) {
        p->source.first_line = earlier->source.first_line;
        p->source.repeats = earlier->source.repeats + 1;
        remove_put(q, earlier);
    }
    ASSERT(q->count < WAITING_MAX);
    TAILQ_INSERT_TAIL(&q->waiting, p, in_order);
    LIST_INSERT_HEAD(&q->buckets[bucket], p, in_bucket);
    q->count++;
    q->bytes += command_write_bytes(&p->write);
}

uint32_t load_queue_count(const struct load_queue *q)
{
    return q->count;
}

uint32_t load_queue_due(const struct load_queue *q)
{
    uint32_t count = 0;
    size_t bytes = 0;
    if (q->count < WAITING_MAX && q->bytes < SERIES_FULL_BYTES + SERIES_LARGE_BYTES)
        return 0;
    for (const struct waiting_put *p = TAILQ_FIRST(&q->waiting);
         p && count < LIMIT_BATCH_WRITES && bytes < SERIES_FULL_BYTES;
         p = TAILQ_NEXT(p, in_order), count++)
        bytes += command_write_bytes(&p->write);
    return q->count - count >= SERIES_KEYS_MIN || q->bytes - bytes >= SERIES_LARGE_BYTES ? count
                                                                                         : 0;
}

int load_queue_wait(struct load_queue *q, struct err *err)
{
    if (q->has_thread)
        pthread_join(q->thread, nullptr);
    q->has_thread = false;
    if (q->flight.code == 0)
        return 0;
    drop_waiting(q);
    *err = q->flight.err;
    return err->code = q->flight.code;
}

/* Moves the first waiting puts to the batch in flight. */
static void board(struct load_queue *q, struct load_batch batch)
{
    struct flight *f = &q->flight;
    struct receipt *receipt = &f->outcome->receipt;
    buf_clear(&f->writes);
    for (f->count = 0; f->count < batch.count; f->count++) {
        struct waiting_put *p = TAILQ_FIRST(&q->waiting);
        ASSERT(command_write_append(&f->writes, &p->write) == 0);
        f->sources[f->count] = p->source;
        f->terms[f->count] = p->terms;
        receipt_add_key(receipt, p->write.key);
        receipt->has_leases |= p->terms.ttl_ms > 0 || p->terms.group > 0;
        remove_put(q, p);
    }
    f->has_lines = batch.has_lines;
    f->line = batch.line;
    for (struct waiting_put *p = TAILQ_FIRST(&q->waiting); p; p = TAILQ_NEXT(p, in_order))
        f->line = MIN(f->line, p->source.first_line - 1);
}

int load_queue_send(struct load_queue *q, struct load_batch batch, struct err *err)
{
    struct flight *f = &q->flight;
    ASSERT(batch.count > 0 && batch.count <= q->count);
    if (load_queue_wait(q, err) != 0)
        return err->code;
    board(q, batch);
    if (batch.refusal) {
        f->err = *batch.refusal;
        f->code = name_lines(f, 0, f->count, f->err.code);
        return load_queue_wait(q, err);
    }
    q->has_thread = pthread_create(&q->thread, nullptr, fly, f) == 0;
    if (!q->has_thread)
        fly(f);
    return 0;
}
