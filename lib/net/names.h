/*
 * The process's one cache of the resolver's answers, for outgoing calls and for the origins of certificates.
 *
 * An answer stays in use until a definite other one arrives, so a resolver that fails or is slow delays nothing that it
 * has answered once. Each lookup runs on a thread of its own, which nobody joins, and an entry has at most one lookup at a
 * time. No function waits for the resolver, and any thread may call them. The child of a fork keeps the answers.
 *
 * libraftkv survives a failed allocation, so none that can fail is made on a lookup's thread, or by the functions that
 * it calls while they hold a mutex.
 */
#ifndef RAFTKV_NET_NAMES_H
#define RAFTKV_NET_NAMES_H

#include <bsd/sys/queue.h>

#include "lib/base/err.h"
#include "lib/net/resolver.h"

enum {
    NAMES_LOOKUPS_MAX = 256, /* that run at once */
    NAMES_REFRESH_US = 5000000,
    NAMES_SLOW_US = 3000000, /* a lookup that takes longer is reported */
};

struct name {
    enum resolver_question question;
    const char *subject;
};

struct names_answer {
    char *items;      /* the last list that was not empty, or NULL; the caller frees it */
    bool withdrawn;   /* the resolver has said since that there is none */
    bool pending;     /* a lookup is running */
    uint64_t version; /* names_version at the last such change, or 0 */
};

/* Returns what is known, without starting a lookup. */
struct names_answer names_get(struct name name);
/* Reports that a request has failed with this version of the answer. If the answer is in doubt, it may have a former and a new
 * address, of which either can be wrong, so names_get then begins with the next one. */
void names_try_next(struct name name, uint64_t version);
/* Like names_get, but in the resolver's order and without allocating: writes as many whole items as fit. Returns when the running lookup began, or 0. */
uint64_t names_copy(struct name name, char *items, size_t size);
/* Returns a number that grows with each change of an answer or of its order. */
uint64_t names_version(void);

/* Starts a lookup, unless the last one began less than `gap_us` ago. Returns whether one is running. */
bool names_look_up(struct name name, uint64_t gap_us);
/* Notes that the process depends on this answer. For a while, it is then refreshed often and its troubles are reported. */
void names_rely_on(struct name name);
/* Starts the lookups that keep the answers current. Call it once a second. */
void names_refresh(void);
/* Returns whether the resolver fails or is slow for an answer that the process depends on, and describes that. */
bool names_trouble(struct err *what);

struct names_watcher {
    /* Called when answers may have changed, on any thread, but never concurrently with itself.
     * Returns whether it wants further calls. */
    bool (*changed)(void *argument);
    void *argument;
    bool is_listed;
    LIST_ENTRY(names_watcher) link;
};

/* Calls `changed` now, and after each lookup that ends. */
void names_watch(struct names_watcher *w);
void names_unwatch(struct names_watcher *w); /* no call is running or follows once this returns */

#endif
