/* Sends signed requests to a bucket, repeats them after passing failures, and turns replies into the errors of bucket.h. */
#ifndef RAFTKV_ARCHIVE_S3_REQUEST_H
#define RAFTKV_ARCHIVE_S3_REQUEST_H

#include "lib/archive/bucket/bucket.h"
#include "lib/archive/bucket/s3_config.h"

enum s3_method { S3_GET, S3_PUT, S3_DELETE };

struct s3_request {
    enum s3_method method;
    const char *url;   /* in the canonical form of Signature Version 4 */
    struct slice data; /* of a PUT */
    struct buf *reply; /* of a GET */
    /* Examines the reply, unless it is NULL. After ERR_AGAIN the request is repeated. */
    int (*accept)(void *self, struct slice reply, struct err *err);
    void *self;
};

struct s3_client;

/* Opens a client, which refreshes the credentials in `config`, and records its repetitions and
 * throttling in `bucket`. Both must outlive the client. */
int s3_client_open(struct s3_config *config, const struct bucket_options *options,
                   struct bucket *bucket, struct s3_client **out, struct err *err);
void s3_client_close(struct s3_client *c); /* accepts NULL */

int s3_request_send(struct s3_client *c, const struct s3_request *request, struct err *err);

#endif
