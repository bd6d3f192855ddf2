/* The current set of certificates, its replacement, and the two sides of a handshake; see tls.h. */
#include <openssl/err.h>
#include <string.h>
#include <time.h>

#include "lib/base/clock.h"
#include "lib/base/hash.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/base/path.h"
#include "lib/net/tls/tls_internal.h"

enum {
    TLS_CHAIN_BYTES_MAX = 32 << 10, /* of the certificates that a client sends */
    TLS_AGAIN_US = 10000000,        /* the interval between log lines with the same cause */
    TLS_REASON_FLOODED = -1,        /* differs from all of OpenSSL's reasons */
};

/* ---- contexts ---- */

/* Applies what servers and clients have in common, whatever the system's openssl.cnf says. Only
 * ciphers with forward secrecy and authenticated encryption are offered. The groups are named
 * because P-384, which some systems prefer, makes a handshake several times as expensive. */
bool tls_configure(const struct tls *t, SSL_CTX *context, const struct tls_set *set)
{
    const struct tls_rules *r = &t->rules;
    if (SSL_CTX_get_security_level(context) < TLS_SECURITY_LEVEL)
        SSL_CTX_set_security_level(context, TLS_SECURITY_LEVEL);
    SSL_CTX_set_options(context,
                        SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_TICKET | SSL_OP_NO_COMPRESSION);
    SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
    SSL_CTX_set_mode(context, SSL_MODE_NO_AUTO_CHAIN);
    return SSL_CTX_set_min_proto_version(context,
                                         r->without_1_2 ? TLS1_3_VERSION : TLS1_2_VERSION) == 1 &&
           (!r->without_1_3 || SSL_CTX_set_max_proto_version(context, TLS1_2_VERSION) == 1) &&
           SSL_CTX_set_cipher_list(context,
                                   r->ciphers ? r->ciphers : "ECDHE+AESGCM:ECDHE+CHACHA20") == 1 &&
           SSL_CTX_set_ciphersuites(context, "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:"
                                             "TLS_CHACHA20_POLY1305_SHA256") == 1 &&
           SSL_CTX_set1_groups_list(context, "X25519:P-256:P-384:P-521") == 1 &&
           (!set->certificate ||
            SSL_CTX_use_cert_and_key(context, set->certificate, set->key, set->chain, 1) == 1);
}

/* Returns the protocol's name within the client's list, or NULL. */
static const unsigned char *find_protocol(struct slice offered, struct slice wanted)
{
    const unsigned char *list = offered.data;
    for (size_t at = 0; at < offered.len && list[at] < offered.len - at; at += 1U + list[at])
        if (slice_compare(slice_of(list + at + 1, list[at]), wanted) == 0)
            return list + at + 1;
    return nullptr;
}

/* Selects the protocol for ALPN. A client that offers only other protocols is refused, as RFC 7301
 * §3.2 requires. One that offers HTTP/1.0 is served without a selection. */
static int select_protocol(SSL *ssl, const unsigned char **out, unsigned char *out_len,
                           const unsigned char *offered, unsigned len, void *)
{
    const char *ours = SSL_get_app_data(ssl);
    for (const char *name = ours; *name; name += *name == ',') {
        size_t name_len = strcspn(name, ",");
        const unsigned char *found =
            find_protocol(slice_of(offered, len), slice_of(name, name_len));
        if (found) {
            *out = found;
            *out_len = (unsigned char)name_len;
            return SSL_TLSEXT_ERR_OK;
        }
        name += name_len;
    }
    if (strstr(ours, "http/1.1") && find_protocol(slice_of(offered, len), slice_str("http/1.0")))
        return SSL_TLSEXT_ERR_NOACK;
    return SSL_TLSEXT_ERR_ALERT_FATAL;
}

/* Accepts any chain during the handshake, because tls_peer_new judges it afterwards. OpenSSL still
 * checks that the client has the private key. */
static int judge_later(X509_STORE_CTX *, void *)
{
    return 1;
}

static int make_server(const struct tls *t, struct tls_set *set, struct err *err)
{
    ERR_clear_error();
    SSL_CTX *context = set->server = SSL_CTX_new(TLS_server_method());
    if (!context || !tls_configure(t, context, set) || SSL_CTX_set_num_tickets(context, 0) != 1) {
        const char *reason = ERR_reason_error_string(ERR_peek_error());
        return err_set(err, ERR_USAGE,
                       "%s %s: the certificate cannot be used (%s); it needs an EC key or an "
                       "RSA key of at least 2048 bits, and a signature with SHA-256 or better",
                       tls_option(t, TLS_CERT), t->paths[TLS_CERT],
                       reason ? reason : "unknown error");
    }
    SSL_CTX_set_options(context, SSL_OP_IGNORE_UNEXPECTED_EOF | SSL_OP_CIPHER_SERVER_PREFERENCE);
    SSL_CTX_set_mode(context, SSL_MODE_RELEASE_BUFFERS | SSL_MODE_ENABLE_PARTIAL_WRITE |
                                  SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);
    SSL_CTX_set_alpn_select_cb(context, select_protocol, nullptr);
    if (t->paths[TLS_CA] || t->paths[TLS_CLIENT_CA]) {
        SSL_CTX_set_verify(context, SSL_VERIFY_PEER, nullptr);
        SSL_CTX_set_cert_verify_callback(context, judge_later, nullptr);
        SSL_CTX_set_max_cert_list(context, TLS_CHAIN_BYTES_MAX);
    }
    return 0;
}

static int prepare(struct tls *t, struct tls_set *set, struct err *err)
{
    int code = tls_set_parse(t, set, err);
    if (code == 0 && set->certificate)
        code = make_server(t, set, err);
    ERR_clear_error();
    return code;
}

/* ---- life cycle ---- */

int tls_new(const struct tls_files *files, struct tls **out, struct err *err)
{
    const char *paths[TLS_FILES] = {[TLS_CERT] = files->cert,
                                    [TLS_CA] = files->ca,
                                    [TLS_CLIENT_CA] = files->client_ca,
                                    [TLS_KEY] = files->key};
    if (!files->cert != !files->key)
        return err_set(err, ERR_USAGE, "--tls-cert and --tls-key must be given together");
    if (tls_subject_check_list(files->member_subjects, err) != 0)
        return ERR_USAGE;
    struct tls *t = mem_zalloc(sizeof(*t));
    pthread_mutex_init(&t->mutex, nullptr);
    t->serves = files->serves;
    t->rules = files->rules;
    t->member_subjects = files->member_subjects ? mem_strdup(files->member_subjects) : nullptr;
    for (int file = 0; file < TLS_FILES; file++) {
        char lasting[PATH_MAX];
        t->paths[file] = paths[file] ? mem_strdup(paths[file]) : nullptr;
        if (paths[file] && !t->serves && path_lasting(paths[file], lasting))
            t->lasting_paths[file] = mem_strdup(lasting);
    }
    t->read_us = clock_now_us();
    int code = tls_set_read(t, nullptr, &t->set, err);
    code = code ? code : prepare(t, t->set, err);
    code = code ? code : tls_revoked_read(t, err);
    if (code == 0 && t->serves)
        code = tls_self_test_handshake(t, t->set, err);
    if (code == 0)
        *out = t;
    else
        tls_free(t);
    return code;
}

void tls_free(struct tls *t)
{
    if (!t)
        return;
    tls_member_names(t, nullptr, 0, false);
    tls_set_release(t->set);
    tls_revoked_free(t->revoked);
    buf_release(&t->revocations_text);
    for (int file = 0; file < TLS_FILES; file++) {
        mem_free(t->paths[file]);
        mem_free(t->lasting_paths[file]);
    }
    pthread_mutex_destroy(&t->mutex);
    mem_free(t->member_subjects);
    mem_free(t->own_host);
    mem_free(t);
}

struct tls_set *tls_current(struct tls *t)
{
    pthread_mutex_lock(&t->mutex);
    struct tls_set *set = t->set;
    atomic_fetch_add(&set->references, 1);
    pthread_mutex_unlock(&t->mutex);
    return set;
}

void tls_status(struct tls *t, struct tls_status *out)
{
    pthread_mutex_lock(&t->mutex);
    *out = (struct tls_status){};
    memcpy(out->validity, t->set->validity, sizeof(out->validity));
    out->reloads = t->reloads;
    out->trust = hash64(t->set->text[TLS_CA].data, t->set->text[TLS_CA].len, t->revoked_hash);
    out->reload_failures = t->reload_failures;
    out->failure = t->revocations_failure.code != 0 ? t->revocations_failure : t->failure;
    pthread_mutex_unlock(&t->mutex);
}

/* ---- reloading ---- */

static bool differs(const struct tls_set *a, const struct tls_set *b, enum tls_file file)
{
    return slice_compare(slice_of(a->text[file].data, a->text[file].len),
                         slice_of(b->text[file].data, b->text[file].len)) != 0;
}

static bool valid_now(const struct tls_set *set)
{
    int64_t now_s = time(nullptr);
    return set->validity[TLS_CERT].from_s <= now_s && now_s < set->validity[TLS_CERT].until_s;
}

/* Fails if a certificate that works would be exchanged for one that has expired or is not valid
 * yet. */
static int check_dates(const struct tls *t, const struct tls_set *old, const struct tls_set *fresh,
                       struct err *err)
{
    const struct tls_validity *v = &fresh->validity[TLS_CERT];
    char from[TLS_TIME_BYTES], until[TLS_TIME_BYTES];
    if (valid_now(fresh) || !valid_now(old))
        return 0;
    return err_set(err, ERR_USAGE, "%s %s: the certificate %s; it is valid from %s until %s",
                   tls_option(t, TLS_CERT), t->paths[TLS_CERT],
                   time(nullptr) < v->from_s ? "is not valid yet" : "has expired",
                   tls_time(v->from_s, from), tls_time(v->until_s, until));
}

void tls_keep_name(struct tls *t, const char *host)
{
    t->own_host = mem_strdup(host);
}

static int check_name(const struct tls *t, const struct tls_set *old, const struct tls_set *fresh,
                      struct err *err)
{
    if (!t->own_host || tls_certificate_has_name(fresh->certificate, t->own_host) ||
        !tls_certificate_has_name(old->certificate, t->own_host))
        return 0;
    return err_set(err, ERR_USAGE,
                   "%s %s: the advertised host %s is not a subject alternative name of the "
                   "new certificate",
                   tls_option(t, TLS_CERT), t->paths[TLS_CERT], t->own_host);
}

/* Reads the files into `fresh`, which the caller releases, and checks them if they have changed. */
static int read_again(struct tls *t, const struct tls_set *old, struct tls_set **fresh,
                      bool *changed, struct err *err)
{
    int code = tls_set_read(t, old, fresh, err);
    *changed = false;
    for (enum tls_file file = 0; code == 0 && file < TLS_FILES; file++)
        *changed |= differs(old, *fresh, file);
    if (!*changed)
        return code;
    code = prepare(t, *fresh, err);
    code = code ? code : check_dates(t, old, *fresh, err);
    code = code ? code : check_name(t, old, *fresh, err);
    for (enum tls_file file = 0; code == 0 && file <= TLS_CLIENT_CA; file++)
        if (tls_self_test_verify(t, old, file, nullptr) == 0)
            code = tls_self_test_verify(t, *fresh, file, err);
    return code ? code : tls_self_test_handshake(t, *fresh, err);
}

/* Does nothing if another thread has replaced `old` meanwhile. The caller keeps both its references. */
static void install(struct tls *t, struct tls_set *old, struct tls_set *fresh)
{
    pthread_mutex_lock(&t->mutex);
    if (t->set == old) {
        atomic_fetch_add(&fresh->references, 1);
        atomic_fetch_sub(&old->references, 1);
        t->set = fresh;
        t->reloads++;
        t->failure = (struct err){};
        if (differs(old, fresh, TLS_CA) || differs(old, fresh, TLS_CLIENT_CA))
            atomic_fetch_add(&t->authorities_version, 1);
        atomic_store(&t->reloaded_us, clock_now_us());
        if (old->certificate && X509_subject_name_cmp(old->certificate, fresh->certificate) != 0)
            atomic_store(&t->renamed_us, atomic_load(&t->reloaded_us));
    }
    pthread_mutex_unlock(&t->mutex);
}

/* Records why the files are not in use, or that they are. Returns whether that is news. */
static bool record(struct tls *t, const struct err *failure, bool asked)
{
    pthread_mutex_lock(&t->mutex);
    bool news = asked || strcmp(t->failure.text, failure->text) != 0;
    t->failure = *failure;
    t->reload_failures += news && failure->code != 0;
    pthread_mutex_unlock(&t->mutex);
    return news;
}

void tls_reload(struct tls *t, bool asked)
{
    struct tls_set *old = tls_current(t), *fresh;
    struct err failure = {};
    char quoted[2 * ERR_TEXT_BYTES], until[TLS_TIME_BYTES];
    bool changed;
    tls_revoked_reload(t, asked);
    int code = read_again(t, old, &fresh, &changed, &failure);
    bool confirmed = asked || strcmp(t->suspected.text, failure.text) == 0;
    t->suspected = failure;
    if (code == 0 && changed) {
        install(t, old, fresh);
        log_info("tls reloaded", "expires=%s", tls_time(fresh->validity[TLS_CERT].until_s, until));
    } else if (code == 0 && record(t, &failure, asked)) {
        log_info("tls unchanged", "what=\"the files hold the certificates that are in use\"");
    } else if (code != 0 && confirmed && record(t, &failure, asked)) {
        log_warn("tls reload failed", "why=%s what=\"the former certificates stay in use\"",
                 log_quote(failure.text, quoted, sizeof(quoted)));
    }
    tls_set_release(fresh);
    tls_set_release(old);
}

void tls_refresh(struct tls *t, uint64_t age_us)
{
    const uint64_t read_us = t->read_us, now_us = clock_now_us();
    if (t->serves || now_us - read_us < age_us)
        return;
    t->read_us = now_us;
    struct tls_set *old = tls_current(t), *fresh;
    bool changed;
    if (read_again(t, old, &fresh, &changed, nullptr) == 0 && changed)
        install(t, old, fresh);
    tls_set_release(fresh);
    tls_set_release(old);
}

uint64_t tls_reloaded_us(const struct tls *t)
{
    return atomic_load(&t->reloaded_us);
}

uint64_t tls_renamed_us(const struct tls *t)
{
    return atomic_load(&t->renamed_us);
}

/* ---- as a server ---- */

struct ssl_st *tls_accept(struct tls *t, const char *protocols)
{
    struct tls_set *set = tls_current(t);
    SSL *ssl = set->server ? SSL_new(set->server) : nullptr; /* it keeps the context alive */
    tls_set_release(set);
    if (!ssl || SSL_set_app_data(ssl, (void *)(uintptr_t)protocols) != 1) {
        SSL_free(ssl);
        ERR_clear_error();
        return nullptr;
    }
    SSL_set_accept_state(ssl);
    return ssl;
}

static const char *cause_of(int reason)
{
    static const struct {
        int reason;
        const char *text;
    } causes[] = {
        {SSL_R_TLSV1_ALERT_UNKNOWN_CA,
         "wrong authority: the client does not trust the issuer of this node's certificate"},
        {SSL_R_SSLV3_ALERT_CERTIFICATE_EXPIRED,
         "expired: by the client's clock, this node's certificate has expired"},
        {SSL_R_SSLV3_ALERT_BAD_CERTIFICATE,
         "the client rejects this node's certificate, which may be not yet valid, from another "
         "authority, or for another name"},
        {SSL_R_SSLV3_ALERT_CERTIFICATE_UNKNOWN, "the client rejects this node's certificate"},
        {SSL_R_UNSUPPORTED_PROTOCOL, "the client supports neither TLS 1.2 nor TLS 1.3"},
        {SSL_R_NO_SHARED_CIPHER, "the client offers no cipher with ECDHE and AES-GCM or ChaCha20"},
        {SSL_R_NO_APPLICATION_PROTOCOL,
         "the client asks for another protocol; --port serves HTTP/1.1, and --grpc-port gRPC"},
    };
    for (size_t i = 0; i < sizeof(causes) / sizeof(causes[0]); i++)
        if (causes[i].reason == reason)
            return causes[i].text;
    return nullptr;
}

/* Each cause is limited separately, so that a frequent one does not hide the others. */
static bool due_to_be_said(struct tls *t, int reason)
{
    uint64_t now_us = clock_now_us();
    size_t at = 0;
    pthread_mutex_lock(&t->mutex);
    for (size_t i = 1; i < TLS_CAUSES_KEPT && t->causes[at].reason != reason; i++)
        if (t->causes[i].reason == reason || t->causes[i].said_us < t->causes[at].said_us)
            at = i;
    bool due = t->causes[at].said_us == 0 || now_us - t->causes[at].said_us >= TLS_AGAIN_US;
    if (due) {
        t->causes[at].reason = reason;
        t->causes[at].said_us = now_us;
    }
    pthread_mutex_unlock(&t->mutex);
    return due;
}

/* A client that merely disconnects leaves no error in the queue, and is not logged. */
static void log_failure(struct tls *t, const char *event, const char *address)
{
    unsigned long error = ERR_peek_error();
    int reason = ERR_GET_REASON(error);
    const char *cause = cause_of(reason) ? cause_of(reason) : ERR_reason_error_string(error);
    char quoted[ERR_TEXT_BYTES];
    ERR_clear_error();
    if (error != 0 && due_to_be_said(t, reason))
        log_warn(event, "from=%s what=%s", address,
                 log_quote(cause ? cause : "unknown error", quoted, sizeof(quoted)));
}

void tls_handshake_failed(struct tls *t, const char *address)
{
    log_failure(t, "tls handshake failed", address);
}

void tls_stream_failed(struct tls *t, const char *address)
{
    log_failure(t, "tls connection closed", address);
}

void tls_flooded(struct tls *t, const char *address)
{
    ERR_clear_error();
    if (due_to_be_said(t, TLS_REASON_FLOODED))
        log_warn("tls connection closed",
                 "from=%s what=\"the client sent too many records without data, such as key "
                 "updates or fragments of a handshake\"",
                 address);
}

/* ---- as a client ---- */

bool tls_verifies_servers(const struct tls *t)
{
    return !t || !t->rules.any_server;
}

bool tls_judges_as_etcd(const struct tls *t)
{
    return t && t->rules.as_etcd;
}

/* The authorities become the store for verification, which takes precedence over the context's
 * ordinary store. libcurl may add the system's authorities to the latter at any time. */
bool tls_connect(struct tls *t, struct ssl_ctx_st *context)
{
    struct tls_set *set = tls_current(t);
    X509_STORE *authorities = set->authorities[TLS_CA];
    bool done = tls_configure(t, context, set) &&
                (!authorities || SSL_CTX_set1_verify_cert_store(context, authorities) == 1);
    SSL_CTX_set_cert_verify_callback(context, tls_verify_server, t);
    tls_set_release(set);
    return done;
}
