/* Large writes, with a thread for each one in flight; see noise.h. */
#include "lib/check/run/fault/noise.h"

#include <time.h>

#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/base/prng.h"

enum { WRITES_MAX = 64, TIMEOUT_MS = 30000, PAUSE_MS = 100 };

struct noise {
    struct noise_options options;
    struct client_options client;
    struct buf url;
    pthread_t threads[WRITES_MAX];
    unsigned started;
    atomic_bool stop;
    _Atomic uint64_t answered;
};

static bool stopped(void *noise)
{
    struct noise *n = noise;
    return n->stop;
}

/* Each value is new and random, so that compression cannot shrink it. */
static bool write_once(const struct noise *n, struct client *client, uint64_t *words)
{
    struct client_reply reply;
    struct prng p;
    prng_seed(&p, random_id());
    for (size_t i = 0; i <= n->options.value_bytes / sizeof(words[0]); i++)
        words[i] = prng_next(&p);
    client_reply_init(&reply);
    int code = client_put(client, slice_str("check-noise"), slice_of(words, n->options.value_bytes),
                          CONDITION_VERSION, 1, &reply, nullptr);
    client_reply_release(&reply);
    return code == ERR_PRECONDITION_FAILED;
}

static void *run_writer(void *noise)
{
    const struct timespec pause = {.tv_nsec = PAUSE_MS * 1000000L};
    struct noise *n = noise;
    struct client *client;
    uint64_t *words = mem_alloc(n->options.value_bytes + sizeof(words[0]));
    ASSERT(client_new(&n->client, &client, nullptr) == 0);
    do {
        if (write_once(n, client, words))
            n->answered++;
        else
            nanosleep(&pause, nullptr);
    } while (n->options.repeats && !n->stop);
    client_free(client);
    mem_free(words);
    return nullptr;
}

struct noise *noise_start(struct fleet *c, unsigned place, const struct noise_options *options)
{
    struct noise *n = mem_zalloc(sizeof(*n));
    ASSERT(options->writes <= WRITES_MAX);
    n->options = *options;
    buf_init(&n->url, LIMIT_URL_BYTES + 1);
    fleet_member_url(&c->members[place], true, &n->url);
    n->client = (struct client_options){.endpoints = (const char *)n->url.data,
                                        .timeout_ms = TIMEOUT_MS,
                                        .cluster = c->clusters[0],
                                        .protocol = c->protocol,
                                        .etcd_cluster = c->etcd_cluster,
                                        .stop = stopped,
                                        .argument = n};
    while (n->started < options->writes &&
           pthread_create(&n->threads[n->started], nullptr, run_writer, n) == 0)
        n->started++;
    if (n->started < options->writes)
        fleet_fail(c, "cannot start the threads that send large writes");
    return n;
}

uint64_t noise_stop(struct noise *n)
{
    n->stop = true;
    for (unsigned i = 0; i < n->started; i++)
        pthread_join(n->threads[i], nullptr);
    uint64_t answered = n->answered;
    buf_release(&n->url);
    mem_free(n);
    return answered;
}
