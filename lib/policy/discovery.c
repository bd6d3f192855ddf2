#include "lib/policy/discovery.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "lib/replica/contact.h"

enum {
    DISCOVERY_ASK_MS = 2000,
    DISCOVERY_PROBE_MS =
        900, /* two address probes fit into the timeout of the hello that they verify */
    DISCOVERY_STRANGERS = 16, /* hellos in flight to URLs whose owner is not known */
    DISCOVERY_UNREACHED = 3,  /* consecutive failures after which a node counts as unreachable */
    DISCOVERY_REACHED_US = 5000000, /* interval of hellos to a member that can reach this leader */
    DISCOVERY_SEEN_US = 10000000,   /* interval of hellos that learn a member's progress */
    /* Minimum interval between address changes of a member in the log. */
    DISCOVERY_WRITE_US = 10000000,
    /* Minimum interval between reports that this node is unreachable. */
    DISCOVERY_AGAIN_US = 60000000,
};

void discovery_init(struct discovery *d, const struct discovery_options *options,
                    const struct discovery_io *io, struct replica *replica)
{
    *d = (struct discovery){.options = *options, .io = *io, .replica = replica};
}

/* ---- known addresses ---- */

/* A loopback URL is useless to other machines, because each resolves it to itself. */
static bool is_loopback(const char *url)
{
    const char *host = strstr(url, "://");
    return host && (strncmp(host + 3, "127.", 4) == 0 || strncmp(host + 3, "[::1]", 5) == 0 ||
                    strncasecmp(host + 3, "localhost", 9) == 0);
}

static bool is_tls(const char *url)
{
    return strncmp(url, "https:", 6) == 0;
}

static bool adds_tls(const char *url, const char *former)
{
    return is_tls(url) && !is_tls(former);
}

void discovery_usable_url(bool tls_only, const char *url, char out[LIMIT_URL_BYTES + 1])
{
    size_t len = strlen(url);
    memcpy(out, url, len + 1);
    if (tls_only && strncmp(url, "http:", 5) == 0) {
        out[4] = 's';
        snprintf(out + 5, LIMIT_URL_BYTES + 1 - 5, "%.*s", LIMIT_URL_BYTES - 5, url + 4);
    }
}

/* Returns whether a claimed address is preferred even if the known one works. */
static bool is_better(const char *claimed, const char *known)
{
    if (is_loopback(claimed) != is_loopback(known))
        return is_loopback(known); /* others can reach it too */
    return adds_tls(claimed, known);
}

static const struct raft_configuration *latest(const struct discovery *d)
{
    return raft_configuration_latest(replica_raft(d->replica));
}

static bool is_other_member(const struct discovery *d, raft_id id)
{
    return id != d->options.id && raft_configuration_find(latest(d), id);
}

/* Combines a member's token with the moves that this node counts. A member's messages count only
 * while neither node has counted another move since their last hello. Members of 0.5.0 have no
 * token. */
static uint64_t agreed(const struct discovery *d, uint64_t token)
{
    return token == 0 ? 0 : token + incarnation_moves_hash(&d->options.copies->own);
}

/* Returns a member's slot, and creates it if necessary. `id` must be a member. The table has space
 * for all members, since a new one takes the slot of a former one. */
static struct whereabouts *whereabouts(struct discovery *d, raft_id id)
{
    struct whereabouts *unused = nullptr;
    for (size_t i = 0; i < RAFT_MEMBERS_MAX; i++) {
        struct whereabouts *w = &d->whereabouts[i];
        if (w->today.id == id)
            return w;
        if (!raft_configuration_find(latest(d), w->today.id))
            unused = w;
    }
    memset(unused, 0, sizeof(*unused));
    unused->today.id = id;
    unused->token = id == d->outsider ? d->outsider_token : 0;
    return unused;
}

const struct member_address *discovery_address(const struct discovery *d, raft_id id)
{
    for (size_t i = 0; id != 0 && i < RAFT_MEMBERS_MAX; i++)
        if (d->whereabouts[i].today.id == id && d->whereabouts[i].today.url[0])
            return &d->whereabouts[i].today;
    return replica_address(d->replica, id);
}

/* The list has the addresses that were found, not those in the log, because the leader may not have
 * found a member that has moved. */
uint32_t discovery_list(const struct discovery *d, struct member_address out[RAFT_MEMBERS_MAX])
{
    const struct membership *m = replica_membership(d->replica);
    for (uint32_t i = 0; i < m->configuration.count; i++)
        out[i] = *discovery_address(d, m->addresses[i].id);
    return m->configuration.count;
}

/* Records that the member answers at this URL. `own_word` is true if it also advertises that
 * URL. */
static void found(struct discovery *d, raft_id id, const char *url, bool own_word)
{
    struct member_address before = *discovery_address(d, id);
    struct whereabouts *w = whereabouts(d, id);
    w->silent = false;
    w->own_word = own_word;
    if (strcmp(before.url, url) == 0)
        return;
    d->io.report(d->io.self, DISCOVERY_MEMBER_MOVED, &before, url);
    snprintf(w->today.name, sizeof(w->today.name), "%s", before.name);
    snprintf(w->today.url, sizeof(w->today.url), "%s", url);
    d->io.route(d->io.self, id, url);
    d->addresses_due = true;
}

/* Learns the moves that the incarnation counts, and lets the Raft messages of its run count as the
 * member's from now on. They do not count if it has this node's member elsewhere, although
 * the URL that it has verified leads here by now. */
static void hear(struct discovery *d, raft_id id, const struct incarnation *i)
{
    const bool disowns = copy_table_is_disowned(d->options.copies, i, d->options.id);
    copy_table_learn_moves(d->options.copies, i, d->options.id, latest(d));
    whereabouts(d, id)->token = disowns ? 0 : agreed(d, incarnation_token(i));
}

/* Records that the node which has sent the answer `h` from `url` is the member with its id. */
static void note_owner(struct discovery *d, const struct discovery_hello *h, const char *url,
                       uint64_t now_us)
{
    struct whereabouts *w = whereabouts(d, h->id);
    w->answered =
        (struct move){h->id, h->incarnation.decided_ms, h->incarnation.moves, copy_place(h->url)};
    w->answered_at = copy_place(url);
    w->counts_moves = h->incarnation.run != 0;
    w->committed = h->incarnation.committed != 0;
    w->election_timeout_ms = (uint32_t)h->incarnation.election_timeout_ms;
    w->seen_us = now_us;
    w->seen_commit = raft_commit_index(replica_raft(d->replica));
    copy_table_note_owner(d->options.copies, h->id, h->url, &h->incarnation);
    copy_table_count_move(d->options.copies, h->id, w->logged);
    hear(d, h->id, &h->incarnation);
}

/* Returns whether a member may run release 0.5.0, which neither counts its moves nor is ever in doubt. */
static bool admits_last_release(const struct discovery *d)
{
    constexpr uint64_t latest_that_it_reads = STATE_FORMAT_6;
    return replica_header(d->replica)->format <= latest_that_it_reads;
}

static bool is_excluded(const struct discovery *d, raft_id id, const char *url,
                        const struct incarnation *i)
{
    const char *known = discovery_address(d, id)->url;
    return (i->run == 0 && !admits_last_release(d) && strcmp(url, known) != 0) ||
           copy_table_excludes(d->options.copies, id, url, i, known);
}

bool discovery_is_apart(const struct discovery *d, raft_id id, const char *url,
                        const struct incarnation *i)
{
    if (!is_other_member(d, id) || strcmp(discovery_address(d, id)->url, url) == 0)
        return false;
    /* A leader knows all moves that have mattered in its cluster, and has told its followers. */
    const bool is_led = raft_leader(replica_raft(d->replica)) != 0;
    for (auto m = i->counted; is_led && m < i->counted + RAFT_MEMBERS_MAX; m++)
        if (m->id != id && is_other_member(d, m->id) &&
            m->place != copy_place(discovery_address(d, m->id)->url) &&
            copy_table_lacks_move(d->options.copies, m))
            return true;
    return copy_table_is_disowned(d->options.copies, i, d->options.id);
}

static void note_copy(struct discovery *d, raft_id id, const char *url, const struct incarnation *i,
                      uint64_t now_us)
{
    const struct member_address *member = discovery_address(d, id);
    struct copy_record *r = copy_table_note_copy(d->options.copies, id, url, i, member->url);
    if (!copy_record_is_live(r, now_us))
        d->io.report(d->io.self, DISCOVERY_COPY_HEARD, member, url);
    r->heard_us = now_us;
}

static void ask_all_again(struct discovery *d)
{
    for (size_t i = 0; i < RAFT_MEMBERS_MAX; i++)
        d->whereabouts[i].seen_us = 0;
    d->poll_due = true;
}

void discovery_membership(struct discovery *d, const struct membership *m)
{
    copy_table_keep_members(d->options.copies, &m->configuration);
    for (uint32_t i = 0; i < m->configuration.count; i++) {
        const struct member_address *a = &m->addresses[i];
        struct whereabouts *w = whereabouts(d, a->id);
        memcpy(w->today.name, a->name, sizeof(w->today.name));
        copy_table_count_move(d->options.copies, a->id, a->url);
        d->poll_due |= !w->logged[0];         /* a new member may soon campaign */
        if (strcmp(w->logged, a->url) != 0) { /* a new entry supersedes what was found before */
            if (w->logged[0])                 /* the others may know more of the move */
                ask_all_again(d);
            /* An operator announces a move before the member makes it. */
            if (!d->options.log_fixed || membership_unclaimed(a))
                w->today.url[0] = '\0';
            else if (!w->today.url[0])
                memcpy(w->today.url, w->logged, sizeof(w->today.url));
            snprintf(w->logged, sizeof(w->logged), "%s", a->url);
            if (d->options.tls_only && !is_tls(a->url)) {
                discovery_usable_url(true, a->url, w->today.url);
                w->own_word = false;
            }
        }
        if (a->id != d->options.id)
            d->io.route(d->io.self, a->id, discovery_address(d, a->id)->url);
    }
    d->addresses_due = true;
}

bool discovery_met(struct discovery *d, const struct member_address *node, const char *url)
{
    const struct member_address *a =
        is_other_member(d, node->id) ? discovery_address(d, node->id) : nullptr;
    if (!a || strcmp(a->name, node->name) != 0 || strcmp(node->url, url) != 0 ||
        copy_table_excludes(d->options.copies, node->id, url, &(struct incarnation){}, a->url))
        return false;
    found(d, node->id, url, true);
    return true;
}

/* ---- sending hellos ---- */

static void ask(struct discovery *d, raft_id to, const char *url)
{
    struct discovery_question q = {.to = to, .timeout_ms = DISCOVERY_ASK_MS};
    if (to == 0 && d->strangers_asked == DISCOVERY_STRANGERS)
        return;
    if (to == 0)
        d->strangers_asked++;
    else
        whereabouts(d, to)->asked = true;
    discovery_usable_url(d->options.tls_only, url, q.url);
    d->io.ask(d->io.self, &q);
}

/* A URL that is the known address of a member is skipped, because that member is asked anyway. */
static void ask_stranger(struct discovery *d, const char *url)
{
    for (uint32_t i = 0; i < latest(d)->count; i++)
        if (strcmp(discovery_address(d, latest(d)->members[i].id)->url, url) == 0)
            return;
    if (strcmp(url, d->options.advertise) != 0)
        ask(d, 0, url);
}

static void ask_member(struct discovery *d, raft_id id)
{
    if (id != d->options.id && !whereabouts(d, id)->asked)
        ask(d, id, discovery_address(d, id)->url);
}

/* An address probe that appends have crowded out says nothing about an address. */
static bool is_conclusive(struct discovery *d, raft_id id, enum discovery_reach reach,
                          uint64_t now_us)
{
    return reach != DISCOVERY_REACH_LATER &&
           (reach != DISCOVERY_NOT_REACHED || !replica_link_is_full(d->replica, id, now_us));
}

static void note_reached(struct discovery *d, struct whereabouts *w, enum discovery_reach reach,
                         uint64_t now_us)
{
    if (!is_conclusive(d, w->today.id, reach, now_us))
        return;
    w->reached_us = now_us;
    w->reached = reach != DISCOVERY_NOT_REACHED;
    w->reached_there = reach == DISCOVERY_REACHED_THERE;
    w->unreached = w->reached ? 0 : w->unreached + 1;
    if (w->unreached >= DISCOVERY_UNREACHED &&
        (d->unreached_said_us == 0 || now_us - d->unreached_said_us > DISCOVERY_AGAIN_US)) {
        d->unreached_said_us = now_us;
        d->io.report(d->io.self, DISCOVERY_UNREACHABLE, discovery_address(d, w->today.id),
                     d->options.advertise);
    }
}

/* Another member may know a newer address of a member that does not answer this node. It may also
 * know members that joined while this node was away: a hello tells them where this node is. */
static void try_list(struct discovery *d, const struct discovery_hello *h)
{
    bool has_leader = raft_leader(replica_raft(d->replica)) != 0;
    for (uint32_t i = 0; i < h->member_count; i++) {
        const struct member_address *a = &h->members[i];
        bool moved = is_other_member(d, a->id) && whereabouts(d, a->id)->silent &&
                     strcmp(discovery_address(d, a->id)->url, a->url) != 0;
        if (moved || (!has_leader && !raft_configuration_find(latest(d), a->id)))
            ask(d, 0, a->url);
    }
}

static bool is_from(const struct discovery_hello *h, raft_id id)
{
    return h && h->id == id;
}

static void hello_answered(struct discovery *d, const struct discovery_question *q,
                           const struct discovery_hello *h, uint64_t now_us)
{
    if (q->to == 0) {
        d->strangers_asked--;
    } else if (is_other_member(d, q->to)) {
        struct whereabouts *w = whereabouts(d, q->to);
        w->asked = false;
        w->silent = !is_from(h, q->to);
    }
    if (h && is_other_member(d, h->id)) {
        struct whereabouts *w = whereabouts(d, h->id);
        /* The member's https address may have been found while this hello was in flight. */
        bool outdated = adds_tls(discovery_address(d, h->id)->url, q->url);
        /* A list may give a former id for the answering member itself, and would then cause the same hello again. */
        bool follows_list = q->to != 0 || w->silent;
        if (w->silent || (h->id == q->to && !outdated)) {
            found(d, h->id, q->url, strcmp(h->url, q->url) == 0);
            note_owner(d, h, q->url, now_us);
        }
        note_reached(d, w, h->reach, now_us);
        if (follows_list)
            try_list(d, h);
    }
}

/* ---- verifying claims ---- */

bool discovery_claimed(struct discovery *d, raft_id by, const char *url,
                       const struct incarnation *claimant, void *request, uint64_t now_us)
{
    if (!raft_configuration_find(latest(d), by) || (d->options.tls_only && !is_tls(url)))
        return false;
    if (discovery_is_apart(d, by, url, claimant)) {
        d->io.reply(d->io.self, request, DISCOVERY_REACH_LATER);
        return true;
    }
    if (is_excluded(d, by, url, claimant)) {
        /* The claim may be a late one of the member's former run. A true copy repeats it with a code, if it can. */
        if (claimant->code != 0 || claimant->run == 0)
            note_copy(d, by, url, claimant, now_us);
        d->io.reply(d->io.self, request, DISCOVERY_COPY);
        return true;
    }
    if (by == d->options.id)
        return false;
    if (whereabouts(d, by)->looked_for) {
        d->io.reply(d->io.self, request, DISCOVERY_REACH_LATER);
        return true;
    }
    struct discovery_question q = {
        .to = by, .timeout_ms = DISCOVERY_PROBE_MS, .request = request, .claimant = *claimant};
    whereabouts(d, by)->looked_for = true;
    snprintf(q.url, sizeof(q.url), "%s", discovery_address(d, by)->url);
    snprintf(q.claimed, sizeof(q.claimed), "%s", url);
    d->io.ask(d->io.self, &q);
    return true;
}

static void probe_claimed(struct discovery *d, const struct discovery_question *first,
                          bool known_answers, bool contested)
{
    struct discovery_question q = *first;
    q.at_claimed = true;
    q.known_answers = known_answers;
    q.contested = contested;
    memcpy(q.url, first->claimed, sizeof(q.url));
    d->io.ask(d->io.self, &q);
}

static bool is_claimant(const struct discovery_question *q, const struct discovery_hello *h)
{
    return is_from(h, q->to) && h->incarnation.run == q->claimant.run &&
           strcmp(h->url, q->claimed) == 0;
}

/* Handles the result of an address probe that verifies a claim. Only a claimant that is still there after
 * the owner has answered is a copy, and not a former run. A claimant that is told so knows that
 * itself. For a copy of release 0.5.0, the second probe proves it. */
static void probe_answered(struct discovery *d, const struct discovery_question *q,
                           const struct discovery_hello *h, uint64_t now_us)
{
    const bool answers = is_from(h, q->to);
    const bool contested = q->at_claimed ? q->contested : answers && !is_claimant(q, h);
    enum discovery_reach reach = DISCOVERY_NOT_REACHED;
    if (is_other_member(d, q->to)) {
        const char *known = discovery_address(d, q->to)->url;
        bool same = strcmp(known, q->claimed) == 0;
        if (answers && !(q->at_claimed && contested))
            note_owner(d, h, q->url, now_us);
        if (!q->at_claimed && !same &&
            (contested ? q->claimant.run == 0 : !answers || is_better(q->claimed, known))) {
            probe_claimed(d, q, answers, contested);
            return;
        }
        if (contested && is_claimant(q, h))
            note_copy(d, q->to, q->claimed, &q->claimant, now_us);
        else if (!contested && answers && q->at_claimed)
            found(d, q->to, q->claimed, true);
        else if (!contested &&
                 !answers) /* the claimant may lead until it finds that nobody reaches it */
            hear(d, q->to, &q->claimant);
        if (contested)
            reach = DISCOVERY_COPY;
        else if (answers && (q->at_claimed || same))
            reach = DISCOVERY_REACHED_THERE;
        else if (answers || q->known_answers)
            reach = DISCOVERY_REACHED_KNOWN;
        whereabouts(d, q->to)->looked_for = false;
    }
    if (q->to == raft_leader(replica_raft(d->replica)) && is_conclusive(d, q->to, reach, now_us))
        d->leader_missed = reach == DISCOVERY_NOT_REACHED ? d->leader_missed + 1 : 0;
    d->io.reply(d->io.self, q->request, reach);
}

void discovery_answered(struct discovery *d, const struct discovery_question *q,
                        const struct discovery_hello *hello, uint64_t now_us)
{
    if (hello && is_other_member(d, hello->id) &&
        is_excluded(d, hello->id, hello->url, &hello->incarnation))
        hello = nullptr;
    if (q->request)
        probe_answered(d, q, hello, now_us);
    else
        hello_answered(d, q, hello, now_us);
}

bool discovery_admits(struct discovery *d, raft_id id, uint64_t token)
{
    if (!is_other_member(d, id)) {
        d->outsider = id;
        d->outsider_token = agreed(d, token);
        return true;
    }
    if (whereabouts(d, id)->token == agreed(d, token))
        return true;
    ask_member(d, id);
    return false;
}

bool discovery_may_call(const struct discovery *d, raft_id id)
{
    const struct member_address *a = discovery_address(d, id);
    const struct move unverified = {id, .place = a ? copy_place(a->url) : 0};
    for (auto w = d->whereabouts; w < d->whereabouts + RAFT_MEMBERS_MAX; w++)
        if (w->answered.id == id && w->answered_at == unverified.place)
            return (!w->counts_moves && admits_last_release(d)) ||
                   !copy_table_supersedes(d->options.copies, &w->answered);
    return !a || !copy_table_supersedes(d->options.copies, &unverified);
}

bool discovery_misdirected(const struct discovery *d, const struct discovery_question *q,
                           const struct discovery_hello *hello)
{
    return is_other_member(d, q->to) && !is_from(hello, q->to);
}

bool discovery_leader_missed(const struct discovery *d)
{
    raft_id leader = raft_leader(replica_raft(d->replica));
    return d->leader_missed >= DISCOVERY_UNREACHED && leader != 0 && discovery_address(d, leader);
}

uint32_t discovery_election_timeout_ms(const struct discovery *d, raft_id id)
{
    for (size_t i = 0; i < RAFT_MEMBERS_MAX; i++)
        if (d->whereabouts[i].today.id == id)
            return d->whereabouts[i].election_timeout_ms;
    return 0;
}

/* ---- as a leader ---- */

/* Returns whether a majority can reach this node at the address that it advertises. */
static bool majority_reaches(struct discovery *d)
{
    uint32_t voters = 0, reach = 0;
    for (uint32_t i = 0; i < latest(d)->count; i++) {
        const struct raft_member *m = &latest(d)->members[i];
        if (m->flags & RAFT_VOTER) {
            voters++;
            if (m->id == d->options.id || whereabouts(d, m->id)->reached_there)
                reach++;
        }
    }
    return reach > voters / 2;
}

static void forget_reach(struct whereabouts *w)
{
    w->reached = w->reached_there = false;
    w->unreached = 0;
}

/* A member's reachability report is discarded once the member no longer answers this leader. */
static void forget_silent(struct discovery *d, uint64_t now_us)
{
    struct raft_progress_view views[RAFT_MEMBERS_MAX];
    uint32_t count = raft_progress(replica_raft(d->replica), views);
    for (uint32_t i = 0; i < count; i++) {
        if (is_other_member(d, views[i].id) &&
            now_us > views[i].last_contact_us + d->options.election_timeout_us)
            forget_reach(whereabouts(d, views[i].id));
    }
}

static bool all_have_tls(const struct discovery *d)
{
    for (uint32_t i = 0; i < latest(d)->count; i++) {
        raft_id id = latest(d)->members[i].id;
        if (!is_tls(id == d->options.id ? d->options.advertise : discovery_address(d, id)->url))
            return false;
    }
    return true;
}

/* Returns the address that should be written into the log for a member, or NULL if the log has
 * it already or it is not confirmed. */
static const char *to_be_written(struct discovery *d, const struct member_address *logged)
{
    const struct whereabouts *w = whereabouts(d, logged->id);
    bool is_self = logged->id == d->options.id;
    const char *url = is_self ? d->options.advertise : discovery_address(d, logged->id)->url;
    if (strcmp(url, logged->url) == 0 || !(is_self ? majority_reaches(d) : w->own_word))
        return nullptr;
    return adds_tls(url, logged->url) && !all_have_tls(d) ? nullptr : url;
}

/* Writes at most one address, because only one membership change can run at a time. Returns true
 * if more may be due. */
static bool write_addresses(struct discovery *d, uint64_t now_us)
{
    const struct raft *raft = replica_raft(d->replica);
    const struct membership *m = replica_membership(d->replica);
    for (uint32_t i = 0; i < m->configuration.count; i++) {
        struct member_address a = m->addresses[i];
        struct whereabouts *w = whereabouts(d, a.id);
        const char *url = to_be_written(d, &a);
        struct raft_change change = {.kind = RAFT_MOVE, .id = a.id};
        if (!url || (w->written_us != 0 && now_us - w->written_us < DISCOVERY_WRITE_US))
            continue;
        if (!raft_leader_ready(raft) || raft_change_pending(raft) || raft_handing_over(raft))
            return true;
        snprintf(a.url, sizeof(a.url), "%s", url);
        if (replica_change(d->replica, &change, &a, now_us, nullptr) == 0) {
            w->written_us = now_us;
            d->io.report(d->io.self, DISCOVERY_MOVE_WRITTEN, &a, a.url);
        }
        return true;
    }
    return false;
}

/* Returns whether to ask the member if it can reach this leader. The question is repeated,
 * because a member may lose that ability and still answer the leader's requests. */
static bool reach_doubted(const struct whereabouts *w, uint64_t now_us)
{
    return !w->reached || now_us - w->reached_us > DISCOVERY_REACHED_US;
}

/* ---- periodic work ---- */

/* Reports loopback addresses in a cluster that also has other addresses, once for each member
 * and address. */
static void say_loopback(struct discovery *d)
{
    const struct membership *m = replica_membership(d->replica);
    uint32_t loopback = 0;
    for (uint32_t i = 0; i < m->configuration.count; i++)
        if (is_loopback(discovery_address(d, m->addresses[i].id)->url))
            loopback++;
    for (uint32_t i = 0; i < m->configuration.count && loopback < m->configuration.count; i++) {
        const struct member_address *a = discovery_address(d, m->addresses[i].id);
        struct whereabouts *w = whereabouts(d, a->id);
        if (is_loopback(a->url) && !w->loopback_said)
            d->io.report(d->io.self, DISCOVERY_LOOPBACK, a, a->url);
        w->loopback_said = is_loopback(a->url);
    }
}

/* Returns whether a member must be asked for its progress. A copy is known by the entries that it
 * lacks, so each member follows the progress of all others. Until a member that has moved names a
 * commit index, its former directory would pass for it. */
static bool is_unseen(const struct discovery *d, const struct whereabouts *w, uint64_t now_us)
{
    if (w->seen_us == 0 || w->silent)
        return w->seen_us == 0;
    return (w->token != 0 && !w->committed) ||
           (now_us > w->seen_us + DISCOVERY_SEEN_US &&
            raft_commit_index(replica_raft(d->replica)) > w->seen_commit);
}

/* A member may have the entry that removes it, and miss its commit. With TLS the others then refuse
 * its certificate, and only the refusal of a hello names their configuration. */
static void ask_about_removal(struct discovery *d)
{
    const struct raft *raft = replica_raft(d->replica);
    if (!is_tls(d->options.advertise) || raft_leader(raft) != 0 ||
        !raft_configuration_find(raft_configuration_committed(raft), d->options.id))
        return;
    for (uint32_t i = 0; i < latest(d)->count; i++)
        ask_member(d, latest(d)->members[i].id);
}

void discovery_poll(struct discovery *d, uint64_t now_us)
{
    const struct member_address *self =
        membership_by_id(replica_membership(d->replica), d->options.id);
    if (replica_removed(d->replica) || replica_installing(d->replica))
        return;
    if (!self) {
        ask_about_removal(d);
        return;
    }
    raft_id leader = raft_leader(replica_raft(d->replica));
    bool leads = raft_state(replica_raft(d->replica)) == RAFT_LEADER;
    bool has_moved = strcmp(self->url, d->options.advertise) != 0, misses = leader == 0;
    if (leads)
        forget_silent(d, now_us);
    if (has_moved && !d->own_said)
        d->io.report(d->io.self, DISCOVERY_SELF_MOVED, self, d->options.advertise);
    d->own_said = has_moved;
    say_loopback(d);
    for (uint32_t i = 0; i < latest(d)->count; i++) {
        raft_id id = latest(d)->members[i].id;
        const struct whereabouts *w = whereabouts(d, id);
        misses |= leads && w->silent;
        /* A leader that reaches this node without TLS must still learn its https address. */
        bool untold =
            adds_tls(d->options.advertise, self->url) ? reach_doubted(w, now_us) : !w->reached;
        if (leader == 0 || (leads && reach_doubted(w, now_us)) || is_unseen(d, w, now_us) ||
            (id == leader && untold && has_moved) || !discovery_may_call(d, id))
            ask_member(d, id);
    }
    for (uint32_t i = 0; misses && i < d->options.seed_count; i++)
        ask_stranger(d, d->options.seeds[i]);
    d->addresses_due |= leads;
}

void discovery_offer(struct discovery *d, raft_id id, const char *url)
{
    if (!is_other_member(d, id) || replica_removed(d->replica) || replica_installing(d->replica))
        return;
    ask_member(d, id);
    if (whereabouts(d, id)->silent)
        ask_stranger(d, url);
}

void discovery_iterate(struct discovery *d, uint64_t now_us)
{
    if (d->poll_due) {
        d->poll_due = false;
        discovery_poll(d, now_us);
    }
    if (d->addresses_due && !replica_installing(d->replica)) {
        d->addresses_due = !d->options.log_fixed &&
                           raft_state(replica_raft(d->replica)) == RAFT_LEADER &&
                           write_addresses(d, now_us);
    }
}

void discovery_state_changed(struct discovery *d)
{
    const struct raft *raft = replica_raft(d->replica);
    if (raft_leader(raft) == 0 || d->reached_term == raft_term_current(raft))
        return;
    d->reached_term = raft_term_current(raft);
    d->leader_missed = 0;
    for (size_t i = 0; i < RAFT_MEMBERS_MAX; i++)
        forget_reach(&d->whereabouts[i]);
    d->poll_due = true;
}
