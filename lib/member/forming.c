/*
 * Turns a node with an empty data directory into a member. The node bootstraps a single-node
 * cluster, bootstraps a cluster together with other nodes, or waits to be added to a running
 * one.
 *
 * To bootstrap together, every node sends hellos to all others. Once all have answered, are
 * empty and have the same --cluster list, each computes the same initial membership and its
 * digest (`view`). Once all others report the same view, the node writes the membership as entry
 * 1 of term 1. A node that is wiped in between gets a new member id and thus another view, so no
 * cluster is formed from a mix of old and new ids.
 *
 * A node reports its view, and writes it, only while calls.c allows that. If a member calls it instead, it asks that
 * member for its list, as it would ask another founder.
 */
#include <stdio.h>
#include <string.h>

#include "lib/base/cause.h"
#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/base/mark.h"
#include "lib/base/mem.h"
#include "lib/member/member_internal.h"
#include "lib/member/tls_names.h"

enum {
    FORMING_ASK_US = 100000,
    FORMING_ASK_NEW_US = 10000, /* founders at new addresses are started together, on one machine */
    FORMING_JOIN_US = 1000000,
    /* The interval at which a waiting node repeats --join, in case its name is free by now. */
    FORMING_STANDBY_US = 10000000,
    FORMING_ASK_TIMEOUT_MS = 1000,
};

enum forming_mode { FORMING_SOLO, FORMING_TOGETHER, FORMING_JOIN, FORMING_STANDBY };

struct forming_peer {
    struct forming *forming;
    struct member_address address; /* the id is set after the first acceptable answer */
    struct digest view;
    bool asked, good;
    char why[800]; /* the reason why `good` is false */
};

struct forming {
    struct member *member;
    enum forming_mode mode;
    struct loop_timer *timer;
    struct forming_peer peers[RAFT_MEMBERS_MAX];
    uint32_t peer_count; /* not counting this node */
    struct membership first;
    struct digest view;      /* zero until all peers have answered acceptably */
    struct digest last_view; /* the latest `view` that was not zero */
    bool writing;            /* the cluster is being written to raft.db */
    bool adopting;           /* it is an existing cluster, not a new one */
    struct disk_cluster work;
    bool stopped;
    bool founder;                         /* its options tell it to found a cluster */
    bool forbidden;                       /* a member's call keeps it from founding the cluster */
    bool asks_caller;                     /* a hello to that member is in flight */
    uint64_t caller_due_us;               /* when the next one is sent */
    char caller_url[LIMIT_URL_BYTES + 1]; /* where the last such hello went */
    uint32_t calls;                       /* hellos and disk writes in flight */
    /* The message for a node whose name or address belongs to a member with another data
     * directory. */
    char lost[4 * LIMIT_URL_BYTES + 800];
    int lost_cause;
    bool replaces; /* it asks for the replacement itself */
};

static const struct digest no_view;

static void forming_free(struct forming *f)
{
    if (f->stopped && f->calls == 0)
        mem_free(f);
}

static bool founds(const struct forming *f)
{
    return f->mode == FORMING_SOLO || f->mode == FORMING_TOGETHER;
}

/* ---- the initial membership ---- */

static void first_add(struct membership *m, const struct member_address *a)
{
    uint32_t i = m->configuration.count++;
    for (; i > 0 && m->configuration.members[i - 1].id > a->id; i--) {
        m->configuration.members[i] = m->configuration.members[i - 1];
        m->addresses[i] = m->addresses[i - 1];
    }
    m->configuration.members[i] = (struct raft_member){.id = a->id, .flags = RAFT_VOTER};
    m->addresses[i] = *a;
}

static void first_make(struct forming *f)
{
    struct member *me = f->member;
    struct member_address self = {.id = me->id};
    memset(&f->first, 0, sizeof(f->first));
    f->first.configuration.index = 1;
    snprintf(self.name, sizeof(self.name), "%s", me->options.name);
    snprintf(self.url, sizeof(self.url), "%s", me->options.advertise);
    first_add(&f->first, &self);
    for (uint32_t i = 0; i < f->peer_count; i++) {
        if (!f->peers[i].good) {
            f->view = no_view;
            return;
        }
        first_add(&f->first, &f->peers[i].address);
    }
    f->view = f->last_view = membership_cluster_id(&f->first);
}

/* ---- writing the cluster to disk ---- */

static void cluster_written(struct work *w)
{
    struct disk_cluster *c = (struct disk_cluster *)w;
    struct forming *f = c->owner;
    struct member *me = f->member;
    char id[HEX128_BYTES];
    entry_unref(c->entry);
    if (f->stopped) {
        f->calls--;
        forming_free(f);
        return;
    }
    f->calls--;
    log_info(f->adopting ? "cluster entered" : "cluster formed", "cluster=%s members=%u",
             hex128(c->write.cluster_id, id), f->first.configuration.count);
    me->forming = nullptr;
    /* A founder adopts its own cluster if a message from a faster founder precedes the last hello. */
    const bool founded = digest_equal(c->write.cluster_id, f->last_view);
    me->calls = (struct calls){.founded_us = founded ? clock_now_us() : 0};
    member_enter_cluster(me, c->write.cluster_id, f->adopting ? nullptr : &f->first);
    loop_timer_free(f->timer);
    f->stopped = true;
    forming_free(f);
}

struct entry *forming_entry(const struct membership *m, raft_index index, raft_term term)
{
    struct buf b;
    buf_init(&b, LIMIT_MEMBERSHIP_BYTES);
    membership_encode(m, &b);
    struct entry *e = entry_new(RAFT_CONFIGURATION, b.data, b.len);
    entry_place(e, index, term);
    buf_release(&b);
    return e;
}

void forming_write(struct member *me, struct disk_cluster *c, struct digest cluster_id,
                   const struct membership *first)
{
    c->work.kind = DISK_CLUSTER;
    c->write.set_cluster = true;
    c->write.cluster_id = cluster_id;
    if (first) {
        c->entry = forming_entry(first, 1, 1);
        c->write.hard_state = true;
        c->write.hard.term = 1;
    }
    worker_post(disk_worker(me->disk), &c->work);
    worker_flush(disk_worker(me->disk));
}

static void write_cluster(struct forming *f, struct digest cluster_id)
{
    struct disk_cluster *c = &f->work;
    f->writing = true;
    f->calls++;
    loop_timer_at(f->timer, UINT64_MAX);
    c->work.done = cluster_written;
    c->owner = f;
    forming_write(f->member, c, cluster_id, f->adopting ? nullptr : &f->first);
}

bool forming_adopt(struct member *me, struct digest cluster_id)
{
    struct forming *f = me->forming;
    if (!f || (f->mode == FORMING_SOLO && !f->forbidden) || member_stopping(me))
        return false;
    if (!f->writing) {
        f->adopting = true;
        write_cluster(f, cluster_id);
    }
    return true;
}

/* ---- bootstrapping with other nodes ---- */

/* Returns whether the peer's --cluster list equals this node's. If not, `why` describes the
 * first difference. */
static bool same_list(const struct forming *f, const struct hello *h, char *why, size_t why_bytes)
{
    const struct member_options *o = &f->member->options;
    for (uint32_t i = 0; i < o->cluster_count || i < h->count; i++) {
        const struct member_address *ours = i < o->cluster_count ? &o->cluster[i] : nullptr;
        const struct member_address *theirs = i < h->count ? &h->list[i] : nullptr;
        if (!ours || !theirs || strcmp(ours->name, theirs->name) != 0 ||
            strcmp(ours->url, theirs->url) != 0) {
            snprintf(why, why_bytes,
                     "has another --cluster list: it has %s%s%s where this node has %s%s%s",
                     theirs ? theirs->name : "nothing", theirs ? "=" : "",
                     theirs ? theirs->url : "", ours ? ours->name : "nothing", ours ? "=" : "",
                     ours ? ours->url : "");
            return false;
        }
    }
    return true;
}

/* Returns the member in the hello's list that has this node's name or, failing that, its
 * address. */
static const struct member_address *our_place(const struct member *me, const struct hello *h)
{
    const struct member_address *place = nullptr;
    for (uint32_t i = 0; i < h->count; i++) {
        if (strcmp(h->list[i].name, me->options.name) == 0)
            return &h->list[i];
        if (strcmp(h->list[i].url, me->options.advertise) == 0)
            place = &h->list[i];
    }
    return place;
}

static void join_through_founders(struct member_options *o)
{
    if (o->join_count > 0)
        return;
    for (uint32_t i = 0; i < o->cluster_count; i++)
        if (strcmp(o->cluster[i].name, o->name) != 0)
            o->join[o->join_count++] = o->cluster[i].url;
}

/* Each request to join is refused for the name, and so leads here again until the replacement is accepted. */
static void replace_former_self(struct forming *f, const char *url,
                                const struct member_address *place)
{
    struct member *me = f->member;
    const bool first = !f->lost[0];
    const char *stopped = heal_replacements_stopped(me);
    join_through_founders(&me->options);
    loop_timer_at(f->timer, clock_now_us() + FORMING_JOIN_US);
    if (stopped)
        snprintf(f->lost, sizeof(f->lost),
                 "%s. Then run: raftkv-ctl --endpoints %s member replace %s %s %s", stopped, url,
                 place->name, place->name, place->url);
    else
        snprintf(f->lost, sizeof(f->lost),
                 "the cluster has a member %s at %s with another data directory. This node is "
                 "asking to replace it",
                 place->name, place->url);
    f->lost_cause = stopped ? CAUSE_AWAITS_REPLACEMENT : CAUSE_REPLACING;
    f->replaces = true;
    if (first)
        log_warn("replacing", "what=\"%s\"", f->lost);
    if (place->id != me->id)
        heal_ask_replacement(me, url, place);
}

bool forming_stand_by(struct member *me, const char *url, const struct hello *h)
{
    struct forming *f = me->forming;
    const struct member_address *place = our_place(me, h);
    char before[sizeof(f->lost)];
    if (!f || f->writing || !h->has_cluster || !place)
        return false;
    f->mode = FORMING_STANDBY;
    if (me->options.heal == MEMBER_HEAL_ALL && strcmp(place->name, me->options.name) == 0 &&
        strcmp(place->url, me->options.advertise) == 0) {
        replace_former_self(f, url, place);
        return true;
    }
    loop_timer_at(f->timer,
                  me->options.join_count > 0 ? clock_now_us() + FORMING_STANDBY_US : UINT64_MAX);
    snprintf(before, sizeof(before), "%s", f->lost);
    snprintf(
        f->lost, sizeof(f->lost),
        "the cluster at %s has a member %s at %s with another data directory. %s until you "
        "run: raftkv-ctl --endpoints %s member replace %s %s %s",
        url, place->name, place->url,
        strcmp(place->url, me->options.advertise) == 0
            ? "If that directory is lost, this node can replace the member. It waits to be added"
            : "If that member is running, give this node another --node-id. If it is "
              "permanently lost, this node can replace it, and waits to be added",
        url, place->name, me->options.name, me->options.advertise);
    f->lost_cause = CAUSE_AWAITS_REPLACEMENT;
    if (strcmp(f->lost, before) != 0)
        log_error("stands by", "what=\"%s\"", f->lost);
    return true;
}

void forming_displaced(struct member *me)
{
    struct forming *f = me->forming;
    f->mode = FORMING_STANDBY;
    f->replaces = false;
    loop_timer_at(f->timer, UINT64_MAX);
    snprintf(f->lost, sizeof(f->lost),
             "another node has replaced the member %s, so this one does not join by itself. To "
             "add it as a further member, run: raftkv-ctl member add %s %s",
             me->options.name, me->options.name, me->options.advertise);
    f->lost_cause = CAUSE_DISPLACED;
    log_warn("stands by", "what=\"%s\"", f->lost);
}

/* Handles a node of the list that already belongs to a cluster. That is this node's cluster if
 * it contains this node's member id. Otherwise this data directory is unknown there. */
static void peer_has_cluster(struct forming *f, struct forming_peer *p, const struct hello *h)
{
    struct member *me = f->member;
    struct err err = {};
    if (digest_equal(h->cluster, f->view) && !digest_equal(f->view, no_view)) {
        p->good = true;
        p->view = f->view;
        return;
    }
    if (url_is_tls(p->address.url))
        tls_names_heard(me, h);
    if (h->count == 0) { /* the peer does not know its cluster's members yet */
        snprintf(p->why, sizeof(p->why), "is entering a cluster");
        return;
    }
    for (uint32_t i = 0; i < h->count; i++) {
        if (h->list[i].id == me->id) {
            snprintf(p->why, sizeof(p->why),
                     "has bootstrapped the cluster; its leader has not contacted this node yet");
            return;
        }
    }
    if (forming_stand_by(me, p->address.url, h))
        return;
    if (me->options.heal == MEMBER_HEAL_ALL) {
        join_through_founders(&me->options);
        f->mode = FORMING_JOIN;
    } else {
        err_set(&err, ERR_LOCKED,
                "%s at %s belongs to a cluster that %s is not part of; to enter that cluster, use "
                "--join instead of --cluster",
                p->address.name, p->address.url, me->options.name);
        member_give_up(me, &err);
    }
}

static void judge_hello(struct forming *f, struct forming_peer *p, const struct hello *h)
{
    p->good = false;
    if (strcmp(h->name, p->address.name) != 0) {
        snprintf(p->why, sizeof(p->why), "calls itself %s", h->name);
    } else if (h->has_cluster) {
        peer_has_cluster(f, p, h);
    } else if (h->waits) {
        snprintf(p->why, sizeof(p->why),
                 "is waiting to be added to a running cluster (--join or --waiting)");
    } else if (same_list(f, h, p->why, sizeof(p->why))) {
        p->good = true;
        p->address.id = h->id;
        p->view = h->view;
    }
}

static void form_if_agreed(struct forming *f)
{
    first_make(f);
    if (f->writing || !founds(f) || digest_equal(f->view, no_view) ||
        calls_judge(f->member) != FOUNDING_ALLOWED)
        return;
    for (uint32_t i = 0; i < f->peer_count; i++)
        if (!digest_equal(f->peers[i].view, f->view))
            return;
    write_cluster(f, f->view);
}

static void hello_came(void *argument, const struct http_result *result)
{
    struct forming_peer *p = argument;
    struct forming *f = p->forming;
    struct hello h;
    struct api_error said;
    struct err err = {};
    f->calls--;
    p->asked = false;
    if (f->stopped || f->writing || f->mode != FORMING_TOGETHER || member_stopping(f->member)) {
        forming_free(f);
        return;
    }
    if (result->code != 0) {
        p->good = false;
        snprintf(p->why, sizeof(p->why), "does not answer (%.120s)", result->detail);
    } else if (result->status != 200 && api_error_decode(result->body, &said, nullptr) == 0) {
        p->good = false;
        snprintf(p->why, sizeof(p->why), "refused the request: %.700s", said.message);
    } else if (result->status != 200 || hello_decode(result->body, &h, &err) != 0) {
        p->good = false;
        snprintf(p->why, sizeof(p->why), "is not a raftkv-node (status %d)", result->status);
    } else {
        upgrade_note_founder(f->member, result);
        judge_hello(f, p, &h);
    }
    form_if_agreed(f);
}

static void ask_peers(struct forming *f)
{
    for (uint32_t i = 0; i < f->peer_count; i++) {
        struct forming_peer *p = &f->peers[i];
        if (!p->asked) {
            p->asked = true;
            f->calls++;
            peers_send_hello(f->member, p->address.url, nullptr, FORMING_ASK_TIMEOUT_MS, hello_came,
                             p);
        }
    }
}

/* ---- a member that has called ---- */

bool forming_expects(const struct member *me, struct digest cluster_id)
{
    return me->forming && digest_equal(me->forming->view, cluster_id);
}

static bool lists_id(const struct hello *h, raft_id id)
{
    for (uint32_t i = 0; i < h->count; i++)
        if (h->list[i].id == id)
            return true;
    return false;
}

/* Handles the answer of the member that has called this node. The node never joins the caller's
 * cluster as a further member, because no option has named that cluster. */
static void caller_answered(void *forming, const struct http_result *result)
{
    struct forming *f = forming;
    struct member *me = f->member;
    struct hello h;
    f->calls--;
    f->asks_caller = false;
    tls_names_end_visit(me, f->caller_url);
    if (f->stopped || f->writing || member_stopping(me)) {
        forming_free(f);
        return;
    }
    const bool answers = result->code == 0 && result->status == 200 &&
                         hello_decode(result->body, &h, nullptr) == 0 && h.has_cluster;
    if (answers && our_place(me, &h) && url_is_tls(me->calls.caller.url))
        tls_names_heard(me, &h);
    if (!answers || lists_id(&h, me->id) || !forming_stand_by(me, me->calls.caller.url, &h))
        calls_forget_caller(me);
}

/* Returns whether this node has --waiting, and knows of no loss of its data. Only a member's call
 * can tell such a node that it is a member which has lost its data. */
static bool is_unclaimed(const struct forming *f)
{
    return f->member->options.standby && !f->lost[0];
}

/* Returns whether the member that has called this node must be asked. The address may have been
 * used by one cluster, and is now meant for another, so the nodes of --join come first. */
static bool needs_caller(const struct forming *f)
{
    const struct member *me = f->member;
    if (f->mode == FORMING_JOIN)
        return me->joining.unanswered >= me->options.join_count;
    return founds(f) || f->replaces || is_unclaimed(f);
}

static void ask_caller(struct forming *f, uint64_t now_us)
{
    struct member *me = f->member;
    if (!me->calls.caller.url[0] || f->asks_caller || now_us < f->caller_due_us ||
        me->joining.added || !needs_caller(f))
        return;
    f->asks_caller = true;
    f->caller_due_us = now_us + FORMING_JOIN_US / 2;
    f->calls++;
    memcpy(f->caller_url, me->calls.caller.url, sizeof(f->caller_url));
    tls_names_visit(me, f->caller_url);
    peers_send_hello(me, me->calls.caller.url, nullptr, FORMING_ASK_TIMEOUT_MS, caller_answered, f);
}

static void note_verdict(struct forming *f)
{
    const bool forbidden = calls_judge(f->member) == FOUNDING_FORBIDDEN;
    if (forbidden && !f->forbidden) {
        MARK(FOUNDING_FORBIDDEN);
        log_warn("called", "what=\"a member of an existing cluster calls this node's address, so "
                           "the node bootstraps none\"");
    }
    f->forbidden = forbidden;
}

/* ---- life cycle ---- */

static void forming_due(void *argument)
{
    struct forming *f = argument;
    if (f->writing || member_stopping(f->member))
        return;
    ask_caller(f, clock_now_us());
    if (founds(f)) {
        note_verdict(f);
        ask_peers(f);
        loop_timer_at(f->timer,
                      clock_now_us() +
                          (calls_address_is_new(f->member) ? FORMING_ASK_NEW_US : FORMING_ASK_US));
        if (f->mode == FORMING_SOLO)
            form_if_agreed(f);
    } else if (f->member->options.join_count > 0 || f->replaces || is_unclaimed(f)) {
        if (f->member->options.join_count > 0)
            joining_ask(f->member);
        const bool eager = f->mode == FORMING_JOIN || is_unclaimed(f) ||
                           f->member->options.heal == MEMBER_HEAL_ALL;
        loop_timer_at(f->timer, clock_now_us() + (eager ? FORMING_JOIN_US : FORMING_STANDBY_US));
    }
}

bool forming_waits(const struct member *me)
{
    return me->forming && !me->forming->writing;
}

/* Such a node does not found a cluster by itself, because it knows of one whose members may only be down. */
static bool is_abandoned(const struct forming *f)
{
    const struct member *me = f->member;
    return f->founder && f->mode == FORMING_STANDBY && f->lost_cause != CAUSE_DISPLACED &&
           me->calls.called_us != 0 && calls_judge(me) == FOUNDING_ALLOWED;
}

int forming_describe(struct member *me, struct buf *out)
{
    const struct forming *f = me->forming;
    bool any = false;
    if (heal_refuses_clients(me))
        return heal_describe_task(me, out);
    if (!f) {
        buf_append_str(out, me->dropin ? dropin_describe(me) : "starting");
        return me->dropin ? CAUSE_NOT_OPEN : CAUSE_STARTING;
    }
    if (founds(f) && f->forbidden) {
        calls_describe(me, out);
        return CAUSE_CALLED;
    }
    if (is_abandoned(f)) {
        buf_append_str(out, "the members of an existing cluster have stopped calling this node. If "
                            "that cluster is still wanted, start them. Otherwise restart this "
                            "node, which then bootstraps a new one");
        return CAUSE_CALLED;
    }
    switch (f->mode) {
    case FORMING_SOLO: buf_append_str(out, "starting"); break;
    case FORMING_STANDBY:
        buf_append_str(out,
                       f->lost[0] ? f->lost : "this node waits until member add is run for it");
        return f->lost[0] ? f->lost_cause : CAUSE_AWAITS_ADDITION;
    case FORMING_JOIN:
        buf_printf(out, "this node is asking to join: %s",
                   me->joining.why[0] ? me->joining.why : "no answer yet");
        return CAUSE_JOINING;
    case FORMING_TOGETHER:
        for (uint32_t i = 0; i < f->peer_count; i++) {
            const struct forming_peer *p = &f->peers[i];
            if (!p->good) {
                buf_printf(out, "%swaiting for %s at %s, which %s", any ? "; " : "",
                           p->address.name, p->address.url,
                           p->why[0] ? p->why : "has not answered yet");
                any = true;
            }
        }
        if (!any)
            buf_append_str(out, "all nodes have answered; bootstrapping the cluster");
        break;
    }
    return CAUSE_STARTING;
}

void forming_hello(const struct member *me, struct hello *h)
{
    const struct forming *f = me->forming;
    if (!f)
        return;
    h->waits = !founds(f) || f->forbidden;
    h->count = me->options.cluster_count;
    memcpy(h->list, me->options.cluster, me->options.cluster_count * sizeof(h->list[0]));
    h->view = f->writing || calls_judge(me) == FOUNDING_ALLOWED ? f->view : no_view;
}

int forming_start(struct member *me, struct err *)
{
    struct forming *f = mem_zalloc(sizeof(*f));
    f->member = me;
    me->forming = f;
    member_enter(me, MEMBER_FORMING);
    f->timer = loop_timer_new(me->loop, forming_due, f);
    f->mode = me->options.standby          ? FORMING_STANDBY
              : me->options.join_count > 0 ? FORMING_JOIN
                                           : FORMING_TOGETHER;
    for (uint32_t i = 0; i < me->options.cluster_count; i++) {
        if (strcmp(me->options.cluster[i].name, me->options.name) != 0) {
            struct forming_peer *p = &f->peers[f->peer_count++];
            p->forming = f;
            p->address = me->options.cluster[i];
        }
    }
    if (f->mode == FORMING_TOGETHER && f->peer_count == 0)
        f->mode = FORMING_SOLO;
    f->founder = founds(f);
    calls_begin(me);
    loop_timer_at(f->timer, clock_now_us());
    return 0;
}

void forming_stop(struct member *me)
{
    struct forming *f = me->forming;
    if (!f)
        return;
    me->forming = nullptr;
    loop_timer_free(f->timer);
    f->stopped = true;
    forming_free(f); /* if calls are in flight, the last one frees it */
}
