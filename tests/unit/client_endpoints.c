/*
 * Which node the client asks, and how long it waits for one: slow lines, names with several
 * addresses, nodes of another cluster.
 */
#include <arpa/inet.h>
#include <netdb.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "lib/base/mem.h"
#include "lib/client/client.h"
#include "lib/net/names.h"
#include "tests/support/cases.h"
#include "tests/support/fake_node.h"
#include "tests/unit/tap.h"

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))
#define ITEM         "{\"key\":\"k\",\"version\":42,\"timestamp\":1,\"deleted\":true}"

#define NO_LEADER                                                                                  \
    "{\"error\":{\"code\":\"no_leader\",\"message\":\"nobody leads\",\"outcome\":\"not_applied\"," \
    "\"retryable\":true}}"

static const struct fake_step answers[] = {
    {FAKE_REPLY, 200, "ETag: \"42\"\r\n", ITEM},
    {FAKE_REPLY, 200, "ETag: \"42\"\r\n", ITEM},
    {FAKE_REPLY, 200, "ETag: \"42\"\r\n", ITEM},
};
static const struct fake_step silent[] = {{FAKE_SILENT, 0, nullptr, nullptr}};

static struct client *client;
static struct client_reply reply;
static struct err err;

static void begin(const char *endpoints, uint32_t timeout_ms)
{
    struct client_options options = {.endpoints = endpoints, .timeout_ms = timeout_ms, .seen = 1};
    must(client_new(&options, &client, nullptr) == 0);
    client_reply_init(&reply);
    memset(&err, 0, sizeof(err));
}

static void end(void)
{
    client_free(client);
    client_reply_release(&reply);
}

static int put(struct slice value)
{
    return client_put(client, slice_str("k"), value, CONDITION_NONE, 0, &reply, &err);
}

static int get(void)
{
    return client_get(client, slice_str("k"), false, &reply, &err);
}

/* ---- slow lines ---- */

/* Each way takes longer than a silent node is waited for, which is two seconds. */
static void slow_is_not_silent(void)
{
    static const struct fake_step slow[] = {{FAKE_SLOW, 200, "ETag: \"42\"\r\n", ITEM}};
    size_t len = 3 << 19;
    char endpoints[256];
    uint8_t *value = mem_zalloc(len);
    struct fake_node *first = fake_node_start(slow, COUNT(slow));
    struct fake_node *other = fake_node_start(answers, 1);
    snprintf(endpoints, sizeof(endpoints), "%s,%s", fake_node_url(first), fake_node_url(other));
    begin(endpoints, 30000);
    CHECK_EQ(put(slice_of(value, len)), 0);
    CHECK_EQ(reply.sends, 1);
    CHECK_EQ(fake_node_request_count(other), 0);
    end();
    fake_node_stop(first);
    fake_node_stop(other);
    mem_free(value);
}

/* ---- names ---- */

enum { ADDRESSES_MAX = 4 };
static const char
    *_Atomic addresses[ADDRESSES_MAX]; /* of every name in nodes.test, in this order */
static pthread_mutex_t resolver = PTHREAD_MUTEX_INITIALIZER; /* it is silent while this is held */

/* Before libc's. The process remembers names, so each test has its own. */
int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints,
                struct addrinfo **out)
{
    struct addrinfo **last = out;
    if (!name || !strstr(name, ".nodes.test"))
        return EAI_NONAME;
    pthread_mutex_lock(&resolver);
    pthread_mutex_unlock(&resolver);
    *out = nullptr;
    for (size_t i = 0; i < ADDRESSES_MAX && addresses[i]; i++) {
        bool is_six = strchr(addresses[i], ':') != nullptr;
        if (hints && hints->ai_family == (is_six ? AF_INET : AF_INET6))
            continue;
        size_t len = is_six ? sizeof(struct sockaddr_in6) : sizeof(struct sockaddr_in);
        struct addrinfo *one = calloc(1, sizeof(*one) + sizeof(struct sockaddr_in6));
        must(one);
        struct sockaddr_in6 *six = (struct sockaddr_in6 *)(one + 1);
        struct sockaddr_in *four = (struct sockaddr_in *)(one + 1);
        one->ai_family = is_six ? AF_INET6 : AF_INET;
        one->ai_socktype = hints ? hints->ai_socktype : SOCK_STREAM;
        one->ai_addrlen = (socklen_t)len;
        one->ai_addr = (struct sockaddr *)(one + 1);
        one->ai_addr->sa_family = (sa_family_t)one->ai_family;
        four->sin_port = htons((uint16_t)(service ? strtoul(service, nullptr, 10) : 0));
        must(inet_pton(one->ai_family, addresses[i],
                       is_six ? (void *)&six->sin6_addr : (void *)&four->sin_addr) == 1);
        *last = one;
        last = &one->ai_next;
    }
    return *out ? 0 : EAI_NONAME;
}

void freeaddrinfo(struct addrinfo *list)
{
    while (list) {
        struct addrinfo *next = list->ai_next;
        free(list);
        list = next;
    }
}

/* An address of this machine that no other test uses as long as this one runs. */
static const char *own_address(unsigned number)
{
    static char texts[ADDRESSES_MAX][INET_ADDRSTRLEN];
    unsigned pid = (unsigned)getpid();
    must(number < ADDRESSES_MAX);
    snprintf(texts[number], sizeof(texts[number]), "127.%u.%u.%u", 1 + (pid >> 8) % 250, pid & 255,
             10 + number + 10 * ((pid >> 16) & 15));
    return texts[number];
}

static bool header_of(struct fake_node *n, unsigned request, const char *name, const char *value)
{
    char got[256];
    fake_request_header(fake_node_request(n, request), name, got);
    if (strcmp(got, value) == 0)
        return true;
    diag("%s: \"%s\", not \"%s\"", name, got, value);
    return false;
}

/* A node that hangs accepts connections, and then leaves the handshake unanswered. */
static void a_stalled_handshake_leads_to_the_next_address(void)
{
    struct sockaddr_in at = {.sin_family = AF_INET};
    socklen_t len = sizeof(at);
    char endpoint[64];
    int listening[2];
    for (unsigned i = 0; i < COUNT(listening); i++) {
        addresses[i] = own_address(i);
        listening[i] = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0);
        must(inet_pton(AF_INET, addresses[i], &at.sin_addr) == 1 &&
             bind(listening[i], (struct sockaddr *)&at, len) == 0 && listen(listening[i], 8) == 0 &&
             getsockname(listening[i], (struct sockaddr *)&at, &len) == 0);
    }
    snprintf(endpoint, sizeof(endpoint), "https://stalled.nodes.test:%u",
             (unsigned)ntohs(at.sin_port));
    begin(endpoint, 6000); /* leaves time for the second address after a pause of the machine */
    CHECK_EQ(put(slice_str("v")), ERR_UNREACHABLE);
    CHECK_EQ(reply.outcome, OUTCOME_NOT_APPLIED);
    for (unsigned i = 0; i < COUNT(listening); i++) {
        int fd = accept(listening[i], nullptr, nullptr);
        CHECK(fd >= 0 && close(fd) == 0);
        close(listening[i]);
    }
    end();
}

static void the_next_address_is_asked(void)
{
    char host[64], endpoint[128];
    for (unsigned i = 0; i < 3; i++)
        addresses[i] = own_address(i);
    struct fake_node *first = fake_node_start_at(addresses[0], 0, silent, 1);
    unsigned port = fake_node_port(first);
    struct fake_node *second = fake_node_start_at(addresses[1], port, silent, 1);
    struct fake_node *third = fake_node_start_at(addresses[2], port, answers, COUNT(answers));
    snprintf(host, sizeof(host), "silent.nodes.test:%u", port);
    snprintf(endpoint, sizeof(endpoint), "http://%s", host);
    begin(endpoint, 4000);
    CHECK_EQ(put(slice_str("v")), 0);
    CHECK_EQ(reply.sends, 3);
    REQUIRE(fake_node_request_count(first) == 1 && fake_node_request_count(second) == 1 &&
            fake_node_request_count(third) == 1);
    CHECK(header_of(first, 0, "Host", host) && header_of(third, 0, "Host", host));
    CHECK(strcmp(reply.endpoint, endpoint) == 0);
    CHECK_EQ(get(), 0); /* and stays the one */
    CHECK_EQ(reply.sends, 1);
    end();
    fake_node_stop(first);
    fake_node_stop(second);
    fake_node_stop(third);
}

/* Also behind one that answers, and is of no use. */
static void the_next_address_has_a_leader(void)
{
    static const struct fake_step refusals[] = {{FAKE_REPLY, 503, nullptr, NO_LEADER},
                                                {FAKE_REPLY, 503, nullptr, NO_LEADER}};
    char endpoint[64];
    addresses[0] = own_address(0);
    addresses[1] = own_address(1);
    addresses[2] = nullptr;
    struct fake_node *first = fake_node_start_at(addresses[0], 0, refusals, COUNT(refusals));
    struct fake_node *second =
        fake_node_start_at(addresses[1], fake_node_port(first), answers, COUNT(answers));
    snprintf(endpoint, sizeof(endpoint), "http://leaderless.nodes.test:%u", fake_node_port(first));
    begin(endpoint, 10000);
    CHECK_EQ(put(slice_str("v")), 0);
    CHECK_EQ(get(), 0);
    CHECK_EQ(fake_node_request_count(first), 1);
    CHECK_EQ(fake_node_request_count(second), 2);
    end();
    fake_node_stop(first);
    fake_node_stop(second);
}

/* Which may be one node that needs its time. */
static void two_families_are_no_two_nodes(void)
{
    char endpoint[64];
    addresses[0] = "::1";
    addresses[1] = own_address(0);
    addresses[2] = nullptr;
    struct fake_node *six = fake_node_start_at(addresses[0], 0, silent, 1);
    struct fake_node *four = fake_node_start_at(addresses[1], fake_node_port(six), silent, 1);
    snprintf(endpoint, sizeof(endpoint), "http://dual.nodes.test:%u", fake_node_port(six));
    begin(endpoint, 1000);
    CHECK(get() != 0);
    CHECK_EQ(reply.sends, 1);
    CHECK(strstr(err.text, endpoint));
    end();
    fake_node_stop(six);
    fake_node_stop(four);
}

static void several_nodes_of_both_families(void)
{
    char endpoint[64];
    addresses[0] = "::1";
    addresses[1] = own_address(0);
    addresses[2] = own_address(1);
    addresses[3] = nullptr;
    struct fake_node *six = fake_node_start_at(addresses[0], 0, silent, 1);
    struct fake_node *four = fake_node_start_at(addresses[1], fake_node_port(six), answers, 1);
    struct fake_node *other = fake_node_start_at(addresses[2], fake_node_port(six), answers, 1);
    snprintf(endpoint, sizeof(endpoint), "http://many.nodes.test:%u", fake_node_port(six));
    begin(endpoint, 3000);
    CHECK_EQ(get(), 0);
    CHECK_EQ(reply.sends, 2);
    end();
    fake_node_stop(six);
    fake_node_stop(four);
    fake_node_stop(other);
}

static void name_one_address(unsigned number)
{
    addresses[0] = own_address(number);
    for (size_t i = 1; i < ADDRESSES_MAX; i++)
        addresses[i] = nullptr;
}

static void await_lookups(const char *host)
{
    char none[1];
    while (names_copy((struct name){RESOLVER_ADDRESSES, host}, none, sizeof(none)) > 0)
        sched_yield();
}

/* The lookup that the failure has begun never ends, and neither a new client nor a child process waits for it. */
static void a_known_name_needs_no_resolver(void)
{
    static const struct fake_step closing[] = {{FAKE_REPLY_CLOSE, 200, "ETag: \"42\"\r\n", ITEM},
                                               {FAKE_REPLY_CLOSE, 200, "ETag: \"42\"\r\n", ITEM},
                                               {FAKE_REPLY_CLOSE, 200, "ETag: \"42\"\r\n", ITEM}};
    char endpoint[64], none[1];
    int status = -1;
    name_one_address(0);
    struct fake_node *node = fake_node_start_at(addresses[0], 0, closing, 1);
    struct fake_node *other = fake_node_start_at(addresses[0], 0, closing, COUNT(closing));
    snprintf(endpoint, sizeof(endpoint), "http://known.nodes.test:%u", fake_node_port(node));
    begin(endpoint, 10000);
    CHECK_EQ(get(), 0);
    pthread_mutex_lock(&resolver);
    fake_node_stop(node);
    CHECK_EQ(get(), ERR_UNREACHABLE);
    CHECK(strstr(err.text, "Failed to connect"));
    end();
    snprintf(endpoint, sizeof(endpoint), "http://known.nodes.test:%u", fake_node_port(other));
    begin(endpoint, 10000);
    CHECK_EQ(get(), 0);
    CHECK_EQ(get(), 0);
    end();
    const struct name name = {RESOLVER_ADDRESSES, "known.nodes.test"};
    CHECK(names_copy(name, none, sizeof(none)) > 0);
    const pid_t child = fork();
    if (child == 0)
        _exit(names_copy(name, endpoint, sizeof(endpoint)) > 0 ||
              strcmp(endpoint, addresses[0]) != 0);
    CHECK(waitpid(child, &status, 0) == child && status == 0);
    pthread_mutex_unlock(&resolver);
    await_lookups(name.subject);
    fake_node_stop(other);
}

static void a_new_address_is_followed_within_one_call(void)
{
    char endpoint[64];
    name_one_address(0);
    struct fake_node *node = fake_node_start_at(addresses[0], 0, answers, 1);
    const unsigned port = fake_node_port(node);
    snprintf(endpoint, sizeof(endpoint), "http://moved.nodes.test:%u", port);
    begin(endpoint, 10000);
    CHECK_EQ(get(), 0);
    fake_node_stop(node);
    name_one_address(1);
    node = fake_node_start_at(addresses[0], port, answers, 1);
    CHECK_EQ(put(slice_str("v")), 0);
    CHECK_EQ(reply.sends, 1);
    end();
    fake_node_stop(node);
}

static void an_old_answer_is_renewed_although_its_address_serves(void)
{
    char endpoint[64];
    name_one_address(0);
    struct fake_node *former = fake_node_start_at(addresses[0], 0, answers, 1);
    snprintf(endpoint, sizeof(endpoint), "http://aged.nodes.test:%u", fake_node_port(former));
    begin(endpoint, 10000);
    CHECK_EQ(get(), 0);
    end();
    name_one_address(1);
    struct fake_node *present =
        fake_node_start_at(addresses[0], fake_node_port(former), answers, 1);
    nanosleep(&(struct timespec){.tv_sec = 1}, nullptr); /* the answer becomes old */
    begin(endpoint, 10000);
    CHECK_EQ(get(), 0);
    CHECK_EQ(fake_node_request_count(present), 1);
    end();
    fake_node_stop(former);
    fake_node_stop(present);
}

/* ---- a node that is left over from an old cluster ---- */

#define OLD "RaftKV-Cluster: ffeeddccbbaa99887766554433221100\r\n"
#define ID  "00112233445566778899aabbccddeeff"
static const struct fake_step living[] = {
    {FAKE_REPLY, 200, "ETag: \"42\"\r\nRaftKV-Leader: a\r\nRaftKV-Cluster: " ID "\r\n", ITEM},
    {FAKE_REPLY, 200, "ETag: \"42\"\r\nRaftKV-Leader: a\r\nRaftKV-Cluster: " ID "\r\n", ITEM},
};

static void begin_with_two(const struct fake_node *first, const char *second, uint32_t timeout_ms)
{
    char endpoints[256];
    snprintf(endpoints, sizeof(endpoints), "%s,%s", fake_node_url(first), second);
    begin(endpoints, timeout_ms);
}

static void a_refusal_does_not_name_the_cluster(void)
{
    static const struct fake_step left_over[] = {{FAKE_REPLY, 503, OLD, NO_LEADER}};
    struct fake_node *first = fake_node_start(left_over, 1);
    struct fake_node *other = fake_node_start(living, COUNT(living));
    begin_with_two(first, fake_node_url(other), 10000);
    CHECK_EQ(put(slice_str("v")), 0);
    CHECK_EQ(get(), 0);
    REQUIRE(fake_node_request_count(other) == 2);
    CHECK(header_of(other, 0, "RaftKV-Cluster", ""));
    CHECK(header_of(other, 1, "RaftKV-Cluster", ID));
    end();
    fake_node_stop(first);
    fake_node_stop(other);
}

/* It tells its status without a leader, too. */
static void a_cluster_without_a_leader_is_left(void)
{
    static const struct fake_step left_over[] = {{FAKE_REPLY, 200, OLD, "{}"},
                                                 {FAKE_REPLY, 200, OLD, "{}"}};
    struct fake_node *first = fake_node_start(left_over, COUNT(left_over));
    struct fake_node *other = fake_node_start(living, COUNT(living));
    begin_with_two(first, fake_node_url(other), 10000);
    CHECK_EQ(client_read(client, "/status", &reply, &err), 0);
    CHECK_EQ(client_read(client, "/status", &reply, &err), 0);
    CHECK(header_of(first, 1, "RaftKV-Cluster", "ffeeddccbbaa99887766554433221100"));
    client_rotate_endpoint(client);
    CHECK_EQ(client_read(client, "/status", &reply, &err), 0);
    CHECK(header_of(other, 0, "RaftKV-Cluster", ""));
    end();
    fake_node_stop(first);
    fake_node_stop(other);
}

/* As an HTTP parser's refusal it would end the call; from all of them, it does. */
static void a_web_server_is_left(void)
{
    static const struct fake_step refuses[] = {{FAKE_STRANGER, 400, nullptr, "<html>"},
                                               {FAKE_STRANGER, 413, nullptr, "<html>"},
                                               {FAKE_STRANGER, 400, nullptr, "<html>"},
                                               {FAKE_STRANGER, 400, nullptr, "<html>"}};
    struct fake_node *first = fake_node_start(refuses, COUNT(refuses));
    struct fake_node *other = fake_node_start(living, COUNT(living));
    begin_with_two(first, fake_node_url(other), 10000);
    CHECK_EQ(put(slice_str("v")), 0);
    CHECK_EQ(reply.sends, 2);
    end();
    begin_with_two(first, fake_node_url(other), 10000);
    CHECK_EQ(client_change(client, CLIENT_POST, "/leader", slice_str("{}"), &reply, &err), 0);
    CHECK_EQ(reply.sends, 2);
    end();
    begin_with_two(first, fake_node_url(first), 10000);
    CHECK_EQ(client_exit_status(put(slice_str("v")), &reply), 2);
    CHECK_EQ(reply.outcome, OUTCOME_NOT_APPLIED);
    CHECK_EQ(reply.sends, 2);
    end();
    fake_node_stop(first);
    fake_node_stop(other);
}

/* What the cluster says in the end needs no explanation. */
static void an_answer_is_told_alone(void)
{
    static const struct fake_step none[] = {
        {FAKE_REPLY, 404, nullptr,
         "{\"error\":{\"code\":\"not_found\",\"message\":\"no such key\",\"retryable\":false}}"}};
    struct fake_node *first = fake_node_start(none, 1);
    char endpoints[256];
    snprintf(endpoints, sizeof(endpoints), "%s,%s", fake_refusing_url(), fake_node_url(first));
    begin(endpoints, 10000);
    CHECK_EQ(client_exit_status(get(), &reply), 1);
    CHECK(!strstr(err.text, fake_refusing_url()));
    end();
    fake_node_stop(first);
}

/* Either may be the reason. */
static void different_failures_are_both_told(void)
{
    struct fake_step left_over[50];
    for (size_t i = 0; i < COUNT(left_over); i++)
        left_over[i] = (struct fake_step){FAKE_REPLY, 503, OLD, NO_LEADER};
    struct fake_node *first = fake_node_start(left_over, COUNT(left_over));
    begin_with_two(first, fake_refusing_url(), 1000);
    CHECK(get() != 0);
    CHECK(strstr(err.text, "nobody leads") && strstr(err.text, fake_node_url(first)) &&
          strstr(err.text, fake_refusing_url()));
    end();
    fake_node_stop(first);
}

static const struct test_case cases[] = {
    {"a_stalled_handshake_leads_to_the_next_address",
     a_stalled_handshake_leads_to_the_next_address},
    {"a_refusal_does_not_name_the_cluster", a_refusal_does_not_name_the_cluster},
    {"a_cluster_without_a_leader_is_left", a_cluster_without_a_leader_is_left},
    {"a_web_server_is_left", a_web_server_is_left},
    {"an_answer_is_told_alone", an_answer_is_told_alone},
    {"different_failures_are_both_told", different_failures_are_both_told},
    {"slow_is_not_silent", slow_is_not_silent},
    {"the_next_address_is_asked", the_next_address_is_asked},
    {"the_next_address_has_a_leader", the_next_address_has_a_leader},
    {"two_families_are_no_two_nodes", two_families_are_no_two_nodes},
    {"several_nodes_of_both_families", several_nodes_of_both_families},
    {"a_known_name_needs_no_resolver", a_known_name_needs_no_resolver},
    {"a_new_address_is_followed_within_one_call", a_new_address_is_followed_within_one_call},
    {"an old answer is renewed although its address serves",
     an_old_answer_is_renewed_although_its_address_serves},
};
CASES_MAIN(cases)
