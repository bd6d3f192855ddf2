/* The ls and du commands, which show keys as folders. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "cmd/raftkv-ctl/listing.h"
#include "cmd/raftkv-ctl/spool.h"
#include "cmd/raftkv-ctl/undo/when.h"
#include "lib/base/check.h"
#include "lib/base/json_writer.h"
#include "lib/base/mem.h"
#include "lib/kv/range.h"

static const char *delimiter = "/";
static uint64_t browse_at;
static bool ls_null;

enum { OPTIONS_OF_BOTH = 4 };
static const struct opt options[] = {
    PREFIX_OPTION,
    {.name = "delimiter",
     .type = OPT_STRING,
     .value = &delimiter,
     .argument = "CHAR",
     .help = "the character that ends the name of a folder",
     .fallback = "/"},
    {.name = "at",
     .type = OPT_HISTORY_POINT,
     .value = &browse_at,
     .argument = "WHEN",
     .help = "read the keys as they were at this version or time"},
    NO_SNAPSHOT_OPTION,
    {.name = "null",
     .letter = '0',
     .type = OPT_FLAG,
     .value = &ls_null,
     .help = "end each name with a NUL, and escape nothing"},
};

static int check_options(const struct ctl *c)
{
    bool valid = strlen(delimiter) == 1 && (unsigned char)delimiter[0] < 0x80;
    return valid ? listing_check_moment(c, browse_at)
                 : command_usage(c->command, "--delimiter must be one ASCII character");
}

/* ---- ls ---- */

static void print_names(const struct api_page *page)
{
    for (const struct api_item *i = page->items; i < page->items + page->count; i++) {
        if (ls_null)
            terminal_print(slice_of(i->key.data, i->key.len));
        else
            print_escaped(slice_of(i->key.data, i->key.len));
        putchar(ls_null ? '\0' : '\n');
    }
}

static int run_ls(struct ctl *c, int argc, const char *const *argv)
{
    struct client_scan scan = {.prefix = slice_str(argc > 0 ? argv[0] : ""),
                               .at = browse_at,
                               .keys_only = true,
                               .delimiter = slice_str(delimiter)};
    struct err err;
    int code;
    if (check_options(c) != EXIT_DONE)
        return EXIT_USAGE;
    if (ls_null && c->output == OUTPUT_JSON)
        return command_usage(c->command, "-0 and -o json cannot be combined");
    code = when_resolve(c, &(struct selection){.name = scan.prefix}, WHEN_TO_READ, &scan.at, &err);
    return code == 0 ? listing_print(c, scan, 0, print_names) : ctl_failed(c, code, &err, nullptr);
}

const struct ctl_command ls_command = {
    .command = {.name = "ls",
                .usage = "[options] [PREFIX]",
                .summary = "print one level of keys and folders",
                .footer =
                    "A folder is a prefix that ends with a slash. Each line is a full name.\n\n"
                    "  raftkv-ctl ls cfg/\n",
                .options = options,
                .option_count = sizeof(options) / sizeof(options[0]),
                .operands_max = 1},
    .run = run_ls,
};

/* ---- du ---- */

struct usage {
    uint64_t keys, bytes;
};

static void print_usage(const struct ctl *c, struct slice name, struct usage u, bool is_total)
{
    if (c->output == OUTPUT_TEXT) {
        printf("%" PRIu64 "\t%" PRIu64 "\t", u.keys, u.bytes);
        print_escaped(is_total ? slice_str("total") : name);
        putchar('\n');
    } else {
        json_line(stdout, "prefix", json_bytes(name), "keys", u.keys, "bytes", u.bytes, "total",
                  JSON_IF_TRUE(is_total));
    }
}

static int run_du(struct ctl *c, int argc, const char *const *argv)
{
    struct rows rows = {.c = c,
                        .keys.name = slice_str(argc > 0 ? argv[0] : ""),
                        .at = browse_at,
                        .pages.scan.no_snapshot = listing_no_snapshot};
    struct usage total = {}, inside = {};
    const struct row *row;
    struct buf folder;
    struct err err;
    int code;
    if (check_options(c) != EXIT_DONE)
        return EXIT_USAGE;
    buf_init(&folder, LIMIT_KEY_BYTES);
    code = when_resolve(c, &rows.keys, WHEN_TO_READ, &rows.at, &err);
    spool_begin();
    while (code == 0 && (code = rows_next(&rows, &row, &err)) == 0 && !ferror(stdout)) {
        const struct slice name =
                               row ? key_folder(row->key, rows.keys.name.len, (uint8_t)delimiter[0])
                                   : slice_of(nullptr, 0),
                           last = slice_of(folder.data, folder.len);
        if (slice_compare(name, last) != 0) {
            if (last.len > 0)
                print_usage(c, last, inside, false);
            inside = (struct usage){};
            buf_clear(&folder);
            buf_append(&folder, name.data, name.len);
        }
        if (!row)
            break;
        const uint64_t bytes = row->key.len + row->value.len;
        inside = (struct usage){inside.keys + 1, inside.bytes + bytes};
        total = (struct usage){total.keys + 1, total.bytes + bytes};
    }
    if (code == 0)
        print_usage(c, rows.keys.name, total, true);
    spool_end();
    buf_release(&folder);
    rows_release(&rows);
    return code == 0 ? EXIT_DONE : listing_failed(c, &rows.pages, code, &err, nullptr);
}

const struct ctl_command du_command = {
    .command = {.name = "du",
                .usage = "[options] [PREFIX]",
                .summary = "print the keys and bytes in each folder",
                .footer = "Each line has the number of keys, the bytes of keys and values, and a "
                          "folder. The last line\n"
                          "has the total, with the keys that are in no folder. All values under "
                          "PREFIX are read.\n\n"
                          "  raftkv-ctl du | sort -k 2 -n\n",
                .options = options,
                .option_count = OPTIONS_OF_BOTH,
                .operands_max = 1},
    .run = run_du,
};
