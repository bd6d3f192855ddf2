/* Decides whether a conversion may begin; see preflight.h. */
#include "lib/member/etcd/preflight.h"

#include <inttypes.h>
#include <string.h>

#include "lib/net/tls/tls_foresee.h"
#include "lib/net/url.h"

enum { MIB = 1 << 20 };

struct verdict {
    const struct preflight *p;
    struct err first;
};

[[gnu::format(printf, 3, 4)]] static void object(struct verdict *v, int code, const char *fmt, ...)
{
    struct err objection;
    va_list ap;
    va_start(ap, fmt);
    err_vset(&objection, code, fmt, ap);
    va_end(ap);
    if (v->p->objects)
        v->p->objects(objection.text);
    if (v->first.code == 0)
        v->first = objection;
}

static uint64_t mebibytes_up(uint64_t bytes)
{
    return (bytes + MIB - 1) / MIB;
}

static void judge_membership(struct verdict *v)
{
    const struct etcd_dir_facts *d = v->p->dir;
    bool listed = v->p->options->force_new;
    for (uint32_t i = 0; i < d->member_count; i++)
        listed |= d->members[i].id == d->member_id;
    if (!listed)
        object(v, ERR_REMOVED, "%s belongs to a member that etcd has removed, or has not added yet",
               v->p->options->data_dir);
}

static void judge_settings(struct verdict *v)
{
    for (const char *line = v->p->options->narrowed; line && *line;) {
        size_t len = strcspn(line, "\n");
        object(v, ERR_USAGE, "a setting would do less than in etcd: %.*s", (int)len, line);
        line += len + (line[len] == '\n');
    }
}

/* Checks that clients and other members would accept this member's certificates. The others reach
 * this member at the URL that etcd has stored, whatever the flags say. */
static void judge_certificates(struct verdict *v)
{
    const struct member_etcd *o = v->p->options;
    const struct etcd_dir_facts *d = v->p->dir;
    char host[LIMIT_URL_BYTES + 1];
    struct err flaw;
    if (!o->tls_clients)
        return;
    if (tls_foresee_version(o->tls_clients, &flaw) != 0)
        object(v, ERR_USAGE, "%s", flaw.text);
    for (const struct etcd_dir_member *m = d->members; m < d->members + d->member_count; m++) {
        if (m->id != d->member_id || !url_is_tls(m->url) || !url_host(m->url, host) ||
            tls_foresee_member(o->tls_peers, o->tls_outgoing, host, &flaw) == 0)
            continue;
        if (d->member_count > 1 && !o->force_new)
            object(v, ERR_USAGE, "%s", flaw.text);
        else if (v->p->warns)
            v->p->warns(flaw.text);
    }
}

/* The advice leaves half as much again for new writes. */
static void judge_quota(struct verdict *v)
{
    const uint64_t quota = v->p->options->quota_bytes, used = v->p->image->data_bytes;
    if (quota > 0 && used > quota)
        object(v, ERR_TOO_LARGE,
               "the converted data would count as %" PRIu64
               " bytes, which exceeds the quota of %" PRIu64
               ", so writes would be refused; set --quota-backend-bytes=%" PRIu64
               " or more on all members, or compact etcd's history first",
               used, quota, mebibytes_up(used + used / 2) * MIB);
}

static void judge_space(struct verdict *v)
{
    const uint64_t needed = v->p->image->bytes_needed, room = v->p->free_bytes;
    if (room < needed)
        object(v, ERR_DISK_FULL,
               "converting %s needs about %" PRIu64 " MiB of free space, but there are %" PRIu64
               "; free %" PRIu64 " MiB on its disk, or compact etcd's history first",
               v->p->options->data_dir, mebibytes_up(needed), room / MIB,
               mebibytes_up(needed - room));
}

int preflight_judge(const struct preflight *p, struct err *err)
{
    struct verdict v = {.p = p};
    judge_membership(&v);
    judge_settings(&v);
    judge_certificates(&v);
    judge_quota(&v);
    judge_space(&v);
    return v.first.code ? err_copy(err, v.first.code, &v.first) : 0;
}
