/* Scans and lookups, which fetch their pages as they are read. */
#include <stdio.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/public/public_internal.h"

enum { PAGE_SIZE_DEFAULT = 1000 };

#define ITER_OPTIONS (OPTION(LIMIT) | OPTION(PAGE_SIZE) | OPTION(REVERSE) | OPTION(KEYS_ONLY))

struct raftkv_iter {
    raftkv *kv;
    char index[INDEX_NAME_BYTES + 1]; /* "" for a scan */
    uint32_t page_size;
    uint64_t left; /* the items that the limit still allows */
    struct api_page page;
    size_t at;        /* the next item of the page */
    raftkv_item item; /* it borrows the bytes of the page */
};

static int fetch(raftkv_iter *iter, struct client_scan *scan)
{
    raftkv *kv = iter->kv;
    struct api_page page;
    scan->index = iter->index[0] ? iter->index : nullptr;
    scan->limit = iter->left < iter->page_size ? (uint32_t)iter->left : iter->page_size;
    int code = handle_connect(kv);
    code = code ? code : client_scan(kv->client, scan, &kv->reply, &page, &kv->err);
    if (code != 0)
        return code;
    if (scan->cursor && page.next && strcmp(scan->cursor, page.next) == 0) {
        api_page_release(&page);
        return err_set(&kv->err, RAFTKV_INTERNAL, "the cursor from %s does not advance",
                       kv->reply.endpoint);
    }
    api_page_release(&iter->page);
    iter->page = page;
    iter->at = 0;
    return 0;
}

static int begin(raftkv *kv, struct client_scan *scan, const raftkv_options *o, raftkv_iter **out)
{
    uint64_t limit = options_number(o, RAFTKV_OPT_LIMIT),
             size = options_number(o, RAFTKV_OPT_PAGE_SIZE);
    raftkv_iter iter = {.kv = kv,
                        .page_size = size > 0 ? (uint32_t)size : PAGE_SIZE_DEFAULT,
                        .left = limit > 0 ? limit : UINT64_MAX};
    snprintf(iter.index, sizeof(iter.index), "%s", scan->index ? scan->index : "");
    scan->reverse = options_have(o, RAFTKV_OPT_REVERSE);
    scan->keys_only = options_have(o, RAFTKV_OPT_KEYS_ONLY);
    int code = check_given("iterator", out, &kv->err);
    code = code ? code : fetch(&iter, scan);
    if (code == 0)
        OUTPUT(out, mem_dup(&iter, sizeof(iter)));
    return code;
}

static int scan(raftkv *kv, const void *prefix, size_t len, const raftkv_options *o,
                raftkv_iter **iter)
{
    struct client_scan wanted = {
        .prefix = given_bytes(prefix, len),
        .start = options_bytes(o, RAFTKV_OPT_START),
        .end = options_bytes(o, RAFTKV_OPT_END),
        .at = options_have(o, RAFTKV_OPT_SNAPSHOT) ? CLIENT_NOW : options_number(o, RAFTKV_OPT_AT)};
    uint32_t allowed = ITER_OPTIONS | OPTION(START) | OPTION(END) | OPTION(AT) | OPTION(SNAPSHOT);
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
    RETURN_CALL(iter->kv, fetch(iter, &(struct client_scan){.cursor = iter->page.next}));
}

int raftkv_iter_next(raftkv_iter *iter, const raftkv_item **item)
{
    OUTPUT(item, nullptr);
    if (!iter)
        return RAFTKV_INVALID;
    /* A page of a lookup may be empty although more follow. */
    while (iter->left > 0 && iter->at == iter->page.count && iter->page.next) {
        int status = next_page(iter);
        if (status != RAFTKV_OK)
            return status;
    }
    if (iter->left == 0 || iter->at == iter->page.count)
        return RAFTKV_END;
    const struct api_item *row = &iter->page.items[iter->at++];
    iter->left--;
    iter->item.row = (struct reply_item){.key = row->key,
                                         .value = row->value,
                                         .has_value = row->has_value,
                                         .version = row->version,
                                         .timestamp_ms = row->timestamp_ms,
                                         .created = row->created,
                                         .lease = row->lease};
    OUTPUT(item, &iter->item);
    return RAFTKV_OK;
}

uint64_t raftkv_iter_version(const raftkv_iter *iter)
{
    return iter ? iter->page.index : 0;
}

void raftkv_iter_free(raftkv_iter *iter)
{
    if (iter)
        api_page_release(&iter->page);
    mem_free(iter);
}
