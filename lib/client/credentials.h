/*
 * The token, or the user name and password, with which a client identifies itself. No message
 * contains a secret.
 */
#ifndef RAFTKV_CLIENT_CREDENTIALS_H
#define RAFTKV_CLIENT_CREDENTIALS_H

#include "lib/api/caller.h"
#include "lib/base/err.h"
#include "lib/base/limits.h"
#include "lib/base/path.h"

enum {
    CREDENTIALS_SECRET_BYTES = 2048, /* a token of etcd can be a JWT */
    CREDENTIALS_HEADER_BYTES = CREDENTIALS_SECRET_BYTES + 32,
};
#define CREDENTIALS_TOKEN_LEAD "rkv_"

/* A token, or a user with a password. A zeroed struct means no credentials. */
struct credentials {
    char user[AUTH_NAME_BYTES + 1];            /* "" with a token */
    char secret[CREDENTIALS_SECRET_BYTES + 1]; /* the token or the password */
    char file[PATH_MAX];                       /* from which the secret can be read again, or "" */
    uint64_t read_us;                          /* when that was last tried */
    bool may_be_seen;                          /* on a network; see credentials_note_endpoints */
};

/* Those of every client that is not given others. Set them before a client or a thread is created. */
extern struct credentials credentials_usual;

/* Writes the value of the Authorization header. Returns false if there are no credentials. */
bool credentials_authorization(const struct credentials *c, char out[CREDENTIALS_HEADER_BYTES]);

/* Credentials cross a network without TLS only if the user has written http:// before an address other than loopback.
 * This records that permission, which then also covers the addresses that the cluster names. It must be given only the
 * comma-separated endpoints that the user has written. */
void credentials_note_endpoints(struct credentials *c, const char *endpoints);
/* Returns whether a secret that is sent to this URL would cross a network in clear text without that permission. */
bool credentials_forbid_secrets(const struct credentials *c, const char *url);
/* The same, but false if there are no credentials. */
bool credentials_would_leak(const struct credentials *c, const char *url);
/* Like url_complete, but if there are credentials, a missing scheme means https for any address other than loopback. */
int credentials_complete_url(const struct credentials *c, const char *text, unsigned port,
                             char out[LIMIT_URL_BYTES + 1], struct err *err);
#define CREDENTIALS_WITHHELD                                                                       \
    "the credentials would cross the network without TLS; to allow that, write http:// before an " \
    "endpoint with a network address"

enum secret_kind { SECRET_TOKEN, SECRET_PASSWORD };

/* These write a valid secret to `out`, or fail with ERR_USAGE. A final line end is not a part of it,
 * nor is white space around a token. `source` names the origin of the text in a message. */
int secret_from_text(enum secret_kind kind, struct slice text, const char *source,
                     char out[CREDENTIALS_SECRET_BYTES + 1], struct err *err);
/* The file may have any form that text_file.h describes, and "-" is standard input. */
int secret_from_file(enum secret_kind kind, const char *path,
                     char out[CREDENTIALS_SECRET_BYTES + 1], struct err *err);

/* Sets the secret like secret_from_file, and remembers the file if it is a regular one. */
int credentials_from_file(struct credentials *c, enum secret_kind kind, const char *path,
                          struct err *err);
/* Reads that file again, unless it was read within `age_us`. Returns whether the secret has changed. A
 * file that is missing or invalid changes nothing. */
bool credentials_refresh(struct credentials *c, uint64_t age_us);

/* Returns whether a person can be asked: standard input or standard error is a terminal, and the
 * process is in its foreground. */
bool secret_can_prompt(void);
/* Asks for a password on the terminal, which does not show it. */
int secret_from_prompt(const char *prompt, char out[CREDENTIALS_SECRET_BYTES + 1], struct err *err);

#endif
