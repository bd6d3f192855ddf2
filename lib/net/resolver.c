/*
 * Questions to the system's resolver; see resolver.h.
 *
 * The C library reports only what the last source in nsswitch.conf has said, so with "files dns myhostname" an outage of
 * DNS looks like an unknown name. It also reports success if only one of the queries for A and AAAA is answered. An
 * answer that has lost something is therefore definite only if direct queries confirm the loss.
 */
#include "lib/net/resolver.h"

#include <arpa/inet.h>
#include <netdb.h>
#include <pthread.h>
#include <resolv.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>

enum { MESSAGE_BYTES = 8192 };

/* ---- faults ---- */

static struct {
    pthread_mutex_t mutex;
    pthread_cond_t speaks;
    bool enabled;
    bool silent;
} faults = {.mutex = PTHREAD_MUTEX_INITIALIZER, .speaks = PTHREAD_COND_INITIALIZER};

void resolver_faults_enable(void)
{
    faults.enabled = true;
}

bool resolver_has_faults(void)
{
    return faults.enabled;
}

void resolver_silence(bool silent)
{
    pthread_mutex_lock(&faults.mutex);
    faults.silent = silent;
    pthread_mutex_unlock(&faults.mutex);
    pthread_cond_broadcast(&faults.speaks);
}

static void await_end_of_silence(void)
{
    pthread_mutex_lock(&faults.mutex);
    while (faults.silent)
        pthread_cond_wait(&faults.speaks, &faults.mutex);
    pthread_mutex_unlock(&faults.mutex);
}

/* ---- lists ---- */

struct slice resolver_next_item(const char **list)
{
    const struct slice item = slice_of(*list, strcspn(*list, ","));
    *list += item.len + ((*list)[item.len] == ',');
    return item;
}

/* Appends an item to the list. An item is left out if it does not fit, or if it has a comma and so
 * would be read as two. */
static void add_item(struct buf *answer, struct slice item)
{
    if (item.len > 0 && !memchr(item.data, ',', item.len))
        buf_printf(answer, "%s%.*s", answer->len > 0 ? "," : "", (int)item.len,
                   (const char *)item.data);
}

/* ---- messages ---- */

/* Returns the number of answers of this type. If `names` is not NULL, the data of each is a name, which is added to it. */
static unsigned read_records(struct slice message, int wanted, struct buf *names)
{
    if (message.len < NS_HFIXEDSZ)
        return 0;
    const uint8_t *start = message.data, *end = start + message.len, *at = start + NS_HFIXEDSZ;
    const int questions = start[4] << 8 | start[5], records = start[6] << 8 | start[7];
    char name[NS_MAXDNAME];
    unsigned count = 0;
    for (int i = 0; i < questions + records; i++) { /* RFC 1035 §4.1 */
        int name_bytes = dn_expand(start, end, at, name, sizeof(name));
        int fixed_bytes = i < questions ? NS_QFIXEDSZ : NS_RRFIXEDSZ;
        if (name_bytes < 0 || end - at < name_bytes + fixed_bytes)
            break;
        const uint8_t *fixed = at + name_bytes;
        at = fixed + fixed_bytes;
        if (i < questions)
            continue;
        int type = fixed[0] << 8 | fixed[1], data_bytes = fixed[8] << 8 | fixed[9];
        if (end - at < data_bytes)
            break;
        count += type == wanted;
        if (type == wanted && names && dn_expand(start, end, at, name, sizeof(name)) == data_bytes)
            add_item(names, slice_str(name));
        at += data_bytes;
    }
    return count;
}

void resolver_read_pointers(struct slice message, struct buf *answer)
{
    read_records(message, ns_t_ptr, answer);
}

/* ---- the addresses of a name ---- */

/* Returns whether a query with this result has had a definite response. */
static bool is_response(int len)
{
    return len >= 0 || h_errno == HOST_NOT_FOUND || h_errno == NO_DATA;
}

static bool is_of_type(struct slice address, int type)
{
    return (memchr(address.data, ':', address.len) != nullptr) == (type == ns_t_aaaa);
}

static bool has_type(const char *addresses, int type)
{
    while (*addresses)
        if (is_of_type(resolver_next_item(&addresses), type))
            return true;
    return false;
}

static bool has_item(const char *list, struct slice item)
{
    while (*list)
        if (slice_compare(resolver_next_item(&list), item) == 0)
            return true;
    return false;
}

struct survey {
    bool failed, found; /* a query has had no response; one has had an address */
};

/* Queries the host in each search domain, and then as a bare name. Each is asked separately,
 * because res_search reports the outcome for the bare name even if a search domain has failed. */
static struct survey ask_domains(res_state state, const char *host, int type)
{
    uint8_t message[MESSAGE_BYTES];
    struct survey s = {};
    const bool is_absolute = host[strlen(host) - 1] == '.';
    for (char **domain = state->dnsrch; !s.found; domain++) {
        const char *suffix = is_absolute ? nullptr : *domain;
        const int len =
            res_nquerydomain(state, host, suffix, ns_c_in, type, message, sizeof(message));
        s.failed |= !is_response(len);
        s.found = len > 0 && read_records(slice_of(message, MIN((size_t)len, sizeof(message))),
                                          type, nullptr) > 0;
        if (!suffix)
            break;
    }
    return s;
}

/* Makes one of the configured name servers the first. The C library keeps a server's address in the
 * second array if it is one of IPv6. */
static void put_server_first(res_state state, int server)
{
    struct sockaddr_in6 *first = state->_u._ext.nsaddrs[0];
    state->nsaddr_list[0] = state->nsaddr_list[server];
    state->_u._ext.nsaddrs[0] = state->_u._ext.nsaddrs[server];
    state->_u._ext.nsaddrs[server] = first;
}

/* Asks one of the configured name servers, once. If there is no server with that number, nothing is
 * found. */
static struct survey ask_server(int server, const char *host, int type)
{
    struct __res_state state = {};
    struct survey s = {};
    if (res_ninit(&state) != 0)
        return (struct survey){.failed = true};
    const int servers = state.nscount;
    if (server < servers) {
        put_server_first(&state, server);
        state.nscount = state.retry = 1;
        s = ask_domains(&state, host, type);
    }
    state.nscount = servers;
    res_nclose(&state);
    return s;
}

/* Returns whether every name server denies that the host has such an address. One denial is not
 * enough, because a fallback server may not know the cluster's zone. */
static bool all_servers_deny(const char *host, int type)
{
    struct survey s = {};
    for (int server = 0; server < MAXNS && !s.failed && !s.found; server++)
        s = ask_server(server, host, type);
    return !s.failed && !s.found;
}

/* Returns whether the first server has failed while some query has found an address. A fallback
 * server may have other addresses for the name, and so may a wildcard in a later search domain. If
 * no server has any, the answer is from another source, such as the hosts file. */
static bool may_be_fallback(const char *host, int type)
{
    struct survey s = ask_server(0, host, type);
    const bool failed = s.failed;
    for (int server = 1; failed && server < MAXNS && !s.found; server++)
        s = ask_server(server, host, type);
    return failed && s.found;
}

/* Returns false, and adds the former addresses of this type to `kept`, if some have vanished while DNS fails. */
static bool confirm_type(const char *host, int type, const char *last, const char *found,
                         struct buf *kept)
{
    bool has_lost = false;
    for (const char *rest = last; *rest;) {
        const struct slice address = resolver_next_item(&rest);
        has_lost |= is_of_type(address, type) && !has_item(found, address);
    }
    if (!has_lost ||
        (has_type(found, type) ? !may_be_fallback(host, type) : all_servers_deny(host, type)))
        return true;
    while (*last) {
        const struct slice address = resolver_next_item(&last);
        if (is_of_type(address, type))
            add_item(kept, address);
    }
    return false;
}

/* Builds the answer from `found` and `last`, and returns whether it is definite. Former addresses
 * that are in doubt come before the new ones, at which a stranger may accept connections. */
static bool confirm(const char *host, const char *last, const char *found, struct buf *answer)
{
    const bool has_ipv4 = confirm_type(host, ns_t_a, last, found, answer);
    const bool has_ipv6 = confirm_type(host, ns_t_aaaa, last, found, answer);
    while (*found) {
        const struct slice address = resolver_next_item(&found);
        if (answer->len == 0 || !has_item((const char *)answer->data, address))
            add_item(answer, address);
    }
    return has_ipv4 && has_ipv6;
}

static bool find_addresses(const char *host, int family, const char *last, struct buf *answer)
{
    const struct addrinfo hints = {.ai_family = family, .ai_socktype = SOCK_STREAM};
    struct addrinfo *found = nullptr;
    const int code = getaddrinfo(host, nullptr, &hints, &found);
    if (code != 0 && code != EAI_NONAME && code != EAI_NODATA && code != EAI_ADDRFAMILY)
        return false;
    struct buf list;
    buf_init(&list, MESSAGE_BYTES);
    for (const struct addrinfo *a = found; a; a = a->ai_next) {
        char text[INET6_ADDRSTRLEN];
        const void *bytes = a->ai_family == AF_INET6
                                ? (const void *)&((struct sockaddr_in6 *)a->ai_addr)->sin6_addr
                                : (const void *)&((struct sockaddr_in *)a->ai_addr)->sin_addr;
        if (inet_ntop(a->ai_family, bytes, text, sizeof(text)))
            add_item(&list, slice_str(text));
    }
    if (found)
        freeaddrinfo(found);
    const bool definite = confirm(host, last, list.len > 0 ? (const char *)list.data : "", answer);
    buf_release(&list);
    return definite;
}

/* ---- the names of an address ---- */

/* Converts a numeric address, and returns its length in bytes. */
static socklen_t parse_address(const char *text, uint8_t out[16])
{
    if (inet_pton(AF_INET, text, out) == 1)
        return 4;
    inet_pton(AF_INET6, text, out);
    return 16;
}

/* Adds the PTR records of the address to `answer`, and returns whether a name server has responded.
 * `answer` may be NULL. */
static bool find_pointers(const char *address, struct buf *answer)
{
    uint8_t a[16] = {}, message[MESSAGE_BYTES];
    char question[NS_MAXDNAME];
    const bool is_ipv4 = parse_address(address, a) == 4;
    if (is_ipv4 ? a[0] == IN_LOOPBACKNET : memcmp(a, &in6addr_loopback, 16) == 0)
        return true; /* no server is responsible for these (RFC 6303) */
    if (is_ipv4) {
        snprintf(question, sizeof(question), "%u.%u.%u.%u.in-addr.arpa", a[3], a[2], a[1], a[0]);
    } else {
        for (size_t i = 0; i < 16; i++)
            snprintf(question + 4 * i, sizeof(question) - 4 * i, "%x.%x.ip6.arpa", a[15 - i] & 15U,
                     (unsigned)a[15 - i] >> 4);
    }
    const int len = res_query(question, ns_c_in, ns_t_ptr, message, sizeof(message));
    if (len > 0 && answer)
        resolver_read_pointers(slice_of(message, len < MESSAGE_BYTES ? (size_t)len : MESSAGE_BYTES),
                               answer);
    return is_response(len);
}

static bool find_names(const char *address, const char *last, struct buf *answer)
{
    struct hostent entry, *found = nullptr;
    char space[MESSAGE_BYTES];
    uint8_t bytes[16] = {};
    int error = 0;
    const socklen_t len = parse_address(address, bytes);
    gethostbyaddr_r(bytes, len, len == 4 ? AF_INET : AF_INET6, &entry, space, sizeof(space), &found,
                    &error);
    if (!found)
        return (error == HOST_NOT_FOUND || error == NO_DATA) &&
               (!last[0] || find_pointers(address, nullptr));
    add_item(answer, slice_str(found->h_name));
    for (char **alias = found->h_aliases; *alias; alias++)
        add_item(answer, slice_str(*alias));
    return true;
}

bool resolver_ask(enum resolver_question question, const char *subject, const char *last,
                  struct buf *answer)
{
    await_end_of_silence();
    switch (question) {
    case RESOLVER_IPV4: return find_addresses(subject, AF_INET, last, answer);
    case RESOLVER_IPV6: return find_addresses(subject, AF_INET6, last, answer);
    case RESOLVER_NAMES: return find_names(subject, last, answer);
    case RESOLVER_POINTERS: return find_pointers(subject, answer);
    default: return find_addresses(subject, AF_UNSPEC, last, answer);
    }
}
