#include "cmd/raftkv-ctl/undo/authors.h"

#include <sys/param.h>

#include "lib/base/mem.h"
#include "lib/client/auth.h"
#include "lib/client/log_read.h"

enum { EARLIER_ENTRIES = 64 }; /* a search begins this far before the likeliest entry */

struct authors {
    struct client *client; /* separate, because the command's is busy with the history */
    struct client_reply reply;
    struct reply_auth users;
    struct err failure;
    raft_index end;     /* of the log, when it was last asked for */
    kv_version version; /* at that index */
    uint64_t end_ms;    /* no later entry has an earlier time */
    uint64_t oldest_ms; /* if not 0, the log may lack entries up to this time */
    bool is_sharded;
    struct entry **entries; /* one page of the log */
    size_t count;
    raft_index last;            /* of the page */
    uint64_t first_ms, last_ms; /* of its commands; 0 if it has none */
};

static bool decode(const struct entry *e, struct command *c)
{
    return e->kind == RAFT_NORMAL && command_decode_quickly(e, c) == 0;
}

/* ---- pages ---- */

static void drop_page(struct authors *a)
{
    for (size_t i = 0; i < a->count; i++)
        entry_unref(a->entries[i]);
    mem_free(a->entries);
    a->entries = nullptr;
    a->count = a->first_ms = a->last_ms = 0;
}

static int read_page(struct authors *a, raft_index after, struct err *err)
{
    struct log_page page;
    struct command c;
    drop_page(a);
    int code =
        client_log_read(a->client, &(struct log_query){.after = after}, &a->reply, &page, err);
    if (code != 0)
        return code;
    if (page.entries.len > 0)
        code = entries_decode(page.entries, page.after.index + 1, &a->entries, &a->count, err);
    a->last = page.after.index + a->count;
    a->is_sharded = page.shard_revision > 0;
    if (page.complete_ms > 0) {
        a->end = a->last;
        a->end_ms = page.complete_ms;
        a->version = page.version;
    }
    for (size_t i = 0; i < a->count; i++)
        if (decode(a->entries[i], &c) && c.wall_ms > 0) {
            a->first_ms = a->first_ms ? a->first_ms : c.wall_ms;
            a->last_ms = c.wall_ms;
        }
    return code;
}

/* Reads the page that has the first entry of the item's time, by bisection. The first guess is right unless the distance of
 * versions and indexes has changed since. */
static int seek(struct authors *a, const struct reply_item *item, struct err *err)
{
    const uint64_t ms = item->timestamp_ms;
    if (a->first_ms < ms && ms <= a->last_ms)
        return 0;
    int code = ms >= a->end_ms ? read_page(a, 0, err) : 0;
    const uint64_t back = a->version - MIN(item->version, a->version) + EARLIER_ENTRIES;
    raft_index low = 1, high = a->end, probe = back < a->end ? a->end - back : low;
    bool is_at_beginning = false;
    for (; code == 0 && low < high; probe = low + (high - low) / 2) {
        code = read_page(a, probe, err);
        if (code == ERR_COMPACTED || (code == 0 && a->last_ms < ms)) {
            is_at_beginning = code == ERR_COMPACTED;
            low = is_at_beginning || a->count == 0 ? probe + 1 : a->last;
            code = 0;
        } else if (a->first_ms < ms) {
            return code;
        } else {
            high = probe;
        }
    }
    code = code ? code : read_page(a, low, err);
    if (code == 0 && is_at_beginning)
        a->oldest_ms = a->first_ms;
    return code;
}

/* ---- one change ---- */

struct search {
    struct slice key;
    bool names_key, may_change; /* the present entry */
    bool found, is_named, is_ambiguous;
    uint64_t user;
};

static void note_change(void *search, const struct command_change *change)
{
    struct search *s = search;
    switch (change->kind) {
    case COMMAND_CHANGES_KEY: s->names_key |= slice_compare(change->key, s->key) == 0; break;
    case COMMAND_CHANGES_ANY: s->may_change = true; break;
    }
}

static void examine(struct search *s, const struct entry *e, const struct command *c)
{
    if (c->op != COMMAND_PUT && c->op != COMMAND_DELETE && c->op != COMMAND_BATCH &&
        c->op != COMMAND_TXN)
        return;
    s->names_key = s->may_change = false;
    command_changes(e, note_change, s);
    if (!s->names_key && !s->may_change)
        return;
    s->is_ambiguous |= s->found && s->user != c->who.user;
    s->is_named |= s->names_key;
    s->found = true;
    s->user = c->who.user;
}

/* Returns the position of the page's first entry with this time or a later one. */
static size_t first_from(const struct authors *a, uint64_t ms)
{
    struct command c;
    size_t low = 0, high = a->count;
    while (low < high) {
        const size_t middle = low + (high - low) / 2;
        size_t timed = middle;
        while (timed < high && !(decode(a->entries[timed], &c) && c.wall_ms > 0))
            timed++;
        if (timed < high && c.wall_ms < ms)
            low = timed + 1;
        else
            high = middle;
    }
    return low;
}

/* Examines all log entries with the item's time. The entries of one millisecond may continue on the
 * next pages. */
static int search_log(struct authors *a, const struct reply_item *item, struct search *s,
                      struct err *err)
{
    const uint64_t ms = item->timestamp_ms;
    struct command c;
    int code = seek(a, item, err);
    for (; code == 0 && ms > a->oldest_ms; code = read_page(a, a->last, err)) {
        for (size_t i = first_from(a, ms); i < a->count; i++) {
            if (!decode(a->entries[i], &c))
                continue;
            if (c.wall_ms > ms)
                return 0;
            if (c.wall_ms == ms)
                examine(s, a->entries[i], &c);
        }
        if (a->last >= a->end)
            break;
    }
    return code;
}

const char *authors_find(struct authors *a, const struct reply_event *e)
{
    struct search s = {.key = slice_of(e->item.key.data, e->item.key.len)};
    struct err err;
    if (!a || a->failure.code != 0 || e->expired || e->item.timestamp_ms <= a->oldest_ms)
        return nullptr;
    const int code = search_log(a, &e->item, &s, &err);
    if (code != 0 && code != ERR_COMPACTED)
        err_reword(&a->failure, code, &err, "some writers are missing: %s", err.text);
    /* In a sharded store, the key may have been changed by the log of another shard. */
    if (code != 0 || !s.found || s.is_ambiguous || (a->is_sharded && !s.is_named))
        return nullptr;
    for (size_t i = 0; s.user != 0 && i < a->users.count; i++)
        if (a->users.subjects[i].id == s.user)
            return a->users.subjects[i].name;
    return nullptr;
}

/* ---- life cycle ---- */

int authors_open(struct ctl *c, struct authors **out, struct err *err)
{
    const struct client_options how = {.endpoints = c->endpoints,
                                       .timeout_ms = (uint32_t)c->timeout_ms};
    bool enabled;
    *out = nullptr;
    int code = ctl_check_admin(c, c->client, &enabled, err);
    if (code != 0 || !enabled)
        return code;
    struct authors *a = mem_zalloc(sizeof(*a));
    client_reply_init(&a->reply);
    code = client_new(&how, &a->client, err);
    if (code == 0)
        code = client_auth_read(a->client, REPLY_USER_IDS, nullptr, &a->reply, &a->users, err);
    if (code == 0)
        *out = a;
    else
        authors_close(a, nullptr);
    return code;
}

int authors_close(struct authors *a, struct err *err)
{
    if (!a)
        return 0;
    const int code = a->failure.code;
    if (code != 0 && err)
        *err = a->failure;
    drop_page(a);
    reply_auth_release(&a->users);
    client_reply_release(&a->reply);
    client_free(a->client);
    mem_free(a);
    return code;
}
