/*
 * What the files behind raftkv.h share. Their internal functions return 0, a negative code of
 * lib/base/err.h, or a status of raftkv.h, which is positive.
 */
#ifndef RAFTKV_PUBLIC_PUBLIC_INTERNAL_H
#define RAFTKV_PUBLIC_PUBLIC_INTERNAL_H

#include <stdatomic.h>
#include <sys/types.h>

#include "lib/client/coordinate.h"
#include "lib/client/credentials.h"
#include "lib/client/lock_holder.h"
#include "lib/public/guard_internal.h"
#include "lib/public/raftkv.h"

/* ---- handle.c ---- */

struct shared_tls;

struct settings {
    char endpoints[LIMIT_ENDPOINTS * (LIMIT_URL_BYTES + 1)];
    char cluster[HEX128_BYTES]; /* "" until a call has succeeded */
    uint32_t timeout_ms;
    bool timeout_given;      /* by raftkv_set_timeout */
    const char *consistency; /* a static string, or NULL */
    struct credentials credentials;
    struct shared_tls *tls;       /* NULL without raftkv_set_tls */
    char fences[LIMIT_KEY_BYTES]; /* of every write, in the form of RAFTKV_IF */
};

struct raftkv {
    struct settings settings;
    struct client *client; /* NULL until it is needed, and after a call was abandoned */
    pid_t process;         /* the one that created the client */
    struct client_reply reply;
    struct err err;
    bool writing; /* the present call may have sent a write */
    atomic_bool interrupted;
    atomic_bool *interrupt; /* the flag that ends calls, which is usually the one above */
    bool stopped_by_check;  /* the thread's check has set that flag */
};

/* The body of a public function that may use the handle's client. */
#define RETURN_CALL(kv, call)                                                                      \
    do {                                                                                           \
        if (!(kv))                                                                                 \
            return RAFTKV_INVALID;                                                                 \
        handle_begin(kv);                                                                          \
        RETURN_GUARDED(true, &(kv)->err, handle_end(kv, call), handle_recover(kv));                \
    } while (0)

void handle_begin(raftkv *kv);
int handle_end(raftkv *kv, int code);
int handle_recover(raftkv *kv);

/* Makes kv->client ready for a request, without fences. */
int handle_connect(raftkv *kv);
/* The same for a write with the fences of `options`. It must be the last step before the write. */
int handle_connect_to_write(raftkv *kv, const raftkv_options *options);
/* Makes the handle's later clients go to the cluster of `c`. */
void handle_follow(raftkv *kv, const struct client *c);
/* Whether the handle uses TLS, and OpenSSL has ended. Its connections must then be left alone. */
bool handle_is_stranded(const raftkv *kv);
/* Replaces all settings with those of `from`, which can then only be freed. */
void handle_take_settings(raftkv *kv, raftkv *from);

/* ---- configure.c ---- */

/* Gives the handle's client the fences that raftkv_configure has found. */
int configure_add_fences(raftkv *kv);

/* ---- stop_check.c ---- */

/* Runs the check of the calling thread if it is due, and returns whether it wants the call to end. */
bool stop_check_run(void);

/* ---- exit.c ---- */

struct exit_thread {
    struct lock_holder *hold; /* it is ended when the process exits */
    struct exit_thread *next;
};

/* Registers the handlers for exit and fork. Call it before the first use of OpenSSL. */
void exit_prepare(void);
/* The thread of a lock or a registration does its work between these two calls, unless the first
 * returns false. */
bool exit_admit(struct exit_thread *t);
void exit_dismiss(struct exit_thread *t);

/* ---- keeper.c ---- */

/* A thread that runs `keep` with its own handle until the hold ends, and runs it again if it is abandoned. */
struct keeper {
    struct lock_holder *hold;
    void (*keep)(struct lock_holder *h, struct client *c, struct client_reply *reply);
    raftkv *kv;
    pthread_t thread;
    bool runs;
};

int keeper_start(struct keeper *k, struct err *err);
void keeper_join(struct keeper *k); /* it need not have been started */

/* ---- status.c ---- */

/* Translates the result of a call whose last reply is `reply`. */
int status_of(int code, const struct client_reply *reply);

/* ---- options.c ---- */

enum { OPTION_FENCES = 0, OPTIONS = RAFTKV_OPT_ORIGIN + 1 };
#define OPTION(name) (UINT32_C(1) << RAFTKV_OPT_##name)
#define FENCES       (UINT32_C(1) << OPTION_FENCES)

/* All of these accept NULL for the options. */
int options_check(const raftkv_options *o, uint32_t allowed, struct err *err);
bool options_have(const raftkv_options *o, int option);
bool options_turn_off(const raftkv_options *o, int flag);        /* the flag has been set to 0 */
uint64_t options_number(const raftkv_options *o, int option);    /* 0 if it is not set */
struct slice options_bytes(const raftkv_options *o, int option); /* no data if it is not set */
int options_add_fences(const raftkv_options *o, struct client *c, struct err *err);

/* These check the arguments of a public function. Bytes may be NULL if their length is 0. */
int check_bytes(const char *what, const void *data, size_t len, size_t max, struct err *err);
int check_key(const void *key, size_t len, struct err *err);
int check_value(const void *value, size_t len, struct err *err);
int check_given(const char *what, const void *pointer, struct err *err);
int check_ttl(uint64_t ttl_ms, struct err *err);

/* Unlike slice_of, it never gives a slice without data, which would mean "not set". */
static inline struct slice given_bytes(const void *data, size_t len)
{
    return slice_of(data ? data : "", len);
}

#define OUTPUT(pointer, value) ((pointer) ? (void)(*(pointer) = (value)) : (void)0)

/* ---- keys.c ---- */

struct raftkv_item {
    struct reply_item row;
};

static inline const raftkv_item *item_of(const struct reply_item *row)
{
    return (const raftkv_item *)row;
}

#endif
