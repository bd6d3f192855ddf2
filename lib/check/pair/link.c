/*
 * What the leaders of a mirror do, and the network between them. This repeats the rules of lib/server/mirror/mirror_exchange.c
 * without its timers. A member that lags may ask and decide, as a leader does that has been deposed without knowing it.
 * It never answers, because an answer is a linearizable read.
 */
#include <inttypes.h>

#include "lib/base/check.h"
#include "lib/check/pair/world_internal.h"

static bool deliver(struct world *w, const struct parcel *p);

static bool is_faulty(struct world *w)
{
    return pick(w, 100) < w->settings.fault_percent;
}

/* Takes the parcel's bytes. Returns what `deliver` did, or false if it is delayed or lost. */
static bool post(struct world *w, struct parcel p)
{
    bool late = is_faulty(w), repeated = is_faulty(w);
    bool done = !late && deliver(w, &p);
    if (!late && !repeated) {
        buf_release(&p.bytes);
    } else if (w->parcel_count < PARCELS_MAX) {
        w->parcels[w->parcel_count++] = p;
    } else {
        struct parcel *lost = &w->parcels[pick(w, PARCELS_MAX)];
        buf_release(&lost->bytes);
        *lost = p;
    }
    return done;
}

/* Low places are seldom chosen, so that some parcels become very old. */
void link_deliver_one(struct world *w)
{
    if (w->parcel_count == 0)
        return;
    size_t i = w->parcel_count - 1 - pick(w, 1 + pick(w, w->parcel_count));
    struct parcel p = w->parcels[i];
    w->parcels[i] = w->parcels[--w->parcel_count];
    post(w, p);
}

bool link_propose(struct world *w, struct site *s, const struct mirror_step *step)
{
    struct parcel p = {.kind = PARCEL_STEP, .to = s};
    buf_init(&p.bytes, LIMIT_ENTRY_BYTES);
    struct mirror_step planned = *step;
    if (step->kind == MIRROR_PROMOTE) {
        p.wall_ms = site_wall_ms(w, s);
        ASSERT(mirror_plan_promotion(&planned, state_format(&s->header), s->version, &p.wall_ms,
                                     NULL) == 0 ||
               s->header.role != MIRROR_STANDBY);
    }
    ASSERT(mirror_step_append(&p.bytes, &planned) == 0);
    if (step->kind >= MIRROR_THAW)
        return post(w, p);
    bool taken = deliver(w, &p);
    buf_release(&p.bytes);
    return taken;
}

/* ---- leaders ---- */

static struct member *speaker(struct world *w, struct site *s)
{
    struct member *other = &s->members[pick(w, SITE_MEMBERS)];
    return is_faulty(w) && state_upgraded(state_header(other->state)) ? other : s->leader;
}

static struct mirror_message message_of(struct world *w, const struct site *s,
                                        const struct member *m)
{
    const struct mirror mirror = site_mirror(w, m);
    return (struct mirror_message){.cluster = s->id,
                                   .urls = slice_str(s->urls),
                                   .leads = true,
                                   .side = mirror.side,
                                   .position = mirror.position,
                                   .lag_ms = -1};
}

static void send_message(struct world *w, struct parcel p, const struct mirror_message *m)
{
    buf_init(&p.bytes, MIRROR_MESSAGE_BYTES_MAX);
    ASSERT(mirror_message_append(&p.bytes, m) == 0);
    post(w, p);
}

void link_poll(struct world *w, struct site *s)
{
    const struct mirror_message m = message_of(w, s, speaker(w, s));
    if (m.side.role != MIRROR_NONE)
        send_message(
            w, (struct parcel){PARCEL_REQUEST, partner_of(w, s), .revision = m.side.revision}, &m);
}

static bool feeds(const struct site *s, const struct mirror_side *mine,
                  const struct mirror_message *theirs)
{
    return mirror_bound(s->id, mine, theirs->cluster, &theirs->side) &&
           mirror_feeds(mine, &theirs->side);
}

static void hear(struct world *w, struct site *s, const struct mirror_message *theirs)
{
    const struct member *m = speaker(w, s);
    const struct mirror_side mine = site_mirror(w, m).side;
    const struct mirror_step step = mirror_next(s->id, &mine, theirs->cluster, &theirs->side);
    bool has_nothing = theirs->side.role == MIRROR_COPYING && theirs->position.cursor_len == 0;
    if (m == s->leader && feeds(s, &mine, theirs) && !has_nothing)
        s->standby_version = theirs->side.version;
    if (step.kind != MIRROR_NO_STEP)
        link_propose(w, s, &step);
}

static void answer(struct world *w, const struct parcel *p, const struct mirror_message *request)
{
    struct site *s = p->to;
    struct member *m = s->leader;
    struct mirror_message reply = message_of(w, s, m);
    struct buf page;
    struct err err;
    buf_init(&page, MIRROR_PAGE_BYTES_MAX);
    if (feeds(s, &reply.side, request)) {
        reply.refusal = state_export(m->state, &request->side, &request->position,
                                     &w->settings.pages, &page, &err);
        if (reply.refusal != ERR_COMPACTED)
            world_expect(w, reply.refusal, &err);
        reply.page = slice_of(page.data, reply.refusal == 0 ? page.len : 0);
        world_trace(w,
                    "%s: member %td at version %" PRIu64 " exports after %" PRIu64
                    " for revision %" PRIu64 ": %s",
                    s->name, m - s->members, reply.side.version, request->side.version, p->revision,
                    err_name(reply.refusal));
    }
    send_message(w, (struct parcel){PARCEL_REPLY, partner_of(w, s), .revision = p->revision},
                 &reply);
    buf_release(&page);
}

/* A page fits only the position that it was made for, so its step names the revision of the request. */
static void take_reply(struct world *w, const struct parcel *p, const struct mirror_message *reply)
{
    const struct mirror_step step = {MIRROR_IMPORT, p->revision, .page = reply->page};
    struct mirror_page_facts facts;
    p->to->refusal = reply->refusal;
    if (reply->page.len > 0 && mirror_page_check(reply->page, &facts) && facts.news)
        link_propose(w, p->to, &step);
}

static bool take_step(struct world *w, const struct parcel *p)
{
    const struct command c = {
        .op = COMMAND_MIRROR, .wall_ms = p->wall_ms, .mirror = bytes_of(&p->bytes)};
    struct mirror_step step;
    ASSERT(mirror_step_decode(c.mirror, &step));
    int status = site_commit(w, p->to, c).status;
    if (status != 0 && status != ERR_CONFLICT)
        world_fail(w, "%s refuses the step %s: %s", p->to->name, mirror_step_names[step.kind],
                   err_name(status));
    w->counts[PAIR_LATE_STEPS] += status != 0 && step.kind >= MIRROR_THAW;
    if (status == 0 && step.kind == MIRROR_IMPORT)
        w->counts[PAIR_PARTS] += site_mirror(w, p->to->members).parts > 0;
    return status == 0;
}

/* Returns whether the parcel is a step that has been taken. */
static bool deliver(struct world *w, const struct parcel *p)
{
    struct mirror_message m;
    if (w->violation[0])
        return false;
    if (p->kind == PARCEL_STEP)
        return take_step(w, p);
    if (!mirror_message_decode(bytes_of(&p->bytes), &m)) {
        world_fail(w, "%s cannot decode a message of its partner", p->to->name);
        return false;
    }
    (p->kind == PARCEL_REQUEST ? answer : take_reply)(w, p, &m);
    hear(w, p->to, &m);
    return false;
}
