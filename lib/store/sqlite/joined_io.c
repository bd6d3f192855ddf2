#include "lib/store/sqlite/joined_io.h"

#include <bsd/sys/endian.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/base/progress.h"
#include "lib/store/sqlite/page_sum.h"
#include "lib/store/sqlite/wal_seal.h"

enum {
    FRAME_BYTES = WAL_FRAME_HEADER_BYTES + PAGE_BYTES,
    AT_COMMIT_SIZE = 4, /* in a frame's header; it is 0 unless the frame ends a transaction */
    /* The first region of the WAL index, in words of 32 bits (https://www.sqlite.org/walformat.html). */
    INDEX_REGION_BYTES = 32768,
    INDEX_LAST_FRAME = 16 / 4,
    INDEX_BACKFILL_ATTEMPTED = 128 / 4,
};

/* ---- ranges ---- */

static bool range_holds(const struct joined_range *r, int len, sqlite3_int64 offset)
{
    return offset >= r->offset && offset + len <= r->offset + r->len;
}

static bool range_overlaps(const struct joined_range *r, int len, sqlite3_int64 offset)
{
    return r->len > 0 && offset < r->offset + r->len && offset + len > r->offset;
}

static void range_begin(struct joined_range *r, sqlite3_int64 offset)
{
    if (!r->bytes)
        r->bytes = mem_alloc(JOINED_BYTES);
    r->offset = offset;
}

bool joined_range_takes(const struct joined_range *r, int len, sqlite3_int64 offset)
{
    return (r->len == 0 || offset == r->offset + r->len) && r->len + len <= JOINED_BYTES;
}

void joined_range_append(struct joined_range *r, const void *data, int len, sqlite3_int64 offset)
{
    ASSERT(joined_range_takes(r, len, offset));
    if (r->len == 0)
        range_begin(r, offset);
    memcpy(r->bytes + r->len, data, (size_t)len);
    r->len += len;
}

int joined_range_write(struct joined_range *r, sqlite3_file *file)
{
    const int len = r->len;
    r->len = 0;
    progress_note();
    return len > 0 ? file->pMethods->xWrite(file, r->bytes, len, r->offset) : SQLITE_OK;
}

void joined_range_release(struct joined_range *r)
{
    mem_free(r->bytes);
    *r = (struct joined_range){};
}

/* ---- the database file ---- */

bool joined_checkpoint_is_whole(sqlite3_file *file)
{
    volatile void *region = nullptr;
    if (file->pMethods->xShmMap(file, 0, INDEX_REGION_BYTES, false, &region) != SQLITE_OK ||
        !region)
        return false;
    const volatile uint32_t *words = region;
    return words[INDEX_BACKFILL_ATTEMPTED] == words[INDEX_LAST_FRAME];
}

/* ---- the WAL ---- */

/* A write waits only if it continues the one before it and is no part of a commit frame. That excludes the headers which a
 * commit rewrites after its last frame (walRewriteChecksums), because pages lie between them. */
int joined_wal_write(struct joined_wal *w, sqlite3_file *file, const void *data, int len,
                     sqlite3_int64 offset)
{
    const bool is_header =
        len == WAL_FRAME_HEADER_BYTES && (offset - WAL_HEADER_BYTES) % FRAME_BYTES == 0;
    const bool continues = offset > 0 && offset == w->write_end;
    if (is_header)
        w->in_commit_frame = be32dec((const uint8_t *)data + AT_COMMIT_SIZE) != 0;
    w->write_end = offset + len;
    w->read_ahead.len = 0;
    if (!joined_range_takes(&w->unwritten, len, offset)) {
        const int code = joined_range_write(&w->unwritten, file);
        if (code != SQLITE_OK)
            return code;
    }
    joined_range_append(&w->unwritten, data, len, offset);
    const bool waits = continues && (is_header || !w->in_commit_frame);
    return waits ? SQLITE_OK : joined_range_write(&w->unwritten, file);
}

/* A missing or unreadable part may belong to a frame that nobody needs, so it is left to the read of its own page. */
static int read_ahead(struct joined_range *r, sqlite3_file *file, sqlite3_int64 offset)
{
    range_begin(r, offset);
    const int code = file->pMethods->xRead(file, r->bytes, JOINED_BYTES, offset);
    r->len = code == SQLITE_OK ? JOINED_BYTES : 0;
    return code == SQLITE_IOERR_SHORT_READ || code == SQLITE_IOERR_CORRUPTFS ? SQLITE_OK : code;
}

static int read_from(const struct joined_range *r, void *out, int len, sqlite3_int64 offset)
{
    memcpy(out, r->bytes + (offset - r->offset), (size_t)len);
    return SQLITE_OK;
}

/* The read of a page never causes a write, because its caller might go on after that has failed. Only a commit reads more
 * than one write has written. A checkpoint reads the pages of a commit mostly in their order, so the handle that writes reads
 * ahead; any other would not notice that the file has changed. */
int joined_wal_read(struct joined_wal *w, sqlite3_file *file, void *out, int len,
                    sqlite3_int64 offset)
{
    const bool is_next_page = len == PAGE_BYTES && offset == w->read_end + WAL_FRAME_HEADER_BYTES;
    w->read_end = offset + len;
    if (range_holds(&w->unwritten, len, offset))
        return read_from(&w->unwritten, out, len, offset);
    int code = SQLITE_OK;
    if (range_overlaps(&w->unwritten, len, offset))
        code = joined_range_write(&w->unwritten, file);
    else if (is_next_page && w->unwritten.len == 0 && offset + JOINED_BYTES <= w->write_end &&
             !range_holds(&w->read_ahead, len, offset))
        code = read_ahead(&w->read_ahead, file, offset);
    if (code != SQLITE_OK)
        return code;
    if (is_next_page && range_holds(&w->read_ahead, len, offset))
        return read_from(&w->read_ahead, out, len, offset);
    return file->pMethods->xRead(file, out, len, offset);
}

int joined_wal_flush(struct joined_wal *w, sqlite3_file *file)
{
    w->read_ahead.len = 0;
    return joined_range_write(&w->unwritten, file);
}

void joined_wal_release(struct joined_wal *w)
{
    joined_range_release(&w->unwritten);
    joined_range_release(&w->read_ahead);
}
