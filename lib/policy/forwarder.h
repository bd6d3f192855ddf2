/*
 * Forwarding of requests to the leader: the queue, the deadlines and the retry rules.
 *
 *     waiting --slot in the window--> in flight --reply from a member--> relayed
 *        |                               |--new leader, and not sent or idempotent--> waiting
 *        |                               '--no reply--> not applied if it was not sent, else unknown
 *        '--deadline--> not applied, unless an earlier attempt may have been applied
 *
 * Requests are sent in order of arrival, as many at once as forward_window.h allows. The others
 * wait here, also while there is no leader. A request has one deadline, the client's. The leader is
 * given slightly less than the remaining time, so that its reply arrives before that deadline.
 *
 * The forwarder does no I/O and reads no clock: the owner passes the time with each call, and
 * sends and answers in callbacks. All calls come from one thread.
 */
#ifndef RAFTKV_POLICY_FORWARDER_H
#define RAFTKV_POLICY_FORWARDER_H

#include <bsd/sys/queue.h>
#include <stdint.h>

#include "lib/base/err.h"
#include "lib/replica/replica.h"

struct forwarder;

enum forward_kind {
    FORWARD_WRITE,            /* must not be sent twice */
    FORWARD_IDEMPOTENT_WRITE, /* has a sequence number, so a second attempt has no further effect */
    FORWARD_QUERY,            /* changes nothing; a few of these may overtake the waiting writes */
    /* Renews a lease, which may be repeated. Renewals have a queue, a window and limits of their own,
     * so that other writes cannot cost a holder its lock. */
    FORWARD_RENEWAL,
};

/* The owner embeds this in its own record of a request, and keeps it alive and in place from
 * forwarder_submit() until the `relay` or `fail` callback. The forwarder writes all fields. */
struct forward_item {
    TAILQ_ENTRY(forward_item) link;
    enum forward_kind kind;
    bool scans;
    uint64_t bytes;
    raft_id leader; /* the target of the latest attempt */
    bool in_doubt;  /* an earlier attempt may have been applied */
    uint64_t submitted_us, sent_us;
    uint64_t deadline_us; /* the client is answered by then */
};

/* What the owner knows at the moment of a call. */
struct forward_view {
    uint64_t now_us;
    raft_id leader;   /* 0 if there is none, or if its address is not known yet */
    uint32_t members; /* in the latest configuration; ignored without a leader */
};

struct forward_attempt {
    raft_id leader;
    uint32_t timeout_ms;        /* the owner ends the attempt after this time */
    uint32_t leader_timeout_ms; /* the timeout that the leader is given for a write */
    bool transport_may_resend;  /* on a new connection, without reporting the first attempt */
};

enum forward_responder {
    FORWARD_NO_REPLY,
    FORWARD_BY_MEMBER,  /* a member of this cluster, which need not be the one that was meant */
    FORWARD_BY_FOREIGN, /* the reply does not name a node, as from a proxy */
};

/* How an attempt ended. */
struct forward_result {
    enum forward_responder responder;
    bool sent; /* false only if it is certain that no byte of the request was sent */
    /* The result in a member's reply: 0 for success, else an enum err_code. A failed condition
     * is ERR_PRECONDITION_FAILED. The forwarder reads this only if the item is `in_doubt`. */
    int code;
    /* FORWARD_BY_FOREIGN: a node without free connections refused the request unread */
    bool refused_unread;
    bool again; /* FORWARD_BY_MEMBER: the write has changed nothing, and is to be sent once more */
    const void *reply; /* opaque; passed on to the owner's `relay` callback */
};

/* Only `relay` and `fail` may call the forwarder again, and only forwarder_submit(). */
struct forwarder_io {
    void *self;
    /* Starts an attempt, which the owner ends later with exactly one forwarder_done(). */
    void (*send)(void *self, struct forward_item *item, const struct forward_attempt *attempt);
    /* Returns whether any byte of the attempt in flight may have been sent. */
    bool (*was_sent)(void *self, const struct forward_item *item);
    /* Makes the attempt in flight end at `until_us` at the latest. */
    void (*shorten)(void *self, struct forward_item *item, uint64_t until_us);
    /* Returns whether the client has hung up. */
    bool (*abandoned)(void *self, const struct forward_item *item);
    /* Asks for forwarder_expire() at `at_us`, in place of any earlier request. */
    void (*wake_at)(void *self, uint64_t at_us);

    /* Every item ends in exactly one of these two, which may free it. */

    /* Passes the member's reply on to the client. */
    void (*relay)(void *self, struct forward_item *item, const struct forward_result *result);
    /* There is no reply to relay. `answer` is what the client of a write is told; the owner answers
     * a query from its own knowledge instead. `timed_out` is true for a write past its deadline. */
    void (*fail)(void *self, struct forward_item *item, const struct replica_answer *answer,
                 bool timed_out);
};

struct forwarder_options {
    uint32_t items_max; /* limit on the items that are waiting or in flight */
    uint64_t bytes_max; /* limit on the bytes of those items */
    /* This node's connection limit; the leader is assumed to have the same. */
    uint64_t connections_max;
};

struct forwarder *forwarder_new(const struct forwarder_options *options,
                                const struct forwarder_io *io);
/* Fails the waiting items. The owner must first end all attempts, with a view without a leader. */
void forwarder_free(struct forwarder *f, uint64_t now_us);

struct forward_request {
    enum forward_kind kind;
    uint64_t bytes; /* memory that the owner holds until the request is answered */
    uint32_t timeout_ms;
    /* The write scans. It may wait for a turn on the leader, so such writes also have their own
     * window. */
    bool scans;
};

/* Takes the item, which may end before this returns. Returns ERR_OVERLOADED, without a callback, if
 * a limit is reached. */
int forwarder_submit(struct forwarder *f, struct forward_item *item,
                     const struct forward_request *request, const struct forward_view *view,
                     struct err *err);
/* Reports the end of the item's attempt. */
void forwarder_done(struct forwarder *f, struct forward_item *item,
                    const struct forward_result *result, const struct forward_view *view);
/* Reacts to a change of leader. The owner calls it once in each loop iteration. */
void forwarder_poll(struct forwarder *f, const struct forward_view *view);
/* Fails the waiting items whose deadline has passed; see `wake_at`. */
void forwarder_expire(struct forwarder *f, uint64_t now_us);

#endif
