/* The temporary index of etcd's keys and leases. Nothing in it needs to survive a crash. */
#include "lib/etcd_files/scratch.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/check.h"
#include "lib/base/limits.h"
#include "lib/base/mem.h"
#include "lib/store/sqlite/sqlite_util.h"

enum {
    /* Sorting a batch first makes its insertion one pass over the table, instead of a read for each row. */
    BATCH_BYTES = 24 << 20,
    KEY_BYTES_MAX = 128 << 20, /* any key that etcd's files can hold; the limit is checked later */
    FILE_SHIFT = 47,
    EVENT_BYTES = 48, /* what the history counts for a delete, besides its key */
};

/* A row of `attached` says that the key once had that lease. */
static const char schema[] =
    "PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF; PRAGMA locking_mode = EXCLUSIVE;"
    "PRAGMA page_size = 8192; PRAGMA cache_size = -16384; PRAGMA secure_delete = OFF; BEGIN;"
    "CREATE TABLE versions(key, revision, created, writes, lease, place, len,"
    " PRIMARY KEY(key, revision)) WITHOUT ROWID;"
    "CREATE TABLE events(revision, key, step, writes, lease, place, len,"
    " PRIMARY KEY(revision, key)) WITHOUT ROWID;"
    "CREATE TABLE attached(lease, key, PRIMARY KEY(lease, key)) WITHOUT ROWID;"
    "CREATE TABLE leases(id INTEGER PRIMARY KEY, ttl)";

enum statement {
    ADD,
    REPLACE,
    ADD_EVENT,
    ATTACH,
    GET,
    KEYS,
    EVENTS,
    GRANT,
    REVOKE,
    NEXT_LEASE,
    ATTACHED,
    STATEMENTS
};
#define VALUES " VALUES(?1, ?2, ?3, ?4, ?5, ?6, ?7)"
static const char *const statements[STATEMENTS] = {
    [ADD] = "INSERT OR IGNORE INTO versions" VALUES,
    [REPLACE] = "REPLACE INTO versions" VALUES,
    [ADD_EVENT] = "INSERT OR IGNORE INTO events VALUES(?2, ?1, ?3, ?4, ?5, ?6, ?7)",
    [ATTACH] = "INSERT OR IGNORE INTO attached VALUES(?1, ?2)",
    [GET] = "SELECT * FROM versions WHERE key = ?1 ORDER BY revision DESC LIMIT 1",
    [KEYS] = "SELECT * FROM versions WHERE key >= ?1 ORDER BY key, revision",
    [EVENTS] = "SELECT key, revision, step, writes, lease, place, len FROM events"
               " WHERE (revision, key) > (?1, ?2) ORDER BY revision, key LIMIT -1 OFFSET ?3",
    [GRANT] = "INSERT OR IGNORE INTO leases VALUES(?1, ?2)",
    [REVOKE] = "DELETE FROM leases WHERE id = ?1",
    [NEXT_LEASE] = "SELECT id, ttl FROM leases WHERE id >= ?1 ORDER BY id LIMIT 1",
    [ATTACHED] = "SELECT key FROM attached WHERE lease = ?1 AND key > ?2 ORDER BY key",
};

struct scratch {
    char *path;
    sqlite3 *db;
    sqlite3_stmt *statements[STATEMENTS];
    struct err err; /* its code is 0 until something fails */
    uint64_t compacted, irregular;

    bool loading;
    struct buf batch; /* rows, each followed by its key and padding */
    size_t batch_count;

    /* These describe the last revision that was added. */
    uint64_t revision, changes, size, step;
    struct buf last_key;
};

static struct slice contents(const struct buf *b)
{
    return slice_of(b->data, b->len);
}

static void assign(struct buf *b, struct slice bytes)
{
    buf_clear(b);
    int code = bytes.len > 0 ? buf_append(b, bytes.data, bytes.len) : 0;
    ASSERT(code == 0);
}

/* ---- the file ---- */

int scratch_open(const char *directory, uint64_t compacted, struct scratch **out, struct err *err)
{
    struct scratch *s = mem_zalloc(sizeof(*s));
    size_t space = strlen(directory) + sizeof("/" SCRATCH_NAME);
    s->path = mem_alloc(space);
    snprintf(s->path, space, "%s/" SCRATCH_NAME, directory);
    s->compacted = compacted;
    s->loading = true;
    buf_init(&s->batch, BATCH_BYTES);
    buf_init(&s->last_key, KEY_BYTES_MAX);
    int code = unlink(s->path) == 0 || errno == ENOENT
                   ? sq_open(s->path, SQ_CREATE, &s->db, err)
                   : err_errno(err, ERR_IO, errno, "%s: cannot delete", s->path);
    if (code == 0) /* the defensive mode insists on a journal */
        sqlite3_db_config(s->db, SQLITE_DBCONFIG_DEFENSIVE, 0, nullptr);
    code = code ? code : sq_exec(s->db, schema, err);
    for (size_t i = 0; i < STATEMENTS && code == 0; i++)
        code = sq_prepare(s->db, statements[i], &s->statements[i], err);
    if (code != 0)
        scratch_close(s);
    *out = code == 0 ? s : nullptr;
    return code;
}

void scratch_close(struct scratch *s)
{
    if (!s)
        return;
    for (size_t i = 0; i < STATEMENTS; i++)
        sqlite3_finalize(s->statements[i]);
    sq_close(s->db);
    unlink(s->path);
    buf_release(&s->batch);
    buf_release(&s->last_key);
    mem_free(s->path);
    mem_free(s);
}

int scratch_status(const struct scratch *s, struct err *err)
{
    return s->err.code == 0 ? 0 : err_copy(err, s->err.code, &s->err);
}

uint64_t scratch_bytes(struct scratch *s)
{
    int64_t pages = 0, size = 0;
    if (s->err.code == 0 && sq_integer(s->db, "PRAGMA page_count", &pages, &s->err) == 0)
        sq_integer(s->db, "PRAGMA page_size", &size, &s->err);
    return (uint64_t)(pages * size);
}

uint64_t scratch_disk_bytes(const struct scratch *s)
{
    struct stat st;
    return stat(s->path, &st) == 0 ? (uint64_t)st.st_blocks * S_BLKSIZE : 0;
}

static void run(struct scratch *s, sqlite3_stmt *st)
{
    if (s->err.code == 0)
        sq_done(st, &s->err);
}

static bool next(struct scratch *s, sqlite3_stmt *st)
{
    return s->err.code == 0 && sq_row(st, &s->err) == 0;
}

/* ---- adding rows ---- */

/* `third` is the column in which versions and events differ. */
static void insert(struct scratch *s, enum statement which, const struct scratch_row *row,
                   uint64_t third, uint64_t writes)
{
    sqlite3_stmt *st = s->statements[which];
    sq_bind_bytes(st, 1, row->key);
    sq_bind_u64(st, 2, row->revision);
    sq_bind_u64(st, 3, third);
    sq_bind_u64(st, 4, writes);
    sqlite3_bind_int64(st, 5, row->lease);
    sq_bind_u64(st, 6, (uint64_t)row->value.file << FILE_SHIFT | row->value.offset);
    sq_bind_u64(st, 7, row->value.len);
    run(s, st);
}

static void note_irregular(struct scratch *s, uint64_t revision)
{
    s->irregular = revision > s->irregular ? revision : s->irregular;
}

static void insert_version(struct scratch *s, const struct scratch_row *row)
{
    insert(s, ADD, row, row->created, row->writes);
    if (sqlite3_changes(s->db) == 0) {
        note_irregular(s, row->revision);
        insert(s, REPLACE, row, row->created, row->writes);
    }
}

/* Rows of one key stay in the order in which they were added. */
static int by_key(const void *one, const void *other)
{
    const struct scratch_row *const *a = one, *const *b = other;
    int order = slice_compare((*a)->key, (*b)->key);
    return order != 0 ? order : (*a > *b) - (*a < *b);
}

static size_t batch_bytes(const struct scratch_row *row)
{
    return sizeof(*row) + (row->key.len + 7) / 8 * 8;
}

static void insert_batch(struct scratch *s)
{
    struct scratch_row **rows = mem_calloc(s->batch_count + 1, sizeof(struct scratch_row *));
    for (size_t i = 0, at = 0; i < s->batch_count; i++) {
        rows[i] = (void *)(s->batch.data + at);
        rows[i]->key.data = s->batch.data + at + sizeof(*rows[i]);
        at += batch_bytes(rows[i]);
    }
    qsort(rows, s->batch_count, sizeof(struct scratch_row *), by_key);
    for (size_t i = 0; i < s->batch_count; i++)
        insert_version(s, rows[i]);
    mem_free(rows);
    buf_clear(&s->batch);
    s->batch_count = 0;
}

static void add_version(struct scratch *s, const struct scratch_row *row)
{
    size_t bytes = batch_bytes(row);
    if (bytes > BATCH_BYTES - s->batch.len)
        insert_batch(s);
    if (!s->loading || buf_reserve(&s->batch, bytes) != 0) {
        insert_version(s, row);
        return;
    }
    memcpy(s->batch.data + s->batch.len, row, sizeof(*row));
    if (row->key.len > 0)
        memcpy(s->batch.data + s->batch.len + sizeof(*row), row->key.data, row->key.len);
    s->batch.len += bytes;
    s->batch_count++;
}

/* RaftKV orders the events of a version by step and key, so a step lasts while the keys ascend. */
static void add_event(struct scratch *s, const struct scratch_row *row)
{
    if (row->revision != s->revision)
        s->changes = s->size = s->step = 0;
    else if (slice_compare(row->key, contents(&s->last_key)) <= 0)
        s->step++;
    s->revision = row->revision;
    s->size += EVENT_BYTES + row->key.len;
    assign(&s->last_key, row->key);
    if (++s->changes > LIMIT_BULK_ROWS || s->size > LIMIT_BULK_SIZE_BYTES || s->step > UINT16_MAX)
        note_irregular(s, row->revision);
    else
        insert(s, ADD_EVENT, row, s->step, row->writes > 0);
}

void scratch_add(struct scratch *s, const struct scratch_row *row)
{
    if (row->revision > s->compacted)
        add_event(s, row);
    if (row->lease != 0) {
        sqlite3_bind_int64(s->statements[ATTACH], 1, row->lease);
        sq_bind_bytes(s->statements[ATTACH], 2, row->key);
        run(s, s->statements[ATTACH]);
    }
    add_version(s, row);
}

void scratch_loaded(struct scratch *s)
{
    insert_batch(s);
    buf_release(&s->batch);
    s->loading = false;
}

uint64_t scratch_irregular(const struct scratch *s)
{
    return s->irregular;
}

/* ---- reading rows ---- */

static struct scratch_row row_of(sqlite3_stmt *st, struct slice key)
{
    uint64_t place = sq_column_u64(st, 5);
    return (struct scratch_row){.key = key,
                                .revision = sq_column_u64(st, 1),
                                .created = sq_column_u64(st, 2),
                                .writes = sq_column_u64(st, 3),
                                .lease = sqlite3_column_int64(st, 4),
                                .value = {.offset = place & ((UINT64_C(1) << FILE_SHIFT) - 1),
                                          .file = (uint32_t)(place >> FILE_SHIFT),
                                          .len = (uint32_t)sq_column_u64(st, 6)}};
}

bool scratch_get(struct scratch *s, struct slice key, struct scratch_row *out)
{
    sqlite3_stmt *st = s->statements[GET];
    ASSERT(!s->loading);
    sq_bind_bytes(st, 1, key);
    *out = next(s, st) ? row_of(st, key) : (struct scratch_row){.key = key};
    sqlite3_reset(st);
    return out->writes > 0;
}

/* A key is visited once the cursor has left it, so the scan does not meet the row that the visitor adds. */
void scratch_keys(struct scratch *s, struct slice low, struct slice high, uint64_t revision,
                  scratch_visitor *visit, void *argument)
{
    sqlite3_stmt *st = s->statements[KEYS];
    struct scratch_row row = {};
    struct buf key;
    ASSERT(!s->loading && !sqlite3_stmt_busy(st));
    buf_init(&key, KEY_BYTES_MAX);
    sq_bind_bytes(st, 1, low);
    for (bool more = true; more;) {
        more = next(s, st);
        const struct slice found = more ? sq_column_bytes(st, 0) : slice_of(nullptr, 0);
        bool same = more && slice_compare(found, row.key) == 0;
        more = more && (high.len == 0 || slice_compare(found, high) < 0);
        const struct scratch_row following = more ? row_of(st, found) : (struct scratch_row){};
        if (!same) {
            if (row.writes > 0 && (s->err.code != 0 || !visit(argument, &row)))
                break;
            assign(&key, more ? sq_column_bytes(st, 0) : slice_of(nullptr, 0));
            row.writes = 0;
        }
        if (following.revision <= revision)
            row = following;
        row.key = contents(&key);
    }
    sqlite3_reset(st);
    buf_release(&key);
}

void scratch_versions(struct scratch *s, scratch_visitor *visit, void *argument)
{
    sqlite3_stmt *st = s->statements[KEYS];
    sq_bind_bytes(st, 1, slice_of(nullptr, 0));
    while (next(s, st)) {
        const struct scratch_row row = row_of(st, sq_column_bytes(st, 0));
        if (!visit(argument, &row))
            break;
    }
    sqlite3_reset(st);
}

void scratch_events(struct scratch *s, uint64_t revision, struct slice after, uint32_t skip,
                    scratch_visitor *visit, void *argument)
{
    sqlite3_stmt *st = s->statements[EVENTS];
    sq_bind_u64(st, 1, revision);
    sq_bind_bytes(st, 2, after);
    sq_bind_u64(st, 3, skip);
    while (next(s, st)) {
        struct scratch_row row = row_of(st, sq_column_bytes(st, 0));
        row.step = (uint16_t)row.created;
        row.created = 0;
        if (!visit(argument, &row))
            break;
    }
    sqlite3_reset(st);
}

/* ---- leases ---- */

void scratch_grant(struct scratch *s, int64_t id, int64_t ttl)
{
    sqlite3_bind_int64(s->statements[GRANT], 1, id);
    sqlite3_bind_int64(s->statements[GRANT], 2, ttl);
    run(s, s->statements[GRANT]);
}

void scratch_revoke(struct scratch *s, int64_t id)
{
    sqlite3_bind_int64(s->statements[REVOKE], 1, id);
    run(s, s->statements[REVOKE]);
}

bool scratch_next_lease(struct scratch *s, int64_t *id, int64_t *ttl)
{
    sqlite3_stmt *st = s->statements[NEXT_LEASE];
    sqlite3_bind_int64(st, 1, *id);
    bool found = next(s, st);
    if (found) {
        *id = sqlite3_column_int64(st, 0);
        *ttl = sqlite3_column_int64(st, 1);
    }
    sqlite3_reset(st);
    return found;
}

bool scratch_has_lease(struct scratch *s, int64_t id)
{
    int64_t found = id, ttl;
    return scratch_next_lease(s, &found, &ttl) && found == id;
}

void scratch_lease_keys(struct scratch *s, int64_t id, struct slice after, scratch_visitor *visit,
                        void *argument)
{
    sqlite3_stmt *st = s->statements[ATTACHED];
    sqlite3_bind_int64(st, 1, id);
    sq_bind_bytes(st, 2, after);
    for (struct scratch_row row; next(s, st);)
        if (scratch_get(s, sq_column_bytes(st, 0), &row) && row.lease == id &&
            !visit(argument, &row))
            break;
    sqlite3_reset(st);
}
