/*
 * Finds the shards of a store. No cluster is sure to have the present map, but a former owner knows
 * the next one, so a survey follows the maps until they name no new cluster.
 */
#include "lib/doctor/survey.h"

#include <pthread.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/mem.h"

struct survey *survey_create(const struct client_options *how)
{
    struct survey *v = mem_zalloc(sizeof(*v));
    v->how = *how;
    v->view = shard_map_new();
    return v;
}

void survey_free(struct survey *v)
{
    if (!v)
        return;
    for (size_t i = 0; i < v->count; i++) {
        struct shard *s = v->list[i];
        client_free(s->client);
        client_reply_release(&s->reply);
        buf_release(&s->endpoints);
        mem_free(s->map);
        mem_free(s);
    }
    mem_free(v->view);
    mem_free(v);
}

/* ---- one cluster ---- */

bool shard_is_serving(const struct shard *s)
{
    return s->answers && s->map->revision > 0 && !s->map->detached;
}

bool shard_is_restored(const struct shard *s)
{
    return s->map->detached && !digest_equal(s->map->self, s->id);
}

bool shard_is_moving(const struct shard *s)
{
    enum move_state state = s->map->move.state;
    return !s->map->detached && state != MOVE_IDLE && state != MOVE_PURGING;
}

const char *shard_url(const struct shard *s)
{
    if (s->client)
        return client_endpoint(s->client, 0);
    return s->endpoints.len > 0 ? (const char *)s->endpoints.data : s->name;
}

int shard_silent(const struct shard *s, struct err *err)
{
    return err_reword(err, s->trouble.code, &s->trouble, "the shard at %s %s: %s", shard_url(s),
                      client_denied(s->trouble.code) ? "denies access" : "does not answer",
                      s->trouble.text);
}

int shard_take_report(struct shard *s, const struct client_reply *reply, struct err *err)
{
    struct shard_map *map = shard_map_new();
    struct api_shards report;
    int code = api_shards_decode(slice_of(reply->body.data, reply->body.len), &report, map, err);
    if (code == 0) {
        shard_map_copy(s->map, map);
        s->report = report;
        s->report.map = s->map;
        s->has_leader = reply->leader[0] != '\0';
        s->leads = s->has_leader && strcmp(reply->leader, reply->node) == 0;
        s->mirrored = reply->partner[0] != '\0';
    } else {
        err_prefix(err, "invalid reply from %s", reply->endpoint);
        code = err->code = ERR_INTERNAL;
    }
    mem_free(map);
    return code;
}

static int ask_at(struct shard *s, size_t at, struct err *err)
{
    int code = client_fetch_from(s->client, at, "/shards", &s->reply, err);
    if (code == 0 && strcmp(s->reply.cluster, s->name) != 0)
        return err_set(err, ERR_UNREACHABLE, "%s does not belong to cluster %s", s->reply.endpoint,
                       s->name);
    if (code != 0 || (s->answers && s->has_leader && strcmp(s->reply.leader, s->reply.node) != 0))
        return code;
    code = shard_take_report(s, &s->reply, err);
    if (code == 0) {
        s->answers = true;
        s->at = at;
    }
    return code;
}

int shard_connect(struct shard *s)
{
    struct client_options options = *s->how;
    options.endpoints = (const char *)s->endpoints.data;
    options.cluster = s->name;
    return s->client ? 0 : client_new(&options, &s->client, &s->trouble);
}

bool shard_ask(struct shard *s)
{
    s->asked = true;
    s->answers = false;
    s->trouble.code = 0;
    if (shard_connect(s) != 0)
        return false;
    const size_t count = client_endpoint_count(s->client), first = s->at;
    for (size_t i = 0; i < count && !(s->answers && s->leads); i++) {
        struct err err;
        int code = ask_at(s, (first + i) % count, &err);
        if (code != 0 && (s->trouble.code == 0 || client_denied(code)))
            err_copy(&s->trouble, client_denied(code) ? code : ERR_UNREACHABLE, &err);
    }
    return s->answers;
}

/* ---- the list ---- */

struct shard *survey_find(const struct survey *v, struct digest id)
{
    for (size_t i = 0; i < v->count; i++)
        if (digest_equal(v->list[i]->id, id))
            return v->list[i];
    return nullptr;
}

struct shard *survey_restored_from(const struct survey *v, struct digest id)
{
    for (size_t i = 0; i < v->count; i++)
        if (shard_is_restored(v->list[i]) && digest_equal(v->list[i]->map->self, id))
            return v->list[i];
    return nullptr;
}

struct shard *survey_owner(const struct survey *v, struct slice key)
{
    return survey_find(v, shard_row_of(v->view, key)->owner);
}

bool shard_has_endpoint(const struct shard *s, const char *url, size_t len)
{
    for (const char *at = (const char *)s->endpoints.data; at && *at;) {
        size_t known = strcspn(at, ",");
        if (known == len && memcmp(at, url, len) == 0)
            return true;
        at += known + (at[known] == ',');
    }
    return false;
}

static void add_endpoint(struct shard *s, const char *url, size_t len)
{
    if (s->endpoint_count == LIMIT_ENDPOINTS || shard_has_endpoint(s, url, len))
        return;
    buf_printf(&s->endpoints, "%s%.*s", s->endpoint_count++ ? "," : "", (int)len, url);
    client_free(s->client);
    s->client = nullptr;
    s->asked = false;
}

struct shard *survey_add(struct survey *v, struct digest id, const char *urls)
{
    struct shard *s = survey_find(v, id);
    if (!s && v->count == SURVEY_MAX)
        return nullptr;
    if (!s) {
        s = v->list[v->count++] = mem_zalloc(sizeof(*s));
        s->id = id;
        hex128(id, s->name);
        s->how = &v->how;
        s->report.map = s->map = shard_map_new();
        buf_init(&s->endpoints, (size_t)LIMIT_ENDPOINTS * (LIMIT_URL_BYTES + 1));
        client_reply_init(&s->reply);
    }
    while (*urls) {
        size_t len = strcspn(urls, ",");
        add_endpoint(s, urls, len);
        urls += len + (urls[len] == ',');
    }
    return s;
}

int survey_add_answer(struct survey *v, int code, const struct client_reply *reply,
                      struct shard **out, struct err *err)
{
    struct digest id;
    if (code != 0)
        return code;
    if (hex128_parse(reply->cluster, strlen(reply->cluster), &id) != 0)
        return err_set(err, ERR_NO_LEADER, "the node belongs to no cluster yet (%s)",
                       reply->endpoint);
    *out = survey_add(v, id, reply->endpoint);
    if (!*out)
        return err_set(err, ERR_USAGE, "there are more than %d clusters", SURVEY_MAX);
    (*out)->given = true;
    return shard_take_report(*out, reply, err);
}

int survey_add_first(struct survey *v, struct client *endpoints, struct shard **out,
                     struct err *err)
{
    struct client_reply reply;
    char path[sizeof("/shards?consistency=linearizable")] = "/shards";
    if (v->how.consistency)
        snprintf(path, sizeof(path), "/shards?consistency=%s", v->how.consistency);
    client_reply_init(&reply);
    int code = survey_add_answer(v, client_read(endpoints, path, &reply, err), &reply, out, err);
    client_reply_release(&reply);
    return code;
}

/* ---- the view ---- */

struct slice next_border(const struct shard_map *const *maps, size_t count, struct slice key)
{
    struct slice next = slice_of(nullptr, 0);
    for (size_t i = 0; i < count; i++) {
        const struct slice end = shard_row_range(maps[i], shard_row_of(maps[i], key)).high;
        if (end.len > 0 && (next.len == 0 || slice_compare(end, next) < 0))
            next = end;
    }
    return next;
}

bool append_row(struct shard_map *map, struct slice key, const struct shard_row *row)
{
    const struct shard_row *last = map->row_count > 0 ? &map->rows[map->row_count - 1] : nullptr;
    if (last && last->epoch == row->epoch && digest_equal(last->owner, row->owner) &&
        last->former_epoch == row->former_epoch && digest_equal(last->former, row->former))
        return true;
    if (map->row_count == SHARD_ROWS_MAX)
        return false;
    map->rows[map->row_count] = *row;
    shard_border_set(&map->rows[map->row_count++].start, key);
    return true;
}

/* A member without a leader may never have heard of the first move. */
const struct shard *survey_former_owner(const struct survey *v, const struct shard_map *map)
{
    for (size_t i = 0; i < v->count; i++) {
        const struct shard *s = v->list[i];
        const bool is_outside = s->map->revision == 0 || !digest_equal(s->map->store, map->store);
        if (s->answers && s->has_leader && !s->map->detached && is_outside &&
            shard_is_owner(map, s->id))
            return s;
    }
    return nullptr;
}

bool survey_has_store_of(const struct survey *v, const struct shard *s)
{
    return s->map->row_count > 0 && digest_equal(s->map->store, v->list[0]->map->store);
}

static void merge_maps(struct survey *v)
{
    const struct shard_map *maps[SURVEY_MAX] = {v->list[0]->map};
    struct slice key = slice_of(nullptr, 0);
    size_t count = 1;
    for (size_t i = 1; i < v->count; i++)
        if (survey_has_store_of(v, v->list[i]))
            maps[count++] = v->list[i]->map;
    v->view->row_count = 0;
    do {
        const struct shard_row *newest = shard_row_of(maps[0], key);
        for (size_t i = 1; i < count; i++)
            if (shard_row_of(maps[i], key)->epoch > newest->epoch)
                newest = shard_row_of(maps[i], key);
        v->overflows = !append_row(v->view, key, newest);
        if (v->overflows) {
            shard_map_copy(v->view, maps[0]);
            return;
        }
        key = next_border(maps, count, key);
    } while (key.len > 0);
}

int survey_check_view(const struct survey *v, struct err *err)
{
    if (!v->overflows)
        return 0;
    return err_set(err, ERR_TOO_LARGE,
                   "the shards together have more than %d ranges, so they cannot agree on a map",
                   SHARD_ROWS_MAX);
}

bool survey_awaits_owner(const struct survey *v, const struct shard_row *row)
{
    const struct shard *owner = survey_find(v, row->owner);
    return row->former_epoch > 0 && owner && owner->answers && survey_has_store_of(v, owner) &&
           !owner->map->detached && !shard_owns(owner->map, shard_key(&row->start));
}

void survey_add_named(struct survey *v, struct digest id)
{
    for (size_t i = 0; i < v->count; i++) {
        const struct shard_cluster *c = shard_cluster_of(v->list[i]->map, id);
        if (c)
            survey_add(v, id, c->urls);
    }
}

static void follow_maps(struct survey *v)
{
    merge_maps(v);
    for (uint32_t i = 0; i < v->view->row_count; i++) {
        survey_add_named(v, v->view->rows[i].owner);
        if (survey_awaits_owner(v, &v->view->rows[i]))
            survey_add_named(v, v->view->rows[i].former);
    }
    for (size_t i = 0; i < v->count; i++) {
        const struct shard *s = v->list[i];
        survey_add_named(v, s->id);
        if (survey_has_store_of(v, s) && shard_is_moving(s))
            survey_add_named(v, s->map->move.partner);
    }
}

static void *ask_in_thread(void *shard)
{
    shard_ask(shard);
    return nullptr;
}

/* Asks the clusters that have not been asked, and returns their number. All are asked at once, so
 * that the timeouts of those that are gone do not add up. */
static size_t ask_new(struct survey *v)
{
    struct shard *due[SURVEY_MAX];
    pthread_t threads[SURVEY_MAX];
    size_t count = 0, started = 0;
    for (size_t i = 0; i < v->count; i++) {
        struct shard *s = v->list[i];
        shard_connect(s);
        if (!s->asked && (s->given || !survey_restored_from(v, s->id)))
            due[count++] = s;
    }
    for (size_t i = 0; i < count; i++) {
        if (pthread_create(&threads[started], nullptr, ask_in_thread, due[i]) == 0)
            started++;
        else
            shard_ask(due[i]);
    }
    while (started > 0)
        pthread_join(threads[--started], nullptr);
    return count;
}

void survey_complete(struct survey *v)
{
    do
        follow_maps(v);
    while (ask_new(v) > 0);
}

void survey_repeat(struct survey *v)
{
    for (size_t i = 0; i < v->count; i++)
        v->list[i]->asked = false;
    survey_complete(v);
}

struct survey *survey_of_store(const struct client_options *how, struct client *endpoints,
                               struct err *err)
{
    struct survey *v = survey_create(how);
    struct shard *first;
    struct err why;
    int code = survey_add_first(v, endpoints, &first, &why);
    if (code != 0)
        err_reword(err, code, &why, "cannot tell whether the store is sharded: %s", why.text);
    if (code != 0 || v->list[0]->map->revision == 0) {
        survey_free(v);
        return nullptr;
    }
    survey_complete(v);
    return v;
}
