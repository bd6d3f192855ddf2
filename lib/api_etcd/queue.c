#include "lib/api_etcd/queue_internal.h"

#include <stdio.h>
#include <string.h>

#include "lib/api_etcd/handlers_internal.h"
#include "lib/base/mem.h"

enum { NAME_BYTES = LIMIT_KEY_BYTES - HEX64_BYTES }; /* leaves space for "/" and 16 digits */

const uint32_t etcd_queue_ttl_ms = 60000;

static bool fits(struct etcd_exchange *x, struct slice text, const char *what, size_t bytes_max)
{
    char message[96];
    if (text.len <= bytes_max)
        return true;
    snprintf(message, sizeof(message), "%s may have at most %zu bytes", what, bytes_max);
    etcd_fail(x, GRPC_INVALID_ARGUMENT, message);
    return false;
}

bool etcd_queue_name_fits(struct etcd_exchange *x, struct slice name)
{
    return fits(x, name, "the name of a lock or an election", NAME_BYTES);
}

bool etcd_queue_key_fits(struct etcd_exchange *x, struct slice key)
{
    if (key.len > 0)
        return fits(x, key, "a key", LIMIT_KEY_BYTES);
    etcd_refuse(x, ETCD_EMPTY_KEY);
    return false;
}

void etcd_queue_init(struct etcd_queue *q, struct slice name)
{
    size_t len = name.len + 1;
    uint8_t *prefix = q->memory = mem_alloc(2 * len);
    if (name.len > 0)
        memcpy(prefix, name.data, name.len);
    prefix[name.len] = '/';
    q->name = slice_of(prefix, name.len);
    q->keys.key = slice_of(prefix, len);
    q->keys.end = prefix_end(q->keys.key, prefix + len);
}

void etcd_queue_release(struct etcd_queue *q)
{
    mem_free(q->memory);
}

bool etcd_queue_next_row(struct slice *results, struct row *row)
{
    struct txn_result result;
    return txn_result_next(results, &result) && row_next(&result.rows, row);
}

static int encode_event(const struct event *event, unsigned, struct buf *out)
{
    return etcd_key_value(ETCD_LEADER_KV, &event->row, out);
}

void etcd_queue_watch_init(struct api_request *q, struct api_watch *watch,
                           const struct api_watch_sink *sink, kv_version from)
{
    *watch = (struct api_watch){.begin = API_WATCH_VERSION,
                                .from = from,
                                .wait_ms = API_WATCH_FOREVER,
                                .etcd = true,
                                .patient = true,
                                .encoder = encode_event,
                                .sink = sink};
    q->watch = watch;
}
