/*
 * Users, roles and tokens in a simulated run.
 *
 * - auth.c: the changes that clients ask for, and the identities under which they write
 * - model_auth.c: what those changes do, and which writes are allowed
 * - audit_auth.c: compares a node's copy of the users, and its refusals, with the model
 *
 * Reads carry no identity here, because lib/server decides about them.
 */
#ifndef RAFTKV_SIM_AUTH_H
#define RAFTKV_SIM_AUTH_H

#include "lib/kv/auth/auth.h"

struct sim;
struct sim_client;
struct sim_node;
struct sim_record;

/* Users and roles are numbered by their names. User 0 is "admin", and role 0 is the built-in one. */
enum { SIM_USERS = 4, SIM_ROLES = 4, SIM_SPANS = 6 };

/* The spans for which the roles of a run can have rights. The bounds are as in struct sim_step. */
struct sim_span {
    uint32_t key, end;
};

struct
    sim_auth_change { /* as struct auth_change; the fields that its action does not use are ignored */
    enum auth_action action;
    uint8_t user, role, span, access;
    bool secret;
    uint64_t token;
};

struct sim_rules {      /* the users and roles between two changes */
    kv_version since;   /* the version of the change that made them */
    kv_version version; /* as auth_version */
    bool enabled;
    struct sim_user {
        uint64_t id; /* 0: it does not exist */
        kv_version password;
        uint32_t roles; /* a set */
    } users[SIM_USERS];
    struct sim_role {
        uint64_t id;
        uint8_t access[SIM_SPANS];
    } roles[SIM_ROLES];
};

struct sim_token {
    uint64_t id, user;
    kv_version until; /* the version that ended it, or UINT64_MAX */
    bool login;
};

struct sim_auth { /* the model keeps all rules and tokens that there have been */
    struct sim_rules *rules;
    size_t count, space;
    struct sim_token *tokens;
    size_t token_count, token_space;
};

static inline bool sim_is_denial(int status)
{
    return status == ERR_UNAUTHENTICATED || status == ERR_FORBIDDEN;
}

/* auth.c */
struct slice sim_user_name(uint32_t user);
struct slice sim_role_name(uint32_t role);
struct span sim_right_span(const struct sim *s, uint32_t span);
void sim_auth_encode(const struct sim *s, const struct sim_auth_change *c, struct buf *steps);
void sim_draw_identity(struct sim *s, struct sim_client *c, struct sim_record *r);
/* May draw a change, or the use of a lease that users share. Returns whether it did. */
bool sim_draw_auth(struct sim *s, struct sim_record *r);
/* Returns the number for the client id of a new session: its own, or that of another user's session. */
uint32_t sim_draw_session_name(struct sim *s, uint32_t session, uint64_t user);

/* model_auth.c */
const struct sim_rules *sim_rules_at(const struct sim *s, raft_index index);
bool sim_token_lives(const struct sim_token *t, const struct sim_rules *rules);
/* Each of these returns 0, ERR_UNAUTHENTICATED or ERR_FORBIDDEN. */
int sim_may_use(const struct sim *s, const struct sim_rules *rules, struct identity who,
                unsigned access, struct sim_span span);
int sim_may_write(const struct sim *s, const struct sim_rules *rules,
                  const struct sim_record *r);                  /* it ignores the keys of leases */
int sim_model_admit(struct sim *s, const struct sim_record *r); /* for the entry being applied */
bool sim_model_may_use_leases(struct sim *s,
                              const struct sim_record *r); /* unless it is replayed */
enum auth_refusal sim_model_auth_change(struct sim *s, const struct sim_auth_change *c);

/* audit_auth.c */
void audit_auth_copy(const struct sim_node *n, const struct auth *a, raft_index index);
/* Brings `a` up to a state that has just been opened, and compares it with the model at `index`. */
void audit_auth_load(struct sim_node *n, struct auth *a, struct state *state, raft_index index);
void audit_denial(const struct sim_node *n, const struct sim_record *r, int code);

#endif
