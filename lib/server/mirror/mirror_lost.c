/*
 * The writes that a promotion has lost: the events of a deposed cluster after the last version that its
 * partner had. Such a cluster neither writes nor trims, so its pages together show one state. The cursor
 * names an event, and a page may therefore end within a version.
 */
#include <string.h>

#include "lib/base/mem.h"
#include "lib/kv/watch/history.h"
#include "lib/server/server_internal.h"

struct lost {
    struct buf cursor; /* as given; empty for the first page */
    uint32_t limit;

    /* The result, which is written on the state machine thread. */
    struct api_lost page;
    struct event_position last; /* of the page's events */
    uint64_t count, bytes;
    bool more;
    int code;
    struct buf next;
};

static void lost_free(void *query)
{
    struct lost *l = query;
    buf_release(&l->cursor);
    buf_release(&l->next);
    mem_free(l);
}

static unsigned wants(void *, struct slice)
{
    return EVENT_KEY | EVENT_ROW | EVENT_VALUE;
}

static bool take(void *read, const struct event *event)
{
    struct kv_read *r = read;
    struct lost *l = r->query;
    const struct row *row = &event->row;
    l->bytes += (event->former.version != 0 ? 2 : 1) * row->key.len + row->value.len;
    l->more = l->count == l->limit || (l->count > 0 && l->bytes > API_PAGE_BYTES);
    if (l->more)
        return false;
    l->last.version = row->version;
    l->last.key_len = (uint32_t)row->key.len;
    memcpy(l->last.key, row->key.data, row->key.len);
    l->code = r->encoder->page_event(&r->body, event, l->count++ == 0);
    return l->code == 0;
}

static int evaluate(struct kv_read *r, struct state *state, struct err *err)
{
    const struct state_header *h = state_header(state);
    struct lost *l = r->query;
    const struct event_reader reader = {r, wants, take, .visits_max = l->limit + 1};
    if (h->mirror_role != MIRROR_DEPOSED) {
        return err_set(err, ERR_CONFLICT,
                       "the role of this cluster is %s; only a cluster that a promotion has "
                       "deposed has lost writes",
                       mirror_role_names[h->mirror_role]);
    }
    l->page = (struct api_lost){.parted = h->gap_after, .complete = h->floor <= h->gap_after};
    l->count = l->bytes = 0;
    l->more = false;
    l->code = r->encoder->page_begin(&r->body);
    buf_clear(&l->next);
    struct event_position at = {.version = (l->page.complete ? h->gap_after : h->floor) + 1};
    int code = l->code;
    if (code == 0 && l->cursor.len > 0)
        code = event_cursor_decode(slice_of(l->cursor.data, l->cursor.len), h->gap_after, &at, err);
    code = code ? code : state_events(state, &at, &reader, err);
    code = code ? code : l->code;
    return code == 0 && l->more ? event_cursor_encode(&l->last, h->gap_after, &l->next) : code;
}

static void respond(struct kv_read *r, struct api_response *response)
{
    struct lost *l = r->query;
    l->page.users_lost = auth_version(member_auth(r->request.server->member)) > l->page.parted;
    l->page.events = &r->body;
    l->page.next = l->more ? (const char *)l->next.data : nullptr;
    response->lost = &l->page;
}

void mirror_lost_serve(struct server *s, struct api_call *call)
{
    static const struct read_kind kind = {
        .evaluate = evaluate, .respond = respond, .release = lost_free, .any_role = true};
    struct api_request *q = &call->request;
    const struct slice cursor = q->scan.cursor;
    struct state_scan page;
    struct err err;
    int code = scan_limits(q, &page, &err);
    if (code == 0 && cursor.data && (cursor.len == 0 || cursor.len > LIMIT_CURSOR_BYTES))
        code = err_set(&err, ERR_BAD_REQUEST, "parameter 'cursor' is not valid");
    if (code != 0) {
        kv_read_reject(s, call, &err);
        return;
    }
    struct lost *l = mem_zalloc(sizeof(*l));
    l->limit = page.limit;
    buf_init(&l->cursor, LIMIT_CURSOR_BYTES);
    buf_init(&l->next, LIMIT_CURSOR_BYTES);
    if (cursor.data)
        buf_append(&l->cursor, cursor.data, cursor.len);
    q->read = (struct api_read_options){.consistency = API_LINEARIZABLE};
    kv_read_submit(s, call, &kind, l);
}
