/* Walks and verifies the trees of a bbolt file. It does not look at the freelist. */
#include "lib/etcd_files/bolt_read.h"

#include <bsd/sys/endian.h>
#include <inttypes.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"

enum {
    HEAD_BYTES = 16,
    ELEMENT_BYTES = 16,
    BUCKET_BYTES = 16,
    META_BYTES = 64,
    TYPE_BRANCH = 1,
    TYPE_LEAF = 2,
    FLAG_BUCKET = 1,
    PAGE_BYTES_MIN = 512,
    PAGE_BYTES_MAX = 65536,
    KEY_BYTES_MAX = 32768,
    BRANCH_BYTES_MAX = 1 << 20,
    LEAF_BYTES_MAX = 80 << 20, /* bbolt does not split a leaf of four values */
    DEPTH_MAX = 32,
};
#define MAGIC UINT32_C(0xED0CDAED)

/* The file must have the first two. Any other name is a damaged one, or that of a later release. */
static const char *const bucket_names[] = {
    "key",  "meta",      "lease",     "alarm", "cluster", "members", "members_removed",
    "auth", "authUsers", "authRoles", "test"};
enum { BUCKETS = sizeof(bucket_names) / sizeof(bucket_names[0]), BUCKETS_NEEDED = 2 };

struct node {
    uint64_t id;     /* 0 for an inline bucket */
    uint64_t offset; /* in the file */
    struct buf bytes;
};

struct bolt_reader {
    const struct dir_file *file;
    uint64_t page_bytes, pages;
    struct bucket {
        bool found;
        struct node root; /* it has bytes only if it is inline */
    } buckets[BUCKETS];
    /* The name of a bucket that is not among the known ones; empty if there is none. */
    struct dir_quoted unknown;
    struct node path[DEPTH_MAX], held[DEPTH_MAX];

    /* These belong to the present walk. */
    const char *name; /* NULL for the list of buckets */
    bolt_visitor *visit;
    void *argument;
    uint64_t passed;
    struct buf last_key;
};

static int bad_page(const struct bolt_reader *b, uint64_t id, const char *why, struct err *err)
{
    return dir_file_damaged(b->file, err, "page %" PRIu64 " of the bucket \"%s\" %s", id,
                            b->name ? b->name : "root", why);
}

/* ---- pages ---- */

static bool is_branch(const struct node *n)
{
    return le16dec(n->bytes.data + 8) == TYPE_BRANCH;
}

static size_t count_of(const struct node *n)
{
    return le16dec(n->bytes.data + 10);
}

static uint64_t child_of(const struct node *n, size_t i)
{
    return le64dec(n->bytes.data + HEAD_BYTES + i * ELEMENT_BYTES + 8);
}

static int check_head(const struct bolt_reader *b, const struct node *n, struct err *err)
{
    if (!is_branch(n) && le16dec(n->bytes.data + 8) != TYPE_LEAF)
        return bad_page(b, n->id, "is neither a branch nor a leaf", err);
    if (HEAD_BYTES + count_of(n) * ELEMENT_BYTES > n->bytes.len ||
        (is_branch(n) && (count_of(n) == 0 || n->id == 0)))
        return bad_page(b, n->id, "has an impossible number of elements", err);
    return 0;
}

static int load_node(const struct bolt_reader *b, uint64_t id, struct node *n, struct err *err)
{
    if (id < 2 || id >= b->pages)
        return bad_page(b, id, "lies outside the file", err);
    n->id = id;
    n->offset = id * b->page_bytes;
    int code = dir_file_load(b->file, n->offset, b->page_bytes, &n->bytes, err);
    if (code != 0)
        return code;
    uint64_t pages = (uint64_t)le32dec(n->bytes.data + 12) + 1, len = pages * b->page_bytes;
    if (le64dec(n->bytes.data) != id)
        return bad_page(b, id, "has the number of another page", err);
    if (pages > b->pages - id || (is_branch(n) && len > BRANCH_BYTES_MAX))
        return bad_page(b, id, "has an impossible length", err);
    if (len > LEAF_BYTES_MAX)
        return err_set(err, ERR_TOO_LARGE,
                       "%s: page %" PRIu64 " has %" PRIu64 " bytes, so its values are too large",
                       b->file->path, id, len);
    if (pages > 1) {
        buf_reserve(&n->bytes, len - b->page_bytes);
        code = dir_file_read(b->file, n->offset + b->page_bytes, n->bytes.data + b->page_bytes,
                             len - b->page_bytes, err);
        n->bytes.len = len;
    }
    return code ? code : check_head(b, n, err);
}

/* ---- walking ---- */

static int walk_leaf(struct bolt_reader *b, const struct node *n, struct err *err)
{
    struct slice last = slice_of(b->last_key.data, b->last_key.len);
    size_t count = count_of(n), end = HEAD_BYTES + count * ELEMENT_BYTES;
    for (size_t i = 0; i < count; i++) {
        size_t at = HEAD_BYTES + i * ELEMENT_BYTES;
        const uint8_t *element = n->bytes.data + at;
        uint64_t key = at + le32dec(element + 4), key_len = le32dec(element + 8);
        uint64_t value_len = le32dec(element + 12);
        /* bbolt packs the rows without gaps, so a wrong count or length shows here. */
        if (key != end || key_len == 0 || key_len > KEY_BYTES_MAX ||
            key + key_len + value_len > n->bytes.len)
            return bad_page(b, n->id, "has an element with a wrong offset or length", err);
        if (le32dec(element) != (b->name ? 0 : FLAG_BUCKET))
            return bad_page(b, n->id, "has an element of the wrong kind", err);
        end = key + key_len + value_len;
        const struct bolt_row row = {slice_of(n->bytes.data + key, key_len),
                                     slice_of(n->bytes.data + key + key_len, value_len),
                                     n->offset + key + key_len};
        if (slice_compare(last, row.key) >= 0)
            return bad_page(b, n->id, "has keys that are out of order", err);
        last = row.key;
        int code = b->visit(b->argument, &row, err);
        if (code != 0)
            return code;
    }
    if (count > 0) {
        buf_clear(&b->last_key);
        buf_append(&b->last_key, last.data, last.len);
    }
    return 0;
}

static int walk_tree(struct bolt_reader *b, uint64_t id, size_t depth, struct err *err)
{
    if (depth == DEPTH_MAX || b->passed > bolt_read_size(b))
        return bad_page(b, id, "is part of a cycle", err);
    bool held = id > 0 && b->held[depth].id == id;
    struct node *n = held ? &b->held[depth] : &b->path[depth];
    int code = held ? 0 : load_node(b, id, n, err);
    if (code != 0)
        return code;
    b->passed += n->bytes.len;
    if (!is_branch(n)) {
        code = walk_leaf(b, n, err);
        if (!held && n->bytes.len > BRANCH_BYTES_MAX)
            buf_release(&n->bytes);
        return code;
    }
    if (le32dec(n->bytes.data + HEAD_BYTES) != count_of(n) * ELEMENT_BYTES)
        return bad_page(b, id, "has a wrong number of elements", err);
    for (size_t i = 0; i < count_of(n) && code == 0; i++)
        code = walk_tree(b, child_of(n, i), depth + 1, err);
    return code;
}

static void begin_walk(struct bolt_reader *b, const char *name, bolt_visitor *visit, void *argument)
{
    b->name = name;
    b->visit = visit;
    b->argument = argument;
    b->passed = 0;
    buf_clear(&b->last_key);
}

/* Returns BUCKETS if the name is unknown. */
static size_t bucket_number(struct slice name)
{
    size_t i = 0;
    while (i < BUCKETS && slice_compare(name, slice_str(bucket_names[i])) != 0)
        i++;
    return i;
}

int bolt_read_walk(struct bolt_reader *b, const char *name, bolt_visitor *visit, void *argument,
                   struct err *err)
{
    size_t number = bucket_number(slice_str(name));
    ASSERT(number < BUCKETS);
    const struct bucket *bucket = &b->buckets[number];
    begin_walk(b, name, visit, argument);
    if (!bucket->found)
        return 0;
    if (bucket->root.id > 0)
        return walk_tree(b, bucket->root.id, 0, err);
    int code = check_head(b, &bucket->root, err);
    return code ? code : walk_leaf(b, &bucket->root, err);
}

int bolt_read_hold_end(struct bolt_reader *b, const char *name, struct err *err)
{
    size_t number = bucket_number(slice_str(name));
    ASSERT(number < BUCKETS && b->held[0].id == 0);
    b->name = name;
    uint64_t id = b->buckets[number].root.id;
    for (struct node *n = b->held; id > 0 && n < b->held + DEPTH_MAX; n++) {
        int code = load_node(b, id, n, err);
        if (code != 0) {
            n->id = 0;
            return code;
        }
        id = is_branch(n) ? child_of(n, count_of(n) - 1) : 0;
    }
    return 0;
}

/* ---- opening ---- */

uint64_t bolt_read_checksum(const uint8_t *meta)
{
    uint64_t hash = UINT64_C(0xcbf29ce484222325);
    for (size_t i = 0; i < META_BYTES - sizeof(hash); i++)
        hash = (hash ^ meta[i]) * UINT64_C(0x100000001b3);
    return hash;
}

struct meta {
    uint64_t page_bytes; /* 0 if the page is invalid */
    uint64_t root, pages, transaction;
};

static int read_meta(const struct dir_file *f, uint64_t offset, struct meta *m, struct err *err)
{
    uint8_t bytes[META_BYTES];
    if (offset + HEAD_BYTES + META_BYTES > f->size)
        return 0;
    int code = dir_file_read(f, offset + HEAD_BYTES, bytes, sizeof(bytes), err);
    if (code != 0)
        return code;
    uint32_t size = le32dec(bytes + 8);
    if (le32dec(bytes) == MAGIC && le32dec(bytes + 4) == 2 &&
        le64dec(bytes + 56) == bolt_read_checksum(bytes) && size >= PAGE_BYTES_MIN &&
        size <= PAGE_BYTES_MAX && (offset == 0 || offset == size))
        *m = (struct meta){size, le64dec(bytes + 16), le64dec(bytes + 40), le64dec(bytes + 48)};
    return 0;
}

/* A crash may have torn one of the two pages. The second lies at the page size, which the first states. */
static int choose_meta(const struct dir_file *f, struct meta *m, struct err *err)
{
    struct meta second = {};
    int code = read_meta(f, 0, m, err);
    for (uint64_t at = PAGE_BYTES_MIN; at <= PAGE_BYTES_MAX && code == 0; at *= 2)
        if (second.page_bytes == 0 && (m->page_bytes == 0 || m->page_bytes == at))
            code = read_meta(f, at, &second, err);
    if (code != 0)
        return code;
    if (m->page_bytes == 0 || second.transaction > m->transaction)
        *m = second;
    if (m->page_bytes == 0)
        return dir_file_damaged(f, err, "neither of its meta pages is valid");
    if (m->pages > f->size / m->page_bytes)
        return dir_file_damaged(f, err, "it should have %" PRIu64 " pages, but has only %" PRIu64,
                                m->pages, f->size / m->page_bytes);
    return 0;
}

static int take_bucket(void *reader, const struct bolt_row *row, struct err *err)
{
    struct bolt_reader *b = reader;
    size_t number = bucket_number(row->key);
    if (number == BUCKETS) {
        b->unknown = dir_file_quote(row->key);
        return 0;
    }
    uint64_t root = row->value.len >= BUCKET_BYTES ? le64dec(row->value.data) : 0;
    if (root > 0 ? row->value.len != BUCKET_BYTES : row->value.len < BUCKET_BYTES + HEAD_BYTES)
        return dir_file_damaged(b->file, err, "the bucket %s has a wrong length",
                                dir_file_quote(row->key).text);
    struct bucket *bucket = &b->buckets[number];
    bucket->found = true;
    bucket->root.id = root;
    bucket->root.offset = row->offset + BUCKET_BYTES;
    buf_init(&bucket->root.bytes, LEAF_BYTES_MAX);
    if (root == 0)
        buf_append(&bucket->root.bytes, row->value.data + BUCKET_BYTES,
                   row->value.len - BUCKET_BYTES);
    return 0;
}

int bolt_read_open(const struct dir_file *file, struct bolt_reader **out, struct err *err)
{
    struct meta meta = {};
    *out = nullptr;
    int code = choose_meta(file, &meta, err);
    if (code != 0)
        return code;
    struct bolt_reader *b = mem_zalloc(sizeof(*b));
    b->file = file;
    b->page_bytes = meta.page_bytes;
    b->pages = meta.pages;
    buf_init(&b->last_key, KEY_BYTES_MAX);
    for (size_t i = 0; i < DEPTH_MAX; i++) {
        buf_init(&b->path[i].bytes, LEAF_BYTES_MAX);
        buf_init(&b->held[i].bytes, LEAF_BYTES_MAX);
    }
    begin_walk(b, nullptr, take_bucket, b);
    code = walk_tree(b, meta.root, 0, err);
    if (code != 0)
        bolt_read_close(b);
    else
        *out = b;
    return code;
}

bool bolt_read_is_blank(const struct dir_file *file)
{
    struct bolt_reader *b = nullptr;
    bool blank = bolt_read_open(file, &b, nullptr) == 0 && b && !b->unknown.text[0];
    for (size_t i = 0; blank && i < BUCKETS; i++)
        blank = !b->buckets[i].found;
    bolt_read_close(b);
    return blank;
}

int bolt_read_check_buckets(const struct bolt_reader *b, struct err *err)
{
    if (b->unknown.text[0])
        return dir_file_damaged(b->file, err, "etcd 3.4 to 3.7 have no bucket %s", b->unknown.text);
    for (size_t i = 0; i < BUCKETS_NEEDED; i++)
        if (!b->buckets[i].found)
            return dir_file_damaged(b->file, err, "it lacks the bucket \"%s\"", bucket_names[i]);
    return 0;
}

void bolt_read_close(struct bolt_reader *b)
{
    if (!b)
        return;
    for (size_t i = 0; i < DEPTH_MAX; i++) {
        buf_release(&b->path[i].bytes);
        buf_release(&b->held[i].bytes);
    }
    for (size_t i = 0; i < BUCKETS; i++)
        buf_release(&b->buckets[i].root.bytes);
    buf_release(&b->last_key);
    mem_free(b);
}

uint64_t bolt_read_size(const struct bolt_reader *b)
{
    return b->pages * b->page_bytes;
}

uint64_t bolt_read_passed(const struct bolt_reader *b)
{
    return b->passed;
}
