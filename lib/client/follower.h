/*
 * Keeps the keys of a prefix in memory, for raftkv-ctl watch --state and libraftkv. The state always shows
 * one version: events are collected first, and then applied in a step that cannot fail.
 *
 * If the position leaves the history, the follower reads the keys again, and reports the difference as
 * ordinary changes. Keys in several shards have no common version, and give ERR_CROSS_SHARD.
 */
#ifndef RAFTKV_CLIENT_FOLLOWER_H
#define RAFTKV_CLIENT_FOLLOWER_H

#include "lib/client/watch.h"

struct follower_change {
    struct reply_item *before, *after; /* NULL where the key is absent */
};

/* A follower of one prefix. Set the first group of fields, and leave the others 0. */
struct follower {
    struct slice prefix; /* it must outlive the follower */
    bool one_key;        /* the prefix is the only key */
    bool no_values;
    /* Optional. It is called with the cause when an interruption begins, and with NULL when that is over. */
    void (*interrupted)(const struct err *why);

    uint64_t version;
    struct reply_item **items; /* in the order of their keys; NULL before the first state */
    size_t count;
    struct follower_change *changes; /* those of the last call, in the same order */
    size_t change_count;

    struct client_watch *watch;
    struct follower_update *updates; /* received, but not applied yet */
    size_t update_count, update_capacity;
    bool is_interrupted;
};

/*
 * The first success reads the state, and each later one applies all changes that have arrived. Returns
 * ERR_AGAIN if nothing has changed by `until_us` (clock_now_us). Once there is a state, the wait outlasts an
 * outage, whose error is returned only if the wait ends during it. Connecting can take the client's timeout
 * beyond that end.
 *
 * After a failure the keys are unchanged, and another call continues. Pass the same client and reply each
 * time. The client's reads become linearizable, so that the state never goes back.
 */
[[nodiscard]] int follower_next(struct follower *f, struct client *c, uint64_t until_us,
                                struct client_reply *reply, struct err *err);
const struct reply_item *follower_find(const struct follower *f, struct slice key);
void follower_forget_changes(struct follower *f);
/* Keeps the state, but ends the use of the client. The next call reads the keys again. */
void follower_disconnect(struct follower *f);
void follower_release(struct follower *f);

#endif
