#include "lib/net/url_etcd.h"

#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* Parses the rest of a Unix socket's URL. etcd joins the host and the path, so
 * unix://localhost:2379 is a file in the working directory. */
static bool parse_socket(const char *rest, struct url_etcd *out)
{
    size_t len = 0;
    if (*rest != '/')
        return false;
    for (rest += rest[1] == '/' ? 2 : 0; *rest != '\0'; rest++) {
        char ch = *rest;
        if ((uint8_t)ch <= ' ' || (uint8_t)ch > '~' || strchr("?#,", ch))
            return false;
        if (ch == '%') {
            if (strspn(rest + 1, "0123456789abcdefABCDEF") < 2)
                return false;
            ch = (char)strtoul((const char[]){rest[1], rest[2], '\0'}, nullptr, 16);
            rest += 2;
        }
        out->place[len++] = ch;
    }
    return len > 0 && strlen(out->place) == len && out->place[0] != '@';
}

static bool parse_address(const char *url, struct url_etcd *out)
{
    char without_port[LIMIT_URL_BYTES + 1];
    const char *colon = strrchr(url + url_scheme_bytes(url), ':');
    if (!colon || colon[1] == '\0' || colon[1 + strspn(colon + 1, "0123456789")] != '\0')
        return false;
    unsigned long port = strtoul(colon + 1, nullptr, 10);
    snprintf(without_port, sizeof(without_port), "%.*s", (int)(colon - url), url);
    out->port = (uint16_t)port;
    /* What precedes the port must end with the host. */
    return url_valid(port == 0 ? without_port : url, nullptr) && url_host(url, out->place) &&
           (colon[-1] == ']' || strchr(url + url_scheme_bytes(url), ':') == colon);
}

bool url_etcd_parse(const char *url, struct url_etcd *out)
{
    bool secure_socket = strncmp(url, "unixs:", 6) == 0;
    *out = (struct url_etcd){.tls = secure_socket || url_is_tls(url),
                             .is_socket = secure_socket || strncmp(url, "unix:", 5) == 0};
    if (strlen(url) > LIMIT_URL_BYTES)
        return false;
    return out->is_socket ? parse_socket(strchr(url, ':') + 1, out) : parse_address(url, out);
}

bool url_etcd_same_service(const char *one, const char *other)
{
    struct url_etcd a, b;
    return url_etcd_parse(one, &a) && url_etcd_parse(other, &b) && !a.is_socket && !b.is_socket &&
           a.tls == b.tls && a.port == b.port;
}

/* Resolves the URL's host to a numeric address. As in etcd, a name stands for its first IPv4
 * address if it has one. */
static bool resolve(const char *url, char out[NI_MAXHOST])
{
    char host[LIMIT_URL_BYTES + 1];
    struct addrinfo *found;
    if (!url_host(url, host) ||
        getaddrinfo(host, nullptr, &(struct addrinfo){.ai_socktype = SOCK_STREAM}, &found) != 0)
        return false;
    int code = -1;
    for (const struct addrinfo *a = found; a; a = a->ai_next) {
        if (a == found || a->ai_family == AF_INET)
            code =
                getnameinfo(a->ai_addr, a->ai_addrlen, out, NI_MAXHOST, nullptr, 0, NI_NUMERICHOST);
        if (a->ai_family == AF_INET)
            break;
    }
    freeaddrinfo(found);
    return code == 0;
}

bool url_etcd_same_host(const char *one, const char *other)
{
    char a[NI_MAXHOST], b[NI_MAXHOST];
    return resolve(one, a) && resolve(other, b) && strcmp(a, b) == 0;
}
