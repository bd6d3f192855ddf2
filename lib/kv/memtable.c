/* Memtables, which hold the rows and session changes of a consecutive range of log indexes. */
#include <stddef.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/kv/bulk_internal.h"
#include "lib/kv/growth.h"
#include "lib/kv/memtable_internal.h"

static_assert(offsetof(struct memrow, link) == 0, "the link is the first field of a row");

static int memrow_compare(const struct memrow *a, const struct memrow *b)
{
    return slice_compare(a->row.key, b->row.key);
}

/* RB_GENERATE_STATIC is not used, because it needs __unused, which libbsd defines only in its
 * row hash headers. */
RB_GENERATE_INTERNAL(memrow_tree, memrow, node, memrow_compare, [[maybe_unused]] static)

struct shared_membership *shared_membership_new(const struct membership *value)
{
    struct shared_membership *m = mem_alloc(sizeof(*m));
    m->references = 1;
    membership_copy(&m->value, value);
    return m;
}

struct shared_membership *shared_membership_ref(struct shared_membership *m)
{
    m->references++;
    return m;
}

void shared_membership_unref(struct shared_membership *m)
{
    if (m && --m->references == 0)
        mem_free(m);
}

struct memtable *memtable_new(uint64_t number, raft_index first, bool in_order, bool keeps_history)
{
    ASSERT(first > 0);
    struct memtable *m = mem_zalloc(sizeof(*m));
    m->number = number;
    m->first = first;
    m->last = first - 1;
    m->keeps_history = keeps_history;
    for (int table = 0; table < TABLES; table++) {
        RB_INIT(&m->rows[table].tree);
        TAILQ_INIT(&m->rows[table].chunks[false]);
        TAILQ_INIT(&m->rows[table].chunks[true]);
    }
    m->rows[TABLE_KEYS].in_order = in_order;
    m->rows[TABLE_SYSTEM].in_order = true; /* ticks scan it, and must not wait for a sort */
    return m;
}

static void row_hash_forget(struct hash_index *row_hash, struct memrow *row)
{
    ASSERT(!row->older);
    if (row->newer)
        row->newer->older = nullptr;
    else
        hash_index_remove(row_hash, &row->link);
}

bool memtable_drop(struct memtable *m, struct hash_index row_hashes[TABLES], uint32_t rows)
{
    for (int i = 0; i < 2 * TABLES; i++) {
        int table = i / 2;
        struct memrow_chunks *list = &m->rows[table].chunks[i % 2];
        for (struct memrow_chunk *chunk = TAILQ_FIRST(list), *next; chunk; chunk = next) {
            while (chunk->dropped < chunk->used) {
                if (rows == 0)
                    return true;
                rows--;
                struct memrow *row = &chunk->rows[chunk->dropped++];
                if (row_hashes)
                    row_hash_forget(&row_hashes[table], row);
                entry_unref(row->entry);
            }
            next = TAILQ_NEXT(chunk, chunks);
            TAILQ_REMOVE(list, chunk, chunks);
            mem_free(chunk);
        }
    }
    return false;
}

void memtable_free(struct memtable *m, struct hash_index row_hashes[TABLES])
{
    while (memtable_drop(m, row_hashes, UINT32_MAX))
        ;
    for (int table = 0; table < TABLES; table++)
        lazy_sort_release(&m->rows[table].early);
    shared_membership_unref(m->membership);
    bulk_free(m->bulk);
    mem_free(m->sessions);
    mem_free(m);
}

bool memtable_empty(const struct memtable *m)
{
    return m->last < m->first;
}

struct memrow *row_hash_find(const struct hash_index *row_hash, struct slice key, uint64_t hash)
{
    for (struct hash_link *link = hash_index_chain(row_hash, hash); link; link = link->next) {
        if (link->hash != hash)
            continue;
        struct memrow *row = (struct memrow *)link;
        if (slice_compare(row->row.key, key) == 0)
            return row;
    }
    return nullptr;
}

/* Rows are never freed individually, so they are allocated in chunks. The first chunk is small,
 * for memtables with few rows. */
static struct memrow *memrow_new(struct memrows *rows, bool event)
{
    struct memrow_chunk *chunk = TAILQ_LAST(&rows->chunks[event], memrow_chunks);
    if (!chunk || chunk->used == chunk->space) {
        uint32_t space = chunk ? chunk->space * 2 : MEMROW_CHUNK_FIRST;
        if (space > MEMROW_CHUNK_MAX)
            space = MEMROW_CHUNK_MAX;
        chunk = mem_alloc(sizeof(*chunk) + space * sizeof(struct memrow));
        chunk->dropped = chunk->used = 0;
        chunk->space = space;
        TAILQ_INSERT_TAIL(&rows->chunks[event], chunk, chunks);
    }
    struct memrow *row = &chunk->rows[chunk->used++];
    memset(row, 0, sizeof(*row));
    row->event = event;
    row->position = event ? rows->event_count : rows->count - rows->event_count;
    rows->event_count += event;
    rows->count++;
    return row;
}

static void insert(struct memrows *rows, struct memrow *row)
{
    struct memrow *there = RB_INSERT(memrow_tree, &rows->tree, row);
    ASSERT(!there);
    row->in_tree = true;
}

static_assert(sizeof(struct memrow) + sizeof(struct entry) <= COMMAND_ROW_BYTES,
              "COMMAND_ROW_BYTES covers the memory of a row");

/* A row keeps the whole entry in memory. */
static uint64_t memrow_bytes(const struct entry *e)
{
    return sizeof(struct memrow) + entry_footprint(entry_held_bytes(e));
}

void memtable_write(struct memtable *m, struct hash_index row_hashes[TABLES],
                    const struct memwrite *w)
{
    struct memrows *rows = &m->rows[w->table];
    struct memrow *newest = w->newest, *to = newest;
    bool here = newest && newest->table == m->number;
    bool event = m->keeps_history && w->table == TABLE_KEYS && !w->silent;
    ASSERT(!here || newest->event == event);
    entry_ref(w->entry);
    if (here && !newest->event) {
        m->bytes -= memrow_bytes(to->entry);
        entry_unref(to->entry);
        to->row = w->row; /* also replaces the key, which pointed into the old entry */
    } else {
        to = memrow_new(rows, event);
        to->link.hash = w->hash;
        to->table = m->number;
        to->row = w->row;
        if (here && newest->in_tree)
            RB_REMOVE(memrow_tree, &rows->tree, newest);
        if (rows->in_order)
            insert(rows, to);
        to->older = newest;
        if (newest) {
            ASSERT(newest->table <= m->number);
            newest->newer = to;
            hash_index_replace(&row_hashes[w->table], &newest->link, &to->link);
        } else {
            hash_index_insert(&row_hashes[w->table], &to->link);
        }
        m->row_count++;
    }
    to->entry = w->entry;
    to->deleted = w->deleted;
    to->expired = w->expired;
    to->step = w->step;
    m->bytes += memrow_bytes(w->entry);
    m->data_bytes += event ? row_data_bytes(w->row.key.len, w->row.value.len) : 0;
    if (to->event || w->row.writes > 0) /* the latter is a row from another cluster */
        m->overflow_bytes += growth_of_key(w->row.key.len, w->row.value.len, w->deleted);
    else if (w->table == TABLE_SYSTEM && !w->deleted)
        m->overflow_bytes += growth_of_system_row(w->row.key.len, w->row.value.len);
}

void memtable_note_session(struct memtable *m, const struct session *session, bool gone, bool fresh,
                           uint32_t *record)
{
    if (fresh) {
        if (m->session_count == m->session_space) {
            m->session_space = m->session_space ? m->session_space * 2 : 4;
            m->sessions = mem_realloc(m->sessions, m->session_space * sizeof(*m->sessions));
        }
        *record = m->session_count++;
        m->bytes += sizeof(*m->sessions);
    }
    ASSERT(*record < m->session_count);
    m->sessions[*record] = (struct session_record){.session = *session, .gone = gone};
}

/*
 * ---- sorting ----
 *
 * Only scans and the flusher need the rows in order, and sorting many rows at once costs a
 * fraction of inserting them into a large tree one by one. Rows therefore stay unsorted until the
 * first scan, which sorts only the part that it reads (lazy_sort.c). From then on, rows are
 * inserted into the tree as they are written. That continues until a whole memtable has been filled
 * without a scan.
 */

/* Comparisons or rows between calls of `rest`, which take less than a millisecond. */
enum { REST_STEPS = 8192 };

struct place {
    uint64_t bytes; /* eight bytes of the key, as a big-endian number */
    struct memrow *row;
};

struct pause {
    void (*rest)(void *); /* may be NULL */
    void *argument;
    uint32_t steps;
};

static void step(struct pause *p)
{
    if (p->rest && ++p->steps % REST_STEPS == 0)
        p->rest(p->argument);
}

static int by_bytes(const void *one, const void *other, void *pause)
{
    const struct place *a = one, *b = other;
    step(pause);
    return a->bytes < b->bytes ? -1 : a->bytes > b->bytes;
}

static int by_key(const void *one, const void *other, void *pause)
{
    const struct place *a = one, *b = other;
    step(pause);
    int order = memrow_compare(a->row, b->row);
    return order != 0 ? order : a->row->position < b->row->position ? -1 : 1;
}

static uint64_t key_bytes(struct slice key, size_t from)
{
    uint64_t bytes = 0;
    for (size_t i = from; i < from + sizeof(bytes); i++)
        bytes = bytes << 8 | (i < key.len ? key.data[i] : 0);
    return bytes;
}

/* Returns the offset at which two keys that are equal up to `from` first differ, but at most
 * `most`. */
static size_t common_bytes(struct slice a, struct slice b, size_t from, size_t most)
{
    while (from < most && from < a.len && from < b.len && a.data[from] == b.data[from])
        from++;
    return from;
}

/* Sorts rows whose keys are equal up to `from`. It sorts by the eight bytes after their common
 * prefix, which are cached in `places`, and then recursively sorts each group that ties. */
static void sort(struct place *places, uint32_t count, size_t from, struct pause *pause)
{
    size_t common = SIZE_MAX;
    for (uint32_t i = 1; i < count; i++, step(pause))
        common = common_bytes(places[0].row->row.key, places[i].row->row.key, from, common);
    for (uint32_t i = 0; i < count; i++)
        places[i].bytes = key_bytes(places[i].row->row.key, common);
    qsort_r(places, count, sizeof(*places), by_bytes, pause);
    for (uint32_t i = 0, end; i < count; i = end) {
        for (end = i + 1; end < count && places[end].bytes == places[i].bytes;)
            end++;
        if (end - i == count) /* the keys are equal, or one ends where others have zero bytes */
            qsort_r(places, count, sizeof(*places), by_key, pause);
        else if (end - i > 1)
            sort(places + i, end - i, common + sizeof(places->bytes), pause);
    }
}

/* Returns all rows in the order of their keys, and then of writing, in an array that the caller
 * frees with mem_free. */
static struct place *sorted(const struct memrows *rows, struct pause *pause)
{
    struct place *places = mem_alloc(rows->count * sizeof(*places));
    struct memrow_chunk *chunk;
    uint32_t count = 0;
    for (int list = 0; list < 2; list++)
        for (chunk = TAILQ_FIRST(&rows->chunks[list]); chunk; chunk = TAILQ_NEXT(chunk, chunks))
            for (uint32_t i = 0; i < chunk->used; i++)
                places[count++].row = &chunk->rows[i];
    ASSERT(count == rows->count);
    if (count > 1)
        sort(places, count, 0, pause);
    return places;
}

/* ---- scans ---- */

static void begin_order(struct memrows *rows)
{
    struct lazy_sort *early = &rows->early;
    struct memrow_chunk *chunk;
    early->rows = mem_alloc(rows->count * sizeof(struct memrow *));
    for (int list = 0; list < 2; list++)
        for (chunk = TAILQ_FIRST(&rows->chunks[list]); chunk; chunk = TAILQ_NEXT(chunk, chunks))
            for (struct memrow *row = chunk->rows; row < chunk->rows + chunk->used; row++)
                if (!row->newer || row->newer->table != row->table)
                    early->rows[early->count++] = row;
    rows->in_order = true;
}

static struct memrow *seek_tree(struct memrow_tree *tree, struct slice from, bool reverse)
{
    if (from.len == 0)
        return reverse ? RB_MAX(memrow_tree, tree) : RB_MIN(memrow_tree, tree);
    struct memrow probe = {.row.key = from};
    struct memrow *at = RB_NFIND(memrow_tree, tree, &probe);
    if (!reverse)
        return at;
    return at ? RB_PREV(memrow_tree, tree, at) : RB_MAX(memrow_tree, tree);
}

struct memcursor memtable_seek(struct memtable *m, enum table table, enum memrun run,
                               struct slice from, bool reverse)
{
    struct memrows *rows = &m->rows[table];
    if (!rows->in_order)
        begin_order(rows);
    rows->scanned = true;
    if (run == MEMRUN_TREE)
        return (struct memcursor){.row = seek_tree(&rows->tree, from, reverse)};
    struct lazy_sort *early = &rows->early;
    uint32_t rank = reverse && from.len == 0 ? early->count : lazy_sort_rank(early, from);
    if (reverse && rank == 0)
        return (struct memcursor){};
    rank -= reverse;
    return (struct memcursor){lazy_sort_row(early, rank), early, rank};
}

void memtable_step(struct memcursor *c, bool reverse)
{
    if (!c->early)
        c->row =
            reverse ? RB_PREV(memrow_tree, nullptr, c->row) : RB_NEXT(memrow_tree, nullptr, c->row);
    else if (reverse)
        c->row = c->rank > 0 ? lazy_sort_row(c->early, --c->rank) : nullptr;
    else
        c->row = lazy_sort_row(c->early, ++c->rank);
}

/* ---- events ---- */

static bool event_before(const struct memrow *r, kv_version version, struct slice key)
{
    return event_precedes(&r->row, &(struct row){.key = key, .version = version});
}

/* The search begins at the end, because most readers are up to date. */
struct memevent memtable_event_seek(struct memtable *m, kv_version version, struct slice key)
{
    struct memrow_chunk *chunk = TAILQ_LAST(&m->rows[TABLE_KEYS].chunks[true], memrow_chunks),
                        *earlier;
    if (!chunk)
        return (struct memevent){nullptr, 0};
    while (!event_before(&chunk->rows[0], version, key) &&
           (earlier = TAILQ_PREV(chunk, memrow_chunks, chunks)))
        chunk = earlier;
    uint32_t low = 0, high = chunk->used;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (event_before(&chunk->rows[middle], version, key))
            low = middle + 1;
        else
            high = middle;
    }
    return low < chunk->used ? (struct memevent){chunk, low}
                             : (struct memevent){TAILQ_NEXT(chunk, chunks), 0};
}

struct memevent memtable_event_step(struct memevent e)
{
    return e.at + 1 < e.chunk->used ? (struct memevent){e.chunk, e.at + 1}
                                    : (struct memevent){TAILQ_NEXT(e.chunk, chunks), 0};
}

/* ---- for the flusher ---- */

const struct state_header *memtable_header(const struct memtable *m)
{
    return &m->header;
}

uint32_t memtable_event_count(const struct memtable *m)
{
    return m->rows[TABLE_KEYS].event_count;
}

raft_index memtable_first_index(const struct memtable *m)
{
    return m->first;
}

raft_index memtable_last_index(const struct memtable *m)
{
    return m->last;
}

raft_term memtable_last_term(const struct memtable *m)
{
    return m->last_term;
}

uint64_t memtable_cluster_time_ms(const struct memtable *m)
{
    return m->cluster_time_ms;
}

struct digest memtable_sessions_digest(const struct memtable *m)
{
    return m->sessions_digest;
}

const struct membership *memtable_membership(const struct memtable *m)
{
    return &m->membership->value;
}

uint64_t memtable_data_bytes(const struct memtable *m)
{
    return m->data_bytes;
}

uint32_t memtable_row_count(const struct memtable *m)
{
    return m->rows[TABLE_KEYS].count;
}

/* The rows are copied to the end of the array, without the fields that the state machine thread
 * may be writing, which are the counts of an event. */
static struct memtable_change *changes_of(const struct memrows *rows, struct pause *pause)
{
    struct place *places = sorted(rows, pause);
    struct memtable_change *changes =
        mem_alloc(rows->count * (sizeof(*changes) + sizeof(struct row)));
    struct row *copies = (struct row *)(changes + rows->count);
    for (uint32_t i = 0; i < rows->count; i++, step(pause)) {
        const struct memrow *at = places[i].row;
        copies[i] = (struct row){.key = at->row.key,
                                 .value = at->row.value,
                                 .version = at->row.version,
                                 .timestamp_ms = at->row.timestamp_ms,
                                 .created = at->event ? 0 : at->row.created,
                                 .writes = at->event ? 0 : at->row.writes,
                                 .lease = at->row.lease};
        changes[i] = (struct memtable_change){&copies[i],   at->deleted, at->expired, at->step,
                                              at->position, at->event,   at->entry};
    }
    mem_free(places);
    return changes;
}

struct memtable_change *memtable_changes(const struct memtable *m, void (*rest)(void *),
                                         void *argument)
{
    return changes_of(&m->rows[TABLE_KEYS], &(struct pause){.rest = rest, .argument = argument});
}

uint32_t memtable_system_count(const struct memtable *m)
{
    return m->rows[TABLE_SYSTEM].count;
}

struct memtable_change *memtable_system_changes(const struct memtable *m)
{
    return changes_of(&m->rows[TABLE_SYSTEM], &(struct pause){});
}

uint32_t memtable_session_count(const struct memtable *m)
{
    return m->session_count;
}

const struct session *memtable_session(const struct memtable *m, uint32_t i, bool *gone)
{
    ASSERT(i < m->session_count);
    *gone = m->sessions[i].gone;
    return &m->sessions[i].session;
}
