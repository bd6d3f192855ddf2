/* The parser of tls_revoked.c, which a fuzzer calls too. */
#ifndef RAFTKV_NET_TLS_INPUTS_H
#define RAFTKV_NET_TLS_INPUTS_H

#include <openssl/x509.h>

#include "lib/base/buf.h"

/* Parses revocation lists in PEM format, or one in DER. Returns them, for
 * tls_revoked_free, or NULL if the text has no list or a damaged one. */
STACK_OF(X509_CRL) * tls_revoked_parse(struct slice text);
void tls_revoked_free(STACK_OF(X509_CRL) * lists);

#endif
