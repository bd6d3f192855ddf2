#include "lib/policy/archive_table.h"

#include <inttypes.h>
#include <stdio.h>

enum { FIELDS = 8, ID_DIGITS = 16, NUMBER_DIGITS = 14 };

_Static_assert((ID_DIGITS + (FIELDS - 1) * NUMBER_DIGITS + FIELDS + 1) * ARCHIVES_MAX <
                   ARCHIVE_TABLE_BYTES,
               "a full table fits into its text");

static uint64_t since(uint64_t then_ms, uint64_t now_ms)
{
    return now_ms > then_ms ? now_ms - then_ms : 0;
}

/* ---- records ---- */

/* Returns the archive's record, or else an empty one, or else the one that it would displace. */
static struct archive_record *slot_for(struct archive_table *t, uint64_t id)
{
    struct archive_record *oldest = t->list;
    for (size_t i = 0; i < t->count; i++) {
        if (t->list[i].id == id)
            return &t->list[i];
        oldest = t->list[i].heard_ms < oldest->heard_ms ? &t->list[i] : oldest;
    }
    if (t->count == ARCHIVES_MAX)
        return oldest;
    t->list[t->count] = (struct archive_record){0};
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
    else if (slot->id != 0 && q->trouble == ARCHIVE_WITHDRAWN)
        return;
    if (r.trouble == ARCHIVE_WITHDRAWN) {
        r.first_ms = now_ms;
        r.archived_ms = 0;
    }
    r.term = term;
    r.reports++;
    r.position = q->archived > 0 && q->archived < after ? q->archived : after;
    if (q->archived_ms > 0) /* an archiver that has just started may not know it */
        r.archived_ms = q->archived_ms < now_ms ? q->archived_ms : now_ms;
    r.heard_ms = now_ms;
    r.trouble = q->trouble;
    store(t, slot, &r);
}

static bool is_forgotten(const struct archive_record *r, uint64_t now_ms)
{
    return since(r->heard_ms, now_ms) > ARCHIVE_FORGET_MS;
}

void archive_table_expire(struct archive_table *t, uint64_t now_ms)
{
    size_t left = 0;
    for (size_t i = 0; i < t->count; i++)
        if (!is_forgotten(&t->list[i], now_ms))
            t->list[left++] = t->list[i];
    t->has_news |= left < t->count;
    t->count = left;
}

struct archive_table archive_table_active(const struct archive_table *t)
{
    struct archive_table active = {0};
    for (size_t i = 0; i < t->count; i++)
        if (t->list[i].trouble != ARCHIVE_WITHDRAWN)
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

static bool supersedes(const struct archive_record *r, const struct archive_record *own)
{
    if (r->id != own->id)
        return r->heard_ms >= own->heard_ms;
    return r->term != own->term ? r->term > own->term : r->reports >= own->reports;
}

void archive_table_merge(struct archive_table *t, const char *text, uint64_t now_ms)
{
    for (const char *at = text; *at; at++) {
        struct archive_record r;
        if ((at > text && at[-1] != ',') || !read_record(at, &r) || is_forgotten(&r, now_ms))
            continue;
        struct archive_record *slot = slot_for(t, r.id);
        if (supersedes(&r, slot))
            store(t, slot, &r);
    }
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
