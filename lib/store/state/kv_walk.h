/*
 * Verifies the B-trees of a state file in one pass, without SQLite, which needs three passes for
 * the same checks. The file format is described in https://www.sqlite.org/fileformat2.html,
 * sections 1.5 to 2.1.
 *
 * Page checksums show that SQLite wrote each page. This walk shows that the pages belong
 * together: every page, and every byte in it, has exactly one use, all leaves have the same
 * depth, rowids and the keys of table kv are in order, and the pointer map, if there is one, names the
 * parent of each page. The walk does no I/O of its own, and is safe on arbitrary input.
 */
#ifndef RAFTKV_STORE_KV_WALK_H
#define RAFTKV_STORE_KV_WALK_H

#include <stddef.h>
#include <stdint.h>

#include "lib/base/hash.h"

enum kv_tree {
    KV_TREE_ROWS,
    KV_TREE_META,
    KV_TREE_SESSIONS,
    KV_TREE_SYSTEM, /* this and the following ones exist only in format 3 */
    KV_TREE_STARTS,
    KV_TREE_LANDMARKS,
    KV_TREE_HISTORY, /* this and the following two have rowids */
    KV_TREE_LARGE,
    KV_TREE_BLOCKS, /* this and the following one exist only in format 5 */
    KV_TREE_BLOCK_STARTS,
    KV_WALK_TREES
};

struct kv_walk {
    /* Reads whole pages of the file. */
    bool (*read)(void *self, uint64_t offset, void *out, size_t len);
    void *self;
    uint32_t pages;
    bool upgraded;   /* the file has format 3 */
    bool has_blocks; /* it has the tables of format 5, whose rows the walk does not decode */
    uint32_t roots[KV_WALK_TREES]; /* root pages */
    struct digest digest;          /* results: the digest and number of the rows of table kv */
    uint64_t keys;
    struct digest values; /* kv_large_digest: its sum over those rows minus that over table large */
};

/* Returns false if the file is damaged or merely unusual. SQLite's checks can tell which. */
bool kv_walk(struct kv_walk *file);

#endif
