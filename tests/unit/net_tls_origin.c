/* The addresses from which a certificate may be used. This file takes the place of the resolver. */
#include <arpa/inet.h>
#include <netdb.h>
#include <poll.h>
#include <resolv.h>
#include <semaphore.h>
#include <string.h>
#include <unistd.h>

#include "lib/net/tls/certs_internal.h"
#include "lib/net/tls/tls_internal.h"
#include "tests/support/cases.h"

static sem_t answers; /* each lookup waits for one */

/* The address 192.0.2.1 has two names, and no other address has one. */
int gethostbyaddr_r(const void *addr, socklen_t len, int, struct hostent *result_buf, char *buf,
                    size_t buflen, struct hostent **result, int *h_errnop)
{
    static char first[] = "first.service.test", *none[] = {nullptr};
    memset(buf, 0, buflen);
    sem_wait(&answers);
    *result_buf = (struct hostent){.h_name = first, .h_aliases = none};
    *result = len == 4 && memcmp(addr, "\xc0\0\2\1", 4) == 0 ? result_buf : nullptr;
    *h_errnop = HOST_NOT_FOUND;
    return 0;
}

int res_query(const char *dname, int class, int type, unsigned char *answer, int anslen)
{
    static const char message[] = "\0\0\x81\x80\0\1\0\2\0\0\0\0"
                                  "\0011\0012\0010\003192\7in-addr\4arpa\0\0\14\0\1"
                                  "\xc0\14\0\14\0\1\0\0\0\1\0\24\5first\7service\4test\0"
                                  "\xc0\14\0\14\0\1\0\0\0\1\0\21\1a\3pod\4etcd\4test";
    if (strcmp(dname, "1.2.0.192.in-addr.arpa") != 0 || class != ns_c_in || type != ns_t_ptr ||
        anslen < (int)sizeof(message))
        return -1;
    memcpy(answer, message, sizeof(message));
    return sizeof(message);
}

/* The name forward.test has the address 192.0.2.2. */
int getaddrinfo(const char *name, const char *service, const struct addrinfo *req,
                struct addrinfo **pai)
{
    static thread_local struct sockaddr_in address;
    static thread_local struct addrinfo entry;
    if (service || req->ai_family != AF_INET || strcmp(name, "forward.test") != 0)
        return EAI_NONAME;
    inet_pton(AF_INET, "192.0.2.2", &address.sin_addr);
    entry = (struct addrinfo){.ai_family = AF_INET, .ai_addr = (struct sockaddr *)&address};
    *pai = &entry;
    return 0;
}

void freeaddrinfo(struct addrinfo *ai)
{
    ai->ai_addr = nullptr;
}

static struct tls *begin(const char *hosts, struct certs_pair *pair)
{
    const struct certs_subject subject = {.name = "n", .hosts = hosts};
    struct tls *t;
    sem_init(&answers, 0, 0);
    REQUIRE(certs_issue(pair, &subject, time(nullptr) + 60, pair, nullptr) == 0);
    REQUIRE(tls_new(&(struct tls_files){.serves = true}, &t, nullptr) == 0);
    return t;
}

static struct tls_origin *find(struct tls *t, X509 *certificate, uint8_t last)
{
    const uint8_t address[16] = {[10] = 0xff, 0xff, 192, 0, 2, last};
    CHECK_EQ(tls_origin_place(certificate, address), TLS_PLACE_BY_NAME);
    return tls_origin_find(t, certificate, address);
}

static bool outcome(struct tls_origin *o)
{
    struct pollfd ended = {.fd = tls_origin_descriptor(o), .events = POLLIN};
    if (ended.fd >= 0) {
        CHECK_EQ(poll(&ended, 1, 60000), 1);
        close(ended.fd);
    }
    bool matched = tls_origin_matched(o);
    tls_origin_release(o);
    return matched;
}

static void names_must_lead_to_the_address(void)
{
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
        {"other.test,forward.test", 2, true},
        {"192.0.2.9,forward.test", 3, false},
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct certs_pair pair = {};
        struct tls *t = begin(rows[i].hosts, &pair);
        sem_post(&answers);
        CHECK_EQ(outcome(find(t, pair.certificate, rows[i].from)), rows[i].matched);
        certs_pair_release(&pair);
        tls_free(t);
    }
}

static void a_silent_resolver_blocks_nobody_and_admits_nobody(void)
{
    struct certs_pair pair = {};
    struct tls *t = begin("forward.test", &pair);
    struct tls_origin *all[TLS_ORIGINS_MAX];
    for (unsigned i = 0; i < TLS_ORIGINS_MAX; i++)
        all[i] = find(t, pair.certificate, (uint8_t)i);
    struct tls_origin *again = find(t, pair.certificate, 2);
    CHECK(again == all[2] && !tls_origin_matched(again));
    CHECK(!find(t, pair.certificate, TLS_ORIGINS_MAX));
    for (int i = 0; i < TLS_ORIGINS_MAX; i++)
        sem_post(&answers);
    for (int i = 0; i < TLS_ORIGINS_MAX; i++)
        CHECK_EQ(outcome(all[i]), i == 2);
    CHECK(outcome(again));

    struct tls_origin *repeated = find(t, pair.certificate, 3); /* a failure is not kept */
    int fd = tls_origin_descriptor(repeated);
    CHECK(fd >= 0 && close(fd) == 0);
    sem_post(&answers);
    CHECK(!outcome(repeated));
    certs_pair_release(&pair);
    tls_free(t);
}

static const struct test_case cases[] = {
    {"names_must_lead_to_the_address", names_must_lead_to_the_address},
    {"a_silent_resolver_blocks_nobody_and_admits_nobody",
     a_silent_resolver_blocks_nobody_and_admits_nobody},
};
CASES_MAIN(cases)
