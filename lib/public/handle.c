/* A handle: its settings, its client, and the beginning and end of each call. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/mem.h"
#include "lib/base/secret.h"
#include "lib/net/tls/tls.h"
#include "lib/net/tls/tls_exit.h"
#include "lib/net/url.h"
#include "lib/public/public_internal.h"

enum { TIMEOUT_DEFAULT_MS = 5000, TIMEOUT_MAX_MS = 60000 };

static_assert(ATOMIC_BOOL_LOCK_FREE == 2, "a signal handler sets the flag of an interrupt");

/* The copies of a handle share its certificates, and so do its watches and locks. */
struct shared_tls {
    atomic_uint references;
    struct tls *tls;
};

static void shared_tls_release(struct shared_tls *shared)
{
    if (!shared || atomic_fetch_sub(&shared->references, 1) > 1 || tls_has_ended())
        return;
    tls_free(shared->tls);
    mem_free(shared);
}

/* ---- the client ---- */

static bool is_interrupted(void *handle)
{
    raftkv *kv = handle;
    if (!*kv->interrupt && stop_check_run())
        *kv->interrupt = kv->stopped_by_check = true;
    return *kv->interrupt;
}

static int client_of(raftkv *kv, const struct settings *s, struct client **out)
{
    struct client_options options = {.endpoints = s->endpoints,
                                     .timeout_ms = s->timeout_ms,
                                     .follows_progress = !s->timeout_given,
                                     .consistency = s->consistency,
                                     .cluster = s->cluster[0] ? s->cluster : nullptr,
                                     .credentials = &s->credentials,
                                     .tls = s->tls ? s->tls->tls : nullptr,
                                     .stop = is_interrupted,
                                     .argument = kv};
    struct client *c;
    int code = client_new(&options, &c, &kv->err);
    if (code != 0)
        return code;
    for (size_t i = 0; code == 0 && s->tls && i < client_endpoint_count(c); i++)
        if (!url_is_tls(client_endpoint(c, i)))
            code = err_set(&kv->err, RAFTKV_INVALID,
                           "the handle requires TLS, but the endpoint %s does not use it",
                           client_endpoint(c, i));
    if (code == 0)
        *out = c;
    else
        client_free(c);
    return code;
}

bool handle_is_stranded(const raftkv *kv)
{
    return (kv->settings.tls || strstr(kv->settings.endpoints, URL_PREFIX_TLS)) && tls_has_ended();
}

static int refuse_tls(raftkv *kv)
{
    return err_set(&kv->err, RAFTKV_TLS_FAILED,
                   "OpenSSL has been cleaned up, as it is when the process exits");
}

static int disconnect(raftkv *kv)
{
    struct client *c = kv->client;
    kv->client = nullptr;
    kv->reply.endpoint = nullptr;
    /* Closing a connection of the parent would end its TLS session. */
    if (c && kv->process == getpid() && !handle_is_stranded(kv))
        client_free(c);
    return 0;
}

int handle_connect(raftkv *kv)
{
    if (!kv->settings.endpoints[0])
        return err_set(&kv->err, RAFTKV_INVALID,
                       "there are no endpoints; call raftkv_set_endpoints");
    if (handle_is_stranded(kv))
        return refuse_tls(kv);
    if (is_interrupted(kv))
        return RAFTKV_UNAVAILABLE; /* handle_end reports the interrupt */
    if (!kv->client) {
        kv->process = getpid();
        kv->settings.credentials.may_be_seen = false; /* the endpoints may have changed */
        credentials_note_endpoints(&kv->settings.credentials, kv->settings.endpoints);
        return client_of(kv, &kv->settings, &kv->client);
    }
    /* Two processes with one session could each receive the result of the other's write. */
    if (kv->process != getpid())
        return err_set(&kv->err, RAFTKV_INVALID,
                       "the handle belongs to the parent of this process");
    client_fences_clear(kv->client);
    return 0;
}

int handle_connect_to_write(raftkv *kv, const raftkv_options *options)
{
    int code = handle_connect(kv);
    code = code ? code : configure_add_fences(kv);
    code = code ? code : options_add_fences(options, kv->client, &kv->err);
    kv->writing = code == 0;
    return code;
}

void handle_follow(raftkv *kv, const struct client *c)
{
    snprintf(kv->settings.cluster, sizeof(kv->settings.cluster), "%s", client_cluster(c));
}

/* ---- a call ---- */

void handle_begin(raftkv *kv)
{
    kv->err.text[0] = '\0';
    kv->writing = false;
}

int handle_end(raftkv *kv, int code)
{
    if (kv->client)
        handle_follow(kv, kv->client);
    int status = status_of(code, &kv->reply);
    if (status == RAFTKV_UNKNOWN_OUTCOME)
        *kv->interrupt = false;
    if (status == RAFTKV_UNAVAILABLE && atomic_exchange(kv->interrupt, false)) {
        status = RAFTKV_INTERRUPTED;
        kv->err.text[0] = '\0';
    }
    if (kv->stopped_by_check) /* unlike raftkv_interrupt, it does not apply to the next call */
        *kv->interrupt = kv->stopped_by_check = false;
    if (status == RAFTKV_OK)
        kv->err.text[0] = '\0';
    else if (!kv->err.text[0])
        err_set(&kv->err, status, "%s", raftkv_strerror(status));
    return status;
}

/* The next call gets a new client, and with it a new session. */
int handle_recover(raftkv *kv)
{
    disconnect(kv);
    client_reply_release(&kv->reply);
    if (!kv->writing)
        return kv->err.code;
    return err_reword(&kv->err, RAFTKV_UNKNOWN_OUTCOME, &kv->err,
                      "outcome unknown, it may have been applied: %s", kv->err.text);
}

const char *raftkv_message(const raftkv *kv)
{
    return kv ? kv->err.text : "the handle is NULL";
}

void raftkv_interrupt(raftkv *kv)
{
    if (kv)
        kv->interrupted = true;
}

/* ---- life cycle ---- */

raftkv *raftkv_new(void)
{
    exit_prepare();
    raftkv *kv = calloc(1, sizeof(*kv));
    if (!kv)
        return nullptr;
    kv->settings.timeout_ms = TIMEOUT_DEFAULT_MS;
    kv->interrupt = &kv->interrupted;
    client_reply_init(&kv->reply);
    return kv;
}

raftkv *raftkv_copy(const raftkv *kv)
{
    raftkv *copy = kv ? raftkv_new() : nullptr;
    if (!copy)
        return nullptr;
    copy->settings = kv->settings;
    if (copy->settings.tls)
        atomic_fetch_add(&copy->settings.tls->references, 1);
    return copy;
}

static int close_connections(raftkv *kv)
{
    RETURN_GUARDED(true, &kv->err, disconnect(kv), 0);
}

void raftkv_free(raftkv *kv)
{
    if (!kv)
        return;
    close_connections(kv);
    client_reply_release(&kv->reply);
    shared_tls_release(kv->settings.tls);
    secret_wipe(&kv->settings.credentials, sizeof(kv->settings.credentials));
    free(kv);
}

/* ---- settings ---- */

/* Checks the endpoints by making a client with them, which the next call then makes again. */
static int adopt(raftkv *kv, struct settings *wanted)
{
    struct client *trial = nullptr;
    int code = wanted->endpoints[0] ? client_of(kv, wanted, &trial) : 0;
    client_free(trial);
    if (code == 0) {
        disconnect(kv);
        kv->settings = *wanted;
    }
    secret_wipe(&wanted->credentials, sizeof(wanted->credentials));
    return code;
}

void handle_take_settings(raftkv *kv, raftkv *from)
{
    disconnect(kv);
    shared_tls_release(kv->settings.tls);
    kv->settings = from->settings;
    from->settings.tls = nullptr;
}

static int set_endpoints(raftkv *kv, const char *endpoints)
{
    if (!endpoints || !endpoints[0])
        return err_set(&kv->err, RAFTKV_INVALID, "the list of endpoints is empty");
    if (strlen(endpoints) >= sizeof(kv->settings.endpoints))
        return err_set(&kv->err, RAFTKV_INVALID, "the list of endpoints is too long");
    if (strchr(endpoints, '@'))
        return err_set(
            &kv->err, RAFTKV_INVALID,
            "an endpoint cannot have a user name or a password; use raftkv_set_password");
    struct settings wanted = kv->settings;
    memcpy(wanted.endpoints, endpoints, strlen(endpoints) + 1);
    memset(wanted.cluster, 0, sizeof(wanted.cluster));
    return adopt(kv, &wanted);
}

int raftkv_set_endpoints(raftkv *kv, const char *endpoints)
{
    RETURN_CALL(kv, set_endpoints(kv, endpoints));
}

static bool is_standard_input(const char *path)
{
    return path && strcmp(path, "-") == 0;
}

static int set_tls(raftkv *kv, const struct tls_files *files)
{
    if (is_standard_input(files->ca) || is_standard_input(files->cert) ||
        is_standard_input(files->key))
        return err_set(&kv->err, RAFTKV_INVALID, "a TLS file cannot be standard input");
    if (!files->cert != !files->key)
        return err_set(&kv->err, RAFTKV_INVALID,
                       "a certificate and its key must be given together");
    if (tls_has_ended())
        return refuse_tls(kv);
    struct shared_tls *former = kv->settings.tls, *fresh = mem_zalloc(sizeof(*fresh));
    atomic_init(&fresh->references, 1);
    int code = tls_new(files, &fresh->tls, &kv->err);
    if (code == 0) {
        struct settings wanted = kv->settings;
        wanted.tls = fresh;
        code = adopt(kv, &wanted);
    }
    shared_tls_release(code == 0 ? former : fresh);
    return code;
}

int raftkv_set_tls(raftkv *kv, const char *ca_file, const char *cert_file, const char *key_file)
{
    const struct tls_files files = {.ca = ca_file, .cert = cert_file, .key = key_file};
    RETURN_CALL(kv, set_tls(kv, &files));
}

enum source { FROM_TEXT, FROM_FILE };

/* Replaces the handle's credentials. `user` is "" for a token. */
static int set_credentials(raftkv *kv, const char *user, enum source source, const char *given)
{
    const enum secret_kind kind = user[0] ? SECRET_PASSWORD : SECRET_TOKEN;
    struct credentials wanted = {};
    int code = 0;
    if (source == FROM_FILE && is_standard_input(given))
        code = err_set(&kv->err, RAFTKV_INVALID, "credentials cannot come from standard input");
    else if (given && source == FROM_FILE)
        code = credentials_from_file(&wanted, kind, given, &kv->err);
    else if (given)
        code = secret_from_text(kind, slice_str(given), "invalid credentials", wanted.secret,
                                &kv->err);
    if (code != 0)
        return code;
    snprintf(wanted.user, sizeof(wanted.user), "%s", user);
    kv->settings.credentials = wanted;
    secret_wipe(&wanted, sizeof(wanted));
    return disconnect(kv);
}

int raftkv_set_token(raftkv *kv, const char *token)
{
    RETURN_CALL(kv, set_credentials(kv, "", FROM_TEXT, token));
}

int raftkv_set_token_file(raftkv *kv, const char *file)
{
    RETURN_CALL(kv, set_credentials(kv, "", FROM_FILE, file));
}

static int set_password(raftkv *kv, const char *user, enum source source, const char *password)
{
    if (!user || !auth_name_valid(slice_str(user)) || strchr(user, ':'))
        return err_set(&kv->err, RAFTKV_INVALID,
                       "a user's name has 1 to %d bytes, and no colon or control character",
                       AUTH_NAME_BYTES);
    int code = check_given("password", password, &kv->err);
    return code ? code : set_credentials(kv, user, source, password);
}

int raftkv_set_password(raftkv *kv, const char *user, const char *password)
{
    RETURN_CALL(kv, set_password(kv, user, FROM_TEXT, password));
}

int raftkv_set_password_file(raftkv *kv, const char *user, const char *file)
{
    RETURN_CALL(kv, set_password(kv, user, FROM_FILE, file));
}

static int set_timeout(raftkv *kv, uint32_t timeout_ms)
{
    if (timeout_ms == 0 || timeout_ms > TIMEOUT_MAX_MS)
        return err_set(&kv->err, RAFTKV_INVALID, "the timeout must be from 1 to %d ms",
                       TIMEOUT_MAX_MS);
    kv->settings.timeout_ms = timeout_ms;
    kv->settings.timeout_given = true;
    if (kv->client)
        client_set_timeout(kv->client, timeout_ms);
    return 0;
}

int raftkv_set_timeout(raftkv *kv, uint32_t timeout_ms)
{
    RETURN_CALL(kv, set_timeout(kv, timeout_ms));
}

static int set_consistency(raftkv *kv, const char *consistency)
{
    static const char *const modes[] = {"linearizable", "lease", "stale"};
    const char *found = nullptr;
    for (size_t i = 0; consistency && i < sizeof(modes) / sizeof(modes[0]); i++)
        if (strcmp(consistency, modes[i]) == 0)
            found = modes[i];
    if (consistency && !found)
        return err_set(&kv->err, RAFTKV_INVALID,
                       "the consistency must be linearizable, lease or stale");
    kv->settings.consistency = found;
    return disconnect(kv);
}

int raftkv_set_consistency(raftkv *kv, const char *consistency)
{
    RETURN_CALL(kv, set_consistency(kv, consistency));
}
