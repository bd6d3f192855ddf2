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

/* What a node says of itself in a hello and in the answer to one. Release 0.5.0 says nothing, which gives zeros. */
struct incarnation {
    uint64_t run;         /* random for each start */
    raft_index arrived;   /* its last entry when it first started at its present address */
    raft_index committed; /* the last committed entry on its disk; 0 until `arrived` is durable */
    uint64_t decided_ms;  /* when an operator last let this directory take the member over */
    uint64_t code; /* not 0 if the node knows that it is a copy; an operator's decision names it */
    uint64_t election_timeout_ms;
    uint64_t moves; /* how often its directory has started at another address than before */
};

enum { INCARNATION_BYTES = 7 * HEX64_BYTES };
const char *incarnation_encode(const struct incarnation *i, char out[INCARNATION_BYTES]);
struct incarnation incarnation_decode(const char *text); /* zeros if it is NULL or malformed */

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
    /* An owner's moves: those that it has last named, which are not stored, and those that can count in elections. */
    uint64_t named_moves, moves;
    uint64_t decided_ms;
    uint64_t heard_us; /* when a copy last made its claim; it is not stored */
};

enum {
    COPY_RECORDS = 4 * RAFT_MEMBERS_MAX,
    COPY_TABLE_BYTES = (COPY_RECORDS + 4) * (LIMIT_URL_BYTES + 6 * HEX64_BYTES),
};

struct copy_table {
    struct incarnation own; /* only `arrived`, `decided_ms`, `code` and `moves` are stored */
    uint64_t arrived_at;    /* the hash of the address to which `own.arrived` belongs */
    char home[LIMIT_URL_BYTES + 1];     /* where this node has last been known as the member */
    char original[LIMIT_URL_BYTES + 1]; /* if this node is a copy: where the member is */
    struct copy_record records[COPY_RECORDS];
};

/* Returns whether the node that advertises `url` must not be taken for the member, even if that is silent. A barred
 * address does not count if it is the member's known one, because then the log has decided. */
bool copy_table_excludes(const struct copy_table *t, raft_id id, const char *url,
                         const struct incarnation *i, const char *known);
void copy_table_note_owner(struct copy_table *t, raft_id id, const char *url,
                           const struct incarnation *i);
/* Reports the address that the log has for a member, or will have. If its owner is there, a directory that has not been there is outdated. */
void copy_table_note_logged(struct copy_table *t, raft_id id, const char *url);
/* Returns the record, whose `heard_us` the caller sets. A full table forgets the copy that has been silent longest. */
struct copy_record *copy_table_note_copy(struct copy_table *t, raft_id id, const char *url,
                                         const struct incarnation *i, const char *known);
/* Returns whether this is a copy that has made its claim lately. */
bool copy_record_is_live(const struct copy_record *r, uint64_t now_us);
void copy_table_keep_members(struct copy_table *t, const struct raft_configuration *c);

/* The answer to a hello continues its incarnation with the moves that count, for members that do not reach the new addresses. */
enum { COPY_MOVES_BYTES = INCARNATION_BYTES + RAFT_MEMBERS_MAX * 3 * HEX64_BYTES };
void copy_table_append_moves(const struct copy_table *t, char incarnation[COPY_MOVES_BYTES]);
/* Takes over those that have led to the addresses in `logged`. The text may be NULL. */
void copy_table_learn_moves(struct copy_table *t, const char *incarnation,
                            const struct membership *logged);

/* The text names its member and has a checksum. Decoding any other gives an empty table. */
void copy_table_encode(const struct copy_table *t, struct digest cluster, raft_id self,
                       struct buf *out);
void copy_table_decode(const char *text, struct digest cluster, raft_id self, struct copy_table *t);

#endif
