/*
 * Decides whether a certificate may be used from an address, as etcd does; see tls_peer_locate.
 *
 * The resolver can block for many seconds, so each lookup has a thread of its own, which nobody
 * joins. Connections with the same certificate and address share one lookup.
 */
#include <arpa/inet.h>
#include <fcntl.h>
#include <netdb.h>
#include <openssl/err.h>
#include <openssl/x509v3.h>
#include <resolv.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/net/tls/tls_internal.h"

enum {
    /* A member that has given up waiting for a slow resolver gets in at its next attempt. A failure
     * is never kept, because the name of a new pod often appears after its first connection. */
    MATCH_KEPT_US = 5000000,
    ANSWER_BYTES = 8192,
};

struct tls_origin {
    atomic_uint references;
    X509 *certificate;
    uint8_t address[16];
    int ended_fd; /* an eventfd that is never read, and so stays readable from the end on */
    atomic_bool matched;
    _Atomic uint64_t ended_us; /* 0 while the thread runs */
};

/* ---- names ---- */

static bool is_ipv4(const uint8_t address[16])
{
    static const uint8_t mapped[12] = {[10] = 0xff, 0xff};
    return memcmp(address, mapped, sizeof(mapped)) == 0;
}

static struct slice bytes_of(const uint8_t address[16])
{
    return is_ipv4(address) ? slice_of(address + 12, 4) : slice_of(address, 16);
}

/* Copies an alternative name if it is a host name. */
static bool host_at(const GENERAL_NAMES *names, int at, char out[NS_MAXDNAME])
{
    int type;
    const ASN1_STRING *value = GENERAL_NAME_get0_value(sk_GENERAL_NAME_value(names, at), &type);
    return type == GEN_DNS && ASN1_STRING_length(value) > 0 &&
           snprintf(out, NS_MAXDNAME, "%.*s", ASN1_STRING_length(value),
                    (const char *)ASN1_STRING_get0_data(value)) == ASN1_STRING_length(value) &&
           ASN1_STRING_length(value) < NS_MAXDNAME;
}

/* As in etcd, a wildcard stands for any number of labels here. */
static bool lists(const void *names, const char *found)
{
    char host[NS_MAXDNAME];
    for (int i = 0; i < sk_GENERAL_NAME_num((const GENERAL_NAMES *)names); i++) {
        if (!host_at(names, i, host))
            continue;
        bool wildcard = strncmp(host, "*.", 2) == 0;
        size_t len = strlen(host + wildcard), found_len = strlen(found);
        if (wildcard ? found_len > len && strcasecmp(found + found_len - len, host + 1) == 0
                     : strcasecmp(found, host) == 0)
            return true;
    }
    return false;
}

/* ---- the resolver ---- */

bool tls_origin_any_pointer(struct slice answer, bool (*wanted)(const void *, const char *),
                            const void *argument)
{
    if (answer.len < NS_HFIXEDSZ)
        return false;
    const uint8_t *start = answer.data, *end = start + answer.len, *at = start + NS_HFIXEDSZ;
    const int questions = start[4] << 8 | start[5], records = start[6] << 8 | start[7];
    char name[NS_MAXDNAME];
    for (int i = 0; i < questions + records; i++) { /* RFC 1035 §4.1 */
        int name_bytes = dn_expand(start, end, at, name, sizeof(name));
        int fixed_bytes = i < questions ? NS_QFIXEDSZ : NS_RRFIXEDSZ;
        if (name_bytes < 0 || end - at < name_bytes + fixed_bytes)
            return false;
        const uint8_t *fixed = at + name_bytes;
        at = fixed + fixed_bytes;
        if (i < questions)
            continue;
        int type = fixed[0] << 8 | fixed[1], data_bytes = fixed[8] << 8 | fixed[9];
        if (end - at < data_bytes)
            return false;
        if (type == ns_t_ptr && dn_expand(start, end, at, name, sizeof(name)) == data_bytes &&
            wanted(argument, name))
            return true;
        at += data_bytes;
    }
    return false;
}

/* The C library returns only the first PTR record, but a pod has one for each of its services. */
static bool named_by_dns(const GENERAL_NAMES *names, struct slice address)
{
    const uint8_t *a = address.data;
    uint8_t answer[ANSWER_BYTES];
    char question[NS_MAXDNAME];
    if (address.len == 4 ? a[0] == IN_LOOPBACKNET : memcmp(a, &in6addr_loopback, 16) == 0)
        return false; /* no server is responsible for these (RFC 6303) */
    if (address.len == 4) {
        snprintf(question, sizeof(question), "%u.%u.%u.%u.in-addr.arpa", a[3], a[2], a[1], a[0]);
    } else {
        for (size_t i = 0; i < 16; i++)
            snprintf(question + 4 * i, sizeof(question) - 4 * i, "%x.%x.ip6.arpa", a[15 - i] & 15U,
                     (unsigned)a[15 - i] >> 4);
    }
    int len = res_query(question, ns_c_in, ns_t_ptr, answer, sizeof(answer));
    return len > 0 &&
           tls_origin_any_pointer(slice_of(answer, len < ANSWER_BYTES ? (size_t)len : ANSWER_BYTES),
                                  lists, names);
}

static bool address_has_name(const GENERAL_NAMES *names, struct slice address)
{
    struct hostent entry, *found = nullptr;
    char space[ANSWER_BYTES];
    int error;
    gethostbyaddr_r(address.data, (socklen_t)address.len, address.len == 4 ? AF_INET : AF_INET6,
                    &entry, space, sizeof(space), &found, &error);
    if (!found)
        return false;
    for (char **alias = found->h_aliases; *alias; alias++)
        if (lists(names, *alias))
            return true;
    return lists(names, found->h_name) || named_by_dns(names, address);
}

static bool name_has_address(const char *host, struct slice address)
{
    const struct addrinfo hints = {.ai_family = address.len == 4 ? AF_INET : AF_INET6,
                                   .ai_socktype = SOCK_STREAM};
    struct addrinfo *found;
    bool has = false;
    if (getaddrinfo(host, nullptr, &hints, &found) != 0)
        return false;
    for (const struct addrinfo *a = found; a && !has; a = a->ai_next) {
        const void *bytes = address.len == 4
                                ? (const void *)&((struct sockaddr_in *)a->ai_addr)->sin_addr
                                : (const void *)&((struct sockaddr_in6 *)a->ai_addr)->sin6_addr;
        has = a->ai_family == hints.ai_family && memcmp(bytes, address.data, address.len) == 0;
    }
    freeaddrinfo(found);
    return has;
}

static void *look_up(void *origin)
{
    struct tls_origin *o = origin;
    GENERAL_NAMES *names = X509_get_ext_d2i(o->certificate, NID_subject_alt_name, nullptr, nullptr);
    char host[NS_MAXDNAME];
    bool matched = address_has_name(names, bytes_of(o->address));
    for (int i = 0; !matched && i < sk_GENERAL_NAME_num(names); i++)
        matched = host_at(names, i, host) && host[0] != '*' &&
                  name_has_address(host, bytes_of(o->address));
    GENERAL_NAMES_free(names);
    o->matched = matched;
    o->ended_us = clock_now_us();
    ASSERT(eventfd_write(o->ended_fd, 1) == 0);
    tls_origin_release(o);
    return nullptr;
}

/* ---- lookups ---- */

void tls_origin_release(struct tls_origin *o)
{
    if (!o || atomic_fetch_sub(&o->references, 1) > 1)
        return;
    X509_free(o->certificate);
    close(o->ended_fd);
    mem_free(o);
}

/* Returns NULL if the process has no descriptor or thread left. */
static struct tls_origin *start(X509 *certificate, const uint8_t address[16])
{
    pthread_t thread;
    sigset_t all, before;
    int fd = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
    if (fd < 0)
        return nullptr;
    struct tls_origin *o = mem_zalloc(sizeof(*o));
    atomic_init(&o->references, 2); /* the caller's and the thread's */
    X509_up_ref(certificate);
    o->certificate = certificate;
    o->ended_fd = fd;
    memcpy(o->address, address, sizeof(o->address));
    sigfillset(&all); /* only the home loop handles signals */
    pthread_sigmask(SIG_SETMASK, &all, &before);
    int failed = pthread_create(&thread, nullptr, look_up, o);
    pthread_sigmask(SIG_SETMASK, &before, nullptr);
    if (failed) {
        o->references = 1;
        tls_origin_release(o);
        return nullptr;
    }
    pthread_detach(thread);
    return o;
}

struct tls_origin *tls_origin_find(struct tls *t, X509 *certificate, const uint8_t address[16])
{
    struct tls_origin *found = nullptr, **vacant = nullptr;
    pthread_mutex_lock(&t->mutex);
    for (struct tls_origin **at = t->origins; !found && at < t->origins + TLS_ORIGINS_MAX; at++) {
        uint64_t ended_us = *at ? (*at)->ended_us : 0;
        if (ended_us != 0 && (!(*at)->matched || clock_now_us() - ended_us > MATCH_KEPT_US)) {
            tls_origin_release(*at);
            *at = nullptr;
        }
        if (!*at)
            vacant = at;
        else if (memcmp((*at)->address, address, 16) == 0 &&
                 X509_cmp((*at)->certificate, certificate) == 0)
            found = *at;
    }
    if (!found && vacant)
        found = *vacant = start(certificate, address);
    if (found)
        atomic_fetch_add(&found->references, 1);
    pthread_mutex_unlock(&t->mutex);
    return found;
}

/* A loop can watch a descriptor only once, so each connection gets a duplicate. */
int tls_origin_descriptor(const struct tls_origin *o)
{
    return o && o->ended_us == 0 ? fcntl(o->ended_fd, F_DUPFD_CLOEXEC, 0) : -1;
}

bool tls_origin_matched(const struct tls_origin *o)
{
    return o && o->matched;
}

enum tls_place tls_origin_place(X509 *certificate, const uint8_t address[16])
{
    GENERAL_NAMES *names = X509_get_ext_d2i(certificate, NID_subject_alt_name, nullptr, nullptr);
    const struct slice bytes = bytes_of(address);
    bool has_host = false, has_address = false;
    for (int i = 0; i < sk_GENERAL_NAME_num(names); i++) {
        has_host |= sk_GENERAL_NAME_value(names, i)->type == GEN_DNS;
        has_address |= sk_GENERAL_NAME_value(names, i)->type == GEN_IPADD;
    }
    GENERAL_NAMES_free(names);
    bool listed = X509_check_ip(certificate, bytes.data, bytes.len, 0) == 1;
    ERR_clear_error();
    if (listed || (!has_host && !has_address))
        return TLS_PLACE_ALLOWED;
    bool over_ip = memcmp(address, &in6addr_any, 16) != 0;
    return has_host && over_ip ? TLS_PLACE_BY_NAME : TLS_PLACE_REFUSED;
}
