#include "lib/threads/machine.h"

#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/store/sqlite/member_mark.h"
#include "lib/threads/machine_internal.h"

/* The time limit for the last applies and the last flush together. */
enum { MACHINE_STOP_US = 1500000 };
/* A thread computes if it runs for 1/N of a sample. One that waits for a slow disk runs far less. */
enum { COMPUTING_SHARE = 10, COMPUTING_SAMPLE_US = 10000 };

/* ---- posting work (event loop) ---- */

struct apply_with_done {
    struct machine_apply apply; /* must be the first field */
    struct machine *machine;
    void (*done)(struct work *);
};

static void apply_done(struct work *w)
{
    struct apply_with_done *a = (struct apply_with_done *)w;
    struct machine *m = a->machine;
    if (a->apply.frozen > 0)
        machine_flush_start(m);
    if (machine_flush_lags(m, a->apply.frozen, a->apply.write_buffer_bytes))
        machine_flush_hurry(m);
    a->done(w);
    mem_free(a->apply.damage);
    mem_free(a->apply.results);
    buf_release(&a->apply.auth);
    buf_release(&a->apply.revoked);
    mem_free(a);
}

void machine_post_apply(struct machine *m, struct entry **entries, size_t count, void *owner,
                        void (*done)(struct work *))
{
    struct apply_with_done *a = mem_zalloc(sizeof(*a));
    a->apply.work.kind = MACHINE_APPLY;
    a->apply.work.done = apply_done;
    a->apply.owner = owner;
    a->apply.entries = mem_dup(entries, count * sizeof(struct entry *));
    a->apply.count = count;
    a->machine = m;
    a->done = done;
    worker_post(m->machine, &a->apply.work);
}

void machine_post_read(struct machine *m, struct machine_read *r)
{
    r->work.kind = MACHINE_READ;
    worker_post(m->machine, &r->work);
}

void machine_post_expired(struct machine *m, struct machine_expired *e)
{
    e->work.kind = MACHINE_EXPIRED;
    worker_post(m->machine, &e->work);
}

static bool post_to_writer(struct machine *m, struct work *w, enum flusher_kind kind)
{
    if (!m->open || m->closing || m->stopped)
        return false;
    w->kind = (int)kind;
    worker_post(m->flusher, w);
    worker_flush(m->flusher);
    return true;
}

bool machine_post_source(struct machine *m, struct machine_source *s)
{
    s->generation = m->generation;
    return post_to_writer(m, &s->work, FLUSHER_SOURCE);
}

bool machine_post_scrub(struct machine *m, struct scrub_work *s)
{
    return post_to_writer(m, &s->work, FLUSHER_SCRUB);
}

static void end_at_done(struct work *w)
{
    struct end_at *e = (struct end_at *)w;
    e->machine->awaited = e->index;
    machine_flush_hurry(e->machine);
    if (e->frozen > 0)
        machine_flush_start(e->machine);
    mem_free(e);
}

void machine_end_at(struct machine *m, raft_index index)
{
    struct end_at *e;
    if (!m->open || m->closing || m->stopped)
        return;
    e = mem_zalloc(sizeof(*e));
    e->work.kind = MACHINE_END_AT;
    e->work.done = end_at_done;
    e->machine = m;
    e->index = index;
    worker_post(m->machine, &e->work);
}

void machine_rows(struct machine *m, uint32_t max)
{
    __atomic_store_n(&m->rows_max, max, __ATOMIC_RELAXED);
    if (m->open)
        kv_writer_scarce(m->writer, max < m->options.state.memtable_rows_max);
}

const struct state_options *machine_state_options(const struct machine *m)
{
    return &m->options.state;
}

bool machine_digest_at(const struct machine *m, raft_index index, struct machine_digest *out)
{
    if (index == m->stats.flushed) { /* also covers the state loaded at the start */
        *out = m->stats.digest;
        return true;
    }
    for (size_t i = 0; i < MACHINE_DIGESTS; i++) {
        if (index > 0 && m->digests[i].index == index) {
            *out = m->digests[i].value;
            return true;
        }
    }
    return false;
}

bool machine_computes(struct machine *m, uint64_t now_us)
{
    if (m->stopped || now_us < m->sampled_us + COMPUTING_SAMPLE_US)
        return false;
    uint64_t cpu_us = worker_cpu_us(m->machine);
    bool computes = cpu_us >= m->sampled_cpu_us + (now_us - m->sampled_us) / COMPUTING_SHARE;
    m->sampled_us = now_us;
    m->sampled_cpu_us = cpu_us;
    return computes;
}

void machine_hand_over(struct machine *m)
{
    worker_flush(m->machine);
}

static void cluster_done([[maybe_unused]] struct work *w)
{
    /* errors are fatal on the thread where they occur */
}

void machine_set_cluster(struct machine *m, struct digest cluster_id)
{
    m->cluster_id = cluster_id;
    m->cluster.kind = FLUSHER_CLUSTER;
    m->cluster.done = cluster_done;
    worker_post(m->flusher, &m->cluster);
    worker_flush(m->flusher);
}

/* ---- starting, inspection and stopping ---- */

static int open_files(struct machine *m, struct err *err)
{
    int code =
        kv_writer_open(m->options.dir, m->generation, m->options.cluster_id, &m->writer, err);
    if (code == 0) {
        kv_writer_watch_damage(m->writer);
        code = kv_writer_image(m->writer, &m->image, err);
    }
    if (code == 0)
        code = kv_reader_open(m->options.dir, m->generation, &m->reader, err);
    return code;
}

static int open_state(struct machine *m, struct err *err)
{
    int code = open_files(m, err);
    if (code != 0)
        return code;
    kv_reader_base(m->reader, &m->base);
    m->state = state_new(&m->options.state, &m->base, &m->image.image);
    machine_sessions_forget(m);
    code = machine_auth_changes(m, &m->start_auth, err);
    if (code != 0)
        return code;
    state_limits(m->state, &m->limits);
    m->checkpointed = m->image.image.applied;
    m->digest = m->image.digest;
    m->keys = m->image.keys;
    m->stats.flushed = m->stats.checkpointed = m->image.image.applied;
    m->stats.digest =
        (struct machine_digest){.rows = m->digest, .sessions = state_sessions_digest(m->state)};
    m->stats.keys = m->keys;
    m->open = true;
    return 0;
}

int machine_start(const struct machine_options *options, struct machine **out, struct err *err)
{
    struct machine *m = mem_zalloc(sizeof(*m));
    struct worker_options machine = {
        .name = "raftkv-state", .batch = machine_state_batch, .self = m};
    struct worker_options flusher = {
        .name = "raftkv-flush", .batch = machine_flusher_batch, .self = m};
    m->options = *options;
    m->generation = options->generation;
    m->rows_max = options->state.memtable_rows_max;
    if (options->cluster_id)
        m->cluster_id = *options->cluster_id;
    STAILQ_INIT(&m->reads);
    STAILQ_INIT(&m->bulky_reads);
    STAILQ_INIT(&m->arrived);
    pthread_mutex_init(&m->mutex, nullptr);
    int code = options->closed ? 0 : open_state(m, err);
    if (code != 0)
        goto out;
    m->pace = loop_timer_new(options->loop, machine_flush_due, m);
    code = worker_start(&machine, &m->machine, err);
    if (code == 0)
        code = worker_start(&flusher, &m->flusher, err);
    if (code != 0)
        goto out;
    loop_timer_at(m->pace, clock_now_us() + (uint64_t)options->pace_ms * 1000);
    if (options->cluster_id && m->open) /* in case there was no disk space to record it earlier */
        machine_set_cluster(m, *options->cluster_id);
    *out = m;
    return 0;
out:
    m->open = false;
    machine_stop(m);
    return code;
}

raft_index machine_start_applied(const struct machine *m)
{
    return m->image.image.applied;
}

uint64_t machine_start_cluster_time_ms(const struct machine *m)
{
    return m->image.image.cluster_time_ms;
}

const struct state_header *machine_start_header(const struct machine *m)
{
    return &m->image.image.header;
}

int machine_auth_changes(struct machine *m, struct buf *out, struct err *err)
{
    buf_init(out, SIZE_MAX / 8);
    return state_auth_changes(m->state, out, err);
}

void machine_start_auth(struct machine *m, struct auth *auth)
{
    auth_update(auth, slice_of(m->start_auth.data, m->start_auth.len));
    buf_release(&m->start_auth);
}

struct kv_restored machine_restored(const struct machine *m)
{
    return m->image.image.origin;
}

void machine_stats(struct machine *m, struct machine_stats *out)
{
    *out = m ? m->stats : (struct machine_stats){};
    if (!m)
        return;
    pthread_mutex_lock(&m->mutex);
    out->applied = m->limits.applied;
    out->write_buffer_bytes = m->limits.write_buffer_bytes;
    out->write_buffer_rows = m->limits.write_buffer_rows;
    out->overflow_bytes = m->limits.overflow_bytes;
    out->bulk_size = m->limits.bulk_size;
    out->frozen = m->limits.frozen;
    out->memtable_rows = m->limits.memtable_rows;
    out->sessions = m->sessions;
    /* The file may have a memtable that the write buffer still counts. */
    bool in_both = (m->stage == FLUSH_WRITING || m->stage == FLUSH_DROPPING) &&
                   m->limits.flushed < m->memtable_last;
    uint64_t buffered_data = m->limits.data_bytes;
    pthread_mutex_unlock(&m->mutex);
    if (out->frozen > 0 && !m->stopped && m->failures == 0)
        out->flusher_cpu_us = worker_cpu_us(m->flusher);
    if (m->open) { /* otherwise only the flusher may touch the writer */
        out->kv_bytes = kv_writer_file_bytes(m->writer);
        out->data = in_both ? m->data_before : kv_writer_data_size(m->writer);
        out->data.bytes += buffered_data;
        out->flush_throttled = kv_writer_is_calm(m->writer);
        out->catching_up = kv_writer_catching_up(m->writer);
        struct kv_shrink_stats shrink;
        kv_writer_shrink_stats(m->writer, &shrink);
        out->shrinks += shrink.ended;
        out->shrinks_abandoned += shrink.abandoned;
        out->copy_bytes = shrink.copy_bytes;
        out->copy_expected_bytes = shrink.expected_bytes;
        out->damage = kv_writer_damage(m->writer);
        out->untrimmed = kv_writer_untrimmed(m->writer);
        out->wal_bytes = kv_writer_wal_bytes(m->writer);
        out->kv_free_bytes = kv_writer_free_bytes(m->writer);
        out->kv_owed_bytes = kv_writer_owed_bytes(m->writer);
        out->kv_wal_space = kv_writer_wal_space(m->writer);
    }
}

static void last_done(struct work *)
{
}

void machine_halt(struct machine *m)
{
    struct work_list skipped = STAILQ_HEAD_INITIALIZER(skipped);
    if (!m || m->stopped)
        return;
    m->stopped_us = clock_now_us();
    pthread_mutex_lock(&m->mutex); /* from here on, the waiter leaves m->machine alone */
    __atomic_store_n(&m->stopped, true, __ATOMIC_RELEASE); /* the threads read it too */
    pthread_mutex_unlock(&m->mutex);
    if (m->pace)
        loop_timer_at(m->pace, UINT64_MAX);
    machine_flush_hurry(m);
    worker_stop(m->machine);
    m->machine = nullptr;
    machine_reads_drain(m, &skipped);
    done_post(m->options.done, &skipped);
    done_run(m->options.done);
}

void machine_stop(struct machine *m)
{
    if (!m)
        return;
    machine_halt(m);
    if (m->reader) /* an open reader would prevent emptying the WAL */
        kv_reader_close(m->reader);
    if (m->flusher && m->open && !m->stats.unwritable) {
        uint64_t spent_us = clock_now_us() - m->stopped_us;
        bool late = spent_us >= MACHINE_STOP_US;
        m->last.kind = FLUSHER_LAST;
        m->last.done = last_done;
        if (!late)
            worker_post(m->flusher, &m->last);
        late = late || !worker_finish(m->flusher, MACHINE_STOP_US - spent_us);
        if (late)
            kv_writer_give_up(m->writer);
        if (late || m->leaves)
            log_warn("last flush not whole",
                     "what=\"the time limit was reached, so kv.db may lack the latest writes; the "
                     "next start replays them from the Raft log\"");
    }
    worker_stop(m->flusher);
    done_run(m->options.done);
    if (m->state)
        state_free(m->state);
    member_mark_writes(true);
    kv_writer_close(m->writer);
    member_mark_writes(false);
    if (m->pace)
        loop_timer_free(m->pace);
    machine_sessions_forget(m);
    buf_release(&m->start_auth);
    pthread_mutex_destroy(&m->mutex);
    mem_free(m);
}
