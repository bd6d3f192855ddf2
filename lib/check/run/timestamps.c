/* Timestamps by version; see timestamps.h. */
#include "lib/check/run/timestamps.h"

#include <pthread.h>

#include "lib/base/mem.h"

enum { KEPT = 1 << 18 };

struct stamp {
    uint64_t scope, version, timestamp_ms;
};

struct timestamps {
    pthread_mutex_t lock;
    struct stamp kept[KEPT];
};

struct timestamps *timestamps_new(void)
{
    struct timestamps *s = mem_zalloc(sizeof(*s));
    pthread_mutex_init(&s->lock, nullptr);
    return s;
}

void timestamps_free(struct timestamps *s)
{
    pthread_mutex_destroy(&s->lock);
    mem_free(s);
}

uint64_t timestamps_first(struct timestamps *s, uint64_t scope, uint64_t version,
                          uint64_t timestamp_ms)
{
    struct stamp *kept = &s->kept[(scope + version) % KEPT];
    pthread_mutex_lock(&s->lock);
    if (kept->version < version)
        *kept = (struct stamp){scope, version, timestamp_ms};
    uint64_t first =
        kept->scope == scope && kept->version == version ? kept->timestamp_ms : timestamp_ms;
    pthread_mutex_unlock(&s->lock);
    return first;
}
