/*
 * The states of a member. Each run begins in STARTING and ends in LEFT, which every state may enter. A restart for a
 * repair is a new run.
 *
 *     STARTING --+-- the log is damaged, and --heal all may give it up ----> LOG_LOST
 *        ^       +-- the directory may be a copy of a running member's ----> HELD --.
 *        |       +-- the directory has no cluster --> FORMING                       |
 *        |       |                                       | founded or entered       |
 *        |       |                                       v                          |
 *        |       +-- both stores are open -----------> RUNNING                      |
 *        |       |                     a damaged state |  ^ a snapshot              |
 *        |       |                          is deleted v  | is installed            |
 *        |       '-- only the log is open -----------> STATELESS                    |
 *        '------------------------ no original answers -----------------------------'
 *
 * A member has a replica in RUNNING and STATELESS, and in no other state. A signal or a fatal error does not change the
 * state, because the member goes on with its work until the loop ends; see member_is_ending.
 */
#ifndef RAFTKV_MEMBER_STATES_H
#define RAFTKV_MEMBER_STATES_H

#include "lib/member/member.h"

enum member_state {
    MEMBER_STARTING,
    MEMBER_LOG_LOST,  /* it has no store open, and asks for permission to replace itself */
    MEMBER_HELD,      /* it acts as if it were down; see copies.h */
    MEMBER_FORMING,   /* it founds a cluster, or waits to be added to one */
    MEMBER_STATELESS, /* it votes and stores entries, but has no file of its state open */
    MEMBER_RUNNING,
    MEMBER_LEFT, /* see member_leave */
    MEMBER_STATES
};

/* What a member does for clients: the first of these that applies. Most of them follow from the applied entries, so
 * the value is computed and not stored. Callers may compare it: from SERVICE_CLOSED on, a replica applies entries. */
enum member_service {
    SERVICE_HELD,
    SERVICE_REPAIRING, /* its log or state is unusable, or it replays entries after a repair */
    SERVICE_NO_CLUSTER,
    SERVICE_CLOSED, /* the cluster of raftkv-etcd has not opened yet */
    SERVICE_GATED,  /* the data format must be switched first; see upgrade.c */
    SERVICE_FULL,
};

enum member_state member_state(const struct member *me);
enum member_service member_service(const struct member *me);
bool member_has_replica(const struct member *me);
bool member_is_active(const struct member *me); /* it has a replica, and is not stopping */
bool member_is_ending(const struct member *me); /* it is stopping, or has failed */
/* Returns whether the cluster's id is known. A member in LOG_LOST knows it only if its files still tell. */
bool member_knows_cluster(const struct member *me);

bool member_may_enter(enum member_state from, enum member_state to);
/* Changes the state, and asserts that the transition is allowed. Only lib/member calls it. */
void member_enter(struct member *me, enum member_state to);

/* Returns the name of an invariant that does not hold, or NULL. They hold between two iterations of the loop. */
const char *member_invariants(const struct member *me);

#endif
