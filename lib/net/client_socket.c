#include "lib/net/client_socket.h"

#include <arpa/inet.h>
#include <errno.h>
#include <linux/sockios.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

#include "lib/net/url.h"

/* ---- the kernel ---- */

static enum socket_result note_transfer(struct client_socket *s, ssize_t result, size_t *len)
{
    *len = result > 0 ? (size_t)result : 0;
    s->moved += *len;
    if (result >= 0)
        return result > 0 ? SOCKET_DONE : SOCKET_ENDED;
    if (errno == EAGAIN || errno == EINTR)
        return SOCKET_AGAIN;
    s->error = errno;
    snprintf(s->detail, sizeof(s->detail), "the connection was lost: %s", strerror(s->error));
    return SOCKET_FAILED;
}

static enum socket_result send_plain(struct client_socket *s, struct slice bytes, size_t *len)
{
    const enum socket_result result =
        note_transfer(s, send(s->fd, bytes.data, bytes.len, MSG_NOSIGNAL), len);
    s->is_full = result == SOCKET_AGAIN;
    return result;
}

static enum socket_result receive_plain(struct client_socket *s, void *out, size_t size,
                                        size_t *len)
{
    return note_transfer(s, recv(s->fd, out, size, 0), len);
}

size_t client_socket_unacknowledged(const struct client_socket *s)
{
    int waiting = 0;
    return ioctl(s->fd, SIOCOUTQ, &waiting) == 0 ? (size_t)waiting : 0;
}

/* ---- TLS, with a BIO of our own because OpenSSL's can raise SIGPIPE ---- */

static int bio_result(BIO *bio, enum socket_result result, int direction)
{
    BIO_clear_retry_flags(bio);
    if (result == SOCKET_AGAIN)
        BIO_set_flags(bio, direction | BIO_FLAGS_SHOULD_RETRY);
    return result == SOCKET_DONE;
}

static int bio_write(BIO *bio, const char *data, size_t size, size_t *len)
{
    return bio_result(bio, send_plain(BIO_get_data(bio), slice_of(data, size), len),
                      BIO_FLAGS_WRITE);
}

static int bio_read(BIO *bio, char *out, size_t size, size_t *len)
{
    return bio_result(bio, receive_plain(BIO_get_data(bio), out, size, len), BIO_FLAGS_READ);
}

static long bio_control(BIO *, int command, long, void *)
{
    return command == BIO_CTRL_FLUSH;
}

static bool configure(SSL_CTX *context, struct tls *tls, const char *host)
{
    struct tls_status status = {};
    if (tls)
        tls_status(tls, &status);
    if (tls_verifies_servers(tls) && status.validity[TLS_CA].until_s == 0) {
        SSL_CTX_set_default_verify_paths(context);
        X509_STORE_set_flags(SSL_CTX_get_cert_store(context), X509_V_FLAG_PARTIAL_CHAIN);
    }
    SSL_CTX_set_mode(context, SSL_MODE_ENABLE_PARTIAL_WRITE);
    SSL_CTX_set_post_handshake_auth(context, 1);
    return SSL_CTX_set_min_proto_version(context, TLS1_2_VERSION) == 1 &&
           tls_client_prepare(tls, context, host);
}

/* Sets the server name indication (SNI). RFC 6066 allows neither an address nor a final dot. */
static bool name_server(SSL *ssl, const char *host)
{
    char name[LIMIT_URL_BYTES + 1];
    struct in_addr address;
    if (strchr(host, ':') || inet_pton(AF_INET, host, &address) == 1)
        return true;
    snprintf(name, sizeof(name), "%.*s", (int)url_name_bytes(host, strlen(host)), host);
    return SSL_set_tlsext_host_name(ssl, name) == 1;
}

static bool begin_tls(struct client_socket *s, struct tls *tls, const char *host,
                      const char *protocol)
{
    char offer[16];
    const int offer_bytes = snprintf(offer, sizeof(offer), "%c%s", (int)strlen(protocol), protocol);
    SSL_CTX *context = SSL_CTX_new(TLS_client_method());
    s->ssl = context && configure(context, tls, host) ? SSL_new(context) : nullptr;
    SSL_CTX_free(context);
    s->method = s->ssl ? BIO_meth_new(BIO_TYPE_SOURCE_SINK, "client socket") : nullptr;
    if (!s->method)
        return false;
    BIO_meth_set_write_ex(s->method, bio_write);
    BIO_meth_set_read_ex(s->method, bio_read);
    BIO_meth_set_ctrl(s->method, bio_control);
    BIO *bio = BIO_new(s->method);
    if (!bio)
        return false;
    BIO_set_data(bio, s);
    SSL_set_bio(s->ssl, bio, bio);
    return name_server(s->ssl, host) &&
           SSL_set_alpn_protos(s->ssl, (const uint8_t *)offer, (unsigned)offer_bytes) == 0;
}

/* Interprets the result of a call of OpenSSL. `host` is NULL after the handshake. */
static enum socket_result tls_result(struct client_socket *s, int result, const char *host)
{
    switch (SSL_get_error(s->ssl, result)) {
    case SSL_ERROR_NONE: return SOCKET_DONE;
    case SSL_ERROR_WANT_READ:
    case SSL_ERROR_WANT_WRITE: return SOCKET_AGAIN;
    case SSL_ERROR_ZERO_RETURN:
        if (!host)
            return SOCKET_ENDED;
        break;
    default: break;
    }
    const unsigned long error = ERR_peek_error();
    const char *reason = error ? ERR_reason_error_string(error) : nullptr;
    if (!reason)
        reason = s->error ? strerror(s->error) : "the server has closed it";
    snprintf(s->detail, sizeof(s->detail), "%s: %s",
             host ? "the connection failed in the TLS handshake" : "the connection was lost",
             reason);
    ERR_clear_error();
    s->tls_failure = tls_client_explain(host != nullptr, s->detail);
    if (host && ERR_GET_REASON(error) != 0 && SSL_get_verify_mode(s->ssl) != SSL_VERIFY_NONE &&
        SSL_get_verify_result(s->ssl) != X509_V_OK) {
        tls_client_explain_certificate(SSL_get_verify_result(s->ssl), host, s->detail);
        s->tls_failure = TLS_FAILURE_HANDSHAKE;
    }
    return SOCKET_FAILED;
}

enum socket_result client_socket_handshake(struct client_socket *s, struct tls *tls,
                                           const char *host, const char *protocol)
{
    const bool has_begun = s->ssl || begin_tls(s, tls, host, protocol);
    ERR_clear_error();
    if (has_begun)
        return tls_result(s, SSL_connect(s->ssl), host);
    snprintf(s->detail, sizeof(s->detail), "OpenSSL cannot prepare a connection to %.100s", host);
    return SOCKET_FAILED;
}

/* ---- either kind ---- */

enum socket_result client_socket_send(struct client_socket *s, struct slice *bytes)
{
    size_t len = 0;
    if (s->ssl)
        ERR_clear_error();
    const enum socket_result result =
        s->ssl ? tls_result(s, SSL_write_ex(s->ssl, bytes->data, bytes->len, &len), nullptr)
               : send_plain(s, *bytes, &len);
    *bytes = slice_of(bytes->data + len, bytes->len - len);
    return result;
}

enum socket_result client_socket_receive(struct client_socket *s, uint8_t *out, size_t size,
                                         size_t *len)
{
    if (!s->ssl)
        return receive_plain(s, out, size, len);
    ERR_clear_error();
    return tls_result(s, SSL_read_ex(s->ssl, out, size, len), nullptr);
}

void client_socket_close(struct client_socket *s)
{
    if (s->ssl) {
        if (!s->detail[0] && SSL_is_init_finished(s->ssl))
            SSL_shutdown(s->ssl);
        SSL_free(s->ssl);
        BIO_meth_free(s->method);
        ERR_clear_error();
    }
    close(s->fd);
}
