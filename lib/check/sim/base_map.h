/*
 * An in-memory base for the state machine, which replaces kv.db in tests and in the simulator.
 * Like kv.db, it accepts only whole memtables, so it always holds exactly the state at one
 * index.
 */
#ifndef RAFTKV_KV_BASE_MAP_H
#define RAFTKV_KV_BASE_MAP_H

#include "lib/kv/state.h"

struct base_map;

struct base_map *base_map_new(void);                         /* empty, at index 0 */
struct base_map *base_map_clone(const struct base_map *map); /* an independent copy */
/* Marks the current contents so that base_map_return can restore them. Changes are recorded for
 * that purpose until the next mark. */
void base_map_mark(struct base_map *map);
/* Rolls back to the mark. This ends cursors and invalidates rows. */
void base_map_return(struct base_map *map);
void base_map_free(struct base_map *map);

const struct state_base *base_map_base(struct base_map *map); /* valid as long as the map */
/* The memtable must begin at the index after the map's applied index. This ends cursors and
 * invalidates rows and images. */
void base_map_flush(struct base_map *map, const struct memtable *m);
/* The image's sessions belong to the map and are valid until the next flush. */
void base_map_image(struct base_map *map, struct state_image *image);
raft_index base_map_applied(const struct base_map *map);
size_t base_map_row_count(const struct base_map *map);

#endif
