/* The dump and load commands, which copy keys to and from a file with one JSON object per line. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "cmd/raftkv-ctl/ctl.h"
#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/base/text_file.h"

enum {
    PAGE_ITEMS = 1000,
    BATCH_BYTES = 1 << 20, /* a larger value is written alone, by a put */
};

/* ---- dump ---- */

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
    char *cursor = NULL;
    uint64_t version = 0;
    int code;
    do {
        scan.cursor = cursor;
        code = client_scan(c->client, &scan, &c->reply, NULL, &err);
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
        return ctl_failed(c, code, &err, NULL);
    }
    mem_free(cursor);
    if (progress.on && fflush(stdout) == 0 && !ferror(stdout))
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
            .operands_max = 1,
        },
    .run = run_dump,
};

/* ---- load ---- */

struct load {
    struct ctl *c;
    struct key_progress progress;
    uint64_t line;     /* the number of lines that were taken */
    uint64_t written;  /* the last line up to which everything is written */
    uint64_t leased;   /* the number of keys that were left out */
    struct buf writes; /* the next batch */
    uint32_t count;
    uint64_t hashes[LIMIT_BATCH_WRITES]; /* of its keys */
};

/* A batch whose keys have too many indexed fields or span shards is refused, and is then sent in
 * two halves. */
static int send_writes(struct ctl *c, struct slice writes, uint32_t count, struct err *err)
{
    struct slice rest = writes;
    struct command_write w;
    struct buf body;
    if (count == 1 && command_write_next(&rest, &w))
        return client_put(c->client, w.key, w.value, CONDITION_NONE, 0, &c->reply, err);
    buf_init(&body, 2 * BATCH_BYTES + LIMIT_BATCH_WRITES * API_BATCH_OP_BYTES);
    ASSERT(api_batch_encode(writes, &body) == 0);
    int code = client_batch(c->client, slice_of(body.data, body.len), &c->reply, err);
    buf_release(&body);
    if (code != ERR_TOO_LARGE && code != ERR_CROSS_SHARD)
        return code;
    for (uint32_t i = 0; i < count / 2; i++)
        command_write_next(&rest, &w);
    code = send_writes(c, slice_of(writes.data, writes.len - rest.len), count / 2, err);
    return code != 0 ? code : send_writes(c, rest, count - count / 2, err);
}

static int flush(struct load *l, struct err *err)
{
    const struct slice writes = slice_of(l->writes.data, l->writes.len);
    int code = l->count > 0 ? send_writes(l->c, writes, l->count, err) : 0;
    if (code == 0) {
        progress_add(&l->progress, l->count);
        l->written = l->line;
    } else {
        err_prefix(err, "lines %" PRIu64 " to %" PRIu64, l->written + 1, l->line);
    }
    l->count = 0;
    buf_clear(&l->writes);
    return code;
}

/* A batch may name a key only once, so a repeated key begins the next one. */
static int add_write(struct load *l, const struct reply_item *item, struct err *err)
{
    struct command_write w = {COMMAND_PUT, slice_of(item->key.data, item->key.len),
                              slice_of(item->value.data, item->value.len)};
    uint64_t hash = hash64(w.key.data, w.key.len, 0);
    bool full =
        l->count == LIMIT_BATCH_WRITES || l->writes.len + command_write_bytes(&w) > BATCH_BYTES;
    for (uint32_t i = 0; i < l->count && !full; i++)
        full = l->hashes[i] == hash;
    int code = full ? flush(l, err) : 0;
    if (code == 0) {
        ASSERT(command_write_append(&l->writes, &w) == 0);
        l->hashes[l->count++] = hash;
    }
    return code;
}

static int take_line(struct load *l, struct slice text, struct err *err)
{
    struct reply_item item;
    size_t blanks = 0;
    int code = 0;
    while (blanks < text.len && (text.data[blanks] == ' ' || text.data[blanks] == '\t'))
        blanks++;
    if (blanks < text.len) {
        if (dump_line_decode(text, &item, err) != 0)
            return err_prefix(err, "line %" PRIu64, l->line + 1);
        l->leased += item.lease > 0;
        code = item.lease > 0 ? 0 : add_write(l, &item, err);
        reply_item_release(&item);
    }
    l->line += code == 0;
    return code;
}

static int take_file(struct load *l, struct text_file *file, struct err *err)
{
    struct buf text;
    int code = 0;
    buf_init(&text, ITEM_JSON_BYTES + 2 * TEXT_PIECE_BYTES);
    while (code == 0 && !file->ended) {
        size_t from = 0, searched = text.len;
        code = text_file_read(file, TEXT_PIECE_BYTES, &text, err);
        if (code == ERR_TOO_LARGE)
            err_set(err, code, "line %" PRIu64 " is longer than any key and value", l->line + 1);
        for (const uint8_t *end; code == 0 && searched < text.len &&
                                 (end = memchr(text.data + searched, '\n', text.len - searched));) {
            code = take_line(l, slice_of(text.data + from, (size_t)(end - text.data) - from), err);
            from = searched = (size_t)(end - text.data) + 1;
        }
        if (from > 0)
            buf_consume(&text, from);
    }
    if (code == 0 && text.len > 0)
        code = take_line(l, slice_of(text.data, text.len), err);
    buf_release(&text);
    return code;
}

static int report(struct load *l, const char *name, int code, const struct err *err)
{
    int status = EXIT_DONE;
    progress_end(&l->progress);
    if (code != 0) {
        status = ctl_failed(l->c, code, err, name);
        if (l->written > 0)
            ctl_note("load: the first %" PRIu64 " lines, with %" PRIu64 " keys, were written",
                     l->written, l->progress.keys);
    } else if (l->c->output == OUTPUT_JSON) {
        printf("{\"keys\":%" PRIu64 ",\"skipped\":%" PRIu64 "}\n", l->progress.keys, l->leased);
    } else {
        printf("%" PRIu64 "\n", l->progress.keys);
    }
    if (l->leased > 0)
        ctl_note("load: %" PRIu64 " keys with a lease were skipped, because they would never "
                 "expire; to load them, remove their \"lease\" field",
                 l->leased);
    return status;
}

static int run_load(struct ctl *c, int argc, const char *const *argv)
{
    (void)argc;
    struct load l = {.c = c, .progress.on = isatty(STDERR_FILENO)};
    struct text_file file;
    struct err err, last;
    int code = text_file_open(&file, argv[0], &err);
    if (code != 0)
        return ctl_failed(c, code, &err, NULL);
    buf_init(&l.writes, LIMIT_ENTRY_BYTES);
    code = take_file(&l, &file, &err);
    /* The lines before an invalid one are written too, so that the user can continue from it. */
    if ((code == 0 || l.count > 0) && flush(&l, &last) != 0) {
        err = last;
        code = err.code;
    }
    int status = report(&l, file.name, code, &err);
    text_file_close(&file);
    buf_release(&l.writes);
    return status;
}

const struct ctl_command load_command = {
    .command =
        {
            .name = "load",
            .usage = "[options] FILE",
            .summary = "write the keys of a dump, and print their number",
            .footer = "Each line of FILE (- for standard input) is a JSON object:\n"
                      "  {\"key\":\"a\",\"value\":\"1\"}\n"
                      "The keys are written in batches, so a load is not atomic. After a failure, "
                      "it says how\n"
                      "many lines were written. Keys with a lease are skipped.\n",
            .operands_min = 1,
            .operands_max = 1,
        },
    .run = run_load,
};
