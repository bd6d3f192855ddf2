/* Foresees how the certificates of raftkv-etcd will be judged, without a connection. Each function reads
 * the files, and returns 0 or ERR_USAGE with the cause. */
#ifndef RAFTKV_NET_TLS_FORESEE_H
#define RAFTKV_NET_TLS_FORESEE_H

#include "lib/net/tls/tls.h"

/* Judges a member as another with the same settings would: its certificate in `peers` as a server's
 * at `host`, which may be NULL, and the one in `outgoing` as a client's. */
int tls_foresee_member(const struct tls_files *peers, const struct tls_files *outgoing,
                       const char *host, struct err *err);
/* Judges the chain in the PEM file `path` as a port with these files would. `option` has named it. */
int tls_foresee_client(const struct tls_files *port, const char *option, const char *path,
                       struct err *err);
/* Fails if the port allows TLS 1.2, but its own certificate cannot serve that version. */
int tls_foresee_version(const struct tls_files *port, struct err *err);

#endif
