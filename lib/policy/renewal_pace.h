/*
 * Decides which renewals of leases wait briefly on the node that has their clients, so that they share a commit. A commit
 * costs as much as a dozen further renewals in it, and at a few hundred per second each would have its own.
 *
 * A client that sends a renewal only when the last one is answered must not be slowed, because it may have many leases.
 * Renewals therefore wait only after those of two connections have overlapped, and never if their connection has just had
 * another. A renewal that does not wait takes the waiting ones along.
 */
#ifndef RAFTKV_POLICY_RENEWAL_PACE_H
#define RAFTKV_POLICY_RENEWAL_PACE_H

#include <stdint.h>

enum {
    /* The longest wait. A pool of connections can hide a client that sends one renewal after another, so the wait must not
     * exceed what a commit may take anyway. */
    RENEWAL_PACE_US = 5000,
    RENEWAL_PACE_RECENT_US = 50000,
    RENEWAL_PACE_WAITING_MAX = 15,
    RENEWAL_PACE_CONNECTIONS = 64,
};

/* A node's record of its recent renewals. Initialize it with zeros. */
struct renewal_pace {
    unsigned in_progress, waiting;
    unsigned tries; /* the waits that may still end with a single renewal; 0: none waits */
    uint64_t last_connection, last_us;
    struct {
        uint64_t connection, at_us;
    } recent[RENEWAL_PACE_CONNECTIONS];
};

struct renewal_arrival {
    uint64_t connection; /* 0: unknown */
    uint64_t timeout_us;
    uint64_t expiry_in_us; /* no lease reaches its deadline sooner */
};

/* Returns true if the renewal waits. Otherwise the caller sends all that wait, and then this one. */
bool renewal_pace_arrives(struct renewal_pace *p, const struct renewal_arrival *a, uint64_t now_us);
void renewal_pace_wait_over(struct renewal_pace *p); /* the caller sends all that wait */
void renewal_pace_ends(struct renewal_pace *p, uint64_t connection, uint64_t now_us);

#endif
