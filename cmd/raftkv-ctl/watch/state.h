/* watch --state, which passes on the whole prefix whenever its changes have settled. */
#ifndef RAFTKV_CMD_CTL_STATE_H
#define RAFTKV_CMD_CTL_STATE_H

#include "cmd/raftkv-ctl/ctl.h"

struct state_watch_options {
    struct slice prefix;
    bool one_key;               /* the prefix is the only key */
    const char *const *command; /* NULL: print each state */
    uint64_t settle_ms;
    uint64_t limit; /* of the states that are handled; 0: none */
};

/* Runs the watch, and returns the exit status. */
int state_watch(struct ctl *c, const struct state_watch_options *options);

#endif
