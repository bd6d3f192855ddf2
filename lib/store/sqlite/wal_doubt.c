/* If the number had the bit, the page would be intact, and so would the database with the other number. */
#include "lib/store/sqlite/wal_doubt.h"

#include <bsd/sys/endian.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/mem.h"
#include "lib/store/sectors.h"
#include "lib/store/sqlite/sqlite_util.h"
#include "lib/store/sqlite/wal_seal.h"

enum {
    IMAGE_BYTES_MAX = 128 << 20,
    AT_JOURNAL_MODE = 18, /* two bytes of a database's header, which are 1 without a WAL */
    FRAME_AT_PAGE = 0,
    FRAME_AT_COMMIT = 4,
};

struct trial {
    const struct wal_doubt *doubt;
    int wal;
    uint32_t pages;       /* of the database after the last commit */
    bool other_rewritten; /* a later frame has `other_page` */
};

static bool frame_read(const struct trial *t, uint64_t frame, size_t at, void *out, size_t len)
{
    const uint64_t offset =
        WAL_HEADER_BYTES + frame * (WAL_FRAME_HEADER_BYTES + t->doubt->page_bytes) + at;
    return sectors_pread(t->wal, out, len, (off_t)offset) == (ssize_t)len;
}

/* Returns 0 if it cannot be read. */
static uint32_t field_read(const struct trial *t, uint64_t frame, size_t at)
{
    uint8_t bytes[4];
    return frame_read(t, frame, at, bytes, sizeof(bytes)) ? be32dec(bytes) : 0;
}

/* Builds the database as a checkpoint would leave it if the doubtful frame had this page. */
static bool image_fill(struct trial *t, uint32_t page, uint8_t *image, size_t bytes)
{
    const struct wal_doubt *d = t->doubt;
    struct sectors got;
    char *path = mem_strdup(d->path);
    path[strlen(path) - strlen("-wal")] = '\0';
    const int fd = open(path, O_RDONLY | O_CLOEXEC);
    bool good = fd >= 0 && sectors_read(fd, 0, image, bytes, &got) == 0 && !got.unreadable;
    if (fd >= 0)
        close(fd);
    mem_free(path);
    for (uint64_t i = 0; good && i < d->committed; i++) {
        const uint32_t number = i == d->frame ? page : field_read(t, i, FRAME_AT_PAGE);
        t->other_rewritten |= i > d->frame && number == d->other_page;
        good = number > 0 && number <= t->pages &&
               frame_read(t, i, WAL_FRAME_HEADER_BYTES,
                          image + (size_t)(number - 1) * d->page_bytes, d->page_bytes);
    }
    memset(image + AT_JOURNAL_MODE, 1, 2);
    return good;
}

/* Returns 0, ERR_CORRUPT if that database is malformed, or another error if that is not known. */
static int image_check(struct trial *t, uint32_t page)
{
    const size_t bytes = (size_t)t->pages * t->doubt->page_bytes;
    if (bytes > IMAGE_BYTES_MAX)
        return ERR_TOO_LARGE;
    uint8_t *image = mem_zalloc(bytes);
    sqlite3 *db = nullptr;
    char result[256];
    int code =
        image_fill(t, page, image, bytes) ? sq_open_image(image, bytes, &db, nullptr) : ERR_IO;
    code = code ? code : sq_text(db, "PRAGMA quick_check(1)", result, sizeof(result), nullptr);
    if (code == 0 && strcmp(result, "ok") != 0)
        code = ERR_CORRUPT;
    sq_close(db);
    mem_free(image);
    return code;
}

static enum wal_verdict judge(struct trial *t)
{
    const struct wal_doubt *d = t->doubt;
    const uint32_t page = field_read(t, d->frame, FRAME_AT_PAGE);
    t->pages = field_read(t, d->committed - 1, FRAME_AT_COMMIT);
    if (page == 0 || (page > t->pages && d->other_page > t->pages))
        return WAL_UNDECIDED;
    if (page > t->pages)
        return WAL_NUMBER_FLIPPED;
    if (d->other_page > t->pages)
        return WAL_NUMBER_STANDS;
    if (image_check(t, page) != 0)
        return WAL_UNDECIDED;
    return t->other_rewritten || image_check(t, d->other_page) == ERR_CORRUPT ? WAL_NUMBER_STANDS
                                                                              : WAL_UNDECIDED;
}

enum wal_verdict wal_doubt_judge(const struct wal_doubt *d)
{
    struct trial t = {.doubt = d, .wal = open(d->path, O_RDONLY | O_CLOEXEC)};
    if (t.wal < 0)
        return WAL_UNDECIDED;
    const enum wal_verdict verdict = judge(&t);
    close(t.wal);
    return verdict;
}
