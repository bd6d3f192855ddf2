/*
 * The encoding of a mirror's steps, pages and messages. Integers are little endian.
 *
 *     step    = kind u8, fixed u8, revision u64, partner u64 u64, parted or above u64, then the URLs or the page
 *     page    = the numbers of struct page and the size of its items, each a u64; items; sessions;
 *               [gaps, their size u32] with PAGE_GAPS
 *     item    = flags u8, key_len u16, value_len u32, version u64,
 *               [timestamp u64, lease u64, step u16] for a key, [created u64, writes u64] with ITEM_COUNTS,
 *               key, value
 *     session = client_len u8, results_len u8, existed u8, status i32, seq u64, fingerprint u64, version u64,
 *               timestamp u64, client, results without their trailing zeros
 *     message = format u8, leads u8, role u8, refusal i8, the other numbers, urls_len u16, cursor_len u16,
 *               urls, cursor, page
 */
#include <string.h>

#include "lib/base/check.h"
#include "lib/kv/gaps.h"
#include "lib/kv/growth.h"
#include "lib/kv/mirror/mirror_internal.h"
#include "lib/kv/wire_internal.h"

enum {
    STEP_HEAD_BYTES = 2 + 4 * 8,
    ITEM_HEAD_BYTES = 1 + 2 + 4 + 8,
    ITEM_KEY_BYTES = 8 + 8 + 2,
    ITEM_COUNTS_BYTES = 8 + 8,
    ITEM_FLAGS = 2 * ITEM_COPIED - 1,
    PAGE_FLAGS = 2 * PAGE_GAPS - 1,
    MESSAGE_FORMAT = 1,
};
#define NUMBER_MAX (UINT64_C(1) << 62) /* of versions and times, so that no sum of them overflows */

static int put(struct buf *out, uint64_t number, size_t bytes)
{
    uint8_t encoded[sizeof(number)];
    le64enc(encoded, number);
    return buf_append(out, encoded, bytes);
}

static int put_numbers(struct buf *out, const uint64_t *numbers, size_t count)
{
    int code = 0;
    for (size_t i = 0; i < count && code == 0; i++)
        code = put(out, numbers[i], sizeof(*numbers));
    return code;
}

static int put_slice(struct buf *out, struct slice bytes)
{
    return bytes.len > 0 ? buf_append(out, bytes.data, bytes.len) : 0;
}

static struct digest read_id(struct reader *r)
{
    uint64_t hi = reader_u64(r);
    return (struct digest){.hi = hi, .lo = reader_u64(r)};
}

/* ---- items ---- */

bool mirror_carries(struct slice system_key)
{
    return system_key.len > 0 &&
           memchr(MIRROR_CARRIED, system_key.data[0], sizeof(MIRROR_CARRIED) - 1);
}

bool cursor_covers(const struct mirror_position *at, bool system, struct slice key)
{
    uint8_t table = system ? CURSOR_SYSTEM : CURSOR_KEYS;
    if (at->cursor_len == 0 || at->cursor[0] != table)
        return at->cursor_len > 0 && at->cursor[0] > table;
    return slice_compare(key, slice_of(at->cursor + 1, at->cursor_len - 1)) <= 0;
}

size_t item_bytes(const struct item *item)
{
    return ITEM_HEAD_BYTES + (item->flags & ITEM_SYSTEM ? 0U : ITEM_KEY_BYTES) +
           (item->flags & ITEM_COUNTS ? ITEM_COUNTS_BYTES : 0U) + item->row.key.len +
           item->row.value.len;
}

void item_append(struct buf *out, const struct item *item)
{
    const struct row *row = &item->row;
    uint8_t head[ITEM_HEAD_BYTES + ITEM_KEY_BYTES + ITEM_COUNTS_BYTES] = {(uint8_t)item->flags};
    le16enc(head + 1, (uint16_t)row->key.len);
    le32enc(head + 3, (uint32_t)row->value.len);
    le64enc(head + 7, row->version);
    le64enc(head + 15, row->timestamp_ms);
    le64enc(head + 23, row->lease);
    le16enc(head + 31, item->step);
    le64enc(head + 33, row->created);
    le64enc(head + 41, row->writes);
    int code = buf_append(out, head, item_bytes(item) - row->key.len - row->value.len);
    code = code ? code : put_slice(out, row->key);
    code = code ? code : put_slice(out, row->value);
    ASSERT(code == 0);
}

static bool item_valid(const struct item *item)
{
    const struct row *row = &item->row;
    unsigned flags = item->flags;
    if (flags > ITEM_FLAGS || row->version == 0 || row->key.len == 0)
        return false;
    if (flags & ITEM_DELETED
            ? row->value.len > 0 || row->lease > 0 || (flags & (ITEM_COUNTS | ITEM_COPIED))
            : flags & ITEM_EXPIRED)
        return false;
    if (flags & ITEM_SYSTEM)
        return !(flags & (ITEM_EXPIRED | ITEM_COUNTS)) && row->key.len <= SYSTEM_KEY_BYTES &&
               mirror_carries(row->key);
    if ((flags & ITEM_COUNTS) &&
        (row->created == 0 || row->created > row->version || row->writes == 0))
        return false;
    return row->key.len <= LIMIT_KEY_BYTES && row->value.len <= LIMIT_VALUE_BYTES_CEILING;
}

bool item_next(struct slice *rest, struct item *item)
{
    struct reader r = reader_of(*rest);
    struct row *row = &item->row;
    *item = (struct item){.flags = reader_u8(&r)};
    size_t key_len = reader_u16(&r);
    size_t value_len = reader_u32(&r);
    row->version = reader_u64(&r);
    if (!(item->flags & ITEM_SYSTEM)) {
        row->timestamp_ms = reader_u64(&r);
        row->lease = reader_u64(&r);
        item->step = reader_u16(&r);
    }
    if (item->flags & ITEM_COUNTS) {
        row->created = reader_u64(&r);
        row->writes = reader_u64(&r);
    }
    row->key = reader_bytes(&r, key_len);
    row->value = reader_bytes(&r, value_len);
    if (r.failed || !item_valid(item))
        return false;
    *rest = slice_of(r.at, r.left);
    return true;
}

/* ---- sessions ---- */

void page_session_append(struct buf *out, const struct session *s)
{
    const uint64_t numbers[] = {s->seq, s->fingerprint, s->version, s->timestamp_ms};
    const struct slice client = slice_str(s->client);
    size_t len = sizeof(s->batch_existed);
    while (len > 0 && s->batch_existed[len - 1] == 0)
        len--;
    const uint8_t head[] = {(uint8_t)client.len, (uint8_t)len, s->existed};
    int code = buf_append(out, head, sizeof(head));
    code = code ? code : put(out, (uint32_t)s->status, sizeof(uint32_t));
    code = code ? code : put_numbers(out, numbers, sizeof(numbers) / sizeof(numbers[0]));
    code = code ? code : put_slice(out, client);
    code = code ? code : put_slice(out, slice_of(s->batch_existed, len));
    ASSERT(code == 0);
}

bool page_session_next(struct slice *rest, struct session *s)
{
    struct reader r = reader_of(*rest);
    size_t client_len = reader_u8(&r);
    size_t len = reader_u8(&r);
    uint8_t existed = reader_u8(&r);
    *s = (struct session){.existed = existed, .status = (int32_t)reader_u32(&r)};
    s->seq = reader_u64(&r);
    s->fingerprint = reader_u64(&r);
    s->version = reader_u64(&r);
    s->timestamp_ms = reader_u64(&r);
    const struct slice client = reader_bytes(&r, client_len);
    const struct slice results = reader_bytes(&r, len);
    if (!client.data || !results.data || existed > 1 || len > sizeof(s->batch_existed) ||
        s->seq == 0 || s->status > 0 || !client_id_valid(client.data, client.len))
        return false;
    memcpy(s->client, client.data, client.len);
    memcpy(s->batch_existed, results.data, len);
    *rest = slice_of(r.at, r.left);
    return true;
}

/* ---- pages ---- */

enum { PAGE_NUMBERS = offsetof(struct page, items) / sizeof(uint64_t) };
static_assert((PAGE_NUMBERS + 1) * sizeof(uint64_t) == PAGE_HEAD_BYTES, "the head has each number");

void page_head_encode(const struct page *p, uint8_t out[PAGE_HEAD_BYTES])
{
    uint64_t numbers[PAGE_NUMBERS + 1];
    memcpy(numbers, p, PAGE_NUMBERS * sizeof(uint64_t));
    numbers[PAGE_NUMBERS] = p->items.len;
    for (size_t i = 0; i <= PAGE_NUMBERS; i++)
        le64enc(out + i * sizeof(uint64_t), numbers[i]);
}

int mirror_page_append_empty(struct buf *out, kv_version from, kv_version to, uint64_t epoch)
{
    uint8_t head[PAGE_HEAD_BYTES];
    page_head_encode(&(struct page){.from = from, .version = to, .present = to, .epoch = epoch},
                     head);
    return buf_append(out, head, sizeof(head));
}

/* Moves the gaps from the end of the sessions to their own field. */
static bool split_gaps(struct page *p)
{
    p->gaps = slice_of(nullptr, 0);
    if (!(p->flags & PAGE_GAPS))
        return true;
    if (p->sessions.len < sizeof(uint32_t))
        return false;
    size_t end = p->sessions.len - sizeof(uint32_t), len = le32dec(p->sessions.data + end);
    if (len > end)
        return false;
    p->sessions.len = end - len;
    p->gaps = slice_of(p->sessions.data + p->sessions.len, len);
    return gaps_valid(p->gaps);
}

bool page_decode(struct slice in, struct page *p)
{
    struct reader r = reader_of(in);
    uint64_t numbers[PAGE_NUMBERS];
    bool small = in.len <= MIRROR_PAGE_BYTES_MAX;
    for (size_t i = 0; i < PAGE_NUMBERS; i++) {
        numbers[i] = reader_u64(&r);
        small &= numbers[i] <= NUMBER_MAX;
    }
    memcpy(p, numbers, sizeof(numbers));
    p->items = reader_bytes(&r, reader_u64(&r));
    p->sessions = reader_bytes(&r, r.left);
    bool partial = p->flags & PAGE_PARTIAL;
    return split_gaps(p) && !r.failed && small && p->flags <= PAGE_FLAGS && p->count <= in.len &&
           p->journal_rows <= UINT32_MAX && p->events <= UINT32_MAX && p->version > 0 &&
           p->from <= p->version && p->version + partial <= p->present &&
           partial == (p->journal_rows + p->events > 0) &&
           !(partial && (p->flags & (PAGE_WHOLE | PAGE_CURRENT)));
}

bool mirror_page_check(struct slice page, struct mirror_page_facts *facts)
{
    struct mirror_page_facts found = {};
    struct session session, before = {};
    struct item item;
    struct page p;
    if (!page_decode(page, &p))
        return false;
    for (; item_next(&p.items, &item); found.items++) {
        size_t key_len = item.row.key.len, value_len = item.row.value.len;
        found.overflow_bytes += item.flags & ITEM_SYSTEM
                                    ? growth_of_system_row(key_len, value_len)
                                    : growth_of_key(key_len, value_len, item.flags & ITEM_DELETED);
    }
    for (; page_session_next(&p.sessions, &session); found.items++) {
        if (strcmp(before.client, session.client) >= 0)
            return false;
        before = session;
    }
    found.news = p.from != p.version || p.count > 0 || (p.flags & (PAGE_PARTIAL | PAGE_WHOLE));
    found.current = p.flags & PAGE_CURRENT;
    if (facts)
        *facts = found;
    return p.items.len == 0 && p.sessions.len == 0 && found.items == p.count;
}

/* ---- steps ---- */

bool mirror_urls_valid(struct slice urls)
{
    size_t len = 0, count = 1;
    for (size_t i = 0; i < urls.len; i++) {
        bool comma = urls.data[i] == ',';
        if (urls.data[i] <= ' ' || urls.data[i] > '~' || (comma && len == 0))
            return false;
        count += comma;
        len = comma ? 0 : len + 1;
        if (len > LIMIT_URL_BYTES)
            return false;
    }
    return len > 0 && count <= RAFT_MEMBERS_MAX;
}

int mirror_step_append(struct buf *out, const struct mirror_step *step)
{
    const uint8_t head[] = {(uint8_t)step->kind, step->fixed};
    const uint64_t numbers[] = {step->revision, step->partner.hi, step->partner.lo,
                                step->kind == MIRROR_PROMOTE ? step->above : step->parted};
    int code = buf_append(out, head, sizeof(head));
    code = code ? code : put_numbers(out, numbers, sizeof(numbers) / sizeof(numbers[0]));
    return code ? code : put_slice(out, step->kind == MIRROR_IMPORT ? step->page : step->urls);
}

bool mirror_step_decode(struct slice in, struct mirror_step *step)
{
    struct reader r = reader_of(in);
    uint8_t kind = reader_u8(&r);
    uint8_t fixed = reader_u8(&r);
    *step = (struct mirror_step){.kind = (enum mirror_step_kind)kind, .fixed = fixed};
    step->revision = reader_u64(&r);
    step->partner = read_id(&r);
    *(kind == MIRROR_PROMOTE ? &step->above : &step->parted) = reader_u64(&r);
    const struct slice tail = reader_bytes(&r, r.left);
    bool binds = kind == MIRROR_FOLLOW || kind == MIRROR_OFFER;
    if (r.failed || kind == MIRROR_NO_STEP || kind >= MIRROR_STEPS || fixed > binds ||
        step->above > NUMBER_MAX || binds == digest_equal(step->partner, (struct digest){}) ||
        (kind < MIRROR_THAW && step->revision > 0) || (kind != MIRROR_DEPOSE && step->parted > 0))
        return false;
    if (kind == MIRROR_IMPORT)
        return mirror_page_check(step->page = tail, nullptr);
    return binds || kind == MIRROR_ADDRESS ? mirror_urls_valid(step->urls = tail) : tail.len == 0;
}

uint32_t mirror_step_rows(struct slice step)
{
    struct page p;
    return step.len > STEP_HEAD_BYTES && step.data[0] == MIRROR_IMPORT &&
                   page_decode(slice_of(step.data + STEP_HEAD_BYTES, step.len - STEP_HEAD_BYTES),
                               &p)
               ? (uint32_t)p.count
               : 0;
}

/* ---- messages ---- */

int mirror_message_append(struct buf *out, const struct mirror_message *m)
{
    const struct mirror_side *s = &m->side;
    const struct mirror_position *at = &m->position;
    const uint8_t head[] = {MESSAGE_FORMAT, m->leads, (uint8_t)s->role, (uint8_t)-m->refusal};
    const uint64_t numbers[] = {m->cluster.hi, m->cluster.lo,      s->partner.hi, s->partner.lo,
                                s->epoch,      s->revision,        s->version,    s->sessions_at,
                                s->parted,     (uint64_t)m->lag_ms};
    int code = buf_append(out, head, sizeof(head));
    code = code ? code : put_numbers(out, numbers, sizeof(numbers) / sizeof(numbers[0]));
    code = code ? code : put(out, at->journal_rows, sizeof(uint32_t));
    code = code ? code : put(out, at->events, sizeof(uint32_t));
    code = code ? code : put(out, m->urls.len, sizeof(uint16_t));
    code = code ? code : put(out, at->cursor_len, sizeof(uint16_t));
    code = code ? code : put_slice(out, m->urls);
    code = code ? code : put_slice(out, slice_of(at->cursor, at->cursor_len));
    return code ? code : put_slice(out, m->page);
}

bool mirror_message_decode(struct slice in, struct mirror_message *m)
{
    struct reader r = reader_of(in);
    struct mirror_side *s = &m->side;
    struct mirror_position *at = &m->position;
    uint8_t format = reader_u8(&r);
    m->leads = reader_u8(&r);
    uint8_t role = reader_u8(&r);
    m->refusal = -reader_u8(&r);
    m->cluster = read_id(&r);
    s->partner = read_id(&r);
    s->epoch = reader_u64(&r);
    s->revision = reader_u64(&r);
    s->version = reader_u64(&r);
    s->sessions_at = reader_u64(&r);
    s->parted = reader_u64(&r);
    m->lag_ms = (int64_t)reader_u64(&r);
    at->journal_rows = reader_u32(&r);
    at->events = reader_u32(&r);
    size_t urls_len = reader_u16(&r);
    at->cursor_len = reader_u16(&r);
    m->urls = reader_bytes(&r, urls_len);
    const struct slice cursor = reader_bytes(&r, at->cursor_len);
    m->page = reader_bytes(&r, r.left);
    if (!cursor.data || r.failed || format != MESSAGE_FORMAT || role >= MIRROR_ROLES ||
        m->lag_ms < -1 || m->lag_ms > (int64_t)NUMBER_MAX / 1000 || s->version > NUMBER_MAX ||
        s->epoch > NUMBER_MAX || cursor.len > sizeof(at->cursor) || !mirror_urls_valid(m->urls))
        return false;
    s->role = (enum mirror_role)role;
    memcpy(at->cursor, cursor.data, cursor.len);
    bool placed = cursor.len == 0 || cursor.data[0] == CURSOR_SYSTEM ||
                  (cursor.data[0] == CURSOR_KEYS && cursor.len <= 1 + LIMIT_KEY_BYTES);
    return placed && (m->page.len == 0 || mirror_page_check(m->page, nullptr));
}
