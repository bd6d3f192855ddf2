/* The clients that write throughout a run of the layout `signals`. No fault affects their own links. */
#include <stdlib.h>

#include "lib/check/nodes/fault/signals_internal.h"

enum {
    VALUE_BYTES = 1600,
    PAUSE_PER_MEMBER_US = 150000,
    LARGE_BYTES = 60000,
    LARGE_PAUSE_US = 100000,
    SAMPLES_MAX = 256,
    STATUS_OK = 200,
};

static struct {
    unsigned running;
    bool stop;
    uint64_t succeeded_from; /* the latest start of a write that has succeeded */
    const struct node *unsampled;
    uint64_t samples_us[SAMPLES_MAX];
    size_t sample_count;
} writers;

static void run_writer(void *node)
{
    const struct node *n = node;
    const char *path = text("/kv/%s?timeout=1s", n->host->name);
    const uint64_t pause_us = (uint64_t)PAUSE_PER_MEMBER_US * world.node_count;
    struct prng p = random_stream("writer", n->host->number);
    struct stream s = {};
    char value[VALUE_BYTES];
    for (size_t i = 0; i < sizeof(value); i++)
        value[i] = (char)between(&p, 'a', 'z');
    for (; !writers.stop; os_sleep(between(&p, pause_us / 2, pause_us * 3 / 2))) {
        const uint64_t began = os_now();
        const bool succeeds =
            narrow_request(&s, n, "PUT", path, slice_of(value, sizeof(value))) == STATUS_OK;
        if (succeeds && began > writers.succeeded_from)
            writers.succeeded_from = began;
        if (n != writers.unsampled && writers.sample_count < SAMPLES_MAX)
            writers.samples_us[writers.sample_count++] = succeeds ? os_now() - began : OS_NEVER;
        os_notify(&writers);
    }
    stream_close(&s);
    writers.running--;
    os_notify(&writers);
}

void signals_writers_begin(void)
{
    writers.running = world.node_count;
    EACH_NODE(n)
        os_thread(run_writer, n);
}

static void run_large_writer(void *node)
{
    for (; !writers.stop; os_sleep(LARGE_PAUSE_US))
        narrow_write_in_turn(node, 1, LARGE_BYTES);
    writers.running--;
    os_notify(&writers);
}

void signals_writers_add_large(struct node *n)
{
    writers.running++;
    os_thread(run_large_writer, n);
}

void signals_writers_end(void)
{
    for (writers.stop = true; writers.running > 0;)
        os_await(&writers, OS_NEVER);
}

bool signals_await_write(uint64_t until)
{
    for (const uint64_t began = os_now(); writers.succeeded_from < began;)
        if (!os_await(&writers, until))
            return false;
    return true;
}

static int compare_times(const void *a, const void *b)
{
    const uint64_t *first = a, *second = b;
    return (*first > *second) - (*first < *second);
}

uint64_t signals_write_us(unsigned seconds, const struct node *except)
{
    writers.unsampled = except;
    writers.sample_count = 0;
    os_sleep(seconds * OS_S);
    qsort(writers.samples_us, writers.sample_count, sizeof(uint64_t), compare_times);
    return writers.sample_count > 0 ? writers.samples_us[writers.sample_count / 2] : OS_NEVER;
}
