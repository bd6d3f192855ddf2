/*
 * The state of all members in one response. /debug/cluster asks each member for its view, which
 * is the JSON that debug.c produces, and returns them together. A browser talks only to the node
 * that served its page, so /debug/members relays its requests to another member, and
 * /debug/shards fetches the map, the views and past events of another shard.
 *
 * Members are polled only while a page is open, and all open pages share one round of requests.
 * These requests use their own connections, which injected faults do not affect, so a member
 * that is cut off can still be watched and healed.
 *
 * The connections have this member's certificate, which counts as admin unless a request has an
 * Authorization header. This node's knowledge of the users may be old, so it lends that right only
 * to fetch views for an administrator, and the other member decides about everything else.
 * The peer ports of raftkv-etcd admit only forwarded requests, so there a request names that right.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/clock.h"
#include "lib/base/json_text.h"
#include "lib/base/json_writer.h"
#include "lib/base/mem.h"
#include "lib/base/prng.h"
#include "lib/member/states.h"
#include "lib/page/page_internal.h"

enum {
    SURVEY_FRESH_US = 200000,    /* how long a round's answer is reused */
    SURVEY_PATIENCE_US = 300000, /* a view that takes longer is used in the next round */
    /* the timeout of a request, and the age at which a view is dropped */
    SURVEY_TIMEOUT_MS = 1500,
    SURVEY_VIEW_BYTES = 512 << 10,
    SURVEY_BYTES = RAFT_MEMBERS_MAX * (SURVEY_VIEW_BYTES + 4096),
    SURVEY_WAITERS = 256,
    SURVEY_RELAYS = 16,
};

/* A node ignores this Authorization header while authentication is disabled, and otherwise refuses it. */
static const char anonymous[] = "None";

enum { SUBJECT_RAFT, SUBJECT_TRACE, SUBJECTS };

static const struct subject {
    const char *path;
    debug_view *here;
} subjects[SUBJECTS] = {{"/debug/raft", debug_raft}, {"/debug/trace", debug_trace}};

/* A member that is polled, and its latest view. */
struct respondent {
    struct round *round;
    raft_id id;
    struct link_call call;
    uint64_t pending_us;            /* when the request in flight was sent; 0 if there is none */
    uint64_t asked_us, answered_us; /* the view was made between these times */
    struct buf view;
    struct err trouble; /* why there is no view */
};

struct round {
    struct live_page *page;
    const struct subject *subject;
    struct respondent respondents[RAFT_MEMBERS_MAX];
    struct http_request *waiters[SURVEY_WAITERS];
    size_t waiter_count; /* 0 if no round is running */
    struct loop_timer *patience;
    uint64_t begun_us, ended_us;
    struct buf answer;
};

struct survey {
    struct link link;
    struct round rounds[SUBJECTS];
    unsigned relays;
};

/* Returns the member's slot, or takes over one that is no longer needed. Returns NULL if all
 * spare slots still await responses from former members. */
static struct respondent *respondent_for(struct round *o, raft_id id)
{
    const struct raft_configuration *c =
        &replica_membership(member_replica(o->page->member))->configuration;
    struct respondent *spare = nullptr;
    for (struct respondent *p = o->respondents; p < o->respondents + RAFT_MEMBERS_MAX; p++) {
        if (p->id == id)
            return p;
        if (p->pending_us == 0 && !raft_configuration_find(c, p->id))
            spare = p;
    }
    if (spare) {
        spare->id = id;
        spare->trouble.code = 0;
        buf_clear(&spare->view);
    }
    return spare;
}

/* ---- the answer ---- */

static void put_member(struct json_writer *w, struct round *o, const struct member_address *a,
                       const char *role, const struct respondent *p)
{
    const struct replica *replica = member_replica(o->page->member);
    const char *zone = replica ? replica_zone_of(replica, a->id) : "";
    json_begin(w, "id", json_hex64(a->id), "name", a->name, "role", role, "url",
               json_bytes(slice_str(a->url)), "zone", JSON_IF(zone[0], zone));
    if (a->id == member_id(o->page->member)) {
        json_fields(w, "asked_us", clock_now_us());
        json_name(w, slice_str("view"));
        o->subject->here(w, o->page);
        json_fields(w, "answered_us", clock_now_us());
    } else if (p && p->view.len > 0 &&
               (clock_now_us() - p->answered_us) / 1000 < SURVEY_TIMEOUT_MS) {
        json_fields(w, "asked_us", p->asked_us, "view", json_raw(json_contents(&p->view)),
                    "answered_us", p->answered_us);
    } else {
        bool known = p && p->trouble.code != 0;
        json_fields(w, "view", nullptr, "error",
                    json_bytes(slice_str(known ? p->trouble.text : "no answer yet")));
    }
    json_end(w);
}

static void make_answer(struct round *o)
{
    const struct live_page *page = o->page;
    const struct raft_configuration *c =
        member_has_replica(page->member)
            ? &replica_membership(member_replica(page->member))->configuration
            : nullptr;
    struct json_writer *w = JSON_TO(&o->answer);
    buf_clear(&o->answer);
    json_begin(w, "self", json_hex64(member_id(page->member)), "cluster", page->site->cluster,
               "members", JSON_OPEN_ARRAY);
    for (uint32_t i = 0; c && i < c->count; i++)
        put_member(w, o, member_address_of(page->member, c->members[i].id),
                   member_role(c, &c->members[i]), respondent_for(o, c->members[i].id));
    if (!c || !raft_configuration_find(c, member_id(page->member))) {
        struct member_address self = {.id = member_id(page->member)};
        snprintf(self.name, sizeof(self.name), "%s", member_options(page->member)->name);
        snprintf(self.url, sizeof(self.url), "%s", member_options(page->member)->advertise);
        put_member(w, o, &self, "none", nullptr);
    }
    json_end(w);
    o->ended_us = clock_now_us();
    json_fields(w, "now_us", o->ended_us);
    json_end(w);
}

static void reply_copy(struct live_page *page, struct http_request *r, struct slice json)
{
    struct buf body;
    buf_init(&body, json.len + 1);
    buf_append(&body, json.data, json.len);
    reply_send(page->site, r, &(struct reply){.status = 200, .body = &body});
}

/* ---- rounds ---- */

static void round_end(void *round)
{
    struct round *o = round;
    loop_timer_at(o->patience, UINT64_MAX);
    make_answer(o);
    while (o->waiter_count > 0)
        reply_copy(o->page, o->waiters[--o->waiter_count], slice_of(o->answer.data, o->answer.len));
}

/* Ends the round when all of its requests are answered. A member that has not yet answered an
 * earlier round does not delay this one. */
static void round_poll(struct round *o)
{
    for (size_t i = 0; i < RAFT_MEMBERS_MAX; i++)
        if (o->respondents[i].pending_us >= o->begun_us)
            return;
    if (o->waiter_count > 0)
        round_end(o);
}

static bool is_json_object(struct slice text)
{
    struct json_text t;
    struct buf scratch;
    buf_init(&scratch, text.len + 1);
    json_text_init(&t, text, &scratch);
    bool is = text.len > 0 && text.data[0] == '{' && json_text_skip(&t) && json_text_end(&t);
    buf_release(&scratch);
    return is;
}

static void view_came(void *respondent, const struct link_reply *reply)
{
    struct respondent *p = respondent;
    p->asked_us = p->pending_us;
    p->answered_us = clock_now_us();
    p->pending_us = 0;
    p->trouble.code = 0;
    buf_clear(&p->view);
    if (reply->verdict != LINK_ANSWERED)
        err_set(&p->trouble, reply->code, "%s", reply->why);
    else if (reply->status != 200 || !is_json_object(reply->body))
        err_set(&p->trouble, ERR_UNREACHABLE, "it answered with status %d instead of its state",
                reply->status);
    else
        buf_append(&p->view, reply->body.data, reply->body.len);
    round_poll(p->round);
}

static struct link_request view_request(const struct live_page *page, const char *url,
                                        const char *path, const char *cluster, size_t reply_max)
{
    return (struct link_request){
        .method = LINK_GET,
        .url = url,
        .path = path,
        .cluster = cluster,
        .headers = {{"Authorization", server_auth_enabled(page->server) ? nullptr : anonymous}},
        .timeout_ms = SURVEY_TIMEOUT_MS,
        .reply_max = reply_max,
        .idempotent = true};
}

static void ask(struct respondent *p)
{
    const struct live_page *page = p->round->page;
    const struct member_address *to = member_address_of(page->member, p->id);
    struct link_request request = view_request(page, to->url, p->round->subject->path,
                                               page->site->cluster, SURVEY_VIEW_BYTES);
    char user[ROUTE_USER_BYTES];
    request.member = to->name;
    if (server_replaces_etcd(page->server)) {
        request.forwarded_by = member_id(page->member);
        request.headers[0].name = "RaftKV-User";
        request.headers[0].value = route_user((struct identity){.user = AUTH_MEMBER}, user);
    }
    p->pending_us = clock_now_us();
    link_send(page->survey->link, &p->call, &request, view_came, p);
}

static void round_begin(struct round *o)
{
    const struct live_page *page = o->page;
    const struct membership *m = member_has_replica(page->member)
                                     ? replica_membership(member_replica(page->member))
                                     : nullptr;
    o->begun_us = clock_now_us();
    loop_timer_at(o->patience, o->begun_us + SURVEY_PATIENCE_US);
    for (uint32_t i = 0; m && i < m->configuration.count; i++) {
        struct respondent *p = respondent_for(o, m->addresses[i].id);
        if (p && p->id != member_id(page->member) && p->pending_us == 0)
            ask(p);
    }
    round_poll(o);
}

/* ---- life cycle ---- */

/* Creates the survey on first use. Returns false if the request has been answered with an error. */
static bool survey_start(struct live_page *page, struct http_request *r)
{
    struct link link = {};
    struct err err = {};
    if (member_stopping(page->member)) {
        reply_failure(page->site, r, ERR_SHUTTING_DOWN, "this node is shutting down");
        return false;
    }
    if (page->survey)
        return true;
    if (link_open(&link, page->loop, SUBJECTS + SURVEY_RELAYS, SURVEY_TIMEOUT_MS, TLS_LANE_CLIENT,
                  &err) != 0) {
        reply_failure(page->site, r, ERR_INTERNAL, "%s", err.text);
        return false;
    }
    page->survey = mem_zalloc(sizeof(*page->survey));
    page->survey->link = link;
    for (size_t s = 0; s < SUBJECTS; s++) {
        struct round *o = &page->survey->rounds[s];
        o->page = page;
        o->subject = &subjects[s];
        o->patience = loop_timer_new(page->loop, round_end, o);
        buf_init(&o->answer, SURVEY_BYTES);
        for (size_t i = 0; i < RAFT_MEMBERS_MAX; i++) {
            o->respondents[i].round = o;
            buf_init(&o->respondents[i].view, SURVEY_VIEW_BYTES);
        }
    }
    return true;
}

void page_stop(struct live_page *page)
{
    if (!page->survey)
        return;
    link_close(&page->survey->link); /* This ends all calls, and with them the rounds. */
    for (struct round *o = page->survey->rounds; o < page->survey->rounds + SUBJECTS; o++) {
        loop_timer_free(o->patience);
        buf_release(&o->answer);
        for (size_t i = 0; i < RAFT_MEMBERS_MAX; i++)
            buf_release(&o->respondents[i].view);
    }
    mem_free(page->survey);
    page->survey = nullptr;
}

/* ---- requests ---- */

static void join_round(struct live_page *page, struct http_request *r, size_t subject)
{
    if (!query_none(page->site, r) || !survey_start(page, r))
        return;
    struct round *o = &page->survey->rounds[subject];
    if (o->answer.len > 0 && clock_now_us() - o->ended_us < SURVEY_FRESH_US) {
        reply_copy(page, r, slice_of(o->answer.data, o->answer.len));
    } else if (o->waiter_count == SURVEY_WAITERS) {
        reply_failure(page->site, r, ERR_OVERLOADED,
                      "%d requests are already waiting for this answer", SURVEY_WAITERS);
    } else {
        o->waiters[o->waiter_count++] = r;
        if (o->waiter_count == 1)
            round_begin(o);
    }
}

void serve_survey_raft(void *page, struct http_request *r, struct slice)
{
    join_round(page, r, SUBJECT_RAFT);
}

void serve_survey_trace(void *page, struct http_request *r, struct slice)
{
    join_round(page, r, SUBJECT_TRACE);
}

/* Returns an error unless the request can be passed on with its sender's own credentials. */
static int check_relay(const struct live_page *page, const struct http_request *r,
                       unsigned relays_max, struct err *err)
{
    if (http_request_header(r, "RaftKV-Client", nullptr))
        return err_set(err, ERR_BAD_REQUEST, "RaftKV-Client is not supported here");
    if (r->caller->credentials.proof == API_CERTIFICATE && server_auth_enabled(page->server))
        return err_set(err, ERR_FORBIDDEN,
                       "a client certificate cannot be relayed; use a token, or ask that member");
    if (page->survey->relays >= relays_max)
        return err_set(err, ERR_OVERLOADED, "%u requests are already being relayed", relays_max);
    return 0;
}

/* Passes a request on to the node `to`. `id` is the part of the request's path that names the
 * receiver, and the rest of the path is passed on. `cluster` is NULL for a member of this
 * cluster. */
static void relay(struct live_page *page, struct http_request *r, const struct member_address *to,
                  const char *cluster, struct slice id)
{
    const uint8_t *rest = id.data + id.len;
    const char *credentials = http_request_header(r, "Authorization", nullptr);
    if (!credentials || !server_auth_enabled(page->server))
        credentials = r->caller->credentials.proof == API_MEMBER_CERTIFICATE ? nullptr : anonymous;
    const struct link_request request = {
        .cluster = cluster,
        .headers = {{"Authorization", credentials},
                    {"Accept", cluster ? http_request_header(r, "Accept", nullptr) : nullptr},
                    {"RaftKV-Direct", cluster ? "1" : nullptr},
                    {"If-Match", http_request_header(r, "If-Match", nullptr)},
                    {"If-None-Match", http_request_header(r, "If-None-Match", nullptr)}},
        .content_type = "application/json",
        .body = r->body,
        .timeout_ms = API_TIMEOUT_DEFAULT_MS + SURVEY_TIMEOUT_MS,
        .reply_max = LIMIT_PEER_MESSAGE_BYTES,
        .budgeted = cluster != nullptr,
        .idempotent = !http_request_writes(r)};
    route_relay(page->site, r, page->survey->link, to,
                slice_of(rest, (size_t)(r->path.data + r->path.len - rest)), request,
                &page->survey->relays);
}

void serve_survey_relay(void *self, struct http_request *r, struct slice member)
{
    struct live_page *page = self;
    char name[LIMIT_NAME_BYTES + 1];
    struct err err;
    raft_id id;
    if (!survey_start(page, r))
        return;
    if (member_find(page->member, route_member(member, name), false, &id, &err) != 0 ||
        check_relay(page, r, SURVEY_RELAYS, &err) != 0)
        reply_failure(page->site, r, err.code, "%s", err.text);
    else
        relay(page, r, member_address_of(page->member, id), nullptr, member);
}

/* ---- other shards ---- */

struct shard_question {
    struct live_page *page;
    struct http_request *request;
    struct link_call call;
};

/* A refusal concerns this node and not the client, so its status is not passed on. */
static void shard_answered(void *question, const struct link_reply *reply)
{
    struct shard_question *q = question;
    struct api_error e = {.message = "its reply is malformed"};
    q->page->survey->relays--;
    if (link_served(reply, &e) && is_json_object(reply->body))
        reply_copy(q->page, q->request, reply->body);
    else
        reply_failure(q->page->site, q->request, ERR_NO_LEADER, "%s", e.message);
    mem_free(q);
}

/* Copies the cluster's URL at this position, which wraps around. */
static int locate_shard(const struct live_page *page, struct slice cluster, uint64_t position,
                        char url[LIMIT_URL_BYTES + 1], struct err *err)
{
    const struct shard_map *map = server_shards(page->server);
    const struct shard_cluster *c = nullptr;
    struct digest id;
    if (map->revision > 0 && hex128_parse((const char *)cluster.data, cluster.len, &id) == 0)
        c = shard_cluster_of(map, id);
    if (!c)
        return err_set(err, ERR_NOT_FOUND, "the map has no such cluster; see GET /shards");
    const struct slice urls = slice_str(c->urls);
    link_url_at(urls, (uint32_t)(position % link_url_count(urls)), url);
    return 0;
}

void serve_survey_shard(void *self, struct http_request *r, struct slice cluster)
{
    struct live_page *page = self;
    const uint8_t *rest = cluster.data + cluster.len;
    char url[LIMIT_URL_BYTES + 1], path[LINK_PATH_BYTES + 1], id[HEX128_BYTES];
    struct query_parameter p = {.name = "position"};
    uint64_t position = 0;
    struct err err;
    if (!survey_start(page, r))
        return;
    int code = query_parse(r->query, &p, 1, &err);
    code = code ? code : query_number(&p, API_NUMBER_MAX, &position, &err);
    query_release(&p, 1);
    code = code ? code : locate_shard(page, cluster, position, url, &err);
    if (code == 0 && page->survey->relays == SURVEY_RELAYS)
        code =
            err_set(&err, ERR_OVERLOADED, "%d requests are already being relayed", SURVEY_RELAYS);
    if (code != 0) {
        reply_err(page->site, r, &err, OUTCOME_NONE);
        return;
    }
    snprintf(id, sizeof(id), "%.*s", (int)cluster.len, (const char *)cluster.data);
    snprintf(path, sizeof(path), "%.*s", (int)(r->path.data + r->path.len - rest),
             (const char *)rest);
    const struct link_request request = view_request(page, url, path, id, SURVEY_BYTES);
    struct shard_question *q = mem_alloc(sizeof(*q));
    *q = (struct shard_question){.page = page, .request = r};
    page->survey->relays++;
    link_send(page->survey->link, &q->call, &request, shard_answered, q);
}

/* The receiver varies, so that a retry gets past a node that is down. Any user may send this request, so it
 * leaves half of the relays to the administrators. */
void serve_survey_watch(void *self, struct http_request *r, struct slice cluster)
{
    struct live_page *page = self;
    struct member_address to = {};
    char id[HEX128_BYTES];
    struct err err;
    if (!survey_start(page, r))
        return;
    if (locate_shard(page, cluster, random_id(), to.url, &err) != 0 ||
        check_relay(page, r, SURVEY_RELAYS / 2, &err) != 0) {
        reply_err(page->site, r, &err, OUTCOME_NONE);
        return;
    }
    snprintf(id, sizeof(id), "%.*s", (int)cluster.len, (const char *)cluster.data);
    relay(page, r, &to, id, cluster);
}
