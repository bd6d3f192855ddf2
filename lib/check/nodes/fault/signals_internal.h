/* The layout that checks readiness, the verdict of doctor, and the hand-over of a slow leader. */
#ifndef RAFTKV_NODES_SIGNALS_INTERNAL_H
#define RAFTKV_NODES_SIGNALS_INTERNAL_H

#include "lib/check/nodes/fault/narrow_internal.h"

enum { SIGNALS_NOTICE_S = 15 }; /* the time in which the start or the end of a fault must show */

/* ---- signals.c ---- */
void signals_register(void);
void signals_plan(struct prng *p, struct plan *plan);
void signals_run(void);            /* in place of run_seed */
struct node *signals_leader(void); /* waits until there is exactly one */
struct node *signals_follower(struct prng *p);

/* ---- signals_writers.c: each member has a client that keeps writing values above one packet ---- */
void signals_writers_begin(void);
void signals_writers_add_large(struct node *n); /* one more, whose values fill the windows */
void signals_writers_end(void);
/* Waits for the success of a write that begins from now on. Returns false if the time `until` came first. */
bool signals_await_write(uint64_t until);
/* Returns the median time of the writes during that many seconds from now, at all members but one, which may be NULL. */
uint64_t signals_write_us(unsigned seconds, const struct node *except);

/* ---- signals_stops.c: the scenes of readiness and of doctor ---- */
void signals_play_restarts(struct prng *p);
void signals_play_backlog(struct prng *p);
void signals_play_lag(struct prng *p);
void signals_play_broken_links(struct prng *p);

/* ---- signals_leaders.c: the scenes of slow leaders ---- */
void signals_play_slow_disk(struct prng *p);
void signals_play_slow_links(struct prng *p);
void signals_play_slow_processor(struct prng *p);
void signals_play_dropped_packets(struct prng *p);
void signals_play_distant_under_load(struct prng *p);
void signals_play_narrow_uplink(struct prng *p);
void signals_play_kept_leader(struct prng *p);
void signals_play_faulty_zone(struct prng *p);
void signals_play_distant_zone(struct prng *p);
void signals_play_all_slow(struct prng *p);
void signals_play_shared_pauses(struct prng *p);
void signals_play_slow_in_office(struct prng *p);

#endif
