/*
 * Log entries: reference counting, checksums, and the encoding in which an append carries them.
 *
 *     run = { index u64, term u64, kind u8, crc u32, size u32, data }…      little endian
 *
 * If the entry has a frame, 128 is added to its kind, and `size` bytes of this form take the place of its data:
 *
 *     the span's offset u32, its length u32, the frame's length u32, frame, the data without the span
 */
#include "lib/kv/entry.h"

#include <inttypes.h>
#include <string.h>

#include "lib/base/cause.h"
#include "lib/base/check.h"
#include "lib/base/compress.h"
#include "lib/base/hash.h"
#include "lib/base/limits.h"
#include "lib/base/mem.h"
#include "lib/kv/wire_internal.h"

enum { ENTRY_HEAD_BYTES = 8 + 8 + 1 + 4 + 4, WITH_FRAME = 128 };
/* In memory, a frame follows the data, with the same head as in a run. */
enum { FRAME_AT_OFFSET = 0, FRAME_AT_LENGTH = 4, FRAME_AT_BYTES = 8, FRAME_HEAD_BYTES = 12 };

static_assert(RAFT_NORMAL == 0 && RAFT_NOOP == 1 && RAFT_CONFIGURATION == 2,
              "the values of entry kinds are stored and sent, and must not change");

struct entry *entry_alloc(enum raft_entry_kind kind, size_t size)
{
    ASSERT(kind <= RAFT_CONFIGURATION);
    ASSERT(size <= LIMIT_LONG_ENTRY_BYTES);
    struct entry *e = mem_alloc(sizeof(*e) + size);
    atomic_init(&e->refs, 1);
    e->kind = kind;
    e->frame_bytes = 0;
    e->index = 0;
    e->term = 0;
    e->crc = 0;
    e->size = (uint32_t)size;
    return e;
}

struct entry *entry_new(enum raft_entry_kind kind, const void *data, size_t size)
{
    struct entry *e = entry_alloc(kind, size);
    if (size > 0)
        memcpy(e->data, data, size);
    entry_seal(e);
    return e;
}

void entry_seal(struct entry *e)
{
    ASSERT(e->index == 0);
    e->crc = crc32c(0, e->data, e->size);
}

/* ---- frames ---- */

static struct entry *frame_attach(struct entry *e, size_t at, size_t len, struct slice frame)
{
    ASSERT(e->frame_bytes == 0 && at + len <= e->size && compress_lengths_valid(len, frame.len));
    e = mem_realloc(e, sizeof(*e) + e->size + FRAME_HEAD_BYTES + frame.len);
    uint8_t *head = e->data + e->size;
    le32enc(head + FRAME_AT_OFFSET, (uint32_t)at);
    le32enc(head + FRAME_AT_LENGTH, (uint32_t)len);
    le32enc(head + FRAME_AT_BYTES, (uint32_t)frame.len);
    memcpy(head + FRAME_HEAD_BYTES, frame.data, frame.len);
    e->frame_bytes = frame.len & 0xffffff;
    return e;
}

struct entry *entry_alloc_framed(enum raft_entry_kind kind, size_t size, size_t at, size_t len,
                                 struct slice frame)
{
    struct entry *e = entry_alloc(kind, size);
    return frame.len > 0 ? frame_attach(e, at, len, frame) : e;
}

struct entry *entry_compress(struct entry *e, struct slice span)
{
    size_t len = 0;
    uint8_t *frame = compress_value(span, &len);
    if (frame)
        e = frame_attach(e, (size_t)(span.data - e->data), span.len, slice_of(frame, len));
    mem_free(frame);
    return e;
}

/* The part of the data that the frame holds; it is empty if there is none. */
static struct slice span_of(const struct entry *e)
{
    const uint8_t *head = e->data + e->size;
    if (e->frame_bytes == 0)
        return slice_of(head, 0);
    return slice_of(e->data + le32dec(head + FRAME_AT_OFFSET), le32dec(head + FRAME_AT_LENGTH));
}

struct slice entry_frame_of(const struct entry *e, struct slice span)
{
    if (e->frame_bytes == 0 || span_of(e).data != span.data || span_of(e).len != span.len)
        return (struct slice){};
    return slice_of(e->data + e->size + FRAME_HEAD_BYTES, e->frame_bytes);
}

size_t entry_held_bytes(const struct entry *e)
{
    return (size_t)e->size + (e->frame_bytes > 0 ? FRAME_HEAD_BYTES + (size_t)e->frame_bytes : 0);
}

/* ---- the place in the log ---- */

/* The payload comes first in the CRC, so that the value computed at the proposal is extended
 * with the index and term, and never has to be recomputed. */
static uint32_t crc_of_place(uint32_t payload, enum raft_entry_kind kind, raft_index index,
                             raft_term term, uint32_t size)
{
    uint8_t place[8 + 8 + 1 + 4];
    le64enc(place, index);
    le64enc(place + 8, term);
    place[16] = (uint8_t)kind;
    le32enc(place + 17, size);
    return crc32c(payload, place, sizeof(place));
}

void entry_place(struct entry *e, raft_index index, raft_term term)
{
    ASSERT(e->index == 0);
    ASSERT(index > 0 && term > 0);
    e->crc = crc_of_place(e->crc, e->kind, index, term, e->size);
    e->index = index;
    e->term = term;
}

struct entry *entry_ref(struct entry *e)
{
    unsigned before = atomic_fetch_add_explicit(&e->refs, 1, memory_order_relaxed);
    ASSERT(before > 0);
    return e;
}

void entry_unref(struct entry *e)
{
    if (!e)
        return;
    unsigned before = atomic_fetch_sub_explicit(&e->refs, 1, memory_order_acq_rel);
    ASSERT(before > 0);
    if (before == 1)
        mem_free(e);
}

bool entry_intact(const struct entry *e)
{
    uint32_t crc = crc32c(0, e->data, e->size);
    if (e->index > 0)
        crc = crc_of_place(crc, e->kind, e->index, e->term, e->size);
    return crc == e->crc;
}

/* ---- stored entries ---- */

static bool head_valid(enum raft_entry_kind kind, raft_index index, raft_term term, size_t size,
                       struct err *err)
{
    if (kind <= RAFT_CONFIGURATION && index > 0 && term > 0 && size <= LIMIT_LONG_ENTRY_BYTES)
        return true;
    err_set(err, ERR_CORRUPT,
            "entry %" PRIu64 ": kind %d, term %" PRIu64 " or size %zu out of range", index,
            (int)kind, term, size);
    return false;
}

/* Places an entry that has its data, or frees it and returns NULL if the CRC does not match. */
static struct entry *verified(struct entry *e, raft_index index, raft_term term, uint32_t crc,
                              struct err *err)
{
    entry_seal(e);
    entry_place(e, index, term);
    if (e->crc == crc)
        return e;
    err_caused(err, ERR_CORRUPT, CAUSE_DAMAGED,
               "entry %" PRIu64 ": checksum mismatch: computed %08" PRIx32 ", stored %08" PRIx32,
               index, e->crc, crc);
    entry_unref(e);
    return nullptr;
}

struct entry *entry_restore(enum raft_entry_kind kind, raft_index index, raft_term term,
                            uint32_t crc, const void *data, size_t size, struct err *err)
{
    if (!head_valid(kind, index, term, size, err))
        return nullptr;
    struct entry *e = entry_alloc(kind, size);
    if (size > 0)
        memcpy(e->data, data, size);
    return verified(e, index, term, crc, err);
}

/* Like entry_restore, for an entry with a frame. The length of its span is taken from `*allowance`. */
static struct entry *restore_framed(enum raft_entry_kind kind, raft_index index, raft_term term,
                                    uint32_t crc, struct slice stored, size_t *allowance,
                                    struct err *err)
{
    struct reader r = reader_of(stored);
    const size_t at = reader_u32(&r), len = reader_u32(&r);
    const struct slice frame = reader_bytes(&r, reader_u32(&r));
    if (r.failed || at > r.left || len > *allowance || !compress_lengths_valid(len, frame.len)) {
        err_set(err, ERR_CORRUPT, "entry %" PRIu64 ": its compressed part is out of range", index);
        return nullptr;
    }
    if (!head_valid(kind, index, term, r.left + len, err))
        return nullptr;
    *allowance -= len;
    struct entry *e = entry_alloc_framed(kind, r.left + len, at, len, frame);
    memcpy(e->data, r.at, at);
    memcpy(e->data + at + len, r.at + at, r.left - at);
    if (decompress_value(frame, e->data + at, len))
        return verified(e, index, term, crc, err);
    err_caused(err, ERR_CORRUPT, CAUSE_DAMAGED, "entry %" PRIu64 ": its compressed part is damaged",
               index);
    entry_unref(e);
    return nullptr;
}

size_t entry_stored_bytes(const struct entry *e)
{
    return entry_held_bytes(e) - span_of(e).len;
}

size_t entry_encoded_bytes(const struct entry *e)
{
    return ENTRY_HEAD_BYTES + entry_stored_bytes(e);
}

static int put_data(struct buf *out, const struct entry *e)
{
    if (e->frame_bytes == 0)
        return buf_append(out, e->data, e->size);
    const struct slice span = span_of(e);
    const size_t at = (size_t)(span.data - e->data);
    int code = buf_append(out, e->data + e->size, entry_held_bytes(e) - e->size);
    if (code == 0)
        code = buf_append(out, e->data, at);
    return code ? code : buf_append(out, span.data + span.len, e->size - at - span.len);
}

int entries_encode(struct buf *out, struct entry *const *entries, size_t count)
{
    size_t total = 0;
    for (size_t i = 0; i < count; i++)
        total += entry_encoded_bytes(entries[i]);
    int code = buf_reserve(out, total);
    if (code != 0)
        return code;
    for (size_t i = 0; i < count && code == 0; i++) {
        const struct entry *e = entries[i];
        ASSERT(e->index > 0);
        ASSERT(i == 0 || e->index == entries[i - 1]->index + 1);
        uint8_t head[ENTRY_HEAD_BYTES];
        le64enc(head, e->index);
        le64enc(head + 8, e->term);
        head[16] = (uint8_t)(e->kind + (e->frame_bytes > 0 ? WITH_FRAME : 0));
        le32enc(head + 17, e->crc);
        le32enc(head + 21, (uint32_t)(entry_encoded_bytes(e) - ENTRY_HEAD_BYTES));
        code = buf_append(out, head, sizeof(head));
        if (code == 0)
            code = put_data(out, e);
    }
    ASSERT(code == 0); /* reserved above */
    return 0;
}

/* Counts the encoded entries by their headers alone. Returns 0 if the input is truncated. */
static size_t entries_count(struct slice in)
{
    size_t count = 0;
    while (in.len > 0) {
        if (in.len < ENTRY_HEAD_BYTES)
            return 0;
        size_t bytes = ENTRY_HEAD_BYTES + (size_t)le32dec(in.data + 21);
        if (bytes > in.len)
            return 0;
        in.data += bytes;
        in.len -= bytes;
        count++;
    }
    return count;
}

int entries_decode(struct slice in, raft_index first, struct entry ***entries, size_t *count,
                   struct err *err)
{
    size_t want = entries_count(in);
    if (want == 0 && in.len > 0)
        return err_caused(err, ERR_CORRUPT, CAUSE_DAMAGED,
                          "encoded entries from index %" PRIu64 " are truncated", first);
    struct entry **found = want > 0 ? mem_calloc(want, sizeof(*found)) : nullptr;
    size_t done = 0, allowance = LIMIT_ENTRY_BYTES;
    int code = 0;
    struct reader r = reader_of(in);
    raft_term term_before = 0;
    while (done < want) {
        raft_index index = reader_u64(&r);
        raft_term term = reader_u64(&r);
        uint8_t kind = reader_u8(&r);
        uint32_t crc = reader_u32(&r);
        uint32_t size = reader_u32(&r);
        struct slice data = reader_bytes(&r, size);
        ASSERT(!r.failed); /* counted above */
        if (index != first + done || term < term_before) {
            code = err_set(err, ERR_CORRUPT,
                           "entry has index %" PRIu64 " and term %" PRIu64
                           "; expected index %" PRIu64 " and a term of at least %" PRIu64,
                           index, term, first + done, term_before);
            goto out;
        }
        found[done] = kind >= WITH_FRAME ? restore_framed((enum raft_entry_kind)(kind - WITH_FRAME),
                                                          index, term, crc, data, &allowance, err)
                                         : entry_restore((enum raft_entry_kind)kind, index, term,
                                                         crc, data.data, data.len, err);
        if (!found[done]) {
            code = ERR_CORRUPT;
            goto out;
        }
        done++;
        term_before = term;
    }
    *entries = found;
    *count = done;
    found = nullptr;
out:
    if (found) {
        for (size_t i = 0; i < done; i++)
            entry_unref(found[i]);
        mem_free(found);
    }
    return code;
}

size_t entry_footprint(size_t size)
{
    return mem_footprint(sizeof(struct entry) + size);
}
