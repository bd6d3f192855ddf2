/* Explains a node's failure that comes from a file of another user. */
#ifndef RAFTKV_CMD_NODE_ACCESS_H
#define RAFTKV_CMD_NODE_ACCESS_H

#include "lib/base/opt.h"

/* Sets `advice` to the owner and the remedy, if another user's file is the cause of `failure`. It
 * examines the files that the options name, and `data_dir` unless that is NULL. */
bool access_advise(const struct opt_set *set, const char *data_dir, const struct err *failure,
                   struct err *advice);

#endif
