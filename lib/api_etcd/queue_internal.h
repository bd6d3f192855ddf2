/*
 * The queue of a lock or an election, in the form that clientv3's concurrency package gives it. Each
 * contender has the key NAME/LEASE, with the id of its lease in hexadecimal. The key with the lowest
 * create revision holds the lock, or leads.
 */
#ifndef RAFTKV_API_ETCD_QUEUE_INTERNAL_H
#define RAFTKV_API_ETCD_QUEUE_INTERNAL_H

#include "lib/api/watch.h"
#include "lib/api_etcd/task_internal.h"

/* The TTL of the lease that is granted for a request without one. Nobody renews it. */
extern const uint32_t etcd_queue_ttl_ms;

struct etcd_queue {
    struct slice name;
    struct span keys; /* `key` is their prefix */
    uint8_t *memory;
};

/* These two end the exchange and return false if the name or key is not valid. */
bool etcd_queue_name_fits(struct etcd_exchange *x, struct slice name);
bool etcd_queue_key_fits(struct etcd_exchange *x, struct slice key);

void etcd_queue_init(struct etcd_queue *q, struct slice name); /* copies the name */
void etcd_queue_release(struct etcd_queue *q);

/* Takes the next result, which must be that of a range, and returns whether it has a row. */
bool etcd_queue_next_row(struct slice *results, struct row *row);

/* Prepares a watch of the changes from version `from` on, which outlasts the leader. The caller selects
 * the keys. An event is encoded as a LeaderResponse without a header. */
void etcd_queue_watch_init(struct api_request *q, struct api_watch *watch,
                           const struct api_watch_sink *sink, kv_version from);

#endif
