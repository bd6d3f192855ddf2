/* Waits for a cluster that is still starting, before a command that asks single nodes and so makes no retries. */
#ifndef RAFTKV_CMD_CTL_STARTUP_H
#define RAFTKV_CMD_CTL_STARTUP_H

#include "cmd/raftkv-ctl/ctl.h"

/* Returns at once unless the user has given a timeout and all endpoints are down or starting, and otherwise when the command's need is met or its timeout has passed. The command
 * itself reports whatever is wrong then. */
void startup_await(struct ctl *c, enum ctl_need need);

#endif
