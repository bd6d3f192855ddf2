/* Scans and lookups, which fetch their pages as they are read, or ahead of a slow caller. */
#include <stdio.h>
#include <string.h>
#include <sys/queue.h>

#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/client/pages.h"
#include "lib/json/client_items.h"
#include "lib/public/public_internal.h"

enum { PAGE_SIZE_DEFAULT = 1000 };

/* Once a caller has spent SLOW_PAGE_US on one page, the iterator fetches the following pages, up to
 * AHEAD_BYTES_MAX. The history could otherwise lose the moment of the first page before a slow
 * caller reaches the last. */
constexpr uint64_t SLOW_PAGE_US = 500 * 1000;
constexpr size_t AHEAD_BYTES_MAX = 64 << 20;
/* The size of an item, with the least that its buffers take. */
constexpr size_t ITEM_BYTES = sizeof(struct api_item) + 128;

#define ITER_OPTIONS                                                                               \
    (OPTION(LIMIT) | OPTION(PAGE_SIZE) | OPTION(REVERSE) | OPTION(KEYS_ONLY) | OPTION(SNAPSHOT))

struct fetched {
    STAILQ_ENTRY(fetched) link;
    struct api_page page;
    size_t bytes;
};

struct raftkv_iter {
    raftkv *kv;
    char index[INDEX_NAME_BYTES + 1]; /* "" for a scan */
    uint32_t page_size;
    uint64_t left; /* the items that the limit still allows to fetch */
    struct client_pages pages;
    STAILQ_HEAD(, fetched) queue; /* its first page is being read */
    size_t bytes;                 /* of the queue */
    uint64_t slow_us;             /* the time from which the caller counts as slow */
    size_t at;                    /* the next item of the first page */
    raftkv_item item;             /* it borrows the bytes of that page */
};

static bool can_fetch(const raftkv_iter *iter)
{
    return iter->left > 0 && !iter->pages.done;
}

static int fetch(raftkv_iter *iter)
{
    raftkv *kv = iter->kv;
    struct client_pages pages = iter->pages;
    struct api_page page;
    /* The iterator changes only after the last allocation, so that another call can continue if one fails. */
    pages.cursor = pages.cursor ? mem_strdup(pages.cursor) : nullptr;
    pages.scan.limit = iter->left < iter->page_size ? (uint32_t)iter->left : iter->page_size;
    int code = handle_connect(kv);
    code = code ? code : client_pages_next(kv->client, &pages, &kv->reply, &page, &kv->err);
    if (code != 0) {
        const struct err cause = kv->err;
        client_pages_release(&pages);
        return !pages.lost
                   ? code
                   : err_reword(&kv->err, code, &cause,
                                "%s; start again%s, or set RAFTKV_OPT_SNAPSHOT to 0 to accept "
                                "items from different moments",
                                cause.text,
                                pages.scan.index
                                    ? ""
                                    : ", scan the rest with RAFTKV_OPT_START or RAFTKV_OPT_END");
    }
    struct fetched *f = mem_alloc(sizeof(*f));
    *f = (struct fetched){.page = page,
                          .bytes = sizeof(*f) + kv->reply.body.len + page.count * ITEM_BYTES};
    client_pages_release(&iter->pages);
    iter->pages = pages;
    iter->left -= page.count < iter->left ? page.count : iter->left;
    iter->bytes += f->bytes;
    STAILQ_INSERT_TAIL(&iter->queue, f, link);
    return 0;
}

static void drop_page(raftkv_iter *iter)
{
    struct fetched *f = STAILQ_FIRST(&iter->queue);
    STAILQ_REMOVE_HEAD(&iter->queue, link);
    iter->bytes -= f->bytes;
    iter->at = 0;
    iter->slow_us = clock_now_us() + SLOW_PAGE_US;
    api_page_release(&f->page);
    mem_free(f);
}

static int begin(raftkv *kv, const struct client_scan *scan, const raftkv_options *o,
                 raftkv_iter **out)
{
    uint64_t limit = options_number(o, RAFTKV_OPT_LIMIT),
             size = options_number(o, RAFTKV_OPT_PAGE_SIZE);
    int code = check_given("iterator", out, &kv->err);
    if (code != 0)
        return code;
    raftkv_iter *iter = mem_alloc(sizeof(*iter));
    *iter = (raftkv_iter){.kv = kv,
                          .page_size = size > 0 ? (uint32_t)size : PAGE_SIZE_DEFAULT,
                          .left = limit > 0 ? limit : UINT64_MAX,
                          .pages.scan = *scan,
                          .queue = STAILQ_HEAD_INITIALIZER(iter->queue)};
    snprintf(iter->index, sizeof(iter->index), "%s", scan->index ? scan->index : "");
    iter->pages.scan.index = scan->index ? iter->index : nullptr;
    iter->pages.scan.reverse = options_have(o, RAFTKV_OPT_REVERSE);
    iter->pages.scan.keys_only = options_have(o, RAFTKV_OPT_KEYS_ONLY);
    iter->pages.scan.no_snapshot = scan->at == 0 && options_turn_off(o, RAFTKV_OPT_SNAPSHOT);
    code = fetch(iter);
    iter->slow_us = clock_now_us() + SLOW_PAGE_US;
    if (code == 0)
        OUTPUT(out, iter);
    else
        raftkv_iter_free(iter);
    return code;
}

static int scan(raftkv *kv, const void *prefix, size_t len, const raftkv_options *o,
                raftkv_iter **iter)
{
    struct client_scan wanted = {.prefix = given_bytes(prefix, len),
                                 .start = options_bytes(o, RAFTKV_OPT_START),
                                 .end = options_bytes(o, RAFTKV_OPT_END),
                                 .at = options_number(o, RAFTKV_OPT_AT)};
    uint32_t allowed = ITER_OPTIONS | OPTION(START) | OPTION(END) | OPTION(AT);
    int code = check_bytes("prefix", prefix, len, LIMIT_KEY_BYTES, &kv->err);
    code = code ? code : options_check(o, allowed, &kv->err);
    return code ? code : begin(kv, &wanted, o, iter);
}

int raftkv_scan(raftkv *kv, const void *prefix, size_t prefix_len, const raftkv_options *options,
                raftkv_iter **iter)
{
    OUTPUT(iter, nullptr);
    RETURN_CALL(kv, scan(kv, prefix, prefix_len, options, iter));
}

static int lookup(raftkv *kv, const char *index, const raftkv_options *o, raftkv_iter **iter)
{
    struct client_scan wanted = {.index = index,
                                 .bounds = {[INDEX_EQ] = options_bytes(o, RAFTKV_OPT_EQ),
                                            [INDEX_GT] = options_bytes(o, RAFTKV_OPT_GT),
                                            [INDEX_GTE] = options_bytes(o, RAFTKV_OPT_GTE),
                                            [INDEX_LT] = options_bytes(o, RAFTKV_OPT_LT),
                                            [INDEX_LTE] = options_bytes(o, RAFTKV_OPT_LTE)}};
    uint32_t allowed =
        ITER_OPTIONS | OPTION(EQ) | OPTION(GT) | OPTION(GTE) | OPTION(LT) | OPTION(LTE);
    if (!index || !index[0] || strlen(index) > INDEX_NAME_BYTES)
        return err_set(&kv->err, RAFTKV_INVALID, "the name of an index has 1 to %d bytes",
                       INDEX_NAME_BYTES);
    int code = options_check(o, allowed, &kv->err);
    return code ? code : begin(kv, &wanted, o, iter);
}

int raftkv_lookup(raftkv *kv, const char *index, const raftkv_options *options, raftkv_iter **iter)
{
    OUTPUT(iter, nullptr);
    RETURN_CALL(kv, lookup(kv, index, options, iter));
}

static int next_page(raftkv_iter *iter)
{
    RETURN_CALL(iter->kv, fetch(iter));
}

/* Fetches further pages if the caller is slow. A failure is not reported here, because the caller
 * meets it again if it persists until the page is needed. */
static int read_ahead(raftkv_iter *iter)
{
    int status = RAFTKV_OK;
    if (iter->pages.scan.no_snapshot || !can_fetch(iter) || clock_now_us() < iter->slow_us)
        return status;
    iter->slow_us = UINT64_MAX;
    while (status == RAFTKV_OK && can_fetch(iter) && iter->bytes < AHEAD_BYTES_MAX)
        status = next_page(iter);
    return status == RAFTKV_INTERRUPTED ? status : RAFTKV_OK;
}

int raftkv_iter_next(raftkv_iter *iter, const raftkv_item **item)
{
    OUTPUT(item, nullptr);
    if (!iter)
        return RAFTKV_INVALID;
    int status = read_ahead(iter);
    /* A page may be empty although more follow. */
    while (status == RAFTKV_OK && iter->at == STAILQ_FIRST(&iter->queue)->page.count) {
        if (STAILQ_NEXT(STAILQ_FIRST(&iter->queue), link))
            drop_page(iter);
        else
            status = can_fetch(iter) ? next_page(iter) : RAFTKV_END;
    }
    if (status != RAFTKV_OK)
        return status;
    iter->item.row = reply_item_of(&STAILQ_FIRST(&iter->queue)->page.items[iter->at++]);
    OUTPUT(item, &iter->item);
    return RAFTKV_OK;
}

uint64_t raftkv_iter_version(const raftkv_iter *iter)
{
    return iter ? STAILQ_FIRST(&iter->queue)->page.index : 0;
}

void raftkv_iter_free(raftkv_iter *iter)
{
    if (!iter)
        return;
    while (!STAILQ_EMPTY(&iter->queue))
        drop_page(iter);
    client_pages_release(&iter->pages);
    mem_free(iter);
}
