#include "lib/policy/copy_table.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>

static constexpr uint64_t live_us = 10'000'000; /* a copy repeats its claim every few seconds */

/* ---- numbers in texts: each has 16 hexadecimal digits, and one character follows it ---- */

static bool read_numbers(const char **text, size_t count, uint64_t *const numbers[])
{
    for (size_t i = 0; i < count; i++) {
        if (hex64_parse(*text, strspn(*text, "0123456789abcdef"), numbers[i]) != 0)
            return false;
        *text += HEX64_BYTES - 1;
        *text += **text != '\0';
    }
    return true;
}

const char *incarnation_encode(const struct incarnation *i, char out[INCARNATION_BYTES])
{
    const uint64_t numbers[] = {
        i->run, i->arrived, i->committed, i->decided_ms, i->code, i->election_timeout_ms, i->moves};
    static_assert(sizeof(numbers) == sizeof(*i));
    for (size_t n = 0; n < sizeof(numbers) / sizeof(numbers[0]); n++) {
        hex64(numbers[n], out + n * HEX64_BYTES);
        out[(n + 1) * HEX64_BYTES - 1] = ',';
    }
    out[INCARNATION_BYTES - 1] = '\0';
    return out;
}

struct incarnation incarnation_decode(const char *text)
{
    struct incarnation i;
    uint64_t *const numbers[] = {
        &i.run, &i.arrived, &i.committed, &i.decided_ms, &i.code, &i.election_timeout_ms, &i.moves};
    return text && read_numbers(&text, 7, numbers) ? i : (struct incarnation){};
}

/* ---- the rules ---- */

static bool is_copy_at(const struct copy_record *r, raft_id id, const char *url)
{
    return r->kind > COPY_OWNER && r->id == id && strcmp(r->url, url) == 0;
}

static bool is_owner(const struct copy_record *r, raft_id id)
{
    return r->kind == COPY_OWNER && r->id == id;
}

/* A member that moves takes all its entries along, and counts that move. */
static bool is_outdated(const struct copy_record *owner, const char *url,
                        const struct incarnation *i)
{
    return i->run != 0 && strcmp(owner->url, url) != 0 &&
           (i->arrived < owner->committed || (owner->moves > 0 && i->moves <= owner->moves));
}

bool copy_table_excludes(const struct copy_table *t, raft_id id, const char *url,
                         const struct incarnation *i, const char *known)
{
    for (auto r = t->records; r < t->records + COPY_RECORDS; r++) {
        const bool barred =
            r->kind == COPY_BARRED && is_copy_at(r, id, url) && strcmp(url, known) != 0;
        if ((barred || (is_owner(r, id) && is_outdated(r, url, i))) &&
            i->decided_ms <= r->decided_ms)
            return true;
    }
    return i->code != 0;
}

/* There are more records than members, so one of them is no owner's. */
static struct copy_record *record_new(struct copy_table *t)
{
    struct copy_record *oldest = t->records;
    for (auto r = t->records; r < t->records + COPY_RECORDS; r++) {
        if (r->kind == COPY_FREE)
            return r;
        if (oldest->kind == COPY_OWNER || (r->kind != COPY_OWNER && r->heard_us < oldest->heard_us))
            oldest = r;
    }
    *oldest = (struct copy_record){};
    return oldest;
}

void copy_table_note_owner(struct copy_table *t, raft_id id, const char *url,
                           const struct incarnation *i)
{
    struct copy_record *owner = nullptr;
    for (auto r = t->records; r < t->records + COPY_RECORDS; r++) {
        if (is_owner(r, id))
            owner = r;
        else if (is_copy_at(r, id, url) &&
                 (r->kind == COPY_BARRED || i->decided_ms > r->decided_ms))
            *r = (struct copy_record){};
        else if (r->id == id) /* later copies inherit the owner's decision */
            r->decided_ms = MAX(r->decided_ms, i->decided_ms);
    }
    owner = owner ? owner : record_new(t);
    const bool counts =
        i->committed > 0 || (owner->moves == i->moves && strcmp(owner->url, url) == 0);
    *owner = (struct copy_record){.kind = COPY_OWNER,
                                  .id = id,
                                  .committed = i->committed,
                                  .named_moves = i->moves,
                                  .moves = counts ? i->moves : 0,
                                  .decided_ms = i->decided_ms};
    snprintf(owner->url, sizeof(owner->url), "%s", url);
}

void copy_table_note_logged(struct copy_table *t, raft_id id, const char *url)
{
    for (auto r = t->records; r < t->records + COPY_RECORDS; r++)
        if (is_owner(r, id) && strcmp(r->url, url) == 0)
            r->moves = MAX(r->moves, r->named_moves);
}

struct copy_record *copy_table_note_copy(struct copy_table *t, raft_id id, const char *url,
                                         const struct incarnation *i, const char *known)
{
    struct copy_record *copy = nullptr;
    bool is_owners_url = strcmp(url, known) == 0;
    for (auto r = t->records; r < t->records + COPY_RECORDS; r++) {
        copy = is_copy_at(r, id, url) ? r : copy;
        is_owners_url |= is_owner(r, id) && strcmp(r->url, url) == 0;
    }
    copy = copy ? copy : record_new(t);
    copy->kind = is_owners_url ? COPY_HEARD : COPY_BARRED;
    copy->id = id;
    copy->decided_ms = MAX(copy->decided_ms, i->decided_ms);
    snprintf(copy->url, sizeof(copy->url), "%s", url);
    return copy;
}

bool copy_record_is_live(const struct copy_record *r, uint64_t now_us)
{
    return r->heard_us != 0 && now_us < r->heard_us + live_us;
}

void copy_table_keep_members(struct copy_table *t, const struct raft_configuration *c)
{
    for (auto r = t->records; r < t->records + COPY_RECORDS; r++)
        if (!raft_configuration_find(c, r->id))
            *r = (struct copy_record){};
}

/* ---- telling others ---- */

static uint64_t url_hash(const char *url)
{
    return hash64(url, strlen(url), 0);
}

void copy_table_append_moves(const struct copy_table *t, char incarnation[COPY_MOVES_BYTES])
{
    size_t len = INCARNATION_BYTES - 1;
    for (auto r = t->records; r < t->records + COPY_RECORDS && len + 1 < COPY_MOVES_BYTES; r++)
        if (r->kind == COPY_OWNER && r->moves > 0)
            len += (size_t)snprintf(incarnation + len, COPY_MOVES_BYTES - len,
                                    ",%016" PRIx64 ",%016" PRIx64 ",%016" PRIx64, r->id, r->moves,
                                    url_hash(r->url));
}

/* An operator's decision may have gone back to a directory with fewer moves. */
static bool knows_better(const struct copy_table *t, raft_id id, uint64_t moves)
{
    for (auto r = t->records; r < t->records + COPY_RECORDS; r++)
        if (is_owner(r, id))
            return MAX(r->moves, r->named_moves) >= moves || r->decided_ms != 0;
    return moves == 0;
}

void copy_table_learn_moves(struct copy_table *t, const char *incarnation,
                            const struct membership *logged)
{
    uint64_t id, moves, place;
    if (!incarnation || strlen(incarnation) < INCARNATION_BYTES)
        return;
    for (const char *rest = incarnation + INCARNATION_BYTES;
         read_numbers(&rest, 3, (uint64_t *const[]){&id, &moves, &place});) {
        const struct member_address *a = membership_by_id(logged, id);
        if (!a || url_hash(a->url) != place || knows_better(t, id, moves))
            continue;
        copy_table_note_owner(t, id, a->url, &(struct incarnation){.moves = moves});
        copy_table_note_logged(t, id, a->url);
    }
}

/* ---- the text: lines of four numbers and a URL, and then a checksum ---- */

/* The first two lines describe the node itself, and hold the cluster's id in place of a kind. */
static void append_line(struct buf *out, uint64_t kind, const struct copy_record *r,
                        const char *url)
{
    buf_printf(out,
               "%016" PRIx64 " %016" PRIx64 " %016" PRIx64 " %016" PRIx64 " %016" PRIx64 " %s\n",
               kind, r->id, r->committed, r->decided_ms, r->moves, url);
}

static bool read_line(const char **text, uint64_t *kind, struct copy_record *r)
{
    if (!read_numbers(text, 5,
                      (uint64_t *const[]){kind, &r->id, &r->committed, &r->decided_ms, &r->moves}))
        return false;
    const char *end = strchr(*text, '\n');
    if (!end)
        return false;
    snprintf(r->url, sizeof(r->url), "%.*s", (int)(end - *text), *text);
    *text = end + 1;
    return true;
}

void copy_table_encode(const struct copy_table *t, struct digest cluster, raft_id self,
                       struct buf *out)
{
    const struct copy_record home = {.id = self,
                                     .committed = t->own.arrived,
                                     .moves = t->own.moves,
                                     .decided_ms = t->own.decided_ms};
    const struct copy_record original = {
        .id = self, .committed = t->arrived_at, .decided_ms = t->own.code};
    append_line(out, cluster.hi, &home, t->home);
    append_line(out, cluster.lo, &original, t->original);
    for (auto r = t->records; r < t->records + COPY_RECORDS; r++)
        if (r->kind == COPY_OWNER || r->kind == COPY_BARRED)
            append_line(out, r->kind, r, r->url);
    buf_printf(out, "%016" PRIx64 "\n", hash64(out->data, out->len, 0));
}

static bool has_checksum(const char *text)
{
    const size_t len = strlen(text);
    uint64_t sum;
    return len > HEX64_BYTES && hex64_parse(text + len - HEX64_BYTES, HEX64_BYTES - 1, &sum) == 0 &&
           sum == hash64(text, len - HEX64_BYTES, 0);
}

void copy_table_decode(const char *text, struct digest cluster, raft_id self, struct copy_table *t)
{
    struct copy_record home, original, r = {};
    struct digest named;
    uint64_t kind;
    memset(t, 0, sizeof(*t));
    if (!has_checksum(text) || !read_line(&text, &named.hi, &home) ||
        !read_line(&text, &named.lo, &original) || named.hi != cluster.hi ||
        named.lo != cluster.lo || home.id != self)
        return;
    t->own = (struct incarnation){.arrived = home.committed,
                                  .decided_ms = home.decided_ms,
                                  .code = original.decided_ms,
                                  .moves = home.moves};
    t->arrived_at = original.committed;
    memcpy(t->home, home.url, sizeof(t->home));
    memcpy(t->original, original.url, sizeof(t->original));
    for (size_t i = 0; i < COPY_RECORDS && read_line(&text, &kind, &r); i++) {
        r.kind = kind == COPY_OWNER ? COPY_OWNER : COPY_BARRED;
        t->records[i] = r;
    }
}
