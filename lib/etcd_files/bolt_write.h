/*
 * Writes a bbolt file from its first byte to its last, in memory that does not depend on its size.
 *
 * The file begins with the meta pages, which name the root page and the number of pages. The same
 * contents are therefore written twice: the first pass only measures, and the second produces the
 * bytes. Each bucket is a tree of packed pages, and the freelist is empty. There are no nested or
 * inline buckets, and the SHA-256 that ends a snapshot of etcd is not part of the file.
 */
#ifndef RAFTKV_ETCD_FILES_BOLT_WRITE_H
#define RAFTKV_ETCD_FILES_BOLT_WRITE_H

#include "lib/base/buf.h"

enum { BOLT_WRITE_PAGE_BYTES = 4096 };

struct bolt_writer;

struct bolt_writer *bolt_writer_new(void);    /* begins the first pass */
void bolt_writer_free(struct bolt_writer *w); /* accepts NULL */

/* Ends the present bucket, if there is one, and begins another. Names must ascend. */
void bolt_writer_bucket(struct bolt_writer *w, const char *name);
/* Adds a row to the present bucket. Keys must ascend, and must not be empty. The first pass uses
 * only the length of the value, whose data may then be NULL. */
void bolt_writer_put(struct bolt_writer *w, struct slice key, struct slice value);

/* Ends the first pass, and returns the size of the file. The second pass appends the file to `out`,
 * which must have no limit that it could reach. The caller may empty `out` between any two calls. */
uint64_t bolt_writer_rewind(struct bolt_writer *w, struct buf *out);
/* Ends the second pass. Returns false if it has filled other pages than the first, in which case
 * the file is invalid. */
bool bolt_writer_finish(struct bolt_writer *w);

/* Appends a whole file to `out`. It calls `fill`, which adds the buckets and rows, for each pass. */
void bolt_write(void (*fill)(struct bolt_writer *w, void *argument), void *argument,
                struct buf *out);

#endif
