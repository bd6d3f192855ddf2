/*
 * The data that travels between shards, and what a state holds about its moves. The functions that take a state
 * run on the state machine thread.
 *
 * The target of a move states its position, the source answers with a page, and the target logs that as a
 * SHARD_IMPORT. A page has the present rows of
 *
 *   - the keys and leases that have changed since the position, as the history and the journal show;
 *   - the next leases and keys after the position's cursor, until the copy is whole;
 *   - the sessions that have been used since the position.
 *
 * The target's copy is hidden, so it need not be the source's state of any one version. It equals the source's
 * present state after a page that is "current", which means that nothing was left for a later one. The source
 * thus holds no snapshot, and a page can end anywhere.
 *
 * A lease moves with its home, which is the first key that was attached to it. If all its present keys are on
 * the other side of a border, a source in format 4 makes one of them its home instead of cancelling the move.
 */
#ifndef RAFTKV_KV_SHARD_PAGE_H
#define RAFTKV_KV_SHARD_PAGE_H

#include "lib/kv/shard/shard.h"
#include "lib/kv/watch/history.h"

enum {
    SHARD_CURSOR_BYTES = 1 + SYSTEM_KEY_BYTES,
    SHARD_PAGE_BYTES_MAX = LIMIT_ENTRY_BYTES - 1024,
    SHARD_CATALOG_BYTES_MAX = 8 << 20,
    SHARD_MESSAGE_BYTES_MAX = LIMIT_ENTRY_BYTES + SHARD_MAP_BYTES_MAX + (16 << 10),
};

/* How far a target has got. A purge uses only the cursor. */
struct shard_position {
    uint64_t pages;  /* the number that it has imported */
    uint64_t copied; /* the keys that the cursor has passed */
    struct event_position events;
    kv_version journal_version; /* these two name the next row of the journal */
    uint32_t journal_row;
    /* The target has the sessions that were last used up to this index of the source's log. */
    raft_index sessions_at;
    bool whole;   /* the cursor has reached the end */
    bool current; /* these two are as in struct shard_side */
    kv_version sealed;
    uint32_t cursor_len;
    uint8_t cursor[SHARD_CURSOR_BYTES]; /* the table and the key of the last row */
};
/* Returns the version up to which the source need not keep its changes for this target. */
kv_version shard_position_version(const struct shard_position *at);

/* Returns the state's map, which is valid until the next entry is applied, or NULL after an error of the base. */
const struct shard_map *state_shards(struct state *s, struct err *err);
/* The same, with the rest of the cluster's side and its position. */
int state_shard_side(struct state *s, struct shard_side *side, struct shard_position *at,
                     struct err *err);
/* Measures the disk space that the flush of the next SHARD_PURGE needs. */
int state_purge_cost(struct state *s, uint64_t *bytes, struct err *err);
/* Finds the home of a lease that this cluster owns, and otherwise returns ERR_LEASE_UNKNOWN. `home` needs space
 * for a key. */
int state_lease_home(struct state *s, uint64_t id, struct buf *home, struct err *err);

/* A page ends after this much. It has at least one item, however large that is. */
struct shard_page_limits {
    uint32_t bytes, items, events, sessions;
    bool with_gaps; /* the receiver has format 4, so it can take them; see gaps.h */
};
extern const struct shard_page_limits shard_page_limits_default;

/* Why no page can be made. */
enum { SHARD_FAILURE_LEASES = 128 };
struct shard_failure {
    enum move_outcome outcome; /* MOVE_OPEN: it can */
    /* For MOVE_LEASE_SPANS: the ids of some leases that have a key across a border from their home, as u64. */
    size_t leases_len;
    uint8_t leases[SHARD_FAILURE_LEASES * sizeof(uint64_t)];
};
/* Returns the source's SHARD_CANCEL, which borrows from `failure`. */
struct shard_step shard_failure_step(const struct shard_move *move,
                                     const struct shard_failure *failure);

/* Appends the page for a target for which shard_feeds holds. The buffer's limit must leave SHARD_PAGE_BYTES_MAX
 * for it. If the move cannot succeed, it says so in `*failure` instead. Returns 0,
 * ERR_FUTURE_VERSION if the target has pages from a later state, or an error from the base. */
int state_shard_export(struct state *s, const struct shard_position *at,
                       const struct shard_page_limits *limits, struct buf *page,
                       struct shard_failure *failure, struct err *err);
/* Appends a page without rows and sessions, which must fit. The simulator's scripted partner has no state to export. */
void shard_page_append_empty(struct buf *out, kv_version version,
                             const struct shard_position *next);
/* Appends the data of a SHARD_CATALOG for a cluster that has the catalog of version `since`. If that cluster
 * refuses it as SHARD_BAD_DATA, the two catalogs have diverged, and `since` must be 0. Returns ERR_TOO_LARGE if
 * the data exceeds SHARD_CATALOG_BYTES_MAX, or an error from the base. */
int state_shard_catalog(struct state *s, kv_version since, struct buf *out, struct err *err);
/* Returns the base of a session, as shard_session.c defines it, or 0 if the state lacks the session. */
kv_version state_session_base(const struct state *s, struct slice name);
/* Returns the sequence number of a session's latest request, or 0 if the state lacks the session. */
uint64_t state_session_seq(const struct state *s, struct slice name);

/* Returns the key by which a request with these steps finds its shard. It is empty for the first range. */
struct slice shard_key_of_steps(struct slice steps);
/* Adds what the command touches, apart from its leases. */
void shard_reach_command(struct shard_reach *r, const struct command *c);

/* What two clusters send each other, as a request and as its reply. */
struct shard_message {
    struct digest cluster; /* the sender's id */
    /* If the sender is not the leader, this is the leader's URL or empty, and the rest is zero. */
    bool leads;
    struct slice leader;
    struct shard_side side;
    struct shard_position position;
    /* Why the sender, a target, has refused the last page; MOVE_OPEN if it has not. */
    enum move_outcome failure;
    bool wants_whole_catalog;
    /* Only a reply has data, which is that of a step of this kind: SHARD_IMPORT or SHARD_CATALOG. A request
     * repeats the kind of the last reply. */
    enum shard_step_kind kind;
    struct slice data;
};
int shard_message_append(struct buf *out, const struct shard_message *m); /* the data comes last */
/* It is safe on any input. The side then points to `map`, which has no revision if the sender has none. */
bool shard_message_decode(struct slice in, struct shard_message *m, struct shard_map *map);

#endif
