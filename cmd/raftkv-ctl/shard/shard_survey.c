/* Surveys at the endpoints of the command, and changes to the shards that they have found. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/cause.h"

#include "cmd/raftkv-ctl/shard/shard.h"

struct survey *survey_new(struct ctl *c)
{
    struct survey *v =
        survey_create(&(struct client_options){.timeout_ms = (uint32_t)c->timeout_ms});
    v->context = c;
    return v;
}

struct survey *survey_if_sharded(struct ctl *c, struct client *endpoints, const char *consistency,
                                 struct err *err)
{
    const struct client_options how = {.timeout_ms = (uint32_t)c->timeout_ms,
                                       .consistency = consistency};
    struct survey *v = survey_of_store(&how, endpoints, err);
    if (v)
        v->context = c;
    return v;
}

int shard_change(struct ctl *c, struct shard *s, enum client_change how, const char *path,
                 struct slice body, struct err *err)
{
    if (shard_connect(s) != 0)
        return shard_silent(s, err);
    int code = client_change(s->client, how, path, body, &c->reply, err);
    return code ? code : shard_take_report(s, &c->reply, err);
}

/* Returns whether the map is no longer at `revision`, or cannot be read. The read is linearizable,
 * because a follower of 0.5.0 passes on its leader's refusal without the cause, and its own map may
 * lag. */
static bool has_changed(struct shard *s, uint64_t revision)
{
    struct err ignored;
    return client_read(s->client, "/shards?consistency=linearizable", &s->reply, &ignored) != 0 ||
           shard_take_report(s, &s->reply, &ignored) != 0 || s->map->revision != revision;
}

int shard_change_as_read(struct ctl *c, struct shard *s, enum client_change how, const char *path,
                         struct slice body, struct err *err)
{
    const char *outdated = shard_refusal_texts[SHARD_OUTDATED];
    const uint64_t revision = s->map->revision;
    char conditional[128];
    snprintf(conditional, sizeof(conditional), "%s%cif_revision=%" PRIu64, path,
             strchr(path, '?') ? '&' : '?', revision);
    int code = shard_change(c, s, how, conditional, body, err);
    if (code == ERR_AGAIN ||
        (code == ERR_CONFLICT && (err->cause == CAUSE_MAP_OUTDATED || has_changed(s, revision))))
        return err_set(err, ERR_AGAIN, "%s; repeat the command", outdated);
    return code;
}

int shard_members(struct shard *s, struct buf *urls, struct err *err)
{
    struct api_status status;
    int code = client_status(s->client, "/status", CLIENT_LEADER, &s->reply, &status, err);
    if (code != 0)
        return code;
    if (!status.leader[0])
        return err_set(err, ERR_NO_LEADER, "no leader is known (%s)", s->reply.endpoint);
    for (uint32_t i = 0; i < status.member_count; i++)
        buf_printf(urls, "%s%s", i ? "," : "", status.members[i].url);
    return 0;
}

int survey_add_all(struct survey *v, struct err *err)
{
    struct topology_answers *all;
    struct shard *s;
    int code = ctl_ask_all(survey_ctl(v), "/shards", &all, err), failure = 0;
    for (size_t i = 0; code == 0 && i < all->count; i++) {
        const struct topology_answer *a = &all->list[i];
        *err = a->err;
        failure = survey_add_answer(v, a->code, &a->reply, &s, err);
        if (client_denied(failure))
            code = failure;
        else if (failure != 0)
            err_copy(&v->failures[i], ERR_UNREACHABLE, err);
    }
    topology_answers_free(all);
    return code != 0 || v->count > 0 ? code : failure;
}

int survey_check_endpoints(const struct survey *v, struct err *err)
{
    for (size_t i = 0; i < client_endpoint_count(survey_ctl(v)->client); i++) {
        const char *url = client_endpoint(survey_ctl(v)->client, i);
        bool known = v->failures[i].code == 0;
        for (size_t k = 0; !known && k < v->count; k++)
            known = shard_has_endpoint(v->list[k], url, strlen(url));
        if (!known)
            return err_set(err, ERR_UNREACHABLE,
                           "the endpoint %s may lead to a shard with newer keys; start its node, "
                           "or leave it out "
                           "if its cluster is lost or answers at another endpoint: %s",
                           url, v->failures[i].text);
    }
    return 0;
}
