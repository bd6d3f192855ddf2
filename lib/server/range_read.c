/*
 * API_RANGE: a read of a span with filters, an order, a limit and an exact count. It fixes its version
 * when it starts, and then runs in slices on the state machine thread, so that applies do not wait.
 *
 * A client that pages through a span asks for the count of the remainder with every page, which would
 * take quadratic time without the tallies of kv/tally.h.
 */
#include <stdatomic.h>
#include <string.h>

#include "lib/base/budget.h"
#include "lib/base/limit_hit.h"
#include "lib/base/mem.h"
#include "lib/base/tuning.h"
#include "lib/kv/tally.h"
#include "lib/server/server_internal.h"

enum {
    RANGES_BYTES = SERVER_RANGE_BYTES / 2 * 3, /* held by all ranges that are in progress */
    LARGE_BYTES = SERVER_RANGE_BYTES / 128,
    PAUSE = 1, /* stops a scan, or the emission of sorted rows */
};

/* What all ranges of a server share. Only the state machine thread uses the tallies. */
struct ranges {
    _Atomic uint64_t bytes;
    struct tallies *tallies;
};

struct range {
    struct ranges *all;
    struct range_query query; /* its span points into `bounds` */

    /* The progress, which is written on the state machine thread. */
    struct kv_read *read;
    struct range_selection selection;
    kv_version present;
    bool reverse;     /* of the scan */
    bool with_values; /* the present scan reads them */
    bool scanned;     /* no further row is needed */
    struct counter counter;
    uint64_t emitted;
    uint64_t slice_rows, slice_began; /* the rows emitted in this slice; the body's length before */
    uint64_t charged;                 /* its share of all->bytes */
    struct buf visited;               /* the next slice begins after this key */

    uint8_t bounds[];
};

static struct slice contents(const struct buf *b)
{
    return slice_of(b->data, b->len);
}

static size_t range_bytes_max(void)
{
    uint64_t part = budget_limit() / 3;
    return part > 0 && part < SERVER_RANGE_BYTES ? (size_t)part : SERVER_RANGE_BYTES;
}

struct ranges *ranges_new(void)
{
    struct ranges *all = mem_zalloc(sizeof(*all));
    all->tallies = tallies_new();
    return all;
}

void ranges_free(struct ranges *all)
{
    tallies_free(all->tallies);
    mem_free(all);
}

struct tallies *ranges_tallies(struct ranges *all)
{
    return all->tallies;
}

/* ---- the evaluation ---- */

static bool is_sorted(const struct range *g)
{
    return g->query.order != FIELD_KEY;
}

static bool is_one_key(const struct range *g)
{
    return g->query.span.end.len == 0;
}

static int emit(void *range, const struct row *row)
{
    struct range *g = range;
    struct kv_read *r = g->read;
    int code = r->encoder->page_row(&r->body, row, g->query.keys_only, g->emitted++ == 0);
    if (code != 0 || !is_sorted(g))
        return code;
    bool full = ++g->slice_rows == tuning_default.read_slice_rows ||
                r->body.len - g->slice_began >= API_PAGE_BYTES;
    return full ? PAUSE : 0;
}

static bool counts(const struct range *g)
{
    return !is_one_key(g) && g->query.chunk_bytes == 0;
}

static bool is_cut(const struct range *g)
{
    return range_more(&g->selection) || (g->query.chunk_bytes > 0 && !is_one_key(g) &&
                                         g->read->body.len >= g->query.chunk_bytes);
}

static bool needs_rows(const struct range *g)
{
    if (g->query.chunk_bytes > 0)
        return !is_cut(g);
    return !g->counter.known ||
           (!g->query.count_only && (is_sorted(g) || !range_more(&g->selection)));
}

static int take(void *range, const struct row *row)
{
    struct range *g = range;
    if (counts(g))
        counter_reach(&g->counter, row->key);
    if (!needs_rows(g) || g->with_values != range_needs_values(&g->selection))
        return PAUSE;
    if (counts(g))
        counter_pass(&g->counter, row->key);
    return range_add(&g->selection, row);
}

static int scan_slice(struct range *g, struct state *state, struct err *err)
{
    struct state_scan scan = span_scan(g->query.span);
    struct buf visited;
    bool more = false;
    buf_init(&visited, LIMIT_KEY_BYTES);
    buf_append(&visited, g->visited.data, g->visited.len);
    g->with_values = range_needs_values(&g->selection);
    scan.after = contents(&g->visited);
    scan.reverse = g->reverse;
    scan.keys_only = !g->with_values;
    scan.limit = tuning_default.read_slice_rows;
    scan.bytes_max = API_PAGE_BYTES;
    scan.at = g->read->seen;
    scan.visited = &visited;
    int code = state_scan(state, &scan, take, g, &more, err);
    buf_release(&g->visited);
    g->visited = visited;
    if (code == 0 && !more && counts(g))
        counter_end(&g->counter);
    g->scanned = !more || !needs_rows(g);
    return code;
}

static int read_key(struct range *g, struct state *state, struct err *err)
{
    struct row row;
    g->scanned = true;
    if (g->query.span.key.len > LIMIT_KEY_BYTES)
        return 0;
    int code = state_get_at(state, g->query.span.key, g->read->seen, &row, err);
    if (code == 0)
        return range_add(&g->selection, &row);
    return code == ERR_NOT_FOUND ? 0 : code;
}

static int begin(struct range *g, struct kv_read *r, const struct state *state, struct err *err)
{
    struct range_query selected = g->query;
    g->present = state_version(state);
    r->seen = g->query.at ? g->query.at : g->present;
    if (r->seen > g->present) {
        return err_set(err, ERR_FUTURE_VERSION, "version %llu does not exist yet",
                       (unsigned long long)r->seen);
    }
    if (g->query.at && g->query.at < state_readable(state_header(state)))
        return ERR_COMPACTED;
    /* A scan in reverse yields a descending order of keys without sorting. */
    g->reverse = !is_sorted(g) && g->query.descending;
    selected.descending &= !g->reverse;
    range_release(&g->selection);
    range_begin(&g->selection, &selected, range_bytes_max(), emit, g);
    const struct state_scan keys = span_scan(g->query.span);
    if (counts(g))
        counter_begin(&g->counter, g->all->tallies, state, keys.start, keys.end, r->seen,
                      !g->reverse);
    g->read = r;
    g->scanned = false;
    g->emitted = 0;
    buf_clear(&g->visited);
    r->body.max = range_bytes_max();
    return 0;
}

/* Applies wait while a growing buffer is copied, so a large one grows eightfold. The pages that it does
 * not use cost no memory. */
static void make_room(struct buf *body)
{
    size_t left = body->max - body->len;
    if (body->len >= LARGE_BYTES && body->cap - body->len < body->len / 4)
        buf_reserve(body, 15 * body->len < left ? 7 * body->len : left);
}

/* Does the work of one slice. Returns 0 if the answer is complete, PAUSE, or an error. */
static int advance(struct range *g, struct state *state, struct err *err)
{
    int code = counter_prepare(&g->counter, state, err);
    if (code != 0)
        return code == ERR_AGAIN ? PAUSE : code;
    make_room(&g->read->body);
    g->scanned |= !needs_rows(g);
    if (!g->scanned && is_one_key(g)) {
        code = read_key(g, state, err);
    } else if (!g->scanned) {
        code = scan_slice(g, state, err);
        if (code == PAUSE && !g->scanned) /* only keys are needed from here on */
            code = scan_slice(g, state, err);
    }
    if (code < 0)
        return code;
    g->slice_rows = 0;
    g->slice_began = g->read->body.len;
    return g->scanned ? range_finish(&g->selection) : PAUSE;
}

/* Returns false if the ranges in progress hold too much memory. The one that notices it gives up, which
 * lets the others continue. */
static bool charge(struct range *g, uint64_t bytes)
{
    uint64_t change = bytes - g->charged; /* modulo 2^64 */
    g->charged = bytes;
    if (atomic_fetch_add(&g->all->bytes, change) + change > RANGES_BYTES)
        return false;
    if (budget_allows_message(bytes, 0))
        return true;
    limit_hit(HIT_REQUEST_MEMORY);
    return false;
}

static int evaluate(struct kv_read *r, struct state *state, struct err *err)
{
    struct range *g = r->query;
    int code = r->continued ? 0 : begin(g, r, state, err);
    const struct state_scan keys = span_scan(g->query.span);
    if (code == 0) /* the end of a single key is not above its start */
        code = shard_judge_range(
            r, state, (struct key_range){keys.start, is_one_key(g) ? keys.start : keys.end}, err);
    if (code == 0)
        code = advance(g, state, err);
    if (code == PAUSE &&
        !charge(g, r->body.len + g->selection.kept_bytes + counter_bytes(&g->counter)))
        code = err_set(err, ERR_OVERLOADED, "too many large ranges are being read at once");
    if (code < 0) { /* The other ranges run before this call ends, and need its memory. */
        buf_release(&r->body);
        range_release(&g->selection);
        charge(g, 0);
    }
    if (code == ERR_TOO_LARGE) {
        return err_set(err, code,
                       "the keys and values of the range exceed %zu MiB; read it in pages with a "
                       "limit",
                       range_bytes_max() >> 20);
    }
    if (code == PAUSE)
        r->rest = READ_CONTINUES;
    return code == PAUSE ? 0 : code;
}

/* ---- the call ---- */

static void respond(struct kv_read *r, struct api_response *response)
{
    const struct range *g = r->query;
    response->index = g->present;
    response->range.rows = &r->body;
    response->range.count = counts(g) ? g->counter.count : g->selection.count;
    response->range.more = is_cut(g);
}

static void release(void *range)
{
    struct range *g = range;
    if (g->charged > 0)
        charge(g, 0);
    range_release(&g->selection);
    buf_release(&g->visited);
    counter_release(&g->counter);
    mem_free(g);
}

static struct slice copy_to(uint8_t *space, struct slice bytes)
{
    if (bytes.len > 0)
        memcpy(space, bytes.data, bytes.len);
    return slice_of(space, bytes.len);
}

void range_read(struct server *s, struct api_call *call)
{
    static const struct read_kind kind = {evaluate, respond, .release = release,
                                          .restartable = true};
    struct api_request *q = &call->request;
    const struct span span = span_of(q->range.span.key, q->range.span.end);
    struct range *g = mem_zalloc(sizeof(*g) + span.key.len + span.end.len);
    g->all = s->ranges;
    g->query = q->range;
    g->query.span.key = copy_to(g->bounds, span.key);
    g->query.span.end = copy_to(g->bounds + span.key.len, span.end);
    buf_init(&g->visited, LIMIT_KEY_BYTES);
    q->read.consistency = server_consistency_at(s, q->read.consistency, q->range.at);
    kv_read_submit(s, call, &kind, g);
}
