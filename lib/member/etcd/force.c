/* --force-new-cluster, and how a forced cluster keeps its former members away. */
#include <stdio.h>

#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/member/etcd/dropin_internal.h"

/* A forced cluster has a range of this many terms to itself, which its former members never learn. */
enum { FORCED_TERMS = 1000000 };

/* The clock chooses the range, because this directory may be an old copy that knows of no later one. */
static raft_term forced_term(raft_term last)
{
    uint64_t next = last / FORCED_TERMS + 1, now_s = clock_wall_ms() / 1000 % (UINT64_C(1) << 32);
    return (now_s > next ? now_s : next) * FORCED_TERMS;
}

/* A later range means that the clock was behind at the force, or that this directory is an old copy
 * of a forced member. Only the flag tells which, so without it the others are not made to exit. */
enum dropin_sender dropin_judge_sender(const struct member *me, const struct raft_message *m)
{
    const struct raft *raft = replica_raft(me->replica);
    const struct raft_configuration *c = raft_configuration_latest(raft);
    const uint64_t theirs = m->term / FORCED_TERMS, ours = raft_term_current(raft) / FORCED_TERMS;
    if (!me->dropin || ours == 0 || theirs == ours || raft_configuration_find(c, m->from))
        return SENDER_HEARD;
    if (theirs < ours || me->options.etcd->force_new)
        return SENDER_FORCED_OUT;
    return raft_configuration_sole_voter(c, me->id) ? SENDER_REFUSED : SENDER_HEARD;
}

/* The force may have been a mistake, so nothing is recorded. */
void dropin_told_forced_out(struct member *me, raft_id by)
{
    struct err err;
    err_set(&err, ERR_LOCKED,
            "%s has left this cluster by --force-new-cluster. If that was a mistake, stop it, "
            "move its directory away, and start this member again; otherwise add this one there "
            "with an empty directory",
            member_name_of(me, by));
    member_give_up(me, &err);
}

static int append_membership(struct member *me, const struct membership *m, struct err *err)
{
    const raft_term term = forced_term(me->stored.hard.term);
    struct entry *e = forming_entry(m, me->stored.last_index + 1, term);
    const struct log_write write = {
        .hard_state = true, .hard.term = term, .entries = &e, .entry_count = 1};
    int code = log_store_write(me->log_store, &write, 1, err);
    entry_unref(e);
    return code;
}

/* The member keeps its whole log, and appends a configuration in which it is alone. */
int dropin_force(struct member *me, struct err *err)
{
    const struct log_store_state *s = &me->stored;
    struct membership alone = {
        .configuration = {.count = 1, .members = {{.id = s->member_id, .flags = RAFT_VOTER}}},
        .addresses = {{.id = s->member_id}}};
    if (s->hard.removed > 0)
        return err_set(err, ERR_LOCKED,
                       "this member has been removed, so it cannot be forced; to use its data, "
                       "restore the result of raftkv-etcd export");
    snprintf(alone.addresses[0].name, sizeof(alone.addresses[0].name), "%s", me->options.name);
    snprintf(alone.addresses[0].url, sizeof(alone.addresses[0].url), "%s", me->options.advertise);
    log_warn("cluster forced", "what=\"this node is now the only member; writes that it lacks are "
                               "lost, and the other members will exit when they reach it\"");
    int code = append_membership(me, &alone, err);
    int closed = log_store_close(me->log_store, code ? nullptr : err);
    me->log_store = nullptr;
    code = code ? code : closed;
    return code ? code : log_store_open(me->dir, DROPIN_LOG_NAME, &me->log_store, &me->stored, err);
}
