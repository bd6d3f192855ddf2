#include "lib/threads/disk.h"

#include <pthread.h>
#include <stdatomic.h>
#include <string.h>
#include <time.h>

#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/store/sqlite/sync_clock.h"
#include "lib/threads/faults.h"

enum {
    DISK_GROUP_MAX = 1024, /* limit on writes in one transaction */
    /* The interval between quota checks, in which a few MiB can be written. */
    DISK_QUOTA_US = 20000,
    /* The quota is also checked this often while idle, because all writes are refused until a
     * raised quota is noticed. */
    DISK_IDLE_US = 500000,
    DISK_RETRY_MS = 50,   /* the interval between retries while the disk is full */
    DISK_READ_US = 10000, /* the time limit of one log read */
    DISK_READERS = 2 * RAFT_MEMBERS_MAX,
};

/* A sequential reader of the log: a lagging follower, or this node's state machine. */
struct log_reader {
    raft_index next;  /* the next index that it will read, which identifies it */
    uint64_t made_up; /* it has read twice the bytes written, up to this value of bytes_written */
};

struct disk {
    struct log_store *store;
    struct done_queue *done;
    void (*fatal)(void *, const struct err *);
    void *argument;
    struct faults *faults;
    struct worker *worker;
    atomic_bool stopping, scarce;
    atomic_uint_least64_t synced_us;
    atomic_uint segment_bytes; /* 0: the default */
    pthread_mutex_t mutex;     /* protects `stats`, `uncut` and `commit` */
    struct disk_stats stats;
    struct disk_compact uncut; /* a compaction that is requested but not done; index 0: none */
    struct log_commit commit;
    raft_index commit_noted;
    uint64_t commit_noted_us;
    uint64_t quota_us;      /* when the quota was last checked */
    uint64_t bytes_written; /* the total size of all entries written */
    struct log_reader readers[DISK_READERS];
    unsigned readers_seen;
};

static void pause_ms(unsigned ms)
{
    struct timespec t = {.tv_sec = ms / 1000, .tv_nsec = (long)(ms % 1000) * 1000000};
    nanosleep(&t, nullptr);
}

static void set_full(struct disk *d, bool full)
{
    pthread_mutex_lock(&d->mutex);
    d->stats.full = full;
    pthread_mutex_unlock(&d->mutex);
}

void disk_want_cut(struct disk *d, const struct disk_compact *c)
{
    pthread_mutex_lock(&d->mutex);
    d->uncut = *c;
    pthread_mutex_unlock(&d->mutex);
}

static bool wants_cut(struct disk *d)
{
    pthread_mutex_lock(&d->mutex);
    bool wants = d->uncut.index > 0;
    pthread_mutex_unlock(&d->mutex);
    return wants;
}

/* Performs the requested compaction. Each one is requested only once, so it stays pending if it
 * fails for lack of disk space. */
static int cut(struct disk *d, struct err *err)
{
    int code = 0;
    pthread_mutex_lock(&d->mutex);
    struct disk_compact c = d->uncut;
    pthread_mutex_unlock(&d->mutex);
    if (c.index > 0)
        code = log_store_compact(d->store, c.index, c.term, &c.membership, err);
    pthread_mutex_lock(&d->mutex);
    if (code == 0 && d->uncut.index == c.index)
        d->uncut.index = 0;
    pthread_mutex_unlock(&d->mutex);
    return code;
}

/* Frees the compacted part of the log, which may provide the space that a write waits for. */
static void make_space(struct disk *d)
{
    struct err err = {};
    int code = cut(d, &err);
    unsigned slices = LIMIT_COMPACT_BYTES / LOG_SLICE_BYTES;
    while (code == 0 && slices-- > 0 && log_store_compacting(d->store) &&
           !atomic_load(&d->stopping))
        code = log_store_compact_slice(d->store, &err);
    if (code == 0 && log_store_has_space(d->store))
        code = log_store_give_space(d->store, &err);
    if (code != 0 && code != ERR_DISK_FULL)
        d->fatal(d->argument, &err);
}

/* Waits after a write failed for lack of disk space, and returns true if it should be retried.
 * SQLITE_FULL changes nothing, so the write is retried until there is space or the node stops.
 * This polls, because no event signals free space. */
static bool wait_for_space(struct disk *d, bool *full)
{
    if (!*full) {
        log_error(
            "disk full",
            "what=\"raft.db cannot grow; the write is tried again until there is disk space\"");
        set_full(d, *full = true);
    }
    if (atomic_load(&d->stopping))
        return false;
    pause_ms(DISK_RETRY_MS);
    make_space(d);
    return true;
}

static void has_space(struct disk *d, bool was_full)
{
    if (was_full) {
        log_info("disk has room again", "file=raft.db");
        set_full(d, false);
    }
}

/* Commits the writes in one transaction. */
static void commit_writes(struct disk *d, const struct log_write *writes, size_t count)
{
    struct err err = {};
    bool full = false;
    int code;
    unsigned steps = 0;
    for (size_t i = 0; i < count; i++)
        steps |= fault_steps(d->faults, writes[i].entries, writes[i].entry_count);
    fault_point(d->faults, API_FAULT_BEFORE_PERSIST, steps);
    do {
        code = log_store_write(d->store, writes, count, &err);
    } while (code == ERR_DISK_FULL && wait_for_space(d, &full));
    if (code != 0)
        d->fatal(d->argument, &err);
    fault_point(d->faults, API_FAULT_AFTER_PERSIST, steps);
    has_space(d, full);
}

/* The commit point of a received snapshot. No other work proceeds until it has succeeded. */
static void commit_install(struct disk *d, struct disk_install *i)
{
    struct err err = {};
    bool full = false;
    int code;
    fault_point(d->faults, API_FAULT_BEFORE_INSTALL, 0);
    do {
        code = log_store_install(d->store, i->generation, i->cut.index, i->cut.term,
                                 &i->cut.membership, &i->kept_tail, &err);
    } while (code == ERR_DISK_FULL && wait_for_space(d, &full));
    if (code != 0)
        d->fatal(d->argument, &err);
    fault_point(d->faults, API_FAULT_AFTER_INSTALL, 0);
    has_space(d, full);
}

static void write_release(struct replica_write *w)
{
    for (size_t i = 0; i < w->entry_count; i++)
        entry_unref(w->entries[i]);
    mem_free(w->entries);
    mem_free(w);
}

/* Takes the writes from the head of the list and commits them together. */
static void run_writes(struct disk *d, struct work_list *list)
{
    struct log_write writes[DISK_GROUP_MAX];
    struct work_list group = STAILQ_HEAD_INITIALIZER(group);
    struct work *w;
    uint64_t start_us = clock_now_us(), entries = 0, end_us;
    size_t n = 0;
    while (n < DISK_GROUP_MAX && (w = STAILQ_FIRST(list)) != nullptr && w->kind == DISK_WRITE) {
        const struct replica_write *c = ((struct disk_write *)w)->write;
        writes[n++] = (struct log_write){
            .hard_state = c->hard_state,
            .hard = c->hard,
            .truncate_from = c->truncate_from,
            .entries = c->entries,
            .entry_count = c->entry_count,
            .marks_end = true,
        };
        entries += c->entry_count;
        for (size_t i = 0; i < c->entry_count; i++)
            d->bytes_written += c->entries[i]->size;
        STAILQ_REMOVE_HEAD(list, link);
        STAILQ_INSERT_TAIL(&group, w, link);
    }
    commit_writes(d, writes, n);
    end_us = clock_now_us();
    STAILQ_FOREACH(w, &group, link)
    {
        struct disk_write *dw = (struct disk_write *)w;
        write_release(dw->write);
        dw->write = nullptr;
        dw->batch_us = end_us - start_us;
    }
    pthread_mutex_lock(&d->mutex);
    d->stats.batches++;
    d->stats.entries += entries;
    pthread_mutex_unlock(&d->mutex);
    done_post(d->done, &group);
}

static void run_cluster(struct disk *d, struct disk_cluster *c)
{
    c->write.entries = &c->entry;
    c->write.entry_count = c->entry ? 1 : 0;
    commit_writes(d, &c->write, 1);
}

static struct log_reader *reader_at(struct disk *d, raft_index next)
{
    for (int i = 0; i < DISK_READERS; i++)
        if (d->readers[i].next == next)
            return &d->readers[i];
    struct log_reader *reader = &d->readers[d->readers_seen++ % DISK_READERS];
    *reader = (struct log_reader){next, d->bytes_written};
    return reader;
}

/* Writes wait during a log read, and a megabyte of log that has left the page cache may be
 * scattered over a hundred places. A read therefore stops after DISK_READ_US, but not before its
 * reader has received twice the bytes written in the meantime, so that a lagging reader catches
 * up. */
static int run_read(struct disk *d, struct disk_read *r, struct err *err)
{
    struct log_reader *reader = reader_at(d, r->first);
    struct log_read read = log_range(r->first, r->last, r->bytes_max);
    read.until_us = clock_now_us() + DISK_READ_US;
    read.bytes_min = 2 * (d->bytes_written - reader->made_up);
    r->code = log_store_read(d->store, read, &r->entries, &r->count, err);
    if (r->code == ERR_CORRUPT) {
        r->damage = log_store_isolate(d->store);
        r->err = *err;
        return r->damage.entry <= r->applied ? 0 : r->code;
    }
    /* The entries were compacted or truncated in the meantime. The replica requests again what
     * it still needs. */
    if (r->code != 0)
        return r->code == ERR_NOT_FOUND || r->code == ERR_AGAIN ? 0 : r->code;
    uint64_t bytes = 0;
    for (size_t i = 0; i < r->count; i++)
        bytes += r->entries[i]->size;
    reader->next += r->count;
    reader->made_up += (bytes < read.bytes_min ? bytes : read.bytes_min) / 2;
    return 0;
}

static void run_other(struct disk *d, struct work *w)
{
    struct err err = {};
    int code = 0;
    switch ((enum disk_kind)w->kind) {
    case DISK_READ: code = run_read(d, (struct disk_read *)w, &err); break;
    case DISK_COMPACT: {
        fault_point(d->faults, API_FAULT_BEFORE_COMPACTION, 0);
        code = cut(d, &err);
        fault_point(d->faults, API_FAULT_AFTER_COMPACTION, 0);
        if (code == ERR_DISK_FULL)
            code = 0; /* it will be retried */
        break;
    }
    case DISK_INSTALL: commit_install(d, (struct disk_install *)w); break;
    case DISK_CLUSTER: run_cluster(d, (struct disk_cluster *)w); break;
    case DISK_SCRUB: {
        struct scrub_work *s = (struct scrub_work *)w;
        s->code = log_store_scrub(d->store, &s->step, &s->err);
        if (s->code == ERR_CORRUPT)
            s->damage = log_store_isolate(d->store);
        break;
    }
    case DISK_WRITE: break;
    }
    if (code != 0)
        d->fatal(d->argument, &err);
    done_post_one(d->done, w);
}

/* Moves the writes ahead of the reads and compactions, unless the list contains an item whose
 * position in the order matters. */
static void writes_first(struct work_list *list)
{
    struct work_list reads = STAILQ_HEAD_INITIALIZER(reads);
    struct work_list rest = STAILQ_HEAD_INITIALIZER(rest);
    struct work *w;
    STAILQ_FOREACH(w, list, link)
    {
        if (w->kind == DISK_INSTALL || w->kind == DISK_CLUSTER)
            return;
    }
    while ((w = STAILQ_FIRST(list)) != nullptr) {
        STAILQ_REMOVE_HEAD(list, link);
        if (w->kind == DISK_WRITE)
            STAILQ_INSERT_TAIL(&rest, w, link);
        else
            STAILQ_INSERT_TAIL(&reads, w, link);
    }
    STAILQ_CONCAT(list, &rest);
    STAILQ_CONCAT(list, &reads);
}

/* The quota is checked on this thread because the call blocks while the file system is frozen,
 * as writes do anyway. */
static void ask_quota(struct disk *d)
{
    uint64_t now_us = clock_now_us();
    if (now_us - d->quota_us > DISK_QUOTA_US) {
        d->quota_us = now_us;
        data_dir_ask_quota(log_store_dir(d->store));
    }
}

/* A note costs a system call, so a busy thread makes it as seldom as an idle one. */
static void note_commit(struct disk *d)
{
    uint64_t now_us = clock_now_us();
    if (now_us < d->commit_noted_us + DISK_IDLE_US)
        return;
    pthread_mutex_lock(&d->mutex);
    const struct log_commit commit = d->commit;
    pthread_mutex_unlock(&d->mutex);
    if (commit.index == d->commit_noted)
        return;
    log_store_note_commit(d->store, commit);
    d->commit_noted = commit.index;
    d->commit_noted_us = now_us;
}

static bool disk_batch(void *self, struct work_list *list)
{
    struct disk *d = self;
    struct log_store_stats stats;
    struct err err = {};
    struct work *w;
    bool idle = STAILQ_EMPTY(list);
    int code = 0;
    sync_clock_attach(&d->synced_us);
    writes_first(list);
    while ((w = STAILQ_FIRST(list)) != nullptr) {
        if (w->kind == DISK_WRITE) {
            run_writes(d, list);
        } else {
            STAILQ_REMOVE_HEAD(list, link);
            run_other(d, w);
        }
    }
    if (idle && wants_cut(d))
        code = cut(d, &err);
    else if (idle && log_store_compacting(d->store))
        code = log_store_compact_slice(d->store, &err);
    else if (idle && log_store_has_space(d->store))
        code = log_store_give_space(d->store, &err);
    ask_quota(d);
    note_commit(d);
    uint32_t segment_bytes = atomic_load(&d->segment_bytes);
    if (code == 0)
        code =
            log_store_tidy(d->store, segment_bytes > 0 ? segment_bytes : log_segment_bytes_default,
                           atomic_load(&d->scarce), &err);
    log_store_stats(d->store, &stats);
    if (code != 0 && code != ERR_DISK_FULL)
        d->fatal(d->argument, &err);
    pthread_mutex_lock(&d->mutex);
    d->stats.log = stats;
    d->stats.full = code == ERR_DISK_FULL; /* the ballast file is released for this case too */
    pthread_mutex_unlock(&d->mutex);
    if (code == ERR_DISK_FULL)
        pause_ms(DISK_RETRY_MS);
    return code == ERR_DISK_FULL || wants_cut(d) || log_store_compacting(d->store) ||
           log_store_has_space(d->store);
}

int disk_start(struct log_store *store, struct done_queue *done,
               void (*fatal)(void *, const struct err *), void *argument, struct faults *faults,
               struct disk **out, struct err *err)
{
    struct disk *d = mem_zalloc(sizeof(*d));
    struct worker_options options = {
        .name = "raftkv-disk", .batch = disk_batch, .self = d, .idle_us = DISK_IDLE_US};
    d->store = store;
    d->done = done;
    d->fatal = fatal;
    d->argument = argument;
    d->faults = faults;
    pthread_mutex_init(&d->mutex, nullptr);
    log_store_stats(store, &d->stats.log);
    int code = worker_start(&options, &d->worker, err);
    if (code != 0) {
        mem_free(d);
        return code;
    }
    *out = d;
    return 0;
}

struct worker *disk_worker(struct disk *d)
{
    return d->worker;
}

void disk_scarce(struct disk *d, bool scarce)
{
    atomic_store(&d->scarce, scarce);
}

void disk_segment_bytes(struct disk *d, uint32_t bytes)
{
    atomic_store(&d->segment_bytes, bytes);
}

void disk_commit(struct disk *d, struct log_commit commit)
{
    pthread_mutex_lock(&d->mutex);
    d->commit = commit;
    pthread_mutex_unlock(&d->mutex);
}

uint64_t disk_synced_us(const struct disk *d)
{
    return atomic_load(&d->synced_us);
}

void disk_stats(struct disk *d, struct disk_stats *out)
{
    if (!d) {
        *out = (struct disk_stats){};
        return;
    }
    pthread_mutex_lock(&d->mutex);
    *out = d->stats;
    pthread_mutex_unlock(&d->mutex);
}

void disk_stop(struct disk *d)
{
    if (!d)
        return;
    atomic_store(&d->stopping, true);
    worker_stop(d->worker);
    pthread_mutex_destroy(&d->mutex);
    mem_free(d);
}
