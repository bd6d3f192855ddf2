/* The part of doctor that reports copies of a member's data directory, and nodes whose options list another cluster. */
#include <string.h>

#include "lib/doctor/doctor_internal.h"

/* The advice on copies, which suits both raftkv-node and raftkv-etcd. The node's own message names
 * the option with which a copy takes over. */
static const char copy_advice[] = "stop that node and keep its data directory, unless it is to "
                                  "take the member's place; see 'Copies of a data directory' in "
                                  "raftkv-operations(7)";
static const char twin_advice[] =
    "each may have taken writes of its own, so keep both data directories. Decide which node to "
    "keep, and stop the other; see 'Copies of a data directory' in raftkv-operations(7)";
static const char apart_advice[] =
    "if these nodes are meant to be one cluster, stop them all, move each one's data directory "
    "away, and start them again; they then form one empty cluster. If one has data that you need, "
    "keep only its directory, and add the others as new members. If they are meant to be apart, "
    "correct the option";

/* ---- what the members say ---- */

/* Every member tells of a copy that it has heard from, so d->copies makes sure that each copy is
 * reported once. */
bool doctor_report_copy(struct doctor *d, const char *name, const struct problem *p)
{
    if (p->cause == CAUSE_RUNS_ON_COPY || p->cause == CAUSE_LISTED_NODE_APART) {
        doctor_find(d, p->cause, name, p->text,
                    p->cause == CAUSE_RUNS_ON_COPY ? copy_advice : apart_advice);
        return true;
    }
    if (p->cause != CAUSE_MEMBER_COPIED)
        return false;
    for (size_t i = 0; i < d->copies.count; i++)
        if (strcmp(d->copies.list[i].text, p->text) == 0)
            return true;
    problems_add(&d->copies, p->kind, p->cause, nullptr, "%s", p->text);
    doctor_find(d, p->cause, "cluster", p->text, copy_advice);
    return true;
}

/* ---- endpoints ---- */

static bool read_uptime(struct doctor *d, const struct sighting *s, uint64_t *uptime_ms)
{
    struct api_node node;
    struct err ignored;
    if (doctor_ask(d, s, client_fetch_from, "/node", &ignored) != 0 ||
        api_node_decode(slice_of(d->reply.body.data, d->reply.body.len), &node, &ignored) != 0 ||
        node.id != s->node.id)
        return false;
    *uptime_ms = node.uptime_ms;
    return true;
}

/* Returns whether two sightings are different nodes, and not two addresses of one. The uptime tells
 * nodes of the same name apart, because three readings of one clock ascend. */
static bool are_two_nodes(struct doctor *d, const struct sighting *member, const struct sighting *s)
{
    uint64_t before, between, after;
    if (strcmp(member->node.name, s->node.name) != 0)
        return true;
    return read_uptime(d, member, &before) && read_uptime(d, s, &between) &&
           read_uptime(d, member, &after) && before <= after &&
           (between < before || between > after);
}

/* Reports what the node says of being a copy and of its options, and returns whether it says anything. */
static bool report_own_word(struct doctor *d, const struct sighting *s, const char *about)
{
    struct problems checks = {};
    struct err ignored;
    bool said = false;
    doctor_ask_checks(d, s, &checks, &ignored);
    for (size_t i = 0; i < checks.count; i++)
        if (checks.list[i].cause != CAUSE_MEMBER_COPIED)
            said |= doctor_report_copy(d, about, &checks.list[i]);
    problems_release(&checks);
    return said;
}

/* Reports what a refusing node says of itself. While raftkv-etcd is held, it answers nothing but
 * its checks. */
bool doctor_explain_refusal(struct doctor *d, const struct sighting *s, const char *about)
{
    return !s->answers && s->trouble.code == ERR_NO_LEADER && report_own_word(d, s, about);
}

bool doctor_examine_copy(struct doctor *d, const struct sighting *s)
{
    char id[HEX64_BYTES];
    struct err what;
    if (s->answers && s->cluster[0] && d->status.member_count == 0)
        return report_own_word(d, s, doctor_url_of(s));
    for (uint32_t i = 0; i < d->status.member_count; i++) {
        const struct api_member *m = &d->status.members[i];
        const struct sighting *member = &d->members[i];
        if (!doctor_is_member(d, s, i))
            continue;
        const bool is_examined = strcmp(doctor_url_of(member), doctor_url_of(s)) == 0;
        const bool is_other = doctor_is_member(d, member, i) && !member->relayed && !is_examined &&
                              are_two_nodes(d, member, s);
        if (!is_other && strcmp(m->name, s->node.name) == 0)
            return false;
        if (!is_examined && report_own_word(d, s, doctor_url_of(s)))
            return true;
        err_set(&what, 0,
                "%s and %s have the same member id, %s: they run on copies of one data directory, "
                "and the cluster has that member at %s",
                s->node.name, m->name, hex64(m->id, id), m->url);
        doctor_find(d, CAUSE_CLONED_DIRECTORY, doctor_url_of(s), what.text, twin_advice);
        return true;
    }
    return false;
}
