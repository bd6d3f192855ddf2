/*
 * The part of a read that runs on the state machine thread. It writes the result into the read,
 * and touches neither the server nor the call.
 */
#include "lib/base/mem.h"
#include "lib/server/server_internal.h"
#include "lib/store/kv_store.h"

/* Few reads fail, so the message is allocated only when needed. A corrupt file ends the process;
 * the other members can still serve the data. */
static void note_error(struct kv_read *r, const struct err *err)
{
    if (r->code == ERR_CORRUPT)
        member_fatal(r->request.server->member, err);
    mem_free(r->err);
    r->err = r->code != 0 && r->code != ERR_NOT_FOUND ? mem_dup(err, sizeof(*err)) : NULL;
}

static void evaluate_get(struct kv_read *r, struct state *state)
{
    struct row row;
    struct err err = {0};
    r->code = state_get(state, slice_of(r->key, r->key_len), &row, &err);
    if (r->code != 0) {
        note_error(r, &err);
        return;
    }
    r->version = row.version;
    r->timestamp_ms = row.timestamp_ms;
    r->code = r->encoder->item ? r->encoder->item(&row, &r->body)
                               : buf_append(&r->body, row.value.data, row.value.len);
}

struct page {
    struct kv_read *read;
    struct buf last; /* the key of the last row */
    struct api_page_end end;
};

static int page_row(void *argument, const struct row *row)
{
    struct page *page = argument;
    struct kv_read *r = page->read;
    bool first = page->end.rows++ == 0;
    buf_clear(&page->last);
    buf_append(&page->last, row->key.data, row->key.len);
    if (!r->scan->digest)
        return r->encoder->page_row(&r->body, row, r->scan->range.keys_only, first);
    page->end.digest = digest_add(page->end.digest, kv_row_digest(row));
    return 0;
}

static void evaluate_scan(struct kv_read *r, struct state *state)
{
    const struct scan *scan = r->scan;
    struct page page = {.read = r, .end.index = r->index};
    struct buf cursor;
    struct err err = {0};
    bool more = false;
    buf_init(&page.last, LIMIT_KEY_BYTES);
    buf_init(&cursor, LIMIT_CURSOR_BYTES);
    r->code = r->encoder->page_begin ? r->encoder->page_begin(&r->body) : 0;
    if (r->code == 0) {
        r->code = state_scan(state, &scan->range, page_row, &page, &more, &err);
        note_error(r, &err);
    }
    if (r->code == 0 && more) {
        r->code = scan_cursor_encode(&scan->range, scan->restored,
                                     slice_of(page.last.data, page.last.len), &cursor);
        page.end.next = (const char *)cursor.data;
    }
    if (r->code == 0)
        r->code = r->encoder->page_end(&page.end, &r->body);
    buf_release(&page.last);
    buf_release(&cursor);
}

void read_evaluate(struct replica_request *request, struct state *state)
{
    struct kv_read *r = (struct kv_read *)request;
    buf_clear(&r->body);
    r->index = state_applied(state);
    if (r->scan)
        evaluate_scan(r, state);
    else
        evaluate_get(r, state);
}
