/*
 * Users, roles and tokens, and the decisions that follow from them.
 *
 * They are rows of the system table, which a transaction of the kind TXN_AUTH changes. A `struct auth`
 * is a copy of those rows in memory. The state keeps one, against which it checks every write when
 * that is applied, so a right ends at the same log index on all members. Another thread can keep a
 * copy of its own up to date with state_auth_changes and auth_update.
 *
 * Users, roles and tokens are numbered by the serial number of the entry that created them, so no number is used twice.
 */
#ifndef RAFTKV_KV_AUTH_H
#define RAFTKV_KV_AUTH_H

#include "lib/kv/range.h"

enum {
    AUTH_NAME_BYTES = 128,     /* of a user or a role */
    AUTH_PASSWORD_BYTES = 192, /* of the encoded hash of a password */
    AUTH_TOKEN_BYTES = 32,     /* of the hash of a token */
    AUTH_BOUND_BYTES = 1024,   /* of each bound of a right */
    AUTH_USERS_MAX = 10000,
    AUTH_ROLES_MAX = 10000,
    AUTH_USER_ROLES_MAX = 64,
    AUTH_ROLE_RIGHTS_MAX = 1024,
    AUTH_USER_TOKENS_MAX = 256, /* that AUTH_TOKEN_ADD has made, and that have not expired */
    AUTH_USER_LOGINS = 4096,    /* a further login of the user replaces the oldest one */
};

/* Numbers that no entry gives out. A member's certificate is the user AUTH_MEMBER, an administrator. */
enum { AUTH_MEMBER = 1, AUTH_ROLE_ADMIN = 1, AUTH_ROLE_MONITOR = 2 };
#define AUTH_ADMIN_NAME   "admin" /* of that role, and of the user that AUTH_ENABLE creates */
#define AUTH_MONITOR_NAME "monitor"
/* An ordinary role without rights, whose existence records that a client of raftkv-etcd has added the role root. */
#define AUTH_ROOT_RECORD_NAME "raftkv-etcd:root"

/* What a request can need. A role has the first two for spans of keys. */
enum auth_access {
    AUTH_READ = 1 << 0,
    AUTH_WRITE = 1 << 1,
    AUTH_MONITOR = 1 << 2, /* status and metrics; an administrator has it too */
    AUTH_ADMIN = 1 << 3,
};

/* Returns whether a name has 1 to AUTH_NAME_BYTES bytes and no ASCII control characters. */
bool auth_name_valid(struct slice name);

/* ---- the copy in memory ---- */

struct auth;

/* What these point to is valid until the next auth_update. */
struct auth_user {
    uint64_t id;
    char name[AUTH_NAME_BYTES + 1];
    char password[AUTH_PASSWORD_BYTES + 1]; /* the encoded hash; "": the user has none */
    kv_version password_version;            /* the credential of a password; 0 if there is none */
    uint64_t logins;
    uint32_t role_count;
    uint64_t roles[AUTH_USER_ROLES_MAX]; /* may include roles that have been removed */
};

struct auth_role {
    uint64_t id;
    char name[AUTH_NAME_BYTES + 1];
};

struct auth_right {
    struct span span;
    unsigned access; /* AUTH_READ, AUTH_WRITE or both */
};

struct auth_token {
    uint64_t id; /* its credential */
    uint64_t user;
    uint64_t created_ms, expires_ms; /* by the leader's wall clock; `expires_ms` 0: never */
    uint8_t hash[AUTH_TOKEN_BYTES];
    bool login; /* AUTH_LOGIN has made it */
};

struct auth *auth_new(void);
void auth_free(struct auth *a); /* `a` may be NULL */
/* Takes the output of state_auth_changes. Returns whether any caller may have lost a right. */
bool auth_update(struct auth *a, struct slice changes);
/* Appends to `out`, which needs no limit, what has changed since the last call. The first call, and
 * the first after state_reset, give everything. Returns 0 or an error from the base. */
int state_auth_changes(struct state *s, struct buf *out, struct err *err);

bool auth_enabled(const struct auth *a);
kv_version auth_version(const struct auth *a); /* of the last change other than a login; 0: none */

/* These return NULL if there is no such thing. The built-in roles are included, but not AUTH_MEMBER. */
const struct auth_user *auth_user(const struct auth *a, uint64_t id);
const struct auth_user *auth_user_named(const struct auth *a, struct slice name);
const struct auth_role *auth_role(const struct auth *a, uint64_t id);
const struct auth_role *auth_role_named(const struct auth *a, struct slice name);
const struct auth_token *auth_token(const struct auth *a, uint64_t id);
/* These return the first one if `after` is NULL. Users and roles come in the order of their names. */
const struct auth_user *auth_next_user(const struct auth *a, const struct auth_user *after);
const struct auth_role *auth_next_role(const struct auth *a, const struct auth_role *after);
const struct auth_right *auth_next_right(const struct auth_role *r, const struct auth_right *after);
const struct auth_token *auth_next_token(const struct auth_user *u, const struct auth_token *after);

/* ---- decisions ---- */

/*
 * While authentication is disabled, these allow everything. Otherwise they return 0,
 * ERR_UNAUTHENTICATED if the identity is anonymous or its user or credential is gone, or ERR_FORBIDDEN.
 * They do not look at the expiry of a token, which is judged where a request arrives.
 */

/* With an `access` of 0, any user is allowed. AUTH_READ or AUTH_WRITE asks for that right to some key. */
int auth_check(const struct auth *a, struct identity who, unsigned access);
/* The rights of all of the user's roles together must cover the span. An empty key is the lowest. */
int auth_check_span(const struct auth *a, struct identity who, unsigned access, struct span span);
/* The same for the keys that the prefix and bounds of a scan select. */
int auth_check_scan(const struct auth *a, struct identity who, unsigned access,
                    const struct state_scan *scan);
/* Checks all steps of all branches, except for the keys of leases. They need not be checked. */
int auth_check_steps(const struct auth *a, struct identity who, struct slice steps);
/* Returns whether the steps only grant, renew or revoke leases, in a state that lets every user do so. That
 * overrides an ERR_FORBIDDEN of auth_check_steps and auth_check_command, but not one of state_check_lease. */
bool auth_any_user_may(const struct state_header *h, struct slice steps);
/* Checks any command for its own identity, except for the keys of leases. */
int auth_check_command(const struct auth *a, const struct command *c);

/*
 * Checks the use of a lease: AUTH_WRITE to attach a key to it, renew it or revoke it, and AUTH_READ to
 * see it. The user needs that right to all of its keys. A lease without keys belongs to the user who was
 * granted it, unless that was an administrator. A lease that does not exist is allowed. This can also
 * return an error from the base. Applying a write includes this check.
 */
int state_check_lease(struct state *s, struct identity who, unsigned access, uint64_t lease,
                      struct err *err);

/* ---- changes ---- */

/* The comments name the fields of struct auth_change that an action uses. The others must be zero. All
 * actions need AUTH_ADMIN unless they say otherwise. */
enum auth_action {
    /* With `secret`, which is the hash of a token, the user "admin" is created unless it exists, and
     * gets the role admin and that token. Without it, some user must have that role already. */
    AUTH_ENABLE = 1,
    AUTH_DISABLE = 2,
    AUTH_USER_ADD = 3,      /* user, and optionally secret: the encoded hash of a password */
    AUTH_USER_PASSWORD = 4, /* the same; it ends the user's logins */
    AUTH_USER_REMOVE = 5,   /* user */
    AUTH_USER_GRANT = 6,    /* user, role; it succeeds if the user has the role already */
    AUTH_USER_REVOKE = 7,   /* user, role */
    AUTH_ROLE_ADD = 8,      /* role */
    AUTH_ROLE_REMOVE = 9,   /* role */
    AUTH_ROLE_GRANT = 10,  /* role, span, access: adds to what the role has for exactly this span */
    AUTH_ROLE_SET = 11,    /* the same, but replaces it */
    AUTH_ROLE_REVOKE = 12, /* the same, but removes it */
    AUTH_TOKEN_ADD = 13,   /* user, secret: the token's hash; number: its TTL in ms, or 0 */
    AUTH_TOKEN_REVOKE = 14, /* number: its id. A user may revoke a token of their own. */
    /* secret, number: as AUTH_TOKEN_ADD, for the user of the command's identity, whose credential must
     * be its present password. */
    AUTH_LOGIN = 15,
    AUTH_ACTIONS
};

struct auth_change {
    enum auth_action action;
    struct slice user, role, secret;
    struct span span; /* its key must not be empty */
    unsigned access;
    uint64_t number;
};

/* Returns NULL if the change is valid, and otherwise a description of the problem. */
const char *auth_change_flaw(const struct auth_change *c);
/* Decides as auth_check_steps does for the transaction of a change. */
int auth_check_change(const struct auth *a, struct identity who, const struct auth_change *c);
/* Appends the transaction that makes a valid change. The version in its result is the id of the user,
 * role or token that it has created. */
int auth_change_append(struct buf *steps, const struct auth_change *c);
/* Returns false unless the steps are such a transaction. They need not be checked. */
bool auth_change_of(struct slice steps, struct auth_change *c);
/* Returns whether the command can change what some caller may do. A login does not. */
bool auth_command_changes_rights(const struct command *c);
/* Returns whether a valid change by `who` would leave no administrator, or take from the administrators their last password or
 * lasting token, or else their last token that has not expired at `wall_ms`. A certificate with which the change is made counts
 * like a password. The result is false while authentication is disabled, and unless auth_may_lock_out is true. */
bool auth_locks_out(const struct auth *a, struct identity who, const struct auth_change *c,
                    uint64_t wall_ms);
bool auth_may_lock_out(const struct auth_change *c);
bool auth_has_administrator(const struct auth *a);

/* A change that is refused has the status ERR_PRECONDITION_FAILED, and one of these reasons. */
enum auth_refusal {
    AUTH_NO_USER = 1,
    AUTH_NO_ROLE = 2,
    AUTH_NO_TOKEN = 3,
    AUTH_USER_EXISTS = 4,
    AUTH_ROLE_EXISTS = 5,
    AUTH_ROLE_NOT_GRANTED = 6,
    AUTH_RIGHT_NOT_GRANTED = 7,
    AUTH_BUILT_IN = 8,        /* the role cannot be removed, and its rights cannot be changed */
    AUTH_NO_ADMIN = 9,        /* AUTH_ENABLE: no user has the role admin; or auth_locks_out */
    AUTH_IS_ENABLED = 10,     /* AUTH_ENABLE with a secret */
    AUTH_PASSWORD_STALE = 11, /* AUTH_LOGIN */
    AUTH_TOO_MANY = 12,       /* one of the limits above has been reached */
    AUTH_REFUSALS
};
/* Returns 0 if the number is unknown, as it may be in a result from another member. */
enum auth_refusal auth_refusal_of(const struct apply_result *result);
/* Returns the id of the user, role or token that a successful change has created. */
uint64_t auth_id_of(const struct apply_result *result);

#endif
