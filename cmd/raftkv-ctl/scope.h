/* States for each command which clusters its endpoints may lead to, and whether it can carry a fence. */
#ifndef RAFTKV_CMD_CTL_SCOPE_H
#define RAFTKV_CMD_CTL_SCOPE_H

#include "lib/client/topology.h"

struct ctl;

struct ctl_scope {
    const char *commands;    /* separated by spaces */
    const char *subcommands; /* likewise; "" stands for no operand, and NULL for any */
    enum topology_scope clusters;
    /* It changes something other than keys and leases, so no fence can travel with it. */
    bool changes;
    /* It calls ctl_ask_all, which checks the endpoints in place of the program. */
    bool asks_all;
};

const struct ctl_scope *ctl_scope_of(const char *command, int argc, const char *const *argv);
/* Sends a GET to all endpoints, and checks the clusters against the command's scope. The caller frees `*out` in any case. */
[[nodiscard]] int ctl_ask_all(const struct ctl *c, const char *path, struct topology_answers **out,
                              struct err *err);

#endif
