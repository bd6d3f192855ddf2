/*
 * The model of users, roles and credentials. Unlike that of the keys it does not look into the nodes: it follows from
 * the operator's changes and their responses, so a fact may be uncertain.
 */
#ifndef RAFTKV_NODES_USERS_INTERNAL_H
#define RAFTKV_NODES_USERS_INTERNAL_H

#include "lib/check/nodes/client/client_internal.h"

/* The set of values that a fact may have. */
enum { NO = 1, YES = 2, PERHAPS = NO | YES };

static inline unsigned both(unsigned a, unsigned b)
{
    return (a & b & YES) | ((a | b) & NO);
}

static inline unsigned either(unsigned a, unsigned b)
{
    return ((a | b) & YES) | (a & b & NO);
}

enum { USERS = 3, ROLES = 4, SCOPES = 14, CREDENTIALS_MAX = 256 };
enum { MONITOR = ROLES - 1 }; /* the built-in role, which has no rights to keys */
enum { READ = 1, WRITE = 2, READWRITE = READ | WRITE };

/* The keys of a right are those from `low` up to `high`, which is unbounded if it is empty. */
extern const struct scope {
    enum { SCOPE_PREFIX, SCOPE_KEY, SCOPE_RANGE } form;
    const char *low, *high;
} scopes[SCOPES];

struct users {
    uint8_t user[USERS], has_password[USERS], role[ROLES], member[USERS][ROLES];
    uint8_t right[ROLES][SCOPES][2]; /* to read, and to write */
    uint8_t credential[CREDENTIALS_MAX];
};

/* No secret is used twice. */
extern struct credential {
    int user;
    enum { TOKEN, PASSWORD, CERTIFICATE, FORGED } form; /* the last is never valid */
    const char *secret; /* NULL for a token that was not received; "" if no header carries it */
    uint64_t id, ttl_ms, asked_at, received_at;
} credentials[CREDENTIALS_MAX];
extern int credential_count;

enum action {
    USER_ADD,
    USER_PASSWORD,
    USER_REMOVE,
    USER_GRANT,
    USER_REVOKE,
    ROLE_ADD,
    ROLE_REMOVE,
    ROLE_GRANT,
    ROLE_REVOKE,
    TOKEN_CREATE,
    TOKEN_REVOKE,
    ACTIONS,
};

struct edit {
    enum action action;
    int user, role, scope;
    unsigned access;
    int credential; /* the one that it creates or revokes; -1: none */
    bool replaces;  /* a grant takes away the other access to its keys, as etcd's does */
};

/* ---- users.c ---- */
const char *user_name(int user);
const char *role_name(int role);
void users_start(void);
void users_settle(void); /* the changes so far are in every backup and standby */
extern uint64_t users_settled_at;
uint64_t clock_error_us(uint64_t at); /* the most by which two wall clocks differ then */
bool credential_has_expired(int credential,
                            uint64_t at); /* certainly, by the clock of every node */
/* Returns what may have been true at some time from `from` to `until`. */
struct users users_during(uint64_t from, uint64_t until);
unsigned edit_applies(const struct edit *e, const struct users *f);
void edit_begins(const struct edit *e);
void edit_ends(const struct edit *e, unsigned applied);
unsigned users_allow(const struct users *f, int user, unsigned access, const char *low,
                     const char *high);
unsigned users_allow_some(const struct users *f, int user, unsigned access); /* to any one key */

/* ---- rights.c ---- */
/* These belong to the last change that a user's watch has shown. The first is -1 if there is none. */
extern int watching_credential, watched_key;
/* Reads that key with the credentials of that watch. Returns the node for the next such read, or NULL. */
struct node *rights_read_as_watcher(struct prng *p);
/* Returns the time from which on the node of a call must know all acknowledged changes, if it asks its leader. */
uint64_t rights_known_since(const struct call *call);

/* ---- users_calls.c ---- */
/* Makes one attempt with the administrator's token. */
struct call *users_call(struct prng *p, const char *kind, json_t *request, bool writes);
struct call *users_call_as(struct prng *p, const struct pass *pass, const char *kind,
                           json_t *request, bool writes);
const struct pass *users_pass(struct prng *p, int user); /* a valid one, or NULL */
json_t *right_of(int scope, unsigned access);            /* in the form of AuthService */
json_t *permission_of(int scope, unsigned access);       /* in that of etcd */

/* ---- users_reads.c ---- */
bool users_read(struct prng *p);     /* an act */
void users_read_all(struct prng *p); /* each user and each role, through etcd's API */
/* The reply has the users and roles of a snapshot, in the form of AuthService but with etcd's names and permissions. */
void users_judge_snapshot(const struct call *call);

#endif
