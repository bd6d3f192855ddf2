/* Chooses the region and the hosts of S3 and STS as botocore does, and refuses the settings for which it cannot. */
#ifndef RAFTKV_ARCHIVE_S3_ADDRESS_H
#define RAFTKV_ARCHIVE_S3_ADDRESS_H

#include "lib/archive/bucket/s3_config.h"
#include "lib/archive/bucket/s3_settings.h"

/* Sets c->region and c->url for c->bucket. Errors are ERR_USAGE. */
int s3_address_of_bucket(struct s3_config *c, const struct s3_settings *s, struct err *err);
/* Sets c->source.sts_url for c->region. Errors are ERR_USAGE. */
int s3_address_of_sts(struct s3_config *c, const struct s3_settings *s, struct err *err);

bool s3_address_region_is_valid(const char *region);

#endif
