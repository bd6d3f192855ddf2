/* A key that is kept alive; see registration.h. */
#include "lib/client/registration.h"

#include <sys/param.h>

#include "lib/base/clock.h"
#include "lib/client/coordinate.h"
#include "lib/client/retry_internal.h"

enum {
    ROUND_MAX_MS = 10000, /* a deleted key returns within this time, however long its TTL is */
    RETRY_MS = 250,
    DISPLACED_MS = 1000, /* the instance that has taken the key over may fail and delete it */
    CLAIMS_MAX = 100,    /* in one round, each of which fails only if another write has succeeded */
};

void registration_init(struct registration *r, struct slice key, struct slice value,
                       uint64_t ttl_ms, void (*changed)(void *argument), void *argument)
{
    *r = (struct registration){.value = value};
    lock_holder_init(&r->hold, key, ttl_ms, changed, argument);
}

static int extend_lease(struct lock_holder *h, struct client *c, struct client_reply *reply,
                        struct err *err)
{
    int code = h->lease ? client_lease_renew(c, h->lease, reply, err) : ERR_LEASE_UNKNOWN;
    if (code == ERR_LEASE_UNKNOWN) {
        h->lease = 0;
        code = client_lease_grant_for(c, h->key, h->ttl_ms, reply, err);
    }
    if (code == 0) {
        h->lease = reply->lease;
        h->renewed_us = reply->sent_us;
    }
    return code;
}

/* What a key is at present. `lease` is 0 if it has none, and `version` too if the key is absent. */
struct present_key {
    uint64_t version, lease;
    bool has_our_value;
};

static int read_key(const struct registration *r, struct client *c, struct client_reply *reply,
                    struct present_key *key, struct err *err)
{
    struct reply_item item;
    *key = (struct present_key){};
    int code = client_get(c, r->hold.key, false, reply, err);
    if (code != 0)
        return code == ERR_NOT_FOUND ? 0 : code;
    if (reply_item_decode(reply_body(reply), &item, err) != 0)
        return err_reword(err, ERR_INTERNAL, err, "invalid reply from %s: %s", reply->endpoint,
                          err->text);
    key->version = item.version;
    key->lease = item.lease;
    key->has_our_value = slice_compare(slice_of(item.value.data, item.value.len), r->value) == 0;
    reply_item_release(&item);
    return 0;
}

/* Fails unless an existing key of another writer looks like that of the program's previous run.
 * `ttl_ms` is what the cluster has granted to ours. */
static int check_takeover(const struct registration *r, const struct present_key *key,
                          uint64_t ttl_ms, struct client *c, struct client_reply *reply,
                          struct err *err)
{
    if (r->written)
        return err_set(err, ERR_PRECONDITION_FAILED, "another writer has replaced the key");
    if (key->lease == 0)
        return err_set(err, ERR_PRECONDITION_FAILED,
                       "the key exists and is permanent, and a registration would destroy it; "
                       "choose another key, or delete this one first");
    if (r->value.len == 0)
        return err_set(err, ERR_PRECONDITION_FAILED,
                       "the key exists, and an empty value cannot tell a previous run from a lock; "
                       "wait until it expires or delete it, and register a value to avoid that");
    if (key->has_our_value) {
        struct reply_leases page;
        const int code = client_leases(c, key->lease, nullptr, reply, &page, err);
        if (code != 0)
            return code == ERR_LEASE_UNKNOWN ? 0 : code;
        const bool has_our_ttl = page.count == 1 && page.leases[0].ttl_ms == ttl_ms;
        reply_leases_release(&page);
        if (has_our_ttl)
            return 0;
    }
    return err_set(err, ERR_PRECONDITION_FAILED,
                   "the key exists with another %s, and may be a lock or another registration; "
                   "choose another key, wait until this one expires, or delete it",
                   key->has_our_value ? "TTL" : "value");
}

/* Makes the key ours, if it may be replaced. The write requires the version that was read, because a key gains or loses a lease
 * only with a new version. */
static int claim_key(struct registration *r, uint64_t ttl_ms, struct client *c,
                     struct client_reply *reply, struct err *err)
{
    const struct lock_holder *h = &r->hold;
    for (unsigned i = 0; i < CLAIMS_MAX; i++) {
        struct present_key key;
        int code = read_key(r, c, reply, &key, err);
        if (code != 0 || key.lease == h->lease)
            return code;
        if (key.version > 0 && (code = check_takeover(r, &key, ttl_ms, c, reply, err)) != 0)
            return code;
        code = client_put_leased(c, h->key, r->value, (struct client_life){.lease = h->lease},
                                 key.version > 0 ? CONDITION_VERSION : CONDITION_ABSENT,
                                 key.version, reply, err);
        r->restored = code == 0 && key.version == 0;
        if (code != ERR_PRECONDITION_FAILED || reply_fence_failed(reply_body(reply)))
            return code;
    }
    return err_set(err, ERR_PRECONDITION_FAILED, "another writer keeps changing the key");
}

int registration_refresh(struct registration *r, struct client *c, struct client_reply *reply,
                         struct err *err)
{
    r->restored = false;
    client_read_latest(c);
    int code = extend_lease(&r->hold, c, reply, err);
    code = code ? code : claim_key(r, reply->ttl_ms, c, reply, err);
    r->written |= code == 0;
    return code;
}

/* ERR_LEASE_UNKNOWN counts as an outage, because a lease can end between two calls of a round only
 * if they are delayed. */
bool registration_is_outage(int code, const struct client_reply *reply)
{
    return code == ERR_UNKNOWN || code == ERR_LEASE_UNKNOWN || client_is_outage(code, reply);
}

static bool is_over(void *hold)
{
    return ((struct lock_holder *)hold)->over;
}

void registration_keep(struct registration *r, struct client *c, struct client_reply *reply)
{
    struct lock_holder *h = &r->hold;
    const uint64_t round_ms = MIN(h->ttl_ms / 3, ROUND_MAX_MS);
    uint64_t at_us = r->written ? h->renewed_us + round_ms * 1000 : 0;
    client_set_stop(c, is_over, h);
    if (round_ms < c->timeout_ms)
        client_set_timeout(c, (uint32_t)round_ms);
    while (lock_holder_sleep_until(h, at_us)) {
        struct err err;
        const uint64_t start_us = clock_now_us();
        const int code = registration_refresh(r, c, reply, &err);
        if (h->over)
            break;
        h->trouble = code == 0 ? (struct err){} : err;
        h->trouble.code = code;
        const bool hurries = code != 0 && registration_is_outage(code, reply);
        const uint64_t pause_ms =
            code == ERR_PRECONDITION_FAILED ? MIN(round_ms, DISPLACED_MS) : round_ms;
        at_us = start_us + (hurries ? RETRY_MS : pause_ms) * 1000;
        h->changed(h->argument);
    }
}

int registration_withdraw(struct registration *r, struct client *c, struct client_reply *reply,
                          struct err *err)
{
    client_fences_clear(c);
    const int code = r->hold.lease ? client_lease_revoke(c, r->hold.lease, reply, err) : 0;
    return code == ERR_LEASE_UNKNOWN ? 0 : code;
}
