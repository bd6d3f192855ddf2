/*
 * Applies one entry: its session, a lone put or delete, and the leader's own commands.
 *
 * An entry is applied in two phases. The first evaluates it on a draft, and may read the base and
 * fail. The second changes the state and cannot fail. Lone puts, deletes and batches write their
 * keys in the second phase directly, which saves them the copy in the draft.
 */
#include <string.h>

#include "lib/base/cause.h"
#include "lib/base/mark.h"
#include "lib/kv/mirror/mirror_internal.h"
#include "lib/kv/shard/shard_internal.h"
#include "lib/kv/state_internal.h"
#include "lib/kv/txn/trial.h"
#include "lib/kv/watch/join.h"
#include "lib/kv/zone.h"

static bool condition_holds(const struct command *c, kv_version version)
{
    switch (c->condition) {
    case CONDITION_NONE: return true;
    case CONDITION_VERSION: return version == c->expected;
    case CONDITION_ABSENT: return version == 0;
    }
    return false; /* unreachable for a decoded command */
}

static void apply_lone(struct draft *d, struct entry *e, const struct command *c,
                       struct apply_result *result)
{
    const struct hash_index *row_hash = &d->state->row_hash[TABLE_KEYS];
    struct memwrite w = {.hash = hash_index_hash(row_hash, c->key),
                         .entry = e,
                         .row = {.key = c->key, .value = c->value},
                         .deleted = c->op == COMMAND_DELETE};
    struct row row = {};
    w.newest = row_hash_find(row_hash, c->key, w.hash);
    if (w.deleted || c->condition != CONDITION_NONE)
        row = draft_lookup(d, &(struct lookup){.key = c->key, .newest = w.newest});
    if (!condition_holds(c, row.version)) {
        result->status = ERR_PRECONDITION_FAILED;
        result->version = row.version;
        return;
    }
    result->existed = w.deleted && row.version > 0;
    result->version = d->version;
    result->timestamp_ms = c->wall_ms;
    if (result->existed)
        draft_key_goes(d, c->key, row.lease);
    if (w.deleted && !result->existed) /* deleting a missing key writes no row */
        return;
    draft_index_key(d, c->key, c->value);
    if (d->code == 0)
        draft_write_through(d, &w);
}

/* ---- sessions ---- */

static void remember(struct draft *d, const struct command *c, struct slice session,
                     struct live_session *known, uint64_t fingerprint,
                     const struct apply_result *result)
{
    if (trial_failed(c->delete_limit, result->status))
        return;
    struct session next = {
        .seq = c->seq,
        .fingerprint = fingerprint,
        .status = result->status == ERR_AGAIN ? SESSION_WAITS : result->status,
        .existed = result->existed,
        .version = result->version,
        .timestamp_ms = result->timestamp_ms,
        .used_ms = d->now_ms,
        .used_index = result->index,
    };
    memcpy(next.client, session.data, session.len);
    memcpy(next.batch_existed, result->batch_existed, sizeof(next.batch_existed));
    shard_session_follow(d, c, known ? &known->session : nullptr, &next);
    sessions_put(&d->state->sessions, state_active(d->state), known, &next);
}

/* Returns the stored answer to a retry. A replay counts as a use of the session, whereas a
 * refusal does not. A session that may have copies in other shards must remain recognizable as such. */
static void replay(struct draft *d, struct live_session *known, struct apply_result *result)
{
    struct session next = known->session;
    MARK(SESSION_REPLAYS);
    result->replayed = true;
    result->status = next.status;
    result->existed = next.existed;
    result->version = next.version;
    result->timestamp_ms = next.timestamp_ms;
    shard_session_result(&next, result->batch_existed);
    if (next.used_index <= d->header.shared_sessions_index)
        return;
    next.used_ms = d->now_ms;
    next.used_index = result->index;
    sessions_put(&d->state->sessions, state_active(d->state), known, &next);
}

/* If an earlier attempt of a first write was applied, that happened after `since`. Its session is
 * then either still known, or among those that were forgotten after being used after `since`. A
 * shard must make sure of the former, because the client may have seen another shard's version. */
static int judge(struct draft *d, const struct command *c, const struct live_session *known,
                 uint64_t fingerprint)
{
    const bool has_been_shard = d->header.shard_revision > 0 || d->header.ended_shard_revision > 0;
    const bool is_future = has_been_shard && c->since >= d->version;
    if (!known && c->has_since && (c->since < d->header.session_floor || is_future))
        return ERR_SESSION_UNKNOWN;
    int verdict = session_judge(known, c->seq, fingerprint);
    if (known && verdict == SESSION_NEW_REQUEST && !shard_session_continues(d, c, &known->session))
        return ERR_SESSION_UNKNOWN;
    return verdict;
}

static void apply_write(struct draft *d, struct entry *e, const struct command *c,
                        struct apply_result *result)
{
    struct live_session *known = nullptr;
    uint64_t fingerprint = 0;
    char space[COMMAND_CLIENT_BYTES + 1];
    const struct slice session = command_session(c, space);
    /* A write that is not allowed gets no stored result, and leaves none. */
    result->status = mirror_refusal(d->header.mirror_role);
    if (result->status == 0)
        result->status = auth_admit(d, c);
    if (result->status != 0 || d->code != 0)
        return;
    int verdict = SESSION_NEW_REQUEST;
    if (session.len > 0) {
        fingerprint = command_fingerprint(c);
        known = sessions_find(&d->state->sessions, session);
        verdict = judge(d, c, known, fingerprint);
    }
    if (verdict == SESSION_REPLAY && !d->header.detached) {
        replay(d, known, result);
        return;
    }
    /* A retry is spared these, because its keys may have moved since its first attempt, which may also have
     * changed who can use the leases. Only the owner of the keys judges the session. */
    result->status = shard_admit(d, c, true);
    if (result->status == 0)
        result->status = verdict != SESSION_NEW_REQUEST ? verdict : auth_admit_leases(d, c);
    if (result->status != 0 || d->code != 0)
        return;
    if (c->op == COMMAND_TXN)
        txn_apply(d, c, result);
    else if (c->op == COMMAND_BATCH)
        batch_apply(d, c, result);
    else
        apply_lone(d, e, c, result);
    d->header.cross_border_writes += d->crosses;
    dense_settle_result(d, c, session.len > 0 && !known, result);
    if (d->code == 0 && session.len > 0)
        remember(d, c, session, known, fingerprint, result);
}

/* ---- commands ---- */

/* Format 2 does not record which sessions it has forgotten. They are removed in the order of their
 * last use, so none was used after the oldest one that is left. */
static void upgrade(struct draft *d, bool blank)
{
    const struct live_session *oldest = TAILQ_FIRST(&d->state->sessions.used);
    if (state_upgraded(&d->header))
        return;
    d->header = (struct state_header){
        .format = STATE_FORMAT_3,
        .floor = blank ? STATE_FIRST_VERSION : d->version,
        .session_floor = (oldest ? oldest->session.used_index : d->version) - 1,
        .next_expiry_ms = UINT64_MAX,
    };
}

/* Format 3 has kept no record of the events that it trimmed. Later switches leave the history as it is. */
static void raise_format(struct state_header *h, uint64_t format)
{
    uint64_t former = h->format;
    if (former >= format)
        return;
    h->format = format;
    if (!format_has(former, FEATURE_HISTORY_START))
        state_history_begins(h);
}

static void run(struct draft *d, struct entry *e, const struct command *c,
                struct apply_result *result)
{
    struct state *s = d->state;
    if (c->op > COMMAND_UPGRADE && !state_upgraded(&d->header)) {
        result->status = ERR_UPGRADE_PENDING;
        return;
    }
    switch (c->op) {
    case COMMAND_PUT:
    case COMMAND_DELETE:
    case COMMAND_BATCH:
    case COMMAND_TXN: apply_write(d, e, c, result); break;
    case COMMAND_EXPIRE_SESSIONS:
        /* Expiry is checked again at the entry's own time, so a session that was used after the
         * leader selected it survives. */
        for (uint32_t i = 0; i < c->expire_count; i++) {
            const struct live_session *live = sessions_find(&s->sessions, c->expire[i]);
            if (live && session_may_expire(s, &live->session))
                sessions_expire(&s->sessions, state_active(s), c->expire[i], c->cluster_time_ms);
        }
        break;
    case COMMAND_STAGE: result->status = mirror_end_stage(d, c, e->index); break;
    case COMMAND_PREFER: zone_prefer(&d->header, c->zone); break;
    case COMMAND_UPGRADE:
        upgrade(d, c->blank_index > 0 && c->blank_index + 1 == e->index);
        raise_format(&d->header, c->format);
        result->version = d->version;
        break;
    case COMMAND_TICK:
        deadlines_expire(d);
        trim_history(d, c);
        journal_trim(d, c->standby_version);
        break;
    case COMMAND_INDEX_STEP:
        if (d->header.frozen_version == 0)
            index_step(d);
        break;
    case COMMAND_SHARD:
        result->batch_existed[0] = (uint8_t)shard_run(d, c->shard, e->index);
        result->status = result->batch_existed[0] != SHARD_TAKEN ? ERR_CONFLICT : 0;
        result->version = d->version;
        break;
    case COMMAND_MIRROR:
        result->status = mirror_run(d, c->mirror, e->index);
        result->version = d->version;
        break;
    }
}

static void note_forgotten(struct draft *d, const struct session_table *t)
{
    struct state_header *h = &d->header;
    kv_version used = t->forgotten + h->shift;
    if (state_is_dense(h)) {
        used = t->forgotten_version < used ? t->forgotten_version : used;
        used = d->version < used ? d->version : used;
    }
    if (used < h->imported_sessions_version)
        used = h->imported_sessions_version;
    if (h->session_floor < used)
        h->session_floor = used;
}

/* Mirrors and moves take a version for a position in the log, so their steps return to the serial numbers. One that is
 * refused changes nothing. */
static void run_between_clusters(struct draft *d, struct entry *e, const struct command *c,
                                 struct apply_result *result)
{
    const uint64_t unversioned = d->header.unversioned, version = d->version;
    d->version += unversioned;
    d->header.unversioned = 0;
    run(d, e, c, result);
    join_note(&d->state->header, &d->header, version);
    if (result->status == 0 || !state_is_dense(&d->header))
        return;
    result->version = d->version -= unversioned;
    d->header.unversioned = unversioned;
}

static int apply_command(struct state *s, struct entry *e, struct apply_result *result,
                         struct err *err)
{
    struct command c;
    int code = command_decode(slice_of(e->data, e->size), &c, err);
    if (code != 0)
        return code;
    struct draft *d = draft_begin(s, state_version_at(&s->header, e->index), err);
    d->entry = e;
    if (d->now_ms < c.cluster_time_ms)
        d->now_ms = c.cluster_time_ms;
    d->wall_ms = c.wall_ms;
    d->delete_limit = c.delete_limit != COMMAND_TRIAL ? c.delete_limit : 0;
    s->sessions.forgotten = s->sessions.forgotten_version = 0;
    const bool between_clusters = c.op == COMMAND_MIRROR || c.op == COMMAND_SHARD;
    (between_clusters ? run_between_clusters : run)(d, e, &c, result);
    if (d->code != 0) {
        draft_discard(d);
        return d->code;
    }
    if (s->sessions.forgotten > 0 && state_upgraded(&d->header))
        note_forgotten(d, &s->sessions);
    if (!between_clusters || result->status != 0)
        dense_settle(d, result);
    timeline_note_command(&d->header, d->version, c.wall_ms);
    result->turn = d->turn;
    draft_commit(d);
    return 0;
}

static int apply_configuration(struct state *s, const struct entry *e, struct err *err)
{
    struct membership m;
    int code = membership_decode(slice_of(e->data, e->size), e->index, &m, err);
    if (code != 0)
        return code;
    if (m.configuration.count == 0)
        return err_set(err, ERR_CORRUPT, "the membership has no members");
    shared_membership_unref(s->membership);
    s->membership = shared_membership_new(&m);
    s->header.unversioned += state_is_dense(&s->header);
    return 0;
}

static int apply_noop(struct state *s, const struct entry *e, struct err *err)
{
    if (e->size > 0)
        return err_set(err, ERR_CORRUPT, "a no-op entry has a payload");
    s->header.unversioned += state_is_dense(&s->header);
    return 0;
}

int apply_entry(struct state *s, struct entry *e, struct apply_result *result, struct err *err)
{
    if (!entry_intact(e))
        return err_caused(err, ERR_CORRUPT, CAUSE_DAMAGED, "checksum mismatch");
    switch (e->kind) {
    case RAFT_NORMAL: return apply_command(s, e, result, err);
    case RAFT_CONFIGURATION: return apply_configuration(s, e, err);
    case RAFT_NOOP: return apply_noop(s, e, err);
    }
    return err_caused(err, ERR_CORRUPT, CAUSE_OTHER_RELEASE, "unknown entry kind %d", (int)e->kind);
}
