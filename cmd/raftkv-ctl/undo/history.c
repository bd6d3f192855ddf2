/* The history command, which lists the retained changes of a key, or the writes below a prefix. */
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "cmd/raftkv-ctl/undo/authors.h"
#include "cmd/raftkv-ctl/undo/changes.h"
#include "cmd/raftkv-ctl/undo/series.h"
#include "lib/base/check.h"
#include "lib/base/json_writer.h"

static const char *history_prefix;
static bool history_all, history_writers;

static const struct opt options[] = {
    {.name = "prefix",
     .type = OPT_STRING,
     .value = &history_prefix,
     .argument = "PREFIX",
     .help = "print the writes that have changed keys that begin with PREFIX"},
    {.name = "all",
     .type = OPT_FLAG,
     .value = &history_all,
     .help = "print the writes of all keys"},
    {.name = "writers",
     .type = OPT_FLAG,
     .value = &history_writers,
     .help = "also print the user who made each change, as on a terminal"},
};

/* One line for a prefix: a write, or the writes of one large delete. */
struct summary {
    uint64_t version, last_version, time_ms, last_ms, keys;
    bool is_cut;           /* the last write has as many keys as one range delete takes */
    const char *op, *user; /* the latter is NULL if it is not known */
    struct buf first_key, last_key;
};

struct history {
    struct ctl *c;
    uint64_t printed; /* the version of the last line */
    uint64_t oldest;  /* that of the first change */
    struct summary line;
    struct authors *authors; /* NULL if none can be known */
    bool shows_users;
};

static const char *op_of(const struct reply_event *e)
{
    static const char expire[] = "expire"; /* the results are compared by address */
    return e->expired ? expire : reply_op_names[e->deleted ? REPLY_DELETE : REPLY_PUT];
}

/* Rows that were converted from etcd have no time. */
static const char *time_text(uint64_t ms, char out[HISTORY_POINT_TEXT_BYTES])
{
    return ms > 0 ? history_point_text(HISTORY_POINT_TIME | ms, out) : "-";
}

static void print_user(const struct history *h, const char *user)
{
    if (!h->shows_users)
        return;
    print_escaped(slice_str(user ? user : "-"));
    putchar('\t');
}

/* ---- a key ---- */

static void print_change(struct history *h, const struct reply_event *e)
{
    char time[HISTORY_POINT_TEXT_BYTES];
    const struct reply_item *item = &e->item;
    if (item->version <= h->printed)
        return;
    h->printed = item->version;
    const char *user = authors_find(h->authors, e);
    if (h->c->output == OUTPUT_JSON) {
        print_event_json(e, user, false);
        return;
    }
    printf("%" PRIu64 "\t%s\t", item->version, time_text(item->timestamp_ms, time));
    print_user(h, user);
    fputs(op_of(e), stdout);
    if (!e->deleted) {
        putchar('\t');
        print_escaped(slice_of(item->value.data, item->value.len));
    }
    putchar('\n');
}

static void print_row(struct history *h, const struct row *row)
{
    struct reply_event e = {.item = {.has_value = true,
                                     .version = row->version,
                                     .timestamp_ms = row->timestamp_ms,
                                     .created = row->created,
                                     .writes = row->writes,
                                     .lease = row->lease}};
    buf_init(&e.item.key, row->key.len);
    buf_init(&e.item.value, row->value.len);
    buf_append(&e.item.key, row->key.data, row->key.len);
    buf_append(&e.item.value, row->value.data, row->value.len);
    print_change(h, &e);
    reply_item_release(&e.item);
}

/* The row that the first event has replaced is older than the history, but is known too. */
static bool take_change(void *history, const struct reply_events *version)
{
    struct history *h = history;
    const struct reply_event *e = version->events;
    h->oldest = h->oldest ? h->oldest : e->item.version;
    if (e->has_before)
        print_change(h, &(struct reply_event){.item = e->before});
    print_change(h, e);
    return !ferror(stdout);
}

/* ---- a prefix ---- */

static void print_summary_json(struct history *h)
{
    const struct summary *s = &h->line;
    json_line(stdout, "version", s->version, "last_version", s->last_version, "timestamp",
              s->time_ms, "op", s->op, "keys", s->keys, "first_key",
              json_bytes(json_contents(&s->first_key)), "last_key",
              json_bytes(json_contents(&s->last_key)), "user",
              JSON_IF(s->user, json_bytes(slice_str(s->user))));
}

static void print_summary_text(struct history *h)
{
    const struct summary *s = &h->line;
    char time[HISTORY_POINT_TEXT_BYTES];
    printf("%" PRIu64, s->version);
    if (s->last_version > s->version)
        printf("..%" PRIu64, s->last_version);
    printf("\t%s\t", time_text(s->time_ms, time));
    print_user(h, s->user);
    printf("%s\t%" PRIu64 " key%s\t", s->op, s->keys, s->keys == 1 ? "" : "s");
    print_escaped(slice_of(s->first_key.data, s->first_key.len));
    if (s->keys > 1) {
        putchar('\t');
        print_escaped(slice_of(s->last_key.data, s->last_key.len));
    }
    putchar('\n');
}

static void end_summary(struct history *h)
{
    if (h->line.keys == 0)
        return;
    (h->c->output == OUTPUT_JSON ? print_summary_json : print_summary_text)(h);
    h->printed = h->line.last_version;
    h->line.keys = 0;
}

static void copy_key(struct buf *to, const struct buf *from)
{
    buf_clear(to);
    buf_append(to, from->data, from->len);
}

static bool may_continue_delete(const struct summary *s, const char *op,
                                const struct reply_event *first)
{
    const struct reply_item *item = &first->item;
    return s->keys > 0 && op == s->op && op == op_of(first) && first->deleted &&
           item->timestamp_ms - s->last_ms < SERIES_PAUSE_MS &&
           slice_compare(slice_of(item->key.data, item->key.len),
                         slice_of(s->last_key.data, s->last_key.len)) > 0;
}

static bool take_write(void *history, const struct reply_events *version)
{
    struct history *h = history;
    struct summary *s = &h->line;
    const struct reply_event *first = version->events, *last = first + version->count - 1;
    const char *op = op_of(first);
    size_t bytes = 0;
    for (const struct reply_event *e = first; e <= last; e++) {
        op = op_of(e) == op ? op : "write";
        bytes += e->item.key.len;
    }
    h->oldest = h->oldest ? h->oldest : first->item.version;
    const char *user = authors_find(h->authors, first);
    const bool may_continue = may_continue_delete(s, op, first);
    const bool is_same_write = s->keys > 0 && first->item.version == s->last_version;
    if (is_same_write) {
        s->op = op == s->op ? op : "write";
    } else if (!may_continue || !s->is_cut) {
        const bool is_doubtful = may_continue && s->keys >= SERIES_KEYS_MIN;
        end_summary(h);
        if (is_doubtful && fflush(stdout) == 0)
            ctl_note("history: %" PRIu64 "..%" PRIu64 " may be one delete", s->version,
                     first->item.version);
        s->version = first->item.version;
        s->time_ms = first->item.timestamp_ms;
        s->op = op;
        s->user = user;
        copy_key(&s->first_key, &first->item.key);
    }
    s->user = user == s->user ? user : nullptr;
    s->last_version = first->item.version;
    s->last_ms = first->item.timestamp_ms;
    s->keys += version->count;
    s->is_cut = version->count == state_options_default.txn_rows_max ||
                (bytes + LIMIT_KEY_BYTES > COMMAND_DELETED_BYTES &&
                 bytes < COMMAND_DELETED_BYTES + LIMIT_KEY_BYTES);
    copy_key(&s->last_key, &last->item.key);
    return !ferror(stdout);
}

/* ---- both ---- */

/* Prints a note if revert and undo cannot go back as far as the listed history. A watch also gets
 * the changes from before the last move of its keys, which a read cannot go back to. */
static void note_move(struct history *h, const struct selection *keys)
{
    struct err err;
    if (h->oldest > 1 && selection_version_at(h->c, keys, h->oldest - 1, &(uint64_t){}, nullptr,
                                              &err) == ERR_COMPACTED) {
        fflush(stdout);
        ctl_note("history: revert and undo can go back only to version %" PRIu64,
                 h->c->reply.oldest);
    }
}

/* Prints the history of the selected keys, which must belong to one shard. */
static int print_shard(struct history *h, struct changes *changes, struct err *err)
{
    int code = selection_version_at(h->c, &changes->keys, CLIENT_NOW, &changes->last, nullptr, err);
    h->oldest = 0;
    changes->first = 1;
    code = code ? code : changes_read_retained(h->c, changes, err);
    end_summary(h);
    if (code == 0)
        note_move(h, &changes->keys);
    return code;
}

static int print_writes(struct history *h, struct selection keys, struct err *err)
{
    struct changes changes = {keys, .visit = take_write, .argument = h};
    int code = print_shard(h, &changes, err);
    const struct slice border = slice_of(changes.border, changes.border_len);
    if (code != ERR_CROSS_SHARD || slice_compare(border, keys.start) <= 0 ||
        (keys.end.data && slice_compare(border, keys.end) >= 0))
        return code;
    char shown[SHOWN_KEY_BYTES];
    code = print_writes(h, (struct selection){keys.name, .start = keys.start, .end = border}, err);
    if (code != 0)
        return code;
    fflush(stdout);
    ctl_note("history: the keys from %s on belong to another shard, which has its own versions",
             shown_bytes(border, shown));
    return print_writes(h, (struct selection){keys.name, .start = border, .end = keys.end}, err);
}

static int print_key(struct history *h, struct selection key, struct err *err)
{
    struct changes changes = {key, .with_values = true, .with_replaced_rows = true,
                              .visit = take_change, .argument = h};
    struct rows present = {.c = h->c, .keys = key, .at = CLIENT_NOW};
    const struct row *row = nullptr;
    int code = rows_next(&present, &row, err);
    code = code ? code : print_shard(h, &changes, err);
    if (code == 0 && row)
        print_row(h, row);
    rows_release(&present);
    return code;
}

/* Prepares the column of the writers, for a terminal or with --writers. A further column would
 * break the scripts that read the lines, so they must ask for it. */
static int open_authors(struct history *h, struct err *err)
{
    if (!history_writers && !isatty(STDOUT_FILENO))
        return 0;
    const int code = authors_open(h->c, &h->authors, err);
    h->shows_users = history_writers || h->authors;
    if (history_writers && code == 0 && !h->authors)
        ctl_note("history: authentication is off, so the writers are not known");
    return history_writers && code != 0 ? err_prefix(err, "--writers") : 0;
}

static int run_history(struct ctl *c, int argc, const char *const *argv)
{
    struct history h = {.c = c};
    struct selection keys;
    char shown[SHOWN_KEY_BYTES];
    struct err err;
    if (selection_from(c, argc > 0 ? argv[0] : nullptr, history_prefix, history_all, &keys) !=
        EXIT_DONE)
        return EXIT_USAGE;
    buf_init(&h.line.first_key, LIMIT_KEY_BYTES);
    buf_init(&h.line.last_key, LIMIT_KEY_BYTES);
    int code = open_authors(&h, &err);
    code = code ? code : (keys.is_key ? print_key : print_writes)(&h, keys, &err);
    const int closed = authors_close(h.authors, code == 0 ? &err : nullptr);
    code = code ? code : closed;
    buf_release(&h.line.first_key);
    buf_release(&h.line.last_key);
    if (code == 0 && h.printed == 0)
        code = err_set(
            &err, ERR_NOT_FOUND, "%s",
            keys.is_key
                ? "no such key, and the history has no change of it; for a folder, give --prefix"
                : "the history has no change of these keys");
    return code == 0
               ? EXIT_DONE
               : ctl_failed(c, code, &err, keys.is_key ? shown_bytes(keys.name, shown) : nullptr);
}

const struct ctl_command history_command = {
    .command =
        {.name = "history",
         .usage = "[options] KEY | --prefix PREFIX | --all",
         .summary = "print the history of a key, or the writes below a prefix",
         .footer =
             "Each line has the version, the time and the operation. The value of KEY follows, or "
             "else\n"
             "the number of keys, and the first and the last of them. The oldest line is first.\n"
             "For an administrator, the writer follows the time; it is - if the log does not "
             "tell.\n\n"
             "  raftkv-ctl history cfg/limit\n"
             "  raftkv-ctl history --prefix cfg/\n",
         .options = options,
         .option_count = sizeof(options) / sizeof(options[0]),
         .operands_max = 1},
    .run = run_history,
    .reads_latest = true,
};
