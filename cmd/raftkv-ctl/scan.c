/* The scan and find commands, which print keys in order and fetch them one page at a time. */
#include <inttypes.h>
#include <stdio.h>

#include "cmd/raftkv-ctl/listing.h"
#include "cmd/raftkv-ctl/undo/when.h"
#include "lib/json/api.h"

static const char *scan_start, *scan_end;
static uint64_t scan_limit, scan_at;
static bool scan_reverse, scan_keys_only, scan_null, scan_count;
static const char *find_bounds[INDEX_BOUNDS];

/* clang-format off */
#define FLAG(name_, letter_, variable, help_) \
    {.name = (name_), .letter = (letter_), .type = OPT_FLAG, .value = &(variable), .help = (help_)}
#define BOUND(name_, bound, help_) \
    {.name = (name_), .type = OPT_STRING, .value = &find_bounds[bound], .argument = "VALUE", \
     .help = (help_)}
#define OUTPUT_OPTIONS \
    {.name = "limit", .type = OPT_UINT, .value = &scan_limit, .argument = "N", \
     .help = "print at most N keys", .min = 1, .max = UINT64_MAX}, \
    FLAG("reverse", 0, scan_reverse, "print keys in descending order"), \
    FLAG("keys-only", 0, scan_keys_only, "print keys without their values"), \
    FLAG("null", '0', scan_null, "end each key and value with a NUL"), \
    FLAG("count", 0, scan_count, "print only the number of keys"), \
    NO_SNAPSHOT_OPTION
/* clang-format on */

static const struct opt find_options[] = {
    BOUND("gt", INDEX_GT, "the field is greater than VALUE"),
    BOUND("gte", INDEX_GTE, "the field is at least VALUE"),
    BOUND("lt", INDEX_LT, "the field is less than VALUE"),
    BOUND("lte", INDEX_LTE, "the field is at most VALUE"),
    OUTPUT_OPTIONS,
};

static const struct opt scan_options[] = {
    PREFIX_OPTION,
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
    OUTPUT_OPTIONS,
    {
        .name = "at",
        .type = OPT_HISTORY_POINT,
        .value = &scan_at,
        .argument = "WHEN",
        .help = "read the keys as they were at this version or time",
    },
};

static void print_bytes(const struct buf *b, char behind)
{
    terminal_print(slice_of(b->data, b->len));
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
    char shown[SHOWN_KEY_BYTES];
    struct err err;
    if (scan_limit > 0 || scan_null)
        return command_usage(c->command, "--count cannot be combined with --limit or -0");
    int code = scan->index ? client_lookup_count(c->client, scan, &c->reply, &err)
                           : client_count(c->client, &range, scan->at, &c->reply, &err);
    if (code != 0)
        return ctl_failed(c, code, &err, scan->index ? shown_key(scan->index, shown) : nullptr);
    if (c->output == OUTPUT_JSON)
        ctl_print_body(c);
    else
        printf("%" PRIu64 "\n", c->reply.count);
    return EXIT_DONE;
}

static int print_keys(struct ctl *c, struct client_scan scan)
{
    scan.reverse = scan_reverse;
    scan.keys_only = scan_keys_only;
    if (scan_count)
        return count_keys(c, &scan);
    if (scan_null && c->output == OUTPUT_JSON)
        return command_usage(c->command, "-0 and -o json cannot be combined");
    return listing_print(c, scan, scan_limit, print_page);
}

static struct slice if_given(const char *text)
{
    return text ? slice_str(text) : slice_of(nullptr, 0);
}

static int run_scan(struct ctl *c, int argc, const char *const *argv)
{
    const struct selection keys = {.name = slice_str(argc > 0 ? argv[0] : ""),
                                   .start = if_given(scan_start),
                                   .end = if_given(scan_end)};
    struct err err;
    if (listing_check_moment(c, scan_at) != EXIT_DONE)
        return EXIT_USAGE;
    int code = when_resolve(c, &keys, WHEN_TO_READ, &scan_at, &err);
    if (code != 0)
        return ctl_failed(c, code, &err, nullptr);
    return print_keys(c, (struct client_scan){keys.name, keys.start, keys.end, .at = scan_at});
}

static int run_find(struct ctl *c, int argc, const char *const *argv)
{
    struct client_scan lookup = {.index = argv[0]};
    int lower = !!find_bounds[INDEX_GT] + !!find_bounds[INDEX_GTE];
    int upper = !!find_bounds[INDEX_LT] + !!find_bounds[INDEX_LTE];
    if (argc > 1 && lower + upper > 0)
        return command_usage(c->command,
                             "VALUE cannot be combined with --gt, --gte, --lt or --lte");
    if (lower > 1 || upper > 1)
        return command_usage(c->command, "%s cannot be combined",
                             lower > 1 ? "--gt and --gte" : "--lt and --lte");
    find_bounds[INDEX_EQ] = argc > 1 ? argv[1] : nullptr;
    for (size_t i = 0; i < INDEX_BOUNDS; i++)
        lookup.bounds[i] = if_given(find_bounds[i]);
    return print_keys(c, lookup);
}

const struct ctl_command scan_command = {
    .command =
        {
            .name = "scan",
            .usage = "[options] [PREFIX]",
            .summary = "print keys and values in order",
            .footer =
                "Each line is a key, a tab and its value, escaped only on a terminal. With -o "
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

const struct ctl_command find_command = {
    .command =
        {
            .name = "find",
            .usage = "[options] INDEX [VALUE]",
            .summary = "print the keys whose indexed field has a value, or is in a range",
            .footer = "The output is that of scan, in the order of the field. Without VALUE or a "
                      "bound, it has\n"
                      "every key in the secondary index.\n\n"
                      "  raftkv-ctl find by-email ann@example.com\n"
                      "  raftkv-ctl find by-age --gte 18 --lt 65 --count\n",
            .options = find_options,
            .option_count = sizeof(find_options) / sizeof(find_options[0]),
            .operands_min = 1,
            .operands_max = 2,
            .negative_operands = true,
        },
    .run = run_find,
};
