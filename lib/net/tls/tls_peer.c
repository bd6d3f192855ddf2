/* Judges whether the certificate of a peer is a member's or a client's; see tls.h. */
#include <arpa/inet.h>
#include <openssl/err.h>
#include <openssl/x509v3.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "lib/base/mem.h"
#include "lib/net/tls/tls_internal.h"
#include "lib/net/url.h"

struct tls_peer {
    X509 *certificate;
    STACK_OF(X509) * chain;   /* the other certificates that the peer has sent; may be NULL */
    int as_member, as_client; /* the X509_V_* results of verifying the chain */
    bool named;               /* the certificate has the name of a member */
    bool removed;             /* it has the name of a removed member instead */
    unsigned authorities_version, names_version; /* what these results are based on */
    struct tls_finding member_finding, client_finding;
    int64_t until_s;           /* when the chain must be verified again */
    enum tls_place place;      /* see tls_peer_locate */
    struct tls_origin *origin; /* the lookup for TLS_PLACE_BY_NAME */
    bool unchecked;            /* it has connected while the revocation lists were unreadable */
    char *common_name;         /* may be NULL */
};

/* ---- chains ---- */

bool tls_verify_chain(const struct tls *t, X509_STORE_CTX *context, int purpose)
{
    return t->rules.as_etcd ? tls_etcd_verify(context, purpose) : X509_verify_cert(context) == 1;
}

bool tls_may_serve(const struct tls *t, X509 *certificate)
{
    return t->rules.as_etcd ? tls_etcd_permits(certificate, X509_PURPOSE_SSL_SERVER)
                            : X509_check_purpose(certificate, X509_PURPOSE_SSL_SERVER, 0) == 1;
}

/* Applies our own rules to a chain that is verified. */
static int judge_verified(struct tls *t, enum tls_file file, const STACK_OF(X509) * verified)
{
    X509 *certificate = sk_X509_value(verified, 0);
    if (tls_revoked_any(t, verified))
        return X509_V_ERR_CERT_REVOKED;
    if (file == TLS_CA && !t->rules.as_etcd)
        return tls_subject_accepted(t, certificate) ? X509_V_OK : TLS_V_ERR_SUBJECT;
    if (t->rules.servers_only && !tls_may_serve(t, certificate))
        return X509_V_ERR_INVALID_PURPOSE;
    return tls_subject_allowed(t, certificate) ? X509_V_OK : TLS_V_ERR_SUBJECT;
}

int tls_verify(struct tls *t, const struct tls_set *set, enum tls_file file, X509 *certificate,
               STACK_OF(X509) * chain, unsigned long flags, struct tls_finding *found)
{
    const int purpose = file == TLS_CA ? X509_PURPOSE_SSL_SERVER : X509_PURPOSE_SSL_CLIENT;
    X509_STORE_CTX *context = X509_STORE_CTX_new();
    int result = X509_V_ERR_UNSPECIFIED;
    X509 *faulty = certificate;
    found->for_server = file == TLS_CA;
    if (context && X509_STORE_CTX_init(context, set->authorities[file], certificate, chain) == 1 &&
        X509_STORE_CTX_set_purpose(context, purpose) == 1) {
        X509_STORE_CTX_set_flags(context, flags);
        X509_VERIFY_PARAM_set_auth_level(X509_STORE_CTX_get0_param(context), TLS_SECURITY_LEVEL);
        if (tls_verify_chain(t, context, purpose)) {
            const STACK_OF(X509) *verified = X509_STORE_CTX_get0_chain(context);
            int64_t expires_s = tls_validity_of(verified).until_s;
            found->until_s = expires_s < found->until_s ? expires_s : found->until_s;
            result = judge_verified(t, file, verified);
            found->for_server |= result == X509_V_ERR_INVALID_PURPOSE;
        } else if (X509_STORE_CTX_get_error(context) != X509_V_OK) {
            result = X509_STORE_CTX_get_error(context);
            faulty = X509_STORE_CTX_get_current_cert(context);
        }
    }
    tls_flaw_cause(result, faulty, found->for_server, found->cause);
    X509_STORE_CTX_free(context);
    ERR_clear_error();
    return result;
}

static enum tls_verdict verdict_of(int result)
{
    switch (result) {
    case X509_V_OK: return TLS_ACCEPTED;
    case X509_V_ERR_CERT_HAS_EXPIRED: return TLS_EXPIRED;
    case X509_V_ERR_CERT_NOT_YET_VALID: return TLS_NOT_YET_VALID;
    case X509_V_ERR_INVALID_PURPOSE: return TLS_WRONG_USAGE;
    case X509_V_ERR_CERT_REVOKED: return TLS_REVOKED;
    case X509_V_ERR_UNABLE_TO_GET_CRL: return TLS_REVOCATIONS_UNKNOWN;
    case TLS_V_ERR_SUBJECT: return TLS_WRONG_SUBJECT;
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT:
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY:
    case X509_V_ERR_UNABLE_TO_VERIFY_LEAF_SIGNATURE:
    case X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT:
    case X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN:
    case X509_V_ERR_CERT_SIGNATURE_FAILURE: /* another authority has the same name */
    case X509_V_ERR_CERT_UNTRUSTED: return TLS_WRONG_AUTHORITY;
    default: return TLS_INVALID;
    }
}

static int verify_peer(struct tls *t, const struct tls_set *set, enum tls_file file,
                       struct tls_peer *p)
{
    struct tls_finding *found = file == TLS_CA ? &p->member_finding : &p->client_finding;
    if (!set->authorities[file])
        return X509_V_ERR_CERT_UNTRUSTED;
    found->until_s = p->until_s;
    int result = tls_verify(t, set, file, p->certificate, p->chain, 0, found);
    p->until_s = found->until_s;
    int64_t soon_s = time(nullptr) + 1;
    if (result == X509_V_ERR_CERT_NOT_YET_VALID && soon_s < p->until_s)
        p->until_s = soon_s;
    return result;
}

static void judge_chain(struct tls *t, struct tls_peer *p)
{
    /* The version is read first, so that a reload in between causes another judgement. */
    p->authorities_version = atomic_load(&t->authorities_version);
    struct tls_set *set = tls_current(t);
    p->until_s = INT64_MAX;
    p->as_member = verify_peer(t, set, TLS_CA, p);
    p->as_client = verify_peer(t, set, TLS_CLIENT_CA, p);
    tls_set_release(set);
    p->unchecked = p->unchecked && tls_revoked_unknown(t);
    const int by_lists = p->unchecked ? X509_V_ERR_UNABLE_TO_GET_CRL : X509_V_OK;
    if (p->as_member == X509_V_OK)
        p->as_member = by_lists;
    if (p->as_client == X509_V_OK)
        p->as_client = by_lists;
}

/* ---- names ---- */

bool tls_certificate_has_name(X509 *certificate, const char *name)
{
    const unsigned flags = X509_CHECK_FLAG_NEVER_CHECK_SUBJECT |
                           X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS |
                           X509_CHECK_FLAG_SINGLE_LABEL_SUBDOMAINS;
    uint8_t address[sizeof(struct in6_addr)];
    if (inet_pton(AF_INET, name, address) == 1)
        return X509_check_ip(certificate, address, sizeof(struct in_addr), 0) == 1;
    if (inet_pton(AF_INET6, name, address) == 1)
        return X509_check_ip(certificate, address, sizeof(struct in6_addr), 0) == 1;
    /* To OpenSSL, a name that begins with a dot is a pattern for the names below it. */
    const char *wanted = strncmp(name, "*.", 2) == 0 ? name + 1 : name;
    return name[0] != '.' &&
           X509_check_host(certificate, wanted, url_name_bytes(wanted, strlen(wanted)), flags,
                           nullptr) == 1;
}

bool tls_has_name(struct tls *t, const char *host)
{
    struct tls_set *set = tls_current(t);
    bool has = set->certificate && tls_certificate_has_name(set->certificate, host);
    tls_set_release(set);
    return has;
}

static struct tls_name *copy_names(const struct tls_name *names, size_t count)
{
    size_t bytes = count * sizeof(*names);
    for (size_t i = 0; i < count; i++)
        bytes += strlen(names[i].name) + 1;
    struct tls_name *copy = mem_alloc(bytes);
    char *text = (char *)(copy + count);
    for (size_t i = 0; i < count; i++) {
        copy[i] = (struct tls_name){text, names[i].use};
        text = stpcpy(text, names[i].name) + 1;
    }
    return copy;
}

void tls_member_names(struct tls *t, const struct tls_name *names, size_t count, bool bind_servers)
{
    pthread_mutex_lock(&t->mutex);
    mem_free(t->names);
    t->names = count > 0 ? copy_names(names, count) : nullptr;
    t->name_count = count;
    t->names_bind_servers = bind_servers;
    atomic_fetch_add(&t->names_version, 1);
    pthread_mutex_unlock(&t->mutex);
}

static void judge_name(struct tls *t, struct tls_peer *p, bool as_server)
{
    pthread_mutex_lock(&t->mutex);
    p->names_version = atomic_load(&t->names_version);
    p->named = p->removed = false;
    for (size_t i = 0; !p->named && !p->removed && i < t->name_count; i++) {
        const struct tls_name *n = &t->names[i];
        if ((as_server || n->use != TLS_NAME_SERVER) &&
            tls_certificate_has_name(p->certificate, n->name)) {
            p->removed = n->use == TLS_NAME_REMOVED;
            p->named = !p->removed;
        }
    }
    p->named |= as_server && !p->removed && !t->names_bind_servers;
    pthread_mutex_unlock(&t->mutex);
    ERR_clear_error();
}

/* Returns whether the server's certificate has the wanted host, by etcd's rules. Only those rules
 * need this, because X509_verify_cert checks the host by itself. */
static bool has_wanted_host(X509_STORE_CTX *context)
{
    X509_VERIFY_PARAM *wanted = X509_STORE_CTX_get0_param(context);
    const char *name = X509_VERIFY_PARAM_get0_host(wanted, 0);
    char *address = name ? nullptr : X509_VERIFY_PARAM_get1_ip_asc(wanted);
    const bool has = (name || address) &&
                     tls_etcd_has_host(X509_STORE_CTX_get0_cert(context), name ? name : address);
    OPENSSL_free(address);
    return has;
}

int tls_verify_server(X509_STORE_CTX *context, void *tls)
{
    struct tls *t = tls;
    struct tls_peer server = {.certificate = X509_STORE_CTX_get0_cert(context)};
    ERR_set_mark(); /* the search for a path may try a wrong issuer */
    const bool valid = tls_verify_chain(t, context, X509_PURPOSE_SSL_SERVER);
    ERR_pop_to_mark();
    if (!valid)
        return 0;
    if (t->rules.as_etcd && !has_wanted_host(context)) {
        X509_STORE_CTX_set_error(context, X509_V_ERR_HOSTNAME_MISMATCH);
        return 0;
    }
    if (tls_revoked_any(t, X509_STORE_CTX_get0_chain(context))) {
        X509_STORE_CTX_set_error(context, X509_V_ERR_CERT_REVOKED);
        return 0;
    }
    if ((t->serves && !tls_subject_accepted(t, server.certificate)) ||
        !tls_subject_allowed(t, server.certificate)) {
        X509_STORE_CTX_set_error(context, TLS_V_ERR_SUBJECT);
        return 0;
    }
    judge_name(t, &server, true);
    if (!server.named)
        X509_STORE_CTX_set_error(context, server.removed ? TLS_V_ERR_REMOVED
                                                         : X509_V_ERR_APPLICATION_VERIFICATION);
    return server.named;
}

/* ---- peers ---- */

static char *common_name_of(const X509 *certificate)
{
    const X509_NAME *subject = X509_get_subject_name(certificate);
    int at = X509_NAME_get_index_by_NID(subject, NID_commonName, -1);
    unsigned char *text = nullptr;
    char *name = nullptr;
    if (at < 0 || X509_NAME_get_index_by_NID(subject, NID_commonName, at) >= 0)
        return nullptr;
    int len =
        ASN1_STRING_to_UTF8(&text, X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, at)));
    if (len > 0 && !memchr(text, 0, (size_t)len))
        name = memcpy(mem_zalloc((size_t)len + 1), text, (size_t)len);
    OPENSSL_free(text);
    ERR_clear_error();
    return name;
}

const char *tls_peer_common_name(const struct tls_peer *p)
{
    return p->common_name ? p->common_name : "";
}

struct tls_peer *tls_peer_new(struct tls *t, struct ssl_st *ssl)
{
    X509 *certificate = SSL_get1_peer_certificate(ssl);
    STACK_OF(X509) *chain = SSL_get_peer_cert_chain(ssl);
    if (!certificate)
        return nullptr;
    struct tls_peer *p = mem_zalloc(sizeof(*p));
    p->certificate = certificate;
    p->chain = chain ? X509_chain_up_ref(chain) : nullptr;
    p->common_name = common_name_of(certificate);
    p->unchecked = true;
    judge_chain(t, p);
    return p;
}

void tls_peer_free(struct tls_peer *p)
{
    if (!p)
        return;
    X509_free(p->certificate);
    sk_X509_pop_free(p->chain, X509_free);
    tls_origin_free(p->origin);
    mem_free(p->common_name);
    mem_free(p);
}

enum tls_verdict tls_peer_member(struct tls *t, struct tls_peer *p)
{
    if (!p)
        return TLS_NO_CERTIFICATE;
    if (p->authorities_version != atomic_load(&t->authorities_version) ||
        time(nullptr) >= p->until_s)
        judge_chain(t, p);
    if (p->as_member != X509_V_OK)
        return verdict_of(p->as_member);
    if (p->names_version != atomic_load(&t->names_version))
        judge_name(t, p, false);
    return p->named ? TLS_ACCEPTED : TLS_WRONG_NAME;
}

/* A certificate that lacks only a member's subject or name, or that only the revocation lists keep
 * from being a member's, may belong to a node, and is told so. */
enum tls_verdict tls_peer_client(struct tls *t, struct tls_peer *p)
{
    enum tls_verdict member = tls_peer_member(t, p);
    bool of_node = member == TLS_WRONG_SUBJECT || member == TLS_WRONG_NAME ||
                   member == TLS_REVOKED || member == TLS_REVOCATIONS_UNKNOWN;
    if (!p || member == TLS_ACCEPTED || (of_node && p->as_client != X509_V_OK) ||
        (member == TLS_WRONG_NAME && p->removed))
        return member;
    return verdict_of(p->as_client);
}

/* Only a certificate that is otherwise accepted can make this process ask the resolver. */
int tls_peer_locate(struct tls_peer *p, const uint8_t address[16])
{
    int ended_fd = -1;
    p->place = tls_origin_place(p->certificate, address);
    if (p->place == TLS_PLACE_BY_NAME && p->as_client == X509_V_OK)
        p->origin = tls_origin_new(p->certificate, address, &ended_fd);
    return ended_fd;
}

enum tls_verdict tls_peer_admitted(struct tls *t, struct tls_peer *p)
{
    if (!t->paths[TLS_CLIENT_CA])
        return TLS_ACCEPTED;
    enum tls_verdict verdict = tls_peer_client(t, p);
    if (verdict != TLS_ACCEPTED || p->place == TLS_PLACE_ALLOWED)
        return verdict;
    return tls_origin_matched(p->origin) ? TLS_ACCEPTED : TLS_WRONG_NAME;
}

unsigned tls_peer_standing(struct tls *t, struct tls_peer *p)
{
    enum { CLIENT = 1, MEMBER = 2 };
    if (tls_peer_member(t, p) == TLS_ACCEPTED)
        return MEMBER | CLIENT;
    return tls_peer_client(t, p) == TLS_ACCEPTED ? CLIENT : 0;
}

/* ---- descriptions ---- */

/* Appends an item to a list. Whatever could be mistaken for something else in a log line, a header
 * or a page becomes '?'. */
static void append(char out[TLS_TEXT_BYTES], const void *text, size_t text_len)
{
    size_t len = strlen(out);
    if (len > 0 && len + 2 < TLS_TEXT_BYTES)
        len += (size_t)snprintf(out + len, TLS_TEXT_BYTES - len, ", ");
    for (size_t i = 0; i < text_len && len + 1 < TLS_TEXT_BYTES; i++) {
        char c = ((const char *)text)[i];
        if (c < ' ' || c > '~' || strchr("\"'\\<>&[]", c))
            c = '?';
        out[len++] = c;
    }
    out[len] = '\0';
}

static void append_string(char out[TLS_TEXT_BYTES], const ASN1_STRING *s)
{
    append(out, ASN1_STRING_get0_data(s), (size_t)ASN1_STRING_length(s));
}

void tls_describe_name(const X509_NAME *name, char out[TLS_TEXT_BYTES])
{
    int at = X509_NAME_get_index_by_NID(name, NID_commonName, -1);
    if (at >= 0)
        append_string(out, X509_NAME_ENTRY_get_data(X509_NAME_get_entry(name, at)));
}

static void describe_hosts(const X509 *certificate, char out[TLS_TEXT_BYTES])
{
    GENERAL_NAMES *names = X509_get_ext_d2i(certificate, NID_subject_alt_name, nullptr, nullptr);
    for (int i = 0; i < sk_GENERAL_NAME_num(names); i++) {
        char text[INET6_ADDRSTRLEN];
        int type;
        const ASN1_STRING *value = GENERAL_NAME_get0_value(sk_GENERAL_NAME_value(names, i), &type);
        int len = type == GEN_IPADD ? ASN1_STRING_length(value) : 0;
        if (type == GEN_DNS)
            append_string(out, value);
        else if ((len == sizeof(struct in_addr) || len == sizeof(struct in6_addr)) &&
                 inet_ntop(len == sizeof(struct in_addr) ? AF_INET : AF_INET6,
                           ASN1_STRING_get0_data(value), text, sizeof(text)))
            append(out, text, strlen(text));
    }
    GENERAL_NAMES_free(names);
}

void tls_peer_describe(const struct tls_peer *p, bool as_member, struct tls_description *out)
{
    /* The peer ports of raftkv-etcd have only authorities for clients. */
    as_member = as_member && p->as_member != X509_V_ERR_CERT_UNTRUSTED;
    const struct tls_finding *found = as_member ? &p->member_finding : &p->client_finding;
    *out = (struct tls_description){.flaw = tls_flaw_text(as_member ? p->as_member : p->as_client),
                                    .cause = found->cause,
                                    .for_server = found->for_server};
    tls_describe_name(X509_get_subject_name(p->certificate), out->subject);
    tls_describe_name(X509_get_issuer_name(p->certificate), out->issuer);
    describe_hosts(p->certificate, out->names);
    if (!out->names[0])
        snprintf(out->names, sizeof(out->names), "none");
    ERR_clear_error();
}
