#include "lib/policy/archive_table.h"

#include <inttypes.h>
#include <stdio.h>

enum { FIELDS = 8, ID_DIGITS = 16, NUMBER_DIGITS = 14, CLOCK_DRIFT_MS = 10000 };

static_assert((ID_DIGITS + (FIELDS - 1) * NUMBER_DIGITS + FIELDS + 1) * ARCHIVES_MAX <
                  ARCHIVE_TABLE_BYTES,
              "a full table fits into its text");

static uint64_t since(uint64_t then_ms, uint64_t now_ms)
{
    return now_ms > then_ms ? now_ms - then_ms : 0;
}

/* ---- records ---- */

static bool is_withdrawn(const struct archive_record *r)
{
    return r->trouble == ARCHIVE_WITHDRAWN;
}

/* Returns whether a full table gives up `a` rather than `b`. */
static bool matters_less(const struct archive_record *a, const struct archive_record *b)
{
    return is_withdrawn(a) != is_withdrawn(b) ? is_withdrawn(a) : a->heard_ms < b->heard_ms;
}

/* Returns the archive's record, or else an empty one, or else the one that it would displace. */
static struct archive_record *slot_for(struct archive_table *t, uint64_t id)
{
    struct archive_record *least = t->list;
    for (size_t i = 0; i < t->count; i++) {
        if (t->list[i].id == id)
            return &t->list[i];
        least = matters_less(&t->list[i], least) ? &t->list[i] : least;
    }
    if (t->count == ARCHIVES_MAX)
        return least;
    t->list[t->count] = (struct archive_record){};
    return &t->list[t->count++];
}

static void store(struct archive_table *t, struct archive_record *slot,
                  const struct archive_record *r)
{
    t->has_news |= slot->id != r->id || slot->trouble != r->trouble ||
                   slot->position > r->position ||
                   since(slot->archived_ms, r->archived_ms) > ARCHIVE_SAVE_MS;
    *slot = *r;
}

void archive_table_report(struct archive_table *t, const struct log_query *q, raft_index after,
                          raft_term term, uint64_t now_ms)
{
    struct archive_record *slot = slot_for(t, q->archive);
    struct archive_record r = {.id = q->archive, .first_ms = now_ms};
    if (slot->id == r.id)
        r = *slot;
    else if (slot->id != 0 && !is_withdrawn(slot) && q->trouble == ARCHIVE_WITHDRAWN)
        return;
    if (is_withdrawn(&r)) {
        r.first_ms = now_ms;
        r.archived_ms = 0;
    }
    r.term = term;
    r.reports++;
    r.position = q->archived > 0 && q->archived < after ? q->archived : after;
    if (q->archived_ms > 0) /* an archiver that has just started may not know it */
        r.archived_ms = q->archived_ms < now_ms ? q->archived_ms : now_ms;
    if (now_ms > r.heard_ms) /* a clock that falls back must not end the hold */
        r.heard_ms = now_ms;
    r.trouble = q->trouble;
    store(t, slot, &r);
}

bool archive_table_withdraw(struct archive_table *t, uint64_t id, raft_term term)
{
    for (struct archive_record *r = t->list; r < t->list + t->count; r++) {
        if (r->id != id)
            continue;
        r->term = term;
        r->reports++;
        r->trouble = ARCHIVE_WITHDRAWN;
        t->has_news = true;
        return true;
    }
    return false;
}

static void limit_to_present(uint64_t *time_ms, uint64_t now_ms)
{
    if (*time_ms > now_ms + CLOCK_DRIFT_MS)
        *time_ms = now_ms;
}

void archive_table_check_clock(struct archive_table *t, uint64_t now_ms, uint64_t monotonic_ms)
{
    const uint64_t offset_ms = now_ms - monotonic_ms, before_ms = t->clock_offset_ms;
    t->clock_offset_ms = offset_ms;
    if (since(before_ms, offset_ms) > CLOCK_DRIFT_MS ||
        since(offset_ms, before_ms) > CLOCK_DRIFT_MS)
        return;
    t->confirmed_ms = now_ms;
    for (struct archive_record *r = t->list; r < t->list + t->count; r++) {
        limit_to_present(&r->archived_ms, now_ms);
        limit_to_present(&r->first_ms, now_ms);
        limit_to_present(&r->heard_ms, now_ms);
    }
}

bool archive_table_holds_log(const struct archive_table *t, const struct archive_record *r)
{
    return !is_withdrawn(r) && since(r->heard_ms, t->confirmed_ms) <= ARCHIVE_HOLD_MS;
}

struct archive_table archive_table_active(const struct archive_table *t)
{
    struct archive_table active = {};
    for (size_t i = 0; i < t->count; i++)
        if (!is_withdrawn(&t->list[i]))
            active.list[active.count++] = t->list[i];
    return active;
}

/* ---- the text ---- */

#define FIELD "%" PRIx64 ":"

void archive_table_encode(const struct archive_table *t, char out[ARCHIVE_TABLE_BYTES])
{
    size_t len = 0;
    out[0] = '\0';
    for (size_t i = 0; i < t->count && len < ARCHIVE_TABLE_BYTES; i++) {
        const struct archive_record *r = &t->list[i];
        len += (size_t)snprintf(out + len, ARCHIVE_TABLE_BYTES - len,
                                FIELD FIELD FIELD FIELD FIELD FIELD FIELD FIELD ",", r->id, r->term,
                                r->reports, r->position, r->archived_ms, r->first_ms, r->heard_ms,
                                r->trouble);
    }
}

static bool read_field(const char **text, unsigned digits_max, uint64_t *value)
{
    unsigned digits = 0;
    const char *at = *text;
    for (*value = 0; (*at >= '0' && *at <= '9') || (*at >= 'a' && *at <= 'f'); at++, digits++)
        *value = *value << 4 | (uint64_t)(*at <= '9' ? *at - '0' : *at - 'a' + 10);
    *text = at + 1;
    return *at == ':' && digits > 0 && digits <= digits_max;
}

static bool read_record(const char *text, struct archive_record *r)
{
    uint64_t *const fields[FIELDS] = {&r->id,          &r->term,     &r->reports,  &r->position,
                                      &r->archived_ms, &r->first_ms, &r->heard_ms, &r->trouble};
    for (size_t i = 0; i < FIELDS; i++)
        if (!read_field(&text, i == 0 ? ID_DIGITS : NUMBER_DIGITS, fields[i]))
            return false;
    return r->id != 0 && r->position != 0;
}

/* A copy of the same report is ignored, because its times may be those that were corrected here. A leader's own record
 * counts even with fewer reports, because 0.4.0 forgets an archive after a day, and then counts from 1 again. */
static bool supersedes(const struct archive_record *r, const struct archive_record *own,
                       raft_term leader_term)
{
    if (r->id != own->id)
        return own->id == 0 || matters_less(own, r);
    if (r->term != own->term)
        return r->term > own->term;
    if (r->term == leader_term)
        return r->reports != own->reports || r->trouble != own->trouble;
    return r->reports > own->reports;
}

bool archive_table_merge(struct archive_table *t, const char *text, raft_term leader_term)
{
    bool changed = false;
    for (const char *at = text; *at; at++) {
        struct archive_record r;
        if ((at > text && at[-1] != ',') || !read_record(at, &r))
            continue;
        struct archive_record *slot = slot_for(t, r.id);
        if (supersedes(&r, slot, leader_term)) {
            store(t, slot, &r);
            changed = true;
        }
    }
    return changed;
}

/* ---- the judgement ---- */

static uint64_t age_max_ms(struct archive_expectation e)
{
    return e.expected_ms > 0 ? e.expected_ms : ARCHIVE_STALE_MS;
}

static bool in_grace(struct archive_expectation e)
{
    return e.serving_ms <= age_max_ms(e) && e.serving_ms <= ARCHIVE_GRACE_MS;
}

uint64_t archive_age_ms(const struct archive_record *r, uint64_t now_ms)
{
    return since(r->archived_ms > 0 ? r->archived_ms : r->first_ms, now_ms);
}

/* After a start, the record may be the stored one, which lags. */
bool archive_is_stale(const struct archive_record *r, struct archive_expectation e)
{
    return archive_age_ms(r, e.now_ms) > age_max_ms(e) + (in_grace(e) ? ARCHIVE_SAVE_MS : 0);
}

bool archive_table_overdue(const struct archive_table *t, struct archive_expectation e)
{
    bool known_stale = false;
    for (size_t i = 0; i < t->count; i++) {
        if (archive_is_stale(&t->list[i], e))
            known_stale = true;
        else if (t->list[i].archived_ms > 0)
            return false;
    }
    return e.expected_ms > 0 && (known_stale || !in_grace(e));
}
