/* Reads a list of fences, KEY=VERSION,…, as it stands in the variable RAFTKV_IF and the option --if. */
#ifndef RAFTKV_CLIENT_FENCE_LIST_H
#define RAFTKV_CLIENT_FENCE_LIST_H

#include "lib/base/buf.h"
#include "lib/base/err.h"

typedef int fence_action(void *argument, struct slice key, uint64_t version, struct err *err);

/* Calls `act` for each fence until it fails. An invalid one gives ERR_USAGE, with `source` in the message. */
int fence_list_each(const char *list, const char *source, fence_action *act, void *argument,
                    struct err *err);

#endif
