/* The parsers of tls_origin.c and tls_revoked.c, which a fuzzer calls too. */
#ifndef RAFTKV_NET_TLS_INPUTS_H
#define RAFTKV_NET_TLS_INPUTS_H

#include <openssl/x509.h>

#include "lib/base/buf.h"

/* Returns whether a DNS message has a PTR record with a name that is `wanted`. */
bool tls_origin_any_pointer(struct slice answer, bool (*wanted)(const void *, const char *),
                            const void *argument);

/* Parses revocation lists in PEM format, or one in DER. Returns them, for
 * tls_revoked_free, or NULL if the text has no list or a damaged one. */
STACK_OF(X509_CRL) * tls_revoked_parse(struct slice text);
void tls_revoked_free(STACK_OF(X509_CRL) * lists);

#endif
