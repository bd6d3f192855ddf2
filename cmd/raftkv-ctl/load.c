/* The load command, which writes the keys of a dump, or of an export of etcd or Consul. */
#include <inttypes.h>
#include <poll.h>
#include <stdio.h>
#include <unistd.h>

#include "cmd/raftkv-ctl/item_decoder.h"
#include "cmd/raftkv-ctl/load_queue.h"
#include "lib/base/clock.h"
#include "lib/base/json_writer.h"
#include "lib/base/text_file.h"
#include "lib/kv/lease/lease.h"

/* The number of items that are held back, so that the target's keys can be read for many of them at
 * once. */
enum { HELD_MAX = 256 };

struct held_item {
    struct reply_item item;
    struct load_terms terms;
    uint64_t first_line, line;
};

static const char *const formats[] = {
    [ITEM_OF_DUMP] = "dump", [ITEM_OF_ETCD] = "etcd", [ITEM_OF_CONSUL] = "consul", nullptr};
static int format = -1;
static uint64_t leased_ttl_ms;
static bool strict, no_strict, with_leases, empty_values;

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
     .help = "give keys that have a lease this TTL, instead of the time that they have left",
     .min = LEASE_TTL_MIN_MS,
     .max = LEASE_TTL_MAX_MS},
    {.name = "with-leases",
     .type = OPT_FLAG,
     .value = &with_leases,
     .help = "let a key with a lease replace another such key, which may be a lock"},
    {.name = "no-strict",
     .type = OPT_FLAG,
     .value = &no_strict,
     .help = "exit with status 0 even if something was left out, or FILE is empty or cut"},
    {.name = "strict",
     .type = OPT_FLAG,
     .value = &strict,
     .help = "exit with status 3 in those cases, which is the default; overrides --no-strict"},
    {.name = "empty-values",
     .type = OPT_FLAG,
     .value = &empty_values,
     .help = "accept an export without values, and store empty ones"},
};

struct load {
    struct ctl *c;
    struct load_queue *queue;
    struct load_outcome outcome;
    struct item_decoder input;
    uint64_t line; /* the number of lines that were taken */
    /* The numbers of keys that were left out: without a known time, and with no time left. */
    uint64_t untimed, expired;
    uint64_t flagged; /* the number of keys whose flags of Consul were dropped */
    struct held_item held[HELD_MAX];
    uint32_t held_count;
    struct reply_txn found; /* the target's keys for the next held items that need them */
    size_t found_used;
};

/* Fails if the values so far are missing, or seem to be in base64. Only a whole batch shows that an
 * export has only keys, since etcd omits an empty value. */
static int check_values(const struct load *l, struct err *err)
{
    if (item_decoder_check_base64(&l->input, err) != 0)
        return ERR_USAGE;
    if (l->input.has_values || empty_values)
        return 0;
    return err_set(err, ERR_USAGE,
                   "nothing was changed, because these keys have no values, as in an export with "
                   "--keys-only; if their values are empty, give --empty-values");
}

static int flush(struct load *l, uint32_t count, struct err *err)
{
    struct err flaw;
    const struct load_batch batch = {.count = count,
                                     .line = l->line,
                                     .has_lines = !l->input.stream.is_nested,
                                     .refusal = check_values(l, &flaw) != 0 ? &flaw : nullptr};
    l->found_used = l->found.count; /* the write may change those keys */
    return load_queue_send(l->queue, batch, err);
}

static int add_write(struct load *l, const struct held_item *h, struct err *err)
{
    int code = 0;
    load_queue_add(l->queue, &h->item, h->terms, h->first_line, h->line);
    for (uint32_t due; code == 0 && (due = load_queue_due(l->queue)) > 0;)
        code = flush(l, due, err);
    return code;
}

/* Chooses the lifetime of a key. A stated TTL comes first, then --ttl, and then the time that the
 * key has left. */
static int choose_terms(const struct reply_item *item, const struct item_details *d,
                        struct load_terms *terms, struct err *err)
{
    const bool had_lease = item->lease > 0 || d->expires_ms > 0;
    *terms = (struct load_terms){.ttl_ms = d->ttl_ms == 0 && had_lease ? leased_ttl_ms : d->ttl_ms};
    if (terms->ttl_ms == 0 && d->expires_ms > 0) {
        /* The time is included because the dumps of different clusters may have the same id. */
        const uint64_t identity = item->lease ? hash64(&item->lease, sizeof(item->lease), 0)
                                              : hash64(item->key.data, item->key.len, 0);
        terms->group = hash64(&d->expires_ms, sizeof(d->expires_ms), identity) | 1;
        terms->expires_ms = d->expires_ms;
    }
    if (terms->ttl_ms > LEASE_TTL_MAX_MS || terms->expires_ms > clock_wall_ms() + LEASE_TTL_MAX_MS)
        return err_set(err, ERR_USAGE, "its TTL is longer than the limit of %" PRIu64 " seconds%s",
                       (uint64_t)LEASE_TTL_MAX_MS / 1000, terms->group ? "; give --ttl" : "");
    return 0;
}

static int examine(struct load *l, struct held_item *h, enum load_finding *finding, struct err *err)
{
    if (l->found_used == l->found.count) {
        struct slice keys[HELD_MAX];
        size_t count = 0;
        for (const struct held_item *next = h; next < l->held + l->held_count; next++)
            if (next->terms.group)
                keys[count++] = slice_of(next->item.key.data, next->item.key.len);
        reply_txn_release(&l->found);
        l->found_used = 0;
        const int code = load_writes_read(&l->outcome.target, keys, count, &l->found, err);
        if (code != 0)
            return code;
    }
    const struct reply_result *now = &l->found.results[l->found_used++];
    return load_writes_examine(&l->outcome.target, &h->item,
                               now->existed ? &now->item : &(struct reply_item){}, &h->terms,
                               finding, err);
}

static int place_item(struct load *l, struct held_item *h, struct err *err)
{
    enum load_finding finding = FOUND_NO_LEASE;
    l->line = h->first_line - 1;
    if (!h->terms.group || with_leases)
        return add_write(l, h, err);
    if (load_queue_wait(l->queue, err) != 0)
        return err->code;
    if (examine(l, h, &finding, err) != 0)
        return err_prefix(err, "line %" PRIu64, h->first_line);
    l->outcome.occupied += finding == FOUND_OTHER;
    progress_add(&l->outcome.progress, finding == FOUND_COPY);
    return finding == FOUND_NO_LEASE ? add_write(l, h, err) : 0;
}

/* Queues the writes of the held items, and releases the items. After a failure, the later items are
 * dropped. */
static int place_held(struct load *l, struct err *err)
{
    const uint64_t line = l->line;
    int code = 0;
    for (uint32_t i = 0; i < l->held_count; i++) {
        code = code ? code : place_item(l, &l->held[i], err);
        reply_item_release(&l->held[i].item);
    }
    l->held_count = 0;
    l->line = code == 0 ? line : l->line;
    return code;
}

/* Holds the item back for writing, unless its key has expired or has a lease whose end is unknown.
 * Returns whether the item was kept, in which case `l` owns its buffers. */
static bool hold_item(struct load *l, const struct reply_item *item, struct load_terms terms)
{
    if (item->lease > 0 && terms.ttl_ms == 0 && !terms.group) {
        l->untimed++;
        return false;
    }
    if (terms.group && terms.expires_ms <= clock_wall_ms()) {
        l->expired++;
        return false;
    }
    l->held[l->held_count++] =
        (struct held_item){*item, terms, l->input.stream.item_line, l->input.stream.line};
    return true;
}

static int take_item(struct load *l, struct slice text, struct err *err)
{
    struct reply_item item;
    struct item_details details;
    struct load_terms terms;
    l->line = l->input.stream.item_line - 1;
    int code = item_decoder_read(&l->input, text, &item, &details, err);
    if (code != 0 || item.key.len == 0)
        return code;
    l->flagged += details.has_flags;
    code = choose_terms(&item, &details, &terms, err);
    if (code != 0 || !hold_item(l, &item, terms))
        reply_item_release(&item);
    if (code != 0)
        return err_prefix(err, "line %" PRIu64, l->input.stream.item_line);
    l->line = l->input.stream.line;
    return l->held_count == HELD_MAX ? place_held(l, err) : 0;
}

static int take_items(struct load *l, struct slice rest, bool is_last, struct err *err)
{
    struct slice item;
    int code;
    while ((code = item_stream_next(&l->input.stream, &rest, &item, err)) == 0 && item.len > 0)
        if (take_item(l, item, err) != 0)
            return err->code;
    code = code || !is_last ? code : item_stream_end(&l->input.stream, err);
    return code == 0 ? 0 : err_prefix(err, "line %" PRIu64, l->input.stream.item_line);
}

/* Decodes one piece of the input, and queues the writes of its items. The items before an invalid
 * one are queued too, and their failure is reported in preference. */
static int take_piece(struct load *l, struct slice piece, bool is_last, struct err *err)
{
    struct err earlier;
    const int code = take_items(l, piece, is_last, err);
    if (place_held(l, &earlier) == 0)
        return code;
    *err = earlier;
    return err->code;
}

/* Reads the next piece of the input. If the read would block, the batch in flight is awaited first,
 * because its failure must be reported even if no more input arrives. */
static int read_piece(struct load *l, struct text_file *file, struct buf *text, struct err *err)
{
    const bool has_input = poll(&(struct pollfd){.fd = file->fd, .events = POLLIN}, 1, 0) > 0;
    const int code = has_input ? 0 : load_queue_wait(l->queue, err);
    buf_clear(text);
    return code != 0 ? code : text_file_read(file, TEXT_PIECE_BYTES, text, err);
}

static int take_file(struct load *l, struct text_file *file, struct err *err)
{
    struct buf text;
    int code = 0;
    buf_init(&text, 2 * (size_t)TEXT_PIECE_BYTES);
    item_decoder_init(&l->input, "load", format);
    while (code == 0 && !file->ended) {
        code = read_piece(l, file, &text, err);
        code = code ? code : take_piece(l, slice_of(text.data, text.len), file->ended, err);
    }
    item_decoder_release(&l->input);
    buf_release(&text);
    return code;
}

/* Says what the target lacks although every write has succeeded, and returns whether there is any such thing. */
static bool explain_gaps(const struct load *l, const char *name)
{
    const struct item_stream *s = &l->input.stream;
    const uint64_t skipped = l->untimed + l->outcome.occupied;
    const bool is_cut = s->dumps_begun > s->dumps_ended;
    const bool is_empty = l->outcome.progress.keys + skipped + l->expired == 0;
    if (is_cut)
        ctl_note("load: %s is a dump without its last line, so keys are missing; repeat the dump, "
                 "or give --no-strict if you have removed that line",
                 name);
    if (s->is_partial)
        ctl_note("load: the file says that a limit has cut it, so its source has more keys");
    if (is_empty)
        ctl_note("load: %s has no keys", name);
    if (l->untimed > 0)
        ctl_note("load: %" PRIu64 " keys with a lease were skipped, because the file does not say "
                 "when they expire; to load them, give --ttl",
                 l->untimed);
    if (l->outcome.occupied > 0)
        ctl_note("load: %" PRIu64 " keys with a lease were skipped, because the target has other "
                 "keys with a lease in their place, which may be locks; to replace those, give "
                 "--with-leases",
                 l->outcome.occupied);
    if (l->flagged > 0)
        ctl_note("load: the flags of %" PRIu64
                 " keys were dropped, because RaftKV has no flags; to "
                 "accept that, give --no-strict",
                 l->flagged);
    return is_cut || s->is_partial || is_empty || skipped + l->flagged > 0;
}

static int report(struct load *l, const char *name, int code, const struct err *err)
{
    int status = EXIT_DONE;
    progress_end(&l->outcome.progress);
    if (code != 0) {
        status = ctl_failed(l->c, code, err, name);
        if (l->input.stream.is_nested && l->outcome.progress.keys > 0)
            ctl_note("load: the first %" PRIu64 " keys were written", l->outcome.progress.keys);
        else if (l->outcome.written > 0 && !l->input.stream.is_nested)
            ctl_note("load: the first %" PRIu64 " lines, with %" PRIu64 " keys, were written",
                     l->outcome.written, l->outcome.progress.keys);
    } else if (l->c->output == OUTPUT_JSON) {
        json_line(stdout, "keys", l->outcome.progress.keys, "skipped",
                  l->untimed + l->outcome.occupied, "expired", l->expired);
    } else {
        printf("%" PRIu64 "\n", l->outcome.progress.keys);
    }
    fflush(stdout);
    if (l->expired > 0)
        ctl_note("load: %" PRIu64 " keys have expired since the dump; --ttl would load them too",
                 l->expired);
    if (code == 0 && explain_gaps(l, name) && (strict || !no_strict))
        status = EXIT_INCOMPLETE;
    receipt_print(l->c, &l->outcome.receipt);
    return status;
}

static int run_load(struct ctl *c, int, const char *const *argv)
{
    struct load l = {.c = c, .outcome = {.target.c = c, .progress.on = isatty(STDERR_FILENO)}};
    struct text_file file;
    struct err err, last;
    int code = text_file_open(&file, argv[0], &err);
    if (code != 0)
        return ctl_failed(c, code, &err, nullptr);
    receipt_init(&l.outcome.receipt);
    l.queue = load_queue_new(&l.outcome);
    code = take_file(&l, &file, &err);
    /* The lines before an invalid one are written too, so that the user can continue from it. */
    const uint32_t rest = load_queue_count(l.queue);
    if ((rest > 0 && flush(&l, rest, &last) != 0) || load_queue_wait(l.queue, &last) != 0) {
        err = last;
        code = err.code;
    }
    int status = report(&l, file.name, code, &err);
    text_file_close(&file);
    load_queue_free(l.queue);
    reply_txn_release(&l.found);
    number_map_release(&l.outcome.target.leases);
    number_map_release(&l.outcome.target.ends.times);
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
                      "'etcdctl get -w json', of 'consul kv export' or of Consul's GET /v1/kv.\n"
                      "The keys are written in batches, so a load is not atomic. After a failure, "
                      "it says how\n"
                      "many lines were written. A line may have a \"ttl\" in seconds. Keys with a "
                      "lease keep\n"
                      "the time that they have left.\n",
            .options = options,
            .option_count = sizeof(options) / sizeof(options[0]),
            .operands_min = 1,
            .operands_max = 1,
        },
    .run = run_load,
};
