/* See copies.h. What other members do about a copy is part of address discovery. */
#include "lib/member/copies.h"

#include <stdio.h>
#include <string.h>
#include <sys/param.h>

#include "lib/api/problems.h"
#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/base/mark.h"
#include "lib/base/mem.h"
#include "lib/base/prng.h"
#include "lib/member/member_internal.h"
#include "lib/member/members_file.h"

static constexpr uint32_t ask_ms = 2000;         /* as for a claim of discovery */
static constexpr uint64_t claim_us = 3'000'000;  /* how often a copy repeats its claim */
static constexpr uint64_t store_us = 10'000'000; /* how often the members' progress is stored */

/* The latest leader that has sent a request to this node while the node is in doubt. */
struct caller {
    raft_term term;
    uint64_t since_us;
    bool has_appended;
    raft_index commit; /* in its first append */
};

struct copies {
    struct member *member;
    struct members_file *file;
    struct copy_table table;
    struct caller caller;
    /* The term of the latest request for this node's vote. The vote on the disk is no proof of such
     * a request, because the original may have cast it. */
    raft_term vote_term;
    bool stopped;
    bool moved;        /* the file does not have this node's address yet */
    bool doubts;       /* nothing shows yet that this directory is the member's */
    bool stores_home;  /* the write in progress has this node's address */
    bool seeks_itself; /* the node asks who is at its home, until it has had a leader */
    unsigned asked;    /* hellos in flight */
    uint64_t ask_due_us, store_due_us;
    uint64_t stored_layout; /* see layout_of */
    uint64_t stored_moves;  /* the hash of the counted moves in the file */
    char why[2 * LIMIT_URL_BYTES + 400];
};

struct question {
    struct copies *copies;
    char url[LIMIT_URL_BYTES + 1];
};

/* ---- the file ---- */

/* Returns a hash of what must be stored at once, which is all but the further progress of the members. */
static uint64_t layout_of(const struct copy_table *t)
{
    uint64_t sum = hash64(t->home, strlen(t->home), t->own.moves) + t->home_is_stale;
    for (const struct copy_record *r = t->records; r < t->records + COPY_RECORDS; r++)
        sum += hash64(r->url, strlen(r->url), r->id + r->kind + r->decided_ms) + r->moves;
    return sum;
}

static bool store(struct copies *c, bool blocks)
{
    struct buf text;
    bool stored = false;
    buf_init(&text, COPY_TABLE_BYTES);
    copy_table_encode(&c->table, c->member->cluster_id, c->member->id, &text);
    if (blocks) {
        members_file_close(c->file);
        stored = members_file_store(c->file, (const char *)text.data);
    } else {
        members_file_write(c->file, (const char *)text.data);
    }
    buf_release(&text);
    return stored;
}

static void written(struct member *me, bool succeeded)
{
    struct copies *c = me->copies;
    c->moved &= !(succeeded && c->stores_home);
}

static bool is_at_home(const struct copies *c)
{
    return !c->table.home_is_stale && strcmp(c->table.home, c->member->options.advertise) == 0;
}

static void store_if_due(struct copies *c, uint64_t now_us)
{
    const uint64_t layout = layout_of(&c->table);
    if (members_file_busy(c->file) || (layout == c->stored_layout && now_us < c->store_due_us))
        return;
    c->stored_layout = layout;
    c->store_due_us = now_us + store_us;
    c->stores_home = is_at_home(c);
    store(c, false);
}

/* ---- moves that count ---- */

/* Stores the counted moves if they have changed, and returns whether the file has them. A node must
 * remember the moves before it follows, votes, or asks others to do either. */
static bool store_moves(struct copies *c)
{
    const uint64_t moves = incarnation_moves_hash(&c->table.own);
    if (moves == c->stored_moves)
        return true;
    peer_transport_set_run(c->member->transport, incarnation_token(&c->table.own));
    if (store(c, true))
        c->stored_moves = moves;
    return moves == c->stored_moves;
}

/* Lets the moves of all members count, because a moved node follows a leader whether or not the log
 * has its move. */
static void count_moves(struct copies *c)
{
    const struct raft_configuration *members =
        raft_configuration_latest(replica_raft(c->member->replica));
    for (uint32_t i = 0; i < members->count; i++)
        copy_table_count_move(&c->table, members->members[i].id, nullptr);
}

/* Returns whether this is a lone member of raftkv-etcd, which neither refuses nor is refused. Unrelated
 * members of etcd have equal ids if they have the default flags, and a copy may be forced to stand alone. */
static bool stands_alone(const struct member *me, const struct raft_configuration *members)
{
    return me->dropin && members->count <= 1;
}

static void review_moves(struct copies *c)
{
    const struct raft *raft = replica_raft(c->member->replica);
    if ((raft_state(raft) == RAFT_CANDIDATE || raft_state(raft) == RAFT_LEADER) &&
        !stands_alone(c->member, raft_configuration_latest(raft))) {
        count_moves(c);
        copy_table_count_own_move(&c->table, c->member->id);
    }
    store_moves(c);
}

/* ---- this node is a copy ---- */

static const char *option_name(const struct member *me)
{
    return me->dropin ? "RAFTKV_TAKE_OVER=" : "--take-over ";
}

static void say_copy(struct copies *c)
{
    const struct member *me = c->member;
    char code[HEX64_BYTES], quoted[2 * sizeof(c->why)];
    snprintf(c->why, sizeof(c->why),
             "this node takes no part in its cluster, because the member %s is at %s, and this "
             "node has a copy of its data directory. To let this node take that member's place, "
             "stop the other for good, and restart this one with %s%s",
             me->options.name, c->table.original, option_name(me), hex64(c->table.own.code, code));
    log_error("copy of a member", "what=%s", log_quote(c->why, quoted, sizeof(quoted)));
}

/* Records that this node is a copy of the member at `original`. A running replica is ended by a
 * restart, so the finding is stored first: only the file outlasts the restart. */
static void become_copy(struct copies *c, const char *original)
{
    struct member *me = c->member;
    struct err err;
    if (c->table.own.code != 0 || member_stopping(me))
        return;
    MARK(COPY_FOUND);
    c->table.own.code = random_id();
    snprintf(c->table.original, sizeof(c->table.original), "%s", original);
    const bool stored = store(c, true);
    c->ask_due_us = 0;
    if (member_state(c->member) == MEMBER_HELD) {
        say_copy(c);
        return;
    }
    err_set(&err, stored ? ERR_AGAIN : ERR_LOCKED,
            "the member %s is at %s, and this node has a copy of its data directory",
            me->options.name, original);
    member_give_up(me, &err);
}

void copies_objected(struct member *me, const struct hello *h)
{
    const char *original = me->copies->table.home;
    for (uint32_t i = 0; i < h->count; i++)
        original = h->list[i].id == me->id ? h->list[i].url : original;
    become_copy(me->copies, original);
}

/* ---- this node may be a copy ---- */

/* Returns the code with which an operator lets this node vote. The code changes with the address
 * and with the log that has come there, so an option that stays in a file does nothing later. */
static const char *vote_code(const struct copies *c, char out[HEX64_BYTES])
{
    const uint64_t numbers[] = {c->table.arrived_at, c->table.own.arrived};
    return hex64(hash64(numbers, sizeof(numbers), c->member->id), out);
}

static bool may_vote(const struct copies *c)
{
    const char *given = c->member->options.take_over;
    char code[HEX64_BYTES];
    return given && strcmp(given, vote_code(c, code)) == 0;
}

static void say_doubt(struct copies *c)
{
    const struct member *me = c->member;
    char code[HEX64_BYTES], quoted[2 * sizeof(c->why)];
    snprintf(c->why, sizeof(c->why),
             "no leader is known, and this node's vote counts only if all voters agree, because "
             "no leader has confirmed its data directory at this address, and it may be an older "
             "copy. Start the other members, and upgrade any of 0.5.0. If one is lost, this "
             "directory has the latest writes of %s, and no former directory or copy of any member "
             "will run again, restart this node with %s%s",
             me->options.name, option_name(me), vote_code(c, code));
    log_info("new address", "what=%s", log_quote(c->why, quoted, sizeof(quoted)));
}

bool copies_doubt(struct member *me)
{
    return me->copies->doubts && !member_leader(me);
}

static raft_index durable_commit(const struct raft *raft)
{
    return MIN(raft_commit_index(raft), raft_durable_index(raft));
}

/* Returns whether this node is a ready leader, or has the commits of its leader on disk, including
 * one of the current term. A new leader may not know the commit index, but all earlier commits
 * precede its own entries. */
static bool has_caught_up(const struct copies *c)
{
    const struct raft *raft = replica_raft(c->member->replica);
    const raft_term term = raft_term_current(raft);
    return raft_leader_ready(raft) || (c->caller.term == term && c->caller.has_appended &&
                                       durable_commit(raft) >= c->caller.commit &&
                                       raft_term_at(raft, durable_commit(raft)) == term);
}

static void review_doubt(struct copies *c, uint64_t now_us)
{
    c->doubts = c->doubts && !has_caught_up(c);
    replica_set_doubted(c->member->replica, c->doubts, now_us);
}

/* Returns whether this node, which is in doubt, may accept a leader's request. Unless it has voted
 * for that leader, it first waits for two election timeouts. The leader may be the only member that
 * knows of this node, and then steps down within one timeout. */
static bool may_follow(struct copies *c, const struct raft_message *m, uint64_t now_us)
{
    const struct raft *raft = replica_raft(c->member->replica);
    const uint64_t timeout_ms = MAX(c->member->options.election_timeout_ms,
                                    discovery_election_timeout_ms(&c->member->discovery, m->from));
    const uint64_t wait_us = 2 * timeout_ms * 1000;
    if (m->term > c->caller.term)
        c->caller = (struct caller){.term = m->term, .since_us = now_us};
    const bool has_voted =
        c->vote_term == m->term && raft_term_current(raft) == m->term && raft_vote(raft) == m->from;
    if (m->term < c->caller.term || (!has_voted && now_us < c->caller.since_us + wait_us))
        return false;
    if (m->type == RAFT_APPEND && !c->caller.has_appended) {
        c->caller.has_appended = true;
        c->caller.commit = m->commit;
    }
    return true;
}

/* A node in doubt refuses its vote to a candidate of 0.5.0, which would count the vote in full. */
bool copies_bar(struct member *me, const struct raft_message *m, const char *run)
{
    const uint64_t now_us = clock_now_us();
    review_doubt(me->copies, now_us);
    if (m->type == RAFT_VOTE) {
        me->copies->vote_term = m->term;
        count_moves(me->copies);
    }
    if (!store_moves(me->copies))
        return true;
    if (!me->copies->doubts || m->type == RAFT_RELAY || m->type == RAFT_READ_INDEX)
        return false;
    return m->type == RAFT_PRE_VOTE || m->type == RAFT_VOTE ? !run
                                                            : !may_follow(me->copies, m, now_us);
}

/* ---- asking ---- */

static const struct membership *stored_membership(const struct log_store_state *s)
{
    return s->membership_count > 0 ? &s->memberships[s->membership_count - 1]
                                   : &s->snapshot_membership;
}

static void take_answer(struct copies *c, const char *url, const struct http_result *result)
{
    struct member *me = c->member;
    struct hello h;
    struct discovery_hello heard;
    /* A node that has a leader is the member, whoever has come to its former address since. */
    if (member_leader(me) || !addresses_read_answer(me, result, &h, &heard))
        return;
    if (h.id == me->id && heard.incarnation.run != c->table.own.run)
        become_copy(c, url);
    else if (heard.reach == DISCOVERY_COPY)
        copies_objected(me, &h);
    else if (h.id == me->id && !c->table.home_is_stale) /* its home still leads to this node */
        c->doubts = false;
}

static void resume_if_clear(struct copies *c)
{
    struct err err = {};
    if (member_state(c->member) != MEMBER_HELD || c->asked > 0 || c->table.own.code != 0 ||
        member_stopping(c->member))
        return;
    member_enter(c->member, MEMBER_STARTING);
    if (c->doubts)
        say_doubt(c);
    if (member_resume(c->member, &err) != 0)
        member_give_up(c->member, &err);
    else
        review_doubt(c, clock_now_us());
}

static void answered(void *question, const struct http_result *result)
{
    struct question *q = question;
    struct copies *c = q->copies;
    c->asked--;
    if (!c->stopped) {
        take_answer(c, q->url, result);
        resume_if_clear(c);
    }
    mem_free(q);
}

static void ask(struct copies *c, const char *url)
{
    if (!url_valid(url, nullptr))
        return;
    struct question *q = mem_alloc(sizeof(*q));
    q->copies = c;
    discovery_usable_url(member_tls_only(c->member), url, q->url);
    c->asked++;
    addresses_send_claim(c->member, q->url, true, ask_ms, answered, q);
}

/* Sends a hello to the other members, and to this node's original or former address. A held node
 * answers no address probe, so not even a member of release 0.5.0 moves to it. */
static void ask_members(struct copies *c)
{
    const struct membership *m = stored_membership(&c->member->stored);
    ask(c, c->table.own.code != 0 ? c->table.original : c->table.home);
    for (uint32_t i = 0; i < m->configuration.count; i++)
        if (m->addresses[i].id != c->member->id)
            ask(c, m->addresses[i].url);
}

static void follow_replica(struct copies *c, uint64_t now_us)
{
    struct member *me = c->member;
    review_doubt(c, now_us);
    c->seeks_itself &= !member_leader(me);
    if (member_leader(me) && !c->doubts) {
        snprintf(c->table.home, sizeof(c->table.home), "%s", me->options.advertise);
        c->table.home_is_stale = false;
    }
    if (c->seeks_itself && c->asked == 0) {
        const struct member_address *logged = member_address_of(me, me->id);
        ask(c, c->table.home);
        if (c->doubts && logged && strcmp(logged->url, c->table.home) != 0 &&
            strcmp(logged->url, me->options.advertise) != 0)
            ask(c, logged->url);
    }
    store_if_due(c, now_us);
}

void copies_members_changed(struct member *me)
{
    if (member_is_ending(me) || !member_has_replica(me))
        return;
    review_moves(me->copies);
    if (layout_of(&me->copies->table) != me->copies->stored_layout)
        store_if_due(me->copies, clock_now_us());
}

void copies_poll(struct member *me, uint64_t now_us)
{
    struct copies *c = me->copies;
    if (member_is_ending(me))
        return;
    if (member_has_replica(me)) {
        follow_replica(c, now_us);
    } else if (c->table.own.code != 0 && c->asked == 0 && now_us >= c->ask_due_us) {
        c->ask_due_us = now_us + claim_us;
        ask_members(c);
    }
}

/* ---- the start ---- */

static void take_decision(struct copies *c, raft_index last)
{
    struct incarnation *own = &c->table.own;
    const char *given = c->member->options.take_over;
    char code[HEX64_BYTES];
    if (own->code == 0 || !given || strcmp(given, hex64(own->code, code)) != 0)
        return;
    own->code = 0;
    c->table.home_is_stale = true;
    own->arrived = last;
    own->decided_ms = MAX(clock_wall_ms(), own->decided_ms + 1);
    store(c, true);
    log_warn("taking over",
             "from=%s what=\"this node is the member from now on, unless the other "
             "one still runs\"",
             c->table.original);
}

/* Holds this node out of its cluster, and logs why. The members' certificates must still be
 * accepted, or the members would report a failure of TLS. */
static void hold(struct copies *c, const struct membership *m)
{
    struct member *me = c->member;
    struct hello members = {.count = m->configuration.count};
    memcpy(members.list, m->addresses, members.count * sizeof(members.list[0]));
    tls_names_heard(me, &members);
    member_enter(me, MEMBER_HELD);
    member_name_cluster(me, me->cluster_id);
    if (c->table.own.code != 0) {
        say_copy(c);
        return;
    }
    snprintf(c->why, sizeof(c->why), "this node asks whether its member still runs elsewhere");
    ask_members(c);
    if (c->asked == 0)
        member_enter(me, MEMBER_STARTING);
}

static void read_table(struct copies *c)
{
    const struct member *me = c->member;
    if (copy_table_decode(members_file_read(c->file), me->cluster_id, me->id, &c->table) ||
        !members_file_exists(c->file))
        return;
    c->table.home_is_stale = true;
    log_warn("moves not recalled",
             "what=\"raft.copies is damaged, so this node's vote counts only if all voters agree, "
             "until it has caught up with a leader\"");
}

/* Reads only the count of this directory's moves, by which later members tell it from its former one. */
static void read_own_moves(struct copies *c, uint64_t here)
{
    struct copy_table *t = &c->table;
    copy_table_decode(members_file_read(c->file), c->member->cluster_id, c->member->id, t);
    const struct incarnation own = {.decided_ms = t->own.decided_ms,
                                    .moves = t->own.moves +
                                             (t->arrived_at != 0 && t->arrived_at != here)};
    *t = (struct copy_table){.own = own};
}

void copies_start(struct member *me)
{
    struct copies *c = me->copies;
    struct copy_table *t = &c->table;
    const struct log_store_state *s = &me->stored;
    const struct membership *m = stored_membership(s);
    const struct member_address *logged = membership_by_id(m, me->id);
    const raft_index last = MAX(s->last_index, s->snapshot_index);
    const uint64_t run = t->own.run;
    me->cluster_id = s->cluster_id;
    const uint64_t here = copy_place(me->options.advertise);
    if (stands_alone(me, &m->configuration)) {
        read_own_moves(c, here);
        logged = nullptr;
    } else {
        read_table(c);
    }
    t->own.run = run;
    c->stored_moves = incarnation_moves_hash(&t->own);
    const bool arrives = t->arrived_at != here;
    if (!t->home[0])
        snprintf(t->home, sizeof(t->home), "%s", logged ? logged->url : me->options.advertise);
    if (arrives) {
        t->home_is_stale |= t->arrived_at != 0 && t->arrived_at != copy_place(t->home);
        t->own.arrived = last;
        t->own.moves += t->arrived_at != 0 || strcmp(t->home, me->options.advertise) != 0;
    }
    t->arrived_at = here;
    take_decision(c, last);
    c->moved = !is_at_home(c);
    c->seeks_itself = m->configuration.count > 1;
    if (arrives && t->own.moves > 0)
        store(c, true);
    c->doubts = c->moved && !may_vote(c);
    if (c->moved || t->own.code != 0)
        hold(c, m);
}

/* ---- queries ---- */

struct copy_table *copies_table(const struct member *me)
{
    return &me->copies->table;
}

/* Encodes this node's incarnation, which names no commit index until the file has the new address.
 * Otherwise, if the node returned to its former address with the former file, the others would take
 * it for outdated. */
const char *copies_incarnation(const struct member *me, char out[INCARNATION_BYTES])
{
    struct incarnation own = me->copies->table.own;
    own.election_timeout_ms = me->options.election_timeout_ms;
    if (member_has_replica(me) && !me->copies->moved)
        own.committed = durable_commit(replica_raft(me->replica));
    return incarnation_encode(&own, out);
}

const char *copies_why_held(const struct member *me)
{
    return me->copies->why;
}

bool member_seeks_original(const struct member *me)
{
    return member_state(me) == MEMBER_HELD && me->copies->table.own.code == 0;
}

uint32_t copies_describe(const struct member *me, struct problems *checks)
{
    const struct copy_table *t = &me->copies->table;
    const uint64_t now_us = clock_now_us();
    uint32_t count = 0;
    for (const struct copy_record *r = t->records; r < t->records + COPY_RECORDS; r++) {
        if (!copy_record_is_live(r, now_us))
            continue;
        count++;
        if (checks)
            problems_add_check(checks, PROBLEM_WARNING, CAUSE_MEMBER_COPIED, "copy",
                               "a node that advertises %s runs on a copy of the data directory of "
                               "%s, and is refused",
                               r->url, member_name_of(me, r->id));
    }
    return count;
}

/* ---- the life cycle ---- */

struct copies *copies_new(struct member *me)
{
    struct copies *c = mem_zalloc(sizeof(*c));
    c->member = me;
    c->file = members_file_new(me, "raft.copies", written);
    c->table.own.run = random_id();
    c->table.arrived_at = copy_place(me->options.advertise);
    return c;
}

void copies_leave(struct copies *c)
{
    c->stopped = true;
}

void copies_close(struct copies *c)
{
    members_file_close(c->file);
}

void copies_free(struct copies *c)
{
    members_file_free(c->file);
    mem_free(c);
}
