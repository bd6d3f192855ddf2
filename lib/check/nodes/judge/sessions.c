/*
 * The order of the writes of each session, in all clusters together. A shard relies on it when it judges a session that
 * a move has brought (lib/kv/shard/shard_session.c), and a client may never notice that it is broken.
 */
#include "lib/base/mem.h"
#include "lib/check/nodes/client/client_internal.h"
#include "lib/kv/shard/shard_page.h"
#include "lib/kv/txn/txn.h"

struct last_write {
    uint64_t seq, losses;
    uint64_t base, base_seq,
        base_losses; /* the highest base of any copy, and the write that has left it */
    const struct commit *commit;
};

static struct last_write *last_write_of(const struct command *c)
{
    static json_t *numbers;
    static struct last_write *writes;
    char space[COMMAND_CLIENT_BYTES + 1];
    const struct slice session = command_session(c, space);
    const char *name = text("%.*s", (int)session.len, (const char *)session.data);
    numbers = numbers ? numbers : json_object();
    if (!has(numbers, name)) {
        size_t count = json_object_size(numbers);
        writes = mem_realloc(writes, (count + 1) * sizeof(*writes));
        writes[count] = (struct last_write){};
        set_number(numbers, name, count);
    }
    return &writes[number_of(numbers, name)];
}

/* Its keys tie a write to one shard at a time. A call on a lease has none, and each shard has a part of a range. */
static bool has_one_shard(const struct command *c)
{
    struct slice rest = c->op == COMMAND_TXN && truth_sharded() ? c->steps : slice_of(nullptr, 0);
    for (struct txn_step step; txn_step_next(&rest, &step);)
        if (step.kind == TXN_DELETE_RANGE || step.kind == TXN_GRANT || step.kind == TXN_RENEW ||
            step.kind == TXN_REVOKE)
            return false;
    return true;
}

/* A shard continues a copy unless it has forgotten a session above the copy's base, so all later writes must lie there. */
static void follow_base(struct last_write *last, const struct commit *x, const struct state *s,
                        const struct command *c)
{
    char space[COMMAND_CLIENT_BYTES + 1];
    uint64_t base = state_session_base(s, command_session(c, space));
    if ((c->seq == 1 && !c->has_since) || revisions_are_dense(x))
        return;
    if (c->seq > last->base_seq && x->version <= last->base && last->base_losses == world.losses)
        violated(PROMISE_LINEARIZABILITY, ALL_KEYS,
                 "cluster %c applies write %" PRIu64 " of session %.*s as version %" PRIu64
                 ", but another shard has a copy with the base %" PRIu64
                 ", and could apply its retry again",
                 x->cluster->name, c->seq, (int)c->client.len, (const char *)c->client.data,
                 x->version, last->base);
    if (base > last->base) {
        last->base = base;
        last->base_seq = c->seq;
        last->base_losses = world.losses;
    }
}

static json_t *replays; /* the writes to which some entry has given a stored result */

bool sessions_replayed(const json_t *request)
{
    return has(replays,
               text("%s %" PRIu64, string_of(request, "client"), number_of(request, "seq")));
}

void sessions_follow(const struct commit *x, const struct state *s, const struct entry *e,
                     const struct apply_result *result)
{
    struct command c;
    if (e->kind != RAFT_NORMAL || command_decode(slice_of(e->data, e->size), &c, nullptr) != 0 ||
        c.client.len == 0)
        return;
    if (result->replayed) {
        replays = replays ? replays : json_object();
        set_flag(replays,
                 text("%.*s %" PRIu64, (int)c.client.len, (const char *)c.client.data, c.seq),
                 true);
    }
    if (result->replayed || x->cluster->superseded ||
        (result->status != 0 && result->status != ERR_PRECONDITION_FAILED))
        return;
    struct last_write *last = last_write_of(&c);
    follow_base(last, x, s, &c);
    if (!has_one_shard(&c))
        return;
    /* A restore or promotion may have lost the last write. Without `since`, a forgotten session can begin again. */
    bool binds = last->commit && last->losses == world.losses && (c.seq > 1 || c.has_since);
    if (binds && c.seq <= last->seq)
        violated(PROMISE_LINEARIZABILITY, ALL_KEYS,
                 "cluster %c applies write %" PRIu64 " of session %.*s as version %" PRIu64
                 ", after cluster %c has applied write %" PRIu64 " as version %" PRIu64,
                 x->cluster->name, c.seq, (int)c.client.len, (const char *)c.client.data,
                 x->version, last->commit->cluster->name, last->seq, last->commit->version);
    last->seq = c.seq;
    last->losses = world.losses;
    last->commit = x;
}
