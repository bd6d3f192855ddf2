/* Finds out which clusters the endpoints lead to, and what role each has in a mirror. */
#include <pthread.h>
#include <string.h>

#include "cmd/raftkv-ctl/mirror/mirror.h"
#include "lib/base/check.h"
#include "lib/base/mem.h"

struct inquiry {
    pthread_t thread;
    struct client *client;
    struct client_reply reply;
    struct api_mirror mirror;
    struct err err;
    int code;
};

static void *inquire(void *inquiry)
{
    struct inquiry *q = inquiry;
    int code = client_fetch_from(q->client, 0, "/mirror", &q->reply, &q->err);
    q->code = mirror_decode(code, &q->reply, &q->mirror, &q->err);
    if (q->code == 0 && !q->reply.cluster[0])
        q->code = err_set(&q->err, ERR_NO_LEADER, "the node belongs to no cluster yet (%s)",
                          q->reply.endpoint);
    return nullptr;
}

static int take_answer(struct sites *s, const struct inquiry *q, struct err *err)
{
    struct site *site = s->list;
    while (site < s->list + s->count && strcmp(site->id, q->reply.cluster) != 0)
        site++;
    if (site == s->list + SITES_MAX)
        return err_set(err, ERR_USAGE, "the endpoints lead to more than %d clusters", SITES_MAX);
    if (site == s->list + s->count) {
        s->count++;
        memcpy(site->id, q->reply.cluster, sizeof(site->id));
        buf_init(&site->endpoints, (size_t)LIMIT_ENDPOINTS * (LIMIT_URL_BYTES + 1));
    }
    if (!site->has_leader) /* a node without a leader may be out of date */
        site->mirror = q->mirror;
    site->has_leader |= q->reply.leader[0] != '\0';
    return buf_printf(&site->endpoints, "%s%s", site->endpoints.len ? "," : "", q->reply.endpoint);
}

static int inquire_all(const struct ctl *c, struct inquiry *all, size_t count, struct err *err)
{
    for (size_t i = 0; i < count; i++) {
        const struct client_options options = {.endpoints = client_endpoint(c->client, i),
                                               .timeout_ms = (uint32_t)c->timeout_ms};
        client_reply_init(&all[i].reply);
        int code = client_new(&options, &all[i].client, err);
        if (code != 0)
            return code;
    }
    for (size_t i = 0; i < count; i++)
        ASSERT(pthread_create(&all[i].thread, nullptr, inquire, &all[i]) == 0);
    for (size_t i = 0; i < count; i++)
        pthread_join(all[i].thread, nullptr);
    return 0;
}

int sites_find(const struct ctl *c, struct sites *s, struct err *err)
{
    size_t count = client_endpoint_count(c->client);
    struct inquiry *all = mem_calloc(count, sizeof(*all));
    memset(s, 0, sizeof(*s));
    int code = inquire_all(c, all, count, err);
    for (size_t i = 0; i < count; i++) {
        if (code == 0 && all[i].code == 0)
            code = take_answer(s, &all[i], err);
        else if (code == 0 && (s->trouble.code == 0 || client_denied(all[i].code)))
            s->trouble = all[i].err;
        client_free(all[i].client);
        client_reply_release(&all[i].reply);
    }
    mem_free(all);
    for (size_t i = 0; code == 0 && i < s->count; i++) {
        struct site *site = &s->list[i];
        const struct client_options options = {.endpoints = (const char *)site->endpoints.data,
                                               .timeout_ms = (uint32_t)c->timeout_ms,
                                               .cluster = site->id};
        code = client_new(&options, &site->client, err);
    }
    if (code == 0 && s->count == 0)
        return err_copy(err, s->trouble.code, &s->trouble);
    return code;
}

void sites_release(struct sites *s)
{
    for (size_t i = 0; i < s->count; i++) {
        client_free(s->list[i].client);
        buf_release(&s->list[i].endpoints);
    }
}

static int refuse_choice(const struct sites *s, const char *what, struct err *err)
{
    struct buf found;
    buf_init(&found, ERR_TEXT_BYTES);
    for (size_t i = 0; i < s->count; i++) {
        const struct api_mirror *m = &s->list[i].mirror;
        if (m->side.role == MIRROR_NONE)
            buf_printf(&found, "; cluster %s has no mirror", s->list[i].id);
        else
            buf_printf(&found, "; cluster %s has the role %s", s->list[i].id,
                       mirror_role_names[m->side.role]);
        if (m->side.role != MIRROR_NONE && s->count == 1)
            buf_printf(&found, ", and its partner is at %.200s", m->urls);
    }
    int code =
        err_reword(err, client_denied(s->trouble.code) ? s->trouble.code : ERR_CONFLICT,
                   &s->trouble, "no endpoint leads to %s%s%s%s", what, (const char *)found.data,
                   s->trouble.code ? "; also: " : "", s->trouble.text);
    buf_release(&found);
    return code;
}

int sites_choose(struct sites *s, unsigned roles, const char *what, struct site **out,
                 struct err *err)
{
    struct site *chosen = nullptr;
    for (struct site *site = s->list; site < s->list + s->count; site++) {
        if (!(roles & 1U << site->mirror.side.role))
            continue;
        if (chosen)
            return err_set(err, ERR_USAGE,
                           "the clusters %s and %s could both be %s; give the endpoints of only "
                           "one of them",
                           chosen->id, site->id, what);
        chosen = site;
    }
    *out = chosen;
    return chosen ? 0 : refuse_choice(s, what, err);
}
