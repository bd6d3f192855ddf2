/* Converts the encodings and line ends of text files; see text_file.h. */
#include "lib/base/text_file.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/check.h"

/* ---- encodings ---- */

static const struct {
    uint8_t bytes[TEXT_HELD_BYTES];
    size_t len;
    enum text_encoding encoding;
    const char *refused; /* iconv's name for an unsupported encoding, or NULL */
} marks[] = {
    {{0xff, 0xfe, 0, 0}, 4, TEXT_NOT_KNOWN_YET, "UTF-32"}, /* must precede UTF-16LE, its prefix */
    {{0, 0, 0xfe, 0xff}, 4, TEXT_NOT_KNOWN_YET, "UTF-32"},
    {{0xef, 0xbb, 0xbf}, 3, TEXT_UTF8, nullptr},
    {{0xff, 0xfe}, 2, TEXT_UTF16_LE, nullptr},
    {{0xfe, 0xff}, 2, TEXT_UTF16_BE, nullptr},
};

static int refuse(const struct text_file *f, const char *encoding, struct err *err)
{
    return err_set(err, ERR_USAGE,
                   "%s is %s: save it as UTF-8, or convert it with iconv -f %s -t UTF-8", f->name,
                   encoding, encoding);
}

/* Detects the encoding from the first bytes, and sets `mark` to the length of the byte-order
 * mark. */
static int detect(struct text_file *f, const uint8_t *at, size_t len, size_t *mark, struct err *err)
{
    *mark = 0;
    f->encoding = TEXT_UTF8;
    for (size_t i = 0; i < sizeof(marks) / sizeof(marks[0]); i++) {
        if (len < marks[i].len || memcmp(at, marks[i].bytes, marks[i].len) != 0)
            continue;
        if (marks[i].refused)
            return refuse(f, marks[i].refused, err);
        *mark = marks[i].len;
        f->encoding = marks[i].encoding;
        return 0;
    }
    /* Two ASCII characters, each next to a NUL, indicate UTF-16 without a byte-order mark. */
    if (len >= 4 && at[0] && !at[1] && at[2] && !at[3])
        return refuse(f, "UTF-16LE", err);
    if (len >= 4 && !at[0] && at[1] && !at[2] && at[3])
        return refuse(f, "UTF-16BE", err);
    return 0;
}

static uint32_t unit_at(const struct text_file *f, const uint8_t *at)
{
    return f->encoding == TEXT_UTF16_LE ? (uint32_t)(at[0] | at[1] << 8)
                                        : (uint32_t)(at[0] << 8 | at[1]);
}

static bool is_high(uint32_t unit)
{
    return (unit & 0xfc00) == 0xd800;
}

static bool is_low(uint32_t unit)
{
    return (unit & 0xfc00) == 0xdc00;
}

/* Returns the number of trailing bytes that cannot be interpreted yet: a CR, or part of a
 * character. */
static size_t unfinished(const struct text_file *f, const uint8_t *at, size_t len)
{
    if (f->encoding == TEXT_UTF8)
        return len > 0 && at[len - 1] == '\r';
    size_t odd = len % 2;
    if (len < 2)
        return odd;
    uint32_t unit = unit_at(f, at + len - odd - 2);
    return unit == '\r' || is_high(unit) ? odd + 2 : odd;
}

static size_t put_utf8(uint32_t c, uint8_t out[4])
{
    static const uint8_t lead[] = {0, 0, 0xc0, 0xe0, 0xf0};
    size_t len = c < 0x80 ? 1 : c < 0x800 ? 2 : c < 0x10000 ? 3 : 4;
    for (size_t i = len; i-- > 1; c >>= 6)
        out[i] = (uint8_t)(0x80 | (c & 0x3f));
    out[0] = (uint8_t)(lead[len] | c);
    return len;
}

static int convert(const struct text_file *f, const uint8_t *at, size_t len, struct buf *out,
                   struct err *err)
{
    uint8_t utf8[4];
    if (len % 2)
        return err_set(err, ERR_USAGE, "%s is UTF-16, but ends in the middle of a character",
                       f->name);
    for (const uint8_t *end = at + len; at < end; at += 2) {
        uint32_t c = unit_at(f, at);
        if (is_high(c) && end - at > 2 && is_low(unit_at(f, at + 2))) {
            c = 0x10000 + ((c & 0x3ff) << 10) + (unit_at(f, at + 2) & 0x3ff);
            at += 2;
        } else if (is_high(c) || is_low(c)) {
            return err_set(err, ERR_USAGE, "%s is not valid UTF-16: it has an unpaired surrogate",
                           f->name);
        }
        if (buf_append(out, utf8, put_utf8(c, utf8)) != 0)
            return err_set(err, ERR_TOO_LARGE, "%s is too large", f->name);
    }
    return 0;
}

/* ---- line ends ---- */

/* Replaces each CR LF with LF, and returns the new length. */
static size_t join_line_ends(struct text_file *f, uint8_t *text, size_t len)
{
    uint8_t *from = len > 0 ? memchr(text, '\r', len) : nullptr, *end = text + len;
    if (!from)
        return len;
    uint8_t *to = from;
    while (from < end) {
        if (*from == '\r' && end - from > 1 && from[1] == '\n') {
            from++;
            f->cr_lf++;
        }
        *to++ = *from++;
    }
    return (size_t)(to - text);
}

int text_file_check_line_ends(const char *name, struct slice text, struct err *err)
{
    size_t line = 1;
    bool after_cr = false;
    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.data[i];
        if (after_cr && c != '\r' && c != '\n')
            return err_set(
                err, ERR_USAGE,
                "%s:%zu: a carriage return (CR) alone does not end a line: save the file "
                "with LF or CR LF line ends, or convert it with tr '\\r' '\\n'",
                name, line);
        after_cr = c == '\r';
        line += c == '\n';
    }
    return 0;
}

/* ---- pieces ---- */

/* Converts the `len` raw bytes that follow the contents of `out`, and appends the result in
 * their place. They consist of the bytes held back from the last read and those just read. */
static int understand(struct text_file *f, size_t len, struct buf *out, struct err *err)
{
    uint8_t *at = out->data + out->len;
    size_t mark = 0, before = out->len;
    if (f->encoding == TEXT_NOT_KNOWN_YET) {
        if (len < TEXT_HELD_BYTES && !f->ended) {
            memcpy(f->held, at, len);
            f->held_len = len;
            return 0;
        }
        if (detect(f, at, len, &mark, err) != 0)
            return ERR_USAGE;
        len -= mark;
        if (mark > 0)
            memmove(at, at + mark, len);
    }
    f->held_len = f->ended ? 0 : unfinished(f, at, len);
    len -= f->held_len;
    memcpy(f->held, at + len, f->held_len);
    if (f->encoding == TEXT_UTF8) {
        out->len += len;
    } else {
        struct buf raw;
        buf_init(&raw, len);
        ASSERT(buf_append(&raw, at, len) == 0);
        int code = convert(f, raw.data, len, out, err);
        buf_release(&raw);
        if (code != 0)
            return code;
    }
    out->len = before + join_line_ends(f, out->data + before, out->len - before);
    out->data[out->len] = 0;
    return 0;
}

int text_file_read(struct text_file *f, size_t bytes, struct buf *out, struct err *err)
{
    ASSERT(bytes > TEXT_HELD_BYTES);
    if (buf_reserve(out, bytes) != 0)
        return err_set(err, ERR_TOO_LARGE, "%s is too large", f->name);
    uint8_t *at = out->data + out->len;
    ssize_t n;
    do {
        n = read(f->fd, at + f->held_len, bytes - f->held_len);
    } while (n < 0 && errno == EINTR);
    if (n < 0)
        return err_errno(err, ERR_USAGE, errno, "cannot read %s", f->name);
    f->ended = n == 0;
    memcpy(at, f->held, f->held_len);
    size_t len = f->held_len + (size_t)n;
    f->held_len = 0;
    return understand(f, len, out, err);
}

/* ---- files ---- */

int text_file_open(struct text_file *f, const char *path, struct err *err)
{
    bool input = strcmp(path, "-") == 0;
    *f = (struct text_file){.name = input ? "standard input" : path, .fd = STDIN_FILENO};
    if (!input)
        f->fd = open(path, O_RDONLY | O_CLOEXEC);
    return f->fd < 0 ? err_errno(err, ERR_USAGE, errno, "cannot open %s", path) : 0;
}

void text_file_close(struct text_file *f)
{
    if (f->fd != STDIN_FILENO)
        close(f->fd);
}

int text_file_rest(struct text_file *f, size_t max, struct buf *out, struct err *err)
{
    int code = 0;
    buf_init(out, max + TEXT_PIECE_BYTES);
    while (code == 0 && !f->ended) {
        code = text_file_read(f, TEXT_PIECE_BYTES, out, err);
        if (code == ERR_TOO_LARGE || (code == 0 && out->len > max))
            code = err_set(err, ERR_TOO_LARGE, "%s has more than %zu bytes", f->name, max);
    }
    return code;
}

int text_file_whole(const char *path, size_t max, struct buf *out, struct err *err)
{
    struct text_file f;
    buf_init(out, max);
    int code = text_file_open(&f, path, err);
    if (code != 0)
        return code;
    code = text_file_rest(&f, max, out, err);
    text_file_close(&f);
    return code;
}

bool text_file_filled(const char *path)
{
    struct stat st;
    return strcmp(path, "-") != 0 && stat(path, &st) == 0 && S_ISREG(st.st_mode) && st.st_size > 0;
}

bool text_file_is_pipe(const char *path)
{
    struct stat st;
    return stat(path, &st) == 0 && S_ISFIFO(st.st_mode);
}

bool text_file_same(const char *one, const char *other)
{
    struct stat a, b;
    return stat(one, &a) == 0 && stat(other, &b) == 0 && a.st_dev == b.st_dev &&
           a.st_ino == b.st_ino && S_ISREG(a.st_mode);
}
