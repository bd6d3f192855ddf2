/* Opens and closes the writer of kv.db, measures its files, and runs checkpoints. */
#include "lib/base/cause.h"
#include "lib/base/tuning.h"
#include "lib/store/state/kv_writer_internal.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "lib/base/budget.h"
#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/store/sqlite/wal_sums.h"
#include "lib/store/sqlite/write_pace.h"

enum {
    PACE_RESTS = 2, /* a pause lasts this many times as long as the work before it */
    /* A step of a long checkpoint copies this many further pages for each one just flushed. */
    LONG_STEP_GAIN = 3,
};

static int count_frames(void *argument, sqlite3 *, const char *, int frames)
{
    struct kv_writer *w = argument;
    w->shrink.changed_pages += (uint64_t)(frames > w->wal_frames ? frames - w->wal_frames : frames);
    w->wal_frames = frames;
    w->wal_needed = (uint64_t)frames * PAGE_BYTES;
    return SQLITE_OK;
}

/* Pauses if the writer is throttled. A flush that kept a core busy throughout would delay
 * clients. */
static void rest(void *writer)
{
    struct kv_writer *w = writer;
    if (!atomic_load(&w->calm))
        return;
    uint64_t ns = (clock_now_ns() - w->rested_ns) * PACE_RESTS;
    const struct timespec pause = {.tv_sec = (time_t)(ns / 1000000000),
                                   .tv_nsec = (long)(ns % 1000000000)};
    nanosleep(&pause, nullptr);
    w->rested_ns = clock_now_ns();
}

int writer_usable(void *writer, struct err *err)
{
    const struct kv_writer *w = writer;
    if (atomic_load(&w->given_up))
        return err_set(err, ERR_AGAIN, "%s: writing was cancelled because the node is stopping",
                       w->name);
    if (w->failed)
        return err_set(err, ERR_IO, "%s/%s: an earlier write failed", w->dir->path, w->name);
    return 0;
}

static int configure(struct kv_writer *w, struct err *err)
{
    int code = sq_exec(w->db, "PRAGMA synchronous=NORMAL; PRAGMA secure_delete=OFF", err);
    if (code == 0)
        code = kv_cache_set(w->db, (int)budget_scaled(tuning_default.writer_cache_kib), err);
    return code;
}

static int prepare_statements(struct kv_writer *w, struct err *err)
{
    const struct {
        sqlite3_stmt **st;
        const char *sql;
    } all[] = {
        {&w->session_put,
         "INSERT OR REPLACE INTO sessions(client, seq, fingerprint, status, existed, "
         "batch_existed, version, timestamp, used_ms, used_index, crc) "
         "VALUES(?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11)"},
        {&w->session_delete, "DELETE FROM sessions WHERE client=?1"},
    };
    int code = sq_meta_open(&w->meta, w->db, err);
    for (size_t i = 0; i < sizeof(all) / sizeof(all[0]) && code == 0; i++)
        code = sq_prepare(w->db, all[i].sql, all[i].st, err);
    kv_tables_open(&w->tables, w->db, &w->meta, (struct kv_pace){rest, writer_usable, w});
    return code;
}

static int cluster_check(struct kv_writer *w, const struct digest *cluster_id, struct err *err)
{
    struct digest none = {};
    if (!cluster_id || digest_equal(*cluster_id, none) || digest_equal(w->head.cluster_id, none) ||
        digest_equal(w->head.cluster_id, *cluster_id))
        return 0;
    char ours[HEX128_BYTES], theirs[HEX128_BYTES];
    return err_caused(err, ERR_CORRUPT, CAUSE_MISPLACED,
                      "%s: the file belongs to cluster %s, expected %s",
                      sqlite3_db_filename(w->db, "main"), hex128(w->head.cluster_id, theirs),
                      hex128(*cluster_id, ours));
}

void writer_show(struct kv_writer *w)
{
    enum { WAL_HEADER = 32, FRAME_HEADER = 24 };
    uint64_t frames = (uint64_t)w->wal_frames;
    uint64_t file_bytes = data_dir_file_bytes(w->dir, w->name);
    atomic_store(&w->file_bytes, file_bytes);
    int64_t pages = 0, free_pages = 0;
    if (sq_integer(w->db, "PRAGMA page_count", &pages, nullptr) == 0) {
        uint64_t whole = (uint64_t)pages * PAGE_BYTES;
        w->pages = (uint64_t)pages;
        atomic_store(&w->owed_bytes, whole > file_bytes ? whole - file_bytes : 0);
    }
    char wal[KV_NAME_BYTES + sizeof("-wal")];
    snprintf(wal, sizeof(wal), "%s-wal", w->name);
    atomic_store(&w->wal_space, data_dir_file_bytes(w->dir, wal));
    if (sq_integer(w->db, "PRAGMA freelist_count", &free_pages, nullptr) == 0)
        atomic_store(&w->free_bytes, (uint64_t)free_pages * PAGE_BYTES);
    atomic_store(&w->wal_bytes, frames ? WAL_HEADER + frames * (FRAME_HEADER + PAGE_BYTES) : 0);
    int64_t oldest = 0;
    if (state_upgraded(&w->head.header) && !w->failed)
        sq_integer(w->db, "SELECT min(version) FROM history_starts", &oldest, nullptr);
    atomic_store(&w->untrimmed,
                 (kv_version)oldest <= w->head.header.floor ? (kv_version)oldest : 0);
    atomic_store(&w->tables.data_size.trimmed,
                 atomic_load(&w->untrimmed) ? (kv_version)oldest - 1 : w->head.header.floor);
    atomic_store(&w->unmoved, w->head.unmoved_len > 0);
    if (!w->failed)
        writer_shrink_measure(w, (uint64_t)pages * PAGE_BYTES);
}

/* Earlier releases open the earlier formats, and would write pages without updating the list. */
void writer_keep_sums(struct kv_writer *w)
{
    if (state_has(&w->head.header, FEATURE_SUM_LIST))
        sum_list_keep(page_sum_list(w->db));
}

/* Checkpoints the WAL at startup. A checkpoint that lacks disk space is postponed, so that the
 * node can start on a full disk. */
static int take_wal_in(struct kv_writer *w, struct err *err)
{
    int kept = data_dir_keep_wal(w->dir, w->name, err);
    if (kept && kept != ERR_DISK_FULL)
        return kept;
    writer_keep_sums(w);
    int code = sq_take_wal_in(w->db, err);
    if (code != ERR_DISK_FULL)
        return code;
    w->wal_frames = 1; /* nonzero, since frames remain for the next checkpoint */
    return kept;
}

/* SQLite notices missing pages, but takes a part of the last one for the whole. */
static int length_check(struct kv_writer *w, struct err *err)
{
    int64_t pages = 0;
    uint64_t bytes = data_dir_file_bytes(w->dir, w->name);
    int code = sq_integer(w->db, "PRAGMA page_count", &pages, err);
    if (code || w->wal_frames > 0 || bytes >= (uint64_t)pages * PAGE_BYTES)
        return code;
    return err_caused(err, ERR_CORRUPT, CAUSE_DAMAGED,
                      "%s: the file is truncated: it has %" PRIu64 " of %" PRId64 " bytes",
                      sqlite3_db_filename(w->db, "main"), bytes, pages * PAGE_BYTES);
}

static int writer_open(struct kv_writer *w, const struct digest *cluster_id, struct err *err)
{
    char *path = data_dir_join(w->dir, w->name);
    bool empty;
    int code = sq_format_check_header(path, &kv_format, &empty, err);
    if (code == 0 && empty)
        code = err_set(err, ERR_CORRUPT, "%s: missing or empty", path);
    if (code == 0)
        code = sq_open(path, SQ_WRITE | SQ_SHARED | SQ_SUMS, &w->db, err);
    wal_sums_recovery_begin();
    if (code == 0)
        code = kv_file_check(w->db, err);
    const bool cut = wal_sums_recovery_end();
    if (code == 0)
        code = configure(w, err);
    if (code == 0)
        code = prepare_statements(w, err);
    if (code == 0)
        code = kv_head_read(&w->meta, &w->head, err);
    if (code == 0 && state_upgraded(&w->head.header))
        code = kv_tables_upgraded(&w->tables, w->head.header.format, err);
    if (code == 0)
        code = cluster_check(w, cluster_id, err);
    if (code == 0)
        code = kv_file_check_wal(w->dir, w->db, w->head.applied, cut, err);
    if (code == 0)
        code = take_wal_in(w, err);
    if (code == 0)
        code = length_check(w, err);
    /* This comes last, so that a rejected file is left unchanged. */
    if (code == 0)
        code = sq_use_wal(w->db, err);
    if (code == 0)
        code = data_dir_sync(w->dir, err);
    if (code == 0) {
        sqlite3_wal_hook(w->db, count_frames, w);
        page_sum_sole_writer(w->db);
    }
    mem_free(path);
    return code;
}

static void finalize_all(struct kv_writer *w)
{
    sq_meta_close(&w->meta);
    kv_tables_close(&w->tables);
    sqlite3_finalize(w->session_put);
    sqlite3_finalize(w->session_delete);
    w->meta = (struct sq_meta){};
    w->tables.rows = nullptr;
    w->session_put = w->session_delete = nullptr;
}

/* Either this sees `given_up`, or kv_writer_give_up sees `reopening` and leaves the connection alone. */
int writer_reopen(struct kv_writer *w, struct err *err)
{
    atomic_store(&w->reopening, true);
    int code = writer_usable(w, err);
    if (code == 0) {
        finalize_all(w);
        sq_close(w->db);
        writer_scrub_close(w);
        w->db = nullptr;
        w->settled = false;
        code = writer_open(w, nullptr, err);
    }
    atomic_store(&w->reopening, false);
    return code;
}

int kv_writer_open(struct data_dir *dir, uint64_t generation, const struct digest *cluster_id,
                   struct kv_writer **out, struct err *err)
{
    struct kv_writer *w = mem_zalloc(sizeof(*w));
    w->dir = dir;
    w->scrub_fd = -1;
    kv_file_name(generation, w->name);
    struct err why = {};
    writer_shrink_init(w);
    int code = writer_open(w, cluster_id, err);
    code = code ? code : writer_shrink_open(w, err);
    if (code) {
        w->failed = true;
        kv_writer_close(w);
        return code;
    }
    if (cluster_id && !digest_equal(*cluster_id, (struct digest){}))
        code = kv_writer_set_cluster(w, *cluster_id, &why);
    if (code && code != ERR_DISK_FULL) { /* on a full disk the id can be stored later */
        if (err)
            *err = why;
        kv_writer_close(w);
        return code;
    }
    writer_show(w);
    *out = w;
    return 0;
}

const struct kv_head *kv_writer_head(const struct kv_writer *w)
{
    return &w->head;
}

int kv_writer_prove(struct kv_writer *w, struct err *err)
{
    struct kv_head *head = mem_zalloc(sizeof(*head));
    int code = sq_take_wal_in(w->db, err);
    code = code ? code : kv_file_verify(w->db, head, err);
    mem_free(head);
    return code;
}

/* No data is lost, because the next startup checkpoints the rest of the WAL. */
static void closing_failed(struct kv_writer *w, const struct err *err)
{
    w->failed = true;
    if (!atomic_load(&w->given_up))
        log_warn("closing kv.db", "what=\"%s\"", err->text);
}

void kv_writer_settle(struct kv_writer *w)
{
    struct err err = {};
    int frames, moved;
    if (w->backlog && !w->failed &&
        long_checkpoint_step(&w->backlog, UINT64_MAX, nullptr, &moved, &err) == ERR_IO)
        closing_failed(w, &err);
    if (!w->settled && !w->failed && !atomic_load(&w->given_up) &&
        sq_checkpoint(w->db, SQLITE_CHECKPOINT_TRUNCATE, &frames, &moved, &err) == ERR_IO)
        closing_failed(w, &err);
    w->settled = true;
}

void kv_writer_give_up(struct kv_writer *w)
{
    atomic_store(&w->given_up, true);
    if (!atomic_load(&w->reopening) && w->db)
        sqlite3_interrupt(w->db); /* also interrupts a checkpoint */
}

void kv_writer_close(struct kv_writer *w)
{
    struct err err = {};
    if (!w)
        return;
    kv_writer_settle(w);
    long_checkpoint_abandon(w->backlog);
    writer_shrink_release(w);
    finalize_all(w);
    if (w->db && !w->failed && !atomic_load(&w->given_up) && sq_drop_wal(w->db, &err) == ERR_IO)
        closing_failed(w, &err);
    sq_close(w->db);
    writer_scrub_close(w);
    mem_free(w);
}

void kv_writer_calm(struct kv_writer *w, bool calm)
{
    atomic_store(&w->calm, calm);
}

bool kv_writer_is_calm(const struct kv_writer *w)
{
    return atomic_load(&w->calm);
}

void kv_writer_scarce(struct kv_writer *w, bool scarce)
{
    atomic_store(&w->scarce, scarce);
}

uint64_t kv_writer_file_bytes(const struct kv_writer *w)
{
    return atomic_load(&w->file_bytes);
}

uint64_t kv_writer_wal_space(const struct kv_writer *w)
{
    return atomic_load(&w->wal_space);
}

uint64_t kv_writer_owed_bytes(const struct kv_writer *w)
{
    return atomic_load(&w->owed_bytes);
}

uint64_t kv_writer_free_bytes(const struct kv_writer *w)
{
    return atomic_load(&w->free_bytes);
}

uint64_t kv_writer_commit_us(const struct kv_writer *w)
{
    return atomic_load(&w->commit_us);
}

uint64_t kv_writer_wal_bytes(const struct kv_writer *w)
{
    return atomic_load(&w->wal_bytes);
}

/* After an I/O error the contents of the disk are unknown: the kernel reports the error once,
 * and then treats the unwritten pages as written. The writer therefore stops, and the next
 * startup rewrites everything in the WAL. */
int writer_failed(struct kv_writer *w, int code, struct err *err)
{
    if (code == ERR_DISK_FULL)
        return code;
    w->failed = true;
    if (code != ERR_IO || !err)
        return code;
    struct err why = *err;
    return err_reword(err, code, &why,
                      "%s; at its next start the node brings the file up to date from the log",
                      why.text);
}

/* ---- metadata ---- */

int kv_writer_image(struct kv_writer *w, struct kv_image *out, struct err *err)
{
    struct session *sessions;
    size_t count;
    int code = kv_sessions_read(w->db, &sessions, &count, err);
    if (code)
        return code;
    *out = (struct kv_image){
        .image = {.applied = w->head.applied,
                  .applied_term = w->head.applied_term,
                  .cluster_time_ms = w->head.cluster_time_ms,
                  .header = w->head.header,
                  .membership = w->head.membership,
                  .sessions = sessions,
                  .session_count = count,
                  .origin = w->head.restored},
        .sessions = sessions,
        .digest = w->head.digest,
        .keys = w->head.keys,
    };
    return 0;
}

int writer_finish(struct kv_writer *w, int code, struct err *err)
{
    if (code == 0)
        code = sq_exec(w->db, "COMMIT", err);
    if (code) {
        /* SQLite may or may not have ended the transaction already. */
        sq_rollback(w->db);
        writer_shrink_interrupt(w, code);
        if (code == ERR_CORRUPT && writer_outlives(w, err))
            return err_copy(err, ERR_AGAIN, err);
        return writer_failed(w, code, err);
    }
    atomic_fetch_add(&w->dir->kv_epoch, 1);
    return 0;
}

int kv_writer_set_cluster(struct kv_writer *w, struct digest cluster_id, struct err *err)
{
    int code = cluster_check(w, &cluster_id, err);
    if (code || digest_equal(w->head.cluster_id, cluster_id))
        return code;
    code = writer_usable(w, err);
    if (code)
        return code;
    code = sq_exec(w->db, "BEGIN IMMEDIATE", err);
    if (code == 0)
        code = sq_meta_set_digest(&w->meta, "cluster_id", cluster_id, err);
    code = writer_finish(w, code, err);
    if (code == 0)
        w->head.cluster_id = cluster_id;
    return code;
}

/* ---- checkpoints ---- */

/* Truncates a fully checkpointed WAL if disk space is scarce. The WAL may be large, especially
 * after a flush that ran out of space. If a reader prevents the truncation, the next call tries
 * again. */
void writer_give_wal(struct kv_writer *w)
{
    int frames, moved;
    if (atomic_load(&w->scarce) && w->wal_frames == 0 && atomic_load(&w->wal_space) > 0 &&
        sq_checkpoint(w->db, SQLITE_CHECKPOINT_TRUNCATE, &frames, &moved, nullptr) == 0)
        writer_show(w);
}

static int checkpoint_at_once(struct kv_writer *w, raft_index *checkpointed, struct err *err)
{
    int frames, moved;
    writer_give_wal(w);
    write_pace_begin(&w->calm);
    int code = sq_checkpoint(w->db, SQLITE_CHECKPOINT_PASSIVE, &frames, &moved, err);
    write_pace_end();
    if (code)
        return code;
    w->moved_frames = moved;
    if (frames == moved) {
        *checkpointed = w->head.applied;
        w->wal_frames = 0; /* the next flush restarts the WAL, unless a reader prevents it */
        w->moved_frames = 0;
        /* Make the reader renew its transaction. A transaction that begins now does not use the
         * WAL, and so does not prevent the restart. */
        atomic_fetch_add(&w->dir->kv_epoch, 1);
    }
    return 0;
}

/* Returns how many pages may be copied before the next flush has its turn. Flushes in between
 * make the WAL longer, which needs disk space. */
static int64_t step_pages(const struct kv_writer *w)
{
    int64_t flushed = w->wal_frames > w->seen_frames ? w->wal_frames - w->seen_frames : 0;
    return atomic_load(&w->scarce) ? INT64_MAX
                                   : tuning_default.checkpoint_pages + LONG_STEP_GAIN * flushed;
}

int kv_writer_checkpoint(struct kv_writer *w, raft_index *checkpointed, struct err *err)
{
    int64_t pages = step_pages(w);
    int before = w->moved_frames, code = writer_usable(w, err);
    if (code)
        return code;
    writer_shrink_give_way(w);
    if (!w->backlog && w->wal_frames - w->moved_frames > pages)
        w->backlog = long_checkpoint_new(sqlite3_db_filename(w->db, "main"), &w->given_up);
    bool unfinished = w->backlog != nullptr;
    if (unfinished) {
        code = long_checkpoint_step(&w->backlog, (uint64_t)pages, &w->calm, &w->moved_frames, err);
        unfinished = w->backlog || w->wal_frames - w->moved_frames > pages;
    }
    if (code == 0 && !unfinished)
        code = checkpoint_at_once(w, checkpointed, err);
    w->seen_frames = w->wal_frames;
    atomic_store(&w->catching_up, w->backlog || (unfinished && w->moved_frames > before));
    if (code) {
        writer_shrink_interrupt(w, code);
        return atomic_load(&w->given_up) ? writer_usable(w, err) : writer_failed(w, code, err);
    }
    writer_show(w);
    return 0;
}

bool kv_writer_catching_up(const struct kv_writer *w)
{
    return atomic_load(&w->catching_up);
}
