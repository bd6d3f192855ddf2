/*
 * A mirror consists of two clusters, which are each other's partners. The source owns the keys, and the
 * standby keeps a copy of them with the same versions. This header has the protocol by which they exchange
 * these roles. Its functions are pure, and see only numbers, so that raftkv-check can search all
 * interleavings. mirror_page.h has the data that travels.
 *
 * The leader of each cluster repeatedly sends its side to the partner, and gets the partner's side in
 * return. mirror_next derives a step from the two, and the step becomes an entry in the cluster's own log.
 * No other memory is involved, so any leader continues where its predecessor stopped.
 *
 *              OFFER            SEAL            GIVE
 *     NONE -----------> SOURCE ------> SEALED --------> STANDBY <--- IMPORT --- COPYING <--- NONE
 *       ^ <-----------   ^  ^   <------                  |  |      (last rows)         FOLLOW
 *       |     STOP       |  '--- THAW                    |  |
 *       |                '------------- OPEN ------------'  | PROMOTE
 *       '------------------- STOP ------------ PROMOTED <---'
 *
 * A cluster whose partner has been promoted takes the step DEPOSE, and stays DEPOSED for good.
 *
 * Only the source's log decides between GIVE and THAW, and the standby opens only after it has seen GIVE.
 * Two clusters therefore own the keys at once only after PROMOTE.
 */
#ifndef RAFTKV_KV_MIRROR_H
#define RAFTKV_KV_MIRROR_H

#include "lib/base/hash.h"
#include "lib/kv/command.h"

/* The numbers are stored. */
enum mirror_role {
    MIRROR_NONE = 0,     /* it owns its keys, and has no partner */
    MIRROR_SOURCE = 1,   /* it owns them, and keeps its changes for the partner */
    MIRROR_SEALED = 2,   /* a source that refuses writes, because it is about to hand over */
    MIRROR_COPYING = 3,  /* its copy is incomplete, and it serves nothing */
    MIRROR_STANDBY = 4,  /* it has the source's state as of one version, and serves stale reads */
    MIRROR_PROMOTED = 5, /* it has taken the keys by force, and the partner may not know that yet */
    MIRROR_DEPOSED = 6,  /* its partner was promoted; it serves only the writes that were lost */
    MIRROR_ROLES
};
extern const char *const mirror_role_names[MIRROR_ROLES]; /* as in the API */

static inline bool mirror_takes_writes(uint64_t role)
{
    return role == MIRROR_NONE || role == MIRROR_SOURCE || role == MIRROR_PROMOTED;
}

/* Returns whether the cluster has the latest state, and so may serve linearizable reads and watches. */
static inline bool mirror_owns(uint64_t role)
{
    return mirror_takes_writes(role) || role == MIRROR_SEALED;
}

/* Returns 0, or the error with which a cluster of this role refuses a write. */
static inline int mirror_refusal(uint64_t role)
{
    return mirror_takes_writes(role) ? 0 : role == MIRROR_SEALED ? ERR_MOVING : ERR_STANDBY;
}

static inline bool mirror_is_source(uint64_t role)
{
    return role == MIRROR_SOURCE || role == MIRROR_SEALED;
}

/* What a cluster tells its partner about itself. All of it is replicated state. */
struct mirror_side {
    struct digest partner; /* its cluster id; 0 with MIRROR_NONE */
    enum mirror_role role;
    /* Counts how often the keys have changed hands. A source that gives them away raises it first, and the
     * standby follows when it opens. */
    uint64_t epoch;
    uint64_t revision;  /* counts the steps that this cluster has taken */
    kv_version version; /* its present version, which stands still unless it takes writes */
    /* A log index of the source. A standby has all sessions that were last used up to there. A sealed
     * source has none that was used later. */
    raft_index sessions_at;
    kv_version parted; /* the last version that both had before a promotion; 0 if there was none */
};

/* The numbers are stored. */
enum mirror_step_kind {
    MIRROR_NO_STEP = 0,
    /* An operator asks for these. */
    MIRROR_FOLLOW = 1,  /* partner, urls, fixed; only in a cluster that has never had a key */
    MIRROR_OFFER = 2,   /* partner, urls, fixed */
    MIRROR_SEAL = 3,    /* begins a switch */
    MIRROR_PROMOTE = 4, /* above; takes the keys without GIVE */
    MIRROR_STOP = 5,    /* a source, or a promoted cluster, forgets its partner */
    /* The leader decides on these. Each names the revision that it was decided for, and is refused at
     * any other, so that a late or repeated one has no effect. */
    MIRROR_THAW = 6,     /* the standby has not caught up in time */
    MIRROR_GIVE = 7,     /* the standby has all that the sealed source has */
    MIRROR_OPEN = 8,     /* the partner has given */
    MIRROR_DEPOSE = 9,   /* parted */
    MIRROR_RELEASE = 10, /* as STOP: the partner of a promoted cluster needs no more warning */
    MIRROR_ADDRESS = 11, /* urls: the partner's members have changed */
    MIRROR_IMPORT = 12,  /* page */
    MIRROR_STEPS
};
extern const char *const mirror_step_names[MIRROR_STEPS];

enum { MIRROR_URLS_BYTES = RAFT_MEMBERS_MAX * (LIMIT_URL_BYTES + 1) };

/* The comments above name the fields that a kind uses. The others must be zero. */
struct mirror_step {
    enum mirror_step_kind kind;
    uint64_t revision;
    struct digest partner;
    kv_version parted;
    /* In a request, the operator's bound. In the log, the versions continue above it; it is 0 there before format 4. */
    kv_version above;
    struct slice urls; /* of the partner's members, separated by commas; see mirror_urls_valid */
    bool fixed;        /* an operator chose them, so MIRROR_ADDRESS never replaces them */
    struct slice page; /* see mirror_page.h */
};

/* Returns whether the text is 1 to RAFT_MEMBERS_MAX items of printable ASCII without spaces, each of at most
 * LIMIT_URL_BYTES, and separated by commas. */
bool mirror_urls_valid(struct slice urls);

/* Returns whether each of the two clusters, which have the ids `me` and `they`, has the other as its partner. */
bool mirror_bound(struct digest me, const struct mirror_side *mine, struct digest they,
                  const struct mirror_side *theirs);
/* Returns the step that follows from a side of another cluster, however old that is: MIRROR_GIVE, MIRROR_OPEN,
 * MIRROR_DEPOSE, MIRROR_RELEASE or MIRROR_NO_STEP. */
struct mirror_step mirror_next(struct digest me, const struct mirror_side *mine, struct digest they,
                               const struct mirror_side *theirs);
/* Returns whether a cluster may send pages to the other, provided that the two are bound. */
bool mirror_feeds(const struct mirror_side *mine, const struct mirror_side *theirs);
/*
 * Takes a step, or returns false and changes nothing if the side does not allow it. FOLLOW and OFFER may be
 * repeated for the same partner, and then change only the revision. The state machine adds the effects on
 * `version` and on what a page carries: `sessions_at`, `epoch`, and the end of MIRROR_COPYING. It also
 * sets `sessions_at` at MIRROR_SEAL.
 */
bool mirror_take(struct mirror_side *side, const struct mirror_step *step);

/* Returns the bound for restoring a state whose promotion in format 3 may have overtaken the clock, or 0. */
struct state_header;
kv_version mirror_promotion_bound(const struct state_header *h, uint64_t wall_ms);

/* A step is the payload of a COMMAND_MIRROR. Decoding is safe on any input, checks the syntax of a page too,
 * and borrows from `in`. */
int mirror_step_append(struct buf *out, const struct mirror_step *step);
bool mirror_step_decode(struct slice in, struct mirror_step *step);

#endif
