/* Exchanges a web identity token for temporary credentials, with AssumeRoleWithWebIdentity of STS. */
#ifndef RAFTKV_ARCHIVE_S3_STS_H
#define RAFTKV_ARCHIVE_S3_STS_H

#include "lib/archive/bucket/s3_config.h"
#include "lib/archive/bucket/s3_http.h"

/* Reads the token's file, and sends one request. Returns an error of bucket.h, or ERR_AGAIN after a passing failure. */
int s3_sts_fetch(const struct s3_source *source, struct s3_http *h, struct s3_grant *out,
                 struct err *err);

#endif
