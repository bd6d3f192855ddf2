/* The estimate from which command_weight is computed, for a command that has no entry yet. */
#ifndef RAFTKV_KV_COMMAND_ROWS_H
#define RAFTKV_KV_COMMAND_ROWS_H

#include "lib/kv/command.h"

/* Returns the rows that the command may write beyond its own size. Each takes COMMAND_ROW_BYTES of the write buffer. */
uint32_t command_rows(const struct command *c);

#endif
