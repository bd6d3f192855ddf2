#include "lib/store/state/kv_audit.h"

#include <bsd/sys/endian.h>
#include <inttypes.h>
#include <string.h>

static void add_owner(struct kv_audit *a, const struct kv_stored *s)
{
    if (s->value_id)
        a->values = digest_add(a->values, kv_large_digest(s->value_id, s->hash));
}

void kv_audit_row(struct kv_audit *a, const struct kv_stored *s)
{
    a->rows = digest_add(a->rows, kv_stored_digest(s));
    a->keys++;
    add_owner(a, s);
}

int kv_audit_value(struct kv_large_reader *large, const struct kv_stored *s, struct slice *value,
                   struct err *err)
{
    struct err what;
    if (s->value_id == 0)
        return 0;
    int code = kv_large_read(large, s->value_id, value, err);
    if (code || digest_equal(kv_value_hash(*value), s->hash))
        return code;
    err_set(&what, ERR_CORRUPT, "value %" PRIu64 " does not match its hash", s->value_id);
    return kv_damaged(sqlite3_db_handle(large->select), "large", what.text, err);
}

struct digest kv_audit_digest(const struct kv_audit *a)
{
    struct digest sum = digest_add(a->rows, a->system);
    return digest_add(digest_add(sum, a->head->events_ever), kv_header_digest(&a->head->header));
}

/* ---- common parts ---- */

/* The last row of a table. Order is checked because a lookup would not find a misplaced row. */
struct order {
    kv_version version;
    size_t key_len;
    uint8_t key[SYSTEM_KEY_BYTES];
};

/* Returns false if the row does not follow the last one, or if its key is too long. */
static bool follows(struct order *last, struct slice key, kv_version version, bool by_key)
{
    struct slice before = slice_of(last->key, last->key_len);
    int order = by_key ? slice_compare(before, key) : 0;
    if (order == 0)
        order = kv_event_order(last->version, before, version, key);
    if (order >= 0 || key.len > sizeof(last->key))
        return false;
    if (key.len > 0)
        memcpy(last->key, key.data, key.len);
    last->key_len = key.len;
    last->version = version;
    return true;
}

/* `types` has a letter for each column: b for a blob, and i for an integer. */
static int next_row(sqlite3_stmt *st, const char *table, const char *types, struct err *err)
{
    int code = sq_row(st, err);
    for (int i = 0; code == 0 && types[i]; i++)
        if (sqlite3_column_type(st, i) != (types[i] == 'b' ? SQLITE_BLOB : SQLITE_INTEGER))
            code = kv_damaged(sqlite3_db_handle(st), table, "a column has the wrong type", err);
    return code;
}

static struct digest place_digest(struct slice key, kv_version version, uint64_t block)
{
    uint8_t all[KV_HASH_BYTES + 8];
    kv_hash_encode(digest_bytes(key.data, key.len, version), all);
    le64enc(all + KV_HASH_BYTES, block);
    return digest_bytes(all, sizeof(all), version);
}

/* ---- the tables ---- */

static int blocks_audit(struct kv_audit *a, struct err *err)
{
    return state_has(&a->head->header, FEATURE_ROW_BLOCKS) ? kv_rows_audit(a->db, err) : 0;
}

static int system_audit(struct kv_audit *a, struct err *err)
{
    struct kv_rows *c = kv_rows_new(a->db, KV_TABLE_SYSTEM);
    struct order last = {};
    struct kv_stored s;
    int code = 0;
    kv_rows_seek(c, (struct slice){}, false, KV_PARTS_ALL);
    while (code == 0 && (code = kv_rows_next(c, &s, err)) == 0) {
        a->system = digest_add(a->system, kv_system_digest(&s.row));
        a->system_rows++;
        if (!follows(&last, s.row.key, 0, true))
            code = kv_damaged(a->db, "system", "its keys are not in order", err);
        else if (a->eyes && a->eyes->system)
            a->eyes->system(a->eyes->self, &s.row);
    }
    kv_rows_free(c);
    return code == ERR_NOT_FOUND ? 0 : code;
}

#define STARTS_SELECT "SELECT key, version, block FROM history_starts ORDER BY version, key"

struct history_audit {
    sqlite3_stmt *blocks;
    struct kv_large_reader value, former;
    sqlite3_stmt *starts; /* only from format 5 on */
    struct order last;
    struct digest sum;
};

static int event_audit(struct kv_audit *a, struct history_audit *h, const struct kv_event *e,
                       struct err *err)
{
    const struct state_header *header = &a->head->header;
    struct event event = kv_event_plain(e);
    const struct row *row = &event.row;
    if (!follows(&h->last, row->key, row->version, false) ||
        row->version > state_version_at(header, a->head->applied))
        return kv_damaged(a->db, "history", "its events are not in order", err);
    h->sum = digest_add(h->sum, kv_stored_event_digest(e));
    if (event_is_landmark(&event))
        a->landmarks = digest_add(a->landmarks, place_digest(row->key, row->version, 0));
    add_owner(a, &e->former);
    a->events += row->version > header->floor;
    /* The event does not own its new value, so the sums do not cover that reference. */
    int code = kv_audit_value(&h->value, &e->now, &event.row.value, err);
    if (code || !a->eyes || !a->eyes->event || row->version <= header->floor)
        return code;
    code = kv_audit_value(&h->former, &e->former, &event.former.value, err);
    if (code == 0)
        a->eyes->event(a->eyes->self, &event);
    return code;
}

/* Returns the key that table history_starts should have for a block. In format 5, that is the one
 * which it has, if it separates the block from the one before. */
static struct slice start_key(struct history_audit *h, const struct row *first)
{
    if (!h->starts || sq_row(h->starts, nullptr) != 0)
        return first->key;
    const struct slice key = sq_column_bytes(h->starts, 0);
    const struct slice last = slice_of(h->last.key, h->last.key_len);
    const bool separates = slice_compare(key, first->key) <= 0 &&
                           kv_event_order(h->last.version, last, first->version, key) < 0;
    return separates ? key : first->key;
}

static int block_audit(struct kv_audit *a, struct history_audit *h, struct err *err)
{
    const struct slice block = sq_column_bytes(h->blocks, 1);
    struct kv_unpacker unpacker;
    struct kv_event e;
    kv_unpacker_init(&unpacker, block);
    int code = kv_block_next(a->db, &unpacker, &e, err);
    if (code == 0 && !state_has(&a->head->header, FEATURE_LONG_HISTORY_BLOCKS) &&
        block.len > KV_BLOCK_BYTES && unpacker.rest.len > 0)
        code = kv_damaged(a->db, "history", "a block is too long for the file's format", err);
    if (code == 0)
        a->starts = digest_add(a->starts, place_digest(start_key(h, &e.now.row), e.now.row.version,
                                                       sq_column_u64(h->blocks, 0)));
    while (code == 0 && (code = event_audit(a, h, &e, err)) == 0)
        code = kv_block_next(a->db, &unpacker, &e, err);
    return code == ERR_NOT_FOUND ? 0 : code;
}

static int history_audit(struct kv_audit *a, struct err *err)
{
    struct history_audit h = {.sum = a->head->events_trimmed};
    int code = sq_prepare(a->db, "SELECT id, events FROM history ORDER BY id", &h.blocks, err);
    if (code == 0)
        code = kv_large_open(&h.value, a->db, err);
    if (code == 0)
        code = kv_large_open(&h.former, a->db, err);
    if (code == 0 && state_has(&a->head->header, FEATURE_LONG_HISTORY_BLOCKS))
        code = sq_prepare(a->db, STARTS_SELECT, &h.starts, err);
    while (code == 0 && (code = next_row(h.blocks, "history", "ib", err)) == 0)
        code = block_audit(a, &h, err);
    sqlite3_finalize(h.blocks);
    kv_large_close(&h.value);
    kv_large_close(&h.former);
    sqlite3_finalize(h.starts);
    if (code == ERR_NOT_FOUND && !digest_equal(h.sum, a->head->events_ever))
        code = kv_damaged(a->db, "history", "its events do not match the sums in table meta", err);
    a->incomplete |= code != ERR_NOT_FOUND;
    return code == ERR_NOT_FOUND ? 0 : code;
}

/* Ends the check of a table that indexes events. */
static int index_judge(struct kv_audit *a, const char *table, int code, struct digest sum,
                       struct digest expected, struct err *err)
{
    if (code == ERR_NOT_FOUND && !a->incomplete && !digest_equal(sum, expected))
        return kv_damaged(a->db, table, "its rows do not match the events", err);
    return code == ERR_NOT_FOUND ? 0 : code;
}

static int starts_audit(struct kv_audit *a, struct err *err)
{
    sqlite3_stmt *st = nullptr;
    struct order last = {};
    struct digest sum = {};
    int code = sq_prepare(a->db, STARTS_SELECT, &st, err);
    while (code == 0 && (code = next_row(st, "history_starts", "bii", err)) == 0) {
        struct slice key = sq_column_bytes(st, 0);
        sum = digest_add(sum, place_digest(key, sq_column_u64(st, 1), sq_column_u64(st, 2)));
        if (!follows(&last, key, sq_column_u64(st, 1), false))
            code = kv_damaged(a->db, "history_starts", "its rows are not in order", err);
    }
    sqlite3_finalize(st);
    return index_judge(a, "history_starts", code, sum, a->starts, err);
}

static int landmarks_audit(struct kv_audit *a, struct err *err)
{
    struct kv_rows *c = kv_rows_new(a->db, KV_TABLE_LANDMARKS);
    struct order last = {};
    struct digest sum = {};
    struct kv_stored s;
    int code = 0;
    kv_rows_seek(c, (struct slice){}, false, KV_PARTS_ALL);
    while (code == 0 && (code = kv_rows_next(c, &s, err)) == 0) {
        sum = digest_add(sum, place_digest(s.row.key, s.row.version, 0));
        if (!follows(&last, s.row.key, s.row.version, true))
            code = kv_damaged(a->db, "landmarks", "its rows are not in order", err);
    }
    kv_rows_free(c);
    return index_judge(a, "landmarks", code, sum, a->landmarks, err);
}

static int large_count(struct kv_audit *a, struct err *err)
{
    sqlite3_stmt *st = nullptr;
    int code = sq_prepare(a->db, "SELECT * FROM large", &st, err);
    while (code == 0 && (code = sq_row(st, err)) == 0) {
        struct kv_large stored;
        struct digest hash;
        if (!kv_large_of_row(st, &stored) || !kv_large_hash(stored, &hash))
            code = kv_damaged(a->db, "large", "a value cannot be decoded", err);
        else
            a->values = digest_sub(a->values, kv_large_digest(sq_column_u64(st, 0), hash));
    }
    sqlite3_finalize(st);
    return code == ERR_NOT_FOUND ? 0 : code;
}

static int large_audit(struct kv_audit *a, struct err *err)
{
    int code = a->values_counted ? 0 : large_count(a, err);
    if (code == 0 && !a->incomplete && !digest_equal(a->values, (struct digest){}))
        code = kv_damaged(a->db, "large",
                          "its values do not match those that rows and events refer to", err);
    return code;
}

int (*const kv_audit_tables[KV_AUDIT_TABLES])(struct kv_audit *a, struct err *err) = {
    blocks_audit, system_audit, history_audit, starts_audit, landmarks_audit, large_audit};
