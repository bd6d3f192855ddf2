/*
 * Decompresses gzip data (RFC 1952) in short steps, so that the caller can do other work between
 * them. zlib does the decoding.
 */
#ifndef RAFTKV_NET_GZIP_H
#define RAFTKV_NET_GZIP_H

#include "lib/base/buf.h"
#include "lib/base/err.h"

struct gzip;

struct gzip *gzip_new(void);
void gzip_free(struct gzip *g);  /* accepts NULL */
void gzip_reset(struct gzip *g); /* prepares for another input */
/* Appends the next part of the contents to `out`, and sets `done` after the last. `in` is the whole
 * input, and must have the same bytes in each step. Returns ERR_TOO_LARGE, without setting `err`, if
 * `out` is full, and ERR_BAD_REQUEST if the input is not one or more complete gzip members. */
int gzip_step(struct gzip *g, struct slice in, struct buf *out, bool *done, struct err *err);

#endif
