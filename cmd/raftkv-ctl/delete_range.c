#include "cmd/raftkv-ctl/delete_range.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "cmd/raftkv-ctl/confirm.h"
#include "cmd/raftkv-ctl/spool.h"
#include "cmd/raftkv-ctl/undo/planning.h"
#include "cmd/raftkv-ctl/undo/receipt.h"
#include "lib/base/json_writer.h"
#include "lib/client/coordinate.h"

/* Deletes the first `keys` keys of the range, or as many as one write takes if that is 0. */
static int delete_first(struct ctl *c, struct client_range range, uint32_t keys, struct err *err)
{
    const struct client_scan scan = {.prefix = range.prefix, .limit = keys + 1, .keys_only = true};
    struct api_page page = {};
    int code = keys > 0 ? client_scan(c->client, &scan, &c->reply, &page, err) : 0;
    if (code != 0)
        return code;
    bool more = page.count > 1 && (page.count > keys || page.next);
    if (more)
        range.end =
            slice_of(page.items[page.count - 1].key.data, page.items[page.count - 1].key.len);
    code = client_delete_range(c->client, &range, &c->reply, err);
    c->reply.more |= more;
    api_page_release(&page);
    return code;
}

/* On a nearly full disk, a write must delete fewer keys. `*keys` keeps the number that has worked. */
static int delete_step(struct ctl *c, struct client_range range, uint32_t *keys, struct err *err)
{
    enum { FEWER_KEYS = 512, FEWER_SHARE = 8 };
    int code;
    while ((code = delete_first(c, range, *keys, err)) == ERR_DISK_FULL &&
           c->reply.outcome == OUTCOME_NOT_APPLIED && *keys != 1)
        *keys = *keys == 0 ? FEWER_KEYS : *keys / FEWER_SHARE;
    return code;
}

static int status_of(const char *prefix, uint64_t keys, bool must_exist)
{
    char shown[SHOWN_KEY_BYTES];
    if (keys > 0 || !must_exist)
        return EXIT_DONE;
    ctl_note("delete %s: no key has this prefix", shown_key(prefix, shown));
    return EXIT_NOT_FOUND;
}

/* One write deletes a limited number of keys, so a large range takes several. */
static int delete_all(struct ctl *c, const char *prefix, struct receipt *receipt, uint64_t *deleted,
                      struct err *err)
{
    const struct client_range range = {.prefix = slice_str(prefix)};
    uint32_t step_keys = 0;
    receipt_add_key(receipt, range.prefix);
    do {
        int code = delete_step(c, range, &step_keys, err);
        if (code != 0)
            return code;
        if (c->reply.count > 0)
            receipt_add_write(receipt, c->reply.version);
        *deleted += c->reply.count;
    } while (c->reply.more);
    return 0;
}

int delete_range_run(struct ctl *c, const char *prefix, bool must_exist)
{
    char shown[SHOWN_KEY_BYTES], keys[SHOWN_KEY_BYTES + 32];
    struct receipt receipt;
    struct err err;
    uint64_t deleted = 0;
    snprintf(keys, sizeof(keys), "that begin with %s", shown_key(prefix, shown));
    if (!confirm_yes && confirm_delete(&err, *prefix ? keys : "of the store") != 0)
        return ctl_failed(c, ERR_USAGE, &err, nullptr);
    receipt_init(&receipt);
    const int code = delete_all(c, prefix, &receipt, &deleted, &err);
    const int status =
        code != 0 ? ctl_failed(c, code, &err, shown) : status_of(prefix, deleted, must_exist);
    if (code != 0 && deleted > 0)
        ctl_note("delete: %" PRIu64 " keys were deleted before that", deleted);
    else if (code == 0 && c->output == OUTPUT_JSON)
        json_line(stdout, "deleted", deleted, "more", false, "version", c->reply.version);
    else if (code == 0)
        printf("%" PRIu64 "\n", deleted);
    /* A script that gives --yes may capture both streams, and expects only the number. It can
     * undo a single write by the line of history. */
    if (code != 0 || receipt.writes > 1 || !confirm_yes || isatty(STDERR_FILENO))
        receipt_print(c, &receipt);
    return status;
}

int delete_range_dry_run(struct ctl *c, const char *prefix, bool must_exist)
{
    struct rows rows = {
        .c = c, .keys.name = slice_str(prefix), .at = CLIENT_NOW, .keys_only = true};
    char shown[SHOWN_KEY_BYTES];
    const struct row *row = nullptr;
    struct err err;
    spool_begin();
    int code = rows_next(&rows, &row, &err);
    while (code == 0 && row) {
        code = planning_print_action(c, ACTION_DELETE, row->key, &err);
        code = code ? code : rows_next(&rows, &row, &err);
    }
    spool_end();
    rows_release(&rows);
    if (code != 0)
        return ctl_failed(c, code, &err, shown_key(prefix, shown));
    fflush(stdout);
    ctl_note("delete: nothing was changed; keys to delete: %" PRIu64, rows.count);
    return status_of(prefix, rows.count, must_exist);
}

/* A script is told only about a name that ends with a slash, so that its other deletes cost no read. */
void delete_range_suggest(struct ctl *c, const char *key)
{
    char folder[LIMIT_KEY_BYTES + 2], shown[SHOWN_KEY_BYTES];
    const size_t len = strlen(key);
    const bool has_slash = len > 0 && key[len - 1] == '/';
    struct err err;
    bool any = false;
    if (!has_slash && !isatty(STDERR_FILENO))
        return;
    snprintf(folder, sizeof(folder), "%s%s", key, has_slash ? "" : "/");
    const struct selection keys = {.name = slice_str(folder)};
    if (selection_version_at(c, &keys, 0, &(uint64_t){}, &any, &err) != 0 || !any)
        return;
    fflush(stdout);
    ctl_note("delete: %s is a folder; to delete its keys, give --prefix", shown_key(folder, shown));
}
