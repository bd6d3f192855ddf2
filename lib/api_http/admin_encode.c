/* Encodes the responses about the cluster and the node. */
#include <inttypes.h>
#include <string.h>

#include "lib/api_http/http_internal.h"
#include "lib/json/api_faults.h"

void encode_nothing(const struct http_exchange *x, const struct api_response *response,
                    struct reply *reply)
{
    (void)x;
    (void)response;
    buf_append_str(reply->body, "{}");
}

void encode_status(const struct http_exchange *x, const struct api_response *response,
                   struct reply *reply)
{
    (void)x;
    api_status_encode(response->status, reply->body);
}

void encode_members(const struct http_exchange *x, const struct api_response *response,
                    struct reply *reply)
{
    (void)x;
    api_members_encode(response->status, reply->body);
}

void encode_node(const struct http_exchange *x, const struct api_response *response,
                 struct reply *reply)
{
    (void)x;
    api_node_encode(response->node, reply->body);
}

void encode_leader(const struct http_exchange *x, const struct api_response *response,
                   struct reply *reply)
{
    const struct member_address *leader = &response->leader->address;
    char id[HEX64_BYTES];
    (void)x;
    buf_printf(reply->body, "{\"leader\":\"%s\",\"id\":\"%s\",\"url\":\"%s\",\"term\":%" PRIu64 "}",
               leader->name, hex64(leader->id, id), leader->url, response->leader->term);
}

void encode_ready(const struct http_exchange *x, const struct api_response *response,
                  struct reply *reply)
{
    const struct api_readiness *r = response->readiness;
    if (x->verbose) {
        reply->status = r->ready ? 200 : 503;
        reply->content_type = "text/plain; charset=utf-8";
        buf_append_str(reply->body, r->checks);
    } else if (r->ready) {
        buf_append_str(reply->body, "{\"status\":\"ready\"}");
    } else {
        const char *failed = strstr(r->checks, "[-]") + 3;
        struct api_error e;
        api_error_set(&e, r->code, OUTCOME_NONE, "not ready: %.*s", (int)strcspn(failed, "\n"),
                      failed);
        reply->status = err_http_status(e.code);
        api_error_encode(&e, reply->body);
    }
}

void encode_health(const struct http_exchange *x, const struct api_response *response,
                   struct reply *reply)
{
    const struct api_health *h = response->health;
    struct buf *out = reply->body;
    (void)x;
    reply->status = h->serves ? 200 : 503;
    buf_printf(out, "{\"status\":\"%s\",\"ready\":%s,\"writable\":%s,\"leader\":", h->status,
               h->ready ? "true" : "false", h->writable ? "true" : "false");
    if (h->leader[0])
        json_quote(slice_str(h->leader), out);
    else
        buf_append_str(out, "null");
    buf_printf(out, ",\"fault_tolerance\":%d,\"members\":%u,\"problems\":[", h->fault_tolerance,
               h->member_count);
    for (size_t at = 0; at < h->problems.len;) {
        struct slice problem = slice_str((const char *)h->problems.data + at);
        buf_append_str(out, at > 0 ? "," : "");
        json_quote(problem, out);
        at += problem.len + 1;
    }
    for (const char *at = h->warning, *end; at && (end = strchr(at, '\n')) != NULL; at = end + 1) {
        buf_append_str(out, at == h->warning ? "],\"warnings\":[" : ",");
        json_quote(slice_of(at, (size_t)(end - at)), out);
    }
    buf_append_str(out, "]}");
}

void encode_backup(const struct http_exchange *x, const struct api_response *response,
                   struct reply *reply)
{
    (void)x;
    if (response->backup.piece) {
        reply->content_type = "application/octet-stream";
        reply->body = response->backup.piece;
        return;
    }
    buf_printf(reply->body, "{\"index\":%" PRIu64 ",\"state\":\"%s\",\"bytes\":%" PRIu64 "}",
               response->backup.index, response->backup.ready ? "ready" : "waiting",
               response->backup.bytes);
}

void encode_log(const struct http_exchange *x, const struct api_response *response,
                struct reply *reply)
{
    (void)x;
    reply->content_type = "application/octet-stream";
    reply->no_store = true;
    reply->body = response->page;
}

void encode_faults(const struct http_exchange *x, const struct api_response *response,
                   struct reply *reply)
{
    (void)x;
    api_faults_encode(response->faults.list, response->faults.count, reply->body);
}

void encode_fault(const struct http_exchange *x, const struct api_response *response,
                  struct reply *reply)
{
    (void)x;
    api_fault_encode(response->faults.list, reply->body);
}
