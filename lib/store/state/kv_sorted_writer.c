/*
 * Merges changes into the blocks of a sorted map.
 *
 * The writer opens the block whose range has the changed key, and copies its rows to new blocks as
 * far as the changes have got. It holds the last three of those back. When a change lies outside the
 * range, it copies the remaining rows and stores the blocks.
 *
 * A block that has overflowed, or has shrunk to under three eighths of a page, first takes in its
 * successor. The rows are then spread evenly, so two full blocks become three that are two thirds full.
 * The last block of a map is not spread, so appended rows fill their blocks.
 */
#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/base/tuning.h"
#include "lib/store/state/kv_coding_internal.h"
#include "lib/store/state/kv_file_internal.h"
#include "lib/store/state/kv_sorted.h"

enum { HELD_MAX = 3 };
enum { BLOCK_INSERT, BLOCK_UPDATE, BLOCK_DELETE, START_INSERT, START_DELETE, STATEMENTS };

static const char *const statements[STATEMENTS] = {
    [BLOCK_INSERT] = "INSERT INTO blocks(rows) VALUES(?1)",
    [BLOCK_UPDATE] = "UPDATE blocks SET rows=?1 WHERE id=?2",
    [BLOCK_DELETE] = "DELETE FROM blocks WHERE id=?2",
    [START_INSERT] = "INSERT INTO block_starts(key, block, tab) VALUES(?1, ?2, ?3)",
    [START_DELETE] = "DELETE FROM block_starts WHERE key=?1 AND tab=?3",
};

struct output {
    struct kv_row_packer packer;
    size_t start_len; /* its separator is this prefix of its first key */
};

/* The blocks that are being rewritten. */
struct rewrite {
    bool open, changed;
    bool start_stored; /* the first new block will take over the first old one's id and separator */
    bool bounded;      /* another block follows */
    bool has_row;      /* the unpacker's row has not been copied */
    bool extended;     /* a successor has been taken in */
    size_t removed, added; /* bytes */
    uint64_t ids[2];       /* of old blocks, which new ones take over in this order; 0: none */
    size_t held;
    size_t spread_bytes, spread_blocks; /* so many further blocks end at that size */
};

struct kv_sorted_writer {
    struct kv_sorted cursor;
    sqlite3_stmt *statements[STATEMENTS];
    struct rewrite now;
    struct buf start, bound; /* the range of the old blocks */
    struct buf input;
    struct kv_row_unpacker unpacker;
    struct output *held[HELD_MAX];
};

struct kv_sorted_writer *kv_sorted_writer_new(sqlite3 *db, uint8_t map)
{
    struct kv_sorted_writer *w = mem_zalloc(sizeof(*w));
    w->cursor.db = db;
    w->cursor.map = map;
    buf_init(&w->start, KV_SORTED_KEY_BYTES);
    buf_init(&w->bound, KV_SORTED_KEY_BYTES);
    buf_init(&w->input, KV_ROW_BLOCK_BYTES_MAX);
    for (size_t i = 0; i < HELD_MAX; i++) {
        w->held[i] = mem_alloc(sizeof(*w->held[i]));
        kv_row_packer_init(&w->held[i]->packer);
    }
    return w;
}

void kv_sorted_writer_free(struct kv_sorted_writer *w)
{
    if (!w)
        return;
    kv_sorted_release(&w->cursor);
    for (size_t i = 0; i < STATEMENTS; i++)
        sqlite3_finalize(w->statements[i]);
    for (size_t i = 0; i < HELD_MAX; i++) {
        kv_row_packer_release(&w->held[i]->packer);
        mem_free(w->held[i]);
    }
    buf_release(&w->start);
    buf_release(&w->bound);
    buf_release(&w->input);
    mem_free(w);
}

static struct slice contents(const struct buf *b)
{
    return (struct slice){b->data, b->len};
}

static void assign(struct buf *b, struct slice bytes)
{
    buf_clear(b);
    int code = buf_append(b, bytes.data, bytes.len);
    ASSERT(code == 0);
}

static int run(struct kv_sorted_writer *w, int which, struct slice bytes, uint64_t id,
               struct err *err)
{
    sqlite3_stmt **st = &w->statements[which];
    int code = *st ? 0 : sq_prepare(w->cursor.db, statements[which], st, err);
    if (code)
        return code;
    sq_bind_bytes(*st, 1, bytes);
    if (which != BLOCK_INSERT)
        sq_bind_u64(*st, 2, id);
    if (which >= START_INSERT)
        sq_bind_u64(*st, 3, w->cursor.map);
    return sq_done(*st, err);
}

/* ---- new blocks ---- */

static int store_oldest(struct kv_sorted_writer *w, struct err *err)
{
    struct rewrite *r = &w->now;
    struct output *oldest = w->held[0];
    const struct slice block = kv_row_packer_end(&oldest->packer, w->cursor.map);
    uint64_t id = r->ids[0];
    int code = run(w, id ? BLOCK_UPDATE : BLOCK_INSERT, block, id, err);
    if (id == 0)
        id = (uint64_t)sqlite3_last_insert_rowid(w->cursor.db);
    if (code == 0 && !r->start_stored)
        code = run(w, START_INSERT,
                   slice_of(block.data + oldest->packer.first_at, oldest->start_len), id, err);
    r->start_stored = false;
    r->changed = true;
    r->ids[0] = r->ids[1];
    r->ids[1] = 0;
    r->held--;
    for (size_t i = 1; i < HELD_MAX; i++)
        w->held[i - 1] = w->held[i];
    w->held[HELD_MAX - 1] = oldest;
    return code;
}

static struct slice last_key(const struct kv_sorted_writer *w)
{
    const struct kv_row_packer *p = &w->held[w->now.held - 1]->packer;
    return (struct slice){p->key, p->key_len};
}

static int append(struct kv_sorted_writer *w, struct slice key, struct slice payload,
                  struct err *err)
{
    struct rewrite *r = &w->now;
    const size_t most = r->spread_blocks > 0 ? r->spread_bytes : SIZE_MAX;
    if (r->held > 0 && kv_row_packer_add(&w->held[r->held - 1]->packer, key, payload, most))
        return 0;
    /* The first block keeps the length of separator that it has been given. */
    const size_t start_len =
        r->held > 0 ? common_prefix(last_key(w), key) + 1 : w->held[0]->start_len;
    r->spread_blocks -= r->held > 0 && r->spread_blocks > 0;
    int code = r->held == HELD_MAX ? store_oldest(w, err) : 0;
    struct output *next = w->held[r->held++];
    next->start_len = start_len;
    kv_row_packer_clear(&next->packer);
    kv_row_packer_add(&next->packer, key, payload, SIZE_MAX);
    return code;
}

/* ---- old blocks ---- */

static int input_next(struct kv_sorted_writer *w, struct err *err)
{
    int code = kv_row_unpacker_next(&w->unpacker);
    w->now.has_row = code == 0;
    if (code == ERR_CORRUPT)
        return kv_sorted_damaged(w->cursor.db, w->cursor.id, "cannot be decoded", err);
    if (code == ERR_NOT_FOUND && w->now.bounded &&
        slice_compare(w->unpacker.key, contents(&w->bound)) >= 0)
        return kv_sorted_damaged(w->cursor.db, w->cursor.id, "is misplaced", err);
    return 0;
}

static int input_begin(struct kv_sorted_writer *w, struct slice block, struct err *err)
{
    int code = kv_row_unpacker_init(&w->unpacker, block);
    ASSERT(code == 0);
    if (w->now.held > 0 && slice_compare(last_key(w), w->unpacker.first) >= 0)
        return kv_sorted_damaged(w->cursor.db, w->cursor.id, "is misplaced", err);
    return input_next(w, err);
}

/* Copies the old rows that precede `key`, or all if that is NULL. */
static int input_copy(struct kv_sorted_writer *w, const struct slice *key, struct err *err)
{
    int code = 0;
    while (code == 0 && w->now.has_row && (!key || slice_compare(w->unpacker.key, *key) < 0)) {
        code = append(w, w->unpacker.key, w->unpacker.payload, err);
        if (code == 0)
            code = input_next(w, err);
    }
    return code;
}

/* Continues with the cursor's block. */
static int input_adopt(struct kv_sorted_writer *w, struct err *err)
{
    assign(&w->input, w->cursor.bytes);
    assign(&w->bound, w->cursor.start);
    kv_sorted_reset(&w->cursor);
    int code = kv_sorted_next_start(&w->cursor, &w->bound, err);
    w->now.bounded = code == 0;
    return code == 0 || code == ERR_NOT_FOUND ? input_begin(w, contents(&w->input), err) : code;
}

static int rewrite_begin(struct kv_sorted_writer *w, struct slice key, struct err *err)
{
    w->now = (struct rewrite){.open = true};
    w->held[0]->start_len = 0;
    buf_clear(&w->start);
    int code = kv_sorted_load(&w->cursor, key, err);
    if (code == ERR_NOT_FOUND) { /* the map must be empty */
        buf_clear(&w->bound);
        code = kv_sorted_next_start(&w->cursor, &w->bound, err);
        if (code == 0)
            return kv_damaged(w->cursor.db, "block_starts", "the first row is missing", err);
    }
    if (code)
        return code == ERR_NOT_FOUND ? 0 : code;
    w->now.start_stored = true;
    w->now.ids[0] = w->cursor.id;
    assign(&w->start, w->cursor.start);
    return input_adopt(w, err);
}

/* Takes in the next block if the new ones call for that. Returns ERR_NOT_FOUND if they do not. */
static int successor_take(struct kv_sorted_writer *w, struct err *err)
{
    struct rewrite *r = &w->now;
    const size_t page = tuning_default.block_bytes;
    const size_t first_bytes = r->held > 0 ? w->held[0]->packer.bytes.len : 0;
    const bool overflows = r->held == 2 && !r->extended && first_bytes <= page;
    const bool underfull = r->held == 1 && first_bytes < page * 3 / 8 && r->removed > r->added;
    const bool leads = r->held == 0 && w->start.len == 0; /* the empty separator must remain */
    if (!r->bounded || !r->changed || !(overflows || underfull || leads))
        return ERR_NOT_FOUND;
    int code = kv_sorted_load(&w->cursor, contents(&w->bound), err);
    if (code)
        return code;
    if (!leads && w->cursor.bytes.len > (overflows ? page : kv_block_wide_bytes())) {
        kv_sorted_reset(&w->cursor);
        return ERR_NOT_FOUND;
    }
    const uint64_t spare = r->ids[1];
    r->ids[1] = w->cursor.id;
    r->extended = true;
    code = run(w, START_DELETE, contents(&w->bound), 0, err);
    if (code == 0)
        code = input_adopt(w, err);
    return code == 0 && spare ? run(w, BLOCK_DELETE, (struct slice){}, spare, err) : code;
}

/* Packs the held rows again, into blocks of similar size. */
static int spread(struct kv_sorted_writer *w, struct err *err)
{
    struct rewrite *r = &w->now;
    size_t ends[HELD_MAX] = {}, rows = 0;
    const size_t count = r->held;
    int code = 0;
    for (size_t i = 0; i < count; i++) {
        if (w->held[i]->packer.bytes.len > kv_block_wide_bytes())
            return 0;
        rows += w->held[i]->packer.rows;
    }
    buf_clear(&w->input);
    for (size_t i = 0; i < count; i++) {
        const struct slice block = kv_row_packer_end(&w->held[i]->packer, w->cursor.map);
        code = buf_append(&w->input, block.data, block.len);
        ASSERT(code == 0);
        ends[i] = w->input.len;
    }
    ASSERT(rows > 0);
    r->spread_bytes = w->input.len / count + w->input.len / rows / 2;
    r->spread_blocks = count - 1;
    r->held = 0;
    for (size_t i = 0, at = 0; i < count && code == 0; at = ends[i++]) {
        code = input_begin(w, slice_of(w->input.data + at, ends[i] - at), err);
        if (code == 0)
            code = input_copy(w, nullptr, err);
    }
    return code;
}

/* Leaves the old block, either for its successor or by ending the rewrite. */
static int leave(struct kv_sorted_writer *w, struct err *err)
{
    struct rewrite *r = &w->now;
    int code = r->changed ? input_copy(w, nullptr, err) : 0;
    if (code == 0)
        code = successor_take(w, err);
    if (code != ERR_NOT_FOUND)
        return code;
    r->open = false;
    if (!r->changed)
        return 0;
    code = r->bounded && r->held > 1 ? spread(w, err) : 0;
    while (code == 0 && r->held > 0)
        code = store_oldest(w, err);
    if (code == 0 && r->start_stored)
        code = run(w, START_DELETE, contents(&w->start), 0, err);
    for (size_t i = 0; i < 2 && code == 0 && r->ids[i]; i++)
        code = run(w, BLOCK_DELETE, (struct slice){}, r->ids[i], err);
    return code;
}

/* ---- changes ---- */

static bool reaches(const struct kv_sorted_writer *w, struct slice key)
{
    if (w->now.bounded && slice_compare(key, contents(&w->bound)) >= 0)
        return false;
    return w->now.held > 0 ? slice_compare(key, last_key(w)) > 0
                           : slice_compare(key, contents(&w->start)) >= 0;
}

int kv_sorted_remove(struct kv_sorted_writer *w, struct slice key, struct slice *payload,
                     struct err *err)
{
    int code = 0;
    while (code == 0 && w->now.open && !reaches(w, key))
        code = leave(w, err);
    if (code == 0 && !w->now.open)
        code = rewrite_begin(w, key, err);
    if (code == 0)
        code = input_copy(w, &key, err);
    if (code || !w->now.has_row || slice_compare(w->unpacker.key, key) != 0)
        return code ? code : ERR_NOT_FOUND;
    *payload = w->unpacker.payload;
    w->now.changed = true;
    w->now.removed += key.len + payload->len;
    return input_next(w, err);
}

int kv_sorted_add(struct kv_sorted_writer *w, struct slice key, struct slice payload,
                  struct err *err)
{
    ASSERT(w->now.open);
    w->now.changed = true;
    w->now.added += key.len + payload.len;
    return append(w, key, payload, err);
}

int kv_sorted_finish(struct kv_sorted_writer *w, int code, struct err *err)
{
    while (code == 0 && w->now.open)
        code = leave(w, err);
    w->now.open = false;
    kv_sorted_reset(&w->cursor);
    return code;
}
