/*
 * The encoding of what shards store and send. Numbers are u64, little endian, and each string is its length as a
 * u32 and its bytes.
 *
 *     map      = revision, store, self, detached, the move, the rows and the clusters with their numbers
 *     step     = kind u8, outcome u8, flags u8, the numbers and ids, the strings, revision and stage if
 *                STEP_STAGED is set; the rest is the data
 *     position = its numbers, the key of its event, its cursor
 *     page     = items, sessions, version, forgotten, position, gaps, the sizes of the items and of the sessions
 *     message  = format, cluster, leads, leader, the other numbers, the map as a string, position, data
 */
#include <string.h>

#include "lib/base/check.h"
#include "lib/kv/gaps.h"
#include "lib/kv/shard/shard_internal.h"

enum { MESSAGE_FORMAT = 1, PAGE_SIZES_BYTES = 2 * 8, PAGE_ITEM_BYTES = 128 };

enum { STEP_FORCED = 1, STEP_STAGED = 2 };

/* Keeps the first error of a buffer. */
struct writer {
    struct buf *out;
    int code;
};

static void put_raw(struct writer *w, const void *bytes, size_t len)
{
    if (w->code == 0 && len > 0)
        w->code = buf_append(w->out, bytes, len);
}

static void put_number(struct writer *w, uint64_t number)
{
    uint8_t bytes[sizeof(number)];
    le64enc(bytes, number);
    put_raw(w, bytes, sizeof(bytes));
}

static void put_id(struct writer *w, struct digest id)
{
    put_number(w, id.hi);
    put_number(w, id.lo);
}

static void put_string(struct writer *w, struct slice s)
{
    uint8_t len[sizeof(uint32_t)];
    le32enc(len, (uint32_t)s.len);
    put_raw(w, len, sizeof(len));
    put_raw(w, s.data, s.len);
}

/* Each of these fails the reader, and returns nothing, if the value exceeds `most`. */
static uint64_t get_number(struct reader *r, uint64_t most)
{
    uint64_t number = reader_u64(r);
    r->failed |= number > most;
    return r->failed ? 0 : number;
}

static struct slice get_string(struct reader *r, size_t most)
{
    size_t len = reader_u32(r);
    r->failed |= len > most;
    return reader_bytes(r, len);
}

static uint32_t get_bytes(struct reader *r, uint8_t *out, size_t most)
{
    const struct slice s = get_string(r, most);
    if (s.len > 0)
        memcpy(out, s.data, s.len);
    return (uint32_t)s.len;
}

static kv_version get_version(struct reader *r)
{
    return get_number(r, SHARD_NUMBER_MAX);
}

static struct digest get_id(struct reader *r)
{
    uint64_t hi = reader_u64(r);
    return (struct digest){.hi = hi, .lo = reader_u64(r)};
}

/* ---- maps ---- */

static void put_move(struct writer *w, const struct shard_move *move)
{
    const uint64_t numbers[] = {move->state,  move->outcome, move->gives,
                                move->forced, move->id,      move->sealed};
    for (size_t i = 0; i < sizeof(numbers) / sizeof(numbers[0]); i++)
        put_number(w, numbers[i]);
    put_id(w, move->partner);
    put_string(w, shard_key(&move->start));
    put_string(w, shard_key(&move->end));
}

static void get_border(struct reader *r, struct shard_border *b)
{
    shard_border_set(b, get_string(r, SHARD_BORDER_BYTES));
}

static void get_move(struct reader *r, struct shard_move *move)
{
    move->state = (enum move_state)get_number(r, MOVE_STATES - 1);
    move->outcome = (enum move_outcome)get_number(r, MOVE_OUTCOMES - 1);
    move->gives = get_number(r, 1);
    move->forced = get_number(r, 1);
    move->id = get_version(r);
    move->sealed = get_version(r);
    move->partner = get_id(r);
    get_border(r, &move->start);
    get_border(r, &move->end);
}

int shard_map_append(struct buf *out, const struct shard_map *map)
{
    struct writer w = {.out = out};
    put_number(&w, map->revision);
    put_id(&w, map->store);
    put_id(&w, map->self);
    put_number(&w, map->detached);
    put_move(&w, &map->move);
    put_number(&w, map->row_count);
    for (const struct shard_row *row = map->rows; row < map->rows + map->row_count; row++) {
        put_string(&w, shard_key(&row->start));
        put_id(&w, row->owner);
        put_number(&w, row->epoch);
        put_id(&w, row->former);
        put_number(&w, row->former_epoch);
    }
    put_number(&w, map->cluster_count);
    for (uint32_t i = 0; i < map->cluster_count; i++) {
        put_id(&w, map->clusters[i].id);
        put_number(&w, map->clusters[i].stamp);
        put_string(&w, slice_str(map->clusters[i].urls));
    }
    return w.code;
}

static bool get_map(struct slice in, struct shard_map *map)
{
    struct reader r = reader_of(in);
    map->revision = get_version(&r);
    map->store = get_id(&r);
    map->self = get_id(&r);
    map->detached = get_number(&r, 1);
    get_move(&r, &map->move);
    map->row_count = (uint32_t)get_number(&r, SHARD_ROWS_MAX);
    for (struct shard_row *row = map->rows; row < map->rows + map->row_count; row++) {
        get_border(&r, &row->start);
        row->owner = get_id(&r);
        row->epoch = get_version(&r);
        row->former = get_id(&r);
        row->former_epoch = get_version(&r);
    }
    map->cluster_count = (uint32_t)get_number(&r, SHARD_CLUSTERS_MAX);
    for (struct shard_cluster *c = map->clusters; c < map->clusters + map->cluster_count; c++) {
        c->id = get_id(&r);
        c->stamp = get_version(&r);
        uint32_t len = get_bytes(&r, (uint8_t *)c->urls, sizeof(c->urls) - 1);
        c->urls[len] = '\0';
        r.failed |= strlen(c->urls) != len;
    }
    return !r.failed && r.left == 0;
}

bool shard_map_decode(struct slice in, struct shard_map *map)
{
    return get_map(in, map) && shard_map_valid(map);
}

bool shard_map_decode_report(struct slice in, struct shard_map *map)
{
    if (!get_map(in, map))
        return false;
    const uint64_t revision = map->revision;
    map->revision = 1;
    const bool valid = shard_map_valid(map);
    map->revision = revision;
    return valid;
}

/* ---- steps ---- */

int shard_step_append(struct buf *out, const struct shard_step *step)
{
    const bool staged = step->revision > 0 || step->stage != SHARD_STAGE_NONE;
    const uint8_t head[] = {
        (uint8_t)step->kind, (uint8_t)step->outcome,
        (uint8_t)((step->forced ? STEP_FORCED : 0) | (staged ? STEP_STAGED : 0))};
    struct writer w = {.out = out};
    put_raw(&w, head, sizeof(head));
    put_number(&w, step->id);
    put_number(&w, step->sealed);
    put_number(&w, step->epoch);
    put_number(&w, step->former_epoch);
    put_id(&w, step->self);
    put_id(&w, step->store);
    put_id(&w, step->partner);
    put_string(&w, step->own_urls);
    put_string(&w, step->urls);
    put_string(&w, step->start);
    put_string(&w, step->end);
    if (staged) {
        put_number(&w, step->revision);
        put_number(&w, step->stage);
    }
    put_raw(&w, step->data.data, step->data.len);
    return w.code;
}

bool shard_step_valid(const struct shard_step *step)
{
    bool begins = step->kind == SHARD_OFFER || step->kind == SHARD_EXPECT;
    if (step->kind == SHARD_NO_STEP || step->kind >= SHARD_STEPS ||
        step->outcome >= MOVE_OUTCOMES ||
        (step->kind == SHARD_CANCEL && step->outcome < MOVE_CANCELLED) ||
        (step->kind == SHARD_EXPECT && step->id == 0) || step->id > SHARD_NUMBER_MAX ||
        ((begins || step->kind == SHARD_ADDRESS) && !shard_urls_valid(step->own_urls)))
        return false;
    return !begins ||
           (shard_urls_valid(step->urls) && !digest_equal(step->self, step->partner) &&
            step->start.len <= SHARD_BORDER_BYTES && step->end.len <= SHARD_BORDER_BYTES &&
            (step->end.len == 0 || slice_compare(step->start, step->end) < 0));
}

bool shard_step_decode(struct slice in, struct shard_step *step)
{
    struct reader r = reader_of(in);
    uint8_t kind = reader_u8(&r);
    uint8_t outcome = reader_u8(&r);
    uint8_t flags = reader_u8(&r);
    if (kind >= SHARD_STEPS || outcome >= MOVE_OUTCOMES || flags > (STEP_FORCED | STEP_STAGED))
        return false;
    *step = (struct shard_step){(enum shard_step_kind)kind, (enum move_outcome)outcome,
                                .forced = flags & STEP_FORCED};
    step->id = get_version(&r);
    step->sealed = get_version(&r);
    step->epoch = get_version(&r);
    step->former_epoch = get_version(&r);
    step->self = get_id(&r);
    step->store = get_id(&r);
    step->partner = get_id(&r);
    step->own_urls = get_string(&r, SHARD_URLS_BYTES);
    step->urls = get_string(&r, SHARD_URLS_BYTES);
    step->start = get_string(&r, SHARD_BORDER_BYTES);
    step->end = get_string(&r, SHARD_BORDER_BYTES);
    if (flags & STEP_STAGED) {
        step->revision = get_version(&r);
        step->stage = (enum shard_stage)get_number(&r, SHARD_STAGE_END);
        r.failed |= step->revision == 0 && step->stage == SHARD_STAGE_NONE;
    }
    step->data = reader_bytes(&r, r.left);
    return !r.failed && shard_step_valid(step);
}

bool shard_step_adds(struct slice step)
{
    return step.len > 0 && step.data[0] == SHARD_IMPORT;
}

/* The size of a page is only an estimate of its number of rows. */
uint32_t shard_step_rows(struct slice step)
{
    size_t rows = step.len / PAGE_ITEM_BYTES, most = shard_page_limits_default.items;
    if (step.len > 0 && step.data[0] == SHARD_PURGE)
        return COMMAND_TICK_ROWS;
    return (uint32_t)(rows < most ? rows : most);
}

/* ---- positions and pages ---- */

kv_version shard_position_version(const struct shard_position *at)
{
    kv_version next =
        at->events.version < at->journal_version ? at->events.version : at->journal_version;
    return next > 0 ? next - 1 : 0;
}

int shard_position_append(struct buf *out, const struct shard_position *at)
{
    const uint64_t numbers[] = {at->pages,           at->copied,      at->events.version,
                                at->journal_version, at->journal_row, at->sessions_at,
                                at->whole,           at->current,     at->sealed};
    struct writer w = {.out = out};
    for (size_t i = 0; i < sizeof(numbers) / sizeof(numbers[0]); i++)
        put_number(&w, numbers[i]);
    put_string(&w, slice_of(at->events.key, at->events.key_len));
    put_string(&w, slice_of(at->cursor, at->cursor_len));
    return w.code;
}

bool shard_position_read(struct reader *r, struct shard_position *at)
{
    at->pages = get_version(r);
    at->copied = get_version(r);
    at->events.version = get_version(r);
    at->journal_version = get_version(r);
    at->journal_row = (uint32_t)get_number(r, UINT32_MAX - 1);
    at->sessions_at = get_version(r);
    at->whole = get_number(r, 1);
    at->current = get_number(r, 1);
    at->sealed = get_version(r);
    at->events.key_len = get_bytes(r, at->events.key, sizeof(at->events.key));
    at->cursor_len = get_bytes(r, at->cursor, sizeof(at->cursor));
    return !r->failed;
}

void shard_page_end(struct buf *out, const struct shard_page *p)
{
    struct writer w = {.out = out};
    put_number(&w, p->version);
    put_number(&w, p->forgotten);
    w.code = w.code ? w.code : shard_position_append(out, &p->next);
    put_raw(&w, p->gaps.data, p->gaps.len);
    put_number(&w, p->items.len);
    put_number(&w, p->sessions.len);
    ASSERT(w.code == 0);
}

void shard_page_append_empty(struct buf *out, kv_version version, const struct shard_position *next)
{
    shard_page_end(out, &(struct shard_page){.version = version, .next = *next});
}

bool shard_page_decode(struct slice in, struct shard_page *p)
{
    if (in.len < PAGE_SIZES_BYTES)
        return false;
    struct reader r = reader_of(slice_of(in.data, in.len - PAGE_SIZES_BYTES));
    const uint8_t *sizes = in.data + r.left;
    p->items = reader_bytes(&r, le64dec(sizes));
    p->sessions = reader_bytes(&r, le64dec(sizes + sizeof(uint64_t)));
    p->version = get_version(&r);
    p->forgotten = get_number(&r, p->version);
    shard_position_read(&r, &p->next);
    p->gaps = reader_bytes(&r, r.left);
    return !r.failed && gaps_valid(p->gaps);
}

/* ---- messages ---- */

int shard_message_append(struct buf *out, const struct shard_message *m)
{
    const struct shard_side *side = &m->side;
    const uint64_t numbers[] = {side->version, side->catalog,          side->crossings,
                                m->failure,    m->wants_whole_catalog, m->kind};
    struct writer w = {.out = out};
    struct buf map;
    buf_init(&map, SHARD_MAP_BYTES_MAX);
    if (side->map && side->map->revision > 0)
        w.code = shard_map_append(&map, side->map);
    put_number(&w, MESSAGE_FORMAT);
    put_id(&w, m->cluster);
    put_number(&w, m->leads);
    put_string(&w, m->leader);
    for (size_t i = 0; i < sizeof(numbers) / sizeof(numbers[0]); i++)
        put_number(&w, numbers[i]);
    put_string(&w, slice_of(map.data, map.len));
    buf_release(&map);
    w.code = w.code ? w.code : shard_position_append(out, &m->position);
    put_raw(&w, m->data.data, m->data.len);
    return w.code;
}

bool shard_message_decode(struct slice in, struct shard_message *m, struct shard_map *map)
{
    struct reader r = reader_of(in);
    uint64_t format = reader_u64(&r);
    m->cluster = get_id(&r);
    m->leads = get_number(&r, 1);
    m->leader = get_string(&r, LIMIT_URL_BYTES);
    m->side = (struct shard_side){.map = map, .version = get_version(&r)};
    m->side.catalog = get_version(&r);
    m->side.crossings = reader_u64(&r);
    m->failure = (enum move_outcome)get_number(&r, MOVE_OUTCOMES - 1);
    m->wants_whole_catalog = get_number(&r, 1);
    m->kind = (enum shard_step_kind)get_number(&r, SHARD_CATALOG);
    const struct slice encoded = get_string(&r, SHARD_MAP_BYTES_MAX);
    memset(map, 0, offsetof(struct shard_map, rows));
    if (!shard_position_read(&r, &m->position) || format != MESSAGE_FORMAT ||
        (m->leader.len > 0 && !mirror_urls_valid(m->leader)) ||
        (encoded.len > 0 && !shard_map_decode(encoded, map)))
        return false;
    m->side.current = m->position.current;
    m->side.sealed = m->position.sealed;
    m->data = reader_bytes(&r, r.left);
    return m->failure != MOVE_DONE &&
           (m->kind == SHARD_NO_STEP ? m->data.len == 0 : m->kind >= SHARD_IMPORT);
}
