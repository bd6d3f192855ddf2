/* Keeps a client's credentials and certificates up to date with their files. */
#include <stdio.h>
#include <string.h>

#include "lib/base/clock.h"
#include "lib/base/secret.h"
#include "lib/client/retry_internal.h"
#include "lib/net/http/curl_setup.h"
#include "lib/net/tls/tls.h"

enum { READ_EVERY_US = 1000 * 1000, AWAIT_STEP_MS = 100 };

/* etcd's API takes a token without a scheme, and no password; see etcd_login.c. */
void identity_encode(struct client *c)
{
    char value[CREDENTIALS_HEADER_BYTES];
    if (!credentials_authorization(&c->credentials, value))
        return;
    if (c->protocol != CLIENT_ETCD)
        snprintf(c->authorization, sizeof(c->authorization), "Authorization: %s", value);
    else if (!c->credentials.user[0])
        snprintf(c->authorization, sizeof(c->authorization), ETCD_TOKEN_HEADER "%s",
                 c->credentials.secret);
}

bool identity_is_renewable(const struct client *c)
{
    struct tls *tls = curl_setup_tls_of(c->tls);
    struct tls_status status = {};
    if (tls)
        tls_status(tls, &status);
    return c->credentials.file[0] || status.validity[TLS_CERT].until_s != 0;
}

/* Reloads the TLS files if they have changed, and returns whether there are new ones. The
 * connections are then closed, because they would go on presenting the former certificate. */
static bool refresh_tls(struct client *c, uint64_t age_us)
{
    struct tls *tls = curl_setup_tls_of(c->tls);
    if (!tls)
        return false;
    tls_refresh(tls, age_us);
    uint64_t reloaded_us = tls_reloaded_us(tls);
    if (reloaded_us == c->tls_reloaded_us)
        return false;
    wire_disconnect(c->wire);
    wire_free(c->side_wire);
    c->side_wire = nullptr;
    c->tls_reloaded_us = reloaded_us;
    return true;
}

/* A password for etcd's API is read again only by a login. */
static bool refresh_secret(struct client *c, uint64_t age_us)
{
    char former[sizeof(c->former_secret)];
    if (!c->credentials.file[0] || (c->protocol == CLIENT_ETCD && c->credentials.user[0]))
        return false;
    memcpy(former, c->credentials.secret, sizeof(former));
    bool changed = credentials_refresh(&c->credentials, age_us);
    if (changed && !c->former_secret[0])
        memcpy(c->former_secret, former, sizeof(former));
    if (changed)
        identity_encode(c);
    secret_wipe(former, sizeof(former));
    return changed;
}

static bool refresh(struct client *c, uint64_t age_us)
{
    bool changed = refresh_secret(c, age_us);
    return refresh_tls(c, age_us) || changed;
}

/* The file may be incomplete, or ahead of the cluster. Its secret gets another try when it is next read. */
static bool fall_back(struct retry *t)
{
    struct client *c = t->c;
    if (t->verdict.code != ERR_UNAUTHENTICATED || !c->former_secret[0] || t->fell_back)
        return false;
    memcpy(c->credentials.secret, c->former_secret, sizeof(c->former_secret));
    identity_encode(c);
    t->fell_back = true;
    return true;
}

void identity_note_verdict(struct retry *t)
{
    struct client *c = t->c;
    t->fell_back &= t->verdict.code == ERR_UNAUTHENTICATED;
    if (c->former_secret[0] && t->verdict.code == 0)
        secret_wipe(c->former_secret, sizeof(c->former_secret));
}

/* New files may belong to another user, whose sessions would not recognise a repeated write. That is
 * harmless only for a lock, which then waits until its first grant has expired. */
static bool is_bound(const struct retry *t)
{
    return t->maybe_applied && t->call->kind != CALL_RENEW && !t->call->waits;
}

void identity_refresh(struct retry *t)
{
    if (!is_bound(t))
        refresh(t->c, READ_EVERY_US);
}

bool identity_allows_retry(const struct retry *t)
{
    const struct tls *tls = curl_setup_tls_of(t->c->tls);
    return !is_bound(t) || !tls || t->c->authorization[0] ||
           tls_renamed_us(tls) <= t->c->tls_reloaded_us;
}

/* A password cannot change in the cluster and in its file at the same moment, so a wait that has begun
 * gives the file the client's timeout to follow. Its deadline then leaves time for another attempt. */
bool identity_renewed(struct retry *t)
{
    struct client *c = t->c;
    const uint64_t start_us = clock_now_us();
    bool patient = t->begun && t->verdict.code == ERR_UNAUTHENTICATED && c->credentials.file[0];
    if (is_bound(t) || retry_left_ms(t) == 0)
        return false;
    while (!refresh(c, 0) && !fall_back(t)) {
        if (!patient || client_is_stopped(c) || (clock_now_us() - start_us) / 1000 >= c->timeout_ms)
            return false;
        client_rest(c, AWAIT_STEP_MS);
    }
    if (patient)
        t->deadline_us += clock_now_us() - start_us;
    return true;
}
