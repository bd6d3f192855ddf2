/* The part of doctor that reads a node's /readyz, and has the advice for each of its checks. */
#include <string.h>

#include "lib/doctor/doctor_internal.h"

/* ---- the advice ---- */

static const char add_advice[] =
    "if it was just added, wait; if it has lost its data directory, {replace started}";
static const char replace_advice[] = "run that command if this node should replace the member";
static const char displaced_advice[] =
    "run that command if the cluster should grow; otherwise stop the node";
static const char stop_advice[] = "the node is shutting down; start it again after it has stopped";
static const char catch_up_advice[] =
    "it is catching up; wait, and do not stop any other member until it has finished";
static const char entries_advice[] = "wait until it has received its first entries from the leader";
static const char switch_advice[] = "wait; if this persists, start the members that are down, and "
                                    "run: raftkv-ctl upgrade --data-format 6";
static const char hang_advice[] =
    "its disk is not responding; look for disk errors in the system log";
static const char move_advice[] = "move the member to another disk";
static const char heal_advice[] =
    "it repairs itself, unless it runs with {heal off}; start the members that are down, and "
    "look for disk errors in the system log";
static const char salvage_advice[] = "no member can be added. Stop @, and keep its data directory "
                                     "DIR. To see what can be saved, run: "
                                     "{salvage}";
static const char diverged_advice[] =
    "its data differs from the majority's, and it fetches theirs as soon as a majority has "
    "confirmed it. With {heal off}: while the other members have a leader, stop it, and "
    "keep its data directory. Then {replace}";
static const char conflict_advice[] =
    "keep the data directories of all members, because the leader may have writes that @ lacks "
    "too. If most voters report this, see 'A commit conflict' in raftkv-operations(7). Otherwise "
    "stop @, and move its directory to DIR. To save its writes, run: {save}. To go on, {replace}";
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
    [CAUSE_SEEKS_ORIGINAL] = {"wait; that takes a few seconds at most", TOPIC_ABSENT},
    [CAUSE_MAY_BE_COPY] =
        {"start the other members; see 'Copies of a data directory' in raftkv-operations(7)",
         TOPIC_ABSENT},
    [CAUSE_RUNS_ON_COPY] = {nullptr, TOPIC_ABSENT}, /* see doctor_copies.c */
    [CAUSE_DISPLACED] = {displaced_advice, TOPIC_ABSENT},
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
         "the other members, or name them in its {join}; see REPAIRS in raftkv-operations(7)",
         TOPIC_ABSENT},
    [CAUSE_STATE_REPAIRS_STOPPED] = {move_advice, TOPIC_DAMAGE},
    [CAUSE_STATE_WITHOUT_SOURCE] =
        {"if it runs with {heal off}, restart it without that; otherwise start the members that "
         "are down, and take a backup from one. If no member has a sound state any more, run: "
         "{salvage}",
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
    [CAUSE_REMOVED] = {"stop the node; to add it back, {add again}", TOPIC_ABSENT},
    [CAUSE_LEADER_UNREACHABLE] =
        {"restart the leader with an {advertise} URL that all members can reach, or repair the "
         "network; with TLS, first see whether the leader's log says that it refuses this member's "
         "certificate",
         TOPIC_UNHEARD},
    [CAUSE_NO_LEADER] = {"start the members that do not answer, or repair the network between them",
                         TOPIC_UNHEARD},
    [CAUSE_NOTHING_APPLIED] = {entries_advice, 0},
    [CAUSE_OLD_FORMAT] = {switch_advice, 0},
    [CAUSE_NO_SPACE_FOR_SNAPSHOT] =
        {"free space on its file system, or stop it and move its data directory to a larger one",
         TOPIC_SNAPSHOT},
    [CAUSE_INSTALLING_SNAPSHOT] = {catch_up_advice, TOPIC_SNAPSHOT},
    [CAUSE_AWAITS_SNAPSHOT] = {catch_up_advice, TOPIC_SNAPSHOT},
    [CAUSE_CATCHING_UP] = {catch_up_advice, TOPIC_SNAPSHOT},
    [CAUSE_FALLING_BEHIND] = {"waiting will not help while this load lasts. Write less, or give "
                              "the member a faster link, disk or processor. Send reads to the "
                              "other members, and do not stop any of them",
                              TOPIC_SNAPSHOT},
    [CAUSE_DIVERGED] = {diverged_advice, TOPIC_DIGEST},
    [CAUSE_COMMIT_CONFLICT] = {conflict_advice, TOPIC_DIGEST | TOPIC_CONFLICT},
    [CAUSE_WRITE_HANGS] = {hang_advice, TOPIC_DISK},
    [CAUSE_FLUSH_HANGS] = {hang_advice, TOPIC_DISK},
    [CAUSE_READ_HANGS] = {hang_advice, TOPIC_DISK},
    [CAUSE_DISK_FULL] =
        {"free space on its file system or give it a larger one. While deletes are still accepted, "
         "deleting keys (raftkv-ctl delete KEY) also helps",
         TOPIC_SPACE},
    [CAUSE_DNS_FAILS] = {"repair the name servers in its /etc/resolv.conf. Until then, do not "
                         "restart or move a member, because that needs new answers",
                         0},
    [CAUSE_TLS_RELOAD_FAILED] =
        {"correct the file; until then the node uses its former certificates, but it may not start "
         "again",
         0},
    [CAUSE_TLS_TRANSITION] =
        {"once all members and clients use https, restart the members one at a time without that "
         "option",
         0},
    [CAUSE_AT_LIMIT] = {"raise that limit and restart it, or spread the clients over more members",
                        0},
    [CAUSE_TLS_INCOMPLETE] = {"restart it with --tls-ca", 0},
    [CAUSE_CERTIFICATE_NOT_YET_VALID] =
        {"correct the clock of its machine, or replace the certificate", 0},
    [CAUSE_CERTIFICATE_EXPIRING] = {renew_advice, 0},
    [CAUSE_CERTIFICATE_EXPIRED] = {renew_advice, 0},
};

const char *doctor_advice(int cause)
{
    return advices[cause].advice;
}

/* ---- the checks ---- */

bool doctor_ask_checks(struct doctor *d, const struct sighting *s, struct problems *checks,
                       struct err *err)
{
    if (doctor_ask(d, s, client_text_from, "/readyz?verbose", err) != 0)
        return false;
    if (d->reply.body.len > 0)
        problems_read_lines(checks, (const char *)d->reply.body.data, d->reply.causes,
                            CLIENT_CAUSES_MAX);
    return true;
}

void doctor_report_check(struct doctor *d, const char *name, const struct problem *p)
{
    const bool alone = p->cause == CAUSE_STATE_WITHOUT_SOURCE && d->status.member_count == 1;
    const char *advice = alone ? salvage_advice : advices[p->cause].advice;
    if (!doctor_report_copy(d, name, p))
        doctor_find(d, p->cause, name, p->text, advice ? advice : "see its log for details");
}

const struct problem *doctor_failure_of(const struct problems *checks, const char *check)
{
    for (size_t i = 0; i < checks->count; i++)
        if (checks->list[i].kind == PROBLEM_FAILURE && strcmp(checks->list[i].check, check) == 0)
            return &checks->list[i];
    return nullptr;
}

bool doctor_needs_help(const struct doctor *d, const char *name)
{
    return doctor_leader_says(d, name, CAUSE_MEMBER_NO_SPACE_FOR_SNAPSHOT);
}

static bool has_conflict(const struct problems *checks)
{
    const struct problem *p = doctor_failure_of(checks, "digest");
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
    case CAUSE_CATCHING_UP:
    case CAUSE_FALLING_BEHIND:
        return doctor_needs_help(d, name) || has_conflict(checks) ||
               doctor_leader_says(d, name, CAUSE_LEADER_NO_SPACE_FOR_SNAPSHOT);
    case CAUSE_NOTHING_APPLIED:
    case CAUSE_OLD_FORMAT:
        return doctor_needs_help(d, name) || doctor_failure_of(checks, "snapshot") ||
               doctor_failure_of(checks, "leader") ||
               doctor_leader_says(d, name, CAUSE_MEMBER_AWAITS_SNAPSHOT);
    case CAUSE_NO_LEADER:
    case CAUSE_LEADER_UNREACHABLE: return doctor_failure_of(checks, "member") != nullptr;
    case CAUSE_AWAITS_PROMOTION:
    case CAUSE_NO_SPACE_FOR_SNAPSHOT:
    case CAUSE_DISK_FULL: return doctor_needs_help(d, name);
    default: return false;
    }
}

void doctor_report_failures(struct doctor *d, uint32_t member, const struct problems *checks)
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
        if (p->cause == CAUSE_AWAITS_ADDITION && doctor_is_member(d, &d->members[member], member))
            doctor_find(d, CAUSE_NOT_ENTERED, name,
                        "was added, but has not entered the cluster yet",
                        "if this persists, its disk is hanging or the leader cannot reach it; see "
                        "its log and the system log");
        else
            doctor_report_check(d, name, p);
    }
}

static void note_about(struct doctor *d, const char *name, const struct problem *p)
{
    struct err note;
    err_set(&note, 0, "%s: %s", name, p->text);
    doctor_note(d, p->cause, note.text);
}

/* The warnings about other members have no advice, because the leader reports those. */
void doctor_report_warnings(struct doctor *d, uint32_t member, const struct problems *checks)
{
    for (size_t i = 0; i < checks->count; i++) {
        const struct problem *p = &checks->list[i];
        if (p->kind != PROBLEM_WARNING || doctor_report_copy(d, d->status.members[member].name, p))
            continue;
        d->told[member] |= advices[p->cause].topic;
        d->unsecured[member] |= p->cause == CAUSE_UNSECURED;
        d->open_status |= p->cause == CAUSE_OPEN_STATUS;
        if (p->cause == CAUSE_REPAIRED)
            err_set(&d->repairs[member], 0, "%s", p->text);
        else if (p->cause == CAUSE_MEMBERS_REPLACED)
            err_set(&d->replacements, 0, "%s", p->text);
        else if (p->cause == CAUSE_LIMIT_MET)
            note_about(d, d->status.members[member].name, p);
        else if (advices[p->cause].advice)
            doctor_report_check(d, d->status.members[member].name, p);
    }
}
