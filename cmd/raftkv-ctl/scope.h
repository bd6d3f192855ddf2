/* States for each command which clusters its endpoints may lead to, and whether it can carry a fence. */
#ifndef RAFTKV_CMD_CTL_SCOPE_H
#define RAFTKV_CMD_CTL_SCOPE_H

#include "lib/client/topology.h"

struct ctl;

enum ctl_fencing : uint8_t {
    FENCES_CARRIED, /* each write has them, and reads ignore them */
    FENCES_READ,    /* no request can have them, so --if is refused, and RAFTKV_IF is read first */
    FENCES_UNUSED,  /* it changes only files, so --if is refused, and RAFTKV_IF does not apply */
};

struct ctl_scope {
    const char *commands;    /* separated by spaces */
    const char *subcommands; /* likewise; "" stands for no operand, and NULL for any */
    enum topology_scope clusters;
    enum ctl_fencing fencing;
    /* The command calls ctl_ask_all, which checks the endpoints, so the program does not check them
     * first. */
    bool asks_all;
};

const struct ctl_scope *ctl_scope_of(const char *command, int argc, const char *const *argv);
/* Sends a GET to all endpoints, and checks the clusters against the command's scope. The caller frees `*out` in any case. */
[[nodiscard]] int ctl_ask_all(const struct ctl *c, const char *path, struct topology_answers **out,
                              struct err *err);

#endif
