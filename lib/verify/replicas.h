/*
 * Checks over HTTP that running nodes have the same state, while they go on serving.
 *
 * Digests are compared first. Nodes are at different indexes at any moment, so an index slightly
 * ahead of all of them is chosen. Each node is polled for the digest of its state at that index
 * (GET /node?digest_at=N) until it has applied that far. If a node has already passed the index,
 * another one is chosen.
 *
 * A digest is updated as rows are written. Equal digests thus show that the same writes were
 * applied, but not that the stored rows are still intact. A digest also covers the
 * leases, the lock queues and the history, which are not compared in any other way. If digests differ, or on request, the
 * rows of two nodes are compared in key order. Each row carries the version that wrote it, so
 * responses at different indexes can be compared: a row of version v that a node has at index a
 * is in every state from v to a. If that does not decide a key, it is read again at a later
 * index (min_index).
 *
 * The check runs on one thread and writes nothing.
 */
#ifndef RAFTKV_VERIFY_REPLICAS_H
#define RAFTKV_VERIFY_REPLICAS_H

#include <stdint.h>

#include "lib/base/err.h"
#include "lib/base/hash.h"
#include "lib/store/inspect.h"

/* The digest that most nodes have, and the index at which it was taken. */
struct replicas_agreement {
    uint64_t index; /* 0 if the nodes could not be compared */
    struct digest digest;
};

struct replicas_options {
    const char *endpoints;                /* URL,URL,… */
    uint32_t timeout_ms;                  /* for the whole check; must be positive */
    bool rows;                            /* compare the rows even if the digests are equal */
    struct replicas_agreement *agreement; /* receives the result; may be NULL */
    bool (*stop)(void *argument);         /* as in lib/client/client.h; may be NULL */
    void *argument;
};

/* Sends its findings to the sink. Returns ERR_USAGE if the endpoints are invalid, if there are
 * fewer than two, or if two lead to the same node. */
int verify_replicas(const struct replicas_options *options, const struct finding_sink *sink,
                    struct err *err);

#endif
