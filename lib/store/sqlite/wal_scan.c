/* Classifies a bad frame in a WAL file as a torn tail, a single flipped bit, or corruption. */
#include "lib/store/sqlite/wal_scan.h"

#include <bsd/sys/endian.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/cause.h"
#include "lib/base/mem.h"
#include "lib/store/sectors.h"
#include "lib/store/sqlite/wal_doubt.h"
#include "lib/store/sqlite/wal_seal.h"

enum {
    HEADER_BYTES = WAL_HEADER_BYTES,
    FRAME_HEADER_BYTES = WAL_FRAME_HEADER_BYTES,
    SECTOR_BYTES = 512
};

/* The file header: magic, version, page size, checkpoint number, salts, and checksums of the
 * first 24 bytes. */
enum { AT_MAGIC = 0, AT_VERSION = 4, AT_PAGE_BYTES = 8, AT_SALTS = 16, AT_SUM = 24 };
/* A frame header: page number, database size after a commit (0 in other frames), salts, and
 * checksums. The checksums cover the first 8 bytes and the page, and continue from those of the
 * previous frame. */
enum { FRAME_AT_PAGE = 0, FRAME_AT_COMMIT = 4, FRAME_AT_SALTS = 8, FRAME_AT_SUM = 16 };

static const uint32_t MAGIC = 0x377f0682; /* with the lowest bit set, words are big-endian */
static const uint32_t VERSION = 3007000;

static uint32_t be32(const uint8_t *p)
{
    return (uint32_t)p[0] << 24 | (uint32_t)p[1] << 16 | (uint32_t)p[2] << 8 | p[3];
}

static uint32_t le32(const uint8_t *p)
{
    return (uint32_t)p[3] << 24 | (uint32_t)p[2] << 16 | (uint32_t)p[1] << 8 | p[0];
}

/* The bits of a frame of which each, when flipped, makes it valid. */
struct suspects {
    unsigned count;
    size_t bit;          /* the one in the page number if there is one, and otherwise the first */
    uint32_t other_page; /* what that one makes of the number, or 0 */
    bool in_size;        /* one lies in the size of the database */
};

struct scan {
    int fd;
    int errnum; /* of a read that has failed, other than for an unreadable sector */
    const char *path;
    size_t frame_bytes;
    bool big_endian;
    uint8_t header[HEADER_BYTES];
    uint8_t salts[8];
    uint32_t sum[2];
    uint8_t *frame;
    uint64_t offset;    /* of the next frame */
    bool unreadable;    /* zeros have replaced a part of some frame */
    size_t read;        /* bytes read of the frame; short only at the end of the file */
    bool ours_behind;   /* the first bad frame or a later one has the salts of this generation */
    bool commit_behind; /* such a frame ends a transaction */
    bool guesses;       /* see rot_guess */
    struct suspects suspects;
};

static void sum_add(struct scan *s, const uint8_t *p, size_t len)
{
    uint32_t a = s->sum[0], b = s->sum[1];
    for (const uint8_t *end = p + len; p < end; p += 8) {
        a += (s->big_endian ? be32(p) : le32(p)) + b;
        b += (s->big_endian ? be32(p + 4) : le32(p + 4)) + a;
    }
    s->sum[0] = a;
    s->sum[1] = b;
}

static bool sum_is(const struct scan *s, const uint8_t *stored)
{
    return s->sum[0] == be32(stored) && s->sum[1] == be32(stored + 4);
}

void wal_header_make(uint8_t *out, uint32_t page_bytes, uint64_t salts)
{
    struct scan s = {};
    memset(out, 0, HEADER_BYTES);
    be32enc(out + AT_MAGIC, MAGIC);
    be32enc(out + AT_VERSION, VERSION);
    be32enc(out + AT_PAGE_BYTES, page_bytes);
    be64enc(out + AT_SALTS, salts);
    sum_add(&s, out, AT_SUM);
    be32enc(out + AT_SUM, s.sum[0]);
    be32enc(out + AT_SUM + 4, s.sum[1]);
}

/* Reads the next frame. Returns false for a partial frame at the end, which is necessarily torn. */
static bool frame_next(struct scan *s)
{
    struct sectors got;
    s->errnum = sectors_read(s->fd, s->offset, s->frame, s->frame_bytes, &got);
    s->offset += s->frame_bytes;
    s->unreadable |= got.unreadable;
    s->read = got.len;
    return s->read == s->frame_bytes;
}

static bool frame_of_generation(const struct scan *s)
{
    return memcmp(s->frame + FRAME_AT_SALTS, s->salts, sizeof(s->salts)) == 0;
}

/* Whether the frame's checksums continue correctly from `before`. This changes `s->sum`. */
static bool sum_goes_on(struct scan *s, const uint32_t before[2])
{
    memcpy(s->sum, before, sizeof(s->sum));
    sum_add(s, s->frame, 8);
    sum_add(s, s->frame + FRAME_HEADER_BYTES, s->frame_bytes - FRAME_HEADER_BYTES);
    return sum_is(s, s->frame + FRAME_AT_SUM);
}

static bool frame_good(struct scan *s, const uint32_t before[2])
{
    return frame_of_generation(s) && be32(s->frame + FRAME_AT_PAGE) != 0 && sum_goes_on(s, before);
}

/* ---- finding a flipped bit ---- */

/* A search for the one bit whose flipping makes a frame valid and satisfies `wanted`. */
struct flipping {
    uint32_t before[2]; /* the checksums after the previous frame */
    bool (*wanted)(const struct scan *s, const void *argument);
    const void *argument;
    /* If this is set, the search collects all solutions there, and keeps none. */
    struct suspects *all;
    size_t bit; /* the result */
};

static void suspect_add(struct suspects *all, const uint8_t *turned_frame, size_t bit)
{
    const bool in_number = bit / 8 < FRAME_AT_COMMIT;
    if (all->count++ == 0 || in_number)
        all->bit = bit;
    if (in_number)
        all->other_page = be32(turned_frame + FRAME_AT_PAGE);
    all->in_size |= !in_number && bit / 8 < FRAME_AT_SALTS;
}

/* Tries flipping one bit. The flip is kept only if it is the solution. */
static bool flip(struct scan *s, struct flipping *t, size_t bit)
{
    uint8_t mask = (uint8_t)(1U << (bit % 8));
    s->frame[bit / 8] ^= mask;
    t->bit = bit;
    if (t->wanted(s, t->argument) && frame_good(s, t->before)) {
        if (!t->all)
            return true;
        suspect_add(t->all, s->frame, bit);
    }
    s->frame[bit / 8] ^= mask;
    return false;
}

/* Tries the bits of the word at `at`. The word enters the two checksums with the factors
 * `times`, and a candidate bit must change them by `missing`. */
static bool flip_in_word(struct scan *s, struct flipping *t, size_t at, const uint32_t times[2],
                         const uint32_t missing[2])
{
    uint32_t word = s->big_endian ? be32(s->frame + at) : le32(s->frame + at);
    for (size_t i = 0; i < 32; i++) {
        uint32_t more = word >> i & 1 ? 0 - (1U << i) : 1U << i;
        size_t byte = at + (s->big_endian ? 3 - i / 8 : i / 8);
        if (more * times[0] == missing[0] && more * times[1] == missing[1] &&
            flip(s, t, byte * 8 + i % 8))
            return true;
    }
    return false;
}

/* Searches the whole frame. For the high bits of words, several different flips make the
 * checksums right, and `wanted` chooses among them. */
static bool flip_one(struct scan *s, struct flipping *t)
{
    for (size_t bit = (size_t)FRAME_AT_SALTS * 8; bit < (size_t)FRAME_HEADER_BYTES * 8; bit++)
        if (flip(s, t, bit))
            return true;
    if (!frame_of_generation(s) || sum_goes_on(s, t->before))
        return false;
    const uint32_t missing[2] = {be32(s->frame + FRAME_AT_SUM) - s->sum[0],
                                 be32(s->frame + FRAME_AT_SUM + 4) - s->sum[1]};
    /* From the last word backwards, the factors are Fibonacci numbers, because each word is
     * added to one checksum and that checksum to the other. */
    uint32_t times[2] = {0, 1};
    for (size_t at = s->frame_bytes; at > 0;) {
        at = at == FRAME_HEADER_BYTES ? FRAME_AT_SALTS - 4 : at - 4;
        if (flip_in_word(s, t, at, times, missing))
            return true;
        uint32_t next = times[0] + times[1];
        times[0] = times[1];
        times[1] = next;
    }
    return false;
}

/* The hash that a frame must have for the seal after its commit to be correct. */
struct sealed {
    uint64_t offset;
    uint64_t as_last;  /* if it is the commit's last frame */
    uint64_t as_other; /* otherwise */
};

static bool is_sealed(const struct scan *s, const void *argument)
{
    const struct sealed *w = argument;
    return wal_frame_hash(s->frame, s->frame_bytes, w->offset) ==
           (be32(s->frame + FRAME_AT_COMMIT) ? w->as_last : w->as_other);
}

static bool bytes_at(const struct scan *s, uint64_t offset, uint8_t *out, size_t len)
{
    return sectors_pread(s->fd, out, len, (off_t)offset) == (ssize_t)len;
}

/* Reads a seal. Past the end of the file it returns 0, which fails to match like any wrong seal. */
static uint64_t seal_at(const struct scan *s, uint64_t offset)
{
    uint8_t bytes[8] = {};
    uint64_t seal = 0;
    if (bytes_at(s, offset + WAL_SEAL_AT, bytes, sizeof(bytes)))
        for (size_t i = 0; i < sizeof(bytes); i++)
            seal |= (uint64_t)bytes[i] << (8 * i);
    return seal;
}

/* Computes the expected hash of frame `bad`, in the commit that begins with frame `first`. */
static struct sealed sealed_find(const struct scan *s, uint64_t first, uint64_t bad)
{
    uint8_t *frame = mem_alloc(s->frame_bytes);
    uint64_t others = 0, at = HEADER_BYTES + first * s->frame_bytes;
    struct sealed w = {.offset = HEADER_BYTES + bad * s->frame_bytes};
    for (; at < w.offset && bytes_at(s, at, frame, s->frame_bytes); at += s->frame_bytes)
        others += wal_frame_hash(frame, s->frame_bytes, at);
    at += s->frame_bytes;
    w.as_last = seal_at(s, at) - others;
    while (bytes_at(s, at, frame, s->frame_bytes) &&
           memcmp(frame + FRAME_AT_SALTS, s->salts, sizeof(s->salts)) == 0) {
        others += wal_frame_hash(frame, s->frame_bytes, at);
        at += s->frame_bytes;
        if (be32(frame + FRAME_AT_COMMIT)) {
            w.as_other = seal_at(s, at) - others;
            break;
        }
    }
    mem_free(frame);
    return w;
}

/* Called when the first bad frame has just been read. If its commit differs from the seal in one
 * bit, this corrects the bit in memory and reports it in `out`. */
static bool rot_undo(struct scan *s, const uint32_t before[2], struct wal_scan *out)
{
    if (out->rotten_bit) /* a scan reports only one bit */
        return false;
    struct sealed sealed = sealed_find(s, out->committed, out->frames);
    struct flipping t = {
        .before = {before[0], before[1]}, .wanted = is_sealed, .argument = &sealed};
    if (!flip_one(s, &t))
        return false;
    out->rotten_bit = sealed.offset * 8 + t.bit;
    return true;
}

static bool is_any(const struct scan *, const void *)
{
    return true;
}

/* Whether the next frame continues the stored checksums, which tells a flipped bit in those from one elsewhere. */
static bool is_continued(const struct scan *s, const void *next_frame)
{
    const uint32_t sum[2] = {be32(s->frame + FRAME_AT_SUM), be32(s->frame + FRAME_AT_SUM + 4)};
    struct scan next = *s;
    next.frame = *(uint8_t *const *)next_frame;
    return frame_good(&next, sum);
}

/* Like rot_undo, for a commit whose seal has been overwritten. Several bits may do, and doubt_settle judges those. */
static bool rot_guess(struct scan *s, const uint32_t before[2], struct wal_scan *out)
{
    struct suspects *all = &s->suspects;
    if (!s->guesses || out->rotten_bit)
        return false;
    uint8_t *next = mem_alloc(s->frame_bytes);
    struct flipping t = {
        .before = {before[0], before[1]}, .wanted = is_continued, .argument = &next, .all = all};
    if (bytes_at(s, s->offset, next, s->frame_bytes))
        flip_one(s, &t);
    mem_free(next);
    t.wanted = is_any;
    if (all->count == 0)
        flip_one(s, &t);
    if (all->count == 0)
        return false;
    s->frame[all->bit / 8] ^= (uint8_t)(1U << (all->bit % 8));
    out->rotten_bit = (HEADER_BYTES + out->frames * s->frame_bytes) * 8 + all->bit;
    return frame_good(s, before);
}

/* ---- corruption, or a torn tail ---- */

/* Disks write whole sectors, so a frame header that lies within one sector is reliable even if
 * the frame is torn. */
static bool header_whole(uint64_t frame, size_t frame_bytes)
{
    uint64_t at = (HEADER_BYTES + frame * frame_bytes) % SECTOR_BYTES;
    return at + FRAME_HEADER_BYTES <= SECTOR_BYTES;
}

static bool is_commit(const struct scan *s, const void *)
{
    return be32(s->frame + FRAME_AT_COMMIT) != 0;
}

/* Whether the frame is a valid commit frame except for one flipped bit. */
static bool was_commit(struct scan *s, const uint32_t before[2])
{
    struct flipping t = {.before = {before[0], before[1]}, .wanted = is_commit};
    if (!flip_one(s, &t))
        return false;
    s->frame[t.bit / 8] ^= (uint8_t)(1U << (t.bit % 8)); /* undo the flip */
    return true;
}

/*
 * Called when the first bad frame has just been read. `frame` is its number, counted from 0, and
 * `sum` holds the checksums after the previous frame. Returns whether that frame or a later one
 * ends a synced commit. That is the case if a commit frame of this generation is followed by
 * another frame of this generation, even a partial one.
 *
 * A frame is trusted to be a commit frame only if its header lies within one sector or its
 * checksums are right. Otherwise its header may be partly old and partly new.
 */
static bool commit_synced_behind(struct scan *s, uint64_t frame, const uint32_t sum[2])
{
    bool commit = was_commit(s, sum); /* a commit frame has been seen */
    /* the previous frame is a commit frame except for its salts */
    bool salts_only = false;
    uint32_t before[2] = {sum[0], sum[1]}, computed[2];
    sum_goes_on(s, sum);
    memcpy(computed, s->sum, sizeof(computed));
    for (uint64_t first = frame;; frame++) {
        bool ours = frame_of_generation(s);
        s->ours_behind |= ours;
        /* If only a frame's salts are corrupt, the next frame still continues its checksums. */
        if (frame > first && ours && (commit || (salts_only && sum_goes_on(s, before))))
            return true;
        /* If the first frame's stored checksums are corrupt, the second frame continues from the
         * computed ones. */
        bool believed = be32(s->frame + FRAME_AT_COMMIT) &&
                        (header_whole(frame, s->frame_bytes) || frame_good(s, before) ||
                         (frame == first + 1 && frame_good(s, computed)));
        commit = commit || (ours && believed);
        s->commit_behind = commit;
        salts_only = believed && !ours;
        before[0] = be32(s->frame + FRAME_AT_SUM);
        before[1] = be32(s->frame + FRAME_AT_SUM + 4);
        if (!frame_next(s))
            break;
    }
    return commit && s->read >= FRAME_AT_SUM && frame_of_generation(s);
}

/* This sets the byte order and `s->sum`. */
static bool header_is_whole(struct scan *s)
{
    s->big_endian = be32(s->header + AT_MAGIC) & 1;
    s->sum[0] = s->sum[1] = 0;
    sum_add(s, s->header, AT_SUM);
    return (be32(s->header + AT_MAGIC) & ~1U) == MAGIC && sum_is(s, s->header + AT_SUM);
}

/* The header is synced before the first frame is written. A bad header followed by frames is
 * therefore corruption, whereas one without frames is an interrupted write. */
static int header_check(struct scan *s, uint32_t page_bytes, bool *usable, struct err *err)
{
    const uint8_t *header = s->header;
    *usable = false;
    if (header_is_whole(s)) {
        if (be32(header + AT_VERSION) != VERSION || be32(header + AT_PAGE_BYTES) != page_bytes)
            return err_set(err, ERR_CORRUPT,
                           "%s: the WAL has version %" PRIu32 " and pages of %" PRIu32
                           " bytes, expected version %" PRIu32 " and %" PRIu32 " bytes",
                           s->path, be32(header + AT_VERSION), be32(header + AT_PAGE_BYTES),
                           VERSION, page_bytes);
        memcpy(s->salts, header + AT_SALTS, sizeof(s->salts));
        *usable = true;
        return 0;
    }
    static const uint8_t zeros[FRAME_HEADER_BYTES];
    while (frame_next(s)) {
        if (s->unreadable || memcmp(s->frame, zeros, sizeof(zeros)) != 0)
            return err_caused(err, ERR_CORRUPT, CAUSE_DAMAGED, "%s: the header is damaged",
                              s->path);
    }
    return 0;
}

/* Corrects one flipped bit in `s->header`. The first frame repeats the salts and continues the checksums, and header_check
 * knows all other words but one, so at most one bit will do. */
static bool header_undo(struct scan *s, uint32_t page_bytes)
{
    if (!bytes_at(s, HEADER_BYTES, s->frame, s->frame_bytes))
        return false;
    for (size_t bit = 0; bit < (size_t)HEADER_BYTES * 8; bit++) {
        const uint8_t mask = (uint8_t)(1U << (bit % 8));
        struct scan t = *s;
        bool usable;
        t.header[bit / 8] ^= mask;
        const uint32_t sum[2] = {be32(t.header + AT_SUM), be32(t.header + AT_SUM + 4)};
        if (header_is_whole(&t) && header_check(&t, page_bytes, &usable, nullptr) == 0 &&
            frame_good(&t, sum)) {
            s->header[bit / 8] ^= mask;
            return true;
        }
    }
    return false;
}

/* Called when the first bad frame has just been read, and does not belong to a commit with one flipped bit. */
static int tail_check(struct scan *s, const uint32_t before[2], struct wal_scan *out,
                      struct err *err)
{
    const uint64_t offset = HEADER_BYTES + out->frames * s->frame_bytes;
    uint8_t salts[sizeof(s->salts)];
    const bool may_be_ours =
        s->unreadable && !bytes_at(s, offset + FRAME_AT_SALTS, salts, sizeof(salts));
    out->torn = frame_of_generation(s) || sum_goes_on(s, before);
    const bool synced = commit_synced_behind(s, out->frames, before);
    out->torn |= s->ours_behind;
    out->torn_commit = s->commit_behind;
    if (s->unreadable && (may_be_ours || out->torn))
        return err_caused(err, ERR_CORRUPT, CAUSE_DAMAGED,
                          "%s: frame %" PRIu64 " or a later one is damaged: " SECTORS_UNREADABLE,
                          s->path, out->frames + 1);
    if (synced)
        return err_caused(err, ERR_CORRUPT, CAUSE_DAMAGED,
                          "%s: frame %" PRIu64 " is damaged, and committed frames follow it: "
                          "acknowledged log entries are lost",
                          s->path, out->frames + 1);
    return 0;
}

static int frames_check(struct scan *s, uint32_t page_bytes, struct wal_scan *out, struct err *err)
{
    struct sectors got;
    bool usable;
    s->errnum = sectors_read(s->fd, 0, s->header, HEADER_BYTES, &got);
    if (s->errnum != 0 || got.len < HEADER_BYTES)
        return 0;
    if (got.unreadable)
        return err_caused(err, ERR_CORRUPT, CAUSE_DAMAGED,
                          "%s: the header is damaged: " SECTORS_UNREADABLE, s->path);
    if (s->guesses && !header_is_whole(s) && header_undo(s, page_bytes))
        out->rotten_bit = 1; /* it stands for any bit of the header, which may be bit 0 */
    int code = header_check(s, page_bytes, &usable, err);
    while (code == 0 && usable && frame_next(s)) {
        const uint32_t before[2] = {s->sum[0], s->sum[1]};
        if (s->unreadable ||
            !(frame_good(s, before) || rot_undo(s, before, out) || rot_guess(s, before, out)))
            return tail_check(s, before, out, err);
        out->frames++;
        if (be32(s->frame + FRAME_AT_COMMIT))
            out->committed = out->frames;
    }
    return code;
}

/* The caller calls scan_close, even after an error. */
static int scan_file(struct scan *s, uint32_t page_bytes, struct wal_scan *out, struct err *err)
{
    *out = (struct wal_scan){};
    s->frame_bytes = FRAME_HEADER_BYTES + page_bytes;
    s->offset = HEADER_BYTES;
    s->frame = mem_alloc(s->frame_bytes);
    s->fd = open(s->path, O_RDONLY | O_CLOEXEC);
    if (s->fd < 0)
        return errno == ENOENT ? 0 : err_errno(err, ERR_IO, errno, "%s: cannot open", s->path);
    int code = frames_check(s, page_bytes, out, err);
    if (code == 0 && s->errnum != 0)
        code = err_errno(err, ERR_IO, s->errnum, "%s: cannot read", s->path);
    return code;
}

static void scan_close(struct scan *s)
{
    if (s->fd >= 0)
        close(s->fd);
    mem_free(s->frame);
}

int wal_scan(const char *path, uint32_t page_bytes, struct wal_scan *out, struct err *err)
{
    struct scan s = {.path = path};
    int code = scan_file(&s, page_bytes, out, err);
    scan_close(&s);
    return code;
}

/* ---- correcting ---- */

/* Returns whether the frame with the flipped bit can be used. If several suspects remain, it is used as it is. A wrong size
 * then does no harm if a later commit sets another. */
static bool doubt_settle(struct scan *s, uint32_t page_bytes, const struct wal_scan *found)
{
    struct suspects *all = &s->suspects;
    const uint64_t frame = (found->rotten_bit / 8 - HEADER_BYTES) / s->frame_bytes;
    if (all->count <= 1)
        return true;
    if (frame + all->in_size >= found->committed)
        return false;
    if (all->other_page == 0)
        return true;
    const enum wal_verdict verdict = wal_doubt_judge(
        &(struct wal_doubt){s->path, page_bytes, found->committed, frame, all->other_page});
    if (verdict == WAL_NUMBER_FLIPPED)
        all->count = 1;
    return verdict != WAL_UNDECIDED;
}

/* Reads a frame again, corrects the bit if that is certain, and gives the frame the checksums that follow `s->sum`. It must
 * still continue `stored`, or a new error of reading would get valid checksums too. */
static bool frame_renew(struct scan *s, uint64_t offset, uint64_t bit, uint32_t stored[2])
{
    const uint32_t before[2] = {s->sum[0], s->sum[1]};
    const bool has_bit = bit / 8 >= offset && bit / 8 < offset + s->frame_bytes;
    uint8_t *byte = has_bit ? &s->frame[bit / 8 - offset] : s->frame;
    const uint8_t mask = (uint8_t)((unsigned)has_bit << (bit % 8));
    if (!bytes_at(s, offset, s->frame, s->frame_bytes))
        return false;
    *byte ^= mask;
    if (!frame_good(s, stored))
        return false;
    memcpy(stored, s->sum, sizeof(s->sum));
    *byte ^= s->suspects.count > 1 ? mask : 0;
    sum_goes_on(s, before);
    be32enc(s->frame + FRAME_AT_SUM, s->sum[0]);
    be32enc(s->frame + FRAME_AT_SUM + 4, s->sum[1]);
    return true;
}

int wal_correct(const char *path, uint32_t page_bytes,
                int (*write)(void *self, uint64_t offset, const void *data, size_t len,
                             struct err *err),
                void *self, struct err *err)
{
    struct scan s = {.path = path, .guesses = true};
    struct wal_scan found;
    /* A torn tail needs no guess. */
    if (wal_scan(path, page_bytes, &found, nullptr) != ERR_CORRUPT && !found.rotten_bit)
        return ERR_NOT_FOUND;
    /* A second bit would pass for a torn tail if it lay in the last commit. */
    const bool corrects = scan_file(&s, page_bytes, &found, nullptr) == 0 && found.rotten_bit &&
                          !found.torn_commit && doubt_settle(&s, page_bytes, &found);
    uint32_t stored[2] = {be32(s.header + AT_SUM), be32(s.header + AT_SUM + 4)};
    memcpy(s.sum, stored, sizeof(s.sum));
    int code = corrects ? write(self, 0, s.header, HEADER_BYTES, err) : ERR_NOT_FOUND;
    for (uint64_t i = 0; code == 0 && i < found.committed; i++) {
        const uint64_t offset = HEADER_BYTES + i * s.frame_bytes;
        code = frame_renew(&s, offset, found.rotten_bit, stored)
                   ? write(self, offset, s.frame, s.frame_bytes, err)
                   : ERR_NOT_FOUND;
    }
    scan_close(&s);
    return code;
}
