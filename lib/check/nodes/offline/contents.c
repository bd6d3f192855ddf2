/* Reads all that a state file holds into memory, and checks what must hold between its parts. */
#include <bsd/sys/endian.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/check/nodes/offline/offline_internal.h"
#include "lib/kv/mirror/mirror.h"

enum { NAME_BYTES = 1 + 8 }; /* of a system row with a kind and a number */

/* ---- rows ---- */

size_t rows_seek(const struct rows *rows, struct slice key)
{
    size_t low = 0, high = rows->count;
    while (low < high) {
        size_t middle = (low + high) / 2;
        if (slice_compare(rows->list[middle].key, key) < 0)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

const struct row *rows_find(const struct rows *rows, struct slice key)
{
    size_t at = rows_seek(rows, key);
    return at < rows->count && slice_compare(rows->list[at].key, key) == 0 ? &rows->list[at]
                                                                           : nullptr;
}

bool row_same_write(const struct row *a, const struct row *b)
{
    return slice_compare(a->key, b->key) == 0 && slice_compare(a->value, b->value) == 0 &&
           a->version == b->version && a->timestamp_ms == b->timestamp_ms && a->lease == b->lease;
}

bool row_same(const struct row *a, const struct row *b)
{
    return row_same_write(a, b) && a->created == b->created && a->writes == b->writes;
}

void rows_require_equal(const struct rows *a, const struct rows *b, const char *what)
{
    REQUIRE(a->count == b->count, "%s has %zu rows instead of %zu", what, b->count, a->count);
    for (size_t i = 0; i < a->count; i++)
        REQUIRE(row_same(&a->list[i], &b->list[i]), "%s has another row of version %" PRIu64, what,
                a->list[i].version);
}

/* ---- accounts ---- */

static bool has_system_row(const struct contents *c, char kind, uint64_t number, struct slice tail)
{
    uint8_t name[SYSTEM_KEY_BYTES] = {(uint8_t)kind};
    be64enc(name + 1, number);
    if (tail.len > 0)
        memcpy(name + NAME_BYTES, tail.data, tail.len);
    return rows_find(&c->system, slice_of(name, NAME_BYTES + tail.len)) != nullptr;
}

/* A move brings leases and their keys in different steps. */
static void check_leases(const struct contents *c)
{
    const struct state_header *h = &c->facts.header;
    bool is_whole = h->shard_revision == 0;
    uint64_t leases = 0, waiters = 0, deadlines = 0, queued = 0;
    for (const struct row *r = c->system.list; r < c->system.list + c->system.count; r++) {
        char kind = kind_of_row(r);
        leases += kind == 'l';
        waiters += kind == 'w';
        deadlines += kind == 'd' || (kind == 'e' && h->format >= STATE_FORMAT_7);
        queued += kind == 'q' ? le64dec(r->value.data + 2 * sizeof(uint64_t)) : 0;
        if (kind == 'l' || kind == 'w')
            REQUIRE((has_system_row(c, 'd', le64dec(r->value.data), r->key) ||
                     has_system_row(c, 'e', le64dec(r->value.data), r->key)) &&
                        le64dec(r->value.data) >= h->next_expiry_ms,
                    "no tick would find the deadline of a lease or a waiter");
    }
    REQUIRE(leases == h->leases && waiters == h->waiters && deadlines == leases + waiters &&
                queued == waiters,
            "the header counts %" PRIu64 " leases and %" PRIu64 " waiters, but there are %" PRIu64
            " and %" PRIu64 ", with %" PRIu64 " deadlines and %" PRIu64 " places in queues",
            h->leases, h->waiters, leases, waiters, deadlines, queued);
    for (const struct row *r = c->keys.list; is_whole && r < c->keys.list + c->keys.count; r++)
        REQUIRE(r->lease == 0 || has_system_row(c, 'k', r->lease, r->key),
                "lease %" PRIu64 " does not list one of its keys", r->lease);
}

void contents_refuse_stray_lists(const struct contents *c)
{
    if (c->facts.header.shard_revision > 0 || c->facts.header.mirror_role == MIRROR_COPYING)
        return;
    for (const struct row *r = c->system.list; r < c->system.list + c->system.count; r++)
        REQUIRE(kind_of_row(r) != 'k' ||
                    has_system_row(c, 'l', be64dec(r->key.data + 1), slice_str("")),
                "a lease has ended, but its list of keys remains");
}

/* The size of the history also counts the journal of a mirror or a move, so the events give only a lower bound. */
static void check_history(const struct contents *c)
{
    const struct state_header *h = &c->facts.header;
    uint64_t bytes = 0, group_bytes = h->floor_bytes;
    for (size_t i = 0; i < c->event_count; i++)
        bytes += c->events[i].row.key.len + c->events[i].row.value.len;
    REQUIRE(h->floor_bytes <= h->open_group_start_bytes &&
                h->open_group_start_bytes <= h->history_bytes &&
                h->history_bytes - h->floor_bytes >= bytes &&
                (h->open_group_version > 0) == (h->history_bytes > h->open_group_start_bytes),
            "the header's sizes of the history contradict its events");
    for (const struct row *r = c->system.list; r < c->system.list + c->system.count; r++) {
        if (kind_of_row(r) != 'g' || be64dec(r->key.data + 1) <= h->floor)
            continue;
        REQUIRE(
            le64dec(r->value.data + sizeof(uint64_t)) > group_bytes &&
                (group_bytes > h->floor_bytes || le64dec(r->value.data) == h->oldest_group_end_ms),
            "a group of events contradicts the header or the group before it");
        group_bytes = le64dec(r->value.data + sizeof(uint64_t));
    }
    REQUIRE(group_bytes == h->open_group_start_bytes,
            "the closed groups of events do not end where the open one begins");
}

/* ---- reading ---- */

static struct slice kept(struct slice bytes)
{
    return bytes.len > 0 ? slice_of(mem_dup(bytes.data, bytes.len), bytes.len) : slice_str("");
}

static struct row row_kept(struct row row)
{
    row.key = kept(row.key);
    row.value = kept(row.value);
    return row;
}

static void *with_room(void *list, size_t count, size_t size)
{
    return (count & (count + 1)) == 0 ? mem_realloc(list, (2 * count + 1) * size) : list;
}

static void rows_add(struct rows *rows, const struct row *row)
{
    rows->list = with_room(rows->list, rows->count, sizeof(*row));
    rows->list[rows->count++] = row_kept(*row);
}

static void take_key(void *contents, const struct row *row)
{
    rows_add(&((struct contents *)contents)->keys, row);
}

static void take_system_row(void *contents, const struct row *row)
{
    rows_add(&((struct contents *)contents)->system, row);
}

static void take_session(void *contents, const struct session *s)
{
    struct contents *c = contents;
    c->sessions = digest_add(c->sessions, session_digest(s));
}

static void take_event(void *contents, const struct event *e)
{
    struct contents *c = contents;
    c->events = with_room(c->events, c->event_count, sizeof(*e));
    c->events[c->event_count++] =
        (struct event){row_kept(e->row), e->deleted, e->expired, e->step, row_kept(e->former)};
}

static void take_finding(void *contents, enum finding kind, const char *line)
{
    struct contents *c = contents;
    if (!c->flaw && (kind == FINDING_WRONG || kind == FINDING_UNKNOWN))
        c->flaw = text("%s", line);
}

const struct contents *contents_inspect(const char *file)
{
    struct contents *c = mem_zalloc(sizeof(*c));
    const struct inspection in = {offline_directory("inspected"), file, {take_finding, c}};
    MUST(state_file_copy(file, in.copy, 1, &offline_err));
    kv_inspect(&in, "kv.1.db",
               &(struct kv_eyes){take_key, take_session, c, take_system_row, take_event},
               &c->facts);
    data_dir_close(in.copy);
    return c;
}

const struct contents *contents_read(const char *file)
{
    const struct contents *c = contents_inspect(file);
    const struct kv_facts *f = &c->facts;
    REQUIRE(!c->flaw, "%s", c->flaw);
    REQUIRE(f->has == 2 * KV_HAS_HEADER - 1 && f->whole && f->format == state_format(&f->header) &&
                f->keys == c->keys.count && f->rows == c->keys.count &&
                f->system_rows == c->system.count && f->events == c->event_count,
            "the inspection of %s has found no flaw, but describes it wrongly", file);
    if (f->header.mirror_role != MIRROR_COPYING) { /* a first copy brings the rows in steps */
        check_leases(c);
        check_history(c);
    }
    return c;
}

void contents_require_equal(const struct contents *a, const struct contents *b, const char *what)
{
    rows_require_equal(&a->keys, &b->keys, what);
    rows_require_equal(&a->system, &b->system, what);
    REQUIRE(a->event_count == b->event_count && digest_equal(a->sessions, b->sessions) &&
                digest_equal(a->facts.digest, b->facts.digest) &&
                a->facts.applied == b->facts.applied,
            "%s has other events, sessions or metadata", what);
}
