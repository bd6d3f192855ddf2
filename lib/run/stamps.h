/*
 * A version has one timestamp, whoever tells it and whenever. That can be judged without trust in any
 * clock. A version is forgotten when one comes that is higher by a multiple of 2^18. For all threads.
 */
#ifndef RAFTKV_RUN_STAMPS_H
#define RAFTKV_RUN_STAMPS_H

#include <stdint.h>

struct stamps *stamps_new(void);
void stamps_free(struct stamps *s);
/* The timestamp that was first told of the version: this one, if no other is remembered. */
uint64_t stamps_first(struct stamps *s, uint64_t version, uint64_t timestamp_ms);

#endif
