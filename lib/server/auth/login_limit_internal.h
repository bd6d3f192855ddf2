/*
 * The limit on wrong passwords, and the memory of recent verdicts. It has a fixed size, and reads no
 * clock.
 *
 * An attempt is charged to three allowances before its password is examined, and refunded if that was
 * right. It is refused while one of them is used up, whether its password is right or wrong.
 *
 *     the allowance of            at once   then one in
 *     a name at one address           5        5 s
 *     an address (IPv6: a /64)       30        1 s
 *     a name                         30        2 s
 *
 * The first is the smallest, so one client that guesses at one name uses up neither of the others. A name
 * that has succeeded at an address is `familiar` there, and is subject only to the first. Others can
 * therefore not lock it out. Whether a name is a user's makes no difference.
 */
#ifndef RAFTKV_SERVER_LOGIN_LIMIT_INTERNAL_H
#define RAFTKV_SERVER_LOGIN_LIMIT_INTERNAL_H

#include "lib/api/caller.h"

enum login_scope { LOGIN_PAIR, LOGIN_ADDRESS, LOGIN_NAME, LOGIN_SCOPES };
enum login_verdict { LOGIN_UNKNOWN, LOGIN_RIGHT, LOGIN_WRONG };

/* A hash under a key that only this process has, so nobody can choose what it collides with. */
struct login_print {
    uint64_t words[2];
};

struct login_attempt {
    struct login_print scopes[LOGIN_SCOPES];
    /* The fingerprint of the name, the password, and the hash that the password is checked
     * against. */
    struct login_print guess;
    bool familiar;
};

struct login_limit *login_limit_new(void);
void login_limit_free(struct login_limit *l); /* `l` may be NULL */

/* Describes an attempt with the caller's password. `hash` is "" if the name has no password. */
void login_attempt_init(const struct login_limit *l, const struct api_caller *caller,
                        const char *hash, struct login_attempt *a);
bool login_same_guess(const struct login_attempt *a, const struct login_attempt *b);

bool login_allowed(const struct login_limit *l, const struct login_attempt *a, uint64_t now_us);
void login_charge(struct login_limit *l, const struct login_attempt *a, uint64_t now_us);
void login_refund(struct login_limit *l, const struct login_attempt *a);

/* Only an attempt that is allowed may be recalled, or else guessing would have no limit. */
enum login_verdict login_recall(const struct login_limit *l, const struct login_attempt *a);
/* A password that is right also makes the name familiar at its address. */
void login_remember(struct login_limit *l, const struct login_attempt *a, bool right);

#endif
