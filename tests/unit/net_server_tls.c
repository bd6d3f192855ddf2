/* What a TLS client can make the server do: records without data, queued handshakes, and descriptors
 * that wait to be closed. The test runs the loop one iteration at a time, so nothing depends on speed. */
#include <dirent.h>
#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "lib/base/temp_dir.h"
#include "lib/net/http/curl_setup.h"
#include "lib/net/io_threads.h"
#include "lib/net/net_internal.h"
#include "lib/net/peer_transport.h"
#include "lib/net/tls/certs.h"
#include "lib/net/tls/tls_internal.h"
#include "lib/net/tls/tls_lane.h"
#include "lib/net/tls/tls_records.h"
#include "tests/support/cases.h"
#include "tests/support/http.h"

enum { PATH_BYTES = 4096, CROWD = 400 };

static const char request[] = "GET /a HTTP/1.1\r\nHost: a\r\n\r\n";

static struct {
    char dir[PATH_BYTES / 2], path[64];
    struct tls *tls;
    SSL_CTX *clients;
    struct loop *loop;
    struct io_threads *threads;
    struct http_server *server;
    unsigned handled;
} f;

/* ---- the server ---- */

static void handle(void *, struct http_request *r)
{
    f.handled++;
    snprintf(f.path, sizeof(f.path), "%.*s", (int)r->path.len, (const char *)r->path.data);
    http_reply(r, &(struct http_reply){.status = 200});
}

static bool is_member(void *, const struct http_request *r)
{
    return slice_compare(r->path, slice_str("/member")) == 0;
}

static void iteration_ends(void *)
{
    loop_stop(f.loop);
}

static void turn(void)
{
    loop_again(f.loop);
    loop_run(f.loop);
}

static void make_tls(void)
{
    char cert[PATH_BYTES], key[PATH_BYTES], ca[PATH_BYTES];
    const struct certs_subject node = {.name = "n", .hosts = "127.0.0.1"};
    const struct certs_options options = {
        .dir = f.dir, .subjects = &node, .subject_count = 1, .days = 1};
    struct certs_result made;
    REQUIRE(temp_dir_make(nullptr, "raftkv-tls-", f.dir, sizeof(f.dir), nullptr) == 0);
    REQUIRE(certs_write(&options, &made, nullptr) == 0);
    snprintf(cert, sizeof(cert), "%s/n.crt", f.dir);
    snprintf(key, sizeof(key), "%s/n.key", f.dir);
    snprintf(ca, sizeof(ca), "%s/ca.crt", f.dir);
    CHECK_EQ(tls_new(&(struct tls_files){.cert = cert, .key = key, .ca = ca}, &f.tls, nullptr), 0);
    temp_dir_erase(f.dir, nullptr);
}

static void begin(unsigned threads, unsigned connections_max)
{
    alarm(120); /* ends a wait for something that never happens */
    signal(SIGPIPE, SIG_IGN);
    make_tls();
    f.handled = 0;
    f.clients = SSL_CTX_new(TLS_client_method());
    REQUIRE(loop_new(&f.loop, nullptr) == 0 &&
            io_threads_new(f.loop, threads, &f.threads, nullptr) == 0);
    const struct http_server_options options = {.host = "127.0.0.1",
                                                .tls = f.tls,
                                                .threads = f.threads,
                                                .connections_max = connections_max,
                                                .header_timeout_ms = 600000,
                                                .body_timeout_ms = 600000,
                                                .idle_timeout_ms = 600000,
                                                .member = is_member,
                                                .handle = handle};
    REQUIRE(http_server_start(f.loop, &options, &f.server, nullptr) == 0);
    loop_hook_add(f.loop, LOOP_LAST, iteration_ends, nullptr);
}

static void end(void)
{
    http_server_stop(f.server);
    io_threads_free(f.threads);
    loop_free(f.loop);
    SSL_CTX_free(f.clients);
    tls_free(f.tls);
}

/* ---- clients, whose output leaves in one piece ---- */

static SSL *client_new(void)
{
    SSL *ssl = SSL_new(f.clients);
    SSL_set_bio(ssl, BIO_new(BIO_s_mem()), BIO_new(BIO_s_mem()));
    SSL_set_connect_state(ssl);
    SSL_do_handshake(ssl);
    return ssl;
}

static struct slice output_of(SSL *ssl)
{
    char *bytes;
    long len = BIO_get_mem_data(SSL_get_wbio(ssl), &bytes);
    return slice_of(bytes, (size_t)len);
}

static int dial(struct slice first)
{
    int fd = http_dial(http_server_port(f.server));
    REQUIRE(fd >= 0 && http_say_bytes(fd, first.data, first.len));
    return fd;
}

static void flush(SSL *ssl, int fd)
{
    CHECK(http_say_bytes(fd, output_of(ssl).data, output_of(ssl).len));
    CHECK_EQ(BIO_reset(SSL_get_wbio(ssl)), 1);
}

static int shake_hands(SSL *ssl, int fd)
{
    while (SSL_do_handshake(ssl) != 1) {
        char input[4096];
        flush(ssl, fd);
        turn();
        ssize_t n = recv(fd, input, sizeof(input), MSG_DONTWAIT);
        REQUIRE(n > 0 || (n < 0 && errno == EAGAIN));
        if (n > 0)
            BIO_write(SSL_get_rbio(ssl), input, (int)n);
    }
    return fd;
}

static int connect_client(SSL *ssl)
{
    return shake_hands(ssl, dial(slice_str("")));
}

/* Runs the loop until a request is handled or the connection is closed. Returns the iterations. */
static unsigned settle(void)
{
    unsigned iterations = 0;
    for (; f.handled == 0 && http_server_connections(f.server) > 0; iterations++)
        turn();
    return iterations;
}

static void update_keys(SSL *ssl, unsigned count)
{
    for (unsigned i = 0; i < count; i++)
        CHECK(SSL_key_update(ssl, SSL_KEY_UPDATE_REQUESTED) == 1 && SSL_do_handshake(ssl) == 1);
}

/* ---- records ---- */

static void key_updates(void)
{
    static const struct {
        unsigned first, between, handled; /* updates before the request, and before each byte */
    } rows[] = {{TLS_RECORDS_A_SECOND, 0, 1}, {500, 0, 0}, {0, TLS_RECORDS_A_SECOND / 2, 0}};
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        case_row("%u, then %u for each byte", rows[i].first, rows[i].between);
        begin(0, 1);
        SSL *ssl = client_new();
        int fd = connect_client(ssl);
        update_keys(ssl, rows[i].first);
        for (const char *at = request; *at; at++) {
            update_keys(ssl, rows[i].between);
            CHECK_EQ(SSL_write(ssl, at, 1), 1);
        }
        flush(ssl, fd);
        settle();
        CHECK_EQ(f.handled, rows[i].handled);
        SSL_free(ssl);
        close(fd);
        end();
    }
}

static void tiny_records_take_turns(void)
{
    char text[2000];
    int len = snprintf(text, sizeof(text), "GET /%01900d HTTP/1.1\r\nHost: a\r\n\r\n", 0);
    begin(0, 1);
    SSL *ssl = client_new();
    int fd = connect_client(ssl);
    for (int i = 0; i < len; i++)
        CHECK_EQ(SSL_write(ssl, text + i, 1), 1);
    flush(ssl, fd);
    CHECK(settle() >= (unsigned)len / 100);
    CHECK_EQ(f.handled, 1);
    SSL_free(ssl);
    close(fd);
    end();
}

static void fragments_of_a_handshake(void)
{
    /* A ClientHello of 64 KiB begins, and continues in records of one byte. */
    static const uint8_t first[] = {22, 3, 1, 0, 4, 1, 1, 0, 0}, next[] = {22, 3, 1, 0, 1, 0};
    uint8_t rest[2 * TLS_HANDSHAKE_RECORDS][sizeof(next)];
    begin(0, 1);
    int fd = dial(slice_of(first, sizeof(first)));
    for (size_t i = 0; i < sizeof(rest) / sizeof(rest[0]); i++)
        memcpy(rest[i], next, sizeof(next));
    while (http_server_connections(f.server) == 0)
        turn();
    CHECK(http_say_bytes(fd, rest, sizeof(rest)));
    CHECK(settle() < 1000);
    close(fd);
    end();
}

static void failed_reads_are_logged(void)
{
    static const uint8_t forged[5 + 32] = {23, 3, 3, 0, 32};
    begin(0, 1);
    SSL *ssl = client_new();
    int fd = connect_client(ssl);
    flush(ssl, fd);
    CHECK(http_say_bytes(fd, forged, sizeof(forged)));
    settle();
    CHECK(f.tls->causes[0].said_us != 0);
    CHECK_EQ(f.tls->causes[0].reason, SSL_R_DECRYPTION_FAILED_OR_BAD_RECORD_MAC);
    SSL_free(ssl);
    close(fd);
    end();
}

/* ---- crowds ---- */

static void gather(struct pollfd crowd[CROWD])
{
    SSL *ssl = client_new();
    for (int i = 0; i < CROWD; i++)
        crowd[i] = (struct pollfd){.fd = dial(output_of(ssl)), .events = POLLIN};
    SSL_free(ssl);
}

static void disperse(const struct pollfd crowd[CROWD])
{
    for (int i = 0; i < CROWD; i++)
        close(crowd[i].fd);
}

static void ignore(void *, const struct http_result *)
{
}

static void members_pass_the_queue(void)
{
    struct pollfd crowd[CROWD];
    struct peer_transport *transport;
    char url[64];
    begin(0, 2 * CROWD);
    curl_setup_tls(f.tls);
    REQUIRE(peer_transport_new(f.loop, &(struct peer_transport_events){}, 60000, &transport,
                               nullptr) == 0);
    gather(crowd);
    url_format_tls("127.0.0.1", http_server_port(f.server), url, sizeof(url));
    peer_transport_address(transport, 1, url);
    CHECK(peer_transport_probe_link(transport, 1, (struct http_header){"Probe", "1"}, ignore,
                                    nullptr));
    while (f.handled < 1)
        turn();
    CHECK(strcmp(f.path, "/raft/hello") == 0);
    const struct http_call call = {.url = url, .timeout_ms = 60000, .reply_max = 1};
    http_client_call(peer_transport_client(transport), &call, ignore, nullptr);
    while (f.handled < 2)
        turn();
    CHECK(poll(crowd, CROWD, 0) < CROWD / 2);
    peer_transport_free(transport);
    curl_setup_tls(nullptr);
    disperse(crowd);
    end();
}

static int descriptors(void)
{
    int count = 0;
    DIR *all = opendir("/proc/self/fd");
    REQUIRE(all != nullptr);
    while (readdir(all))
        count++;
    closedir(all);
    return count;
}

/* The mutex stops the I/O thread at its first handshake, so it closes nothing. */
static void closing_descriptors_are_bounded(void)
{
    struct pollfd crowd[CROWD];
    begin(1, 1);
    gather(crowd);
    int before = descriptors();
    pthread_mutex_lock(&f.tls->mutex);
    for (int i = 0; i < CROWD; i++)
        turn();
    CHECK(descriptors() - before <= 1 + LIMIT_HTTP_DOOR + LIMIT_HTTP_ACCEPTS);
    pthread_mutex_unlock(&f.tls->mutex);
    while (poll(&crowd[CROWD - 1], 1, 1) == 0) /* accepting resumes */
        turn();
    disperse(crowd);
    end();
}

static void name_lane(enum tls_lane lane)
{
    SSL_CTX_free(f.clients);
    f.clients = SSL_CTX_new(TLS_client_method());
    REQUIRE(tls_lane_announce(f.clients, lane));
}

/* Runs the loop until a request is handled or the server has closed `fd`. */
static void settle_for(int fd)
{
    while (f.handled == 0 && poll(&(struct pollfd){.fd = fd, .events = POLLRDHUP}, 1, 1) == 0)
        turn();
}

/* A member's handshake stalls while the client slots are full and a crowd arrives. The mutex stops
 * an I/O thread at the first connection, so that it cannot examine the member's. */
static void members_keep_overflow_slots(void)
{
    static const char text[] = "GET /member HTTP/1.1\r\nHost: a\r\n\r\n";
    static const struct {
        enum tls_lane member, crowd;
        unsigned threads;
        bool outwaits; /* the crowd's time runs out before the member continues */
    } rows[] = {{TLS_LANE_MEMBER, TLS_LANE_CLIENT, 0, true},
                {TLS_LANE_CONSENSUS, TLS_LANE_CLIENT, 1, false},
                {TLS_LANE_CONSENSUS, TLS_LANE_MEMBER, 0, false}};
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct pollfd crowd[CROWD];
        case_row("lane %d in a crowd of lane %d", rows[i].member, rows[i].crowd);
        begin(rows[i].threads, 1);
        name_lane(rows[i].member);
        SSL *ssl = client_new();
        int holder = dial(slice_str("\x16")), fd = dial(slice_str(""));
        flush(ssl, fd);
        name_lane(rows[i].crowd);
        gather(crowd);
        if (rows[i].threads > 0) {
            pthread_mutex_lock(&f.tls->mutex);
            for (int iterations = 0; iterations < CROWD; iterations++)
                turn();
            pthread_mutex_unlock(&f.tls->mutex);
        }
        settle_for(crowd[rows[i].outwaits ? CROWD - 1 : CROWD - LIMIT_HTTP_DOOR].fd);
        CHECK(http_server_connections(f.server) <= 1 + LIMIT_HTTP_DOOR);
        shake_hands(ssl, fd);
        CHECK(SSL_write(ssl, text, sizeof(text) - 1) > 0);
        flush(ssl, fd);
        settle_for(fd);
        CHECK_EQ(f.handled, 1);
        SSL_free(ssl);
        close(fd);
        close(holder);
        disperse(crowd);
        end();
    }
}

static const struct test_case cases[] = {
    {"key_updates", key_updates},
    {"tiny_records_take_turns", tiny_records_take_turns},
    {"fragments_of_a_handshake", fragments_of_a_handshake},
    {"failed_reads_are_logged", failed_reads_are_logged},
    {"members_pass_the_queue", members_pass_the_queue},
    {"closing_descriptors_are_bounded", closing_descriptors_are_bounded},
    {"members_keep_overflow_slots", members_keep_overflow_slots},
};
CASES_MAIN(cases)
