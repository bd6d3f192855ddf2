/*
 * libraftkv, the C client of RaftKV. raftkv(3) is its manual.
 *
 * Keys and values are arbitrary bytes with a length. Arguments are borrowed only until a function
 * returns. Each object is freed by its own _free function, which accepts NULL. An output pointer
 * for a number may be NULL. After a failure, every output is NULL or 0.
 *
 * An object may be used by one thread at a time, except where a comment says otherwise. Different
 * objects are independent, but an iterator uses its handle. A child process must neither use nor
 * free the objects of its parent, but may copy a handle that no thread was using.
 */
#ifndef RAFTKV_H
#define RAFTKV_H

#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif
#ifdef __GNUC__
#pragma GCC visibility push(default)
#endif

typedef struct raftkv raftkv;
typedef struct raftkv_options raftkv_options;
typedef struct raftkv_item raftkv_item;
typedef struct raftkv_iter raftkv_iter;
typedef struct raftkv_txn raftkv_txn;
typedef struct raftkv_result raftkv_result;
typedef struct raftkv_watch raftkv_watch;
typedef struct raftkv_event raftkv_event;
typedef struct raftkv_lock raftkv_lock;
typedef struct raftkv_follow raftkv_follow;
typedef struct raftkv_registration raftkv_registration;

/* A time to wait that has no limit. */
#define RAFTKV_FOREVER UINT64_MAX

/* ---- statuses ---- */

/*
 * The functions that return int return one of these, unless their comment says otherwise. The
 * numbers never change, but later releases may add more.
 *
 * A write that returns RAFTKV_OK was applied exactly once. One that returns RAFTKV_UNKNOWN_OUTCOME
 * was applied once or not at all, or may still be. After any other status it was not applied.
 */
enum {
    RAFTKV_OK = 0,
    RAFTKV_END = 1,              /* an iterator has no more items */
    RAFTKV_NOT_FOUND = 2,        /* no such key or index */
    RAFTKV_CONDITION_FAILED = 3, /* a condition did not hold */
    RAFTKV_FENCED = 4,           /* a fence did not hold */
    RAFTKV_UNKNOWN_OUTCOME = 5,  /* the write may have been applied */
    RAFTKV_UNAVAILABLE = 6,      /* no node could serve the call in time */
    RAFTKV_INVALID = 7,          /* an argument or a setting is wrong */
    RAFTKV_TOO_LARGE = 8,
    RAFTKV_UNAUTHENTICATED = 9,
    RAFTKV_FORBIDDEN = 10,
    RAFTKV_TLS_FAILED = 11,
    RAFTKV_WRONG_CLUSTER = 12,   /* the endpoints now lead to another cluster */
    RAFTKV_UPGRADE_PENDING = 13, /* this needs raftkv-ctl upgrade first */
    RAFTKV_DISK_FULL = 14,
    RAFTKV_COMPACTED = 15,      /* the version is older than the cluster's history */
    RAFTKV_LEASE_UNKNOWN = 16,  /* no such lease, or it has ended */
    RAFTKV_NOT_A_NUMBER = 17,   /* an addition to a value that is no integer */
    RAFTKV_OVERFLOW = 18,       /* the sum does not fit into 64 bits */
    RAFTKV_INDEX_BUILDING = 19, /* the index cannot be used yet */
    RAFTKV_TIMED_OUT = 20,      /* the wait for an event or a lock is over */
    RAFTKV_INTERRUPTED = 21,
    RAFTKV_LOCK_LOST = 22,
    RAFTKV_NO_RESOURCES = 23, /* this process has no more memory, descriptors or threads */
    RAFTKV_INTERNAL = 24,     /* an invalid reply, or a fault in a node or in this library */
    RAFTKV_CROSS_SHARD = 25   /* the keys, fences and lease of the call are in several shards */
};

/* These return static strings. */
const char *raftkv_strerror(int status);
const char *raftkv_library_version(void); /* such as "0.3.0" */

/* ---- handles ---- */

/* Creates a handle without endpoints. Returns NULL if there is no memory. */
raftkv *raftkv_new(void);
/* Creates a handle with the same settings and cluster, for another thread. Returns NULL if there is
 * no memory. */
raftkv *raftkv_copy(const raftkv *kv);
void raftkv_free(raftkv *kv);
/* Describes the failure of the last call on the handle in one line, and is valid until the next. */
const char *raftkv_message(const raftkv *kv);
/* Makes the call that is waiting for the cluster, or else the next one, end with RAFTKV_INTERRUPTED,
 * or with RAFTKV_UNKNOWN_OUTCOME if it has sent a write. Any thread or signal handler may call it. */
void raftkv_interrupt(raftkv *kv);
/* Sets a function that the calling thread runs about every 50 ms while any of its calls waits for
 * the cluster, or NULL for none, and returns the former one. A result other than 0 ends that call as
 * raftkv_interrupt does. The function may use any object other than those of that call. */
typedef int (*raftkv_stop_check)(void);
raftkv_stop_check raftkv_set_stop_check(raftkv_stop_check check);

/* The setters contact no node, and change nothing if they fail. */
/* Replaces all settings with those that raftkv-ctl would take from its variables and contexts. The
 * two arguments stand for its options --endpoints and --context, and each may be NULL. */
int raftkv_configure(raftkv *kv, const char *endpoints, const char *context);
int raftkv_set_endpoints(raftkv *kv, const char *endpoints); /* "HOST:PORT,HOST:PORT" or URLs */
int raftkv_set_timeout(raftkv *kv, uint32_t timeout_ms);     /* of a call with its retries */
/* Requires TLS, reads these PEM files now, and follows their changes. A NULL `ca_file` selects the
 * system's authorities. The other two are both NULL if the client has no certificate. */
int raftkv_set_tls(raftkv *kv, const char *ca_file, const char *cert_file, const char *key_file);
/* Each of these two replaces the former credentials. A NULL token removes them. */
int raftkv_set_token(raftkv *kv, const char *token);
int raftkv_set_password(raftkv *kv, const char *user, const char *password);
/* The same with a secret in a file, whose changes the handle, its watches and its locks follow. */
int raftkv_set_token_file(raftkv *kv, const char *file);
int raftkv_set_password_file(raftkv *kv, const char *user, const char *file);
/* "linearizable", "lease" or "stale". NULL selects the nodes' default. */
int raftkv_set_consistency(raftkv *kv, const char *consistency);

/* ---- options ---- */

/* Each function lists the options that it takes, and refuses any other. NULL means no options. */
enum {
    /* numbers */
    RAFTKV_OPT_IF_VERSION = 1, /* write only if the key has this version; 0: if it is absent */
    RAFTKV_OPT_TTL_MS = 2,     /* the key gets a lease of its own */
    RAFTKV_OPT_LEASE = 3,      /* the key ends with this lease */
    RAFTKV_OPT_AT = 4,         /* read as of this version */
    RAFTKV_OPT_LIMIT = 5,      /* end after this many items */
    RAFTKV_OPT_PAGE_SIZE = 6,  /* fetch at most this many items in one request */
    RAFTKV_OPT_FROM = 7,       /* the first version to report; 0: the present state first */
    /* flags, which are the numbers 0 and 1 */
    RAFTKV_OPT_REVERSE = 8,
    RAFTKV_OPT_KEYS_ONLY = 9,
    RAFTKV_OPT_SNAPSHOT = 10, /* all pages show one moment, unless this is set to 0 */
    RAFTKV_OPT_PREFIX = 11,   /* watch all keys that begin with the key */
    RAFTKV_OPT_PREVIOUS = 12, /* events include the item that they replace */
    /* bytes */
    RAFTKV_OPT_START = 13, /* the lowest key */
    RAFTKV_OPT_END = 14,   /* all keys are below this one */
    RAFTKV_OPT_EQ = 15,    /* the bounds of a lookup: a string without quotes, or a JSON number */
    RAFTKV_OPT_GT = 16,
    RAFTKV_OPT_GTE = 17,
    RAFTKV_OPT_LT = 18,
    RAFTKV_OPT_LTE = 19,
    RAFTKV_OPT_ORIGIN = 20 /* watch: the raftkv_watch_origin that was saved with FROM */
};

/* If a setter fails, so does every call that is given the options, until they are cleared. Threads
 * may share options that none of them changes. */
raftkv_options *raftkv_options_new(void); /* NULL if there is no memory */
void raftkv_options_clear(raftkv_options *options);
void raftkv_options_free(raftkv_options *options);
int raftkv_options_set(raftkv_options *options, int option, uint64_t number);
int raftkv_options_set_bytes(raftkv_options *options, int option, const void *data, size_t len);
/* Adds one of up to 16 fences: the write applies only while `key` has this version. */
int raftkv_options_fence(raftkv_options *options, const void *key, size_t key_len,
                         uint64_t version);

/* ---- items ---- */

/* The bytes are valid as long as the item, and are followed by a NUL that `len` does not count. The
 * value is NULL if the item has none. A number that the item does not have is 0. */
const char *raftkv_item_key(const raftkv_item *item, size_t *len);
const char *raftkv_item_value(const raftkv_item *item, size_t *len);
uint64_t raftkv_item_version(const raftkv_item *item);
uint64_t raftkv_item_created(const raftkv_item *item);      /* the version that created the key */
uint64_t raftkv_item_timestamp_ms(const raftkv_item *item); /* of the last write, since 1970 */
uint64_t raftkv_item_lease(const raftkv_item *item);
void raftkv_item_free(raftkv_item *item); /* only for an item from raftkv_get */

/* ---- keys ---- */

/* Takes AT. */
int raftkv_get(raftkv *kv, const void *key, size_t key_len, const raftkv_options *options,
               raftkv_item **item);
/* Takes IF_VERSION, TTL_MS or LEASE, and fences. */
int raftkv_put(raftkv *kv, const void *key, size_t key_len, const void *value, size_t value_len,
               const raftkv_options *options, uint64_t *version);
/* Takes IF_VERSION, but not 0, and fences. It also succeeds if the key is absent. */
int raftkv_delete(raftkv *kv, const void *key, size_t key_len, const raftkv_options *options,
                  int *existed);
/* Takes TTL_MS and fences. The value is a decimal integer, and an absent key counts as 0. A key that
 * has a lease keeps it, and only any other gets the TTL. */
int raftkv_add(raftkv *kv, const void *key, size_t key_len, int64_t amount,
               const raftkv_options *options, int64_t *sum);

/* ---- leases ---- */

int raftkv_lease_grant(raftkv *kv, uint64_t ttl_ms, uint64_t *lease);
/* In a sharded store, this grants the lease in the shard of `key`, whose keys can then use it. */
int raftkv_lease_grant_for(raftkv *kv, const void *key, size_t key_len, uint64_t ttl_ms,
                           uint64_t *lease);
int raftkv_lease_renew(raftkv *kv, uint64_t lease);
int raftkv_lease_revoke(raftkv *kv, uint64_t lease); /* also deletes the keys of the lease */

/* ---- scans and lookups ---- */

/* Both take LIMIT, PAGE_SIZE, REVERSE and KEYS_ONLY, and fetch the first page. A scan also takes
 * START, END, and AT or SNAPSHOT. A lookup also takes EQ, or GT or GTE and LT or LTE. */
int raftkv_scan(raftkv *kv, const void *prefix, size_t prefix_len, const raftkv_options *options,
                raftkv_iter **iter);
int raftkv_lookup(raftkv *kv, const char *index, const raftkv_options *options, raftkv_iter **iter);
/* The item is valid until the next call. Returns RAFTKV_END after the last one. After a failure,
 * which raftkv_message describes, another call continues at the same place. */
int raftkv_iter_next(raftkv_iter *iter, const raftkv_item **item);
uint64_t raftkv_iter_version(const raftkv_iter *iter); /* the version that the present page shows */
void raftkv_iter_free(raftkv_iter *iter);

/* ---- transactions ---- */

/* If a call that builds a transaction fails, so do all later ones and the commit. It is therefore
 * enough to check the commit. */
raftkv_txn *raftkv_txn_new(void); /* NULL if there is no memory */
void raftkv_txn_free(raftkv_txn *txn);
/* Version 0 means that the key is absent. */
int raftkv_txn_if_version(raftkv_txn *txn, const void *key, size_t key_len, uint64_t version);
int raftkv_txn_if_present(raftkv_txn *txn, const void *key, size_t key_len);
int raftkv_txn_if_value(raftkv_txn *txn, const void *key, size_t key_len, const void *value,
                        size_t value_len);
/* Takes TTL_MS or LEASE. */
int raftkv_txn_put(raftkv_txn *txn, const void *key, size_t key_len, const void *value,
                   size_t value_len, const raftkv_options *options);
int raftkv_txn_delete(raftkv_txn *txn, const void *key, size_t key_len);
int raftkv_txn_add(raftkv_txn *txn, const void *key, size_t key_len, int64_t amount);
int raftkv_txn_get(raftkv_txn *txn, const void *key, size_t key_len);
/* The operations that are added after this call run if a condition fails. */
int raftkv_txn_else(raftkv_txn *txn);
/* Takes fences, if the transaction writes. A failed condition gives RAFTKV_CONDITION_FAILED, unless
 * there is an else branch. `result` may be NULL. The transaction can be committed again. */
int raftkv_txn_commit(raftkv *kv, const raftkv_txn *txn, const raftkv_options *options,
                      raftkv_result **result);

int raftkv_result_succeeded(const raftkv_result *result); /* 1, or 0 if the else branch ran */
uint64_t raftkv_result_version(const raftkv_result *result);
/* Gives the item of an operation of the branch that ran, counted from 0. It is valid as long as the
 * result. Returns RAFTKV_NOT_FOUND for a get or delete of an absent key, and RAFTKV_COMPACTED if the
 * transaction was retried and the cluster no longer had its items. */
int raftkv_result_item(const raftkv_result *result, size_t position, const raftkv_item **item);
void raftkv_result_free(raftkv_result *result);

/* ---- watches ---- */

enum {
    RAFTKV_EVENT_PUT = 1,
    RAFTKV_EVENT_DELETE = 2,
    RAFTKV_EVENT_EXPIRE = 3,   /* the key was deleted because its lease ran out */
    RAFTKV_EVENT_STATE = 4,    /* a key of the present state */
    RAFTKV_EVENT_STATE_END = 5 /* the present state is complete; this event has no item */
};

/* Takes FROM, KEYS_ONLY, PREVIOUS and PREFIX, and with the latter START and END. Without FROM, the
 * watch reports every write that is sent after this call has returned. It has its own connection, and
 * may outlive the handle. */
int raftkv_watch_open(raftkv *kv, const void *key, size_t key_len, const raftkv_options *options,
                      raftkv_watch **watch);
/* Waits for the next event, which is valid until the next call, or returns RAFTKV_TIMED_OUT. After
 * a failure, another call continues at the same place. */
int raftkv_watch_next(raftkv_watch *watch, uint64_t wait_ms, const raftkv_event **event);
/* Returns the FROM with which a new watch would miss no event that has not been returned yet. */
uint64_t raftkv_watch_position(const raftkv_watch *watch);
/* Returns a text that identifies the position's store. It is valid until the next raftkv_watch_next. */
const char *raftkv_watch_origin(const raftkv_watch *watch);
/* These are like raftkv_interrupt and raftkv_message. */
void raftkv_watch_interrupt(raftkv_watch *watch);
const char *raftkv_watch_message(const raftkv_watch *watch);
void raftkv_watch_free(raftkv_watch *watch);

int raftkv_event_type(const raftkv_event *event); /* one of RAFTKV_EVENT_* */
/* Its version is that of the event. */
const raftkv_item *raftkv_event_item(const raftkv_event *event);
/* NULL unless PREVIOUS was set and the key existed. */
const raftkv_item *raftkv_event_previous(const raftkv_event *event);

/* ---- locks ---- */

/* Waits up to `wait_ms` for its turn, creates the key with a lease, and renews that in the
 * background. Returns RAFTKV_TIMED_OUT if the wait ends first. The lock may outlive the handle. */
int raftkv_lock_acquire(raftkv *kv, const void *key, size_t key_len, const void *value,
                        size_t value_len, uint64_t ttl_ms, uint64_t wait_ms, raftkv_lock **lock);
/* Any thread may call the next three at any time before raftkv_lock_free. */
/* The fencing token, which is the key's version. It is higher than that of every earlier holder. */
uint64_t raftkv_lock_token(const raftkv_lock *lock);
/* Returns RAFTKV_OK and the time for which the lease is certain to last, or RAFTKV_LOCK_LOST, which
 * is final. It does not wait. */
int raftkv_lock_check(raftkv_lock *lock, uint64_t *remaining_ms);
/* Returns a descriptor that becomes readable when the lock is lost. Poll it, but neither read nor
 * close it. */
int raftkv_lock_fd(const raftkv_lock *lock);
/* Ends the renewals and deletes the key. Returns RAFTKV_LOCK_LOST if the lock had been lost. After
 * any other failure the key ends with its lease. */
int raftkv_lock_release(raftkv_lock *lock);
/* Says why raftkv_lock_check or raftkv_lock_release has failed. */
const char *raftkv_lock_message(raftkv_lock *lock);
void raftkv_lock_free(raftkv_lock *lock); /* releases it first, if that has not been done */

/* ---- following a prefix ---- */

/* Reads all keys with the prefix, at one version, into a state in memory. Takes KEYS_ONLY. The keys
 * must be in one shard. The follower has its own connection and no thread, and may outlive the
 * handle. raftkv_interrupt ends this call. */
int raftkv_follow_open(raftkv *kv, const void *prefix, size_t prefix_len,
                       const raftkv_options *options, raftkv_follow **follow);
/* Waits until keys have changed, and moves the state to a later version, which may skip some. It
 * continues through outages and a trimmed history. When the wait is over, it returns
 * RAFTKV_TIMED_OUT, or RAFTKV_UNAVAILABLE during an outage, in which it may return late by the
 * handle's timeout. After any failure the state is unchanged, and another call continues. */
int raftkv_follow_next(raftkv_follow *follow, uint64_t wait_ms);
/* The next five do not wait. Their items are valid until the next raftkv_follow_next. */
uint64_t raftkv_follow_version(const raftkv_follow *follow); /* the version that the state shows */
size_t raftkv_follow_count(const raftkv_follow *follow);
/* Counts from 0 in the order of the keys. Returns NULL after the last item. */
const raftkv_item *raftkv_follow_item(const raftkv_follow *follow, size_t position);
/* Takes the whole key, with its prefix. Returns NULL if it is absent. */
const raftkv_item *raftkv_follow_get(const raftkv_follow *follow, const void *key, size_t key_len);
/* Gives a key that the last raftkv_follow_open or raftkv_follow_next has changed, counted from 0 in
 * the order of the keys, or returns RAFTKV_END. `before` is NULL for a new key, and `after` for a
 * deleted one. Either output pointer may be NULL. */
int raftkv_follow_change(const raftkv_follow *follow, size_t position, const raftkv_item **before,
                         const raftkv_item **after);
/* These are like raftkv_interrupt and raftkv_message. */
void raftkv_follow_interrupt(raftkv_follow *follow);
const char *raftkv_follow_message(const raftkv_follow *follow);
void raftkv_follow_free(raftkv_follow *follow);

/* ---- registrations ---- */

/* Writes the key with a lease, and keeps it from a background thread. That renews the lease, and
 * writes the key again whenever it is absent, such as after an outage. The first write takes over a
 * key with the same nonempty value and the same TTL, and gives RAFTKV_CONDITION_FAILED for any other. A key that
 * someone else has overwritten is left alone while it exists. If the first write fails, there is no
 * registration. raftkv_interrupt ends this call. The registration may outlive the handle. */
int raftkv_register(raftkv *kv, const void *key, size_t key_len, const void *value,
                    size_t value_len, uint64_t ttl_ms, raftkv_registration **registration);
/* Returns RAFTKV_OK if the last renewal has found the key in place and its lease still lasts.
 * Otherwise it returns the cause, such as RAFTKV_UNAVAILABLE, or RAFTKV_CONDITION_FAILED while
 * someone else has the key. No failure is final. It does not wait. */
int raftkv_registration_check(raftkv_registration *registration);
/* Ends the renewals, and deletes the key unless someone else has overwritten it. It waits at most
 * for the handle's timeout. After a failure the key ends with its lease. */
int raftkv_registration_release(raftkv_registration *registration);
/* Says why the last call of these two has failed, and is valid until the next. */
const char *raftkv_registration_message(const raftkv_registration *registration);
/* Releases it first, if that has not been done. */
void raftkv_registration_free(raftkv_registration *registration);

#ifdef __GNUC__
#pragma GCC visibility pop
#endif
#ifdef __cplusplus
}
#endif

#endif
