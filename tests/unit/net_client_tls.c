/* The node's HTTP client over TLS: a failed handshake or a closed connection is never `sent`. */
#include <netinet/in.h>
#include <openssl/ssl.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "lib/base/temp_dir.h"
#include "lib/net/http/curl_setup.h"
#include "lib/net/http/http_client.h"
#include "lib/net/tls/certs.h"
#include "lib/net/tls/tls.h"
#include "tests/support/cases.h"

enum { PATH_BYTES = 4096 };

static struct {
    char dir[PATH_BYTES / 2], url[64];
    struct tls *tls;
    int listening, go[2];
    pthread_t server;
    struct loop *loop;
    struct http_client *client;
    struct http_result result;
    char detail[ERR_TEXT_BYTES];
    int first_record_bytes;
} f;

static void make_tls(void)
{
    char cert[PATH_BYTES], key[PATH_BYTES], ca[PATH_BYTES];
    const struct certs_subject node = {.name = "n", .hosts = "127.0.0.1"};
    struct certs_result made;
    CHECK_EQ(temp_dir_make(nullptr, "raftkv-tls-", f.dir, sizeof(f.dir), nullptr), 0);
    const struct certs_options options = {
        .dir = f.dir, .subjects = &node, .subject_count = 1, .days = 1};
    CHECK_EQ(certs_write(&options, &made, nullptr), 0);
    snprintf(cert, sizeof(cert), "%s/n.crt", f.dir);
    snprintf(key, sizeof(key), "%s/n.key", f.dir);
    snprintf(ca, sizeof(ca), "%s/ca.crt", f.dir);
    CHECK_EQ(tls_new(&(struct tls_files){.cert = cert, .key = key, .ca = ca}, &f.tls, nullptr), 0);
}

/* Answers one request. When `go` is closed, it ends the connection with TLS's own alert. */
static void *serve(void *unused)
{
    static const char reply[] = "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n";
    char request[16 << 10];
    int fd = accept(f.listening, nullptr, nullptr);
    SSL *ssl = tls_accept(f.tls, "http/1.1");
    close(f.listening);
    SSL_set_fd(ssl, fd);
    if (SSL_accept(ssl) == 1 &&
        (f.first_record_bytes = SSL_read(ssl, request, sizeof(request))) > 0 &&
        SSL_write(ssl, reply, sizeof(reply) - 1) > 0 && read(f.go[0], request, 1) == 0)
        SSL_shutdown(ssl);
    SSL_free(ssl);
    close(fd);
    return unused;
}

static void begin(bool trusting, bool direct)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    socklen_t len = sizeof(address);
    const struct http_client_options options = {
        .connections_per_host = 1, .connect_timeout_ms = 30000, .direct = direct};
    signal(SIGPIPE, SIG_IGN);
    make_tls();
    curl_setup_tls(trusting ? f.tls : nullptr);
    f.listening = socket(AF_INET, SOCK_STREAM, 0);
    CHECK(bind(f.listening, (struct sockaddr *)&address, len) == 0 && listen(f.listening, 1) == 0 &&
          getsockname(f.listening, (struct sockaddr *)&address, &len) == 0 && pipe(f.go) == 0);
    snprintf(f.url, sizeof(f.url), "https://127.0.0.1:%u/", (unsigned)ntohs(address.sin_port));
    CHECK_EQ(pthread_create(&f.server, nullptr, serve, nullptr), 0);
    CHECK_EQ(loop_new(&f.loop, nullptr), 0);
    CHECK_EQ(http_client_new(f.loop, &options, &f.client, nullptr), 0);
}

static void stop_server(void)
{
    close(f.go[1]);
    pthread_join(f.server, nullptr);
    close(f.go[0]);
}

static void end(void)
{
    http_client_free(f.client);
    loop_free(f.loop);
    curl_setup_tls(nullptr);
    tls_free(f.tls);
    temp_dir_erase(f.dir, nullptr);
}

static void on_done(void *, const struct http_result *result)
{
    f.result = *result;
    snprintf(f.detail, sizeof(f.detail), "%s", result->detail);
    loop_stop(f.loop);
}

static void post(void)
{
    const struct http_call call = {
        .method = HTTP_POST, .url = f.url, .timeout_ms = 30000, .reply_max = 1};
    http_client_call(f.client, &call, on_done, nullptr);
    loop_run(f.loop);
}

static void wrong_authority(void)
{
    for (int direct = 0; direct < 2; direct++) {
        begin(false, direct);
        post();
        stop_server();
        CHECK(f.result.code == ERR_UNREACHABLE && !f.result.sent && f.result.trouble == HTTP_TLS);
        CHECK(strstr(f.detail, "not from a trusted authority") != nullptr);
        end();
    }
}

static void closed_while_idle(void)
{
    begin(true, false);
    post();
    CHECK(f.result.code == 0 && f.result.status == 200);
    stop_server();
    post();
    CHECK(f.result.code == ERR_UNREACHABLE && !f.result.sent && f.result.trouble == HTTP_CLOSED);
    end();
}

/* A direct client does not look at its connection just before it sends. */
static void closed_unnoticed(void)
{
    begin(true, true);
    post();
    CHECK(f.result.code == 0 && f.result.status == 200);
    stop_server();
    post();
    CHECK(f.result.code == ERR_UNKNOWN && f.result.sent && !f.result.resent);
    end();
}

/* The server can read the head of a large request as soon as one packet has arrived. */
static void first_record_is_small(void)
{
    static char body[10000];
    const struct http_call call = {.method = HTTP_POST,
                                   .url = f.url,
                                   .body = body,
                                   .body_len = sizeof(body),
                                   .timeout_ms = 30000,
                                   .reply_max = 1};
    begin(true, true);
    http_client_call(f.client, &call, on_done, nullptr);
    loop_run(f.loop);
    stop_server();
    CHECK(f.result.status == 200 && f.first_record_bytes <= 1400);
    end();
}

static const struct test_case cases[] = {
    {"closed_unnoticed", closed_unnoticed},
    {"wrong_authority", wrong_authority},
    {"closed_while_idle", closed_while_idle},
    {"first_record_is_small", first_record_is_small},
};
CASES_MAIN(cases)
