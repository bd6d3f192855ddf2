#include "cmd/raftkv-ctl/listing.h"

#include <stdio.h>
#include <string.h>

#include "cmd/raftkv-ctl/spool.h"
#include "cmd/raftkv-ctl/undo/shell_command.h"

constexpr uint32_t PAGE_ITEMS = 1000;

bool listing_no_snapshot;

int listing_check_moment(const struct ctl *c, uint64_t at)
{
    return listing_no_snapshot && at != 0
               ? command_usage(c->command, "--at and --no-snapshot cannot be combined")
               : EXIT_DONE;
}

int listing_failed(const struct ctl *c, const struct client_pages *pages, int code,
                   const struct err *err, const char *about)
{
    const int status = ctl_failed(c, code, err, about);
    if (pages->lost)
        ctl_note("%s: the output is incomplete; repeat the command%s, or give --no-snapshot to "
                 "accept keys from different moments",
                 c->command->name, pages->scan.at != 0 ? " without --at" : "");
    return status;
}

/* Names the bound with which another scan prints the keys beyond `last`. The option --start is inclusive, so its key must be
 * looked up. */
static void name_rest(struct ctl *c, const struct client_scan *scan, struct slice last)
{
    char word[LIMIT_KEY_BYTES + 1] = {};
    struct api_page next = {};
    const struct client_scan probe = {scan->prefix, last, scan->end, .limit = 2, .keys_only = true};
    struct slice bound = scan->reverse ? last : slice_of(nullptr, 0);
    if (!scan->reverse && client_scan(c->client, &probe, &c->reply, &next, nullptr) == 0)
        for (size_t i = next.count; i-- > 0;)
            if (slice_compare(slice_of(next.items[i].key.data, next.items[i].key.len), last) > 0)
                bound = slice_of(next.items[i].key.data, next.items[i].key.len);
    if (bound.len > 0 && bound.len <= LIMIT_KEY_BYTES && !memchr(bound.data, 0, bound.len)) {
        memcpy(word, bound.data, bound.len);
        fprintf(stderr,
                "raftkv-ctl: scan: to print only the remaining keys, as of a later moment, give %s",
                scan->reverse ? "--end" : "--start");
        shell_command_add(word);
        fputc('\n', stderr);
    }
    api_page_release(&next);
}

int listing_print(struct ctl *c, struct client_scan scan, uint64_t limit,
                  void (*print)(const struct api_page *page))
{
    char shown[SHOWN_KEY_BYTES];
    struct client_pages pages = {.scan = scan};
    struct api_page page;
    struct buf last;
    struct err err;
    int code = 0;
    buf_init(&last, LIMIT_KEY_BYTES);
    pages.scan.no_snapshot = listing_no_snapshot;
    for (uint64_t left = limit > 0 ? limit : UINT64_MAX;
         left > 0 && !pages.done && !ferror(stdout);) {
        pages.scan.limit = left < PAGE_ITEMS ? (uint32_t)left : PAGE_ITEMS;
        code = client_pages_next(c->client, &pages, &c->reply, &page, &err);
        if (code != 0)
            break;
        left -= page.count < left ? page.count : left;
        if (left > 0 && !pages.done)
            spool_begin();
        if (c->output == OUTPUT_JSON)
            ctl_print_body(c);
        else
            print(&page);
        if (page.count > 0) {
            buf_clear(&last);
            buf_append(&last, page.items[page.count - 1].key.data,
                       page.items[page.count - 1].key.len);
        }
        api_page_release(&page);
    }
    spool_end();
    const int status = code == 0
                           ? EXIT_DONE
                           : listing_failed(c, &pages, code, &err,
                                            scan.index ? shown_key(scan.index, shown) : nullptr);
    if (pages.lost && last.len > 0 && !scan.index && !scan.delimiter.data)
        name_rest(c, &scan, slice_of(last.data, last.len));
    client_pages_release(&pages);
    buf_release(&last);
    return status;
}
