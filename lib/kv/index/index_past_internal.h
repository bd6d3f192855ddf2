/*
 * The places that keys had at the version of a lookup, if they have changed since or their values are truncated. index_read.c
 * collects them from the events, and from those values.
 *
 * A state keeps the places of a few lookups from one page to the next, so that a page reads only the events since the last
 * one. That is only a cache: a page that finds nothing there reads all events since its version.
 */
#ifndef RAFTKV_KV_INDEX_PAST_INTERNAL_H
#define RAFTKV_KV_INDEX_PAST_INTERNAL_H

#include <bsd/sys/tree.h>

#include "lib/kv/index/index_internal.h"
#include "lib/kv/watch/history.h"

struct former {
    RB_ENTRY(former) node;
    struct slice place; /* the key's position in the lookup: its field, and then the key */
    size_t key_len;
    uint8_t bytes[];
};

struct index_past {
    kv_version at;
    /* Everything that the places depend on. It is empty before the first event is read. */
    struct buf lookup;
    bool reverse;
    struct buf after;           /* only the places beyond this one are kept */
    struct event_position next; /* the first event that has not been read */
    struct index_walk walk;
    RB_HEAD(formers, former) formers;
    uint64_t bytes;
    bool cut;       /* the places beyond the last one were dropped to save memory */
    uint32_t calls; /* the calls of state_index_collect for this page */
    uint32_t age;
};

struct index_past *index_past_new(kv_version at);
/* Assigns an empty `past` to a lookup, and fills it with the places that an earlier page of that
 * lookup has left. */
void index_past_begin(struct index_past *past, struct index_catalog *c, struct slice lookup,
                      bool reverse, struct slice after);
/* Leaves the places to a later page, and makes `past` empty. */
void index_past_keep(struct index_past *past, struct index_catalog *c);
/* Returns whether the lookup reaches the place `a` before `b`. */
bool index_past_precedes(const struct index_past *past, struct slice a, struct slice b);
/* Adds a place, unless the lookup has passed it. To stay within `bytes_max`, it drops the last places, but keeps one. */
void index_past_add(struct index_past *past, struct slice place, size_t key_len,
                    uint64_t bytes_max);
/* Returns the place after `f`, or the first if that is NULL. Returns NULL at the end. */
struct former *index_past_next(struct index_past *past, struct former *f);

#endif
