/*
 * The URLs of nodes. This header and url.c are the only files that know the schemes: other code
 * builds a URL with url_format or url_format_tls, and skips the scheme with url_scheme_bytes.
 */
#ifndef RAFTKV_NET_URL_H
#define RAFTKV_NET_URL_H

#include <stddef.h>
#include <stdint.h>

#include "lib/base/err.h"
#include "lib/base/limits.h"

#define URL_PREFIX     "http://"
#define URL_PREFIX_TLS "https://"
#define URL_SCHEMES    "http,https"

/* A node's default port, and the address of a local node that uses it. */
enum { URL_PORT = 5001 };
#define URL_LOCAL "127.0.0.1:5001"

/* Returns the length of the scheme and its "://", or 0 if `url` has no supported scheme. */
size_t url_scheme_bytes(const char *url);
bool url_is_tls(const char *url);
/* Returns the port that the URL means if it names none. */
unsigned url_scheme_port(const char *url);
/* Copies the URL's host, without brackets. A path may follow it. Returns false if there is none. */
bool url_host(const char *url, char out[LIMIT_URL_BYTES + 1]);
/* Returns the length of a host name without its final dot. That dot matters to the resolver alone,
 * so names are compared, and put into certificates, without it. */
size_t url_name_bytes(const char *host, size_t len);
/* These write the http or https URL of `host`, which is a name or an IP address without brackets.
 * They return `out`. */
const char *url_format(const char *host, unsigned port, char *out, size_t out_bytes);
const char *url_format_tls(const char *host, unsigned port, char *out, size_t out_bytes);

/* These return whether traffic to a URL, to a host without brackets, or from an IPv6 or mapped IPv4 address stays on this
 * machine. No name is resolved, so only localhost and the names below it count (RFC 6761). */
bool url_is_loopback(const char *url);
bool url_host_is_loopback(const char *host);
bool url_ip_is_loopback(const uint8_t ip[16]);

/* A valid URL has the form SCHEME://HOST[:PORT] and at most LIMIT_URL_BYTES. */
bool url_valid(const char *url, struct err *err);
/* Turns a URL as users write it into a valid one. The scheme may be missing; if the port is missing
 * too, `port` is used. Trailing slashes and surrounding white space are dropped. */
int url_complete(const char *text, unsigned port, char out[LIMIT_URL_BYTES + 1], struct err *err);
/* The same, but a missing scheme always means https. */
int url_complete_tls(const char *text, unsigned port, char out[LIMIT_URL_BYTES + 1],
                     struct err *err);
/* Chooses whether a missing scheme means https for url_complete; at first it means http. A program
 * that was given TLS files calls this before it reads an address or starts a thread. */
void url_default_tls(bool tls);

#endif
