/* Verifies the frames of etcd's WAL, and tells a torn end from damage. */
#include "lib/etcd_files/wal_read.h"

#include <bsd/sys/endian.h>
#include <inttypes.h>

#include "lib/base/hash.h"
#include "lib/base/limits.h"

enum {
    LENGTH_BYTES = 8,
    SECTOR_BYTES = 512,
    WINDOW_BYTES = 256 << 10,
    RECORD_BYTES_MAX = LIMIT_LONG_REQUEST_BYTES + (1 << 20),
    RECORD_HEAD_BYTES = 2 + 6 + 6, /* at most: the type, the CRC, and the length of the data */
};

void wal_read_init(struct wal_reader *r, const struct dir_file *segments, uint32_t count)
{
    *r = (struct wal_reader){.segments = segments, .count = count};
    buf_init(&r->window, RECORD_BYTES_MAX);
}

void wal_read_release(struct wal_reader *r)
{
    buf_release(&r->window);
}

/* The bytes must lie within the present segment. */
static int look_at(struct wal_reader *r, uint64_t offset, size_t len, struct slice *out,
                   struct err *err)
{
    const struct dir_file *f = &r->segments[r->at.segment];
    struct wal_position *w = &r->window_at;
    if (w->segment != r->at.segment || offset < w->offset ||
        offset + len > w->offset + r->window.len) {
        size_t ahead = f->size - offset < WINDOW_BYTES ? f->size - offset : WINDOW_BYTES;
        *w = (struct wal_position){.segment = r->at.segment, .offset = offset};
        int code = dir_file_load(f, offset, len > ahead ? len : ahead, &r->window, err);
        if (code != 0)
            return code;
    }
    *out = slice_of(r->window.data + (offset - w->offset), len);
    return 0;
}

static int bad_record(const struct wal_reader *r, const char *why, struct err *err)
{
    return dir_file_damaged(&r->segments[r->at.segment], err, "the record at offset %" PRIu64 " %s",
                            r->at.offset, why);
}

/* A segment gets its name only after its first records were synced. */
static bool may_be_torn(const struct wal_reader *r)
{
    return r->at.segment + 1 == r->count && r->at.offset > 0;
}

/* Segments are filled with zeros in advance, and a disk writes each sector completely or not at all. */
static bool lacks_a_sector(struct slice bytes, uint64_t offset)
{
    bool zeros = true;
    for (size_t i = 0; i < bytes.len; i++) {
        zeros &= bytes.data[i] == 0;
        if ((offset + i + 1) % SECTOR_BYTES == 0 || i + 1 == bytes.len) {
            if (zeros)
                return true;
            zeros = true;
        }
    }
    return false;
}

/* Returns whether the first bytes of a record confirm the length that its frame states. */
static bool confirms(struct slice head, uint64_t len)
{
    struct slice rest = head;
    uint64_t number = 0;
    for (int i = 0; i < 6; i++) /* three tags, each with a number */
        if (!protobuf_take_varint(&rest, &number))
            return false;
    return head.len - rest.len + number == len;
}

/* A write that extends the file may be cut short. etcd takes any excessive length for that, and would so
 * drop all records after a damaged one. */
static int judge_excess(struct wal_reader *r, uint64_t len, struct err *err)
{
    uint64_t body = r->at.offset + LENGTH_BYTES;
    struct slice head;
    if (!may_be_torn(r))
        return bad_record(r, "is longer than the file", err);
    if (r->segments[r->at.segment].size - body < RECORD_HEAD_BYTES)
        return ERR_NOT_FOUND;
    int code = look_at(r, body, RECORD_HEAD_BYTES, &head, err);
    if (code != 0)
        return code;
    return confirms(head, len) ? ERR_NOT_FOUND : bad_record(r, "has a wrong length", err);
}

/* Reads the first number of the next frame, which may be in the next segment. */
static int next_frame(struct wal_reader *r, uint64_t *frame, struct err *err)
{
    for (;; r->at.segment++, r->at.offset = 0) {
        struct slice bytes;
        *frame = 0;
        if (r->at.offset + LENGTH_BYTES <= r->segments[r->at.segment].size) {
            int code = look_at(r, r->at.offset, LENGTH_BYTES, &bytes, err);
            if (code != 0)
                return code;
            *frame = le64dec(bytes.data);
        }
        if (*frame != 0)
            return 0;
        if (r->at.offset == 0)
            return bad_record(r, "is missing", err);
        if (r->at.segment + 1 == r->count)
            return ERR_NOT_FOUND;
    }
}

static int take_record(struct wal_reader *r, struct slice body, size_t len, struct wal_record *out,
                       struct err *err)
{
    const uint64_t offset = r->at.offset + LENGTH_BYTES;
    struct disk_record record = {};
    bool decoded = disk_decode(slice_of(body.data, len), &disk_record_message, &record);
    bool first = r->at.segment == 0 && r->at.offset == 0;
    uint32_t crc = first ? (uint32_t)record.crc : r->at.crc;
    if (decoded && record.data.len > 0)
        crc = crc32c(crc, record.data.data, record.data.len);
    if (!decoded || crc != record.crc) {
        if (may_be_torn(r) && lacks_a_sector(body, offset))
            return ERR_NOT_FOUND;
        return bad_record(r,
                          !decoded            ? "is malformed"
                          : r->at.offset == 0 ? "does not continue the previous segment"
                                              : "has a wrong checksum",
                          err);
    }
    if (record.type < DISK_IDS || record.type > DISK_MARKER ||
        (record.type == DISK_CRC) != (r->at.offset == 0))
        return bad_record(r, "has a wrong type", err);
    *out = (struct wal_record){(enum disk_record_type)record.type, record.data, r->at, offset};
    if (record.data.len > 0)
        out->data_offset += (uint64_t)(record.data.data - body.data);
    r->at.crc = crc;
    r->at.offset = offset + body.len;
    return 0;
}

int wal_read_next(struct wal_reader *r, struct wal_record *out, struct err *err)
{
    uint64_t frame;
    int code = next_frame(r, &frame, err);
    if (code != 0)
        return code;
    const struct dir_file *f = &r->segments[r->at.segment];
    uint64_t len = frame & (UINT64_MAX >> 8), padding = (8 - len % 8) % 8;
    if (frame >> 56 != (padding > 0 ? 0x80 + padding : 0))
        return bad_record(r, "has a wrong length", err);
    if (len + padding > f->size - r->at.offset - LENGTH_BYTES)
        return judge_excess(r, len, err);
    if (len + padding > RECORD_BYTES_MAX)
        return err_set(err, ERR_TOO_LARGE,
                       "%s: the record at offset %" PRIu64 " has %" PRIu64
                       " bytes, but at most %d are supported",
                       f->path, r->at.offset, len, RECORD_BYTES_MAX);
    struct slice body = {nullptr, 0};
    code = look_at(r, r->at.offset + LENGTH_BYTES, len + padding, &body, err);
    if (code == 0)
        code = take_record(r, body, len, out, err);
    /* With a damaged length, the zeros after the last record would look like a missing sector. */
    if (code == ERR_NOT_FOUND && body.len >= RECORD_HEAD_BYTES) {
        const struct slice head = slice_of(body.data, RECORD_HEAD_BYTES);
        if (!confirms(head, len) && !lacks_a_sector(head, r->at.offset + LENGTH_BYTES))
            return bad_record(r, "has a wrong length", err);
    }
    return code;
}
