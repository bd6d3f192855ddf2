/* What a node must not do while it joins a cluster. */
#ifndef RAFTKV_MEMBER_JOINING_H
#define RAFTKV_MEMBER_JOINING_H

#include "lib/member/member.h"

/* Returns whether the cluster may have users, and this node's state is from before it became a member. That state says
 * nothing about whether authentication is enabled now, or who has which rights. */
bool joining_lacks_users(const struct member *me);

#endif
