/*
 * A temporary cluster for the tests of other programs. It has no load of its own, and nothing is
 * checked. A process of its own, the keeper, owns the fleet and injects the faults:
 *
 *     caller ---- SIGTERM, also when it dies ----> keeper ---- nodes
 *            <--- endpoints, then exit status ----
 *
 * The keeper has its own session, so Ctrl-C and Ctrl-Z do not affect the cluster. It removes the
 * nodes and their files even if the caller is killed, and the caller does so if the keeper is.
 */
#ifndef RAFTKV_RUN_TEMPORARY_H
#define RAFTKV_RUN_TEMPORARY_H

#include "lib/check/run/fault/fault.h"

enum { TEMPORARY_NODES_MAX = 7, TEMPORARY_URLS_BYTES = 256 };

struct temporary_options {
    const char *program; /* path of raftkv-node */
    uint32_t nodes;
    bool etcd; /* each node also serves etcd's API */
    const struct fault_set *sets;
    unsigned set_count;
    uint64_t seed;
    /* Gets each line of the timeline, and each failure. Both processes call it. */
    void (*say)(const char *line);
};

/* Comma-separated URLs. If the nodes do not serve etcd's API, its list has a port that refuses
 * connections. */
struct temporary_endpoints {
    char http[TEMPORARY_URLS_BYTES], etcd[TEMPORARY_URLS_BYTES];
};

struct temporary {
    const struct temporary_options *options;
    char dir[FLEET_TEXT_BYTES];
    pid_t keeper;
    int ready; /* becomes readable when temporary_endpoints would not block */
};

/* Returns why the fault does not suit a temporary cluster, or NULL if it does. */
const char *temporary_refuses(const struct fault *fault);
/* Starts the keeper. The caller must have no threads. After a success, it must call
 * temporary_stop. */
int temporary_start(struct temporary *t, const struct temporary_options *options, struct err *err);
/* Waits until all nodes serve, which is when the faults begin. Returns false if they never will. */
bool temporary_endpoints(const struct temporary *t, struct temporary_endpoints *out);
/* Removes the cluster. Returns false if it has failed at any time, which `say` has been told. */
bool temporary_stop(struct temporary *t);

#endif
