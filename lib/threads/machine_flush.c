/*
 * The stages of a flush, which is a single work item that passes between the threads, and the
 * switch to another generation of kv.db, which waits for the flush to end.
 */
#include <stddef.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/store/repair/damaged_files.h"
#include "lib/threads/machine_internal.h"

enum {
    MACHINE_RETRY_US = 200000, /* the delay before a failed flush is retried */
    MACHINE_FAILING_AFTER = 5, /* consecutive failures that raise an alarm */
    MACHINE_SAY_US = 60000000, /* the interval between log lines about the same failure */
};

/*
 * ---- switching generations ----
 *
 * A switch goes no further once the machine is stopped. The threads have ended, and the next
 * start opens the generation that raft.db names.
 */

static void closed_writer(struct work *w)
{
    struct machine *m = (struct machine *)((char *)w - offsetof(struct machine, switching));
    m->switched(m->switched_argument);
}

static void closed_reader(struct work *w)
{
    struct machine *m = (struct machine *)((char *)w - offsetof(struct machine, switching));
    if (m->stopped)
        return;
    w->kind = FLUSHER_CLOSE;
    w->done = closed_writer;
    worker_post(m->flusher, w);
    worker_flush(m->flusher);
}

static void opened_reader(struct work *w)
{
    struct machine *m = (struct machine *)((char *)w - offsetof(struct machine, switching));
    m->open = true;
    m->stats.unwritable = m->stats.flush_failing = false;
    m->failures = 0;
    memset(m->digests, 0, sizeof(m->digests));
    m->stats.flushed = m->stats.checkpointed = m->checkpointed = m->image.image.applied;
    m->digest = m->image.digest;
    m->stats.digest = (struct machine_digest){.rows = m->digest, .sessions = m->sessions_digest};
    m->stats.keys = m->keys = m->image.keys;
    if (m->stopped) /* no caller waits for the switch any longer */
        return;
    loop_timer_at(m->pace, clock_now_us() + (uint64_t)m->options.pace_ms * 1000);
    m->switched(m->switched_argument);
}

static void opened_writer(struct work *w)
{
    struct machine *m = (struct machine *)((char *)w - offsetof(struct machine, switching));
    if (m->stopped)
        return;
    w->kind = MACHINE_OPEN;
    w->done = opened_reader;
    worker_post(m->machine, w);
    worker_flush(m->machine);
}

static void close_continue(struct machine *m)
{
    struct machine_stats stats;
    machine_stats(m, &stats); /* the next writer counts from 0 */
    m->stats.shrinks = stats.shrinks;
    m->stats.shrinks_abandoned = stats.shrinks_abandoned;
    m->closing = false;
    m->open = false;
    m->switching.kind = MACHINE_CLOSE;
    m->switching.done = closed_reader;
    worker_post(m->machine, &m->switching);
    worker_flush(m->machine);
}

void machine_close(struct machine *m, void (*closed)(void *), void *argument)
{
    ASSERT(!m->closing);
    m->switched = closed;
    m->switched_argument = argument;
    m->closing = true;
    loop_timer_at(m->pace, UINT64_MAX);
    if (m->stage == FLUSH_IDLE)
        close_continue(m);
    else
        machine_flush_hurry(m);
}

void machine_open(struct machine *m, uint64_t generation, void (*opened)(void *), void *argument)
{
    ASSERT(!m->open);
    if (m->stopped)
        return;
    m->generation = generation;
    m->switched = opened;
    m->switched_argument = argument;
    m->switching.kind = FLUSHER_OPEN;
    m->switching.done = opened_writer;
    worker_post(m->flusher, &m->switching);
    worker_flush(m->flusher);
}

/* ---- the stages of a flush ---- */

static void flush_next(struct work *w);

static void flush_send(struct machine *m, struct worker *to, int kind, enum flush_stage stage)
{
    m->stage = stage;
    m->flush.kind = kind;
    m->flush.done = flush_next;
    worker_post(to, &m->flush);
    worker_flush(to);
}

void machine_flush_start(struct machine *m)
{
    if (m->stage == FLUSH_IDLE && m->open && !m->closing && !m->stopped && !m->stats.unwritable)
        flush_send(m, m->machine, MACHINE_FREEZE, FLUSH_FREEZING);
}

void machine_flush_soon(struct machine *m, raft_index index)
{
    m->urgent = index;
    machine_flush_start(m);
}

void machine_count_data(struct machine *m)
{
    if (m->open) {
        kv_writer_count_data(m->writer);
        machine_flush_start(m);
    }
}

uint64_t machine_shrink(struct machine *m)
{
    uint64_t request = m->open ? kv_writer_shrink(m->writer) : UINT64_MAX;
    machine_flush_start(m);
    return request;
}

int machine_shrunk(struct machine *m, uint64_t request, struct err *err)
{
    return m->open ? kv_writer_shrunk(m->writer, request, err) : ERR_AGAIN;
}

void machine_room(struct machine *m, int64_t bytes)
{
    if (!m->open)
        return;
    kv_writer_room(m->writer, bytes);
    if (kv_writer_crowded(m->writer)) {
        machine_flush_hurry(m);
        machine_flush_start(m);
    }
}

/* The slowest requests are those that share the cores and the disk with a flush at full speed. A memtable that fills up
 * just before a common index leaves a small one behind it, which is no reason for that. */
bool machine_flush_lags(const struct machine *m, uint32_t frozen, uint64_t write_buffer_bytes)
{
    const struct state_options *o = &m->options.state;
    const bool wanted = m->awaited > m->stats.flushed || m->urgent > m->stats.flushed ||
                        m->rows_max < o->memtable_rows_max;
    return frozen > 2 ||
           (frozen == 2 && (wanted || write_buffer_bytes >= 2 * o->memtable_bytes_max));
}

/* Runs the current flush at full speed, because the next memtable, a new generation or the
 * shutdown is waiting for it. */
void machine_flush_hurry(struct machine *m)
{
    if (m->open)
        kv_writer_calm(m->writer, false);
}

static void flush_end(struct machine *m, uint64_t again_in_us)
{
    m->stage = FLUSH_IDLE;
    if (m->closing)
        close_continue(m);
    else
        loop_timer_at(m->pace, clock_now_us() + again_in_us);
}

/* A flush that failed for lack of disk space changed nothing visible, so it is retried from the
 * write buffer, which still has every row. After damage that buffer keeps them until the state is replaced.
 * Any other error is fatal, because only a restart can determine what is on the disk. */
static void flush_failed(struct machine *m)
{
    m->failures++;
    m->stats.flush_failures++;
    if (m->failures == 1 || clock_now_us() >= m->said_us + MACHINE_SAY_US) {
        m->said_us = clock_now_us();
        log_warn("flush failed", "tries=%u code=%s what=\"%s\"", m->failures,
                 err_name(m->flush_code), m->flush_err.text);
    }
    m->stats.unwritable = m->flush_code == ERR_CORRUPT && error_is_damage(&m->flush_err);
    if (m->flush_code != ERR_DISK_FULL && !m->stats.unwritable)
        m->options.fatal(m->options.argument, &m->flush_err);
    if (m->failures == MACHINE_FAILING_AFTER) {
        log_error("kv.db cannot be written", "what=\"%s\"", m->flush_err.text);
        m->stats.flush_failing = true;
        m->options.flush_failing(m->options.argument, true);
    }
    flush_end(m, MACHINE_RETRY_US);
}

static void flush_succeeded(struct machine *m)
{
    m->failures = 0;
    if (m->stats.flush_failing) {
        m->stats.flush_failing = false;
        m->options.flush_failing(m->options.argument, false);
    }
}

/* Records the digest at the index where this flush ended. */
static void note_digest(struct machine *m)
{
    m->stats.digest = (struct machine_digest){.rows = m->digest, .sessions = m->sessions_digest};
    m->digests[m->digests_next++ % MACHINE_DIGESTS] =
        (struct digest_point){.index = m->memtable_last, .value = m->stats.digest};
}

static bool gives_wal(const struct machine *m)
{
    return m->rows_max < m->options.state.memtable_rows_max && kv_writer_wal_space(m->writer) > 0;
}

/* Cleanup runs at full speed if a flush waits for it, or if a client does and nobody writes. */
static bool cleans_calmly(struct machine *m)
{
    struct kv_shrink_stats shrink;
    struct machine_stats stats;
    kv_writer_shrink_stats(m->writer, &shrink);
    machine_stats(m, &stats);
    return !m->more_frozen && (!shrink.asked || stats.applied > stats.flushed);
}

/* Continues after a checkpoint. Cleanup takes turns with flushes, so that neither starves. */
static void flush_continue(struct machine *m)
{
    uint64_t now_us = clock_now_us(), pace_us = (uint64_t)m->options.pace_ms * 1000;
    bool cleans = kv_writer_needs_cleanup(m->writer) && kv_writer_wal_bytes(m->writer) == 0;
    bool more = m->more_frozen || m->stats.flushed < m->urgent || kv_writer_catching_up(m->writer);
    m->stage = FLUSH_IDLE;
    if (m->cleanup_until_us == 0)
        m->cleanup_until_us = now_us + pace_us;
    if (m->closing || (!more && !cleans)) {
        flush_end(m, m->cleanup_until_us > now_us ? m->cleanup_until_us - now_us : 0);
    } else if ((more || now_us > m->cleanup_until_us) &&
               !(cleans && kv_writer_cleanup_first(m->writer))) {
        machine_flush_start(m);
    } else {
        kv_writer_calm(m->writer, cleans_calmly(m));
        flush_send(m, m->flusher, FLUSHER_CLEANUP, FLUSH_CLEANING);
    }
}

/* No write waits for cleanup, so a step that lacks disk space is simply tried again later. */
static void flush_tidied(struct machine *m)
{
    if (m->flush_code == 0 || m->flush_code == ERR_AGAIN)
        flush_send(m, m->machine, MACHINE_REFRESH, FLUSH_RELEASING);
    else if (m->flush_code == ERR_DISK_FULL)
        flush_end(m, (uint64_t)m->options.pace_ms * 1000);
    else
        flush_failed(m);
}

static bool needs_checkpoint(const struct machine *m)
{
    return m->failures > 0 || m->checkpointed < m->stats.flushed || gives_wal(m) ||
           kv_writer_needs_cleanup(m->writer);
}

static void flush_frozen(struct machine *m)
{
    m->cleanup_until_us = 0;
    m->skipped_periods = 0;
    if (m->memtable) {
        m->memtable_last = memtable_last_index(m->memtable);
        m->data_before = kv_writer_data_size(m->writer);
        struct machine_stats stats;
        machine_stats(m, &stats);
        kv_writer_calm(m->writer, !machine_flush_lags(m, stats.frozen, stats.write_buffer_bytes) &&
                                      !m->closing && m->memtable_last != m->awaited &&
                                      memtable_bulk_size(m->memtable) == 0);
        flush_send(m, m->flusher, FLUSHER_FLUSH, FLUSH_WRITING);
    } else if (needs_checkpoint(m)) {
        /* Checkpoint without a flush: an earlier checkpoint failed or was blocked by a reader, the
         * WAL's space should be returned, or cleanup is to follow. */
        flush_send(m, m->flusher, FLUSHER_CHECKPOINT, FLUSH_CHECKPOINTING);
    } else {
        flush_end(m, (uint64_t)m->options.pace_ms * 1000);
    }
}

static void flush_next(struct work *w)
{
    struct machine *m = (struct machine *)((char *)w - offsetof(struct machine, flush));
    if (m->stopped)
        return; /* machine_stop checks which stage was reached */
    switch (m->stage) {
    case FLUSH_IDLE: ASSERT(m->stage != FLUSH_IDLE); break;
    case FLUSH_FREEZING: flush_frozen(m); break;
    case FLUSH_WRITING:
        if (m->flush_code == ERR_AGAIN) { /* the memtable stays frozen, and is taken again */
            flush_send(m, m->machine, MACHINE_REFRESH, FLUSH_RELEASING);
        } else if (m->flush_code != 0) {
            flush_failed(m);
        } else {
            m->sessions_digest = memtable_sessions_digest(m->memtable);
            flush_send(m, m->machine, MACHINE_FLUSHED, FLUSH_DROPPING);
        }
        break;
    /* The flush is reported only now, when the reader no longer blocks a checkpoint. */
    case FLUSH_DROPPING:
        m->stats.flushes++;
        hist_record(&m->commit_times, kv_writer_commit_us(m->writer));
        m->stats.keys = m->keys;
        m->stats.flushed = m->memtable_last;
        note_digest(m);
        m->options.flushed(m->options.argument, m->memtable_last, m->digest);
        m->options.dropped(m->options.argument, m->write_buffer_left);
        flush_send(m, m->flusher, FLUSHER_CHECKPOINT, FLUSH_CHECKPOINTING);
        break;
    case FLUSH_CHECKPOINTING:
        if (m->flush_code != 0) {
            flush_failed(m);
        } else {
            flush_succeeded(m);
            flush_send(m, m->machine, MACHINE_REFRESH, FLUSH_REFRESHING);
        }
        break;
    case FLUSH_REFRESHING:
        m->stats.checkpointed = m->checkpointed;
        m->options.checkpointed(m->options.argument, m->checkpointed);
        flush_continue(m);
        break;
    case FLUSH_CLEANING: flush_tidied(m); break;
    case FLUSH_RELEASING: flush_send(m, m->flusher, FLUSHER_CHECKPOINT, FLUSH_CHECKPOINTING); break;
    }
}

const struct hist *machine_commit_times(const struct machine *m)
{
    static const struct hist none;
    return m ? &m->commit_times : &none;
}

/* A flush rewrites each page that has a changed row, so under a steady load a rarer one writes far less for each row. A
 * member that is short of disk space needs the flushes to free its log, and an oversized WAL needs them to shrink. */
void machine_flush_due(void *argument)
{
    struct machine *m = argument;
    struct machine_stats stats;
    machine_stats(m, &stats);
    bool steady = stats.applied >= m->paced_index + m->options.steady_entries;
    m->paced_index = stats.applied;
    if (m->stage == FLUSH_IDLE && m->open && steady && m->stats.flushed >= m->urgent &&
        stats.frozen == 0 && m->rows_max >= m->options.state.memtable_rows_max &&
        !needs_checkpoint(m) && !kv_writer_wal_oversized(m->writer) &&
        ++m->skipped_periods < m->options.steady_periods)
        flush_end(m, (uint64_t)m->options.pace_ms * 1000);
    else
        machine_flush_start(m);
}
