/* The events of the in-memory base (base_map.h). */
#ifndef RAFTKV_KV_MAP_HISTORY_INTERNAL_H
#define RAFTKV_KV_MAP_HISTORY_INTERNAL_H

#include "lib/kv/watch/history.h"

struct map_history;

struct map_history *map_history_new(void);
struct map_history *map_history_clone(const struct map_history *h);
void map_history_free(struct map_history *h);
const struct history_base *map_history_base(struct map_history *h);
/* Makes space for `count` more events, each of which must then be set. */
void map_history_extend(struct map_history *h, uint32_t count);
/* Copies an event to its position among those of the last extension. */
void map_history_set(struct map_history *h, uint32_t position, const struct event *event);
void map_history_trim(struct map_history *h, kv_version floor);
/* As base_map_mark and base_map_return. */
void map_history_mark(struct map_history *h);
void map_history_return(struct map_history *h);

#endif
