/* The JSON of GET /writers, in both directions; see raftkv-http(7). */
#ifndef RAFTKV_JSON_API_WRITERS_H
#define RAFTKV_JSON_API_WRITERS_H

#include "lib/api/writers.h"

int api_writers_encode(const struct api_writers *w, struct buf *out);
/* It skips the rows of kinds that this release does not know, and those that do not fit. */
int api_writers_decode(struct slice body, struct api_writers *w, struct err *err);

#endif
