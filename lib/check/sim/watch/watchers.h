/* Simulated watchers, which read the stream of events and compare it with the model's. */
#ifndef RAFTKV_SIM_WATCHERS_H
#define RAFTKV_SIM_WATCHERS_H

#include "lib/base/prng.h"
#include "lib/kv/watch/history.h"

struct sim;

enum { SIM_WATCHERS_MAX = 3 };

struct sim_watcher {
    struct sim *sim;
    struct event_position at; /* version 0: it has not begun */
    size_t next;              /* the number of the model's events that it has passed */
    uint32_t keys;            /* the set of keys that it watches */
    unsigned parts;           /* enum event_parts */
    raft_id node;
    uint32_t takes; /* the events after which it pauses */
    bool paused;
};

struct sim_watchers {
    struct prng prng;
    struct sim_watcher all[SIM_WATCHERS_MAX];
};

void sim_watchers_make(struct sim *s);
void sim_watcher_event(struct sim *s, uint32_t number);
/* Lets each watcher read to the end of this node's events. */
void sim_watchers_catch_up(struct sim *s, raft_id node);

#endif
