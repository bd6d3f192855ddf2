/* Applies the steps of a mirror, and keeps its record. */
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/kv/mirror_internal.h"
#include "lib/kv/state_internal.h"
#include "lib/kv/wire_internal.h"

enum {
    GRACE_MS = 5000, /* the time in which holders of leases find the cluster that takes writes */
    RECORD_NUMBERS = 10,
    RECORD_BYTES = RECORD_NUMBERS * 8 + MIRROR_CURSOR_BYTES + MIRROR_URLS_BYTES,
};
/* A source that is cut off cannot use this many versions before it hears of a promotion, or it would have used
 * more than one in each microsecond. */
#define PROMOTION_GAP (UINT64_C(1) << 32)

static const struct slice nothing = {NULL, 0};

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
    m->side = (struct mirror_side){.role = (enum mirror_role)h->role,
                                   .revision = h->revision,
                                   .version = d->version,
                                   .parted = h->parted};
    if (h->revision == 0)
        return;
    const struct row row =
        draft_get(d, TABLE_SYSTEM, system_name(&name, SYSTEM_MIRROR, 0, nothing), ROW_VALUE);
    if (!mirror_record_decode(row.value, m))
        system_broken(d, "the record of the mirror is missing or malformed");
    if (h->role == MIRROR_NONE) { /* a restore changes only the header */
        m->side.partner = (struct digest){0};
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
    d->header.role = m->side.role;
    d->header.revision = m->side.revision;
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
    h->held = 0;
    h->resume_ms = d->now_ms + GRACE_MS;
    d->version = index + h->shift;
}

/* As after a restore, nothing that a client has kept from the source may match a later version. The source may
 * have renewed any lease, and applied any write of a session. */
static void promote(struct draft *d, raft_index index)
{
    struct state_header *h = &d->header;
    kv_version last = h->held, least = last + PROMOTION_GAP, clock = d->wall_ms * 1000;
    resume(d, index, clock > least && clock < UINT64_C(1) << 52 ? clock : least);
    state_header_restore(h, index);
    h->parted = last;
    h->rejoined = h->opened = d->version;
    h->renewed_ms = d->now_ms > 0 ? d->now_ms : 1;
    sessions_clear(&d->state->sessions, state_active(d->state));
}

/* Nothing here can fail. */
static void change_role(struct draft *d, struct mirror *m, enum mirror_step_kind kind,
                        raft_index index)
{
    struct state_header *h = &d->header;
    const struct live_session *newest = TAILQ_LAST(&d->state->sessions.used, session_list);
    kv_version before = d->version;
    if (kind == MIRROR_PROMOTE)
        promote(d, index);
    else if (!mirror_takes_writes(m->side.role))
        h->held = before;
    else if (h->held > 0)
        resume(d, index, before + 1);
    if (kind == MIRROR_OFFER || kind == MIRROR_OPEN)
        h->journal_floor = before;
    if (kind == MIRROR_OPEN)
        h->opened = d->version;
    if (kind == MIRROR_SEAL && newest)
        m->side.sessions_at = newest->session.used_index;
    if (kind == MIRROR_DEPOSE) {
        h->parted = m->side.parted;
        h->rejoined = 0;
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
    if (step->kind == MIRROR_FOLLOW && before == MIRROR_NONE && !mirror_is_unused(d))
        return ERR_COMPACTED;
    if (d->code != 0)
        return 0;
    if (step->urls.len > 0) {
        memcpy(m->urls, step->urls.data, step->urls.len);
        m->urls[step->urls.len] = '\0';
        m->fixed = step->fixed;
    }
    if (m->side.role != before)
        change_role(d, m, step->kind, index);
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
