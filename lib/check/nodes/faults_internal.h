/* What the files that cause faults share. */
#ifndef RAFTKV_NODES_FAULTS_INTERNAL_H
#define RAFTKV_NODES_FAULTS_INTERNAL_H

#include "lib/check/nodes/world_internal.h"

/* ---- fleet.c ---- */
const char *node_directory(const struct node *n); /* the one that has RaftKV's files */

/* ---- aims.c ---- */

/* The situations for which a fault can wait. Those that include a rename come first. */
enum aim {
    AIM_ROLL,
    AIM_COPY,
    AIM_INSTALL,
    AIM_SEND,
    AIM_CONVERSION,
    AIM_START,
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

/* ---- directories.c ---- */
void directories_register(void);
void directories_verify(void); /* after all nodes have stopped */

#endif
