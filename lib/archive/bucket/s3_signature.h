/* Signs a request to S3 with AWS Signature Version 4. README.md says why libcurl does not. */
#ifndef RAFTKV_ARCHIVE_S3_SIGNATURE_H
#define RAFTKV_ARCHIVE_S3_SIGNATURE_H

#include <curl/curl.h>
#include <time.h>

#include "lib/archive/bucket/s3_config.h"

/* Returns the request's headers, of which Authorization is the last; the caller frees them with curl_slist_free_all.
 * The URL must be canonical: its parameters are sorted, and all reserved characters in their values are escaped. */
struct curl_slist *s3_signature_headers(const struct s3_config *config, const char *method,
                                        const char *url, struct slice body, time_t now);

#endif
