/* The parts of the checks of mirrors that the checks of shards use too. */
#ifndef RAFTKV_PAIR_PARTS_H
#define RAFTKV_PAIR_PARTS_H

#include "lib/base/prng.h"
#include "lib/check/pair/pair.h"
#include "lib/kv/auth/auth.h"

enum { PAIR_INDEXES = 2 };
extern const char *const index_names[PAIR_INDEXES];

/* Makes space for one more item in an array that has `count` items, and returns the array. */
void *array_grow(void *array, size_t count, size_t item_bytes);
/* Calls `run`, which may describe a violation, and returns whether there is none. A failed assertion is one too. */
bool pair_run_guarded(void (*run)(void *), void *argument, char violation[PAIR_VIOLATION_BYTES]);
void pair_choose_options(struct prng *prng, bool forgets_sessions,
                         struct state_options *o); /* tiny limits */
/* Returns a hash of an entry's result and of the state after it, on which all members must agree. */
uint64_t pair_outcome(const struct state *s, const struct apply_result *r, uint32_t index_stride);
bool pair_same_answer(const struct apply_result *a, const struct apply_result *b);

/* These append the step of a random change. A right begins at `key`, and a token lasts for `ttl_ms`. */
void pair_user_change(struct prng *prng, struct slice key, uint64_t ttl_ms, struct buf *out);
void pair_index_change(struct prng *prng, struct buf *out);

void picture_users(const struct auth *a, struct buf *out); /* appends lines of text */

#endif
