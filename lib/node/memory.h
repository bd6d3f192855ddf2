/* Chooses the memory limit of a node, and the sizes of the buffers that depend on it. */
#ifndef RAFTKV_NODE_MEMORY_H
#define RAFTKV_NODE_MEMORY_H

#include <stdint.h>

#include "lib/base/err.h"

#define MEMORY_UNSET UINT64_MAX

struct memory_options {
    uint64_t limit, write_buffer, read_cache; /* each may be MEMORY_UNSET */
    /* The size to which a large store may raise a write buffer whose size was not given. */
    uint64_t write_buffer_ceiling;
    uint64_t room; /* the limit before it was raised for the other options */
};

/* Returns the lowest limit of the process's cgroup and its ancestors, or MEMORY_UNSET. `root` is put
 * before /proc and /sys. */
uint64_t memory_of_cgroup(const char *root);
/* Fills in the options that are not set, and sets the budget of the process. Returns ERR_USAGE if the
 * given limit is too low for the other options. */
int memory_choose(struct memory_options *o, uint64_t value_bytes_max, struct err *err);
void memory_warn(const struct memory_options *o); /* logs if the limit had to be raised */

#endif
