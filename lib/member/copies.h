/*
 * Keeps a node out of its cluster if it runs on a copy of a member's data directory; lib/policy/README.md has the rules.
 * A node that is held has no replica, and refuses clients, Raft messages and hellos. One that takes part at another address
 * is in doubt until it has caught up with a leader.
 *
 *     start at another address --> held while it asks the members --> nobody objects: it takes part
 *                                            |                                   |
 *                                            v                                   v  a later objection: restart
 *     start as a known copy -----> held as a copy, until a start with the code of that finding
 */
#ifndef RAFTKV_MEMBER_COPIES_H
#define RAFTKV_MEMBER_COPIES_H

#include "lib/member/member.h"
#include "lib/policy/copy_table.h"

struct copies;
struct hello;

/* ---- the life cycle, in the order of the calls ---- */

struct copies *copies_new(struct member *me);
/* Reads the record of a member that has a cluster. If the node is then held, it calls member_resume() when it may. */
void copies_start(struct member *me);
void copies_poll(struct member *me, uint64_t now_us);
void copies_members_changed(struct member *me); /* stores at once what a move has changed */
void copies_leave(struct copies *c);
void copies_close(struct copies *c);
void copies_free(struct copies *c);

/* Returns whether the node has no leader, and may be an older copy. copies_why_held() then says so. */
bool copies_doubt(struct member *me);
/* Returns whether this node must refuse the request, since it is in doubt or cannot store a move. `run` is NULL if the sender runs release 0.5.0. */
bool copies_bar(struct member *me, const struct raft_message *m, const char *run);
struct copy_table *copies_table(const struct member *me);
const char *copies_incarnation(const struct member *me, char out[INCARNATION_BYTES]);
/* Another member has answered this node's claim with `h`, and has called the node a copy. */
void copies_objected(struct member *me, const struct hello *h);

const char *copies_why_held(const struct member *me);
/* Adds a warning for each copy of a member that has been heard lately, and returns their number. `checks` may be NULL. */
uint32_t copies_describe(const struct member *me, struct problems *checks);

#endif
