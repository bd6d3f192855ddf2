/*
 * Chooses the member whose state is fetched, and the log index of that state.
 *
 * All members are asked for their digests at the index. A member can give one only if it has not passed the index yet,
 * so in a cluster that writes the index lies somewhat ahead. A source that sends no snapshot is asked to hold its state
 * there, as for a backup. A choice that fails is simply followed by another.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/cause.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/base/opt.h"
#include "lib/member/heal/heal_internal.h"

enum {
    SOURCE_SURVEY_US = 500000,  /* the first choice waits this long for the members' answers */
    SOURCE_STALL_US = 200000,   /* an index is given up if the source gets no closer for so long */
    SOURCE_OTHERS_US = 2000000, /* the others may take this much longer than it for their digests */
    SOURCE_READY_US = 60000000,
    SOURCE_AVOID_US = 1000000,
    SOURCE_LEADER_TIMEOUTS = 8, /* the election timeouts for which a sound leader is awaited */
};

enum verdict {
    VERDICT_AWAITED,
    VERDICT_CONFIRMED,      /* a majority of the voters has the source's digest */
    VERDICT_UNCONTRADICTED, /* nobody has another, and no majority is to be expected */
    VERDICT_UNCONFIRMED,    /* nobody has another, but that does not suffice */
    VERDICT_CONTRADICTED,   /* a member that is not known to have diverged has or had another */
    VERDICT_MISSED,         /* a member had passed the index */
};

/* ---- the members' answers ---- */

static void note_digest(struct contact *c, raft_index index)
{
    const struct api_node *n = &c->node;
    if (c->digest_status == DIGEST_KNOWN || c->digest_status == DIGEST_MISSED)
        return;
    const bool passed = (c->digest_status == DIGEST_UNASKED ? n->applied : n->digest_index) > index;
    c->digest_status = n->digest_index == index ? DIGEST_KNOWN
                       : passed                 ? DIGEST_MISSED
                                                : DIGEST_AWAITED;
    c->digest = (struct machine_digest){n->digest, n->sessions_digest};
}

static void node_came(void *contact, const struct link_reply *reply)
{
    struct contact *c = contact;
    const struct source *s = &c->healing->source;
    c->tried = true;
    c->answers = reply->verdict == LINK_ANSWERED && reply->status == 200 &&
                 api_node_decode(reply->body, &c->node, nullptr) == 0;
    if (!c->answers || c->node.ready)
        c->quarantined = false;
    if (c->quarantined)
        c->node.diverged = true;
    if (c->answers && s->contact && c->choice == s->choices)
        note_digest(c, s->index);
    contact_answered(c, c->answers && s->contact);
}

static void ask_node(struct contact *c)
{
    const struct source *s = &c->healing->source;
    char path[64] = "/node";
    if (s->contact)
        snprintf(path, sizeof(path), "/node?digest_at=%" PRIu64, s->index);
    c->choice = s->choices;
    contact_send(c, &c->call, (struct link_request){.path = path}, node_came, c);
}

static bool has_state(const struct contact *c)
{
    return c->answers && c->node.applied > 0 && !c->node.diverged &&
           strcmp(c->node.state, "removed") != 0;
}

static bool leads(const struct contact *c)
{
    return strcmp(c->node.state, "leader") == 0;
}

static const struct contact *contact_of(const struct healing *h, raft_id id)
{
    for (const struct contact *c = h->contacts; c < h->contacts + h->contact_count; c++)
        if (c->answers && c->node.id == id)
            return c;
    return nullptr;
}

/* A leader lists a new member only for a moment before it contacts it, so the member's own log decides who is later. */
bool source_says_removed(const struct healing *h)
{
    const raft_id self = h->member->id;
    const struct membership *own = replica_membership(h->member->replica);
    for (const struct contact *c = h->contacts; c < h->contacts + h->contact_count; c++)
        if (has_state(c) && leads(c) && c->listed_count > 0 && !contact_lists(c, self) &&
            membership_by_id(own, self) && c->node.applied > own->configuration.index)
            return true;
    return false;
}

bool source_sees_earlier_repair(const struct healing *h)
{
    for (const struct contact *c = h->contacts; c < h->contacts + h->contact_count; c++) {
        const bool lacks_state = c->answers && c->node.damaged && c->node.applied == 0;
        const bool goes_first = h->extent != EXTENT_ABSENT || c->node.id < h->member->id;
        if (lacks_state && goes_first)
            return true;
    }
    return false;
}

/* ---- the verdict ---- */

/* What the members that the source lists say of its digest. */
struct tally {
    uint32_t voters;
    uint32_t agreeing;  /* the voters that have the same digest */
    uint32_t undecided; /* the voters that have given none yet, but may */
    bool some_awaited;  /* a member that answers has not reached the index yet */
    bool some_missed;   /* a member had passed the index when it was asked */
    raft_id differing;  /* a member that has another digest, or 0 */
    /* A member of the recorded difference has another digest, or has given none. */
    bool difference_persists;
};

static bool is_same(const struct contact *a, const struct contact *b)
{
    return digest_equal(a->digest.rows, b->digest.rows) &&
           digest_equal(a->digest.sessions, b->digest.sessions);
}

/* A hello has no roles, so a member that has joined since this one's log ends counts as a voter. A damaged member may be
 * unable to give a digest, and is awaited only briefly. */
static void count_member(const struct healing *h, raft_id id, struct tally *t)
{
    const struct raft_member *known =
        raft_configuration_find(&replica_membership(h->member->replica)->configuration, id);
    const bool votes = !known || (known->flags & RAFT_VOTER);
    const struct contact *c = contact_of(h, id);
    const bool has_differed =
        id == h->record.differing_members[0] || id == h->record.differing_members[1];
    if (votes)
        t->voters++;
    if (id == h->member->id || (c && !has_state(c)))
        return;
    const bool has_digest = c && c->digest_status == DIGEST_KNOWN;
    if (has_digest && is_same(c, h->source.contact)) {
        if (votes)
            t->agreeing++;
        return;
    }
    if (has_differed)
        t->difference_persists = true;
    if (has_digest) {
        t->differing = id;
        return;
    }
    if (votes && !(c && c->node.damaged))
        t->undecided++;
    if (c && c->digest_status == DIGEST_MISSED)
        t->some_missed = true;
    else if (c)
        t->some_awaited = true;
}

/* Records on disk that the digests of the source and of `other` differ. A contradiction must be
 * remembered while the member that is right is silent, and after a restart of this one. */
static void record_difference(struct healing *h, raft_id other)
{
    const raft_id source = h->source.contact->node.id;
    pthread_mutex_lock(&h->mutex);
    h->record.differing_members[0] = source;
    h->record.differing_members[1] = other;
    pthread_mutex_unlock(&h->mutex);
    heal_record(h, &h->record, nullptr);
}

static void report_difference(struct healing *h)
{
    char ids[2][HEX64_BYTES];
    const char *names[2];
    bool silent = false;
    for (size_t i = 0; i < 2; i++) {
        const raft_id id = h->record.differing_members[i];
        const struct member_address *known =
            membership_by_id(replica_membership(h->member->replica), id);
        names[i] = known ? known->name : hex64(id, ids[i]);
        silent |= !contact_of(h, id);
    }
    heal_report(h, false, "the states of %s and %s differ, and no majority says which is right%s",
                names[0], names[1], silent ? "; one of them is silent" : "");
    h->activity_cause = CAUSE_STATES_DISPUTED;
}

static enum verdict judge(struct healing *h, uint64_t now_us)
{
    struct source *s = &h->source;
    const struct contact *c = s->contact;
    const bool has_waited_for_silent = now_us >= h->began_us + HEAL_PATIENCE_US;
    struct tally t = {};
    if (c->digest_status != DIGEST_KNOWN)
        return c->digest_status == DIGEST_MISSED ? VERDICT_MISSED : VERDICT_AWAITED;
    s->known_us = s->known_us ? s->known_us : now_us;
    for (uint32_t i = 0; i < c->listed_count; i++)
        count_member(h, c->listed[i], &t);
    if (t.agreeing > t.voters / 2)
        return VERDICT_CONFIRMED;
    if (t.differing != 0 && !t.difference_persists)
        record_difference(h, t.differing);
    const uint64_t source_took_us = s->known_us - s->chosen_us;
    if (t.some_awaited && now_us - s->known_us < source_took_us + SOURCE_OTHERS_US)
        return VERDICT_AWAITED;
    if (t.differing != 0)
        return VERDICT_CONTRADICTED;
    if (t.some_missed && c->node.leader[0] && (!has_waited_for_silent || t.difference_persists))
        return VERDICT_MISSED;
    if (t.difference_persists)
        return VERDICT_CONTRADICTED;
    const bool majority_is_impossible = t.agreeing + t.undecided <= t.voters / 2;
    const bool suffices =
        h->record.need != REPAIR_DIVERGED && (majority_is_impossible || has_waited_for_silent);
    return suffices ? VERDICT_UNCONTRADICTED : VERDICT_UNCONFIRMED;
}

/* ---- the source's copy ---- */

static void released(void *call, const struct link_reply *)
{
    mem_free(call);
}

static void release_copy(struct source *s)
{
    struct link_call *call = mem_alloc(sizeof(*call));
    char path[64];
    snprintf(path, sizeof(path), "/backup?index=%" PRIu64, s->index);
    contact_send(s->contact, call, (struct link_request){.method = LINK_DELETE, .path = path},
                 released, call);
}

void source_drop(struct healing *h, uint64_t avoid_us)
{
    struct source *s = &h->source;
    if (!s->sends_snapshot)
        release_copy(s);
    s->contact->avoided_until_us = clock_now_us() + avoid_us;
    s->contact = nullptr;
    s->choices++;
}

static int take_field(void *source, const char *name, const char *text, struct err *)
{
    struct source *s = source;
    if (strcmp(name, "state") == 0)
        s->ready = strcmp(text, "ready") == 0;
    return strcmp(name, "bytes") == 0 ? opt_parse_uint(text, &s->bytes) : 0;
}

static raft_index highest_applied(const struct healing *h)
{
    raft_index applied = 0;
    for (const struct contact *c = h->contacts; c < h->contacts + h->contact_count; c++)
        if (has_state(c) && c->node.applied > applied)
            applied = c->node.applied;
    return applied;
}

static void drop_as_missed(struct healing *h)
{
    struct source *s = &h->source;
    const raft_index applied = highest_applied(h);
    s->index_margin += 1 + 2 * (applied > s->index ? applied - s->index : 0);
    source_drop(h, 0);
}

static void stage_came(void *healing, const struct link_reply *reply)
{
    struct healing *h = healing;
    struct source *s = &h->source;
    struct api_error e = {};
    if (h->stopped || !s->contact ||
        (link_served(reply, &e) && json_flat_object(reply->body, take_field, s, nullptr) == 0))
        return;
    if (e.code == ERR_CONFLICT) {
        drop_as_missed(h);
        return;
    }
    s->contact->quarantined = e.cause == CAUSE_DIVERGED;
    heal_report(h, false, "%s cannot supply its state now: %s", s->contact->node.name, e.message);
    source_drop(h, e.code == ERR_OVERLOADED ? SOURCE_STALL_US : SOURCE_AVOID_US);
}

static void ask_stage(struct healing *h)
{
    struct source *s = &h->source;
    char path[64];
    snprintf(path, sizeof(path), "/backup?index=%" PRIu64, s->index);
    contact_send(s->contact, &s->call, (struct link_request){.path = path}, stage_came, h);
}

/* ---- the choice ---- */

/* The log must continue the state, or lie wholly before it. */
static bool is_eligible(const struct healing *h, const struct contact *c)
{
    return has_state(c) && !c->node.damaged && contact_lists(c, h->member->id) &&
           c->node.applied >= raft_snapshot_index(replica_raft(h->member->replica));
}

/* The only voter knows that no other member will lead. */
void source_await_leader(struct healing *h)
{
    const struct member *me = h->member;
    const uint64_t wait_us = SOURCE_LEADER_TIMEOUTS * me->options.election_timeout_ms * 1000;
    h->source.leader_awaited_until_us =
        replica_single_voter(me->replica) ? 0 : clock_now_us() + wait_us;
}

/* Ranks a contact as a source: the leader first, and then the members that are ready. A leader
 * sends a snapshot, because it has too much other work to hold its state for a backup. */
static int rank_of(const struct contact *c)
{
    if (leads(c))
        return 2;
    return c->node.ready && !leads(c) ? 1 : 0;
}

static bool is_better(const struct contact *a, const struct contact *b)
{
    return rank_of(a) != rank_of(b) ? rank_of(a) > rank_of(b) : a->node.applied > b->node.applied;
}

static void choose(struct healing *h, uint64_t now_us)
{
    struct source *s = &h->source;
    struct contact *best = nullptr;
    bool any = false;
    for (struct contact *c = h->contacts; c < h->contacts + h->contact_count; c++) {
        if (!c->tried && now_us < h->began_us + SOURCE_SURVEY_US)
            return;
        c->digest_status = DIGEST_UNASKED;
        any |= is_eligible(h, c);
        if (is_eligible(h, c) && now_us >= c->avoided_until_us &&
            (leads(c) || now_us >= s->leader_awaited_until_us) && (!best || is_better(c, best)))
            best = c;
    }
    if (!any)
        heal_report(h, false,
                    "no other member offers a state from which this node's log continues");
    if (!best || now_us < s->choose_us)
        return;
    *s = (struct source){.contact = best,
                         .index = best->node.leader[0] ? highest_applied(h) + s->index_margin
                                                       : best->node.applied,
                         .index_margin = s->index_margin,
                         .sends_snapshot = leads(best),
                         .ready = leads(best),
                         .leader_awaited_until_us = s->leader_awaited_until_us,
                         .choices = s->choices + 1,
                         .chosen_us = now_us,
                         .applied_us = now_us};
    for (struct contact *c = h->contacts; c < h->contacts + h->contact_count; c++)
        c->ask_us = c->answers ? 0 : c->ask_us;
}

static bool is_stalled(struct source *s, uint64_t now_us)
{
    if (s->contact->node.applied != s->applied)
        s->applied_us = now_us;
    s->applied = s->contact->node.applied;
    return s->applied < s->index && now_us >= s->applied_us + SOURCE_STALL_US;
}

/* Returns true if the state may be fetched. */
static bool follow_choice(struct healing *h, uint64_t now_us)
{
    struct source *s = &h->source;
    const char *name = s->contact->node.name;
    if (!is_eligible(h, s->contact) || now_us >= s->chosen_us + SOURCE_READY_US) {
        source_drop(h, SOURCE_AVOID_US);
        return false;
    }
    if (is_stalled(s, now_us)) {
        const bool source_lags = s->index_margin == 0; /* otherwise the margin was too large */
        s->index_margin = 0;
        source_drop(h, source_lags ? SOURCE_AVOID_US : 0);
        return false;
    }
    const enum verdict verdict = judge(h, now_us);
    s->confirmed = verdict == VERDICT_CONFIRMED;
    if (verdict == VERDICT_MISSED) {
        drop_as_missed(h);
    } else if (verdict == VERDICT_CONTRADICTED || verdict == VERDICT_UNCONFIRMED) {
        if (verdict == VERDICT_CONTRADICTED)
            report_difference(h);
        else
            heal_report(h, true, "no majority has confirmed the state of %s", name);
        s->choose_us = now_us + SOURCE_AVOID_US;
        source_drop(h, verdict == VERDICT_CONTRADICTED ? 2 * SOURCE_AVOID_US : 0);
    }
    return s->contact && s->ready && verdict != VERDICT_AWAITED;
}

void source_follow_others(struct healing *h, uint64_t now_us)
{
    contacts_poll(h, now_us, ask_node);
}

bool source_poll(struct healing *h, uint64_t now_us)
{
    struct source *s = &h->source;
    if (!s->call.pending) { /* the choice changes only between the requests to the source */
        if (s->contact && follow_choice(h, now_us))
            return true;
        if (!s->contact)
            choose(h, now_us);
        if (s->contact && !s->sends_snapshot)
            ask_stage(h);
    }
    source_follow_others(h, now_us);
    return false;
}
