/* Simulated clients that use locks. They send their requests like all others (client.c). */
#ifndef RAFTKV_SIM_LOCKS_H
#define RAFTKV_SIM_LOCKS_H

#include "lib/base/prng.h"
#include "lib/check/sim/sim.h"
#include "lib/kv/state.h"

struct sim;
struct sim_node;
struct sim_record;
struct sim_txn;

struct sim_locker {
    uint32_t key;
    uint64_t waiter;  /* of its last request for the lock */
    bool queued;      /* that request has been told to wait, and has had no other answer since */
    bool signalled;   /* its node has reported that it is this waiter's turn */
    kv_version token; /* 0: it does not believe that it holds the lock */
    uint64_t lease, ttl_ms;
    uint32_t rounds; /* the requests that it sends before it releases the lock */
};

/* A grant of a lock, or a write behind its fence, as the client was told of it. */
struct sim_holding {
    uint32_t key;
    kv_version token, version;
};

struct sim_locks {
    struct prng prng;
    struct sim_locker lockers[SIM_CLIENTS_MAX + 1]; /* by the client's number */
    struct sim_holding *holdings;
    size_t holding_count, holding_space;
    bool awake; /* they continue although the other clients are quiet */
};

bool sim_is_locker(const struct sim *s, uint32_t client);
bool sim_locker_has_session(const struct sim *s); /* whether its next request may use one */
void sim_locker_draw(struct sim *s, struct sim_record *r);
/* Finds the last requests for locks up to a record, and returns their number. A step TXN_KEEP_PLACES has that record as its
 * `number`, and names their waiters. */
enum { SIM_PLACES = 6 };
size_t sim_locks_places(const struct sim *s, uint64_t record,
                        const struct sim_txn *out[SIM_PLACES]);
/* Returns the time for which a locker rests between two requests. */
uint64_t sim_locker_rest_us(struct sim *s, uint32_t client);
/* The request was told to wait. Returns the time after which it is sent again. */
uint64_t sim_locker_waits(struct sim *s, const struct sim_record *r);
void sim_locker_told(struct sim *s, const struct sim_record *r, const struct apply_result *result);
/* Wakes the lockers that wait at this node, and whose turn an entry has announced. */
void sim_locks_turn(struct sim_node *n, uint64_t turn);
/* In the calm phase, checks that no free lock is left with a waiter that wants it. */
void sim_locks_calm(struct sim *s);

#endif
