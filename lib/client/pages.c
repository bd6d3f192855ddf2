#include "lib/client/pages.h"

#include <inttypes.h>
#include <string.h>

#include "lib/api/cursor.h"
#include "lib/base/check.h"
#include "lib/base/mem.h"

/* Fetches the next page. If a first page has a cursor without a version, it is fetched again with
 * `at`; a later page that may show another moment gives ERR_COMPACTED. A member of 0.5.0 keeps the
 * version in the cursor of a scan only with `at`, and never in that of a lookup. */
static int fetch(struct client *c, const struct client_pages *p, struct client_reply *reply,
                 struct api_page *page, struct err *err)
{
    struct client_scan scan = p->scan;
    if (p->cursor)
        scan = (struct client_scan){.cursor = p->cursor,
                                    .limit = scan.limit,
                                    .delimiter = scan.delimiter,
                                    .index = scan.index,
                                    .no_snapshot = scan.no_snapshot};
    int code = client_scan(c, &scan, reply, page, err);
    const char *cursor = code != 0 ? nullptr : scan.index ? p->cursor : page->next;
    if (!cursor || scan.no_snapshot || cursor_keeps_version(cursor) ||
        (scan.index && page->index == p->version))
        return code;
    api_page_release(page);
    if (scan.cursor)
        return ERR_COMPACTED;
    scan.at = CLIENT_NOW;
    return client_scan(c, &scan, reply, page, err);
}

int client_pages_next(struct client *c, struct client_pages *p, struct client_reply *reply,
                      struct api_page *page, struct err *err)
{
    ASSERT(!p->done);
    const int code = fetch(c, p, reply, page, err);
    p->lost = code == ERR_COMPACTED && p->cursor;
    if (p->lost)
        return err_set(err, code,
                       "version %" PRIu64 ", which the earlier pages show, can no longer be read",
                       p->version);
    if (code != 0)
        return code;
    if (p->cursor && page->next && strcmp(p->cursor, page->next) == 0) {
        api_page_release(page);
        return err_set(err, ERR_INTERNAL, "the cursor from %s does not advance", reply->endpoint);
    }
    char *next = page->next ? mem_strdup(page->next) : nullptr;
    mem_free(p->cursor);
    p->cursor = next;
    p->done = !next;
    p->version = page->index;
    return 0;
}

void client_pages_release(struct client_pages *p)
{
    mem_free(p->cursor);
    p->cursor = nullptr;
}
