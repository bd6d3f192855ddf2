/*
 * Address discovery: where the members of the cluster can be reached now.
 *
 * The log records an address for each member. A member that restarts at another address, with
 * the same member id, is found again without an operator. For that, nodes send a hello once a
 * second. A hello is a request that the receiver answers with its id and the addresses of the
 * members.
 *
 *     a node that                    sends a hello to
 *     has no leader                  every member at its known address, and every member that the
 *                                    answers list and this node does not know
 *     has another address than the   its leader
 *     one in the log
 *     is the leader                  each member, to learn whether the member can reach it: until
 *                                    it can, and then every few seconds
 *     is any member                  each member, until that has answered, and again after commits
 *     has no leader, or is the       the seed URLs (--cluster and --join); the answer names the
 *     leader and misses a member     member that is there
 *
 * A hello carries a claim: the id and the URL of its sender. The receiver verifies the claim
 * before it answers. It probes the sender's known address and, if the sender does not answer
 * there, the claimed one. If the sender answers there, that is its address from then on, and the
 * leader writes it into the log as a configuration with the same members. So a hint may come
 * from anywhere, but an address is accepted only if the member with that id answers at it. An
 * address that works is kept whatever the member claims, because an operator may have given a
 * better one to `member add`.
 *
 * A claim is refused if another node with that id answers at the known address, or if the table of
 * copies excludes its sender (copy_table.h). A node's Raft messages count only once it has
 * answered at its known address, or has made a claim that was not refused.
 *
 * A cluster moves to TLS in the same way. An https address replaces an http one that still works,
 * but the leader writes it into the log only once every member has one, because a member of an
 * earlier release could not use it. A node that requires TLS reads every http address as https.
 *
 * This module makes decisions and does no I/O (`make lint-pure` checks that). The time is passed
 * with each call, and all actions go through struct discovery_io. It holds no resources and
 * needs no release.
 */
#ifndef RAFTKV_POLICY_DISCOVERY_H
#define RAFTKV_POLICY_DISCOVERY_H

#include "lib/policy/copy_table.h"
#include "lib/replica/replica.h"

enum { DISCOVERY_SEEDS_MAX = 32 };

/* What the answer to a claim says about the claim's sender. */
enum discovery_reach {
    DISCOVERY_REACHED_KNOWN, /* it was reached at another address, or the answer does not say */
    DISCOVERY_REACHED_THERE, /* it was reached at the claimed address */
    DISCOVERY_NOT_REACHED,
    DISCOVERY_REACH_LATER, /* an earlier claim of it is still being verified */
    DISCOVERY_COPY,        /* it is not the member, but runs on a copy of its data directory */
    DISCOVERY_REACHES
};

/* The answer to a hello, from a node of this cluster. All of it is borrowed. */
struct discovery_hello {
    raft_id id;
    const char *url; /* the URL that the node advertises */
    const struct member_address *members;
    uint32_t member_count;
    enum discovery_reach reach;
    struct incarnation incarnation;
};

/* A hello that is to be sent. The owner keeps a copy and passes it to discovery_answered. */
struct discovery_question {
    char url[LIMIT_URL_BYTES + 1];
    uint32_t timeout_ms;
    raft_id to; /* the member that is expected at the URL, or 0 for any */
    /* If NULL, the hello carries this node's claim. Otherwise it carries no claim, and is a
     * probe that verifies the claim of this request. */
    void *request;

    /* The following fields are private, and used only by address probes. */
    char claimed[LIMIT_URL_BYTES + 1];
    struct incarnation claimant;
    bool contested;     /* another node than the claimant has answered the first address probe */
    bool at_claimed;    /* this is the second address probe, at the claimed address */
    bool known_answers; /* the first address probe, at the known address, succeeded */
};

/* Events for the log. Each comes with a member and a URL. */
enum discovery_event {
    DISCOVERY_MEMBER_MOVED, /* the member, still with its former address, was found at the URL */
    DISCOVERY_MOVE_WRITTEN, /* this leader has appended the member's new URL to the log */
    DISCOVERY_SELF_MOVED,   /* the log has this node at another address than the URL */
    DISCOVERY_UNREACHABLE,  /* the member does not reach this node at the URL */
    DISCOVERY_LOOPBACK,     /* the member has a loopback URL, but other members do not */
    DISCOVERY_COPY_HEARD,   /* a copy of the member advertises the URL */
};

/* No callback may call a function of this module that changes its state. */
struct discovery_io {
    void *self;
    /* Sends a hello. Exactly one discovery_answered follows, unless the node stops. */
    void (*ask)(void *self, const struct discovery_question *q);
    /* Answers the request that was given to discovery_claimed. */
    void (*reply)(void *self, void *request, enum discovery_reach reach);
    /* Messages to this member go to this URL from now on. */
    void (*route)(void *self, raft_id id, const char *url);
    void (*report)(void *self, enum discovery_event event, const struct member_address *member,
                   const char *url);
};

/* The strings and the table are borrowed for the life of the module. */
struct discovery_options {
    raft_id id;
    const char *advertise;
    bool tls_only;  /* this node makes no connections without TLS */
    bool log_fixed; /* only an operator changes an address in the log, as in etcd */
    uint64_t election_timeout_us;
    const char *seeds[DISCOVERY_SEEDS_MAX];
    uint32_t seed_count;
    struct copy_table *copies; /* the module's owner stores the table on disk */
};

/* What is known of a member's address apart from the log, and whether it reaches this node. */
struct whereabouts {
    struct member_address today; /* the discovered address; an empty URL means the one in the log */
    char logged[LIMIT_URL_BYTES + 1];
    bool own_word;      /* the member itself advertises that address */
    bool asked;         /* a hello to it is in flight */
    bool silent;        /* the last hello was not answered, or was answered by another node */
    bool looked_for;    /* a claim of it is being verified */
    bool reached;       /* it reports that it can reach this node */
    bool reached_there; /* it can do so at the address that this node advertises */
    unsigned unreached; /* consecutive answers in which it reports that it cannot */
    bool loopback_said;
    bool committed;               /* when it last answered, it named a commit index */
    uint32_t election_timeout_ms; /* as it has last said, or 0 */
    uint64_t token;               /* of the node whose Raft messages count */
    struct move answered;         /* the directory that has last answered as the member */
    uint64_t answered_at;         /* the copy_place() of the URL at which it did so */
    bool counts_moves;            /* that node does not run release 0.5.0 */
    uint64_t seen_us;             /* when it last answered; 0 if it has not */
    raft_index seen_commit;       /* this node's commit index at that time */
    uint64_t reached_us;          /* when it last reported whether it can reach this node */
    uint64_t written_us;          /* when this node last wrote its address into the log */
};

/* All fields are private. */
struct discovery {
    struct discovery_options options;
    struct discovery_io io;
    struct replica *replica;
    struct whereabouts whereabouts[RAFT_MEMBERS_MAX];
    raft_id outsider; /* the last sender that was no member, as the leader of a new node is */
    uint64_t outsider_token;
    unsigned strangers_asked; /* hellos in flight to URLs whose owner is not known */
    bool addresses_due;       /* the leader may have an address to write into the log */
    /* There is a new leader, so the next discovery_iterate() polls at once. */
    bool poll_due;
    raft_term reached_term; /* the term to which the members' reachability reports belong */
    unsigned leader_missed; /* consecutive claims of the leader that could not be verified */
    bool own_said;          /* DISCOVERY_SELF_MOVED was reported */
    uint64_t unreached_said_us;
};

void discovery_init(struct discovery *d, const struct discovery_options *options,
                    const struct discovery_io *io, struct replica *replica);

/* ---- events from the owner ---- */

/* The owner calls these after discovery_init(), and from the replica's callbacks of the same
 * names. */
void discovery_membership(struct discovery *d, const struct membership *m);
void discovery_state_changed(struct discovery *d);
/* The owner calls discovery_poll() once a second and discovery_iterate() once in each loop
 * iteration, but not while the node is stopping. Both may change the replica. */
void discovery_poll(struct discovery *d, uint64_t now_us);
void discovery_iterate(struct discovery *d, uint64_t now_us);
/* Names one of several URLs that the member has been given. The owner repeats this for each of them after each
 * discovery_poll(). The member is then watched, and is looked for there while it is silent at its known address. */
void discovery_offer(struct discovery *d, raft_id id, const char *url);

/* Reports the end of a hello that io.ask has sent. `hello` is NULL if no node of this cluster
 * answered. */
void discovery_answered(struct discovery *d, const struct discovery_question *q,
                        const struct discovery_hello *hello, uint64_t now_us);
/* Handles a hello which claims that member `by` is at `url`. Returns true if io.reply answers
 * the request, now or later, and false if the claim is ignored and the owner has to answer. */
bool discovery_claimed(struct discovery *d, raft_id by, const char *url,
                       const struct incarnation *claimant, void *request, uint64_t now_us);
/* Returns whether the node at `url` is at a new address, and counts moves that contradict this node's cluster. Either of the two
 * may belong to a cluster of copies, so its answers must be treated as none. */
bool discovery_is_apart(const struct discovery *d, raft_id id, const char *url,
                        const struct incarnation *i);
/* Returns whether a request with that incarnation_token() may go to Raft. If not, the member is asked. */
bool discovery_admits(struct discovery *d, raft_id id, uint64_t token);
/* Reports that a node with this id, name and advertised URL has answered at `url`. Returns true
 * if it is a member that advertises that URL, which then becomes its address. */
bool discovery_met(struct discovery *d, const struct member_address *node, const char *url);

/* ---- queries ---- */

/* Copies the URL at which a node tries to reach another that is said to be at `url`. */
void discovery_usable_url(bool tls_only, const char *url, char out[LIMIT_URL_BYTES + 1]);
/* Returns the current address of a member, or NULL if the id is not known. */
const struct member_address *discovery_address(const struct discovery *d, raft_id id);
/* Copies the addresses that this node lists in its answer to a hello, and returns their number. */
uint32_t discovery_list(const struct discovery *d, struct member_address out[RAFT_MEMBERS_MAX]);
/* Returns whether Raft's requests may go to the member's current address. They may not while the member's former
 * directory can be there, because replies name no run. */
bool discovery_may_call(const struct discovery *d, raft_id id);
/* Returns true if the member that a hello was meant for did not answer it, so that cached
 * connections and name lookups for the URL are suspect. Must be called before
 * discovery_answered(). */
bool discovery_misdirected(const struct discovery *d, const struct discovery_question *q,
                           const struct discovery_hello *hello);
/* Returns true if this node hears from its leader but cannot reach it, so forwarded requests are
 * lost. */
bool discovery_leader_missed(const struct discovery *d);
/* Returns the election timeout of another member, or 0 if that is not known. */
uint32_t discovery_election_timeout_ms(const struct discovery *d, raft_id id);

#endif
