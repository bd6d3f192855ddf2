/*
 * A flush is one work that travels between the threads; a switch to another generation of the file
 * waits for its end.
 */
#include <stddef.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/threads/machine_internal.h"

enum {
    MACHINE_RETRY_US = 200000, /* a failed flush is tried again after */
    MACHINE_FAILING_AFTER = 5, /* failures in a row that make an alarm */
    MACHINE_SAY_US = 60000000, /* between two lines of the log on the same failure */
};

/* ---- another generation ----
 * Once stopped it goes no further: the threads have ended, and the next start finds what raft.db
 * names.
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
    memset(m->digests, 0, sizeof(m->digests));
    m->stats.flushed = m->stats.checkpointed = m->checkpointed = m->image.image.applied;
    m->digest = m->image.digest;
    m->stats.digest = (struct machine_digest){.rows = m->digest, .sessions = m->sessions_digest};
    m->stats.keys = m->keys = m->image.keys;
    if (m->stopped) /* nobody waits for it any more */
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
    m->closing = false;
    m->open = false;
    m->switching.kind = MACHINE_CLOSE;
    m->switching.done = closed_reader;
    worker_post(m->machine, &m->switching);
    worker_flush(m->machine);
}

void machine_close(struct machine *m, void (*closed)(void *), void *argument)
{
    ASSERT(m->open && !m->closing);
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

/* ---- the travelling flush ---- */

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
    if (m->stage == FLUSH_IDLE && m->open && !m->closing && !m->stopped)
        flush_send(m, m->machine, MACHINE_FREEZE, FLUSH_FREEZING);
}

/* Somebody waits for the flush in progress: the next memtable, a new generation, the end. */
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

/* A flush that found no room changed nothing that anybody saw: it begins again from the overlay,
 * which still has every row. Behind any other error only a new start knows what is on the disk. */
static void flush_failed(struct machine *m)
{
    m->failures++;
    m->stats.flush_failures++;
    if (m->failures == 1 || clock_now_us() >= m->said_us + MACHINE_SAY_US) {
        m->said_us = clock_now_us();
        log_warn("flush failed", "tries=%u code=%s what=\"%s\"", m->failures,
                 err_name(m->flush_code), m->flush_err.text);
    }
    if (m->flush_code != ERR_DISK_FULL)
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

/* Where this flush ended. */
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

static void flush_next(struct work *w)
{
    struct machine *m = (struct machine *)((char *)w - offsetof(struct machine, flush));
    if (m->stopped)
        return; /* machine_stop looks where it got to */
    switch (m->stage) {
    case FLUSH_IDLE: ASSERT(m->stage != FLUSH_IDLE); break;
    case FLUSH_FREEZING:
        if (m->memtable) {
            m->memtable_last = memtable_last_index(m->memtable);
            kv_writer_calm(m->writer,
                           !m->more_frozen && !m->closing && m->memtable_last != m->awaited);
            flush_send(m, m->flusher, FLUSHER_FLUSH, FLUSH_WRITING);
        } else if (m->failures > 0 || m->checkpointed < m->stats.flushed || gives_wal(m)) {
            /* A checkpoint failed, or a reader was in its way; or to give room back. */
            flush_send(m, m->flusher, FLUSHER_CHECKPOINT, FLUSH_CHECKPOINTING);
        } else {
            flush_end(m, (uint64_t)m->options.pace_ms * 1000);
        }
        break;
    case FLUSH_WRITING:
        if (m->flush_code != 0) {
            flush_failed(m);
        } else {
            m->sessions_digest = memtable_sessions_digest(m->memtable);
            flush_send(m, m->machine, MACHINE_FLUSHED, FLUSH_DROPPING);
        }
        break;
    case FLUSH_DROPPING: /* told only now that the reader is in the way of no checkpoint */
        m->stats.flushes++;
        m->stats.keys = m->keys;
        m->stats.flushed = m->memtable_last;
        note_digest(m);
        m->options.flushed(m->options.argument, m->memtable_last, m->digest);
        m->options.dropped(m->options.argument, m->overlay_left);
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
        m->stage = FLUSH_IDLE;
        if (m->more_frozen && !m->closing)
            machine_flush_start(m);
        else
            flush_end(m, (uint64_t)m->options.pace_ms * 1000);
        break;
    }
}

void machine_flush_due(void *argument)
{
    machine_flush_start(argument);
}
