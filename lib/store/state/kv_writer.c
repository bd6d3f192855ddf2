/*
 * The only connection that writes to kv.db. It flushes whole memtables, each in one transaction,
 * and runs checkpoints. kv_tables.c and kv_tidy.c change the rows and events for it, and kv_shrink.c
 * moves its pages.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "lib/base/budget.h"
#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/kv/mirror/mirror.h"
#include "lib/store/sqlite/write_pace.h"
#include "lib/store/state/kv_tables_internal.h"
#include "lib/store/state/long_checkpoint.h"

enum {
    PACE_RESTS = 2,       /* a pause lasts this many times as long as the work before it */
    PACE_SLICE_US = 1000, /* the pause after each slice that is written to disk */
    WAL_KEPT_BYTES = 64 << 20,
    WAL_STEP_BYTES = 8 << 20,
    /* A step of a long checkpoint copies this many pages, and GAIN for each page just flushed. */
    LONG_STEP_PAGES = 2048,
    LONG_STEP_GAIN = 3,
    /* The budgets of kv_tidy.c: for one step, and in addition for each row of a flush. */
    TIDY_BYTES = 16 << 20,
    TIDY_SCARCE_BYTES = 1 << 20,
    TRIM_ROW_BYTES = 2 * PAGE_BYTES,
    TRIM_SCARCE_ROW_BYTES = 256,
    /* The file shrinks by itself if this many bytes, and 1/SHRINK_SHARE of it, can be returned. */
    SHRINK_BYTES = 16 << 20,
    SHRINK_SHARE = 4,
    /* On a full disk, this many bytes of free pages admit more writes than free space would
     * (member/space.c). */
    SHRINK_SCARCE_KEPT_BYTES = 17 << 20,
    REWRITE_BYTES = 32 << 20, /* a file without a pointer map shrinks if it holds no more */
};

struct kv_writer {
    struct data_dir *dir;
    char name[KV_NAME_BYTES];
    sqlite3 *db;
    struct sq_meta meta;
    sqlite3_stmt *session_put, *session_delete;
    struct kv_tables tables;
    uint32_t way_made;   /* the changes of the next memtable that kv_writer_make_way has passed */
    struct kv_head head; /* table meta, as last committed */
    uint64_t rested_ns;  /* when the flush last resumed work */
    int wal_frames;      /* frames after the last commit that are not known to be checkpointed */
    uint64_t wal_needed; /* size of the WAL's pages at the last commit */
    bool failed;         /* after any error but a full disk, nothing is written or synced */
    int seen_frames, moved_frames; /* of the WAL, and copied from it, after the last checkpoint */
    struct long_checkpoint *backlog;
    /* Any thread may read the sizes and set the flags. */
    atomic_uint_fast64_t file_bytes, wal_bytes, free_bytes, wal_space, owed_bytes, commit_us;
    atomic_bool calm, scarce, given_up;
    atomic_bool untrimmed, unmoved;                   /* two kinds of work for kv_writer_tidy */
    atomic_bool shrink_due, shrink_asked, can_shrink; /* the third kind */
    atomic_uint_fast64_t shrinks;
    uint64_t shrunk_from; /* the file's size when it began to shrink; 0: it is not shrinking */
    atomic_bool catching_up;
    bool settled; /* the WAL is empty */
};

static int count_frames(void *argument, sqlite3 *db, const char *name, int frames)
{
    struct kv_writer *w = argument;
    (void)db;
    (void)name;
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
    nanosleep(&pause, NULL);
    w->rested_ns = clock_now_ns();
}

static uint64_t slice_pause_us(const struct kv_writer *w)
{
    return atomic_load(&w->calm) ? PACE_SLICE_US : 0;
}

static int usable(void *writer, struct err *err)
{
    const struct kv_writer *w = writer;
    if (atomic_load(&w->given_up))
        return err_set(err, ERR_AGAIN, "%s: writing was cancelled because the node is stopping",
                       w->name);
    if (w->failed)
        return err_set(err, ERR_IO, "%s: an earlier write failed",
                       sqlite3_db_filename(w->db, "main"));
    return 0;
}

static int configure(struct kv_writer *w, struct err *err)
{
    int code = sq_exec(w->db, "PRAGMA synchronous=NORMAL; PRAGMA secure_delete=OFF", err);
    if (code == 0)
        code = kv_cache_set(w->db, (int)budget_scaled(LIMIT_WRITER_CACHE_KIB), err);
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
    if (code == 0)
        code = kv_tables_open(&w->tables, w->db, &w->meta, (struct kv_pace){rest, usable, w}, err);
    return code;
}

static int cluster_check(struct kv_writer *w, const struct digest *cluster_id, struct err *err)
{
    struct digest none = {0};
    if (!cluster_id || digest_equal(*cluster_id, none) || digest_equal(w->head.cluster_id, none) ||
        digest_equal(w->head.cluster_id, *cluster_id))
        return 0;
    char ours[HEX128_BYTES], theirs[HEX128_BYTES];
    return err_set(err, ERR_CORRUPT, "%s: the file belongs to cluster %s, expected %s",
                   sqlite3_db_filename(w->db, "main"), hex128(w->head.cluster_id, theirs),
                   hex128(*cluster_id, ours));
}

/* Returns the bytes of the free pages that shrinking is to return. */
static uint64_t spare_bytes(const struct kv_writer *w)
{
    bool keeps = atomic_load(&w->scarce) && !atomic_load(&w->shrink_asked);
    uint64_t kept = keeps ? SHRINK_SCARCE_KEPT_BYTES : 0, unused = atomic_load(&w->free_bytes);
    return atomic_load(&w->can_shrink) && unused > kept ? unused - kept : 0;
}

/* A rewrite needs space in the WAL for all that the file holds. */
static void show_shrinking(struct kv_writer *w, uint64_t whole)
{
    bool small = whole - atomic_load(&w->free_bytes) <= REWRITE_BYTES;
    bool rewrites = small && (!atomic_load(&w->scarce) || atomic_load(&w->shrink_asked));
    atomic_store(&w->can_shrink, rewrites || kv_file_has_map(w->db));
    if (spare_bytes(w) >= SHRINK_BYTES && spare_bytes(w) >= whole / SHRINK_SHARE)
        atomic_store(&w->shrink_due, true);
}

static void show(struct kv_writer *w)
{
    enum { WAL_HEADER = 32, FRAME_HEADER = 24 };
    uint64_t frames = (uint64_t)w->wal_frames;
    uint64_t file_bytes = data_dir_file_bytes(w->dir, w->name);
    atomic_store(&w->file_bytes, file_bytes);
    int64_t pages = 0, free_pages = 0;
    if (sq_integer(w->db, "PRAGMA page_count", &pages, NULL) == 0) {
        uint64_t whole = (uint64_t)pages * PAGE_BYTES;
        atomic_store(&w->owed_bytes, whole > file_bytes ? whole - file_bytes : 0);
    }
    char wal[KV_NAME_BYTES + sizeof("-wal")];
    snprintf(wal, sizeof(wal), "%s-wal", w->name);
    atomic_store(&w->wal_space, data_dir_file_bytes(w->dir, wal));
    if (sq_integer(w->db, "PRAGMA freelist_count", &free_pages, NULL) == 0)
        atomic_store(&w->free_bytes, (uint64_t)free_pages * PAGE_BYTES);
    atomic_store(&w->wal_bytes, frames ? WAL_HEADER + frames * (FRAME_HEADER + PAGE_BYTES) : 0);
    int64_t oldest = 0;
    if (state_upgraded(&w->head.header) && !w->failed)
        sq_integer(w->db, "SELECT min(version) FROM history_starts", &oldest, NULL);
    atomic_store(&w->untrimmed, oldest > 0 && (kv_version)oldest <= w->head.header.floor);
    atomic_store(&w->unmoved, w->head.unmoved_len > 0);
    if (!w->failed)
        show_shrinking(w, (uint64_t)pages * PAGE_BYTES);
}

/* Checkpoints the WAL at startup. A checkpoint that lacks disk space is postponed, so that the
 * node can start on a full disk. */
static int take_wal_in(struct kv_writer *w, struct err *err)
{
    int kept = data_dir_keep_wal(w->dir, w->name, err);
    if (kept && kept != ERR_DISK_FULL)
        return kept;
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
    return err_set(err, ERR_CORRUPT,
                   "%s: the file is truncated: it has %" PRIu64 " of %" PRId64 " bytes",
                   sqlite3_db_filename(w->db, "main"), bytes, pages * PAGE_BYTES);
}

static int writer_open(struct kv_writer *w, const struct digest *cluster_id, struct err *err)
{
    char *path = data_dir_join(w->dir, w->name);
    bool empty;
    int code = sq_format_probe(path, &kv_format, &empty, err);
    if (code == 0 && empty)
        code = err_set(err, ERR_CORRUPT, "%s: missing or empty", path);
    if (code == 0)
        code = sq_open(path, SQ_WRITE | SQ_SHARED | SQ_SUMS, &w->db, err);
    if (code == 0)
        code = kv_file_check(w->db, err);
    if (code == 0)
        code = configure(w, err);
    if (code == 0)
        code = prepare_statements(w, err);
    if (code == 0)
        code = kv_head_read(&w->meta, &w->head, err);
    if (code == 0 && state_upgraded(&w->head.header))
        code = kv_tables_upgraded(&w->tables, err);
    if (code == 0)
        code = cluster_check(w, cluster_id, err);
    if (code == 0)
        code = take_wal_in(w, err);
    if (code == 0)
        code = length_check(w, err);
    /* This comes last, so that a rejected file is left unchanged. */
    if (code == 0)
        code = sq_use_wal(w->db, err);
    if (code == 0)
        code = data_dir_sync(w->dir, err);
    mem_free(path);
    return code;
}

int kv_writer_open(struct data_dir *dir, uint64_t generation, const struct digest *cluster_id,
                   struct kv_writer **out, struct err *err)
{
    struct kv_writer *w = mem_zalloc(sizeof(*w));
    w->dir = dir;
    kv_file_name(generation, w->name);
    struct err why = {0};
    int code = writer_open(w, cluster_id, err);
    if (code) {
        w->failed = true;
        kv_writer_close(w);
        return code;
    }
    sqlite3_wal_hook(w->db, count_frames, w);
    if (cluster_id && !digest_equal(*cluster_id, (struct digest){0}))
        code = kv_writer_set_cluster(w, *cluster_id, &why);
    if (code && code != ERR_DISK_FULL) { /* on a full disk the id can be stored later */
        if (err)
            *err = why;
        kv_writer_close(w);
        return code;
    }
    show(w);
    *out = w;
    return 0;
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
    struct err err = {0};
    int frames, moved;
    if (w->backlog && !w->failed &&
        long_checkpoint_step(&w->backlog, UINT64_MAX, 0, &moved, &err) == ERR_IO)
        closing_failed(w, &err);
    if (!w->settled && !w->failed && !atomic_load(&w->given_up) &&
        sq_checkpoint(w->db, SQLITE_CHECKPOINT_TRUNCATE, &frames, &moved, &err) == ERR_IO)
        closing_failed(w, &err);
    w->settled = true;
}

void kv_writer_give_up(struct kv_writer *w)
{
    atomic_store(&w->given_up, true);
    sqlite3_interrupt(w->db); /* also interrupts a checkpoint */
}

void kv_writer_close(struct kv_writer *w)
{
    struct err err = {0};
    if (!w)
        return;
    kv_writer_settle(w);
    long_checkpoint_abandon(w->backlog);
    sq_meta_close(&w->meta);
    kv_tables_close(&w->tables);
    sqlite3_finalize(w->session_put);
    sqlite3_finalize(w->session_delete);
    if (w->db && !w->failed && !atomic_load(&w->given_up) && sq_drop_wal(w->db, &err) == ERR_IO)
        closing_failed(w, &err);
    sq_close(w->db);
    mem_free(w);
}

void kv_writer_calm(struct kv_writer *w, bool calm)
{
    atomic_store(&w->calm, calm);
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
static int failed(struct kv_writer *w, int code, struct err *err)
{
    if (code == ERR_DISK_FULL)
        return code;
    w->failed = true;
    if (code != ERR_IO || !err)
        return code;
    struct err why = *err;
    return err_set(err, code,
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

static int finish(struct kv_writer *w, int code, struct err *err)
{
    if (code == 0)
        code = sq_exec(w->db, "COMMIT", err);
    if (code) {
        /* SQLite may or may not have ended the transaction already. */
        sq_rollback(w->db);
        return failed(w, code, err);
    }
    atomic_fetch_add(&w->dir->kv_epoch, 1);
    return 0;
}

int kv_writer_set_cluster(struct kv_writer *w, struct digest cluster_id, struct err *err)
{
    int code = cluster_check(w, &cluster_id, err);
    if (code || digest_equal(w->head.cluster_id, cluster_id))
        return code;
    code = usable(w, err);
    if (code)
        return code;
    code = sq_exec(w->db, "BEGIN IMMEDIATE", err);
    if (code == 0)
        code = sq_meta_set_digest(&w->meta, "cluster_id", cluster_id, err);
    code = finish(w, code, err);
    if (code == 0)
        w->head.cluster_id = cluster_id;
    return code;
}

/* ---- flushing ---- */

static int session_flush(struct kv_writer *w, const struct session *s, bool gone, struct err *err)
{
    sqlite3_stmt *st = gone ? w->session_delete : w->session_put;
    int code = sqlite3_bind_text(st, 1, s->client, -1, SQLITE_STATIC);
    ASSERT(code == SQLITE_OK);
    if (!gone) {
        sq_bind_u64(st, 2, s->seq);
        sq_bind_u64(st, 3, s->fingerprint);
        code = sqlite3_bind_int(st, 4, s->status);
        ASSERT(code == SQLITE_OK);
        sq_bind_u64(st, 5, s->existed);
        sq_bind_bytes(st, 6, kv_session_batch(s));
        sq_bind_u64(st, 7, s->version);
        sq_bind_u64(st, 8, s->timestamp_ms);
        sq_bind_u64(st, 9, s->used_ms);
        sq_bind_u64(st, 10, s->used_index);
        sq_bind_u64(st, 11, kv_session_crc(s));
    }
    return sq_done(st, err);
}

static int membership_flush(struct kv_writer *w, const struct membership *m, struct err *err)
{
    struct buf encoded;
    buf_init(&encoded, LIMIT_MEMBERSHIP_BYTES);
    size_t len = membership_encode(m, &encoded);
    ASSERT(len > 0);
    int code = sq_meta_set_u64(&w->meta, "membership_index", m->configuration.index, err);
    if (code == 0)
        code = sq_meta_set_bytes(&w->meta, "membership", slice_of(encoded.data, encoded.len), err);
    buf_release(&encoded);
    return code;
}

static int head_flush(struct kv_writer *w, const struct kv_head *head, struct err *err)
{
    int code = sq_meta_set_u64(&w->meta, "applied_index", head->applied, err);
    if (code == 0)
        code = sq_meta_set_u64(&w->meta, "applied_term", head->applied_term, err);
    if (code == 0)
        code = sq_meta_set_u64(&w->meta, "cluster_time_ms", head->cluster_time_ms, err);
    if (code == 0)
        code = sq_meta_set_digest(&w->meta, "digest", head->digest, err);
    if (code == 0)
        code = sq_meta_set_u64(&w->meta, "keys", head->keys, err);
    if (code == 0 && head->membership.configuration.index != w->head.membership.configuration.index)
        code = membership_flush(w, &head->membership, err);
    return code ? code : kv_head_write_format(&w->meta, head, err);
}

/* Truncates a fully checkpointed WAL if disk space is scarce. The WAL may be large, especially
 * after a flush that ran out of space. If a reader prevents the truncation, the next call tries
 * again. */
static void give_wal(struct kv_writer *w)
{
    int frames, moved;
    if (atomic_load(&w->scarce) && w->wal_frames == 0 && atomic_load(&w->wal_space) > 0 &&
        sq_checkpoint(w->db, SQLITE_CHECKPOINT_TRUNCATE, &frames, &moved, NULL) == 0)
        show(w);
}

/* The WAL may grow to gigabytes while a snapshot or backup is read. Truncating it delays the
 * syncs of raft.db, so each flush shrinks it by only one step, and keeps the space that the next
 * flush is likely to need. */
static int begin_flush(struct kv_writer *w, struct err *err)
{
    char sql[80];
    give_wal(w);
    uint64_t bytes = atomic_load(&w->wal_space);
    uint64_t kept = 2 * w->wal_needed > WAL_KEPT_BYTES ? 2 * w->wal_needed : WAL_KEPT_BYTES;
    snprintf(sql, sizeof(sql), "PRAGMA journal_size_limit=%" PRIu64 "; BEGIN IMMEDIATE",
             bytes > kept + WAL_STEP_BYTES ? bytes - WAL_STEP_BYTES : kept);
    write_pace_begin(slice_pause_us(w));
    w->rested_ns = clock_now_ns();
    return sq_exec(w->db, sql, err);
}

/* Ends what begin_flush began, and frees `head`, which describes the file if the commit succeeds. */
static int end_flush(struct kv_writer *w, struct kv_head *head, int code, struct err *err)
{
    uint64_t began_us = clock_now_us();
    code = finish(w, code, err);
    atomic_store(&w->commit_us, clock_now_us() - began_us);
    if (code && atomic_load(&w->given_up)) /* SQLite reports the interrupt as an error */
        code = usable(w, err);
    write_pace_end();
    if (code == 0) {
        w->head = *head;
        w->settled = false;
    }
    show(w); /* also after a failure, since a full disk leaves a large WAL */
    mem_free(head);
    return code;
}

static uint64_t tidy_budget(const struct kv_writer *w)
{
    return atomic_load(&w->scarce) ? TIDY_SCARCE_BYTES : TIDY_BYTES;
}

/* Takes the memtable's header, and switches the file if that is the first in a later format. */
static int header_flush(struct kv_writer *w, struct kv_head *head, const struct memtable *m,
                        struct err *err)
{
    int code = 0;
    kv_head_set_header(head, memtable_header(m));
    if (!state_upgraded(&head->header))
        return 0;
    if (head->header.format != w->head.header.format)
        code = kv_file_switch(w->db, state_format(&w->head.header), head->header.format, err);
    if (code == 0 && head->header.format >= STATE_FORMAT_4 &&
        w->head.header.format < STATE_FORMAT_4)
        code = sq_meta_set_bytes(&w->meta, "tombstones", slice_str(""), err);
    if (!state_upgraded(&w->head.header)) {
        head->unmoved[0] = 0; /* the lowest key */
        head->unmoved_len = head->keys > 0;
    }
    return code ? code : kv_tables_upgraded(&w->tables, err);
}

/* The budget grows with the memtable, so that trimming keeps up. */
static uint64_t trim_budget(const struct kv_writer *w, const struct memtable *m)
{
    uint64_t each = atomic_load(&w->scarce) ? TRIM_SCARCE_ROW_BYTES : TRIM_ROW_BYTES;
    return tidy_budget(w) + memtable_row_count(m) * each;
}

int kv_writer_flush(struct kv_writer *w, const struct memtable *m, struct digest *digest,
                    uint64_t *keys, struct err *err)
{
    ASSERT(memtable_first_index(m) == w->head.applied + 1);
    ASSERT(memtable_event_count(m) == 0 ||
           (state_upgraded(&w->head.header) && w->head.header.role != MIRROR_COPYING));
    int code = usable(w, err);
    if (code)
        return code;
    struct kv_head *head = mem_dup(&w->head, sizeof(w->head));
    head->applied = memtable_last_index(m);
    head->applied_term = memtable_last_term(m);
    head->cluster_time_ms = memtable_cluster_time_ms(m);
    head->membership = *memtable_membership(m);
    code = begin_flush(w, err);
    if (code == 0)
        code = header_flush(w, head, m, err);
    /* If disk space is scarce, the rows must find the pages of old events free too. */
    uint64_t budget = trim_budget(w, m);
    if (code == 0 && state_upgraded(&head->header) && atomic_load(&w->scarce)) {
        code = kv_tables_trim(&w->tables, head, budget, err);
        budget = 0;
    }
    if (code == 0)
        code = kv_tables_flush(&w->tables, head, m, budget, err);
    for (uint32_t i = 0; code == 0 && i < memtable_session_count(m); i++) {
        bool gone;
        const struct session *s = memtable_session(m, i, &gone);
        code = session_flush(w, s, gone, err);
    }
    if (code == 0)
        code = head_flush(w, head, err);
    code = end_flush(w, head, code, err);
    if (code == 0) {
        w->way_made = 0;
        *digest = w->head.digest;
        *keys = w->head.keys;
    }
    return code;
}

int kv_writer_make_way(struct kv_writer *w, const struct memtable *m, struct err *err)
{
    uint32_t done = w->way_made, count = memtable_row_count(m);
    int code = usable(w, err);
    if (code || w->head.unmoved_len == 0 || done == count)
        return code;
    code = begin_flush(w, err);
    if (code == 0)
        code = kv_tables_move_for(&w->tables, m, &done, tidy_budget(w), err);
    code = end_flush(w, mem_dup(&w->head, sizeof(w->head)), code, err);
    if (code)
        return code;
    w->way_made = done;
    return done < count ? err_set(err, ERR_AGAIN, "%s: more values must be moved", w->name) : 0;
}

/* ---- tidying ---- */

void kv_writer_shrink(struct kv_writer *w)
{
    atomic_store(&w->shrink_asked, true);
}

bool kv_writer_shrinking(const struct kv_writer *w)
{
    return atomic_load(&w->shrink_due) || atomic_load(&w->shrink_asked);
}

bool kv_writer_can_shrink(const struct kv_writer *w)
{
    return atomic_load(&w->can_shrink);
}

uint64_t kv_writer_shrinks(const struct kv_writer *w)
{
    return atomic_load(&w->shrinks);
}

/* A reader may prevent the truncation of the WAL, which then keeps its space. */
static int shrink_end(struct kv_writer *w, struct err *err)
{
    int frames, moved,
        code = sq_checkpoint(w->db, SQLITE_CHECKPOINT_TRUNCATE, &frames, &moved, err);
    if (code != 0 && code != ERR_LOCKED)
        return atomic_load(&w->given_up) ? usable(w, err) : failed(w, code, err);
    show(w);
    uint64_t bytes = atomic_load(&w->file_bytes);
    if (bytes < w->shrunk_from)
        log_info("kv.db has shrunk", "from=%" PRIu64 " bytes=%" PRIu64, w->shrunk_from, bytes);
    w->shrunk_from = 0;
    atomic_fetch_add(&w->shrinks, 1);
    atomic_store(&w->shrink_due, false);
    atomic_store(&w->shrink_asked, false);
    return 0;
}

static int rewrite(struct kv_writer *w, struct err *err)
{
    write_pace_begin(slice_pause_us(w));
    int code = kv_file_rewrite(w->db, err);
    write_pace_end();
    if (code)
        code = atomic_load(&w->given_up) ? usable(w, err) : failed(w, code, err);
    atomic_fetch_add(&w->dir->kv_epoch, 1);
    w->settled = false;
    show(w);
    return code;
}

static int shrink(struct kv_writer *w, struct err *err)
{
    show(w);
    uint64_t pages = spare_bytes(w) / PAGE_BYTES;
    if (w->shrunk_from == 0)
        w->shrunk_from = atomic_load(&w->file_bytes);
    if (pages == 0)
        return shrink_end(w, err);
    if (!kv_file_has_map(w->db))
        return rewrite(w, err);
    int code = begin_flush(w, err);
    if (code == 0)
        code = kv_tables_shrink(&w->tables, pages, tidy_budget(w), err);
    return end_flush(w, mem_dup(&w->head, sizeof(w->head)), code, err);
}

static bool has_rows_to_tidy(const struct kv_writer *w)
{
    return atomic_load(&w->untrimmed) || (atomic_load(&w->unmoved) && !atomic_load(&w->scarce));
}

bool kv_writer_untidy(const struct kv_writer *w)
{
    return has_rows_to_tidy(w) || kv_writer_shrinking(w);
}

int kv_writer_tidy(struct kv_writer *w, struct err *err)
{
    int code = usable(w, err);
    if (code || w->wal_frames > 0 || !kv_writer_untidy(w))
        return code;
    if (!has_rows_to_tidy(w))
        return shrink(w, err);
    struct kv_head *head = mem_dup(&w->head, sizeof(w->head));
    code = begin_flush(w, err);
    if (code == 0 && atomic_load(&w->untrimmed))
        code = kv_tables_trim(&w->tables, head, tidy_budget(w), err);
    else if (code == 0)
        code = kv_tables_move(&w->tables, head, tidy_budget(w), err);
    if (code == 0)
        code = kv_head_write_format(&w->meta, head, err);
    return end_flush(w, head, code, err);
}

/* ---- checkpoints ---- */

static int checkpoint_at_once(struct kv_writer *w, raft_index *checkpointed, struct err *err)
{
    int frames, moved;
    give_wal(w);
    write_pace_begin(slice_pause_us(w));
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
    return atomic_load(&w->scarce) ? INT64_MAX : LONG_STEP_PAGES + LONG_STEP_GAIN * flushed;
}

int kv_writer_checkpoint(struct kv_writer *w, raft_index *checkpointed, struct err *err)
{
    int64_t pages = step_pages(w);
    int before = w->moved_frames, code = usable(w, err);
    if (code)
        return code;
    if (!w->backlog && w->wal_frames - w->moved_frames > pages)
        w->backlog = long_checkpoint_new(sqlite3_db_filename(w->db, "main"), &w->given_up);
    bool unfinished = w->backlog != NULL;
    if (unfinished) {
        code = long_checkpoint_step(&w->backlog, (uint64_t)pages, slice_pause_us(w),
                                    &w->moved_frames, err);
        unfinished = w->backlog || w->wal_frames - w->moved_frames > pages;
    }
    if (code == 0 && !unfinished)
        code = checkpoint_at_once(w, checkpointed, err);
    w->seen_frames = w->wal_frames;
    atomic_store(&w->catching_up, w->backlog || (unfinished && w->moved_frames > before));
    if (code)
        return atomic_load(&w->given_up) ? usable(w, err) : failed(w, code, err);
    show(w);
    return 0;
}

bool kv_writer_catching_up(const struct kv_writer *w)
{
    return atomic_load(&w->catching_up);
}
