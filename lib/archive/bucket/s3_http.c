/* HTTP requests through libcurl; see s3_http.h. */
#include "lib/archive/bucket/s3_http.h"

#include <stdio.h>
#include <string.h>

#include "lib/archive/bucket/bucket_internal.h"
#include "lib/base/version.h"

enum {
    CONNECT_S = 10,
    STALL_S = 20,
    STALL_BYTES_PER_S = 1024,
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

static int report_transfer(const struct s3_http *h, CURLcode result, struct err *err)
{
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

static int classify(long status, const char *name)
{
    if (status == 404 && strcmp(name, "NoSuchKey") == 0)
        return ERR_NOT_FOUND;
    for (size_t i = 0; i < sizeof(known_errors) / sizeof(*known_errors); i++)
        if (strcmp(name, known_errors[i].name) == 0)
            return known_errors[i].code;
    if (status == 401 || status == 403 || status == 405)
        return ERR_FORBIDDEN;
    if (status == 507)
        return ERR_DISK_FULL;
    if (status == 408 || status == 429 || (status >= 500 && status != 501))
        return ERR_AGAIN;
    return ERR_UNREACHABLE;
}

int s3_http_error(const struct s3_http *h, struct s3_xml_error *out)
{
    const char *region = s3_http_header(h, "x-amz-bucket-region");
    char *const fields[] = {out->code, out->message, out->region};
    s3_xml_error(slice_of(h->error_body.data, h->error_body.len), out);
    if (region)
        s3_xml_copy_printable(out->region, sizeof(out->region), region);
    int code = classify(s3_http_status(h), out->code);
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

static void configure(struct s3_http *h)
{
    curl_setup_reset(h->easy, &h->receiver);
    SET(CURLOPT_CUSTOMREQUEST, h->request.method);
    SET(CURLOPT_URL, h->request.url);
    SET(CURLOPT_HTTPHEADER, h->request.headers);
    SET(CURLOPT_USERAGENT, "raftkv/" RAFTKV_VERSION);
    SET(CURLOPT_CONNECTTIMEOUT, (long)CONNECT_S);
    SET(CURLOPT_LOW_SPEED_LIMIT, (long)STALL_BYTES_PER_S);
    SET(CURLOPT_LOW_SPEED_TIME, h->stall_s);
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

static int transfer(const struct s3_http *h, struct err *err)
{
    int count;
    CURLMcode failure = curl_multi_add_handle(h->multi, h->easy);
    while (!failure && !(failure = curl_multi_perform(h->multi, &count))) {
        const CURLMsg *done = curl_multi_info_read(h->multi, &count);
        if (done)
            return done->data.result ? report_transfer(h, done->data.result, err) : 0;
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
    h->reply_is_too_large = false;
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
    long stall_s = (long)((options->stall_ms + UINT64_C(999)) / 1000);
    *h = (struct s3_http){.ca_bundle = ca_bundle,
                          .stop = options->stop,
                          .self = options->self,
                          .stall_s = stall_s > STALL_S ? stall_s : STALL_S};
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
