/* Requests to S3 through libcurl; see s3_request.h. Every request is idempotent, so any may be repeated. */
#include "lib/archive/bucket/s3_request.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/archive/bucket/s3_signature.h"
#include "lib/archive/bucket/s3_xml.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/base/prng.h"
#include "lib/base/version.h"
#include "lib/net/http/curl_setup.h"

enum {
    ATTEMPTS = 6,
    FIRST_BACKOFF_MS = 100, /* doubles with each attempt */
    RETRY_AFTER_S_MAX = 20,
    RETRYING_S = 60, /* an attempt that fails later is the last */
    CONNECT_S = 10,
    STALL_S = 20,
    STALL_BYTES_PER_S = 1024,
    POLL_MS = 100,
    HEADER_BYTES_MAX = 64 << 10,
    ERROR_BYTES_MAX = 256 << 10, /* S3 echoes a refused request, also in hexadecimal */
    SKEW_S_MAX = 15 * 60,
};

struct s3_client {
    struct s3_config *config;
    bool (*stop)(void *self);
    void *self;
    CURLM *multi;
    CURL *easy;
    struct curl_setup_receiver receiver;

    /* the current attempt */
    const struct s3_request *request;
    size_t header_bytes;
    bool reply_is_too_large;
    struct buf error_body;
    char detail[CURL_ERROR_SIZE];
};

/* The errors whose HTTP status does not say what they mean. ERR_AGAIN stands for a passing failure. */
static const struct {
    char name[32];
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
};

#define SET(option, value) curl_setup_check(curl_easy_setopt(c->easy, option, value))

/* ---- replies ---- */

static long reply_status(const struct s3_client *c)
{
    long status = 0;
    curl_easy_getinfo(c->easy, CURLINFO_RESPONSE_CODE, &status);
    return status;
}

static const char *reply_header(const struct s3_client *c, const char *name)
{
    struct curl_header *header;
    return curl_easy_header(c->easy, name, 0, CURLH_HEADER, -1, &header) ? NULL : header->value;
}

static size_t on_header(char *data, size_t size, size_t count, void *self)
{
    struct s3_client *c = self;
    (void)data;
    c->header_bytes += size * count;
    return c->header_bytes <= HEADER_BYTES_MAX ? size * count : 0;
}

static size_t on_body(char *data, size_t size, size_t count, void *self)
{
    struct s3_client *c = self;
    bool is_wanted = c->request->reply && reply_status(c) == 200;
    if (buf_append(is_wanted ? c->request->reply : &c->error_body, data, size * count) == 0)
        return size * count;
    c->reply_is_too_large = is_wanted;
    return 0;
}

static int report_transfer(const struct s3_client *c, CURLcode result, struct err *err)
{
    if (c->reply_is_too_large)
        return err_set(err, ERR_TOO_LARGE, "the reply has more than %zu bytes",
                       c->request->reply->max);
    if (result == CURLE_WRITE_ERROR)
        return err_set(err, ERR_AGAIN, "the reply with status %ld is too long", reply_status(c));
    /* libcurl quotes the URL of a malformed proxy, with its password. */
    bool is_safe = c->detail[0] && !strstr(c->detail, "Unsupported proxy") &&
                   !strchr(c->detail, '@') &&
                   !s3_credentials_appear_in(&c->config->credentials, c->detail);
    char text[CURL_ERROR_SIZE];
    s3_xml_copy_printable(text, sizeof(text), is_safe ? c->detail : curl_easy_strerror(result));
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

static void read_error(const struct s3_client *c, struct s3_xml_error *e)
{
    const char *region = reply_header(c, "x-amz-bucket-region");
    s3_xml_error(slice_of(c->error_body.data, c->error_body.len), e);
    if (region)
        s3_xml_copy_printable(e->region, sizeof(e->region), region);
}

static const char *without_secrets(const struct s3_client *c, const char *text)
{
    return s3_credentials_appear_in(&c->config->credentials, text) ? "" : text;
}

/* Returns how far this machine's clock is ahead of the service's, or 0 if that is not known. */
static long long clock_skew_s(const struct s3_client *c)
{
    const char *date = reply_header(c, "Date");
    time_t theirs = date ? curl_getdate(date, NULL) : -1;
    return theirs > 0 ? (long long)(clock_wall_ms() / 1000) - theirs : 0;
}

static int report_refusal(const struct s3_client *c, long status, struct err *err)
{
    struct s3_xml_error e;
    char answer[128];
    read_error(c, &e);
    int code = classify(status, e.code);
    long long skew_s = clock_skew_s(c);
    const char *name = without_secrets(c, e.code), *message = without_secrets(c, e.message);
    snprintf(answer, sizeof(answer), "the service answered %ld%s%s", status, name[0] ? " " : "",
             name);

    if ((code == ERR_USAGE || code == ERR_UNREACHABLE) && status <= 400 &&
        s3_region_is_valid(without_secrets(c, e.region)) &&
        strcmp(e.region, c->config->region) != 0)
        return err_set(err, ERR_USAGE, "%s: the bucket is not in %s; set AWS_REGION=%s", answer,
                       c->config->region, e.region);
    if (status / 100 == 3)
        return err_set(err, code,
                       "%s, but redirects are not followed; check AWS_REGION and AWS_ENDPOINT_URL",
                       answer);
    if (code == ERR_FORBIDDEN && llabs(skew_s) >= SKEW_S_MAX)
        return err_set(err, code,
                       "%s, and this machine's clock is %lld minutes %s its own; correct the clock",
                       answer, (llabs(skew_s) + 30) / 60, skew_s > 0 ? "ahead of" : "behind");
    if (code == ERR_UNREACHABLE && !e.code[0])
        return err_set(err, code, "%s, but not as S3 does; check AWS_ENDPOINT_URL and any proxy",
                       answer);
    return err_set(err, code, "%s%s%s", answer, message[0] ? ": " : "", message);
}

/* A web server at a mistaken address may answer 200 to everything, and store nothing. */
static bool has_succeeded(const struct s3_client *c, long status)
{
    if (c->request->method == S3_GET)
        return status == 200;
    return status / 100 == 2 && c->error_body.len == 0 &&
           (c->request->method == S3_DELETE || reply_header(c, "ETag"));
}

static int judge_reply(const struct s3_client *c, struct err *err)
{
    const struct s3_request *r = c->request;
    long status = reply_status(c);
    if (!has_succeeded(c, status))
        return report_refusal(c, status, err);
    if (r->accept)
        return r->accept(r->self, slice_of(r->reply->data, r->reply->len), err);
    /* Without a length, a broken connection would look like a damaged object. */
    if (r->reply && !reply_header(c, "Content-Length") && !reply_header(c, "Transfer-Encoding"))
        return err_set(err, ERR_AGAIN, "the reply does not state its length");
    return 0;
}

/* ---- one attempt ---- */

static const char method_names[][8] = {[S3_GET] = "GET", [S3_PUT] = "PUT", [S3_DELETE] = "DELETE"};

static void configure(struct s3_client *c, struct slice data, struct curl_slist *headers)
{
    curl_setup_reset(c->easy, &c->receiver);
    SET(CURLOPT_CUSTOMREQUEST, method_names[c->request->method]);
    SET(CURLOPT_URL, c->request->url);
    SET(CURLOPT_HTTPHEADER, headers);
    SET(CURLOPT_USERAGENT, "raftkv/" RAFTKV_VERSION);
    SET(CURLOPT_CONNECTTIMEOUT, (long)CONNECT_S);
    SET(CURLOPT_LOW_SPEED_LIMIT, (long)STALL_BYTES_PER_S);
    SET(CURLOPT_LOW_SPEED_TIME, (long)STALL_S);
    if (c->config->ca_bundle[0]) {
        SET(CURLOPT_CAINFO, c->config->ca_bundle);
        SET(CURLOPT_CAPATH, NULL);
        SET(CURLOPT_CA_CACHE_TIMEOUT, 0L); /* the file may be replaced */
    }
    if (c->request->method == S3_PUT) {
        SET(CURLOPT_POSTFIELDSIZE_LARGE, (curl_off_t)data.len);
        SET(CURLOPT_POSTFIELDS, data.data);
    }
}

/* Waits for the connection, or for the time to pass. */
static int wait_briefly(const struct s3_client *c, uint64_t ms, struct err *err)
{
    if (c->stop && c->stop(c->self))
        return err_set(err, ERR_UNREACHABLE, "the request was interrupted");
    CURLMcode code = curl_multi_poll(c->multi, NULL, 0, ms < POLL_MS ? (int)ms : POLL_MS, NULL);
    return code ? err_set(err, ERR_IO, "libcurl has failed: %s", curl_multi_strerror(code)) : 0;
}

static int transfer(const struct s3_client *c, struct err *err)
{
    int count;
    CURLMcode failure = curl_multi_add_handle(c->multi, c->easy);
    while (!failure && !(failure = curl_multi_perform(c->multi, &count))) {
        const CURLMsg *done = curl_multi_info_read(c->multi, &count);
        if (done)
            return done->data.result ? report_transfer(c, done->data.result, err) : 0;
        int code = wait_briefly(c, POLL_MS, err);
        if (code)
            return code;
    }
    return err_set(err, ERR_IO, "libcurl has failed: %s", curl_multi_strerror(failure));
}

static int attempt(struct s3_client *c, struct err *err)
{
    struct slice data = c->request->data.len > 0 ? c->request->data : slice_str("");
    struct curl_slist *headers =
        s3_signature_headers(c->config, method_names[c->request->method], c->request->url, data,
                             (time_t)(clock_wall_ms() / 1000));
    c->header_bytes = 0;
    c->reply_is_too_large = false;
    c->detail[0] = '\0';
    buf_clear(&c->error_body);
    if (c->request->reply)
        buf_clear(c->request->reply);
    configure(c, data, headers);
    int code = transfer(c, err);
    curl_multi_remove_handle(c->multi, c->easy);
    curl_slist_free_all(headers);
    return code ? code : judge_reply(c, err);
}

/* ---- repetition ---- */

/* Half of the pause is random, so that throttled clients do not return together. */
static int back_off(const struct s3_client *c, unsigned failures, struct err *err)
{
    uint64_t half_us = (UINT64_C(1000) * FIRST_BACKOFF_MS / 2) << (failures - 1);
    uint64_t due_us = clock_now_us() + half_us + random_id() % half_us;
    curl_off_t asked_s = 0;
    curl_easy_getinfo(c->easy, CURLINFO_RETRY_AFTER, &asked_s);
    if (asked_s > 0)
        due_us += (uint64_t)(asked_s < RETRY_AFTER_S_MAX ? asked_s : RETRY_AFTER_S_MAX) * 1000000;
    int code = 0;
    for (uint64_t now_us; !code && (now_us = clock_now_us()) < due_us;)
        code = wait_briefly(c, (due_us - now_us) / 1000 + 1, err);
    return code;
}

int s3_request_send(struct s3_client *c, const struct s3_request *request, struct err *err)
{
    uint64_t deadline_us = clock_now_us() + RETRYING_S * UINT64_C(1000000);
    struct err why = {0};
    c->request = request;
    for (unsigned attempts = 1;; attempts++) {
        s3_config_refresh(c->config);
        int code = attempt(c, &why);
        if (!code)
            return 0;
        bool may_pass =
            code == ERR_AGAIN || (code == ERR_FORBIDDEN && s3_config_refresh(c->config));
        if (!may_pass || attempts == ATTEMPTS || clock_now_us() > deadline_us)
            return err_copy(err, code == ERR_AGAIN ? ERR_UNREACHABLE : code, &why);
        if ((code = back_off(c, attempts, err)))
            return code;
    }
}

int s3_client_open(struct s3_config *config, const struct bucket_options *options,
                   struct s3_client **out, struct err *err)
{
    CURLM *multi;
    int code = curl_setup_multi(&(struct curl_setup_pool){.kept_max = 1}, &multi, err);
    if (code)
        return code;
    struct s3_client *c = mem_alloc(sizeof(*c));
    *c = (struct s3_client){
        .config = config, .stop = options->stop, .self = options->self, .multi = multi};
    c->receiver = (struct curl_setup_receiver){.self = c,
                                               .header = on_header,
                                               .body = on_body,
                                               .detail = c->detail,
                                               .large_replies = true,
                                               .external = true};
    c->easy = curl_setup_easy(&c->receiver);
    buf_init(&c->error_body, ERROR_BYTES_MAX);
    *out = c;
    return 0;
}

void s3_client_close(struct s3_client *c)
{
    if (!c)
        return;
    curl_easy_cleanup(c->easy);
    curl_multi_cleanup(c->multi);
    buf_release(&c->error_body);
    mem_free(c);
}
