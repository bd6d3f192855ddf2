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

/* Advice for each failed check of /readyz, and its notes on TLS. The first matching row is used. */
static const struct check_advice {
    const char *check, *text; /* the check's name, and a fragment of its line ("" matches any) */
    const char *advice;
    enum topic topic;
} advices[] = {
    {"cluster", "raftkv-ctl ", "run that command if this node should replace the member",
     TOPIC_ABSENT},
    {"cluster", "asking to replace it",
     "wait; if this persists, its log says why the leader refuses", TOPIC_ABSENT},
    {"cluster", "",
     "if it was just added, wait; if it has lost its data directory, run: "
     "raftkv-ctl member replace @ @ URL",
     TOPIC_ABSENT},
    {"running", "", "the node is shutting down; start it again after it has stopped",
     TOPIC_UNHEARD},
    {"repair", "no majority says which is right",
     "start the members that are down. If that does not decide it, list the differing keys with "
     "raftkv-check replicas at only those two; it cannot tell which is right. Then see REPAIRS in "
     "raftkv-operations(7)",
     TOPIC_ABSENT},
    {"repair", "",
     "wait, and do not stop any other member until it has finished; if it finds no source, start "
     "the other members, or name them in its --join; see REPAIRS in raftkv-operations(7)",
     TOPIC_ABSENT},
    {"damage", "repairs have stopped", "move the member to another disk", TOPIC_DAMAGE},
    {"damage", "cannot be fetched",
     "take a backup from another member if there is one; see REPAIRS in raftkv-operations(7)",
     TOPIC_DAMAGE},
    {"damage", "no majority without",
     "add voters until there are three; or stop this node, which pauses the cluster, move its "
     "files kv.* away and keep them, and start it again; if it finds no state to fetch, stop it "
     "and move the files back",
     TOPIC_DAMAGE},
    {"damage", "",
     "it repairs itself, unless it runs with --heal off; start the members that are down, and "
     "look for disk errors in the system log",
     TOPIC_DAMAGE},
    {"member", "awaits its promotion",
     "it is catching up; wait, and do not stop any other member until it has finished",
     TOPIC_SNAPSHOT},
    {"member", "",
     "stop the node; to add it back, start it with a new --data-dir and --standby, then run: "
     "raftkv-ctl member add @ URL",
     TOPIC_ABSENT},
    {"leader", "does not reach it",
     "restart the leader with an --advertise URL that all members can reach, or repair the "
     "network; with TLS, first see whether the leader's log says that it refuses this member's "
     "certificate",
     TOPIC_UNHEARD},
    {"leader", "", "start the members that do not answer, or repair the network between them",
     TOPIC_UNHEARD},
    {"state", "", "wait until it has received its first entries from the leader", 0},
    {"snapshot", "disk space",
     "free space on its file system, or stop it and move its data directory to a larger one",
     TOPIC_SNAPSHOT},
    {"snapshot", "",
     "it is catching up; wait, and do not stop any other member until it has finished",
     TOPIC_SNAPSHOT},
    {"digest", "",
     "its data differs from the majority's, and it fetches theirs as soon as the cluster can spare "
     "it. With --heal off or release 0.3.0: while the other members have a leader, stop it, move "
     "its data directory away and keep it, start it with --standby, then run: raftkv-ctl member "
     "replace @ @ URL",
     TOPIC_DIGEST},
    {"disk", "", "its disk is not responding; look for disk errors in the system log", TOPIC_DISK},
    {"space", "",
     "free space on its file system or give it a larger one. While deletes are still accepted, "
     "deleting keys (raftkv-ctl delete KEY) also helps",
     TOPIC_SPACE},
    {"tls", "reload failed",
     "correct the file; until then the node uses its former certificates, but it may not start "
     "again",
     0},
    {"tls", "--tls-transition",
     "once all members and clients use https, restart the members one at a time without that "
     "option",
     0},
    {"tls", "not valid until", "correct the clock of its machine, or replace the certificate", 0},
    {"tls", "",
     "renew the certificate, or remove it from the file if it is an authority that is no longer "
     "used; the node reloads the file by itself",
     0},
};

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
            code = err_set(err, s->trouble.code, "nothing could be checked: %s", s->trouble.text);
    }
    return code;
}

int doctor_survey(struct doctor *d, struct err *err)
{
    const struct api_status *s = &d->status;
    struct buf urls;
    survey_endpoints(d);
    if (s->member_count == 0)
        return denial(d, err);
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

/* Returns the lines of /readyz?verbose, which are valid until the next request. If the node does
 * not answer, returns NULL and sets `err`. */
static const char *ask_checks(struct doctor *d, const struct sighting *s, struct err *err)
{
    if (doctor_ask(d, s, client_text_from, "/readyz?verbose", err) != 0)
        return NULL;
    return d->reply.body.len > 0 ? (const char *)d->reply.body.data : "";
}

/* Copies the next line that begins with `start`, such as "[-]", into `line` as "NAME REASON", and
 * advances `*rest` past it. */
static bool next_line(const char **rest, const char *start, struct err *line)
{
    const char *at = strstr(*rest, start);
    if (!at)
        return false;
    size_t len = strcspn(at + 3, "\n");
    err_set(line, 0, "%.*s", (int)len, at + 3);
    *rest = at + 3 + len;
    return true;
}

static const char *detail_of(const char *line)
{
    line += strcspn(line, " ");
    return line + strspn(line, " ");
}

static const struct check_advice *advice_for(const char *line)
{
    static const struct check_advice unknown = {"", "", "see its log for details", 0};
    for (size_t i = 0; i < sizeof(advices) / sizeof(advices[0]); i++) {
        size_t len = strlen(advices[i].check);
        if (strncmp(line, advices[i].check, len) == 0 && line[len] == ' ' &&
            strstr(line, advices[i].text))
            return &advices[i];
    }
    return &unknown;
}

/* Whether one of the leader's problems names the member and contains `text`. If `text` is NULL,
 * the problem must contain a command instead. */
static bool leader_says(const struct doctor *d, const char *name, const char *text)
{
    size_t len = strlen(name);
    for (size_t i = 0; i < d->health.problem_count; i++) {
        const char *problem = d->health.problems[i];
        for (const char *at = problem; (at = strstr(at, name)) != NULL; at++)
            if ((at == problem || at[-1] == ' ') && strchr(" :,", at[len]) &&
                (text ? strstr(problem, text) != NULL : doctor_has_command(problem)))
                return true;
    }
    return false;
}

/* Whether a failed check is only a consequence of a problem that is reported elsewhere. Such a
 * check is suppressed, because advice to wait would mislead when the leader knows that waiting
 * will not help. */
static bool is_consequence(const struct doctor *d, const char *name, const struct check_advice *a,
                           const char *checks)
{
    bool needs_help = leader_says(d, name, NULL);
    if (a->topic == TOPIC_SNAPSHOT && !a->text[0] && leader_says(d, name, "needs a snapshot, but"))
        return true;
    if (strcmp(a->check, "state") == 0) {
        return needs_help || strstr(checks, "[-]snapshot") || strstr(checks, "[-]leader") ||
               leader_says(d, name, "waits for a copy");
    }
    if (strcmp(a->check, "leader") == 0 && strstr(checks, "[-]member"))
        return true;
    return (a->topic == TOPIC_SNAPSHOT || a->topic == TOPIC_SPACE) && needs_help;
}

/* Returns whether any check has failed. */
static bool report_checks(struct doctor *d, uint32_t member, const char *checks)
{
    const char *name = d->status.members[member].name, *rest = checks;
    struct err line;
    while (next_line(&rest, "[-]", &line)) {
        const struct check_advice *a = advice_for(line.text);
        /* Without a leader, every member fails this check, so it is reported only once. */
        bool leaderless = strcmp(a->check, "leader") == 0 && !a->text[0] && !d->status.leader[0];
        d->told[member] |= a->topic;
        if (is_consequence(d, name, a, checks) || (leaderless && d->leaderless_told))
            continue;
        d->leaderless_told |= leaderless;
        if (is_member(d, &d->members[member], member) && strstr(line.text, "until member add"))
            doctor_find(d, name, "was added, but has not entered the cluster yet",
                        "if this persists, its disk is hanging or the leader cannot reach it; see "
                        "its log and the system log");
        else
            doctor_find(d, name, detail_of(line.text), a->advice);
    }
    return rest != checks;
}

/* These lines do not make a node unready. A member that is itself named "tls" may be the subject of
 * other notes, which the leader reports. */
static void report_tls(struct doctor *d, const char *name, const char *checks)
{
    struct err line;
    while (next_line(&checks, "[!]tls ", &line))
        if (strstr(line.text, "--tls-") || strstr(line.text, "reload failed"))
            doctor_find(d, name, detail_of(line.text), advice_for(line.text)->advice);
}

/* Nor do these. */
static void report_damage(struct doctor *d, uint32_t member, const char *checks)
{
    const char *name = d->status.members[member].name, *rest = checks;
    struct err line;
    while (next_line(&rest, "[!]damage its ", &line)) {
        d->told[member] |= TOPIC_DAMAGE;
        doctor_find(d, name, detail_of(line.text), advice_for(line.text)->advice);
    }
    if (!next_line(&checks, "[!]repair it has been ", &line))
        return;
    if (strstr(line.text, "repairs have stopped"))
        doctor_find(d, name, detail_of(line.text), "move the member to another disk");
    else
        err_set(&d->repairs[member], 0, "%s", detail_of(line.text));
}

/* ---- members ---- */

/* A node that has failed the TLS handshake or denied access is running, and `why` names the cure. */
static const char *unless_refused(const struct sighting *s, const char *why, const char *advice)
{
    if (strstr(why, "certificate") || strstr(why, "TLS"))
        return "correct the certificates or the TLS options; see 'TLS failures' in "
               "raftkv-security(7)";
    return s->denied ? "this node runs, but could not be checked; if the others accept these "
                       "credentials, it may be cut off from them or belong to another cluster"
                     : advice;
}

static void report_silent(struct doctor *d, uint32_t member, const char *why)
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
    doctor_find(d, m->name, why, unless_refused(&d->members[member], why, advice));
}

static void report_foreign(struct doctor *d, const char *about, const struct sighting *s,
                           const char *advice)
{
    struct err what;
    err_set(&what, 0, "the node %s at %s belongs to a different cluster, %s, and not to %s",
            s->node.name, url_of(s), s->cluster, d->cluster);
    d->other_cluster_told = true;
    doctor_find(d, about, what.text, advice);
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
    doctor_find(d, m->name, what.text,
                "if that node is replacing this member, wait; otherwise start @ again, at an "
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
    const char *checks = s->relayed ? "" : s->answers ? ask_checks(d, s, &err) : NULL;
    if (checks) {
        report_tls(d, m->name, checks);
        report_damage(d, member, checks);
    }
    d->by_host[member] = checks && strstr(checks, "[!]tls members are recognized by host name");
    if (!checks) {
        report_silent(d, member, err.text);
    } else if (s->relayed && !s->node.ready) {
        doctor_find(d, m->name, "is not ready, and can be reached only through another member",
                    "to see why, run doctor with an endpoint that leads to @");
    } else if (report_checks(d, member, checks)) {
        return;
    } else if (d->status.leader[0] && !m->reachable) {
        d->told[member] |= TOPIC_UNHEARD;
        doctor_find(
            d, m->name, "answers doctor, but does not answer the leader",
            "check the network between them, and whether the other members can reach the address "
            "that raftkv-ctl member list shows for @");
    } else if (is_behind(d, m) && !leader_says(d, m->name, NULL)) {
        err_set(&err, 0, "lacks %" PRIu64 " entries of the log", d->status.commit - m->match);
        doctor_find(
            d, m->name, err.text,
            "it is catching up; wait, and do not stop any other member until it has finished");
    }
}

void doctor_examine_members(struct doctor *d)
{
    for (uint32_t i = 0; i < d->status.member_count; i++)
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
    struct err line, what;
    const char *checks = ask_checks(d, s, &line);
    const char *why = line.text;
    const char *advice =
        "start the nodes that it is waiting for; to add it to an existing cluster, run: "
        "raftkv-ctl --endpoints URL-OF-A-MEMBER member add NAME @";
    if (checks)
        why =
            next_line(&checks, "[-]", &line) ? detail_of(line.text) : "the leader does not list it";
    if (strstr(why, "raftkv-ctl "))
        advice = "run that command if this node should replace the member";
    else if (strcmp(s->node.state, "removed") == 0)
        advice = "stop it, and remove it from the list of endpoints";
    else if (s->cluster[0])
        advice = "if it was just added, run doctor again; if it was removed, stop it and remove it "
                 "from the list of endpoints; otherwise see its log for details";
    err_set(&what, 0, "%s is not a member: %s", s->node.name, why);
    doctor_find(d, url_of(s), what.text, advice);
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
        doctor_find(d, url_of(s), what.text,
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
    const char *checks = ask_checks(d, s, &what);
    if (checks && next_line(&checks, "[-]repair ", &what)) {
        doctor_find(d, s->node.name, detail_of(what.text), advice_for(what.text)->advice);
        return;
    }
    err_set(&what, 0, "%s answers, but the list of members could not be read: %s", s->node.name,
            s->trouble.text[0] ? s->trouble.text : "it does not know any members yet");
    doctor_find(d, url_of(s), what.text,
                "run doctor again, with the members' own URLs as endpoints");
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
            doctor_find(d, url_of(s), s->trouble.text,
                        unless_refused(
                            s, s->trouble.text,
                            d->status.member_count > 0
                                ? "no member has this address: correct the list of endpoints, or "
                                  "start the node that should answer there"
                                : "start it, or correct the list of endpoints"));
        else if (membership_is_unknown(d, s))
            report_without_status(d, s);
        else if (is_foreign(d, s))
            report_foreign(d, url_of(s), s, two_clusters_advice);
        else
            report_outsider(d, s);
    }
}
