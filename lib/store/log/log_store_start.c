/*
 * Startup of the log store: creates raft.db, or verifies the existing file.
 *
 *   a roll       -> complete it, or drop it if it was not decided
 *   no file      -> refuse if state files exist; otherwise create it
 *   a file       -> check its identity -> scan the WAL -> open -> checkpoint(TRUNCATE)
 *                -> check its structure -> meta rows -> every entry, also in the segments -> the end mark
 *
 * No entry is deleted. The only repairs are those of a flipped bit in the WAL's last commit, which
 * the commit's seal identifies, and of a page's count of fragments. Any other problem is reported as an error, after which
 * the caller may try log_repair.h.
 */
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/cause.h"
#include "lib/base/check.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/base/prng.h"
#include "lib/store/log/log_store_internal.h"
#include "lib/store/sqlite/page_fragments.h"
#include "lib/store/sqlite/wal_scan.h"
#include "lib/store/state/kv_file_internal.h"

const char log_schema[] =
    "CREATE TABLE log(idx INTEGER PRIMARY KEY, term INTEGER NOT NULL, "
    "kind INTEGER NOT NULL, crc INTEGER NOT NULL, data BLOB NOT NULL);\n" SQ_META_SCHEMA ";\n";

const struct sq_format log_format_latest = {LOG_APPLICATION_ID, LOG_VERSION, log_schema, nullptr,
                                            nullptr};

/* ---- creating ---- */

static int refuse_state_file(void *argument, const char *name)
{
    uint64_t generation;
    const char *suffix;
    if (!kv_file_parse(name, &generation, &suffix) || *suffix)
        return 0;
    snprintf(argument, NAME_MAX + 1, "%s", name);
    return ERR_CORRUPT;
}

static int refuse_left_over(void *argument, const char *name)
{
    if (!kv_file_is_left_over(name))
        return 0;
    snprintf(argument, NAME_MAX + 1, "%s", name);
    return ERR_CORRUPT;
}

static int refuse_segment(void *home, const char *name)
{
    const char *suffix;
    return log_segment_parse(((struct log_dir *)home)->name, name, &suffix) > 0 ? ERR_CORRUPT : 0;
}

/* If a state file exists but raft.db is empty, the log has been lost. This member may have voted
 * and acknowledged entries, so it must not start again as if it had not. Snapshot files are
 * refused too: startup would delete them, and one that predates raft.db is not this node's and
 * may be a user's backup. */
static int refuse_orphans(struct log_store *s, struct err *err)
{
    char name[NAME_MAX + 1];
    int code = data_dir_each(s->dir, refuse_state_file, name, err);
    if (code == ERR_CORRUPT)
        return err_caused(err, code, CAUSE_DAMAGED,
                          "%s: raft.db is missing or empty, but %s exists", s->dir->path, name);
    if (code == 0)
        code = data_dir_each(s->dir, refuse_left_over, name, err);
    if (code == ERR_CORRUPT)
        return data_dir_name_taken(s->dir->path, name, code, err);
    if (code == 0)
        code = data_dir_each(&s->home.dir, refuse_segment, &s->home, err);
    if (code == ERR_CORRUPT)
        return err_caused(err, code, CAUSE_DAMAGED,
                          "%s: %s is missing or empty, but its segments exist", s->home.dir.path,
                          s->home.name);
    return code;
}

/* The first page of raft.db is synced before a WAL is created, so a WAL without it means that
 * the database was lost. */
static int refuse_missing(struct log_store *s, struct err *err)
{
    struct stat st = {};
    char *wal;
    int code = data_dir_resolve(s->dir, "raft.db", "-wal", &wal, err);
    if (wal)
        code = file_stat(s->dir->fd, wal, 0, &st, err);
    mem_free(wal);
    if (st.st_size > 0)
        return err_caused(err, ERR_CORRUPT, CAUSE_DAMAGED,
                          "%s: raft.db is missing or empty, but raft.db-wal exists", s->dir->path);
    return code ? code : refuse_orphans(s, err);
}

static int create(struct log_store *s, const char *name, struct err *err)
{
    struct log_segment only = {.id = 1, .first = 1};
    log_end_delete(s->dir);
    int code = sq_exec(s->db, "BEGIN IMMEDIATE", err);
    if (code == 0)
        code = sq_format_create(s->db, &log_format_latest, err);
    if (code == 0)
        code = sq_meta_open(&s->meta, s->db, err);
    if (code == 0)
        code = sq_meta_set_u64(&s->meta, "member_id", random_id(), err);
    if (code == 0)
        code = sq_meta_set_bytes(&s->meta, "name", slice_str(name), err);
    if (code == 0)
        code = sq_meta_set_digest(&s->meta, "cluster_id", (struct digest){}, err);
    if (code == 0)
        code = sq_meta_set_u64(&s->meta, "term", 0, err);
    if (code == 0)
        code = sq_meta_set_u64(&s->meta, "vote", 0, err);
    if (code == 0)
        code = sq_meta_set_u64(&s->meta, "removed", 0, err);
    if (code == 0)
        code = sq_meta_set_u64(&s->meta, "kv_generation", 1, err);
    if (code == 0)
        code = log_base_store(&s->meta, 0, 0, &(struct membership){}, err);
    if (code == 0)
        code = log_segments_store(&(struct log_segments){.list = &only}, only, &s->meta, err);
    if (code == 0)
        code = sq_exec(s->db, "COMMIT", err);
    if (code)
        sq_rollback(s->db);
    sq_meta_close(&s->meta);
    return code;
}

/* ---- the WAL ---- */

static int flip_bit(struct data_dir *dir, const char *wal, uint64_t bit, struct err *err)
{
    struct plain_file f;
    uint8_t byte = 0;
    size_t len = 1;
    int code = plain_open(&f, dir, wal, true, err);
    if (code == 0)
        code = plain_read(&f, bit / 8, &byte, &len, err);
    byte ^= (uint8_t)(1U << (bit % 8));
    if (code == 0)
        code = plain_write(&f, bit / 8, &byte, 1, err);
    if (code == 0)
        code = plain_sync(&f, err);
    plain_close(&f);
    return code;
}

int log_wal_restore(struct data_dir *dir, struct wal_scan *scan, unsigned *restored,
                    struct err *err)
{
    char *wal;
    int code = data_dir_resolve(dir, "raft.db", "-wal", &wal, err);
    *restored = 0;
    if (code)
        return code;
    const uint32_t page_bytes = log_file_page_bytes(dir, "raft.db");
    /* There may be two bits to repair: one in the last commit, and one in a torn write after it.
     * Each repair makes one commit valid. */
    while ((code = wal_scan(wal, page_bytes, scan, err)) == 0 && scan->rotten_bit) {
        code = flip_bit(dir, wal, scan->rotten_bit, err);
        if (code)
            break;
        ++*restored;
    }
    mem_free(wal);
    return code;
}

/* ---- opening ---- */

static int configure(struct log_store *s, struct err *err)
{
    char sql[64];
    int code = sq_exec(s->db, "PRAGMA page_size=4096; PRAGMA secure_delete=OFF", err);
    snprintf(sql, sizeof(sql), "PRAGMA cache_size=-%d", LIMIT_LOG_CACHE_KIB);
    if (code == 0)
        code = sq_exec(s->db, sql, err);
    /* With cache spill off, a transaction's frames are written only at its commit, and synced
     * immediately. wal_scan relies on that. */
    if (code == 0)
        code = sq_exec(s->db,
                       "PRAGMA synchronous=FULL; PRAGMA cache_spill=OFF; PRAGMA temp_store=MEMORY; "
                       "PRAGMA journal_size_limit=67108864",
                       err);
    return code;
}

static int page_size_read(struct log_store *s, struct err *err)
{
    int64_t bytes = 0;
    int code = sq_integer(s->db, "PRAGMA page_size", &bytes, err);
    s->page_bytes = (uint32_t)bytes;
    if (code == 0 && bytes != LOG_PAGE_SMALL && bytes != LOG_PAGE_LARGE)
        return err_set(err, ERR_CORRUPT, "%s: it has pages of %" PRId64 " bytes",
                       sqlite3_db_filename(s->db, "main"), bytes);
    return code;
}

int log_structure_check(struct log_store *s, const char *pragma, struct err *err)
{
    char result[256];
    int code = sq_text(s->db, pragma, result, sizeof(result), err);
    if (code == 0 && strcmp(result, "ok") != 0)
        code = err_caused(err, ERR_CORRUPT, CAUSE_DAMAGED, "%s: %s",
                          sqlite3_db_filename(s->db, "main"), result);
    return code;
}

static int prepare_statements(struct log_store *s, struct err *err)
{
    const struct {
        sqlite3_stmt **st;
        const char *sql;
    } all[] = {
        {&s->begin, "BEGIN IMMEDIATE"},
        {&s->commit, "COMMIT"},
        {&s->insert, LOG_ROW_INSERT},
        {&s->truncate, "DELETE FROM log WHERE idx>=?1"},
        {&s->cut, "DELETE FROM log WHERE idx<=?1"},
        {&s->first, "SELECT min(idx) FROM log"},
        {&s->range, LOG_ROWS_FROM},
        {&s->free_pages, "PRAGMA freelist_count"},
        {&s->sizes, "SELECT idx, length(data) FROM log WHERE idx BETWEEN ?1 AND ?2 ORDER BY idx"},
    };
    int code = page_size_read(s, err);
    if (code == 0)
        code = sq_meta_open(&s->meta, s->db, err);
    for (size_t i = 0; i < sizeof(all) / sizeof(all[0]) && code == 0; i++)
        code = sq_prepare(s->db, all[i].sql, all[i].st, err);
    return code;
}

/* Checkpoints the WAL at startup. A checkpoint that lacks disk space is postponed, so that the
 * node can start on a full disk. */
static int take_wal_in(struct log_store *s, struct err *err)
{
    int kept = data_dir_keep_wal(s->dir, "raft.db", err);
    if (kept && kept != ERR_DISK_FULL)
        return kept;
    int code = sq_take_wal_in(s->db, err);
    if (code != ERR_DISK_FULL)
        return code;
    s->unclean = true;
    return kept;
}

static int open_database(struct log_store *s, const char *name, struct log_store_state *state,
                         struct err *err)
{
    char *path = data_dir_join(s->dir, "raft.db");
    bool empty = false;
    struct wal_scan scan;
    int code = sq_format_check_header(path, &log_format, &empty, err);
    if (code == 0 && empty && !name)
        code = err_set(err, ERR_CORRUPT, "%s: missing or empty", path);
    if (code == 0 && empty)
        code = refuse_missing(s, err);
    if (code == 0)
        code = data_dir_check_link(s->dir, "raft.db", err);
    if (code == 0)
        code = log_wal_restore(s->dir, &scan, &state->wal_bits_restored, err);
    if (code == 0 && empty)
        code = plain_create(s->dir, "raft.db", err);
    if (code == 0)
        code = sq_open(path, SQ_CREATE | SQ_SEALS, &s->db, err);
    /* Setting this before the first access keeps the WAL index in memory instead of a -shm file. */
    if (code == 0)
        code = sq_exec(s->db, "PRAGMA locking_mode=EXCLUSIVE", err);
    if (code == 0)
        code = sq_format_check(s->db, &log_format, &empty, err);
    if (code == 0 && empty && !name)
        code = err_set(err, ERR_CORRUPT, "%s: the database is empty", path);
    if (code == 0 && empty)
        code = refuse_orphans(s, err); /* the file was created but never filled */
    if (code == 0)
        code = configure(s, err);
    if (code == 0 && empty)
        code = sq_use_wal(s->db, err); /* otherwise the first commit leaves a journal */
    if (code == 0 && empty)
        code = create(s, name, err);
    if (code == 0)
        code = take_wal_in(s, err);
    if (code == 0)
        code = data_dir_sync(s->dir, err);
    state->created = empty;
    mem_free(path);
    return code;
}

int log_store_reopen(struct log_store *s, struct err *err)
{
    char *path = data_dir_join(&s->home.dir, s->home.name);
    int code = sq_open(path, SQ_WRITE | SQ_SEALS, &s->db, err);
    mem_free(path);
    if (code == 0)
        code = sq_exec(s->db, "PRAGMA locking_mode=EXCLUSIVE", err);
    if (code == 0)
        code = configure(s, err);
    if (code == 0)
        code = sq_use_wal(s->db, err);
    if (code == 0)
        log_store_watch_wal(s);
    return code ? code : prepare_statements(s, err);
}

/* ---- reading and verifying the contents ---- */

static int meta_read(struct log_store *s, const char *name, struct log_store_state *state,
                     struct err *err)
{
    struct slice bytes = {};
    uint64_t membership_index = 0;
    int code = sq_meta_u64(&s->meta, "member_id", &state->member_id, err);
    if (code == 0)
        code = sq_meta_digest(&s->meta, "cluster_id", &state->cluster_id, err);
    if (code == 0)
        code = sq_meta_u64(&s->meta, "term", &state->hard.term, err);
    if (code == 0)
        code = sq_meta_u64(&s->meta, "vote", &state->hard.vote, err);
    if (code == 0)
        code = sq_meta_u64(&s->meta, "removed", &state->hard.removed, err);
    if (code == 0)
        code = sq_meta_u64_or_0(&s->meta, "owes_term", &state->hard.lost_term, err);
    if (code == 0)
        code = sq_meta_u64_or_0(&s->meta, "owes_index", &state->hard.lost_index, err);
    if (code == 0)
        code = sq_meta_u64(&s->meta, "kv_generation", &state->kv_generation, err);
    if (code == 0)
        code = sq_meta_u64(&s->meta, "snapshot_index", &state->snapshot_index, err);
    if (code == 0)
        code = sq_meta_u64(&s->meta, "snapshot_term", &state->snapshot_term, err);
    if (code == 0)
        code = sq_meta_u64(&s->meta, "snapshot_membership_index", &membership_index, err);
    if (code == 0)
        code = sq_meta_bytes(&s->meta, "snapshot_membership", &bytes, err);
    if (code == 0)
        code = membership_decode(bytes, membership_index, &state->snapshot_membership, err);
    if (code == 0)
        code = sq_meta_bytes(&s->meta, "name", &bytes, err);
    state->unnamed = code == 0 && slice_compare(bytes, slice_str(LOG_STORE_UNNAMED)) == 0;
    if (code == 0 && name && !state->unnamed && slice_compare(bytes, slice_str(name)) != 0)
        code = err_caused(err, ERR_CORRUPT, CAUSE_MISPLACED,
                          "%s: this is the data directory of node '%.*s', not '%s'", s->dir->path,
                          (int)bytes.len, (const char *)bytes.data, name);
    sqlite3_reset(s->meta.get);
    state->has_cluster = !digest_equal(state->cluster_id, (struct digest){});
    return code;
}

static void run_add(struct log_store *s, struct log_store_state *state, raft_index index,
                    raft_term term)
{
    uint32_t n = state->run_count;
    if (n && s->runs[n - 1].term == term)
        return;
    if ((n & (n - 1)) == 0) /* the array is full when n is 0 or a power of two */
        s->runs = mem_realloc(s->runs, sizeof(s->runs[0]) * (n ? n * 2 : 1));
    s->runs[n] = (struct raft_run){.first = index, .term = term};
    state->run_count++;
}

/* The last mark advances with the log until it is LIMIT_LOG_MARK_BYTES past the previous mark.
 * Then a new mark is added. */
static void mark_add(struct log_store *s, struct log_store_state *state, const struct entry *e)
{
    uint32_t n = state->mark_count;
    uint64_t bytes = (n ? s->marks[n - 1].bytes : 0) + e->size;
    if (n < 2 || s->marks[n - 1].bytes - s->marks[n - 2].bytes >= LIMIT_LOG_MARK_BYTES) {
        if ((n & (n - 1)) == 0)
            s->marks = mem_realloc(s->marks, sizeof(s->marks[0]) * (n ? n * 2 : 1));
        state->mark_count = ++n;
    }
    s->marks[n - 1] = (struct entry_mark){.index = e->index, .bytes = bytes};
}

static int membership_add(struct log_store *s, struct log_store_state *state, const struct entry *e,
                          struct err *err)
{
    uint32_t n = state->membership_count;
    if ((n & (n - 1)) == 0)
        s->memberships = mem_realloc(s->memberships, sizeof(s->memberships[0]) * (n ? n * 2 : 1));
    state->membership_count++;
    return membership_decode(slice_of(e->data, e->size), e->index, &s->memberships[n], err);
}

struct checking {
    struct log_store *store;
    struct log_store_state *state;
};

static int entry_check(void *checking, struct entry *e, struct err *err)
{
    struct log_store *s = ((struct checking *)checking)->store;
    struct log_store_state *state = ((struct checking *)checking)->state;
    raft_term before = state->run_count ? s->runs[state->run_count - 1].term : state->snapshot_term;
    if (e->term < before || e->term > state->hard.term)
        return err_set(err, ERR_CORRUPT,
                       "row %" PRIu64 " of the log has term %" PRIu64 ", expected %" PRIu64
                       " to %" PRIu64,
                       e->index, e->term, before, state->hard.term);
    mark_add(s, state, e);
    state->last_index = e->index;
    run_add(s, state, e->index, e->term);
    return e->kind == RAFT_CONFIGURATION ? membership_add(s, state, e, err) : 0;
}

int log_entries_check(struct log_store *s, struct log_store_state *state, struct err *err)
{
    struct log_walk walk = {state->snapshot_index + 1, entry_check, &(struct checking){s, state}};
    state->last_index = state->snapshot_index;
    return log_segments_walk(&s->segments, s->range, &walk, LOG_WALK_TO_END, err);
}

static int list_read(struct log_store *s, const struct log_store_state *state, struct err *err)
{
    s->segments = (struct log_segments){.home = &s->home, .member_id = state->member_id};
    int code = log_segments_load(&s->segments, &s->meta, state->snapshot_index, err);
    if (code == 0)
        code = log_segments_survey(&s->segments, err);
    if (code == 0) /* an earlier process may have failed to sync a roll */
        code = data_dir_sync(&s->home.dir, err);
    return code;
}

static int garbage_look(struct log_store *s, struct err *err)
{
    int64_t garbage = 0;
    char sql[96];
    snprintf(sql, sizeof(sql), "SELECT max(idx) FROM log WHERE idx<=%" PRIu64, s->base);
    int code = sq_integer(s->db, sql, &garbage, err); /* NULL, read as 0, if there is no such row */
    s->garbage = (raft_index)garbage;
    return code;
}

int log_end_check(struct log_store *s, const struct log_store_state *state, struct err *err)
{
    struct log_end found = {state->member_id, state->hard.term, state->last_index};
    raft_index lost = log_end_lost(s->dir, found);
    raft_term vote = log_end_lost_vote(s->dir, state->member_id, state->hard);
    char what[96];
    if (lost == 0 && vote == 0)
        return 0;
    if (lost > 0)
        snprintf(what, sizeof(what),
                 "ends at entry %" PRIu64 ", but entry %" PRIu64 " was acknowledged", found.index,
                 lost);
    else
        snprintf(what, sizeof(what), "lacks the vote of term %" PRIu64, vote);
    return err_caused(
        err, ERR_CORRUPT, CAUSE_DAMAGED,
        "%s-wal is missing, cut short or damaged, or raft.db is an older copy: the log %s. "
        "Restore both files, or replace this member. If it is the only one, and is to go on "
        "without what is lost, delete %s/%s and start again",
        sqlite3_db_filename(s->db, "main"), what, s->dir->path, LOG_END_NAME);
}

/* `err` has the fault, and keeps it unless a count is corrected. */
static int fragments_correct(struct log_store *s, struct err *err)
{
    struct err why;
    unsigned pages;
    int code = page_fragments_correct(s->db, &pages, &why);
    if (code == ERR_CORRUPT || (code == 0 && pages == 0))
        return ERR_CORRUPT;
    if (code != 0)
        return err_copy(err, code, &why);
    log_warn("page header corrected",
             "file=raft.db pages=%u what=\"its count of fragments was wrong\"", pages);
    return log_structure_check(s, "PRAGMA quick_check(1)", err);
}

/* Without `corrects`, as in the tools, a wrong count of fragments is reported like any other fault. */
static int structure_judge(struct log_store *s, bool corrects, bool *well_formed, struct err *err)
{
    int code = log_structure_check(s, "PRAGMA quick_check(1)", err);
    if (code == ERR_CORRUPT && corrects)
        code = fragments_correct(s, err);
    if (well_formed)
        *well_formed = code == 0;
    return code == ERR_CORRUPT && well_formed ? 0 : code;
}

int log_store_attach(struct log_store *s, const char *name, struct log_store_state *state,
                     bool *well_formed, struct err *err)
{
    memset(state, 0, sizeof(*state));
    int code = log_dir_open(s->dir, &s->home, err);
    code = code ? code : log_dir_settle(&s->home, err);
    code = code ? code : open_database(s, name, state, err);
    code = code ? code : structure_judge(s, name != nullptr, well_formed, err);
    code = code ? code : prepare_statements(s, err);
    code = code ? code : meta_read(s, name, state, err);
    s->member_id = state->member_id;
    s->hard = state->hard;
    s->base = state->snapshot_index;
    s->kv_generation = state->kv_generation;
    return code ? code : list_read(s, state, err);
}

int log_store_start(struct log_store *s, const char *name, struct log_store_state *state,
                    struct err *err)
{
    int code = log_store_attach(s, name, state, nullptr, err);
    if (code == 0)
        code = log_entries_check(s, state, err);
    if (code == 0 && name) /* tools that work on a copy save what remains */
        code = log_end_check(s, state, err);
    if (code)
        return code;
    state->commit = log_end_commit(s->dir, state->member_id);
    s->last = state->last_index;
    state->runs = s->runs;
    state->memberships = s->memberships;
    state->marks = s->marks;
    code = garbage_look(s, err);
    if (code == 0)
        code = log_meta_refresh(s, err);
    /* SQLite creates the WAL only when it is used, and a crash before that would look like its loss. A
     * disk that is too full for it must not prevent the start. */
    if (code == 0)
        (void)log_store_create_wal(s, nullptr);
    if (code == 0) /* SQLite syncs the WAL's name too, but ignores a failure */
        code = data_dir_sync(&s->home.dir, err);
    /* This comes last, so that a failed startup leaves the file's journal mode unchanged. */
    return code ? code : sq_use_wal(s->db, err);
}
