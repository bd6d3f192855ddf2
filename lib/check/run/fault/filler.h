/* Makes the log of a cluster grow quickly, with entries that change no key. */
#ifndef RAFTKV_RUN_FILLER_H
#define RAFTKV_RUN_FILLER_H

#include "lib/check/run/fleet.h"

/* Sends `count` deletes of a key that does not exist to the node, many at a time. It blocks until they are answered, or
 * until one has failed. */
void filler_send(const struct fleet_member *m, uint64_t count);

#endif
