/* put --ttl with a command, which keeps a key while CMD runs. */
#ifndef RAFTKV_CMD_CTL_REGISTER_H
#define RAFTKV_CMD_CTL_REGISTER_H

#include "cmd/raftkv-ctl/ctl.h"

/* Runs `command`, and keeps the key while it runs. Returns the exit status. */
int register_run(struct ctl *c, const char *key, struct slice value, uint64_t ttl_ms,
                 const char *const *command);

#endif
