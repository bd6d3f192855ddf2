/*
 * Refusals because of a setting. Whatever refuses a client for such a reason calls limit_hit. The log, the metrics, /readyz and
 * doctor then report it, and name the setting as the running program spells it. All but limit_hit_setup are thread-safe.
 *
 * To add a kind of refusal, add it here, to the table in limit_hit.c, and to raftkv-limits(7).
 */
#ifndef RAFTKV_BASE_LIMIT_HIT_H
#define RAFTKV_BASE_LIMIT_HIT_H

#include <stdint.h>

enum limit_hit {
    HIT_WATCH_MEMORY,
    HIT_REQUEST_MEMORY,
    HIT_CONNECTION_MEMORY,
    HIT_TXN_MEMORY,
    HIT_CONNECTIONS,
    HIT_DESCRIPTORS,
    HIT_LASTING_CALLS,
    HIT_VALUE_SIZE,
    HIT_REQUEST_SIZE,
    HIT_TXN_OPS,
    HIT_QUOTA,
    HIT_HOST,
    LIMIT_HITS
};

enum { LIMIT_HIT_TEXT_BYTES = 200 };

/* Enables the reports. Call it before threads are started; until then, refusals are ignored.
 * `few_descriptors` means that the limit on open files has lowered the limit on connections. */
void limit_hit_setup(bool replaces_etcd, bool few_descriptors);
/* Counts a refusal, and logs it unless one of its kind was logged within the last minute. */
void limit_hit(enum limit_hit hit);

const char *limit_hit_name(enum limit_hit hit);
/* Returns the name of the setting behind a limit, or NULL if the running program has none. Refusals
 * without a setting are ignored. */
const char *limit_hit_setting(enum limit_hit hit);
uint64_t limit_hit_count(enum limit_hit hit);
/* Describes the refusals of a kind. Returns CAUSE_AT_LIMIT while the node lacks capacity, CAUSE_LIMIT_MET for other refusals
 * within the last hour, and otherwise CAUSE_NONE without a text. */
int limit_hit_describe(enum limit_hit hit, char text[LIMIT_HIT_TEXT_BYTES]);

#endif
