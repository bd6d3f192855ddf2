/* The dump command, which prints keys with one JSON object per line. */
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "cmd/raftkv-ctl/ctl.h"
#include "cmd/raftkv-ctl/spool.h"
#include "cmd/raftkv-ctl/undo/number_map.h"
#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/client/coordinate.h"
#include "lib/json/item_stream.h"

enum { PAGE_ITEMS = 1000 };

static const struct opt dump_options[] = {PREFIX_OPTION};

/* A dump that meets this many leases reads the list of all, which has many in each reply. */
constexpr size_t SINGLE_LEASES_MAX = 256;
constexpr uint64_t END_UNKNOWN = UINT64_MAX;

/* Adds the ends of one lease, or of all that the user may see if `lease` is 0. */
static int read_ends(struct ctl *c, uint64_t lease, struct number_map *ends, struct err *err)
{
    struct reply_leases page = {};
    int code;
    do {
        struct reply_leases former = page;
        page = (struct reply_leases){};
        code = client_leases(c->client, lease, former.next, &c->reply, &page, err);
        reply_leases_release(&former);
        if (code != 0)
            return code;
        const uint64_t now_ms = clock_wall_ms();
        for (size_t i = 0; i < page.count; i++)
            if (number_map_get(ends, page.leases[i].id) == 0)
                number_map_put(ends, page.leases[i].id, now_ms + page.leases[i].remaining_ms);
    } while (lease == 0 && page.next);
    reply_leases_release(&page);
    return 0;
}

/* Each lease is read only once, so that all its keys get the same time. */
static int find_end(struct ctl *c, uint64_t lease, struct number_map *ends, struct err *err)
{
    if (number_map_get(ends, lease) != 0)
        return 0;
    int code = read_ends(c, lease, ends, err);
    if (code == ERR_LEASE_UNKNOWN || code == ERR_FORBIDDEN) {
        number_map_put(ends, lease, code == ERR_FORBIDDEN ? END_UNKNOWN : clock_wall_ms());
        code = 0;
    }
    return code == 0 && ends->count == SINGLE_LEASES_MAX ? read_ends(c, 0, ends, err) : code;
}

/* A line is ended only when it is known whether the dump is complete with it. `number` counts from 1. */
static void end_line(uint64_t number, bool is_last)
{
    const bool is_first = number == 1;
    puts(is_first == is_last ? "" : is_first ? DUMP_FIRST_MARK : DUMP_LAST_MARK);
}

static int print_items(struct ctl *c, const struct reply_events *page, struct number_map *ends,
                       struct key_progress *progress, struct err *err)
{
    struct buf line;
    int code = 0;
    buf_init(&line, ITEM_JSON_BYTES);
    for (size_t i = 0; i < page->count; i++) {
        const struct reply_item *item = &page->events[i].item;
        if (item->lease > 0 && (code = find_end(c, item->lease, ends, err)) != 0)
            break;
        const uint64_t end_ms = item->lease > 0 ? number_map_get(ends, item->lease) : END_UNKNOWN;
        buf_clear(&line);
        ASSERT(reply_item_encode(item, &line) == 0);
        ASSERT(end_ms == END_UNKNOWN || buf_printf(&line, ",\"expires\":%" PRIu64, end_ms) == 0);
        if (progress->keys > 0)
            end_line(progress->keys, false);
        printf("{%s}", (const char *)line.data);
        progress_add(progress, 1);
    }
    buf_release(&line);
    return code;
}

static int run_dump(struct ctl *c, int argc, const char *const *argv)
{
    struct client_scan scan = {
        .prefix = slice_str(argc > 0 ? argv[0] : ""), .at = CLIENT_NOW, .limit = PAGE_ITEMS};
    struct key_progress progress = {.on = isatty(STDERR_FILENO) && !isatty(STDOUT_FILENO)};
    struct reply_events page;
    struct number_map ends = {}; /* of leases, in milliseconds since 1970 */
    struct err err;
    char *cursor = nullptr, shown[SHOWN_KEY_BYTES];
    uint64_t version = 0;
    int code;
    spool_begin();
    do {
        scan.cursor = cursor;
        code = client_scan(c->client, &scan, &c->reply, nullptr, &err);
        mem_free(cursor);
        cursor = nullptr;
        if (code == 0 && reply_page_decode(ctl_body(c), &page, &cursor, &err) != 0)
            code = ERR_INTERNAL;
        if (code != 0)
            break;
        code = print_items(c, &page, &ends, &progress, &err);
        version = page.index;
        reply_events_release(&page);
    } while (code == 0 && cursor && !ferror(stdout));
    mem_free(cursor);
    number_map_release(&ends);
    spool_end();
    /* A write may succeed after an earlier one has failed, as on a disk that was full for a moment. */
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

const struct ctl_command dump_command = {
    .command =
        {
            .name = "dump",
            .usage = "[options] [PREFIX]",
            .summary = "print keys and values of one moment, as JSON lines",
            .footer = "The load command reads this output, and recognizes one that was cut.\n\n"
                      "  raftkv-ctl dump cfg/ >cfg.jsonl\n",
            .options = dump_options,
            .option_count = sizeof(dump_options) / sizeof(dump_options[0]),
            .operands_max = 1,
        },
    .run = run_dump,
};
