/* HTTP requests through libcurl; see s3_http.h. */
#include "lib/archive/bucket/s3_http.h"

#include <limits.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <sys/param.h>

#include "lib/archive/bucket/bucket_internal.h"
#include "lib/base/clock.h"
#include "lib/base/version.h"

enum {
    CONNECT_S = 10,
    STALL_MS = 20000,
    /* The slowest upload that is expected, 10 kB/s. It is so low because a base and the log share
     * the slowest link. */
    UPLOAD_US_A_BYTE = 100,
    /* The time after which a peer that acknowledges nothing counts as dead. A slow proxy may keep
     * its window closed for two minutes. */
    DEAD_PEER_MS = 180000,
    POLL_MS = 100,
    HEADER_BYTES_MAX = 64 << 10,
    ERROR_BYTES_MAX = 256 << 10, /* S3 echoes a refused request, also in hexadecimal */
};

/* The errors whose HTTP status does not say what they mean. ERR_AGAIN stands for a passing failure. */
static const struct {
    char name[40];
    int code;
} known_errors[] = {
    {"NoSuchBucket", ERR_USAGE},
    {"InvalidBucketName", ERR_USAGE},
    {"AuthorizationHeaderMalformed", ERR_USAGE},
    {"ExpiredToken", ERR_FORBIDDEN},
    {"InvalidToken", ERR_FORBIDDEN},
    {"TokenRefreshRequired", ERR_FORBIDDEN},
    {"QuotaExceeded", ERR_DISK_FULL},
    {"RequestTimeout", ERR_AGAIN},
    {"OperationAborted", ERR_AGAIN},
    {"IncompleteBody", ERR_AGAIN},
    {"BadDigest", ERR_AGAIN},
    {"XAmzContentSHA256Mismatch", ERR_AGAIN},
    /* throttling */
    {"BandwidthLimitExceeded", ERR_AGAIN},
    {"EC2ThrottledException", ERR_AGAIN},
    {"LimitExceededException", ERR_AGAIN},
    {"PriorRequestNotComplete", ERR_AGAIN},
    {"ProvisionedThroughputExceededException", ERR_AGAIN},
    {"RequestLimitExceeded", ERR_AGAIN},
    {"RequestThrottled", ERR_AGAIN},
    {"RequestThrottledException", ERR_AGAIN},
    {"SlowDown", ERR_AGAIN},
    {"ThrottledException", ERR_AGAIN},
    {"Throttling", ERR_AGAIN},
    {"ThrottlingException", ERR_AGAIN},
    {"TooManyRequestsException", ERR_AGAIN},
    {"TransactionInProgressException", ERR_AGAIN},
    /* KMS */
    {"DependencyTimeoutException", ERR_AGAIN},
    {"KMSInternalException", ERR_AGAIN},
    {"KeyUnavailableException", ERR_AGAIN},
    /* STS */
    {"ExpiredTokenException", ERR_FORBIDDEN},
    {"ValidationError", ERR_USAGE},
    {"IDPCommunicationError", ERR_AGAIN},
    {"InvalidIdentityToken", ERR_AGAIN}, /* also if STS cannot fetch the issuer's keys */
};

#define SET(option, value) curl_setup_check(curl_easy_setopt(h->easy, option, value))

/* ---- replies ---- */

long s3_http_status(const struct s3_http *h)
{
    long status = 0;
    curl_easy_getinfo(h->easy, CURLINFO_RESPONSE_CODE, &status);
    return status;
}

const char *s3_http_header(const struct s3_http *h, const char *name)
{
    struct curl_header *header;
    return curl_easy_header(h->easy, name, 0, CURLH_HEADER, -1, &header) ? nullptr : header->value;
}

static size_t on_header(char *, size_t size, size_t count, void *self)
{
    struct s3_http *h = self;
    h->header_bytes += size * count;
    return h->header_bytes <= HEADER_BYTES_MAX ? size * count : 0;
}

static size_t on_body(char *data, size_t size, size_t count, void *self)
{
    struct s3_http *h = self;
    bool is_wanted = h->request.reply && s3_http_status(h) == 200;
    if (buf_append(is_wanted ? h->request.reply : &h->error_body, data, size * count) == 0)
        return size * count;
    h->reply_is_too_large = is_wanted;
    return 0;
}

static bool shows_secret(const struct s3_http *h, const char *text)
{
    return s3_secret_appears_in(h->request.secrets[0], text) ||
           s3_secret_appears_in(h->request.secrets[1], text);
}

static int report_transfer(struct s3_http *h, CURLcode result, struct err *err)
{
    long tunnel_status = 0; /* a proxy's refusal is also CURLE_RECV_ERROR */
    curl_easy_getinfo(h->easy, CURLINFO_HTTP_CONNECTCODE, &tunnel_status);
    h->has_broken_off =
        tunnel_status < 300 &&
        (result == CURLE_PARTIAL_FILE || result == CURLE_RECV_ERROR || result == CURLE_GOT_NOTHING);
    if (h->reply_is_too_large)
        return err_set(err, ERR_TOO_LARGE, "the reply has more than %zu bytes",
                       h->request.reply->max);
    if (result == CURLE_WRITE_ERROR)
        return err_set(err, ERR_AGAIN, "the reply with status %ld is too long", s3_http_status(h));
    /* libcurl quotes the URL of a malformed proxy, with its password. */
    bool is_safe = h->detail[0] && !strstr(h->detail, "Unsupported proxy") &&
                   !strchr(h->detail, '@') && !shows_secret(h, h->detail);
    char text[CURL_ERROR_SIZE];
    s3_xml_copy_printable(text, sizeof(text), is_safe ? h->detail : curl_easy_strerror(result));
    if (result == CURLE_PEER_FAILED_VERIFICATION || result == CURLE_SSL_CACERT_BADFILE)
        return err_set(err, ERR_UNREACHABLE, "%s; AWS_CA_BUNDLE names the authorities to trust",
                       text);
    return err_set(err, result == CURLE_URL_MALFORMAT ? ERR_USAGE : ERR_AGAIN, "%s", text);
}

/* Returns whether an error comes from the key management (KMS). Services pass such errors on under
 * any status, even 404 and 501. */
static bool is_from_kms(const struct s3_xml_error *e)
{
    return strncasecmp(e->code, "kms", 3) == 0 || strstr(e->message, "KMS");
}

/* Returns our code for the name of an error, or 0 if it is unknown. The names of KMS may have the
 * prefix "KMS." or "kms:". */
static int known_code(const char *name)
{
    if (strncasecmp(name, "kms", 3) == 0 && (name[3] == '.' || name[3] == ':'))
        name += 4;
    for (size_t i = 0; i < sizeof(known_errors) / sizeof(*known_errors); i++)
        if (strcmp(name, known_errors[i].name) == 0)
            return known_errors[i].code;
    return 0;
}

static int classify(long status, const struct s3_xml_error *e)
{
    if (status == 404 && strcmp(e->code, "NoSuchKey") == 0)
        return ERR_NOT_FOUND;
    if (known_code(e->code))
        return known_code(e->code);
    if (status == 507)
        return ERR_DISK_FULL;
    if (status == 408 || status == 429 || (status >= 500 && status != 501))
        return ERR_AGAIN;
    if (status == 401 || status == 403 || status == 405 || is_from_kms(e))
        return ERR_FORBIDDEN;
    return ERR_UNREACHABLE;
}

/* MinIO reports a damaged object in the form of throttling. Only the message differs in its older
 * releases. 502, 504 and an error without a code of S3 come from a gateway, which knows nothing of
 * the object. */
bool s3_http_suggests_damage(const struct s3_http *h)
{
    struct s3_xml_error e;
    const long status = s3_http_status(h);
    s3_xml_error(slice_of(h->error_body.data, h->error_body.len), &e);
    if (status == 503)
        return strcmp(e.code, "SlowDownRead") == 0 || strstr(e.message, "is unreadable");
    if (status == 500)
        return e.code[0] && !known_code(e.code) && !is_from_kms(&e);
    return status <= 200 && h->has_broken_off;
}

int s3_http_error(const struct s3_http *h, struct s3_xml_error *out)
{
    const char *region = s3_http_header(h, "x-amz-bucket-region");
    char *const fields[] = {out->code, out->message, out->region};
    s3_xml_error(slice_of(h->error_body.data, h->error_body.len), out);
    if (region)
        s3_xml_copy_printable(out->region, sizeof(out->region), region);
    int code = classify(s3_http_status(h), out);
    for (size_t i = 0; i < sizeof(fields) / sizeof(*fields); i++)
        if (shows_secret(h, fields[i]))
            fields[i][0] = '\0';
    return code;
}

/* ---- requests ---- */

char *s3_http_append_parameter(char *end, const char *head, const char *value)
{
    if (value[0])
        end = stpcpy(end, head);
    for (; *value; value++) {
        bool is_plain = strchr(LETTERS_AND_DIGITS "-._~", *value);
        end += snprintf(end, 4, is_plain ? "%c" : "%%%02X", (unsigned char)*value);
    }
    return end;
}

/* Makes the kernel end a connection whose peer has vanished. has_stalled would notice that too
 * late, because a large upload may be silent for many minutes. */
static int on_socket(void *self, curl_socket_t fd, curlsocktype)
{
    const struct s3_http *h = self;
    const int timeout_ms = (int)MIN(MAX(h->stall_ms, DEAD_PEER_MS), INT_MAX);
    setsockopt(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, &timeout_ms, sizeof(timeout_ms));
    return CURL_SOCKOPT_OK;
}

static void configure(struct s3_http *h)
{
    curl_setup_reset(h->easy, &h->receiver);
    SET(CURLOPT_CUSTOMREQUEST, h->request.method);
    SET(CURLOPT_URL, h->request.url);
    SET(CURLOPT_HTTPHEADER, h->request.headers);
    SET(CURLOPT_USERAGENT, "raftkv/" RAFTKV_VERSION);
    SET(CURLOPT_CONNECTTIMEOUT, (long)CONNECT_S);
    SET(CURLOPT_TCP_KEEPALIVE, 1L);
    SET(CURLOPT_SOCKOPTFUNCTION, on_socket);
    SET(CURLOPT_SOCKOPTDATA, h);
    if (h->ca_bundle[0]) {
        SET(CURLOPT_CAINFO, h->ca_bundle);
        SET(CURLOPT_CAPATH, (char *)nullptr);
        SET(CURLOPT_CA_CACHE_TIMEOUT, 0L); /* the file may be replaced */
    }
    if (h->request.data.data) {
        SET(CURLOPT_POSTFIELDSIZE_LARGE, (curl_off_t)h->request.data.len);
        SET(CURLOPT_POSTFIELDS, h->request.data.data);
    }
}

int s3_http_check_stop(const struct s3_http *h, struct err *err)
{
    if (h->stop && h->stop(h->self))
        return err_set(err, ERR_UNREACHABLE, "the request was interrupted");
    return 0;
}

int s3_http_wait(const struct s3_http *h, uint64_t ms, struct err *err)
{
    if (s3_http_check_stop(h, err))
        return ERR_UNREACHABLE;
    CURLMcode code =
        curl_multi_poll(h->multi, nullptr, 0, ms < POLL_MS ? (int)ms : POLL_MS, nullptr);
    return code ? err_set(err, ERR_IO, "libcurl has failed: %s", curl_multi_strerror(code)) : 0;
}

struct progress {
    curl_off_t sent, received;
    uint64_t silent_from_us; /* when the silence begins, which may lie in the future */
};

/* Returns whether a transfer has been silent for too long. libcurl counts a byte as sent when the
 * kernel takes it, and the kernel or a proxy may hold a whole object. Silence therefore begins only
 * when the slowest link would have carried what was sent. */
static bool has_stalled(const struct s3_http *h, struct progress *p)
{
    const uint64_t now_us = clock_now_us();
    curl_off_t sent = 0, received = 0;
    curl_easy_getinfo(h->easy, CURLINFO_SIZE_UPLOAD_T, &sent);
    curl_easy_getinfo(h->easy, CURLINFO_SIZE_DOWNLOAD_T, &received);
    received += (curl_off_t)h->header_bytes;
    if (received != p->received)
        p->silent_from_us = now_us;
    if (sent > p->sent)
        p->silent_from_us =
            MAX(p->silent_from_us, now_us) + (uint64_t)(sent - p->sent) * UPLOAD_US_A_BYTE;
    p->sent = sent;
    p->received = received;
    return now_us > p->silent_from_us + h->stall_ms * 1000;
}

static int transfer(struct s3_http *h, struct err *err)
{
    struct progress progress = {.silent_from_us = clock_now_us()};
    int count;
    CURLMcode failure = curl_multi_add_handle(h->multi, h->easy);
    while (!failure && !(failure = curl_multi_perform(h->multi, &count))) {
        const CURLMsg *done = curl_multi_info_read(h->multi, &count);
        if (done)
            return done->data.result ? report_transfer(h, done->data.result, err) : 0;
        if ((h->has_broken_off = has_stalled(h, &progress)))
            return err_set(err, ERR_AGAIN, "the service has been silent for %u seconds",
                           (unsigned)(h->stall_ms / 1000));
        int code = s3_http_wait(h, POLL_MS, err);
        if (code)
            return code;
    }
    return err_set(err, ERR_IO, "libcurl has failed: %s", curl_multi_strerror(failure));
}

int s3_http_exchange(struct s3_http *h, const struct s3_http_request *request, struct err *err)
{
    h->request = *request;
    h->header_bytes = 0;
    h->reply_is_too_large = h->has_broken_off = false;
    h->detail[0] = '\0';
    buf_clear(&h->error_body);
    if (request->reply)
        buf_clear(request->reply);
    configure(h);
    int code = transfer(h, err);
    curl_multi_remove_handle(h->multi, h->easy);
    return code;
}

int s3_http_init(struct s3_http *h, const char *ca_bundle, const struct bucket_options *options,
                 struct err *err)
{
    *h = (struct s3_http){.ca_bundle = ca_bundle,
                          .stop = options->stop,
                          .self = options->self,
                          .stall_ms = MAX(options->stall_ms, STALL_MS)};
    int code = curl_setup_multi(&(struct curl_setup_pool){.kept_max = 1}, &h->multi, err);
    if (code)
        return code;
    h->receiver = (struct curl_setup_receiver){.self = h,
                                               .header = on_header,
                                               .body = on_body,
                                               .detail = h->detail,
                                               .large_replies = true,
                                               .external = true};
    h->easy = curl_setup_easy(&h->receiver);
    buf_init(&h->error_body, ERROR_BYTES_MAX);
    return 0;
}

void s3_http_release(struct s3_http *h)
{
    curl_easy_cleanup(h->easy);
    curl_multi_cleanup(h->multi);
    buf_release(&h->error_body);
}
