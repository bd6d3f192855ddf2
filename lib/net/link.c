/* The link to other nodes, over HTTP; see link.h. */
#include "lib/net/link.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "lib/base/cause.h"
#include "lib/base/check.h"
#include "lib/json/api.h"
#include "lib/net/http/http_client.h"

static_assert(LINK_GET == (int)HTTP_GET && LINK_HEAD == (int)HTTP_HEAD &&
                  LINK_PUT == (int)HTTP_PUT && LINK_POST == (int)HTTP_POST &&
                  LINK_DELETE == (int)HTTP_DELETE,
              "a cast converts a method");

int link_open(struct link *link, struct loop *loop, unsigned connections,
              unsigned connect_timeout_ms, enum tls_lane lane, struct err *err)
{
    const struct http_client_options options = {.connections_per_host = connections,
                                                .connect_timeout_ms = connect_timeout_ms,
                                                .lane = lane};
    return link->client ? 0 : http_client_new(loop, &options, &link->client, err);
}

void link_close(struct link *link)
{
    http_client_free(link->client);
    link->client = nullptr;
}

/* ---- the verdict ---- */

/* Returns whether a node has refused the request as overloaded, without applying it. The reply must
 * be a node's own error, because a proxy's 503 or 429 does not show that the request went no
 * further. */
static bool refused_unread(const struct http_result *result)
{
    struct api_error e;
    if (result->status != 503 && result->status != 429)
        return false;
    return api_error_decode(result->body, &e, nullptr) == 0 && e.code == ERR_OVERLOADED &&
           e.outcome == OUTCOME_NOT_APPLIED;
}

/* Returns whether the reply of another cluster shows that it has not acted. A node compares the
 * cluster that a request names with its own before it acts. */
static bool refused_by_other_cluster(const struct http_result *result)
{
    struct api_error e;
    return result->status != 200 && api_error_decode(result->body, &e, nullptr) == 0 &&
           (e.code == ERR_WRONG_CLUSTER || e.outcome == OUTCOME_NOT_APPLIED);
}

/*
 * Returns 0 if the reply is an answer. Otherwise it sets `refused` if the reply proves that its
 * sender has not acted. A node that names no cluster has none yet. It may answer, because it can
 * only refuse or describe itself.
 */
static int check_responder(const struct link_call *call, const struct http_result *result,
                           bool *refused, struct err *err)
{
    const char *node = http_result_header(result, "RaftKV-Node");
    const char *cluster = http_result_header(result, "RaftKV-Cluster");
    bool other_cluster = cluster && strcasecmp(cluster, call->cluster) != 0;
    bool other_member = node && call->member[0] && strcmp(node, call->member) != 0;
    struct api_error e;
    if (!node || other_cluster || other_member)
        http_result_misdirected(result);
    if (!node) {
        *refused = refused_unread(result);
        if (*refused)
            return err_set(err, ERR_OVERLOADED, "it has reached its connection limit");
        return err_set(err, ERR_UNREACHABLE,
                       "another server answers at its address, with status %d", result->status);
    }
    /* The node has refused this node's certificate and closed the connection; the next one has the
     * current certificate. The refusal of a user differs from this by its challenge. */
    if (result->status == err_http_status(ERR_UNAUTHENTICATED) &&
        !http_result_header(result, "WWW-Authenticate")) {
        *refused = true;
        return err_set(err, ERR_UNREACHABLE, "%s",
                       api_error_decode(result->body, &e, nullptr) == 0
                           ? e.message
                           : "it does not accept this node's certificate");
    }
    if (other_cluster) {
        *refused = refused_by_other_cluster(result);
        return err_set(err, ERR_UNREACHABLE, "a node of another cluster answers at its address");
    }
    if (other_member && !call->to_leader)
        return err_set(err, ERR_UNREACHABLE, "another node answers at its address");
    return 0;
}

/* A refusal describes only the transmission that it answers. */
static struct link_reply judge(const struct link_call *call, const struct http_result *result,
                               struct err *err)
{
    bool refused = false;
    if (result->code != 0)
        return (struct link_reply){.verdict = result->sent ? LINK_UNKNOWN : LINK_NOT_APPLIED,
                                   .code = result->code,
                                   .why = result->detail};
    if (check_responder(call, result, &refused, err) != 0)
        return (struct link_reply){.verdict =
                                       refused && !result->resent ? LINK_NOT_APPLIED : LINK_UNKNOWN,
                                   .code = err->code,
                                   .why = err->text};
    return (struct link_reply){
        .verdict = LINK_ANSWERED, .status = result->status, .body = result->body, .opaque = result};
}

const char *link_reply_header(const struct link_reply *reply, const char *name)
{
    return http_result_header(reply->opaque, name);
}

bool link_error_decode(const struct http_result *result, struct api_error *e)
{
    if (api_error_decode(result->body, e, nullptr) != 0)
        return false;
    e->cause = cause_by_name(http_result_header(result, CAUSE_HEADER));
    return true;
}

bool link_served(const struct link_reply *reply, struct api_error *e)
{
    const struct http_result *result = reply->opaque;
    if (reply->verdict != LINK_ANSWERED)
        api_error_set(e, reply->code,
                      reply->verdict == LINK_NOT_APPLIED ? OUTCOME_NOT_APPLIED : OUTCOME_UNKNOWN,
                      "%s", reply->why);
    else if (reply->status == 200)
        return true;
    else if (!link_error_decode(result, e))
        api_error_set(e, ERR_UNKNOWN, OUTCOME_UNKNOWN, "the reply has status %d", reply->status);
    else if (e->outcome != OUTCOME_NOT_APPLIED || result->resent)
        e->outcome = OUTCOME_UNKNOWN;
    return false;
}

/* ---- requests ---- */

static void call_ended(void *argument, const struct http_result *result)
{
    struct link_call *call = argument;
    struct err err;
    const struct link_reply reply = judge(call, result, &err);
    call->pending = nullptr;
    call->ended(call->argument, &reply);
}

static void start(struct link link, struct link_call *call, const struct link_request *q,
                  const char *url)
{
    char sender[HEX64_BYTES], format[DECIMAL_BYTES];
    struct http_header headers[4 + LINK_HEADERS] = {{"RaftKV-Cluster", q->cluster}};
    size_t count = 1;
    if (q->forwarded_by != 0)
        headers[count++] = (struct http_header){"RaftKV-Forwarded", hex64(q->forwarded_by, sender)};
    if (q->data_format != 0) {
        decimal(q->data_format, format);
        headers[count++] = (struct http_header){API_DATA_FORMAT_HEADER, format};
    }
    if (q->content_type)
        headers[count++] = (struct http_header){"Content-Type", q->content_type};
    for (const struct link_header *h = q->headers; h < q->headers + LINK_HEADERS; h++)
        if (h->value)
            headers[count++] = (struct http_header){h->name, h->value};
    struct http_call wanted = {.method = (enum http_method)q->method,
                               .url = url,
                               .headers = headers,
                               .header_count = count,
                               .body = q->body.data,
                               .body_len = q->body.len,
                               .body_take = q->body_take && q->body_take->len > 0,
                               .timeout_ms = q->timeout_ms,
                               .silence_ms = q->silence_ms,
                               .reply_max = q->reply_max,
                               .budgeted = q->budgeted,
                               .idempotent = q->idempotent};
    if (wanted.body_take)
        wanted.body = buf_take(q->body_take, &wanted.body_len);
    call->pending = http_client_call(link.client, &wanted, call_ended, call);
}

/* The address may come from another cluster, and must not be able to change the path. */
void link_send(struct link link, struct link_call *call, const struct link_request *request,
               link_ended *ended, void *argument)
{
    char url[LIMIT_URL_BYTES + LINK_PATH_BYTES + 1];
    struct err err;
    *call = (struct link_call){ended, argument, .to_leader = request->to_leader};
    strncat(call->cluster, request->cluster, sizeof(call->cluster) - 1);
    strncat(call->member, request->member ? request->member : "", sizeof(call->member) - 1);
    if (!request->path) {
        start(link, call, request, request->url);
    } else if (url_valid(request->url, &err)) {
        ASSERT(strlen(request->path) <= LINK_PATH_BYTES);
        snprintf(url, sizeof(url), "%s%s", request->url, request->path);
        start(link, call, request, url);
    } else {
        if (request->body_take)
            buf_release(request->body_take);
        call_ended(call, &(struct http_result){.code = ERR_UNREACHABLE, .detail = err.text});
    }
}

bool link_sent(const struct link_call *call)
{
    return http_client_sent(call->pending);
}

size_t link_received(const struct link_call *call)
{
    return http_client_received(call->pending);
}

void link_shorten(struct link_call *call, uint64_t until_us)
{
    http_client_until(call->pending, until_us);
}

/* ---- the addresses of a cluster ---- */

uint32_t link_url_count(struct slice urls)
{
    uint32_t count = 1;
    for (size_t i = 0; i < urls.len; i++)
        count += urls.data[i] == ',';
    return count;
}

const char *link_url_at(struct slice urls, uint32_t position, char out[LIMIT_URL_BYTES + 1])
{
    uint32_t wanted = position % link_url_count(urls), passed = 0;
    size_t len = 0;
    for (size_t i = 0; i < urls.len; i++) {
        if (urls.data[i] == ',')
            passed++;
        else if (passed == wanted && len < LIMIT_URL_BYTES)
            out[len++] = (char)urls.data[i];
    }
    out[len] = '\0';
    return out;
}

void link_look_up(struct slice urls)
{
    char url[LIMIT_URL_BYTES + 1];
    for (uint32_t i = 0; i < link_url_count(urls); i++)
        http_client_look_up(link_url_at(urls, i, url), false);
}

/* Changes the URL's scheme to https. The port stays the same, even if it was implied by the
 * scheme. */
static void use_tls(char url[LIMIT_URL_BYTES + 1])
{
    char secure[LIMIT_URL_BYTES + 1];
    if (!url_is_tls(url) &&
        url_complete_tls(url + url_scheme_bytes(url), url_scheme_port(url), secure, nullptr) == 0)
        memcpy(url, secure, strlen(secure) + 1);
}

int link_urls_with_tls(struct slice urls, struct buf *out)
{
    char url[LIMIT_URL_BYTES + 1];
    int code = 0;
    for (uint32_t i = 0; code == 0 && i < link_url_count(urls); i++) {
        link_url_at(urls, i, url);
        use_tls(url);
        code = buf_printf(out, "%s%s", i > 0 ? "," : "", url);
    }
    return code;
}

const char *link_choose(struct link_choice *c, struct slice urls, bool tls)
{
    char next[LIMIT_URL_BYTES + 1];
    if (!c->kept) {
        link_url_at(urls, c->next, next);
        if (tls)
            use_tls(next);
        c->next += strcmp(next, c->url) == 0; /* it has just failed, as a named leader */
        link_url_at(urls, c->next++, c->url);
        c->kept = true;
        c->redirected = false;
    }
    if (tls)
        use_tls(c->url);
    return c->url;
}

void link_give_up(struct link_choice *c, const char *url)
{
    if (strcmp(c->url, url) == 0)
        c->kept = false;
}

void link_prefer(struct link_choice *c, struct slice urls)
{
    link_url_at(urls, 0, c->url);
    c->kept = true;
    c->redirected = false;
}

bool link_redirect(struct link_choice *c, struct slice urls)
{
    if (c->redirected || urls.len == 0)
        return false;
    link_prefer(c, urls);
    c->redirected = true;
    return true;
}
