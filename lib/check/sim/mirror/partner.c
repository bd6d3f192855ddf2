/* The scripted partner of a mirror, and the model of its steps; see partner.h. */
#include "lib/base/check.h"
#include "lib/check/sim/sim_internal.h"
#include "lib/kv/mirror/mirror_page.h"

enum {
    SIM_GRACE_MS = 5000,
    SIM_HELD_SHARE = 150, /* of the requests, the steps while the cluster takes no writes */
};

/* ---- the script ---- */

/* The first step of each role leads towards the end of the mirror. */
static const enum mirror_step_kind script[][4] = {
    [MIRROR_NONE] = {MIRROR_NO_STEP, MIRROR_OFFER, MIRROR_OFFER, MIRROR_OFFER},
    [MIRROR_SOURCE] = {MIRROR_STOP, MIRROR_SEAL, MIRROR_SEAL, MIRROR_SEAL},
    [MIRROR_SEALED] = {MIRROR_STOP, MIRROR_THAW, MIRROR_GIVE, MIRROR_GIVE},
    [MIRROR_STANDBY] = {MIRROR_OPEN, MIRROR_OPEN, MIRROR_IMPORT, MIRROR_IMPORT},
};

/* No mirror begins before the first key, because it would change whether an advance is refused. */
bool sim_draw_mirror(struct sim *s, struct sim_record *r)
{
    const struct sim_after *now = &s->model.now;
    struct prng *g = &s->partner;
    if (!sim_has(s, SIM_WITH_MIRROR) || s->model.history.count == 0)
        return false;
    bool waits = now->header.mirror_role == MIRROR_NONE || now->header.frozen_version > 0;
    enum mirror_step_kind kind = script[now->header.mirror_role][s->calm ? 0 : prng_below(g, 4)];
    if (kind == MIRROR_NO_STEP ||
        (!s->calm && !sim_chance(g, waits ? SIM_HELD_SHARE : s->plan.mirror_share)))
        return false;
    r->kind = SIM_MIRROR;
    r->who = (struct identity){};
    r->step = (struct sim_mirror_step){
        .kind = kind,
        .revision = kind >= MIRROR_THAW ? now->header.mirror_revision : 0,
        .epoch = now->epoch,
        .from = now->header.frozen_version,
        .to = now->header.frozen_version + (UINT64_C(1) << prng_below(g, 12))};
    return true;
}

void sim_mirror_encode(const struct sim_mirror_step *step, struct buf *out)
{
    struct mirror_step made = {.kind = step->kind, .revision = step->revision};
    struct buf page;
    buf_init(&page, SIM_VALUE_BYTES);
    if (step->kind == MIRROR_OFFER) {
        made.partner.lo = 1;
        made.urls = slice_str("http://partner");
    } else if (step->kind == MIRROR_IMPORT) {
        ASSERT(mirror_page_append_empty(&page, step->from, step->to, step->epoch) == 0);
        made.page = slice_of(page.data, page.len);
    }
    ASSERT(mirror_step_append(out, &made) == 0);
    buf_release(&page);
}

bool sim_partner_passes(struct sim_node *n, const struct sim_record *r)
{
    struct sim *s = n->sim;
    if ((sim_has(s, SIM_WITH_MIRROR) || sim_has(s, SIM_WITH_SHARDS)) &&
        sim_chance(&s->partner, s->plan.mirror_share)) {
        kv_version now = sim_model_version_of(s, s->model.applied);
        s->partner_version = sim_draw(&s->partner, s->partner_version, now - s->partner_version);
        replica_standby_has(n->replica, s->partner_version);
    }
    return !s->calm || (r->step.kind != MIRROR_OFFER && r->shard.kind != SHARD_OFFER);
}

/* ---- the model ---- */

/* Returns MIRROR_ROLES if the step is refused. */
static enum mirror_role role_after(const struct state_header *h, const struct sim_mirror_step *step)
{
    bool source = h->mirror_role == MIRROR_SOURCE, sealed = h->mirror_role == MIRROR_SEALED;
    if (step->kind >= MIRROR_THAW && step->revision != h->mirror_revision)
        return MIRROR_ROLES;
    switch (step->kind) {
    case MIRROR_OFFER:
        return source || h->mirror_role == MIRROR_NONE ? MIRROR_SOURCE : MIRROR_ROLES;
    case MIRROR_SEAL: return source ? MIRROR_SEALED : MIRROR_ROLES;
    case MIRROR_STOP: return source || sealed ? MIRROR_NONE : MIRROR_ROLES;
    case MIRROR_GIVE:
    case MIRROR_IMPORT: return MIRROR_STANDBY; /* the revision implies the role */
    default: return MIRROR_SOURCE;
    }
}

static void resume(struct sim_model *m)
{
    struct state_header *h = &m->now.header;
    if (h->frozen_version >= m->entry.index + h->shift) {
        MARK(MIRROR_SHIFTS);
        h->shift = h->frozen_version + 1 - m->entry.index;
    }
    h->frozen_version = 0;
    h->lease_grace_ms = m->entry.time_ms + SIM_GRACE_MS;
    m->entry.version = m->entry.index + h->shift;
}

void sim_model_mirror(struct sim *s, const struct sim_mirror_step *step, struct sim_expected *out)
{
    struct sim_model *m = &s->model;
    struct state_header *h = &m->now.header;
    enum mirror_role role = role_after(h, step);
    out->timestamp_ms = 0;
    if (role == MIRROR_ROLES) {
        out->status = ERR_CONFLICT;
        return;
    }
    h->mirror_role = role;
    h->mirror_revision++;
    m->now.epoch += step->kind == MIRROR_GIVE || step->kind == MIRROR_OPEN;
    m->advanced = m->entry.index;
    if (step->kind == MIRROR_IMPORT) {
        m->entry.version = step->to;
        h->compacted = 0;
    }
    if (role == MIRROR_SEALED || role == MIRROR_STANDBY)
        h->frozen_version = m->entry.version;
    else if (h->frozen_version > 0)
        resume(m);
    if (step->kind == MIRROR_OPEN)
        h->imported_sessions_version = m->entry.version;
    out->version = m->entry.version;
}

int sim_model_closed(const struct sim *s, raft_index index)
{
    uint64_t role = index > 0 ? s->model.after[index].header.mirror_role : MIRROR_NONE;
    return role == MIRROR_SEALED ? ERR_MOVING : role == MIRROR_STANDBY ? ERR_STANDBY : 0;
}
