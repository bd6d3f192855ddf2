/* What the files that cause faults share. */
#ifndef RAFTKV_NODES_FAULTS_INTERNAL_H
#define RAFTKV_NODES_FAULTS_INTERNAL_H

#include "lib/check/nodes/world_internal.h"

/* ---- fleet.c ---- */
const char *node_directory(const struct node *n); /* the one that has RaftKV's files */
void node_hold(const struct node *n);             /* it is not started again until it is released */
void node_release(const struct node *n);

/* ---- raft_states.c ---- */
uint64_t raft_states_id(const struct node *n);    /* 0 until it has entered a cluster */
void raft_states_forget(const struct node *n);    /* its directory is gone */
void raft_states_roll_back(const struct node *n); /* its directory is an earlier copy */

/* ---- aims.c ---- */

/* The situations for which a fault can wait. Those that include a rename come first. */
enum aim {
    AIM_ROLL,
    AIM_COPY,
    AIM_INSTALL,
    AIM_SEND,
    AIM_CONVERSION,
    AIM_START,
    AIM_REPAIR,
    AIM_RECEIVE,
    AIM_FLUSH,
    AIM_VOTE,
    AIM_TRANSFER,
    AIM_KEYS,
    AIM_MEMBERS,
    AIM_MARK,
    AIMS,
    AIMS_WITH_RENAME = AIM_RECEIVE
};

void aims_register(void);
void aims_pass(enum aim aim); /* the node whose code is running is in that situation */
/* These wait until a node is in a situation, and return the node to strike, or NULL at the time `until`. The second
 * waits for a sync that begins while a rename of that situation is not durable. */
struct node *aims_await_any(struct prng *p, uint64_t until);
struct node *aims_await_rename(struct prng *p, enum aim aim, uint64_t until);

/* ---- damage.c ---- */

enum damage_kind {
    DAMAGE_NONE,
    DAMAGE_BIT,
    DAMAGE_LOST,
    DAMAGE_ZEROS,
    DAMAGE_MISDIRECTED,
    DAMAGE_CUT,
    DAMAGE_DELETED,
    DAMAGE_WIPE,
    /* Only unattended runs have the rest. */
    DAMAGE_UNREADABLE,
    DAMAGE_OLD_ENTRIES,
    DAMAGE_STATES,
    DAMAGE_DIVERGENCE,
    DAMAGE_MACHINE
};

struct damage {
    bool present;    /* the node's files may be damaged */
    bool found;      /* the operator knows that the node cannot go on */
    bool of_record;  /* the file is one of those in the folder proxy of raftkv-etcd */
    bool lost_power; /* at any time in the run */
    unsigned exits;  /* because of this damage */
    unsigned wipes;  /* of its directory in the whole run; each gives it another id */
    uint64_t id;     /* the one that it had when it was damaged */

    /* The rest is for unattended runs. */
    bool of_log;          /* what is `present` may include the log */
    bool of_old_entries;  /* it is in entries that the state has, and no start has dropped them */
    bool replaced;        /* that log is gone, and the node is to become a new member */
    bool gone;            /* its machine is lost */
    bool cramped;         /* its disk cannot hold a second state until it deletes this one */
    uint64_t generation;  /* the latest of the state that may be damaged */
    bool flushes_wrongly; /* its next flush makes its state diverge */
    bool diverges;        /* its state may differ from the majority's, */
    bool diverged;        /* or may have at any time in the run */
    bool disputed;        /* a new state need not end that */
    uint64_t quarantined; /* since when its repair record says that it differs; or 0 */
};

void damage_register(void);
struct damage *damage_of(const struct node *n);
bool cluster_is_damaged(const struct cluster *c);
bool cluster_has_diverged(const struct cluster *c); /* a member may have, at any time */
/* Counts the voters that may still leave the cluster, and on which its majority must therefore not depend. */
void damage_expect_departures(const struct cluster *c, int more);
/* Returns false if the cluster cannot spare the node. If that is stopped first, it starts again at `until`. */
bool damage_strike(struct prng *p, struct node *n, enum damage_kind kind, uint64_t until);
/* Damages the states of the other members, as far as the cluster can spare them. */
bool damage_strike_states(struct prng *p, const struct node *kept, uint64_t until);
bool damage_strike_old_entries(struct prng *p, struct node *n, uint64_t until);
void damage_forget_member(struct node *n); /* it has lost its log, and with that its id */
void damage_erase(struct node *n);         /* deletes its directory; it must not run */
/* Returns whether a command's error names a diverged state, or a record of raftkv-etcd that is damaged. */
bool damage_is_named(const char *line);
bool damage_explains_exit(const struct node *n, int status, const char *last_line);

/* ---- old_entries.c ---- */
void old_entries_register(void);
bool old_entries_spoil(struct prng *p, const struct node *n); /* false if it has none */

/* ---- remedies.c; only the operator's thread may call these while it runs ---- */
void remedies_register(void);
void remedies_apply(void);  /* to the damage that is known */
void remedies_finish(void); /* after the faults; it also looks for damage that no node has met */

/* ---- healing.c; all but the first are for unattended runs ---- */
struct client;
struct commit;
void healing_register(void);
void healing_start(void); /* when the clusters have begun */
void healing_follow(const struct commit *x);
bool healing_allows(const struct node *victim, bool of_log); /* more damage, or only to its state */
/* These two return false if the cluster cannot spare the node. */
bool healing_lose_machine(struct node *victim);
bool healing_diverge(const struct node *victim);
/* Waits after the faults until all clusters have healed. Returns false if the damage was too great for that; the
 * cluster has then been stopped. */
bool healing_finish(struct client *prober);

/* ---- repairs.c ---- */
struct raft_message;
void repairs_register(void);
void repairs_require_diverged(void); /* each such state that has been replaced is still there */
void repairs_logged(const struct node *n, const char *line);
void repairs_hear(const struct node *n, const struct raft_message *m); /* that its core receives */
void repairs_state_sent(const struct node *sender);
void repairs_state_replaced(const struct node *n, uint64_t generation);
bool repairs_explain_exit(const struct node *n, int status, const char *last_line);

/* ---- directories.c ---- */
void directories_register(void);
/* Verifies the directories of a cluster's members together, and does nothing else. */
void directories_compare(const struct cluster *c);
/* Returns whether the directory of one stopped node passes the verification. */
bool directories_pass(const struct node *n);
/* Verifies all directories, after all nodes have stopped. */
void directories_verify(void);

#endif
