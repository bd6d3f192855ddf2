/* The part of doctor that reads /health, and reports the problems in the leader's. */
#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/doctor/doctor_internal.h"
#include "lib/json/walk.h"

/* The kinds of finding about a member after which a problem of that member would say the same again. */
static const unsigned repeats[CAUSES] = {
    [CAUSE_MEMBER_SILENT] = TOPIC_ABSENT | TOPIC_UNHEARD,
    [CAUSE_MEMBER_UNRESOLVED] = TOPIC_ABSENT,
    [CAUSE_MEMBER_REPAIRING] = TOPIC_ABSENT,
    [CAUSE_MEMBER_REJECTS_ENTRIES] = TOPIC_ABSENT,
    [CAUSE_MEMBER_CONTRADICTS_LEADER] = TOPIC_ABSENT | TOPIC_CONFLICT,
    [CAUSE_LEADER_NO_SPACE_FOR_SNAPSHOT] = TOPIC_ABSENT,
    [CAUSE_MEMBER_AWAITS_SNAPSHOT] = TOPIC_ABSENT | TOPIC_SNAPSHOT,
    [CAUSE_MEMBER_LAGS] = TOPIC_ABSENT | TOPIC_UNHEARD | TOPIC_SNAPSHOT | TOPIC_DISK | TOPIC_DIGEST,
    [CAUSE_LINK_DOWN] = TOPIC_ABSENT | TOPIC_UNHEARD,
    [CAUSE_MEMBER_DISK_FULL] = TOPIC_SPACE,
    [CAUSE_MEMBER_DISK_HANGS] = TOPIC_DISK,
    [CAUSE_MEMBER_FLUSH_HANGS] = TOPIC_ABSENT | TOPIC_DISK,
    [CAUSE_MEMBER_DIVERGED] = TOPIC_DIGEST,
    [CAUSE_MEMBER_DAMAGED] = TOPIC_DAMAGE,
    [CAUSE_STATE_WITHOUT_SOURCE] = TOPIC_DAMAGE,
};

/* ---- reading ---- */

/* Returns the problem that a path such as "causes[2].member" concerns, if it is that field of that array. */
static struct problem *problem_at(const struct problems *p, enum problem_kind kind,
                                  const char *path, const char *array, const char *field)
{
    char *end;
    if (strncmp(path, array, strlen(array)) != 0)
        return nullptr;
    unsigned long position = strtoul(path + strlen(array), &end, 10);
    for (size_t i = 0; strcmp(end, field) == 0 && i < p->count; i++)
        if (p->list[i].kind == kind && position-- == 0)
            return &p->list[i];
    return nullptr;
}

/* A link's state precedes its round trip. */
static void take_link_field(struct health_report *h, const char *field, const char *word)
{
    if (strcmp(field, ".state") == 0)
        h->link_is_ok = strcmp(word, "ok") == 0;
    else if (strcmp(field, ".round_trip_us") == 0)
        h->links_unproved |= h->link_is_ok && !isdigit((unsigned char)word[0]);
}

static int take_field(void *report, const char *path, struct slice value)
{
    struct health_report *h = report;
    const bool is_failure = strncmp(path, "problems[", strlen("problems[")) == 0;
    char word[LIMIT_NAME_BYTES + 1] = "";
    struct problem *p;
    if (value.len > 0 && value.len < sizeof(word))
        memcpy(word, value.data, value.len);
    if (strcmp(path, "status") == 0) {
        h->ok = strcmp(word, "ok") == 0;
    } else if (strcmp(path, "writable") == 0) {
        h->unwritable = strcmp(word, "true") != 0;
    } else if (strcmp(path, "fault_tolerance") == 0) {
        h->fault_tolerance = (int)strtol(word, nullptr, 10);
    } else if (strncmp(path, "timings.links[", strlen("timings.links[")) == 0) {
        take_link_field(h, strrchr(path, '.'), word);
    } else if (is_failure || strncmp(path, "warnings[", strlen("warnings[")) == 0) {
        if (h->problems.count < DOCTOR_PROBLEMS_MAX)
            problems_add(&h->problems, is_failure ? PROBLEM_FAILURE : PROBLEM_WARNING, CAUSE_NONE,
                         nullptr, "%.*s", (int)value.len, (const char *)value.data);
    } else if ((p = problem_at(&h->problems, PROBLEM_FAILURE, path, "causes[", "].cause")) ||
               (p = problem_at(&h->problems, PROBLEM_WARNING, path, "warning_causes[",
                               "].cause"))) {
        p->cause = cause_by_name(word);
    } else if ((p = problem_at(&h->problems, PROBLEM_FAILURE, path, "causes[", "].member")) ||
               (p = problem_at(&h->problems, PROBLEM_WARNING, path, "warning_causes[",
                               "].member"))) {
        memcpy(p->member, word, sizeof(p->member));
    }
    return 0;
}

static bool concerns_archive(int cause)
{
    return cause == CAUSE_ARCHIVE_BEHIND || cause == CAUSE_ARCHIVE_MISSING ||
           cause == CAUSE_ARCHIVE_UNVERIFIED || cause == CAUSE_ARCHIVE_BASE_FAILS ||
           cause == CAUSE_ARCHIVE_TROUBLE;
}

bool doctor_read_health(struct doctor *d, const struct client_reply *reply, const char *shard_url,
                        struct health_report *out)
{
    struct health_report all = {};
    struct err ignored;
    const bool valid =
        json_walk(slice_of(reply->body.data, reply->body.len), take_field, &all, &ignored) == 0;
    *out = all;
    out->problems = (struct problems){};
    for (size_t i = 0; valid && i < all.problems.count; i++) {
        const struct problem *p = &all.problems.list[i];
        if (!concerns_archive(p->cause)) {
            problems_add(&out->problems, p->kind, p->cause, p->member, "%s", p->text);
            continue;
        }
        out->lacks_archive |= p->kind == PROBLEM_FAILURE;
        if (d->archives.count < DOCTOR_ARCHIVE_LINES)
            problems_add(&d->archives, p->kind, p->cause, nullptr, "%s%s%s", p->text,
                         shard_url ? "; this concerns the shard at " : "",
                         shard_url ? shard_url : "");
    }
    problems_release(&all.problems);
    return valid;
}

/* ---- the leader's problems ---- */

void doctor_ask_leader(struct doctor *d)
{
    struct err err;
    for (uint32_t i = 0; i < d->status.member_count && !d->leader; i++) {
        const struct sighting *s = doctor_locate(d, i);
        if (!s || strcmp(d->status.members[i].name, d->status.leader) != 0)
            continue;
        if (s->relayed)
            doctor_find(d, CAUSE_ONLY_RELAYED, d->status.leader,
                        "is the leader, but can be reached only through another member, so its "
                        "health report cannot be read",
                        "run doctor with an endpoint that leads to @");
        else if (doctor_ask(d, s, client_read_from, "/health", &err) == 0 &&
                 doctor_read_health(d, &d->reply, nullptr, &d->health))
            d->leader = s;
    }
    d->version = d->leader ? d->reply.index : 0;
}

/* Adds the TLS failures that a follower reports to the leader's problems. Only the two ends of a
 * link know that it is down because of a certificate. */
static void adopt_tls_problems(struct doctor *d, const char *follower, const struct problems *told)
{
    for (const struct problem *p = told->list; p < told->list + told->count; p++)
        if (p->cause == CAUSE_MEMBER_TLS_FAILED && !doctor_leader_says(d, p->member, p->cause))
            problems_add(&d->health.problems, p->kind, p->cause, p->member, "at %s, %s", follower,
                         p->text);
}

static bool any_link_is_down(const struct doctor *d)
{
    for (size_t i = 0; i < d->health.problems.count; i++)
        if (d->health.problems.list[i].cause == CAUSE_LINK_DOWN)
            return true;
    return false;
}

void doctor_ask_followers(struct doctor *d)
{
    struct err err;
    if (!d->leader || (!d->options.waits && !any_link_is_down(d)))
        return;
    for (uint32_t i = 0; i < d->status.member_count; i++) {
        const struct sighting *s = &d->members[i];
        struct health_report h = {};
        if (!d->ready[i] || s->relayed || strcmp(d->status.members[i].name, d->status.leader) == 0)
            continue;
        d->ready[i] =
            doctor_ask(d, s, client_read_from, "/health", &err) == 0 &&
            json_walk(slice_of(d->reply.body.data, d->reply.body.len), take_field, &h, &err) == 0;
        if (d->ready[i] && strcmp(d->status.members[i].role, "learner") != 0) {
            d->health.links_unproved |= h.links_unproved;
            if (h.fault_tolerance < d->health.fault_tolerance)
                d->health.fault_tolerance = h.fault_tolerance;
        }
        adopt_tls_problems(d, d->status.members[i].name, &h.problems);
        problems_release(&h.problems);
    }
}

bool doctor_leader_says(const struct doctor *d, const char *member, int cause)
{
    for (size_t i = 0; i < d->health.problems.count; i++) {
        const struct problem *p = &d->health.problems.list[i];
        if (p->cause == cause && strcmp(p->member, member) == 0)
            return true;
    }
    return false;
}

/* The problem of a link names its two ends only in its text. */
static bool is_end_of_link(const struct problem *p, const char *name)
{
    char first[LIMIT_NAME_BYTES + 32], second[sizeof(first)];
    snprintf(first, sizeof(first), " between %s and ", name);
    snprintf(second, sizeof(second), " and %s is down", name);
    return p->cause == CAUSE_LINK_DOWN && (strstr(p->text, first) || strstr(p->text, second));
}

static bool follows_from_tls(const struct doctor *d, const struct problem *p)
{
    const struct problems *all = &d->health.problems;
    for (const struct problem *tls = all->list; tls < all->list + all->count; tls++)
        if (tls->cause == CAUSE_MEMBER_TLS_FAILED &&
            (is_end_of_link(p, tls->member) ||
             (p->cause == CAUSE_MEMBER_SILENT && strcmp(p->member, tls->member) == 0)))
            return true;
    return false;
}

static bool is_repetition(const struct doctor *d, const struct problem *p)
{
    switch (p->cause) {
    case CAUSE_OTHER_CLUSTER: return d->other_cluster_told;
    case CAUSE_MIRROR_BROKEN:
    case CAUSE_MIRROR_STALLED:
    case CAUSE_MIRROR_DISK_FULL:
        return d->mirror.problem[0] != '\0';           /* see doctor_examine_mirror */
    case CAUSE_DETACHED: return doctor_is_detached(d); /* see doctor_examine_shards */
    default: break;
    }
    const char *name = p->cause == CAUSE_STATE_WITHOUT_SOURCE ? d->status.leader : p->member;
    for (uint32_t i = 0; i < d->status.member_count; i++)
        if ((d->told[i] & repeats[p->cause]) && (strcmp(d->status.members[i].name, name) == 0 ||
                                                 is_end_of_link(p, d->status.members[i].name)))
            return true;
    return false;
}

static const char *advice_for(int cause)
{
    switch (cause) {
    case CAUSE_MEMBER_NO_SPACE_FOR_SNAPSHOT:
    case CAUSE_RANGE_UNOWNED:
    case CAUSE_RANGE_OWNER_SILENT: return ""; /* the problem's own text says what to do */
    case CAUSE_MEMBER_LAGS:
        return "do not stop any other member. If the lag does not shrink, write less, or give the "
               "member a faster link, disk or processor";
    case CAUSE_LEASES_OVERDUE:
        return "more leases are due than the cluster can end at once. If this recurs, spread their "
               "TTLs, or let keys share a lease";
    case CAUSE_MEMBER_TLS_FAILED:
        return "correct that certificate, or the TLS files of the member that refuses it; the "
               "nodes "
               "reload their files by themselves";
    case CAUSE_LINK_DOWN:
        return "check the firewalls and routes between them, and whether each can reach the "
               "address "
               "that raftkv-ctl member list shows for the other";
    case CAUSE_LINK_SLOW:
        return "repair that link, or restart the members one at a time with a longer "
               "--election-timeout, the leader last, and wait for raftkv-ctl health after each";
    case CAUSE_LINK_DROPS_LARGE:
        return "check the MTU of the interfaces and tunnels between them, and whether a firewall "
               "drops ICMP";
    default: return "see the leader's log for details";
    }
}

bool doctor_report_problems(struct doctor *d)
{
    bool said = false;
    for (size_t i = 0; i < d->health.problems.count; i++) {
        const struct problem *p = &d->health.problems.list[i];
        if (p->kind != PROBLEM_FAILURE || is_repetition(d, p) || follows_from_tls(d, p))
            continue;
        if (p->cause == CAUSE_OTHER_CLUSTER) {
            doctor_find(d, p->cause, "cluster",
                        "within the last minute, the leader has refused a message that came from "
                        "another cluster, but none of the nodes that doctor contacted belongs to "
                        "another cluster",
                        "if the members of a former cluster were just stopped, this finding clears "
                        "within a minute; otherwise find the sender in the leader's log, add its "
                        "URL to the endpoints, and run doctor again");
            continue;
        }
        said |= p->cause == CAUSE_WRITES_BLOCKED || p->cause == CAUSE_LACKS_USERS;
        const char *after_name = strchr(p->text, ' ');
        if (p->cause != CAUSE_MEMBER_LAGS)
            doctor_find(d, p->cause, "cluster", p->text, advice_for(p->cause));
        else if (!doctor_needs_help(d, p->member))
            doctor_find(d, p->cause, p->member, after_name ? after_name + 1 : p->text,
                        advice_for(p->cause));
    }
    return said;
}
