/* What leaders do for moves, and the network between them. Messages and steps travel in their real encodings. */
#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/check/trio/trio_internal.h"
#include "lib/kv/shard/shard_orphan.h"

static void deliver(struct trio *t, const struct parcel *p);

/* ---- the network ---- */

/* Takes the bytes. A parcel that is delayed may be delivered now as well. */
static void send_parcel(struct trio *t, struct parcel p)
{
    bool fault = pick(t, 100) < t->settings.fault_percent;
    if (!fault || one_in(t, 3))
        deliver(t, &p);
    if (fault && t->parcel_count < PARCELS_MAX && !one_in(t, 4))
        t->parcels[t->parcel_count++] = p;
    else
        buf_release(&p.bytes);
}

void trio_deliver_one(struct trio *t)
{
    if (t->parcel_count == 0)
        return;
    struct parcel *slot = &t->parcels[pick(t, t->parcel_count)];
    const struct parcel p = *slot;
    *slot = t->parcels[--t->parcel_count];
    send_parcel(t, p);
}

/* ---- steps ---- */

void trio_propose(struct trio *t, struct shard *s, const struct shard_step *step)
{
    struct parcel p = {.kind = PARCEL_STEP, .to = s};
    buf_init(&p.bytes, TEXT_BYTES_MAX);
    ASSERT(shard_step_append(&p.bytes, step) == 0);
    send_parcel(t, p);
}

static void count_step(struct trio *t, const struct shard *s, const struct shard_step *step)
{
    t->counts[TRIO_PAGES] += step->kind == SHARD_IMPORT;
    t->counts[TRIO_CATALOGS] += step->kind == SHARD_CATALOG;
    t->counts[TRIO_MOVES] += step->kind == SHARD_OPEN;
    t->counts[TRIO_THAWS] += step->kind == SHARD_THAW;
    t->counts[TRIO_DROPS] += step->kind == SHARD_DROP;
    t->counts[TRIO_RECLAIMS] += step->kind == SHARD_ADOPT;
    t->counts[s->map->move.outcome == MOVE_OPEN ? TRIO_REHOMES : TRIO_SPANS] +=
        step->outcome == MOVE_LEASE_SPANS;
    t->counts[TRIO_TAKEN] += step->outcome == MOVE_LEASE_TAKEN;
    t->counts[TRIO_LOST] += step->outcome == MOVE_HISTORY_LOST;
}

static void commit_step(struct trio *t, struct shard *s, struct slice bytes)
{
    struct shard_step step;
    ASSERT(shard_step_decode(bytes, &step));
    const enum move_state before = s->map->move.state;
    bool returns =
        step.kind == SHARD_OPEN && s->map->revision > 0 &&
        digest_equal(shard_row_of(s->map, shard_key(&s->map->move.start))->former, s->id);
    const struct apply_result r =
        trio_commit(t, s, (struct command){COMMAND_SHARD, .shard = bytes});
    enum shard_refusal refusal = r.batch_existed[0];
    if (r.status == 0) {
        count_step(t, s, &step);
        t->counts[TRIO_RETURNS] += returns;
    }
    t->counts[TRIO_LATE_STEPS] += refusal == SHARD_LATE;
    if (before == MOVE_IDLE && s->map->move.state != MOVE_IDLE) {
        s->target_version = 0;
        s->failure = MOVE_OPEN;
    }
    if (step.kind == SHARD_CATALOG)
        s->wants_whole_catalog = refusal == SHARD_BAD_DATA;
    else if (refusal == SHARD_LEASE_TAKEN)
        s->failure = MOVE_LEASE_TAKEN;
    else if (refusal == SHARD_BAD_DATA && step.kind != SHARD_ADOPT) /* that one may be late */
        trio_fail(t, "%s cannot use the data of a step %s", s->name, shard_step_names[step.kind]);
}

/* ---- messages ---- */

/* The side points to the cluster's checked map, which follows its log. */
static struct shard_message message_of(struct trio *t, struct shard *s)
{
    struct shard_message m = {.cluster = s->id,
                              .leads = true,
                              .failure = s->failure,
                              .wants_whole_catalog = s->wants_whole_catalog};
    struct err err;
    trio_expect(t, state_shard_side(s->state, &m.side, &m.position, &err), &err);
    m.side.map = s->map;
    return m;
}

static void send_message(struct trio *t, struct parcel p, const struct shard_message *m)
{
    buf_init(&p.bytes, SHARD_MESSAGE_BYTES_MAX);
    ASSERT(shard_message_append(&p.bytes, m) == 0);
    send_parcel(t, p);
}

void trio_poll(struct trio *t, struct shard *from, struct shard *to)
{
    if (from->map->move.state == MOVE_PURGING)
        trio_propose(t, from, &(struct shard_step){.kind = SHARD_PURGE});
    const struct shard_message m = message_of(t, from);
    if (from->map->revision > 0)
        send_message(t, (struct parcel){PARCEL_REQUEST, from, to, .revision = from->map->revision},
                     &m);
}

static void cancel(struct trio *t, struct shard *s, const struct shard_failure *failure)
{
    const struct shard_step step = shard_failure_step(&s->map->move, failure);
    trio_propose(t, s, &step);
}

static void reclaim(struct trio *t, struct shard *s, const struct shard_map *theirs)
{
    struct buf data;
    buf_init(&data, SHARD_MAP_BYTES_MAX);
    const struct shard_step step = shard_reclaim(s->map, theirs, &data);
    if (step.kind != SHARD_NO_STEP)
        trio_propose(t, s, &step);
    buf_release(&data);
}

static void learn(struct trio *t, struct shard *s, const struct shard_map *theirs)
{
    struct shard_map *merged = shard_map_new();
    struct buf encoded;
    buf_init(&encoded, SHARD_MAP_BYTES_MAX);
    shard_map_copy(merged, s->map);
    if (shard_map_learn(merged, theirs) && shard_map_append(&encoded, theirs) == 0)
        trio_propose(t, s, &(struct shard_step){SHARD_LEARN, .data = bytes_of(&encoded)});
    buf_release(&encoded);
    mem_free(merged);
}

/* A new leader of version 0.2.0 can do this instead of opening. */
static void drop_given_range(struct trio *t, struct shard *s, struct shard_step step)
{
    step.kind = SHARD_DROP;
    trio_propose(t, s, &step);
}

static void react(struct trio *t, struct shard *s, const struct shard_message *theirs)
{
    const struct shard_message mine = message_of(t, s);
    const struct shard_step step = shard_next(&mine.side, &theirs->side);
    bool feeds = shard_feeds(&mine.side, &theirs->side);
    if (feeds)
        s->target_version = shard_position_version(&theirs->position);
    if (feeds && theirs->failure != MOVE_OPEN)
        cancel(t, s, &(struct shard_failure){.outcome = theirs->failure});
    else if (step.kind == SHARD_OPEN && t->settings.mixed && t->settings.fault_percent > 0 &&
             one_in(t, 3))
        drop_given_range(t, s, step);
    else if (step.kind != SHARD_NO_STEP)
        trio_propose(t, s, &step);
    if (s->map->revision > 0 && theirs->side.map->revision > 0)
        learn(t, s, theirs->side.map);
}

static void answer(struct trio *t, const struct parcel *p, const struct shard_message *request)
{
    struct shard *s = p->to;
    struct shard_message reply = message_of(t, s);
    struct shard_failure failure = {.outcome = MOVE_OPEN};
    struct buf data;
    struct err err;
    buf_init(&data, TEXT_BYTES_MAX);
    if (reply.side.catalog > request->side.catalog && one_in(t, 2)) {
        kv_version since = request->wants_whole_catalog ? 0 : request->side.catalog;
        reply.kind = SHARD_CATALOG;
        trio_expect(t, state_shard_catalog(s->state, since, &data, &err), &err);
    } else if (shard_feeds(&reply.side, &request->side)) {
        trio_expect(t,
                    state_shard_export(s->state, &request->position, &t->settings.pages, &data,
                                       &failure, &err),
                    &err);
        reply.kind = SHARD_IMPORT;
    }
    reply.data = bytes_of(&data);
    if (failure.outcome != MOVE_OPEN)
        cancel(t, s, &failure);
    else if (!t->violation[0])
        send_message(t, (struct parcel){PARCEL_REPLY, s, p->from, .revision = p->revision}, &reply);
    buf_release(&data);
}

static void receive(struct trio *t, const struct parcel *p)
{
    struct shard_map *map = shard_map_new();
    struct shard_message m;
    ASSERT(shard_message_decode(bytes_of(&p->bytes), &m, map));
    const struct shard_message mine = message_of(t, p->to);
    if (m.kind == SHARD_CATALOG || (m.kind == SHARD_IMPORT && shard_feeds(&m.side, &mine.side)))
        trio_propose(
            t, p->to,
            &(struct shard_step){m.kind, .id = map->move.id, .partner = m.cluster, .data = m.data});
    react(t, p->to, &m);
    if (p->kind == PARCEL_REQUEST)
        answer(t, p, &m);
    else if (p->revision == p->to->map->revision)
        reclaim(t, p->to, map);
    mem_free(map);
}

static void deliver(struct trio *t, const struct parcel *p)
{
    if (t->violation[0])
        return;
    if (p->kind == PARCEL_STEP)
        commit_step(t, p->to, bytes_of(&p->bytes));
    else
        receive(t, p);
}
