/*
 * The work of the two threads. The state machine thread applies entries and serves reads, and
 * the flusher writes kv.db.
 */
#include <time.h>

#include "lib/base/cause.h"
#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/kv/lease/lease.h"
#include "lib/store/backup/backup.h"
#include "lib/store/repair/damaged_files.h"
#include "lib/store/sqlite/page_sum.h"
#include "lib/threads/faults.h"
#include "lib/threads/machine_internal.h"

enum {
    MACHINE_SPACE_MS = 50, /* the interval between retries while the disk is full */
    /* At shutdown, applying stops after this long, and the next start replays the rest. */
    MACHINE_LAST_APPLIES_US = 1000000,
};

/*
 * ---- steps that cannot be abandoned ----
 *
 * raft.db already names the new generation or the cluster. If kv.db lacks the disk space to
 * follow, the thread waits for space, as log writes do.
 */

/* Retries `act` while the disk is full. Returns 0 unless the node is stopping. */
static int with_space(struct machine *m, int (*act)(struct machine *, struct err *))
{
    const struct timespec pause = {.tv_nsec = MACHINE_SPACE_MS * 1000000};
    struct err err = {};
    bool full = false;
    int code;
    while ((code = act(m, &err)) == ERR_DISK_FULL && !machine_is_stopped(m)) {
        if (!full)
            log_error("disk full",
                      "what=\"%s; the write is tried again until there is disk space\"", err.text);
        full = true;
        nanosleep(&pause, nullptr);
    }
    if (code != 0 && code != ERR_DISK_FULL)
        m->options.fatal(m->options.argument, &err);
    if (code == 0 && full)
        log_info("disk has room again", "file=kv.%llu.db", (unsigned long long)m->generation);
    return code;
}

static int open_reader(struct machine *m, struct err *err)
{
    return kv_reader_open(m->options.dir, m->generation, &m->reader, err);
}

static int open_writer(struct machine *m, struct err *err)
{
    int code = kv_writer_open(m->options.dir, m->generation, &m->cluster_id, &m->writer, err);
    if (code != 0) {
        m->writer = nullptr;
        return code;
    }
    kv_writer_watch_damage(m->writer);
    code = kv_writer_image(m->writer, &m->image, err);
    if (code != 0) {
        kv_writer_close(m->writer);
        m->writer = nullptr;
    }
    return code;
}

static int set_cluster(struct machine *m, struct err *err)
{
    return kv_writer_set_cluster(m->writer, m->cluster_id, err);
}

/* ---- the state machine ---- */

/* Returns whether the remaining applies are skipped. Entries must be applied without gaps, so once
 * one is skipped at shutdown, all later ones are too. */
static bool leaves_the_rest(struct machine *m)
{
    if (!m->leaves && machine_is_stopped(m))
        m->leaves = clock_now_us() >= m->stopped_us + MACHINE_LAST_APPLIES_US;
    return m->leaves;
}

/* An entry that needs damaged data leaves the state unchanged, so those after it no longer follow. */
static bool apply_one(struct machine *m, struct machine_apply *a, size_t i)
{
    struct entry *e = a->entries[i];
    struct err err;
    if (e->index != state_applied(m->state) + 1)
        return false;
    err.cause = CAUSE_NONE;
    err.code = state_apply(m->state, e, &a->results[i].result, &err);
    if (err.code != 0 && !error_is_damage(&err))
        m->options.fatal(m->options.argument, &err);
    if (err.code != 0) {
        a->damage = mem_dup(&err, sizeof(err));
        return false;
    }
    a->results[i].term = e->term;
    a->results[i].bytes = command_weight(e);
    a->results[i].cluster_time_ms = state_cluster_time_ms(m->state);
    return true;
}

static void run_apply(struct machine *m, struct machine_apply *a)
{
    uint64_t start_us = clock_now_us();
    struct state_limits before, limits;
    struct err err = {};
    state_limits(m->state, &before);
    unsigned steps = fault_steps(m->options.faults, a->entries, a->count);
    fault_point(m->options.faults, API_FAULT_BEFORE_APPLY, steps);
    state_memtable_rows(m->state, __atomic_load_n(&m->rows_max, __ATOMIC_RELAXED));
    a->results = mem_calloc(a->count, sizeof(*a->results));
    size_t applied = 0;
    kv_reader_watch(m->reader, false);
    buf_init(&a->revoked, a->count * sizeof(uint64_t));
    for (size_t i = 0; i < a->count; i++) {
        const uint64_t revocations = state_header(m->state)->login_revocations;
        if (!leaves_the_rest(m) && apply_one(m, a, i))
            applied++;
        if (state_header(m->state)->login_revocations != revocations)
            buf_append(&a->revoked, &state_header(m->state)->revoked_login, sizeof(uint64_t));
        entry_unref(a->entries[i]);
    }
    machine_reads_note_cold(m, start_us);
    a->count = applied;
    a->header = *state_header(m->state);
    a->large_compaction = state_large_compaction(m->state, &a->unreadable_compaction);
    m->leases_expired += state_take_expired_leases(m->state);
    if (machine_auth_changes(m, &a->auth, &err) != 0)
        m->options.fatal(m->options.argument, &err);
    fault_point(m->options.faults, API_FAULT_AFTER_APPLY, steps);
    mem_free(a->entries);
    a->entries = nullptr;
    state_limits(m->state, &limits);
    a->write_buffer_bytes = limits.write_buffer_bytes;
    a->added_rows = limits.write_buffer_rows - before.write_buffer_rows;
    a->added_overflow_bytes =
        limits.overflow_bytes - before.overflow_bytes + limits.bulk_size - before.bulk_size;
    a->frozen = limits.frozen;
    a->took_us = clock_now_us() - start_us;
}

uint64_t machine_leases_expired(const struct machine *m)
{
    return m ? m->leases_expired : 0;
}

static void run_machine_work(struct machine *m, struct work *w)
{
    struct state_limits limits;
    struct err err;
    switch ((enum machine_kind)w->kind) {
    case MACHINE_APPLY: run_apply(m, (struct machine_apply *)w); break;
    case MACHINE_READ: machine_reads_queue(m, (struct machine_read *)w); break;
    case MACHINE_EXPIRED: {
        struct machine_expired *e = (struct machine_expired *)w;
        e->count = state_sessions_expired(m->state, e->cluster_time_ms, e->ids);
        break;
    }
    case MACHINE_END_AT: {
        struct end_at *e = (struct end_at *)w;
        if (e->index < state_applied(m->state))
            e->index = state_applied(m->state);
        state_end_at(m->state, e->index);
        state_limits(m->state, &limits);
        e->frozen = limits.frozen;
        break;
    }
    case MACHINE_FREEZE:
        m->memtable = state_oldest_frozen(m->state);
        if (!m->memtable)
            m->memtable = state_freeze(m->state);
        state_limits(m->state, &limits);
        m->more_frozen = limits.frozen > 1;
        break;
    /* The reader sees the flushed rows before they leave the write buffer, so no row is ever
     * invisible. */
    case MACHINE_FLUSHED:
        kv_reader_refresh(m->reader);
        state_flushed(m->state, m->memtable);
        state_limits(m->state, &limits);
        m->write_buffer_left = limits.write_buffer_bytes;
        break;
    case MACHINE_REFRESH:
        kv_reader_refresh(m->reader);
        m->more_frozen = state_oldest_frozen(m->state) != nullptr;
        break;
    case MACHINE_CLOSE:
        if (m->reader)
            kv_reader_close(m->reader);
        m->reader = nullptr;
        break;
    case MACHINE_OPEN:
        if (with_space(m, open_reader) == 0) {
            kv_reader_base(m->reader, &m->base);
            if (m->state)
                state_reset(m->state, &m->image.image);
            else
                m->state = state_new(&m->options.state, &m->base, &m->image.image);
            m->sessions_digest = state_sessions_digest(m->state);
            machine_sessions_forget(m);
            buf_release(&m->start_auth);
            if (machine_auth_changes(m, &m->start_auth, &err) != 0)
                m->options.fatal(m->options.argument, &err);
        }
        break;
    }
}

bool machine_state_batch(void *self, struct work_list *list)
{
    struct machine *m = self;
    struct work_list finished = STAILQ_HEAD_INITIALIZER(finished);
    uint64_t start_us = clock_now_us();
    struct work *w;
    machine_reads_prefetch(m, list, start_us);
    while ((w = STAILQ_FIRST(list)) != nullptr) {
        STAILQ_REMOVE_HEAD(list, link);
        if (w->kind == MACHINE_CLOSE)
            machine_reads_drain(m, &finished);
        run_machine_work(m, w);
        if (w->kind != MACHINE_READ)
            STAILQ_INSERT_TAIL(&finished, w, link);
    }
    const bool more = machine_reads_run(m, start_us, &finished);
    if (m->state) {
        pthread_mutex_lock(&m->mutex);
        state_limits(m->state, &m->limits);
        m->sessions = state_session_count(m->state);
        pthread_mutex_unlock(&m->mutex);
    }
    done_post(m->options.done, &finished);
    return more;
}

/* ---- the flusher ---- */

void machine_sessions_forget(struct machine *m)
{
    mem_free(m->image.sessions);
    m->image.sessions = nullptr;
    m->image.image.sessions = nullptr;
    m->image.image.session_count = 0;
}

/* In the worst case each row dirties a different page, if the file has that many. */
static bool takes_many_pages(const struct machine *m, const struct memtable *t)
{
    return (memtable_row_count(t) > MACHINE_LAST_PAGES || memtable_bulk_size(t) > 0) &&
           kv_writer_file_bytes(m->writer) / PAGE_BYTES > MACHINE_LAST_PAGES;
}

/* The flush at shutdown. The state machine thread has ended, and the event loop is waiting. */
static void run_last(struct machine *m)
{
    struct state_limits limits;
    struct err err = {};
    if (m->stage == FLUSH_WRITING && m->flush_code == 0)
        state_flushed(m->state, m->memtable);
    const struct memtable *t = state_freeze(m->state);
    state_limits(m->state, &limits);
    /* Checkpoint the previous flush first. If time ran out with two flushes in the WAL, the next
     * start would be slower than after a kill. */
    if (t && (limits.frozen > 1 || kv_writer_catching_up(m->writer) || takes_many_pages(m, t)))
        log_warn("last flush left out",
                 "what=\"the flush would take too long, so kv.db lacks the latest writes; the next "
                 "start replays them from the Raft log\"");
    else if (t && (kv_writer_checkpoint(m->writer, &m->checkpointed, &err) != 0 ||
                   kv_writer_make_way(m->writer, t, &err) != 0 ||
                   kv_writer_flush(m->writer, t, &m->digest, &m->keys, &err) != 0))
        log_warn("last flush failed",
                 "what=\"%s; the next start replays the unflushed writes from the Raft log\"",
                 err.text);
    kv_writer_settle(m->writer);
}

bool machine_flusher_batch(void *self, struct work_list *list)
{
    struct machine *m = self;
    struct work *w;
    while ((w = STAILQ_FIRST(list)) != nullptr) {
        STAILQ_REMOVE_HEAD(list, link);
        switch ((enum flusher_kind)w->kind) {
        case FLUSHER_FLUSH:
            m->flush_code = kv_writer_make_way(m->writer, m->memtable, &m->flush_err);
            if (m->flush_code == 0)
                m->flush_code =
                    kv_writer_flush(m->writer, m->memtable, &m->digest, &m->keys, &m->flush_err);
            break;
        case FLUSHER_CLEANUP: m->flush_code = kv_writer_cleanup(m->writer, &m->flush_err); break;
        case FLUSHER_CHECKPOINT:
            m->flush_code = kv_writer_checkpoint(m->writer, &m->checkpointed, &m->flush_err);
            break;
        case FLUSHER_SOURCE: {
            struct machine_source *s = (struct machine_source *)w;
            s->code = backup_source_open(m->options.dir, s->generation, m->writer, &s->source,
                                         &s->index, &s->err);
            break;
        }
        case FLUSHER_SCRUB: {
            struct scrub_work *s = (struct scrub_work *)w;
            s->code = kv_writer_scrub(m->writer, &s->step, &s->err);
            break;
        }
        case FLUSHER_CLUSTER: with_space(m, set_cluster); break;
        case FLUSHER_CLOSE:
            if (m->writer) {
                kv_writer_give_up(m->writer); /* another file replaces this one */
                kv_writer_close(m->writer);
            }
            m->writer = nullptr;
            break;
        case FLUSHER_OPEN: with_space(m, open_writer); break;
        case FLUSHER_LAST: run_last(m); break;
        }
        done_post_one(m->options.done, w);
    }
    return false;
}
