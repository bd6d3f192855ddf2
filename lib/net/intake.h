/*
 * What one HTTP or gRPC server takes in, and from whom.
 *
 * While the node requires an identity (io_threads_guard), a call is judged when its headers end. One
 * that shows no identity is a stranger's. Strangers have a small share of the bytes of requests. Their
 * connections, which are those that have not carried any other call, give way to new ones, and are
 * read for only a small share of the loop's time.
 */
#ifndef RAFTKV_NET_INTAKE_H
#define RAFTKV_NET_INTAKE_H

#include <bsd/sys/queue.h>

#include "lib/base/budget.h"
#include "lib/net/connection.h"

enum sender {
    SENDER_USER,
    SENDER_MEMBER,
    SENDER_STRANGER,
    SENDER_RENEWALS, /* a user's stream of renewals, which other requests must not crowd out */
    SENDERS,
};

enum {
    INTAKE_STRANGERS = 1024, /* connections that may stay in each lobby */
    INTAKE_COPIES = 3,       /* of a request, which decoding and executing it may make */
};

TAILQ_HEAD(connections, connection);
/* A list of connections that give way to new ones. */
struct lobby {
    struct connections list; /* oldest first */
    unsigned count;
};

struct intake {
    uint64_t bytes[SENDERS], bytes_max[SENDERS]; /* of requests */
    struct lobby silent;                         /* connections that have carried no call yet */
    struct lobby strangers;
};

extern const char intake_too_much[], intake_no_memory[];

void intake_init(struct intake *in, uint64_t bytes_max); /* 0: the usual limit */

/* Returns whether a request that has `counted` bytes may grow to `size`. */
bool intake_fits(const struct intake *in, enum sender who, uint64_t counted, uint64_t size);
static inline void intake_count(struct intake *in, enum sender who, size_t *counted, size_t size)
{
    in->bytes[who] += (uint64_t)size - *counted;
    *counted = size;
}

/* Returns whether a server that has `open` connections may take another without closing one. */
bool intake_has_place(unsigned open, unsigned most, enum budget_level level);
/* A guest is a connection that is accepted although memory is short, because it may carry a health
 * check or a renewal. There are few, and they give way to new ones, strangers first. */
bool intake_make_guest_place(const struct io_threads *t);
void intake_guest(struct connection *c);
/* Makes them ordinary connections if the shortage is over. */
void intake_settle_guests(const struct io_threads *t);
/* Must be called for a new connection, before its window is opened. */
void intake_arrived(struct intake *in, struct connection *c);
/* Records the sender of a call. This may end another connection. */
void intake_judged(struct intake *in, struct connection *c, enum sender who);
bool intake_knows(const struct connection *c); /* it has carried a user's or a member's call */
/* Ends the oldest connections beyond the strangers' share. Each new one does this too. */
void intake_trim(const struct intake *in);
/* Ends one connection of a stranger, even if it is busy. Returns false if there is none. */
bool intake_evict(struct intake *in);
/* Charges work that was done for the connection outside its `input` callback. */
void intake_charge(struct connection *c, uint64_t began_us);

#endif
