/* Requests to S3; see s3_request.h. Every request is idempotent, so any may be repeated. */
#include "lib/archive/bucket/s3_request.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/archive/bucket/bucket_internal.h"
#include "lib/archive/bucket/s3_address.h"
#include "lib/archive/bucket/s3_cache.h"
#include "lib/archive/bucket/s3_signature.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/base/prng.h"
#include "lib/base/secret.h"

enum {
    ATTEMPTS = 6,
    FIRST_BACKOFF_MS = 100, /* doubles with each attempt */
    RETRY_AFTER_S_MAX = 20,
    RETRYING_S = 60, /* an attempt that fails later is the last */
    SKEW_S_MAX = 15 * 60,
};

struct s3_client {
    struct s3_config *config;
    struct bucket *bucket;
    struct s3_http http;
    const struct s3_request *request;
    bool suggests_damage; /* s3_http_suggests_damage holds for the latest attempt */
};

/* ---- replies ---- */

/* Returns how far this machine's clock is ahead of the service's, or 0 if that is not known. */
static long long clock_skew_s(const struct s3_client *c)
{
    const char *date = s3_http_header(&c->http, "Date");
    time_t theirs = date ? curl_getdate(date, nullptr) : -1;
    return theirs > 0 ? (long long)(clock_wall_ms() / 1000) - theirs : 0;
}

static int report_refusal(const struct s3_client *c, long status, struct err *err)
{
    struct s3_xml_error e;
    char answer[128];
    int code = s3_http_error(&c->http, &e);
    c->bucket->was_busy |= code == ERR_AGAIN && e.code[0];
    long long skew_s = clock_skew_s(c);
    const char *name = e.code, *message = e.message;
    snprintf(answer, sizeof(answer), "the service answered %ld%s%s", status, name[0] ? " " : "",
             name);

    if ((code == ERR_USAGE || code == ERR_UNREACHABLE) && status <= 400 &&
        s3_address_region_is_valid(e.region) && strcmp(e.region, c->config->region) != 0)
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
    return status / 100 == 2 && c->http.error_body.len == 0 &&
           (c->request->method == S3_DELETE || s3_http_header(&c->http, "ETag"));
}

static int judge_reply(const struct s3_client *c, struct err *err)
{
    const struct s3_request *r = c->request;
    long status = s3_http_status(&c->http);
    if (!has_succeeded(c, status))
        return report_refusal(c, status, err);
    if (r->accept)
        return r->accept(r->self, slice_of(r->reply->data, r->reply->len), err);
    /* Without a length, a broken connection would look like a damaged object. */
    if (r->reply && !s3_http_header(&c->http, "Content-Length") &&
        !s3_http_header(&c->http, "Transfer-Encoding"))
        return err_set(err, ERR_AGAIN, "the reply does not state its length");
    return 0;
}

/* ---- one attempt ---- */

static const char method_names[][8] = {[S3_GET] = "GET", [S3_PUT] = "PUT", [S3_DELETE] = "DELETE"};

static int attempt(struct s3_client *c, struct err *err)
{
    const struct s3_request *r = c->request;
    const struct s3_credentials *credentials = &c->config->credentials;
    struct slice data = r->data.len > 0 ? r->data : slice_str("");
    struct s3_http_request request = {.method = method_names[r->method],
                                      .url = r->url,
                                      .reply = r->reply,
                                      .secrets = {credentials->secret, credentials->token}};
    if (r->method == S3_PUT)
        request.data = data;
    request.headers = s3_signature_headers(c->config, request.method, r->url, data,
                                           (time_t)(clock_wall_ms() / 1000));
    int code = s3_http_exchange(&c->http, &request, err);
    curl_slist_free_all(request.headers);
    code = code ? code : judge_reply(c, err);
    c->suggests_damage =
        code == ERR_AGAIN && r->method == S3_GET && !r->accept && s3_http_suggests_damage(&c->http);
    return code;
}

/* ---- credentials ---- */

static int update_credentials(struct s3_client *c, bool refused, struct err *err)
{
    if (c->config->source.command[0] || c->config->source.token_path[0])
        return s3_cache_get(c->config, &c->http, refused, err);
    s3_config_refresh(c->config);
    return 0;
}

/* Sets `may_pass` if another attempt could succeed. That includes a refusal after which the credentials have changed. */
static int attempt_with_credentials(struct s3_client *c, bool *may_pass, struct err *err)
{
    struct err why;
    c->suggests_damage = false;
    int code = update_credentials(c, false, err);
    bool is_refused = !code && (code = attempt(c, err)) == ERR_FORBIDDEN;
    *may_pass = code == ERR_AGAIN;
    if (!is_refused)
        return code;
    struct s3_credentials former = c->config->credentials;
    code = update_credentials(c, true, &why);
    *may_pass =
        code == ERR_AGAIN || !secret_equal(&former, &c->config->credentials, sizeof(former));
    secret_wipe(&former, sizeof(former));
    if (!code)
        return ERR_FORBIDDEN;
    const struct err refusal = *err;
    return err_set(err, code, "%.120s; the renewal has failed: %s", refusal.text, why.text);
}

/* ---- repetition ---- */

/* Waits before the next attempt. Half of the pause is random, so that throttled clients do not
 * return together. Retry-After is ignored if the failure suggests damage: MinIO asks for a minute's
 * pause after each read of a damaged object, which would only delay the use of another one. */
static int back_off(const struct s3_client *c, unsigned failures, struct err *err)
{
    uint64_t half_us = (UINT64_C(1000) * FIRST_BACKOFF_MS / 2) << (failures - 1);
    uint64_t due_us = clock_now_us() + half_us + random_id() % half_us;
    curl_off_t asked_s = 0;
    curl_easy_getinfo(c->http.easy, CURLINFO_RETRY_AFTER, &asked_s);
    if (asked_s > 0 && !c->suggests_damage)
        due_us += (uint64_t)(asked_s < RETRY_AFTER_S_MAX ? asked_s : RETRY_AFTER_S_MAX) * 1000000;
    int code = 0;
    for (uint64_t now_us; !code && (now_us = clock_now_us()) < due_us;)
        code = s3_http_wait(&c->http, (due_us - now_us) / 1000 + 1, err);
    return code;
}

int s3_request_send(struct s3_client *c, const struct s3_request *request, struct err *err)
{
    uint64_t deadline_us = clock_now_us() + RETRYING_S * UINT64_C(1000000);
    struct err why = {};
    bool is_suspect = true;
    c->request = request;
    for (unsigned attempts = 1;; attempts++) {
        bool may_pass;
        int code = attempt_with_credentials(c, &may_pass, &why);
        if (!code)
            return 0;
        is_suspect &= c->suggests_damage;
        if (code == ERR_AGAIN)
            code = is_suspect ? ERR_CORRUPT : ERR_UNREACHABLE;
        if (!may_pass || attempts == ATTEMPTS || clock_now_us() > deadline_us)
            return err_copy(err, code, &why);
        if ((code = back_off(c, attempts, err)))
            return code;
        c->bucket->repetitions++;
    }
}

int s3_client_open(struct s3_config *config, const struct bucket_options *options,
                   struct bucket *bucket, struct s3_client **out, struct err *err)
{
    struct s3_client *c = mem_zalloc(sizeof(*c));
    c->config = config;
    c->bucket = bucket;
    int code = s3_http_init(&c->http, config->ca_bundle, options, err);
    if (code)
        mem_free(c);
    else
        *out = c;
    return code;
}

void s3_client_close(struct s3_client *c)
{
    if (c)
        s3_http_release(&c->http);
    mem_free(c);
}
