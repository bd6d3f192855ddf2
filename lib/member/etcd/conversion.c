/*
 * How a leader opens its cluster. A cluster that converts etcd's data is the standby of one of etcd's logs,
 * and the tip of that log takes the place of its partner's id. Each step follows from the state, so
 * any leader continues where its predecessor stopped.
 *
 *     no log chosen --a majority has named its logs--> copying --the last page--> open
 *                                                         '--no member has that log for long--> abandoned
 */
#include <stddef.h>

#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/member/etcd/dropin_internal.h"

enum {
    CONVERSION_PATIENCE = 30, /* election timeouts without a member that has the chosen log */
    CONVERSION_WARN_US = 5000000,
};

static const struct state_header *header_of(const struct dropin *d)
{
    return replica_header(d->member->replica);
}

static struct log_tip chosen(const struct dropin *d)
{
    return (struct log_tip){d->record.side.partner.hi, d->record.side.partner.lo};
}

/* Returns whether the leader may take a step that follows from d->record. */
static bool is_current(const struct dropin *d)
{
    return dropin_may_decide(d) && !d->reading.busy && header_of(d)->stage == STAGE_NEW &&
           d->record.side.revision == header_of(d)->mirror_revision;
}

/* ---- steps ---- */

/* The estimate is for the rest of the conversion. If it has been too low, the reserve is asked for. */
static uint64_t missing_bytes(const struct dropin *d)
{
    const struct reading *r = &d->reading;
    uint64_t needed = r->image ? etcd_image_facts(r->image)->bytes_needed : 0;
    uint64_t has = space_figures(d->member).least_free +
                   (r->image ? etcd_image_facts(r->image)->bytes_in_use / 1000 * r->copied : 0);
    return needed > has + MEMBER_DISK_RESERVE ? needed - has : MEMBER_DISK_RESERVE;
}

static void say_short_of_space(struct dropin *d, const char *refusal)
{
    char quoted[2 * sizeof(d->doing)];
    const uint64_t now_us = clock_now_us(), missing = missing_bytes(d);
    dropin_doing(d,
                 "the conversion waits at %u%%, because %s; free about %llu MiB there, and it "
                 "continues by itself",
                 d->reading.copied / 10, refusal, (unsigned long long)(missing >> 20));
    if (d->short_said_us > 0 && now_us - d->short_said_us < CONVERSION_WARN_US)
        return;
    d->short_said_us = now_us;
    log_warn("conversion lacks space", "free=%llu missing=%llu what=%s",
             (unsigned long long)space_figures(d->member).least_free, (unsigned long long)missing,
             log_quote(d->doing, quoted, sizeof(quoted)));
}

static bool propose(struct dropin *d, struct command *command)
{
    struct replica_answer refusal;
    if (dropin_propose(d, command, &refusal))
        return true;
    if (refusal.code == ERR_DISK_FULL)
        say_short_of_space(d, refusal.message);
    else
        dropin_doing(d, "the conversion waits: %s", refusal.message);
    return false;
}

static void end_stage(struct dropin *d, enum state_stage next, kv_version opening_version,
                      bool closes_status)
{
    propose(d, &(struct command){.op = COMMAND_STAGE,
                                 .stage = (uint8_t)next,
                                 .closes_status = closes_status,
                                 .mirror_revision = header_of(d)->mirror_revision,
                                 .opening_version = opening_version});
}

/* Opens the converted cluster. The copy may have been taken a little beyond etcd's revision, by
 * versions without events. */
static void open_converted(struct dropin *d)
{
    const struct etcd_image_facts *f = etcd_image_facts(d->reading.image);
    end_stage(d, STAGE_OPEN, f->etcd_revision < f->revision ? f->etcd_revision : 0,
              f->closed_status);
}

static bool take_step(struct dropin *d, const struct mirror_step *step)
{
    struct buf encoded;
    buf_init(&encoded, LIMIT_ENTRY_BYTES);
    mirror_step_append(&encoded, step);
    bool proposed = propose(
        d, &(struct command){.op = COMMAND_MIRROR, .mirror = slice_of(encoded.data, encoded.len)});
    buf_release(&encoded);
    return proposed;
}

/* ---- choosing a log ---- */

/* By the rule of Raft's elections, the most advanced log of a majority has every acknowledged write. */
static void choose(struct dropin *d)
{
    const struct raft_configuration *c = &replica_membership(d->member->replica)->configuration;
    struct log_tip best = d->origin.tip;
    uint32_t voters = 0, logs = best.index > 0;
    for (uint32_t i = 0; i < c->count; i++)
        voters += raft_configuration_is_voter(c, c->members[i].id);
    for (const struct surveyed *s = d->surveyed; s < d->surveyed + d->surveyed_count; s++) {
        if (!survey_is_member(s) || s->says.tip.index == 0 ||
            !raft_configuration_is_voter(c, s->asked.id))
            continue;
        logs++;
        best = tip_precedes(best, s->says.tip) ? s->says.tip : best;
    }
    if (logs <= voters / 2) {
        dropin_doing(d, "waiting for the data of %u of etcd's %u voters", voters / 2 + 1, voters);
        return;
    }
    log_info("log of etcd chosen", "term=%llu index=%llu", (unsigned long long)best.term,
             (unsigned long long)best.index);
    take_step(d, &(struct mirror_step){.kind = MIRROR_FOLLOW,
                                       .partner = {.hi = best.term, .lo = best.index},
                                       .urls = slice_str("etcd")});
}

static void find_holder(struct dropin *d)
{
    struct member *me = d->member;
    const struct raft_configuration *c = &replica_membership(me->replica)->configuration;
    uint64_t now_us = clock_now_us();
    for (const struct surveyed *s = d->surveyed; s < d->surveyed + d->surveyed_count; s++) {
        if (survey_is_member(s) && tip_contains(s->says.tip, chosen(d)) &&
            raft_configuration_is_voter(c, s->asked.id)) {
            d->held_us = now_us;
            replica_transfer(me->replica, s->asked.id, now_us, nullptr);
            return;
        }
    }
    dropin_doing(d, "waiting for a member that has the log of etcd that is being converted");
    if (now_us - d->held_us > CONVERSION_PATIENCE * me->options.election_timeout_ms * 1000)
        end_stage(d, STAGE_ABANDONED, 0, false);
}

/* ---- copying ---- */

static void page_made(struct dropin *d)
{
    const struct reading *r = &d->reading;
    if (!is_current(d))
        return;
    const struct mirror_step import = {.kind = MIRROR_IMPORT,
                                       .revision = d->record.side.revision,
                                       .page = slice_of(r->page.data, r->page.len)};
    if (r->done)
        open_converted(d);
    else if (take_step(d, &import))
        dropin_doing(d, "converting etcd's data: %u%%", r->copied / 10);
}

static void copy(struct dropin *d)
{
    struct reading *r = &d->reading;
    if (r->image && r->index == chosen(d).index) {
        reader_thread_post(d, READING_PAGE, page_made);
        return;
    }
    r->index = chosen(d).index;
    dropin_doing(d, "reading etcd's files");
    reader_thread_post(d, READING_IMAGE, dropin_wake);
}

static void evaluate_record(struct replica_request *request, struct state *state)
{
    struct dropin *d = (struct dropin *)((char *)request - offsetof(struct dropin, request));
    d->read_code = state_mirror(state, &d->record, nullptr);
}

static void record_read(struct work *w)
{
    struct dropin *d = ((struct machine_read *)w)->owner;
    d->waits = false;
    if (d->read.skipped || d->read_code != 0)
        d->record.side.revision = 0;
    else
        dropin_wake(d);
}

static void read_record(struct dropin *d)
{
    d->waits = true;
    d->read = (struct machine_read){
        .work.done = record_read, .owner = d, .request = &d->request, .evaluate = evaluate_record};
    machine_post_read(d->member->machine, &d->read);
}

/* ---- each loop iteration ---- */

static void lead(struct dropin *d)
{
    raft_term term = raft_term_current(replica_raft(d->member->replica));
    if (d->term != term) {
        d->term = term;
        d->held_us = clock_now_us();
    }
    if (cluster_attempt(d->member->cluster_id) ==
        0) /* it has users only if it is a backup of raftkv-node */
        end_stage(d, STAGE_OPEN, 0, auth_version(member_auth(d->member)) == 0);
    else if (!is_current(d))
        read_record(d);
    else if (header_of(d)->mirror_role != MIRROR_NONE && tip_contains(d->origin.tip, chosen(d)))
        copy(d);
}

void conversion_iterate(struct dropin *d)
{
    struct member *me = d->member;
    uint64_t attempt = cluster_attempt(me->cluster_id);
    if (header_of(d)->stage == STAGE_ABANDONED) {
        bootstrap_again(d, attempt + 1);
        return;
    }
    if (dropin_may_decide(d) && !d->reading.busy)
        lead(d);
    else if (attempt > 0 && !d->reading.busy && replica_space(me->replica) != PEER_SPACE)
        say_short_of_space(d, "this member's disk is full"); /* which can also cost the leader */
    else if (attempt > 0 && raft_state(replica_raft(me->replica)) != RAFT_LEADER)
        dropin_doing(
            d, "waiting for a leader to convert etcd's data; this member has reached revision %llu",
            (unsigned long long)(header_of(d)->mirror_role == MIRROR_STANDBY
                                     ? header_of(d)->frozen_version
                                     : 0));
    if (attempt > 0)
        survey_begin(d, replica_membership(me->replica), nullptr);
}

/* A cluster never opens once the others have begun a later attempt, or have a leader in another cluster of the
 * same data. This member may have missed the entry that says so, or may have founded its cluster alone. */
static bool is_superseded_by(const struct dropin *d, const struct surveyed *s)
{
    const struct digest ours = d->member->cluster_id, theirs = s->says.cluster;
    return s->answered && theirs.hi == ours.hi && !digest_equal(theirs, ours) &&
           cluster_attempt(ours) > 0 &&
           (cluster_attempt(theirs) > cluster_attempt(ours) ||
            (cluster_attempt(theirs) == cluster_attempt(ours) && s->says.leads &&
             raft_last_index(replica_raft(d->member->replica)) <= 1));
}

void conversion_surveyed(struct dropin *d)
{
    for (const struct surveyed *s = d->surveyed; s < d->surveyed + d->surveyed_count; s++) {
        if (is_superseded_by(d, s)) {
            bootstrap_again(d, cluster_attempt(s->says.cluster));
            return;
        }
    }
    if (cluster_attempt(d->member->cluster_id) == 0 || !is_current(d))
        return;
    if (header_of(d)->mirror_role == MIRROR_NONE)
        choose(d);
    else if (!tip_contains(d->origin.tip, chosen(d)))
        find_holder(d);
}
