/* Keys and certificates in memory (certs_issue.c), for certs.c, which owns the files. */
#ifndef RAFTKV_NET_CERTS_INTERNAL_H
#define RAFTKV_NET_CERTS_INTERNAL_H

#include <openssl/x509.h>
#include <stdio.h>

#include "lib/net/tls/certs.h"

/* A key and its certificate. Release it even after an error. */
struct certs_pair {
    EVP_PKEY *key;
    X509 *certificate;
};
void certs_pair_release(struct certs_pair *pair);

/* Checks a subject's name and hosts. */
int certs_subject_check(const struct certs_subject *subject, struct err *err);

int certs_authority_new(struct certs_pair *out, struct err *err);
/* Reads an authority, and checks that it can issue certificates now. `certificates` may hold those
 * of other authorities too, as it does while one replaces another. */
int certs_authority_read(FILE *certificates, FILE *key, struct certs_pair *out, struct err *err);

/* Returns when a certificate that is issued now for `days` expires, in seconds since 1970. */
int64_t certs_until(const struct certs_pair *authority, unsigned days);
/* `authority` may be `out`, which makes the certificate self-signed. */
int certs_issue(const struct certs_pair *authority, const struct certs_subject *subject,
                int64_t until_s, struct certs_pair *out, struct err *err);

/* ---- certs_record.c; the caller has locked the directory ---- */

int certs_record(const char *dir, const char *name, X509 *certificate, struct err *err);
/* Returns whether NAME.crt has its key and the hosts of `model`, and has neither expired nor been revoked. */
bool certs_is_usable(const char *dir, const struct certs_pair *authority, const char *name,
                     X509 *model);
int certs_update_list(const char *dir, const struct certs_pair *authority, const char *name,
                      size_t *found, struct err *err); /* see certs_revoke */

#endif
