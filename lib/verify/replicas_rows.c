/*
 * Compares the rows of two nodes in key order.
 *
 * A node can return the digest of a range of keys (GET /kv?digest), so equal ranges are never
 * transferred. If the digests differ, the range is halved, from the same starting key, until it
 * is small enough to read. If they are equal, the next range is twice as long. This binary
 * search finds the first differing keys without reading the rows before them.
 *
 * Equal digests imply equal rows, whichever index each node was at, because a row includes the
 * index that wrote it. Different digests may result merely from different indexes, which the
 * rows themselves reveal (replicas_judge.c).
 */
#include <inttypes.h>
#include <stdio.h>

#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/net/http/http_server.h"
#include "lib/verify/replicas_internal.h"

enum {
    READ_ROWS = 64, /* a range of at most this many rows is read directly */
    TOLD_MAX = 10,  /* the comparison stops after this many differing keys */
    ASKED_MAX = 6,  /* rereads of one key, after which it counts as changing too fast */
    TARGET_BYTES = 1 << 16,
    REFUSED_US = 3000000, /* how long to retry a node that refuses to be read */
};

struct walk {
    struct replicas *r;
    const struct queried_node *a, *b;
    char *behind;  /* the cursor at which both nodes continue; NULL at the first key */
    uint64_t size; /* number of keys in the next range */
    bool done;
    uint64_t keys;
    uint64_t moving; /* keys that had changed at every read */
    int differing;
};

/* ---- reading ---- */

static int unreadable(struct replicas *r, const struct queried_node *node, const struct err *err)
{
    replicas_tell(r, FINDING_UNKNOWN, "the rows of %s cannot be read: %s", node->node.name,
                  err->text);
    return err->code;
}

static void target_begin(struct buf *out, uint64_t limit, kv_version min_index)
{
    buf_init(out, TARGET_BYTES);
    ASSERT(buf_printf(
               out, "/kv?consistency=stale&fenced&timeout=2s&limit=%" PRIu64 "&min_index=%" PRIu64,
               limit, min_index) == 0);
}

/* Sends a GET for `target` with retries, and releases `target`. */
static int ask(struct replicas *r, const struct queried_node *node, struct buf *target,
               struct slice *body)
{
    struct err err = {};
    uint64_t until_us = clock_now_us() + REFUSED_US;
    int code = replicas_get(r, node, (const char *)target->data, &err);
    while (code && clock_now_us() < until_us && replicas_time_left(r)) {
        replicas_pause();
        code = replicas_get(r, node, (const char *)target->data, &err);
    }
    buf_release(target);
    *body = slice_of(r->reply.body.data, r->reply.body.len);
    return code ? unreadable(r, node, &err) : 0;
}

static void target_go_on(const struct walk *w, struct buf *target)
{
    if (w->behind)
        ASSERT(buf_printf(target, "&cursor=%s", w->behind) == 0);
}

/* Reads the digest of the next `w->size` keys. */
static int read_sum(struct walk *w, const struct queried_node *node, kv_version min_index,
                    struct api_page_sum *sum)
{
    struct buf target;
    struct slice body;
    struct err err = {};
    target_begin(&target, w->size, min_index);
    ASSERT(buf_append_str(&target, "&digest") == 0);
    target_go_on(w, &target);
    int code = ask(w->r, node, &target, &body);
    if (code == 0 && api_page_sum_decode(body, sum, &err) != 0)
        code = unreadable(w->r, node, &err);
    return code;
}

static int read_page(struct walk *w, const struct queried_node *node, struct buf *target,
                     struct api_page *page)
{
    struct slice body;
    struct err err = {};
    int code = ask(w->r, node, target, &body);
    if (code == 0 && api_page_decode(body, page, &err) != 0)
        code = unreadable(w->r, node, &err);
    return code;
}

static int read_rows(struct walk *w, const struct queried_node *node, kv_version min_index,
                     struct api_page *page)
{
    struct buf target;
    target_begin(&target, READ_ROWS, min_index);
    target_go_on(w, &target);
    return read_page(w, node, &target, page);
}

/* Reads one key by a prefix scan, in which that key comes first if it exists. */
static int read_key(struct walk *w, const struct queried_node *node, struct slice key,
                    kv_version min_index, struct api_page *page)
{
    struct buf target;
    target_begin(&target, 1, min_index);
    ASSERT(buf_append_str(&target, "&prefix=") == 0 && target_encode(key, true, &target) == 0);
    return read_page(w, node, &target, page);
}

/* ---- one key ---- */

static struct slice key_of(const struct api_item *item)
{
    return slice_of(item->key.data, item->key.len);
}

static struct replicas_view view_of(const struct api_page *page, const struct api_item *item)
{
    struct replicas_view v = {.index = page->index};
    if (item) {
        v.there = true;
        v.row = (struct row){.value = slice_of(item->value.data, item->value.len),
                             .version = item->version,
                             .timestamp_ms = item->timestamp_ms,
                             .created = item->created,
                             .writes = item->writes,
                             .lease = item->lease};
    }
    return v;
}

static void describe(const struct replicas_view *v, const struct queried_node *x, struct buf *out)
{
    if (v->there)
        (void)buf_printf(out, "%s has version %" PRIu64 " (%zu bytes) as of version %" PRIu64,
                         x->node.name, v->row.version, v->row.value.len, v->index);
    else
        (void)buf_printf(out, "%s does not have it as of version %" PRIu64, x->node.name, v->index);
}

static void differs(struct walk *w, struct slice key, const struct replicas_view *a,
                    const struct replicas_view *b)
{
    struct buf text;
    if (++w->differing > TOLD_MAX)
        return;
    buf_init(&text, 1024);
    (void)buf_append_str(&text, "key ");
    inspect_show_key(key, &text);
    (void)buf_append_str(&text, ": ");
    describe(a, w->a, &text);
    (void)buf_append_str(&text, ", ");
    describe(b, w->b, &text);
    const char *part = a->there && b->there && a->row.version == b->row.version
                           ? replicas_difference(&a->row, &b->row)
                           : nullptr;
    if (part)
        (void)buf_printf(&text, ": %s differ", part);
    replicas_tell(w->r, FINDING_WRONG, "%s", (const char *)text.data);
    buf_release(&text);
}

/* Rereads the key from one node or the other until the two responses are comparable. */
static int key_compare(struct walk *w, struct slice key, struct replicas_view a,
                       struct replicas_view b)
{
    struct api_page again_a = {}, again_b = {};
    kv_version min_index;
    int code = 0;
    enum replicas_verdict v = replicas_judge(&a, &b, &min_index);
    for (unsigned asked = 0; code == 0 && v >= REPLICAS_ASK_A && asked < ASKED_MAX; asked++) {
        bool first = v == REPLICAS_ASK_A;
        struct api_page *page = first ? &again_a : &again_b;
        api_page_release(page);
        code = read_key(w, first ? w->a : w->b, key, min_index, page);
        if (code)
            break;
        bool there = page->count > 0 && slice_compare(key_of(&page->items[0]), key) == 0;
        *(first ? &a : &b) = view_of(page, there ? &page->items[0] : nullptr);
        v = replicas_judge(&a, &b, &min_index);
    }
    if (code == 0 && v == REPLICAS_DIFFER)
        differs(w, key, &a, &b);
    w->moving += code == 0 && v >= REPLICAS_ASK_A;
    api_page_release(&again_a);
    api_page_release(&again_b);
    return code;
}

/* ---- ranges ---- */

/* Takes over the cursor `*next`, at which both nodes continue. A NULL cursor ends the
 * comparison. */
static void go_on(struct walk *w, char **next)
{
    mem_free(w->behind);
    w->behind = *next;
    *next = nullptr;
    w->done = !w->behind;
}

static int sums_compare(struct walk *w)
{
    struct api_page_sum a = {}, b = {};
    int code = read_sum(w, w->a, 1, &a);
    if (code == 0)
        code = read_sum(w, w->b, a.index, &b);
    if (code == 0 && a.keys == b.keys && digest_equal(a.digest, b.digest)) {
        w->keys += a.keys;
        w->size = w->size * 2 < LIMIT_PAGE_ITEMS ? w->size * 2 : LIMIT_PAGE_ITEMS;
        go_on(w, a.next ? &a.next : &b.next);
    } else if (code == 0) {
        /* Halve the number of keys returned, not the number requested, because long values
         * shorten a page. */
        w->size = (a.keys > b.keys ? a.keys : b.keys) / 2;
    }
    api_page_sum_release(&a);
    api_page_sum_release(&b);
    return code;
}

/* Finds the last key that a page covers. Returns false if the page extends to the end of the key
 * space. */
static bool page_end(const struct api_page *p, struct slice *end)
{
    if (!p->next || p->count == 0)
        return false;
    *end = key_of(&p->items[p->count - 1]);
    return true;
}

/* Returns the page that ends first, or NULL if both extend to the end of the key space. */
static struct api_page *first_to_end(struct api_page *a, struct api_page *b)
{
    struct slice end_a, end_b;
    bool a_ends = page_end(a, &end_a), b_ends = page_end(b, &end_b);
    if (a_ends && b_ends)
        return slice_compare(end_a, end_b) <= 0 ? a : b;
    return a_ends ? a : b_ends ? b : nullptr;
}

/* Returns the row at `i` if both pages cover its key, and NULL otherwise. */
static const struct api_item *item_at(const struct api_page *p, size_t i,
                                      const struct api_page *ends)
{
    struct slice end;
    if (i == p->count ||
        (ends && page_end(ends, &end) && slice_compare(key_of(&p->items[i]), end) > 0))
        return nullptr;
    return &p->items[i];
}

static int pages_compare(struct walk *w, const struct api_page *page_a,
                         const struct api_page *page_b, const struct api_page *ends)
{
    size_t i = 0, j = 0;
    int code = 0;
    while (code == 0 && w->differing < TOLD_MAX) {
        const struct api_item *a = item_at(page_a, i, ends), *b = item_at(page_b, j, ends);
        if (!a && !b)
            break;
        int order = !a ? 1 : !b ? -1 : slice_compare(key_of(a), key_of(b));
        code = key_compare(w, key_of(order <= 0 ? a : b), view_of(page_a, order <= 0 ? a : nullptr),
                           view_of(page_b, order >= 0 ? b : nullptr));
        w->keys++;
        i += order <= 0;
        j += order >= 0;
    }
    return code;
}

static int rows_compare(struct walk *w)
{
    struct api_page a = {}, b = {};
    int code = read_rows(w, w->a, 1, &a);
    if (code == 0)
        code = read_rows(w, w->b, a.index, &b);
    if (code == 0) {
        struct api_page *ends = first_to_end(&a, &b);
        char *none = nullptr;
        code = pages_compare(w, &a, &b, ends);
        go_on(w, ends ? &ends->next : &none);
        w->size = 2 * READ_ROWS;
    }
    api_page_release(&a);
    api_page_release(&b);
    return code;
}

int replicas_rows(struct replicas *r, const struct queried_node *a, const struct queried_node *b)
{
    struct walk w = {.r = r, .a = a, .b = b, .size = LIMIT_PAGE_ITEMS};
    int code = 0;
    while (code == 0 && !w.done && w.differing < TOLD_MAX) {
        code = w.size > READ_ROWS ? sums_compare(&w) : rows_compare(&w);
        if (code == 0 && !w.done && !replicas_time_left(r)) {
            replicas_tell(r, FINDING_UNKNOWN,
                          "timed out after comparing %" PRIu64 " keys of %s and %s", w.keys,
                          a->node.name, b->node.name);
            code = ERR_TIMEOUT;
        }
    }
    mem_free(w.behind);
    if (code == 0)
        replicas_tell(r, FINDING_FACT,
                      "%s and %s: %" PRIu64 " keys compared, %d differ%s, %" PRIu64
                      " changed too often to be compared",
                      a->node.name, b->node.name, w.keys, w.differing,
                      w.differing == TOLD_MAX ? " (the comparison stopped there)" : "", w.moving);
    return code ? code : w.differing;
}
