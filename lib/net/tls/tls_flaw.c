/* Says why a chain was refused, and which extension has caused that. */
#include <openssl/x509v3.h>
#include <stdio.h>

#include "lib/net/tls/tls_internal.h"

/* The results that one extension causes, and those for which OpenSSL has no text or a misleading one. */
static const struct flaw {
    int result, extension;
    const char *text;
} flaws[] = {
    {X509_V_ERR_INVALID_CA, NID_basic_constraints, nullptr},
    {X509_V_ERR_PATH_LENGTH_EXCEEDED, NID_basic_constraints, nullptr},
    {X509_V_ERR_KEYUSAGE_NO_CERTSIGN, NID_key_usage, nullptr},
    {X509_V_ERR_PERMITTED_VIOLATION, NID_name_constraints, nullptr},
    {X509_V_ERR_EXCLUDED_VIOLATION, NID_name_constraints, nullptr},
    {X509_V_ERR_SUBTREE_MINMAX, NID_name_constraints, nullptr},
    {X509_V_ERR_UNSUPPORTED_CONSTRAINT_TYPE, NID_name_constraints, nullptr},
    {X509_V_ERR_UNSUPPORTED_CONSTRAINT_SYNTAX, NID_name_constraints, nullptr},
    {X509_V_ERR_UNSUPPORTED_NAME_SYNTAX, NID_name_constraints, nullptr},
    {X509_V_ERR_NO_EXPLICIT_POLICY, NID_policy_constraints, nullptr},
    {X509_V_ERR_INVALID_POLICY_EXTENSION, NID_certificate_policies, nullptr},
    {X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY, NID_undef, "no trusted authority has issued it"},
    {TLS_V_ERR_ALGORITHM, NID_undef, "a key or a signature has an algorithm that etcd lacks"},
    {TLS_V_ERR_SUBJECT, NID_undef, "it has none of the allowed names"},
};

static struct flaw flaw_of(int result)
{
    for (size_t i = 0; i < sizeof(flaws) / sizeof(flaws[0]); i++)
        if (flaws[i].result == result)
            return flaws[i];
    return (struct flaw){.extension = NID_undef};
}

const char *tls_flaw_text(int result)
{
    const char *text = flaw_of(result).text;
    return text ? text : X509_verify_cert_error_string(result);
}

/* Returns the NID of the extension that forbids the use as a server or a client. OpenSSL has one
 * result for all three such extensions. */
static int against_purpose(X509 *c, bool for_server)
{
    const uint32_t usages =
        KU_DIGITAL_SIGNATURE | KU_KEY_AGREEMENT | (for_server ? KU_KEY_ENCIPHERMENT : 0);
    if (!(X509_get_extended_key_usage(c) & (for_server ? XKU_SSL_SERVER : XKU_SSL_CLIENT)))
        return NID_ext_key_usage;
    return X509_get_key_usage(c) & usages ? NID_netscape_cert_type : NID_key_usage;
}

static const ASN1_OBJECT *extension_of(int result, X509 *c, bool for_server)
{
    const ASN1_OBJECT *faulty = nullptr;
    int nid = flaw_of(result).extension;
    if (c && result == X509_V_ERR_INVALID_PURPOSE)
        nid = against_purpose(c, for_server);
    if (c && result == X509_V_ERR_INVALID_CA && (X509_get_extension_flags(c) & EXFLAG_CA))
        nid = NID_key_usage;
    if (c && (result == X509_V_ERR_UNHANDLED_CRITICAL_EXTENSION ||
              result == X509_V_ERR_INVALID_EXTENSION))
        tls_etcd_judge_extensions(c, &faulty);
    return nid == NID_undef ? faulty : OBJ_nid2obj(nid);
}

void tls_flaw_cause(int result, X509 *c, bool for_server, char out[TLS_CAUSE_BYTES])
{
    const ASN1_OBJECT *extension = extension_of(result, c, for_server);
    char name[TLS_TEXT_BYTES], subject[TLS_TEXT_BYTES] = "";
    out[0] = '\0';
    if (!extension)
        return;
    if (OBJ_obj2nid(extension) == NID_undef)
        OBJ_obj2txt(name, sizeof(name), extension, 1);
    else
        snprintf(name, sizeof(name), "%s", OBJ_nid2sn(OBJ_obj2nid(extension)));
    if (c)
        tls_describe_name(X509_get_subject_name(c), subject);
    if (subject[0])
        snprintf(out, TLS_CAUSE_BYTES, " (extension %s, at '%s')", name, subject);
    else
        snprintf(out, TLS_CAUSE_BYTES, " (extension %s)", name);
}
