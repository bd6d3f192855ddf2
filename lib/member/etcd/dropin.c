/* The life cycle and the periodic work of a member of raftkv-etcd; see dropin_internal.h. */
#include <stdio.h>
#include <string.h>

#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/member/etcd/dropin_internal.h"

enum {
    DROPIN_BUSY_US = 100000,
    DROPIN_IDLE_US = 1000000,
    DROPIN_SAY_US = 5000000,
    DROPIN_SEAL_US = 10000000,
    DROPIN_ENTRY_US = 30000000,
};

/* ---- what it is doing ---- */

static enum state_stage stage_of(const struct member *me)
{
    return member_has_replica(me) ? (enum state_stage)replica_header(me->replica)->stage
                                  : STAGE_NEW;
}

bool dropin_closed(const struct member *me)
{
    return me->dropin && stage_of(me) != STAGE_OPEN;
}

bool dropin_has_opened(const struct member *me)
{
    return me->dropin->origin.opened != 0;
}

const char *dropin_describe(const struct member *me)
{
    return me->dropin->doing[0] ? me->dropin->doing : "the cluster is starting";
}

void dropin_doing(struct dropin *d, const char *fmt, ...)
{
    char quoted[2 * sizeof(d->doing)];
    uint64_t now_us = clock_now_us();
    va_list ap;
    va_start(ap, fmt);
    vsnprintf(d->doing, sizeof(d->doing), fmt, ap);
    va_end(ap);
    if (d->doing_said_us == 0 || now_us - d->doing_said_us >= DROPIN_SAY_US) {
        d->doing_said_us = now_us;
        log_info("not serving yet", "what=%s", log_quote(d->doing, quoted, sizeof(quoted)));
    }
}

/* ---- a leader's entries ---- */

bool dropin_may_decide(const struct dropin *d)
{
    const struct replica *replica = d->member->replica;
    const struct raft *raft = replica_raft(replica);
    return !d->waits && !member_stopping(d->member) && raft_leader_ready(raft) &&
           !raft_handing_over(raft) && !replica_installing(replica) &&
           raft_term_at(raft, replica_applied_index(replica)) == raft_term_current(raft) &&
           !replica_gated(replica);
}

bool dropin_propose(struct dropin *d, struct command *command, struct replica_answer *refusal)
{
    struct replica *replica = d->member->replica;
    uint64_t now_us = clock_now_us();
    raft_id leader;
    if (replica_route_write(replica, command_encoded_bytes(command), command_need(command), true,
                            &leader, refusal) != REPLICA_HERE ||
        !replica_admits(replica, command, refusal))
        return false;
    d->waits = true;
    d->request = (struct replica_request){
        .write = true, .received_us = now_us, .deadline_us = now_us + DROPIN_ENTRY_US};
    replica_write_request(replica, &d->request, command, now_us);
    return true;
}

bool dropin_answered(struct member *me, struct replica_request *r, const struct replica_answer *a)
{
    struct dropin *d = me->dropin;
    struct err err;
    if (!d || r != &d->request)
        return false;
    d->waits = false;
    if (a->code == 0 && a->result.status == ERR_BAD_REQUEST && dropin_closed(me)) {
        err_set(&err, ERR_CORRUPT, "a page of etcd's data in %s does not fit the pages before it",
                d->options->data_dir);
        member_give_up(me, &err);
    } else if (a->code == 0 && a->result.status == 0) {
        dropin_wake(d);
    }
    return true;
}

/* ---- periodic work ---- */

void dropin_wake(struct dropin *d)
{
    if (!d->stopped)
        loop_timer_at(d->timer, 0);
}

void dropin_surveyed(struct dropin *d)
{
    const enum member_service service = member_service(d->member);
    if (!member_has_replica(d->member)) {
        bootstrap_surveyed(d);
        return;
    }
    if (service == SERVICE_REPAIRING)
        return;
    if (service == SERVICE_CLOSED)
        conversion_surveyed(d);
    claims_surveyed(d);
}

/* The seal follows the data, so that a copy of member/ that lacks later writes is recognised. */
static void keep_sealed(struct dropin *d, uint64_t now_us)
{
    const raft_index applied = replica_applied_index(d->member->replica);
    if (d->reading.busy)
        return;
    if (!d->origin.opened) { /* unlike the seal, this must not fail */
        d->origin.opened = 1;
        reader_thread_post(d, READING_ORIGIN, dropin_wake);
    } else if (now_us >= d->seal_due_us && applied != d->sealed_index) {
        d->sealed_index = applied;
        d->seal_due_us = now_us + DROPIN_SEAL_US;
        reader_thread_post(d, READING_SEAL, dropin_wake);
    }
}

static void timer_due(void *dropin)
{
    struct dropin *d = dropin;
    struct member *me = d->member;
    uint64_t now_us = clock_now_us();
    bool busy = dropin_closed(me) || d->options->quota_bytes > 0;
    if (member_is_ending(me))
        return;
    if (!member_has_replica(me)) {
        bootstrap_iterate(d);
    } else if (member_paused(me) || member_service(me) == SERVICE_REPAIRING) {
        busy = true;
    } else if (member_service(me) == SERVICE_CLOSED) {
        conversion_iterate(d);
        claims_iterate(d);
    } else {
        keep_sealed(d, now_us);
        busy |= claims_iterate(d);
        retention_iterate(d, now_us);
        key_count_iterate(d, now_us);
    }
    loop_timer_at(d->timer, now_us + (busy ? DROPIN_BUSY_US : DROPIN_IDLE_US));
}

void dropin_members_changed(struct member *me)
{
    if (me->dropin)
        dropin_wake(me->dropin);
}

/* ---- life cycle ---- */

struct dropin *dropin_new(struct member *me)
{
    struct dropin *d = mem_zalloc(sizeof(*d));
    d->member = me;
    d->options = me->options.etcd;
    d->timer = loop_timer_new(me->loop, timer_due, d);
    return d;
}

int dropin_open_log(struct member *me, struct err *err)
{
    int code = log_store_open(me->dir, DROPIN_LOG_NAME, &me->log_store, &me->stored, err);
    return code == 0 && me->stored.has_cluster ? origin_verify(me->dropin, err) : code;
}

int dropin_prepare(struct member *me, struct err *err)
{
    return origin_prepare(me->dropin, err);
}

int dropin_start(struct member *me, struct err *err)
{
    member_enter(me, MEMBER_FORMING);
    calls_begin(me);
    dropin_wake(me->dropin);
    return bootstrap_start(me->dropin, err);
}

void dropin_leave(struct dropin *d)
{
    if (!d)
        return;
    d->stopped = true;
    d->seals_at_close = !dropin_closed(d->member) && !d->member->failed;
    __atomic_store_n(&d->reading.cancelled, true, __ATOMIC_RELAXED);
    loop_timer_at(d->timer, UINT64_MAX);
}

void dropin_close(struct dropin *d)
{
    if (!d)
        return;
    reader_thread_close(d);
    if (d->seals_at_close) {
        d->origin.opened = 1;
        origin_seal(d);
    }
}

void dropin_free(struct dropin *d)
{
    if (d)
        loop_timer_free(d->timer);
    mem_free(d);
}
