/* The configuration of libcurl that all requests share; see curl_setup.h. */
#include "lib/net/http/curl_setup.h"

#include <netinet/in.h>
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/net/http/curl_tls.h"
#include "lib/net/tls/tls.h"
#include "lib/net/url.h"

enum {
    /* libcurl allocates this buffer and one more byte for each request, and jemalloc's thread cache
     * holds blocks of up to 32 KiB. */
    RECEIVE_BYTES = (32 << 10) - 1,
    /* A server's certificate is verified only for a new connection, and may expire later. */
    TLS_CONNECTION_S = 600,
    LARGE_RECEIVE_BYTES = 256 << 10,
    /* Earlier versions cannot reuse a connection that is HTTP/2 by prior knowledge
     * (https://github.com/curl/curl/issues/10634). */
    VERSION_REUSING_HTTP2 = 0x080000,
    /* From this version on, the resolver's threads belong to the multi handle, which would join them. Older headers lack
     * the name CURLMOPT_QUICK_EXIT, but a program that is built with them may run with such a library. */
    VERSION_POOLING_LOOKUPS = 0x081400,
    MULTI_OPTION_QUICK_EXIT = 21,
    /* From the first of these versions, and before the second, libcurl reuses a connection without a check if it was used in the
     * last second (https://github.com/curl/curl/pull/22169). */
    VERSION_SKIPPING_CHECKS = 0x081600,
    VERSION_CHECKING_AGAIN = 0x081800,
};

#if CURL_AT_LEAST_VERSION(8, 20, 0)
static_assert((int)MULTI_OPTION_QUICK_EXIT == (int)CURLMOPT_QUICK_EXIT);
#endif

/* ---- multi handles ---- */

static pthread_once_t global_once = PTHREAD_ONCE_INIT;
static CURLcode global_code;

static void global_init(void)
{
    global_code = curl_global_init(CURL_GLOBAL_DEFAULT);
}

static void set_limit(CURLM *multi, CURLMoption option, unsigned limit)
{
    if (limit > 0)
        curl_multi_setopt(multi, option, (long)limit);
}

int curl_setup_multi(const struct curl_setup_pool *pool, CURLM **out, struct err *err)
{
    pthread_once(&global_once, global_init);
    if (global_code != CURLE_OK)
        return err_set(err, ERR_IO, "cannot initialise libcurl: %s",
                       curl_easy_strerror(global_code));
    const char *library = curl_version_info(CURLVERSION_NOW)->ssl_version;
    if (!library || strncmp(library, "OpenSSL/", strlen("OpenSSL/")) != 0)
        return err_set(err, ERR_IO,
                       "RaftKV needs a libcurl that uses OpenSSL, but this one uses %s",
                       library ? library : "no TLS library");
    CURLM *multi = curl_multi_init();
    if (!multi)
        return err_set(err, ERR_IO, "cannot create a libcurl handle");
    curl_multi_setopt(multi, CURLMOPT_PIPELINING,
                      pool->multiplex ? CURLPIPE_MULTIPLEX : CURLPIPE_NOTHING);
    if (curl_version_info(CURLVERSION_NOW)->version_num >= VERSION_POOLING_LOOKUPS)
        curl_multi_setopt(multi, (CURLMoption)MULTI_OPTION_QUICK_EXIT, 1L);
    set_limit(multi, CURLMOPT_MAX_HOST_CONNECTIONS, pool->per_host_max);
    set_limit(multi, CURLMOPT_MAX_TOTAL_CONNECTIONS, pool->total_max);
    set_limit(multi, CURLMOPT_MAXCONNECTS, pool->kept_max);
    *out = multi;
    return 0;
}

/* ---- easy handles ---- */

void curl_setup_check(CURLcode code)
{
    if (code == CURLE_OUT_OF_MEMORY)
        mem_exhausted();
    ASSERT(code == CURLE_OK);
}

#define SET(option, value) curl_setup_check(curl_easy_setopt(easy, option, value))

static struct tls *process_tls;
static bool own_authorities; /* they replace the system's */

static bool has_authorities(struct tls *tls)
{
    struct tls_status status = {};
    if (tls)
        tls_status(tls, &status);
    return status.validity[TLS_CA].until_s != 0;
}

void curl_setup_tls(struct tls *tls)
{
    process_tls = tls;
    own_authorities = has_authorities(tls);
}

struct tls *curl_setup_tls_of(struct tls *own)
{
    return own ? own : process_tls;
}

static char source[sizeof("host!") + INET6_ADDRSTRLEN]; /* in libcurl's notation */

void curl_setup_source(const char *address)
{
    snprintf(source, sizeof(source), "%s%s", address[0] ? "host!" : "", address);
}

static void configure_tls(CURL *easy, struct tls *tls)
{
    bool verifies = tls_verifies_servers(curl_setup_tls_of(tls));
    SET(CURLOPT_SSL_VERIFYPEER, verifies ? 1L : 0L);
    /* tls_connect has the host checked too, and libcurl would refuse wildcards that etcd accepts. */
    SET(CURLOPT_SSL_VERIFYHOST, verifies && !tls_judges_as_etcd(curl_setup_tls_of(tls)) ? 2L : 0L);
    SET(CURLOPT_SSL_SESSIONID_CACHE, 0L); /* a resumed session checks no certificate */
    SET(CURLOPT_SSL_CTX_FUNCTION, curl_tls_prepare);
    SET(CURLOPT_SSL_CTX_DATA, curl_setup_tls_of(tls));
    if (verifies && !(tls ? has_authorities(tls) : own_authorities))
        return;
    /* tls_connect supplies the authorities, so libcurl must neither load nor keep the system's. */
    SET(CURLOPT_CAINFO, (char *)nullptr);
    SET(CURLOPT_CAPATH, (char *)nullptr);
    SET(CURLOPT_CA_CACHE_TIMEOUT, 0L);
}

static void configure(CURL *easy, const struct curl_setup_receiver *receiver)
{
    SET(CURLOPT_PATH_AS_IS, 1L);
    SET(CURLOPT_NOSIGNAL, 1L);
    SET(CURLOPT_QUICK_EXIT, 1L);
    SET(CURLOPT_FOLLOWLOCATION, 0L);
    SET(CURLOPT_PROTOCOLS_STR, URL_SCHEMES);
    SET(CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
    SET(CURLOPT_NETRC, (long)CURL_NETRC_IGNORED);
    /* A new connection may be needed because a name has got another address. */
    SET(CURLOPT_DNS_CACHE_TIMEOUT, 0L);
    SET(CURLOPT_TCP_NODELAY, 1L);
    SET(CURLOPT_SSLVERSION, (long)CURL_SSLVERSION_TLSv1_2);
    if (!receiver->external) {
        SET(CURLOPT_PROXY, "");
        SET(CURLOPT_NOPROXY, "*");
        if (source[0])
            SET(CURLOPT_INTERFACE, source);
        configure_tls(easy, receiver->tls);
    }

    /* If a request fails before it has a connection, as when its time is already up, libcurl keeps
     * the buffer and refuses this option. The next request then uses the smaller default size. */
    long buffer_bytes = receiver->large_replies ? LARGE_RECEIVE_BYTES : RECEIVE_BYTES;
    curl_easy_setopt(easy, CURLOPT_BUFFERSIZE, buffer_bytes);
    SET(CURLOPT_ERRORBUFFER, receiver->detail);
    SET(CURLOPT_PRIVATE, receiver->self);
    SET(CURLOPT_PREREQFUNCTION, receiver->sending);
    SET(CURLOPT_PREREQDATA, receiver->self);
    SET(CURLOPT_HEADERFUNCTION, receiver->header);
    SET(CURLOPT_HEADERDATA, receiver->self);
    SET(CURLOPT_WRITEFUNCTION, receiver->body);
    SET(CURLOPT_WRITEDATA, receiver->self);
}

CURL *curl_setup_easy(const struct curl_setup_receiver *receiver)
{
    CURL *easy = curl_easy_init();
    if (!easy)
        mem_exhausted();
    configure(easy, receiver);
    return easy;
}

void curl_setup_reset(CURL *easy, const struct curl_setup_receiver *receiver)
{
    curl_easy_reset(easy);
    configure(easy, receiver);
}

static CURLcode prepare_in_lane(CURL *easy, void *context, void *tls, enum tls_lane lane)
{
    bool announced = tls_lane_announce(context, lane);
    CURLcode code = curl_tls_prepare(easy, context, tls);
    return announced ? code : CURLE_OUT_OF_MEMORY;
}

static CURLcode prepare_member(CURL *easy, void *context, void *tls)
{
    return prepare_in_lane(easy, context, tls, TLS_LANE_MEMBER);
}

static CURLcode prepare_consensus(CURL *easy, void *context, void *tls)
{
    return prepare_in_lane(easy, context, tls, TLS_LANE_CONSENSUS);
}

void curl_setup_lane(CURL *easy, enum tls_lane lane)
{
    static const curl_ssl_ctx_callback prepare[TLS_LANES] = {[TLS_LANE_CLIENT] = curl_tls_prepare,
                                                             [TLS_LANE_MEMBER] = prepare_member,
                                                             [TLS_LANE_CONSENSUS] =
                                                                 prepare_consensus};
    SET(CURLOPT_SSL_CTX_FUNCTION, prepare[lane]);
}

/* libcurl counts whole seconds, so the limit is rounded down. A limit of 0 would mean none. */
void curl_setup_renew(CURL *easy)
{
    if (!process_tls)
        return;
    uint64_t reloaded_us = tls_reloaded_us(process_tls);
    uint64_t age_s = reloaded_us ? (clock_now_us() - reloaded_us) / 1000000 : UINT64_MAX;
    SET(CURLOPT_MAXLIFETIME_CONN, age_s > TLS_CONNECTION_S ? (long)TLS_CONNECTION_S
                                  : age_s > 1              ? (long)age_s - 1
                                                           : 1L);
}

bool curl_setup_is_current(uint64_t connected_us)
{
    return !process_tls || (connected_us > tls_reloaded_us(process_tls) &&
                            clock_now_us() - connected_us < TLS_CONNECTION_S * UINT64_C(1000000));
}

/* The versions that skip the check report the transfer's own socket in the callback, whereas
 * earlier ones report that of the previous transfer. */
bool curl_setup_drop_closed(CURL *easy)
{
    const unsigned version = curl_version_info(CURLVERSION_NOW)->version_num;
    if (version < VERSION_SKIPPING_CHECKS || version >= VERSION_CHECKING_AGAIN)
        return false;
    long opened = 0;
    struct pollfd connection = {.fd = CURL_SOCKET_BAD, .events = POLLRDHUP};
    curl_easy_getinfo(easy, CURLINFO_NUM_CONNECTS, &opened);
    curl_easy_getinfo(easy, CURLINFO_ACTIVESOCKET, &connection.fd);
    if (opened > 0 || poll(&connection, 1, 0) != 1)
        return false;
    shutdown(connection.fd, SHUT_WR); /* it fails only if the connection is gone already */
    return true;
}

void curl_setup_http2(CURL *easy, const char *url)
{
    if (url_is_tls(url)) {
        /* libcurl 8.10 and later offer only HTTP/2 by themselves if it is known to be spoken. */
        bool offers = curl_version_info(CURLVERSION_NOW)->version_num >= 0x080a00;
        SET(CURLOPT_HTTP_VERSION,
            offers ? (long)CURL_HTTP_VERSION_2_PRIOR_KNOWLEDGE : (long)CURL_HTTP_VERSION_2_0);
        SET(CURLOPT_SSL_CTX_FUNCTION, curl_tls_prepare_http2);
        return;
    }
    bool reuses = curl_version_info(CURLVERSION_NOW)->version_num >= VERSION_REUSING_HTTP2;
    SET(CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_2_PRIOR_KNOWLEDGE);
    SET(CURLOPT_FORBID_REUSE, reuses ? 0L : 1L);
}

/* ---- lists ---- */

struct curl_slist *curl_setup_append(struct curl_slist *list, const char *line)
{
    struct curl_slist *longer = curl_slist_append(list, line);
    if (!longer)
        mem_exhausted();
    return longer;
}
