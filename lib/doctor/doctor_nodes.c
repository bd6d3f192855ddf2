/*
 * The part of doctor that finds out which node answers at each endpoint and at each member's
 * URL, and what is wrong with that node.
 *
 * A node is identified by its cluster id and member id, never by its name or address. A restored
 * or emptied node keeps the name and address of a member, but is no longer that member.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/clock.h"
#include "lib/doctor/doctor_internal.h"

enum {
    BEHIND = 1000,     /* entries by which a follower may lag under load without a finding */
    TRIES = 32,        /* attempts when a load balancer picks the wrong node */
    RETRY_US = 500000, /* time limit on those attempts, so a hung node is asked only once */
};

static const char add_advice[] =
    "if it was just added, wait; if it has lost its data directory, run: "
    "raftkv-ctl member replace @ @ URL";
static const char replace_advice[] = "run that command if this node should replace the member";
static const char displaced_advice[] =
    "run that command if the cluster should grow; otherwise stop the node";
static const char stop_advice[] = "the node is shutting down; start it again after it has stopped";
static const char catch_up_advice[] =
    "it is catching up; wait, and do not stop any other member until it has finished";
static const char entries_advice[] = "wait until it has received its first entries from the leader";
static const char hang_advice[] =
    "its disk is not responding; look for disk errors in the system log";
static const char move_advice[] = "move the member to another disk";
static const char heal_advice[] =
    "it repairs itself, unless it runs with --heal off; start the members that are down, and "
    "look for disk errors in the system log";
static const char salvage_advice[] = "no member can be added. Stop @, and keep its data directory "
                                     "DIR. To see what can be saved, run: "
                                     "raftkv-check recover --salvage DIR. Then repeat that with "
                                     "--write NEWDIR, or restore a backup; see "
                                     "SALVAGING DAMAGED DATA in raftkv-operations(7)";
static const char diverged_advice[] =
    "its data differs from the majority's, and it fetches theirs as soon as a majority has "
    "confirmed "
    "it. With --heal off or release 0.3.0: while the other members have a leader, stop it, move "
    "its data directory away and keep it, start it with --standby, then run: raftkv-ctl member "
    "replace @ @ URL";
static const char conflict_advice[] =
    "keep the data directories of all members, because the leader may have writes that @ lacks "
    "too. If most voters report this, see 'A commit conflict' in raftkv-operations(7). Otherwise "
    "stop @, and move its directory to DIR. To save its writes, run: raftkv-check recover --write "
    "NEWDIR DIR, start a node with NEWDIR on an unused port, and run raftkv-ctl dump there. To go "
    "on, start @ empty and with --standby, then run: raftkv-ctl member replace @ @ URL";
static const char renew_advice[] =
    "renew the certificate, or remove it from the file if it is an authority that is no longer "
    "used; the node reloads the file by itself";

/* Advice for each failed check of /readyz. A warning there is a finding only if it has a row. */
static const struct check_advice {
    const char *advice;
    enum topic topic;
} advices[CAUSES] = {
    [CAUSE_STARTING] = {add_advice, TOPIC_ABSENT},
    [CAUSE_AWAITS_ADDITION] = {add_advice, TOPIC_ABSENT},
    [CAUSE_JOINING] = {add_advice, TOPIC_ABSENT},
    [CAUSE_NOT_OPEN] = {add_advice, TOPIC_ABSENT},
    [CAUSE_AWAITS_REPLACEMENT] = {replace_advice, TOPIC_ABSENT},
    [CAUSE_REPLACING] = {"wait; if this persists, its log says why the leader refuses",
                         TOPIC_ABSENT},
    [CAUSE_CALLED] = {"wait until it has found its place there; if this persists, it cannot reach "
                      "that member, or that cluster does not list it",
                      TOPIC_ABSENT},
    [CAUSE_DISPLACED] = {displaced_advice, TOPIC_ABSENT},
    [CAUSE_PAUSED] = {stop_advice, TOPIC_UNHEARD},
    [CAUSE_STOPPING] = {stop_advice, TOPIC_UNHEARD},
    [CAUSE_STATES_DISPUTED] = {"start the members that are down. If that does not decide it, list "
                               "the differing keys with "
                               "raftkv-check replicas at only those two; it cannot tell which is "
                               "right. Then see REPAIRS in "
                               "raftkv-operations(7)",
                               TOPIC_ABSENT},
    [CAUSE_REPAIRING] =
        {"wait, and do not stop any other member until it has finished; if it finds no source, "
         "start "
         "the other members, or name them in its --join; see REPAIRS in raftkv-operations(7)",
         TOPIC_ABSENT},
    [CAUSE_STATE_REPAIRS_STOPPED] = {move_advice, TOPIC_DAMAGE},
    [CAUSE_STATE_WITHOUT_SOURCE] =
        {"if it runs with --heal off, restart it without that; otherwise start the members that "
         "are down, and take a backup from one; see REPAIRS in raftkv-operations(7)",
         TOPIC_DAMAGE},
    [CAUSE_STATE_WITHOUT_MAJORITY] =
        {"add voters until there are three; or stop this node, which pauses the cluster, move its "
         "files kv.* away and keep them, and start it again; if it finds no state to fetch, stop "
         "it "
         "and move the files back",
         TOPIC_DAMAGE},
    [CAUSE_STATE_DAMAGED] = {heal_advice, TOPIC_DAMAGE},
    [CAUSE_LOG_DAMAGED] = {heal_advice, TOPIC_DAMAGE},
    [CAUSE_REPAIRS_STOPPED] = {move_advice, 0},
    [CAUSE_AWAITS_PROMOTION] = {catch_up_advice, TOPIC_SNAPSHOT},
    [CAUSE_REMOVED] =
        {"stop the node; to add it back, start it with a new --data-dir and --standby, then run: "
         "raftkv-ctl member add @ URL",
         TOPIC_ABSENT},
    [CAUSE_LEADER_UNREACHABLE] =
        {"restart the leader with an --advertise URL that all members can reach, or repair the "
         "network; with TLS, first see whether the leader's log says that it refuses this member's "
         "certificate",
         TOPIC_UNHEARD},
    [CAUSE_NO_LEADER] = {"start the members that do not answer, or repair the network between them",
                         TOPIC_UNHEARD},
    [CAUSE_NOTHING_APPLIED] = {entries_advice, 0},
    [CAUSE_OLD_FORMAT] = {entries_advice, 0},
    [CAUSE_NO_SPACE_FOR_SNAPSHOT] =
        {"free space on its file system, or stop it and move its data directory to a larger one",
         TOPIC_SNAPSHOT},
    [CAUSE_INSTALLING_SNAPSHOT] = {catch_up_advice, TOPIC_SNAPSHOT},
    [CAUSE_AWAITS_SNAPSHOT] = {catch_up_advice, TOPIC_SNAPSHOT},
    [CAUSE_DIVERGED] = {diverged_advice, TOPIC_DIGEST},
    [CAUSE_COMMIT_CONFLICT] = {conflict_advice, TOPIC_DIGEST | TOPIC_CONFLICT},
    [CAUSE_WRITE_HANGS] = {hang_advice, TOPIC_DISK},
    [CAUSE_FLUSH_HANGS] = {hang_advice, TOPIC_DISK},
    [CAUSE_READ_HANGS] = {hang_advice, TOPIC_DISK},
    [CAUSE_DISK_FULL] =
        {"free space on its file system or give it a larger one. While deletes are still accepted, "
         "deleting keys (raftkv-ctl delete KEY) also helps",
         TOPIC_SPACE},
    [CAUSE_TLS_RELOAD_FAILED] =
        {"correct the file; until then the node uses its former certificates, but it may not start "
         "again",
         0},
    [CAUSE_TLS_TRANSITION] =
        {"once all members and clients use https, restart the members one at a time without that "
         "option",
         0},
    [CAUSE_TLS_INCOMPLETE] = {"restart it with --tls-ca", 0},
    [CAUSE_CERTIFICATE_NOT_YET_VALID] =
        {"correct the clock of its machine, or replace the certificate", 0},
    [CAUSE_CERTIFICATE_EXPIRING] = {renew_advice, 0},
    [CAUSE_CERTIFICATE_EXPIRED] = {renew_advice, 0},
};

static const char returned_advice[] =
    "that node runs with the data directory of a former member, and the present one may be below "
    "its mount point. With --heal all it replaces @ by itself, unless its log says why not. "
    "Otherwise stop it, move its data directory away and keep it, start it with --standby, then "
    "run: raftkv-ctl member replace @ @ URL";
static const char two_clusters_advice[] =
    "both clusters may take writes, so keep all data directories. Decide which cluster to keep, "
    "and stop the nodes of the other (see \"other cluster\" in raftkv-operations(7)); if they are "
    "unrelated, correct the list of endpoints or the member's address";

static struct slice reply_body(const struct doctor *d)
{
    return slice_of(d->reply.body.data, d->reply.body.len);
}

static const char *url_of(const struct sighting *s)
{
    return client_endpoint(s->client, s->at);
}

/* The status of raftkv-etcd has the URLs for clients, but a node must use those for peers. */
static const char *address_of(const struct doctor *d, uint32_t member)
{
    const struct doctor_inside *node = d->options.inside;
    for (size_t i = 0; node && i < node->address_count; i++)
        if (node->addresses[i].id == d->status.members[member].id)
            return node->addresses[i].url;
    return d->status.members[member].url;
}

/* ---- requests ---- */

int doctor_ask(struct doctor *d, const struct sighting *s, doctor_question *ask, const char *path,
               struct err *err)
{
    uint64_t until_us = clock_now_us() + RETRY_US;
    for (unsigned tries = 1;; tries++) {
        int code = ask(s->client, s->at, path, &d->reply, err);
        bool by_another = s->sender[0] && d->reply.node[0] && strcmp(d->reply.node, s->sender) != 0;
        bool by_none =
            !d->reply.node[0] && (d->reply.status >= 500 || (code && d->reply.sends > 0));
        if (!by_another && !by_none)
            return code;
        if (tries < TRIES && clock_now_us() < until_us)
            continue;
        if (by_another)
            return err_set(err, ERR_UNREACHABLE, "%s led to %s first, but now leads to %s",
                           url_of(s), s->sender, d->reply.node);
        return code ? code
                    : err_set(err, ERR_UNREACHABLE, "%s: status %d", url_of(s), d->reply.status);
    }
}

/* ---- the survey ---- */

static void sight(struct doctor *d, struct client *client, size_t at, struct sighting *s)
{
    *s = (struct sighting){.client = client, .at = at};
    int code = doctor_ask(d, s, client_fetch_from, "/node", &s->trouble);
    s->denied = client_denied(code);
    if (code != 0)
        return;
    memcpy(s->sender, d->reply.node, sizeof(s->sender));
    memcpy(s->partner, d->reply.partner, sizeof(s->partner));
    s->answers = api_node_decode(reply_body(d), &s->node, &s->trouble) == 0;
    if (s->answers)
        memcpy(s->cluster, d->reply.cluster, sizeof(s->cluster));
    else
        err_prefix(&s->trouble, "the reply from %s does not come from a RaftKV node", url_of(s));
}

/* Whether status `a` is a better basis for the examination than `b`. Between clusters, prefer
 * one with a leader, then the larger one. Within a cluster, prefer the newer status, because a
 * partitioned node's is out of date. */
static bool knows_more(const struct api_status *a, const struct api_status *b)
{
    if (a->member_count == 0 || b->member_count == 0)
        return a->member_count > 0;
    if (!a->leader[0] != !b->leader[0])
        return a->leader[0];
    if (!digest_equal(a->cluster, b->cluster))
        return a->member_count > b->member_count;
    if (a->term != b->term)
        return a->term > b->term;
    return a->commit != b->commit ? a->commit > b->commit : a->change.kind && !b->change.kind;
}

/* A follower passes a client's request for the status on to its leader, but answers a node's itself. */
static bool is_same_leader(const struct doctor *d, const struct api_status *s)
{
    return d->options.inside && s->leader[0] && d->status.leader[0] &&
           digest_equal(s->cluster, d->status.cluster) && s->term == d->status.term;
}

static void survey_endpoints(struct doctor *d)
{
    struct client *client = d->options.endpoints;
    struct api_status status;
    d->endpoint_count = client_endpoint_count(client);
    for (size_t i = 0; i < d->endpoint_count; i++) {
        struct sighting *s = &d->endpoints[i];
        const struct sighting any_node = {.client = client, .at = i};
        sight(d, client, i, s);
        if (s->answers &&
            doctor_ask(d, &any_node, client_fetch_from, "/status", &s->trouble) == 0 &&
            api_status_decode(reply_body(d), &status, &s->trouble) == 0 &&
            (is_same_leader(d, &status) ? strcmp(status.leader, d->reply.node) == 0
                                        : knows_more(&status, &d->status)))
            d->status = status;
    }
    hex128(d->status.cluster, d->cluster);
}

static const struct sighting *endpoint_at(const struct doctor *d, const char *url)
{
    for (size_t i = 0; i < d->endpoint_count; i++)
        if (strcmp(url_of(&d->endpoints[i]), url) == 0)
            return &d->endpoints[i];
    return NULL;
}

/* Looks for a member that does not answer at its own URL. From outside the cluster's network, it
 * may be reachable only at one of the endpoints, or relayed through one. */
static void find_detour(struct doctor *d, uint32_t member)
{
    const struct api_member *m = &d->status.members[member];
    const struct sighting *s = doctor_locate(d, member);
    char path[sizeof("/members//node") + HEX64_BYTES], id[HEX64_BYTES];
    if (s) {
        d->members[member] = *s;
        return;
    }
    if (d->status.leader[0] && !m->reachable)
        return;
    snprintf(path, sizeof(path), "/members/%s/node", hex64(m->id, id));
    for (size_t i = 0; i < d->endpoint_count; i++) {
        struct sighting relay = d->endpoints[i];
        if (!relay.answers || strcmp(relay.cluster, d->cluster) != 0)
            continue;
        relay.relayed = true;
        relay.sender[0] = '\0';
        if (doctor_ask(d, &relay, client_fetch_from, path, &relay.trouble) == 0 &&
            api_node_decode(reply_body(d), &relay.node, &relay.trouble) == 0 &&
            relay.node.id == m->id)
            d->members[member] = relay;
        return;
    }
}

static int denial(const struct doctor *d, struct err *err)
{
    int code = 0;
    for (size_t i = 0; i < d->endpoint_count; i++) {
        const struct sighting *s = &d->endpoints[i];
        if (s->answers)
            return 0;
        if (s->denied && code == 0)
            code = err_reword(err, s->trouble.code, &s->trouble, "nothing could be checked: %s",
                              s->trouble.text);
    }
    return code;
}

static int survey_members(struct doctor *d, struct err *err)
{
    const struct api_status *s = &d->status;
    struct buf urls;
    buf_init(&urls, sizeof(s->members));
    for (uint32_t i = 0; i < s->member_count; i++)
        buf_printf(&urls, "%s%s", i ? "," : "", address_of(d, i));
    struct client_options options = d->options.how;
    options.endpoints = (const char *)urls.data;
    if (d->options.members_found)
        d->options.members_found(options.endpoints);
    int code = client_new(&options, &d->member_client, err);
    buf_release(&urls);
    for (uint32_t i = 0; code == 0 && i < s->member_count; i++) {
        const struct sighting *known = endpoint_at(d, address_of(d, i));
        if (known)
            d->members[i] = *known;
        else
            sight(d, d->member_client, i, &d->members[i]);
        if (!d->members[i].answers)
            find_detour(d, i);
    }
    return code;
}

/* The endpoints may know only former members, as a node does whose old volume has come back. A node of the same cluster
 * that has another id than the listed one, and knows a leader, has the present list. Returns whether that was taken. */
static bool take_newer_status(struct doctor *d)
{
    struct api_status status;
    for (uint32_t i = 0; !d->status.leader[0] && i < d->status.member_count; i++) {
        const struct sighting *s = &d->members[i];
        struct err ignored;
        if (s->answers && s->node.leader[0] && s->node.id != d->status.members[i].id &&
            strcmp(s->cluster, d->cluster) == 0 &&
            doctor_ask(d, s, client_fetch_from, "/status", &ignored) == 0 &&
            api_status_decode(reply_body(d), &status, &ignored) == 0 &&
            digest_equal(status.cluster, d->status.cluster) && knows_more(&status, &d->status)) {
            d->status = status;
            return true;
        }
    }
    return false;
}

int doctor_survey(struct doctor *d, struct err *err)
{
    survey_endpoints(d);
    if (d->status.member_count == 0)
        return denial(d, err);
    int code = survey_members(d, err);
    if (code != 0 || !take_newer_status(d))
        return code;
    client_free(d->member_client);
    d->member_client = NULL;
    memset(d->members, 0, sizeof(d->members));
    return survey_members(d, err);
}

static bool is_foreign(const struct doctor *d, const struct sighting *s)
{
    return s->answers && s->cluster[0] && d->status.member_count > 0 &&
           strcmp(s->cluster, d->cluster) != 0;
}

static bool is_member(const struct doctor *d, const struct sighting *s, uint32_t member)
{
    return s->answers && !is_foreign(d, s) && s->node.id == d->status.members[member].id;
}

const struct sighting *doctor_locate(const struct doctor *d, uint32_t member)
{
    if (is_member(d, &d->members[member], member))
        return &d->members[member];
    for (size_t i = 0; i < d->endpoint_count; i++)
        if (is_member(d, &d->endpoints[i], member))
            return &d->endpoints[i];
    return NULL;
}

/* ---- readiness ---- */

/* Adds the failures and warnings of /readyz?verbose. Returns false, and sets `err`, if the node does not answer. */
static bool ask_checks(struct doctor *d, const struct sighting *s, struct problems *checks,
                       struct err *err)
{
    if (doctor_ask(d, s, client_text_from, "/readyz?verbose", err) != 0)
        return false;
    if (d->reply.body.len > 0)
        problems_read_lines(checks, (const char *)d->reply.body.data, d->reply.causes,
                            CLIENT_CAUSES_MAX);
    return true;
}

static void report_check(struct doctor *d, const char *name, const struct problem *p)
{
    const bool alone = p->cause == CAUSE_STATE_WITHOUT_SOURCE && d->status.member_count == 1;
    const char *advice = alone ? salvage_advice : advices[p->cause].advice;
    doctor_find(d, p->cause, name, p->text, advice ? advice : "see its log for details");
}

static const struct problem *failure_of(const struct problems *checks, const char *check)
{
    for (size_t i = 0; i < checks->count; i++)
        if (checks->list[i].kind == PROBLEM_FAILURE && strcmp(checks->list[i].check, check) == 0)
            return &checks->list[i];
    return NULL;
}

static bool needs_help(const struct doctor *d, const char *name)
{
    return doctor_leader_says(d, name, CAUSE_MEMBER_NO_SPACE_FOR_SNAPSHOT);
}

static bool has_conflict(const struct problems *checks)
{
    const struct problem *p = failure_of(checks, "digest");
    return p && p->cause == CAUSE_COMMIT_CONFLICT;
}

/* Whether a failed check is only a consequence of a problem that is reported elsewhere. Such a
 * check is suppressed, because advice to wait would mislead when the leader knows that waiting
 * will not help. */
static bool is_consequence(const struct doctor *d, const char *name, int cause,
                           const struct problems *checks)
{
    switch (cause) {
    case CAUSE_INSTALLING_SNAPSHOT:
    case CAUSE_AWAITS_SNAPSHOT:
        return needs_help(d, name) || has_conflict(checks) ||
               doctor_leader_says(d, name, CAUSE_LEADER_NO_SPACE_FOR_SNAPSHOT);
    case CAUSE_NOTHING_APPLIED:
    case CAUSE_OLD_FORMAT:
        return needs_help(d, name) || failure_of(checks, "snapshot") ||
               failure_of(checks, "leader") ||
               doctor_leader_says(d, name, CAUSE_MEMBER_AWAITS_SNAPSHOT);
    case CAUSE_NO_LEADER:
    case CAUSE_LEADER_UNREACHABLE: return failure_of(checks, "member") != NULL;
    case CAUSE_AWAITS_PROMOTION:
    case CAUSE_NO_SPACE_FOR_SNAPSHOT:
    case CAUSE_DISK_FULL: return needs_help(d, name);
    default: return false;
    }
}

static void report_failures(struct doctor *d, uint32_t member, const struct problems *checks)
{
    const char *name = d->status.members[member].name;
    for (size_t i = 0; i < checks->count; i++) {
        const struct problem *p = &checks->list[i];
        if (p->kind != PROBLEM_FAILURE)
            continue;
        /* Without a leader, every member fails this check, so it is reported only once. */
        bool leaderless = p->cause == CAUSE_NO_LEADER && !d->status.leader[0];
        d->told[member] |= advices[p->cause].topic;
        if (is_consequence(d, name, p->cause, checks) || (leaderless && d->leaderless_told))
            continue;
        d->leaderless_told |= leaderless;
        if (p->cause == CAUSE_AWAITS_ADDITION && is_member(d, &d->members[member], member))
            doctor_find(d, CAUSE_NOT_ENTERED, name,
                        "was added, but has not entered the cluster yet",
                        "if this persists, its disk is hanging or the leader cannot reach it; see "
                        "its log and the system log");
        else
            report_check(d, name, p);
    }
}

/* The warnings about other members have no advice, because the leader reports those. */
static void report_warnings(struct doctor *d, uint32_t member, const struct problems *checks)
{
    for (size_t i = 0; i < checks->count; i++) {
        const struct problem *p = &checks->list[i];
        if (p->kind != PROBLEM_WARNING)
            continue;
        d->told[member] |= advices[p->cause].topic;
        d->by_host[member] |= p->cause == CAUSE_MEMBERS_BY_HOST;
        if (p->cause == CAUSE_REPAIRED)
            err_set(&d->repairs[member], 0, "%s", p->text);
        else if (p->cause == CAUSE_MEMBERS_REPLACED)
            err_set(&d->replacements, 0, "%s", p->text);
        else if (advices[p->cause].advice)
            report_check(d, d->status.members[member].name, p);
    }
}

/* ---- members ---- */

/* A node that has failed the TLS handshake or denied access is running, and `why` names the cure. */
static void report_unanswered(struct doctor *d, const struct sighting *s, const char *about,
                              const struct err *why, const char *advice)
{
    if (why->cause == CAUSE_TLS_FAILED || why->cause == CAUSE_CERTIFICATE_WITHOUT_USER)
        doctor_find(d, why->cause, about, why->text,
                    "correct the certificates or the TLS options; see 'TLS failures' in "
                    "raftkv-security(7)");
    else if (s->denied)
        doctor_find(d, CAUSE_ACCESS_DENIED, about, why->text,
                    "this node runs, but could not be checked; if the others accept these "
                    "credentials, it may be cut off from them or belong to another cluster");
    else
        doctor_find(d, CAUSE_NODE_SILENT, about, why->text, advice);
}

static void report_silent(struct doctor *d, uint32_t member, const struct err *why)
{
    const struct api_member *m = &d->status.members[member];
    const char *advice = "start it again; if its machine is permanently lost, start a new node "
                         "with --standby, then run: raftkv-ctl member replace @ NAME URL";
    if (!d->status.leader[0])
        advice = "start it again; if it runs at another address now, start all members with the "
                 "new URLs in --cluster; no member can be replaced until there is a leader; if a "
                 "majority is permanently lost, run: raftkv-check recover";
    else if (m->reachable)
        advice = "the cluster can reach this member, but this machine cannot; run doctor from a "
                 "machine that can reach its address";
    d->told[member] |= TOPIC_ABSENT;
    report_unanswered(d, &d->members[member], m->name, why, advice);
}

static void report_foreign(struct doctor *d, const char *about, const struct sighting *s,
                           const char *advice)
{
    struct err what;
    err_set(&what, 0, "the node %s at %s belongs to a different cluster, %s, and not to %s",
            s->node.name, url_of(s), s->cluster, d->cluster);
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
    if (is_foreign(d, s)) {
        report_foreign(
            d, m->name, s,
            !d->status.leader[0] || m->reachable
                ? two_clusters_advice
                : "the other members are serving, so leave them as they are. If this node was "
                  "restored by mistake, stop it, move its data directory away and keep it, start "
                  "it with --standby, then run: raftkv-ctl member replace @ @ URL");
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

/* Whether a follower lags by more than BEHIND entries. Only a leader's status has match indexes. */
static bool is_behind(const struct doctor *d, const struct api_member *m)
{
    return strcmp(m->state, "follower") == 0 && m->match > 0 &&
           m->match + BEHIND < d->status.commit;
}

static void examine_member(struct doctor *d, uint32_t member)
{
    const struct api_member *m = &d->status.members[member];
    const struct sighting *s = &d->members[member];
    struct err err = s->trouble;
    if (s->cluster[0] && !is_member(d, s, member)) {
        report_impostor(d, member);
        return;
    }
    struct problems checks = {0};
    const bool answers = s->relayed || (s->answers && ask_checks(d, s, &checks, &err));
    report_warnings(d, member, &checks);
    if (!answers) {
        report_silent(d, member, &err);
    } else if (s->relayed && !s->node.ready) {
        doctor_find(d, CAUSE_ONLY_RELAYED, m->name,
                    "is not ready, and can be reached only through another member",
                    "to see why, run doctor with an endpoint that leads to @");
    } else if (problems_first(&checks, PROBLEM_FAILURE)) {
        report_failures(d, member, &checks);
    } else if (d->status.leader[0] && !m->reachable) {
        d->told[member] |= TOPIC_UNHEARD;
        doctor_find(
            d, CAUSE_MEMBER_SILENT, m->name, "answers doctor, but does not answer the leader",
            "check the network between them, and whether the other members can reach the address "
            "that raftkv-ctl member list shows for @");
    } else if (is_behind(d, m) && !needs_help(d, m->name)) {
        err_set(&err, 0, "lacks %" PRIu64 " entries of the log", d->status.commit - m->match);
        doctor_find(d, CAUSE_MEMBER_LAGS, m->name, err.text, catch_up_advice);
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
        if (is_member(d, s, i) || strcmp(address_of(d, i), url_of(s)) == 0)
            return true;
    return false;
}

static void report_outsider(struct doctor *d, const struct sighting *s)
{
    struct problems checks = {0};
    struct err silence, what;
    const char *why =
        ask_checks(d, s, &checks, &silence) ? "the leader does not list it" : silence.text;
    const struct problem *failed = problems_first(&checks, PROBLEM_FAILURE);
    const char *advice =
        "start the nodes that it is waiting for; to add it to an existing cluster, run: "
        "raftkv-ctl --endpoints URL-OF-A-MEMBER member add NAME @";
    if (failed && failed->cause == CAUSE_AWAITS_REPLACEMENT)
        advice = replace_advice;
    else if (failed && failed->cause == CAUSE_DISPLACED)
        advice = displaced_advice;
    else if (strcmp(s->node.state, "removed") == 0)
        advice = "stop it, and remove it from the list of endpoints";
    else if (s->cluster[0])
        advice = "if it was just added, run doctor again; if it was removed, stop it and remove it "
                 "from the list of endpoints; otherwise see its log for details";
    err_set(&what, 0, "%s is not a member: %s", s->node.name, failed ? failed->text : why);
    doctor_find(d, CAUSE_NOT_A_MEMBER, url_of(s), what.text, advice);
    problems_release(&checks);
}

/* Reports a node that has the ids of a member but another name, and returns whether it is one. */
static bool report_clone(struct doctor *d, const struct sighting *s)
{
    char id[HEX64_BYTES];
    struct err what;
    for (uint32_t i = 0; i < d->status.member_count; i++) {
        const struct api_member *m = &d->status.members[i];
        if (!is_member(d, s, i) || strcmp(m->name, s->node.name) == 0)
            continue;
        err_set(&what, 0,
                "%s and %s have the same member id, %s: they run on copies of one data directory",
                s->node.name, m->name, hex64(m->id, id));
        doctor_find(d, CAUSE_CLONED_DIRECTORY, url_of(s), what.text,
                    "each copy may take writes of its own, so keep all data directories. Decide "
                    "which node to keep; stop the others, move their data directories away, and "
                    "start them with --join and the URL of that node");
        return true;
    }
    return false;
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
    struct problems checks = {0};
    ask_checks(d, s, &checks, &what);
    const struct problem *repair = failure_of(&checks, "repair");
    if (repair) {
        report_check(d, s->node.name, repair);
    } else {
        err_set(&what, 0, "%s answers, but the list of members could not be read: %s", s->node.name,
                s->trouble.text[0] ? s->trouble.text : "it does not know any members yet");
        doctor_find(d, CAUSE_NO_STATUS, url_of(s), what.text,
                    "run doctor again, with the members' own URLs as endpoints");
    }
    problems_release(&checks);
}

/* A node's endpoints after its own are members that it remembers, and nobody's mistake. */
void doctor_examine_endpoints(struct doctor *d)
{
    for (size_t i = 0; i < (d->options.inside ? 1 : d->endpoint_count); i++) {
        const struct sighting *s = &d->endpoints[i];
        if (endpoint_at(d, url_of(s)) != s || report_clone(d, s) || is_covered(d, s) ||
            doctor_examine_partner(d, s) || doctor_is_other_shard(d, s))
            continue;
        if (!s->answers)
            report_unanswered(d, s, url_of(s), &s->trouble,
                              d->status.member_count > 0
                                  ? "no member has this address: correct the list of endpoints, or "
                                    "start the node that should answer there"
                                  : "start it, or correct the list of endpoints");
        else if (membership_is_unknown(d, s))
            report_without_status(d, s);
        else if (is_foreign(d, s))
            report_foreign(d, url_of(s), s, two_clusters_advice);
        else
            report_outsider(d, s);
    }
}
