#include "lib/store/state/kv_walk.h"

#include <string.h>

#include "lib/base/mem.h"
#include "lib/store/sqlite/btree_format.h"
#include "lib/store/state/kv_file_internal.h"

enum {
    BLOCK_MIN = 4, /* minimum size of a free block; smaller gaps are fragments */
    AT_RESERVED = 20,
    AT_FREE_LIST = 32,
    AT_VACUUM = 52,
    AT_VACUUM_STEPS = 64,
    AHEAD = 32, /* pages to read ahead during sequential access */
    RECORD_MAX = 32 << 20,
};

struct walker {
    struct kv_walk *file;
    bool wrong;
    uint8_t *used; /* one bit per page */
    uint32_t used_count;
    bool mapped;       /* the file has a pointer map */
    struct digest map; /* its entries as they must be, minus those that it has */
    enum kv_tree tree;
    uint64_t last_rowid;
    unsigned leaf_depth; /* 0 until the first leaf is seen */
    struct buf record, last_key;
    uint32_t first, count; /* the pages held in `window` */
    uint8_t window[AHEAD][PAGE_BYTES];
};

/* Records a failed condition. Returns false if this or any earlier condition has failed. */
static bool need(struct walker *w, bool holds)
{
    w->wrong |= !holds;
    return holds && !w->wrong;
}

/* ---- bytes, taken from the front of a slice ---- */

static inline struct slice take(struct walker *w, struct slice *from, uint64_t len)
{
    struct slice taken = {.data = from->data, .len = need(w, len <= from->len) ? (size_t)len : 0};
    from->data += taken.len;
    from->len -= taken.len;
    return taken;
}

static inline uint64_t take_number(struct walker *w, struct slice *from, uint64_t len)
{
    struct slice bytes = take(w, from, len);
    uint64_t number = 0;
    for (size_t i = 0; i < bytes.len; i++)
        number = number << 8 | bytes.data[i];
    return number;
}

static inline uint64_t take_varint_of(struct walker *w, struct slice *from, int bytes_max)
{
    uint64_t number = 0, byte = 0x80;
    if (from->len > 0 && from->data[0] < 0x80) {
        from->len--;
        return *from->data++;
    }
    for (int i = 0; byte & 0x80 && need(w, i < bytes_max); i++) {
        byte = take_number(w, from, 1);
        number = number << 7 | (byte & 0x7f);
    }
    return number;
}

/* Four bytes are enough for every length and type in our files. */
static uint64_t take_varint(struct walker *w, struct slice *from)
{
    return take_varint_of(w, from, 4);
}

/* Our rowids are positive, and need at most eight bytes. A rowid in a leaf must be above all before
 * it, and one in an interior page may also equal the last of those. */
static void take_rowid(struct walker *w, struct slice *from, bool inner)
{
    uint64_t rowid = take_varint_of(w, from, 8);
    need(w, rowid > w->last_rowid || (inner && rowid == w->last_rowid));
    w->last_rowid = rowid;
}

/* ---- records ---- */

static struct slice take_blob(struct walker *w, struct slice *types, struct slice *from)
{
    uint64_t type = take_varint(w, types);
    return take(w, from,
                need(w, type >= BTREE_BLOB_TYPE && type % 2 == 0) ? (type - BTREE_BLOB_TYPE) / 2
                                                                  : 0);
}

static uint64_t take_integer(struct walker *w, struct slice *types, struct slice *from)
{
    static const uint8_t lengths[] = {0, 1, 2, 3, 4, 6, 8};
    uint64_t type = take_varint(w, types);
    if (type == 8 || type == 9)
        return type - 8;
    uint8_t len = type < sizeof(lengths) ? lengths[type] : 0;
    need(w, len > 0 && from->len > 0 && from->data[0] < 0x80); /* we store no negative integers */
    return take_number(w, from, len);
}

/* Takes the header of a record, and returns the types of its columns. */
static struct slice take_types(struct walker *w, struct slice *record)
{
    struct slice types = take(w, record, record->len > 0 ? record->data[0] : 0);
    take(w, &types, 1);
    return types;
}

static void add_row(struct walker *w, struct slice record)
{
    struct kv_walk *file = w->file;
    struct slice types = take_types(w, &record);
    struct kv_stored s = {};
    s.row.key = take_blob(w, &types, &record);
    s.row.version = take_integer(w, &types, &record);
    s.row.timestamp_ms = take_integer(w, &types, &record);
    s.row.value = take_blob(w, &types, &record);
    if (file->upgraded && types.len > 0) { /* a row from before the switch ends here */
        s.row.created = take_integer(w, &types, &record);
        s.row.writes = take_integer(w, &types, &record);
        s.row.lease = take_integer(w, &types, &record);
        s.value_id = take_integer(w, &types, &record);
        need(w, kv_stored_hash(&s, take_blob(w, &types, &record)));
    }
    if (!need(w, types.len == 0 && record.len == 0 &&
                     slice_compare(slice_of(w->last_key.data, w->last_key.len), s.row.key) < 0))
        return;
    buf_clear(&w->last_key);
    need(w, buf_append(&w->last_key, s.row.key.data, s.row.key.len) == 0);
    file->digest = digest_add(file->digest, kv_stored_digest(&s));
    file->keys++;
    if (s.value_id)
        file->values = digest_add(file->values, kv_large_digest(s.value_id, s.hash));
}

static void add_value(struct walker *w, struct slice record)
{
    struct slice types = take_types(w, &record);
    need(w, take_varint(w, &types) == 0); /* the column of the rowid holds NULL */
    struct kv_large stored = {};
    struct digest hash;
    const bool compressed = types.len > 0 && types.data[0] < BTREE_BLOB_TYPE;
    if (compressed)
        need(w, (stored.plain_len = take_integer(w, &types, &record)) > 0);
    stored.bytes = take_blob(w, &types, &record);
    if (!compressed && types.len > 0)
        need(w, take_varint(w, &types) == 0); /* the column of the frame */
    if (need(w, types.len == 0 && record.len == 0) && need(w, kv_large_hash(stored, &hash)))
        w->file->values = digest_sub(w->file->values, kv_large_digest(w->last_rowid, hash));
}

/* ---- pages ---- */

static bool use(struct walker *w, uint64_t page)
{
    if (!need(w, page >= 1 && page <= w->file->pages && !(w->used[page / 8] & 1U << page % 8)))
        return false;
    w->used[page / 8] |= (uint8_t)(1U << page % 8);
    w->used_count++;
    return true;
}

/* Marks a page as used and returns its bytes, which are valid until the next call. The slice is
 * empty after a failure. */
static struct slice use_and_read(struct walker *w, uint64_t page)
{
    if (use(w, page) && (page < w->first || page - w->first >= w->count)) {
        uint64_t left = w->file->pages - page + 1;
        w->count = page == w->first + w->count && left >= AHEAD ? AHEAD : 1;
        w->first = (uint32_t)page;
        need(w, w->file->read(w->file->self, (page - 1) * PAGE_BYTES, w->window,
                              (size_t)w->count * PAGE_BYTES));
    }
    return w->wrong ? slice_of(w->window[0], 0)
                    : slice_of(w->window[page - w->first], BTREE_USABLE);
}

static struct digest map_entry(uint64_t page, uint64_t role, uint64_t parent)
{
    const uint64_t entry[] = {page, role, parent};
    return digest_bytes(entry, sizeof(entry), 0);
}

static void expect(struct walker *w, uint64_t page, enum btree_role role, uint64_t parent)
{
    if (w->mapped)
        w->map = digest_add(w->map, map_entry(page, role, parent));
}

static void keep_part(struct walker *w, struct slice part)
{
    need(w, buf_append(&w->record, part.data, part.len) == 0);
}

static bool has_rowids(const struct walker *w)
{
    return w->tree >= KV_TREE_HISTORY && w->tree <= KV_TREE_BLOCKS;
}

static struct slice take_record(struct walker *w, struct slice *cell, uint64_t parent)
{
    bool rowids = has_rowids(w);
    uint64_t len = take_varint(w, cell), local = btree_local_bytes(len, rowids);
    if (rowids)
        take_rowid(w, cell, false);
    if (len == local)
        return take(w, cell, len);
    buf_clear(&w->record);
    keep_part(w, take(w, cell, local));
    uint64_t next = take_number(w, cell, BTREE_LINK);
    for (enum btree_role role = BTREE_FIRST_OVERFLOW; !w->wrong && w->record.len < len;
         role = BTREE_NEXT_OVERFLOW) {
        expect(w, next, role, parent);
        parent = next;
        struct slice page = use_and_read(w, next);
        uint64_t left = len - w->record.len;
        next = take_number(w, &page, BTREE_LINK);
        keep_part(w, take(w, &page, left < page.len ? left : page.len));
    }
    need(w, next == 0);
    return slice_of(w->record.data, w->record.len);
}

/* Tracks the use of each byte of a page. This must agree with the page's own record of its free
 * space, because SQLite relies on that record when it writes. */
struct space {
    const uint8_t *page;
    uint64_t left; /* bytes that nothing has claimed */
    uint8_t claimed[BTREE_USABLE];
};

static struct slice from_offset(struct walker *w, const struct space *s, uint64_t at)
{
    struct slice rest = slice_of(s->page, BTREE_USABLE);
    take(w, &rest, at);
    return rest;
}

static void claim(struct walker *w, struct space *s, uint64_t at, uint64_t len)
{
    if (!need(w,
              at <= BTREE_USABLE && len <= BTREE_USABLE - at && !memchr(s->claimed + at, 1, len)))
        return;
    memset(s->claimed + at, 1, len);
    s->left -= len;
}

static void claim_free_blocks(struct walker *w, struct space *s, uint64_t at)
{
    while (at != 0 && !w->wrong) {
        struct slice block = from_offset(w, s, at);
        uint64_t next = take_number(w, &block, 2);
        uint64_t len = take_number(w, &block, 2);
        need(w, len >= BLOCK_MIN && (next == 0 || next >= at + len + BLOCK_MIN));
        claim(w, s, at, len);
        at = next;
    }
}

/* Reads the rest of a cell. In a WITHOUT ROWID table, interior pages hold rows too. */
static void take_cell(struct walker *w, struct slice *cell, uint64_t page, bool inner)
{
    if (inner && has_rowids(w)) {
        take_rowid(w, cell, true);
        return;
    }
    struct slice record = take_record(w, cell, page);
    if (w->tree == KV_TREE_ROWS && !w->wrong)
        add_row(w, record);
    else if (w->tree == KV_TREE_LARGE && !w->wrong)
        add_value(w, record);
}

static void walk_tree(struct walker *w, uint64_t number, uint64_t parent, unsigned depth)
{
    uint8_t page[BTREE_USABLE];
    expect(w, number, parent ? BTREE_CHILD : BTREE_ROOT, parent);
    struct slice head = use_and_read(w, number);
    if (!need(w, depth <= BTREE_DEPTH_MAX))
        return;
    head.data = memcpy(page, head.data, BTREE_USABLE);
    struct space space = {.page = page, .left = BTREE_USABLE};
    take(w, &head, 1);
    claim_free_blocks(w, &space, take_number(w, &head, 2));
    uint64_t cells = take_number(w, &head, 2);
    uint64_t content = take_number(w, &head, 2);
    uint64_t fragments = take_number(w, &head, 1);
    bool inner = page[0] == (has_rowids(w) ? BTREE_INNER_ROWID : BTREE_INNER);
    uint64_t rightmost = inner ? take_number(w, &head, BTREE_LINK) : 0;
    need(w, BTREE_USABLE - head.len + 2 * cells <= content);
    claim(w, &space, 0, content);
    if (!inner && w->leaf_depth == 0)
        w->leaf_depth = depth;
    need(w, inner || (page[0] == (has_rowids(w) ? BTREE_LEAF_ROWID : BTREE_LEAF) &&
                      depth == w->leaf_depth));
    need(w, cells > 0 || (!inner && depth == 1));
    for (uint64_t i = 0; i < cells && !w->wrong; i++) {
        uint64_t at = take_number(w, &head, 2);
        struct slice cell = from_offset(w, &space, at);
        if (inner)
            walk_tree(w, take_number(w, &cell, BTREE_LINK), number, depth + 1);
        take_cell(w, &cell, number, inner);
        claim(w, &space, at, BTREE_USABLE - cell.len - at);
    }
    need(w, space.left == fragments);
    if (inner)
        walk_tree(w, rightmost, number, depth + 1);
}

static int tree_count(const struct kv_walk *file)
{
    if (!file->upgraded)
        return KV_TREE_SYSTEM;
    return file->has_blocks ? KV_WALK_TREES : KV_TREE_BLOCKS;
}

static void need_number(struct walker *w, struct slice page, size_t at, size_t len, uint64_t number)
{
    take(w, &page, at);
    need(w, take_number(w, &page, len) == number);
}

/* If the file has a pointer map, the header names the last root page, and the vacuum is incremental. */
static void check_vacuum(struct walker *w, struct slice header)
{
    struct slice at = header;
    uint32_t last_root = 0;
    for (int i = 0; i < tree_count(w->file); i++)
        last_root = w->file->roots[i] > last_root ? w->file->roots[i] : last_root;
    take(w, &at, AT_VACUUM);
    w->mapped = take_number(w, &at, 4) != 0;
    need_number(w, header, AT_VACUUM, 4, w->mapped ? last_root : 0);
    need_number(w, header, AT_VACUUM_STEPS, 4, w->mapped);
}

static void walk_map(struct walker *w)
{
    for (uint64_t first = 2; w->mapped && first <= w->file->pages && !w->wrong;
         first += BTREE_MAP_STRIDE) {
        struct slice entries = use_and_read(w, first);
        for (uint64_t page = first + 1; page < first + BTREE_MAP_STRIDE && page <= w->file->pages;
             page++) {
            uint64_t role = take_number(w, &entries, 1),
                     parent = take_number(w, &entries, BTREE_LINK);
            if (page != PAGE_NEVER_WRITTEN)
                w->map = digest_sub(w->map, map_entry(page, role, parent));
        }
    }
    need(w, digest_equal(w->map, (struct digest){}));
}

/* Checks that the header describes the layout assumed here, and walks the freelist. */
static void walk_header(struct walker *w)
{
    struct slice page = use_and_read(w, 1);
    need_number(w, page, AT_RESERVED, 1, PAGE_SUM_BYTES);
    check_vacuum(w, page);
    take(w, &page, AT_FREE_LIST);
    uint64_t next = take_number(w, &page, BTREE_LINK);
    uint64_t used_then = w->used_count + take_number(w, &page, 4);
    while (next != 0 && !w->wrong) {
        expect(w, next, BTREE_FREE, 0);
        page = use_and_read(w, next);
        next = take_number(w, &page, BTREE_LINK);
        for (uint64_t leaves = take_number(w, &page, 4); leaves > 0 && !w->wrong; leaves--) {
            uint64_t leaf = take_number(w, &page, BTREE_LINK);
            expect(w, leaf, BTREE_FREE, 0);
            use(w, leaf);
        }
    }
    need(w, w->used_count == used_then);
}

bool kv_walk(struct kv_walk *file)
{
    struct walker *w = mem_zalloc(sizeof(*w));
    w->file = file;
    w->used = mem_zalloc(file->pages / 8 + 1);
    buf_init(&w->record, RECORD_MAX);
    buf_init(&w->last_key, LIMIT_KEY_BYTES);
    file->digest = file->values = (struct digest){};
    file->keys = 0;
    if (file->pages >= PAGE_NEVER_WRITTEN)
        use(w, PAGE_NEVER_WRITTEN);
    walk_header(w);
    for (int i = 0; i < tree_count(file); i++) {
        w->tree = (enum kv_tree)i;
        w->last_rowid = 0;
        w->leaf_depth = 0;
        walk_tree(w, file->roots[i], 0, 1);
    }
    walk_map(w);
    bool whole = need(w, w->used_count == file->pages);
    buf_release(&w->record);
    buf_release(&w->last_key);
    mem_free(w->used);
    mem_free(w);
    return whole;
}
