/*
 * The one place where libcurl is initialised and its handles are created and configured. The node
 * (http_client.c) and the benchmark add only their own event handling, timeouts
 * and requests, so a setting that is made here applies to every connection that libcurl opens.
 *
 * A request uses its URL as given and HTTP/1.1. It uses no proxy, follows no redirect, raises no
 * signal, and does not wait for a name lookup that is still running when it ends. An https
 * URL needs TLS 1.2 or later, and the server's certificate and name are always verified.
 */
#ifndef RAFTKV_NET_HTTP_CURL_SETUP_H
#define RAFTKV_NET_HTTP_CURL_SETUP_H

#include <curl/curl.h>

#include "lib/base/err.h"
#include "lib/net/tls/tls_lane.h"

struct tls;

/* Makes every later https connection of this process use the certificate and authorities of `tls`,
 * which must outlive those connections. It applies to the handles that are created or reset
 * afterwards, so only a program with one thread may call it again. Without it, or with NULL, no
 * certificate is presented, and the system's authorities are trusted. */
void curl_setup_tls(struct tls *tls);
/* Returns `own` or, if that is NULL, the argument of curl_setup_tls. */
struct tls *curl_setup_tls_of(struct tls *own);

/* Makes the handles that are created afterwards connect from this numeric address, which is copied. With "", the
 * system chooses. Like curl_setup_tls, it must be called while no other thread creates handles. */
void curl_setup_source(const char *address);

/* Limits on the connections of a multi handle. Zero keeps libcurl's default. */
struct curl_setup_pool {
    unsigned per_host_max;
    unsigned total_max;
    unsigned kept_max; /* connections that are kept for reuse */
    bool multiplex;    /* requests may share an HTTP/2 connection */
};

/* Creates a multi handle, which the caller frees with curl_multi_cleanup. The first call
 * initialises libcurl, so it must precede any other use of the library. Any thread may call it. */
int curl_setup_multi(const struct curl_setup_pool *pool, CURLM **out, struct err *err);

/* Where an easy handle reports the progress of its requests. */
struct curl_setup_receiver {
    void *self; /* the callbacks' argument, and CURLINFO_PRIVATE */
    /* Called before each transmission. libcurl repeats a request by itself when a reused connection
     * dies before the response begins; this callback decides whether that is safe. */
    curl_prereq_callback sending;
    curl_write_callback header;
    curl_write_callback body;
    char *detail;       /* receives CURL_ERROR_SIZE bytes of error text; may be NULL */
    bool large_replies; /* trades an expensive buffer for fewer reads */
    struct tls *tls;    /* replaces that of curl_setup_tls, unless it is NULL */
    /* The server is no node. The handle presents no certificate, trusts the system's authorities, and uses the proxy
     * that the environment names. */
    bool external;
};

/* Asserts that curl_easy_setopt has succeeded. */
void curl_setup_check(CURLcode code);

/* Creates a configured easy handle, which the caller frees with curl_easy_cleanup. */
CURL *curl_setup_easy(const struct curl_setup_receiver *receiver);
/* Returns a handle to the state in which it was created. Its connections stay open. */
void curl_setup_reset(CURL *easy, const struct curl_setup_receiver *receiver);
/* Keeps the handle's next request from reusing a connection that was made before the TLS files were
 * reloaded, or over ten minutes ago, so that both ends verify current certificates.
 * Requests in flight are not affected. */
void curl_setup_renew(CURL *easy);
/* Returns whether the same rule allows a further request on a connection that was made at this time. */
bool curl_setup_is_current(uint64_t connected_us);
/* Each `sending` callback calls this first. It returns true if libcurl is about to reuse a connection that has been closed, and
 * then ensures that no byte leaves. The callback must allow that transmission and not count it: it fails, and libcurl takes
 * another connection. The outcome of a write would otherwise be unknown. */
bool curl_setup_drop_closed(CURL *easy);

/* Chooses the lane in which a node performs the handshakes of the handle's new connections. */
void curl_setup_lane(CURL *easy, enum tls_lane lane);
/* Makes the handle use HTTP/2 for `url`, as gRPC requires, until it is reset. */
void curl_setup_http2(CURL *easy, const char *url);

/* Appends a copy of `line` to `list`, which may be NULL, and returns the longer list. */
struct curl_slist *curl_setup_append(struct curl_slist *list, const char *line);

#endif
