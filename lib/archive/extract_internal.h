/*
 *   extract_choice.c   chooses the lines, and the point in each
 *   extract.c          builds their states
 *   extract_shards.c   makes the states of shards agree on the owner of each key
 */
#ifndef RAFTKV_ARCHIVE_EXTRACT_INTERNAL_H
#define RAFTKV_ARCHIVE_EXTRACT_INTERNAL_H

#include "lib/archive/extract.h"

/* Sets x->count, and the `line`, `index`, `wanted` and `time_ms` of each state. `request->at` must be anchored. */
int extract_choose(struct extraction *x, const struct extract_request *request, struct err *err);
/* Lists the chosen lines in notes, and returns ERR_USAGE. */
int extract_refuse_several(struct extraction *x, struct err *err);
/* Returns ERR_USAGE if the one state that was built for a time has a lower version than another branch had before. It is
 * then that of an emptied or deposed cluster. */
int extract_refuse_regression(struct extraction *x, uint64_t at, struct err *err);
/* Returns the base from which the state is to be built, or NULL if no recovery window has it. */
struct object *extract_base(const struct extracted *s);

/* Builds the state, in place of an earlier one. A `time_ms` of 0 becomes that of the last command. */
int extract_build(struct archive *a, struct extracted *s, struct err *err);
void extract_remove(struct extraction *x, size_t i);

int extract_reconcile_shards(struct extraction *x, struct err *err);
/* Removes the built states of the shards that own nothing in a store whose last shard has become an ordinary cluster. */
void extract_drop_former_shards(struct extraction *x);

#endif
