#include "lib/store/state/long_checkpoint.h"

#include <errno.h>
#include <pthread.h>
#include <semaphore.h>

#include "lib/base/check.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/store/sqlite/write_pace.h"
#include "lib/store/state/kv_file_internal.h"

struct long_checkpoint {
    sqlite3 *db;
    pthread_t thread;
    sem_t resumed, paused; /* pass the turn, and with it the fields below, between the threads */
    const atomic_bool *cancelled;
    const atomic_bool *throttled; /* these two belong to the current step */
    uint64_t pages;
    bool abandoned, ended;
    int code, moved;
    struct err err;
};

static void await_turn(sem_t *turn)
{
    while (sem_wait(turn) != 0)
        ASSERT(errno == EINTR);
}

static void await_step(struct long_checkpoint *c)
{
    await_turn(&c->resumed);
    write_pace_begin(c->throttled);
}

static bool may_write(void *checkpoint)
{
    struct long_checkpoint *c = checkpoint;
    while (c->pages == 0) {
        sem_post(&c->paused);
        await_step(c);
    }
    c->pages--;
    return !c->abandoned && !atomic_load(c->cancelled);
}

static void *run(void *checkpoint)
{
    struct long_checkpoint *c = checkpoint;
    int frames;
    await_step(c);
    page_sum_guard_writes(may_write, c);
    c->code = sq_checkpoint(c->db, SQLITE_CHECKPOINT_PASSIVE, &frames, &c->moved, &c->err);
    c->ended = true;
    sem_post(&c->paused);
    return nullptr;
}

static void destroy(struct long_checkpoint *c)
{
    sq_close(c->db);
    sem_destroy(&c->resumed);
    sem_destroy(&c->paused);
    mem_free(c);
}

struct long_checkpoint *long_checkpoint_new(const char *path, const atomic_bool *cancelled)
{
    struct long_checkpoint *c = mem_zalloc(sizeof(*c));
    c->cancelled = cancelled;
    sem_init(&c->resumed, 0, 0);
    sem_init(&c->paused, 0, 0);
    struct err err = {};
    int code = sq_open(path, SQ_WRITE | SQ_SHARED | SQ_SUMS, &c->db, &err);
    if (code == 0)
        code = kv_file_check(c->db, &err); /* this first read opens the WAL */
    if (code == 0)
        code = sq_exec(c->db, "PRAGMA synchronous=NORMAL", &err);
    if (code == 0) {
        int errnum = pthread_create(&c->thread, nullptr, run, c);
        if (errnum == 0)
            return c;
        err_errno(&err, ERR_INTERNAL, errnum, "a thread could not be started");
    }
    log_warn("checkpoint not divided", "what=\"%s; flushes wait until the checkpoint has ended\"",
             err.text);
    destroy(c);
    return nullptr;
}

int long_checkpoint_step(struct long_checkpoint **checkpoint, uint64_t pages,
                         const atomic_bool *throttled, int *moved, struct err *err)
{
    struct long_checkpoint *c = *checkpoint;
    c->pages = pages;
    c->throttled = throttled;
    sem_post(&c->resumed);
    await_turn(&c->paused);
    if (!c->ended)
        return 0;
    pthread_join(c->thread, nullptr);
    int code = c->code;
    if (code == 0)
        *moved = c->moved;
    else if (err)
        *err = c->err;
    destroy(c);
    *checkpoint = nullptr;
    return code;
}

void long_checkpoint_abandon(struct long_checkpoint *checkpoint)
{
    int moved;
    if (!checkpoint)
        return;
    checkpoint->abandoned = true;
    long_checkpoint_step(&checkpoint, UINT64_MAX, nullptr, &moved, nullptr);
}
