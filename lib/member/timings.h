/* A member's part in the timings of its cluster (replica/timing_table.h): measuring, exchanging rows, and describing them. */
#ifndef RAFTKV_MEMBER_TIMINGS_H
#define RAFTKV_MEMBER_TIMINGS_H

#include "lib/api/timings.h"
#include "lib/member/member.h"

struct http_request;
struct timings;

/* ---- timings.c ---- */

struct timings *timings_new(struct member *me);
void timings_free(struct timings *t);
void timings_start(struct timings *t); /* called as soon as there is a replica */
void timings_iterate(struct timings *t, uint64_t now_us);
/* Answers a hello if it is a link probe, and returns whether it was one. */
bool timings_answer(struct timings *t, struct http_request *r);
/* Returns the lowest memory limit that a member has reported. Sets `*name` to that member's, or to NULL for this one. */
uint64_t member_least_memory(const struct member *me, const char **name);

/* ---- timings_report.c ---- */

/* Returns whether this member has applied a read index since its start. */
bool member_has_caught_up(const struct member *me);
void member_timings(const struct member *me, struct api_timing_table *out);
/* Adds the members that lag and the links that fail, and warnings for whatever is slow. Returns whether it has added a failure. */
bool timings_describe(const struct member *me, struct problems *problems);
/* Logs a transfer of leadership, or an abstention if `to` is 0, provided that this member's speed is its reason. */
void timings_say_hand_over(struct member *me, raft_id to);

#endif
