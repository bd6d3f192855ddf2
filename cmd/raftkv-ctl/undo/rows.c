#include "cmd/raftkv-ctl/undo/rows.h"

#include "cmd/raftkv-ctl/undo/backup_rows.h"
#include "lib/base/check.h"
#include "lib/kv/range.h"

enum { PAGE_ITEMS = 1000 };

/* ---- selections ---- */

int selection_from(const struct ctl *c, const char *key, const char *prefix, bool all,
                   struct selection *out)
{
    if (!!key + !!prefix + all != 1)
        return command_usage(c->command, "give one of KEY, --prefix and --all");
    *out = (struct selection){.name = slice_str(key      ? key
                                                : prefix ? prefix
                                                         : ""),
                              .is_key = key != nullptr};
    if (key && !*key)
        return command_usage(c->command, "KEY must not be empty");
    if (out->name.len > LIMIT_KEY_BYTES)
        return command_usage(c->command, "a key may have at most %d bytes", LIMIT_KEY_BYTES);
    return EXIT_DONE;
}

struct client_range selection_range(const struct selection *keys, uint8_t space[LIMIT_KEY_BYTES])
{
    return (struct client_range){keys->name, keys->start,
                                 keys->is_key ? client_key_end(keys->name, space) : keys->end};
}

int selection_version_at(struct ctl *c, const struct selection *keys, uint64_t at,
                         uint64_t *version, bool *any, struct err *err)
{
    uint8_t space[LIMIT_KEY_BYTES];
    const struct client_range range = selection_range(keys, space);
    const struct client_scan scan = {range.prefix, range.start, range.end,
                                     at,           .limit = 1,  .keys_only = true};
    struct api_page page;
    int code = client_scan(c->client, &scan, &c->reply, &page, err);
    if (code != 0)
        return code;
    *version = page.index;
    if (any)
        *any = page.count > 0;
    api_page_release(&page);
    return 0;
}

int selection_is_empty(struct ctl *c, const struct selection *keys, uint64_t at, struct err *err)
{
    const struct selection folder = {.name = keys->name};
    char shown[SHOWN_KEY_BYTES];
    uint64_t version;
    bool then = false, now = false;
    int code = keys->is_key ? selection_version_at(c, &folder, at, &version, &then, err) : 0;
    if (code == 0 && keys->is_key)
        code = selection_version_at(c, &folder, 0, &version, &now, err);
    if (client_is_outage(code, &c->reply))
        return code;
    return err_set(err, then || now ? ERR_USAGE : ERR_NOT_FOUND, "%s %s, in either state%s",
                   keys->is_key ? "there is no key" : "no key begins with",
                   shown_bytes(keys->name, shown),
                   then || now ? "; for the keys that begin with it, give --prefix" : "");
}

/* ---- rows ---- */

static int fetch_page(struct rows *r, struct err *err)
{
    uint8_t space[LIMIT_KEY_BYTES];
    const struct client_range range = selection_range(&r->keys, space);
    struct api_page page;
    r->pages.scan = (struct client_scan){range.prefix,
                                         range.start,
                                         range.end,
                                         r->at,
                                         .limit = PAGE_ITEMS,
                                         .keys_only = r->keys_only,
                                         .no_snapshot = r->pages.scan.no_snapshot};
    int code = client_pages_next(r->c->client, &r->pages, &r->c->reply, &page, err);
    if (code != 0)
        return code;
    buf_clear(&r->page);
    for (const struct api_item *i = page.items; code == 0 && i < page.items + page.count; i++)
        code =
            row_append(&r->page, &(struct row){slice_of(i->key.data, i->key.len),
                                               slice_of(i->value.data, i->value.len), i->version,
                                               i->timestamp_ms, i->created, i->writes, i->lease});
    r->version = page.index;
    r->more = !r->pages.done;
    api_page_release(&page);
    return code ? err_set(err, code, "a page from %s is too large", r->c->reply.endpoint) : 0;
}

int rows_next(struct rows *r, const struct row **row, struct err *err)
{
    if (r->list) {
        *row = r->count < r->list_count ? r->list[r->count++] : nullptr;
        return 0;
    }
    if (!r->begun)
        buf_init(&r->page, LIMIT_CLIENT_REPLY_BYTES);
    while (r->rest.len == 0 && (r->more || !r->begun)) {
        int code =
            r->backup ? backup_rows_read(r->backup, &r->page, &r->more, err) : fetch_page(r, err);
        if (code != 0)
            return code;
        r->begun = true;
        r->rest = slice_of(r->page.data, r->page.len);
    }
    *row = r->rest.len > 0 ? &r->row : nullptr;
    r->count += *row != nullptr;
    ASSERT(!*row || row_next(&r->rest, &r->row));
    return 0;
}

void rows_release(struct rows *r)
{
    backup_rows_close(r->backup);
    client_pages_release(&r->pages);
    buf_release(&r->page);
}

int rows_merge(struct rows *from, struct rows *to, rows_visitor *visit, void *argument,
               struct err *err)
{
    const struct row *a = nullptr, *b = nullptr;
    int code = rows_next(from, &a, err);
    code = code ? code : rows_next(to, &b, err);
    while (code == 0 && (a || b)) {
        int order = !a ? 1 : !b ? -1 : slice_compare(a->key, b->key);
        if (!from->backup || backup_rows_covers(from->backup, order <= 0 ? a->key : b->key))
            code = visit(argument, order <= 0 ? a : nullptr, order >= 0 ? b : nullptr, err);
        if (code == 0 && order <= 0)
            code = rows_next(from, &a, err);
        if (code == 0 && order >= 0)
            code = rows_next(to, &b, err);
    }
    return code;
}
