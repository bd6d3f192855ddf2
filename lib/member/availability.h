/* What other layers ask about the members that are down; see availability.c. */
#ifndef RAFTKV_MEMBER_AVAILABILITY_H
#define RAFTKV_MEMBER_AVAILABILITY_H

#include "lib/member/member.h"

/* Returns whether this voter has no leader, and has found that too few voters answer it to elect one. */
bool member_misses_majority(const struct member *me);
/* Returns when another member last replied to a message of Raft, such as a pre-vote, or 0. */
uint64_t member_last_reply_us(const struct member *me);

#endif
