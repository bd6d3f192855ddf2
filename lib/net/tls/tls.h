/*
 * TLS with OpenSSL: a program's certificate, key and authorities, and the identity of its peers.
 *
 * The files are read into memory together, and are used only if all of them are valid. A reload
 * replaces them for new connections, and leaves open connections alone. Any thread may call these
 * functions, except where a comment says otherwise.
 *
 * A server asks for a client certificate but completes the handshake with any, or with none. The
 * certificate is judged afterwards, so that a refusal can name its cause in an ordinary response.
 * Sessions are never resumed, because resuming would skip that judgement.
 */
#ifndef RAFTKV_NET_TLS_H
#define RAFTKV_NET_TLS_H

#include <stddef.h>
#include <stdint.h>

#include "lib/base/err.h"

struct ssl_st;
struct ssl_ctx_st;
struct x509_st;
struct tls;
struct tls_peer;

/* What etcd's flags add. The strings are borrowed for the life of the struct tls, and may be NULL. */
struct tls_rules {
    const char *const *options; /* the option of each enum tls_file, for messages */
    const char *ciphers;        /* a subset of the usual ones of TLS 1.2, in OpenSSL's notation */
    bool without_1_2, without_1_3;
    bool as_etcd; /* chains and the hosts of servers are judged by etcd's rules, not by OpenSSL's */
    /* The common names or the hosts, separated by commas, of which the other side needs one. */
    const char *allowed_names, *allowed_hosts;
    bool servers_only; /* a client's certificate must also be valid for a server */
    bool any_server;   /* the certificates of servers are not verified */
    /* A file of revocation lists, and its option. It applies to clients and to servers. */
    const char *revocations, *revocations_option;
};

/* Paths of PEM files. NULL means that the option was not given. */
struct tls_files {
    const char *cert, *key; /* this program's certificate chain and private key */
    const char *ca;         /* the authorities of servers and members */
    const char *client_ca;  /* the authorities of clients */
    /* The program is a node. If `ca` is given, `cert` must then come from it; otherwise no server
     * is trusted. Other programs trust the system's authorities if `ca` is NULL. */
    bool serves;
    /* The subject attributes of which a member's certificate needs one, such as "CN=a,CN=b". */
    const char *member_subjects;
    struct tls_rules rules;
};

/* Reads and checks the files, whose paths are copied. The error, ERR_USAGE, names the file and what
 * is wrong with it. A certificate that has expired is not an error here. */
int tls_new(const struct tls_files *files, struct tls **out, struct err *err);
void tls_free(struct tls *t); /* `t` may be NULL */

/* Creates the server's side of a connection, without a socket. `protocols` lists those that ALPN may
 * select, in order of preference, such as "h2" or "http/1.1,h2". The caller frees the result with
 * SSL_free. Returns NULL if OpenSSL fails. */
struct ssl_st *tls_accept(struct tls *t, const char *protocols);
/* Logs why a server's handshake with `address` has just failed, from this thread's OpenSSL error
 * queue, and clears the queue. Repeated failures are logged only now and then. */
void tls_handshake_failed(struct tls *t, const char *address);
/* Does the same for a read or write after the handshake. */
void tls_stream_failed(struct tls *t, const char *address);
/* Does the same for a client that has exceeded the limit of tls_records.h. */
void tls_flooded(struct tls *t, const char *address);

/* Judges the certificate that the client presented in a completed handshake. Returns NULL if it
 * presented none. The result is independent of `ssl`, and belongs to one thread at a time. */
struct tls_peer *tls_peer_new(struct tls *t, struct ssl_st *ssl);
void tls_peer_free(struct tls_peer *p); /* `p` may be NULL */

/* Gives a client's context, which was made for one connection, the current certificate, key
 * and authorities. Returns false if OpenSSL fails. */
bool tls_connect(struct tls *t, struct ssl_ctx_st *context);

/* Replaces options such as --tls-ca in a message by those that have given this program its files. `t` may be NULL. */
void tls_rename_options(const struct tls *t, char *text, size_t size);

bool tls_verifies_servers(const struct tls *t); /* `t` may be NULL */
bool tls_judges_as_etcd(const struct tls *t);   /* `t` may be NULL */

/* ---- the identity of peers ---- */

enum tls_verdict {
    TLS_ACCEPTED,
    TLS_NO_CERTIFICATE,
    TLS_WRONG_AUTHORITY,
    TLS_EXPIRED,
    TLS_NOT_YET_VALID,
    TLS_WRONG_USAGE,
    TLS_WRONG_SUBJECT,
    TLS_WRONG_NAME,
    TLS_REVOKED,
    TLS_REVOCATIONS_UNKNOWN, /* the file of revocation lists has become unreadable */
    TLS_INVALID,             /* for any other reason, such as a weak key */
};

/* Organizational units (OU) in subjects. Release 0.5.0 requires TLS_MEMBER_UNIT of a member only if
 * its authority has TLS_AUTHORITY_UNIT. */
#define TLS_AUTHORITY_UNIT "raftkv-authority"
#define TLS_MEMBER_UNIT    "raftkv-member"

/* The results of verifying a chain, besides OpenSSL's X509_V_*. */
enum {
    TLS_V_ERR_SUBJECT = 1000, /* it lacks only a member's subject, or an allowed name */
    TLS_V_ERR_REMOVED,        /* it names a removed member */
    TLS_V_ERR_ALGORITHM,      /* etcd does not support one of its keys or signatures */
};

/* Returns the members' subjects: `member_subjects`, or else TLS_MEMBER_UNIT in the same notation.
 * A node requires
 * such a subject of its own certificate, of members, and of every server that it connects to. */
const char *tls_member_subjects(const struct tls *t);

enum tls_name_use {
    TLS_NAME_MEMBER,
    TLS_NAME_SERVER, /* this process may connect to it, but it gives no rights */
    /* A member's certificate with this name is refused, also as a client's and a server's. */
    TLS_NAME_REMOVED,
};

/* A host name, an IP address, or a pattern in which a leading "*." stands for one label. */
struct tls_name {
    const char *name;
    enum tls_name_use use;
};

/* Sets the subject alternative names by which a certificate with a member's subject is judged. They are
 * copied, and the first that matches decides. Until the first call, no peer is a member. With
 * `bind_servers`, every server that this process connects to must have one of the names as well. */
void tls_member_names(struct tls *t, const struct tls_name *names, size_t count, bool bind_servers);

/*
 * A member has a certificate from `ca` for server authentication, with a member's subject and name.
 * A client has one from `client_ca` for client authentication, or is a member. `p` may be NULL.
 *
 * The verdicts are kept in the peer. They are renewed when the authorities or the names have
 * changed, or a certificate of the chain has expired.
 */
enum tls_verdict tls_peer_member(struct tls *t, struct tls_peer *p);
enum tls_verdict tls_peer_client(struct tls *t, struct tls_peer *p);
/*
 * Requires that the certificate is used from its own address, as etcd does. `address` is the client's,
 * and is IPv6 or mapped to it. A certificate that has IP addresses or host names must list that address,
 * a name of that address, or a name that resolves to it. Call this once, after the handshake.
 *
 * It never blocks. If the resolver must be asked, it returns a descriptor that becomes readable when
 * the result is known, and that the caller closes. Otherwise it returns -1.
 */
int tls_peer_locate(struct tls_peer *p, const uint8_t address[16]);
/* Like tls_peer_client, but TLS_WRONG_NAME unless the result of tls_peer_locate, if that was called, is
 * known and positive. Without `client_ca`, anybody is accepted. */
enum tls_verdict tls_peer_admitted(struct tls *t, struct tls_peer *p);
/* Returns the certificate's standing: one bit if it is accepted as a client's, and another if it is
 * accepted as a member's. */
unsigned tls_peer_standing(struct tls *t, struct tls_peer *p);
/* Returns the subject's common name in UTF-8, whatever the verdicts are. It is "" unless there is exactly
 * one, and that has no NUL. */
const char *tls_peer_common_name(const struct tls_peer *p);

/* Describes a certificate for a message, in printable ASCII without quotes or backslashes. */
enum { TLS_TEXT_BYTES = 96, TLS_CAUSE_BYTES = 2 * TLS_TEXT_BYTES + 32 };
struct tls_description {
    char subject[TLS_TEXT_BYTES], issuer[TLS_TEXT_BYTES];
    char names[TLS_TEXT_BYTES]; /* the alternative names, or "none" */
    const char *flaw;           /* the reason for TLS_INVALID */
    const char *cause;          /* as from tls_flaw_cause; it belongs to the peer */
    bool for_server;            /* TLS_WRONG_USAGE concerns server authentication */
};
void tls_peer_describe(const struct tls_peer *p, bool as_member, struct tls_description *out);

const char *tls_flaw_text(int result); /* of an X509_V_* or TLS_V_* code */
/* Writes a remark that names the extension which has caused a result, with a leading blank, or else "".
 * `c` is the certificate at which the verification has failed, or NULL if that is unknown. */
void tls_flaw_cause(int result, struct x509_st *c, bool for_server, char out[TLS_CAUSE_BYTES]);

/* Returns whether this program's own certificate is valid for a host name or IP address. */
bool tls_has_name(struct tls *t, const char *host);

/* ---- reloading and expiry ---- */

/*
 * Reads the files again, and uses them if they have changed and are valid. It blocks, and only one
 * thread may call it. The result is logged, and so is the lack of a change if the reload is `asked`
 * for. Otherwise a failure counts only when the next call confirms it, because a certificate and
 * its key are often replaced one after the other; it is then logged once.
 */
void tls_reload(struct tls *t, bool asked);
/* The same for a client, unless the files were read within `age_us`. It logs nothing, and any thread may
 * call it. It leaves the files of a node alone. */
void tls_refresh(struct tls *t, uint64_t age_us);
/* Makes later reloads refuse a certificate that lacks this name, if the former one has it. Call it once,
 * before the first reload. */
void tls_keep_name(struct tls *t, const char *host);
/* Returns when changed files were last put to use (CLOCK_BOOTTIME), or 0 if they never were. */
uint64_t tls_reloaded_us(const struct tls *t);
/* The same for a certificate with another subject than the one before. */
uint64_t tls_renamed_us(const struct tls *t);

enum tls_file { TLS_CERT, TLS_CA, TLS_CLIENT_CA, TLS_KEY, TLS_FILES };
enum { TLS_CERTIFICATE_FILES = TLS_KEY, TLS_TIME_BYTES = 32 };

/* When the certificate of a file that expires first is valid, in seconds since 1970. Both are 0 if
 * the file was not given. */
struct tls_validity {
    int64_t from_s, until_s;
};

struct tls_status {
    struct tls_validity validity[TLS_CERTIFICATE_FILES];
    uint64_t reloads, reload_failures;
    uint64_t trust; /* a hash of the texts of `ca` and of the revocation lists that are in use */
    struct err failure; /* why the files on disk are not in use; its code is 0 if they are */
};
void tls_status(struct tls *t, struct tls_status *out);

const char *tls_option(const struct tls *t, enum tls_file file); /* such as "--tls-cert" */
const char *tls_time(int64_t time_s, char out[TLS_TIME_BYTES]);  /* as in RFC 3339; returns `out` */

#endif
