/* Flushes a whole memtable to kv.db in one transaction. */
#include <inttypes.h>
#include <stdio.h>

#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/base/tuning.h"
#include "lib/kv/mirror/mirror.h"
#include "lib/store/migrate/migrate_internal.h"
#include "lib/store/sqlite/write_pace.h"
#include "lib/store/state/kv_writer_internal.h"

enum {
    WAL_KEPT_BYTES = 64 << 20,
    WAL_STEP_BYTES = 8 << 20,
    /* The further budget of a step of kv_cleanup.c for each row of a flush. */
    TIDY_SCARCE_BYTES = 1 << 20,
    TRIM_ROW_BYTES = 2 * PAGE_BYTES,
    TRIM_SCARCE_ROW_BYTES = 256,
};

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

static uint64_t wal_kept_bytes(const struct kv_writer *w)
{
    return 2 * w->wal_needed > WAL_KEPT_BYTES ? 2 * w->wal_needed : WAL_KEPT_BYTES;
}

bool kv_writer_wal_oversized(const struct kv_writer *w)
{
    return atomic_load(&w->wal_space) > wal_kept_bytes(w) + WAL_STEP_BYTES;
}

/* The WAL may grow to gigabytes while a snapshot or backup is read. Truncating it delays the
 * syncs of raft.db, so each flush shrinks it by only one step, and keeps the space that the next
 * flush is likely to need. */
int writer_begin_flush(struct kv_writer *w, struct err *err)
{
    char sql[80];
    writer_give_wal(w);
    snprintf(sql, sizeof(sql), "PRAGMA journal_size_limit=%" PRIu64 "; BEGIN IMMEDIATE",
             kv_writer_wal_oversized(w) ? atomic_load(&w->wal_space) - WAL_STEP_BYTES
                                        : wal_kept_bytes(w));
    write_pace_begin(&w->calm);
    w->rested_ns = clock_now_ns();
    return sq_exec(w->db, sql, err);
}

int writer_end_flush(struct kv_writer *w, struct kv_head *head, int code, struct err *err)
{
    uint64_t began_us = clock_now_us();
    code = writer_finish(w, code, err);
    atomic_store(&w->commit_us, clock_now_us() - began_us);
    if (code && atomic_load(&w->given_up)) /* SQLite reports the interrupt as an error */
        code = writer_usable(w, err);
    write_pace_end();
    if (code == 0) {
        w->head = *head;
        w->settled = false;
        writer_keep_sums(w);
    }
    data_size_end_transaction(&w->tables.data_size, code == 0);
    writer_show(w); /* also after a failure, since a full disk leaves a large WAL */
    mem_free(head);
    return code;
}

uint64_t writer_cleanup_budget(const struct kv_writer *w)
{
    return atomic_load(&w->scarce) ? TIDY_SCARCE_BYTES : tuning_default.cleanup_bytes;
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
        code = migrate_state(&w->meta, state_format(&w->head.header), head, err);
    return code ? code : kv_tables_upgraded(&w->tables, head->header.format, err);
}

/* The budget grows with the memtable, so that trimming keeps up. */
static uint64_t trim_budget(const struct kv_writer *w, const struct memtable *m)
{
    uint64_t each = atomic_load(&w->scarce) ? TRIM_SCARCE_ROW_BYTES : TRIM_ROW_BYTES;
    return writer_may_tidy(w) ? writer_cleanup_budget(w) + memtable_row_count(m) * each : 0;
}

int kv_writer_flush(struct kv_writer *w, const struct memtable *m, struct digest *digest,
                    uint64_t *keys, struct err *err)
{
    ASSERT(memtable_first_index(m) == w->head.applied + 1);
    ASSERT(memtable_event_count(m) == 0 ||
           (state_upgraded(&w->head.header) && w->head.header.mirror_role != MIRROR_COPYING));
    int code = writer_may_flush(w, err);
    if (code)
        return code;
    struct kv_head *head = mem_dup(&w->head, sizeof(w->head));
    head->applied = memtable_last_index(m);
    head->applied_term = memtable_last_term(m);
    head->cluster_time_ms = memtable_cluster_time_ms(m);
    head->membership = *memtable_membership(m);
    writer_shrink_give_way(w);
    if (state_format(memtable_header(m)) != state_format(&w->head.header))
        writer_shrink_interrupt(w, 0);
    code = writer_begin_flush(w, err);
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
    code = writer_end_flush(w, head, code, err);
    if (code == 0) {
        data_size_flushed(w, m);
        data_size_count(w); /* a busy member has no time for cleanup */
        writer_shrink_flushed(w);
        w->way_made = 0;
        *digest = w->head.digest;
        *keys = w->head.keys;
    }
    return code;
}
