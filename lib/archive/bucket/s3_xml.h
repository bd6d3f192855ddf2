/* Reads the XML documents that S3 and STS answer with. A document type is refused, and with it all custom entities. */
#ifndef RAFTKV_ARCHIVE_S3_XML_H
#define RAFTKV_ARCHIVE_S3_XML_H

#include "lib/archive/bucket/bucket.h"
#include "lib/archive/bucket/s3_profile.h"

enum { S3_XML_BYTES_MAX = 8 << 20, S3_XML_TEXT_BYTES = 4096 };

/* The fields are printable ASCII, and may be shortened. They are empty if the body is no error of S3 or STS. */
struct s3_xml_error {
    char code[64];
    char message[160];
    char region[64];
};

void s3_xml_error(struct slice body, struct s3_xml_error *out);

/* A page of ListObjectsV2, which was requested with encoding-type=url. */
struct s3_xml_page {
    size_t keys;
    char next[S3_XML_TEXT_BYTES]; /* the continuation token; empty on the last page */
};

/* Passes the decoded keys to `visit`. Returns its error, or ERR_UNREACHABLE if the body is no complete page. */
int s3_xml_page(struct slice body, bucket_visitor *visit, void *self, struct s3_xml_page *out,
                struct err *err);

/* Reads the reply to AssumeRoleWithWebIdentity. Errors are ERR_USAGE. */
int s3_xml_grant(struct slice body, struct s3_grant *out, struct err *err);

/* Copies a server's text, with '?' for each byte that is not printable ASCII. */
void s3_xml_copy_printable(char *out, size_t size, const char *text);

#endif
