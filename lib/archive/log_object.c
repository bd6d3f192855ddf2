#include "lib/archive/log_object.h"

#include <bsd/sys/endian.h>
#include <sys/param.h>

#include "lib/archive/envelope.h"
#include "lib/base/mem.h"

enum { CRC_AT = 8, COMPLETE_AT = 12, HEAD_BYTES = 20, LENGTH_BYTES = 4 };

static_assert(LOG_OBJECT_BYTES + LOG_PAGE_BYTES + LIMIT_LONG_ENTRY_BYTES < ENVELOPE_CONTENTS_MAX,
              "the largest page must fit into an object that is almost full");

const uint32_t log_object_bytes_default = LOG_OBJECT_BYTES;

uint64_t log_entry_time_ms(const struct entry *e)
{
    struct command c;
    if (e->kind != RAFT_NORMAL || command_decode(slice_of(e->data, e->size), &c, nullptr) != 0)
        return 0;
    return c.wall_ms;
}

static struct log_position position_of(const struct entry *e)
{
    return (struct log_position){.index = e->index, .term = e->term, .crc = e->crc};
}

static void free_batch(struct entry **batch, size_t count)
{
    for (size_t i = 0; i < count; i++)
        entry_unref(batch[i]);
    mem_free(batch);
}

/* ---- reading ---- */

static int reject(struct log_reader *r, const char *why, struct err *err)
{
    err_set(err, ERR_CORRUPT, "%s", why);
    archive_reject(r->object, err);
    return ERR_CORRUPT;
}

int log_reader_take(struct log_reader *r, struct object *o, struct buf *contents, struct err *err)
{
    log_reader_release(r);
    r->object = o;
    r->contents = *contents;
    if (contents->len < HEAD_BYTES)
        return reject(r, "it is too short", err);
    r->position = (struct log_position){.index = o->index,
                                        .term = le64dec(contents->data),
                                        .crc = le32dec(contents->data + CRC_AT)};
    r->complete_ms = le64dec(contents->data + COMPLETE_AT);
    r->rest = slice_of(contents->data + HEAD_BYTES, contents->len - HEAD_BYTES);
    return 0;
}

int log_reader_open(struct log_reader *r, struct archive *a, struct object *o, struct err *err)
{
    struct buf contents;
    log_reader_release(r);
    int code = archive_read(a, o, &contents, err);
    if (code == 0)
        return log_reader_take(r, o, &contents, err);
    buf_release(&contents);
    return code;
}

static int read_batch(struct log_reader *r, struct err *err)
{
    free_batch(r->batch, r->count);
    r->batch = nullptr;
    r->count = r->taken = 0;
    const size_t len = r->rest.len < LENGTH_BYTES ? 0 : le32dec(r->rest.data);
    if (len == 0 || len > r->rest.len - LENGTH_BYTES)
        return reject(r, "it has fewer entries than its name says", err);
    const struct slice encoded = slice_of(r->rest.data + LENGTH_BYTES, len);
    r->rest = slice_of(encoded.data + len, r->rest.len - LENGTH_BYTES - len);
    int code = entries_decode(encoded, r->position.index + 1, &r->batch, &r->count, err);
    if (code != 0)
        archive_reject(r->object, err);
    else if (r->position.index + r->count + (r->rest.len > 0) > r->object->last)
        code = reject(r, "it has more entries than its name says", err);
    return code;
}

int log_reader_next(struct log_reader *r, struct entry **out, struct err *err)
{
    *out = nullptr;
    if (!r->object || r->position.index == r->object->last)
        return 0;
    int code = r->taken == r->count ? read_batch(r, err) : 0;
    if (code != 0)
        return code;
    *out = r->batch[r->taken++];
    r->position = position_of(*out);
    return 0;
}

int log_reader_skip(struct log_reader *r, raft_index index, struct err *err)
{
    struct entry *e;
    int code = 0;
    while (code == 0 && r->position.index < index)
        code = log_reader_next(r, &e, err);
    return code;
}

void log_reader_release(struct log_reader *r)
{
    free_batch(r->batch, r->count);
    buf_release(&r->contents);
    *r = (struct log_reader){};
}

/* ---- writing ---- */

/* Prefers an object that has the entry itself, which shows whether that has a time. */
static int read_last_entry(struct archive *a, const struct line *l, struct log_position *end,
                           struct err *err)
{
    struct log_reader reader = {};
    struct object *last = nullptr;
    struct entry *e = nullptr;
    for (struct object *o = l->logs.at; o < l->logs.at + l->logs.count; o++)
        if (o->last == l->last && !o->unusable && (!last || o->index < o->last))
            last = o;
    if (!last)
        return err_set(err, ERR_CORRUPT, "the end of line %s is missing or damaged", l->name);
    int code = log_reader_open(&reader, a, last, err);
    while (code == 0 && reader.position.index < last->last)
        code = log_reader_next(&reader, &e, err);
    *end = reader.position;
    end->timed = code == 0 && e && log_entry_time_ms(e) > 0;
    log_reader_release(&reader);
    return code;
}

/* A term that has two nonces has none, because one of them is that of another life. */
int log_read_end(struct archive *a, const struct line *l, struct log_position *end, struct err *err)
{
    const struct object *terms = l->terms.at;
    unsigned nonces = 0;
    const int code = read_last_entry(a, l, end, err);
    if (code != 0)
        *end = (struct log_position){.index = l->last};
    for (size_t i = 0; code == ERR_CORRUPT && i < l->terms.count && terms[i].index <= l->last; i++)
        end->term = terms[i].term;
    for (size_t i = 0; i < l->terms.count; i++) {
        if (terms[i].term == end->term && terms[i].nonce != end->nonce) {
            end->nonce = (uint32_t)terms[i].nonce;
            nonces++;
        }
    }
    end->nonce = nonces == 1 ? end->nonce : 0;
    return code == ERR_CORRUPT && end->nonce != 0 ? 0 : code;
}

void log_writer_init(struct log_writer *w, struct digest cluster, uint64_t line,
                     struct log_position after)
{
    uint8_t head[HEAD_BYTES] = {};
    *w = (struct log_writer){.object = {.cluster = cluster,
                                        .line = line,
                                        .kind = OBJECT_LOG,
                                        .index = after.index,
                                        .last = after.index},
                             .end = after};
    le64enc(head, after.term);
    le32enc(head + CRC_AT, after.crc);
    buf_init(&w->contents, ENVELOPE_CONTENTS_MAX);
    buf_append(&w->contents, head, sizeof(head));
}

static void include_time(struct object *o, uint64_t time_ms)
{
    if (time_ms > 0 && (o->earliest_ms == 0 || time_ms < o->earliest_ms))
        o->earliest_ms = time_ms;
    o->latest_ms = MAX(o->latest_ms, time_ms);
}

int log_writer_add(struct log_writer *w, const struct log_page *page, struct err *err)
{
    uint8_t length[LENGTH_BYTES];
    struct entry **batch;
    size_t count;
    uint64_t command_ms = 0;
    if (buf_reserve(&w->contents, sizeof(length) + page->entries.len) != 0)
        return err_set(err, ERR_CORRUPT, "a page of the log has %zu bytes", page->entries.len);
    int code = entries_decode(page->entries, w->end.index + 1, &batch, &count, err);
    if (code != 0)
        return code;
    for (size_t i = 0; i < count; i++) {
        const uint64_t time_ms = log_entry_time_ms(batch[i]);
        include_time(&w->object, time_ms);
        command_ms = time_ms > 0 ? time_ms : command_ms;
        w->end = position_of(batch[i]);
        w->end.timed = time_ms > 0;
    }
    w->end.nonce = log_page_term(page, w->end.index).nonce;
    free_batch(batch, count);
    if (count > 0) {
        le32enc(length, (uint32_t)page->entries.len);
        buf_append(&w->contents, length, sizeof(length));
        buf_append(&w->contents, page->entries.data, page->entries.len);
    }
    /* A page may have entries that arrived while it was prepared. They must not look like a clock that goes back. */
    w->complete_ms = page->complete_ms > 0 ? MAX(page->complete_ms, command_ms) : 0;
    le64enc(w->contents.data + COMPLETE_AT, w->complete_ms);
    include_time(&w->object, w->complete_ms);
    w->object.last = w->end.index;
    w->object.version = page->version;
    return 0;
}
