/*
 * Two checks keep foreign web pages away. The Host header must name this node, which defeats DNS
 * rebinding. The Origin header, if there is one, must be that of a page which this node served.
 * A write that the browser marks as cross-site is refused even without an Origin.
 *
 * A reverse proxy may replace the Host header or drop its port, so that it no longer equals the
 * Origin of our own page. Such a request is accepted if the Origin's host is a name of this node
 * and the browser shows that the page and the request have the same origin.
 *
 * raftkv-etcd checks Host only without TLS. Its client ports have etcd's rule, --host-whitelist, which by
 * default admits any host. etcd's clients and other members use names that the member cannot know, so
 * the stricter rule applies in addition only to what a web page could send.
 */
#include <arpa/inet.h>
#include <string.h>
#include <strings.h>

#include "lib/api_http/http_internal.h"
#include "lib/base/limit_hit.h"
#include "lib/net/url.h"

/* Returns whether the host is an IP address, such as "192.0.2.1" or "[2001:db8::1]". "4.cc" is
 * not. */
static bool host_numeric(const char *host, size_t len)
{
    char text[INET6_ADDRSTRLEN];
    uint8_t address[sizeof(struct in6_addr)];
    bool brackets = len > 2 && host[0] == '[' && host[len - 1] == ']';
    size_t from = brackets ? 1 : 0, count = len - 2 * from;
    if (count >= sizeof(text))
        return false;
    memcpy(text, host + from, count);
    text[count] = '\0';
    return inet_pton(brackets ? AF_INET6 : AF_INET, text, address) == 1;
}

static bool same_host(const char *host, size_t len, const char *other, size_t other_len)
{
    len = url_name_bytes(host, len);
    return len == url_name_bytes(other, other_len) && strncasecmp(host, other, len) == 0;
}

/* Returns whether `host` is the host of one of the URLs, which are a comma-separated list or
 * NULL. */
static bool host_of_url(const char *host, size_t len, const char *urls)
{
    for (const char *at = urls; at && (at = strstr(at, "://")) != nullptr;) {
        at += 3;
        if (same_host(host, len, at, strcspn(at, ":/,")))
            return true;
    }
    return false;
}

static size_t without_port(const char *host)
{
    const char *colon = strrchr(host, ':');
    return colon && (host[0] != '[' || colon[-1] == ']') ? (size_t)(colon - host) : strlen(host);
}

/* Returns whether `host`, without its port, is in a comma-separated list, which may be NULL. */
static bool whitelisted(const char *list, const char *host)
{
    size_t len = without_port(host), skip = len > 2 && host[0] == '[';
    for (size_t n; list && *list; list += n + (list[n] == ',')) {
        n = strcspn(list, ",");
        if (same_host(host + skip, len - 2 * skip, list, n))
            return true;
    }
    return false;
}

/* Accepts an IP address, localhost, the advertised hosts, the host in this member's logged URL, which may
 * differ from those, and the names that the operator has listed. Any other name could belong to a web page
 * that has made it resolve to this node. */
static bool host_allowed(const struct http_api *api, const char *host)
{
    size_t len = without_port(host);
    if (host_numeric(host, len) || same_host(host, len, "localhost", 9) ||
        host_of_url(host, len, api->options.advertise) ||
        host_of_url(host, len, api->options.client_urls) ||
        host_of_url(host, len, server_logged_url(api->server)) ||
        whitelisted(api->options.host_whitelist, host))
        return true;
    for (uint32_t i = 0; i < api->options.allowed_host_count; i++) {
        const char *allowed = api->options.allowed_hosts[i];
        if (same_host(host, len, allowed, strlen(allowed)))
            return true;
    }
    return false;
}

/* Scripts cannot set Sec-Fetch-Site, but browsers send it only over HTTPS and to localhost. For
 * plain HTTP the console adds a header of its own. A page of another origin may send that only
 * after a CORS preflight request, which a node never grants. */
static bool is_same_origin(const struct http_request *r)
{
    const char *site = http_request_header(r, "Sec-Fetch-Site", nullptr);
    return site ? strcmp(site, "same-origin") == 0
                : http_request_header(r, "RaftKV-Page", nullptr) != nullptr;
}

static bool origin_allowed(const struct http_api *api, const struct http_request *r,
                           const char *origin, const char *host)
{
    const char *scheme_end = strstr(origin, "://");
    if (!scheme_end || !host)
        return false;
    const char *authority = scheme_end + 3;
    return strcasecmp(authority, host) == 0 || (is_same_origin(r) && host_allowed(api, authority));
}

static bool is_cross_site_write(const struct http_request *r)
{
    const char *site = http_request_header(r, "Sec-Fetch-Site", nullptr);
    return r->method != HTTP_GET && r->method != HTTP_HEAD && site &&
           strcmp(site, "cross-site") == 0;
}

static bool host_passes(const struct http_api *api, const struct http_request *r, const char *host,
                        bool native)
{
    const char *list = api->options.host_whitelist;
    if (!r->port)
        return host_allowed(api, host);
    if (r->encrypted || r->port->role == PORT_METRICS)
        return true;
    if (r->port->role == PORT_CLIENTS && !whitelisted(list, "*") && !whitelisted(list, host))
        return false;
    /* A browser omits Origin from a GET of the page's own host. No script can remove Accept-Encoding, which members do not send. */
    const bool may_be_page =
        http_request_header(r, "Origin", nullptr) ||
        (r->port->role == PORT_PEERS ? http_request_header(r, "Accept-Encoding", nullptr) != nullptr
                                     : native);
    return !may_be_page || host_allowed(api, host);
}

static int check(const struct http_api *api, const struct http_request *r, bool native,
                 struct err *err)
{
    unsigned origins;
    const char *host = http_request_header(r, "Host", nullptr);
    const char *origin = http_request_header(r, "Origin", &origins);
    const char *option = r->port ? "host-whitelist" : "allowed-hosts";
    /* Only HTTP/1.0 may omit Host; browsers never do. */
    if (host && !host_passes(api, r, host, native)) {
        limit_hit(HIT_HOST);
        return err_set(err, ERR_FORBIDDEN,
                       "Host %.100s is not this node; to allow that name, add it to --%s", host,
                       option);
    }
    if (origins > 1 || (origin && !origin_allowed(api, r, origin, host))) {
        if (is_same_origin(r))
            return err_set(err, ERR_FORBIDDEN,
                           "Origin %.100s is not this node; if a proxy serves the node under that "
                           "name, add it to --%s",
                           origin, option);
        return err_set(
            err, ERR_FORBIDDEN,
            "Origin %.100s is not this node; pages of other origins may not use the API, "
            "and a proxy must pass on the Host header with its port",
            origin);
    }
    if (is_cross_site_write(r)) {
        return err_set(err, ERR_FORBIDDEN,
                       "Sec-Fetch-Site is cross-site; pages of other sites may not use the API");
    }
    return 0;
}

int origin_check(const struct http_api *api, const struct http_request *r, struct err *err)
{
    return check(api, r, true, err);
}

int origin_check_etcd(const struct http_api *api, const struct http_request *r, struct err *err)
{
    return check(api, r, false, err);
}
