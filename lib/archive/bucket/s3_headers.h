/* Checks the further headers of uploads, and brings them into the form in which they are signed. */
#ifndef RAFTKV_ARCHIVE_S3_HEADERS_H
#define RAFTKV_ARCHIVE_S3_HEADERS_H

#include "lib/base/buf.h"
#include "lib/base/err.h"

enum { S3_HEADERS_MAX = 6, S3_HEADER_NAME_BYTES = 64, S3_HEADER_VALUE_BYTES = 4096 };

/* The names are in lower case and in alphabetical order, which places them after all other headers of a request. */
struct s3_headers {
    size_t count;
    struct s3_header {
        char name[S3_HEADER_NAME_BYTES];
        char value[S3_HEADER_VALUE_BYTES];
    } list[S3_HEADERS_MAX];
};

/* `lines` is `upload_headers` of bucket.h. Errors are ERR_USAGE, and quote no value, because it might be a key. */
int s3_headers_parse(const char *const *lines, struct s3_headers *out, struct err *err);

#endif
