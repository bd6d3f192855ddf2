/*
 * The load generator of `make bench-peers`. It gives RaftKV, etcd and Redis the same keys in the same order, and measures
 * all of them in the same way.
 *
 *     bench-load [--large | --given] PORT STORE OPERATION CONNECTIONS SECONDS [RATE]
 *
 * `workloads` lists the stores and their operations. There are 100,000 keys of 16 bytes in a shuffled order, with values of
 * 100 equal bytes. Each connection to 127.0.0.1:PORT sends its next request when it has the last reply, but all of them
 * together send at most RATE a second. If SECONDS is 0, each key is used once.
 *
 * With --large, there are 2,000,000 random keys, and the values that are written are random text. Each request chooses a key
 * at random. If SECONDS is 0, the keys are used in ascending order instead, which fills a store fastest.
 *
 * With --given, standard input has the requests in the store's protocol, each after its length in four bytes, big-endian.
 * Each is sent once, and OPERATION only selects the method of gRPC, and whether the reply must contain those 100 equal bytes.
 *
 * A latency lasts from the sending of a request to the end of its reply, and each request counts once. With RATE it begins when
 * the request is due, so that it includes the wait for a connection. The result is a line
 * of JSON. A failed request ends the program with status 1.
 */
#include <arpa/inet.h>
#include <errno.h>
#include <inttypes.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <nghttp2/nghttp2.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <time.h>
#include <unistd.h>

#include "lib/base/buf.h"
#include "lib/base/clock.h"
#include "lib/base/hash.h"
#include "lib/base/hist.h"
#include "lib/base/opt.h"
#include "lib/base/prng.h"

#define TEN           "xxxxxxxxxx"
#define VALUE         TEN TEN TEN TEN TEN TEN TEN TEN TEN TEN
#define HTTP          " HTTP/1.1\r\nHost: 127.0.0.1\r\n"
#define TEXT(literal) {(const uint8_t *)(literal), sizeof(literal) - 1}

enum {
    KEYS = 100000,
    LARGE_KEYS = 2000000,
    VALUE_BYTES = sizeof(VALUE) - 1,
    TEXT_BYTES = 1 << 24, /* random values are cut from a text of this length */
    KEY_BYTES = 16,
    CONNECTIONS_MAX = 1024,
    MESSAGE_BYTES = 1 << 16,
    SILENCE_MAX_S = 30,
};

struct connection {
    int fd;
    uint64_t sent_us;
    struct buf request, reply;
    nghttp2_session *session;
    bool ended, succeeded; /* the call of gRPC */
};

/* A request is `head`, a key and `tail`. A batch has further keys, each after `joint`. */
static const struct workload {
    const char *store, *operation;
    struct slice head, tail;
    const char *method; /* of gRPC */
    unsigned further_keys;
    struct slice joint;
} workloads[] = {
    {"raftkv", "get", TEXT("GET /kv/"), .tail = TEXT(HTTP "\r\n")},
    {"raftkv", "lease-get", TEXT("GET /kv/"), .tail = TEXT("?consistency=lease" HTTP "\r\n")},
    {"raftkv", "put", TEXT("PUT /kv/"), .tail = TEXT(HTTP "Content-Length: 100\r\n\r\n" VALUE)},
    {"raftkv", "batch",
     TEXT("POST /batch" HTTP "Content-Type: application/json\r\nContent-Length: 14909\r\n\r\n"
          "{\"ops\":[{\"op\":\"put\",\"key\":\""),
     TEXT("\",\"value\":\"" VALUE "\"}]}"), nullptr, 99,
     TEXT("\",\"value\":\"" VALUE "\"},{\"op\":\"put\",\"key\":\"")},
    {"grpc", "get", TEXT("\0\0\0\0\x12\x0a\x10"), TEXT(""),
     .method = "/raftkv.v1.RaftKVService/Get"},
    {"grpc", "put", TEXT("\0\0\0\0\x78\x0a\x10"), TEXT("\x12\x64" VALUE),
     .method = "/raftkv.v1.RaftKVService/Put"},
    {"etcd", "get", TEXT("\0\0\0\0\x12\x0a\x10"), TEXT(""), .method = "/etcdserverpb.KV/Range"},
    {"etcd", "txn-get", TEXT("\0\0\0\0\x16\x12\x14\x0a\x12\x0a\x10"), TEXT(""),
     .method = "/etcdserverpb.KV/Txn"},
    {"etcd", "put", TEXT("\0\0\0\0\x78\x0a\x10"), TEXT("\x12\x64" VALUE),
     .method = "/etcdserverpb.KV/Put"},
    {"etcd", "batch", TEXT("\0\0\0\x30\x70\x12\x7a\x12\x78\x0a\x10"), TEXT("\x12\x64" VALUE),
     "/etcdserverpb.KV/Txn", 99, TEXT("\x12\x64" VALUE "\x12\x7a\x12\x78\x0a\x10")},
    {"redis", "get", TEXT("*2\r\n$3\r\nGET\r\n$16\r\n"), .tail = TEXT("\r\n")},
    {"redis", "put", TEXT("*3\r\n$3\r\nSET\r\n$16\r\n"), .tail = TEXT("\r\n$100\r\n" VALUE "\r\n")},
};

static const struct workload *workload;
static char keys[KEYS][KEY_BYTES + 1];
static uint64_t keys_sent;
static struct {
    bool on, ascending;
    struct prng prng;
    char text[TEXT_BYTES];
} large;
static bool given;

static void require(bool succeeded, const char *what)
{
    if (succeeded)
        return;
    fprintf(stderr, "bench-load: %s\n", what);
    _exit(EXIT_FAILURE);
}

static void send_all(const struct connection *c, const void *data, size_t len)
{
    require(len == 0 || send(c->fd, data, len, MSG_NOSIGNAL) == (ssize_t)len, "cannot send");
}

static const char *find(const struct buf *in, const char *text)
{
    return in->len > 0 ? memmem(in->data, in->len, text, strlen(text)) : nullptr;
}

static void require_reply(const struct connection *c, bool succeeded)
{
    if (succeeded)
        return;
    fprintf(stderr, "%.*s\nbench-load: a request has failed\n", (int)c->reply.len,
            (const char *)c->reply.data);
    _exit(EXIT_FAILURE);
}

/* ---- gRPC ---- */

static ssize_t give_request(nghttp2_session *, int32_t, uint8_t *out, size_t space, uint32_t *flags,
                            nghttp2_data_source *, void *connection)
{
    const struct connection *c = connection;
    require(space >= c->request.len, "the server's window is closed");
    memcpy(out, c->request.data, c->request.len);
    *flags |= NGHTTP2_DATA_FLAG_EOF;
    return (ssize_t)c->request.len;
}

static int take_header(nghttp2_session *, const nghttp2_frame *, const uint8_t *name, size_t,
                       const uint8_t *value, size_t value_len, uint8_t, void *connection)
{
    struct connection *c = connection;
    if (strcmp((const char *)name, "grpc-status") == 0)
        c->succeeded = strcmp((const char *)value, "0") == 0;
    return strcmp((const char *)name, "grpc-message") == 0 ? buf_append(&c->reply, value, value_len)
                                                           : 0;
}

static int take_data(nghttp2_session *, uint8_t, int32_t, const uint8_t *data, size_t len,
                     void *connection)
{
    return buf_append(&((struct connection *)connection)->reply, data, len);
}

static int end_call(nghttp2_session *, int32_t, uint32_t, void *connection)
{
    ((struct connection *)connection)->ended = true;
    return 0;
}

static void grpc_begin(struct connection *c)
{
    nghttp2_session_callbacks *callbacks = nullptr;
    require(nghttp2_session_callbacks_new(&callbacks) == 0, "no memory");
    nghttp2_session_callbacks_set_on_header_callback(callbacks, take_header);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, take_data);
    nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, end_call);
    require(nghttp2_session_client_new(&c->session, callbacks, c) == 0 &&
                nghttp2_submit_settings(c->session, NGHTTP2_FLAG_NONE, nullptr, 0) == 0,
            "no memory");
    nghttp2_session_callbacks_del(callbacks);
}

/* All frames that are due leave in one system call. */
static void grpc_flush(const struct connection *c)
{
    static uint8_t frames[MESSAGE_BYTES];
    const uint8_t *frame;
    size_t used = 0;
    for (ssize_t len; (len = nghttp2_session_mem_send(c->session, &frame)) != 0;) {
        require(len > 0 && used + (size_t)len <= sizeof(frames), "HTTP/2 has failed");
        memcpy(frames + used, frame, (size_t)len);
        used += (size_t)len;
    }
    send_all(c, frames, used);
}

static void grpc_call(struct connection *c)
{
    const char *const fields[][2] = {{":method", "POST"},
                                     {":scheme", "http"},
                                     {":path", workload->method},
                                     {":authority", "127.0.0.1"},
                                     {"content-type", "application/grpc"},
                                     {"te", "trailers"}};
    enum { FIELDS = sizeof(fields) / sizeof(fields[0]) };
    const nghttp2_data_provider body = {.read_callback = give_request};
    nghttp2_nv headers[FIELDS];
    for (size_t i = 0; i < FIELDS; i++) /* nghttp2 only reads the texts */
        headers[i] =
            (nghttp2_nv){(uint8_t *)(uintptr_t)fields[i][0], (uint8_t *)(uintptr_t)fields[i][1],
                         strlen(fields[i][0]), strlen(fields[i][1]), NGHTTP2_NV_FLAG_NONE};
    c->ended = c->succeeded = false;
    require(nghttp2_submit_request(c->session, nullptr, headers, FIELDS, &body, nullptr) > 0,
            "the server takes no more calls");
    grpc_flush(c);
}

/* ---- replies; these return whether the reply is complete ---- */

static bool grpc_reply(struct connection *c, const uint8_t *data, size_t len)
{
    require(nghttp2_session_mem_recv(c->session, data, len) == (ssize_t)len, "HTTP/2 has failed");
    bool ended = c->ended;
    c->ended = false;
    if (ended)
        require_reply(c, c->succeeded);
    else
        grpc_flush(c);
    return ended;
}

static bool http_reply(const struct connection *c)
{
    static const char success[] = "HTTP/1.1 200 ", field[] = "Content-Length: ";
    const char *start = (const char *)c->reply.data, *end = find(&c->reply, "\r\n\r\n");
    if (!end)
        return false;
    const char *length = find(&c->reply, field);
    require_reply(c, strncmp(start, success, strlen(success)) == 0 && length && length < end);
    return length &&
           c->reply.len >= (size_t)(end + 4 - start) + strtoul(length + strlen(field), nullptr, 10);
}

static bool redis_reply(const struct connection *c)
{
    static const struct slice written = TEXT("+OK\r\n"), read = TEXT("$100\r\n" VALUE "\r\n");
    const struct slice due = c->reply.data[0] == '+' ? written : read;
    require_reply(c, c->reply.len <= due.len && memcmp(c->reply.data, due.data, c->reply.len) == 0);
    return c->reply.len == due.len;
}

static bool receive(struct connection *c)
{
    static uint8_t data[MESSAGE_BYTES];
    ssize_t len = recv(c->fd, data, sizeof(data), 0);
    require(len > 0, "the server has closed a connection");
    require(c->session || buf_append(&c->reply, data, (size_t)len) == 0, "a reply is too long");
    bool complete = c->session                      ? grpc_reply(c, data, (size_t)len)
                    : workload->head.data[0] == '*' ? redis_reply(c)
                                                    : http_reply(c);
    if (complete && !large.on && strstr(workload->operation, "get"))
        require_reply(c, find(&c->reply, VALUE) != nullptr);
    return complete;
}

/* ---- the run ---- */

static void shuffle_keys(void)
{
    struct prng p;
    prng_seed(&p, 1);
    for (unsigned i = 0; i < KEYS; i++) {
        uint64_t other = prng_below(&p, i + 1);
        memmove(keys[i], keys[other], KEY_BYTES);
        snprintf(keys[other], sizeof(keys[other]), "key:%012u", i);
    }
}

static void large_begin(bool ascending)
{
    static const char letters[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789";
    large.ascending = ascending;
    prng_seed(&large.prng, 1);
    for (size_t i = 0; i < TEXT_BYTES; i++)
        large.text[i] = letters[prng_below(&large.prng, sizeof(letters) - 1)];
}

/* The nth large key is a random number from the nth of equal ranges. Each position in a batch has its own share of the
 * keys, so that none occurs twice. */
static const char *next_key(unsigned position)
{
    static char key[KEY_BYTES + 1];
    const uint64_t sent = keys_sent++, range = UINT64_MAX / LARGE_KEYS;
    if (!large.on)
        return keys[sent % KEYS];
    const uint64_t share = LARGE_KEYS / (workload->further_keys + 1);
    const uint64_t n = large.ascending ? sent : position * share + prng_below(&large.prng, share);
    snprintf(key, sizeof(key), "%016" PRIx64, n * range + hash64(&n, sizeof(n), 0) % range);
    return key;
}

static void vary_values(const struct buf *request)
{
    uint8_t *at = request->data, *end = request->data + request->len;
    while ((at = memmem(at, (size_t)(end - at), VALUE, VALUE_BYTES)) != nullptr) {
        memcpy(at, large.text + prng_below(&large.prng, TEXT_BYTES - VALUE_BYTES), VALUE_BYTES);
        at += VALUE_BYTES;
    }
}

static void connect_to(struct connection *c, uint16_t port, int epoll)
{
    const struct sockaddr_in address = {
        .sin_family = AF_INET, .sin_port = htons(port), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = c};
    int on = 1;
    c->fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    require(c->fd >= 0 && connect(c->fd, (const struct sockaddr *)&address, sizeof(address)) == 0 &&
                setsockopt(c->fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on)) == 0 &&
                epoll_ctl(epoll, EPOLL_CTL_ADD, c->fd, &event) == 0,
            "cannot connect");
    buf_init(&c->request, MESSAGE_BYTES);
    buf_init(&c->reply, MESSAGE_BYTES);
    if (workload->method)
        grpc_begin(c);
}

static void read_request(struct connection *c)
{
    static uint8_t data[MESSAGE_BYTES];
    uint32_t len = 0;
    require(fread(&len, sizeof(len), 1, stdin) == 1, "the input ends within a request");
    len = ntohl(len);
    require(len <= sizeof(data), "a request is too long");
    require(fread(data, len, 1, stdin) == 1 && buf_append(&c->request, data, len) == 0,
            "the input ends within a request");
}

static void make_request(struct connection *c)
{
    int code = 0;
    for (unsigned i = 0; i <= workload->further_keys; i++) {
        const struct slice before = i == 0 ? workload->head : workload->joint;
        code |= buf_append(&c->request, before.data, before.len);
        code |= buf_append(&c->request, next_key(i), KEY_BYTES);
    }
    code |= buf_append(&c->request, workload->tail.data, workload->tail.len);
    require(code == 0, "a request is too long");
    if (large.on)
        vary_values(&c->request);
}

static void send_request(struct connection *c, uint64_t due_us)
{
    buf_clear(&c->request);
    buf_clear(&c->reply);
    (given ? read_request : make_request)(c);
    c->sent_us = due_us > 0 ? due_us : clock_now_us();
    if (c->session)
        grpc_call(c);
    else
        send_all(c, c->request.data, c->request.len);
}

struct run {
    uint64_t port, connections, seconds, rate;
    uint64_t began_us, sent;
    struct hist latencies;
};

/* Returns UINT64_MAX if no further request is to be sent. */
static uint64_t next_due_us(const struct run *r, uint64_t now_us)
{
    const uint64_t key_count = large.on ? LARGE_KEYS : KEYS;
    if (given && ungetc(getchar(), stdin) == EOF)
        return UINT64_MAX;
    if (r->seconds > 0 ? now_us >= r->began_us + r->seconds * 1000000 : keys_sent >= key_count)
        return UINT64_MAX;
    return r->began_us + (r->rate > 0 ? r->sent * 1000000 / r->rate : 0);
}

/* The idle connections take turns. */
static void run_load(struct run *r)
{
    static struct connection connections[CONNECTIONS_MAX], *idle[CONNECTIONS_MAX];
    struct epoll_event events[CONNECTIONS_MAX];
    const uint64_t width = r->connections;
    require(width > 0, "there must be a connection");
    int epoll = epoll_create1(EPOLL_CLOEXEC);
    for (size_t i = 0; i < width; i++)
        connect_to(idle[i] = &connections[i], (uint16_t)r->port, epoll);
    r->began_us = clock_now_us();
    for (int count = 0, next = 0;;) {
        uint64_t now_us = clock_now_us(), due_us = next_due_us(r, now_us);
        uint64_t in_flight = r->sent - r->latencies.count;
        if (in_flight < width && due_us <= now_us) {
            send_request(idle[r->sent++ % width], r->rate > 0 ? due_us : 0);
        } else if (next < count) {
            struct connection *c = events[next++].data.ptr;
            if (!receive(c))
                continue;
            idle[r->latencies.count % width] = c;
            hist_record(&r->latencies, clock_now_us() - c->sent_us);
        } else if (in_flight > 0 || due_us != UINT64_MAX) {
            bool paced = in_flight < width && due_us != UINT64_MAX;
            uint64_t wait_us = paced ? due_us - now_us : SILENCE_MAX_S * UINT64_C(1000000);
            const struct timespec wait = {(time_t)(wait_us / 1000000),
                                          (long)(wait_us % 1000000) * 1000};
            count = epoll_pwait2(epoll, events, CONNECTIONS_MAX, &wait, nullptr);
            require(count > 0 || (count == 0 ? paced : errno == EINTR),
                    "the server does not answer");
            next = 0;
        } else {
            return;
        }
    }
}

int main(int argc, char **argv)
{
    static struct run r;
    large.on = argc > 1 && strcmp(argv[1], "--large") == 0;
    given = argc > 1 && strcmp(argv[1], "--given") == 0;
    if (large.on || given) {
        argc--;
        argv++;
    }
    for (size_t i = 0; argc >= 6 && i < sizeof(workloads) / sizeof(workloads[0]); i++)
        if (strcmp(argv[2], workloads[i].store) == 0 &&
            strcmp(argv[3], workloads[i].operation) == 0)
            workload = &workloads[i];
    if (!workload || argc > 7 || opt_parse_uint(argv[1], &r.port) != 0 || r.port > UINT16_MAX ||
        opt_parse_uint(argv[4], &r.connections) != 0 || r.connections == 0 ||
        r.connections > CONNECTIONS_MAX || opt_parse_uint(argv[5], &r.seconds) != 0 ||
        (argc == 7 && opt_parse_uint(argv[6], &r.rate) != 0)) {
        fprintf(stderr, "usage: bench-load [--large | --given] PORT STORE OPERATION CONNECTIONS "
                        "SECONDS [RATE]\n");
        return 2;
    }
    if (large.on)
        large_begin(r.seconds == 0);
    else
        shuffle_keys();
    clock_t cpu_before = clock();
    run_load(&r);
    printf("{\"requests\":%" PRIu64
           ",\"seconds\":%f,\"p50_ms\":%f,\"p99_ms\":%f,\"load_cpu_s\":%f}\n",
           r.latencies.count, (double)(clock_now_us() - r.began_us) / 1e6,
           (double)hist_quantile(&r.latencies, 0.5) / 1000,
           (double)hist_quantile(&r.latencies, 0.99) / 1000,
           (double)(clock() - cpu_before) / CLOCKS_PER_SEC);
    return 0;
}
