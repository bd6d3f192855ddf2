/* The load command, which writes the keys of a dump, or of an export of etcd or Consul. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>

#include "cmd/raftkv-ctl/lease/lost.h"
#include "cmd/raftkv-ctl/undo/receipt.h"
#include "cmd/raftkv-ctl/undo/series.h"
#include "lib/base/check.h"
#include "lib/base/text_file.h"
#include "lib/client/coordinate.h"
#include "lib/json/item_stream.h"
#include "lib/kv/lease/lease.h"

/* A batch is sent once a large write follows it, so that undo recognizes the last one; see series.h. */
enum { WAITING_MAX = LIMIT_BATCH_WRITES + SERIES_KEYS_MIN };

struct waiting_write {
    uint64_t hash;   /* of its key */
    uint64_t ttl_ms; /* 0 for a permanent key */
    uint64_t line;
    uint64_t first_line, repeats; /* of the earlier writes of its key, which it replaces */
    size_t bytes;
};

static const char *const formats[] = {
    [ITEM_OF_DUMP] = "dump", [ITEM_OF_ETCD] = "etcd", [ITEM_OF_CONSUL] = "consul", nullptr};
static int format = -1;
static uint64_t leased_ttl_ms;
static bool strict, empty_values;

static const struct opt options[] = {
    {.name = "format",
     .type = OPT_WORD,
     .value = &format,
     .help = "the origin of FILE (default: by its fields)",
     .words = formats},
    {.name = "ttl",
     .type = OPT_DURATION,
     .value = &leased_ttl_ms,
     .argument = "DUR",
     .help = "load keys that have a lease with this TTL, instead of skipping them",
     .min = LEASE_TTL_MIN_MS,
     .max = LEASE_TTL_MAX_MS},
    {.name = "strict",
     .type = OPT_FLAG,
     .value = &strict,
     .help = "exit with status 3 if a key was skipped, or FILE is empty or cut by a limit"},
    {.name = "empty-values",
     .type = OPT_FLAG,
     .value = &empty_values,
     .help = "accept an export without values, and store empty ones"},
};

struct load {
    struct ctl *c;
    struct key_progress progress;
    struct item_stream stream;
    enum item_origin origin; /* of the items so far; ITEM_OF_NOTHING before the first */
    uint64_t line;           /* the number of lines that were taken */
    uint64_t written;        /* the last line up to which everything is written */
    uint64_t leased;         /* the number of keys that were left out */
    struct buf writes;       /* that wait */
    uint32_t count;
    struct waiting_write waiting[WAITING_MAX];
    bool has_values; /* an item so far has had a value */
    struct receipt receipt;
    struct lost_leases lost;
};

static int encode_put(const struct command_write *w, uint64_t ttl_ms, struct buf *out)
{
    int code = buf_append_str(out, "{\"op\":\"put\",");
    if (code == 0 && ttl_ms > 0)
        code = buf_printf(out, "\"ttl\":\"%" PRIu64 "ms\",", ttl_ms);
    code = code ? code : json_bytes_member("key", w->key, out);
    code = code ? code : buf_append_byte(out, ',');
    code = code ? code : json_bytes_member("value", w->value, out);
    return code ? code : buf_append_byte(out, '}');
}

/* A batch cannot give a key a TTL, but a transaction can. */
static int send_transaction(struct ctl *c, struct slice writes, const struct waiting_write *each,
                            struct buf *body, struct err *err)
{
    struct command_write w = {};
    int code = 0;
    for (size_t i = 0; code == 0 && command_write_next(&writes, &w); i++) {
        code = buf_append_str(body, i == 0 ? "{\"then\":[" : ",");
        code = code ? code : encode_put(&w, each[i].ttl_ms, body);
    }
    code = code ? code : buf_append_str(body, "]}");
    return code ? code
                : client_txn_write(c->client, w.key, slice_of(body->data, body->len), &c->reply,
                                   err);
}

static int send_one(struct ctl *c, struct slice writes, uint64_t ttl_ms, struct err *err)
{
    struct command_write w;
    ASSERT(command_write_next(&writes, &w));
    if (ttl_ms == 0)
        return client_put(c->client, w.key, w.value, CONDITION_NONE, 0, &c->reply, err);
    return client_put_leased(c->client, w.key, w.value, (struct client_life){.ttl_ms = ttl_ms},
                             CONDITION_NONE, 0, &c->reply, err);
}

static int send_many(struct ctl *c, struct slice writes, const struct waiting_write *each,
                     uint32_t count, struct err *err)
{
    struct buf body;
    bool has_ttl = false;
    for (uint32_t i = 0; i < count; i++)
        has_ttl |= each[i].ttl_ms > 0;
    if (count > LIMIT_BATCH_WRITES || writes.len > LIMIT_BATCH_BYTES)
        return ERR_TOO_LARGE;
    buf_init(&body, 2 * LIMIT_BATCH_BYTES + LIMIT_BATCH_WRITES * API_BATCH_OP_BYTES);
    ASSERT(has_ttl || api_batch_encode(writes, &body) == 0);
    int code = has_ttl ? send_transaction(c, writes, each, &body, err)
                       : client_batch(c->client, slice_of(body.data, body.len), &c->reply, err);
    buf_release(&body);
    return code;
}

/* A line counts as written only when the write that has replaced it is. */
static void note_written(struct load *l, const struct waiting_write *each, uint32_t count)
{
    l->written = l->line;
    for (const struct waiting_write *w = each + count; w < l->waiting + l->count; w++)
        l->written = MIN(l->written, w->first_line - 1);
    for (uint32_t i = 0; i < count; i++)
        progress_add(&l->progress, 1 + each[i].repeats);
}

static int name_lines(const struct load *l, const struct waiting_write *each, uint32_t count,
                      int code, struct err *err)
{
    if (code != 0 && !l->stream.is_nested)
        err_prefix(err, "lines %" PRIu64 " to %" PRIu64, each->line, each[count - 1].line);
    return code;
}

/* A batch that is too large, or whose keys have too many indexed fields or span shards, is refused, and is then sent in
 * two halves. */
static int send_writes(struct load *l, struct slice writes, const struct waiting_write *each,
                       uint32_t count, struct err *err)
{
    const uint32_t half = count > LIMIT_BATCH_WRITES ? LIMIT_BATCH_WRITES / 2 : count / 2;
    struct slice rest = writes;
    struct command_write w;
    int code = count == 1 ? send_one(l->c, writes, each->ttl_ms, err)
                          : send_many(l->c, writes, each, count, err);
    if (code == 0) {
        receipt_add_write(&l->receipt, l->c->reply.version);
        note_written(l, each, count);
        lost_leases_find_in_batch(&l->lost, writes);
    }
    if (count == 1 || (code != ERR_TOO_LARGE && code != ERR_CROSS_SHARD))
        return name_lines(l, each, count, code, err);
    for (uint32_t i = 0; i < half; i++)
        command_write_next(&rest, &w);
    code = send_writes(l, slice_of(writes.data, writes.len - rest.len), each, half, err);
    return code != 0 ? code : send_writes(l, rest, each + half, count - half, err);
}

/* etcd omits an empty value, so only a whole batch without one shows that the export has only keys. */
static int check_values(const struct load *l, struct err *err)
{
    if (l->has_values || empty_values)
        return 0;
    return err_set(err, ERR_USAGE,
                   "nothing was changed, because these keys have no values, as in an export with "
                   "--keys-only; if their values are empty, give --empty-values");
}

/* Removes `count` waiting writes from number `first` on, which begins at the offset `at`. */
static void forget_writes(struct load *l, uint32_t first, uint32_t count, size_t at, size_t bytes)
{
    l->count -= count;
    l->writes.len -= bytes;
    memmove(l->waiting + first, l->waiting + first + count,
            (l->count - first) * sizeof(*l->waiting));
    memmove(l->writes.data + at, l->writes.data + at + bytes, l->writes.len - at);
}

/* Sends the first `count` waiting writes. If that fails, the others are dropped too. */
static int flush(struct load *l, uint32_t count, struct err *err)
{
    size_t bytes = 0;
    for (uint32_t i = 0; i < count; i++)
        bytes += l->waiting[i].bytes;
    if (count == 0)
        return 0;
    int code = name_lines(l, l->waiting, count, check_values(l, err), err);
    code = code ? code : send_writes(l, slice_of(l->writes.data, bytes), l->waiting, count, err);
    forget_writes(l, 0, code == 0 ? count : l->count, 0, code == 0 ? bytes : l->writes.len);
    return code;
}

/* Returns the number of writes in the first full batch if a large write follows that, and otherwise 0. */
static uint32_t count_due(const struct load *l)
{
    uint32_t count = 0;
    size_t bytes = 0;
    if (l->count < WAITING_MAX && l->writes.len < SERIES_FULL_BYTES + SERIES_LARGE_BYTES)
        return 0;
    while (count < l->count && count < LIMIT_BATCH_WRITES && bytes < SERIES_FULL_BYTES)
        bytes += l->waiting[count++].bytes;
    return l->count - count >= SERIES_KEYS_MIN || l->writes.len - bytes >= SERIES_LARGE_BYTES
               ? count
               : 0;
}

/* A batch may name a key only once, so a repeated key replaces its earlier write. */
static void replace_key(struct load *l, struct slice key, struct waiting_write *later)
{
    size_t at = 0;
    for (uint32_t i = 0; i < l->count; at += l->waiting[i++].bytes) {
        struct slice one = slice_of(l->writes.data + at, l->waiting[i].bytes);
        struct command_write w;
        if (l->waiting[i].hash == later->hash && command_write_next(&one, &w) &&
            slice_compare(w.key, key) == 0) {
            later->first_line = l->waiting[i].first_line;
            later->repeats = l->waiting[i].repeats + 1;
            forget_writes(l, i, 1, at, l->waiting[i].bytes);
            return;
        }
    }
}

static int add_write(struct load *l, const struct reply_item *item, uint64_t ttl_ms,
                     struct err *err)
{
    struct command_write w = {COMMAND_PUT, slice_of(item->key.data, item->key.len),
                              slice_of(item->value.data, item->value.len)};
    struct waiting_write waiting = {hash64(w.key.data, w.key.len, 0), ttl_ms, l->stream.line,
                                    l->stream.item_line, .bytes = command_write_bytes(&w)};
    int code = 0;
    replace_key(l, w.key, &waiting);
    ASSERT(command_write_append(&l->writes, &w) == 0);
    receipt_add_key(&l->receipt, w.key);
    l->receipt.has_leases |= ttl_ms > 0;
    l->waiting[l->count++] = waiting;
    for (uint32_t due; code == 0 && (due = count_due(l)) > 0;)
        code = flush(l, due, err);
    return code;
}

/* A line with the fields of an export may have been decoded already, for example by jq. */
static int decode_line(struct slice text, enum item_origin *origin, struct reply_item *item,
                       struct err *err)
{
    if (item_stream_decode(text, *origin, item, err) != 0)
        return item_stream_decode(text, *origin = ITEM_OF_DUMP, item, err);
    const struct buf *decoded = *origin == ITEM_OF_ETCD ? &item->key : &item->value;
    if (utf8_valid(decoded->data, decoded->len))
        return 0;
    reply_item_release(item);
    return err_set(err, ERR_USAGE,
                   "it may or may not be in base64; give --format %s or --format dump",
                   formats[*origin]);
}

static int decode_item(struct load *l, struct slice text, enum item_origin origin,
                       struct reply_item *item, struct err *err)
{
    if (format >= 0)
        return item_stream_decode(text, (enum item_origin)format, item, err);
    const bool is_certain = origin == ITEM_OF_DUMP || origin == l->origin || l->stream.is_nested;
    int code = is_certain ? item_stream_decode(text, origin, item, err)
                          : decode_line(text, &origin, item, err);
    /* An empty value, as that of a folder, is the same with and without base64. */
    if (code != 0 || origin == l->origin ||
        (!is_certain && origin == ITEM_OF_CONSUL && item->value.len == 0))
        return code;
    if (l->origin != ITEM_OF_NOTHING) {
        reply_item_release(item);
        return err_set(err, ERR_USAGE,
                       "it has the format %s, and the items before it %s; give --format",
                       formats[origin], formats[l->origin]);
    }
    if (origin != ITEM_OF_DUMP)
        ctl_note("load: this is an export of %s, so its base64 is decoded",
                 origin == ITEM_OF_ETCD ? "etcd" : "Consul");
    l->origin = origin;
    return 0;
}

/* A key that was about to expire gets the shortest TTL that a node accepts. */
static int decode_ttl(struct slice text, uint64_t *ttl_ms, struct err *err)
{
    int code = item_stream_ttl(text, ttl_ms, err);
    if (code == 0 && *ttl_ms > LEASE_TTL_MAX_MS)
        return err_set(err, ERR_USAGE, "its TTL is longer than the limit of %" PRIu64 " seconds",
                       (uint64_t)LEASE_TTL_MAX_MS / 1000);
    if (*ttl_ms > 0 && *ttl_ms < LEASE_TTL_MIN_MS)
        *ttl_ms = LEASE_TTL_MIN_MS;
    return code;
}

static int take_item(struct load *l, struct slice text, struct err *err)
{
    const enum item_origin origin = item_stream_origin(text);
    struct reply_item item;
    uint64_t ttl_ms;
    l->line = l->stream.item_line - 1;
    l->stream.is_partial = false;
    if (origin == ITEM_OF_NOTHING)
        return 0;
    if (decode_ttl(text, &ttl_ms, err) != 0 || decode_item(l, text, origin, &item, err) != 0)
        return err_prefix(err, "line %" PRIu64, l->stream.item_line);
    ttl_ms = ttl_ms == 0 && item.lease > 0 ? leased_ttl_ms : ttl_ms;
    const bool is_skipped = item.lease > 0 && ttl_ms == 0;
    if (is_skipped)
        l->leased++;
    l->has_values |= item.has_value;
    int code = is_skipped ? 0 : add_write(l, &item, ttl_ms, err);
    reply_item_release(&item);
    l->line = code == 0 ? l->stream.line : l->line;
    return code;
}

static int take_piece(struct load *l, struct slice rest, bool is_last, struct err *err)
{
    struct slice item;
    int code;
    while ((code = item_stream_next(&l->stream, &rest, &item, err)) == 0 && item.len > 0)
        if (take_item(l, item, err) != 0)
            return err->code;
    code = code || !is_last ? code : item_stream_end(&l->stream, err);
    return code == 0 ? 0 : err_prefix(err, "line %" PRIu64, l->stream.item_line);
}

static int take_file(struct load *l, struct text_file *file, struct err *err)
{
    struct buf text;
    int code = 0;
    buf_init(&text, 2 * (size_t)TEXT_PIECE_BYTES);
    item_stream_init(&l->stream, ITEM_JSON_BYTES);
    while (code == 0 && !file->ended) {
        buf_clear(&text);
        code = text_file_read(file, TEXT_PIECE_BYTES, &text, err);
        code = code ? code : take_piece(l, slice_of(text.data, text.len), file->ended, err);
    }
    item_stream_release(&l->stream);
    buf_release(&text);
    return code;
}

static int report(struct load *l, const char *name, int code, const struct err *err)
{
    int status = EXIT_DONE;
    progress_end(&l->progress);
    if (code != 0) {
        status = ctl_failed(l->c, code, err, name);
        if (l->stream.is_nested && l->progress.keys > 0)
            ctl_note("load: the first %" PRIu64 " keys were written", l->progress.keys);
        else if (l->written > 0 && !l->stream.is_nested)
            ctl_note("load: the first %" PRIu64 " lines, with %" PRIu64 " keys, were written",
                     l->written, l->progress.keys);
    } else if (l->c->output == OUTPUT_JSON) {
        printf("{\"keys\":%" PRIu64 ",\"skipped\":%" PRIu64 "}\n", l->progress.keys, l->leased);
    } else {
        printf("%" PRIu64 "\n", l->progress.keys);
    }
    if (code == 0 && l->stream.is_partial)
        ctl_note("load: the file says that a limit has cut it, so its source has more keys");
    if (l->leased > 0)
        ctl_note("load: %" PRIu64 " keys with a lease were skipped, because they would never "
                 "expire; to load them, give --ttl",
                 l->leased);
    const bool is_empty = code == 0 && l->progress.keys + l->leased == 0;
    if (is_empty)
        ctl_note("load: %s has no keys", name);
    lost_leases_report(&l->lost, nullptr);
    receipt_print(l->c, &l->receipt);
    return code == 0 && strict && (is_empty || l->leased > 0 || l->stream.is_partial)
               ? EXIT_INCOMPLETE
               : status;
}

static int run_load(struct ctl *c, int, const char *const *argv)
{
    struct load l = {
        .c = c, .lost.c = c, .origin = ITEM_OF_NOTHING, .progress.on = isatty(STDERR_FILENO)};
    struct text_file file;
    struct err err, last;
    int code = text_file_open(&file, argv[0], &err);
    if (code != 0)
        return ctl_failed(c, code, &err, nullptr);
    receipt_init(&l.receipt);
    buf_init(&l.writes, 3 * (size_t)LIMIT_ENTRY_BYTES);
    code = take_file(&l, &file, &err);
    /* The lines before an invalid one are written too, so that the user can continue from it. */
    if ((code == 0 || l.count > 0) && flush(&l, l.count, &last) != 0) {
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
                      "FILE may also be an array of those, or the output of -o json scan, of\n"
                      "'etcdctl get -w json' or of 'consul kv export'.\n"
                      "The keys are written in batches, so a load is not atomic. After a failure, "
                      "it says how\n"
                      "many lines were written. A line may have a \"ttl\" in seconds.\n",
            .options = options,
            .option_count = sizeof(options) / sizeof(options[0]),
            .operands_min = 1,
            .operands_max = 1,
        },
    .run = run_load,
};
