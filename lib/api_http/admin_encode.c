/* Encodes the responses about the cluster and the node. */
#include <inttypes.h>

#include "lib/api/archives.h"
#include "lib/api/problems.h"
#include "lib/api/timings.h"
#include "lib/api_http/http_internal.h"
#include "lib/json/api_faults.h"
#include "lib/json/api_writers.h"

void encode_nothing(const struct http_exchange *, const struct api_response *, struct reply *reply)
{
    buf_append_str(reply->body, "{}");
}

void encode_status(const struct http_exchange *, const struct api_response *response,
                   struct reply *reply)
{
    api_status_encode(response->status, reply->body);
}

void encode_members(const struct http_exchange *, const struct api_response *response,
                    struct reply *reply)
{
    api_members_encode(response->status, reply->body);
}

void encode_node(const struct http_exchange *, const struct api_response *response,
                 struct reply *reply)
{
    api_node_encode(response->node, reply->body);
}

void encode_writers(const struct http_exchange *, const struct api_response *response,
                    struct reply *reply)
{
    api_writers_encode(response->writers, reply->body);
}

void encode_leader(const struct http_exchange *, const struct api_response *response,
                   struct reply *reply)
{
    const struct member_address *leader = &response->leader->address;
    char id[HEX64_BYTES];
    buf_printf(reply->body, "{\"leader\":\"%s\",\"id\":\"%s\",\"url\":\"%s\",\"term\":%" PRIu64 "}",
               leader->name, hex64(leader->id, id), leader->url, response->leader->term);
}

/* Appends a field with the texts of the problems of one kind. */
static void put_texts(const char *field, const struct problems *p, enum problem_kind kind,
                      struct buf *out)
{
    const char *comma = "";
    buf_printf(out, ",\"%s\":[", field);
    for (size_t i = 0; i < p->count; i++) {
        if (p->list[i].kind != kind)
            continue;
        buf_append_str(out, comma);
        json_quote(slice_str(p->list[i].text), out);
        comma = ",";
    }
    buf_append_byte(out, ']');
}

/* The same for their causes. */
static void put_causes(const char *field, const struct problems *p, enum problem_kind kind,
                       struct buf *out)
{
    const char *comma = "";
    buf_printf(out, ",\"%s\":[", field);
    for (size_t i = 0; i < p->count; i++) {
        const struct problem *one = &p->list[i];
        if (one->kind != kind)
            continue;
        buf_printf(out, "%s{\"cause\":\"%s\"", comma, cause_name(one->cause));
        if (one->member[0]) {
            buf_append_str(out, ",\"member\":");
            json_quote(slice_str(one->member), out);
        }
        buf_append_byte(out, '}');
        comma = ",";
    }
    buf_append_byte(out, ']');
}

void encode_ready(const struct http_exchange *x, const struct api_response *response,
                  struct reply *reply)
{
    const struct api_readiness *r = response->readiness;
    if (r->causes)
        reply_header(reply, CAUSE_HEADER, r->causes);
    if (x->verbose) {
        reply->status = r->ready ? 200 : 503;
        reply->content_type = "text/plain; charset=utf-8";
        problems_write_lines(r->checks, reply->body);
    } else if (r->ready) {
        buf_append_str(reply->body, "{\"status\":\"ready\"}");
    } else {
        const struct problem *failed = problems_first(r->checks, PROBLEM_FAILURE);
        struct api_error e;
        api_error_set(&e, r->code, OUTCOME_NONE, "not ready: %s: %s", failed->check, failed->text);
        reply->status = err_http_status(e.code);
        if (api_error_encode(&e, reply->body) == 0)
            reply->body->len--; /* reopens the outer object */
        put_causes("causes", r->checks, PROBLEM_FAILURE, reply->body);
        buf_append_byte(reply->body, '}');
    }
}

static void put_time(const char *name, uint64_t time_us, struct buf *out)
{
    if (time_us == UINT64_MAX)
        buf_printf(out, ",\"%s\":null", name);
    else
        buf_printf(out, ",\"%s\":%" PRIu64, name, time_us);
}

static void put_member_timings(const struct api_member_timings *m, struct buf *out)
{
    const char *comma = "";
    buf_append_str(out, "{\"name\":");
    json_quote(slice_str(m->name), out);
    put_time("sync_us", m->sync_us, out);
    put_time("pause_us", m->pause_us, out);
    put_time("lag_us", m->lag_us, out);
    put_time("commit_us", m->commit_us, out);
    buf_append_str(out, ",\"slow\":[");
    for (size_t i = 0; i < API_RESOURCES; i++) {
        if (m->resources[i].slow) {
            buf_printf(out, "%s\"%s\"", comma, m->resources[i].name);
            comma = ",";
        }
    }
    buf_append_str(out, "]}");
}

static void put_timings(const struct api_timing_table *t, struct buf *out)
{
    buf_append_str(out, ",\"timings\":{\"members\":[");
    for (uint32_t i = 0; i < t->member_count; i++) {
        buf_append_str(out, i > 0 ? "," : "");
        put_member_timings(&t->members[i], out);
    }
    buf_append_str(out, "],\"links\":[");
    for (uint32_t i = 0; i < t->link_count; i++) {
        buf_append_str(out, i > 0 ? ",{\"between\":[" : "{\"between\":[");
        json_quote(slice_str(t->links[i].ends[0]), out);
        buf_append_byte(out, ',');
        json_quote(slice_str(t->links[i].ends[1]), out);
        buf_printf(out, "],\"state\":\"%s\"", t->links[i].state);
        put_time("round_trip_us", t->links[i].round_trip_us, out);
        buf_append_byte(out, '}');
    }
    buf_append_str(out, "]}");
}

void encode_health(const struct http_exchange *, const struct api_response *response,
                   struct reply *reply)
{
    const struct api_health *h = response->health;
    struct buf *out = reply->body;
    reply->status = h->serves ? 200 : 503;
    buf_printf(out, "{\"status\":\"%s\",\"ready\":%s,\"writable\":%s,\"leader\":", h->status,
               h->ready ? "true" : "false", h->writable ? "true" : "false");
    if (h->leader[0])
        json_quote(slice_str(h->leader), out);
    else
        buf_append_str(out, "null");
    buf_printf(out, ",\"fault_tolerance\":%d,\"members\":%u", h->fault_tolerance, h->member_count);
    put_texts("problems", h->problems, PROBLEM_FAILURE, out);
    put_causes("causes", h->problems, PROBLEM_FAILURE, out);
    if (problems_first(h->problems, PROBLEM_WARNING)) {
        put_texts("warnings", h->problems, PROBLEM_WARNING, out);
        put_causes("warning_causes", h->problems, PROBLEM_WARNING, out);
    }
    if (h->member_count > 1)
        put_timings(h->timings, out);
    buf_append_byte(out, '}');
}

void encode_backup(const struct http_exchange *, const struct api_response *response,
                   struct reply *reply)
{
    if (response->backup.piece) {
        reply->content_type = "application/octet-stream";
        reply->body = response->backup.piece;
        return;
    }
    buf_printf(reply->body, "{\"index\":%" PRIu64 ",\"state\":\"%s\",\"bytes\":%" PRIu64 "}",
               response->backup.index, response->backup.ready ? "ready" : "waiting",
               response->backup.bytes);
}

void encode_log(const struct http_exchange *, const struct api_response *response,
                struct reply *reply)
{
    reply->content_type = "application/octet-stream";
    reply->no_store = true;
    reply->body = response->page;
}

void encode_archives(const struct http_exchange *, const struct api_response *response,
                     struct reply *reply)
{
    buf_append_str(reply->body, "{\"archives\":[");
    for (size_t i = 0; i < response->archives->count; i++) {
        const struct api_archive *a = &response->archives->list[i];
        buf_printf(reply->body,
                   "%s{\"id\":\"%016" PRIx64 "\",\"age_ms\":%" PRIu64 ",\"silent_ms\":%" PRIu64
                   ",\"trouble\":%" PRIu64 "}",
                   i > 0 ? "," : "", a->id, a->age_ms, a->silent_ms, a->trouble);
    }
    buf_append_str(reply->body, "]}");
}

void encode_faults(const struct http_exchange *, const struct api_response *response,
                   struct reply *reply)
{
    api_faults_encode(response->faults.list, response->faults.count, reply->body);
}

void encode_fault(const struct http_exchange *, const struct api_response *response,
                  struct reply *reply)
{
    api_fault_encode(response->faults.list, reply->body);
}
