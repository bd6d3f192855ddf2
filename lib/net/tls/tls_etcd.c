/*
 * Verifies a chain by the rules of etcd, which are those of crypto/x509 in Go 1.24.
 *
 * X509_verify_cert cannot be configured to follow them, because it chooses one issuer by key
 * identifiers and never tries another. This file therefore searches for the path, and decides which
 * checks apply to it. OpenSSL still decodes everything, and judges signatures, dates and
 * policies.
 */
#include <arpa/inet.h>
#include <openssl/core_names.h>
#include <openssl/x509v3.h>
#include <string.h>
#include <strings.h>
#include <time.h>

#include "lib/net/tls/tls_etcd_names.h"
#include "lib/net/tls/tls_internal.h"
#include "lib/net/url.h"

enum {
    /* A stranger chooses the keys of the certificates that it sends, so few of them are tried. */
    SENT_ISSUERS_MAX = 16,
    SECURITY_BITS_MIN = 112, /* as at TLS_SECURITY_LEVEL */
    RSA_BITS_MAX = 8192,     /* of a key that a peer sends */
    RSA_EXPONENT_BITS_MAX = 31,
};

/* ---- extensions ---- */

static void *decoded(const X509 *c, int nid)
{
    return X509_get_ext_d2i(c, nid, nullptr, nullptr);
}

static bool any_name_known(const GENERAL_NAMES *names)
{
    for (int i = 0; i < sk_GENERAL_NAME_num(names); i++)
        if (tls_etcd_knows_name(sk_GENERAL_NAME_value(names, i)))
            return true;
    return false;
}

static bool all_subtrees_known(const STACK_OF(GENERAL_SUBTREE) * subtrees)
{
    for (int i = 0; i < sk_GENERAL_SUBTREE_num(subtrees); i++)
        if (!tls_etcd_knows_name(sk_GENERAL_SUBTREE_value(subtrees, i)->base))
            return false;
    return true;
}

static bool may_be_critical(int nid, const void *value)
{
    const NAME_CONSTRAINTS *constraints = value;
    if (nid == NID_name_constraints)
        return all_subtrees_known(constraints->permittedSubtrees) &&
               all_subtrees_known(constraints->excludedSubtrees);
    if (nid == NID_subject_alt_name)
        return any_name_known(value);
    return nid != NID_authority_key_identifier && nid != NID_subject_key_identifier &&
           nid != NID_info_access;
}

static int judge_extension(X509_EXTENSION *extension)
{
    static const int understood[] = {
        NID_basic_constraints,       NID_key_usage,        NID_ext_key_usage,
        NID_subject_alt_name,        NID_name_constraints, NID_certificate_policies,
        NID_policy_constraints,      NID_policy_mappings,  NID_inhibit_any_policy,
        NID_crl_distribution_points, NID_info_access,      NID_authority_key_identifier,
        NID_subject_key_identifier,
    };
    const int nid = OBJ_obj2nid(X509_EXTENSION_get_object(extension));
    bool refused = X509_EXTENSION_get_critical(extension);
    for (size_t i = 0; i < sizeof(understood) / sizeof(understood[0]); i++) {
        if (understood[i] != nid)
            continue;
        void *value = X509V3_EXT_d2i(extension);
        if (!value)
            return X509_V_ERR_INVALID_EXTENSION;
        const bool is_sound = nid == NID_name_constraints
                                  ? tls_etcd_parses_constraints(value)
                                  : nid != NID_subject_alt_name || tls_etcd_parses_names(value);
        refused = refused && !may_be_critical(nid, value);
        ASN1_item_free(value, ASN1_ITEM_ptr(X509V3_EXT_get(extension)->it));
        if (!is_sound)
            return X509_V_ERR_INVALID_EXTENSION;
    }
    return refused ? X509_V_ERR_UNHANDLED_CRITICAL_EXTENSION : X509_V_OK;
}

int tls_etcd_judge_extensions(const X509 *c, const ASN1_OBJECT **faulty)
{
    for (int i = 0; i < X509_get_ext_count(c); i++) {
        X509_EXTENSION *extension = X509_get_ext(c, i);
        const ASN1_OBJECT *id = X509_EXTENSION_get_object(extension);
        const bool repeated = X509_get_ext_by_OBJ(c, id, i) >= 0;
        const int result = repeated ? X509_V_ERR_INVALID_EXTENSION : judge_extension(extension);
        if (result != X509_V_OK) {
            *faulty = id;
            return result;
        }
    }
    return X509_V_OK;
}

/* Returns whether the certificate may be used for this X509_PURPOSE_*. Only extendedKeyUsage
 * counts, and neither keyUsage nor nsCertType. */
bool tls_etcd_permits(const X509 *c, int purpose)
{
    const int wanted = purpose == X509_PURPOSE_SSL_SERVER ? NID_server_auth : NID_client_auth;
    EXTENDED_KEY_USAGE *usages = decoded(c, NID_ext_key_usage);
    bool permits = purpose == X509_PURPOSE_ANY || sk_ASN1_OBJECT_num(usages) <= 0;
    for (int i = 0; i < sk_ASN1_OBJECT_num(usages); i++) {
        const int nid = OBJ_obj2nid(sk_ASN1_OBJECT_value(usages, i));
        permits |= nid == wanted || nid == NID_anyExtendedKeyUsage;
    }
    EXTENDED_KEY_USAGE_free(usages);
    return permits;
}

/* ---- one certificate ---- */

static bool has_long_exponent(const EVP_PKEY *key)
{
    BIGNUM *exponent = nullptr;
    const bool is_long = (EVP_PKEY_is_a(key, "RSA") || EVP_PKEY_is_a(key, "RSA-PSS")) &&
                         (EVP_PKEY_get_bn_param(key, OSSL_PKEY_PARAM_RSA_E, &exponent) != 1 ||
                          BN_num_bits(exponent) > RSA_EXPONENT_BITS_MAX);
    BN_free(exponent);
    return is_long;
}

/* Returns whether a signature would take long to verify. Go supports no such key. */
static bool is_costly(const EVP_PKEY *key)
{
    return EVP_PKEY_get_bits(key) > RSA_BITS_MAX || EVP_PKEY_is_a(key, "DSA") ||
           has_long_exponent(key);
}

static bool has_supported_key(const X509 *c, bool is_leaf)
{
    const unsigned char *point;
    const ASN1_OBJECT *algorithm;
    const void *parameter;
    X509_ALGOR *identifier;
    int len, type;
    if (X509_PUBKEY_get0_param(nullptr, &point, &len, &identifier, X509_get_X509_PUBKEY(c)) != 1)
        return false;
    X509_ALGOR_get0(&algorithm, &type, &parameter, identifier);
    const int nid = OBJ_obj2nid(algorithm);
    if (nid == NID_rsaEncryption)
        return !(is_leaf ? is_costly : has_long_exponent)(X509_get0_pubkey(c));
    if (nid != NID_X9_62_id_ecPublicKey)
        return nid == NID_ED25519;
    const int curve = type == V_ASN1_OBJECT ? OBJ_obj2nid(parameter) : NID_undef;
    return len > 0 && point[0] == POINT_CONVERSION_UNCOMPRESSED &&
           (curve == NID_X9_62_prime256v1 || curve == NID_secp384r1 || curve == NID_secp521r1 ||
            (curve == NID_secp224r1 && !is_leaf));
}

static int judge_key(const X509 *c, bool is_leaf)
{
    if (!X509_get0_pubkey(c) || !has_supported_key(c, is_leaf))
        return TLS_V_ERR_ALGORITHM;
    if (EVP_PKEY_get_security_bits(X509_get0_pubkey(c)) < SECURITY_BITS_MIN)
        return is_leaf ? X509_V_ERR_EE_KEY_TOO_SMALL : X509_V_ERR_CA_KEY_TOO_SMALL;
    return X509_V_OK;
}

/* Returns an X509_V_* or TLS_V_* code for the algorithm of the certificate's signature. Go supports
 * the algorithms that TLS has for its own signatures. */
static int judge_signature_algorithm(X509 *c)
{
    uint32_t flags;
    int bits;
    if (X509_get_signature_info(c, nullptr, nullptr, &bits, &flags) != 1)
        return TLS_V_ERR_ALGORITHM;
    if (bits < SECURITY_BITS_MIN)
        return X509_V_ERR_CA_MD_TOO_WEAK;
    return flags & X509_SIG_INFO_TLS ? X509_V_OK : TLS_V_ERR_ALGORITHM;
}

static int judge_dates(const X509 *c)
{
    const time_t now = time(nullptr);
    const int begins = ASN1_TIME_cmp_time_t(X509_get0_notBefore(c), now);
    if (begins != -1 && begins != 0)
        return X509_V_ERR_CERT_NOT_YET_VALID;
    return ASN1_TIME_cmp_time_t(X509_get0_notAfter(c), now) > 0 ? X509_V_OK
                                                                : X509_V_ERR_CERT_HAS_EXPIRED;
}

/* ---- an issuer ---- */

/* Returns an X509_V_* code that says whether `c` may issue certificates. `below` counts the issuers
 * between this one and the leaf, including those that have its subject. A trusted certificate of
 * version 1 has no extensions, and is an authority all the same. */
static int judge_authority(const X509 *c, int below, bool trusted)
{
    enum { KEY_CERT_SIGN_BIT = 5 };
    BASIC_CONSTRAINTS *basic = decoded(c, NID_basic_constraints);
    ASN1_BIT_STRING *usage = decoded(c, NID_key_usage);
    int result = X509_V_OK;
    if (X509_get_version(c) == X509_VERSION_3 ? !basic || !basic->ca : !trusted)
        result = X509_V_ERR_INVALID_CA;
    else if (usage && ASN1_STRING_length(usage) > 0 &&
             !ASN1_BIT_STRING_get_bit(usage, KEY_CERT_SIGN_BIT))
        result = X509_V_ERR_KEYUSAGE_NO_CERTSIGN;
    else if (basic && basic->pathlen && below > ASN1_INTEGER_get(basic->pathlen))
        result = X509_V_ERR_PATH_LENGTH_EXCEEDED;
    BASIC_CONSTRAINTS_free(basic);
    ASN1_BIT_STRING_free(usage);
    return result;
}

/* ---- a path ---- */

struct search {
    X509_STORE_CTX *context; /* it keeps the result, and the path that this concerns */
    int purpose;
    STACK_OF(X509) * path; /* from the leaf upwards; each is signed by the next */
    int tries_left;
};

static int judge_at(const struct search *s, int at)
{
    const unsigned long flags = X509_VERIFY_PARAM_get_flags(X509_STORE_CTX_get0_param(s->context));
    const bool trusted = at == sk_X509_num(s->path) - 1;
    X509 *c = sk_X509_value(s->path, at);
    const ASN1_OBJECT *faulty;
    int result = tls_etcd_judge_extensions(c, &faulty);
    result = result ? result : judge_key(c, at == 0);
    result = result || trusted ? result : judge_signature_algorithm(c);
    result = result || (flags & X509_V_FLAG_NO_CHECK_TIME) ? result : judge_dates(c);
    result = result || at == 0 ? result : judge_authority(c, at - 1, trusted);
    result = result || at == 0 ? result : tls_etcd_judge_constraints(s->path, at);
    return result || tls_etcd_permits(c, s->purpose) ? result : X509_V_ERR_INVALID_PURPOSE;
}

/* Returns an X509_V_* code for the certificate policies of the path. Any policy will do, but an
 * issuer may demand that the path has one. */
static int judge_policies(STACK_OF(X509) * path)
{
    STACK_OF(ASN1_OBJECT) *any = sk_ASN1_OBJECT_new_null();
    X509_POLICY_TREE *tree = nullptr;
    int demanded, outcome = X509_PCY_TREE_INTERNAL;
    if (any && sk_ASN1_OBJECT_push(any, OBJ_nid2obj(NID_any_policy)) > 0)
        outcome = X509_policy_check(&tree, &demanded, path, any, 0);
    X509_policy_tree_free(tree);
    sk_ASN1_OBJECT_free(any);
    if (outcome == X509_PCY_TREE_FAILURE)
        return X509_V_ERR_NO_EXPLICIT_POLICY;
    return outcome == X509_PCY_TREE_VALID ? X509_V_OK : X509_V_ERR_INVALID_POLICY_EXTENSION;
}

/* Judges a path that ends in a trusted certificate. Of several failures, the first is reported. */
static bool path_is_valid(const struct search *s)
{
    int result = X509_V_OK, at = 0;
    while (at < sk_X509_num(s->path) && (result = judge_at(s, at)) == X509_V_OK)
        at++;
    if (result == X509_V_OK) {
        at = 0;
        result = judge_policies(s->path);
    }
    if (result != X509_V_OK && X509_STORE_CTX_get0_chain(s->context))
        return false;
    STACK_OF(X509) *kept = X509_chain_up_ref(s->path);
    X509_STORE_CTX_set0_verified_chain(s->context, kept);
    X509_STORE_CTX_set_current_cert(s->context, sk_X509_value(kept, at));
    X509_STORE_CTX_set_error(s->context, kept ? result : X509_V_ERR_OUT_OF_MEM);
    return kept && result == X509_V_OK;
}

/* ---- the search ---- */

/* Compares the encodings of two names. X509_NAME_cmp would ignore case and the types of strings. */
static bool same_name(const X509_NAME *a, const X509_NAME *b)
{
    const unsigned char *a_der, *b_der;
    size_t a_len, b_len;
    return X509_NAME_get0_der(a, &a_der, &a_len) == 1 &&
           X509_NAME_get0_der(b, &b_der, &b_len) == 1 &&
           slice_compare(slice_of(a_der, a_len), slice_of(b_der, b_len)) == 0;
}

static const ASN1_STRING *alternative_names(const X509 *c)
{
    const int at = X509_get_ext_by_NID(c, NID_subject_alt_name, -1);
    return at < 0 ? nullptr : X509_EXTENSION_get_data(X509_get_ext(c, at));
}

/* Returns whether the path has a certificate with the issuer's subject, key and alternative names.
 * A path has each holder once, even if the holder has several certificates. */
static bool in_path(const struct search *s, const X509 *issuer)
{
    const ASN1_STRING *names = alternative_names(issuer);
    for (int i = 0; i < sk_X509_num(s->path); i++) {
        const X509 *c = sk_X509_value(s->path, i);
        const ASN1_STRING *others = alternative_names(c);
        if (same_name(X509_get_subject_name(c), X509_get_subject_name(issuer)) &&
            EVP_PKEY_eq(X509_get0_pubkey(c), X509_get0_pubkey(issuer)) == 1 &&
            (names && others ? ASN1_STRING_cmp(names, others) == 0 : names == others))
            return true;
    }
    return false;
}

static bool may_have_issued(const struct search *s, const X509 *issuer, const X509 *c)
{
    return same_name(X509_get_subject_name(issuer), X509_get_issuer_name(c)) &&
           X509_get0_pubkey(issuer) && !in_path(s, issuer);
}

static STACK_OF(X509) * trusted_named(const struct search *s, const X509_NAME *name)
{
    return X509_STORE_CTX_get_lookup_certs(s->context)(s->context, name);
}

/* Returns whether the path can be completed to a valid one. */
static bool extend(struct search *s) // NOLINT(misc-no-recursion): `tries_left` bounds the depth
{
    X509 *last = sk_X509_value(s->path, sk_X509_num(s->path) - 1);
    STACK_OF(X509) *trusted = trusted_named(s, X509_get_issuer_name(last));
    const STACK_OF(X509) *sent = X509_STORE_CTX_get0_untrusted(s->context);
    bool found = false;
    for (int pass = 0; pass < 2; pass++) {
        const bool ends = pass == 0;
        for (int i = 0; !found && i < sk_X509_num(ends ? trusted : sent); i++) {
            X509 *issuer = sk_X509_value(ends ? trusted : sent, i);
            if (!may_have_issued(s, issuer, last) ||
                (!ends && (s->tries_left-- <= 0 || is_costly(X509_get0_pubkey(issuer)))) ||
                X509_verify(last, X509_get0_pubkey(issuer)) != 1 ||
                sk_X509_push(s->path, issuer) <= 0)
                continue;
            found = ends ? path_is_valid(s) : extend(s);
            sk_X509_pop(s->path);
        }
    }
    sk_X509_pop_free(trusted, X509_free);
    return found;
}

static bool is_trusted(const struct search *s, const X509 *c)
{
    STACK_OF(X509) *trusted = trusted_named(s, X509_get_subject_name(c));
    bool found = false;
    for (int i = 0; i < sk_X509_num(trusted); i++)
        found |= X509_cmp(sk_X509_value(trusted, i), c) == 0;
    sk_X509_pop_free(trusted, X509_free);
    return found;
}

bool tls_etcd_verify(X509_STORE_CTX *context, int purpose)
{
    X509 *leaf = X509_STORE_CTX_get0_cert(context);
    struct search s = {context, purpose, sk_X509_new_null(), SENT_ISSUERS_MAX};
    X509_STORE_CTX_set_error(context, X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY);
    const bool valid = s.path && sk_X509_push(s.path, leaf) > 0 &&
                       (is_trusted(&s, leaf) ? path_is_valid(&s) : extend(&s));
    sk_X509_free(s.path);
    return valid;
}

/* ---- hosts ---- */

static bool is_host(const ASN1_STRING *name, size_t skip, const char *host)
{
    const size_t len = url_name_bytes(host, strlen(host));
    return len > 0 && (size_t)ASN1_STRING_length(name) == skip + len &&
           strncasecmp((const char *)ASN1_STRING_get0_data(name) + skip, host, len) == 0;
}

/* Returns whether the certificate is valid for `host`. Unlike X509_check_host, this allows a
 * wildcard before a single label, as in *.etcd, and underscores. */
bool tls_etcd_has_host(X509 *c, const char *host)
{
    uint8_t address[sizeof(struct in6_addr)];
    if (inet_pton(AF_INET, host, address) == 1 || inet_pton(AF_INET6, host, address) == 1)
        return tls_certificate_has_name(c, host);
    GENERAL_NAMES *names = decoded(c, NID_subject_alt_name);
    const char *domain = host[0] == '.' ? "" : host + strcspn(host, ".");
    bool found = false;
    for (int i = 0; !found && i < sk_GENERAL_NAME_num(names); i++) {
        const GENERAL_NAME *name = sk_GENERAL_NAME_value(names, i);
        found = name->type == GEN_DNS && (is_host(name->d.dNSName, 0, host) ||
                                          (is_host(name->d.dNSName, 1, domain) &&
                                           ASN1_STRING_get0_data(name->d.dNSName)[0] == '*'));
    }
    GENERAL_NAMES_free(names);
    return found;
}
