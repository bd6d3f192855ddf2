/* Finds the address of a bucket and its credentials, from the variables and files that raftkv-archive(7) lists. */
#ifndef RAFTKV_ARCHIVE_S3_CONFIG_H
#define RAFTKV_ARCHIVE_S3_CONFIG_H

#include <limits.h>

#include "lib/archive/bucket/s3_profile.h"

enum { S3_WORD_BYTES = 64, S3_PREFIX_BYTES = 512, S3_ENDPOINT_BYTES = 512 };

struct s3_config {
    char bucket[S3_WORD_BYTES];
    char prefix[S3_PREFIX_BYTES]; /* empty, or with a final slash; it needs no escaping in a path */
    char region[S3_WORD_BYTES];
    char url[S3_ENDPOINT_BYTES + S3_WORD_BYTES]; /* of the bucket, without a final slash */
    char ca_bundle[PATH_MAX];                    /* empty for the system's authorities */
    char profile[NAME_MAX];
    char credentials_path[PATH_MAX]; /* empty if they come from variables */
    struct s3_credentials credentials;
};

/* Sends no request. Errors are ERR_USAGE. The caller wipes `c` in any case. */
int s3_config_init(struct s3_config *c, const char *location, struct err *err);
/* Reads the credentials file again, and returns whether the credentials have changed. They stay as they are while the
 * file is missing or incomplete, as it may be during a rotation. */
bool s3_config_refresh(struct s3_config *c);
bool s3_region_is_valid(const char *region);

#endif
