/*
 * A bucket stores named objects, in a directory or in a service with the API of S3. It knows nothing of their contents.
 *
 * A name consists of letters, digits, '-', '.' and '/', and is relative to the location. All calls block, and one thread
 * at a time may use a bucket. Calls repeat a request that has failed for a passing reason a few times. Their errors are:
 *
 *   ERR_NOT_FOUND     the object does not exist; this is never the result of another failure
 *   ERR_USAGE         the location is malformed or does not exist, or there are no credentials
 *   ERR_FORBIDDEN     access is refused
 *   ERR_UNREACHABLE   the service does not answer properly, or `stop` has ended the call
 *   ERR_DISK_FULL, ERR_IO
 */
#ifndef RAFTKV_ARCHIVE_BUCKET_H
#define RAFTKV_ARCHIVE_BUCKET_H

#include "lib/base/buf.h"
#include "lib/base/err.h"

enum { BUCKET_NAME_BYTES = 256 }; /* with the NUL */

struct bucket_options {
    const char *location;     /* a directory, or s3://BUCKET[/PREFIX] */
    bool creates;             /* a missing directory is created, if its parent exists */
    bool (*stop)(void *self); /* polled while a call waits; may be NULL */
    void *self;
    uint32_t stall_ms; /* a request may stall for so long, if that is longer than usual */
    /* Further headers of each upload, each as "NAME: VALUE". The list ends with NULL, and may itself be NULL. */
    const char *const *upload_headers;
    /* Is asked after a page of a listing has failed with ERR_UNREACHABLE, and may pause. If it returns true, that page is requested
     * again. `failures` counts from 1 for each page. It may be NULL. */
    bool (*repeats_page)(void *owner, unsigned failures, const struct err *why);
    void *owner;
};

struct bucket;

bool bucket_is_remote(const char *location);
/* Sends no request. */
int bucket_open(const struct bucket_options *options, struct bucket **out, struct err *err);
/* Returns how many requests have been repeated within calls so far. */
uint64_t bucket_repetitions(const struct bucket *b);
/* Returns whether the service has ever reported a passing failure, such as throttling, in the form of S3. */
bool bucket_was_busy(const struct bucket *b);
void bucket_close(struct bucket *b); /* accepts NULL */

/* The object appears whole or not at all, and is durable on success. Several processes may put one name at once. */
int bucket_put(struct bucket *b, const char *name, struct slice data, struct err *err);
/* Replaces the contents of `out`. Returns ERR_TOO_LARGE if the object exceeds out->max. Returns ERR_CORRUPT if a service
 * has failed each attempt as it does for a damaged object, which an outage of its storage may also cause. */
int bucket_get(struct bucket *b, const char *name, struct buf *out, struct err *err);
/* The deletion is durable on success. A missing object is no error. */
int bucket_delete(struct bucket *b, const char *name, struct err *err);

typedef int bucket_visitor(void *self, const char *name, uint64_t bytes, struct err *err);
/* Visits the objects at any depth below `folder`, which is "" or ends with a slash, with their whole names and in any
 * order. A name may come twice, and may be one that others have chosen. A visitor's error ends the listing. */
int bucket_list(struct bucket *b, const char *folder, bucket_visitor *visit, void *self,
                struct err *err);

#endif
