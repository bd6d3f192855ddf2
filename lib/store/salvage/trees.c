/* The file format is described in https://www.sqlite.org/fileformat2.html, sections 1.3 to 2.1. */
#include <bsd/sys/endian.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/store/salvage/trees.h"

enum {
    HEADER_BYTES = 100,
    AT_FREE_LIST = 32,
    AT_FREE_COUNT = 36,
    AT_VACUUM = 52,
    AT_VERSION = 60,
    INNER = 2,
    LEAF = 10,
    INNER_ROWID = 5,
    LEAF_ROWID = 13,
    LINK = 4, /* size of a page number */
    CELL_MIN = 4,
    DEPTH_MAX = 20,
    RECORD_MAX = LIMIT_LONG_ENTRY_BYTES + (1 << 20),
    MAP_ENTRY_BYTES = 1 + LINK,
    FIRST_ROOTS = 3, /* the tables that every state file is created with */
    LOG_ROOTS = 2,
};
enum role { ROLE_UNKNOWN = 0, ROLE_ROOT = 1, ROLE_CHILD = 5 }; /* in the pointer map */
/* What is known of a page. The other marks are 1 + the number of the table that refers to it. */
enum { UNREACHED = 0, BELOW_ORPHAN = 254, FREE = 255 };

struct fragment {
    uint32_t top;
    unsigned tables; /* a bit for each table that it may belong to */
    bool orphan;
};

struct trees {
    struct pages *pages;
    const struct tree *list;
    size_t usable;
    uint32_t version;
    bool mapped, free_known, roots_known;
    uint8_t *marks, *seen; /* a byte for each page */
    struct fragment *fragments;
    size_t fragment_count;
    struct buf payload;
};

/* ---- cells and records ---- */

/* A failure leaves the slice without data. */
static struct slice take(struct slice *from, uint64_t len)
{
    if (!from->data || len > from->len)
        return *from = (struct slice){};
    const struct slice taken = {from->data, (size_t)len};
    *from = (struct slice){from->data + len, from->len - (size_t)len};
    return taken;
}

static uint64_t take_number(struct slice *from, uint64_t len)
{
    const struct slice bytes = take(from, len);
    uint64_t number = 0;
    for (size_t i = 0; i < bytes.len; i++)
        number = number << 8 | bytes.data[i];
    return number;
}

static uint64_t take_varint(struct slice *from)
{
    uint64_t number = 0, byte = 0x80;
    for (int i = 0; i < 8 && byte & 0x80; i++) {
        byte = take_number(from, 1);
        number = number << 7 | (byte & 0x7f);
    }
    return byte & 0x80 ? number << 8 | take_number(from, 1) : number;
}

struct node {
    uint8_t page[PAGE_BYTES];
    uint32_t number;
    bool intact, inner, rowids;
    size_t head, cells; /* the offset of its header, and the number of its cells */
};

struct cell {
    uint32_t child, overflow;
    uint64_t rowid, len;
    struct slice local;
    size_t bytes; /* that it takes in the page */
};

/* Returns false unless the page looks like one of a B-tree. */
static bool node_read(struct trees *t, uint64_t number, struct node *n)
{
    n->intact = pages_read(t->pages, number, n->page);
    n->number = (uint32_t)number;
    n->head = number == 1 ? HEADER_BYTES : 0;
    const uint8_t type = n->page[n->head];
    n->inner = type == INNER || type == INNER_ROWID;
    n->rowids = type == INNER_ROWID || type == LEAF_ROWID;
    n->cells = be16dec(n->page + n->head + 3);
    n->cells = n->cells < t->usable / CELL_MIN ? n->cells : t->usable / CELL_MIN;
    return n->inner || type == LEAF || type == LEAF_ROWID;
}

static uint32_t node_rightmost(const struct node *n)
{
    return be32dec(n->page + n->head + 8);
}

static bool cell_read(const struct trees *t, const struct node *n, size_t i, struct cell *c)
{
    const size_t most = n->rowids ? t->usable - 35 : (t->usable - 12) * 64 / 255 - 23;
    const size_t least = (t->usable - 12) * 32 / 255 - 23;
    struct slice rest = {n->page, t->usable};
    take(&rest, be16dec(n->page + n->head + (n->inner ? 12 : 8) + 2 * i));
    const size_t before = rest.len;
    *c = (struct cell){.child = n->inner ? (uint32_t)take_number(&rest, LINK) : 0};
    c->len = n->inner && n->rowids ? 0 : take_varint(&rest);
    c->rowid = n->rowids ? take_varint(&rest) : 0;
    uint64_t local = c->len <= most ? c->len : least + (c->len - least) % (t->usable - LINK);
    c->local = take(&rest, local <= most ? local : least);
    c->overflow = c->len > most ? (uint32_t)take_number(&rest, LINK) : 0;
    c->bytes = before - rest.len < CELL_MIN ? CELL_MIN : before - rest.len;
    return rest.data && c->len <= RECORD_MAX;
}

/* Without a checksum, only this shows that the page has lost none of its cells. */
static bool space_adds_up(const struct trees *t, const struct node *n, size_t cell_bytes)
{
    const uint8_t *head = n->page + n->head;
    size_t bytes = cell_bytes + be16dec(head + 5) + head[7];
    for (size_t at = be16dec(head + 1), before = 0; at != 0; at = be16dec(n->page + before)) {
        if (at <= before || at + CELL_MIN > t->usable)
            return false;
        bytes += be16dec(n->page + at + 2);
        before = at;
    }
    return bytes == t->usable;
}

static struct slice payload_read(struct trees *t, const struct cell *c)
{
    uint8_t page[PAGE_BYTES];
    buf_clear(&t->payload);
    buf_append(&t->payload, c->local.data, c->local.len);
    for (uint32_t next = c->overflow; t->payload.len < c->len && pages_read(t->pages, next, page);
         next = be32dec(page)) {
        const size_t left = (size_t)c->len - t->payload.len;
        buf_append(&t->payload, page + LINK, left < t->usable - LINK ? left : t->usable - LINK);
    }
    return (struct slice){t->payload.data, t->payload.len};
}

/* Returns the letter of the column's type, or 0 for a type that we never store. */
static char column_read(uint64_t type, struct slice *body, uint64_t rowid, struct column *c)
{
    static const uint8_t lengths[] = {0, 1, 2, 3, 4, 6, 8};
    *c = (struct column){};
    if (type >= 12) {
        c->bytes = take(body, (type - 12) / 2);
        return type % 2 == 0 ? 'b' : 't';
    }
    if (type == 0 || type == 8 || type == 9) {
        c->number = type == 0 ? rowid : type - 8;
        return type == 0 ? 'r' : 'i';
    }
    if (type >= sizeof(lengths))
        return 0;
    const uint64_t sign = UINT64_C(1) << (8 * lengths[type] - 1);
    c->number = (take_number(body, lengths[type]) ^ sign) - sign;
    return 'i';
}

static bool record_read(struct trees *t, const struct node *n, size_t i, const struct cell *c,
                        struct record *r)
{
    struct slice body = payload_read(t, c), types = take(&body, body.len ? body.data[0] : 0);
    size_t count = 0;
    *r = (struct record){.len = c->len, .place = (uint64_t)n->number << 16 | i};
    for (take(&types, 1); types.len > 0; count++) {
        if (count == RECORD_COLUMNS_MAX)
            return false;
        if (body.data)
            r->remains = body;
        r->shape[count] = column_read(take_varint(&types), &body, c->rowid, &r->columns[count]);
        if (!r->shape[count])
            return false;
    }
    r->whole = t->payload.len == c->len && body.data && body.len == 0;
    return types.data != nullptr;
}

bool trees_record_at(struct trees *t, uint64_t place, struct record *r)
{
    struct node n;
    struct cell c;
    const size_t i = place & 0xffff;
    *r = (struct record){};
    return node_read(t, place >> 16, &n) && i < n.cells && cell_read(t, &n, i, &c) &&
           record_read(t, &n, i, &c, r) && r->whole;
}

void record_bind(const struct record *r, sqlite3_stmt *st)
{
    for (int i = 0; r->shape[i]; i++) {
        const struct slice bytes = r->columns[i].bytes;
        if (r->shape[i] == 'b')
            sq_bind_bytes(st, i + 1, bytes);
        else if (r->shape[i] == 't')
            sqlite3_bind_text(st, i + 1, (const char *)bytes.data, (int)bytes.len, SQLITE_STATIC);
        else
            sq_bind_u64(st, i + 1, r->columns[i].number);
    }
}

static bool has_shape(const struct tree *tree, const char *shape)
{
    for (size_t i = 0; i < sizeof(tree->shapes) / sizeof(tree->shapes[0]); i++)
        if (tree->shapes[i] && strcmp(tree->shapes[i], shape) == 0)
            return true;
    return false;
}

/* ---- walking a fragment ---- */

struct walk {
    struct trees *trees;
    const struct tree *tree; /* NULL: any records are passed on */
    struct tree_visitor visitor;
    uint8_t mark; /* for the pages that it reaches, unless it is UNREACHED */
};

static void hole(const struct walk *w)
{
    if (w->visitor.hole)
        w->visitor.hole(w->visitor.self);
}

static void cell_visit(const struct walk *w, const struct node *n, size_t i, const struct cell *c)
{
    struct record r;
    if (!w->visitor.record || (n->inner && n->rowids))
        return;
    if (record_read(w->trees, n, i, c, &r) && (!w->tree || has_shape(w->tree, r.shape)))
        w->visitor.record(w->visitor.self, &r);
    else
        hole(w);
}

static void walk(const struct walk *w, uint32_t number, unsigned depth)
{
    struct trees *t = w->trees;
    struct node n;
    size_t cell_bytes = 0;
    if (number > t->pages->count || depth > DEPTH_MAX || t->seen[number]) {
        hole(w);
        return;
    }
    t->seen[number] = true;
    if (w->mark != UNREACHED)
        t->marks[number] = w->mark;
    if (!node_read(t, number, &n) || (!n.intact && (n.inner || !w->tree || !w->tree->checked))) {
        hole(w);
        return;
    }
    for (size_t i = 0; i < n.cells; i++) {
        struct cell c;
        if (!cell_read(t, &n, i, &c)) {
            hole(w);
            continue;
        }
        cell_bytes += c.bytes;
        if (n.inner)
            walk(w, c.child, depth + 1);
        cell_visit(w, &n, i, &c);
    }
    if (n.inner)
        walk(w, node_rightmost(&n), depth + 1);
    if (!n.intact || !space_adds_up(t, &n, cell_bytes))
        hole(w);
}

static void forget_seen(struct trees *t)
{
    memset(t->seen, 0, (size_t)t->pages->count + 1);
}

void trees_walk(struct trees *t, size_t which, const struct tree_visitor *v)
{
    const struct walk w = {.trees = t, .tree = &t->list[which], .visitor = *v};
    bool has_root = false;
    forget_seen(t);
    for (const struct fragment *f = t->fragments; f < t->fragments + t->fragment_count; f++) {
        if (!(f->tables & 1U << which))
            continue;
        has_root |= !f->orphan;
        if (v->fragment)
            v->fragment(v->self);
        if (f->orphan)
            hole(&w);
        walk(&w, f->top, 1);
        if (f->orphan)
            hole(&w);
    }
    if (!has_root && !t->roots_known)
        hole(&w);
}

/* ---- finding the fragments ---- */

static void fragment_add(struct trees *t, struct fragment f)
{
    const size_t n = t->fragment_count++;
    if ((n & (n - 1)) == 0)
        t->fragments = mem_realloc(t->fragments, sizeof(f) * (n ? 2 * n : 1));
    t->fragments[n] = f;
}

static uint32_t map_page_of(const struct trees *t, uint32_t number)
{
    return number - (number - 2) % (uint32_t)(t->usable / MAP_ENTRY_BYTES + 1);
}

static unsigned role_of(struct trees *t, uint32_t number, uint32_t *parent)
{
    uint8_t page[PAGE_BYTES];
    if (!t->mapped || number < 2 || number > t->pages->count || map_page_of(t, number) == number ||
        !pages_read(t->pages, map_page_of(t, number), page))
        return ROLE_UNKNOWN;
    const uint8_t *entry = page + (size_t)(number - map_page_of(t, number) - 1) * MAP_ENTRY_BYTES;
    *parent = be32dec(entry + 1);
    return entry[0];
}

struct matching {
    const struct tree *list;
    unsigned tables;
};

static void match_shape(void *self, const struct record *r)
{
    struct matching *m = self;
    for (size_t i = 0; m->list[i].name; i++)
        m->tables |= has_shape(&m->list[i], r->shape) ? 1U << i : 0;
}

static unsigned tables_by_shape(struct trees *t, uint32_t top)
{
    struct matching m = {.list = t->list};
    walk(&(struct walk){.trees = t, .visitor = {.record = match_shape, .self = &m}}, top, 1);
    return m.tables;
}

static void take_schema_row(void *self, const struct record *r)
{
    enum { NAME = 1, ROOT = 3 };
    struct trees *t = self;
    if (!r->whole || strcmp(r->shape, "tttit") != 0)
        return;
    struct fragment f = {.top = (uint32_t)r->columns[ROOT].number};
    for (size_t i = 0; t->list[i].name; i++)
        if (slice_compare(r->columns[NAME].bytes, slice_str(t->list[i].name)) == 0)
            f.tables = 1U << i;
    fragment_add(t, f);
}

static void lose_roots(void *self)
{
    ((struct trees *)self)->roots_known = false;
}

/* The first tables of a file take its first pages. If it has a pointer map, that is true of all tables. */
static void roots_guess(struct trees *t)
{
    uint8_t page[PAGE_BYTES];
    uint32_t parent, count = t->pages->summed ? FIRST_ROOTS : LOG_ROOTS;
    t->mapped = t->pages->summed && pages_read(t->pages, 2, page) && page[0] == ROLE_ROOT;
    t->roots_known = t->mapped || !t->pages->summed;
    const uint32_t first = 2 + t->mapped;
    while (role_of(t, first + count, &parent) == ROLE_ROOT)
        count++;
    for (uint32_t order = 0; order < count; order++) {
        struct fragment f = {.top = first + order};
        for (size_t i = 0; t->list[i].name; i++)
            f.tables |= t->list[i].order == order ? 1U << i : 0;
        fragment_add(t, f);
    }
}

static bool free_list_mark(struct trees *t, const uint8_t first[PAGE_BYTES])
{
    uint8_t page[PAGE_BYTES];
    uint32_t left = be32dec(first + AT_FREE_COUNT);
    for (uint32_t trunk = be32dec(first + AT_FREE_LIST); trunk != 0; trunk = be32dec(page)) {
        if (!pages_read(t->pages, trunk, page) || t->marks[trunk] != UNREACHED)
            return false;
        const uint32_t leaves = be32dec(page + LINK);
        if (leaves > t->usable / LINK - 2 || leaves >= left)
            return false;
        t->marks[trunk] = FREE;
        left -= 1 + leaves;
        for (size_t i = 0; i < leaves; i++) {
            const uint32_t leaf = be32dec(page + (2 + i) * LINK);
            if (leaf <= t->pages->count && t->marks[leaf] == UNREACHED)
                t->marks[leaf] = FREE;
        }
    }
    return left == 0;
}

static bool is_in_use(struct trees *t, uint32_t number)
{
    uint32_t parent;
    return t->free_known || role_of(t, number, &parent) == ROLE_CHILD;
}

static bool is_unreached_node(struct trees *t, uint32_t number, struct node *n)
{
    return (t->marks[number] == UNREACHED || t->marks[number] == BELOW_ORPHAN) &&
           !(t->mapped && map_page_of(t, number) == number) && node_read(t, number, n) && n->intact;
}

static void children_mark(struct trees *t, const struct node *n)
{
    for (size_t i = 0; i <= n->cells; i++) {
        struct cell c = {.child = node_rightmost(n)};
        if ((i == n->cells || cell_read(t, n, i, &c)) && c.child <= t->pages->count &&
            t->marks[c.child] == UNREACHED)
            t->marks[c.child] = BELOW_ORPHAN;
    }
}

static unsigned tables_of_orphan(struct trees *t, uint32_t number)
{
    unsigned tables = tables_by_shape(t, number), hashed = 0, by_map = 0;
    for (size_t i = 0; t->list[i].name; i++) {
        hashed |= t->list[i].hashed ? 1U << i : 0;
        by_map |= t->list[i].by_map ? 1U << i : 0;
    }
    if (!is_in_use(t, number))
        return tables & hashed;
    for (int depth = 0; depth < DEPTH_MAX && role_of(t, number, &number) == ROLE_CHILD; depth++)
        if (number <= t->pages->count && t->marks[number] != UNREACHED &&
            t->marks[number] <= TREES_MAX + 1)
            return tables & 1U << (t->marks[number] - 1);
    return tables & ~by_map;
}

static void orphans_find(struct trees *t)
{
    struct node n;
    for (uint32_t number = 2; number <= t->pages->count; number++)
        if (is_unreached_node(t, number, &n) && n.inner && is_in_use(t, number))
            children_mark(t, &n);
    for (uint32_t number = 2; number <= t->pages->count; number++)
        if (t->marks[number] == UNREACHED && is_unreached_node(t, number, &n))
            fragment_add(t, (struct fragment){number, tables_of_orphan(t, number), true});
}

struct trees *trees_new(struct pages *p, const struct tree *list)
{
    uint8_t first[PAGE_BYTES];
    struct trees *t = mem_alloc(sizeof(*t));
    *t = (struct trees){.pages = p,
                        .list = list,
                        .usable = p->page_bytes - (p->summed ? PAGE_SUM_BYTES : 0),
                        .roots_known = true,
                        .marks = mem_zalloc((size_t)p->count + 1),
                        .seen = mem_zalloc((size_t)p->count + 1)};
    buf_init(&t->payload, RECORD_MAX);
    const bool has_first = pages_read(p, 1, first) && memcmp(first, "SQLite format 3", 16) == 0;
    t->version = has_first ? be32dec(first + AT_VERSION) : 0;
    t->mapped = has_first && p->summed && be32dec(first + AT_VACUUM) != 0;
    if (has_first && p->summed)
        walk(&(struct walk){.trees = t, .visitor = {take_schema_row, lose_roots, nullptr, t}}, 1,
             1);
    else
        roots_guess(t);
    forget_seen(t);
    for (const struct fragment *f = t->fragments; f < t->fragments + t->fragment_count; f++) {
        const int table = f->tables ? __builtin_ctz(f->tables) : TREES_MAX;
        walk(&(struct walk){.trees = t, .mark = (uint8_t)(1 + table)}, f->top, 1);
    }
    t->free_known = has_first && free_list_mark(t, first);
    orphans_find(t);
    return t;
}

void trees_free(struct trees *t)
{
    if (!t)
        return;
    buf_release(&t->payload);
    mem_free(t->fragments);
    mem_free(t->marks);
    mem_free(t->seen);
    mem_free(t);
}

uint32_t trees_version(const struct trees *t)
{
    return t->version;
}
