/*
 * Keeps the credentials that a program or STS has issued, for all buckets of the process, and renews them. Any thread may
 * call it. One thread at a time asks the source, and the others wait only if they have nothing to use meanwhile.
 */
#ifndef RAFTKV_ARCHIVE_S3_CACHE_H
#define RAFTKV_ARCHIVE_S3_CACHE_H

#include "lib/archive/bucket/s3_config.h"
#include "lib/archive/bucket/s3_http.h"

/* Updates c->credentials from c->source. `refused` says that the service has just refused them; they may stay the same
 * nevertheless. Returns an error of bucket.h, or ERR_AGAIN after a passing failure. */
int s3_cache_get(struct s3_config *c, struct s3_http *h, bool refused, struct err *err);

#endif
