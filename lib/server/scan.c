/* Checks the arguments of a scan, and combines them with its cursor. */
#include <inttypes.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/kv/range.h"
#include "lib/server/server_internal.h"

enum { SCAN_DEFAULT_ROWS = 1000 };

static struct slice bytes_of(const struct buf *b)
{
    return slice_of(b->data, b->len);
}

static int check_bound(const char *name, struct slice bound, struct err *err)
{
    if (bound.len <= LIMIT_KEY_BYTES)
        return 0;
    return err_set(err, ERR_BAD_REQUEST, "%s: a key may have at most %d bytes", name,
                   LIMIT_KEY_BYTES);
}

static int check_number(const char *name, uint64_t value, uint64_t max, struct err *err)
{
    if (value <= max)
        return 0;
    return err_set(err, ERR_BAD_REQUEST, "%s=%" PRIu64 ": must be at most %" PRIu64, name, value,
                   max);
}

static void copy_bound(struct buf *out, struct slice bound)
{
    buf_init(out, LIMIT_KEY_BYTES);
    buf_append(out, bound.data, bound.len);
}

static bool bound_differs(struct slice given, const struct buf *cursor)
{
    return given.data && slice_compare(given, bytes_of(cursor)) != 0;
}

static bool choice_differs(enum api_choice given, bool cursor)
{
    return given != API_UNSET && (given == API_YES) != cursor;
}

static int disagree(struct err *err)
{
    return err_set(err, ERR_BAD_REQUEST,
                   "a parameter differs from the scan that the cursor continues; repeat the "
                   "original parameters, or leave them out");
}

int scan_check_choices(const struct api_scan *q, bool reverse, bool keys_only, struct err *err)
{
    bool differ = choice_differs(q->reverse, reverse) || choice_differs(q->keys_only, keys_only);
    return differ ? disagree(err) : 0;
}

/* A cursor holds the bounds and the direction. Arguments that are given with it must agree with
 * them. */
static int take_bounds(const struct api_scan *q, raft_index restored, struct scan_cursor *c,
                       struct err *err)
{
    if (!q->cursor.data) {
        copy_bound(&c->prefix, q->prefix);
        copy_bound(&c->start, q->start);
        copy_bound(&c->end, q->end);
        c->reverse = q->reverse == API_YES;
        c->keys_only = q->keys_only == API_YES;
        return 0;
    }
    int code = scan_cursor_decode(q->cursor, restored, c, err);
    if (code == 0 && (bound_differs(q->prefix, &c->prefix) || bound_differs(q->start, &c->start) ||
                      bound_differs(q->end, &c->end)))
        return disagree(err);
    return code ? code : scan_check_choices(q, c->reverse, c->keys_only, err);
}

static int take_version(struct api_request *q, const struct scan_cursor *c, struct err *err)
{
    if (!q->scan.cursor.data)
        return 0;
    /* A duration means a later time with each page, so any time repeats the cursor's. */
    bool repeats = q->read.at == API_AT_NOW || q->read.at == c->at ||
                   (history_point_is_time(q->read.at) && c->time > 0);
    if (q->read.has_at && (c->at == 0 || !repeats)) {
        return err_set(err, ERR_BAD_REQUEST,
                       "'at' differs from the scan that the cursor continues; repeat the original "
                       "parameter, or leave it out");
    }
    q->read.at = q->read.no_snapshot ? 0 : c->at;
    q->read.has_at = q->read.at != 0;
    return 0;
}

static int check_count(const struct api_scan *q, struct err *err)
{
    const char *name = q->cursor.data      ? "cursor"
                       : q->limit          ? "limit"
                       : q->max_bytes      ? "max_bytes"
                       : q->digest         ? "digest"
                       : q->delimiter.data ? "delimiter"
                                           : nullptr;
    if (!name)
        return 0;
    return err_set(err, ERR_BAD_REQUEST,
                   "count cannot be combined with %s, because it covers the whole range", name);
}

static int check_delimiter(const struct api_scan *q, bool reverse, struct err *err)
{
    if (!q->delimiter.data)
        return 0;
    if (q->delimiter.len != 1 || q->delimiter.data[0] == 0 || q->delimiter.data[0] > 0x7f)
        return err_set(err, ERR_BAD_REQUEST, "delimiter: must be one ASCII character, such as /");
    if (reverse || q->digest)
        return err_set(err, ERR_BAD_REQUEST, "delimiter cannot be combined with %s",
                       reverse ? "reverse" : "digest");
    return 0;
}

struct slice scan_folder_of(const struct scan *scan, struct slice key)
{
    return key_folder(key, scan->range.prefix.len, scan->delimiter);
}

int scan_limits(const struct api_request *q, struct state_scan *page, struct err *err)
{
    const struct api_scan *arguments = &q->scan;
    int code = check_number("limit", arguments->limit, LIMIT_PAGE_ITEMS, err);
    code = code ? code : check_number("max_bytes", arguments->max_bytes, API_PAGE_BYTES, err);
    page->limit = arguments->limit ? (uint32_t)arguments->limit : SCAN_DEFAULT_ROWS;
    page->bytes_max = arguments->max_bytes ? arguments->max_bytes : API_PAGE_BYTES;
    if (code == 0 && q->read.no_snapshot && q->read.has_at)
        return err_set(err, ERR_BAD_REQUEST, "'at' cannot be combined with snapshot=false");
    return code == 0 && q->op == API_COUNT ? check_count(arguments, err) : code;
}

int scan_new(struct api_request *q, raft_index restored, struct scan **out, struct err *err)
{
    const struct api_scan *arguments = &q->scan;
    struct scan *scan = mem_zalloc(sizeof(*scan));
    const struct scan_cursor *c = &scan->bounds;
    struct state_scan page = {};
    int code = check_bound("prefix", arguments->prefix, err);
    code = code ? code : check_bound("start", arguments->start, err);
    code = code ? code : check_bound("end", arguments->end, err);
    code = code ? code : scan_limits(q, &page, err);
    code = code ? code : take_bounds(arguments, restored, &scan->bounds, err);
    code = code ? code : take_version(q, c, err);
    code = code ? code : check_delimiter(arguments, c->reverse, err);
    if (code == 0 && arguments->digest && c->keys_only)
        code = err_set(
            err, ERR_BAD_REQUEST,
            "digest cannot be combined with keys_only, because a digest covers whole items");
    if (code != 0) {
        scan_free(scan);
        return code;
    }
    buf_init(&scan->last, LIMIT_KEY_BYTES);
    buf_init(&scan->resume, LIMIT_KEY_BYTES);
    scan->restored = restored;
    scan->digest = arguments->digest;
    scan->delimiter = arguments->delimiter.len > 0 ? arguments->delimiter.data[0] : 0;
    scan->time = !q->read.has_at                     ? 0
                 : arguments->cursor.data            ? c->time
                 : history_point_is_time(q->read.at) ? q->read.at
                                                     : 0;
    /* A scan that compares members continues on several of them, each at its own present. */
    scan->keeps_version = q->read.has_at || (!arguments->cursor.data && !q->read.no_snapshot &&
                                             !arguments->allow_diverged);
    scan->is_past = api_reads_version(&q->read) && !arguments->cursor.data;
    scan->may_end_early = !scan->is_past && (q->op == API_SCAN || q->segment.given);
    scan->range = (struct state_scan){
        .prefix = bytes_of(&c->prefix),
        .start = bytes_of(c->inclusive ? &c->after : &c->start),
        .end = bytes_of(&c->end),
        .after = c->inclusive ? slice_of(nullptr, 0) : bytes_of(&c->after),
        .reverse = c->reverse,
        .keys_only = c->keys_only || q->op == API_COUNT,
        .limit = page.limit,
        .bytes_max = page.bytes_max,
    };
    *out = scan;
    return 0;
}

void scan_free(void *argument)
{
    struct scan *scan = argument;
    scan_cursor_release(&scan->bounds);
    buf_release(&scan->last);
    buf_release(&scan->resume);
    buf_release(&scan->visited);
    count_free(scan->count);
    mem_free(scan);
}
