/*
 * The thread that renews the leases on the target while import-etcd runs; see import.h. It has its own
 * connection, so the renewals and the other steps never wait for each other.
 *
 * A lease is due after a third of its TTL. Of those that are due, each round renews the ones that would
 * expire first, so a short lease does not queue behind many long ones.
 */
#include <pthread.h>
#include <stdatomic.h>
#include <unistd.h>

#include "cmd/raftkv-ctl/import/import.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"

enum { IDLE_US = 20 * 1000 };

struct timed {
    uint64_t at_us;
    const struct import_lease *lease;
};

struct heap { /* the earliest item is first */
    struct timed *items;
    size_t count;
};

struct import_renewer {
    struct import_side *side;
    pthread_t thread;
    pthread_mutex_t mutex;               /* guards `waiting` */
    struct heap waiting;                 /* by the time at which they are due */
    struct heap due;                     /* by the time at which they expire */
    struct timed round[IMPORT_RENEWALS]; /* with the time at which each was sent */
    atomic_bool stopping, failed;
    struct err err; /* other threads may read it once `failed` is set */
};

static void heap_push(struct heap *h, struct timed item)
{
    size_t at = h->count++;
    for (; at > 0 && h->items[(at - 1) / 2].at_us > item.at_us; at = (at - 1) / 2)
        h->items[at] = h->items[(at - 1) / 2];
    h->items[at] = item;
}

static struct timed heap_pop(struct heap *h)
{
    const struct timed first = h->items[0], last = h->items[--h->count];
    size_t at = 0;
    for (size_t child = 1; child < h->count; at = child, child = 2 * at + 1) {
        child += child + 1 < h->count && h->items[child + 1].at_us < h->items[child].at_us;
        if (last.at_us <= h->items[child].at_us)
            break;
        h->items[at] = h->items[child];
    }
    h->items[at] = last;
    return first;
}

static uint64_t third_us(const struct import_lease *lease)
{
    return (uint64_t)lease->ttl_s * 1000000 / 3;
}

void import_renewer_add(struct import_renewer *k, const struct import_lease *lease,
                        uint64_t sent_us)
{
    pthread_mutex_lock(&k->mutex);
    heap_push(&k->waiting, (struct timed){sent_us + third_us(lease), lease});
    pthread_mutex_unlock(&k->mutex);
}

static size_t choose_round(struct import_renewer *k)
{
    const uint64_t now_us = clock_now_us();
    size_t count = 0;
    pthread_mutex_lock(&k->mutex);
    while (k->waiting.count > 0 && k->waiting.items[0].at_us <= now_us) {
        struct timed item = heap_pop(&k->waiting);
        item.at_us += 2 * third_us(item.lease);
        heap_push(&k->due, item);
    }
    pthread_mutex_unlock(&k->mutex);
    while (count < IMPORT_RENEWALS && k->due.count > 0)
        k->round[count++] = heap_pop(&k->due);
    return count;
}

static void ask_renewal(void *renewer, size_t i, struct buf *message)
{
    struct import_renewer *k = renewer;
    k->round[i].at_us = clock_now_us();
    import_lease_ask_renewal(k->round[i].lease, message);
}

static int told_renewal(void *renewer, size_t i, const struct etcd_rpc_reply *reply,
                        struct err *err)
{
    struct import_renewer *k = renewer;
    import_renewer_add(k, k->round[i].lease, k->round[i].at_us);
    return import_lease_renewed(k->round[i].lease, reply, err);
}

static void *keep(void *renewer)
{
    struct import_renewer *k = renewer;
    struct import_series series = {ETCD_RPC_RENEW, 0, ask_renewal, told_renewal, k, nullptr};
    while (!k->stopping && !k->failed) {
        series.count = choose_round(k);
        if (series.count == 0)
            usleep(IDLE_US);
        else
            k->failed = import_series(k->side, &series, &k->err) != 0;
    }
    return nullptr;
}

static void keeper_free(struct import_renewer *k)
{
    pthread_mutex_destroy(&k->mutex);
    mem_free(k->waiting.items);
    mem_free(k->due.items);
    mem_free(k);
}

int import_renewer_start(struct import *im)
{
    struct import_renewer *k = mem_zalloc(sizeof(*k));
    k->side = &im->renewing;
    k->waiting.items = mem_calloc(im->lease_count + 1, sizeof(struct timed));
    k->due.items = mem_calloc(im->lease_count + 1, sizeof(struct timed));
    pthread_mutex_init(&k->mutex, nullptr);
    int errnum = pthread_create(&k->thread, nullptr, keep, k);
    if (errnum != 0) {
        keeper_free(k);
        return err_errno(&im->err, ERR_IO, errnum, "cannot start the thread that renews leases");
    }
    im->renewer = k;
    return 0;
}

int import_renewer_check(const struct import_renewer *k, struct err *err)
{
    return k && k->failed ? err_copy(err, k->err.code, &k->err) : 0;
}

int import_renewer_stop(struct import *im, int code)
{
    struct import_renewer *k = im->renewer;
    if (!k)
        return code;
    k->stopping = true;
    pthread_join(k->thread, nullptr);
    code = k->failed ? import_renewer_check(k, &im->err) : code;
    keeper_free(k);
    im->renewer = nullptr;
    return code;
}
