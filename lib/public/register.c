/* Registrations. A thread runs the rounds of lib/client/registration.h. */
#include <stdlib.h>

#include "lib/base/clock.h"
#include "lib/client/registration.h"
#include "lib/public/public_internal.h"

struct raftkv_registration {
    struct buf key, value;
    struct registration kept;
    struct keeper keeper;
    raftkv *releaser; /* its error is that of raftkv_registration_message */
    bool active;
    pthread_mutex_t mutex; /* protects the next field */
    struct err round;      /* the result of the last round, with a status as its code */
};

static void keep(struct lock_holder *h, struct client *c, struct client_reply *reply)
{
    registration_keep(&((raftkv_registration *)h->argument)->kept, c, reply);
}

static void note_round(void *registration)
{
    raftkv_registration *r = registration;
    const struct err *trouble = &r->kept.hold.trouble;
    const struct client_reply *reply = &r->keeper.kv->reply;
    int status = status_of(trouble->code, reply);
    if (status == RAFTKV_UNKNOWN_OUTCOME || status == RAFTKV_LEASE_UNKNOWN)
        status = RAFTKV_UNAVAILABLE;
    pthread_mutex_lock(&r->mutex);
    r->round = *trouble;
    r->round.code = status;
    pthread_mutex_unlock(&r->mutex);
}

int raftkv_registration_check(raftkv_registration *registration)
{
    if (!registration)
        return RAFTKV_INVALID;
    struct err *err = &registration->releaser->err;
    if (!registration->active)
        return err_set(err, RAFTKV_INVALID, "the registration has been released");
    pthread_mutex_lock(&registration->mutex);
    *err = registration->round;
    pthread_mutex_unlock(&registration->mutex);
    if (err->code == 0 && clock_now_us() >= lock_holder_deadline_us(&registration->kept.hold))
        return err_set(err, RAFTKV_UNAVAILABLE, "the lease could not be renewed in time");
    return err->code;
}

const char *raftkv_registration_message(const raftkv_registration *registration)
{
    return raftkv_message(registration ? registration->releaser : nullptr);
}

static int withdraw(raftkv_registration *r)
{
    raftkv *kv = r->releaser;
    const int code = handle_connect_to_write(kv, nullptr);
    return code ? code : registration_withdraw(&r->kept, kv->client, &kv->reply, &kv->err);
}

static int withdraw_guarded(raftkv_registration *r)
{
    RETURN_CALL(r->releaser, withdraw(r));
}

int raftkv_registration_release(raftkv_registration *registration)
{
    if (!registration || !registration->active)
        return raftkv_registration_check(registration);
    registration->active = false;
    lock_holder_end(&registration->kept.hold);
    keeper_join(&registration->keeper);
    return withdraw_guarded(registration);
}

void raftkv_registration_free(raftkv_registration *registration)
{
    if (!registration)
        return;
    if (registration->active)
        raftkv_registration_release(registration);
    raftkv_free(registration->keeper.kv);
    raftkv_free(registration->releaser);
    buf_release(&registration->key);
    buf_release(&registration->value);
    pthread_mutex_destroy(&registration->mutex);
    free(registration);
}

static struct slice copy_of(struct buf *copy, struct slice bytes)
{
    buf_init(copy, bytes.len);
    buf_append(copy, bytes.data, bytes.len);
    return slice_of(copy->data, copy->len);
}

/* Checks the arguments, and makes the first round. The round uses the releaser, because a round
 * changes the consistency of its client. */
static int begin(raftkv_registration *r, struct slice key, struct slice value, uint64_t ttl_ms)
{
    raftkv *kv = r->releaser;
    int code = check_key(key.data, key.len, &kv->err);
    code = code ? code : check_value(value.data, value.len, &kv->err);
    code = code ? code : check_ttl(ttl_ms, &kv->err);
    if (code != 0)
        return code;
    registration_init(&r->kept, copy_of(&r->key, key), copy_of(&r->value, value), ttl_ms,
                      note_round, r);
    code = handle_connect_to_write(kv, nullptr);
    code = code ? code : registration_refresh(&r->kept, kv->client, &kv->reply, &kv->err);
    /* A lease is revoked after a failure too, unless that would only wait for another timeout. */
    r->active = code == 0 || (code < 0 && !registration_is_outage(code, &kv->reply));
    if (code == 0)
        handle_follow(r->keeper.kv, kv->client);
    return code;
}

static int begin_guarded(raftkv_registration *r, struct slice key, struct slice value,
                         uint64_t ttl_ms)
{
    RETURN_CALL(r->releaser, begin(r, key, value, ttl_ms));
}

int raftkv_register(raftkv *kv, const void *key, size_t key_len, const void *value,
                    size_t value_len, uint64_t ttl_ms, raftkv_registration **registration)
{
    OUTPUT(registration, nullptr);
    if (!kv)
        return RAFTKV_INVALID;
    if (!registration)
        return check_given("registration", registration, &kv->err);
    raftkv_registration *r = malloc(sizeof(*r));
    if (r)
        *r = (raftkv_registration){
            .keeper = {.hold = &r->kept.hold, .keep = keep, .kv = raftkv_copy(kv)},
            .releaser = raftkv_copy(kv),
            .mutex = PTHREAD_MUTEX_INITIALIZER};
    if (!r || !r->keeper.kv || !r->releaser) {
        raftkv_registration_free(r);
        return err_set(&kv->err, RAFTKV_NO_RESOURCES, "out of memory");
    }
    r->releaser->interrupt = &kv->interrupted;
    int status = begin_guarded(r, slice_of(key, key_len), slice_of(value, value_len), ttl_ms);
    r->releaser->interrupt = &r->releaser->interrupted;
    kv->err = r->releaser->err;
    status = status ? status : keeper_start(&r->keeper, &kv->err);
    if (status == RAFTKV_OK)
        *registration = r;
    else
        raftkv_registration_free(r);
    return status;
}
