/*
 * Two checks keep foreign web pages away. The Host header must name this node, which defeats DNS
 * rebinding. The Origin header, if there is one, must be that of a page which this node served.
 * A write that the browser marks as cross-site is refused even without an Origin.
 *
 * A reverse proxy may replace the Host header or drop its port, so that it no longer equals the
 * Origin of our own page. Such a request is accepted if the Origin's host is a name of this node
 * and the browser shows that the page and the request have the same origin.
 *
 * raftkv-etcd has etcd's rule for Host instead: --host-whitelist, which by default admits any host,
 * applies to the requests that reach a client port without TLS.
 */
#include <arpa/inet.h>
#include <string.h>
#include <strings.h>

#include "lib/api_http/http_internal.h"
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

static bool host_of_url(const char *host, size_t len, const char *url)
{
    const char *behind = strstr(url, "://");
    return behind && same_host(host, len, behind + 3, strcspn(behind + 3, ":/"));
}

/* Compares with this member's URL in the log, which may differ from the one that it now
 * advertises. */
static bool host_of_member(const struct http_api *api, const char *host, size_t len)
{
    const char *url = server_logged_url(api->server);
    return url && host_of_url(host, len, url);
}

static size_t without_port(const char *host)
{
    const char *colon = strrchr(host, ':');
    return colon && (host[0] != '[' || colon[-1] == ']') ? (size_t)(colon - host) : strlen(host);
}

static bool whitelisted(const char *list, const char *host)
{
    size_t len = without_port(host), skip = len > 2 && host[0] == '[';
    for (size_t n; *list; list += n + (list[n] == ',')) {
        n = strcspn(list, ",");
        if (same_host("*", 1, list, n) || same_host(host + skip, len - 2 * skip, list, n))
            return true;
    }
    return false;
}

/* Accepts an IP address, localhost, the advertised host, the host in this member's logged URL,
 * and the names of --allowed-hosts. Any other name could belong to a web page that has made it
 * resolve to this node. */
static bool host_allowed(const struct http_api *api, const char *host)
{
    size_t len = without_port(host);
    if (api->options.host_whitelist)
        return whitelisted(api->options.host_whitelist, host);
    if (host_numeric(host, len) || same_host(host, len, "localhost", 9) ||
        host_of_url(host, len, api->options.advertise) || host_of_member(api, host, len))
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

int origin_check(const struct http_api *api, const struct http_request *r, struct err *err)
{
    unsigned origins;
    const char *host = http_request_header(r, "Host", nullptr);
    const char *origin = http_request_header(r, "Origin", &origins);
    bool checked = !r->port || (r->port->role == PORT_CLIENTS && !r->encrypted);
    if (host && checked &&
        !host_allowed(api, host)) { /* only HTTP/1.0 may omit Host; browsers never do */
        return err_set(err, ERR_FORBIDDEN,
                       "Host %.100s is not this node; to allow that name, add it to --%s", host,
                       r->port ? "host-whitelist" : "allowed-hosts");
    }
    if (origins > 1 || (origin && !origin_allowed(api, r, origin, host))) {
        return err_set(err, ERR_FORBIDDEN, "Origin %.100s is not this node; %s", origin,
                       is_same_origin(r)
                           ? "if a proxy serves the node under that name, add it to --allowed-hosts"
                           : "pages of other origins may not use the API, and a proxy must pass on "
                             "the Host header with its port");
    }
    if (is_cross_site_write(r)) {
        return err_set(err, ERR_FORBIDDEN,
                       "Sec-Fetch-Site is cross-site; pages of other sites may not use the API");
    }
    return 0;
}
