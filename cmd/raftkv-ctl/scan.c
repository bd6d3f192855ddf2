/* The scan command, which prints keys in order and fetches them one page at a time. */
#include <inttypes.h>
#include <stdio.h>

#include "cmd/raftkv-ctl/ctl.h"
#include "lib/base/mem.h"
#include "lib/json/api.h"

enum { PAGE_ITEMS = 1000 };

static const char *scan_start, *scan_end;
static uint64_t scan_limit, scan_at;
static bool scan_reverse, scan_keys_only, scan_null, scan_count;

static const struct opt scan_options[] = {
    {
        .name = "start",
        .type = OPT_STRING,
        .value = &scan_start,
        .argument = "KEY",
        .help = "start of the key range (inclusive)",
    },
    {
        .name = "end",
        .type = OPT_STRING,
        .value = &scan_end,
        .argument = "KEY",
        .help = "end of the key range (exclusive)",
    },
    {
        .name = "limit",
        .type = OPT_UINT,
        .value = &scan_limit,
        .argument = "N",
        .help = "print at most N keys",
        .min = 1,
        .max = UINT64_MAX,
    },
    {
        .name = "reverse",
        .type = OPT_FLAG,
        .value = &scan_reverse,
        .help = "print keys in descending order",
    },
    {
        .name = "keys-only",
        .type = OPT_FLAG,
        .value = &scan_keys_only,
        .help = "print keys without their values",
    },
    {
        .name = "null",
        .letter = '0',
        .type = OPT_FLAG,
        .value = &scan_null,
        .help = "end each key and value with a NUL",
    },
    {
        .name = "count",
        .type = OPT_FLAG,
        .value = &scan_count,
        .help = "print only the number of keys",
    },
    {
        .name = "at",
        .type = OPT_UINT,
        .value = &scan_at,
        .argument = "VERSION",
        .help = "read the keys as they were at this version",
        .min = 1,
        .max = API_NUMBER_MAX,
    },
};

static void print_bytes(const struct buf *b, char behind)
{
    if (b->len > 0)
        fwrite(b->data, 1, b->len, stdout);
    putchar(behind);
}

static void print_page(const struct api_page *page)
{
    for (size_t i = 0; i < page->count; i++) {
        const struct api_item *item = &page->items[i];
        print_bytes(&item->key, scan_null ? '\0' : scan_keys_only ? '\n' : '\t');
        if (!scan_keys_only)
            print_bytes(&item->value, scan_null ? '\0' : '\n');
    }
}

static int count_keys(struct ctl *c, const struct client_scan *scan)
{
    struct client_range range = {scan->prefix, scan->start, scan->end};
    struct err err;
    if (scan_limit > 0 || scan_null)
        return command_usage(c->command, "--count cannot be combined with --limit or -0");
    int code = client_count(c->client, &range, scan->at, &c->reply, &err);
    if (code != 0)
        return ctl_failed(c, code, &err, NULL);
    if (c->output == OUTPUT_JSON)
        ctl_print_body(c);
    else
        printf("%" PRIu64 "\n", c->reply.count);
    return EXIT_DONE;
}

static int run_scan(struct ctl *c, int argc, const char *const *argv)
{
    struct err err;
    struct client_scan scan = {.prefix = slice_str(argc > 0 ? argv[0] : ""),
                               .start = scan_start ? slice_str(scan_start) : slice_of(NULL, 0),
                               .end = scan_end ? slice_str(scan_end) : slice_of(NULL, 0),
                               .at = scan_at,
                               .reverse = scan_reverse,
                               .keys_only = scan_keys_only};
    uint64_t left = scan_limit;
    char *cursor = NULL;
    if (scan_count)
        return count_keys(c, &scan);
    if (scan_null && c->output == OUTPUT_JSON)
        return command_usage(c->command, "-0 and -o json cannot be combined");
    for (;;) {
        struct api_page page;
        scan.limit = left > 0 && left < PAGE_ITEMS ? (uint32_t)left : PAGE_ITEMS;
        int code = client_scan(c->client, &scan, &c->reply, &page, &err);
        if (code != 0) {
            mem_free(cursor);
            return ctl_failed(c, code, &err, NULL);
        }
        if (c->output == OUTPUT_JSON)
            ctl_print_body(c);
        else
            print_page(&page);
        bool enough = scan_limit > 0 && page.count >= left;
        left -= scan_limit > 0 && !enough ? page.count : 0;
        mem_free(cursor);
        cursor = page.next ? mem_strdup(page.next) : NULL;
        scan.cursor = cursor;
        api_page_release(&page);
        if (enough || !cursor || ferror(stdout))
            break;
    }
    mem_free(cursor);
    return EXIT_DONE;
}

const struct ctl_command scan_command = {
    .command =
        {
            .name = "scan",
            .usage = "[options] [PREFIX]",
            .summary = "print keys and values in order",
            .footer = "Each line is a key, a tab and its value, without any escaping. With -o "
                      "json, each line\n"
                      "is one page of results, which the batch command accepts as input.\n\n"
                      "  raftkv-ctl scan --keys-only users/\n",
            .options = scan_options,
            .option_count = sizeof(scan_options) / sizeof(scan_options[0]),
            .operands_min = 0,
            .operands_max = 1,
        },
    .run = run_scan,
};
