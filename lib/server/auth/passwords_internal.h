/*
 * Hashes and verifies passwords on a thread of their own, and limits the rate of failed attempts. A
 * password that has been verified is remembered by a keyed hash, so that a client which sends it with
 * every request pays only once. All functions and callbacks run on the loop's thread.
 */
#ifndef RAFTKV_SERVER_PASSWORDS_INTERNAL_H
#define RAFTKV_SERVER_PASSWORDS_INTERNAL_H

#include "lib/api/caller.h"

enum {
    PASSWORDS_QUEUED_MAX = 64,    /* different passwords, of strangers and of others each */
    PASSWORDS_WAITING_MAX = 16384 /* calls; those with the same password share one verification */
};

struct loop;
struct passwords;

struct passwords *passwords_new(struct loop *loop);
/* Makes new hashes those of bcrypt, which etcd can read, unless `cost` is 0. Both kinds are always verified. */
void passwords_use_bcrypt(struct passwords *p, unsigned cost);
/* The longest password for bcrypt, which ignores the rest of a password and cannot take a NUL. */
enum { PASSWORDS_BCRYPT_BYTES = 72 };
bool passwords_is_bcrypt(struct slice hash);
/* Ends all pending work with ERR_SHUTTING_DOWN, and refuses more. May be called again. */
void passwords_stop(struct passwords *p);
void passwords_free(struct passwords *p);

/* `hash` is the encoded result of passwords_hash, and otherwise NULL. */
typedef void passwords_done(void *argument, int code, const char *hash);

/*
 * Verifies the caller's password. `user` is NULL if there is no user of that name; that takes as long
 * as a wrong password. The result is 0, ERR_UNAUTHENTICATED, ERR_OVERLOADED (too many failures, or too
 * much work waiting) or ERR_SHUTTING_DOWN. It is either returned, or this returns ERR_AGAIN and passes
 * it to `done` later. The arguments are copied.
 */
int passwords_verify(struct passwords *p, const struct api_caller *caller,
                     const struct auth_user *user, passwords_done *done, void *argument);
/* Returns whether the caller's name has logged in from its address before. */
bool passwords_familiar(const struct passwords *p, const struct api_caller *caller);
/* Hashes a new password. It returns ERR_AGAIN, or one of the last two errors above. */
int passwords_hash(struct passwords *p, struct slice password, passwords_done *done,
                   void *argument);

struct passwords_stats {
    uint64_t hashed;     /* runs of Argon2id or bcrypt */
    uint64_t remembered; /* right passwords that needed none */
    uint64_t failed;     /* wrong passwords and unknown names */
    uint64_t limited;    /* attempts that were refused because too many had failed */
    uint64_t overloaded; /* calls that were refused because too many were waiting */
    uint64_t waiting;    /* calls that are waiting now */
};
const struct passwords_stats *passwords_stats(const struct passwords *p);

#endif
