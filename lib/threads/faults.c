#include "lib/threads/faults.h"

#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/base/prng.h"
#include "lib/kv/mirror/mirror.h"
#include "lib/kv/shard/shard.h"
#include "lib/net/resolver.h"
#include "lib/store/fault/fault_vfs.h"

struct active {
    struct api_fault fault;
    uint64_t passed; /* crash: how often its point has been reached */
};

struct faults {
    fault_peer_at *peer_at;
    void *argument;
    struct prng prng; /* used only by the event loop */
    pthread_mutex_t mutex;
    struct active list[FAULTS_MAX]; /* in the order of their ids */
    size_t count;
    uint64_t last_id;
    atomic_uint kinds; /* one bit for each active kind; read without the mutex */
};

/* ---- disks ---- */

static void add_rule(const struct api_fault *f, enum fault_action action, unsigned operations,
                     uint64_t count)
{
    struct fault_rule rule = {.owner = f->id,
                              .operations = operations,
                              .action = action,
                              .delay_ms = (uint64_t)f->value[API_FAULT_DELAY_MS],
                              .count = count};
    const char *file = "*";
    if (api_fault_has(f, API_FAULT_FILE)) {
        /* "kv.db" means the file of any generation. */
        file = f->value[API_FAULT_FILE] == API_FAULT_RAFT_DB ? "raft.db" : "kv.";
    }
    snprintf(rule.file, sizeof(rule.file), "%s", file);
    bool added = fault_rules_add(&rule);
    ASSERT(added); /* the rule table is large enough for all faults */
}

static void act_on_disk(const struct api_fault *f)
{
    static const unsigned sync = 1U << FAULT_SYNC, write = 1U << FAULT_WRITE,
                          truncate = 1U << FAULT_TRUNCATE, write_back = 1U << FAULT_WRITE_BACK;
    static const uint64_t always = UINT64_MAX;
    switch (f->kind) {
    case API_FAULT_FSYNC_DELAY: add_rule(f, FAULT_DELAY, sync, always); break;
    case API_FAULT_FSYNC_ERROR: add_rule(f, FAULT_ERROR, sync, always); break;
    case API_FAULT_DISK_ERROR: add_rule(f, FAULT_ERROR, sync | write_back, 1); break;
    case API_FAULT_DISK_FULL: add_rule(f, FAULT_FULL, write, always); break;
    case API_FAULT_DISK_STALL: add_rule(f, FAULT_STALL, sync | write | truncate, always); break;
    default: break;
    }
}

/* ---- clocks ---- */

/* Several clock faults add up, and the total rate is clamped to what the clock supports. */
static void act_on_clocks(const struct faults *f)
{
    int64_t offset_ms = 0, ppm = 0;
    for (size_t i = 0; i < f->count; i++) {
        const struct api_fault *fault = &f->list[i].fault;
        if (fault->kind == API_FAULT_CLOCK_OFFSET)
            offset_ms += fault->value[API_FAULT_OFFSET_MS];
        else if (fault->kind == API_FAULT_CLOCK_RATE)
            ppm += fault->value[API_FAULT_PPM];
    }
    if (ppm > CLOCK_RATE_PPM_MAX)
        ppm = CLOCK_RATE_PPM_MAX;
    if (ppm < -CLOCK_RATE_PPM_MAX)
        ppm = -CLOCK_RATE_PPM_MAX;
    clock_skew_set(offset_ms, ppm);
}

/* ---- the table ---- */

static bool is_network(const struct api_fault *f)
{
    return f->kind == API_FAULT_DROP || f->kind == API_FAULT_DELAY;
}

/* Recomputes from the table all effects except the rules of the VFS. The mutex must be held. */
static void table_changed(struct faults *f)
{
    unsigned kinds = 0;
    for (size_t i = 0; i < f->count; i++)
        kinds |= 1U << f->list[i].fault.kind;
    atomic_store(&f->kinds, kinds);
    act_on_clocks(f);
    resolver_silence(faults_have(f, API_FAULT_NAMES));
}

bool faults_have(struct faults *f, enum api_fault_kind kind)
{
    return atomic_load_explicit(&f->kinds, memory_order_relaxed) & 1U << kind;
}

/* Logs the event `what`: "fault added", "fault cleared" or "fault hit". */
static void tell(const char *what, const struct api_fault *f)
{
    struct buf text;
    buf_init(&text, 512);
    api_fault_text(f, &text);
    log_warn(what, "id=%llu kind=%s", (unsigned long long)f->id, (const char *)text.data);
    buf_release(&text);
}

struct faults *faults_new(fault_peer_at *peer_at, void *argument)
{
    struct faults *f = mem_zalloc(sizeof(*f));
    f->peer_at = peer_at;
    f->argument = argument;
    prng_seed(&f->prng, random_id());
    pthread_mutex_init(&f->mutex, nullptr);
    fault_vfs_enable();
    clock_skew_enable();
    resolver_faults_enable();
    return f;
}

void faults_free(struct faults *f)
{
    if (!f)
        return;
    pthread_mutex_destroy(&f->mutex);
    mem_free(f);
}

int faults_add(struct faults *f, struct api_fault *fault, struct err *err)
{
    int code = 0;
    pthread_mutex_lock(&f->mutex);
    if (f->count == FAULTS_MAX) {
        code = err_set(err, ERR_OVERLOADED,
                       "%d faults are already active, which is the limit; remove one first",
                       FAULTS_MAX);
    } else {
        fault->id = ++f->last_id;
        f->list[f->count++] = (struct active){.fault = *fault};
        table_changed(f);
        act_on_disk(fault);
    }
    pthread_mutex_unlock(&f->mutex);
    if (code == 0)
        tell("fault added", fault);
    return code;
}

/* The mutex must be held. */
static void remove_at(struct faults *f, size_t at)
{
    struct api_fault gone = f->list[at].fault;
    f->count--;
    memmove(&f->list[at], &f->list[at + 1], (f->count - at) * sizeof(f->list[0]));
    table_changed(f);
    fault_rules_remove(gone.id);
    tell("fault cleared", &gone);
}

int faults_remove(struct faults *f, uint64_t id)
{
    int code = ERR_NOT_FOUND;
    pthread_mutex_lock(&f->mutex);
    for (size_t i = 0; i < f->count && code != 0; i++) {
        if (f->list[i].fault.id == id) {
            remove_at(f, i);
            code = 0;
        }
    }
    pthread_mutex_unlock(&f->mutex);
    return code;
}

void faults_clear(struct faults *f)
{
    pthread_mutex_lock(&f->mutex);
    while (f->count > 0)
        remove_at(f, f->count - 1);
    pthread_mutex_unlock(&f->mutex);
}

size_t faults_list(struct faults *f, struct api_fault out[FAULTS_MAX])
{
    pthread_mutex_lock(&f->mutex);
    size_t count = f->count;
    for (size_t i = 0; i < count; i++)
        out[i] = f->list[i].fault;
    pthread_mutex_unlock(&f->mutex);
    return count;
}

size_t faults_count(struct faults *f)
{
    size_t count = 0;
    if (f) {
        pthread_mutex_lock(&f->mutex);
        count = f->count;
        pthread_mutex_unlock(&f->mutex);
    }
    return count;
}

/* ---- the network ---- */

struct http_fate faults_fate(void *faults, const char *url)
{
    struct faults *f = faults;
    struct http_fate fate = {.lost = faults_have(f, API_FAULT_ISOLATE) ||
                                     faults_have(f, API_FAULT_PAUSE)};
    if (!faults_have(f, API_FAULT_DROP) && !faults_have(f, API_FAULT_DELAY))
        return fate;
    const char *peer = f->peer_at(f->argument, url);
    pthread_mutex_lock(&f->mutex);
    for (size_t i = 0; i < f->count; i++) {
        const struct api_fault *fault = &f->list[i].fault;
        if (!is_network(fault) ||
            (strcmp(fault->peer, "*") != 0 && (!peer || strcmp(fault->peer, peer) != 0)))
            continue;
        if (fault->kind == API_FAULT_DELAY)
            fate.delay_ms += (uint64_t)fault->value[API_FAULT_DELAY_MS];
        else if (prng_chance(&f->prng, (uint32_t)fault->value[API_FAULT_PER_MILLE], 1000))
            fate.lost = true;
    }
    pthread_mutex_unlock(&f->mutex);
    return fate;
}

/* ---- crashes ---- */

/* Ends the process like kill -9, except that it logs the crash first. Other threads may run
 * until that line is written, but the calling thread's work has no further effect. */
[[noreturn]] static void crash(const struct api_fault *f)
{
    tell("fault hit", f);
    log_stop();
    raise(SIGKILL);
    abort();
}

/* The words for the steps of shards follow those for the steps of mirrors. */
static unsigned step_bit(const struct command *c)
{
    struct mirror_step of_mirror;
    struct shard_step of_shard;
    if (c->op == COMMAND_MIRROR && mirror_step_decode(c->mirror, &of_mirror))
        return 1U << (of_mirror.kind - 1);
    if (c->op == COMMAND_SHARD && shard_step_decode(c->shard, &of_shard))
        return 1U << (MIRROR_STEPS - 1) << (of_shard.kind - 1);
    return 0;
}

unsigned fault_steps(struct faults *f, struct entry *const *entries, size_t count)
{
    struct command command;
    unsigned steps = 0;
    if (!f || !faults_have(f, API_FAULT_CRASH))
        return 0;
    for (size_t i = 0; i < count; i++)
        if (entries[i]->kind == RAFT_NORMAL &&
            command_decode(slice_of(entries[i]->data, entries[i]->size), &command, nullptr) == 0)
            steps |= step_bit(&command);
    return steps;
}

static bool waits_at(const struct api_fault *f, enum api_fault_point point, unsigned steps)
{
    return f->kind == API_FAULT_CRASH && f->value[API_FAULT_POINT] == (int64_t)point &&
           (!api_fault_has(f, API_FAULT_STEP) || steps >> f->value[API_FAULT_STEP] & 1);
}

void faults_pass(struct faults *f, enum api_fault_point point, unsigned steps)
{
    struct api_fault hit = {};
    if (!faults_have(f, API_FAULT_CRASH))
        return;
    pthread_mutex_lock(&f->mutex);
    for (size_t i = 0; i < f->count && hit.id == 0; i++) {
        struct active *a = &f->list[i];
        if (waits_at(&a->fault, point, steps) &&
            ++a->passed == (uint64_t)a->fault.value[API_FAULT_AFTER])
            hit = a->fault;
    }
    pthread_mutex_unlock(&f->mutex);
    if (hit.id != 0)
        crash(&hit);
}
