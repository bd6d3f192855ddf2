/*
 * The URLs of nodes. This header and url.c are the only files that know the scheme: other code
 * builds a URL with url_format and skips the scheme with url_scheme_bytes.
 */
#ifndef RAFTKV_NET_URL_H
#define RAFTKV_NET_URL_H

#include <stdbool.h>
#include <stddef.h>

#include "lib/base/err.h"
#include "lib/base/limits.h"

#define URL_SCHEME "http"
#define URL_PREFIX URL_SCHEME "://"
/* The port of a URL that has a scheme but names no port. */
#define URL_SCHEME_PORT "80"

/* A node's default port, and the URL of a local node that uses it. */
enum { URL_PORT = 5001 };
#define URL_LOCAL URL_PREFIX "127.0.0.1:5001"

/* Returns the length of the scheme and its "://", or 0 if `url` has no supported scheme. */
size_t url_scheme_bytes(const char *url);
/* Writes the URL of `host`, which is a name or an IP address without brackets. Returns `out`. */
const char *url_format(const char *host, unsigned port, char *out, size_t out_bytes);

/* A valid URL has the form SCHEME://HOST[:PORT] and at most LIMIT_URL_BYTES. */
bool url_valid(const char *url, struct err *err);
/* Turns a URL as users write it into a valid one. The scheme may be missing; if the port is missing
 * too, `port` is used. Trailing slashes and surrounding white space are dropped. */
int url_complete(const char *text, unsigned port, char out[LIMIT_URL_BYTES + 1], struct err *err);

#endif
