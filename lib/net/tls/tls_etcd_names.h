/* etcd's rules for alternative names and for the constraints on them. */
#ifndef RAFTKV_NET_TLS_ETCD_NAMES_H
#define RAFTKV_NET_TLS_ETCD_NAMES_H

#include <openssl/x509v3.h>

/* Returns whether etcd examines names of this kind. It ignores the others, such as directory
 * names. */
bool tls_etcd_knows_name(const GENERAL_NAME *name);
bool tls_etcd_parses_names(const GENERAL_NAMES *names);
bool tls_etcd_parses_constraints(const NAME_CONSTRAINTS *c);
/* Returns an X509_V_* code for the names below the issuer at `at`. The extensions up to that one must have been judged. */
int tls_etcd_judge_constraints(const STACK_OF(X509) * path, int at);

#endif
