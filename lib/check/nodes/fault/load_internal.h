/* The layout that demands throughput. */
#ifndef RAFTKV_NODES_LOAD_INTERNAL_H
#define RAFTKV_NODES_LOAD_INTERNAL_H

#include "lib/check/nodes/fault/signals_internal.h"

/* ---- load.c ---- */
void load_register(void);
void load_plan(struct prng *p, struct plan *plan);
void load_run(void); /* runs one seed of this layout, in place of run_seed */
/* These let the time pass that the calling node needs for a request, and for a flush. In other
 * layouts they take no time. */
void load_compute(void);
void load_flush(uint64_t bytes);

/* ---- load_clients.c: the noisy and the quiet client, each of which has an address of its own ---- */

enum noise_kind { NOISE_PUTS, NOISE_BATCHES, NOISE_PREFIX_DELETES, NOISE_CACHE };

struct noise {
    enum noise_kind kind;
    const struct node *node;
    unsigned connections; /* each has one request open at a time */
    uint64_t bytes;       /* of the values of a request */
    uint64_t pause_us;    /* between a response and the next request */
};

/* Starts both clients. No request of either client may fail, and none of the quiet one may take
 * longer than `quiet_us`. */
void load_clients_begin(const struct noise *noise, const struct node *quiet_node,
                        uint64_t quiet_us);
void load_clients_end(void);
uint64_t load_served(void); /* the noisy client's requests so far */

/* Writes the keys from "PREFIX`first`" on in one transaction. Their TTLs end at about the time `due`. */
void load_write_expiring(const struct node *n, const char *prefix, unsigned first, unsigned count,
                         uint64_t due);
bool load_has_keys(const struct node *n, const char *prefix);

#endif
