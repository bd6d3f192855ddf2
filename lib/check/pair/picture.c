/* Describes a state in lines of text, using only the functions through which clients read it. */
#include <inttypes.h>
#include <string.h>

#include "lib/check/pair/world_internal.h"
#include "lib/kv/index/index.h"
#include "lib/kv/lease/lease.h"
#include "lib/kv/watch/history.h"

enum { ALL = 1 << 20, SHOWN_BYTES = 24, LINE_SHOWN_BYTES = 300 };

static const struct identity administrator = {AUTH_MEMBER, 0};

/* This runs after every entry, and printf would take most of a run's time. */
static void add_number(struct buf *out, const char *label, uint64_t number)
{
    char digits[DECIMAL_BYTES];
    buf_append_str(out, label);
    buf_append(out, digits, decimal(number, digits));
}

static void add_bytes(struct buf *out, const char *label, struct slice bytes)
{
    bool shown = bytes.len <= SHOWN_BYTES;
    for (size_t i = 0; i < bytes.len && shown; i++)
        shown = bytes.data[i] >= ' ' && bytes.data[i] <= '~';
    buf_append_str(out, label);
    if (shown)
        buf_append(out, bytes.data, bytes.len);
    else
        add_number(out, "#", hash64(bytes.data, bytes.len, 0) >> 32);
}

static void add_row(struct buf *out, const char *label, const struct row *row)
{
    add_bytes(out, label, row->key);
    add_bytes(out, " = ", row->value);
    add_number(out, " version ", row->version);
    add_number(out, " time ", row->timestamp_ms);
    add_number(out, " created ", row->created);
    add_number(out, " writes ", row->writes);
    add_number(out, " lease ", row->lease);
}

/* ---- keys and events ---- */

static int add_key(void *out, const struct row *row)
{
    add_row(out, "\nkey ", row);
    return 0;
}

void picture_keys(struct world *w, struct member *m, kv_version at, struct buf *out)
{
    const struct state_scan scan = {.limit = ALL, .bytes_max = UINT64_MAX, .at = at};
    struct err err;
    bool more;
    world_expect(w, state_scan(m->state, &scan, add_key, out, &more, &err), &err);
}

static unsigned wants_all(void *out, struct slice key)
{
    (void)out;
    (void)key;
    return EVENT_KEY | EVENT_ROW | EVENT_VALUE | EVENT_FORMER;
}

static bool add_event(void *out, const struct event *e)
{
    add_row(out, e->expired ? "\nexpiry " : e->deleted ? "\ndelete " : "\nput ", &e->row);
    add_number(out, " step ", e->step);
    if (e->former.version > 0)
        add_row(out, " after ", &e->former);
    return true;
}

void picture_events(struct world *w, struct member *m, kv_version after, struct buf *out)
{
    const struct event_reader reader = {out, wants_all, add_event, ALL};
    struct event_position at;
    struct err err;
    at.version = after + 1;
    at.key_len = 0;
    world_expect(w, state_events(m->state, &at, &reader, &err), &err);
}

/* ---- the system table ---- */

struct lease_list {
    struct lease leases[LEASES_MAX];
    size_t count;
};

static void list_lease(void *argument, const struct lease *lease)
{
    struct lease_list *list = argument;
    list->leases[list->count++] = *lease;
}

static void add_lease_key(void *out, struct slice key)
{
    add_bytes(out, " ", key);
}

/* Deadlines are left out, because each cluster has its own clock. */
static void add_leases(struct world *w, struct state *s, struct buf *out)
{
    struct lease_list list = {.count = 0};
    struct buf next;
    struct err err;
    bool more;
    buf_init(&next, LIMIT_KEY_BYTES);
    world_expect(w, state_leases(s, 0, LEASES_MAX, list_lease, &list, &more, &err), &err);
    for (const struct lease *l = list.leases; l < list.leases + list.count; l++) {
        add_number(out, "\nlease ", l->id);
        add_number(out, " ttl ", l->ttl_ms);
        world_expect(
            w, state_lease_keys(s, l->id, slice_str(""), ALL, add_lease_key, out, &next, &err),
            &err);
    }
    buf_release(&next);
    for (size_t i = 0; i < LOCKS; i++) {
        struct lock_queue queue;
        world_expect(w, state_lock_queue(s, slice_str(lock_names[i]), &queue, &err), &err);
        add_number(out, "\nqueue of ", queue.length);
        add_number(out, " behind ", queue.first);
    }
}

void picture_users(const struct auth *a, struct buf *out)
{
    add_number(out, auth_enabled(a) ? "\nauthentication on " : "\nauthentication off ",
               auth_version(a));
    for (const struct auth_user *u = NULL; (u = auth_next_user(a, u));) {
        add_bytes(out, "\nuser ", slice_str(u->name));
        add_number(out, " id ", u->id);
        add_bytes(out, " password ", slice_str(u->password));
        add_number(out, " of ", u->password_version);
        add_number(out, " logins ", u->logins);
        for (uint32_t i = 0; i < u->role_count; i++)
            add_number(out, " role ", u->roles[i]);
        for (const struct auth_token *t = NULL; (t = auth_next_token(u, t));) {
            add_number(out, " token ", t->id);
            add_number(out, " until ", t->expires_ms);
            add_bytes(out, " ", slice_of(t->hash, sizeof(t->hash)));
        }
    }
    for (const struct auth_role *r = NULL; (r = auth_next_role(a, r));) {
        add_bytes(out, "\nrole ", slice_str(r->name));
        add_number(out, " id ", r->id);
        for (const struct auth_right *right = NULL; (right = auth_next_right(r, right));) {
            add_number(out, " access ", right->access);
            add_bytes(out, " from ", right->span.key);
            add_bytes(out, " to ", right->span.end);
        }
    }
}

static void add_index(void *out, const struct index *index)
{
    add_bytes(out, "\nindex ", index->definition.name);
    add_number(out, " id ", index->id);
    add_bytes(out, " prefix ", index->definition.prefix);
    add_bytes(out, " path ", index->definition.path);
    add_bytes(out, " ", slice_str(index_state_names[index->state]));
    add_number(out, " done ", index->done);
}

static int add_found(void *out, const struct row *row)
{
    add_bytes(out, " ", row->key);
    return 0;
}

static void add_indexes(struct world *w, struct state *s, struct buf *out)
{
    struct buf next;
    struct err err;
    buf_init(&next, INDEX_CURSOR_BYTES);
    world_expect(w, state_indexes(s, administrator, add_index, out, &err), &err);
    for (size_t i = 0; i < PAIR_INDEXES; i++) {
        const struct index_query query = {.who = administrator,
                                          .name = slice_str(index_names[i]),
                                          .keys_only = true,
                                          .limit = ALL,
                                          .bytes_max = UINT64_MAX};
        add_bytes(out, "\nlookup in ", query.name);
        int code = state_index_page(s, &query, add_found, out, &next, &err);
        add_bytes(out, " ", slice_str(err_name(code)));
    }
    buf_release(&next);
}

void picture_state(struct world *w, struct member *m, struct buf *out)
{
    const struct state_header *h = state_header(m->state);
    struct buf changes;
    struct err err;
    picture_keys(w, m, 0, out);
    add_number(out, "\ntotals: leases ", h->leases);
    add_number(out, " waiters ", h->waiters);
    add_number(out, " indexes ", h->indexes);
    add_number(out, " building ", h->building);
    add_number(out, " dropping ", h->dropping);
    add_leases(w, m->state, out);
    add_indexes(w, m->state, out);
    buf_init(&changes, TEXT_BYTES_MAX);
    if (world_expect(w, state_auth_changes(m->state, &changes, &err), &err))
        auth_update(m->auth, bytes_of(&changes));
    buf_release(&changes);
    picture_users(m->auth, out);
}

void picture_base(struct world *w, struct member *m, struct buf *out)
{
    const struct state_base *keys = base_map_base(m->map);
    for (const struct state_base *t = keys; t; t = t->system) {
        struct row row;
        struct err err;
        world_expect(w, t->seek(t->self, slice_str(""), false, true, &err), &err);
        while (t->next(t->self, &row, NULL) == 0) {
            add_bytes(out, t == keys ? "\nkeys " : "\nsystem ", slice_of(row.key.data, 1));
            add_row(out, " ", &row);
        }
    }
}

/* ---- comparison ---- */

static int line_length(struct slice text, size_t from)
{
    size_t len = 0;
    while (from + len < text.len && text.data[from + len] != '\n' && len < LINE_SHOWN_BYTES)
        len++;
    return (int)len;
}

void picture_compare(struct world *w, const char *what, struct slice expected, struct slice found)
{
    size_t same = 0, line = 0;
    if (slice_compare(expected, found) == 0)
        return;
    while (same < expected.len && same < found.len && expected.data[same] == found.data[same])
        same++;
    bool at_border = line_length(expected, same) == 0 && line_length(found, same) == 0;
    for (size_t i = 0; i < same; i++)
        if (found.data[i] == '\n')
            line = i + 1;
    line = at_border ? same + 1 : line;
    world_fail(w, "%s: expected \"%.*s\", found \"%.*s\"", what, line_length(expected, line),
               line < expected.len ? (const char *)expected.data + line : "",
               line_length(found, line), line < found.len ? (const char *)found.data + line : "");
}
