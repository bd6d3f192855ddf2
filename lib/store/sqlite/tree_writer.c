/*
 * Builds B-trees from the leaves up; see tree_writer.h.
 *
 * Each level of the tree has one open page. A full page gets the next page number and is written,
 * and a cell that points to it goes to the level above. Only the leaves of a table with rowids keep
 * all their cells; any other page gives its last cell to its parent, as the divider.
 */
#include "lib/store/sqlite/tree_writer.h"

#include <bsd/sys/endian.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/store/sqlite/btree_format.h"

enum {
    CELLS_MAX = BTREE_USABLE / 6, /* a cell and its offset take at least 6 bytes */
    VARINT_BYTES = 9,
    RUN_PAGES = 64, /* the pages that are written at once */
    AT_PAGE_COUNT = 28,
};

struct level {
    size_t cells, content;  /* `content` is the offset of the last cell */
    bool spills[CELLS_MAX]; /* the cell ends with the number of an overflow page */
    uint8_t page[PAGE_BYTES];
};

struct tree_writer {
    struct plain_file *file;
    struct err error;
    uint32_t root;
    bool has_rowids;
    uint64_t last_rowid;
    unsigned height;
    struct level levels[BTREE_DEPTH_MAX];
    struct buf record;
    uint32_t pages;      /* the pages of the file, including those in `run` */
    uint32_t run_pages;  /* the last pages, which are in `run` and have not been written */
    uint32_t map_number; /* the number of the page in `map`; 0 if there is none */
    uint8_t map[PAGE_BYTES];
    uint8_t run[RUN_PAGES][PAGE_BYTES];
};

/* ---- the file ---- */

static void write_pages(struct tree_writer *w, uint32_t first, uint8_t *pages, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++)
        page_sum_set(pages + (size_t)i * PAGE_BYTES, first + i);
    if (w->error.code == 0 && count > 0)
        plain_write(w->file, (uint64_t)(first - 1) * PAGE_BYTES, pages, (size_t)count * PAGE_BYTES,
                    &w->error);
}

/* Reads a page of the file. A page that has not been written reads as zeros. */
static void read_page(struct tree_writer *w, uint32_t number, uint8_t page[PAGE_BYTES])
{
    size_t len = PAGE_BYTES;
    memset(page, 0, PAGE_BYTES);
    if (w->error.code == 0)
        plain_read(w->file, (uint64_t)(number - 1) * PAGE_BYTES, page, &len, &w->error);
}

static void write_run(struct tree_writer *w)
{
    write_pages(w, w->pages - w->run_pages + 1, w->run[0], w->run_pages);
    w->run_pages = 0;
}

static uint32_t map_page_of(uint32_t number)
{
    return number - (number - 2) % BTREE_MAP_STRIDE;
}

static uint32_t next_number(uint32_t number)
{
    do
        number++;
    while (number == PAGE_NEVER_WRITTEN || number == map_page_of(number));
    return number;
}

/* Returns the space of a new page, whose number is then w->pages. It is valid until the next call. */
static uint8_t *append_page(struct tree_writer *w)
{
    const uint32_t number = next_number(w->pages);
    if (w->run_pages == RUN_PAGES || number != w->pages + 1)
        write_run(w);
    w->pages = number;
    return w->run[w->run_pages++];
}

static void write_map(struct tree_writer *w)
{
    write_pages(w, w->map_number, w->map, w->map_number != 0);
}

static void set_parent(struct tree_writer *w, uint32_t number, enum btree_role role,
                       uint32_t parent)
{
    if (w->map_number != map_page_of(number)) {
        write_map(w);
        w->map_number = map_page_of(number);
        read_page(w, w->map_number, w->map);
    }
    uint8_t *entry = w->map + (size_t)(number - w->map_number - 1) * BTREE_MAP_ENTRY_BYTES;
    entry[0] = (uint8_t)role;
    be32enc(entry + 1, parent);
}

/* ---- records ---- */

static uint8_t *put_varint(uint8_t *at, uint64_t number)
{
    unsigned shift = 0;
    if (number >> 56) { /* the ninth byte has eight bits */
        for (shift = 57; shift >= 8; shift -= 7)
            *at++ = (uint8_t)(number >> shift | 0x80);
        *at = (uint8_t)number;
        return at + 1;
    }
    while (number >> shift >= 0x80)
        shift += 7;
    for (; shift > 0; shift -= 7)
        *at++ = (uint8_t)(number >> shift | 0x80);
    *at = number & 0x7f;
    return at + 1;
}

/* Returns the serial type of a column, and sets `*len` to the length of its contents. */
static uint64_t type_of(const struct tree_column *c, size_t *len)
{
    static const uint8_t lengths[] = {0, 1, 2, 3, 4, 6, 8};
    *len = 0;
    if (c->type == COLUMN_NULL)
        return 0;
    if (c->type != COLUMN_INTEGER) {
        *len = c->bytes.len;
        return BTREE_BLOB_TYPE + 2 * *len + (c->type == COLUMN_TEXT);
    }
    if (c->number <= 1)
        return 8 + c->number;
    const uint64_t magnitude = c->number >> 63 ? ~c->number : c->number;
    size_t type = 1;
    while (magnitude >> (8 * lengths[type] - 1))
        type++;
    *len = lengths[type];
    return type;
}

/* Encodes a row as a record of SQLite, in w->record. The column of a rowid holds NULL. */
static struct slice encode_record(struct tree_writer *w, const struct tree_column *columns,
                                  size_t count)
{
    uint8_t header[1 + TREE_COLUMNS_MAX * VARINT_BYTES] = {}, *at = header + 1 + w->has_rowids;
    static_assert(sizeof(header) < 0x80, "the header's length takes one byte");
    size_t lens[TREE_COLUMNS_MAX], len = 0;
    for (size_t i = w->has_rowids; i < count; i++) {
        at = put_varint(at, type_of(&columns[i], &lens[i]));
        len += lens[i];
    }
    header[0] = (uint8_t)(at - header);
    const int code = buf_reserve(&w->record, sizeof(header) + len);
    ASSERT(code == 0);
    memcpy(w->record.data, header, sizeof(header));
    at = w->record.data + header[0];
    for (size_t i = w->has_rowids; i < count; at += lens[i++]) {
        if (columns[i].type == COLUMN_INTEGER && lens[i] > 0)
            be64enc(at, columns[i].number << (64 - 8 * lens[i])); /* the rest is overwritten */
        else if (lens[i] > 0)
            memcpy(at, columns[i].bytes.data, lens[i]);
    }
    return slice_of(w->record.data, header[0] + len);
}

/* Writes the rest of a record to overflow pages, and returns the number of the first one. */
static uint32_t write_overflow(struct tree_writer *w, struct slice rest)
{
    enum { ROOM = BTREE_USABLE - BTREE_LINK };
    const uint32_t first = next_number(w->pages);
    while (rest.len > 0) {
        uint8_t *page = append_page(w);
        const size_t len = rest.len < ROOM ? rest.len : ROOM;
        const uint32_t next = len < rest.len ? next_number(w->pages) : 0;
        be32enc(page, next);
        memcpy(page + BTREE_LINK, rest.data, len);
        memset(page + BTREE_LINK + len, 0, ROOM - len);
        if (next != 0)
            set_parent(w, next, BTREE_NEXT_OVERFLOW, w->pages);
        rest = slice_of(rest.data + len, rest.len - len);
    }
    return first;
}

/* ---- pages ---- */

/* Returns the position of the offset of a cell. */
static size_t slot_at(unsigned depth, size_t cell)
{
    return (depth > 0 ? 12 : 8) + 2 * cell;
}

static void clear_level(struct level *l)
{
    l->cells = 0;
    l->content = BTREE_USABLE;
}

/* Completes the open page of a level as page `number`. The leaves are level 0. */
static void seal(struct tree_writer *w, unsigned depth, uint32_t number, uint32_t rightmost)
{
    static const uint8_t kinds[2][2] = {{BTREE_LEAF, BTREE_INNER},
                                        {BTREE_LEAF_ROWID, BTREE_INNER_ROWID}};
    struct level *l = &w->levels[depth];
    const size_t unused = slot_at(depth, l->cells);
    l->page[0] = kinds[w->has_rowids][depth > 0];
    be16enc(l->page + 3, (uint16_t)l->cells);
    be16enc(l->page + 5, (uint16_t)l->content);
    memset(l->page + unused, 0, l->content - unused);
    for (size_t i = 0, end = BTREE_USABLE; i < l->cells; i++) {
        const size_t at = be16dec(l->page + slot_at(depth, i));
        if (depth > 0)
            set_parent(w, be32dec(l->page + at), BTREE_CHILD, number);
        if (l->spills[i])
            set_parent(w, be32dec(l->page + end - BTREE_LINK), BTREE_FIRST_OVERFLOW, number);
        end = at;
    }
    if (depth > 0) {
        be32enc(l->page + 8, rightmost);
        set_parent(w, rightmost, BTREE_CHILD, number);
    }
}

/* Writes the open page of a level, and returns its number. */
static uint32_t close_page(struct tree_writer *w, unsigned depth, uint32_t rightmost)
{
    uint8_t *page = append_page(w);
    seal(w, depth, w->pages, rightmost);
    memcpy(page, w->levels[depth].page, BTREE_USABLE);
    clear_level(&w->levels[depth]);
    return w->pages;
}

static uint8_t *add_cell(struct tree_writer *w, unsigned depth, size_t len, bool spills);

/* Closes a full page, and adds its divider to the level above. */
static void split(struct tree_writer *w, unsigned depth)
{
    struct level *l = &w->levels[depth];
    uint8_t divider[PAGE_BYTES];
    size_t len;
    uint32_t rightmost = 0;
    bool spills = false;
    if (depth == 0 && w->has_rowids) {
        len = (size_t)(put_varint(divider, w->last_rowid) - divider);
    } else {
        ASSERT(l->cells > 1);
        const size_t at = l->content + (depth > 0 ? BTREE_LINK : 0);
        rightmost = depth > 0 ? be32dec(l->page + l->content) : 0;
        spills = l->spills[--l->cells];
        l->content = be16dec(l->page + slot_at(depth, l->cells - 1));
        len = l->content - at;
        memcpy(divider, l->page + at, len);
    }
    const uint32_t child = close_page(w, depth, rightmost);
    if (depth + 1 == w->height) {
        ASSERT(w->height < BTREE_DEPTH_MAX);
        clear_level(&w->levels[w->height++]);
    }
    uint8_t *cell = add_cell(w, depth + 1, BTREE_LINK + len, spills);
    be32enc(cell, child);
    memcpy(cell + BTREE_LINK, divider, len);
}

/* Adds a cell to the open page of a level, which is split first if it is full. Returns the space of
 * the new cell. */
static uint8_t *add_cell(struct tree_writer *w, unsigned depth, size_t len, bool spills)
{
    struct level *l = &w->levels[depth];
    if (slot_at(depth, l->cells + 1) + len > l->content)
        split(w, depth);
    ASSERT(l->cells < CELLS_MAX);
    l->content -= len;
    be16enc(l->page + slot_at(depth, l->cells), (uint16_t)l->content);
    l->spills[l->cells++] = spills;
    return l->page + l->content;
}

/* ---- tables ---- */

struct tree_writer *tree_writer_new(struct plain_file *file, uint32_t pages)
{
    struct tree_writer *w = mem_zalloc(sizeof(*w));
    w->file = file;
    w->pages = pages;
    buf_init(&w->record, SIZE_MAX / 8); /* SQLite bounds the size of a row */
    return w;
}

void tree_writer_begin(struct tree_writer *w, uint32_t root, bool has_rowids)
{
    w->root = root;
    w->has_rowids = has_rowids;
    w->height = 1;
    clear_level(&w->levels[0]);
}

static int outcome(const struct tree_writer *w, struct err *err)
{
    return w->error.code ? err_copy(err, w->error.code, &w->error) : 0;
}

int tree_writer_add(struct tree_writer *w, const struct tree_column *columns, size_t count,
                    struct err *err)
{
    ASSERT(count >= 2 && count <= TREE_COLUMNS_MAX);
    const struct slice record = encode_record(w, columns, count);
    const size_t local = btree_local_bytes(record.len, w->has_rowids);
    const bool spills = local < record.len;
    uint8_t head[2 * VARINT_BYTES], *end = put_varint(head, record.len);
    if (w->has_rowids)
        end = put_varint(end, columns[0].number);
    const size_t head_len = (size_t)(end - head);
    uint8_t *cell = add_cell(w, 0, head_len + local + (spills ? BTREE_LINK : 0), spills);
    memcpy(cell, head, head_len);
    memcpy(cell + head_len, record.data, local);
    if (spills)
        be32enc(cell + head_len + local,
                write_overflow(w, slice_of(record.data + local, record.len - local)));
    w->last_rowid = columns[0].number;
    return outcome(w, err);
}

void tree_writer_end(struct tree_writer *w)
{
    uint32_t child = 0;
    for (unsigned depth = 0; depth + 1 < w->height; depth++)
        child = close_page(w, depth, child);
    seal(w, w->height - 1, w->root, child);
    write_pages(w, w->root, w->levels[w->height - 1].page, 1);
}

int tree_writer_finish(struct tree_writer *w, int code, struct err *err)
{
    uint8_t first[PAGE_BYTES];
    if (code == 0) {
        write_run(w);
        write_map(w);
        read_page(w, 1, first);
        be32enc(first + AT_PAGE_COUNT, w->pages);
        write_pages(w, 1, first, 1);
        code = outcome(w, err);
    }
    buf_release(&w->record);
    mem_free(w);
    return code;
}
