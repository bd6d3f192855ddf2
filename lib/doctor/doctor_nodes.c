/* The part of doctor that reports what is wrong with each member, and with the node at each endpoint. */
#include <string.h>

#include "lib/doctor/doctor_internal.h"
#include "lib/net/url.h"

static const char returned_advice[] =
    "that node runs with the data directory of a former member, and the present one may be below "
    "its mount point. {replaces itself}, and keep its data directory. Then {replace}";
static const char two_clusters_advice[] =
    "both clusters may take writes, so keep all data directories. Decide which cluster to keep, "
    "and stop the nodes of the other (see \"other cluster\" in raftkv-operations(7)); if they are "
    "unrelated, correct the list of endpoints or the member's address";

/* ---- members ---- */

/* Reports a node that has given no usable answer. One that has failed the TLS handshake or denied
 * access is running, and `why` names the remedy. */
static void report_unanswered(struct doctor *d, const struct sighting *s, const char *about,
                              const struct err *why, const char *advice)
{
    if (why->cause == CAUSE_TLS_FAILED || why->cause == CAUSE_CERTIFICATE_WITHOUT_USER)
        doctor_find(d, why->cause, about, why->text,
                    "correct the certificates or the TLS options; see 'TLS failures' in "
                    "raftkv-security(7)");
    else if (why->cause == CAUSE_DNS_FAILS)
        doctor_find(d, why->cause, about, why->text,
                    "DNS gives this machine no address for that host, so the node may well be "
                    "running; check the name, and the name servers in /etc/resolv.conf");
    else if (s->denied)
        doctor_find(d, CAUSE_ACCESS_DENIED, about, why->text,
                    "this node runs, but could not be checked; if the others accept these "
                    "credentials, it may be cut off from them or belong to another cluster");
    else if (!doctor_report_fault(d, s, about, why->cause) && !doctor_explain_refusal(d, s, about))
        doctor_find(d, CAUSE_NODE_SILENT, about, why->text, advice);
}

static void report_silent(struct doctor *d, uint32_t member, const struct err *why)
{
    const struct api_member *m = &d->status.members[member];
    const char *advice = "start it again; if its machine is permanently lost, {replace}";
    if (!d->status.leader[0])
        advice = "start it again; if it runs at another address now, start all members with the "
                 "new URLs in {cluster}; no member can be replaced until there is a leader; if a "
                 "majority is permanently lost, {recover}";
    else if (m->reachable)
        advice =
            "if it has only just stopped, start it again; otherwise the cluster can reach this "
            "member, but this machine cannot, so run doctor from a machine that can";
    d->told[member] |= TOPIC_ABSENT;
    report_unanswered(d, &d->members[member], m->name, why, advice);
}

static void report_foreign(struct doctor *d, const char *about, const struct sighting *s,
                           const char *advice)
{
    struct err what;
    err_set(&what, 0, "the node %s at %s belongs to a different cluster, %s, and not to %s",
            s->node.name, doctor_url_of(s), s->cluster, d->cluster);
    d->other_cluster_told = true;
    doctor_find(d, CAUSE_OTHER_CLUSTER, about, what.text, advice);
}

/* Reports that a different node, which belongs to a cluster, answers at the member's URL. */
static void report_impostor(struct doctor *d, uint32_t member)
{
    const struct api_member *m = &d->status.members[member];
    const struct sighting *s = &d->members[member];
    char id[HEX64_BYTES];
    struct err what;
    d->told[member] |= TOPIC_ABSENT;
    if (doctor_is_foreign(d, s)) {
        report_foreign(
            d, m->name, s,
            !d->status.leader[0] || m->reachable
                ? two_clusters_advice
                : "the other members are serving, so leave them as they are. If this node was "
                  "restored by mistake, stop it, and keep its data directory. Then {replace}");
        return;
    }
    err_set(&what, 0, "another node answers at %s: %s, with member id %s", m->url, s->node.name,
            hex64(s->node.id, id));
    doctor_find(d, CAUSE_OTHER_NODE, m->name, what.text,
                strcmp(s->node.state, "removed") == 0 && strcmp(s->node.name, m->name) == 0
                    ? returned_advice
                    : "if that node is replacing this member, wait; otherwise start @ again, at an "
                      "address of its own");
}

static bool has_moved(const struct doctor *d, uint32_t member)
{
    char known[LIMIT_URL_BYTES + 1];
    char seen[LIMIT_URL_BYTES + 1];
    return url_host(d->status.members[member].url, known) &&
           url_host(doctor_url_of(&d->members[member]), seen) && strcmp(known, seen) != 0 &&
           !d->members[member].relayed;
}

static void examine_member(struct doctor *d, uint32_t member)
{
    const struct api_member *m = &d->status.members[member];
    const struct sighting *s = &d->members[member];
    struct err err = s->trouble;
    if (s->cluster[0] && !doctor_is_member(d, s, member)) {
        report_impostor(d, member);
        return;
    }
    struct problems checks = {};
    const bool answers = s->relayed || (s->answers && doctor_ask_checks(d, s, &checks, &err));
    d->ready[member] = answers && doctor_is_member(d, s, member) &&
                       (s->relayed ? s->node.ready : !problems_first(&checks, PROBLEM_FAILURE));
    doctor_report_warnings(d, member, &checks);
    if (!answers) {
        report_silent(d, member, &err);
    } else if (doctor_examine_faults(d, member, &checks)) {
        d->ready[member] = false;
        d->told[member] |= TOPIC_ABSENT | TOPIC_UNHEARD;
    } else if (s->relayed && !s->node.ready) {
        doctor_find(d, CAUSE_ONLY_RELAYED, m->name,
                    "is not ready, and can be reached only through another member",
                    "to see why, run doctor with an endpoint that leads to @");
    } else if (d->status.leader[0] && !m->reachable && url_is_tls(m->url) &&
               !s->node.setup.replaces_etcd && has_moved(d, member)) {
        struct err advice;
        err_set(&advice, 0, "if it has moved, run: raftkv-ctl member add @ %s", doctor_url_of(s));
        d->told[member] |= TOPIC_UNHEARD;
        doctor_find(d, CAUSE_MEMBER_SILENT, m->name,
                    "answers doctor at another host than the cluster has for it, and the members "
                    "refuse the certificate of an unknown host",
                    advice.text);
    } else if (problems_first(&checks, PROBLEM_FAILURE)) {
        doctor_report_failures(d, member, &checks);
    } else if (d->status.leader[0] && !m->reachable &&
               !doctor_leader_says(d, m->name, CAUSE_MEMBER_TLS_FAILED)) {
        d->told[member] |= TOPIC_UNHEARD;
        doctor_find(
            d, CAUSE_MEMBER_SILENT, m->name, "answers doctor, but does not answer the leader",
            "check the network between them, and whether the other members can reach the address "
            "that raftkv-ctl member list shows for @");
    }
    problems_release(&checks);
}

void doctor_examine_members(struct doctor *d)
{
    for (uint32_t i = 0; i < d->status.member_count; i++)
        if (!(d->told[i] & TOPIC_LOST))
            examine_member(d, i);
}

/* ---- endpoints ---- */

/* Whether the examination of the members has covered this endpoint. */
static bool is_covered(const struct doctor *d, const struct sighting *s)
{
    for (uint32_t i = 0; i < d->status.member_count; i++)
        if (doctor_is_member(d, s, i) || strcmp(doctor_address_of(d, i), doctor_url_of(s)) == 0)
            return true;
    return false;
}

static void report_outsider(struct doctor *d, const struct sighting *s)
{
    struct problems checks = {};
    struct err silence, what;
    const char *why =
        doctor_ask_checks(d, s, &checks, &silence) ? "the leader does not list it" : silence.text;
    const struct problem *failed = problems_first(&checks, PROBLEM_FAILURE);
    const char *advice =
        "start the nodes that it is waiting for; to add it to an existing cluster, {admit}";
    if (failed && (failed->cause == CAUSE_AWAITS_REPLACEMENT || failed->cause == CAUSE_DISPLACED))
        advice = doctor_advice(failed->cause);
    else if (strcmp(s->node.state, "removed") == 0)
        advice = "stop it, and remove it from the list of endpoints";
    else if (s->cluster[0])
        advice = "if it was just added, run doctor again; if it was removed, stop it and remove it "
                 "from the list of endpoints; otherwise see its log for details";
    err_set(&what, 0, "%s is not a member: %s", s->node.name, failed ? failed->text : why);
    doctor_find(d, CAUSE_NOT_A_MEMBER, doctor_url_of(s), what.text, advice);
    problems_release(&checks);
}

/* Whether it is unknown if this node is a member. Without a status, a node counts as a
 * non-member only if it reports that it has no cluster or was removed. */
static bool membership_is_unknown(const struct doctor *d, const struct sighting *s)
{
    return d->status.member_count == 0 && s->cluster[0] && strcmp(s->node.state, "removed") != 0;
}

static void report_without_status(struct doctor *d, const struct sighting *s)
{
    struct err what;
    struct problems checks = {};
    doctor_ask_checks(d, s, &checks, &what);
    const struct problem *repair = doctor_failure_of(&checks, "repair");
    if (repair) {
        doctor_report_check(d, s->node.name, repair);
    } else {
        err_set(&what, 0, "%s answers, but the list of members could not be read: %s", s->node.name,
                s->trouble.text[0] ? s->trouble.text : "it does not know any members yet");
        doctor_find(d, CAUSE_NO_STATUS, doctor_url_of(s), what.text,
                    "run doctor again, with the members' own URLs as endpoints");
    }
    problems_release(&checks);
}

/* Inside a node, only the first endpoint is examined. The others are members that the node
 * remembers, so they cannot be a user's mistake. */
void doctor_examine_endpoints(struct doctor *d)
{
    for (size_t i = 0; i < (d->options.inside ? 1 : d->endpoint_count); i++) {
        const struct sighting *s = &d->endpoints[i];
        if (!s->answers && !is_covered(d, s))
            d->silent_outsiders |= UINT64_C(1) << i;
        if (doctor_endpoint_at(d, doctor_url_of(s)) != s || doctor_examine_copy(d, s) ||
            is_covered(d, s) || doctor_examine_partner(d, s) || doctor_is_other_shard(d, s))
            continue;
        if (!s->answers)
            report_unanswered(d, s, doctor_url_of(s), &s->trouble,
                              d->status.member_count > 0
                                  ? "no member has this address: correct the list of endpoints, or "
                                    "start the node that should answer there"
                                  : "start it, or correct the list of endpoints");
        else if (membership_is_unknown(d, s))
            report_without_status(d, s);
        else if (doctor_is_foreign(d, s))
            report_foreign(d, doctor_url_of(s), s, two_clusters_advice);
        else
            report_outsider(d, s);
    }
}
