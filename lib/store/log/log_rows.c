#include "lib/store/log/log_rows.h"

#include <bsd/sys/endian.h>
#include <inttypes.h>

#include "lib/base/cause.h"
#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/base/tuning.h"

enum {
    KIND_RUN = -1,
};

/* ---- reading ---- */

static raft_index run_first(struct slice data)
{
    return data.len >= sizeof(raft_index) ? le64dec(data.data) : 0;
}

static int run_decode(struct slice data, raft_index last, raft_term term, struct log_row *row,
                      struct err *err)
{
    raft_index first = run_first(data);
    int code = first > 0 ? entries_decode(data, first, &row->entries, &row->count, err) : 0;
    if (code)
        return code;
    if (first > 0 && first + row->count - 1 == last && row->entries[row->count - 1]->term == term)
        return 0;
    log_row_release(row);
    return err_set(err, ERR_CORRUPT, "entry %" PRIu64 " is not the last of its row", last);
}

int log_row_decode(sqlite3_stmt *st, struct log_row *row, struct err *err)
{
    raft_index index = sq_column_u64(st, 0);
    raft_term term = sq_column_u64(st, 1);
    int kind = sqlite3_column_int(st, 2);
    struct slice data = sq_column_bytes(st, 4);
    *row = (struct log_row){};
    if (kind == KIND_RUN)
        return run_decode(data, index, term, row, err);
    struct entry *e = entry_restore((enum raft_entry_kind)kind, index, term,
                                    (uint32_t)sq_column_u64(st, 3), data.data, data.len, err);
    if (!e)
        return ERR_CORRUPT;
    *row = (struct log_row){mem_dup(&e, sizeof(struct entry *)), 1};
    return 0;
}

void log_row_release(struct log_row *row)
{
    while (row->count > 0)
        entry_unref(row->entries[--row->count]);
    mem_free(row->entries);
    row->entries = nullptr;
}

int log_rows_last(sqlite3 *db, raft_index *last, struct err *err)
{
    sqlite3_stmt *st = nullptr;
    struct log_row row = {};
    int code = sq_prepare(db, "SELECT idx, data FROM log ORDER BY idx DESC LIMIT 1", &st, err);
    code = code ? code : sq_row(st, err);
    *last = code == 0 ? sq_column_u64(st, 0) : 0;
    const struct slice data = code == 0 ? sq_column_bytes(st, 1) : (struct slice){};
    const raft_index first = run_first(data);
    if (first > 0 && entries_decode(data, first, &row.entries, &row.count, nullptr) == 0 &&
        first + row.count - 1 > *last)
        *last = first + row.count - 1;
    log_row_release(&row);
    sqlite3_finalize(st);
    return code == ERR_NOT_FOUND ? 0 : code;
}

static int missing(raft_index index, struct err *err)
{
    return err_caused(err, ERR_CORRUPT, CAUSE_DAMAGED, "row %" PRIu64 " of the log is missing",
                      index);
}

static bool has_passed(const struct log_walk *walk, raft_index last)
{
    return last != LOG_WALK_TO_END && walk->next > last;
}

static int row_walk(sqlite3_stmt *st, struct log_walk *walk, raft_index last, struct err *err)
{
    struct log_row row;
    int code = log_row_decode(st, &row, err);
    if (code)
        return code;
    raft_index first = row.entries[0]->index;
    if (first > walk->next || walk->next - first >= row.count)
        code = missing(walk->next, err);
    for (; code == 0 && walk->next - first < row.count && !has_passed(walk, last); walk->next++)
        code = walk->visit(walk->self, row.entries[walk->next - first], err);
    log_row_release(&row);
    return code;
}

int log_rows_walk(sqlite3_stmt *st, struct log_walk *walk, raft_index last, struct err *err)
{
    int code = 0;
    sq_bind_u64(st, 1, walk->next);
    while (code == 0 && !has_passed(walk, last)) {
        code = sq_row(st, err);
        if (code == ERR_NOT_FOUND && last == LOG_WALK_TO_END)
            return 0;
        if (code && code != ERR_NOT_FOUND)
            return code;
        code = code ? missing(walk->next, err) : row_walk(st, walk, last, err);
    }
    sqlite3_reset(st);
    if (code == ERR_CORRUPT)
        err_prefix(err, "%s", sqlite3_db_filename(sqlite3_db_handle(st), "main"));
    return code;
}

/* ---- writing ---- */

static int row_insert(sqlite3_stmt *insert, const struct entry *last, int kind, uint32_t crc,
                      struct slice data, struct err *err)
{
    sq_bind_u64(insert, 1, last->index);
    sq_bind_u64(insert, 2, last->term);
    sq_bind_u64(insert, 3, (uint64_t)kind);
    sq_bind_u64(insert, 4, crc);
    sq_bind_bytes(insert, 5, data);
    return sq_done(insert, err);
}

static int run_insert(sqlite3_stmt *insert, struct entry *const *entries, size_t count,
                      struct err *err)
{
    struct buf run;
    buf_init(&run, tuning_default.log_run_bytes + entry_encoded_bytes(entries[0]));
    int code = entries_encode(&run, entries, count);
    ASSERT(code == 0);
    code = row_insert(insert, entries[count - 1], KIND_RUN, 0, slice_of(run.data, run.len), err);
    buf_release(&run);
    return code;
}

/* The limit of a run holds for what is stored, and for what a reader must decompress. */
static size_t run_share(const struct entry *e)
{
    return entry_encoded_bytes(e) > e->size ? entry_encoded_bytes(e) : e->size;
}

static size_t run_length(struct entry *const *entries, size_t count)
{
    size_t length = 1, bytes = run_share(entries[0]);
    while (length < count && (bytes += run_share(entries[length])) <= tuning_default.log_run_bytes)
        length++;
    return length;
}

int log_rows_insert(sqlite3_stmt *insert, struct entry *const *entries, size_t count,
                    struct err *err)
{
    int code = 0;
    for (size_t at = 0, length; code == 0 && at < count; at += length) {
        const struct entry *e = entries[at];
        length = run_length(entries + at, count - at);
        code = length > 1 || e->frame_bytes > 0
                   ? run_insert(insert, entries + at, length, err)
                   : row_insert(insert, e, (int)e->kind, e->crc, slice_of(e->data, e->size), err);
    }
    return code;
}
