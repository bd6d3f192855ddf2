/*
 *     the hard state and the list of files -> the state opens -> the later entries are intact and complete
 *                                          -> the whole state is verified -> the new base is stored
 *
 * Only the last step changes the log, and it is atomic.
 */
#include "lib/store/log/log_repair.h"

#include <inttypes.h>
#include <sys/param.h>

#include "lib/base/log.h"
#include "lib/base/mark.h"
#include "lib/base/mem.h"
#include "lib/store/log/log_store_internal.h"
#include "lib/store/state/kv_file_internal.h"

struct drop {
    struct log_store *store;
    struct log_store_state found;
    struct kv_writer *writer;
    const struct kv_head *state;
    bool well_formed; /* SQLite finds no fault in the structure of raft.db */
};

static int refuse(const char *why, struct err *err)
{
    return err_set(err, ERR_CORRUPT, "%s", why);
}

/* ---- the state ---- */

static int state_open(struct drop *d, struct err *err)
{
    struct data_dir *dir = d->store->dir;
    const struct log_store_state *log = &d->found;
    uint64_t pages;
    if (!log->has_cluster || log->unnamed)
        return refuse("this node has not served a cluster yet", err);
    int code = kv_store_ready(dir, log->kv_generation, false, err);
    code = code ? code : kv_store_repair_checksums(dir, log->kv_generation, &pages, err);
    code = code ? code : kv_writer_open(dir, log->kv_generation, &log->cluster_id, &d->writer, err);
    if (code)
        return code;
    d->state = kv_writer_head(d->writer);
    return d->state->applied > log->snapshot_index
               ? 0
               : refuse("the state has none of the log's entries", err);
}

/* ---- the rest of the log ---- */

static int note_term(void *term, struct entry *e, struct err *)
{
    *(raft_term *)term = e->term;
    return 0;
}

/* Sets `*term` to that of the entry `last`, or to 0 if an entry of the range is damaged or missing. */
static int range_read(struct log_store *s, raft_index first, raft_index last, raft_term *term,
                      struct err *err)
{
    struct log_walk walk = {first, note_term, term};
    int code = log_segments_walk(&s->segments, s->range, &walk, last, err);
    *term = code == 0 ? *term : 0;
    return code == ERR_CORRUPT ? 0 : code;
}

/* The log must end with its last row. A flipped bit in that row's key could hide entries from a search. */
static int last_row_check(struct drop *d, struct err *err)
{
    const struct log_store *s = d->store;
    raft_index last;
    int code = log_rows_last(s->db, &last, err);
    if (code == 0 && MAX(last, log_segments_newest(&s->segments)->first - 1) != d->found.last_index)
        return refuse("the last row of the log is damaged", err);
    return code;
}

/* A fault in the structure can hide rows without an error. It must therefore show in an entry that is dropped, and spare
 * table meta, in which a missing row can be valid. */
static int structure_explain(struct drop *d, struct err *err)
{
    struct log_store *s = d->store;
    const raft_index first = MAX(s->base + 1, log_segments_newest(&s->segments)->first);
    raft_term term = 0;
    int code = log_structure_check(s, "PRAGMA quick_check(meta)", err);
    if (code == 0 && first <= d->state->applied)
        code = range_read(s, first, d->state->applied, &term, err);
    if (code == 0 && (first > d->state->applied || term != 0))
        return refuse("the damage of raft.db may hide later entries", err);
    return code;
}

static int rest_check(struct drop *d, struct err *err)
{
    struct log_store *s = d->store;
    const struct kv_head *state = d->state;
    raft_term term = 0;
    int code = range_read(s, state->applied, state->applied, &term, err);
    if (code)
        return code;
    if (state->applied_term > d->found.hard.term || (term != 0 && term != state->applied_term))
        return refuse("the state's last entry is not the log's", err);
    d->found.snapshot_index = state->applied;
    d->found.snapshot_term = state->applied_term;
    code = log_entries_check(s, &d->found, err);
    code = code ? code : log_end_check(s, &d->found, err);
    code = code ? code : last_row_check(d, err);
    if (code || d->well_formed)
        return code;
    if (term == 0 && d->found.last_index == state->applied)
        return refuse("no intact entry shows where the log ends", err);
    return structure_explain(d, err);
}

/* ---- the new base ---- */

/* Deleting rows from a malformed file would read its damaged pages, so the others are copied to a new file instead. */
static int base_store(struct drop *d, struct err *err)
{
    struct log_store *s = d->store;
    const struct kv_head *state = d->state;
    s->last = d->found.last_index;
    if (!d->well_formed)
        return log_store_roll_from(s, state->applied, state->applied_term, &state->membership, err);
    int code = sq_use_wal(s->db, err);
    code = code ? code : log_store_create_wal(s, err);
    code = code ? code : data_dir_sync(&s->home.dir, err);
    return code
               ? code
               : log_store_compact(s, state->applied, state->applied_term, &state->membership, err);
}

static int drop(struct drop *d, const char *name, struct err *err)
{
    int code = log_store_attach(d->store, name, &d->found, &d->well_formed, err);
    code = code ? code : state_open(d, err);
    code = code ? code : rest_check(d, err);
    if (code)
        return code;
    log_info("verifying kv.db",
             "what=\"it is to replace a damaged part of the log, so the whole state is read\"");
    code = kv_writer_prove(d->writer, err);
    if (code)
        return code;
    MARK(LOG_DROPPED);
    return base_store(d, err);
}

int log_drop_damage(struct data_dir *dir, const char *name, raft_index *base, struct err *err)
{
    struct drop *d = mem_zalloc(sizeof(*d));
    d->store = log_store_new(dir);
    int code = drop(d, name, err);
    if (code == 0)
        *base = d->state->applied;
    kv_writer_close(d->writer);
    d->store->failed = true; /* the next start checkpoints the WAL, after it has scanned it */
    log_store_close(d->store, nullptr);
    mem_free(d);
    return code;
}
