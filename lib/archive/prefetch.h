/*
 * Fetches objects ahead of their reader, on threads that each have a connection to the bucket. It holds a bounded number of bytes,
 * and judges nothing: the reader itself requests an object again that has not arrived.
 */
#ifndef RAFTKV_ARCHIVE_PREFETCH_H
#define RAFTKV_ARCHIVE_PREFETCH_H

#include "lib/archive/object.h"

enum { PREFETCH_THREADS_MAX = 32 };

struct prefetch;

/* Takes over `list`. Returns NULL, which the other functions accept, if there is too little to fetch in parallel. */
struct prefetch *prefetch_new(const struct bucket_options *options, unsigned threads,
                              struct object **list, size_t count);
/* Waits for the object if it is the next one of the list. Returns whether it has put its bytes into `sealed`, which must be empty. */
bool prefetch_take(struct prefetch *p, const struct object *o, struct buf *sealed);
void prefetch_free(struct prefetch *p);

#endif
