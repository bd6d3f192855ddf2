#include <arpa/inet.h>
#include <errno.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/param.h>
#include <unistd.h>

#include "lib/base/clock.h"
#include "lib/client/wire_connect_internal.h"
#include "lib/net/names.h"
#include "lib/net/url.h"

enum {
    KNOWN_BYTES = sizeof((struct wire_name){}.known),
    REFRESH_US = 1000000, /* the least time between lookups while connections succeed */
    /* After a failure, a lookup is awaited until it is this old. A silent resolver thus costs that once for each lookup. */
    LOOKUP_PATIENCE_US = 250000,
    NEXT_ADDRESS_US = 200000, /* RFC 8305 §5 */
};

void dial_begin(struct dial *d, const struct wire_request *request)
{
    const bool has_timeout = !request->stream && !request->follows_progress;
    uint32_t ms = MIN(request->connect_timeout_ms, request->silence_ms);
    if (has_timeout)
        ms = MIN(ms, request->timeout_ms);
    *d = (struct dial){.request = request, .began_us = clock_now_us()};
    d->deadline_us = d->began_us + ms * UINT64_C(1000);
    url_host(request->url, d->host);
}

/* Waits for an event, but not beyond `until_us`. Returns false if the time for connecting has ended. */
static bool await(const struct dial *d, struct pollfd *fds, size_t count, uint64_t until_us)
{
    const uint64_t now_us = clock_now_us();
    if (now_us >= d->deadline_us || (d->request->stop && d->request->stop(d->request->argument)))
        return false;
    const uint64_t wait_us = MAX(MIN(until_us, d->deadline_us), now_us) - now_us;
    poll(fds, count, (int)MIN((wait_us + 999) / 1000, WIRE_LOOK_MS));
    return true;
}

/* ---- addresses ---- */

union address {
    struct sockaddr any;
    struct sockaddr_in ipv4;
    struct sockaddr_in6 ipv6;
};

/* Returns the length of the result, or 0 if `text` is not a numeric address. */
static socklen_t parse_address(const char *text, uint16_t port, union address *out)
{
    *out = (union address){.ipv4 = {.sin_family = AF_INET, .sin_port = htons(port)}};
    if (inet_pton(AF_INET, text, &out->ipv4.sin_addr) == 1)
        return sizeof(out->ipv4);
    out->ipv6 = (struct sockaddr_in6){.sin6_family = AF_INET6, .sin6_port = htons(port)};
    return inet_pton(AF_INET6, text, &out->ipv6.sin6_addr) == 1 ? sizeof(out->ipv6) : 0;
}

/* Returns the addresses of a host that is not for the resolver, or NULL. Credentials may go to localhost without TLS, so
 * no resolver may lead that name elsewhere (RFC 6761 §6.3). */
static const char *fixed_addresses(const char *host)
{
    union address address;
    if (parse_address(host, 0, &address) > 0)
        return strlen(host) < WIRE_ADDRESS_BYTES ? host : nullptr;
    return url_host_is_loopback(host) ? "127.0.0.1,::1" : nullptr;
}

static struct name name_of(const char *host)
{
    return (struct name){RESOLVER_ADDRESSES, host};
}

static bool uses_resolver(const struct dial *d)
{
    return !d->request->name->is_pinned && !fixed_addresses(d->host);
}

bool dial_has_address(const char *host, const char *address)
{
    char known[KNOWN_BYTES];
    if (fixed_addresses(host))
        return true;
    names_copy(name_of(host), known, sizeof(known));
    for (const char *rest = known; *rest;)
        if (slice_compare(resolver_next_item(&rest), slice_str(address)) == 0)
            return true;
    return false;
}

bool dial_passes_over(const struct wire_name *name, const char *address)
{
    for (unsigned i = 0; i < name->passed_count; i++)
        if (strcmp(name->passed[i], address) == 0)
            return true;
    return false;
}

static bool wake(void *descriptor)
{
    eventfd_write(*(const int *)descriptor, 1);
    return true;
}

/* Waits until no lookup of the host is running, or it is `patience_us` old. Returns whether one is still running. */
static bool await_lookup(const struct dial *d, uint64_t patience_us)
{
    struct pollfd event = {.fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK), .events = POLLIN};
    struct names_watcher watcher = {.changed = wake, .argument = &event.fd};
    uint64_t began_us;
    do {
        char none[1];
        eventfd_t count;
        /* `stop` may abandon the call in libraftkv, so it runs while the watcher is not listed. */
        names_watch(&watcher);
        eventfd_read(event.fd, &count);
        began_us = names_copy(name_of(d->host), none, sizeof(none));
        const uint64_t now_us = clock_now_us(),
                       until_us = MIN(began_us + patience_us, d->deadline_us);
        if (began_us > 0 && now_us < until_us)
            poll(&event, 1, (int)MIN((until_us - now_us + 999) / 1000, WIRE_LOOK_MS));
        names_unwatch(&watcher);
    } while (began_us > 0 && clock_now_us() < began_us + patience_us && await(d, nullptr, 0, 0));
    if (event.fd >= 0)
        close(event.fd);
    return began_us > 0;
}

bool dial_look_up(struct dial *d)
{
    struct wire_name *name = d->request->name;
    d->is_late = false;
    if (uses_resolver(d)) {
        names_copy(name_of(d->host), name->known, sizeof(name->known));
        const uint64_t left_us = d->deadline_us - MIN(d->deadline_us, clock_now_us());
        /* The former address of a name may still serve, for another cluster, so an old answer is only the last resort. */
        if (names_look_up(name_of(d->host), name->known[0] ? REFRESH_US : 0))
            d->is_late = await_lookup(d, name->known[0] ? MIN(LOOKUP_PATIENCE_US, left_us / 2)
                                                        : d->deadline_us);
        names_copy(name_of(d->host), name->known, sizeof(name->known));
    } else if (!name->is_pinned) {
        snprintf(name->known, sizeof(name->known), "%s", fixed_addresses(d->host));
    }
    name->ipv4 = name->ipv6 = 0;
    for (const char *rest = name->known; *rest;) {
        const struct slice address = resolver_next_item(&rest);
        if (memchr(address.data, ':', address.len))
            name->ipv6++;
        else
            name->ipv4++;
    }
    d->unresolved = !name->known[0];
    if (d->unresolved)
        snprintf(d->detail, sizeof(d->detail), "Could not resolve host: %.160s%s", d->host,
                 d->is_late ? " (the resolver has not answered in time)" : "");
    return !d->unresolved;
}

/* Returns whether the resolver has named an address that the request does not know. */
static bool has_news(const struct dial *d)
{
    char latest[KNOWN_BYTES], known[KNOWN_BYTES + 2], wanted[WIRE_ADDRESS_BYTES + 2];
    if (!uses_resolver(d))
        return false;
    names_copy(name_of(d->host), latest, sizeof(latest));
    snprintf(known, sizeof(known), ",%s,", d->request->name->known);
    for (const char *rest = latest; *rest;) {
        const struct slice address = resolver_next_item(&rest);
        snprintf(wanted, sizeof(wanted), ",%.*s,", (int)address.len, (const char *)address.data);
        if (!strstr(known, wanted))
            return true;
    }
    return false;
}

/* ---- TCP ---- */

/* The connections that are being opened at once. */
struct race {
    const char *rest; /* the addresses that have not been tried */
    uint16_t port;
    uint64_t next_us;
    int error; /* of the last failure, other than the lack of a family or a route */
    size_t count;
    struct pollfd fds[WIRE_PASSED_MAX];
    char addresses[WIRE_PASSED_MAX][WIRE_ADDRESS_BYTES];
};

static uint16_t port_of(const char *url)
{
    const char *host = url + url_scheme_bytes(url);
    const char *after = host + (*host == '[' ? strcspn(host, "]") + 1 : strcspn(host, ":/"));
    return (uint16_t)(*after == ':' ? strtoul(after + 1, nullptr, 10) : url_scheme_port(url));
}

static void race_add(struct race *r, const struct wire_name *name)
{
    char *text = r->addresses[r->count];
    union address address;
    const struct slice item = resolver_next_item(&r->rest);
    snprintf(text, WIRE_ADDRESS_BYTES, "%.*s", (int)item.len, (const char *)item.data);
    if (dial_passes_over(name, text))
        return;
    const socklen_t len = parse_address(text, r->port, &address);
    const int fd = socket(address.any.sa_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd >= 0 && (connect(fd, &address.any, len) == 0 || errno == EINPROGRESS)) {
        r->fds[r->count++] = (struct pollfd){.fd = fd, .events = POLLOUT};
        r->next_us = clock_now_us() + NEXT_ADDRESS_US;
        return;
    }
    if (r->error == 0)
        r->error = errno;
    if (fd >= 0)
        close(fd);
}

/* Removes the connections that have failed, and the first that is open. Returns its descriptor, or -1. */
static int race_take(struct race *r, char address[WIRE_ADDRESS_BYTES])
{
    for (size_t i = 0; i < r->count;) {
        const int fd = r->fds[i].fd;
        int error = 0;
        if (r->fds[i].revents == 0) {
            i++;
            continue;
        }
        getsockopt(fd, SOL_SOCKET, SO_ERROR, &error, &(socklen_t){sizeof(error)});
        if (error == 0)
            memcpy(address, r->addresses[i], WIRE_ADDRESS_BYTES);
        r->fds[i] = r->fds[--r->count];
        memmove(r->addresses[i], r->addresses[r->count], WIRE_ADDRESS_BYTES);
        if (error == 0)
            return fd;
        close(fd);
        r->error = error;
        r->next_us = 0;
    }
    return -1;
}

/* Tries the addresses in their order, each when the previous one has failed or is slow. Returns a descriptor, or -1. */
static int connect_any(struct dial *d, bool yields_to_news)
{
    struct race r = {.rest = d->request->name->known, .port = port_of(d->request->url)};
    int fd = -1;
    while (fd < 0 && (*r.rest || r.count > 0)) {
        const bool has_more = *r.rest && r.count < WIRE_PASSED_MAX;
        if (has_more && clock_now_us() >= r.next_us) {
            race_add(&r, d->request->name);
        } else if (await(d, r.fds, r.count, has_more ? r.next_us : UINT64_MAX)) {
            fd = race_take(&r, d->address);
            if (fd < 0 && yields_to_news && has_news(d))
                break;
        } else {
            r.error = ETIMEDOUT;
            break;
        }
    }
    while (r.count > 0)
        close(r.fds[--r.count].fd);
    if (fd < 0)
        snprintf(d->detail, sizeof(d->detail),
                 "Failed to connect to %.120s port %u after %u ms: %s", d->host, r.port,
                 (unsigned)((clock_now_us() - d->began_us) / 1000),
                 strerror(r.error ? r.error : EHOSTUNREACH));
    return fd;
}

/* ---- a whole connection ---- */

static bool shake_hands(struct dial *d, struct tls *tls, struct client_socket *s)
{
    const char *protocol = d->request->grpc ? "h2" : "http/1.1";
    enum socket_result result;
    while ((result = client_socket_handshake(s, tls, d->host, protocol)) == SOCKET_AGAIN)
        if (!await(d, &(struct pollfd){s->fd, s->is_full ? POLLOUT : POLLIN, 0}, 1, UINT64_MAX))
            break;
    d->tls_failed = s->tls_failure != TLS_FAILURE_NONE;
    snprintf(d->detail, sizeof(d->detail), "%s",
             result == SOCKET_AGAIN ? "the TLS handshake has timed out" : s->detail);
    return result == SOCKET_DONE;
}

static bool connect_once(struct dial *d, struct tls *tls, bool is_first, struct client_socket *out)
{
    d->address[0] = '\0';
    d->tls_failed = false;
    *out = (struct client_socket){.fd = dial_look_up(d) ? connect_any(d, is_first) : -1};
    if (out->fd < 0)
        return false;
    setsockopt(out->fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    if (!url_is_tls(d->request->url) || shake_hands(d, tls, out))
        return true;
    client_socket_close(out);
    out->fd = -1;
    return false;
}

bool dial_connect(struct dial *d, struct tls *tls, struct client_socket *out)
{
    if (connect_once(d, tls, true, out))
        return true;
    if (d->unresolved || !uses_resolver(d))
        return false;
    if (!has_news(d) && names_look_up(name_of(d->host), 0))
        await_lookup(d, LOOKUP_PATIENCE_US);
    return has_news(d) && connect_once(d, tls, false, out);
}
