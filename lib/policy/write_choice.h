/*
 * Decides what a node does with a client's write: it proposes the write, sends it to the leader, lets it wait, or refuses it.
 * The server asks when the write arrives, and again whenever the write is the first of its class in the queue.
 *
 * A write waits for every obstacle that passes by itself. It is refused only if waiting cannot help, or once it is overdue.
 */
#ifndef RAFTKV_POLICY_WRITE_CHOICE_H
#define RAFTKV_POLICY_WRITE_CHOICE_H

#include <stdint.h>

enum write_class {
    WRITE_SMALL,
    WRITE_PLAIN,
    WRITE_SCAN,    /* it has a range or revokes a lease; as many run as are applied without delay */
    WRITE_LARGE,   /* it is long or has failed its trial (kv/txn/trial.h); one runs at a time */
    WRITE_RENEWAL, /* of leases; the load of other writes does not hold it back */
    WRITE_CLASSES,
};

/* What the node could do with the write, apart from the limits that the queue enforces. */
enum write_outlook {
    OUTLOOK_LEADS,
    OUTLOOK_FOLLOWS,
    OUTLOOK_FULL,      /* it leads, but holds as many unapplied or unflushed writes as it may */
    OUTLOOK_BLOCKED,   /* it leads, but is handing over, or its disk has paused */
    OUTLOOK_NO_LEADER, /* it expects an election to end soon */
    OUTLOOK_CUT_OFF,   /* it has no leader and expects none, but another node may have one */
    OUTLOOK_REFUSES,   /* for example, it is stopping or lacks disk space */
    WRITE_OUTLOOKS,
};

struct write_facts {
    enum write_class class;
    enum write_outlook outlook;
    bool forwarded; /* another member has sent it, and can send it to the next leader */
    bool redirects; /* its client wants to be sent to the leader */
    bool overdue;   /* a later turn would leave it too little of its timeout */
    bool admitted;  /* it has passed the limits below, and has been measured since */

    bool behind;      /* other writes have the turn */
    bool window_full; /* of the log, or on a follower, of the link to the leader */
    bool misses_turn; /* it has waited so long that it would time out in that window */

    /* These matter only on a leader. */
    bool sealed;       /* the cluster is switching with its standby */
    bool too_slow;     /* it is so large that it cannot commit within its timeout */
    bool paced;        /* backpressure spreads the writes over time */
    bool small_due;    /* the next small write may enter a full log */
    bool class_busy;   /* as many scans or large writes are pending as may be */
    bool lacks_buffer; /* see write_fits_buffer */
};

enum write_action { WRITE_PROPOSE, WRITE_FORWARD, WRITE_WAIT, WRITE_REFUSE };

enum write_obstacle {
    OBSTACLE_NONE,
    OBSTACLE_OUTLOOK,
    OBSTACLE_SEAL,
    OBSTACLE_SIZE,
    OBSTACLE_BUFFER,
    OBSTACLE_LOG, /* its window, its pace, or the writes that have the turn */
    OBSTACLE_CLASS,
    WRITE_OBSTACLES,
};

struct write_choice {
    enum write_action action;
    enum write_obstacle obstacle; /* why the write waits or is refused */
};

struct write_choice write_choose(const struct write_facts *f);

struct write_buffer_use {
    uint64_t used; /* including what is reserved for the writes that are not applied yet */
    uint64_t max;
};

/* Returns whether a write that may add `weight` bytes to the write buffer leaves the other classes their parts of it.
 * `has_peers` says that other scans are pending. */
bool write_fits_buffer(enum write_class class, uint64_t weight, bool has_peers,
                       struct write_buffer_use buffer);

#endif
