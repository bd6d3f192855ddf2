/* The addresses from which a certificate may be used. This file takes the place of the resolver. */
#include <arpa/inet.h>
#include <netdb.h>
#include <poll.h>
#include <resolv.h>
#include <sched.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/mem.h"
#include "lib/net/names.h"
#include "lib/net/tls/certs_internal.h"
#include "lib/net/tls/tls_internal.h"
#include "tests/support/cases.h"

enum mode {
    UP,
    FAILING,
    FAILING_QUIETLY, /* a later source in nsswitch.conf turns the failure into an unknown name */
    MOVED,           /* the names have other addresses, and the addresses other names */
    GONE,
};

static _Atomic enum mode mode;
static atomic_bool has_ipv6; /* the queries for AAAA are answered in every mode */

static int h_errno_of_mode(void)
{
    return mode == FAILING || mode == FAILING_QUIETLY ? TRY_AGAIN : HOST_NOT_FOUND;
}

/* The address 192.0.2.1 has two names, and no other address has one. */
int gethostbyaddr_r(const void *addr, socklen_t len, int, struct hostent *result_buf, char *buf,
                    size_t buflen, struct hostent **result, int *h_errnop)
{
    static char first[] = "first.service.test", other[] = "other.test", *none[] = {nullptr};
    const bool exists = len == 4 && memcmp(addr, "\xc0\0\2\1", 4) == 0;
    memset(buf, 0, buflen);
    *result_buf = (struct hostent){.h_name = mode == UP ? first : other, .h_aliases = none};
    *result = exists && (mode == UP || mode == MOVED) ? result_buf : nullptr;
    *h_errnop = mode == FAILING ? TRY_AGAIN : HOST_NOT_FOUND;
    return 0;
}

int res_nquerydomain(res_state, const char *, const char *, int, int, unsigned char *, int)
{
    h_errno = h_errno_of_mode();
    return -1;
}

int res_query(const char *dname, int class, int type, unsigned char *answer, int anslen)
{
    static const char message[] = "\0\0\x81\x80\0\1\0\2\0\0\0\0"
                                  "\0011\0012\0010\003192\7in-addr\4arpa\0\0\14\0\1"
                                  "\xc0\14\0\14\0\1\0\0\0\1\0\24\5first\7service\4test\0"
                                  "\xc0\14\0\14\0\1\0\0\0\1\0\21\1a\3pod\4etcd\4test";
    h_errno = h_errno_of_mode();
    if (mode != UP || strcmp(dname, "1.2.0.192.in-addr.arpa") != 0 || class != ns_c_in ||
        type != ns_t_ptr || anslen < (int)sizeof(message))
        return -1;
    memcpy(answer, message, sizeof(message));
    return sizeof(message);
}

/* The name forward.test has the address 192.0.2.2, and a lookup of hangs.test never ends. */
int getaddrinfo(const char *name, const char *, const struct addrinfo *req, struct addrinfo **pai)
{
    static thread_local struct sockaddr_in four;
    static thread_local struct sockaddr_in6 six;
    static thread_local struct addrinfo entry;
    while (strcmp(name, "hangs.test") == 0)
        pause();
    *pai = nullptr;
    if (has_ipv6 && req->ai_family != AF_INET) {
        inet_pton(AF_INET6, "2001:db8::2", &six.sin6_addr);
        entry = (struct addrinfo){.ai_family = AF_INET6, .ai_addr = (struct sockaddr *)&six};
    } else if (strcmp(name, "forward.test") == 0 && (mode == UP || mode == MOVED)) {
        inet_pton(AF_INET, mode == UP ? "192.0.2.2" : "192.0.2.22", &four.sin_addr);
        entry = (struct addrinfo){.ai_family = AF_INET, .ai_addr = (struct sockaddr *)&four};
    } else {
        return mode == FAILING ? EAI_AGAIN : EAI_NONAME;
    }
    *pai = &entry;
    return 0;
}

void freeaddrinfo(struct addrinfo *ai)
{
    ai->ai_addr = nullptr;
}

/* Issues a new certificate each time, as a renewal would. */
static struct tls_origin *connect_from(const char *hosts, uint8_t last, int *ended_fd)
{
    const uint8_t address[16] = {[10] = 0xff, 0xff, 192, 0, 2, last};
    const struct certs_subject subject = {.name = "n", .hosts = hosts};
    struct certs_pair pair = {};
    REQUIRE(certs_issue(&pair, &subject, time(nullptr) + 60, &pair, nullptr) == 0);
    CHECK_EQ(tls_origin_place(pair.certificate, address), TLS_PLACE_BY_NAME);
    struct tls_origin *o = tls_origin_new(pair.certificate, address, ended_fd);
    certs_pair_release(&pair);
    return o;
}

static bool outcome(struct tls_origin *o, int ended_fd)
{
    if (ended_fd >= 0) {
        CHECK_EQ(poll(&(struct pollfd){.fd = ended_fd, .events = POLLIN}, 1, 60000), 1);
        close(ended_fd);
    }
    const bool matched = tls_origin_matched(o);
    tls_origin_free(o);
    return matched;
}

static bool is_admitted(const char *hosts, uint8_t last)
{
    int fd;
    struct tls_origin *o = connect_from(hosts, last, &fd);
    return outcome(o, fd);
}

static bool is_admitted_at_once(const char *hosts, uint8_t last)
{
    int fd;
    struct tls_origin *o = connect_from(hosts, last, &fd);
    return outcome(o, fd) && fd < 0;
}

static void await_lookup(struct name name)
{
    for (bool pending = true; pending; sched_yield()) {
        const struct names_answer answer = names_get(name);
        mem_free(answer.items);
        pending = answer.pending;
    }
}

static void look_up_now(struct name name)
{
    await_lookup(name);
    CHECK(names_look_up(name, 0));
    await_lookup(name);
}

/* Brings the cache up to date, as names_refresh does within seconds. */
static void switch_to(enum mode next)
{
    mode = next;
    look_up_now((struct name){RESOLVER_IPV4, "forward.test"});
    look_up_now((struct name){RESOLVER_NAMES, "192.0.2.1"});
    look_up_now((struct name){RESOLVER_POINTERS, "192.0.2.1"});
}

static const struct {
    const char *hosts;
    uint8_t from;
    bool matched;
} rows[] = {
    {"first.service.test", 1, true},
    {"first.service.test", 2, false},
    {"a.pod.etcd.test", 1, true},
    {"*.etcd.test", 1, true},
    {"*.tcd.test", 1, false},
    {"*.etcd.test", 3, false},
    {"unknown.test,forward.test", 2, true},
    {"192.0.2.9,forward.test", 3, false},
};
enum { ROWS = sizeof(rows) / sizeof(rows[0]) };

static void names_must_lead_to_the_address(void)
{
    mode = UP;
    for (size_t i = 0; i < ROWS; i++)
        CHECK_EQ(is_admitted(rows[i].hosts, rows[i].from), rows[i].matched);
}

static void a_match_outlasts_failures_and_they_are_reported(void)
{
    struct err what;
    for (enum mode failing = FAILING; failing <= FAILING_QUIETLY; failing++) {
        switch_to(UP);
        CHECK(!names_trouble(&what));
        switch_to(failing);
        for (size_t i = 0; i < ROWS; i++)
            CHECK_EQ(is_admitted_at_once(rows[i].hosts, rows[i].from), rows[i].matched);
        CHECK(names_trouble(&what) && strstr(what.text, "DNS fails"));
    }
}

static void a_definite_answer_ends_a_match_and_no_failure_revives_it(void)
{
    for (enum mode other = MOVED; other <= GONE; other++) {
        switch_to(UP);
        switch_to(other);
        for (size_t i = 0; i < ROWS; i++)
            CHECK(!is_admitted(rows[i].hosts, rows[i].from));
        switch_to(FAILING);
        for (size_t i = 0; i < ROWS; i++)
            CHECK(!is_admitted(rows[i].hosts, rows[i].from));
        names_must_lead_to_the_address(); /* a refusal is not kept */
    }
}

static void a_silent_resolver_delays_no_match_and_admits_nobody_else(void)
{
    int fd, abandoned_fd;
    switch_to(UP);
    resolver_silence(true);
    struct tls_origin *stranger = connect_from("forward.test", 3, &fd);
    CHECK(fd >= 0 && !tls_origin_matched(stranger));
    tls_origin_free(connect_from("forward.test", 4, &abandoned_fd));
    CHECK_EQ(close(abandoned_fd), 0);
    CHECK(is_admitted_at_once("forward.test", 2) && is_admitted_at_once("*.etcd.test", 1));
    resolver_silence(false);
    CHECK(!outcome(stranger, fd));
}

static void a_name_that_hangs_does_not_delay_the_others(void)
{
    switch_to(GONE);
    mode = UP;
    CHECK(is_admitted("hangs.test,forward.test", 2));
}

static bool has_addresses(struct name name, const char *expected)
{
    look_up_now(name);
    const struct names_answer answer = names_get(name);
    const bool same = answer.items && strcmp(answer.items, expected) == 0;
    mem_free(answer.items);
    return same;
}

static void half_an_answer_keeps_the_other_family(void)
{
    const struct name name = {RESOLVER_ADDRESSES, "forward.test"};
    mode = UP;
    CHECK(has_addresses(name, "192.0.2.2"));
    has_ipv6 = true;
    mode = FAILING;
    CHECK(has_addresses(name, "192.0.2.2,2001:db8::2"));
    mode = GONE;
    CHECK(has_addresses(name, "2001:db8::2"));
    has_ipv6 = false;
}

static void strangers_do_not_evict_a_match(void)
{
    char host[32];
    switch_to(UP);
    CHECK(is_admitted("forward.test", 2));
    mode = FAILING;
    resolver_silence(true);
    unsigned started = 0;
    for (unsigned i = 0; i < 5 * NAMES_LOOKUPS_MAX; i++) {
        snprintf(host, sizeof(host), "%u.test", i);
        started += names_look_up((struct name){RESOLVER_IPV4, host}, 0);
    }
    CHECK(started > 0 && started <= NAMES_LOOKUPS_MAX);
    CHECK(is_admitted_at_once("forward.test", 2));
    resolver_silence(false);
}

static const struct test_case cases[] = {
    {"names_must_lead_to_the_address", names_must_lead_to_the_address},
    {"a_match_outlasts_failures_and_they_are_reported",
     a_match_outlasts_failures_and_they_are_reported},
    {"a_definite_answer_ends_a_match_and_no_failure_revives_it",
     a_definite_answer_ends_a_match_and_no_failure_revives_it},
    {"a_silent_resolver_delays_no_match_and_admits_nobody_else",
     a_silent_resolver_delays_no_match_and_admits_nobody_else},
    {"a_name_that_hangs_does_not_delay_the_others", a_name_that_hangs_does_not_delay_the_others},
    {"half_an_answer_keeps_the_other_family", half_an_answer_keeps_the_other_family},
    {"strangers_do_not_evict_a_match", strangers_do_not_evict_a_match},
};
CASES_MAIN(cases)
