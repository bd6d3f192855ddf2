#include "lib/net/tls/tls_client.h"

#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <stdio.h>
#include <string.h>

#include "lib/net/url.h"

static bool require_name(SSL_CTX *context, const char *host)
{
    X509_VERIFY_PARAM *wanted = SSL_CTX_get0_param(context);
    size_t len = strlen(host);
    X509_VERIFY_PARAM_set_hostflags(wanted, X509_CHECK_FLAG_NEVER_CHECK_SUBJECT |
                                                X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS);
    if (X509_VERIFY_PARAM_set1_ip_asc(wanted, host) == 1)
        return true;
    /* To OpenSSL, a leading dot would mean any subdomain. */
    return host[0] != '.' &&
           X509_VERIFY_PARAM_set1_host(wanted, host, url_name_bytes(host, len)) == 1;
}

bool tls_client_prepare(struct tls *t, SSL_CTX *context, const char *host)
{
    /* Left to itself, libcurl 8.23 completes the handshake before it looks at the verdict. A refused server would then
     * receive this client's certificate, and no alert that tells it why the connection has ended. */
    SSL_CTX_set_verify(context, tls_verifies_servers(t) ? SSL_VERIFY_PEER : SSL_VERIFY_NONE,
                       nullptr);
    const bool good = (!t || tls_connect(t, context)) && require_name(context, host);
    ERR_clear_error();
    return good;
}

/* ---- failures ---- */

static const char wrong_authority[] =
    "is not from a trusted authority; name the authority that issued it with --tls-ca";
static const char not_yet_valid[] = "is not valid yet; check the clocks of both machines";

/* The explanations of failed verifications. Each text continues "the server's certificate". */
static const struct {
    long result;
    const char *text;
} certificate_faults[] = {
    {X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT, wrong_authority},
    {X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY, wrong_authority},
    {X509_V_ERR_UNABLE_TO_VERIFY_LEAF_SIGNATURE, wrong_authority},
    {X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT, wrong_authority},
    {X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN, wrong_authority},
    {X509_V_ERR_CERT_SIGNATURE_FAILURE, wrong_authority}, /* another one of the same name */
    {X509_V_ERR_CERT_HAS_EXPIRED,
     "or its authority has expired; renew it, or correct this machine's clock"},
    {X509_V_ERR_CERT_REVOKED, "or its authority is in the revocation list; issue a new one"},
    {X509_V_ERR_CERT_NOT_YET_VALID, not_yet_valid},
    {TLS_V_ERR_SUBJECT, "lacks a member's subject, which is OU=" TLS_MEMBER_UNIT
                        " unless --tls-member-subjects names others"},
    {TLS_V_ERR_REMOVED,
     "names the host of a removed member; raftkv-ctl member add admits it again"},
    {X509_V_ERR_APPLICATION_VERIFICATION, "has no name that matches --tls-member-names"},
    {X509_V_ERR_INVALID_PURPOSE,
     "is not valid for server authentication; give the server a node's certificate, or check "
     "extendedKeyUsage and keyUsage in its chain"},
};

static const char plain_port[] =
    "the server does not use TLS on this port; start that node with --tls-cert and --tls-key, "
    "or use an http:// address if its cluster has no TLS";
static const char too_old[] = "the server supports neither TLS 1.2 nor TLS 1.3";

/* The explanations of the other failures, which are known only by OpenSSL's reason. */
static const struct reason {
    const char *quoted;
    bool refusal; /* it concerns our certificate */
    const char *text;
} reasons[] = {
    {"wrong version number", false, plain_port},
    {"packet length too long", false, plain_port},
    {"record layer failure", false, plain_port},
    {"alert protocol version", false, too_old},
    {"unsupported protocol", false, too_old},
    {"no application protocol", false,
     "the port serves another protocol; a node has one port for HTTP and one for gRPC"},
    {"alert handshake failure", false,
     "the server refused the TLS handshake; it may require --tls-cert and --tls-key, or its own "
     "key may be of an unsupported type"},
    {"alert certificate required", true,
     "the server requires a client certificate; give one with --tls-cert and --tls-key"},
    {"alert unknown ca", true,
     "the server does not trust the authority of our certificate; check --tls-cert"},
    {"alert certificate expired", true, "our certificate has expired; renew --tls-cert"},
    {"alert bad certificate", true, "the server refused our certificate; check --tls-cert"},
};

void tls_client_explain_certificate(long result, const char *host, char detail[TLS_DETAIL_BYTES])
{
    for (size_t i = 0; i < sizeof(certificate_faults) / sizeof(certificate_faults[0]); i++) {
        if (certificate_faults[i].result == result) {
            snprintf(detail, TLS_DETAIL_BYTES, "the server's certificate %s",
                     certificate_faults[i].text);
            return;
        }
    }
    if (result == X509_V_ERR_HOSTNAME_MISMATCH || result == X509_V_ERR_IP_ADDRESS_MISMATCH) {
        snprintf(detail, TLS_DETAIL_BYTES,
                 "the server's certificate is not valid for the name %.100s; use one of its "
                 "subject alternative names, or issue a certificate with this one",
                 host);
    } else if (result != X509_V_OK && result != X509_V_ERR_UNSPECIFIED) {
        char cause[TLS_CAUSE_BYTES];
        tls_flaw_cause((int)result, nullptr, true, cause);
        snprintf(detail, TLS_DETAIL_BYTES, "the server's certificate is not acceptable: %s%.80s",
                 tls_flaw_text((int)result), cause);
    }
}

enum tls_failure tls_client_explain(bool in_handshake, char detail[TLS_DETAIL_BYTES])
{
    for (size_t i = 0; i < sizeof(reasons) / sizeof(reasons[0]); i++) {
        if (strstr(detail, reasons[i].quoted) && (in_handshake || reasons[i].refusal)) {
            snprintf(detail, TLS_DETAIL_BYTES, "%s", reasons[i].text);
            return in_handshake ? TLS_FAILURE_HANDSHAKE : TLS_FAILURE_REFUSED;
        }
    }
    return TLS_FAILURE_NONE;
}
