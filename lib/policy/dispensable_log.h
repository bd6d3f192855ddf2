/* Decides whether a cluster can do without the damaged log of a member (lib/member/heal/lost_log.c). */
#ifndef RAFTKV_POLICY_DISPENSABLE_LOG_H
#define RAFTKV_POLICY_DISPENSABLE_LOG_H

#include "lib/api/types.h"

/* Returns why the cluster may still need the log of the member with that name and URL, as a constant text, or NULL. Only
 * a leader's status has the members' matches. */
const char *dispensable_log_obstacle(const struct api_status *s, const char *name, const char *url);

#endif
