/*
 * Lookups in an index, and the list of indexes.
 *
 * Only the state knows the prefix of an index, so it checks the caller's right to that prefix, at the
 * version that it reads. The guard treats its refusal like one of its own, and tries again after it has
 * caught up with the leader.
 */
#include <bsd/sys/endian.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/server/server_internal.h"

/* ---- lookups ---- */

struct lookup_read {
    struct index_query query; /* its slices point into `cursor` and `texts` */
    raft_index restored;
    struct buf cursor;
    kv_version at;      /* the version of the first page; 0: the present */
    bool keeps_version; /* the cursor of the next page has the version of this one */
    uint64_t rows;
    struct index_count *count; /* NULL for a page */
    uint8_t texts[];
};

static void lookup_free(void *argument)
{
    struct lookup_read *l = argument;
    buf_release(&l->cursor);
    index_past_free(l->query.past);
    mem_free(l->count);
    mem_free(l);
}

static int page_row(void *read, const struct row *row)
{
    struct kv_read *r = read;
    struct lookup_read *l = r->query;
    const struct buf *cursor = l->query.row_cursor;
    int code = 0;
    if (cursor) { /* see shard_index.c */
        const struct row mark = {row->key, slice_of(cursor->data, cursor->len),
                                 .version = row->version};
        code = r->encoder->page_row(&r->body, &mark, false, false);
    }
    return code ? code : r->encoder->page_row(&r->body, row, l->query.keys_only, l->rows++ == 0);
}

/* A shard also indexes the keys that are on their way to or from it, so it answers for one segment at a time. */
static int select_keys(struct kv_read *r, const struct state *state, struct err *err)
{
    struct lookup_read *l = r->query;
    if (r->segment) {
        l->query.low_key = shard_key(&r->segment->start);
        l->query.high_key = shard_key(&r->segment->end);
    } else if (state_header(state)->shard_revision > 0) {
        return err_set(err, ERR_WRONG_SHARD, "the store has been sharded since the lookup began");
    }
    return 0;
}

static int encode_page(struct kv_read *r, struct state *state, struct err *err)
{
    struct lookup_read *l = r->query;
    struct buf next, text, row_cursor;
    uint8_t version[LOOKUP_VERSION_BYTES];
    le64enc(version, r->seen);
    buf_init(&row_cursor, INDEX_CURSOR_BYTES);
    l->query.row_cursor = r->segment ? &row_cursor : nullptr;
    buf_init(&next, INDEX_CURSOR_BYTES);
    buf_init(&text, LIMIT_CURSOR_BYTES);
    l->rows = 0;
    int code = r->encoder->page_begin ? r->encoder->page_begin(&r->body) : 0;
    code = code ? code : state_index_page(state, &l->query, page_row, r, &next, err);
    if (code == 0 && next.len > 0)
        code =
            lookup_cursor_encode(&l->query, l->restored, slice_of(next.data, next.len),
                                 slice_of(version, l->keeps_version ? sizeof(version) : 0), &text);
    const struct api_page_end end = {.next = text.len > 0 ? (const char *)text.data : nullptr,
                                     .index = r->seen,
                                     .rows = l->rows};
    code = code ? code : r->encoder->page_end(&end, &r->body);
    l->query.row_cursor = nullptr;
    buf_release(&row_cursor);
    buf_release(&next);
    buf_release(&text);
    return code;
}

/* Evaluates a page of a lookup. It first reads the truncated values, and the events since the
 * page's version, in slices. */
static int evaluate_page(struct kv_read *r, struct state *state, struct err *err)
{
    struct lookup_read *l = r->query;
    bool complete = true;
    buf_clear(&r->body);
    if (!r->continued) {
        index_past_free(l->query.past);
        l->query.past = nullptr;
    }
    int code = select_keys(r, state, err);
    if (code == 0 && r->seen < state_version(state) && r->segment)
        code = shard_judge_range(r, state, (struct key_range){l->query.low_key, l->query.high_key},
                                 err);
    if (code == 0)
        code = state_index_collect(state, &l->query, r->seen, &complete, err);
    if (code == 0 && !complete)
        r->rest = READ_CONTINUES;
    return code == 0 && complete ? encode_page(r, state, err) : code;
}

static kv_version version_of(const void *lookup)
{
    return ((const struct lookup_read *)lookup)->at;
}

/* Evaluates one slice of a lookup's count. Unlike the count of a scan, this one reflects the
 * version of its last slice. */
static int evaluate_count(struct kv_read *r, struct state *state, struct err *err)
{
    struct lookup_read *l = r->query;
    if (!l->count) /* allocated late, because many reads may be waiting */
        l->count = mem_alloc(sizeof(*l->count));
    if (!r->continued)
        *l->count = (struct index_count){};
    int code = select_keys(r, state, err);
    if (code == 0 && !l->count->complete)
        code = state_index_count(state, &l->query, l->count, err);
    if (code != 0)
        return code;
    r->seen = l->count->version;
    r->rest = l->count->complete ? READ_DONE : READ_CONTINUES;
    return 0;
}

static void respond_lookup(struct kv_read *r, struct api_response *response)
{
    const struct lookup_read *l = r->query;
    if (l->count)
        response->count = l->count->keys;
    else
        response->page = &r->body;
}

static int check_arguments(const struct api_request *q, struct err *err)
{
    const struct api_scan *a = &q->scan;
    const char *foreign = a->prefix.data      ? "prefix"
                          : a->start.data     ? "start"
                          : a->end.data       ? "end"
                          : a->digest         ? "digest"
                          : a->delimiter.data ? "delimiter"
                                              : nullptr;
    if (!a->index.data && !cursor_is_lookup(a->cursor))
        return err_set(err, ERR_BAD_REQUEST, "'eq', 'gt', 'gte', 'lt' and 'lte' need 'index'");
    if (a->index.data && a->index.len == 0)
        return err_set(err, ERR_BAD_REQUEST, "'index' must be the name of an index");
    if (foreign)
        return err_set(err, ERR_BAD_REQUEST, "'%s' does not apply to a lookup in an index",
                       foreign);
    if (q->read.has_at)
        return err_set(err, ERR_BAD_REQUEST,
                       "'at' does not apply to a lookup, because an index has no history");
    return 0;
}

static struct slice copy_text(struct slice text, uint8_t **at)
{
    if (!text.data)
        return text;
    const struct slice copy = slice_of(memcpy(*at, text.data, text.len), text.len);
    *at += text.len;
    return copy;
}

static struct lookup_read *lookup_new(const struct api_request *q, const struct state_scan *page)
{
    const struct api_scan *a = &q->scan;
    size_t bytes = a->index.len;
    for (enum index_bound b = 0; b < INDEX_BOUNDS; b++)
        bytes += a->bounds[b].len;
    struct lookup_read *l = mem_zalloc(sizeof(*l) + bytes);
    uint8_t *at = l->texts;
    l->query = (struct index_query){.who = q->caller.who,
                                    .name = copy_text(a->index, &at),
                                    .reverse = a->reverse == API_YES,
                                    .keys_only = a->keys_only == API_YES,
                                    .limit = page->limit,
                                    .bytes_max = page->bytes_max};
    for (enum index_bound b = 0; b < INDEX_BOUNDS; b++)
        l->query.bounds[b] = copy_text(a->bounds[b], &at);
    return l;
}

static int take_cursor(struct lookup_read *l, const struct api_scan *a, struct err *err)
{
    struct slice versions;
    int code = lookup_cursor_decode(a->cursor, l->restored, &l->query, &versions, &l->cursor, err);
    l->keeps_version &= code == 0 && versions.len > 0;
    l->at = l->keeps_version ? le64dec(versions.data) : 0;
    if (l->keeps_version && versions.len > LOOKUP_VERSION_BYTES)
        return err_set(err, ERR_COMPACTED, READ_SHARDS_CHANGED);
    return code ? code : scan_check_choices(a, l->query.reverse, l->query.keys_only, err);
}

/* A later page is not restartable, because a restart would lose the former rows that the page before it has left. */
void lookup_serve(struct server *s, struct api_call *call)
{
    static const struct read_kind first_page = {evaluate_page, respond_lookup, lookup_free,
                                                .restartable = true};
    static const struct read_kind page = {evaluate_page, respond_lookup, lookup_free,
                                          .version = version_of};
    static const struct read_kind count = {evaluate_count, respond_lookup, lookup_free,
                                           .restartable = true};
    const struct api_request *q = &call->request;
    struct state_scan limits;
    struct err err;
    if (check_arguments(q, &err) != 0 || scan_limits(q, &limits, &err) != 0) {
        kv_read_reject(s, call, &err);
        return;
    }
    struct lookup_read *l = lookup_new(q, &limits);
    l->restored = server_cursor_salt(s);
    l->keeps_version = !q->read.no_snapshot;
    if (q->scan.cursor.data && take_cursor(l, &q->scan, &err) != 0) {
        lookup_free(l);
        kv_read_reject(s, call, &err);
        return;
    }
    l->keeps_version &= !q->segment.given; /* the node that merges the pages keeps the versions */
    kv_read_submit(s, call,
                   q->op == API_COUNT    ? &count
                   : q->scan.cursor.data ? &page
                                         : &first_page,
                   l);
}

/* ---- the list of indexes ---- */

struct listing {
    struct identity who;
    struct index list[INDEXES_MAX];
    uint8_t *texts[INDEXES_MAX]; /* what the definitions point to */
    size_t count;
    size_t name_len; /* 0: all indexes */
    uint8_t name[];
};

static void listing_clear(struct listing *l)
{
    while (l->count > 0)
        mem_free(l->texts[--l->count]);
}

static void listing_free(void *listing)
{
    listing_clear(listing);
    mem_free(listing);
}

/* Adds an index to the listing, unless another name is wanted. A name is free only once its index
 * is being dropped, so the last index of a name is the live one, if there is any. */
static void take_index(void *listing, const struct index *index)
{
    struct listing *l = listing;
    const struct index_definition *from = &index->definition;
    if (l->name_len > 0 && slice_compare(from->name, slice_of(l->name, l->name_len)) != 0)
        return;
    if (l->name_len > 0)
        listing_clear(l);
    uint8_t *at = l->texts[l->count] =
        mem_alloc(from->name.len + from->prefix.len + from->path.len);
    struct index *copy = &l->list[l->count++];
    *copy = *index;
    copy->position = (struct slice){};
    copy->definition.name = copy_text(from->name, &at);
    copy->definition.prefix = copy_text(from->prefix, &at);
    copy->definition.path = copy_text(from->path, &at);
}

static int evaluate_listing(struct kv_read *r, struct state *state, struct err *err)
{
    struct listing *l = r->query;
    listing_clear(l);
    int code = state_indexes(state, l->who, take_index, l, err);
    if (code == 0 && l->name_len > 0 && l->count == 0 && !(r->segment && r->segment->start.len > 0))
        return err_set(err, ERR_NOT_FOUND, "no such index");
    return code;
}

static void respond_listing(struct kv_read *r, struct api_response *response)
{
    const struct listing *l = r->query;
    response->indexes.list = l->list;
    response->indexes.count = l->count;
}

void index_list_serve(struct server *s, struct api_call *call)
{
    static const struct read_kind kind = {evaluate_listing, respond_listing,
                                          .release = listing_free};
    const struct slice name = call->request.index.name;
    struct listing *l = mem_zalloc(sizeof(*l) + name.len);
    uint8_t *at = l->name;
    l->who = call->request.caller.who;
    l->name_len = copy_text(name, &at).len;
    kv_read_submit(s, call, &kind, l);
}
