/*
 * The calls that wait for disk space to be freed: Defragment, and a physical compaction. The history
 * is trimmed and kv.db shrinks in the background, so these calls only speed that up and wait:
 *
 *   TRIMMING --the floor has reached the compaction--> REMOVING --its events have left kv.db--> SHRINKING
 *
 * A physical compaction ends before the last stage. A call never succeeds before its work is done,
 * and fails if that work stands still for a cause that may last.
 *
 * A compaction keeps the events of its own version, with the values that they have replaced. If those
 * are large, Defragment asks the leader to trim them too.
 *
 * Whenever kv.db has shrunk, the log gives up its tail too if that is the larger of the two.
 */
#include <string.h>

#include "lib/base/clock.h"
#include "lib/base/hash.h"
#include "lib/base/mem.h"
#include "lib/member/maintenance.h"
#include "lib/member/snapshots_internal.h"

enum {
    DEFRAGMENT_CALLS_MAX = 64,
    DEFRAGMENT_ASK_MS = 500, /* between two requests to the leader, and the timeout of each */
    /* A call fails if it has made no progress for this long and the cause is known. That is shorter
     * than etcdctl's default timeout, so that the operator sees the cause. */
    DEFRAGMENT_STALL_US = 3000000,
    /* The same for a floor that stays without a known cause. */
    DEFRAGMENT_UNEXPLAINED_US = 30000000,
};

enum defragment_stage { DEFRAGMENT_TRIMMING, DEFRAGMENT_REMOVING, DEFRAGMENT_SHRINKING };

struct defragment_call {
    struct defragment_call *next;
    struct api_call *call;
    bool shrinks;
    enum defragment_stage stage;
    kv_version compaction; /* the floor must reach this version */
    kv_version floor;      /* as last seen while TRIMMING */
    raft_index index; /* the entry that must be applied while TRIMMING, and flushed afterwards */
    uint64_t request; /* for machine_shrunk */
    uint64_t progress_us, deadline_us, ask_us;
};

/* ---- the log ---- */

/* A follower that needs the tail would get a snapshot instead, which is smaller. The leader still
 * keeps what a member lacks that is only a moment behind. */
static raft_index needless_log(struct member *me, const struct machine_stats *m)
{
    const struct raft *raft = replica_raft(me->replica);
    const struct raft_configuration *c = raft_configuration_latest(raft);
    raft_index index = m->checkpointed;
    struct disk_stats d;
    disk_stats(me->disk, &d);
    if (d.log.file_bytes <= m->kv_bytes)
        return 0;
    for (uint32_t i = 0; i < c->count && raft_state(raft) == RAFT_LEADER; i++) {
        raft_id id = c->members[i].id;
        if (id != me->id && availability_answers(me, id) && raft_match_index(raft, id) < index)
            index = raft_match_index(raft, id);
    }
    return index;
}

raft_index defragment_shed(struct member *me, const struct machine_stats *m)
{
    if (!me->snapshots)
        return 0;
    struct defragment *d = &me->snapshots->defragment;
    if (d->shrinks != m->shrinks) {
        d->shrinks = m->shrinks;
        d->shed = needless_log(me, m);
    }
    return d->shed > raft_snapshot_index(replica_raft(me->replica)) ? d->shed : 0;
}

/* ---- the events of a compaction's own version ---- */

/* The header with which a hello asks a member to complete the compaction at the given version. */
static const char trim_header[] = "RaftKV-Trim";

void defragment_told(struct member *me, const struct http_request *hello)
{
    const char *text = http_request_header(hello, trim_header, nullptr);
    kv_version version;
    if (text && member_has_replica(me) && hex64_parse(text, strlen(text), &version) == 0 &&
        version == replica_header(me->replica)->compacted)
        replica_complete_compaction(me->replica);
}

/* Ignores the reply to a request to trim. The floor shows whether the request has had its
 * effect. */
static void ignore_reply(void *, const struct http_result *)
{
}

static void ask_to_trim(struct member *me, struct defragment_call *c, uint64_t now_us)
{
    const struct member_address *leader = member_leader(me);
    char text[HEX64_BYTES];
    const struct http_header headers[] = {{trim_header, hex64(c->compaction, text)},
                                          {nullptr, nullptr}};
    replica_complete_compaction(me->replica);
    if (!leader || leader->id == me->id || now_us < c->ask_us)
        return;
    c->ask_us = now_us + DEFRAGMENT_ASK_MS * UINT64_C(1000);
    peers_send_hello(me, leader->url, headers, DEFRAGMENT_ASK_MS, ignore_reply, nullptr);
}

/* ---- calls ---- */

/* Returns whether the history has been trimmed for this call. Defragment concerns the last
 * compaction that was committed when the call began. */
static bool is_trimmed(struct member *me, struct defragment_call *c, uint64_t now_us)
{
    const struct state_header *h = replica_header(me->replica);
    if (h->floor != c->floor)
        c->progress_us = now_us;
    c->floor = h->floor;
    if (replica_applied_index(me->replica) < c->index)
        return false;
    if (c->compaction == 0 && me->options.etcd)
        c->compaction = h->compacted;
    if (c->shrinks && c->compaction > h->floor && c->compaction == h->compacted &&
        c->compaction == me->large_compaction)
        ask_to_trim(me, c, now_us);
    return h->floor >= c->compaction ||
           (h->compacted >= c->compaction && (h->floor >= replica_compaction_floor(me->replica) ||
                                              h->history_bytes == h->floor_bytes));
}

/* Returns 0 if the call's work is done, ERR_AGAIN if it goes on, or the error of the copy. */
static int advance(struct member *me, struct defragment_call *c, uint64_t now_us, struct err *err)
{
    struct machine_stats m;
    if (c->stage == DEFRAGMENT_SHRINKING)
        return machine_shrunk(me->machine, c->request, err);
    if (c->stage == DEFRAGMENT_TRIMMING) {
        if (!is_trimmed(me, c, now_us))
            return ERR_AGAIN;
        c->stage = DEFRAGMENT_REMOVING;
        c->progress_us = now_us;
        c->index = replica_applied_index(me->replica);
        machine_flush_soon(me->machine, c->index);
    }
    machine_stats(me->machine, &m);
    if (m.flushed < c->index || (m.untrimmed > 0 && m.untrimmed <= c->floor))
        return ERR_AGAIN;
    if (!c->shrinks)
        return 0;
    c->stage = DEFRAGMENT_SHRINKING;
    space_poll(me, now_us); /* measures the room for the copy */
    c->request = machine_shrink(me->machine);
    return ERR_AGAIN;
}

/* Returns why the call should wait no longer, or NULL. */
static const char *obstacle(struct member *me, const struct defragment_call *c, uint64_t now_us)
{
    struct machine_stats m;
    if (now_us >= c->deadline_us)
        return "the call's time has run out; the work continues in the background";
    if (now_us < c->progress_us + DEFRAGMENT_STALL_US)
        return nullptr;
    machine_stats(me->machine, &m);
    if (m.flush_failing ||
        (c->stage == DEFRAGMENT_TRIMMING && replica_space(me->replica) == PEER_SPACE_NONE))
        return "this member's disk is full; free some space on it";
    if (c->stage != DEFRAGMENT_TRIMMING || replica_applied_index(me->replica) < c->index)
        return nullptr;
    if (!member_leader(me))
        return "the cluster has no leader to trim the history; try again when it has one";
    if (state_feeds(replica_header(me->replica)))
        return "the history is kept for a standby or a move that has not received it; try again "
               "when that has caught up";
    if (now_us >= c->progress_us + DEFRAGMENT_UNEXPLAINED_US)
        return "the leader does not trim the history; check that it runs raftkv-etcd, and that a "
               "majority has free disk space";
    return nullptr;
}

void defragment_iterate(struct member *me, uint64_t now_us)
{
    if (!me->snapshots || replica_installing(me->replica))
        return;
    for (struct defragment_call **at = &me->snapshots->defragment.calls, *c;
         (c = *at) != nullptr;) {
        struct err err;
        bool gone = c->call->responder->gone(c->call);
        int code = gone ? 0 : advance(me, c, now_us, &err);
        const char *why = code == ERR_AGAIN ? obstacle(me, c, now_us) : code ? err.text : nullptr;
        if (code == ERR_AGAIN && !why) {
            at = &c->next;
            continue;
        }
        *at = c->next;
        space_poll(me, now_us); /* compacts the log */
        if (gone)
            api_refuse(c->call, ERR_AGAIN, "the client has gone");
        else if (why)
            api_refuse(c->call, ERR_CONFLICT, "the space has not been freed, because %s", why);
        else
            api_finish(c->call, &(struct api_response){.error = nullptr});
        mem_free(c);
    }
}

void defragment_restart(struct snapshots *s)
{
    for (struct defragment_call *c = s->defragment.calls; c; c = c->next) {
        c->stage = DEFRAGMENT_TRIMMING;
        c->progress_us = clock_now_us();
    }
}

void defragment_drop(struct snapshots *s, int code, const char *why)
{
    struct defragment_call *c;
    while ((c = s->defragment.calls) != nullptr) {
        s->defragment.calls = c->next;
        api_refuse(c->call, code, "%s", why);
        mem_free(c);
    }
}

static void enlist(struct member *me, struct defragment_call c)
{
    unsigned count = 0;
    if (!member_has_replica(me)) {
        api_refuse(c.call, ERR_SHUTTING_DOWN, "this node is shutting down");
        return;
    }
    struct defragment *d = &me->snapshots->defragment;
    for (const struct defragment_call *other = d->calls; other; other = other->next)
        count++;
    if (count == DEFRAGMENT_CALLS_MAX) {
        api_refuse(c.call, ERR_OVERLOADED, "too many calls wait for this node to free disk space");
        return;
    }
    c.next = d->calls;
    c.progress_us = clock_now_us();
    d->calls = mem_dup(&c, sizeof(c));
}

void member_defragment(struct member *me, struct api_call *call)
{
    struct defragment_call c = {.call = call, .shrinks = true, .deadline_us = UINT64_MAX};
    if (member_has_replica(me)) { /* a follower answers a write before it hears of the commit */
        const struct snapshots *s = me->snapshots;
        replica_commit_reported(me->replica, s->noted_commit, s->noted_term, clock_now_us());
        c.index = raft_commit_index(replica_raft(me->replica));
    }
    enlist(me, c);
}

void member_await_compaction(struct member *me, struct api_call *call)
{
    const struct api_request *q = &call->request;
    uint64_t deadline_us = q->timeout_ms ? q->received_us + q->timeout_ms * 1000 : UINT64_MAX;
    if (member_has_replica(me) && !me->options.etcd)
        api_finish(call, &(struct api_response){.error = nullptr});
    else
        enlist(me, (struct defragment_call){
                       .call = call, .compaction = q->version, .deadline_us = deadline_us});
}
