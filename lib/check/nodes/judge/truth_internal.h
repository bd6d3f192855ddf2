/*
 * What really happened. The first node that applies an entry shows the simulator the resulting state, so each cluster
 * has a list of commits with a snapshot of its keys and leases. The judge then requires that the model explains each
 * change by a client's request, and each response by a snapshot.
 */
#ifndef RAFTKV_NODES_TRUTH_INTERNAL_H
#define RAFTKV_NODES_TRUTH_INTERNAL_H

#include "lib/check/nodes/fault/faults_internal.h"
#include "lib/kv/lease/lease.h"

struct call;

/* A change of a key. The changes form a tree, which branches where a restore or promotion has lost writes. */
struct change {
    const struct change *former; /* NULL: the key has never existed before */
    const struct commit *commit;
    int key;
    const char *value; /* NULL: it was deleted */
    uint64_t version, timestamp, created, writes, lease;
};

static inline const struct change *present(const struct change *c)
{
    return c && c->value ? c : nullptr;
}

bool rows_equal(const struct change *a, const struct change *b); /* or both absent */
/* Returns the latest change up to that version, among this one and those before it. */
const struct change *change_at(const struct change *c, uint64_t version);

/* See metadata.c. The JSON values are shared between commits, and must not be changed. */
struct facts {
    struct state_header header;
    uint64_t cluster_ms;
    uint64_t configuration; /* the index of the entry with `members` */
    json_t *members;
    json_t *map;         /* NULL if the store is not sharded */
    json_t *indexes;     /* all of them, as they are listed */
    json_t *definitions; /* of those that are not being dropped, by name */
};

struct snapshot {
    const struct facts *facts;
    uint32_t owned;                  /* the keys that the cluster serves */
    uint8_t waiters[KEYS];           /* for each lock */
    const struct change *rows[KEYS]; /* the others are as they were when it last owned them */
    size_t lease_count;
    struct lease *leases; /* in the order of their ids */
    const struct membership *members;
    uint64_t all_keys;   /* under raftkv-etcd, a hash of all keys and their versions */
    uint64_t compaction; /* the revision of the last Compact */
    json_t *contenders;  /* the keys of etcd's locks and elections, each with its KeyValue */
};

const struct lease *snapshot_lease(const struct snapshot *s, uint64_t id); /* or NULL */

struct commit {
    struct cluster *cluster;
    uint64_t number; /* among those of all clusters */
    uint64_t index, version, serial, timestamp;
    bool unversioned;          /* it has changed no key, and so has the version before it */
    uint64_t floor, compacted; /* as in struct state_header, and state_readable */
    uint64_t applied_at;
    /* The earliest time at which this or a later entry was applied or acknowledged. */
    uint64_t known_at;
    uint64_t outcome; /* a hash of the result, on which all members must agree */
    int op;           /* enum command_op; 0 if the entry is no command */
    uint64_t waiter;  /* for a lock; 0: none */
    uint32_t changed;
    bool changes_leases, moving;
    bool apart; /* its cluster was still a store of its own, without keys */
    bool changes_indexes;
    uint64_t term;
    const struct snapshot *before, *after;
    const struct call *cause; /* the judge sets it */
};

static inline struct commit *cluster_latest(const struct cluster *c)
{
    return c->commit_count > 0 ? c->commits[c->commit_count - 1] : nullptr;
}

/* Finds what a key was at a version, according to a cluster. Returns false if it cannot know, because it had given
 * the key away by then, or has not reached the version. */
bool truth_at(const struct cluster *c, int key, uint64_t version, const struct change **out);
const struct change *truth_head(int key); /* its latest change that is not lost */
bool truth_lost(const struct change *c);  /* a restore or promotion has lost it */
uint64_t truth_gained(const struct commit *c,
                      int key);             /* the version at which its cluster got the key */
bool truth_expired(const struct change *c); /* it is a delete because a lease has run out */
bool truth_sharded(void);
/* Returns the member that a node is, or NULL. Under raftkv-etcd that may not have its name yet. */
const struct member_address *truth_place_of(const struct node *n, const struct membership *m);
/* Waits until a node is the first to apply a step of a mirror, a shard or a membership change, and returns it. */
struct node *truth_await_step(uint64_t until);
void truth_step(struct node *n, enum aim aim); /* ends those waits, and those of faults */

/* ---- metadata.c ---- */
void metadata_read(struct commit *x, struct state *s, struct snapshot *now);
bool metadata_logged(const struct cluster *c,
                     const json_t *members);      /* a node had them in its log */
bool metadata_always_voted(const struct node *n); /* in all of those */
const char *digest_shown(struct digest d);

/* revisions.c predicts the version of each new commit of raftkv-etcd. `before` is NULL for the first. */
void revisions_follow(struct commit *x, const struct commit *before, struct state *s,
                      struct snapshot *now);
bool revisions_are_dense(const struct commit *x);

/* retention.c checks each new commit of raftkv-etcd. */
void retention_register(void);
void retention_follow(const struct commit *x, bool by_leader);

/* sessions.c checks each entry at its first application, for which `x` was recorded. */
void sessions_follow(const struct commit *x, const struct state *s, const struct entry *e,
                     const struct apply_result *result);

#endif
