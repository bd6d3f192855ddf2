/* The keys and values of a source, in memory. A source is read and checked as a whole before anything is written. */
#ifndef RAFTKV_CMD_CTL_KEY_SET_H
#define RAFTKV_CMD_CTL_KEY_SET_H

#include "lib/kv/state.h"

constexpr size_t KEY_SET_BYTES_MAX = 1 << 30;
constexpr unsigned KEY_SET_DEPTH_MAX = 64; /* the levels of a tree or a folder */

struct key_entry {
    struct row row; /* must be the first field; its key and value lie in `bytes` */
    uint64_t line;  /* of the source, or 0 */
    bool is_branch; /* it only takes a name in a tree, so that a second use of that is found */
    bool is_marked; /* for the caller */
    uint8_t bytes[];
};

/* A set of keys below one prefix. Set `prefix`, and leave the rest 0. */
struct key_set {
    struct slice prefix;
    struct row **rows; /* each begins a struct key_entry */
    size_t count, bytes;
};

/* Adds a copy of the key that consists of the prefix and `name`. Returns NULL, with ERR_TOO_LARGE in `err`, at a limit. */
struct key_entry *key_set_add(struct key_set *s, struct slice name, struct slice value,
                              struct err *err);
/* Sorts the keys, and drops the branches. Fails with ERR_USAGE if a key occurs twice. */
[[nodiscard]] int key_set_finish(struct key_set *s, struct err *err);
void key_set_release(struct key_set *s);

/* These need a set that is in order, and return NULL if it has no such key. A parent is a part of `key` before a slash. */
struct key_entry *key_set_find(const struct key_set *s, struct slice key);
struct key_entry *key_set_find_parent(const struct key_set *s, struct slice key);

static inline struct slice key_set_name(const struct key_set *s, struct slice key)
{
    return slice_of(key.data + s->prefix.len, key.len - s->prefix.len);
}

#endif
