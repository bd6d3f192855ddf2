/*
 * A node's part in a sharded store. lib/kv/shard/shard.h decides which step follows from what another cluster says, and
 * the state machine decides who owns a key. All that a node remembers here may be stale, or lost at any moment.
 *
 *   shard.c           the copy of the map, the proposal of steps, and what is due in each loop iteration
 *   shard_exchange.c  the messages between the leaders
 *   shard_orphan.c    ranges that stay without an owner
 *   shard_change.c    the status, and the steps that an operator asks for
 *   shard_route.c     which shard a call belongs to
 *   shard_trip.c      taking a request to the owner of a key
 *   shard_walk.c      calls that need several shards; shard_index.c has those about indexes
 *   shard_token.c     tokens that this shard may have missed
 *   shard_call.c      serving the requests of other shards; shard_codec.c encodes them
 *   shard_read.c      the ownership of what a read returns, on the state machine thread
 */
#ifndef RAFTKV_SERVER_SHARD_INTERNAL_H
#define RAFTKV_SERVER_SHARD_INTERNAL_H

#include "lib/kv/shard/shard_page.h"
#include "lib/server/server_internal.h"
#include "lib/server/shard/shard_codec.h"

#define SHARD_MOVING "the keys are moving to another shard; try again"
#define SHARD_SPANS  "the request needs keys or leases of more than one shard"
#define SHARD_PAST_SPANS                                                                           \
    "each shard has its own versions, so 'at' must be 'now' for a range that spans shards"
#define SHARD_IS_DETACHED                                                                          \
    "this cluster was restored, retired or replaced, and serves no keys; see 'raftkv-ctl shard "   \
    "adopt'"

/* What the replies of another cluster in this term show about ranges without an owner. */
struct shard_claims {
    kv_version orphan;          /* what shard_orphan_epoch has said from `first_us` to `last_us` */
    uint64_t first_us, last_us; /* when the requests were sent */
    uint64_t revision;          /* of this cluster's map in the last one */
    bool overtaken;             /* what shard_move_overtaken has said of that one */
    uint64_t silent_us;         /* since when all requests have failed, or 0 */
};

/* What this node knows about another cluster. */
struct shard_peer {
    struct shards *shards;
    struct digest id;          /* 0: the place is free */
    struct link_choice choice; /* among its URLs */
    uint64_t page_bytes;       /* the limit on pages of scans that its link needs, or 0 */
    /* The rest matters only on the leader. */
    bool asking;
    enum shard_step_kind got; /* the kind of data in its last reply */
    uint64_t ask_us;          /* when the next message is due */
    uint64_t warn_us;         /* no failure is logged before this time */
    bool slow_pages;          /* it is given the time to read a page from a slow disk */
    kv_version catalog;       /* the last that it has reported */
    struct shard_claims claims;
};

/* What a leader has learned about its cluster's present move. */
struct shard_watch {
    uint64_t since_us;           /* of the last word from the target, or of the beginning */
    uint64_t pages;              /* the most that the target has reported */
    uint64_t thawed_pages;       /* that number at the last THAW */
    uint64_t sealed_us, seal_us; /* when it has seen the seal, and the earliest time of the next */
    enum move_outcome failure;   /* why this target has refused a page */
    bool measures_purge;         /* a step of it was refused for lack of space */
    char trouble[ERR_TEXT_BYTES];
};

struct shards {
    struct server *server;
    struct loop_timer *timer;
    uint64_t timer_us;
    bool due; /* the timer has fired, and the leader's work is done at the end of the iteration */
    struct shard_map *map; /* as this node has last read it */
    uint64_t state_us;     /* when it first saw the present state of the move */
    bool loading;
    uint64_t load_us;
    struct shard_peer peers[SHARD_CLUSTERS_MAX];

    raft_term term; /* in which this node leads, or 0 */
    struct shard_watch watch;
    uint32_t steps;           /* those in flight */
    uint64_t step_us;         /* after a failure, the leader's own steps pause until this time */
    kv_version announced;     /* the catalog of which it has told the others */
    raft_index configuration; /* the index of the one that it has last seen */
    bool wants_whole_catalog;
    struct api_shards described; /* for the response that is being sent */

    struct link link; /* for trips; closed until it is first needed */
    bool stopped;
    TAILQ_HEAD(, trip) trips;
    uint32_t trip_count;
    uint32_t questions; /* the trips among them that ask about a token */
    struct loop_timer *trip_timer;
    uint64_t trip_us;
    uint64_t forwarded; /* the requests that it has sent to other shards */
};

/* ---- shard.c ---- */

void shards_wake(struct shards *h, uint64_t at_us);
const struct state_header *shards_header(const struct shards *h);
void shards_take_map(struct shards *h, const struct shard_map *map); /* ignores an older one */
/* Returns NULL if the map does not have that cluster. */
struct shard_peer *shards_peer(struct shards *h, struct digest id);
struct slice shards_own_urls(const struct shards *h, char space[MIRROR_URLS_BYTES]);
/* Returns a call that has no client. */
struct api_call shards_own_call(struct shards *h, enum api_op op, api_finisher *ended);

/* Proposes a step. `ended` gets the refusal of the entry, or the error of the proposal if `e` is not NULL. It may
 * be NULL, and may be called before this function returns. */
typedef void shard_step_ended(struct shards *h, enum shard_refusal refusal,
                              const struct api_error *e, void *argument);
void shards_step(struct shards *h, const struct shard_step *step, shard_step_ended *ended,
                 void *argument);

/* A copy of a cluster's side, which a read makes on the state machine thread. Its map must be set before. */
struct side_copy {
    struct shard_map *map;
    struct shard_side side;
    struct shard_position position;
    enum shard_adoption adoption;
};
int side_copy_read(struct side_copy *copy, struct state *state, struct err *err);
/* Reads the side, and then calls `respond`, for which r->query is a struct side_copy. */
void shards_read(struct server *s, struct api_call *call, enum api_consistency consistency,
                 void (*respond)(struct kv_read *r, struct api_response *response));

/* ---- shard_exchange.c ---- */

void shards_ask(struct shards *h, uint64_t now_us); /* sends the messages that are due */

/* ---- shard_orphan.c ---- */

void shards_note_claims(struct shard_peer *p, const struct shard_map *mine,
                        const struct shard_map *theirs, uint64_t asked_us);
/* Takes back the range of this source's move if that is safe, and returns whether it has proposed the step. */
bool shards_reclaim(struct shards *h, const struct shard_map *mine, const struct shard_map *target);

/* ---- shard_change.c ---- */

/* Returns ERR_CONFLICT if the members of some other shard would refuse each other once authentication is enabled. */
int shards_judge_authentication(const struct server *s, struct err *err);

/* ---- shard_route.c ---- */

/* Returns the range that a scan, count or range delete still has to cover, or false if its arguments are invalid. */
struct scan_bounds {
    uint8_t low[LIMIT_KEY_BYTES + 1], high[LIMIT_KEY_BYTES];
    struct key_range range;
    bool reverse, keys_only;
};
bool shard_bounds_of(const struct server *s, const struct api_request *q, struct scan_bounds *out);
void scan_bounds_set(struct scan_bounds *out, const struct state_scan *scan);

/* ---- shard_rows.c, shard_trip.c ---- */

/* Rows travel in this form, whatever the client's protocol is. A value is bare, and a page has rows as for row_next,
 * which are followed by its end. */
extern const struct api_row_encoder shard_rows;
bool shard_page_split(struct slice page, struct slice *rows, struct api_page_end *end);
/* Encodes such rows as a page for the call's client. */
int shard_page_encode(const struct api_call *call, struct slice rows, bool keys_only,
                      const struct api_page_end *end, struct buf *out);

struct trip_plan {
    struct slice key; /* its owner gets the request */
    bool below;       /* the owner of the keys just below it does */
    bool here;        /* this cluster does, whatever the key */
    bool to_leader;   /* this cluster's leader does */
    bool once;        /* ERR_WRONG_SHARD ends the trip */
    bool direct;      /* it ends with ERR_WRONG_SHARD, instead of leaving this cluster */
    bool uncertain;   /* an earlier attempt of the write may have been applied */
    /* The trip begins no sooner, and ends no later, than these times, unless they are 0. */
    uint64_t after_us, until_us;
};
/* `owner` is the cluster that has answered. The rows of the response are in the form of shard_rows. */
typedef void trip_ended(void *argument, const struct api_response *response, struct digest owner);
/* Sends a request on behalf of `outer`, and within its time. It follows hints, waits while the key is on its way,
 * and calls `ended` later. What the request points to must stay valid until then. */
void trip_begin(struct shards *h, struct api_call *outer, const struct api_request *q,
                const struct trip_plan *plan, trip_ended *ended, void *argument);
/* Ends a call with the response to a trip. */
void trip_relay(void *call, const struct api_response *response, struct digest owner);
uint64_t trip_deadline_us(const struct api_request *q);
void trips_run(void *shards);       /* the callback of trip_timer */
void trips_hurry(struct shards *h); /* the map has changed */
void trips_stop(struct shards *h);
/* Sets `e` to an ERR_WRONG_SHARD that names the row's owner, and points to `owner`. */
void shard_misdirected(const struct shards *h, const struct shard_row *row, enum outcome outcome,
                       struct api_owner *owner, struct api_error *e);

/* ---- shard_walk.c, shard_index.c; each of these ends the call, now or later ---- */

void walk_count(struct shards *h, struct api_call *call);
void walk_delete_range(struct shards *h, struct api_call *call);
void walk_lease(struct shards *h, struct api_call *call); /* renew, revoke, show */
void walk_lease_grant(struct shards *h,
                      struct api_call *call); /* with an id that the client has chosen */
void walk_lease_list(struct shards *h, struct api_call *call);
void walk_lookup(struct shards *h, struct api_call *call);
void walk_index_list(struct shards *h, struct api_call *call);
void walk_catalog_change(struct shards *h, struct api_call *call);
/* Ends a write whose lease its shard does not know with ERR_CROSS_SHARD if another has it, and otherwise with `e`. */
void walk_unknown_lease(struct shards *h, struct api_call *call, uint64_t lease,
                        const struct api_error *e);

#endif
