/* The report of doctor, and the checks of the cluster as a whole. */
#include "lib/doctor/doctor_internal.h"
#include "lib/kv/formats.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/json_writer.h"
#include "lib/base/mem.h"
#include "lib/client/auth.h"
#include "lib/client/indexes.h"
#include "lib/kv/version_jump.h"
#include "lib/net/url.h"

enum { TEXT_BYTES = 4096 };

/* ---- findings ---- */

void doctor_find(struct doctor *d, int cause, const char *about, const char *what,
                 const char *advice)
{
    struct buf todo;
    buf_init(&todo, TEXT_BYTES);
    doctor_put_advice(d, about, advice, &todo);
    const char *text = todo.len > 0 ? (const char *)todo.data : "";
    if (!d->options.json) {
        buf_printf(d->report, "%s: %s\n", about, what);
        if (text[0])
            buf_printf(d->report, "    %s\n", text);
    } else {
        json_write_object(JSON_INSIDE(d->report, ""), "about", about, "what", what, "do", text,
                          "cause", cause_name(cause));
    }
    d->count++;
    buf_release(&todo);
}

/* ---- whether writes commit ---- */

/* Sends the leader a probe write. Its /health is not enough: a leader learns that its followers'
 * disks hang only when they have something to write. */
static int verify_progress(struct doctor *d, struct err *err)
{
    const struct sighting *s = d->leader;
    struct slice key = slice_str("raftkv-probe");
    if (d->options.inside || !doctor_choose_key(d, &key))
        return 0;
    int code = client_probe_write_at(s->client, s->at, key, &d->reply, err);
    d->write_denied = code == ERR_FORBIDDEN;
    if (d->write_denied || code == ERR_STANDBY || code == ERR_MOVING || code == ERR_WRONG_SHARD)
        return 0;
    if (code != 0) {
        struct err why = *err;
        err_set(err, code, "a trial write at the leader %s failed: %s", s->node.name,
                code == ERR_UNKNOWN ? "it was not committed in time" : why.text);
    }
    return code;
}

/* Returns whether a probe write was committed or, if doctor may not make it, whether the leader
 * says that it is writable. */
static bool examine_writes(struct doctor *d)
{
    bool said = doctor_report_problems(d);
    struct err err;
    if (!d->leader) {
        if (d->count == 0)
            doctor_find(d, CAUSE_NO_LEADER, "cluster",
                        "no leader has confirmed that writes can commit",
                        "an election may be in progress: run doctor again");
        return false;
    }
    if (doctor_is_detached(d))
        return false;
    if (d->health.unwritable && mirror_takes_writes(d->mirror.side.role))
        err_set(&err, 0, "the leader %s reports that it is not writable", d->status.leader);
    else if (verify_progress(d, &err) == 0)
        return true;
    err_prefix(&err, "writes cannot commit");
    if (!d->health.unwritable || !said)
        doctor_find(d, CAUSE_WRITES_BLOCKED, "cluster", err.text,
                    "a majority of the voters must be connected and able to write to their "
                    "disks: see the other findings, and the logs of the members");
    return false;
}

/* ---- membership changes ---- */

static void examine_change(struct doctor *d, bool commits)
{
    const struct api_change *change = &d->status.change;
    const struct api_member *m = nullptr;
    struct err what, advice;
    for (uint32_t i = 0; i < d->status.member_count; i++)
        if (d->status.members[i].id == change->id)
            m = &d->status.members[i];
    if (!change->kind)
        return;
    if (strcmp(change->phase, "catching_up") != 0 && !commits) {
        err_set(&what, 0,
                "a membership change (%s%s%s) is stuck: it needs a majority of both the old and "
                "the new voters, and so does every write",
                change->kind, m ? " " : "", m ? m->name : "");
        doctor_find(d, CAUSE_CHANGE_STUCK, "cluster", what.text,
                    "the change cannot be cancelled, so bring back the members named above; if "
                    "they are permanently lost, stop the others, then {recover}");
    } else if (strcmp(change->phase, "catching_up") == 0 && m && d->status.leader[0] &&
               !m->reachable) {
        err_set(&what, 0, "a membership change (%s %s) is stuck: %s does not answer the leader",
                change->kind, m->name, m->name);
        char id[HEX64_BYTES];
        err_set(&advice, 0,
                "bring that node back, or cancel the change with: raftkv-ctl member remove %s",
                hex64(m->id, id));
        doctor_find(d, CAUSE_CHANGE_STUCK, "cluster", what.text, advice.text);
    }
}

/* ---- authentication ---- */

/* Without credentials, doctor has come this far only if authentication is disabled. */
bool doctor_authenticates(struct doctor *d)
{
    struct reply_auth caller;
    if (d->options.inside)
        return d->options.inside->auth_enabled;
    if (!d->options.has_credentials || client_auth_read(d->options.endpoints, REPLY_CALLER, nullptr,
                                                        &d->reply, &caller, nullptr) != 0)
        return false;
    bool enabled = caller.subjects->enabled;
    reply_auth_release(&caller);
    return enabled;
}

static const char open_status_note[] =
    "etcd's member list, status and alarms need no login; unless a client asks for them before it "
    "logs in, as Patroni 4.1.0 does, restart each member with RAFTKV_OPEN_STATUS=off";

static void examine_encryption(struct doctor *d)
{
    bool enabled = false;
    for (uint32_t i = 0; i < d->status.member_count; i++) {
        const struct api_member *m = &d->status.members[i];
        struct err what;
        if (url_is_tls(m->url))
            continue;
        enabled = enabled || doctor_authenticates(d);
        if (!enabled)
            return;
        err_set(&what, 0,
                "has no TLS at %s although authentication is enabled, so whoever can reach it or "
                "read its traffic can bypass the users' rights",
                m->url);
        doctor_find(d, CAUSE_UNSECURED, m->name, what.text,
                    "restart it with {enable tls}, and "
                    "then replace the tokens and passwords that were sent to it");
    }
}

/* Adds a note if the cluster is open to the network, and returns whether it is. This is no finding,
 * because an open cluster takes an operator's decision, and a finding that never ends would make
 * the exit status useless. */
static bool note_exposure(struct doctor *d)
{
    struct buf what;
    unsigned open = 0;
    buf_init(&what, TEXT_BYTES);
    buf_append_str(&what, "whoever can reach these members over the network can read and change "
                          "all data without authentication");
    for (uint32_t i = 0; i < d->status.member_count; i++)
        if (doctor_is_member(d, &d->members[i], i) && d->members[i].node.open_to_network)
            buf_printf(&what, "%s%s", open++ > 0 ? ", " : ": ", d->status.members[i].name);
    doctor_put_advice(d, "", "; {close}", &what);
    if (open > 0)
        doctor_note(d, CAUSE_OPEN_TO_NETWORK, (const char *)what.data);
    buf_release(&what);
    return open > 0;
}

static void report_tokens(struct doctor *d)
{
    for (size_t i = 0; i < d->health.problems.count; i++) {
        const struct problem *p = &d->health.problems.list[i];
        if (p->cause == CAUSE_TOKEN_EXPIRING)
            doctor_find(d, p->cause, "cluster", p->text,
                        "give the user's programs a new one from: raftkv-ctl token create USER; if "
                        "the access is meant to end, run: raftkv-ctl token revoke ID");
    }
}

/* ---- configuration of a working cluster ---- */

uint32_t doctor_voters(const struct doctor *d)
{
    const struct api_status *s = &d->status;
    uint32_t voters = 0;
    for (uint32_t i = 0; i < s->member_count; i++)
        voters += strcmp(s->members[i].role, "learner") != 0;
    return voters;
}

static void examine_timeouts(struct doctor *d)
{
    struct buf what;
    uint64_t first_ms = 0;
    bool differ = false;
    buf_init(&what, TEXT_BYTES);
    buf_append_str(&what, "the election timeouts differ:");
    for (uint32_t i = 0; i < d->status.member_count; i++) {
        const struct api_node *n = &d->members[i].node;
        if (n->election_timeout_ms == 0) /* it has not answered */
            continue;
        buf_printf(&what, "%s %s has %" PRIu64 "ms", first_ms ? "," : "", n->name,
                   n->election_timeout_ms);
        first_ms = first_ms ? first_ms : n->election_timeout_ms;
        differ |= n->election_timeout_ms != first_ms;
    }
    if (differ)
        doctor_find(d, CAUSE_TIMEOUTS_DIFFER, "cluster", (const char *)what.data,
                    "restart the members one at a time with the same --election-timeout");
    buf_release(&what);
}

/* Two voters, unequal timeouts and zones are reported only if there is no other finding, so that
 * a script can go on with a rolling restart when it sees one of them. A single voter with learners is "degraded" by
 * design, so it is not reported. */
static void examine_setup(struct doctor *d)
{
    uint32_t voters = doctor_voters(d);
    if (voters > 2 && d->status.fault_tolerance == 0) {
        doctor_find(d, CAUSE_NO_FAULT_TOLERANCE, "cluster",
                    "all members answer, but a voter is missing some writes, so the cluster cannot "
                    "tolerate a failure",
                    "to find that voter and the cause, see the leader's log and the \"problems\" "
                    "field of its /health");
        return;
    }
    if (!d->health.ok && !d->health.lacks_archive && (voters > 2 || d->status.member_count == 1)) {
        doctor_find(d, CAUSE_NOT_OK, "cluster", "the status in the leader's /health is not ok",
                    "see the leader's log for details");
        return;
    }
    if (voters == 2)
        doctor_find(d, CAUSE_TWO_VOTERS, "cluster",
                    "only two members vote, so the cluster stops if either of them fails",
                    "to get a third voter, {add}");
    examine_timeouts(d);
    doctor_examine_zones(d);
}

/* What follows the first semicolon is the advice. */
static void report_archives(struct doctor *d)
{
    for (size_t i = 0; i < d->archives.count; i++) {
        const struct problem *p = &d->archives.list[i];
        const size_t len = strcspn(p->text, ";");
        struct err what;
        err_set(&what, 0, "%.*s", (int)len, p->text);
        doctor_find(d, p->cause, "cluster", what.text, p->text + len + strspn(p->text + len, "; "));
    }
}

/* A repair that has succeeded is noted for a day, because it casts doubt on the disk. */
static void note_repairs(struct doctor *d)
{
    struct err text;
    for (uint32_t i = 0; i < d->status.member_count; i++) {
        err_set(&text, 0, "%s: %s; look for disk errors in the system log",
                d->status.members[i].name, d->repairs[i].text);
        if (d->repairs[i].text[0])
            doctor_note(d, CAUSE_REPAIRED, text.text);
    }
}

/* ---- the report ---- */

/* A pending upgrade is not a finding, because a cluster may stay in its format on purpose. */
static const char upgrade_note[] =
    "the cluster uses the data format of the last release; once every member runs this release and "
    "none needs to go back, run: raftkv-ctl upgrade";
static const char long_note[] = "the versions have passed 10^14, so a backup from before that must "
                                "be restored with --above-version 100000000000000";
static const char write_note[] =
    "not checked: whether a write commits; the leader says so, but the trial needs the rights to "
    "read and write the key raftkv-probe, or the lowest key of a shard that does not own that";

void doctor_note(struct doctor *d, int cause, const char *text)
{
    problems_add(&d->notes, PROBLEM_WARNING, cause, nullptr, "%s", text);
}

static void write_notes(const struct doctor *d)
{
    const struct problems *notes = &d->notes;
    if (!d->options.json) {
        for (size_t i = 0; i < notes->count; i++)
            buf_printf(d->report, "note: %s\n", notes->list[i].text);
        return;
    }
    struct json_writer *w = JSON_INSIDE(d->report, "{");
    if (notes->count > 0) {
        json_fields(w, "notes", JSON_OPEN_ARRAY);
        for (size_t i = 0; i < notes->count; i++)
            json_write(w, notes->list[i].text);
        json_end(w);
        json_fields(w, "note_causes", JSON_OPEN_ARRAY);
    }
    for (size_t i = 0; i < notes->count; i++) {
        const struct problem *note = &notes->list[i];
        json_write_object(w, "cause", cause_name(note->cause), "member",
                          JSON_IF(note->member[0], note->member));
    }
    json_finish(w);
}

/* Adds a note for each index that is being built. An index is no reason to stop a rolling restart,
 * because the next leader continues to build it. */
static void note_indexes(struct doctor *d)
{
    struct reply_indexes all;
    struct err text;
    if (doctor_ask(d, d->leader, client_fetch_from, "/indexes", &text) != 0 ||
        reply_indexes_decode(slice_of(d->reply.body.data, d->reply.body.len), false, &all,
                             nullptr) != 0)
        return;
    for (size_t i = 0; i < all.count; i++) {
        const struct reply_index *index = &all.list[i];
        if (index->state != INDEX_BUILDING)
            continue;
        err_set(&text, 0, "index %s refuses lookups until it is built; %" PRIu64 " keys are done",
                index->name, index->done);
        doctor_note(d, CAUSE_INDEX_BUILDING, text.text);
    }
    reply_indexes_release(&all);
}

/* Returns whether a rolling restart may stop the next member. All voters must be ready: a larger
 * cluster could spare a further voter, but a rolling restart must end when one does not come
 * back. */
static bool member_may_stop(const struct doctor *d)
{
    for (uint32_t i = 0; i < d->status.member_count; i++)
        if (!d->ready[i] && strcmp(d->status.members[i].role, "learner") != 0)
            return false;
    return !d->status.change.kind &&
           (doctor_voters(d) <= 2 || (d->health.fault_tolerance > 0 && !d->health.links_unproved));
}

/* Makes all checks and writes the report. Returns whether writes commit. */
static bool examine(struct doctor *d)
{
    struct err role;
    struct json_writer *w = JSON_TO(d->report);
    if (d->options.json)
        json_begin(w, "findings", JSON_OPEN_ARRAY);
    doctor_ask_leader(d);
    doctor_survey_mirror(d);
    doctor_survey_shards(d);
    doctor_examine_majority(d);
    doctor_examine_members(d);
    doctor_ask_followers(d);
    doctor_examine_endpoints(d);
    bool commits = examine_writes(d);
    examine_change(d, commits);
    examine_encryption(d);
    if (d->count == 0 && !doctor_is_detached(d))
        examine_setup(d);
    doctor_examine_mirror(d);
    doctor_examine_shards(d);
    /* Scripts go on with a rolling restart when they see such a finding, so beside any other it is a note. */
    const bool as_notes = d->count > 0;
    if (!as_notes)
        report_archives(d);
    report_tokens(d);
    const bool open = note_exposure(d);
    if (d->options.json)
        json_end(w);
    if (d->options.production)
        doctor_examine_production(d);
    else if (d->count == 0 && !d->options.json)
        buf_printf(d->report,
                   "%snothing is wrong: leader %s, members %" PRIu32 ", of which %d may fail\n",
                   open ? "the cluster is open to the network; otherwise " : "", d->status.leader,
                   d->status.member_count, d->status.fault_tolerance);
    if (d->status.member_count > 0 && d->status.format < STATE_FORMAT_LATEST)
        doctor_note(d, CAUSE_OLD_FORMAT, upgrade_note);
    if (d->open_status)
        doctor_note(d, CAUSE_OPEN_STATUS, open_status_note);
    for (size_t i = 0; as_notes && i < d->archives.count; i++)
        doctor_note(d, d->archives.list[i].cause, d->archives.list[i].text);
    note_repairs(d);
    if (d->replacements.text[0])
        doctor_note(d, CAUSE_MEMBERS_REPLACED, d->replacements.text);
    for (size_t i = 0; i < d->health.problems.count; i++) {
        const struct problem *p = &d->health.problems.list[i];
        if (p->kind == PROBLEM_WARNING && p->cause != CAUSE_TOKEN_EXPIRING)
            problems_add(&d->notes, p->kind, p->cause, p->member, "%s", p->text);
    }
    if (d->version >= JUMP_LONG_VERSION)
        doctor_note(d, CAUSE_LONG_VERSIONS, long_note);
    doctor_note_zones(d);
    if (d->write_denied)
        doctor_note(d, CAUSE_WRITE_UNCHECKED, write_note);
    if (doctor_describe_mirror(d, &role))
        doctor_note(d, CAUSE_MIRROR_ROLE, role.text);
    if (commits && !d->options.inside)
        note_indexes(d);
    if (commits)
        doctor_note_history(d);
    write_notes(d);
    return commits;
}

static void doctor_free(struct doctor *d)
{
    problems_release(&d->health.problems);
    problems_release(&d->archives);
    problems_release(&d->notes);
    problems_release(&d->copies);
    survey_free(d->shards);
    client_free(d->member_client);
    client_reply_release(&d->reply);
    mem_free(d);
}

/* Examines the cluster with the id `wanted`, or the preferred one if that is NULL. The caller frees
 * `*out` in any case. */
static int examine_cluster(const struct doctor_options *options, const char *wanted,
                           struct buf *report, struct doctor **out, struct doctor_verdict *verdict,
                           struct err *err)
{
    struct doctor *d = *out = mem_zalloc(sizeof(*d));
    d->options = *options;
    d->wanted = wanted;
    d->report = report;
    client_reply_init(&d->reply);
    const int code = doctor_survey(d, err);
    const bool commits = code == 0 && examine(d);
    *verdict = (struct doctor_verdict){d->count, commits && member_may_stop(d)};
    return code;
}

bool doctor_passes(const struct doctor_options *options, const struct doctor_verdict *verdict)
{
    return options->waits ? verdict->member_may_stop : verdict->findings == 0;
}

/* Returns whether a further cluster needs an examination of its own. The first examination has
 * already reported an unrelated cluster, and has judged the health of the other shards. */
static bool needs_examination(const struct doctor *first, const struct topology_cluster *c)
{
    const struct topology_cluster *examined = topology_preferred(&first->topology);
    return c != examined && (first->options.waits || first->options.production ||
                             topology_are_partners(c, examined));
}

/* Replaces the report and the verdict by those of the first further cluster that does not pass. */
static int examine_others(struct doctor *first, struct doctor_verdict *verdict, struct err *err)
{
    const struct topology *t = &first->topology;
    int code = 0;
    for (size_t i = 0; code == 0 && doctor_passes(&first->options, verdict) && i < t->count; i++) {
        struct doctor_verdict other;
        struct doctor *d;
        struct buf report;
        if (!needs_examination(first, &t->clusters[i]))
            continue;
        buf_init(&report, DOCTOR_REPORT_BYTES);
        code = examine_cluster(&first->options, t->clusters[i].id, &report, &d, &other, err);
        if (code == 0 && !doctor_passes(&first->options, &other)) {
            *verdict = other;
            buf_clear(first->report);
            buf_append(first->report, report.data, report.len);
        }
        first->silent_outsiders &= d->silent_outsiders;
        buf_release(&report);
        doctor_free(d);
    }
    return code;
}

int doctor_run(const struct doctor_options *options, struct buf *report,
               struct doctor_verdict *verdict, struct err *err)
{
    struct doctor *d;
    int code = examine_cluster(options, nullptr, report, &d, verdict, err);
    if (code == 0 && !options->inside)
        code = examine_others(d, verdict, err);
    topology_add_foreign(&d->topology, d->mirror.urls);
    if ((d->mirror.side.role != MIRROR_NONE || d->shards) &&
        topology_may_hide_cluster(&d->topology, d->silent_outsiders))
        verdict->member_may_stop = false;
    doctor_free(d);
    return code;
}
