/*
 * Writes a memtable to the tables of a state file.
 *
 * Rows are written in key order, with one write for all changes of a key. That write also
 * reports the row that it replaces, so the changes can be completed to events. The bodies of the
 * events are kept in memory, and a second pass packs them into blocks in the order of events. A
 * memtable that keeps no history has one change for each key, whose row is stored as it is.
 *
 * A bulk delete is in the order of events already, so the second pass writes its keys one by one.
 *
 * The digest is maintained by subtracting the digest of each old row and adding that of the new
 * one. The result does not depend on the order of the writes or on the borders of memtables, so it
 * is the same on every member at the same applied index.
 */
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/store/state/kv_tables_internal.h"

enum {
    PACE_ROW_BYTES = 4096, /* handling a row takes about as long as copying this many bytes */
    PACE_BYTES = 128 * PACE_ROW_BYTES, /* between two rests; well under a millisecond of work */
};

static const char *const statements[SQL_STATEMENTS] = {
    [SQL_LARGE_PUT] = KV_LARGE_INSERT,
    [SQL_LARGE_LENGTH] = KV_LARGE_LENGTH,
    [SQL_LARGE_DELETE] = "DELETE FROM large WHERE id=?1",
    [SQL_BLOCK_PUT] = "INSERT OR REPLACE INTO history(id, events) VALUES(nullif(?1, 0), ?2)",
    [SQL_BLOCK_FIRST] = "SELECT id, events FROM history ORDER BY id LIMIT 1",
    [SQL_BLOCK_DELETE] = "DELETE FROM history WHERE id=?1",
    [SQL_START_PUT] = "INSERT INTO history_starts(key, version, block) VALUES(?1, ?2, ?3)",
    [SQL_START_DELETE] = "DELETE FROM history_starts WHERE (version, key)<=(?2, ?1)",
};

/* An event that waits for the second pass. */
struct pending {
    struct slice key;
    kv_version version;
    uint64_t timestamp_ms;
    size_t at, len; /* its body, in kv_flush.bodies */
};

struct kv_flush {
    struct kv_tables *tables;
    struct kv_head *head;
    bool upgraded;
    sqlite3_stmt *large_put;                    /* for new values */
    bool keeps_history;                         /* the changes of the present key are events */
    const struct memtable_change *first, *last; /* the changes of the current key */
    struct kv_stored newest;                    /* the row that the last of them leaves */
    /* The row before the change that is handled next. Its version is 0 if there is none. */
    struct kv_stored former;
    struct digest former_digest;
    struct buf former_value;
    bool damaged; /* the row in the file cannot be used */
    struct pending *pending;
    uint32_t events, packed; /* in `pending`, and how many of them are in blocks */
    uint8_t *bodies; /* has room for the worst case, but only the part in use is ever touched */
    size_t bodies_len;
};

/* ---- replaced rows ---- */

/* Sets `created` and `writes` of the newest row, given the row before the key's first change. */
static void follow_all(struct kv_flush *f)
{
    struct row before = f->former.row;
    if (!f->keeps_history)
        return;
    for (const struct memtable_change *c = f->first; c <= f->last; c++) {
        struct row row = {};
        if (!c->deleted) {
            row = *c->row;
            row_follow(&row, before.version ? &before : nullptr);
        }
        before = row;
    }
    f->newest.row.created = before.created;
    f->newest.row.writes = before.writes;
}

/* Takes the old row out of the digest, and keeps it if events need it. */
static void note_old(void *flush, const struct kv_stored *replaced)
{
    struct kv_flush *f = flush;
    struct kv_stored *old = &f->former;
    ASSERT(old->row.version == 0); /* a change replaces at most one row */
    *old = *replaced;
    f->former_digest = kv_stored_digest(old);
    f->head->digest = digest_sub(f->head->digest, f->former_digest);
    f->head->keys--;
    if (f->keeps_history) {
        row_complete(&old->row);
        buf_clear(&f->former_value);
        f->damaged |= buf_append(&f->former_value, old->row.value.data, old->row.value.len) != 0 ||
                      old->row.version == 0 || old->row.version >= f->first->row->version ||
                      old->row.created > old->row.version;
        old->row.key = f->first->row->key;
        old->row.value = slice_of(f->former_value.data, f->former_value.len);
        follow_all(f);
    }
}

static void note_old_system(void *flush, const struct kv_stored *replaced)
{
    struct kv_head *head = ((struct kv_flush *)flush)->head;
    head->digest = digest_sub(head->digest, kv_system_digest(&replaced->row));
}

/* ---- statements ---- */

void kv_tables_open(struct kv_tables *t, sqlite3 *db, struct sq_meta *meta, struct kv_pace pace)
{
    t->db = db;
    t->meta = meta;
    t->pace = pace;
    t->rows = kv_rows_writer_new(db);
}

int kv_tables_upgraded(struct kv_tables *t, uint64_t format, struct err *err)
{
    int code = 0;
    if (format_has(format, FEATURE_COMPRESSED_VALUES) && !t->frame_put)
        code = sq_prepare(t->db, KV_LARGE_INSERT_FRAME, &t->frame_put, err);
    for (size_t i = 0; i < SQL_STATEMENTS && code == 0; i++)
        if (!t->st[i])
            code = sq_prepare(t->db, statements[i], &t->st[i], err);
    return code;
}

void kv_tables_close(struct kv_tables *t)
{
    kv_rows_writer_free(t->rows);
    sqlite3_finalize(t->frame_put);
    for (size_t i = 0; i < SQL_STATEMENTS; i++)
        sqlite3_finalize(t->st[i]);
    memset(t->st, 0, sizeof(t->st));
    t->frame_put = nullptr;
}

int kv_tables_pace(struct kv_tables *t, size_t bytes, struct err *err)
{
    t->worked += PACE_ROW_BYTES + bytes;
    if (t->worked >= PACE_BYTES) {
        t->worked = 0;
        t->pace.rest(t->pace.self);
    }
    return t->pace.usable(t->pace.self, err);
}

int kv_tables_run(struct kv_tables *t, enum kv_statement which, const struct row *row,
                  struct err *err)
{
    sq_bind_bytes(t->st[which], 1, row->key);
    sq_bind_u64(t->st[which], 2, row->version);
    return sq_done(t->st[which], err);
}

/* `source` is NULL, or the entry in which the value lies. */
static int value_store(sqlite3_stmt *put, struct kv_stored *s, const struct entry *source,
                       struct err *err)
{
    if (s->value_id != 0 || s->row.value.len <= KV_INLINE_BYTES)
        return 0;
    const struct slice frame = source ? entry_frame_of(source, s->row.value) : (struct slice){};
    int code = kv_large_insert(put, s->row.value, frame, &s->value_id, err);
    s->hash = kv_value_hash(s->row.value);
    s->row.value = (struct slice){};
    return code;
}

int kv_tables_store_value(struct kv_tables *t, struct kv_stored *s, struct err *err)
{
    return value_store(t->st[SQL_LARGE_PUT], s, nullptr, err);
}

int kv_tables_delete_value(struct kv_tables *t, uint64_t id, struct err *err)
{
    sq_bind_u64(t->st[SQL_LARGE_DELETE], 1, id);
    int code = sq_done(t->st[SQL_LARGE_DELETE], err);
    return code == 0 && sqlite3_changes(t->db) == 0 ? kv_value_missing(t->db, id, err) : code;
}

int kv_tables_store_block(struct kv_tables *t, uint64_t id, struct err *err)
{
    struct slice block = slice_of(t->packer.block, t->packer.len);
    struct kv_unpacker unpacker;
    struct kv_event first;
    kv_unpacker_init(&unpacker, block);
    int code = kv_unpacker_next(&unpacker, &first);
    ASSERT(code == 0);
    if (t->start_len < first.now.row.key.len)
        first.now.row.key.len = t->start_len;
    kv_packer_clear(&t->packer);
    sq_bind_u64(t->st[SQL_BLOCK_PUT], 1, id);
    sq_bind_bytes(t->st[SQL_BLOCK_PUT], 2, block);
    code = sq_done(t->st[SQL_BLOCK_PUT], err);
    sq_bind_u64(t->st[SQL_START_PUT], 3, (uint64_t)sqlite3_last_insert_rowid(t->db));
    return code ? code : kv_tables_run(t, SQL_START_PUT, &first.now.row, err);
}

/* ---- rows ---- */

static int row_put(struct kv_flush *f, struct err *err)
{
    int code = f->upgraded ? value_store(f->large_put, &f->newest, f->last->entry, err) : 0;
    if (code)
        return code;
    follow_all(f); /* as if the key were new; note_old corrects that */
    return kv_rows_put(f->tables->rows, KV_TABLE_KEYS, &f->newest, note_old, f, err);
}

/* Writes the outcome of the changes of one key, which begin at `first`, and sets f->former. */
static int key_flush(struct kv_flush *f, const struct memtable_change *first,
                     const struct memtable_change *end, struct err *err)
{
    int code;
    f->first = f->last = first;
    f->keeps_history = first->event;
    while (f->keeps_history && f->last + 1 < end &&
           slice_compare(f->last[1].row->key, first->row->key) == 0)
        f->last++;
    f->newest = (struct kv_stored){.row = *f->last->row};
    f->former = (struct kv_stored){};
    f->former_digest = (struct digest){};
    if (f->last->deleted)
        code = kv_rows_delete(f->tables->rows, KV_TABLE_KEYS, first->row, note_old, f, err);
    else
        code = row_put(f, err);
    if (code == 0 && f->damaged)
        return kv_damaged(f->tables->db, "kv", "a row has impossible contents", err);
    if (code == 0 && f->keeps_history) /* a row of format 2 may hold a large value itself */
        code = kv_tables_store_value(f->tables, &f->former, err);
    else if (code == 0 && f->former.value_id) /* no event takes the value over */
        code = kv_tables_delete_value(f->tables, f->former.value_id, err);
    return code;
}

/* Records the event of a change whose row is `now`, and makes that row the former one. */
static int event_note(struct kv_flush *f, const struct memtable_change *c,
                      const struct kv_stored *now, struct digest digest, struct err *err)
{
    const struct kv_event e = {.now = *now,
                               .former = f->former,
                               .deleted = c->deleted,
                               .expired = c->expired,
                               .abridge = state_has(&f->head->header, FEATURE_ABRIDGED_EVENTS),
                               .step = c->step};
    size_t len = kv_body_encode(&e, f->bodies + f->bodies_len);
    f->pending[c->position] =
        (struct pending){c->row->key, c->row->version, c->row->timestamp_ms, f->bodies_len, len};
    f->bodies_len += len;
    struct digest term = kv_event_digest_of(&e, digest, f->former_digest);
    f->head->events_ever = digest_add(f->head->events_ever, term);
    f->head->digest = digest_add(f->head->digest, term);
    if (c->deleted) {
        f->former = (struct kv_stored){};
        f->former_digest = (struct digest){};
    } else {
        f->former = *now;
        f->former_digest = digest;
    }
    const struct event plain = kv_event_plain(&e);
    if (!event_is_landmark(&plain))
        return 0;
    return kv_rows_put(f->tables->rows, KV_TABLE_LANDMARKS, now, nullptr, nullptr, err);
}

static int change_flush(struct kv_flush *f, const struct memtable_change *c, struct err *err)
{
    struct kv_stored now = f->newest;
    int code = 0;
    if (c->deleted) {
        now = (struct kv_stored){.row = {.key = c->row->key,
                                         .version = c->row->version,
                                         .timestamp_ms = c->row->timestamp_ms}};
    } else if (c != f->last) {
        now = (struct kv_stored){.row = *c->row};
        row_follow(&now.row, f->former.row.version ? &f->former.row : nullptr);
        code = value_store(f->large_put, &now, c->entry, err);
    }
    struct digest digest = kv_stored_digest(&now);
    if (c == f->last && !c->deleted) {
        f->head->digest = digest_add(f->head->digest, digest);
        f->head->keys++;
    }
    return code == 0 && f->keeps_history ? event_note(f, c, &now, digest, err) : code;
}

static int rows_flush(struct kv_flush *f, const struct memtable *m, struct err *err)
{
    struct kv_tables *t = f->tables;
    struct memtable_change *changes = memtable_changes(m, t->pace.rest, t->pace.self);
    uint32_t count = memtable_row_count(m);
    int code = 0;
    for (uint32_t i = 0; code == 0 && i < count; i++) {
        /* In key order the keys and values are scattered in memory, so prefetch later ones while
         * this one is written. */
        if (i + 2 < count) {
            const struct row *next = changes[i + 2].row;
            if (changes[i + 2].event)
                __builtin_prefetch(&f->pending[changes[i + 2].position], 1);
            __builtin_prefetch(next->key.data);
            __builtin_prefetch(next->value.data + next->value.len / 2);
            __builtin_prefetch(next->value.data + next->value.len);
        }
        code = kv_tables_pace(t, changes[i].row->value.len, err);
        if (code == 0 && (i == 0 || &changes[i] > f->last))
            code = key_flush(f, &changes[i], changes + count, err);
        if (code == 0)
            code = change_flush(f, &changes[i], err);
    }
    mem_free(changes);
    return code;
}

/* ---- events and system rows ---- */

static int event_pack(struct kv_flush *f, const struct pending *p, struct err *err)
{
    struct kv_tables *t = f->tables;
    const struct row row = {.key = p->key, .version = p->version, .timestamp_ms = p->timestamp_ms};
    const bool long_blocks = state_has(&f->head->header, FEATURE_LONG_HISTORY_BLOCKS);
    int code = 0;
    if (t->packer.len == 0) /* the first event of the flush */
        t->start_len =
            long_blocks && t->newest_packed > 0 && t->newest_packed < row.version ? 0 : SIZE_MAX;
    if (t->newest_packed < row.version)
        t->newest_packed = row.version;
    while (code == 0 && !kv_packer_fill(&t->packer, &row, slice_of(f->bodies + p->at, p->len),
                                        long_blocks ? KV_FILL_PAGES : KV_FILL_PAGE)) {
        const size_t start_len = long_blocks ? kv_packer_separator(&t->packer, &row) : SIZE_MAX;
        code = kv_tables_store_block(t, 0, err);
        t->start_len = start_len;
        if (code == 0)
            code = kv_tables_pace(t, KV_BLOCK_BYTES, err);
    }
    return code;
}

/* Packs the pending events that precede `next`, or all of them if that is NULL. */
static int events_pack(struct kv_flush *f, const struct row *next, struct err *err)
{
    enum { AHEAD = 8 };
    int code = 0;
    for (; code == 0 && f->packed < f->events; f->packed++) {
        const struct pending *p = &f->pending[f->packed];
        if (next && !event_precedes(&(struct row){.key = p->key, .version = p->version}, next))
            break;
        if (f->packed + AHEAD < f->events)
            for (size_t at = 0; at < p[AHEAD].len; at += CACHE_LINE_BYTES)
                __builtin_prefetch(f->bodies + p[AHEAD].at + at);
        code = event_pack(f, p, err);
    }
    return code;
}

static int bulk_key_flush(void *flush, const struct memtable_change *c, struct err *err)
{
    struct kv_flush *f = flush;
    size_t bodies_len = f->bodies_len;
    int code = events_pack(f, c->row, err);
    if (code == 0)
        code = key_flush(f, c, c + 1, err);
    if (code == 0)
        code = change_flush(f, c, err);
    if (code == 0 && c->event)
        code = event_pack(f, &f->pending[c->position], err);
    f->bodies_len = bodies_len;
    return code ? code : kv_tables_pace(f->tables, 0, err);
}

static int events_flush(struct kv_flush *f, const struct memtable *m, struct err *err)
{
    kv_packer_clear(&f->tables->packer);
    int code = memtable_bulk_visit(m, false, bulk_key_flush, f, err);
    if (code == 0)
        code = events_pack(f, nullptr, err);
    if (code == 0 && f->events + memtable_bulk_events(m) > 0)
        code = kv_tables_store_block(f->tables, 0, err);
    return code;
}

static int system_row_flush(void *flush, const struct memtable_change *c, struct err *err)
{
    struct kv_flush *f = flush;
    struct kv_rows_writer *rows = f->tables->rows;
    int code;
    if (c->deleted) {
        code = kv_rows_delete(rows, KV_TABLE_SYSTEM, c->row, note_old_system, f, err);
    } else {
        f->head->digest = digest_add(f->head->digest, kv_system_digest(c->row));
        code = kv_rows_put(rows, KV_TABLE_SYSTEM, &(struct kv_stored){.row = *c->row},
                           note_old_system, f, err);
    }
    return code ? code : kv_tables_pace(f->tables, c->row->value.len, err);
}

static int system_flush(struct kv_flush *f, const struct memtable *m, struct err *err)
{
    struct memtable_change *changes = memtable_system_changes(m);
    int code = 0;
    for (uint32_t i = 0; code == 0 && i < memtable_system_count(m); i++)
        code = system_row_flush(f, &changes[i], err);
    mem_free(changes);
    return code ? code : memtable_bulk_visit(m, true, system_row_flush, f, err);
}

int kv_tables_flush(struct kv_tables *t, struct kv_head *head, const struct memtable *m,
                    uint64_t trim_budget, struct err *err)
{
    struct kv_flush f = {.tables = t, .head = head, .upgraded = state_upgraded(&head->header)};
    f.large_put =
        state_has(&head->header, FEATURE_COMPRESSED_VALUES) ? t->frame_put : t->st[SQL_LARGE_PUT];
    f.events = memtable_event_count(m);
    size_t places = (size_t)f.events + 1; /* the events of a bulk delete take turns in the last */
    f.pending = mem_calloc(places, sizeof(*f.pending));
    f.bodies = mem_alloc(places * KV_BODY_BYTES_MAX);
    buf_init(&f.former_value, LIMIT_VALUE_BYTES_CEILING);
    /* Old events go before new ones are added, so that their pages are used again. That is done after the
     * rows, which may be more than SQLite's cache holds: if a page is changed again after it has left the
     * cache, the commit reads and rewrites all of the WAL behind it. */
    int code = rows_flush(&f, m, err);
    if (code == 0 && f.upgraded)
        code = kv_tables_trim(t, head, trim_budget, err);
    if (code == 0)
        code = events_flush(&f, m, err);
    if (code == 0 && f.upgraded)
        code = system_flush(&f, m, err);
    code = kv_rows_finish(t->rows, code, err);
    buf_release(&f.former_value);
    mem_free(f.bodies);
    mem_free(f.pending);
    return code;
}
