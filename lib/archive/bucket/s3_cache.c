/* The temporary credentials of the process; see s3_cache.h. */
#include "lib/archive/bucket/s3_cache.h"

#include <poll.h>
#include <pthread.h>
#include <string.h>

#include "lib/archive/bucket/s3_process.h"
#include "lib/archive/bucket/s3_sts.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/base/secret.h"

enum {
    MARGIN_MS = 15 * 60 * 1000, /* before the expiry, but at most half of the lifetime */
    FAILURE_PAUSE_MS = 1000,
    FAILURE_PAUSE_FACTOR = 4, /* a source that hangs takes at most a fifth of a caller's time */
    REFUSAL_PAUSE_MS = 5000,  /* a missing permission must not cause a renewal for each request */
    POLL_MS = 10,
};

/* Its times are monotonic, so that a step of the wall clock does not postpone a renewal. */
struct entry {
    struct entry *next;
    struct s3_source source;
    struct s3_credentials credentials;
    uint64_t expiry_ms; /* 0 until the first success */
    uint64_t renewal_ms;
    uint64_t refusals_ignored_until_ms;
    bool is_fetching;
    uint64_t failures;
    struct err failure; /* the latest */
};

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static struct entry *entries; /* there are several only if the configuration has changed */

static uint64_t now_ms(void)
{
    return clock_now_us() / 1000;
}

static struct entry *find_entry(const struct s3_source *source)
{
    struct entry *e = entries;
    while (e && memcmp(&e->source, source, sizeof(*source)) != 0)
        e = e->next;
    if (!e) {
        e = mem_zalloc(sizeof(*e));
        e->source = *source;
        e->next = entries;
        entries = e;
    }
    return e;
}

static int store(struct entry *e, const struct s3_grant *grant, struct err *err)
{
    uint64_t wall_ms = clock_wall_ms();
    if (grant->expiry_wall_ms <= wall_ms)
        return err_set(err, ERR_USAGE,
                       "the credentials from %s have already expired; check this machine's clock",
                       e->source.command[0] ? "credential_process" : "STS");
    uint64_t lifetime_ms = grant->expiry_wall_ms - wall_ms;
    e->credentials = grant->credentials;
    e->expiry_ms = now_ms() + lifetime_ms;
    e->renewal_ms = e->expiry_ms - (lifetime_ms / 2 < MARGIN_MS ? lifetime_ms / 2 : MARGIN_MS);
    return 0;
}

/* Releases the mutex while it asks the source. One caller's stop is no failure for the others. */
static int renew(struct entry *e, struct s3_http *h, struct err *err)
{
    struct s3_grant grant;
    uint64_t start_ms = now_ms();
    e->is_fetching = true;
    pthread_mutex_unlock(&mutex);
    int code = e->source.command[0] ? s3_process_fetch(e->source.command, h, &grant, err)
                                    : s3_sts_fetch(&e->source, h, &grant, err);
    bool is_stopped = code && s3_http_check_stop(h, nullptr);
    pthread_mutex_lock(&mutex);
    e->is_fetching = false;
    if (!code)
        code = store(e, &grant, err);
    secret_wipe(&grant, sizeof(grant));
    if (code == ERR_USAGE && e->expiry_ms > 0) /* settings that have worked are not wrong */
        code = err->code = ERR_UNREACHABLE;
    if (code && !is_stopped) {
        e->failures++;
        e->failure = *err;
        e->renewal_ms = now_ms() + FAILURE_PAUSE_MS + FAILURE_PAUSE_FACTOR * (now_ms() - start_ms);
    }
    return code;
}

static int wait_briefly(const struct s3_http *h, struct err *err)
{
    pthread_mutex_unlock(&mutex);
    poll(nullptr, 0, POLL_MS);
    int code = s3_http_check_stop(h, err);
    pthread_mutex_lock(&mutex);
    return code;
}

/* `refused` is NULL unless the service has refused these credentials. */
static bool is_usable(const struct entry *e, const struct s3_credentials *refused)
{
    return now_ms() < e->expiry_ms && (!refused || now_ms() < e->refusals_ignored_until_ms ||
                                       !secret_equal(refused, &e->credentials, sizeof(*refused)));
}

static int make_usable(struct entry *e, struct s3_http *h, const struct s3_credentials *refused,
                       struct err *err)
{
    for (uint64_t failures = e->failures; !is_usable(e, refused);) {
        if (e->failures != failures) /* the thread that this one has waited for has failed */
            return err_copy(err, e->failure.code, &e->failure);
        bool renews = !e->is_fetching;
        int code = renews ? renew(e, h, err) : wait_briefly(h, err);
        if (!code && renews && refused)
            e->refusals_ignored_until_ms = now_ms() + REFUSAL_PAUSE_MS;
        if (code || renews)
            return code;
    }
    if (e->is_fetching || now_ms() < e->renewal_ms)
        return 0;
    int code = renew(e, h, err);
    return now_ms() < e->expiry_ms ? 0 : code;
}

int s3_cache_get(struct s3_config *c, struct s3_http *h, bool refused, struct err *err)
{
    struct err why;
    pthread_mutex_lock(&mutex);
    struct entry *e = find_entry(&c->source);
    int code = make_usable(e, h, refused ? &c->credentials : nullptr, &why);
    if (!code)
        c->credentials = e->credentials;
    pthread_mutex_unlock(&mutex);
    return code ? err_copy(err, code, &why) : 0;
}
