/* Finds the address of a bucket and its credentials, from the variables and files that raftkv-archive(7) lists. */
#ifndef RAFTKV_ARCHIVE_S3_CONFIG_H
#define RAFTKV_ARCHIVE_S3_CONFIG_H

#include <limits.h>

#include "lib/archive/bucket/s3_headers.h"
#include "lib/archive/bucket/s3_profile.h"

enum { S3_WORD_BYTES = 64, S3_PREFIX_BYTES = 512, S3_ENDPOINT_BYTES = 512 };
enum { S3_COMMAND_BYTES = 4096, S3_ROLE_BYTES = 2048 + 1, S3_SESSION_BYTES = 64 + 1 };

/* What issues temporary credentials: a program if `command` is set, or STS if `token_path` is. Unused bytes are zero. */
struct s3_source {
    char command[S3_COMMAND_BYTES];
    char token_path[PATH_MAX];
    char role[S3_ROLE_BYTES];
    char session[S3_SESSION_BYTES];
    char sts_url[S3_ENDPOINT_BYTES];
};

struct s3_config {
    char bucket[S3_WORD_BYTES];
    char prefix[S3_PREFIX_BYTES]; /* empty, or with a final slash; it needs no escaping in a path */
    char region[S3_WORD_BYTES];
    char url[S3_ENDPOINT_BYTES + S3_WORD_BYTES]; /* of the bucket, without a final slash */
    char ca_bundle[PATH_MAX];                    /* empty for the system's authorities */
    char profile[NAME_MAX];
    char credentials_path[PATH_MAX]; /* empty unless a file holds the keys */
    bool keys_are_in_config_file;
    struct s3_source source;
    struct s3_credentials credentials;
    struct s3_headers upload_headers;
};

/* Sends no request, and runs no program. Errors are ERR_USAGE. The caller wipes `c` in any case. */
int s3_config_init(struct s3_config *c, const char *location, struct err *err);
/* Reads the file with the keys again, and returns whether the credentials have changed. They stay as they are while the
 * file is missing or incomplete, as it may be during a rotation. */
bool s3_config_refresh(struct s3_config *c);

#endif
