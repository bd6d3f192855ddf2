/*
 * What a node remembers in order to tell a member from a copy of its data directory. Both have the same id, so a copy
 * looks like a member that has moved. README.md has the rules.
 *
 * This module does no I/O. A zeroed table is empty.
 */
#ifndef RAFTKV_POLICY_COPY_TABLE_H
#define RAFTKV_POLICY_COPY_TABLE_H

#include "lib/base/buf.h"
#include "lib/replica/replica.h"

/* The latest directory of a member that can have taken part in the cluster. An id of 0 marks an unused one. */
struct move {
    raft_id id;
    uint64_t decided_ms, moves; /* as in its incarnation */
    uint64_t place;             /* the hash of its address */
};

/* What a node says of itself in a hello and in the answer to one. Release 0.5.0 says nothing, which gives zeros. */
struct incarnation {
    uint64_t run;         /* random for each start */
    raft_index arrived;   /* its last entry when it first started at its present address */
    raft_index committed; /* the last committed entry on its disk; 0 until `arrived` is durable */
    uint64_t decided_ms;  /* when an operator last let this directory take the member over */
    uint64_t code; /* not 0 if the node knows that it is a copy; an operator's decision names it */
    uint64_t election_timeout_ms;
    uint64_t moves; /* how often its directory has started at another address than before */
    struct move counted[RAFT_MEMBERS_MAX]; /* the moves of members that it knows to count */
};

enum { INCARNATION_BYTES = (7 + 4 * RAFT_MEMBERS_MAX) * HEX64_BYTES };
const char *incarnation_encode(const struct incarnation *i, char out[INCARNATION_BYTES]);
struct incarnation incarnation_decode(const char *text);      /* zeros if it is NULL or malformed */
uint64_t incarnation_moves_hash(const struct incarnation *i); /* 0 if it counts no move */
/* Returns the token that the node's Raft messages carry. The token changes with the counted moves,
 * so that each receiver asks for them. */
uint64_t incarnation_token(const struct incarnation *i);
uint64_t copy_place(const char *url);

enum copy_kind {
    COPY_FREE,
    COPY_OWNER,  /* the node that was last seen to be that member */
    COPY_BARRED, /* an address that has claimed the id beside its owner */
    COPY_HEARD,  /* a copy that advertises its owner's address, which cannot be barred */
};

struct copy_record {
    enum copy_kind kind;
    raft_id id;
    char url[LIMIT_URL_BYTES + 1]; /* the one that the node advertises */
    raft_index committed;          /* of an owner */
    uint64_t moves;                /* of an owner */
    uint64_t decided_ms;
    uint64_t heard_us; /* when a copy last made its claim; it is not stored */
};

enum {
    COPY_RECORDS = 4 * RAFT_MEMBERS_MAX,
    COPY_TABLE_BYTES = (COPY_RECORDS + 4) * (LIMIT_URL_BYTES + 6 * HEX64_BYTES) + INCARNATION_BYTES,
};

struct copy_table {
    struct incarnation own; /* `run`, `committed` and `election_timeout_ms` are not stored */
    uint64_t arrived_at;    /* the hash of the address to which `own.arrived` belongs */
    char home[LIMIT_URL_BYTES + 1];     /* where this node has last been known as the member */
    bool home_is_stale;                 /* this node is in doubt even there; see README.md */
    char original[LIMIT_URL_BYTES + 1]; /* if this node is a copy: where the member is */
    struct copy_record records[COPY_RECORDS];
};

/* Returns whether the node that advertises `url` must not be taken for the member, even if that is silent. A barred
 * address does not count if it is the member's known one, because then the log has decided. */
bool copy_table_excludes(const struct copy_table *t, raft_id id, const char *url,
                         const struct incarnation *i, const char *known);
void copy_table_note_owner(struct copy_table *t, raft_id id, const char *url,
                           const struct incarnation *i);
/* Records a copy of the member `id`. Returns the record, whose `heard_us` the caller sets. A full
 * table forgets the copy that has been silent longest. */
struct copy_record *copy_table_note_copy(struct copy_table *t, raft_id id, const char *url,
                                         const struct incarnation *i, const char *known);
/* Returns whether this is a copy that has made its claim lately. */
bool copy_record_is_live(const struct copy_record *r, uint64_t now_us);
void copy_table_keep_members(struct copy_table *t, const struct raft_configuration *c);

/* Lets the move of a member's owner count, so that its former directories are refused. Unless `url` is NULL, the owner must be there. */
void copy_table_count_move(struct copy_table *t, raft_id id, const char *url);
void copy_table_count_own_move(struct copy_table *t, raft_id self);
/* Returns whether a move counts that has taken the member away from the directory `m`. */
bool copy_table_supersedes(const struct copy_table *t, const struct move *m);
/* Returns whether the table has neither this move nor a later one of its member. */
bool copy_table_lacks_move(const struct copy_table *t, const struct move *m);
/* Returns whether another node counts a move that has taken this node's member elsewhere. */
bool copy_table_is_disowned(const struct copy_table *t, const struct incarnation *other,
                            raft_id self);
/* Takes over the moves that another member counts, unless it disowns this node. */
void copy_table_learn_moves(struct copy_table *t, const struct incarnation *other, raft_id self,
                            const struct raft_configuration *c);

/* These convert the table to and from its text, which names its member and has a checksum. Decoding
 * a damaged text, or another member's, gives an empty table. It returns false for a damaged one. */
void copy_table_encode(const struct copy_table *t, struct digest cluster, raft_id self,
                       struct buf *out);
bool copy_table_decode(const char *text, struct digest cluster, raft_id self, struct copy_table *t);

#endif
