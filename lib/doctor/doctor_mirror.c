/* The part of doctor that examines the mirror of which the cluster is one side. */
#include <inttypes.h>
#include <string.h>

#include "lib/doctor/doctor_internal.h"

enum { LAG_MS = 5000 }; /* a standby may lag by this much without a finding */

static bool ask_mirror(struct doctor *d, const struct sighting *s, struct api_mirror *m)
{
    struct err err;
    int code = doctor_ask(d, s, client_fetch_from, "/mirror", &err);
    return mirror_decode(code, &d->reply, m, &err) == 0;
}

void doctor_survey_mirror(struct doctor *d)
{
    for (uint32_t i = 0; !d->leader && i < d->status.member_count; i++) {
        const struct sighting *s = doctor_locate(d, i);
        if (s && s->partner[0] && ask_mirror(d, s, &d->mirror))
            return;
    }
    if (d->leader && d->leader->partner[0])
        ask_mirror(d, d->leader, &d->mirror);
}

static bool lists(const char *urls, const char *url)
{
    size_t len = strlen(url);
    for (const char *at = urls; (at = strstr(at, url)) != nullptr; at++)
        if ((at == urls || at[-1] == ',') && (at[len] == ',' || at[len] == '\0'))
            return true;
    return false;
}

/* One of the two may have forgotten the other, after a stop or a promotion. */
static bool is_partner(const struct doctor *d, const struct sighting *s)
{
    char id[HEX128_BYTES];
    return s->answers && s->cluster[0] &&
           (strcmp(s->partner, d->cluster) == 0 ||
            strcmp(s->cluster, hex128(d->mirror.side.partner, id)) == 0);
}

bool doctor_examine_partner(struct doctor *d, const struct sighting *s)
{
    const char *url = client_endpoint(s->client, s->at);
    if (is_partner(d, s)) {
        d->partner = s;
        return true;
    }
    if (s->answers || !lists(d->mirror.urls, url))
        return false;
    doctor_find(d, CAUSE_NODE_SILENT, url, s->trouble.text,
                "this is an address of the mirror's other cluster; run doctor with only the "
                "endpoints of that site");
    return true;
}

/* Reports a state that only an operator can end, and returns whether there is one. */
static bool report_standstill(struct doctor *d, const struct api_mirror *m)
{
    char id[HEX128_BYTES];
    struct err what;
    hex128(m->cluster, id);
    if (m->side.role == MIRROR_DEPOSED) {
        err_set(&what, 0, "cluster %s serves no keys, because its standby was promoted", id);
        doctor_find(d, CAUSE_MIRROR_DEPOSED, "mirror", what.text,
                    "save the output of raftkv-ctl mirror lost, and then replace that cluster by "
                    "an empty one; see raftkv-sites(7)");
    } else if (m->broken) {
        err_set(&what, 0, "cannot go on: %s", m->problem);
        doctor_find(d, CAUSE_MIRROR_BROKEN, "mirror", what.text,
                    "the standby keeps its last consistent state; to get a new one, run raftkv-ctl "
                    "mirror stop, and then raftkv-ctl mirror start with an empty cluster");
    }
    return m->side.role == MIRROR_DEPOSED || m->broken;
}

void doctor_examine_mirror(struct doctor *d)
{
    const struct api_mirror *m = &d->mirror;
    struct api_mirror theirs;
    char lag[MIRROR_SPAN_BYTES];
    struct err what;
    bool copying =
        m->side.role == MIRROR_COPYING || (m->partner_heard && m->partner_role == MIRROR_COPYING);
    if (report_standstill(d, m) ||
        (d->partner && ask_mirror(d, d->partner, &theirs) && report_standstill(d, &theirs)))
        return;
    if (m->side.role == MIRROR_NONE || !d->leader)
        return;
    if (m->side.role == MIRROR_PROMOTED) {
        doctor_find(d, CAUSE_MIRROR_PROMOTED, "mirror",
                    "this cluster was promoted, and the former primary has not learned of it, so "
                    "that one may still take writes",
                    "let the two clusters reach each other; if the former primary is permanently "
                    "lost, run: raftkv-ctl mirror stop");
        return;
    }
    if (!m->problem[0] && (copying || m->lag_ms <= LAG_MS))
        return;
    err_set(&what, 0, "the standby's lag is %s%s%s", mirror_lag(m, lag), m->problem[0] ? ": " : "",
            m->problem);
    if (m->cause == CAUSE_MIRROR_DISK_FULL)
        doctor_find(d, CAUSE_MIRROR_DISK_FULL, "mirror", what.text,
                    "free space on the standby's disks, or replace the standby; see A FULL DISK in "
                    "raftkv-operations(7)");
    else
        doctor_find(
            d, m->problem[0] ? CAUSE_MIRROR_STALLED : CAUSE_MIRROR_LAGS, "mirror", what.text,
            "check that both clusters have a leader and can reach each other at the URLs that "
            "raftkv-ctl mirror status shows; the mirror then continues by itself; if those "
            "URLs are out of date, repeat raftkv-ctl mirror start with the present ones; "
            "also run doctor with the endpoints of the standby, whose disks may be full");
}

bool doctor_describe_mirror(const struct doctor *d, struct err *text)
{
    char id[HEX128_BYTES];
    if (d->mirror.side.role == MIRROR_NONE)
        return false;
    err_set(text, 0, "cluster %s has the role %s in a mirror with %s%s", d->cluster,
            mirror_role_names[d->mirror.side.role], hex128(d->mirror.side.partner, id),
            d->partner ? "" : "; to examine that site too, add its endpoints");
    return true;
}
