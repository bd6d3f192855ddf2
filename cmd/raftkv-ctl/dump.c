/* The dump command, which prints keys with one JSON object per line. */
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "cmd/raftkv-ctl/ctl.h"
#include "lib/base/check.h"
#include "lib/base/mem.h"

enum { PAGE_ITEMS = 1000 };

static const struct opt dump_options[] = {PREFIX_OPTION};

static void print_items(const struct reply_events *page)
{
    struct buf line;
    buf_init(&line, ITEM_JSON_BYTES);
    for (size_t i = 0; i < page->count; i++) {
        buf_clear(&line);
        ASSERT(reply_item_encode(&page->events[i].item, &line) == 0);
        printf("{%s}\n", (const char *)line.data);
    }
    buf_release(&line);
}

static int run_dump(struct ctl *c, int argc, const char *const *argv)
{
    struct client_scan scan = {
        .prefix = slice_str(argc > 0 ? argv[0] : ""), .at = CLIENT_NOW, .limit = PAGE_ITEMS};
    struct key_progress progress = {.on = isatty(STDERR_FILENO) && !isatty(STDOUT_FILENO)};
    struct reply_events page;
    struct err err;
    char *cursor = nullptr, shown[SHOWN_KEY_BYTES];
    uint64_t version = 0;
    int code;
    do {
        scan.cursor = cursor;
        code = client_scan(c->client, &scan, &c->reply, nullptr, &err);
        mem_free(cursor);
        if (code == 0 && reply_page_decode(ctl_body(c), &page, &cursor, &err) != 0)
            code = ERR_INTERNAL;
        if (code != 0)
            break;
        print_items(&page);
        progress_add(&progress, page.count);
        version = page.index;
        reply_events_release(&page);
    } while (cursor && !ferror(stdout));
    progress_end(&progress);
    if (code != 0) {
        if (progress.keys > 0)
            err_prefix(&err, "the output is incomplete, with %" PRIu64 " keys", progress.keys);
        return ctl_failed(c, code, &err, nullptr);
    }
    mem_free(cursor);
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
            .footer = "The load command reads this output.\n\n"
                      "  raftkv-ctl dump cfg/ >cfg.jsonl\n",
            .options = dump_options,
            .option_count = sizeof(dump_options) / sizeof(dump_options[0]),
            .operands_max = 1,
        },
    .run = run_dump,
};
