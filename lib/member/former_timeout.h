/*
 * The file raft.timeout, which has the longest election timeout with which this member may have promised a leader not to
 * vote. A leader's read lease rests on such promises, so the next run must keep them even if its own timeout is shorter.
 *
 * A longer timeout is stored before the member makes a promise with it, and a shorter one after the former promises have
 * ended. A directory without the file counts as one that has run with the default, which is all that can be assumed of
 * one from 0.4.0.
 */
#ifndef RAFTKV_MEMBER_FORMER_TIMEOUT_H
#define RAFTKV_MEMBER_FORMER_TIMEOUT_H

#include "lib/member/member.h"

struct former_timeout;

/* Blocks. The data directory must be locked. `has_promised` is false if it belongs to no cluster yet. */
struct former_timeout *former_timeout_open(struct member *me, bool has_promised);
uint64_t former_timeout_us(const struct former_timeout *t);

/* These accept NULL. Closing waits for a write, and the member's done queue must be run before `t` is freed. */
void former_timeout_poll(struct former_timeout *t, uint64_t now_us);
void former_timeout_close(struct former_timeout *t);
void former_timeout_free(struct former_timeout *t);

#endif
