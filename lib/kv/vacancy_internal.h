/*
 * Lets scans skip deleted keys. A scan meets every key whose delete is not flushed, and a scan of the past also meets the
 * flushed ones. The consumer of a queue would thus pass all finished jobs to find the next one.
 *
 * A *vacancy* is a range in which no key exists, or has existed since a known version. A scan records one where it has
 * passed many deleted keys in a row, and later scans seek past it. A put divides the vacancy that contains its key.
 *
 * Vacancies are only in memory, and differ between members. They change only the cost of a scan, and never its rows.
 */
#ifndef RAFTKV_KV_VACANCY_INTERNAL_H
#define RAFTKV_KV_VACANCY_INTERNAL_H

#include <bsd/sys/queue.h>
#include <bsd/sys/tree.h>

#include "lib/kv/state.h"

/* The vacancies of one table. They do not overlap. */
struct vacancies {
    RB_HEAD(vacancy_tree, vacancy) tree;
    TAILQ_HEAD(, vacancy) uses; /* the one that was used least recently is first */
    uint64_t bytes, bytes_max;
    uint64_t flushes;
    uint64_t shard_revision, history_start, mirror_role; /* see vacancies_check */
};

void vacancies_init(struct vacancies *all);
void vacancies_clear(struct vacancies *all);
/* Drops all vacancies if keys may have changed without events. It must precede each scan. */
void vacancies_check(struct vacancies *all, const struct state_header *h);
/* Drops the vacancies that have stayed unused for several flushes. */
void vacancies_age(struct vacancies *all);

/* Records that no key from `low` (inclusive) to `high` (exclusive) has existed at any version from `since` on. */
void vacancies_add(struct vacancies *all, struct slice low, struct slice high, kv_version since,
                   kv_version present);
void vacancies_note_put(struct vacancies *all, struct slice key);
/* Returns the bound at which a scan of version `at` (0: the present) may continue instead of at `key`, or an empty slice.
 * It is valid until the next of these calls. */
struct slice vacancies_skip(struct vacancies *all, struct slice key, kv_version at, bool reverse);

#endif
