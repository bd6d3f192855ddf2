/*
 * A committed write that needs damaged data halts the member that applies it. A leader that knows of damage, and that
 * has not been relieved yet, therefore first reads the keys that a write names, and refuses it if that fails.
 */
#include <string.h>

#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/kv/txn/txn.h"
#include "lib/server/txn/write_queue_internal.h"

enum { PRECHECK_ROWS = 10000, PRECHECK_BYTES = 16 << 20 }; /* that are read of each range */

struct precheck {
    struct inner_call inner; /* must be the first field */
    struct kv_write write;
};

/* The read may outlast the request, so it has a copy of the keys. Each span is followed by the bytes of its two bounds. */
static void add_span(struct buf *spans, struct span span)
{
    const size_t lengths[] = {span.key.len, span.end.len};
    if (span.key.len == 0 && span.end.len == 0)
        return;
    buf_append(spans, lengths, sizeof(lengths));
    buf_append(spans, span.key.data, span.key.len);
    buf_append(spans, span.end.data, span.end.len);
}

static struct buf *spans_of(const struct command *c)
{
    struct buf *spans = mem_alloc(sizeof(*spans));
    struct command_write write;
    struct txn_step step;
    buf_init(spans, SIZE_MAX / 8);
    add_span(spans, (struct span){.key = c->key});
    for (struct slice rest = c->writes; rest.len > 0 && command_write_next(&rest, &write);)
        add_span(spans, (struct span){.key = write.key});
    for (struct txn_walk walk = {.rest = {c->steps}}; txn_walk_next(&walk, &step);)
        add_span(spans, txn_span_of(&step));
    return spans;
}

static void release(void *spans)
{
    buf_release(spans);
    mem_free(spans);
}

static int skip_row(void *, const struct row *)
{
    return 0;
}

static int read_span(struct state *state, struct span span, struct err *err)
{
    struct row row;
    bool more;
    if (span.end.len == 0)
        return state_get(state, span.key, &row, err);
    struct state_scan scan = span_scan(span);
    scan.limit = PRECHECK_ROWS;
    scan.bytes_max = PRECHECK_BYTES;
    return state_scan(state, &scan, skip_row, nullptr, &more, err);
}

static int evaluate(struct kv_read *r, struct state *state, struct err *err)
{
    const struct buf *spans = r->query;
    size_t lengths[2];
    for (size_t at = 0; at < spans->len; at += sizeof(lengths) + lengths[0] + lengths[1]) {
        memcpy(lengths, spans->data + at, sizeof(lengths));
        const uint8_t *key = spans->data + at + sizeof(lengths);
        const struct span span = {slice_of(key, lengths[0]),
                                  slice_of(key + lengths[0], lengths[1])};
        if (read_span(state, span, err) == ERR_CORRUPT)
            return ERR_CORRUPT;
    }
    return 0;
}

static void respond(struct kv_read *, struct api_response *)
{
}

/* Resumes the write after its precheck, unless that has met damage, found no leader or timed out.
 * Any other failure says nothing about the write, which has its own checks. */
static void prechecked(void *server, struct api_call *inner, struct api_response *read)
{
    struct server *s = server;
    struct precheck *p = (struct precheck *)inner;
    struct api_error e = read->error ? *read->error : (struct api_error){};
    e.outcome = OUTCOME_NOT_APPLIED;
    if (e.code == ERR_CORRUPT || e.code == ERR_NO_LEADER || e.code == ERR_TIMEOUT)
        kv_write_failed(s, &p->write, &e);
    else
        kv_write_resume(s, &p->write, WRITE_PRECHECKED);
    mem_free(p);
}

bool write_precheck_takes(struct server *s, const struct kv_write *w)
{
    static const struct read_kind kind = {evaluate, respond, release, .any_role = true};
    const uint64_t now_us = clock_now_us();
    if (!member_leads_damaged(s->member))
        return false;
    const struct command command = command_of(&w->call->request);
    struct precheck *p = mem_zalloc(sizeof(*p));
    struct api_request *q = &p->inner.call.request;
    p->write = *w;
    inner_call_init(&p->inner, s, w->call, API_COMMAND, prechecked);
    q->timeout_ms = (w->deadline_us > now_us ? w->deadline_us - now_us : 0) / 1000 + 1;
    q->command.counted_as = API_COMMAND;
    q->read.consistency = API_STALE;
    kv_read_submit(s, &p->inner.call, &kind, spans_of(&command));
    return true;
}
