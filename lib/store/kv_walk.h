/*
 * The trees of a file of the state, read once and without SQLite, which needs three passes for the same
 * (https://www.sqlite.org/fileformat2.html, 1.5 to 2.1). Checksums say that each page is one that SQLite
 * wrote; this says that they belong together: each page, and each byte of it, has one use, leaves are
 * equally deep, keys are in order. No I/O of its own; any bytes may come.
 */
#ifndef RAFTKV_STORE_KV_WALK_H
#define RAFTKV_STORE_KV_WALK_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "lib/base/hash.h"

enum { KV_WALK_TREES = 3 };

struct kv_walk {
    bool (*read)(void *self, uint64_t offset, void *out, size_t len); /* whole pages of the file */
    void *self;
    uint32_t pages;
    uint32_t roots[KV_WALK_TREES]; /* that of table kv first */
    struct digest digest;          /* results: of the rows of kv */
    uint64_t keys;
};

/* false: something is wrong, or unusual; SQLite can say which. */
bool kv_walk(struct kv_walk *file);

#endif
