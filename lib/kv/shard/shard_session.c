/*
 * Decides whether a shard may continue a session of which other shards may have copies.
 *
 * The copy here may lack writes that another shard has applied. It therefore continues only with the next number,
 * which has one owner at a time. Every later write of the session, in whichever shard, then has a version above the
 * copy's *base*. If such a write was applied elsewhere, the move of its key has brought either its result, or a
 * `session_floor` above the base.
 *
 * The base is usually the version in the session's result. Format 4 records another one in two cases:
 *
 *   - A put or delete that fails its condition reports the version of its key. The base is that of the entry.
 *   - A request without a single owner, such as a range delete across a border, can run in several shards when it is
 *     retried, and one that waits for a lock can run again after its session was copied. The session is then
 *     *forked*. Each of its states counts as a copy, and keeps the former base.
 *
 * That base and a tag take the last bytes of `batch_existed`, so they also pass through the shards and standbys of
 * format 3. Only a batch, and a transaction whose first byte says that its numbers did not fit, can otherwise end in
 * a byte with the high bit set.
 */
#include <string.h>

#include "lib/kv/shard/shard_internal.h"
#include "lib/kv/state_internal.h"
#include "lib/kv/txn/txn_internal.h"

enum { TAG_AT = BATCH_EXISTED_BYTES - 1, BASE_AT = TAG_AT - sizeof(kv_version) };

static unsigned tag_of(const struct session *s)
{
    bool may_be_batch = !s->existed && s->status == 0;
    unsigned tag = s->batch_existed[TAG_AT];
    return !may_be_batch && (s->batch_existed[0] & ~NUMBERS_UNVERSIONED) != NUMBERS_OVERFLOW &&
                   tag >= SESSION_BASED
               ? tag
               : 0;
}

kv_version session_base(const struct session *s)
{
    return tag_of(s) != 0 ? le64dec(s->batch_existed + BASE_AT) : s->version;
}

kv_version state_session_base(const struct state *s, struct slice name)
{
    const struct live_session *known = sessions_find(&s->sessions, name);
    return known ? session_base(&known->session) : 0;
}

uint64_t state_session_seq(const struct state *s, struct slice name)
{
    const struct live_session *known = sessions_find(&s->sessions, name);
    return known ? known->session.seq : 0;
}

static void set_base(struct session *s, enum session_tag tag, kv_version base)
{
    static const uint8_t unused[BATCH_EXISTED_BYTES - BASE_AT];
    if (s->batch_existed[0] != 0 || memcmp(s->batch_existed + BASE_AT, unused, sizeof(unused)) != 0)
        s->batch_existed[0] = NUMBERS_CUT_BY_BASE;
    le64enc(s->batch_existed + BASE_AT, base);
    s->batch_existed[TAG_AT] = (uint8_t)tag;
}

static bool has_bases(const struct draft *d)
{
    return state_has(&d->header, FEATURE_SESSION_BASES);
}

/* Returns whether another shard may accept the session's next number. */
static bool is_shared(const struct draft *d, const struct session *s)
{
    return s->used_index <= d->header.shared_sessions_index || d->header.is_move_source ||
           (has_bases(d) && tag_of(s) == SESSION_FORKED);
}

/* Such a request was not decided here, or it would have left the queue, and no other shard has had its key. */
static bool still_waits(struct draft *d, const struct command *c, const struct session *s)
{
    return c->seq == s->seq && c->queue != QUEUE_NONE && lock_is_waiting(d, c->waiter) &&
           shard_has_history(d, c->steps, s->version);
}

bool shard_session_continues(struct draft *d, const struct command *c, const struct session *s)
{
    if (is_shared(d, s) && c->seq > s->seq + 1)
        return false;
    if (s->used_index > d->header.shared_sessions_index)
        return true;
    if (!has_bases(d))
        return s->version >= d->header.session_floor;
    return session_base(s) >= d->header.session_floor || still_waits(d, c, s);
}

/* A call on a lease names no key, and another shard may have a lease with the same id. */
static bool has_one_owner(struct draft *d, const struct command *c)
{
    struct shard_reach r = {.map = draft_shards(d)};
    if (c->op != COMMAND_TXN || r.map->revision == 0)
        return true;
    shard_reach_command(&r, c);
    return r.own && shard_verdict(&r, true) == 0;
}

void shard_session_follow(struct draft *d, const struct command *c, const struct session *before,
                          struct session *next)
{
    bool waited = before && before->seq == c->seq;
    if (!has_bases(d))
        return;
    if (c->op != COMMAND_TXN && next->status == ERR_PRECONDITION_FAILED)
        set_base(next, SESSION_BASED, d->version);
    else if ((!before || is_shared(d, before)) && (waited || !has_one_owner(d, c)))
        set_base(next, SESSION_FORKED, before ? session_base(before) : c->since);
}

void shard_session_result(const struct session *s, uint8_t out[BATCH_EXISTED_BYTES])
{
    memcpy(out, s->batch_existed, BATCH_EXISTED_BYTES);
    if (tag_of(s) != 0)
        memset(out + BASE_AT, 0, BATCH_EXISTED_BYTES - BASE_AT);
}
