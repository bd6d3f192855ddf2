/*
 * A node's part in a mirror. lib/kv/mirror/mirror.h decides which step follows from what the partner says; the mover
 * carries the messages, proposes the steps, and keeps the time. All that it remembers may be lost at any moment.
 *
 *   mirror.c           the record, the proposal of steps, and what is due in each loop iteration
 *   mirror_exchange.c  the messages between the two leaders, in both directions
 *   mirror_call.c      the status, and the changes that an operator asks for
 *   mirror_refuse.c    what clients of a cluster that takes no writes experience
 */
#ifndef RAFTKV_SERVER_MIRROR_INTERNAL_H
#define RAFTKV_SERVER_MIRROR_INTERNAL_H

#include "lib/kv/mirror/mirror_page.h"
#include "lib/server/server_internal.h"

enum {
    MIRROR_SEAL_US = 2000000,   /* a source takes writes again if it could not give in this time */
    MIRROR_SILENT_US = 3000000, /* a partner that has sent nothing for this long does not answer */
};

/* What a leader has learned since it was elected, or since its cluster's role changed. */
struct mover_watch {
    uint64_t since_us;
    uint64_t heard_us; /* of the partner's last message; 0: none, and the next is not set */
    struct mirror_side theirs;
    /* The last lag that the standby has reported, and when; 0: never. A new leader there knows none
     * until it has caught up, but it has all that its predecessor had. */
    uint64_t their_lag_ms, their_lag_us;
    uint64_t caught_us; /* when a standby asked for the last page that was current; 0: never */
    int refusal;        /* the error with which the last page was withheld or refused */
    bool lacks_space;   /* a page was refused for that, so pages are measured */
    char trouble[ERR_TEXT_BYTES]; /* why the last request or import failed; "" if it did not */
    bool trouble_is_space;        /* that was for lack of disk space */
};

/* The change that an operator has asked for. There is one at a time. */
struct mover_change {
    struct api_call *call; /* NULL if there is none */
    enum { CHANGE_PENDING, CHANGE_PROPOSED, CHANGE_APPLIED } phase;
    uint64_t epoch; /* before it */
};

struct mover {
    struct server *server;
    struct loop_timer *timer;
    uint64_t timer_us;

    struct mirror record; /* as this node has last read it */
    bool loading;
    uint64_t load_us; /* a follower reads it again no sooner than this */

    struct api_mirror described; /* for the response that is being sent */

    raft_term term; /* in which this node leads, or 0 */
    struct mover_watch watch;
    struct mover_change change;
    uint32_t steps; /* those in flight */
    uint64_t thaw_us;

    bool asking;
    uint64_t ask_us;   /* when the next request is due */
    uint64_t asked_us; /* when the last one was sent, and with which revision */
    uint64_t asked_revision;
    bool slow_pages; /* the partner is given the time to read a page from a slow disk */
    struct link_call call;
    struct link_choice partner; /* among record.urls */
    bool both_use_tls;          /* all members of both clusters have https URLs */
};

/* ---- mirror.c ---- */

void mover_wake(struct mover *m, uint64_t at_us);
void mover_take_record(struct mover *m, const struct mirror *record); /* ignores an older one */
/* Gives the fixed addresses in a copy of the record the scheme https, if the clusters have moved to
 * TLS. The stored ones stay as they were given. Returns whether the copy has changed. */
bool mover_secure_fixed_urls(const struct mover *m, struct mirror *record);
bool mover_is_current(const struct mover *m); /* the record is that of the applied index */
/* Proposes a step. `ended` gets 0, the status of the entry, or the error of the proposal, for which `e` is
 * not NULL. It may be called before this function returns. */
typedef void mover_step_ended(struct mover *m, int code, const struct api_error *e,
                              uint64_t argument);
void mover_step(struct mover *m, const struct mirror_step *step, mover_step_ended *ended,
                uint64_t argument);
/* The same for a promotion. After an error of version_jump_choose, `ended` is not called. */
int mover_promote(struct mover *m, kv_version above, mover_step_ended *ended, struct err *err);
/* Reads the record from this node's state, and then calls `respond`. */
void mover_read(struct server *s, struct api_call *call,
                void (*respond)(struct kv_read *r, struct api_response *response));

/* ---- mirror_exchange.c ---- */

void mover_ask(struct mover *m,
               uint64_t now_us); /* sends a request to the partner, if one is due */

/* ---- mirror_call.c ---- */

void mover_change_iterate(struct mover *m, uint64_t now_us);

#endif
