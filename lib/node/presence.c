/*
 * Who of the members is there, in words: for the log, for /health and /readyz, and for clients that
 * find no leader.
 *
 * Only a leader hears from all. What it finds it tells its followers with each heartbeat, so that
 * any member says the same of the cluster.
 */
#include <stdio.h>
#include <string.h>

#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/node/node_internal.h"

enum {
    PRESENCE_ALONE_TIMEOUTS = 3, /* election timeouts without a leader: more than an election */
    PRESENCE_AGAIN_US = 60000000,
    PRESENCE_TEXT_BYTES = LIMIT_NAME_BYTES + 128,
};

static const struct {
    const char *one, *several;
} words[HTTP_TROUBLES] = {
    [HTTP_NO_TROUBLE] = {"does not answer", "do not answer"},
    [HTTP_SILENT] = {"does not answer", "do not answer"},
    [HTTP_CLOSED] = {"refuses connections", "refuse connections"},
    [HTTP_NO_NAME] = {"has an address that cannot be resolved",
                      "have addresses that cannot be resolved"},
    [HTTP_NO_ROUTE] = {"cannot be reached", "cannot be reached"},
};

static const struct raft_configuration *members(const struct node *n)
{
    return raft_configuration_latest(replica_raft(n->replica));
}

/* ---- what a leader finds ---- */

static const enum peer_trouble condition_troubles[PEER_CONDITIONS] = {
    [PEER_DIVERGED] = PEER_DIFFERS,
    [PEER_STATE_HANGS] = PEER_SLOW,
    [PEER_LOG_HANGS] = PEER_STALLED,
};

/* Returns whether so many voters' disks are full that no majority is left. */
static bool majority_full(const struct node *n)
{
    const struct raft_configuration *c = raft_configuration_latest(replica_raft(n->replica));
    uint32_t voters = 0, with_room = 0;
    for (uint32_t i = 0; i < c->count; i++) {
        if (c->members[i].flags & RAFT_VOTER) {
            voters++;
            with_room += replica_room_of(n->replica, c->members[i].id) == PEER_ROOM;
        }
    }
    return with_room <= voters / 2;
}

/* Of several troubles, the one that most keeps the member from confirming writes. */
static enum peer_trouble trouble_of(const struct node *n, const struct raft_progress_view *v,
                                    uint64_t now_us)
{
    enum peer_trouble told = condition_troubles[replica_condition_of(n->replica, v->id, now_us)];
    bool is_self = v->id == n->id;
    if (!is_self && now_us > v->awaited_us + n->options.election_timeout_ms * 1000)
        return PEER_SILENT;
    if (!is_self && v->last_contact_us == 0) { /* not heard yet: as it was */
        enum peer_trouble before = peer_trouble_of(&n->presence.troubles, v->id);
        return before == PEER_BLOCKED ? PEER_WELL : before;
    }
    if (replica_room_of(n->replica, v->id) != PEER_ROOM)
        return PEER_FULL;
    if (told == PEER_STALLED)
        return told;
    /* Full disks are reported for their members, and already explain why nothing commits. */
    if (is_self && n->presence.obstacle != REPLICA_NO_OBSTACLE && !majority_full(n))
        return PEER_BLOCKED;
    if (is_self)
        return told;
    return v->next < raft_first_index(replica_raft(n->replica)) ? PEER_BEHIND : told;
}

static void look_as_leader(struct node *n, uint64_t now_us)
{
    struct raft_progress_view views[RAFT_MEMBERS_MAX];
    uint32_t count = raft_progress(replica_raft(n->replica), views);
    struct peer_troubles found = {0};
    char text[PEER_TROUBLES_BYTES];
    n->presence.obstacle = replica_obstacle(n->replica, now_us);
    for (uint32_t i = 0; i < count; i++) {
        enum peer_trouble what = trouble_of(n, &views[i], now_us);
        if (what != PEER_WELL) {
            found.of[found.count].id = views[i].id;
            found.of[found.count++].what = what;
        }
    }
    n->presence.troubles = found;
    peer_troubles_write(&found, text);
    peer_transport_troubles(n->transport, text);
}

/* An obstacle may last only milliseconds, and followers must not report it for a second. */
void presence_turn(struct node *n, uint64_t now_us)
{
    if (raft_state(replica_raft(n->replica)) == RAFT_LEADER &&
        replica_obstacle(n->replica, now_us) != n->presence.obstacle)
        look_as_leader(n, now_us);
}

void presence_told(struct node *n, const char *troubles)
{
    if (troubles)
        peer_troubles_read(troubles, &n->presence.troubles);
    else /* it does not tell: nobody is back for that */
        n->presence.troubles.count = n->presence.said.count = 0;
}

/* ---- what follows from it ---- */

bool presence_answers(const struct node *n, raft_id id)
{
    return peer_trouble_of(&n->presence.troubles, id) != PEER_SILENT;
}

bool presence_takes(const struct node *n, raft_id id)
{
    return presence_answers(n, id) && peer_trouble_of(&n->presence.troubles, id) != PEER_FULL;
}

bool presence_counts(const struct node *n, raft_id id)
{
    enum peer_trouble what = peer_trouble_of(&n->presence.troubles, id);
    return what != PEER_SILENT && what != PEER_BEHIND && what != PEER_STALLED;
}

bool presence_lacks_state(const struct node *n)
{
    raft_id leader = raft_leader(replica_raft(n->replica));
    return leader != 0 && leader != n->id &&
           peer_trouble_of(&n->presence.troubles, n->id) == PEER_BEHIND;
}

bool presence_writable(const struct node *n)
{
    const struct raft_configuration *c = members(n);
    raft_id leader = raft_leader(replica_raft(n->replica));
    uint32_t voters = 0, able = 0;
    for (uint32_t i = 0; i < c->count; i++) {
        enum peer_trouble what = peer_trouble_of(&n->presence.troubles, c->members[i].id);
        bool confirms = what == PEER_WELL || what == PEER_SLOW || what == PEER_DIFFERS;
        if (!confirms && c->members[i].id == leader)
            return false;
        if (c->members[i].flags & RAFT_VOTER) {
            voters++;
            able += confirms;
        }
    }
    return leader != 0 && able > voters / 2;
}

/* ---- in words ---- */

static const char *const obstacle_words[REPLICA_OBSTACLES] = {
    [REPLICA_NO_OBSTACLE] = "its /health gives the reason", /* as a follower knows it */
    [REPLICA_HANDS_OVER] = "it is transferring leadership",
    [REPLICA_BUFFER_FULL] = "its write buffer is full until kv.db has taken more of it",
    [REPLICA_BACKLOG] = "too many earlier writes are not applied yet",
    [REPLICA_NOT_READY] = "a majority has not stored the first entry of its term yet",
    [REPLICA_NO_COMMIT] = "a majority has stored no new entry for two election timeouts",
};

static void describe_one(const struct node *n, raft_id id, enum peer_trouble what, char *out,
                         size_t bytes)
{
    const char *name = node_member_name(n, id);
    bool leads = raft_state(replica_raft(n->replica)) == RAFT_LEADER;
    if (what == PEER_FULL)
        snprintf(out, bytes, "the disk of %s is nearly full", name);
    else if (what == PEER_BEHIND)
        snprintf(out, bytes, "%s waits for a copy of the state, and counts for no write", name);
    else if (what == PEER_STALLED)
        snprintf(out, bytes, "the disk of %s does not answer, so it confirms no write", name);
    else if (what == PEER_SLOW)
        snprintf(out, bytes, "%s cannot bring its kv.db up to date: its disk hangs or is too slow",
                 name);
    else if (what == PEER_DIFFERS)
        snprintf(out, bytes, "the state of %s differs from that of a majority", name);
    else if (what == PEER_BLOCKED)
        snprintf(out, bytes, "the leader %s cannot commit writes: %s", name,
                 obstacle_words[leads ? n->presence.obstacle : REPLICA_NO_OBSTACLE]);
    else if (leads)
        snprintf(out, bytes, "%s %s", name, words[peer_transport_trouble(n->transport, id)].one);
    else
        snprintf(out, bytes, "%s does not answer the leader", name);
}

bool presence_describe(const struct node *n, void (*line)(void *argument, const char *text),
                       void *argument)
{
    const struct peer_troubles *t = &n->presence.troubles;
    char text[PRESENCE_TEXT_BYTES];
    bool any = false;
    for (uint32_t i = 0; i < t->count && raft_leader(replica_raft(n->replica)) != 0; i++) {
        if (raft_configuration_find(members(n), t->of[i].id)) {
            describe_one(n, t->of[i].id, t->of[i].what, text, sizeof(text));
            line(argument, text);
            any = true;
        }
    }
    return any;
}

/* "n2, n3 refuse connections; n4 does not answer" */
static void describe_missing(const struct node *n, char *out, size_t bytes)
{
    const struct raft_configuration *c = members(n);
    size_t len = 0;
    for (int what = HTTP_SILENT; what < HTTP_TROUBLES; what++) {
        uint32_t count = 0;
        for (uint32_t i = 0; i < c->count && len < bytes; i++) {
            raft_id id = c->members[i].id;
            if (c->members[i].flags & RAFT_VOTER && id != n->id &&
                (int)peer_transport_trouble(n->transport, id) == what) {
                len += (size_t)snprintf(out + len, bytes - len, "%s%s",
                                        count++ > 0 ? ", "
                                        : len > 0   ? "; "
                                                    : "",
                                        node_member_name(n, id));
            }
        }
        if (count > 0 && len < bytes) {
            len += (size_t)snprintf(out + len, bytes - len, " %s",
                                    count > 1 ? words[what].several : words[what].one);
        }
    }
}

bool presence_majority_missing(const struct node *n, char *out, size_t bytes)
{
    const struct raft_configuration *c = members(n);
    const struct raft_member *self = raft_configuration_find(c, n->id);
    uint32_t voters = 0, up = 0, needed;
    char missing[RAFT_MEMBERS_MAX * (LIMIT_NAME_BYTES + 2)] = "";
    /* Others ask nobody for a vote, and so do not know. */
    if (raft_leader(replica_raft(n->replica)) != 0 || !self || !(self->flags & RAFT_VOTER))
        return false;
    for (uint32_t i = 0; i < c->count; i++) {
        if (c->members[i].flags & RAFT_VOTER) {
            raft_id id = c->members[i].id;
            voters++;
            up += id == n->id || peer_transport_trouble(n->transport, id) == HTTP_NO_TROUBLE;
        }
    }
    needed = voters / 2 + 1;
    if (up >= needed)
        return false;
    describe_missing(n, missing, sizeof(missing));
    snprintf(out, bytes, "%u of %u voters answer%s, %u are needed: %s", up, voters,
             up == 1 ? "s" : "", needed, missing);
    return true;
}

/* ---- the log ---- */

static void say_change(struct node *n, raft_id id, enum peer_trouble before, enum peer_trouble now)
{
    static const struct {
        const char *begins, *ends;
    } events[PEER_TROUBLE_KINDS] = {
        [PEER_SILENT] = {"member silent", "member back"},
        [PEER_FULL] = {"member full", "member has room"},
        [PEER_BEHIND] = {"member behind", "member caught up"},
        [PEER_STALLED] = {"member disk hangs", "member disk answers"},
        [PEER_SLOW] = {"member flush hangs", "member flushes"},
        [PEER_DIFFERS] = {"member differs", "member agrees"},
        [PEER_BLOCKED] = {"writes blocked", "writes resume"},
    };
    char text[PRESENCE_TEXT_BYTES], quoted[2 * sizeof(text)];
    const char *name = node_member_name(n, id);
    if (now == PEER_WELL) {
        log_info(events[before].ends, "who=%s", name);
        return;
    }
    describe_one(n, id, now, text, sizeof(text));
    log_warn(events[now].begins, "who=%s what=%s", name, log_quote(text, quoted, sizeof(quoted)));
}

static void say_changes(struct node *n)
{
    const struct raft_configuration *c = members(n);
    for (uint32_t i = 0; i < c->count; i++) {
        raft_id id = c->members[i].id;
        enum peer_trouble before = peer_trouble_of(&n->presence.said, id);
        enum peer_trouble now = peer_trouble_of(&n->presence.troubles, id);
        /* A node reports its own disk and state elsewhere. */
        if (now != before &&
            (id != n->id || now == PEER_BLOCKED || (before == PEER_BLOCKED && now == PEER_WELL)))
            say_change(n, id, before, now);
    }
    n->presence.said = n->presence.troubles;
}

static void say_alone(struct node *n, uint64_t now_us)
{
    struct presence *p = &n->presence;
    char text[sizeof(p->why)], quoted[2 * sizeof(text)];
    if (p->alone_us == 0)
        p->alone_us = now_us;
    if (now_us < p->alone_us + PRESENCE_ALONE_TIMEOUTS * n->options.election_timeout_ms * 1000 ||
        !presence_majority_missing(n, text, sizeof(text)) ||
        (strcmp(text, p->why) == 0 && now_us < p->why_us + PRESENCE_AGAIN_US))
        return;
    snprintf(p->why, sizeof(p->why), "%s", text);
    p->why_us = now_us;
    log_warn("no leader", "what=%s", log_quote(text, quoted, sizeof(quoted)));
}

void presence_look(struct node *n, uint64_t now_us)
{
    const struct raft *raft = n->replica ? replica_raft(n->replica) : NULL;
    if (!raft || n->phase == NODE_STOPPING || replica_removed(n->replica))
        return;
    if (raft_state(raft) == RAFT_LEADER)
        look_as_leader(n, now_us);
    if (raft_leader(raft) != 0) {
        n->presence.alone_us = 0;
        n->presence.why[0] = '\0';
        say_changes(n);
    } else {
        say_alone(n, now_us);
    }
}
