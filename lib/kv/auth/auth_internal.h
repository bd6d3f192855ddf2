/*
 * The rows of users, roles and tokens, and their copy in memory. Each key is SYSTEM_AUTH, the number of
 * the user or role that the row belongs to, a letter, and a rest. Values are numbers and a tail.
 *
 *   number, letter, rest              value
 *   0     'S'                         enabled; the row's version is auth_version
 *   user  'U'                         password version, logins; name_len u8, name, password_len u8,
 *                                     password, a u64 for each role
 *   user  't' slot u16                id, created, expires; the hash
 *   role  'R'                         the name
 *   role  'p' key_len u16, key, end   access
 *
 * Capital letters sort first, so a user or role is loaded before what belongs to it. A user's slots
 * below AUTH_USER_LOGINS are a ring of logins, which therefore need no entry that removes them.
 */
#ifndef RAFTKV_KV_AUTH_INTERNAL_H
#define RAFTKV_KV_AUTH_INTERNAL_H

#include <bsd/sys/tree.h>

#include "lib/kv/auth/auth.h"

enum auth_letter {
    ROW_SWITCH = 'S',
    ROW_USER = 'U',
    ROW_TOKEN = 't',
    ROW_ROLE = 'R',
    ROW_RIGHT = 'p'
};
enum { AUTH_SLOTS = AUTH_USER_LOGINS + AUTH_USER_TOKENS_MAX };

/* A place in an index, which is ordered by the number and then by the name. */
struct auth_link {
    RB_ENTRY(auth_link) node;
    uint64_t number;
    struct slice name;
    void *owner;
};
RB_HEAD(auth_tree, auth_link);
struct auth_index {
    struct auth_tree tree;
    size_t count;
};

/* The keys from `low` up to, but not including, `high`. An empty `high` is unbounded. */
struct interval {
    struct slice low, high;
};

/* Disjoint intervals in ascending order, no two of which touch. */
struct cover {
    struct interval *intervals;
    size_t count;
};

/* What a user's roles add up to. It is computed when it is first needed after a change. */
struct powers {
    uint64_t generation;
    unsigned access; /* AUTH_ADMIN and AUTH_MONITOR */
    struct cover reads, writes;
};

/* In each of these, the public part must be the first field. */
struct user {
    struct auth_user public;
    struct auth_link by_id, by_name;
    struct auth_index tokens; /* by slot */
    struct powers *powers;
};

struct role {
    struct auth_role public;
    struct auth_link by_id, by_name;
    struct auth_index rights; /* by the rest of the row's key */
};

struct right {
    struct auth_right public;
    struct auth_link link;
    struct interval interval;
    uint8_t bytes[]; /* the rest of the row's key, and a zero byte */
};

struct token {
    struct auth_token public;
    struct auth_link by_id, by_slot;
};

struct auth {
    bool enabled;
    kv_version version;
    uint64_t generation; /* it grows whenever the powers of some user may have changed */
    uint64_t bytes;      /* that the rows take when they are sent to another shard */
    struct auth_index users, user_names, roles, role_names, tokens;
};

/* ---- auth.c ---- */

void *auth_index_find(const struct auth_index *index, uint64_t number, struct slice name);
void auth_clear(struct auth *a);
/* Takes a row, which is deleted if its version is 0. Returns false if it is malformed. */
bool auth_take_row(struct auth *a, const struct row *row);

/* ---- auth_run.c: these encode the parts of rows into `b` ---- */

struct system_bytes;
struct slice auth_row_name(struct system_bytes *b, uint64_t number, enum auth_letter letter,
                           struct slice rest);
struct slice auth_right_rest(struct system_bytes *b, struct span span);
struct slice auth_user_value(struct system_bytes *b, const struct auth_user *u);

/* ---- auth_check.c ---- */

void powers_free(struct powers *p);
/* Returns the interval of the user's right that contains the key, or NULL. The identity must have passed
 * auth_check, and must not be an administrator's. */
const struct interval *auth_covering(const struct auth *a, struct identity who, unsigned access,
                                     struct slice key);

#endif
