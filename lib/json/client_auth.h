/* Decoders for the replies about users, roles and tokens. They follow the rules of client_replies.h. */
#ifndef RAFTKV_JSON_CLIENT_AUTH_H
#define RAFTKV_JSON_CLIENT_AUTH_H

#include "lib/base/err.h"
#include "lib/kv/auth/auth.h"

enum reply_keys { REPLY_PREFIX, REPLY_KEY, REPLY_RANGE };

struct reply_right {
    char access[sizeof("readwrite")];
    enum reply_keys keys;
    struct buf first; /* the prefix, the key, or the start of the range */
    struct buf end;   /* empty unless the range has an end */
};

/* The caller, a user, a role or a token. The fields that it does not have are zero. */
struct reply_subject {
    char name[AUTH_NAME_BYTES + 1]; /* for a token, that of its user; "" for an anonymous caller */
    bool enabled, member;           /* of the caller */
    bool password, built_in, login;
    char (*roles)[AUTH_NAME_BYTES + 1];
    struct reply_right *rights;
    size_t role_count, right_count;
    uint64_t id, created_ms, expires_ms;
};

/* The first three are single objects, and the others are lists. */
enum reply_auth_kind {
    REPLY_CALLER,
    REPLY_USER,
    REPLY_ROLE,
    REPLY_USERS,
    REPLY_USER_IDS, /* the users with their ids */
    REPLY_ROLES,
    REPLY_TOKENS
};

struct reply_auth {
    struct reply_subject *subjects;
    size_t count;
};
int reply_auth_decode(struct slice body, enum reply_auth_kind kind, struct reply_auth *out,
                      struct err *err);
void reply_auth_release(struct reply_auth *a);

enum { REPLY_TOKEN_BYTES = 128 };
/* Reads the token that a change has created. */
int reply_token_decode(struct slice body, char token[REPLY_TOKEN_BYTES], struct err *err);

#endif
