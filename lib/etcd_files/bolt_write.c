/*
 * A tree is built from its leaves upwards, with one unfinished node on each level. A node that is
 * full is written, and its first key and page number are added to the level above. The file is
 *
 *   meta, meta, freelist, the tree of each bucket, the tree that lists the buckets
 */
#include "lib/etcd_files/bolt_write.h"

#include <bsd/sys/endian.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"

enum {
    PAGE = BOLT_WRITE_PAGE_BYTES,
    HEAD_BYTES = 16, /* of a page */
    ELEMENT_BYTES = 16,
    BRANCH = 1,
    LEAF = 2,
    META = 4,
    FREELIST = 16,
    FREELIST_PAGE = 2,
    FLAG_BUCKET = 1,
    META_SUMMED_BYTES = 56,
    LEVELS_MAX = 40, /* a branch has at least two children, so this is enough for any disk */
    WASTE_SHARE = 8, /* a node takes another page while more than 1/N of its pages is unused */
};

struct element {
    size_t key_len, value_len;
    uint64_t child; /* in a branch */
};

struct node {
    struct element *elements;
    size_t count, space;
    size_t bytes;    /* that its page needs after the head */
    struct buf data; /* each key, followed by its value unless the writer only measures */
};

struct tree {
    uint32_t flags; /* of the elements of its leaves */
    struct node levels[LEVELS_MAX];
    size_t height; /* the levels in use above the leaves */
};

struct bolt_writer {
    struct buf *out; /* NULL in the first pass */
    uint64_t next_page;
    uint64_t pages, root; /* as the first pass has found them */
    char *bucket;         /* the name of the present one, or NULL */
    struct tree rows, buckets;
};

/* ---- pages ---- */

static size_t pages_for(size_t bytes)
{
    return (HEAD_BYTES + bytes + PAGE - 1) / PAGE;
}

/* Takes the next pages of the file. Returns the zeroed space after their head, or NULL in the first
 * pass. */
static uint8_t *page_begin(struct bolt_writer *w, uint16_t type, size_t count, size_t bytes)
{
    size_t pages = pages_for(bytes);
    uint64_t id = w->next_page;
    w->next_page += pages;
    if (!w->out)
        return nullptr;
    int code = buf_reserve(w->out, pages * PAGE);
    ASSERT(code == 0 && count < UINT16_MAX);
    uint8_t *page = memset(w->out->data + w->out->len, 0, pages * PAGE + 1);
    w->out->len += pages * PAGE;
    le64enc(page, id);
    le16enc(page + 8, type);
    le16enc(page + 10, (uint16_t)count);
    le32enc(page + 12, (uint32_t)(pages - 1));
    return page + HEAD_BYTES;
}

static uint64_t fnv1a(const uint8_t *data, size_t len)
{
    uint64_t hash = UINT64_C(0xcbf29ce484222325);
    for (size_t i = 0; i < len; i++)
        hash = (hash ^ data[i]) * UINT64_C(0x100000001b3);
    return hash;
}

static void write_first_pages(struct bolt_writer *w)
{
    w->next_page = 0;
    for (uint64_t transaction = 0; transaction < 2; transaction++) {
        uint8_t *meta = page_begin(w, META, 0, 0);
        if (!meta)
            continue;
        le32enc(meta, UINT32_C(0xED0CDAED));
        le32enc(meta + 4, 2); /* the version of the format */
        le32enc(meta + 8, PAGE);
        le64enc(meta + 16, w->root);
        le64enc(meta + 32, FREELIST_PAGE);
        le64enc(meta + 40, w->pages);
        le64enc(meta + 48, transaction);
        le64enc(meta + META_SUMMED_BYTES, fnv1a(meta, META_SUMMED_BYTES));
    }
    page_begin(w, FREELIST, 0, 0);
}

/* ---- nodes ---- */

static size_t element_bytes(const struct element *e)
{
    return ELEMENT_BYTES + e->key_len + e->value_len;
}

static void node_append(struct node *n, struct slice key, struct slice value, uint64_t child)
{
    if (n->space == 0)
        buf_init(&n->data, SIZE_MAX / 8);
    if (n->count == n->space) {
        n->space = n->space ? 2 * n->space : 16;
        n->elements = mem_realloc(n->elements, n->space * sizeof(*n->elements));
    }
    n->elements[n->count] = (struct element){key.len, value.len, child};
    n->bytes += element_bytes(&n->elements[n->count++]);
    buf_append(&n->data, key.data, key.len);
    if (value.data)
        buf_append(&n->data, value.data, value.len);
}

static bool node_is_full(const struct node *n, size_t more)
{
    size_t space = pages_for(n->bytes) * PAGE, used = HEAD_BYTES + n->bytes;
    return used + more > space && space - used <= space / WASTE_SHARE;
}

/* Writes the first `count` elements, which have `bytes`, and returns the number of their page. */
static uint64_t node_write(struct bolt_writer *w, const struct tree *t, size_t level, size_t count,
                           size_t bytes)
{
    const struct node *n = &t->levels[level];
    uint64_t id = w->next_page;
    uint8_t *out = page_begin(w, level == 0 ? LEAF : BRANCH, count, bytes);
    size_t offset = count * ELEMENT_BYTES; /* from an element to its key */
    if (!out || count == 0)
        return id;
    memcpy(out + offset, n->data.data, bytes - offset);
    for (const struct element *e = n->elements; e < n->elements + count; e++) {
        if (level == 0) {
            le32enc(out, t->flags);
            le32enc(out + 4, (uint32_t)offset);
            le32enc(out + 8, (uint32_t)e->key_len);
            le32enc(out + 12, (uint32_t)e->value_len);
        } else {
            le32enc(out, (uint32_t)offset);
            le32enc(out + 4, (uint32_t)e->key_len);
            le64enc(out + 8, e->child);
        }
        out += ELEMENT_BYTES;
        offset = offset + e->key_len + e->value_len - ELEMENT_BYTES;
    }
    return id;
}

static void node_clear(struct node *n)
{
    n->count = n->bytes = 0;
    buf_clear(&n->data);
}

/* ---- trees ---- */

static void branch_add(struct bolt_writer *w, struct tree *t, size_t level, struct slice key,
                       uint64_t child);

static void node_pass_up(struct bolt_writer *w, struct tree *t, size_t level, size_t count,
                         size_t bytes)
{
    const struct node *n = &t->levels[level];
    uint64_t id = node_write(w, t, level, count, bytes);
    branch_add(w, t, level + 1, slice_of(n->data.data, n->elements[0].key_len), id);
}

/* bbolt panics when it deletes below a branch that has only one child. A full branch therefore
 * leaves its last child to the next one. */
static void branch_add(struct bolt_writer *w, struct tree *t, size_t level, struct slice key,
                       uint64_t child)
{
    ASSERT(level < LEVELS_MAX);
    struct node *n = &t->levels[level];
    if (level > t->height)
        t->height = level;
    if (n->count > 2 && node_is_full(n, ELEMENT_BYTES + key.len)) {
        const struct element last = n->elements[n->count - 1];
        node_pass_up(w, t, level, n->count - 1, n->bytes - element_bytes(&last));
        buf_consume(&n->data, n->data.len - last.key_len);
        n->elements[0] = last;
        n->count = 1;
        n->bytes = element_bytes(&last);
    }
    node_append(n, key, slice_of(nullptr, 0), child);
}

static void tree_add(struct bolt_writer *w, struct tree *t, struct slice key, struct slice value)
{
    struct node *n = &t->levels[0];
    ASSERT(key.len > 0 && key.len + value.len < INT32_MAX / 2);
    ASSERT(value.data || value.len == 0 || !w->out);
    if (node_is_full(n, ELEMENT_BYTES + key.len + value.len)) {
        node_pass_up(w, t, 0, n->count, n->bytes);
        node_clear(n);
    }
    node_append(n, key, (struct slice){w->out ? value.data : nullptr, value.len}, 0);
}

/* Writes what remains, leaves the tree empty, and returns its root page. */
static uint64_t tree_finish(struct bolt_writer *w, struct tree *t)
{
    size_t level = 0;
    for (; level < t->height; level++) {
        node_pass_up(w, t, level, t->levels[level].count, t->levels[level].bytes);
        node_clear(&t->levels[level]);
    }
    uint64_t root = node_write(w, t, level, t->levels[level].count, t->levels[level].bytes);
    node_clear(&t->levels[level]);
    t->height = 0;
    return root;
}

static void tree_release(struct tree *t)
{
    for (struct node *n = t->levels; n < t->levels + LEVELS_MAX; n++) {
        mem_free(n->elements);
        buf_release(&n->data);
    }
}

/* ---- the file ---- */

struct bolt_writer *bolt_writer_new(void)
{
    struct bolt_writer *w = mem_zalloc(sizeof(*w));
    w->buckets.flags = FLAG_BUCKET;
    write_first_pages(w);
    return w;
}

void bolt_writer_free(struct bolt_writer *w)
{
    if (!w)
        return;
    tree_release(&w->rows);
    tree_release(&w->buckets);
    mem_free(w->bucket);
    mem_free(w);
}

static void bucket_end(struct bolt_writer *w)
{
    uint8_t value[16] = {}; /* the root page and a sequence number */
    if (!w->bucket)
        return;
    le64enc(value, tree_finish(w, &w->rows));
    tree_add(w, &w->buckets, slice_str(w->bucket), slice_of(value, sizeof(value)));
    mem_free(w->bucket);
    w->bucket = nullptr;
}

void bolt_writer_bucket(struct bolt_writer *w, const char *name)
{
    ASSERT(!w->bucket || strcmp(w->bucket, name) < 0);
    bucket_end(w);
    w->bucket = mem_strdup(name);
}

void bolt_writer_put(struct bolt_writer *w, struct slice key, struct slice value)
{
    ASSERT(w->bucket);
    tree_add(w, &w->rows, key, value);
}

uint64_t bolt_writer_rewind(struct bolt_writer *w, struct buf *out)
{
    ASSERT(!w->out);
    bucket_end(w);
    w->root = tree_finish(w, &w->buckets);
    w->pages = w->next_page;
    w->out = out;
    write_first_pages(w);
    return w->pages * PAGE;
}

bool bolt_writer_finish(struct bolt_writer *w)
{
    ASSERT(w->out);
    bucket_end(w);
    return tree_finish(w, &w->buckets) == w->root && w->next_page == w->pages;
}

void bolt_write(void (*fill)(struct bolt_writer *w, void *argument), void *argument,
                struct buf *out)
{
    struct bolt_writer *w = bolt_writer_new();
    fill(w, argument);
    bolt_writer_rewind(w, out);
    fill(w, argument);
    bool same = bolt_writer_finish(w);
    ASSERT(same);
    bolt_writer_free(w);
}
