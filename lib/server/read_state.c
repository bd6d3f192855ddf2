/*
 * The part of a read that runs on the state machine thread. It writes the result into the read,
 * and touches neither the server nor the call.
 */
#include <inttypes.h>

#include "lib/base/budget.h"
#include "lib/base/clock.h"
#include "lib/base/limit_hit.h"
#include "lib/base/mem.h"
#include "lib/base/tuning.h"
#include "lib/kv/gaps.h"
#include "lib/kv/tally.h"
#include "lib/kv/watch/history.h"
#include "lib/net/intake.h"
#include "lib/server/server_internal.h"
#include "lib/server/shard/shard_internal.h"
#include "lib/store/state/kv_store.h"

enum { PAGE_IS_FULL = 1, PAGE_HAS_FOLDER = 2, COUNT_IS_KNOWN = 3 };

int read_get(struct kv_read *r, struct state *state, struct err *err)
{
    const struct slice key = slice_of(r->key, r->key_len);
    struct row row;
    int code =
        r->has_at ? state_get_at(state, key, r->seen, &row, err) : state_get(state, key, &row, err);
    if (code != 0)
        return code;
    r->row = row;
    r->row.key = r->row.value = (struct slice){};
    return r->encoder->item ? r->encoder->item(&row, &r->body)
                            : buf_append(&r->body, row.value.data, row.value.len);
}

/* Moves the start of a range past the last folder of the page. */
static void skip_folder(const struct scan *scan, struct state_scan *range)
{
    if (scan->resume.len > 0)
        range->start = slice_of(scan->resume.data, scan->resume.len);
}

/* Scans the next slice of the range, as of the read's version. Sets r->rest if more slices follow. */
static int scan_slice(struct kv_read *r, struct state *state,
                      int (*emit)(void *, const struct row *), struct err *err)
{
    struct scan *scan = r->query;
    struct state_scan range = scan->range;
    struct buf visited;
    bool more = false;
    buf_init(&visited, LIMIT_KEY_BYTES);
    range.at = r->seen;
    range.limit = tuning_default.read_slice_rows;
    range.bytes_max = API_PAGE_BYTES;
    range.visited = &visited;
    if (r->continued &&
        scan->visited.len > 0) /* a slice may have ended at its first key, with a folder */
        range.after = slice_of(scan->visited.data, scan->visited.len);
    int code = shard_clip_scan(r, state, &range, err);
    skip_folder(scan, &range);
    code = code ? code : state_scan(state, &range, emit, r, &more, err);
    code = code == PAGE_HAS_FOLDER ? 0 : code;
    buf_release(&scan->visited);
    scan->visited = visited;
    if (code == 0 && more)
        r->rest = READ_CONTINUES;
    return code;
}

/* ---- a page ---- */

/* Adds the folder whose first key this is. The scan must then seek past its other keys. */
static int page_folder(struct kv_read *r, struct slice name, bool first)
{
    struct scan *scan = r->query;
    buf_clear(&scan->resume);
    buf_append(&scan->resume, name.data, name.len);
    scan->resume.data[name.len - 1]++; /* the delimiter is ASCII, so it does not overflow */
    int code = r->encoder->page_row(&r->body, &(struct row){.key = name}, true, first);
    return code ? code : PAGE_HAS_FOLDER;
}

static int page_row(void *read, const struct row *row)
{
    struct kv_read *r = read;
    struct scan *scan = r->query;
    bool first = scan->end.rows == 0;
    scan->bytes += row->key.len + row->value.len;
    if (scan->end.rows == scan->range.limit || (!first && scan->bytes > scan->range.bytes_max))
        return PAGE_IS_FULL;
    scan->end.rows++;
    buf_clear(&scan->last);
    buf_append(&scan->last, row->key.data, row->key.len);
    const struct slice name = scan_folder_of(scan, row->key);
    if (name.len > 0)
        return page_folder(r, name, first);
    if (!scan->digest)
        return r->encoder->page_row(&r->body, row, scan->range.keys_only, first);
    scan->end.digest = digest_add(scan->end.digest, kv_row_digest(row));
    return 0;
}

/* Encodes the cursor of the next page, if there is one. A folder may reach across the border of a
 * shard. The next page then begins after it, so that it appears once. */
static int encode_cursor(const struct kv_read *r, bool more, struct buf *out)
{
    const struct scan *scan = r->query;
    const struct slice last = slice_of(scan->last.data, scan->last.len),
                       border = shard_key(&scan->border),
                       resume = slice_of(scan->resume.data, scan->resume.len);
    struct state_scan range = scan->range;
    struct cursor_place place = {.key = last, .time = scan->time};
    range.at = scan->keeps_version ? r->seen : 0;
    range.start = slice_of(scan->bounds.start.data, scan->bounds.start.len);
    if (!more && border.len == 0)
        return 0;
    if (!more) {
        place = (struct cursor_place){border, !range.reverse, scan->time};
        range.at = !scan->keeps_version ? 0 : scan->time ? scan->time : API_AT_NOW;
    }
    if (resume.len > 0 && slice_compare(resume, place.key) > 0) {
        if (range.end.len > 0 && slice_compare(resume, range.end) >= 0)
            return 0;
        place = (struct cursor_place){resume, true, scan->time};
    }
    return scan_cursor_encode_at(&range, scan->restored, &place, out);
}

static int page_end(struct kv_read *r, bool more)
{
    struct api_page_end end = ((const struct scan *)r->query)->end;
    struct buf cursor;
    buf_init(&cursor, LIMIT_CURSOR_BYTES);
    int code = encode_cursor(r, more, &cursor);
    end.next = cursor.len > 0 ? (const char *)cursor.data : nullptr;
    code = code ? code : r->encoder->page_end(&end, &r->body);
    buf_release(&cursor);
    return code;
}

/* Reads a page in one step, which needs no history, unless it passes many deleted keys. It then sets r->rest, and further
 * slices read the same version. */
static int scan_present(struct kv_read *r, struct state *state, struct err *err)
{
    struct scan *scan = r->query;
    struct state_scan range = scan->range;
    bool more = false;
    int code = shard_clip_scan(r, state, &range, err);
    if (code != 0)
        return code;
    buf_release(&scan->visited);
    buf_init(&scan->visited, LIMIT_KEY_BYTES);
    range.visited = &scan->visited;
    range.limit += tuning_default.read_slice_rows; /* page_row keeps the limits of the page */
    range.bytes_max = UINT64_MAX;
    while ((code = state_scan(state, &range, page_row, r, &more, err)) == PAGE_HAS_FOLDER)
        skip_folder(scan, &range);
    if (code == 0 && more)
        r->rest = READ_CONTINUES;
    return code;
}

int read_page(struct kv_read *r, struct state *state, struct err *err)
{
    struct scan *scan = r->query;
    bool more = false;
    int code = 0;
    if (!r->continued) {
        scan->end = (struct api_page_end){.index = r->seen};
        scan->bytes = scan->slices = 0;
        buf_clear(&scan->resume);
        buf_clear(&scan->last);
        code = r->encoder->page_begin ? r->encoder->page_begin(&r->body) : 0;
    }
    /* A later page needs no history while nothing has been written since the first one. */
    const bool unchanged = r->by_cursor && r->seen == state_version(state);
    if (code == 0)
        code = r->continued || (r->has_at && !unchanged) ? scan_slice(r, state, page_row, err)
                                                         : scan_present(r, state, err);
    /* Slices differ between members, whose pages of digests must not. */
    if (code == 0 && r->rest == READ_CONTINUES && r->has_at && !scan->digest &&
        ++scan->slices == tuning_default.page_slices) {
        if (scan->visited.len > 0) {
            buf_clear(&scan->last);
            buf_append(&scan->last, scan->visited.data, scan->visited.len);
        }
        r->rest = READ_DONE;
        more = true;
    }
    if (code < 0 || r->rest == READ_CONTINUES)
        return code;
    return page_end(r, more || code == PAGE_IS_FULL);
}

/* ---- a count ---- */

struct count {
    struct tallies *tallies;
    struct scan_bounds bounds;
    struct counter counter;
};

struct count *count_new(struct tallies *tallies)
{
    struct count *count = mem_zalloc(sizeof(*count));
    count->tallies = tallies;
    return count;
}

void count_free(struct count *count)
{
    if (count)
        counter_release(&count->counter);
    mem_free(count);
}

static int count_row(void *read, const struct row *row)
{
    struct scan *scan = ((struct kv_read *)read)->query;
    struct counter *counter = &scan->count->counter;
    counter_reach(counter, row->key);
    if (counter->known)
        return COUNT_IS_KNOWN;
    counter_pass(counter, row->key);
    return 0;
}

/* Counts the keys of a range. The borders of a shard cut the range, so a shard visits every key. It
 * neither uses nor leaves a tally. */
int read_count(struct kv_read *r, struct state *state, struct err *err)
{
    struct scan *scan = r->query;
    struct count *count = scan->count;
    struct counter *counter = &count->counter;
    if (!r->continued) {
        buf_clear(&scan->visited);
        scan_bounds_set(&count->bounds, &scan->range);
        counter_release(counter);
    }
    if (state_header(state)->shard_revision > 0) {
        const uint64_t passed = counter->count;
        counter_release(counter);
        counter->count = passed;
    } else if (!r->continued) {
        counter_begin(counter, count->tallies, state, count->bounds.range.low,
                      count->bounds.range.high, r->seen, !scan->range.reverse);
    }
    int code = counter_prepare(counter, state, err);
    if (code == ERR_AGAIN) {
        r->rest = READ_CONTINUES;
        return 0;
    }
    if (code == 0 && !counter->known)
        code = scan_slice(r, state, count_row, err);
    if (code == 0 && r->rest == READ_DONE)
        counter_end(counter);
    scan->end.rows = counter->count;
    return code == COUNT_IS_KNOWN ? 0 : code;
}

/* ---- all reads ---- */

/* The state has passed the versions of a gap, but lacks their writes. */
static int refuse_lost(const struct kv_read *r, struct state *state, struct err *err)
{
    struct buf list;
    int code = state_gaps(state, &list, err);
    struct slice rest = slice_of(list.data, list.len);
    for (struct gap gap; code == 0 && gaps_next(&rest, &gap);) {
        if (r->min_version > gap.after && r->min_version < gap.before &&
            (!r->kind->touches || r->kind->touches(r, &gap)))
            code = err_set(err, ERR_WRONG_CLUSTER,
                           "min_index=%" PRIu64
                           ": the keys were restored from a backup, or taken over by a standby or "
                           "another shard, and lack the writes after index %" PRIu64
                           " and before %" PRIu64,
                           r->min_version, gap.after, gap.before);
    }
    buf_release(&list);
    return code;
}

/* Drops a result for which memory is lacking, and then fails. Results queue up while the event loop
 * is busy, so one that does not fit must not wait for its refusal there. The kinds that any role
 * serves are those of other clusters and of the node itself. */
static int keep_result(struct kv_read *r, struct err *err)
{
    if (r->rest != READ_DONE || r->kind->any_role || budget_allows_message(r->body.len, 0))
        return 0;
    buf_release(&r->body);
    limit_hit(HIT_REQUEST_MEMORY);
    return err_set(err, ERR_OVERLOADED, "%s", intake_no_memory);
}

/* Only the owner of the keys may say that a time is too old, so a scan's range is judged at the present first. */
static int go_to_time(struct kv_read *r, struct state *state, struct err *err)
{
    if (!r->kind->keyed) {
        struct state_scan range = ((const struct scan *)r->query)->range;
        int code = shard_clip_scan(r, state, &range, err);
        if (code != 0)
            return code;
    }
    if (state_header(state)->timeline_last_ms > clock_wall_ms() + READ_SKEW_MS)
        return err_set(err, ERR_COMPACTED,
                       "the last write has a timestamp in the future, so the history has no times; "
                       "give a version");
    return state_version_at_time(state, history_point_ms(r->at), &r->seen, err);
}

static int evaluate(struct kv_read *r, struct state *state, struct err *err)
{
    const struct state_header *header = state_header(state);
    if (!r->continued) {
        buf_clear(&r->body);
        r->seen = r->has_at && history_point_is_version(r->at) ? r->at : state_version(state);
    }
    r->held = header->frozen_version > 0;
    int code = mirror_judge_read(r, state, err);
    if (code != 0)
        return code;
    if (r->seen > state_version(state)) {
        r->rest = READ_WAITS;
        return 0;
    }
    r->oldest = header->floor;
    code = shard_judge_read(r, state, err);
    if (code == 0 && !r->continued && r->has_at && history_point_is_time(r->at)) {
        code = go_to_time(r, state, err);
        if (code != 0)
            return code;
        code = shard_judge_read(r, state, err);
    }
    /* A promotion may have been applied since the event loop handed this read over. */
    if (code == 0 && !r->continued && gaps_may_hold(header, r->origin, r->min_version))
        code = refuse_lost(r, state, err);
    if (code == 0)
        code = r->seen < header->floor ? ERR_COMPACTED : r->kind->evaluate(r, state, err);
    if (code != ERR_COMPACTED)
        return code != 0 ? code : keep_result(r, err);
    return err_set(err, code,
                   "version %" PRIu64 " is older than the history, which begins at %" PRIu64 "%s",
                   r->seen, r->oldest, r->by_cursor ? "; " READ_GO_ON : "");
}

/* Few reads fail, so the message is allocated only when needed. */
void read_evaluate(struct replica_request *request, struct state *state)
{
    struct kv_read *r = (struct kv_read *)request;
    struct err err;
    err.text[0] = '\0';
    err.cause = err.errnum = 0;
    err.page = 0;
    r->index = state_applied(state);
    r->rest = READ_DONE;
    r->code = evaluate(r, state, &err);
    /* The history has been trimmed between two slices. A read of the present can choose a later version. */
    if (r->code == ERR_COMPACTED && r->continued) {
        __atomic_store_n(&r->continued, false, __ATOMIC_RELAXED); /* the watchdog reads it */
        r->code = evaluate(r, state, &err);
    }
    err.code = r->code;
    if (r->code == ERR_CORRUPT)
        r->code = member_read_damaged(r->request.server->member, &err);
    mem_free(r->err);
    bool missing_key = r->code == ERR_NOT_FOUND && r->key_len > 0;
    r->err = r->code != 0 && !missing_key ? mem_dup(&err, sizeof(err)) : nullptr;
}
