/*
 * A store may consist of several clusters, each of which owns some ranges of keys and is then called a shard.
 * This header has the map in which a cluster records the owners, and the protocol by which a range moves from
 * its source to a target. The functions are pure, so that raftkv-check can search all interleavings.
 * shard_page.h has the data that travels.
 *
 * Only the rows in which a cluster names itself have authority. The others are hints, which the leaders merge
 * from each other's maps. A former owner knows the next one, so following hints always leads to the owner.
 *
 * Leaders send each other their sides. shard_next derives a step from two sides, and the step becomes an entry
 * in the cluster's own log. No other memory is involved, so any leader continues where its predecessor stopped.
 *
 *               OFFER            SEAL           GIVE          RELEASE            PURGE...
 *     source: IDLE ---> OFFERED ------> SEALED ------> GIVEN ---------> PURGING ---------> IDLE
 *               ^          | ^  <------   |
 *               '- CANCEL -'--- THAW -----'
 *
 *               EXPECT                OPEN
 *     target: IDLE ---> INCOMING ------------> IDLE
 *                        |  | ^ IMPORT...
 *                        |  '-'
 *                        '--- DROP ---> PURGING --- PURGE... ---> IDLE
 *
 * Only the source's log decides between GIVE and CANCEL. The target opens or drops its copy after it has seen
 * that decision, and never after a timeout.
 */
#ifndef RAFTKV_KV_SHARD_H
#define RAFTKV_KV_SHARD_H

#include "lib/base/hash.h"
#include "lib/kv/command.h"

enum {
    SHARD_BORDER_BYTES = 256,
    /* A source refuses a move that would take the store beyond these limits. */
    SHARD_RANGES_LIMIT = 256,
    SHARD_OWNERS_LIMIT = 64,
    /* A map holds more, because all owners may begin moves without knowing of each other's. */
    SHARD_ROWS_MAX = 2 * SHARD_RANGES_LIMIT,
    SHARD_CLUSTERS_MAX = 2 * SHARD_OWNERS_LIMIT,
    SHARD_URLS_BYTES = 4 * (LIMIT_URL_BYTES + 1), /* with the terminating zero */
    SHARD_MAP_BYTES_MAX = 320 << 10,              /* of the encoding */
};

/* The keys from `low` up to, but not including, `high`. An empty `high` is unbounded. */
struct key_range {
    struct slice low, high;
};
bool key_range_has(struct key_range range, struct slice key);

struct shard_border {
    uint16_t len;
    uint8_t data[SHARD_BORDER_BYTES];
};
static inline struct slice shard_key(const struct shard_border *b)
{
    return slice_of(b->data, b->len);
}
void shard_border_set(struct shard_border *b, struct slice key); /* the key must fit */

/* A range, which ends where the next row begins. Clusters are named by their ids. */
struct shard_row {
    struct shard_border start;
    struct digest owner;
    /* The version at which the range last changed hands. All later versions of its keys are the owner's, and
     * only the owner has their history. It is 1 at first, and 0 in a row that is only a guess. */
    kv_version epoch;
    /* The cluster that has the history of the versions after `former_epoch`, up to `epoch`; 0 if none has. */
    struct digest former;
    kv_version former_epoch;
};

struct shard_cluster {
    struct digest id;
    /* The cluster's own version when it recorded these URLs; 0 if an operator gave them. */
    kv_version stamp;
    char urls[SHARD_URLS_BYTES]; /* of some of its members, separated by commas */
};

/* The numbers of these three enumerations are stored. */
enum move_state {
    MOVE_IDLE = 0,
    MOVE_OFFERED = 1,  /* the source serves the range, and keeps its changes for the target */
    MOVE_SEALED = 2,   /* the source serves reads of the range, and writes wait */
    MOVE_GIVEN = 3,    /* the target owns the range, but may not know that yet */
    MOVE_INCOMING = 4, /* the target copies the range, which its clients cannot see */
    MOVE_PURGING = 5,  /* the cluster deletes the keys that it does not own */
    MOVE_STATES
};
extern const char *const move_state_names[MOVE_STATES]; /* as in the API */

enum move_outcome {
    MOVE_OPEN = 0, /* not decided yet */
    MOVE_DONE = 1,
    MOVE_CANCELLED = 2, /* by an operator; the target records this for every move that has failed */
    MOVE_UNEXPECTED = 3,   /* the target does not take part */
    MOVE_LEASE_SPANS = 4,  /* a lease has keys on both sides of a border */
    MOVE_LEASE_TAKEN = 5,  /* the target has another lease with the id of one that would move */
    MOVE_HISTORY_LOST = 6, /* the source could not keep the changes that the target lacked */
    MOVE_OUTCOMES
};
extern const char *const move_outcome_names[MOVE_OUTCOMES];
extern const char *const move_outcome_texts[MOVE_OUTCOMES]; /* for people */

/* The move in which a cluster takes part, or its last one. */
struct shard_move {
    enum move_state state;
    enum move_outcome outcome;
    bool gives;  /* this cluster is the source */
    bool forced; /* writes that span a border do not hold it up */
    uint64_t id; /* the source's version at OFFER; 0 if there has been no move */
    struct digest partner;
    struct shard_border start, end; /* an empty `end` is unbounded */
    kv_version sealed;              /* at the source: its version at the last SEAL */
};
static inline struct key_range shard_move_range(const struct shard_move *move)
{
    return (struct key_range){shard_key(&move->start), shard_key(&move->end)};
}

/* It is large, and has no pointers. A cluster that is not part of a sharded store has a map of zeros. */
struct shard_map {
    uint64_t revision;   /* counts the changes of this cluster's map */
    struct digest store; /* the id of the store's first cluster */
    struct digest self;
    /* The cluster was restored, retired or superseded. It serves nothing, and other clusters ignore it. */
    bool detached;
    struct shard_move move;
    uint32_t row_count, cluster_count;
    struct shard_row rows[SHARD_ROWS_MAX]; /* in order; the first begins at the empty key */
    /* Includes this cluster, its partner, and all owners. */
    struct shard_cluster clusters[SHARD_CLUSTERS_MAX];
};

/* ---- shard_map.c; except for the first two, these need a map with a revision ---- */

struct shard_map *shard_map_new(void); /* of zeros; the caller frees it with mem_free */
void shard_map_copy(struct shard_map *to,
                    const struct shard_map *from); /* copies only what is in use */

const struct shard_row *shard_row_of(const struct shard_map *map, struct slice key);
/* Returns the row of the keys just below `key`, which is the last row if that is empty. */
const struct shard_row *shard_row_below(const struct shard_map *map, struct slice key);
struct key_range shard_row_range(const struct shard_map *map, const struct shard_row *row);
/* Returns the range of the row together with the adjacent rows of the same owner. */
struct key_range shard_run_of(const struct shard_map *map, const struct shard_row *row);
const struct shard_cluster *shard_cluster_of(const struct shard_map *map,
                                             struct digest id); /* or NULL */

bool shard_is_owner(const struct shard_map *map, struct digest id); /* of any row */
/* Returns the version at which keys have last come to this cluster without their history, or STATE_FIRST_VERSION. */
kv_version shard_last_arrival(const struct shard_map *map);
bool shard_owns_row(const struct shard_map *map, const struct shard_row *row);
/* These two accept any map. The first holds for all keys if the store is not sharded. The second says that
 * the cluster also takes writes of the key. */
bool shard_owns(const struct shard_map *map, struct slice key);
bool shard_serves(const struct shard_map *map, struct slice key);

/* Collects what a request touches. Initialise it as {.map = map}. */
struct shard_reach {
    const struct shard_map *map;
    bool own, foreign;
    bool moves,
        stays; /* some of its own keys are in, or outside, the range that the cluster is giving away */
    kv_version epoch; /* the highest among its own rows */
};
void shard_reach_key(struct shard_reach *r, struct slice key);
void shard_reach_range(struct shard_reach *r,
                       struct key_range range); /* an empty one counts as `low` */
/* Returns 0, ERR_WRONG_SHARD, ERR_CROSS_SHARD, or ERR_MOVING if it `writes` to a sealed range. */
int shard_verdict(const struct shard_reach *r, bool writes);

/* Takes the hints that are newer in `theirs`, and returns whether there were any. A hint never gives this
 * cluster a range. One that takes a range away shows that a restored copy has replaced this cluster, which
 * is then detached. */
bool shard_map_learn(struct shard_map *map, const struct shard_map *theirs);

/* Appends at most SHARD_MAP_BYTES_MAX. Decoding is safe on any input, and accepts only a consistent map. */
int shard_map_append(struct buf *out, const struct shard_map *map);
bool shard_map_decode(struct slice in, struct shard_map *map);
/* Also accepts the map without a revision by which GET /shards describes an ordinary cluster. */
bool shard_map_decode_report(struct slice in, struct shard_map *map);
bool shard_map_valid(const struct shard_map *map);
bool shard_urls_valid(struct slice urls); /* as mirror_urls_valid, and below SHARD_URLS_BYTES */
struct slice shard_urls_cut(struct slice urls); /* returns as many of the first ones as fit */

/* ---- shard.c: the protocol ---- */

/* What a cluster tells others about itself. All of it is replicated state. */
struct shard_side {
    const struct shard_map *map;
    kv_version version;
    /* Users, roles, tokens and the definitions of indexes form the catalog, which only the owner of the first
     * range changes. This is the version of the last change that the cluster has; 0: it has no catalog yet. */
    kv_version catalog;
    uint64_t crossings; /* source: the writes since OFFER that the new border would have refused */
    bool current;       /* target: its last page had all that the source had then */
    kv_version sealed;  /* target: the `sealed` of the last such page from a sealed source, or 0 */
};

enum shard_step_kind {
    SHARD_NO_STEP = 0,
    /* An operator asks for these. */
    /* self, own_urls, partner, urls, start, end, forced; repeating it can set `forced` */
    SHARD_OFFER = 1,
    SHARD_EXPECT = 2, /* the same without forced, and store and id */
    /* data: the map that a detached cluster takes, and as epoch the latest catalog of its shards. With
     * `forced`, a cluster that serves takes only a row that gives it the range of a lost shard. */
    SHARD_ADOPT = 3,
    SHARD_RETIRE = 4, /* detaches a cluster that owns nothing */
    /* id, outcome. A target drops its copy only if it cannot have been given the range, or with `forced`.
     * A leader adds partner, and as data the `leases` of its struct shard_failure. */
    SHARD_CANCEL = 5,
    /* The leader decides on these. */
    SHARD_SEAL = 6,     /* id */
    SHARD_THAW = 7,     /* id, sealed: the target has not caught up in time */
    SHARD_GIVE = 8,     /* id, sealed, and the target's version as epoch */
    SHARD_OPEN = 9,     /* id, sealed, epoch, former_epoch */
    SHARD_RELEASE = 10, /* id: the target has opened */
    SHARD_DROP = 11,    /* id: the source has cancelled */
    SHARD_LEARN = 12,   /* data: a map with newer hints */
    SHARD_ADDRESS = 13, /* own_urls: this cluster's members have changed */
    /* These change the state's rows, and only the last PURGE changes the map. */
    SHARD_IMPORT = 14,  /* id, partner, data: a page */
    SHARD_CATALOG = 15, /* data: the changes of the catalog */
    SHARD_PURGE = 16,
    /* In format 6, an operator can ask a cluster that owns all keys to delete its map. */
    SHARD_DISABLE = 17,
    SHARD_STEPS
};
extern const char *const shard_step_names[SHARD_STEPS];

/* See shard_adopt.h for these two. Their numbers are stored or sent. */
enum shard_stage { SHARD_STAGE_NONE = 0, SHARD_STAGE_BEGIN = 1, SHARD_STAGE_END = 2 };
enum shard_adoption {
    ADOPTION_UNRECORDED = 0, /* before format 4 */
    ADOPTION_NONE = 1,
    ADOPTION_BEGUN = 2,
    ADOPTION_LACKS_USERS = 3,
};

/* The comments above name the fields that a kind uses. */
struct shard_step {
    enum shard_step_kind kind;
    enum move_outcome outcome;
    bool forced;
    uint64_t id;
    kv_version sealed, epoch, former_epoch;
    struct digest self, store, partner;
    struct slice own_urls, urls, start, end, data;
    /* These two must be 0 before format 4. */
    uint64_t revision; /* unless it is 0, the map must have this revision */
    enum shard_stage stage;
};

/* Why a step is refused. The numbers are results of entries. */
enum shard_refusal {
    SHARD_TAKEN = 0, /* it is not */
    SHARD_LATE = 1,  /* the move is no longer in the state that the step was meant for */
    SHARD_BUSY = 2,
    SHARD_MIRRORED = 3,
    SHARD_DETACHED = 4,
    SHARD_NOT_DETACHED = 5,
    SHARD_NOT_OWNER = 6,
    SHARD_OWNER = 7,
    SHARD_NOT_EMPTY = 8,
    SHARD_OTHER_STORE = 9,
    SHARD_MAP_FULL = 10,
    SHARD_DECIDED = 11,
    SHARD_MAY_OWN = 12,
    SHARD_BAD_DATA = 13,
    SHARD_LEASE_TAKEN = 14,
    SHARD_OUTDATED = 15,
    SHARD_NOT_SHARDED = 16,
    SHARD_NOT_LAST = 17,
    SHARD_UNFINISHED = 18,
    SHARD_REFUSALS
};
extern const char *const shard_refusal_texts[SHARD_REFUSALS];
#define SHARD_LACKS_USERS                                                                          \
    "an adopted shard serves no keys until it has fetched the latest users and indexes; check "    \
    "that it can reach the other shards"

/* Returns whether the two sides are the source and the target of the same move. */
bool shard_bound(const struct shard_side *source, const struct shard_side *target);
/* Returns whether the source may send the target a page. */
bool shard_feeds(const struct shard_side *source, const struct shard_side *target);
/* Returns the step that follows from two sides, however old either of them is: SHARD_SEAL, SHARD_GIVE,
 * SHARD_OPEN, SHARD_RELEASE, SHARD_DROP, SHARD_CANCEL or SHARD_NO_STEP. */
struct shard_step shard_next(const struct shard_side *mine, const struct shard_side *theirs);
/*
 * Takes a step in an entry that has the version `*version`, or refuses it and changes nothing. GIVE, OPEN and ADOPT raise
 * that version above those of the other owner. `sealed` is as in the cluster's own side. IMPORT, CATALOG and
 * PURGE are only checked. The state machine adds their effects, and calls shard_purged after the last PURGE.
 * DISABLE is not passed to this function.
 */
enum shard_refusal shard_take(struct shard_map *map, const struct shard_step *step,
                              kv_version sealed, kv_version *version);
void shard_purged(struct shard_map *map);
bool shard_step_changes_map(enum shard_step_kind kind); /* false for IMPORT, CATALOG and PURGE */

/* A step is the payload of a COMMAND_SHARD. Decoding is safe on any input, borrows from `in`, and does not look
 * into `data`. */
int shard_step_append(struct buf *out, const struct shard_step *step);
bool shard_step_decode(struct slice in, struct shard_step *step);
bool shard_step_valid(const struct shard_step *step);

#endif
