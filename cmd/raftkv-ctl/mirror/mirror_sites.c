/* Finds out which clusters the endpoints lead to, and what role each has in a mirror. */
#include <string.h>

#include "cmd/raftkv-ctl/mirror/mirror.h"

static int decode_answer(struct topology_answer *a, struct api_mirror *mirror)
{
    const int code = mirror_decode(a->code, &a->reply, mirror, &a->err);
    if (code != 0 || a->cluster)
        return code;
    return err_set(&a->err, ERR_NO_LEADER, "the node belongs to no cluster yet (%s)",
                   a->reply.endpoint);
}

/* Adds the cluster, unless none of its nodes has told its role. */
static int add_site(const struct ctl *c, struct sites *s, struct topology_answers *all,
                    const struct topology_cluster *cluster, struct err *err)
{
    struct site site = {};
    struct api_mirror mirror;
    bool has_role = false;
    for (struct topology_answer *a = all->list; a < all->list + all->count; a++) {
        /* A node without a leader may be out of date. */
        if (a->cluster != cluster || site.has_leader || decode_answer(a, &mirror) != 0)
            continue;
        site.mirror = mirror;
        site.has_leader = a->reply.leader[0];
        has_role = true;
    }
    if (!has_role)
        return 0;
    if (s->count == SITES_MAX)
        return err_set(err, ERR_USAGE, "the endpoints lead to more than %d clusters", SITES_MAX);
    memcpy(site.id, cluster->id, sizeof(site.id));
    buf_init(&site.endpoints, (size_t)LIMIT_ENDPOINTS * (LIMIT_URL_BYTES + 1));
    topology_urls(&all->topology, cluster, &site.endpoints);
    const struct client_options options = {.endpoints = (const char *)site.endpoints.data,
                                           .timeout_ms = (uint32_t)c->timeout_ms,
                                           .cluster = site.id};
    const int code = client_new(&options, &site.client, err);
    s->list[s->count++] = site;
    return code;
}

int sites_find(const struct ctl *c, struct sites *s, struct err *err)
{
    struct topology_answers *all;
    struct api_mirror mirror;
    memset(s, 0, sizeof(*s));
    int code = ctl_ask_all(c, "/mirror", &all, err);
    for (size_t i = 0; code == 0 && i < all->topology.count; i++)
        code = add_site(c, s, all, &all->topology.clusters[i], err);
    for (struct topology_answer *a = all->list; a < all->list + all->count; a++) {
        const int failure = decode_answer(a, &mirror);
        if (failure != 0 && (s->trouble.code == 0 || client_denied(failure)))
            s->trouble = a->err;
    }
    topology_answers_free(all);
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
