/*
 * The part of a copy (kv_repack.h) that leaves the obsolete history behind without reading it. Blocks of events are
 * read from the floor on, large values only if a row or such an event owns them, and the indexes of the history are
 * derived from the events. The floor is that at the start of the copy, and the source trims nothing meanwhile.
 */
#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/store/state/kv_repack.h"

enum { FIRST_BLOCK, FIRST_NEW_BLOCK, BLOCKS, VALUE, SOURCE_STATEMENTS };
enum { HAS_VALUE = SOURCE_STATEMENTS, BLOCK_PUT, START_PUT, VALUE_PUT, STATEMENTS };
static const char *const statements[STATEMENTS] = {
    [FIRST_BLOCK] =
        ("SELECT coalesce((SELECT block FROM history_starts WHERE (version, key)<=(?1+1, "
         "x'') ORDER BY version DESC, key DESC LIMIT 1), 1)"),
    [FIRST_NEW_BLOCK] = "SELECT block FROM history_starts WHERE version>?1 ORDER BY version, key",
    [BLOCKS] = "SELECT id, events FROM history WHERE id>=?1 ORDER BY id",
    [VALUE] = "SELECT * FROM large WHERE id=?1",
    [HAS_VALUE] = "SELECT 1 FROM large WHERE id=?1",
    [BLOCK_PUT] = "INSERT INTO history VALUES(?1, ?2) RETURNING id, events",
    [START_PUT] = "INSERT INTO history_starts VALUES(?1, ?2, ?3) RETURNING version, key, block",
};

struct kv_live {
    struct kv_live_copy copy;
    sqlite3_stmt *st[STATEMENTS];
    kv_version floor;
    uint64_t history_bytes; /* at the start */
    bool had_events;        /* after the floor, at the start */
    uint64_t next_block;    /* 0 until the first is known */
    struct kv_packer packer;
};

int kv_live_new(const struct kv_live_copy *copy, struct kv_live **out, struct err *err)
{
    const struct state_header *h = &copy->head->header;
    struct kv_live *l = *out = mem_zalloc(sizeof(*l));
    int code = 0;
    l->copy = *copy;
    l->floor = h->floor;
    l->history_bytes = h->history_bytes;
    l->had_events = h->history_bytes > h->floor_bytes;
    for (size_t i = 0; i < VALUE_PUT && code == 0; i++)
        code = sq_prepare(i < SOURCE_STATEMENTS ? copy->source->db : copy->db, statements[i],
                          &l->st[i], err);
    const char *value_put = state_has(h, FEATURE_COMPRESSED_VALUES)
                                ? "INSERT INTO large VALUES(?1, ?2, ?3)"
                                : "INSERT INTO large VALUES(?1, ?2)";
    return code ? code : sq_prepare(copy->db, value_put, &l->st[VALUE_PUT], err);
}

void kv_live_free(struct kv_live *l)
{
    for (size_t i = 0; l && i < STATEMENTS; i++)
        sqlite3_finalize(l->st[i]);
    mem_free(l);
}

static int spend(struct kv_live *l, uint64_t *budget, size_t bytes, struct err *err)
{
    *budget -= bytes < *budget ? bytes : *budget;
    return kv_tables_pace(l->copy.source, bytes, err);
}

/* Passes the present row of a statement to a counter. */
static void count(struct kv_live *l, sqlite3_stmt *st, kv_repack_counter *counter)
{
    sqlite3_value *columns[3] = {};
    for (int i = 0; i < sqlite3_column_count(st); i++)
        columns[i] = sqlite3_column_value(st, i);
    counter(l->copy.sums, columns, false);
}

static int insert(struct kv_live *l, sqlite3_stmt *st, kv_repack_counter *counter, struct err *err)
{
    int code = sq_row(st, err);
    if (code == 0)
        count(l, st, counter);
    sqlite3_reset(st);
    return code;
}

int kv_live_value(struct kv_live *l, uint64_t id, uint64_t *budget, struct err *err)
{
    sqlite3_stmt *has = l->st[HAS_VALUE], *from = l->st[VALUE], *to = l->st[VALUE_PUT];
    if (id == 0)
        return 0;
    sq_bind_u64(has, 1, id);
    int code = sq_row(has, err);
    sqlite3_reset(has);
    if (code != ERR_NOT_FOUND)
        return code;
    sq_bind_u64(from, 1, id);
    code = sq_row(from, err);
    if (code)
        return code == ERR_NOT_FOUND ? kv_value_missing(l->copy.source->db, id, err) : code;
    struct kv_large stored = {};
    kv_large_of_row(from, &stored); /* a value that cannot be decoded is missing from the sums */
    count(l, from, kv_repack_count_large);
    for (int i = 0; i < sqlite3_bind_parameter_count(to); i++) {
        int rc = sqlite3_bind_value(to, i + 1, sqlite3_column_value(from, i));
        ASSERT(rc == SQLITE_OK);
    }
    code = sq_done(to, err);
    sqlite3_reset(from);
    return code ? code : spend(l, budget, kv_large_work_bytes(stored), err);
}

static int event_copy(struct kv_live *l, uint64_t block, const struct kv_event *e, uint64_t *budget,
                      struct err *err)
{
    const struct event plain = kv_event_plain(e);
    const struct kv_stored landmark = {.row = {.key = plain.row.key, .version = plain.row.version}};
    int code = kv_live_value(l, e->former.value_id, budget, err);
    if (code == 0 && l->packer.len == 0) {
        sq_bind_u64(l->st[START_PUT], 1, plain.row.version);
        sq_bind_bytes(l->st[START_PUT], 2, plain.row.key);
        sq_bind_u64(l->st[START_PUT], 3, block);
        code = insert(l, l->st[START_PUT], kv_repack_count_start, err);
    }
    if (code != 0 || !event_is_landmark(&plain))
        return code;
    kv_repack_count_row(l->copy.sums, KV_TABLE_LANDMARKS, &landmark, false);
    return kv_rows_put(l->copy.rows, KV_TABLE_LANDMARKS, &landmark, nullptr, nullptr, err);
}

/* The events that remain of a block fit into one; see block_trim. */
static int block_copy(struct kv_live *l, uint64_t id, struct slice block, uint64_t *budget,
                      struct err *err)
{
    struct kv_unpacker u;
    struct kv_event e;
    int code;
    kv_unpacker_init(&u, block);
    kv_packer_clear(&l->packer);
    while ((code = kv_block_next(l->copy.source->db, &u, &e, err)) == 0) {
        if (e.now.row.version <= l->floor)
            continue;
        code = event_copy(l, id, &e, budget, err);
        if (code == 0 && !kv_packer_fill(&l->packer, &e.now.row, u.body, KV_FILL_ALL))
            code = kv_damaged(l->copy.source->db, "history", "a block is too large", err);
        if (code)
            return code;
    }
    if (code != ERR_NOT_FOUND || l->packer.len == 0)
        return code == ERR_NOT_FOUND ? 0 : code;
    sq_bind_u64(l->st[BLOCK_PUT], 1, id);
    sq_bind_bytes(l->st[BLOCK_PUT], 2, slice_of(l->packer.block, l->packer.len));
    code = insert(l, l->st[BLOCK_PUT], kv_repack_count_block, err);
    return code ? code : spend(l, budget, block.len, err);
}

/* If all events are obsolete, not even the last block or the end of its index is read. */
static int first_find(struct kv_live *l, struct err *err)
{
    sqlite3_stmt *st = l->st[l->had_events ? FIRST_BLOCK : FIRST_NEW_BLOCK];
    if (!l->had_events && l->copy.head->header.history_bytes == l->history_bytes)
        return ERR_NOT_FOUND;
    sq_bind_u64(st, 1, l->floor);
    int code = sq_row(st, err);
    if (code == 0)
        l->next_block = sq_column_u64(st, 0);
    sqlite3_reset(st);
    return code;
}

int kv_live_history(struct kv_live *l, uint64_t *budget, struct err *err)
{
    sqlite3_stmt *st = l->st[BLOCKS];
    int code = l->next_block == 0 ? first_find(l, err) : 0;
    sq_bind_u64(st, 1, l->next_block);
    while (code == 0 && *budget > 0 && (code = sq_row(st, err)) == 0) {
        l->next_block = sq_column_u64(st, 0) + 1;
        code = block_copy(l, sq_column_u64(st, 0), sq_column_bytes(st, 1), budget, err);
    }
    sqlite3_reset(st);
    return code;
}

/* The deletes that were left behind are unknown, so any key may have been deleted at the floor. */
int kv_live_finish(struct kv_live *l, struct err *err)
{
    const struct kv_head *head = l->copy.head;
    uint8_t everything[TOMBSTONES_ALL_BYTES];
    struct sq_meta meta = {};
    uint64_t budget = UINT64_MAX;
    int code = kv_live_history(l, &budget, err);
    if (code != ERR_NOT_FOUND)
        return code;
    code = sq_meta_open(&meta, l->copy.db, err);
    if (code == 0)
        code = sq_meta_set_digest(&meta, "events_trimmed",
                                  digest_sub(head->events_ever, l->copy.sums->events), err);
    if (code == 0 && state_has(&head->header, FEATURE_TOMBSTONES))
        code = sq_meta_set_bytes(&meta, "tombstones", tombstones_all(l->floor, everything), err);
    sq_meta_close(&meta);
    return code;
}
