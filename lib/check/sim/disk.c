/*
 * The simulated raft.db. Queued writes are grouped into an atomic transaction that completes
 * after a delay; only then is the replica notified. A crash loses the queued writes, and may or
 * may not lose the transaction in progress.
 */
#include <inttypes.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/check/sim/sim_internal.h"

raft_index sim_disk_last(const struct sim_node *n)
{
    return n->disk.base.index + n->disk.count;
}

const struct entry *sim_disk_entry(const struct sim_node *n, raft_index index)
{
    return index > n->disk.base.index && index <= sim_disk_last(n)
               ? n->disk.log[index - n->disk.base.index - 1]
               : nullptr;
}

static void truncate(struct sim_disk *d, raft_index from)
{
    while (d->count > 0 && d->base.index + d->count >= from)
        entry_unref(d->log[--d->count]);
}

/* Drops entries from the beginning. */
static void cut(struct sim_disk *d, raft_index index)
{
    size_t gone = index > d->base.index ? (size_t)(index - d->base.index) : 0;
    gone = gone < d->count ? gone : d->count;
    if (gone == 0)
        return;
    for (size_t i = 0; i < gone; i++)
        entry_unref(d->log[i]);
    d->count -= gone;
    memmove(d->log, d->log + gone, d->count * sizeof(struct entry *));
}

void sim_disk_put(struct sim_node *n, struct entry *e)
{
    struct sim_disk *d = &n->disk;
    if (e->index != sim_disk_last(n) + 1)
        sim_violated(n->sim, "n%" PRIu64 " writes entry %" PRIu64 " directly after entry %" PRIu64,
                     n->id, e->index, sim_disk_last(n));
    d->log = sim_space(d->log, &d->space, d->count + 1, sizeof(d->log[0]));
    d->log[d->count++] = entry_ref(e);
    sim_check_written(n, e);
}

uint64_t sim_disk_lag_us(const struct sim_node *n, enum sim_file file)
{
    const struct sim_plan *p = &n->sim->plan;
    if (file == SIM_STATE_FILE && n->sim->flush_lag_us > 0)
        return n->sim->flush_lag_us;
    return n->id == p->laggard && file == p->lagging && !n->sim->calm ? p->lag_us : 0;
}

/* ---- the queue ---- */

static struct sim_write *queued(struct sim_disk *d, size_t i)
{
    return &d->queue[(d->queue_first + i) & (d->queue_space - 1)];
}

static struct sim_write *add(struct sim_node *n)
{
    struct sim_disk *d = &n->disk;
    if (d->queue_count == d->queue_space)
        d->queue = sim_ring_grow(d->queue, &d->queue_space, d->queue_first, sizeof(d->queue[0]));
    struct sim_write *w = queued(d, d->queue_count++);
    *w = (struct sim_write){};
    return w;
}

void sim_disk_begin(struct sim_node *n)
{
    struct sim *s = n->sim;
    const struct sim_plan *p = &s->plan;
    struct sim_disk *d = &n->disk;
    if (d->batch > 0 || d->queue_count == 0)
        return;
    d->batch = d->queue_count < SIM_BATCH_MAX ? d->queue_count : SIM_BATCH_MAX;
    uint64_t takes_us = sim_draw(&s->disk, p->disk_min_us, p->disk_range_us);
    bool slow = sim_chance(&s->disk, p->disk_slow);
    uint64_t slow_us = sim_draw(&s->disk, 0, p->disk_slow_us);
    if (slow && sim_has(s, SIM_WITH_SLOW_DISKS) && !s->calm)
        takes_us += slow_us;
    if (n->disk_slow_until_us > s->now_us)
        takes_us *= 20;
    uint64_t at_us = s->now_us + takes_us + sim_disk_lag_us(n, SIM_LOG_FILE);
    if (at_us < n->disk_stalled_until_us)
        at_us = n->disk_stalled_until_us;
    sim_node_due(n, SIM_DUE_DISK, at_us);
}

static void write_free(struct replica_write *w)
{
    for (size_t i = 0; i < w->entry_count; i++)
        entry_unref(w->entries[i]);
    mem_free(w->entries);
    mem_free(w);
}

static void do_write(struct sim_node *n, const struct replica_write *w)
{
    struct sim_disk *d = &n->disk;
    if (w->hard_state) {
        if (w->hard.term < d->hard.term)
            sim_violated(n->sim,
                         "n%" PRIu64 " lowers the term on its disk from %" PRIu64 " to %" PRIu64,
                         n->id, d->hard.term, w->hard.term);
        if (w->hard.term == d->hard.term && d->hard.vote != 0 && d->hard.vote != w->hard.vote)
            sim_violated(n->sim, "n%" PRIu64 " votes twice in term %" PRIu64, n->id, w->hard.term);
        d->hard = w->hard;
    }
    if (w->truncate_from > 0) {
        if (w->truncate_from <= d->base.index)
            sim_violated(n->sim,
                         "n%" PRIu64 " truncates its log from entry %" PRIu64
                         ", which its snapshot covers",
                         n->id, w->truncate_from);
        truncate(d, w->truncate_from);
    }
    for (size_t i = 0; i < w->entry_count; i++)
        sim_disk_put(n, w->entries[i]);
}

static void do_batch(struct sim_node *n)
{
    struct sim_disk *d = &n->disk;
    for (size_t i = 0; i < d->batch; i++) {
        const struct sim_write *w = queued(d, i);
        if (w->kind == SIM_WRITE) {
            do_write(n, w->write);
        } else {
            cut(d, w->cut->index);
            d->base = *w->cut;
        }
    }
}

static void drop(struct sim_disk *d, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        struct sim_write *w = queued(d, i);
        if (w->write)
            write_free(w->write);
        mem_free(w->cut);
    }
    d->queue_first = (d->queue_first + count) & (d->queue_space - 1);
    d->queue_count -= count;
    d->batch = 0;
}

void sim_disk_done(struct sim_node *n)
{
    struct sim *s = n->sim;
    struct sim_disk *d = &n->disk;
    uint64_t persists[SIM_BATCH_MAX];
    size_t count = 0;
    /* a stalled or full disk retries */
    if (n->disk_stalled_until_us > s->now_us || n->delete_space == 0) {
        uint64_t again_us = s->now_us + 50000;
        sim_node_due(n, SIM_DUE_DISK,
                     again_us > n->disk_stalled_until_us ? again_us : n->disk_stalled_until_us);
        return;
    }
    if (n->disk_breaks) { /* the transaction may or may not be on disk */
        n->disk_breaks = false;
        sim_note(s, n->id, "a write of raft.db fails");
        sim_node_kill(n, false);
        sim_push(s, s->now_us + 200000, SIM_RESTART, (uint32_t)n->id, n->life);
        return;
    }
    do_batch(n);
    for (size_t i = 0; i < d->batch; i++)
        if (queued(d, i)->write)
            persists[count++] = queued(d, i)->write->persist;
    drop(d, d->batch);
    sim_disk_begin(n);
    for (size_t i = 0; i < count; i++)
        replica_persisted(n->replica, persists[i], sim_clock(n));
}

/* Queued writes are lost. The transaction in progress survives half of the time. */
void sim_disk_crash(struct sim_node *n)
{
    struct sim_disk *d = &n->disk;
    if (d->batch > 0 && prng_chance(&n->sim->disk, 1, 2))
        do_batch(n);
    drop(d, d->queue_count);
    d->read_count = 0;
}

void sim_disk_free(struct sim_node *n)
{
    truncate(&n->disk, 0);
    mem_free(n->disk.log);
    mem_free(n->disk.queue);
    mem_free(n->disk.reads);
}

/* ---- callbacks of struct replica_io ---- */

void sim_disk_persist(void *self, struct replica_write *w)
{
    struct sim_node *n = self;
    if (n->installing)
        sim_violated(n->sim, "n%" PRIu64 " writes its log during a snapshot installation", n->id);
    audit_write(n, w);
    struct sim_write *q = add(n);
    q->kind = SIM_WRITE;
    q->write = w;
    sim_disk_begin(n);
}

void sim_disk_compact(void *self, raft_index index, raft_term term, const struct membership *m)
{
    struct sim_node *n = self;
    const struct entry *e = sim_disk_entry(n, index);
    if (n->installing || !e || e->term != term)
        sim_violated(
            n->sim, "n%" PRIu64 " compacts its log up to entry %" PRIu64 ", which it does not have",
            n->id, index);
    if (index > n->synced_index)
        sim_violated(n->sim,
                     "n%" PRIu64 " compacts its log up to entry %" PRIu64
                     ", which is not yet durable in kv.db",
                     n->id, index);
    if (m->configuration.index > index)
        sim_violated(n->sim,
                     "n%" PRIu64 " compacts its log up to entry %" PRIu64
                     " and records a later membership",
                     n->id, index);
    SIM_MUST(n, sim_members_sum(m) == n->sim->model.after[index].members_sum,
             "compacts its log and records a membership that was not in effect at that index");
    audit_cut(n, index);
    struct sim_write *q = add(n);
    q->kind = SIM_COMPACT;
    q->cut = mem_alloc(sizeof(*q->cut));
    q->cut->index = index;
    q->cut->term = term;
    membership_copy(&q->cut->membership, m);
    sim_disk_begin(n);
}

static void read_begin(struct sim_node *n)
{
    struct sim *s = n->sim;
    uint64_t takes_us = sim_draw(&s->disk, 10, s->plan.disk_range_us);
    sim_node_due(n, SIM_DUE_LOG_READ, s->now_us + takes_us + sim_disk_lag_us(n, SIM_LOG_FILE));
}

void sim_disk_log_read(void *self, uint64_t id, raft_index first, raft_index last,
                       uint64_t bytes_max)
{
    struct sim_node *n = self;
    struct sim_disk *d = &n->disk;
    if (n->installing)
        sim_violated(n->sim, "n%" PRIu64 " reads its log during a snapshot installation", n->id);
    d->reads = sim_space(d->reads, &d->read_space, d->read_count + 1, sizeof(d->reads[0]));
    d->reads[d->read_count++] = (struct sim_log_read){id, first, last, bytes_max};
    if (d->read_count == 1)
        read_begin(n);
}

static size_t read_entries(const struct sim_node *n, const struct sim_log_read *read,
                           struct entry ***entries)
{
    raft_index last = read->last < sim_disk_last(n) ? read->last : sim_disk_last(n);
    uint64_t bytes = 0;
    size_t count = 0;
    *entries = mem_calloc((size_t)(last - read->first + 1), sizeof(struct entry *));
    for (raft_index i = read->first; i <= last; i++) {
        struct entry *e = n->disk.log[i - n->disk.base.index - 1];
        bytes += e->size;
        if (count > 0 && bytes > read->bytes_max)
            break;
        (*entries)[count++] = entry_ref(e);
    }
    return count;
}

void sim_disk_read_done(struct sim_node *n)
{
    struct sim_disk *d = &n->disk;
    struct sim_log_read read = d->reads[0];
    struct entry **entries = nullptr;
    size_t count = 0;
    int code = 0;
    memmove(&d->reads[0], &d->reads[1], --d->read_count * sizeof(d->reads[0]));
    if (d->read_count > 0)
        read_begin(n);
    if (read.first <= d->base.index)
        code = ERR_NOT_FOUND;
    else if (read.first > sim_disk_last(n))
        code = ERR_AGAIN;
    else
        count = read_entries(n, &read, &entries);
    replica_log_read(n->replica, read.id, code, entries, count, sim_clock(n));
}

/* The commit point of a snapshot installation. */
void sim_disk_install(struct sim_node *n, const struct snapshot_cut *at, bool *kept_tail)
{
    struct sim_disk *d = &n->disk;
    const struct entry *ours = sim_disk_entry(n, at->index);
    ASSERT(d->queue_count == 0);
    *kept_tail = ours && ours->term == at->term;
    cut(d, *kept_tail ? at->index : sim_disk_last(n));
    d->base = *at;
    if (d->hard.term < at->term) { /* as log_store_install does */
        d->hard.term = at->term;
        d->hard.vote = 0;
    }
}
