#include "lib/archive/prefetch.h"

#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <sys/param.h>

#include "lib/archive/envelope.h"
#include "lib/base/mem.h"

enum { AHEAD_OBJECTS = 128, AHEAD_BYTES_A_THREAD = 2 << 20 };
enum { UNLISTED_BYTES_MAX = 25 << 20 }; /* for an object that is larger than the listing says */

struct slot {
    struct buf sealed;
    bool done, has_arrived;
};

struct prefetch {
    struct bucket_options options; /* the caller's */
    struct object **list;
    size_t count;
    uint64_t bytes_max;
    pthread_t threads[PREFETCH_THREADS_MAX];
    unsigned thread_count;
    atomic_bool closing;

    pthread_mutex_t mutex;
    pthread_cond_t has_room, has_ended;
    size_t taken, begun; /* the objects between these have slots */
    uint64_t bytes;      /* of those objects, as they were listed */
    struct slot slots[AHEAD_OBJECTS];
};

static bool is_stopped(void *prefetch)
{
    const struct prefetch *p = prefetch;
    return p->closing || (p->options.stop && p->options.stop(p->options.self));
}

static bool may_begin(const struct prefetch *p)
{
    return p->begun == p->taken || (p->begun - p->taken < AHEAD_OBJECTS &&
                                    p->bytes + p->list[p->begun]->bytes <= p->bytes_max);
}

static bool fetch(struct prefetch *p, struct bucket **bucket, const struct object *o,
                  struct buf *sealed)
{
    struct bucket_options options = p->options;
    char name[BUCKET_NAME_BYTES];
    struct err ignored;
    options.stop = is_stopped;
    options.self = p;
    buf_init(sealed, MIN(MAX(o->bytes, UNLISTED_BYTES_MAX), ENVELOPE_BYTES_MAX));
    return (*bucket || bucket_open(&options, bucket, &ignored) == 0) &&
           bucket_get(*bucket, object_name(o, name), sealed, &ignored) == 0;
}

static void *fetch_objects(void *prefetch)
{
    struct prefetch *p = prefetch;
    struct bucket *bucket = nullptr;
    pthread_mutex_lock(&p->mutex);
    while (!p->closing && p->begun < p->count) {
        if (!may_begin(p)) {
            pthread_cond_wait(&p->has_room, &p->mutex);
            continue;
        }
        struct slot *s = &p->slots[p->begun % AHEAD_OBJECTS];
        const struct object *o = p->list[p->begun++];
        p->bytes += o->bytes;
        pthread_cond_signal(&p->has_room);
        pthread_mutex_unlock(&p->mutex);
        s->has_arrived = fetch(p, &bucket, o, &s->sealed);
        pthread_mutex_lock(&p->mutex);
        s->done = true;
        pthread_cond_signal(&p->has_ended);
    }
    pthread_mutex_unlock(&p->mutex);
    bucket_close(bucket);
    return nullptr;
}

struct prefetch *prefetch_new(const struct bucket_options *options, unsigned threads,
                              struct object **list, size_t count)
{
    sigset_t all, before;
    if (count < 2 || threads == 0) {
        mem_free(list);
        return nullptr;
    }
    struct prefetch *p = mem_zalloc(sizeof(*p));
    p->options = *options;
    p->list = list;
    p->count = count;
    p->bytes_max = (uint64_t)threads * AHEAD_BYTES_A_THREAD;
    pthread_mutex_init(&p->mutex, nullptr);
    pthread_cond_init(&p->has_room, nullptr);
    pthread_cond_init(&p->has_ended, nullptr);
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    while (p->thread_count < MIN(MIN(threads, PREFETCH_THREADS_MAX), count) &&
           pthread_create(&p->threads[p->thread_count], nullptr, fetch_objects, p) == 0)
        p->thread_count++;
    pthread_sigmask(SIG_SETMASK, &before, nullptr);
    return p;
}

bool prefetch_take(struct prefetch *p, const struct object *o, struct buf *sealed)
{
    if (!p || p->thread_count == 0 || p->taken == p->count || p->list[p->taken] != o)
        return false;
    pthread_mutex_lock(&p->mutex);
    struct slot *s = &p->slots[p->taken % AHEAD_OBJECTS];
    while (!s->done)
        pthread_cond_wait(&p->has_ended, &p->mutex);
    const bool has_arrived = s->has_arrived;
    *sealed = s->sealed;
    *s = (struct slot){};
    p->taken++;
    p->bytes -= o->bytes;
    pthread_cond_signal(&p->has_room);
    pthread_mutex_unlock(&p->mutex);
    return has_arrived;
}

void prefetch_free(struct prefetch *p)
{
    if (!p)
        return;
    pthread_mutex_lock(&p->mutex);
    p->closing = true;
    pthread_cond_broadcast(&p->has_room);
    pthread_mutex_unlock(&p->mutex);
    for (unsigned i = 0; i < p->thread_count; i++)
        pthread_join(p->threads[i], nullptr);
    for (size_t i = 0; i < AHEAD_OBJECTS; i++)
        buf_release(&p->slots[i].sealed);
    pthread_cond_destroy(&p->has_room);
    pthread_cond_destroy(&p->has_ended);
    pthread_mutex_destroy(&p->mutex);
    mem_free(p->list);
    mem_free(p);
}
