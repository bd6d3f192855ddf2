/*
 * A small certificate authority in a directory, for `raftkv-ctl certs`. The directory holds the
 * authority as ca.crt and ca.key, and each certificate that it has issued as NAME.crt and NAME.key.
 * issued.pem keeps a copy of each certificate, so that those that have been replaced can still be revoked.
 * All files are in PEM format, and only their owner can read the keys.
 *
 * A node's certificate is valid for server and client authentication. A client's is valid for
 * client authentication only and has no alternative names, so it never passes for a member's.
 * The subjects of nodes and of a new authority have the organizational units that tls.h defines.
 */
#ifndef RAFTKV_NET_CERTS_H
#define RAFTKV_NET_CERTS_H

#include <stddef.h>
#include <stdint.h>

#include "lib/base/buf.h"
#include "lib/base/err.h"

#define CERTS_AUTHORITY   "ca"
#define CERTS_REVOKED     "crl.pem"
#define CERTS_LOCAL_HOSTS "localhost,127.0.0.1,::1"

enum {
    CERTS_NAME_BYTES = 64, /* the longest common name that X.509 allows */
    CERTS_DAYS_MAX = 3650, /* also the lifetime of a new authority */
};

struct certs_subject {
    const char *name; /* the common name, and the name of the files */
    /* A node's host names and IP addresses, separated by commas, or NULL for a client. */
    const char *hosts;
};

struct certs_options {
    const char *dir; /* created if it is missing, but its parent is not */
    const struct certs_subject *subjects;
    size_t subject_count;
    unsigned days;
    bool replace;     /* the subjects' existing files are replaced; the authority's never are */
    bool keep_usable; /* with `replace`: except those that are valid for the same hosts */
};

struct certs_result {
    bool new_authority;
    int64_t until_s; /* when the certificates expire, which is never later than their authority */
};

/* Issues the certificates. Invalid names and existing files are refused with ERR_USAGE before any
 * file is written. Each file appears complete or not at all. */
int certs_write(const struct certs_options *options, struct certs_result *result, struct err *err);

/* Adds all certificates that were issued for `name` to the authority's revocation list, and sets `found` to their number. Without a
 * name, it only creates an empty list if there is none. */
[[nodiscard]] int certs_revoke(const char *dir, const char *name, size_t *found, struct err *err);

/* Appends the hosts of NAME.crt, separated by commas. It appends nothing if that cannot be read. */
void certs_hosts(const char *dir, const char *name, struct buf *out);

/* The files of a self-signed certificate, as etcd names them. */
#define CERTS_SELF_CERT "cert.pem"
#define CERTS_SELF_KEY  "key.pem"

/* Writes a self-signed certificate and its key into `dir`, unless both files exist. Missing directories
 * are created. `hosts` is as in struct certs_subject. */
int certs_self_sign(const char *dir, const char *hosts, unsigned days, struct err *err);
bool certs_host_valid(const char *host); /* a certificate can be issued for it */

#endif
