/*
 * Indexes in a sharded store. Each shard indexes its own keys, so these calls ask the owner of every range, as the
 * walks of shard_walk.c do, and merge the answers.
 */
#include <bsd/sys/endian.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/server/shard/shard_internal.h"

enum { MERGED_BYTES = 64 << 20 };
static_assert(LOOKUP_VERSION_BYTES + SHARD_ROWS_MAX * LOOKUP_PART_BYTES <= LOOKUP_VERSIONS_BYTES,
              "a cursor has room for the version of each segment");

struct gathering {
    struct shards *shards;
    struct api_call *call;
    trip_ended *take;
    struct shard_border next;
    uint64_t count;

    /* A page of a lookup. Each row follows one whose value is its cursor, and cursors sort as their rows do. */
    struct index_query query;
    struct buf rows;
    struct buf cut; /* the cursor up to which all shards have been read; empty if that is the end */
    struct buf storage; /* of the client's cursor */
    struct buf asking;  /* the cursor for the present segment */
    /* The versions for the next cursor (cursor.h). The first page records them, and a later one follows them. */
    enum : uint8_t { VERSIONS_NONE, VERSIONS_RECORDED, VERSIONS_FOLLOWED } use;
    struct buf versions;
    size_t part; /* the offset of the present segment in them */

    /* The list of indexes. */
    struct buf first; /* the encoded response of the first shard, into which `list` points */
    struct decoded_response decoded;
    struct index list[INDEXES_MAX];
    struct digest asked[SHARD_ROWS_MAX];
    uint32_t asked_count;
};

static struct slice bytes_of(const struct buf *b)
{
    return slice_of(b->data, b->len);
}

static void ask(struct gathering *g)
{
    struct api_request q = g->call->request;
    q.segment = (struct api_segment){true, shard_key(&g->next)};
    if (g->query.cursor.len > 0) {
        const struct slice version =
            g->use == VERSIONS_FOLLOWED ? slice_of(g->versions.data + g->part, LOOKUP_VERSION_BYTES)
                                        : slice_of(nullptr, 0);
        buf_clear(&g->asking);
        lookup_cursor_encode(&g->query, 0, g->query.cursor, version, &g->asking);
        q.scan.cursor = bytes_of(&g->asking);
    }
    trip_begin(g->shards, g->call, &q, &(struct trip_plan){.key = q.segment.start}, g->take, g);
}

static struct gathering *gathering_new(struct shards *h, struct api_call *call, trip_ended *take)
{
    struct gathering *g = mem_zalloc(sizeof(*g));
    g->shards = h;
    g->call = call;
    g->take = take;
    buf_init(&g->rows, MERGED_BYTES);
    buf_init(&g->cut, INDEX_CURSOR_BYTES);
    buf_init(&g->asking, LIMIT_CURSOR_BYTES);
    buf_init(&g->versions, LOOKUP_VERSIONS_BYTES);
    buf_init(&g->first, MERGED_BYTES);
    return g;
}

static void end(struct gathering *g, struct api_response response)
{
    api_finish(g->call, &response);
    shard_response_release(&g->decoded);
    buf_release(&g->rows);
    buf_release(&g->cut);
    buf_release(&g->storage);
    buf_release(&g->asking);
    buf_release(&g->versions);
    buf_release(&g->first);
    mem_free(g);
}

/* Returns false after the last segment. */
static bool ask_next(struct gathering *g, const struct api_response *response)
{
    shard_border_set(&g->next, response->segment_end);
    if (g->next.len > 0)
        ask(g);
    return g->next.len > 0;
}

/* ---- lookups ---- */

static void counted(void *gathering, const struct api_response *response, struct digest)
{
    struct gathering *g = gathering;
    g->count += response->error ? 0 : response->count;
    if (response->error || !ask_next(g, response))
        end(g, (struct api_response){.error = response->error, .count = g->count});
}

/* An empty cursor stands for the end. */
static bool is_before(const struct gathering *g, struct slice a, struct slice b)
{
    int order = slice_compare(a, b);
    return a.len > 0 && (b.len == 0 || (g->query.reverse ? order > 0 : order < 0));
}

struct pairs {
    struct slice rest;
    struct row mark, row; /* the mark's value is empty at the end */
};

static void next_pair(struct pairs *p)
{
    if (!row_next(&p->rest, &p->mark) || !row_next(&p->rest, &p->row))
        p->mark = (struct row){};
}

static void cut_at(struct gathering *g, struct slice cursor)
{
    if (is_before(g, cursor, bytes_of(&g->cut))) {
        buf_clear(&g->cut);
        buf_append(&g->cut, cursor.data, cursor.len);
    }
}

/* Keeps only one page, so that the memory does not grow with the number of shards. */
static void merge(struct gathering *g, struct slice more)
{
    struct pairs sides[] = {{.rest = bytes_of(&g->rows)}, {.rest = more}};
    struct slice last = {nullptr, 0};
    struct buf merged;
    uint64_t bytes = 0;
    buf_init(&merged, MERGED_BYTES);
    next_pair(&sides[0]);
    next_pair(&sides[1]);
    for (g->count = 0;; g->count++) {
        struct pairs *p = &sides[is_before(g, sides[1].mark.value, sides[0].mark.value)];
        if (p->mark.value.len == 0 || is_before(g, bytes_of(&g->cut), p->mark.value))
            break;
        bytes += p->row.key.len + p->row.value.len;
        if (g->count == g->query.limit || (g->count > 0 && bytes > g->query.bytes_max)) {
            cut_at(g, last);
            break;
        }
        row_append(&merged, &p->mark);
        row_append(&merged, &p->row);
        last = p->mark.value;
        next_pair(p);
    }
    buf_release(&g->rows);
    g->rows = merged;
}

static const struct api_error shards_changed = {.code = ERR_COMPACTED,
                                                .message = READ_SHARDS_CHANGED};

/* Records the version of the present segment, or checks that the first page has had the same segment. */
static bool pass_segment(struct gathering *g, struct slice segment_end, kv_version version)
{
    uint8_t part[LOOKUP_PART_BYTES];
    const struct slice start = shard_key(&g->next);
    le64enc(part, version);
    le32enc(part + LOOKUP_VERSION_BYTES,
            crc32c(crc32c(0, start.data, start.len), segment_end.data, segment_end.len));
    if (g->use != VERSIONS_FOLLOWED)
        return g->use == VERSIONS_NONE || buf_append(&g->versions, part, sizeof(part)) == 0;
    const bool same = memcmp(part, g->versions.data + g->part, sizeof(part)) == 0;
    g->part += sizeof(part);
    return same && (segment_end.len == 0 || g->part < g->versions.len);
}

static int take_page(struct gathering *g, const struct api_response *response)
{
    struct index_query next = {};
    struct api_page_end page_end;
    struct buf storage = {};
    struct slice rows, versions;
    if (!shard_page_split(bytes_of(response->page), &rows, &page_end))
        return ERR_CORRUPT;
    if (!pass_segment(g, response->segment_end, page_end.index))
        return ERR_COMPACTED;
    int code = page_end.next ? lookup_cursor_decode(slice_str(page_end.next), 0, &next, &versions,
                                                    &storage, nullptr)
                             : 0;
    cut_at(g, next.cursor);
    merge(g, rows);
    buf_release(&storage);
    return code;
}

static kv_version shown_version(const struct gathering *g)
{
    struct server *s = g->shards->server;
    return g->use == VERSIONS_FOLLOWED ? le64dec(g->versions.data) : s->site->applied(s->site);
}

static int encode_page(struct gathering *g, struct buf *out)
{
    struct pairs p = {.rest = bytes_of(&g->rows)};
    struct buf rows, text;
    buf_init(&rows, MERGED_BYTES);
    buf_init(&text, LIMIT_CURSOR_BYTES);
    for (next_pair(&p); p.mark.value.len > 0; next_pair(&p))
        row_append(&rows, &p.row);
    const kv_version index = shown_version(g);
    if (g->use == VERSIONS_RECORDED)
        le64enc(g->versions.data, index);
    int code = g->cut.len > 0 ? lookup_cursor_encode(&g->query, 0, bytes_of(&g->cut),
                                                     bytes_of(&g->versions), &text)
                              : 0;
    const struct api_page_end page_end = {
        .next = text.len > 0 ? (const char *)text.data : nullptr, .index = index, .rows = g->count};
    code = code ? code
                : shard_page_encode(g->call, bytes_of(&rows), g->query.keys_only, &page_end, out);
    buf_release(&rows);
    buf_release(&text);
    return code;
}

static void paged(void *gathering, const struct api_response *response, struct digest)
{
    static const struct api_error malformed = {
        .code = ERR_INTERNAL, .message = "the pages of the shards cannot be merged"};
    struct gathering *g = gathering;
    struct buf page;
    buf_init(&page, SHARD_CALL_BYTES_MAX);
    const int code = response->error ? 0 : take_page(g, response);
    if (response->error)
        end(g, (struct api_response){.error = response->error});
    else if (code != 0)
        end(g,
            (struct api_response){.error = code == ERR_COMPACTED ? &shards_changed : &malformed});
    else if (!ask_next(g, response))
        end(g, (struct api_response){.error = encode_page(g, &page) != 0 ? &malformed : nullptr,
                                     .index = shown_version(g),
                                     .page = &page});
    buf_release(&page);
}

/* Invalid arguments are left to the first shard, which describes them. */
void walk_lookup(struct shards *h, struct api_call *call)
{
    const struct api_request *q = &call->request;
    struct gathering *g = gathering_new(h, call, q->op == API_COUNT ? counted : paged);
    struct state_scan limits;
    static const uint8_t no_index[LOOKUP_VERSION_BYTES];
    struct slice versions = slice_of(no_index, sizeof(no_index));
    scan_limits(q, &limits, nullptr);
    g->query = (struct index_query){.reverse = q->scan.reverse == API_YES,
                                    .keys_only = q->scan.keys_only == API_YES,
                                    .limit = limits.limit,
                                    .bytes_max = limits.bytes_max};
    const bool valid =
        !q->scan.cursor.data ||
        lookup_cursor_decode(q->scan.cursor, 0, &g->query, &versions, &g->storage, nullptr) == 0;
    if (valid && versions.len > 0 && q->op == API_SCAN && !q->read.no_snapshot) {
        g->use = q->scan.cursor.data ? VERSIONS_FOLLOWED : VERSIONS_RECORDED;
        g->part = LOOKUP_VERSION_BYTES;
        buf_append(&g->versions, versions.data, versions.len);
    }
    if (g->use == VERSIONS_FOLLOWED &&
        g->part == g->versions.len) /* the store had no shards at the first page */
        end(g, (struct api_response){.error = &shards_changed});
    else
        ask(g);
}

/* ---- the list: that of the first shard, which changes the catalog, with the progress of all ---- */

static void add_progress(struct gathering *g, const struct index *theirs, size_t count)
{
    for (struct index *index = g->list; index < g->list + g->count; index++) {
        size_t i = 0;
        while (i < count && theirs[i].id != index->id)
            i++;
        if (index->state == INDEX_READY && (i == count || theirs[i].state != INDEX_READY))
            index->state = INDEX_BUILDING;
        index->done += i < count ? theirs[i].done : 0;
        index->truncated += i < count ? theirs[i].truncated : 0;
    }
}

static bool is_new_shard(struct gathering *g, struct digest owner)
{
    for (uint32_t i = 0; i < g->asked_count; i++)
        if (digest_equal(g->asked[i], owner))
            return false;
    g->asked[g->asked_count] = owner;
    g->asked_count += g->asked_count + 1 < SHARD_ROWS_MAX;
    return true;
}

static void keep_first(struct gathering *g, const struct api_response *response)
{
    const struct api_response *kept = &g->decoded.response;
    shard_response_encode(&g->call->request, response, slice_of(nullptr, 0), &g->first);
    shard_response_decode(&g->call->request, bytes_of(&g->first), &g->decoded);
    for (; g->count < kept->indexes.count && g->count < INDEXES_MAX; g->count++)
        g->list[g->count] = kept->indexes.list[g->count];
}

/* A later shard may not have heard of the index yet, or may have finished dropping it. */
static void listed(void *gathering, const struct api_response *response, struct digest owner)
{
    struct gathering *g = gathering;
    bool first = g->next.len == 0;
    if (response->error) {
        end(g, (struct api_response){.error = response->error});
        return;
    }
    if (first)
        keep_first(g, response);
    if (is_new_shard(g, owner) && !first)
        add_progress(g, response->indexes.list, response->indexes.count);
    if (!ask_next(g, response))
        end(g, (struct api_response){.indexes = {g->list, g->count}});
}

void walk_index_list(struct shards *h, struct api_call *call)
{
    ask(gathering_new(h, call, listed));
}
