/*
 * The private state behind tls.h.
 *
 *   tls_set.c        reading and checking the files
 *   tls.c            the current set, reloading, and the two sides of a handshake
 *   tls_self_test.c  trying out a set before it is used
 *   tls_peer.c       judging certificates
 *   tls_etcd.c       etcd's rules for chains and hosts
 *   tls_flaw.c       the causes of refusals
 *   tls_foresee.c    judging certificates without a connection
 *   tls_origin.c     the addresses from which a certificate may be used
 *   tls_revoked.c    revocation lists
 *   tls_subject.c    the subjects that identify members
 */
#ifndef RAFTKV_NET_TLS_INTERNAL_H
#define RAFTKV_NET_TLS_INTERNAL_H

#include <openssl/ssl.h>
#include <pthread.h>
#include <stdatomic.h>

#include "lib/base/buf.h"
#include "lib/net/tls/tls.h"
#include "lib/net/tls/tls_inputs.h"

/* OpenSSL's level for 112 bits of security: RSA keys have 2048 bits, and SHA-1 is refused. */
enum { TLS_SECURITY_LEVEL = 2 };

/* The contents of the files at one time. It does not change once it is in use. */
struct tls_set {
    atomic_uint references;
    struct buf text[TLS_FILES];
    struct tls_validity validity[TLS_CERTIFICATE_FILES];
    X509 *certificate;      /* these three are NULL without a certificate */
    STACK_OF(X509) * chain; /* its intermediate authorities */
    EVP_PKEY *key;
    X509_STORE *authorities[TLS_CERTIFICATE_FILES]; /* for TLS_CA and TLS_CLIENT_CA, if given */
    SSL_CTX *server;                                /* NULL without a certificate */
};

enum { TLS_CAUSES_KEPT = 8 };

struct tls {
    char *paths[TLS_FILES];
    /* Where a client reads them again, whatever its directory is by then; NULL for a pipe. */
    char *lasting_paths[TLS_FILES];
    _Atomic uint64_t read_us; /* when a client last did so */
    bool serves;
    struct tls_rules rules;
    char *member_subjects; /* may be NULL */
    char *own_host;        /* see tls_keep_name; may be NULL */
    /* These count the changes of the authorities and of `names`. They are incremented with the
     * mutex held, and let a peer check its verdicts without it. */
    atomic_uint authorities_version, names_version;
    _Atomic uint64_t reloaded_us, renamed_us;
    /* The text from which `revoked` was parsed. Only the reloading thread uses it. */
    struct buf revocations_text;
    bool revocations_suspected;    /* the last attempt to load the lists has failed */
    uint64_t own_chain_checked_us; /* when this node was last looked for in the lists */
    struct err suspected;          /* the failure of the last reload; used only by tls_reload */

    pthread_mutex_t mutex; /* protects the remaining fields, and is never held during I/O */
    struct tls_set *set;
    struct tls_name *names; /* one allocation, with the texts */
    size_t name_count;
    bool names_bind_servers; /* a server that we connect to must have one of the names */
    uint64_t reloads, reload_failures;
    struct err failure;
    STACK_OF(X509_CRL) * revoked;   /* NULL without a file of lists */
    uint64_t revoked_hash;          /* of their text */
    struct err revocations_failure; /* why their file is not in use; its code is 0 if it is */
    struct {
        int reason;
        uint64_t said_us;
    } causes[TLS_CAUSES_KEPT]; /* the failures of connections that were logged last */
};

/* ---- tls_peer.c ---- */
bool tls_certificate_has_name(X509 *certificate, const char *name);
/* OpenSSL's callback for verifying a server's chain. Its argument is the struct tls. */
int tls_verify_server(X509_STORE_CTX *context, void *tls);

/* ---- tls_set.c ---- */
/* Reads the files into a new set, which the caller releases even after an error. A pipe can be read
 * only once, so its text is taken from `before`, which may be NULL. */
int tls_set_read(const struct tls *t, const struct tls_set *before, struct tls_set **out,
                 struct err *err);
int tls_set_parse(struct tls *t, struct tls_set *set, struct err *err);
/* Parses only the certificate and its chain. */
int tls_set_parse_chain(const struct tls *t, struct tls_set *set, struct err *err);
void tls_set_release(struct tls_set *set);
/* Returns the validity of the certificate that expires first. */
struct tls_validity tls_validity_of(const STACK_OF(X509) * certificates);

/* ---- tls.c ---- */
struct tls_set *tls_current(struct tls *t); /* the caller releases it */
bool tls_configure(const struct tls *t, SSL_CTX *context, const struct tls_set *set);

/* ---- tls_self_test.c ---- */
/* Performs a handshake in memory with the set's certificate on both sides, without verifying it. */
int tls_self_test_handshake(const struct tls *t, const struct tls_set *set, struct err *err);
/* Verifies one file of certificates at the present time, as far as the set allows. */
int tls_self_test_verify(struct tls *t, const struct tls_set *set, enum tls_file file,
                         struct err *err);

/* ---- tls_peer.c ---- */
struct tls_finding {
    int64_t until_s;             /* it is lowered to the time at which a valid chain expires */
    bool for_server;             /* the chain has failed as a server's */
    char cause[TLS_CAUSE_BYTES]; /* see tls_flaw_cause */
};
/* Verifies a chain as a member's (TLS_CA) or a client's (TLS_CLIENT_CA), apart from host names and
 * with further X509_V_FLAG_*. Returns an X509_V_* or TLS_V_* code. */
int tls_verify(struct tls *t, const struct tls_set *set, enum tls_file file, X509 *certificate,
               STACK_OF(X509) * chain, unsigned long flags, struct tls_finding *found);
/* X509_verify_cert, or its counterpart with etcd's rules. `purpose` is an X509_PURPOSE_*. */
bool tls_verify_chain(const struct tls *t, X509_STORE_CTX *context, int purpose);
/* Returns whether the certificate's own extensions allow server authentication. */
bool tls_may_serve(const struct tls *t, X509 *certificate);
void tls_describe_name(const X509_NAME *name, char out[TLS_TEXT_BYTES]); /* `out` must be "" */

/* ---- tls_etcd.c ---- */
/* Sets the context's error, chain and current certificate as X509_verify_cert does. Of its parameters,
 * only X509_V_FLAG_NO_CHECK_TIME counts. */
bool tls_etcd_verify(X509_STORE_CTX *context, int purpose);
/* Returns an X509_V_* code, and sets `faulty` if an extension is repeated, malformed or wrongly critical. */
int tls_etcd_judge_extensions(const X509 *c, const ASN1_OBJECT **faulty);
bool tls_etcd_permits(const X509 *c, int purpose);
bool tls_etcd_has_host(X509 *c, const char *host);

/* ---- tls_origin.c ---- */
enum tls_place { TLS_PLACE_ALLOWED, TLS_PLACE_REFUSED, TLS_PLACE_BY_NAME };
/* Returns what can be told about the certificate's use from this address without the resolver. */
enum tls_place tls_origin_place(X509 *certificate, const uint8_t address[16]);
/* Judges a certificate by its host names. `ended_fd` receives the descriptor that tls_peer_locate returns. */
struct tls_origin *tls_origin_new(X509 *certificate, const uint8_t address[16], int *ended_fd);
bool tls_origin_matched(const struct tls_origin *o); /* false for NULL */
void tls_origin_free(struct tls_origin *o);

/* ---- tls_revoked.c ---- */
int tls_revoked_read(struct tls *t, struct err *err); /* for the first time */
void tls_revoked_reload(struct tls *t, bool asked);   /* as tls_reload */
/* Returns whether a certificate of a chain that OpenSSL has verified is revoked. */
bool tls_revoked_any(struct tls *t, const STACK_OF(X509) * verified);
bool tls_revoked_unknown(struct tls *t); /* the file has become unreadable */

/* ---- tls_subject.c ---- */
int tls_subject_check_list(const char *list, struct err *err); /* `list` may be NULL */
/* Returns whether the certificate has one of the allowed names or hosts of the rules, if they list any. */
bool tls_subject_allowed(const struct tls *t, X509 *certificate);
/* Returns whether the certificate has one of tls_member_subjects. */
bool tls_subject_accepted(const struct tls *t, const X509 *certificate);

#endif
