/* Encodes the responses about the cluster and the node. */
#include <inttypes.h>

#include "lib/api/archives.h"
#include "lib/api/problems.h"
#include "lib/api/timings.h"
#include "lib/api_http/http_internal.h"
#include "lib/json/api_faults.h"
#include "lib/json/api_write.h"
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
    json_write_object(JSON_TO(reply->body), "leader", leader->name, "id", json_hex64(leader->id),
                      "url", leader->url, "term", response->leader->term);
}

/* Writes a field with the texts of the problems of one kind. */
static void put_texts(struct json_writer *w, const char *field, const struct problems *p,
                      enum problem_kind kind)
{
    json_fields(w, field, JSON_OPEN_ARRAY);
    for (size_t i = 0; i < p->count; i++)
        json_write(w, JSON_IF(p->list[i].kind == kind, p->list[i].text));
    json_end(w);
}

/* Writes a field with the causes of the problems of one kind. */
static void put_causes(struct json_writer *w, const char *field, const struct problems *p,
                       enum problem_kind kind)
{
    json_fields(w, field, JSON_OPEN_ARRAY);
    for (size_t i = 0; i < p->count; i++) {
        const struct problem *one = &p->list[i];
        if (one->kind == kind)
            json_write_object(w, "cause", cause_name(one->cause), "member",
                              JSON_IF(one->member[0], one->member));
    }
    json_end(w);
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
        struct json_writer *w = JSON_TO(reply->body);
        json_write(w, JSON_OPEN_OBJECT);
        api_error_fields(w, &e);
        put_causes(w, "causes", r->checks, PROBLEM_FAILURE);
        json_end(w);
    }
}

static struct json_value time_or_null(uint64_t time_us)
{
    return JSON_OR_NULL(time_us != UINT64_MAX, time_us);
}

static void put_member_timings(struct json_writer *w, const struct api_member_timings *m)
{
    json_begin(w, "name", m->name, "sync_us", time_or_null(m->sync_us), "pause_us",
               time_or_null(m->pause_us), "lag_us", time_or_null(m->lag_us), "commit_us",
               time_or_null(m->commit_us), "slow", JSON_OPEN_ARRAY);
    for (size_t i = 0; i < API_RESOURCES; i++)
        json_write(w, JSON_IF(m->resources[i].slow, m->resources[i].name));
    json_end(w);
    json_end(w);
}

static void put_timings(struct json_writer *w, const struct api_timing_table *t)
{
    json_fields(w, "timings", JSON_OPEN_OBJECT, "members", JSON_OPEN_ARRAY);
    for (uint32_t i = 0; i < t->member_count; i++)
        put_member_timings(w, &t->members[i]);
    json_end(w);
    json_fields(w, "links", JSON_OPEN_ARRAY);
    for (uint32_t i = 0; i < t->link_count; i++)
        json_write_object(w, "between", JSON_ARRAY_OF(t->links[i].ends[0], t->links[i].ends[1]),
                          "state", t->links[i].state, "round_trip_us",
                          time_or_null(t->links[i].round_trip_us));
    json_end(w);
    json_end(w);
}

void encode_health(const struct http_exchange *, const struct api_response *response,
                   struct reply *reply)
{
    const struct api_health *h = response->health;
    struct json_writer *w = JSON_TO(reply->body);
    reply->status = h->serves ? 200 : 503;
    json_begin(w, "status", h->status, "ready", h->ready, "writable", h->writable, "leader",
               JSON_OR_NULL(h->leader[0], h->leader), "fault_tolerance",
               (int64_t)h->fault_tolerance, "members", h->member_count);
    put_texts(w, "problems", h->problems, PROBLEM_FAILURE);
    put_causes(w, "causes", h->problems, PROBLEM_FAILURE);
    if (problems_first(h->problems, PROBLEM_WARNING)) {
        put_texts(w, "warnings", h->problems, PROBLEM_WARNING);
        put_causes(w, "warning_causes", h->problems, PROBLEM_WARNING);
    }
    if (h->member_count > 1)
        put_timings(w, h->timings);
    json_end(w);
}

void encode_backup(const struct http_exchange *, const struct api_response *response,
                   struct reply *reply)
{
    if (response->backup.piece) {
        reply->content_type = "application/octet-stream";
        reply->body = response->backup.piece;
        return;
    }
    json_write_object(JSON_TO(reply->body), "index", response->backup.index, "state",
                      response->backup.ready ? "ready" : "waiting", "bytes",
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
    struct json_writer *w = JSON_TO(reply->body);
    json_begin(w, "archives", JSON_OPEN_ARRAY);
    for (size_t i = 0; i < response->archives->count; i++) {
        const struct api_archive *a = &response->archives->list[i];
        json_write_object(w, "id", json_hex64(a->id), "age_ms", a->age_ms, "silent_ms",
                          a->silent_ms, "trouble", a->trouble);
    }
    json_finish(w);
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
