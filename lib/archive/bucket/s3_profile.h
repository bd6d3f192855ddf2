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

/* Credentials that a program or STS has issued. */
struct s3_grant {
    struct s3_credentials credentials;
    uint64_t expiry_wall_ms; /* in the far future if none is stated */
};

enum {
    S3_GRANT_KEY_ID,
    S3_GRANT_SECRET,
    S3_GRANT_TOKEN,
    S3_GRANT_EXPIRY,
    S3_GRANT_VERSION,
    S3_GRANT_FIELDS
};

/* The unchecked fields of a grant, which have the same names in a program's JSON and in STS's XML. */
struct s3_grant_text {
    char fields[S3_GRANT_FIELDS][S3_SESSION_TOKEN_BYTES + 1];
};

/* The section [KIND NAME] of a text, or [NAME] if `kind` is empty. */
struct s3_profile {
    struct slice text;
    const char *kind;
    struct slice name;
    bool keeps_comments; /* a '#' or ';' within a line belongs to the value */
};

/* Returns the last value of a key, or an empty slice. Unless `group` is empty, the key must be indented below a line
 * "GROUP =". */
struct slice s3_profile_value(const struct s3_profile *p, const char *group, const char *key);
bool s3_profile_has(const struct s3_profile *p, const char *key); /* even with an empty value */
bool s3_profile_exists(const struct s3_profile *p);
/* Returns ERR_USAGE for a line by which a setting of this section could be missed. */
int s3_profile_check(const struct s3_profile *p, struct err *err);

/* Both ignore white space around the values. They return ERR_USAGE and leave `out` unchanged if a value is missing or
 * does not fit into a header. */
int s3_profile_credentials(const struct s3_profile *p, struct s3_credentials *out, struct err *err);
int s3_credentials_set(struct s3_credentials *out, struct slice key_id, struct slice secret,
                       struct slice token, struct err *err);

/* Ignores a field whose name is unknown. */
void s3_grant_take(struct s3_grant_text *t, const char *name, struct slice value);
/* Errors are ERR_USAGE. */
int s3_grant_set(struct s3_grant *out, const struct s3_grant_text *t, struct err *err);

/* Returns whether the text contains the secret, or eight consecutive characters of it. */
bool s3_secret_appears_in(const char *secret, const char *text);
/* Wipes the buffer's contents, and releases it. */
void s3_secret_release(struct buf *text);

#endif
