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

/* Encodes the used moves, with a comma before each number. `out` must have space for all moves. */
static const char *moves_encode(const struct move moves[], char *out)
{
    char *end = out;
    *end = '\0';
    for (auto m = moves; m < moves + RAFT_MEMBERS_MAX; m++)
        if (m->id != 0)
            end += snprintf(end, 4 * HEX64_BYTES + 1,
                            ",%016" PRIx64 ",%016" PRIx64 ",%016" PRIx64 ",%016" PRIx64, m->id,
                            m->decided_ms, m->moves, m->place);
    return out;
}

static void moves_decode(const char *text, struct move moves[])
{
    struct move m;
    uint64_t *const numbers[] = {&m.id, &m.decided_ms, &m.moves, &m.place};
    for (size_t n = 0; n < RAFT_MEMBERS_MAX && read_numbers(&text, 4, numbers) && m.id != 0; n++)
        moves[n] = m;
}

const char *incarnation_encode(const struct incarnation *i, char out[INCARNATION_BYTES])
{
    const uint64_t numbers[] = {
        i->run, i->arrived, i->committed, i->decided_ms, i->code, i->election_timeout_ms, i->moves};
    static_assert(sizeof(numbers) + sizeof(i->counted) == sizeof(*i));
    char *end = out;
    for (size_t n = 0; n < sizeof(numbers) / sizeof(numbers[0]); n++, end += HEX64_BYTES) {
        hex64(numbers[n], end);
        end[HEX64_BYTES - 1] = ',';
    }
    moves_encode(i->counted, end - 1);
    return out;
}

struct incarnation incarnation_decode(const char *text)
{
    struct incarnation i = {};
    uint64_t *const numbers[] = {
        &i.run, &i.arrived, &i.committed, &i.decided_ms, &i.code, &i.election_timeout_ms, &i.moves};
    if (!text || !read_numbers(&text, sizeof(numbers) / sizeof(numbers[0]), numbers))
        return (struct incarnation){};
    moves_decode(text, i.counted);
    return i;
}

uint64_t incarnation_moves_hash(const struct incarnation *i)
{
    uint64_t sum = 0;
    for (auto m = i->counted; m < i->counted + RAFT_MEMBERS_MAX; m++)
        sum += m->id != 0 ? hash64(m, sizeof(*m), 0) : 0;
    return sum;
}

uint64_t incarnation_token(const struct incarnation *i)
{
    return i->run + incarnation_moves_hash(i);
}

/* ---- moves ---- */

uint64_t copy_place(const char *url)
{
    return hash64(url, strlen(url), 0);
}

/* Returns whether the move `a` is later than `b`. The time of an operator's decision counts first,
 * because the decision may have gone back to a directory with fewer moves. */
static bool is_later(const struct move *a, const struct move *b)
{
    return a->decided_ms != b->decided_ms ? a->decided_ms > b->decided_ms : a->moves > b->moves;
}

static bool supersedes(const struct move *counted, const struct move *m)
{
    return counted->id == m->id && counted->place != m->place && !is_later(m, counted);
}

/* Counts a move, unless a later one of its member is counted. The hash of the address breaks a tie,
 * so that all members choose the same of two copies of one directory. */
static void count(struct copy_table *t, const struct move *m)
{
    struct move *slot = nullptr;
    for (auto c = t->own.counted; c < t->own.counted + RAFT_MEMBERS_MAX; c++)
        if (c->id == m->id || (c->id == 0 && !slot))
            slot = c;
    if (slot && (is_later(m, slot) || (slot->id && !is_later(slot, m) && m->place > slot->place)))
        *slot = *m;
}

static struct move own_move(const struct copy_table *t, raft_id self)
{
    return (struct move){self, t->own.decided_ms, t->own.moves, t->arrived_at};
}

void copy_table_count_move(struct copy_table *t, raft_id id, const char *url)
{
    for (auto r = t->records; r < t->records + COPY_RECORDS; r++)
        if (r->kind == COPY_OWNER && r->id == id && (!url || strcmp(r->url, url) == 0))
            count(t, &(struct move){id, r->decided_ms, r->moves, copy_place(r->url)});
}

void copy_table_count_own_move(struct copy_table *t, raft_id self)
{
    const struct move own = own_move(t, self);
    count(t, &own);
}

bool copy_table_supersedes(const struct copy_table *t, const struct move *m)
{
    for (auto c = t->own.counted; c < t->own.counted + RAFT_MEMBERS_MAX; c++)
        if (supersedes(c, m))
            return true;
    return false;
}

bool copy_table_lacks_move(const struct copy_table *t, const struct move *m)
{
    for (auto c = t->own.counted; c < t->own.counted + RAFT_MEMBERS_MAX; c++)
        if (c->id == m->id && !is_later(m, c))
            return c->place != m->place && !is_later(c, m);
    return true;
}

bool copy_table_is_disowned(const struct copy_table *t, const struct incarnation *other,
                            raft_id self)
{
    const struct move own = own_move(t, self);
    for (auto m = other->counted; m < other->counted + RAFT_MEMBERS_MAX; m++)
        if (supersedes(m, &own))
            return true;
    return false;
}

void copy_table_learn_moves(struct copy_table *t, const struct incarnation *other, raft_id self,
                            const struct raft_configuration *c)
{
    const struct move own = own_move(t, self);
    if (copy_table_is_disowned(t, other, self))
        return;
    for (auto m = other->counted; m < other->counted + RAFT_MEMBERS_MAX; m++) {
        if (m->id != 0 && raft_configuration_find(c, m->id))
            count(t, m);
        if (m->id == self && is_later(m, &own)) { /* this node has lost its file */
            t->own.decided_ms = m->decided_ms;
            t->own.moves = m->moves;
        }
    }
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

/* Returns whether a node at another address has arrived there without entries that the owner had
 * committed. Such a node is a copy, because a member that moves takes all its entries along. */
static bool is_outdated(const struct copy_record *owner, const char *url,
                        const struct incarnation *i)
{
    return i->run != 0 && strcmp(owner->url, url) != 0 && i->arrived < owner->committed;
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
    const struct move claimed = {id, i->decided_ms, i->moves, copy_place(url)};
    return i->code != 0 || (i->run != 0 && copy_table_supersedes(t, &claimed));
}

/* Returns a free record, or else clears that of the copy which has been silent longest. There are
 * more records than members, so one of them is no owner's. */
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
    *owner = (struct copy_record){.kind = COPY_OWNER,
                                  .id = id,
                                  .committed = i->committed,
                                  .moves = i->moves,
                                  .decided_ms = i->decided_ms};
    snprintf(owner->url, sizeof(owner->url), "%s", url);
    if (i->committed > 0)
        copy_table_count_move(t, id, url);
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
    for (auto m = t->own.counted; m < t->own.counted + RAFT_MEMBERS_MAX; m++)
        if (!raft_configuration_find(c, m->id))
            *m = (struct move){};
}

/* ---- the text: lines of five numbers and a URL, a line of moves, and a checksum ---- */

/* Appends a record as one line. The first two lines describe the node itself, and hold the
 * cluster's id in place of a kind. */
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
    const struct copy_record original = {.id = self,
                                         .committed = t->arrived_at,
                                         .decided_ms = t->own.code,
                                         .moves = t->home_is_stale};
    append_line(out, cluster.hi, &home, t->home);
    append_line(out, cluster.lo, &original, t->original);
    for (auto r = t->records; r < t->records + COPY_RECORDS; r++)
        if (r->kind == COPY_OWNER || r->kind == COPY_BARRED)
            append_line(out, r->kind, r, r->url);
    char moves[INCARNATION_BYTES];
    buf_printf(out, "%s\n", moves_encode(t->own.counted, moves));
    buf_printf(out, "%016" PRIx64 "\n", hash64(out->data, out->len, 0));
}

static bool has_checksum(const char *text)
{
    const size_t len = strlen(text);
    uint64_t sum;
    return len > HEX64_BYTES && hex64_parse(text + len - HEX64_BYTES, HEX64_BYTES - 1, &sum) == 0 &&
           sum == hash64(text, len - HEX64_BYTES, 0);
}

bool copy_table_decode(const char *text, struct digest cluster, raft_id self, struct copy_table *t)
{
    struct copy_record home, original, r = {};
    struct digest named;
    uint64_t kind;
    memset(t, 0, sizeof(*t));
    if (!has_checksum(text) || !read_line(&text, &named.hi, &home) ||
        !read_line(&text, &named.lo, &original))
        return false;
    if (named.hi != cluster.hi || named.lo != cluster.lo || home.id != self)
        return true;
    t->own = (struct incarnation){.arrived = home.committed,
                                  .decided_ms = home.decided_ms,
                                  .code = original.decided_ms,
                                  .moves = home.moves};
    t->arrived_at = original.committed;
    t->home_is_stale = original.moves != 0;
    memcpy(t->home, home.url, sizeof(t->home));
    memcpy(t->original, original.url, sizeof(t->original));
    for (size_t i = 0; i < COPY_RECORDS && read_line(&text, &kind, &r); i++) {
        r.kind = kind == COPY_OWNER ? COPY_OWNER : COPY_BARRED;
        t->records[i] = r;
    }
    if (*text == ',')
        moves_decode(text + 1, t->own.counted);
    return true;
}
