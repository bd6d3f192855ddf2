/*
 * Where members live today.
 *
 * The log says under which address each member is known. One that comes back elsewhere, under the
 * same member id, is found again without anybody's help:
 *
 *     who                            asks                        GET /raft/hello, once a second
 *     has no leader                  all members where they are known to live
 *                                    and those in their answers that it does not know
 *     is not where the log says      its leader
 *     leads                          each member, whether it reaches this node: until it does,
 *                                    and then every few seconds
 *     … or misses somebody           the URLs of --cluster and --join: who answers says its id
 *
 * The question names its sender and the sender's URL. Whoever is asked looks whether that member
 * answers where it is known to live, and if not, whether it answers there. Then that is its address
 * from now on, and the leader puts it into the log, as a configuration with the same members. So an
 * address may come from anywhere, but it is that of the member whose id answers there; and one that
 * works stays, whatever --advertise says: people may have named a better one to `member add`.
 *
 * A leader that a majority does not reach hands leadership over: it would be heard, and no client's
 * request would come to it from the others.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/node/node_internal.h"

enum {
    ADDRESSES_ASK_MS = 2000,
    ADDRESSES_LOOK_MS = 900,  /* for whom one is asked about: twice, within the time of the asker */
    ADDRESSES_STRANGERS = 16, /* questions under way to URLs whose owner is not known */
    ADDRESSES_UNREACHED = 3,  /* a member says so often in a row that it does not reach us */
    ADDRESSES_REACHED_US = 5000000, /* between two questions to a member that reaches us */
    ADDRESSES_WRITE_US = 10000000,  /* between two addresses of one member in the log */
    ADDRESSES_AGAIN_US = 60000000,  /* between two equal lines in our log */
    ADDRESSES_HAND_OVER_US = 10000000,
};

static const char by_header[] = "RaftKV-From", at_header[] = "RaftKV-Advertise",
                  reached_header[] = "RaftKV-Reached";

/* ---- what is known ---- */

/* To each machine its own. */
static bool is_loopback(const char *url)
{
    const char *host = strstr(url, "://");
    return host && (strncmp(host + 3, "127.", 4) == 0 || strncmp(host + 3, "[::1]", 5) == 0 ||
                    strncasecmp(host + 3, "localhost", 9) == 0);
}

static const struct raft_configuration *latest(const struct node *n)
{
    return raft_configuration_latest(replica_raft(n->replica));
}

static bool is_other_member(const struct node *n, raft_id id)
{
    return id != n->id && raft_configuration_find(latest(n), id);
}

/* Of a member: there is room for all, in the place of one who is none any more. */
static struct whereabouts *whereabouts(struct node *n, raft_id id)
{
    struct whereabouts *unused = NULL;
    for (size_t i = 0; i < RAFT_MEMBERS_MAX; i++) {
        struct whereabouts *w = &n->whereabouts[i];
        if (w->today.id == id)
            return w;
        if (!raft_configuration_find(latest(n), w->today.id))
            unused = w;
    }
    memset(unused, 0, sizeof(*unused));
    unused->today.id = id;
    return unused;
}

const struct member_address *node_address(const struct node *n, raft_id id)
{
    for (size_t i = 0; id != 0 && i < RAFT_MEMBERS_MAX; i++)
        if (n->whereabouts[i].today.id == id && n->whereabouts[i].today.url[0])
            return &n->whereabouts[i].today;
    return replica_address(n->replica, id);
}

/* The member answers at this URL. `own_word`: it says itself that it lives there. */
static void found(struct node *n, raft_id id, const char *url, bool own_word)
{
    struct member_address before = *node_address(n, id);
    struct whereabouts *w = whereabouts(n, id);
    w->silent = false;
    w->own_word = own_word;
    if (strcmp(before.url, url) == 0)
        return;
    log_info("member moved", "name=%s from=%s to=%s", before.name, before.url, url);
    snprintf(w->today.name, sizeof(w->today.name), "%s", before.name);
    snprintf(w->today.url, sizeof(w->today.url), "%s", url);
    peer_transport_address(n->transport, id, url);
    n->addresses_due = true;
}

void addresses_membership(struct node *n, const struct membership *m)
{
    for (uint32_t i = 0; i < m->configuration.count; i++) {
        const struct member_address *a = &m->addresses[i];
        struct whereabouts *w = whereabouts(n, a->id);
        if (strcmp(w->logged, a->url) != 0) { /* news: whatever was found before is older */
            snprintf(w->logged, sizeof(w->logged), "%s", a->url);
            w->today.url[0] = '\0';
        }
        if (a->id != n->id)
            peer_transport_address(n->transport, a->id, node_address(n, a->id)->url);
    }
    n->addresses_due = true;
}

/* ---- asking ---- */

struct question {
    struct node *node;
    raft_id to; /* 0: whoever answers there */
    char url[LIMIT_URL_BYTES + 1];
};

/* Whether a node of our cluster has answered; *h is what it says. */
static bool heard(const struct node *n, const struct http_result *result, struct hello *h)
{
    return result->code == 0 && result->status == 200 && hello_decode(result->body, h, NULL) == 0 &&
           h->has_cluster && digest_equal(h->cluster, n->cluster_id);
}

static void note_reached(struct node *n, struct whereabouts *w, const char *reached)
{
    uint64_t now_us = clock_now_us();
    if (reached && strcmp(reached, "later") == 0)
        return;
    w->reached_us = now_us;
    w->reached = !reached || strcmp(reached, "no") != 0; /* an earlier release does not say */
    w->reached_there = reached && strcmp(reached, "yes") == 0;
    w->unreached = w->reached ? 0 : w->unreached + 1;
    if (w->unreached >= ADDRESSES_UNREACHED &&
        (n->unreached_said_us == 0 || now_us - n->unreached_said_us > ADDRESSES_AGAIN_US)) {
        n->unreached_said_us = now_us;
        log_warn("not reached",
                 "by=%s url=%s what=\"this member does not reach this node there: --advertise is "
                 "to name a URL at which the others do\"",
                 node_member_name(n, w->today.id), n->options.advertise);
    }
}

static void ask(struct node *n, raft_id to, const char *url);

/* Another member may know a newer address of one that is silent for us. It may also know members
 * that joined while this node was away: our question tells them where this node lives. */
static void try_list(struct node *n, const struct hello *h)
{
    bool has_leader = raft_leader(replica_raft(n->replica)) != 0;
    for (uint32_t i = 0; i < h->count; i++) {
        const struct member_address *a = &h->list[i];
        bool moved = is_other_member(n, a->id) && whereabouts(n, a->id)->silent &&
                     strcmp(node_address(n, a->id)->url, a->url) != 0;
        if (moved || (!has_leader && !raft_configuration_find(latest(n), a->id)))
            ask(n, 0, a->url);
    }
}

static void answered(void *argument, const struct http_result *result)
{
    struct question *q = argument;
    struct node *n = q->node;
    struct hello h;
    if (!n->replica || n->phase == NODE_STOPPING) {
        mem_free(q);
        return;
    }
    bool there = heard(n, result, &h) && is_other_member(n, h.id);
    if (q->to == 0) {
        n->strangers_asked--;
    } else if (is_other_member(n, q->to)) {
        struct whereabouts *w = whereabouts(n, q->to);
        w->asked = false;
        w->silent = !there || h.id != q->to;
        if (w->silent)
            http_result_misdirected(result);
    }
    if (there) {
        struct whereabouts *w = whereabouts(n, h.id);
        if (w->silent || h.id == q->to)
            found(n, h.id, q->url, strcmp(h.url, q->url) == 0);
        note_reached(n, w, http_result_header(result, reached_header));
        try_list(n, &h);
    }
    mem_free(q);
}

static void ask(struct node *n, raft_id to, const char *url)
{
    char from[HEX64_BYTES], target[LIMIT_URL_BYTES + 16];
    struct http_header headers[] = {{"RaftKV-Cluster", n->header_cluster},
                                    {by_header, hex64(n->id, from)},
                                    {at_header, n->options.advertise}};
    struct http_call call = {.method = HTTP_GET,
                             .url = target,
                             .headers = headers,
                             .header_count = sizeof(headers) / sizeof(headers[0]),
                             .timeout_ms = ADDRESSES_ASK_MS,
                             .reply_max = LIMIT_PEER_HELLO_BYTES,
                             .idempotent = true};
    struct question *q;
    if (to == 0 && n->strangers_asked == ADDRESSES_STRANGERS)
        return;
    if (to == 0)
        n->strangers_asked++;
    else
        whereabouts(n, to)->asked = true;
    q = mem_zalloc(sizeof(*q));
    q->node = n;
    q->to = to;
    snprintf(q->url, sizeof(q->url), "%s", url);
    snprintf(target, sizeof(target), "%s/raft/hello", url);
    http_client_call(n->client, &call, answered, q);
}

/* Unless somebody is known to live there: he is asked anyway. */
static void ask_stranger(struct node *n, const char *url)
{
    for (uint32_t i = 0; i < latest(n)->count; i++)
        if (strcmp(node_address(n, latest(n)->members[i].id)->url, url) == 0)
            return;
    if (strcmp(url, n->options.advertise) != 0)
        ask(n, 0, url);
}

static void ask_member(struct node *n, raft_id id)
{
    if (id != n->id && !whereabouts(n, id)->asked)
        ask(n, id, node_address(n, id)->url);
}

/* ---- being asked ---- */

struct claim { /* a member says where it lives */
    struct node *node;
    struct http_request *request;
    raft_id by;
    char url[LIMIT_URL_BYTES + 1];
    bool known; /* it answers where it is known to live */
    bool there; /* now it is looked for at the URL */
};

static void look_for(struct claim *c, const char *url);

static void claim_judged(void *argument, const struct http_result *result)
{
    struct claim *c = argument;
    struct node *n = c->node;
    struct http_header reached = {reached_header, "no"};
    struct hello h;
    if (!n->replica || n->phase == NODE_STOPPING) {
        reply_failure(n, c->request, ERR_SHUTTING_DOWN, "this node shuts down");
        mem_free(c);
        return;
    }
    if (is_other_member(n, c->by)) {
        const char *known = node_address(n, c->by)->url;
        bool same = strcmp(known, c->url) == 0, answers = heard(n, result, &h) && h.id == c->by;
        if (!answers)
            http_result_misdirected(result);
        /* Who lives with us on one machine may go on to one that others reach, too. */
        if (!c->there && !same && (!answers || (is_loopback(known) && !is_loopback(c->url)))) {
            c->known = answers;
            c->there = true;
            look_for(c, c->url);
            return;
        }
        if (answers && c->there)
            found(n, c->by, c->url, true);
        if (answers || c->known)
            reached.value = answers && (c->there || same) ? "yes" : "known";
        whereabouts(n, c->by)->looked_for = false;
    }
    if (c->by == raft_leader(replica_raft(n->replica)))
        n->leader_missed = strcmp(reached.value, "no") == 0 ? n->leader_missed + 1 : 0;
    reply_hello(n, c->request, &reached);
    mem_free(c);
}

static void look_for(struct claim *c, const char *url)
{
    char target[LIMIT_URL_BYTES + 16];
    struct http_call call = {.method = HTTP_GET,
                             .url = target,
                             .timeout_ms = ADDRESSES_LOOK_MS,
                             .reply_max = LIMIT_PEER_HELLO_BYTES,
                             .idempotent = true};
    snprintf(target, sizeof(target), "%s/raft/hello", url);
    http_client_call(c->node->client, &call, claim_judged, c);
}

bool addresses_told(struct node *n, struct http_request *r)
{
    const char *by = http_request_header(r, by_header, NULL);
    const char *url = http_request_header(r, at_header, NULL);
    struct claim *c;
    raft_id id;
    if (!n->replica || n->phase == NODE_STOPPING || !by || !url ||
        !http_request_header(r, "RaftKV-Cluster", NULL) || hex64_parse(by, strlen(by), &id) != 0 ||
        !is_other_member(n, id) || !url_valid(url, NULL))
        return false;
    if (whereabouts(n, id)->looked_for) {
        reply_hello(n, r, &(struct http_header){reached_header, "later"});
        return true;
    }
    whereabouts(n, id)->looked_for = true;
    c = mem_zalloc(sizeof(*c));
    c->node = n;
    c->request = r;
    c->by = id;
    snprintf(c->url, sizeof(c->url), "%s", url);
    look_for(c, node_address(n, id)->url);
    return true;
}

bool addresses_leader_missed(const struct node *n)
{
    return n->leader_missed >= ADDRESSES_UNREACHED;
}

bool addresses_moved(struct node *n, const struct hello *h, const char *url)
{
    const struct member_address *a = is_other_member(n, h->id) ? node_address(n, h->id) : NULL;
    if (!a || strcmp(a->name, h->name) != 0 || strcmp(h->url, url) != 0)
        return false;
    found(n, h->id, url, true);
    return true;
}

/* ---- as a leader ---- */

/* Where this node says that it lives. */
static bool majority_reaches(struct node *n)
{
    uint32_t voters = 0, reach = 0;
    for (uint32_t i = 0; i < latest(n)->count; i++) {
        const struct raft_member *m = &latest(n)->members[i];
        if (m->flags & RAFT_VOTER) {
            voters++;
            reach += m->id == n->id || whereabouts(n, m->id)->reached_there;
        }
    }
    return reach > voters / 2;
}

/* A majority says that it does not reach this leader: they can do without it. */
static bool majority_misses(struct node *n)
{
    uint32_t voters = 0, miss = 0;
    for (uint32_t i = 0; i < latest(n)->count; i++) {
        const struct raft_member *m = &latest(n)->members[i];
        if (m->flags & RAFT_VOTER) {
            voters++;
            miss += m->id != n->id && whereabouts(n, m->id)->unreached >= ADDRESSES_UNREACHED;
        }
    }
    return miss > voters / 2;
}

/* What those said who do not answer this leader any more is of the past. */
static void forget_silent(struct node *n, uint64_t now_us)
{
    struct raft_progress_view views[RAFT_MEMBERS_MAX];
    uint32_t count = raft_progress(replica_raft(n->replica), views);
    for (uint32_t i = 0; i < count; i++) {
        if (is_other_member(n, views[i].id) &&
            now_us > views[i].last_contact_us + n->options.election_timeout_ms * 1000) {
            struct whereabouts *w = whereabouts(n, views[i].id);
            w->reached = w->reached_there = false;
            w->unreached = 0;
        }
    }
}

/* Where the member lives, if the log is to say so; NULL: it does, or nobody knows for sure. */
static const char *to_be_written(struct node *n, const struct member_address *logged)
{
    const struct whereabouts *w = whereabouts(n, logged->id);
    const char *url = logged->id == n->id ? n->options.advertise : node_address(n, logged->id)->url;
    if (strcmp(url, logged->url) == 0 || !(logged->id == n->id ? majority_reaches(n) : w->own_word))
        return NULL;
    return url;
}

/* One at a time, as all changes of the membership. true: there is more to do. */
static bool write_addresses(struct node *n, uint64_t now_us)
{
    const struct raft *raft = replica_raft(n->replica);
    const struct membership *m = replica_membership(n->replica);
    bool more = false;
    for (uint32_t i = 0; i < m->configuration.count; i++) {
        struct member_address a = m->addresses[i];
        struct whereabouts *w = whereabouts(n, a.id);
        const char *url = to_be_written(n, &a);
        struct raft_change change = {.kind = RAFT_MOVE, .id = a.id};
        if (!url || (w->written_us != 0 && now_us - w->written_us < ADDRESSES_WRITE_US))
            continue;
        more = true;
        if (!raft_leader_ready(raft) || raft_change_pending(raft) || raft_handing_over(raft))
            break;
        snprintf(a.url, sizeof(a.url), "%s", url);
        if (replica_change(n->replica, &change, &a, now_us, NULL) == 0) {
            w->written_us = now_us;
            log_info("membership change", "kind=move name=%s url=%s", a.name, a.url);
        }
        break;
    }
    return more;
}

/* Whether to ask the member if it reaches this leader. One that did may not do so any more, and
 * still answers what it is sent. */
static bool reach_doubted(const struct whereabouts *w, uint64_t now_us)
{
    return !w->reached || now_us - w->reached_us > ADDRESSES_REACHED_US;
}

static void hand_over_unreached(struct node *n, uint64_t now_us)
{
    if (now_us < n->hand_over_us || !majority_misses(n) ||
        replica_transfer(n->replica, 0, now_us, NULL) != 0)
        return;
    n->hand_over_us = now_us + ADDRESSES_HAND_OVER_US;
    log_warn("leadership handed over",
             "url=%s what=\"most members do not reach this leader there, so what clients send to "
             "them would not come here: --advertise is to name a URL at which they do\"",
             n->options.advertise);
}

/* ---- loopback ---- */

/* Said once for each member and address. */
static void say_loopback(struct node *n)
{
    const struct membership *m = replica_membership(n->replica);
    uint32_t loopback = 0;
    for (uint32_t i = 0; i < m->configuration.count; i++)
        loopback += is_loopback(node_address(n, m->addresses[i].id)->url);
    for (uint32_t i = 0; i < m->configuration.count && loopback < m->configuration.count; i++) {
        const struct member_address *a = node_address(n, m->addresses[i].id);
        struct whereabouts *w = whereabouts(n, a->id);
        if (is_loopback(a->url) && !w->loopback_said) {
            log_warn("loopback address",
                     "member=%s url=%s what=\"on any other machine this address leads to that "
                     "machine itself: start %s with --advertise and a URL at which the other "
                     "members reach it\"",
                     a->name, a->url, a->name);
        }
        w->loopback_said = is_loopback(a->url);
    }
}

/* ---- life ---- */

static void say_own(struct node *n, const struct member_address *logged)
{
    if (strcmp(logged->url, n->options.advertise) != 0 && !n->own_said) {
        log_info(
            "address changed",
            "known=%s now=%s what=\"the members know this node at the former address, and take "
            "the latter if they do not reach it there any more\"",
            logged->url, n->options.advertise);
    }
    n->own_said = strcmp(logged->url, n->options.advertise) != 0;
}

void addresses_look(struct node *n, uint64_t now_us)
{
    const struct member_address *self;
    bool leads, misses;
    if (!n->replica || n->phase == NODE_STOPPING || replica_removed(n->replica) ||
        replica_installing(n->replica) ||
        (self = membership_by_id(replica_membership(n->replica), n->id)) == NULL)
        return;
    raft_id leader = raft_leader(replica_raft(n->replica));
    leads = raft_state(replica_raft(n->replica)) == RAFT_LEADER;
    misses = leader == 0;
    if (leads)
        forget_silent(n, now_us);
    say_own(n, self);
    say_loopback(n);
    for (uint32_t i = 0; i < latest(n)->count; i++) {
        raft_id id = latest(n)->members[i].id;
        const struct whereabouts *w = whereabouts(n, id);
        misses |= leads && w->silent;
        if (leader == 0 || (leads && reach_doubted(w, now_us)) ||
            (id == leader && !w->reached && strcmp(self->url, n->options.advertise) != 0))
            ask_member(n, id);
    }
    for (uint32_t i = 0; misses && i < n->options.cluster_count; i++)
        ask_stranger(n, n->options.cluster[i].url);
    for (uint32_t i = 0; misses && i < n->options.join_count; i++)
        ask_stranger(n, n->options.join[i]);
    if (leads) {
        hand_over_unreached(n, now_us);
        n->addresses_due = true;
    }
}

void addresses_turn(struct node *n, uint64_t now_us)
{
    if (n->look_due) {
        n->look_due = false;
        addresses_look(n, now_us);
    }
    if (n->addresses_due && n->phase == NODE_MEMBER && !replica_installing(n->replica)) {
        n->addresses_due =
            raft_state(replica_raft(n->replica)) == RAFT_LEADER && write_addresses(n, now_us);
    }
}

void addresses_state(struct node *n)
{
    const struct raft *raft = replica_raft(n->replica);
    if (raft_leader(raft) == 0 || n->reached_term == raft_term_current(raft))
        return;
    n->reached_term = raft_term_current(raft);
    n->leader_missed = 0;
    for (size_t i = 0; i < RAFT_MEMBERS_MAX; i++) {
        n->whereabouts[i].reached = n->whereabouts[i].reached_there = false;
        n->whereabouts[i].unreached = 0;
    }
    n->look_due = true;
}
