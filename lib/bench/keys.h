/*
 * Chooses the key of the next operation. Keys are numbered from 0. A key's text is either a
 * prefix followed by twelve digits, or a line of a file. The orders are:
 *
 *     uniform     All keys are equally likely.
 *     zipfian     The key of rank k has a probability proportional to 1 / k^0.99, as in YCSB.
 *                 Ranks are scattered over the key numbers, so that hot keys are not adjacent.
 *     sequential  All threads together step through the keys in order, and wrap around.
 *     latest      Like zipfian, but ranked from the newest key backwards.
 *
 * All threads share `struct keys`, and each has its own chooser.
 */
#ifndef RAFTKV_BENCH_KEYS_H
#define RAFTKV_BENCH_KEYS_H

#include <stdatomic.h>
#include <stdint.h>

#include "lib/base/buf.h"
#include "lib/base/err.h"
#include "lib/base/prng.h"
#include "lib/bench/zipf.h"

enum keys_order { KEYS_UNIFORM, KEYS_ZIPFIAN, KEYS_SEQUENTIAL, KEYS_LATEST };

enum {
    KEYS_COUNT_MAX = 1000000000,
    KEYS_PREFIX_BYTES = 256,
    KEYS_FILE_BYTES_MAX = 1 << 30,
    KEYS_NOTE_BYTES = 256,
};

struct keys_options {
    enum keys_order order;
    uint64_t count;            /* initial number of keys; for a file, its non-empty lines */
    const char *prefix;        /* unused with a file */
    const char *file;          /* one key per line (see text_file.h); NULL: generate the keys */
    const struct slice *lines; /* those of `file`, if it has been read already; borrowed */
};

struct keys {
    struct keys_options options;
    uint8_t *text; /* contents of the file */
    struct slice *lines;
    char note[KEYS_NOTE_BYTES]; /* a warning about a likely mistake in the file, or "" */
    _Atomic uint64_t count;     /* number of keys, including inserted ones */
    _Atomic uint64_t next;      /* next key number in sequential order */
};

/* Prepares the keys. Afterwards, k->options describes the same keys without a further read of their
 * file, which may be a pipe. Those options are valid until keys_release. */
int keys_init(struct keys *k, const struct keys_options *options, struct err *err);
void keys_release(struct keys *k);
/* Appends the key with that number to `out`. It has at most LIMIT_KEY_BYTES. */
void keys_text(const struct keys *k, uint64_t number, struct buf *out);
/* Returns an unused key number. Must not be used with keys from a file. */
uint64_t keys_add(struct keys *k);

struct keys_chooser {
    struct keys *keys;
    enum keys_order order;
    struct zipf zipf;
};

void keys_chooser_init(struct keys_chooser *c, struct keys *k, enum keys_order order);
uint64_t keys_draw(struct keys_chooser *c, struct prng *p);

#endif
