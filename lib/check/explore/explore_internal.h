/*
 * Private declarations of the model checker (explore.h). Its files are:
 *
 *   node.c    nodes and messages, as structs and as bytes
 *   disk.c    logs and disks, crashes and restarts
 *   step.c    the effect of one event on one node, computed by the real core
 *   store.c   interning of nodes, messages and steps; symmetry
 *   seen.c    the set of fingerprints of visited states
 *   expand.c  the successors of a state
 *   check.c   invariants that involve several nodes
 *   progress.c  the check that a leader can be elected from every state
 *   search.c  the multithreaded breadth-first search
 *   path.c    reconstruction and printing of a counterexample
 */
#ifndef RAFTKV_EXPLORE_EXPLORE_INTERNAL_H
#define RAFTKV_EXPLORE_EXPLORE_INTERNAL_H

#include <pthread.h>
#include <stdatomic.h>

#include "lib/base/hash.h"
#include "lib/check/explore/explore.h"
#include "lib/raft/raft.h"

enum {
    CONFIGURATIONS_MAX = 8, /* in one log */
    WRITES_MAX = 6,         /* pending writes of one node */
    READS_MAX = 4,          /* pending reads of one node */
    SENT_MAX = 24,          /* messages sent by one step */
    PERMUTATIONS_MAX = 24,
    ITEM_BYTES_MAX = 2048, /* encoded size of a node or a message */
    NOW_US = 1000000000,   /* the clock value at which every step starts */
    HEARTBEAT_US = 1000,
    ELECTION_US = 1000000,
};

/* ---- values (node.c) ---- */

/* A configuration with one byte per id, lowest id first. Each byte holds the member's flags, the
 * MEMBER bit, and the id that it replaces. */
struct configuration {
    uint8_t index;
    uint64_t members;
};
enum { MEMBER = 8, REPLACES_SHIFT = 4 };

/* The entries from `first` to `last`. `terms` is indexed by log index. */
struct entries {
    uint8_t first, last;
    uint8_t configuration_count;
    uint8_t terms[EXPLORE_LOG_MAX + 1];
    struct configuration configurations[CONFIGURATIONS_MAX];
};

struct write {
    uint64_t persist;
    bool hard_state;
    uint8_t term, vote, removed, truncate_from;
    struct entries entries;
};

struct disk {
    uint8_t term, vote, removed;
    uint8_t snapshot;   /* the snapshot's index; 0: none */
    struct entries log; /* from index 1, including compacted entries, which the core cannot see */
};

struct node {
    uint8_t id;
    uint8_t life;       /* number of restarts; counted only when reads are explored */
    uint16_t led;       /* bit mask of the terms that it has ever led; survives crashes */
    struct entries log; /* in memory */
    struct disk disk;
    uint8_t write_count, read_count;
    struct write writes[WRITES_MAX];
    struct {
        uint8_t id, floor; /* floor: the highest committed index when the read began */
    } reads[READS_MAX];
};

/* A snapshot is installed when it arrives, and then a result message goes to its sender. */
enum message_kind { MESSAGE_RAFT, MESSAGE_SNAPSHOT, MESSAGE_SNAPSHOT_RESULT };

struct message {
    enum message_kind kind;
    struct raft_message raft; /* for the snapshot kinds, only from, to and snapshot_index matter */
    struct entries entries;   /* an append's entries, or the log that a snapshot covers */
};

struct bytes {
    uint32_t len;
    bool full;
    uint8_t data[ITEM_BYTES_MAX];
};

/* Encodes a node with its core. `rename` is as in raft_pack. */
void node_put(struct bytes *b, const struct node *n, const struct raft *core,
              const raft_id *rename);
/* Decodes a node, and unpacks its core. */
void node_get(const uint8_t *data, size_t len, const struct raft_options *options, struct node *n,
              struct raft *core);
void message_put(struct bytes *b, const struct message *m, const raft_id *rename);
void message_get(const uint8_t *data, struct message *m);

uint64_t members_of(const struct raft_configuration *c);
void configuration_of(struct raft_configuration *to, struct configuration from);
static inline uint8_t member_byte(uint64_t members, raft_id id)
{
    return (uint8_t)(members >> (8 * (id - 1)));
}

/* ---- logs and disks (disk.c) ---- */

void entries_truncate(struct entries *e, raft_index from);
void entries_add(struct entries *e, const struct entries *from, raft_index first, raft_index last);
void entries_add_configuration(struct entries *e, struct configuration c);
struct configuration entries_configuration(const struct entries *e, raft_index index);
uint64_t entries_terms(const struct entries *e); /* four bits per term, entry 1 lowest */
bool disk_has(const struct disk *d, raft_index index, raft_term term);
void disk_write(struct disk *d, const struct write *w);
struct raft_snapshot snapshot_of(const struct entries *log, raft_index index);
int node_start(struct node *n, const struct raft_options *options, struct raft *core, bool fresh);

/* ---- interning (store.c) ---- */

/* The facts about a node that the search needs without decoding it. */
struct view {
    uint64_t log, disk_log; /* terms, four bits each */
    uint64_t members;       /* latest configuration */
    uint64_t joint_members; /* the last joint configuration in the log, at joint_index */
    uint16_t led;
    uint8_t joint_index; /* 0: none */
    uint8_t last, commit, durable, snapshot;
    uint8_t term, disk_term, state;
    uint8_t write_count, read_count;
    bool has_leader;                  /* it knows a leader */
    bool is_late;                     /* EXPLORE_LATE may have an effect */
    bool asks;                        /* it is a follower with a pending read index request */
    uint8_t match[EXPLORE_NODES_MAX]; /* a leader's match indexes, by id - 1 */
};

struct node_item {
    uint32_t bytes;
    struct view view;
    const struct digest *hashes; /* by permutation */
    uint8_t data[];
};

struct message_item {
    uint32_t bytes;
    uint8_t kind, type, from, to;
    const struct digest *hashes;
    uint8_t data[];
};

/* The effect of an event on a node. */
struct result {
    uint32_t node; /* the node afterwards */
    uint32_t count;
    /* the successor that a retiring leader chose, perhaps by name; 0: none */
    uint8_t hands_over_to;
    bool nothing;          /* the event was refused or changed nothing */
    bool cut;              /* the step was skipped; see explore_report.cut */
    const char *violation; /* NULL: none */
    uint32_t messages[];
};

struct store;
struct scratch;

struct symmetry {
    uint32_t count;
    raft_id rename[PERMUTATIONS_MAX][EXPLORE_NODES_MAX + 1]; /* the first is the identity */
};
void symmetry_init(struct symmetry *s, const struct explore_options *options);

struct store *store_new(const struct symmetry *symmetry, atomic_uint_fast64_t *memory);
void store_free(struct store *s);
const struct node_item *store_node(const struct store *s, uint32_t id);
const struct message_item *store_message(const struct store *s, uint32_t id); /* ids start at 1 */
uint32_t store_add_node(struct store *s, const struct node *n, const struct raft *core);
uint32_t store_add_message(struct store *s, const struct message *m);
const struct result *store_find_step(const struct store *s, uint64_t key); /* NULL if not cached */
/* Caches the result, unless another thread already has. Returns the cached copy. */
const struct result *store_add_step(struct store *s, uint64_t key, const struct result *o);
void store_counts(const struct store *s, struct explore_report *report);

/* ---- a step of one node (step.c) ---- */

/* An event for a node, in 32 bits: either a kind with two small arguments, or a message id. The
 * heir bits optionally override the successor that a retiring leader chooses. */
enum {
    EVENT_MESSAGE = 1 << 30,
    EVENT_HEIR_SHIFT = 27,
    EVENT_NUMBER = (1 << EVENT_HEIR_SHIFT) - 1,
    EVENT_KIND_SHIFT = 16,
    EVENT_A_SHIFT = 8
};
static inline uint32_t event_of(enum explore_kind kind, uint32_t a, uint32_t b)
{
    return (uint32_t)kind << EVENT_KIND_SHIFT | a << EVENT_A_SHIFT | b;
}

struct scratch *scratch_new(const struct explore_options *options, struct store *store);
void scratch_free(struct scratch *s);
const struct result *step_node(struct scratch *s, uint32_t node, uint32_t event);
uint32_t step_start(struct scratch *s, raft_id id, bool is_voter, uint32_t voters);
void step_assertion_failed(void *argument, const char *text); /* for check_set_hook */
/* Repeats a step to obtain its decisions, one per line. The caller frees the result. */
char *step_trace(struct scratch *s, uint32_t node, uint32_t event);
/* for example "append of term 2 from node 1 …" */
char *step_message_text(struct scratch *s, uint32_t message);
enum { CHANGE_ADD, CHANGE_ADD_VOTER, CHANGE_PROMOTE, CHANGE_REMOVE, CHANGE_REPLACE };

/* ---- states ---- */

/* A state. Its fingerprint covers everything but `slot` and the order of the messages. */
struct state {
    uint64_t budgets;      /* remaining budgets, four bits each */
    uint64_t committed;    /* terms of all entries ever committed, four bits each */
    uint64_t committed_in; /* terms of the leaders that committed them */
    uint32_t slot;         /* its slot in struct seen */
    uint8_t committed_count;
    uint8_t message_count;
    uint32_t items[]; /* node ids in the store, by id - 1, then sorted message ids */
};

struct fingerprint {
    uint64_t hi, lo;
};

/* ---- visited states (seen.c) ---- */

#define SEEN_NO_PARENT UINT32_MAX
enum seen_result { SEEN_NEW, SEEN_OLD, SEEN_FULL };

struct seen {
    struct seen_slot *slots;
    uint64_t count; /* a power of two */
    atomic_uint_fast64_t used;
    uint64_t used_max;
};
void seen_init(struct seen *s, uint64_t slots);
void seen_release(struct seen *s);
void seen_prefetch(const struct seen *s, struct fingerprint f);
/* Doubles the table. Returns a map from old to new slot numbers, which the caller frees. */
uint32_t *seen_grow(struct seen *s);
enum seen_result seen_add(struct seen *s, struct fingerprint f, uint32_t parent, uint32_t *slot);
uint32_t seen_parent(const struct seen *s, uint32_t slot);
bool seen_is(const struct seen *s, uint32_t slot, struct fingerprint f);

/* ---- successors (expand.c) ---- */

struct action {
    enum explore_kind kind;
    uint8_t node; /* id - 1 */
    uint8_t a, b;
    uint32_t message; /* for DELIVER, DUPLICATE and SNAPSHOT_FAILS */
    uint32_t event;
    uint32_t lost; /* bit mask of the sent messages that are lost */
};

struct child {
    struct fingerprint fingerprint;
    struct action action;
    const struct result *outcome;
    uint64_t budgets, committed, committed_in;
    uint8_t committed_count;
    uint8_t gone; /* position of the consumed message; UINT8_MAX: none */
    const char *violation;
};

struct expansion {
    const struct explore_options *options;
    const struct symmetry *symmetry;
    struct store *store;
    struct scratch *scratch;
    uint32_t node_count;
    uint64_t cut;
    uint32_t count, size;
    struct child *children;
};
struct expansion *expansion_new(const struct explore_options *options,
                                const struct symmetry *symmetry, struct store *store);
void expansion_free(struct expansion *x);
void expand_root(const struct expansion *x, struct state *root);
void expand(struct expansion *x, const struct state *s);
/* Builds the successor state in `to`, which must have state_bytes() of space. */
void expand_child(const struct expansion *x, const struct state *s, const struct child *c,
                  struct state *to);
struct fingerprint expand_fingerprint(const struct expansion *x, const struct state *s);
size_t state_bytes(const struct explore_options *options);
static inline uint32_t budget_left(uint64_t budgets, enum explore_budget b)
{
    return (uint32_t)(budgets >> (4 * b)) & 15;
}

/* ---- invariants (check.c) ---- */

/* Checks what the child's step commits, and updates the child's commit history. Returns the
 * violated invariant, or NULL. */
const char *check_commit(const struct expansion *x, const struct state *s, struct child *c);
/* Checks a state in which node `changed` has just changed. Returns the violated invariant, or
 * NULL. */
const char *check_state(const struct expansion *x, const struct state *s, uint32_t changed);
const char *check_progress(const struct expansion *x, const struct state *s); /* progress.c */

/* ---- counterexamples (path.c) ---- */

/* Adds to the report the steps that lead to the state in `slot`. Leaves that state in `at`,
 * possibly with its nodes renamed. */
void path_walk(struct expansion *x, const struct seen *seen, uint32_t slot,
               struct explore_report *report, struct state *at);
/* Fills in the report's `violation` and `steps`. `slot` is the state before the violation. */
void path_tell(struct expansion *x, const struct seen *seen, uint32_t slot,
               struct explore_report *report);

#endif
