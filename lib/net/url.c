/* The URLs of nodes; see url.h. */
#include "lib/net/url.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

static const char *default_prefix = URL_PREFIX;

void url_default_tls(bool tls)
{
    default_prefix = tls ? URL_PREFIX_TLS : URL_PREFIX;
}

bool url_is_tls(const char *url)
{
    return strncmp(url, URL_PREFIX_TLS, strlen(URL_PREFIX_TLS)) == 0;
}

size_t url_scheme_bytes(const char *url)
{
    const char *prefix = url_is_tls(url) ? URL_PREFIX_TLS : URL_PREFIX;
    return strncmp(url, prefix, strlen(prefix)) == 0 ? strlen(prefix) : 0;
}

unsigned url_scheme_port(const char *url)
{
    return url_is_tls(url) ? 443 : 80;
}

bool url_host(const char *url, char out[LIMIT_URL_BYTES + 1])
{
    const char *host = url + url_scheme_bytes(url);
    if (host == url)
        return false;
    bool bracket = *host == '[';
    host += bracket;
    size_t len = strcspn(host, bracket ? "]" : ":/?#");
    if (len == 0 || len > LIMIT_URL_BYTES)
        return false;
    memcpy(out, host, len);
    out[len] = '\0';
    return true;
}

size_t url_name_bytes(const char *host, size_t len)
{
    return len - (len > 1 && host[len - 1] == '.');
}

bool url_ip_is_loopback(const uint8_t ip[16])
{
    static const uint8_t mapped[13] = {[10] = 0xff, [11] = 0xff, [12] = IN_LOOPBACKNET};
    return memcmp(ip, mapped, sizeof(mapped)) == 0 ||
           memcmp(ip, &in6addr_loopback, sizeof(in6addr_loopback)) == 0;
}

bool url_host_is_loopback(const char *host)
{
    uint8_t ip[16] = {[10] = 0xff, [11] = 0xff};
    if (inet_pton(AF_INET, host, ip + 12) == 1 || inet_pton(AF_INET6, host, ip) == 1)
        return url_ip_is_loopback(ip);
    const size_t len = url_name_bytes(host, strlen(host));
    const char *dot = memrchr(host, '.', len), *label = dot ? dot + 1 : host;
    return strcasecmp(label, "localhost") == 0 || strcasecmp(label, "localhost.") == 0;
}

bool url_is_loopback(const char *url)
{
    char host[LIMIT_URL_BYTES + 1];
    return url_host(url, host) && url_host_is_loopback(host);
}

static const char *format(const char *prefix, const char *host, unsigned port, char *out,
                          size_t out_bytes)
{
    snprintf(out, out_bytes, strchr(host, ':') ? "%s[%s]:%u" : "%s%s:%u", prefix, host, port);
    return out;
}

const char *url_format(const char *host, unsigned port, char *out, size_t out_bytes)
{
    return format(URL_PREFIX, host, port, out, out_bytes);
}

const char *url_format_tls(const char *host, unsigned port, char *out, size_t out_bytes)
{
    return format(URL_PREFIX_TLS, host, port, out, out_bytes);
}

static bool host_char(char ch)
{
    return (ch >= 'a' && ch <= 'z') || (ch >= 'A' && ch <= 'Z') || (ch >= '0' && ch <= '9') ||
           ch == '.' || ch == '-' || ch == '_';
}

static bool host_is_ipv6(const char *url)
{
    char host[LIMIT_URL_BYTES + 1];
    struct in6_addr address;
    return url_host(url, host) && inet_pton(AF_INET6, host, &address) == 1;
}

bool url_valid(const char *url, struct err *err)
{
    const char *at = url + url_scheme_bytes(url);
    size_t len = strlen(url);
    if (len > LIMIT_URL_BYTES) {
        err_set(err, ERR_BAD_REQUEST, "the URL is too long; the limit is %d bytes",
                LIMIT_URL_BYTES);
        return false;
    }
    bool good = at > url;
    if (good) {
        const char *host = at;
        if (*at == '[') {
            host = ++at;
            at += strspn(at, "0123456789abcdefABCDEF:.");
            good = at > host && *at++ == ']' && host_is_ipv6(url);
        } else {
            while (host_char(*at))
                at++;
            good = at > host;
        }
    }
    if (good && *at == ':') {
        const char *port = ++at;
        unsigned number = 0;
        for (; *at >= '0' && *at <= '9' && at - port < 6; at++)
            number = number * 10 + (unsigned)(*at - '0');
        good = at > port && number >= 1 && number <= 65535;
    }
    if (good && *at == '\0')
        return true;
    err_set(err, ERR_BAD_REQUEST,
            "'%s' is not of the form " URL_PREFIX "HOST:PORT or " URL_PREFIX_TLS "HOST:PORT", url);
    return false;
}

static const char blanks[] = " \t\r\n";

static int complete(const char *prefix, const char *text, unsigned port,
                    char out[LIMIT_URL_BYTES + 1], struct err *err)
{
    char whole[LIMIT_URL_BYTES + 16] = "", behind[16] = "";
    text += strspn(text, blanks);
    size_t len = strlen(text);
    while (len > 0 && strchr(blanks, text[len - 1]))
        len--;
    while (len > 0 && text[len - 1] == '/')
        len--;
    bool has_scheme = memmem(text, len, "://", 3);
    const char *host_end = memrchr(text, ']', len); /* the end of an IPv6 address */
    bool has_port = has_scheme || memchr(host_end ? host_end : text, ':',
                                         len - (size_t)(host_end ? host_end - text : 0));
    if (!has_port)
        snprintf(behind, sizeof(behind), ":%u", port);
    bool fits = len <= LIMIT_URL_BYTES; /* otherwise url_valid rejects `text` as too long */
    if (fits)
        snprintf(whole, sizeof(whole), "%s%.*s%s", has_scheme ? "" : prefix, (int)len, text,
                 behind);
    if (!url_valid(fits ? whole : text, err))
        return ERR_BAD_REQUEST;
    memcpy(out, whole, strlen(whole) + 1); /* a valid URL fits */
    return 0;
}

int url_complete(const char *text, unsigned port, char out[LIMIT_URL_BYTES + 1], struct err *err)
{
    return complete(default_prefix, text, port, out, err);
}

int url_complete_tls(const char *text, unsigned port, char out[LIMIT_URL_BYTES + 1],
                     struct err *err)
{
    return complete(URL_PREFIX_TLS, text, port, out, err);
}
