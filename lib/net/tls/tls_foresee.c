/* Judges certificates without a connection; see tls_foresee.h. */
#include "lib/net/tls/tls_foresee.h"

#include <openssl/err.h>
#include <openssl/x509v3.h>

#include "lib/base/mem.h"
#include "lib/net/tls/tls_internal.h"

/* A certificate and its chain, with the option and the file that they come from. */
struct presented {
    const char *option, *path;
    struct tls_set *set;
};

static struct presented own_of(const struct tls *t)
{
    return (struct presented){tls_option(t, TLS_CERT), t->paths[TLS_CERT], t->set};
}

/* Reads a chain without its key. The caller releases the set even after an error. */
static int read_chain(const char *option, const char *path, struct tls_set **set, struct err *err)
{
    const char *const options[TLS_FILES] = {[TLS_CERT] = option};
    struct tls reader = {.paths[TLS_CERT] = mem_strdup(path), .rules.options = options};
    int code = tls_set_read(&reader, nullptr, set, err);
    code = code ? code : tls_set_parse_chain(&reader, *set, err);
    mem_free(reader.paths[TLS_CERT]);
    return code;
}

/* Applies what `judge`, which the message calls `who`, requires of servers (TLS_CA) or of clients. */
static int foresee(struct tls *judge, enum tls_file file, struct presented p, const char *who,
                   struct err *err)
{
    struct tls_finding found = {.until_s = INT64_MAX};
    if (!judge->set->authorities[file])
        return 0;
    const int result =
        tls_verify(judge, judge->set, file, p.set->certificate, p.set->chain, 0, &found);
    if (result == X509_V_OK)
        return 0;
    const bool unknown = result == X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY;
    return err_set(err, ERR_USAGE, "%s %s: %s would refuse the certificate as a %s's: %s%s%s%s",
                   p.option, p.path, who, found.for_server ? "server" : "client",
                   tls_flaw_text(result), found.cause, unknown ? "; add its authority to " : "",
                   unknown ? tls_option(judge, file) : "");
}

int tls_foresee_member(const struct tls_files *peers, const struct tls_files *outgoing,
                       const char *host, struct err *err)
{
    struct tls *server = nullptr, *client = nullptr;
    if (!peers->cert || outgoing->rules.any_server)
        return 0;
    int code = tls_new(peers, &server, err);
    code = code ? code : tls_new(outgoing, &client, err);
    code = code ? code : foresee(client, TLS_CA, own_of(server), "the other members", err);
    if (code == 0 && host && !tls_etcd_has_host(server->set->certificate, host))
        code = err_set(err, ERR_USAGE,
                       "%s %s: the other members would refuse the certificate as a server's: it is "
                       "not valid for %s, the host of the peer URL (extension subjectAltName)",
                       tls_option(server, TLS_CERT), peers->cert, host);
    code = code ? code : foresee(server, TLS_CLIENT_CA, own_of(client), "the other members", err);
    tls_free(client);
    tls_free(server);
    return code;
}

int tls_foresee_client(const struct tls_files *port, const char *option, const char *path,
                       struct err *err)
{
    struct presented client = {.option = option, .path = path};
    struct tls *server = nullptr;
    int code = read_chain(option, path, &client.set, err);
    code = code ? code : tls_new(port, &server, err);
    code = code ? code : foresee(server, TLS_CLIENT_CA, client, "this member", err);
    tls_free(server);
    tls_set_release(client.set);
    return code;
}

/* In TLS 1.2, OpenSSL selects no suite for an EC key unless keyUsage lets it sign. */
int tls_foresee_version(const struct tls_files *port, struct err *err)
{
    if (!port->cert || port->rules.without_1_2)
        return 0;
    const char *option = port->rules.options[TLS_CERT];
    struct tls_set *set;
    /* A start reports a file that cannot be read, or creates it if it is to be self-signed. */
    const EVP_PKEY *key = read_chain(option, port->cert, &set, nullptr) == 0
                              ? X509_get0_pubkey(set->certificate)
                              : nullptr;
    ERR_clear_error();
    const bool fails = key && EVP_PKEY_is_a(key, "EC") &&
                       !(X509_get_key_usage(set->certificate) & KU_DIGITAL_SIGNATURE);
    tls_set_release(set);
    if (!fails)
        return 0;
    return err_set(err, ERR_USAGE,
                   "%s %s: clients would need TLS 1.3, because the certificate has an EC key "
                   "without digitalSignature (extension keyUsage); issue it with that usage, "
                   "or set --tls-min-version=TLS1.3",
                   option, port->cert);
}
