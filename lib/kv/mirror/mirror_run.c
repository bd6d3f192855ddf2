/* Applies the steps of a mirror, and keeps its record. */
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/kv/gaps.h"
#include "lib/kv/mirror/mirror_internal.h"
#include "lib/kv/state_internal.h"
#include "lib/kv/version_jump.h"
#include "lib/kv/wire_internal.h"

enum {
    GRACE_MS = 5000, /* the time in which holders of leases find the cluster that takes writes */
    RECORD_NUMBERS = 10,
    RECORD_BYTES = RECORD_NUMBERS * 8 + MIRROR_CURSOR_BYTES + MIRROR_URLS_BYTES,
};
/* A promotion whose step names no version jumps to the entry's time in microseconds, if that is below
 * TIMED_JUMP_END, and by at least TIMED_JUMP_MIN. Format 3 has no other kind. */
#define TIMED_JUMP_MIN (UINT64_C(1) << 32)
#define TIMED_JUMP_END (UINT64_C(1) << 52)

static const struct slice nothing = {nullptr, 0};

/* ---- the record ---- */

bool mirror_record_decode(struct slice value, struct mirror *m)
{
    struct reader r = reader_of(value);
    m->side.partner.hi = reader_u64(&r);
    m->side.partner.lo = reader_u64(&r);
    m->side.epoch = reader_u64(&r);
    m->side.sessions_at = reader_u64(&r);
    m->position.journal_rows = (uint32_t)reader_u64(&r);
    m->position.events = (uint32_t)reader_u64(&r);
    m->copied = reader_u64(&r);
    m->parts = reader_u64(&r);
    m->fixed = reader_u64(&r);
    const struct slice cursor = reader_bytes(&r, reader_u64(&r));
    const struct slice urls = reader_bytes(&r, r.left);
    if (!cursor.data || !urls.data || cursor.len > MIRROR_CURSOR_BYTES || !mirror_urls_valid(urls))
        return false;
    m->position.cursor_len = (uint32_t)cursor.len;
    memcpy(m->position.cursor, cursor.data, cursor.len);
    memcpy(m->urls, urls.data, urls.len);
    return true;
}

void mirror_load(struct draft *d, struct mirror *m)
{
    const struct state_header *h = &d->header;
    struct system_bytes name;
    memset(m, 0, sizeof(*m));
    m->side = (struct mirror_side){.role = (enum mirror_role)h->mirror_role,
                                   .revision = h->mirror_revision,
                                   .version = d->version,
                                   .parted = h->gap_after};
    if (h->mirror_revision == 0)
        return;
    const struct row row =
        draft_get(d, TABLE_SYSTEM, system_name(&name, SYSTEM_MIRROR, 0, nothing), ROW_VALUE);
    if (!mirror_record_decode(row.value, m))
        system_broken(d, "the record of the mirror is missing or malformed");
    if (h->mirror_role == MIRROR_NONE) { /* a restore changes only the header */
        m->side.partner = (struct digest){};
        m->urls[0] = '\0';
    }
}

void mirror_store(struct draft *d, const struct mirror *m)
{
    const struct mirror_position *at = &m->position;
    const uint64_t numbers[RECORD_NUMBERS] = {
        m->side.partner.hi, m->side.partner.lo, m->side.epoch, m->side.sessions_at,
        at->journal_rows,   at->events,         m->copied,     m->parts,
        m->fixed,           at->cursor_len};
    uint8_t value[RECORD_BYTES];
    struct system_bytes name;
    for (size_t i = 0; i < RECORD_NUMBERS; i++)
        le64enc(value + i * sizeof(*numbers), numbers[i]);
    uint8_t *end = mempcpy(value + sizeof(numbers), at->cursor, at->cursor_len);
    end = mempcpy(end, m->urls, strlen(m->urls));
    draft_put(d, TABLE_SYSTEM, system_name(&name, SYSTEM_MIRROR, 0, nothing),
              slice_of(value, (size_t)(end - value)), 0);
    d->header.mirror_role = m->side.role;
    d->header.mirror_revision = m->side.revision;
}

int state_mirror(struct state *s, struct mirror *out, struct err *err)
{
    struct draft *d = draft_begin(s, state_version(s), err);
    state_begin(s);
    mirror_load(d, out);
    return d->code;
}

void mirror_drop_parts(struct draft *d, struct mirror *m)
{
    struct system_bytes name;
    for (; m->parts > 0; m->parts--)
        draft_delete(d, TABLE_SYSTEM, system_name(&name, SYSTEM_PART, m->parts - 1, nothing),
                     false);
    m->position.journal_rows = m->position.events = 0;
}

/* ---- steps ---- */

/* Events of its own would be mixed with the source's, whose versions may be lower. */
bool mirror_is_unused(struct draft *d)
{
    const struct state_header *h = &d->header;
    struct row_list keys = draft_scan(d, TABLE_KEYS, ROW_BARE, &(struct state_scan){.limit = 1});
    bool unused = keys.count == 0 && h->history_bytes + h->leases + h->waiters + h->indexes == 0;
    row_list_release(&keys);
    return unused;
}

/* Lets the version run again, from `least` or higher. */
static void resume(struct draft *d, raft_index index, kv_version least)
{
    struct state_header *h = &d->header;
    if (index + h->shift < least)
        h->shift = least - index;
    h->frozen_version = 0;
    h->lease_grace_ms = d->now_ms + GRACE_MS;
    d->version = index + h->shift;
}

static kv_version timed_jump(kv_version last, uint64_t wall_ms)
{
    kv_version least = last + TIMED_JUMP_MIN, clock = wall_ms * 1000;
    return clock > least && clock < TIMED_JUMP_END ? clock : least;
}

/* The bound advances at half the speed of the version clock. It equals `gap_before` when that clock
 * is at `gap_after`, which was before the promotion, and the clock passes it a day later. */
kv_version mirror_promotion_bound(const struct state_header *h, uint64_t wall_ms)
{
    if (h->gap_before != h->gap_after + TIMED_JUMP_MIN)
        return 0;
    return (version_jump_clock(wall_ms, h->gap_before) + h->gap_before + TIMED_JUMP_MIN) / 2;
}

/* As after a restore, nothing that a client has kept from the source may match a later version. The source may
 * have renewed any lease, and applied any write of a session. */
static void promote(struct draft *d, kv_version above, raft_index index)
{
    struct state_header *h = &d->header;
    kv_version last = h->frozen_version;
    resume(d, index, above > 0 ? above + 1 : timed_jump(last, d->wall_ms));
    state_header_restore(h, index, d->now_ms);
    h->gap_after = last;
    h->gap_before = h->imported_sessions_version = d->version;
    sessions_clear(&d->state->sessions, state_active(d->state));
}

/* Nothing here can fail. */
static void change_role(struct draft *d, struct mirror *m, const struct mirror_step *step,
                        raft_index index)
{
    const enum mirror_step_kind kind = step->kind;
    struct state_header *h = &d->header;
    const struct live_session *newest = TAILQ_LAST(&d->state->sessions.used, session_list);
    kv_version before = d->version;
    if (kind == MIRROR_PROMOTE)
        promote(d, step->above, index);
    else if (!mirror_takes_writes(m->side.role))
        h->frozen_version = before;
    else if (h->frozen_version > 0)
        resume(d, index, before + 1);
    if (kind == MIRROR_OFFER || kind == MIRROR_OPEN)
        h->journal_floor = before;
    if (kind == MIRROR_OPEN)
        h->imported_sessions_version = d->version;
    if (kind == MIRROR_SEAL && newest)
        m->side.sessions_at = newest->session.used_index;
    if (kind == MIRROR_DEPOSE) {
        h->gap_after = m->side.parted;
        h->gap_before = 0;
    }
    mirror_drop_parts(d, m);
    m->position.cursor_len = 0;
}

static int run_step(struct draft *d, struct mirror *m, const struct mirror_step *step,
                    raft_index index)
{
    mirror_load(d, m);
    enum mirror_role before = m->side.role;
    if (d->header.shard_revision > 0 || !mirror_take(&m->side, step))
        return ERR_CONFLICT;
    /* A page may have been imported since the leader chose the version. */
    if (step->above > 0 && (step->above < d->version || !state_has(&d->header, FEATURE_GAPS)))
        return ERR_CONFLICT;
    if (step->kind == MIRROR_FOLLOW && before == MIRROR_NONE && !mirror_is_unused(d))
        return ERR_COMPACTED;
    if (step->kind == MIRROR_FOLLOW && before == MIRROR_NONE)
        gaps_forget(d);
    if (step->kind == MIRROR_PROMOTE || step->kind == MIRROR_DEPOSE)
        gaps_record(d, nothing);
    if (d->code != 0)
        return 0;
    if (step->urls.len > 0) {
        memcpy(m->urls, step->urls.data, step->urls.len);
        m->urls[step->urls.len] = '\0';
        m->fixed = step->fixed;
    }
    if (m->side.role != before)
        change_role(d, m, step, index);
    return step->kind == MIRROR_IMPORT ? mirror_import(d, m, step->page, index) : 0;
}

int mirror_run(struct draft *d, struct slice encoded, raft_index index)
{
    struct mirror *m = mem_alloc(sizeof(*m));
    struct mirror_step step;
    bool valid = mirror_step_decode(encoded, &step);
    ASSERT(valid);
    int status = run_step(d, m, &step, index);
    if (status == 0 && d->code == 0)
        mirror_store(d, m);
    mem_free(m);
    return status;
}

/* No client has seen a version of a cluster that is not open yet, so the next one may be lower than its own. */
static void continue_densely(struct draft *d, kv_version last)
{
    d->header.unversioned = d->version - (last + 1);
    d->version = last + 1;
}

static void open_densely(struct draft *d, kv_version converted, kv_version opening)
{
    const bool is_lowered = opening > 0 && opening >= d->header.floor && opening < converted;
    if (is_lowered)
        trim_lower_last_group(d, converted, opening);
    continue_densely(d, is_lowered ? opening : converted);
}

/* A restored state has leases_renewed_ms, and must keep its jump. */
static void begin_densely(struct draft *d)
{
    struct state_header *h = &d->header;
    if (h->mirror_revision > 0 || h->leases_renewed_ms > 0 || !mirror_is_unused(d))
        return;
    continue_densely(d, STATE_FIRST_VERSION);
    h->floor = STATE_FIRST_VERSION;
    h->session_floor = 0;
    state_history_begins(h);
}

/* A cluster converts etcd's data as the standby of a log that can no longer grow. It therefore opens
 * without a jump. Every lease begins again, as it does when etcd starts. */
int mirror_end_stage(struct draft *d, const struct command *c, raft_index index)
{
    struct state_header *h = &d->header;
    bool opens = c->stage == STAGE_OPEN;
    const kv_version converted = h->frozen_version;
    if (h->stage != STAGE_NEW || h->mirror_revision != c->mirror_revision ||
        (opens && h->mirror_role != MIRROR_NONE && h->mirror_role != MIRROR_STANDBY))
        return ERR_CONFLICT;
    if (opens && h->mirror_role == MIRROR_STANDBY) {
        resume(d, index, h->frozen_version + 1);
        h->mirror_role = MIRROR_NONE;
        h->mirror_revision++;
        h->leases_renewed_ms = d->now_ms > 0 ? d->now_ms : 1;
    }
    h->stage = c->stage;
    h->joined_version = 0; /* the cluster has served no watch yet */
    h->closed_status = c->closes_status;
    if (state_is_dense(h) && converted > 0)
        open_densely(d, converted, c->opening_version);
    else if (state_is_dense(h))
        begin_densely(d);
    d->ends_memtable = true;
    return 0;
}
