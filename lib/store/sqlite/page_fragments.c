/* The layout of a page is described in https://www.sqlite.org/fileformat2.html#b_tree_pages */
#include "lib/store/sqlite/page_fragments.h"

#include <bsd/sys/endian.h>
#include <string.h>

enum {
    PAGE_BYTES_MAX = 4096,
    FILE_HEADER_BYTES = 100,
    INDEX_INNER = 2,
    TABLE_INNER = 5,
    INDEX_LEAF = 10,
    TABLE_LEAF = 13,
    LINK_BYTES = 4,     /* a page number */
    CELL_BYTES_MIN = 4, /* also of a free block */
};
enum { AT_FREE_BLOCK = 1, AT_CELL_COUNT = 3, AT_CONTENT = 5, AT_FRAGMENTS = 7, LEAF_HEADER_BYTES };

struct page {
    uint8_t data[PAGE_BYTES_MAX];
    bool used[PAGE_BYTES_MAX];
    size_t bytes, head; /* `head` is the offset of its header */
    size_t content;     /* the offset at which its cells begin */
};

/* Past the end of the page it returns any number, and `*at` then shows that. */
static uint64_t varint_read(const struct page *p, size_t *at)
{
    uint64_t number = 0;
    for (int i = 1;; i++) {
        const uint8_t byte = *at < p->bytes ? p->data[*at] : 0;
        ++*at;
        if (i == 9)
            return number << 8 | byte;
        number = number << 7 | (byte & 0x7f);
        if (byte < 0x80)
            return number;
    }
}

/* Returns what a payload takes in the page, including the link to its overflow pages. */
static size_t local_bytes(const struct page *p, uint64_t payload)
{
    const size_t most =
        p->data[p->head] == TABLE_LEAF ? p->bytes - 35 : (p->bytes - 12) * 64 / 255 - 23;
    const size_t least = (p->bytes - 12) * 32 / 255 - 23;
    if (payload <= most)
        return (size_t)payload;
    const size_t local = least + (size_t)((payload - least) % (p->bytes - LINK_BYTES));
    return (local <= most ? local : least) + LINK_BYTES;
}

static size_t cell_bytes(const struct page *p, size_t start)
{
    const uint8_t type = p->data[p->head];
    size_t at = start + (type < INDEX_LEAF ? LINK_BYTES : 0);
    const uint64_t payload = type == TABLE_INNER ? 0 : varint_read(p, &at);
    if (type == TABLE_INNER || type == TABLE_LEAF)
        (void)varint_read(p, &at); /* the rowid */
    const size_t bytes = at - start + local_bytes(p, payload);
    return bytes > CELL_BYTES_MIN ? bytes : CELL_BYTES_MIN;
}

/* Returns false unless those bytes lie in the content area, and nothing else has used them. */
static bool use(struct page *p, size_t at, size_t bytes)
{
    if (at < p->content || bytes < CELL_BYTES_MIN || at + bytes > p->bytes ||
        memchr(p->used + at, 1, bytes))
        return false;
    memset(p->used + at, true, bytes);
    return true;
}

static bool use_all(struct page *p)
{
    const uint8_t *head = p->data + p->head, type = head[0];
    const size_t list = p->head + LEAF_HEADER_BYTES + (type < INDEX_LEAF ? LINK_BYTES : 0);
    const size_t list_end = list + 2 * (size_t)be16dec(head + AT_CELL_COUNT);
    p->content = be16dec(head + AT_CONTENT);
    if ((type != INDEX_INNER && type != TABLE_INNER && type != INDEX_LEAF && type != TABLE_LEAF) ||
        list_end > p->content || p->content > p->bytes)
        return false;
    memset(p->used, false, sizeof(p->used));
    for (size_t i = list; i < list_end; i += 2) {
        const size_t at = be16dec(p->data + i);
        if (!use(p, at, cell_bytes(p, at)))
            return false;
    }
    for (size_t at = be16dec(head + AT_FREE_BLOCK); at != 0; at = be16dec(p->data + at))
        if (at + CELL_BYTES_MIN > p->bytes || !use(p, at, be16dec(p->data + at + 2)))
            return false;
    return true;
}

/* Returns false if the page is none of a B-tree, or has another fault. */
static bool fragments_count(struct page *p, uint8_t *count)
{
    size_t total = 0, gap = 0;
    if (!use_all(p))
        return false;
    for (size_t at = p->content; at < p->bytes; at++) {
        gap = p->used[at] ? 0 : gap + 1;
        if (!p->used[at])
            total++;
        if (gap >= CELL_BYTES_MIN)
            return false;
    }
    *count = (uint8_t)total;
    return total <= UINT8_MAX;
}

/* A page that cannot be read is passed over, because the caller checks the file again. */
int page_fragments_correct(sqlite3 *db, unsigned *pages, struct err *err)
{
    struct page p;
    sqlite3_file *f = nullptr;
    sqlite3_int64 end = 0;
    int64_t bytes = 0;
    *pages = 0;
    int code = sq_integer(db, "PRAGMA page_size", &bytes, err);
    if (code != 0 || bytes > PAGE_BYTES_MAX)
        return code;
    p.bytes = (size_t)bytes;
    int rc = sqlite3_file_control(db, "main", SQLITE_FCNTL_FILE_POINTER, &f);
    rc = rc ? rc : f->pMethods->xFileSize(f, &end);
    for (sqlite3_int64 at = 0; rc == SQLITE_OK && at + bytes <= end; at += bytes) {
        uint8_t count;
        p.head = at == 0 ? FILE_HEADER_BYTES : 0;
        if (f->pMethods->xRead(f, p.data, (int)bytes, at) != SQLITE_OK ||
            !fragments_count(&p, &count) || count == p.data[p.head + AT_FRAGMENTS])
            continue;
        p.data[p.head + AT_FRAGMENTS] = count;
        rc = f->pMethods->xWrite(f, p.data, (int)bytes, at);
        ++*pages;
    }
    if (rc == SQLITE_OK && *pages > 0)
        rc = f->pMethods->xSync(f, SQLITE_SYNC_FULL);
    sqlite3_db_release_memory(db); /* its cache has the former pages */
    if (rc == SQLITE_OK)
        return 0;
    return err_set(err, rc == SQLITE_FULL ? ERR_DISK_FULL : ERR_IO, "%s: cannot correct a page: %s",
                   sqlite3_db_filename(db, "main"), sqlite3_errstr(rc));
}
