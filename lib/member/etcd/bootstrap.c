/*
 * Turns a node of raftkv-etcd that has no cluster into a member. The member's id is not random: it
 * comes from etcd's files, from the flags, or from a leader's list of members. A node that has lost
 * its directory would get the same id again, so a node joins only under an id that no other node
 * has claimed.
 */
#include "lib/member/etcd/bootstrap.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/hash.h"
#include "lib/base/log.h"
#include "lib/member/etcd/dropin_internal.h"
#include "lib/member/etcd/preflight.h"
#include "lib/member/etcd_urls.h"
#include "lib/member/peer_urls.h"
#include "lib/net/url_etcd.h"
#include "lib/net/url_groups.h"

/* ---- the cluster that this node would found ---- */

enum { EMPTY_LOG_BYTES = 1 << 20 };

static void add_founder(struct membership *m, raft_id id, const char *url, bool learner)
{
    uint32_t i = m->configuration.count++;
    for (; i > 0 && m->configuration.members[i - 1].id > id; i--) {
        m->configuration.members[i] = m->configuration.members[i - 1];
        m->addresses[i] = m->addresses[i - 1];
    }
    m->configuration.index = 1;
    m->configuration.members[i] =
        (struct raft_member){.id = id, .flags = learner ? 0U : RAFT_VOTER};
    m->addresses[i] = (struct member_address){.id = id};
    snprintf(m->addresses[i].url, sizeof(m->addresses[i].url), "%s", url);
    membership_unclaim(&m->addresses[i]);
}

static int found_by_flags(struct dropin *d, struct err *err)
{
    const struct member_options *o = &d->member->options;
    const char *token = d->options->token ? d->options->token : "";
    for (uint32_t i = 0; i < o->cluster_count; i++) {
        const char *url = o->cluster[i].url;
        raft_id id = hash64(url, strlen(url), hash64(token, strlen(token), 0)) | 1;
        add_founder(&d->founders, id, url, false);
        if (strcmp(o->cluster[i].name, o->name) != 0)
            continue;
        if (strcmp(url, o->advertise) != 0 && !url_etcd_same_host(url, o->advertise))
            return err_set(
                err, ERR_USAGE,
                "--initial-cluster has %s at %s, but --initial-advertise-peer-urls has "
                "%s, and the hosts do not resolve to one address; give the same URL in both",
                o->name, url, o->advertise);
        d->id = id;
    }
    d->cluster = cluster_id_derive(membership_cluster_id(&d->founders), 0, 0);
    return 0;
}

static void set_attempt(struct dropin *d, uint64_t attempt)
{
    d->origin.attempt = attempt;
    d->cluster = cluster_id_derive(membership_cluster_id(&d->founders), d->cluster.hi, attempt);
}

[[gnu::format(printf, 3, 4)]] static void give_up(struct dropin *d, int code, const char *fmt, ...);

static void give_up(struct dropin *d, int code, const char *fmt, ...)
{
    struct err err = {.code = code};
    va_list ap;
    va_start(ap, fmt);
    vsnprintf(err.text, sizeof(err.text), fmt, ap);
    va_end(ap);
    member_give_up(d->member, &err);
}

/* `raftkv-etcd check` finds the disk without the image's temporary file, and without the empty log. */
static int judge_files(const struct dropin *d, struct err *err)
{
    struct preflight p = {.options = d->options,
                          .dir = etcd_dir_facts(d->reading.dir),
                          .image = etcd_image_facts(d->reading.image)};
    int code = data_dir_free_bytes(d->member->dir, &p.free_bytes, err);
    p.free_bytes += p.image->scratch_bytes + EMPTY_LOG_BYTES;
    return code ? code : preflight_judge(&p, err);
}

static void files_verified(struct dropin *d)
{
    const struct etcd_dir_facts *f = etcd_dir_facts(d->reading.dir);
    struct err err;
    d->origin.fingerprint = d->reading.fingerprint;
    int code = judge_files(d, &err);
    if (code != 0) {
        give_up(d, code == ERR_REMOVED ? ERR_USAGE : code, "%s", err.text);
        return;
    }
    if (d->options->force_new)
        add_founder(&d->founders, f->member_id, d->member->options.advertise, false);
    for (uint32_t i = 0; !d->options->force_new && i < f->member_count; i++)
        add_founder(&d->founders, f->members[i].id, f->members[i].url, f->members[i].learner);
    for (uint32_t i = 0; i < f->member_count; i++)
        peer_urls_set(d->member, f->peer_urls[i], PEER_URLS_FROM_FILES);
    d->id = f->member_id;
    for (const struct etcd_dir_member *m = f->members; m < f->members + f->member_count; m++)
        if (m->id != d->id)
            etcd_urls_inherit(d->member, m->id, m->name, m->client_urls);
    d->origin.tip = (struct log_tip){f->last_term, f->last_index};
    d->cluster.hi = f->cluster_id;
    set_attempt(d, d->origin.attempt > 0 ? d->origin.attempt : 1);
    dropin_wake(d);
}

int bootstrap_start(struct dropin *d, struct err *err)
{
    const struct member_etcd *o = d->options;
    struct directory found;
    /* Only another member could let this node in. */
    const bool can_join = o->existing && !o->cluster_flaw && d->member->options.cluster_count > 1;
    int code = directory_examine(o->data_dir, o->wal_dir, false, &found, err);
    d->origin.fingerprint = found.fingerprint;
    d->origin.tip = (struct log_tip){};
    d->origin.opened = 0;
    if (code == 0 && d->former_id != 0 && !can_join)
        code = err_copy(err, d->emptied.code, &d->emptied);
    else if (code == 0 && found.lost && (found.fingerprint != 0 || !can_join))
        code = directory_refuse_lost(o->data_dir, &found, err);
    else if (code == 0 && d->origin.fingerprint != 0)
        reader_thread_post(d, READING_IMAGE, files_verified);
    else if (code == 0 && o->cluster_flaw)
        code = err_set(err, ERR_USAGE, "%s", o->cluster_flaw);
    else if (code == 0 && o->existing && !can_join)
        code = err_set(
            err, ERR_USAGE,
            "%s has no data, and --initial-cluster has no other member that this one could join. "
            "Check --data-dir, or list the other members; to found an empty cluster, set "
            "--initial-cluster-state new",
            o->data_dir);
    else if (code == 0)
        code = found_by_flags(d, err);
    return code;
}

bool bootstrap_awaits_founders(const struct member *me)
{
    const struct dropin *d = me->dropin;
    return !member_has_replica(me) && d->founders.configuration.count > 0 &&
           d->origin.fingerprint == 0 && !d->options->existing;
}

/* ---- entering ---- */

static void cluster_written(struct work *w)
{
    struct dropin *d = ((struct disk_cluster *)w)->owner;
    struct member *me = d->member;
    char cluster[HEX128_BYTES], id[HEX64_BYTES];
    entry_unref(d->write.entry);
    if (d->stopped)
        return;
    me->id = d->id;
    log_info(d->founds ? "cluster formed" : "cluster entered", "cluster=%s id=%s",
             hex128(d->cluster, cluster), hex64(d->id, id));
    d->doing[0] = '\0';
    member_enter_cluster(me, d->cluster, d->founds ? &d->founders : nullptr);
    dropin_wake(d);
}

static void write_cluster(struct dropin *d)
{
    d->fenced = true;
    d->write =
        (struct disk_cluster){.work.done = cluster_written, .owner = d, .write.member_id = d->id};
    forming_write(d->member, &d->write, d->cluster, d->founds ? &d->founders : nullptr);
}

/* etcd is shut out first, because the others will rely on its log as it is now. */
static void enter(struct dropin *d, struct digest cluster, raft_id id)
{
    d->entering = true;
    d->founds = digest_equal(cluster, d->cluster) && membership_by_id(&d->founders, id);
    d->cluster = cluster;
    d->id = id;
    reader_thread_post(d, READING_ORIGIN, write_cluster);
}

static void start_again(struct dropin *d)
{
    give_up(d, ERR_AGAIN, "the conversion begins again");
}

void bootstrap_again(struct dropin *d, uint64_t attempt)
{
    if (d->reading.busy || d->origin.wipes)
        return;
    if (attempt > CLUSTER_ATTEMPTS_MAX) {
        give_up(d, ERR_CONFLICT, "the conversion was abandoned %d times", CLUSTER_ATTEMPTS_MAX);
        return;
    }
    log_warn(
        "conversion abandoned",
        "what=\"this member's cluster will never open, so it begins again from etcd's files\"");
    d->origin.attempt = attempt;
    ASSERT(member_service(d->member) == SERVICE_CLOSED); /* the next start deletes the files */
    d->origin.wipes = 1;
    reader_thread_post(d, READING_ORIGIN, start_again);
}

/* ---- deciding ---- */

static bool has_files(const struct dropin *d)
{
    return d->origin.fingerprint != 0;
}

/* Returns whether the node that has answered is in a cluster that this node could belong to. */
static bool has_our_cluster(const struct dropin *d, const struct surveyed *s)
{
    const struct digest theirs = s->hello.cluster;
    return s->answered && s->hello.has_cluster &&
           (!has_files(d) ||
            (theirs.hi == d->cluster.hi && cluster_attempt(theirs) >= d->origin.attempt));
}

/* Returns this node's member in the hello's list, or NULL. etcd's files name the member. Without
 * them it is the one at a URL of this node. */
static const struct member_address *place_in(const struct dropin *d, const struct hello *h)
{
    const struct member_address *self = membership_by_id(&d->founders, d->id);
    const char *own = peer_urls_of(d->member, self ? self->url : d->member->options.advertise);
    for (uint32_t i = 0; i < h->count; i++)
        if (has_files(d) ? h->list[i].id == d->id
                         : url_group_has(own, h->list[i].url) ||
                               strcmp(h->list[i].url, d->member->options.advertise) == 0)
            return &h->list[i];
    return nullptr;
}

static void refuse_claimed(struct dropin *d, const struct surveyed *s,
                           const struct member_address *place)
{
    char id[HEX64_BYTES];
    give_up(d, ERR_LOCKED,
            "%s knows member %s (%s), which has already run with another data directory. If that "
            "is lost, "
            "run etcdctl member remove and etcdctl member add, and start this node with an empty "
            "directory and --initial-cluster-state existing",
            s->asked.url, hex64(place->id, id), place->name);
}

/* Deleting member/ empties a member of etcd. RaftKV's files give way only once a leader has shown that a new member was
 * added at this URL. They are kept even then: the operator may have moved member/ aside in order to keep its data, and
 * that leader may have been restored from an older backup. */
static void replace_former(struct dropin *d, const struct member_address *place)
{
    if (!place || !membership_unclaimed(place) || place->id == d->former_id) {
        member_give_up(d->member, &d->emptied);
        return;
    }
    uint64_t now_s = clock_wall_ms() / 1000;
    d->entering = true;
    d->origin = (struct origin){.wipes = now_s > 1 ? now_s : 2};
    log_warn("former member moved",
             "what=\"member/ was emptied and the cluster has a new member at this URL; the former "
             "one's data is kept in raftkv/" FORMER_FOLDER ", which you can delete\"",
             d->origin.wipes);
    reader_thread_post(d, READING_ORIGIN, start_again);
}

static void follow_leader(struct dropin *d, const struct surveyed *s)
{
    const struct member_address *place = place_in(d, &s->hello);
    if (d->former_id != 0)
        replace_former(d, place);
    else if (!place)
        give_up(d, ERR_LOCKED,
                "the cluster at %s does not list this node; run etcdctl member add, and "
                "start this node with an empty directory",
                s->asked.url);
    else if (!membership_unclaimed(place))
        refuse_claimed(d, s, place);
    else
        enter(d, s->hello.cluster, place->id);
}

static bool is_voter(const struct dropin *d, raft_id id)
{
    return raft_configuration_is_voter(&d->founders.configuration, id);
}

/* Returns NULL if the node that was asked would found the same cluster, or has done so. */
static const char *disagreement(const struct dropin *d, const struct surveyed *s)
{
    if (!s->answered)
        return s->why;
    if (s->says.cluster.hi == 0)
        return "is reading etcd's files";
    if (s->says.cluster.hi != d->cluster.hi)
        return has_files(d) ? "has the data of another cluster, or none"
                            : "has etcd's data, or another --initial-cluster or token";
    if (!digest_equal(s->says.cluster, d->cluster))
        return "has another list of members; if this lasts, run etcd again until all members agree";
    if (s->hello.has_cluster && s->hello.count > 0 && !place_in(d, &s->hello))
        return "does not list this node";
    return nullptr;
}

static void found_if_agreed(struct dropin *d)
{
    uint32_t voters = 0, agreed = is_voter(d, d->id);
    struct buf missing;
    buf_init(&missing, sizeof(d->doing));
    for (uint32_t i = 0; i < d->founders.configuration.count; i++)
        voters += is_voter(d, d->founders.addresses[i].id);
    for (const struct surveyed *s = d->surveyed; s < d->surveyed + d->surveyed_count; s++) {
        const char *why = disagreement(d, s);
        if (why)
            buf_printf(&missing, "; %s %s", s->asked.url, why);
        agreed += !why && is_voter(d, s->asked.id);
    }
    if (agreed > voters / 2)
        enter(d, d->cluster, d->id);
    else
        dropin_doing(d, "waiting for %u of the %u voters%s%s", voters / 2 + 1, voters,
                     has_files(d) && !d->fenced ? ", and etcd can still be started here instead"
                                                : "",
                     missing.len > 0 ? (const char *)missing.data : "");
    buf_release(&missing);
}

static bool has_contact(const struct membership *m, const struct member_address *a)
{
    for (uint32_t i = 0; i < m->configuration.count; i++)
        if (m->addresses[i].id == a->id || strcmp(m->addresses[i].url, a->url) == 0)
            return true;
    return false;
}

/* The leader may have joined after this node's --initial-cluster was written, so the next round also asks the members
 * that the answers list. */
static void note_listed_members(struct dropin *d)
{
    struct membership *m = &d->contacts;
    *m = d->founders;
    for (const struct surveyed *s = d->surveyed; s < d->surveyed + d->surveyed_count; s++) {
        for (uint32_t i = 0; has_our_cluster(d, s) && i < s->hello.count; i++) {
            const struct member_address *a = &s->hello.list[i];
            if (a->id != 0 && a != place_in(d, &s->hello) && !has_contact(m, a) &&
                m->configuration.count < RAFT_MEMBERS_MAX)
                add_founder(m, a->id, a->url, false);
        }
    }
}

static bool may_found(struct dropin *d)
{
    const enum founding_verdict verdict = calls_judge(d->member);
    struct buf why;
    if (verdict == FOUNDING_FORBIDDEN) {
        buf_init(&why, sizeof(d->doing));
        calls_describe(d->member, &why);
        dropin_doing(d, "%s", (const char *)why.data);
        buf_release(&why);
    }
    return verdict == FOUNDING_ALLOWED;
}

/* Decides how this node starts, from the answers of the survey. Only a leader is sure to know every
 * claim. Without one, a majority of the founders has to suffice, because the cluster may need this
 * node for its first election. */
void bootstrap_surveyed(struct dropin *d)
{
    const struct surveyed *end = d->surveyed + d->surveyed_count;
    for (const struct surveyed *s = d->surveyed; s < end; s++) {
        if (has_our_cluster(d, s) && s->says.leads) {
            follow_leader(d, s);
            return;
        }
    }
    if (d->options->existing && !has_files(d)) {
        note_listed_members(d);
        dropin_doing(d, "waiting for a leader among the members of --initial-cluster%s%s",
                     d->former_id != 0 ? "; " : "", d->emptied.text);
        return;
    }
    bool awaited = false; /* a cluster that has been founded has a free place for this node */
    for (const struct surveyed *s = d->surveyed; s < end; s++) {
        const struct member_address *place =
            has_our_cluster(d, s) ? place_in(d, &s->hello) : nullptr;
        if (place && !membership_unclaimed(place)) {
            refuse_claimed(d, s, place);
            return;
        }
        awaited |= place != nullptr;
        if (has_files(d) && s->answered && s->says.cluster.hi == d->cluster.hi &&
            cluster_attempt(s->says.cluster) > d->origin.attempt)
            set_attempt(d, cluster_attempt(s->says.cluster));
    }
    if (has_files(d) || awaited || may_found(d))
        found_if_agreed(d);
}

/* The survey shows whether the caller's cluster knows a member at this node's URL. */
static void note_caller(struct dropin *d)
{
    const struct member_address *caller = &d->member->calls.caller;
    struct membership *m = &d->contacts;
    if (has_files(d) || d->options->existing || d->unanswered > 0)
        return;
    *m = d->founders;
    if (caller->id != 0 && !has_contact(m, caller) && m->configuration.count < RAFT_MEMBERS_MAX)
        add_founder(m, caller->id, caller->url, false);
    calls_forget_caller(d->member);
}

void bootstrap_iterate(struct dropin *d)
{
    note_caller(d);
    if (d->id == 0)
        dropin_doing(d, "reading etcd's files: %u%%",
                     __atomic_load_n(&d->reading.share, __ATOMIC_RELAXED) / 10);
    else if (!d->entering)
        survey_begin(d, d->contacts.configuration.count > 0 ? &d->contacts : &d->founders, nullptr);
}
