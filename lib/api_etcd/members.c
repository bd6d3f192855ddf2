/*
 * etcd's Cluster service. Only raftkv-etcd changes its members this way. A change is first checked
 * against the list of members, because etcd's clients tell its refusals apart by their text.
 */
#include <stdio.h>
#include <string.h>

#include "lib/api_etcd/handlers_internal.h"
#include "lib/api_etcd/task_internal.h"
#include "lib/base/hash.h"
#include "lib/net/url_groups.h"

enum change_kind { CHANGE_NONE, CHANGE_ADD, CHANGE_REMOVE, CHANGE_UPDATE, CHANGE_PROMOTE };

struct change {
    struct etcd_task task;
    enum change_kind kind;
    uint64_t id;
    char id_text[HEX64_BYTES];
    struct api_member_request node;
    char urls[URL_GROUP_BYTES]; /* of which `node` has the first */
};

/* ---- the list ---- */

/* etcd has no members that become voters by themselves, so its clients see them as voters. */
static bool is_learner(const struct etcd_task *t, const struct api_member *m)
{
    return strcmp(m->role, "learner") == 0 &&
           !(m->auto_promote && server_replaces_etcd(t->x->api->server));
}

static void append_urls(struct etcd_task *t, uint32_t field, const char *urls)
{
    char url[LIMIT_URL_BYTES + 1];
    while (urls && url_group_next(&urls, url))
        protobuf_nest(field, slice_str(url), &t->reply);
}

static void append_member(struct etcd_task *t, uint32_t field, const struct api_member *m)
{
    const char *name = m->etcd_name ? m->etcd_name : m->name;
    const struct etcd_member member = {.id = etcd_member_id(m->id),
                                       .name = slice_str(m->unclaimed ? "" : name),
                                       .is_learner = is_learner(t, m)};
    size_t mark;
    protobuf_open(field, &mark, &t->reply);
    protobuf_encode(&etcd_member_message, &member, &t->reply);
    append_urls(t, ETCD_MEMBER_PEER_URLS, server_peer_urls(t->x->api->server, m->url));
    append_urls(t, ETCD_MEMBER_CLIENT_URLS, m->unclaimed ? nullptr : m->etcd_url);
    protobuf_close(mark, &t->reply);
}

static void members_known(struct etcd_task *t, const struct api_response *response)
{
    const struct change *c = (const struct change *)t;
    bool adds = c->kind == CHANGE_ADD;
    for (uint32_t i = 0; !response->error && i < response->status->member_count; i++) {
        const struct api_member *m = &response->status->members[i];
        if (adds && m->id == c->id)
            append_member(t, ETCD_MEMBER_ADD_MEMBER, m);
        append_member(t, adds ? ETCD_MEMBER_ADD_MEMBERS : ETCD_MEMBER_LIST_MEMBERS, m);
    }
    if (response->error && c->kind != CHANGE_NONE)
        etcd_task_refuse(t,
                         ETCD_TIMED_OUT); /* the change was made, so it must not be served again */
    else
        etcd_task_acknowledge(t, response);
}

static void list_members(struct etcd_task *t)
{
    etcd_task_prepare(t, API_ETCD_URLS);
    etcd_task_submit(t, members_known);
}

static void caught_up(struct etcd_task *t, const struct api_response *response)
{
    if (response->error)
        members_known(t, response);
    else
        etcd_task_continue(t, list_members);
}

/* After any linearizable read, this node has every change of the members that was committed. This
 * one needs no right. */
static void read_linearizably(struct etcd_task *t, etcd_task_answer *answered)
{
    etcd_task_prepare(t, API_AUTH_READ)->auth_read.subject = API_AUTH_STATUS;
    etcd_task_submit(t, answered);
}

static void list_latest_members(struct etcd_task *t)
{
    read_linearizably(t, caught_up);
}

void etcd_member_list(struct etcd_exchange *x, struct slice request)
{
    struct etcd_member_list_request r = {};
    if (etcd_decoded(x, request, &etcd_member_list_request_message, &r))
        (r.linearizable ? list_latest_members
                        : list_members)(etcd_task_new(x, sizeof(struct change)));
}

/* ---- changes ---- */

static const struct api_member *member_at(const struct api_status *status, const char *url)
{
    for (uint32_t i = 0; i < status->member_count; i++)
        if (strcmp(status->members[i].url, url) == 0)
            return &status->members[i];
    return nullptr;
}

static void change_failed(struct change *c, const struct api_error *e)
{
    bool refused = e->outcome != OUTCOME_UNKNOWN;
    if (refused && e->code == ERR_NOT_FOUND)
        etcd_task_refuse(&c->task, ETCD_MEMBER_NOT_FOUND);
    else if (refused && e->code == ERR_CONFLICT)
        etcd_task_refuse(&c->task,
                         c->kind == CHANGE_PROMOTE ? ETCD_LEARNER_NOT_READY : ETCD_UNHEALTHY);
    else
        etcd_task_fail_error(&c->task, e);
}

static void changed(struct etcd_task *t, const struct api_response *response)
{
    struct change *c = (struct change *)t;
    if (response->error) {
        change_failed(c, response->error);
        return;
    }
    const struct api_member *added = member_at(response->status, c->node.url);
    if (c->kind == CHANGE_ADD && added)
        c->id = added->id;
    if (c->urls[0])
        server_set_peer_urls(t->x->api->server, c->urls, response->status->configuration_index);
    if (c->kind == CHANGE_REMOVE) /* this node or its leader may be gone, so a read could fail */
        members_known(t, response);
    else
        etcd_task_continue(t, list_latest_members);
}

static void submit_change(struct etcd_task *t)
{
    static const enum api_op ops[] = {[CHANGE_ADD] = API_MEMBER_ADD,
                                      [CHANGE_REMOVE] = API_MEMBER_REMOVE,
                                      [CHANGE_UPDATE] = API_MEMBER_REPLACE,
                                      [CHANGE_PROMOTE] = API_MEMBER_PROMOTE};
    struct change *c = (struct change *)t;
    struct api_change_request *q = &etcd_task_prepare(t, ops[c->kind])->change;
    if (c->kind != CHANGE_ADD)
        q->member = slice_str(hex64(c->id, c->id_text));
    if (c->node.url[0])
        q->node = &c->node;
    etcd_task_submit(t, changed);
}

static bool shares_url(const struct change *c, const struct api_member *m)
{
    char url[LIMIT_URL_BYTES + 1];
    for (const char *rest = c->urls; url_group_next(&rest, url);)
        if (url_group_has(server_peer_urls(c->task.x->api->server, m->url), url))
            return true;
    return false;
}

/* Returns ETCD_ERRORS if nothing in the list speaks against the change. */
static enum etcd_error obstacle(const struct change *c, const struct api_status *status)
{
    const struct api_member *subject = nullptr;
    bool other_voter = false;
    for (uint32_t i = 0; i < status->member_count; i++) {
        if (status->members[i].id == c->id)
            subject = &status->members[i];
        else
            other_voter |= strcmp(status->members[i].role, "learner") != 0;
    }
    if (c->kind != CHANGE_ADD && !subject)
        return ETCD_MEMBER_NOT_FOUND;
    if (c->kind == CHANGE_REMOVE && !other_voter)
        return ETCD_LAST_VOTER;
    for (const struct api_member *m = status->members; m < status->members + status->member_count;
         m++)
        if (m != subject && shares_url(c, m))
            return ETCD_PEER_URL_EXISTS;
    if (c->kind == CHANGE_PROMOTE && subject && !is_learner(&c->task, subject))
        return ETCD_NOT_LEARNER;
    return ETCD_ERRORS;
}

static void former_members_known(struct etcd_task *t, const struct api_response *response)
{
    enum etcd_error error;
    if (response->error)
        etcd_task_fail_error(t, response->error);
    else if ((error = obstacle((struct change *)t, response->status)) != ETCD_ERRORS)
        etcd_task_refuse(t, error);
    else
        etcd_task_continue(t, submit_change);
}

static void find_former_members(struct etcd_task *t)
{
    etcd_task_prepare(t, API_ETCD_URLS);
    etcd_task_submit(t, former_members_known);
}

static void continue_with(struct etcd_task *t, const struct api_response *response,
                          etcd_task_step *next)
{
    if (response->error)
        etcd_task_fail_error(t, response->error);
    else
        etcd_task_continue(t, next);
}

static void is_current(struct etcd_task *t, const struct api_response *response)
{
    continue_with(t, response, find_former_members);
}

static void become_current(struct etcd_task *t)
{
    read_linearizably(t, is_current);
}

static void admitted(struct etcd_task *t, const struct api_response *response)
{
    continue_with(t, response, become_current);
}

/* The lowest URL goes into the log, so members must be able to connect to that one. */
static bool read_urls(struct slice request, uint32_t field, struct change *c)
{
    char text[LIMIT_URL_BYTES + 1], url[LIMIT_URL_BYTES + 1];
    for (struct slice given; protobuf_next(&request, field, &given);) {
        if (given.len == 0 || given.len >= sizeof(text) || memchr(given.data, 0, given.len))
            return false;
        memcpy(text, given.data, given.len);
        text[given.len] = '\0';
        bool completed =
            url_scheme_bytes(text) > 0 && url_complete(text, URL_PORT, url, nullptr) == 0;
        if (!url_group_add(c->urls, completed ? url : text))
            return false;
    }
    return url_group_next(&(const char *){c->urls}, c->node.url) && url_valid(c->node.url, nullptr);
}

/* `urls_field` is 0 if the request has no URLs. */
static void begin(struct etcd_exchange *x, struct slice request, uint32_t urls_field,
                  struct change wanted)
{
    if (urls_field != 0 && !read_urls(request, urls_field, &wanted)) {
        etcd_refuse(x, ETCD_BAD_PEER_URLS);
        return;
    }
    struct change *c = etcd_task_new(x, sizeof(*c));
    snprintf(wanted.node.name, sizeof(wanted.node.name), MEMBER_UNSTARTED);
    wanted.task = c->task;
    *c = wanted;
    etcd_task_prepare(&c->task, API_ADMIT)->needs = AUTH_ADMIN;
    etcd_task_submit(&c->task, admitted);
}

void etcd_member_add(struct etcd_exchange *x, struct slice request)
{
    struct etcd_member_add_request r = {};
    if (etcd_decoded(x, request, &etcd_member_add_request_message, &r))
        begin(x, request, ETCD_MEMBER_ADD_URLS,
              (struct change){.kind = CHANGE_ADD, .node.auto_promote = !r.is_learner});
}

static void change_by_id(struct etcd_exchange *x, struct slice request, enum change_kind kind)
{
    struct etcd_member_update_request r = {};
    if (etcd_decoded(x, request, x->method->request, &r))
        begin(x, request, kind == CHANGE_UPDATE ? ETCD_MEMBER_UPDATE_URLS : 0,
              (struct change){.kind = kind, .id = r.id, .node.auto_promote = true});
}

void etcd_member_remove(struct etcd_exchange *x, struct slice request)
{
    change_by_id(x, request, CHANGE_REMOVE);
}

void etcd_member_update(struct etcd_exchange *x, struct slice request)
{
    change_by_id(x, request, CHANGE_UPDATE);
}

void etcd_member_promote(struct etcd_exchange *x, struct slice request)
{
    change_by_id(x, request, CHANGE_PROMOTE);
}
