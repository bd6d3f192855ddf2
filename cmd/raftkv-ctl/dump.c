/* The dump command, which prints keys with one JSON object per line. */
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "cmd/raftkv-ctl/ctl.h"
#include "cmd/raftkv-ctl/lease_ends.h"
#include "cmd/raftkv-ctl/spool.h"
#include "cmd/raftkv-ctl/sync/folder.h"
#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/json/api_write.h"
#include "lib/json/client_items.h"
#include "lib/json/item_stream.h"

enum { PAGE_ITEMS = 1000 };

static const char *dump_dir;

static const struct opt dump_options[] = {
    PREFIX_OPTION,
    {.name = "to-dir",
     .type = OPT_STRING,
     .value = &dump_dir,
     .argument = "DIR",
     .help = "write each value to a file below DIR, as sync reads them"},
};

/* How often a dump follows a key from a lease that has ended to its next one. */
constexpr unsigned SUCCESSORS_MAX = 64;

/* Finds the time at which the item's key expires. Leases are read later than the dump's moment. A
 * put with a TTL replaces its key's lease, so a key whose lease has ended has expired only if it is
 * gone too. Otherwise `item` gets the key's present lease. */
static int find_end(struct ctl *c, struct reply_item *item, struct lease_ends *ends,
                    uint64_t *end_ms, struct err *err)
{
    int code = find_lease_end(c, item->lease, ends, end_ms, err);
    for (unsigned i = 0; code == 0 && *end_ms == END_PASSED && i < SUCCESSORS_MAX; i++) {
        struct api_item now;
        code = client_get_item(c->client, slice_of(item->key.data, item->key.len), 0, &c->reply,
                               &now, err);
        if (code == ERR_NOT_FOUND) {
            *end_ms = clock_wall_ms();
            return 0;
        }
        if (code != 0)
            return code;
        const uint64_t lease = now.lease;
        api_item_release(&now);
        /* The cluster is still deleting the keys of that lease, unless this read is out of date. */
        if (lease == item->lease && !c->reads_stale)
            *end_ms = clock_wall_ms();
        if (lease == 0 || lease == item->lease)
            break;
        item->lease = lease;
        code = find_lease_end(c, lease, ends, end_ms, err);
    }
    if (*end_ms == END_PASSED)
        *end_ms = END_UNKNOWN;
    return code;
}

/* Ends line `number` of a dump, counted from 1, with the mark of a first or last line if it needs
 * one. The caller must therefore leave a line open until it knows whether the line completes the
 * dump. */
static void end_line(uint64_t number, bool is_last)
{
    const bool is_first = number == 1;
    puts(is_first == is_last ? "" : is_first ? DUMP_FIRST_MARK : DUMP_LAST_MARK);
}

static int print_items(struct ctl *c, const struct api_page *page, struct lease_ends *ends,
                       struct key_progress *progress, struct err *err)
{
    struct buf line;
    int code = 0;
    buf_init(&line, ITEM_JSON_BYTES);
    for (size_t i = 0; i < page->count; i++) {
        struct reply_item item = reply_item_of(&page->items[i]);
        uint64_t end_ms = END_UNKNOWN;
        if (item.lease > 0 && (code = find_end(c, &item, ends, &end_ms, err)) != 0)
            break;
        buf_clear(&line);
        struct json_writer *w = JSON_TO(&line);
        json_write(w, JSON_OPEN_OBJECT);
        reply_item_fields(w, &item);
        json_fields(w, "expires", JSON_IF(end_ms != END_UNKNOWN, end_ms));
        ASSERT(json_end(w) == 0);
        if (progress->keys > 0)
            end_line(progress->keys, false);
        fwrite(line.data, 1, line.len, stdout);
        progress_add(progress, 1);
    }
    buf_release(&line);
    return code;
}

static int print_keys(struct ctl *c, const char *prefix)
{
    struct client_scan scan = {.prefix = slice_str(prefix), .at = CLIENT_NOW, .limit = PAGE_ITEMS};
    struct key_progress progress = {.on = isatty(STDERR_FILENO) && !isatty(STDOUT_FILENO)};
    struct api_page page;
    struct lease_ends ends = {};
    struct err err;
    char *cursor = nullptr, shown[SHOWN_KEY_BYTES];
    uint64_t version = 0;
    int code;
    spool_begin();
    do {
        scan.cursor = cursor;
        code = client_scan(c->client, &scan, &c->reply, &page, &err);
        mem_free(cursor);
        cursor = code == 0 && page.next ? mem_strdup(page.next) : nullptr;
        if (code != 0)
            break;
        code = print_items(c, &page, &ends, &progress, &err);
        version = page.index;
        api_page_release(&page);
    } while (code == 0 && cursor && !ferror(stdout));
    mem_free(cursor);
    number_map_release(&ends.times);
    spool_end();
    /* The last mark needs an output without any error, because a write may succeed after an earlier
     * one has failed, as on a disk that was full for a moment. */
    if (progress.keys > 0)
        end_line(progress.keys, code == 0 && fflush(stdout) == 0 && !ferror(stdout));
    progress_end(&progress);
    if (code != 0) {
        if (progress.keys > 0)
            err_prefix(&err, "the output is incomplete, with %" PRIu64 " keys", progress.keys);
        return ctl_failed(c, code, &err, nullptr);
    }
    if (progress.keys == 0 && scan.prefix.len > 0)
        ctl_note("dump: no key begins with %s", shown_bytes(scan.prefix, shown));
    else if (progress.on && fflush(stdout) == 0 && !ferror(stdout))
        ctl_note("dump: %" PRIu64 " keys as of version %" PRIu64, progress.keys, version);
    return EXIT_DONE;
}

static int run_dump(struct ctl *c, int argc, const char *const *argv)
{
    const char *prefix = argc > 0 ? argv[0] : "";
    return dump_dir ? folder_dump(c, prefix, dump_dir) : print_keys(c, prefix);
}

const struct ctl_command dump_command = {
    .command =
        {
            .name = "dump",
            .usage = "[options] [PREFIX]",
            .summary = "print keys and values of one moment, as JSON lines",
            .footer = "The load command reads this output, and recognizes one that was cut.\n\n"
                      "  raftkv-ctl dump cfg/ >cfg.jsonl\n"
                      "  raftkv-ctl dump cfg/ --to-dir ./config\n",
            .options = dump_options,
            .option_count = sizeof(dump_options) / sizeof(dump_options[0]),
            .operands_max = 1,
        },
    .run = run_dump,
};
