/* The rights that calls need, and the credentials with which clients make them. */
#ifndef RAFTKV_NODES_RIGHTS_INTERNAL_H
#define RAFTKV_NODES_RIGHTS_INTERNAL_H

#include "lib/check/nodes/auth/users_internal.h"

/* What a client presents. A login is valid exactly as long as its password, so it shares that credential. */
struct pass {
    int credential;
    const char *authorization; /* NULL for a certificate */
    bool login;
    uint64_t asked_at; /* of a login */
};

enum { ETCD_LOGIN_TTL_S = 10 };

/* ---- rights_needs.c ---- */

/* A row for each kind of call that users make. Any other is made by the administrator. */
struct need {
    const char *kind;
    enum {
        NEEDS_RIGHTS, /* those below, and those of its steps and fences */
        NEEDS_NOTHING,
        NEEDS_USER,
        NEEDS_SELF, /* it must concern the user's own name, roles or tokens */
        NEEDS_MONITOR,
        NEEDS_ADMIN,
        NEEDS_UNSPECIFIED,
    } rule;
    unsigned access; /* to its key, or else to its range */
    unsigned some;   /* to any one key */
    unsigned lease;  /* to the keys of the lease that it names */
    bool sends;      /* its `draw` makes the calls itself */
    /* For --coverage: the options that gRPC's message lacks, and the fields that a user seldom gets to send, or "all". Each
     * word stands between spaces. */
    const char *options, *rare;
};

extern const struct need needs[]; /* it ends with a row without a kind */
/* Returns whether this is one of the calls for which raftkv-etcd accepts any login, and any certificate. */
bool needs_only_login(const char *kind);
const struct need *need_of(const char *kind); /* or NULL */

enum { GROUNDS = 1 << 9 };

struct verdict {
    unsigned allowed;
    /* If the call fails for exactly one reason, a number below GROUNDS that tells which right it lacks, and for which
     * part of the request. Otherwise 0. */
    unsigned ground;
};

/* Leases and indexes are judged in the state before `applied`, or if that is NULL in all that the call can have seen. */
struct verdict needs_judge(const struct users *f, int user, const struct call *call,
                           const struct commit *applied);
/* Returns whether the user may see a lease after that commit, or if that is NULL at the moments of the call. */
unsigned needs_see_lease(const struct users *f, const struct call *call, const struct commit *x,
                         uint64_t id);
unsigned needs_see_index(const struct users *f, const struct call *call, const json_t *index);
void needs_hear_grant(
    const struct call *call); /* of any call, when it is sent and when it has ended */

/* ---- rights.c ---- */
extern uint64_t admin_token_id;
const struct pass *pass_of(int credential);
bool pass_is_valid(const struct users *f, int credential); /* certainly, and now */
/* Like etcd, its port says "permission denied" to a certificate that names no user. */
bool rights_hide_unknown_user(const struct call *call);
void rights_outlast_login(struct prng *p); /* under raftkv-etcd, when the faults have ended */
bool node_knows_users(const struct node *n);
/* Returns what may have been true of the users in the state that an answer shows. */
const struct users *rights_during(const struct call *call);
/* Returns whether a list of leases must have this one, or if that is uncertain, `listed`. See needs_see_lease. */
bool rights_list_lease(const struct call *call, const struct commit *x, uint64_t id, bool listed);
void rights_judge_watch(const struct call *watch, bool shows_state); /* it has been accepted */

/* ---- rights_coverage.c ---- */
void rights_register_kind(const struct kind *k);
void rights_reach(const struct call *call, bool allowed);

/* ---- rights_attempts.c ---- */
/* Returns the pass of another user, who lacks exactly one right that the call needs, or NULL. */
const struct pass *rights_aim(struct client *c, const struct call *call);
/* Returns a call with a request and a pass that were chosen for each other, or NULL. */
struct call *rights_draw_probe(struct client *c, bool of_leases);
void rights_share_lease(struct client *c); /* which must have no pass */

/* ---- audit.c ---- */
void audit_register(void);
void audit_judge(void); /* after judge_calls */

#endif
