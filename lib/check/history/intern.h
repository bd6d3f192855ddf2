/*
 * Interns byte strings: equal strings get the same small id, so that checks can compare ids. An
 * id stays valid for the life of the table. Id 0 represents an absent value and is never
 * assigned.
 */
#ifndef RAFTKV_HISTORY_INTERN_H
#define RAFTKV_HISTORY_INTERN_H

#include <stddef.h>
#include <stdint.h>

#include "lib/base/buf.h"

struct intern_string {
    const uint8_t *data;
    uint32_t len;
    uint32_t hash;
};

struct intern_block;

struct intern {
    struct intern_string *strings; /* indexed by id; element 0 is unused */
    uint32_t count, space;
    uint64_t *slots; /* hash table of (hash << 32 | id), 0 if free; its size is a power of two */
    uint32_t slot_count;
    struct intern_block *blocks; /* storage for the strings; a block never moves */
    size_t block_left;
    size_t bytes; /* total memory allocated */
};

void intern_init(struct intern *in);
void intern_release(struct intern *in);
/* Returns the id of the string, which is copied if it is new. */
uint32_t intern_add(struct intern *in, struct slice bytes);
struct slice intern_get(const struct intern *in, uint32_t id);

#endif
