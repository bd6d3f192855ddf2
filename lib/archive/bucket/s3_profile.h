/* Reads the credentials file and the configuration file that AWS's tools share. No message quotes their text. */
#ifndef RAFTKV_ARCHIVE_S3_PROFILE_H
#define RAFTKV_ARCHIVE_S3_PROFILE_H

#include "lib/base/buf.h"
#include "lib/base/err.h"

enum { S3_KEY_BYTES = 512, S3_SESSION_TOKEN_BYTES = 8192 };

/* Unused bytes are zero, so that two can be compared as a whole. */
struct s3_credentials {
    char key_id[S3_KEY_BYTES];
    char secret[S3_KEY_BYTES];
    char token[S3_SESSION_TOKEN_BYTES]; /* may be empty */
};

/* The section [KIND NAME] of a text, or [NAME] if `kind` is empty. */
struct s3_profile {
    struct slice text;
    const char *kind;
    struct slice name;
};

/* Returns the last value of a key, or an empty slice. Unless `group` is empty, the key must be indented below a line
 * "GROUP =". */
struct slice s3_profile_value(const struct s3_profile *p, const char *group, const char *key);

/* Both ignore white space around the values. They return ERR_USAGE and leave `out` unchanged if a value is missing or
 * does not fit into a header. */
int s3_profile_credentials(const struct s3_profile *p, struct s3_credentials *out, struct err *err);
int s3_credentials_set(struct s3_credentials *out, struct slice key_id, struct slice secret,
                       struct slice token, struct err *err);

/* Returns whether the text contains the secret or the token, or eight consecutive characters of either. */
bool s3_credentials_appear_in(const struct s3_credentials *c, const char *text);

#endif
