/*
 * Histories whose keys have a value at the start. The checks assume absent keys, so that value
 * becomes a put of each key that precedes all recorded operations.
 */
#ifndef RAFTKV_HISTORY_INITIAL_H
#define RAFTKV_HISTORY_INITIAL_H

#include "lib/check/history/check.h"

/* Adds those puts to a complete history, and returns their number. They have line 0, and a process
 * number of their own. */
uint32_t history_initial_set(struct history *h, struct slice value);
/* Returns the part's first read or compare-and-set if only an initial value can explain what it
 * saw, and otherwise NULL. */
const struct history_operation *history_initial_witness(const struct history_part *p);

#endif
